//! Immediate and lazy freeing, its figures in INFO, and limits on the memory of replies. Each test runs against Redoubt
//! and against the reference.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_tests::client::{ReadResult, encode};
use redoubt_tests::needs;
use redoubt_tests::server::on_both;
use redoubt_tests::wait::info_field;
use redoubt_tests::{TestClient, TestServer};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(10);

fn number(client: &mut TestClient, section: &str, name: &str) -> i64 {
    info_field(client, section, name).parse().expect(name)
}

/// A set that is worth another thread's time.
fn large(client: &mut TestClient, key: &str) {
    let mut words = vec!["SADD".to_owned(), key.to_owned()];
    words.extend((0..1000).map(|number| format!("member-{number}")));
    client.call(&words);
}

/// An operation that a test performs on a key.
type Act<'a> = &'a dyn Fn(&mut TestClient);

/// Number of objects that the background thread freed because of `act`.
fn freed_lazily(client: &mut TestClient, act: impl FnOnce(&mut TestClient)) -> i64 {
    let before = number(client, "memory", "lazyfreed_objects");
    act(client);
    let deadline = Instant::now() + PATIENCE;
    while number(client, "memory", "lazyfree_pending_objects") != 0 {
        assert!(Instant::now() < deadline, "the background thread does not get on");
    }
    number(client, "memory", "lazyfreed_objects") - before
}

fn expire(client: &mut TestClient, key: &str) {
    client.call(&["PEXPIRE", key, "1"]);
    let deadline = Instant::now() + PATIENCE;
    while client.line("DBSIZE").int() != 0 {
        assert!(Instant::now() < deadline, "the key stays");
    }
}

