//! Scripts, functions and transactions that have begun to write run to completion, even if writes become forbidden.

use redoubt_tests::process::StopGuard;
use redoubt_tests::wait::{field, until};
use redoubt_tests::{ServerKind, TestClient, TestServer};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Two changes that belong together, with time between them for whatever may come up.
const TWICE: &str = "redis.call('LPOP', KEYS[1]) redis.call('INCR', KEYS[2]) local t = 0 for i = 1, 30000 do t = t + i end \
                     redis.call('APPEND', KEYS[3], '.') return 1";

fn library() -> String {
    let body = TWICE.replace("KEYS", "keys");
    format!("#!lua name=pair\nredis.register_function('twice', function(keys, args) {body} end)")
}

/// Makes the pair of changes in each way that there is, again and again.
fn work(server: &TestServer, ends: &AtomicBool) {
    let mut client = server.client();
    let keys = ["3", "{p}l", "{p}a", "{p}b"];
    while !ends.load(Relaxed) {
        client.call(&[&["EVAL", TWICE][..], &keys].concat());
        client.call(&[&["FCALL", "twice"][..], &keys].concat());
        client.line("MULTI");
        client.call(&["INCR", "{p}a"]);
        client.call(&[
            "EVAL",
            "for i = 1, 30000 do end return redis.call('APPEND', KEYS[1], '.')",
            "1",
            "{p}b",
        ]);
        client.line("EXEC");
    }
}

fn save_fails(server: &TestServer, client: &mut TestClient, fails: bool) {
    let dump = server.dir.join("dump.rdb");
    if fails {
        // Nothing can be renamed to a folder. A snapshot that has not ended yet may come first.
        until("the folder is there", || {
            let _ = std::fs::remove_file(&dump);
            std::fs::create_dir(&dump).is_ok()
        });
    } else {
        std::fs::remove_dir(&dump).unwrap();
    }
    let expected = if fails { "err" } else { "ok" };
    until("the snapshot has ended", || {
        client.line("BGSAVE");
        field(server, "persistence", "rdb_last_bgsave_status") == expected
    });
}

/// Conditions that forbid writes come and go while scripts run. No script stops halfway.
#[test]
fn nothing_stops_between_two_writes() {
    let server = TestServer::ours(&[
        ("save", "3600 100000000"),
        ("io-threads", "2"),
        ("repl-diskless-sync-delay", "0"),
    ]);
    let mut client = server.client();
    client.call(&["FUNCTION", "LOAD", &library()]);
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..3).map(|_| scope.spawn(|| work(&server, &ends))).collect();
        let end = StopGuard(&ends);
        until("the workers write", || client.run("STRLEN {p}b").int() > 10);
        for _ in 0..12 {
            for line in [
                "CONFIG SET maxmemory 1",
                "CONFIG SET maxmemory 0",
                "CONFIG SET min-replicas-to-write 1",
                "CONFIG SET min-replicas-to-write 0",
                "REPLICAOF 127.0.0.1 1",
                "REPLICAOF NO ONE",
                "CLIENT PAUSE 10 WRITE",
            ] {
                assert_eq!(client.line(line).text(), "OK", "{line}");
                std::thread::sleep(std::time::Duration::from_millis(2));
            }
            save_fails(&server, &mut client, true);
            save_fails(&server, &mut client, false);
        }
        drop(end);
        workers.into_iter().for_each(|worker| worker.join().unwrap());
    });
    let (first, second) = (client.line("GET {p}a").text(), client.line("STRLEN {p}b").int());
    assert_eq!(first, second.to_string(), "{first} began, and {second} ended");
}

/// A job that is taken from one key is in the other, however full the memory is.
#[test]
fn a_job_is_not_lost_when_memory_is_full() {
    for kind in [ServerKind::Ours, ServerKind::Redis7] {
        let Some(server) = TestServer::start(kind, &[("save", "")]) else { continue };
        let mut client = server.client();
        client.line("RPUSH jobs job1");
        client.line("CONFIG SET maxmemory 1");
        let takes = "local j = redis.call('LPOP', KEYS[1]) redis.call('ZADD', KEYS[2], 1, j) return j";
        assert_eq!(client.call(&["EVAL", takes, "2", "jobs", "reserved"]).text(), "job1");
        assert_eq!(client.line("ZRANGE reserved 0 -1").list()[0].text(), "job1");
        let reads = "#!lua flags=no-writes\nreturn redis.call('ZCARD', KEYS[1])";
        assert_eq!(client.call(&["EVAL", reads, "1", "reserved"]).int(), 1);
        let adds = "return redis.call('ZADD', KEYS[1], 1, 'x')";
        assert!(client.call(&["EVAL", adds, "1", "reserved"]).to_string().contains("OOM"));
    }
}

/// Reasons to refuse calls, as they can be brought about on both servers.
const REASONS: [&[&str]; 4] = [
    &["CONFIG SET min-replicas-to-write 1"],
    &["CONFIG SET replica-serve-stale-data no", "REPLICAOF 127.0.0.1 1"],
    &["CONFIG SET maxmemory 1"],
    &["save fails"],
];

fn bring_about(server: &TestServer, client: &mut TestClient, reasons: usize) {
    if reasons & 8 != 0 {
        save_fails(server, client, true);
    }
    for (at, lines) in REASONS.iter().enumerate().take(3) {
        for line in lines.iter().filter(|_| reasons & (1 << at) != 0) {
            assert_eq!(client.line(line).text(), "OK", "{line}");
        }
    }
}