#[test]
fn lazy_removals_are_those_that_the_settings_name() {
    on_both(&[], |server| {
        let mut client = server.client();
        let cases: [(&str, Act<'_>); 4] = [
            ("lazyfree-lazy-user-del", &|client| drop(client.line("DEL s"))),
            ("lazyfree-lazy-server-del", &|client| drop(client.line("SET s v"))),
            ("lazyfree-lazy-expire", &|client| expire(client, "s")),
            ("lazyfree-lazy-user-flush", &|client| drop(client.line("FLUSHALL"))),
        ];
        for (setting, act) in cases {
            for (value, expected) in [("no", 0), ("yes", 1)] {
                client.line("FLUSHALL SYNC");
                client.call(&["CONFIG", "SET", setting, value]);
                large(&mut client, "s");
                assert_eq!(freed_lazily(&mut client, act), expected, "{setting} {value}");
                client.call(&["CONFIG", "SET", setting, "no"]);
            }
        }
    });
}

#[test]
fn unlink_and_flush_say_themselves_how_they_free() {
    on_both(&[("lazyfree-lazy-user-flush", "no")], |server| {
        let mut client = server.client();
        large(&mut client, "s");
        assert_eq!(freed_lazily(&mut client, |client| drop(client.line("UNLINK s"))), 1);
        for (call, expected) in [
            ("FLUSHALL ASYNC", 2),
            ("FLUSHALL SYNC", 0),
            ("FLUSHDB ASYNC", 2),
            ("FLUSHDB SYNC", 0),
            ("FLUSHDB", 0),
        ] {
            large(&mut client, "s");
            client.line("SET k v");
            assert_eq!(freed_lazily(&mut client, |client| drop(client.line(call))), expected, "{call}");
            assert_eq!(client.line("DBSIZE").int(), 0);
        }
    });
}

#[test]
fn many_scripts_are_flushed_in_the_background_if_asked() {
    on_both(&[], |server| {
        let mut client = server.client();
        for (mode, is_lazy) in [("ASYNC", true), ("SYNC", false)] {
            (0..100).for_each(|number| drop(client.call(&["SCRIPT", "LOAD", &format!("return {number}")])));
            let freed = freed_lazily(&mut client, |client| drop(client.call(&["SCRIPT", "FLUSH", mode])));
            assert_eq!((freed > 0, number(&mut client, "memory", "number_of_cached_scripts")), (is_lazy, 0));
        }
    });
}

#[test]
fn a_synchronous_flush_has_freed_when_it_answers() {
    on_both(&[], |server| {
        let mut client = server.client();
        client.line("PING");
        let before = number(&mut client, "memory", "used_memory");
        let value = "x".repeat(1 << 20);
        (0..32).for_each(|number| drop(client.call(&["SET", &format!("k{number}"), &value])));
        assert!(number(&mut client, "memory", "used_memory") > before + (30 << 20));
        client.line("FLUSHALL SYNC");
        assert!(number(&mut client, "memory", "used_memory") < before + (8 << 20));
    });
}

#[test]
fn evictions_are_lazy_when_the_setting_says_so() {
    for (value, lazy) in [("no", false), ("yes", true)] {
        let options = [("maxmemory-policy", "allkeys-random"), ("lazyfree-lazy-eviction", value)];
        on_both(&options, |server| {
            let mut client = server.client();
            large(&mut client, "s");
            let freed = freed_lazily(&mut client, |client| {
                client.line("CONFIG SET maxmemory 1");
                let deadline = Instant::now() + PATIENCE;
                while client.line("DBSIZE").int() != 0 {
                    assert!(Instant::now() < deadline, "the key stays");
                }
            });
            assert_eq!(freed, i64::from(lazy), "lazyfree-lazy-eviction {value}");
        });
    }
}

#[test]
fn the_average_time_to_live_is_estimated() {
    on_both(&[], |server| {
        let mut client = server.client();
        (0..50).for_each(|number| drop(client.call(&["SET", &format!("k{number}"), "v", "EX", "1000"])));
        let mut average = || -> i64 {
            let line = info_field(&mut client, "keyspace", "db0");
            let text = line.split(',').find_map(|part| part.strip_prefix("avg_ttl=")).unwrap();
            text.parse().unwrap()
        };
        let deadline = Instant::now() + PATIENCE;
        while !(900_000..=1_000_000).contains(&average()) {
            assert!(Instant::now() < deadline, "avg_ttl is {}", average());
        }
    });
}

#[test]
fn buffers_of_clients_are_counted() {
    on_both(&[], |server| {
        let (mut client, mut other) = (server.client(), server.client());
        other.line("PING");
        let before = number(&mut client, "memory", "mem_clients_normal");
        // A call that has not come whole yet.
        other
            .send_raw(format!("*2\r\n$4\r\nECHO\r\n$4000000\r\n{}", "x".repeat(3_000_000)).as_bytes())
            .unwrap();
        let deadline = Instant::now() + PATIENCE;
        while number(&mut client, "memory", "mem_clients_normal") < before + 3_000_000 {
            assert!(Instant::now() < deadline, "the query buffer is not counted");
        }
    });
}

/// The counts are far beyond what memory holds.
#[test]
fn random_elements_with_repetition_stop_at_the_output_limit() {
    on_both(&[("client-output-buffer-limit", "normal 1000000 0 0")], |server| {
        let mut client = server.client();
        for line in ["SADD s a", "HSET h f v", "ZADD z 1 a"] {
            client.line(line);
        }
        let calls = [
            "SRANDMEMBER s -9000000000000000000",
            "HRANDFIELD h -4000000000000000000 WITHVALUES",
            "ZRANDMEMBER z -4000000000000000000 WITHSCORES",
        ];
        for call in calls {
            let mut greedy = server.client();
            greedy.send(&redoubt_tests::words::split(call).unwrap()).unwrap();
            let (bytes, closed) = greedy.drain(PATIENCE).unwrap();
            assert!(closed && bytes.len() < 8_000_000, "{call}: {} bytes, closed: {closed}", bytes.len());
        }
        let out_of_range = "-ERR value is out of range";
        assert_eq!(client.line("HRANDFIELD h -9000000000000000000 WITHVALUES").to_string(), out_of_range);
        assert_eq!(client.line("ZRANDMEMBER z -9000000000000000000 WITHSCORES").to_string(), out_of_range);
        assert!(client.line("SRANDMEMBER s -9223372036854775808").is_error());
        assert_eq!(client.line("SRANDMEMBER s -1000").list().len(), 1000);
        assert!(matches!(client.receive(Duration::from_millis(1)), Ok(ReadResult::Nothing)));
    });
}

/// Without a limit Redis goes on until memory ends; here such a call is refused.
#[test]
fn random_elements_with_repetition_are_bounded_without_a_limit() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    client.line("SADD s a");
    client.call(&["SADD", "large", &"x".repeat(16 << 20)]);
    let out_of_range = "-ERR value is out of range";
    assert_eq!(client.line("SRANDMEMBER s -9000000000000000000").to_string(), out_of_range);
    assert!(client.line("SRANDMEMBER large -100").text().contains("maxmemory-per-call"));
    assert_eq!(client.line("SRANDMEMBER s -3").list().len(), 3);
}

/// Ours alone: Redis shrinks its buffers, too, but in steps of its own.
#[test]
fn a_connection_that_is_idle_gives_its_buffers_back() {
    let server = TestServer::ours(&[]);
    let (mut busy, mut client) = (server.client(), server.client());
    busy.call(&["CLIENT", "SETNAME", "busy"]);
    let value = "x".repeat(100_000);
    for _ in 0..20 {
        (0..8).for_each(|_| busy.send(&["ECHO", &value]).unwrap());
        (0..8).for_each(|_| drop(busy.read().unwrap()));
    }
    let memory = |client: &mut TestClient| -> i64 {
        let list = client.call(&["CLIENT", "LIST"]).text();
        let line = list.lines().find(|line| line.contains("name=busy")).expect("it is there").to_owned();
        let word = line.split(' ').find_map(|word| word.strip_prefix("tot-mem=")).expect("a figure");
        word.parse().unwrap()
    };
    let deadline = Instant::now() + PATIENCE;
    while memory(&mut client) > 20_000 {
        assert!(Instant::now() < deadline, "{} bytes", memory(&mut client));
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(busy.call(&["ECHO", &value]).text(), value);
}

/// Returns whether transparent huge pages are enabled for the server; `None` if the kernel does not say.
fn has_huge_pages(server: &TestServer) -> Option<bool> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).ok()?;
    status.lines().find_map(|line| line.strip_prefix("THP_enabled:")).map(|value| value.trim() == "1")
}

#[test]
fn huge_pages_are_for_servers_that_hold_much() {
    let never = TestServer::ours(&[("disable-thp", "yes")]);
    let server = TestServer::ours(&[]);
    if !needs::has(has_huge_pages(&server).is_some(), "a kernel that tells which process may have huge pages")
    {
        return;
    }
    assert_eq!(has_huge_pages(&server), Some(false), "a small server would waste them");
    for server in [&never, &server] {
        server.client().call(&["SETRANGE", "large", "40000000", "x"]);
    }
    let deadline = Instant::now() + PATIENCE;
    while has_huge_pages(&server) == Some(false) {
        assert!(Instant::now() < deadline, "it has grown and still may not have them");
        std::thread::yield_now();
    }
    assert_eq!(has_huge_pages(&never), Some(false), "disable-thp");
}

/// The positions of a million words take 16 MB each in two places.
#[test]
fn the_words_of_a_long_call_are_given_back() {
    let server = TestServer::ours(&[]);
    let (mut client, mut other) = (server.client(), server.client());
    other.line("PING");
    let before = number(&mut client, "memory", "used_memory");
    let mut words = vec!["EXISTS".to_owned()];
    words.extend((0..1_000_000).map(|number| number.to_string()));
    assert_eq!(other.call(&words).int(), 0);
    let deadline = Instant::now() + PATIENCE;
    while number(&mut client, "memory", "used_memory") > before + (4 << 20) {
        assert!(Instant::now() < deadline, "the memory stays");
    }
}