/// Calls of each kind that a rule tells apart, in order.
fn calls() -> Vec<Vec<&'static str>> {
    let plain = [
        "PING",
        "GET k",
        "SET k v",
        "LPOP l",
        "DEL none",
        "PUBLISH c m",
        "PFCOUNT h",
        "ECHO x",
        "DBSIZE",
        "TIME x",
    ];
    let mut all: Vec<Vec<&str>> = plain.iter().map(|line| line.split(' ').collect()).collect();
    for body in [
        "return 1",
        "return redis.call('GET', KEYS[1])",
        "return redis.call('LPOP', KEYS[1])",
        "return redis.call('SET', KEYS[1], 'v')",
        "return redis.pcall('SET', KEYS[1], 'v')",
        "redis.call('DEL', KEYS[1]) return redis.call('SET', KEYS[1], 'v')",
        "#!lua\nreturn redis.call('SET', KEYS[1], 'v')",
        "#!lua\nreturn 1",
        "#!lua flags=allow-oom\nreturn redis.call('SET', KEYS[1], 'v')",
        "#!lua flags=no-writes\nreturn redis.call('EXISTS', KEYS[1])",
        "#!lua flags=no-writes,allow-stale\nreturn 1",
    ] {
        all.push(vec!["EVAL", body, "1", "s"]);
        all.push(vec!["EVAL_RO", body, "1", "s"]);
    }
    for queued in ["GET k", "SET k v", "LPOP l", "PING", "PUBLISH c m"] {
        all.extend([vec!["MULTI"], queued.split(' ').collect(), vec!["EXEC"]]);
    }
    all
}

/// In every combination of reasons, the same calls are refused as by the reference, and with the same words.
#[test]
fn calls_are_refused_as_by_the_reference() {
    let mut differences = Vec::new();
    for reasons in 0..1 << REASONS.len() {
        let options = [("save", "3600 100000000")];
        let servers = [ServerKind::Ours, ServerKind::Redis7].map(|kind| TestServer::start(kind, &options));
        let [Some(ours), Some(theirs)] = &servers else { return };
        let mut clients = [ours, theirs].map(|server| {
            let mut client = server.client();
            client.line("RPUSH l a b c d e f g h");
            bring_about(server, &mut client, reasons);
            client
        });
        for call in calls() {
            let [mine, reference] = clients.each_mut().map(|client| client.call(&call).to_string());
            if mine != reference {
                differences.push(format!("{reasons:04b} {call:?}\n  ours: {mine}\n  redis: {reference}"));
            }
        }
    }
    assert!(differences.is_empty(), "{} differences\n{}", differences.len(), differences.join("\n"));
}

/// A disconnected consumer gets no entries, even if it disconnects just as its call is processed.
#[test]
fn consumers_that_have_gone_get_no_entries() {
    let server = TestServer::ours(&[("save", ""), ("io-threads", "2")]);
    let mut client = server.client();
    client.line("XGROUP CREATE s g $ MKSTREAM");
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        // Has all calls that wait for the stream run again. There is nothing for them.
        let wakes = scope.spawn(|| {
            let mut client = server.client();
            while !ends.load(Relaxed) {
                client.line("XGROUP CREATE s other $");
                client.line("XGROUP DESTROY s other");
            }
        });
        let end = StopGuard(&ends);
        for round in 0..60 {
            let mut consumers: Vec<TestClient> = (0..30).map(|_| server.client()).collect();
            for (at, consumer) in consumers.iter_mut().enumerate() {
                let name = format!("{round}-{at}");
                let call = ["XREADGROUP", "GROUP", "g", &name, "BLOCK", "0", "STREAMS", "s", ">"];
                consumer.send(&call).unwrap();
            }
        }
        drop(end);
        wakes.join().unwrap();
    });
    let mut number = |name: &str| -> u64 {
        let info = client.line("INFO").text();
        let value = info.lines().find_map(|line| line.strip_prefix(name)).expect("a field of INFO");
        value.parse().unwrap()
    };
    until("all have come and gone", || {
        number("total_connections_received:") >= 60 * 30 + 2 && number("connected_clients:") == 1
    });
    for _ in 0..20 {
        client.line("XADD s * f late");
    }
    assert_eq!(client.line("XPENDING s g").list()[0].int(), 0);
}

/// A script that takes long after it has done something goes on beside others, and does each thing once.
#[test]
fn a_script_that_has_acted_moves_with_what_it_has_done() {
    let server = TestServer::ours(&[("busy-reply-threshold", "50"), ("io-threads", "1")]);
    let (mut client, mut other, mut listener) = (server.client(), server.client(), server.client());
    listener.line("SUBSCRIBE news");
    let loops = "for i = 1, 60000000 do end";
    for (begins, killable) in [
        ("local t = redis.call('TIME')[1]", true),
        ("redis.call('PUBLISH', 'news', 'x')", true),
        ("redis.call('INCR', KEYS[1]) redis.call('SELECT', 2) redis.call('INCR', KEYS[1])", false),
    ] {
        let script = format!("{begins} {loops} return redis.call('GET', KEYS[1])");
        client.send(&["EVAL", &script, "1", "n"]).unwrap();
        until("others are told", || other.line("GET n").to_string().contains("BUSY"));
        assert_eq!(other.line("PING").text(), "PONG");
        let killed = other.line("SCRIPT KILL").text();
        assert!(killed.starts_with(if killable { "OK" } else { "UNKILLABLE" }), "{killed}");
        let reply = client.read().unwrap().to_string();
        assert!(if killable { reply.contains("killed") } else { reply.contains('1') }, "{reply}");
    }
    assert_eq!(other.line("GET n").text(), "1", "it has run once");
    assert_eq!(listener.read().unwrap().list()[2].text(), "x");
    other.line("PUBLISH news y");
    assert_eq!(listener.read().unwrap().list()[2].text(), "y", "the first message came once");
}