/// Memory that a client can make the server keep counts as the client's, and goes with it over `maxmemory-clients`. Of
/// names that are watched or listened to, Redis counts the number only.
#[test]
fn what_clients_keep_elsewhere_is_theirs() {
    let long = "x".repeat(100_000);
    let acts: [(&str, Act<'_>); 3] = [
        ("multi", &|client| drop(client.call(&["SET", "k", &long]))),
        ("watch", &|client| drop(client.call(&["WATCH", &format!("{long}{}", fastrand::u64(..))]))),
        ("listen", &|client| drop(client.call(&["SUBSCRIBE", &format!("{long}{}", fastrand::u64(..))]))),
    ];
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let total = |client: &mut TestClient, id: i64| -> i64 {
        let line = client.line(&format!("CLIENT LIST ID {id}")).text();
        line.split(' ').find_map(|part| part.strip_prefix("tot-mem=")).map_or(0, |text| text.parse().unwrap())
    };
    for (what, act) in acts {
        let mut greedy = server.client();
        let id = greedy.line("CLIENT ID").int();
        if what == "multi" {
            greedy.line("MULTI");
        }
        (0..20).for_each(|_| act(&mut greedy));
        let deadline = Instant::now() + PATIENCE;
        while total(&mut client, id) < 2_000_000 {
            assert!(Instant::now() < deadline, "{what}: {}", total(&mut client, id));
        }
        if what == "multi" {
            greedy.line("DISCARD");
            while total(&mut client, id) > 1_000_000 {
                assert!(Instant::now() < deadline, "{what}: it is still counted");
            }
        } else {
            client.line("CONFIG SET maxmemory-clients 1mb");
            let (_, closed) = greedy.drain(PATIENCE).unwrap();
            assert!(closed, "{what}");
            client.line("CONFIG SET maxmemory-clients 0");
        }
    }
}

/// Its buffer is as long as it, wherever the reads have cut it: who sends one must not take twice what it sends.
#[test]
fn a_large_request_takes_its_length() {
    const LENGTH: usize = 6 << 20;
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let request = [format!("*1\r\n${LENGTH}\r\n").into_bytes(), vec![b'v'; LENGTH]].concat();
    for first in [5, 13, 14, 100, 16_384, 50_000, LENGTH - 10] {
        let mut sender = server.client();
        let id = sender.line("CLIENT ID").int();
        let mut figures = |sent: usize| {
            let deadline = Instant::now() + PATIENCE;
            loop {
                let line = client.line(&format!("CLIENT LIST ID {id}")).text();
                let figure = |name: &str| -> usize {
                    line.split(' ').find_map(|part| part.strip_prefix(name)).unwrap().parse().unwrap()
                };
                if figure("qbuf=") == sent {
                    return figure("tot-mem=");
                }
                assert!(Instant::now() < deadline, "{sent} bytes do not arrive: {line}");
            }
        };
        sender.send_raw(&request[..first]).unwrap();
        figures(first);
        sender.send_raw(&request[first..]).unwrap();
        let memory = figures(request.len());
        assert!(memory < LENGTH + 300_000, "cut after {first} bytes it takes {memory}");
        sender.send_raw(b"\r\n").unwrap();
        assert!(sender.read().unwrap().to_string().contains("unknown command"));
    }
}

/// Most memory that the server has had, bytes; `None` where the kernel does not say.
fn resident_peak(server: &TestServer) -> Option<usize> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix(" kB")?.parse::<usize>().ok().map(|kilobytes| kilobytes * 1024)
}

/// A long string stays in the buffer that it was received in, and can be read and changed there as any other.
#[test]
fn a_long_string_takes_its_length_once() {
    const LENGTH: usize = 100 << 20;
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let before = resident_peak(&server);
    client.send_raw(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${LENGTH}\r\n").as_bytes()).unwrap();
    client.send_raw(&vec![b'v'; LENGTH]).unwrap();
    client.send_raw(b"\r\n").unwrap();
    assert_eq!(client.read().unwrap().text(), "OK");
    if let Some((before, after)) = before.zip(resident_peak(&server)) {
        assert!(after - before < LENGTH / 4 * 5, "{} bytes for {LENGTH}", after - before);
    }
    assert_eq!(client.line("STRLEN k").int(), LENGTH as i64);
    assert_eq!(client.line("GETRANGE k -3 -1").text(), "vvv");
    assert_eq!(client.line("OBJECT ENCODING k").text(), "raw");
    assert_eq!(client.line("APPEND k end").int(), LENGTH as i64 + 3);
    assert_eq!(client.line("GETRANGE k -5 -1").text(), "vvend");
    assert_eq!(client.line("RENAME k other").text(), "OK");
    assert_eq!(client.line("STRLEN other").int(), LENGTH as i64 + 3);
}

/// Keys with what Redis has in modules go like all others when memory is short.
#[test]
fn documents_and_sketches_are_evicted() {
    let server = TestServer::ours(&[("maxmemory", "16mb"), ("maxmemory-policy", "allkeys-lru")]);
    let mut client = server.client();
    let document = format!("[\"{}\"]", "x".repeat(100_000));
    for number in 0..300 {
        let (json, bloom) = (format!("json:{number}"), format!("bloom:{number}"));
        assert_eq!(client.call(&["JSON.SET", &json, "$", &document]).text(), "OK");
        assert_eq!(client.call(&["BF.RESERVE", &bloom, "0.01", "50000"]).text(), "OK");
    }
    assert!(number(&mut client, "stats", "evicted_keys") > 300);
    assert!(number(&mut client, "memory", "used_memory") < 17 << 20);
    assert_eq!(client.line("EXISTS json:299 bloom:299").int(), 2, "the newest stay");
}

/// A thread in the background drops the keys, and until it has they count.
#[test]
fn a_flushed_server_takes_writes_at_once() {
    for policy in ["noeviction", "allkeys-lru"] {
        let server = TestServer::ours(&[("maxmemory", "32mb"), ("maxmemory-policy", policy)]);
        let mut client = server.client();
        let fill = "local n = 0 while n < 400000 and redis.pcall('SET', n, n).ok do n = n + 1 end return n";
        for _ in 0..2 {
            assert!(client.call(&["EVAL", fill, "0"]).int() > 150_000);
            let evicted = number(&mut client, "stats", "evicted_keys");
            assert_eq!(client.line("FLUSHALL").text(), "OK");
            for key in 0..1000 {
                assert_eq!(client.call(&["SET", &key.to_string(), "v"]).text(), "OK");
            }
            assert_eq!(client.line("DBSIZE").int(), 1000, "{policy}");
            assert_eq!(number(&mut client, "stats", "evicted_keys"), evicted, "{policy}");
        }
    }
}

#[test]
fn a_worker_reuses_the_memory_of_keys_that_another_has_written() {
    let server = TestServer::ours(&[("io-threads", "2")]);
    let (mut first, mut second, value) = (server.client(), server.client(), "v".repeat(200));
    let repeat = |client: &mut TestClient, step: usize, call: &dyn Fn(&str) -> Vec<u8>| {
        for batch in 0..500 {
            let keys = (0..200).step_by(step).map(|key| format!("{batch:03}:{key:03}"));
            client.send_raw(&keys.flat_map(|key| call(&key)).collect::<Vec<u8>>()).unwrap();
            (0..200 / step).for_each(|_| assert!(!client.read().unwrap().is_error()));
        }
        number(client, "memory", "allocator_active")
    };
    let full = repeat(&mut first, 1, &|key| encode(&["SET", key, &value]));
    // Every second key goes, so that the allocator can give no page back.
    repeat(&mut first, 2, &|key| encode(&["DEL", key]));
    let refilled = repeat(&mut second, 2, &|key| encode(&["SET", key, &value]));
    assert!(refilled < full + full / 5, "the allocator's pages in use grew from {full} to {refilled} bytes");
}

/// The memory of clients on other threads counts as free as soon as they disconnect.
#[test]
fn memory_that_clients_give_back_costs_no_keys() {
    let server = TestServer::ours(&[
        ("maxmemory", "32mb"),
        ("maxmemory-policy", "allkeys-random"),
        ("io-threads", "3"),
    ]);
    let mut client = server.client();
    let value = "x".repeat(100_000);
    for round in 0..5 {
        client.line("FLUSHALL");
        (0..20).for_each(|key| drop(client.call(&["SET", &key.to_string(), &value])));
        // Replies that nobody takes.
        let calls = encode(&["GET", "1"]).repeat(100);
        let mut greedy: Vec<TestClient> = (0..12).map(|_| server.client()).collect();
        greedy.iter_mut().for_each(|client| client.send_raw(&calls).unwrap());
        let deadline = Instant::now() + PATIENCE;
        while number(&mut client, "memory", "mem_clients_normal") < 12_000_000 {
            assert!(Instant::now() < deadline, "they take less than they should");
        }
        drop(greedy);
        while number(&mut client, "clients", "connected_clients") > 1 {
            assert!(Instant::now() < deadline, "they stay");
        }
        (20..200).for_each(|key| drop(client.call(&["SET", &key.to_string(), &value])));
        assert_eq!(number(&mut client, "stats", "evicted_keys"), 0, "round {round}");
    }
}

/// The server measures its memory ten times a second. Two measurements that each meet such a reply do not make it data.
#[test]
fn replies_that_cost_their_clients_the_connection_cost_no_keys() {
    let server = TestServer::ours(&[
        ("maxmemory", "16mb"),
        ("maxmemory-policy", "allkeys-random"),
        ("client-output-buffer-limit", "normal 3mb 0 0"),
        ("io-threads", "1"),
    ]);
    let mut client = server.client();
    client.call(&["SET", "page", &"x".repeat(8000)]);
    let (call, started) = ([&["MGET"][..], &["page"; 2500]].concat(), Instant::now());
    while started.elapsed() < Duration::from_secs(2) {
        let mut greedy = server.client();
        greedy.send(&call).unwrap();
        assert!(greedy.read().is_err(), "the reply exceeds the limit");
        assert_eq!(number(&mut client, "stats", "evicted_keys"), 0);
    }
}

/// The server counts the time spent above `maxmemory` when eviction does not help.
#[test]
fn time_over_the_limit_is_counted() {
    on_both(&[("maxmemory-policy", "noeviction")], |server| {
        let mut client = server.client();
        let exceeded = |client: &mut TestClient| {
            let times = ["total_eviction_exceeded_time", "current_eviction_exceeded_time"];
            times.map(|name| number(client, "stats", name))
        };
        large(&mut client, "key");
        assert_eq!(exceeded(&mut client), [0, 0]);
        client.line("CONFIG SET maxmemory 1");
        let deadline = Instant::now() + PATIENCE;
        while exceeded(&mut client)[1] < 20 {
            assert!(Instant::now() < deadline, "no time passes");
        }
        assert!(client.line("SET other 1").to_string().contains("OOM"));
        client.line("CONFIG SET maxmemory 1gb");
        client.line("PING");
        let [total, current] = exceeded(&mut client);
        assert!(total >= 20 && current == 0, "{total} {current}");
        assert_eq!(exceeded(&mut client), [total, 0]);
        client.line("CONFIG RESETSTAT");
        assert_eq!(exceeded(&mut client), [0, 0]);
    });
}

/// The latency monitor is told what evicting and expiring large keys takes.
#[test]
fn slow_evictions_and_expiries_are_monitored() {
    on_both(&[("latency-monitor-threshold", "1"), ("maxmemory-policy", "allkeys-random")], |server| {
        let mut client = server.client();
        let deadline = Instant::now() + PATIENCE;
        let mut goes = |event: &str, line: &str| {
            while client.line(&format!("LATENCY HISTORY {event}")).list().is_empty() {
                assert!(Instant::now() < deadline, "{event} was not seen");
                for part in 0..10 {
                    let members = (0..20_000).map(|member| format!("{part}-{member}"));
                    client.call(
                        &["SADD".to_owned(), "key".to_owned()].into_iter().chain(members).collect::<Vec<_>>(),
                    );
                }
                client.line(line);
                while client.line("DBSIZE").int() != 0 {
                    assert!(Instant::now() < deadline, "it stays: {event}");
                }
                client.line("CONFIG SET maxmemory 0");
            }
        };
        goes("expire-cycle", "PEXPIRE key 1");
        goes("eviction-del", "CONFIG SET maxmemory 1");
        assert!(!client.line("LATENCY HISTORY eviction-cycle").list().is_empty());
    });
}
