//! The memory that `maxmemory` counts: buffers that drain by themselves cause no evictions. Most tests run against
//! Redoubt and against the reference.
#![allow(clippy::unwrap_used, reason = "a test may")]

use redoubt_tests::client::encode;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::on_both;
use redoubt_tests::wait::{field, number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};

const KEYS: usize = 20_000;

/// Sets this many keys to values of 1 KB that do not compress; how many of the calls were refused.
fn fill(client: &mut TestClient, keys: usize) -> usize {
    let mut refused = 0;
    for from in (0..keys).step_by(500) {
        let calls = (from..keys.min(from + 500)).map(|number| {
            let mut value = [0; 1024];
            fastrand::fill(&mut value);
            encode(&[b"SET", number.to_string().as_bytes(), &value])
        });
        client.send_raw(&Vec::from_iter(calls).concat()).unwrap();
        let calls = from..keys.min(from + 500);
        let replies: Vec<TestReply> = calls.map(|_| client.read().unwrap()).collect();
        // Shown where the test fails.
        replies.iter().find(|reply| reply.is_error()).inspect(|error| eprintln!("{error}"));
        refused += replies.iter().filter(|reply| reply.is_error()).count();
    }
    refused
}

#[test]
fn a_replica_that_reads_nothing_costs_no_keys() {
    for policy in ["allkeys-lru", "noeviction"] {
        let options =
            [("maxmemory", "50mb"), ("maxmemory-policy", policy), ("repl-diskless-sync-delay", "0")];
        on_both(&options, |server| {
            let mut replica = server.client();
            replica.send_raw(b"PSYNC ? -1\r\n").unwrap();
            until("the replica is there", || field(server, "replication", "connected_slaves") == "1");
            let mut client = server.client();
            for _ in 0..3 {
                assert_eq!(fill(&mut client, KEYS), 0, "{policy}");
            }
            assert_eq!(client.line("DBSIZE").int(), KEYS as i64, "{policy}");
            assert!(number(server, "memory", "mem_not_counted_for_evict") > 30 << 20);
        });
    }
}

/// Data written before a limit was set is counted once.
#[test]
fn a_limit_that_is_set_later_costs_no_keys() {
    for policy in ["allkeys-lru", "noeviction"] {
        on_both(&[("maxmemory-policy", policy)], |server| {
            let (mut client, mut other) = (server.client(), server.client());
            assert_eq!(fill(&mut client, KEYS), 0);
            assert_eq!(other.line("CONFIG SET maxmemory 38mb").text(), "OK");
            assert_eq!(fill(&mut client, 100), 0, "{policy}");
            assert_eq!(client.line("DBSIZE").int(), KEYS as i64, "{policy}");
            assert!(number(server, "memory", "used_memory_peak") < 38 << 20, "{policy}");
        });
    }
}

#[test]
fn what_a_snapshot_has_yet_to_write_costs_no_keys() {
    let options = [
        ("maxmemory", "45mb"),
        ("maxmemory-policy", "allkeys-lru"),
        ("rdbcompression", "no"),
        ("rdb-key-save-delay", "1000000"),
    ];
    on_both(&options, |server| {
        let mut client = server.client();
        assert_eq!(fill(&mut client, KEYS), 0);
        assert_eq!(client.line("BGSAVE").text(), "Background saving started");
        for before in ["PING", "FLUSHDB", "FLUSHDB", "FLUSHDB", "FLUSHDB"] {
            client.run(before);
            assert_eq!(fill(&mut client, KEYS), 0);
            assert_eq!(field(server, "persistence", "rdb_bgsave_in_progress"), "1");
            assert_eq!(client.line("DBSIZE").int(), KEYS as i64, "after {before}");
        }
        until("only the keys of the first flush are kept", || {
            number(server, "memory", "used_memory") < 110 << 20
        });
    });
}

/// Replies of 30 MB for each of 5 clients, who take none of them: more than the system's buffers hold.
fn greedy(server: &TestNode) -> Vec<TestClient> {
    let calls = encode(&["GET", "large"]).repeat(3000);
    let mut clients: Vec<TestClient> = (0..5).map(|_| server.client()).collect();
    clients.iter_mut().for_each(|client| client.send_raw(&calls).unwrap());
    clients
}

/// As in Redis, replies that ordinary clients do not take count, unless `maxmemory-clients` says how much they may be.
#[test]
fn clients_cost_keys_only_without_a_limit_of_their_own() {
    for (limit, maxmemory, costs_keys) in [("0", "16mb", true), ("2mb", "24mb", false)] {
        let options =
            [("maxmemory", maxmemory), ("maxmemory-policy", "allkeys-random"), ("maxmemory-clients", limit)];
        on_both(&options, |server| {
            let mut client = server.client();
            client.line("CLIENT NO-EVICT on");
            client.call(&["SET", "large", &"x".repeat(10_000)]);
            let keys = 10_000;
            fill(&mut client, keys);
            let greedy = greedy(server);
            if costs_keys {
                until("keys are evicted", || {
                    client.line("SET other 1");
                    number(server, "stats", "evicted_keys") > 0
                });
            } else {
                until(&format!("clients of {} are closed", server.kind.name()), || {
                    client.line("SET other 1");
                    number(server, "stats", "evicted_clients") > 2
                });
                assert_eq!(number(server, "stats", "evicted_keys"), 0, "{}", server.kind.name());
            }
            drop(greedy);
        });
    }
}

#[test]
fn a_small_limit_leaves_room_for_keys() {
    on_both(&[("maxmemory", "1mb"), ("maxmemory-policy", "allkeys-lru")], |server| {
        let mut client = server.client();
        assert_eq!(fill(&mut client, 2000), 0);
        let kept = client.line("DBSIZE").int();
        assert!((20..1200).contains(&kept), "{} keeps {kept} keys", server.kind.name());
    });
}

#[test]
fn a_node_with_failover_takes_little_and_leaves_room_for_keys() {
    let mut deployment = TestDeployment::new(3, &[("maxmemory", "5mb"), ("maxmemory-policy", "allkeys-lru")]);
    for node in &mut deployment.nodes {
        // The check of the lock order takes more than a megabyte.
        node.environment.push(("REDOUBT_LOCK_ORDER", "".into()));
        node.start();
    }
    deployment.settle();
    let primary = &deployment.nodes[deployment.primary()];
    until("what the first copies took is free again", || number(primary, "memory", "used_memory") < 6 << 20);
    let mut client = primary.client();
    assert_eq!(fill(&mut client, 1000), 0);
    assert_eq!(client.line("DBSIZE").int(), 1000);
    assert_eq!(fill(&mut client, 6000), 0);
    let kept = client.line("DBSIZE").int();
    // Buffers that fill for a moment on a busy machine cost some keys.
    assert!((500..4500).contains(&kept), "{kept} keys are left");
}

/// The memory that a large value took on its way to the append-only file is free once it is there.
#[test]
fn the_append_only_file_leaves_room_for_large_values() {
    // A rewrite would keep the values that it has yet to save.
    let options = [("maxmemory", "120mb"), ("appendonly", "yes"), ("auto-aof-rewrite-percentage", "0")];
    let server = TestServer::ours(&options);
    let (mut client, value) = (server.client(), "x".repeat(40_000_000));
    for _ in 0..5 {
        assert_eq!(client.call(&["SET", "k", &value]).text(), "OK");
        until("it is written", || number(&server, "persistence", "aof_buffer_length") == 0);
    }
}

/// A cache for a dozen large values takes every new one, because an old one can go.
#[test]
fn few_large_values_make_room_for_each_other() {
    for policy in ["allkeys-lru", "allkeys-random", "allkeys-lfu"] {
        on_both(&[("maxmemory", "20mb"), ("maxmemory-policy", policy)], |server| {
            let (mut client, value) = (server.client(), "x".repeat(1_500_000));
            for number in 0..200 {
                let reply = client.call(&["SET", &format!("large:{number}"), &value]);
                assert_eq!(reply.text(), "OK", "{} under {policy}", server.kind.name());
            }
            // The value that comes and the buffer that it came in are beyond the limit for a moment.
            assert!(number(server, "memory", "used_memory") < 24 << 20);
            assert!(client.line("DBSIZE").int() > 8);
        });
    }
}

#[test]
fn a_limit_that_nothing_fits_in_evicts_all_keys_and_tells_of_each() {
    on_both(&[("maxmemory-policy", "allkeys-lru"), ("notify-keyspace-events", "Ee")], |server| {
        let (mut client, mut listener) = (server.client(), server.client());
        assert_eq!(fill(&mut client, 200), 0);
        listener.line("SUBSCRIBE __keyevent@0__:evicted");
        assert_eq!(client.line("CONFIG SET maxmemory 1").text(), "OK");
        until("no key is left", || client.line("DBSIZE").int() == 0);
        for told in 0..200 {
            assert!(listener.read().is_ok(), "{} tells of {told} keys", server.kind.name());
        }
        assert!(client.line("SET k v").text().starts_with("OOM"), "{}", server.kind.name());
    });
}

#[test]
fn protected_keys_are_not_evicted() {
    let server = TestServer::ours(&[("maxmemory", "10mb"), ("maxmemory-policy", "allkeys-random")]);
    let mut client = server.client();
    for number in 0..100 {
        client.line(&format!("SET kept:{number} v"));
        assert_eq!(client.line(&format!("BLESS SET kept:{number} NO-EVICT")), TestReply::Int(1));
    }
    assert_eq!(fill(&mut client, KEYS), 0);
    assert!(number(&server, "stats", "evicted_keys") > 1000);
    assert!((0..100).all(|number| client.line(&format!("EXISTS kept:{number}")) == TestReply::Int(1)));
}

/// Sets the keys `<prefix>1` and so on, with further arguments of SET.
fn set_many(client: &mut TestClient, prefix: &str, count: usize, rest: &[&str]) {
    let script = "for i = ARGV[2], ARGV[2] + 99 do redis.call('SET', ARGV[1] .. i, unpack(ARGV, 3)) end";
    for first in (1..=count).step_by(100) {
        assert!(client.call(&[&["EVAL", script, "0", prefix, &first.to_string()], rest].concat()).is_nil());
    }
}

#[test]
fn keys_of_one_hash_tag_are_evicted_like_all_others() {
    let value = "x".repeat(400);
    for (policy, least) in [("volatile-ttl", 9000), ("allkeys-random", 6000)] {
        let server = TestServer::ours(&[("maxmemory-policy", policy)]);
        let mut client = server.client();
        set_many(&mut client, "{old}", 40_000, &[&value, "EX", "3000"]);
        set_many(&mut client, "kept", 10_000, &[&value, "EX", "90000"]);
        client.run(&format!("CONFIG SET maxmemory {}", number(&server, "memory", "used_memory")));
        set_many(&mut client, "new", 15_000, &[&value, "EX", "90000"]);
        let kept = client.run("KEYS kept*").list().len();
        assert!(kept >= least, "{policy}: {kept} of 10000");
    }
}

#[test]
fn no_command_has_to_evict_all_that_a_lower_limit_asks_for() {
    let server = TestServer::ours(&[("maxmemory-policy", "allkeys-lru"), ("hz", "1")]);
    let mut client = server.client();
    set_many(&mut client, "key", 100_000, &[&"x".repeat(200)]);
    // The cron thread begins only 200 ms after the first of these calls, and evicts in small steps.
    let calls = ["CONFIG SET maxmemory 8mb", "GET key1", "SET key1 v", "DBSIZE"];
    client.send_raw(&redoubt_tests::client::encode_lines(&calls)).unwrap();
    let left = calls.map(|_| client.read().unwrap())[3].int();
    assert!((50_000..100_000).contains(&left), "{left} keys are left");
    until("the rest is evicted", || number(&server, "memory", "used_memory") < 9 << 20);
}

#[test]
fn eviction_keeps_up_with_large_values_and_catches_up_without_commands() {
    let server = TestServer::ours(&[("maxmemory-policy", "allkeys-lru"), ("hz", "1")]);
    let (mut client, used) = (server.client(), || number(&server, "memory", "used_memory"));
    set_many(&mut client, "key", 600_000, &["0123456789"]);
    let limit = used();
    client.run(&format!("CONFIG SET maxmemory {limit}"));
    for page in 0..12 {
        assert_eq!(client.call(&["SET", &format!("page{page}"), &"x".repeat(1_000_000)]).text(), "OK");
    }
    client.run("SET last 1");
    assert!(used() < limit * 5 / 4, "{} with a limit of {limit}", used());
    client.run(&format!("CONFIG SET maxmemory {}", limit / 2));
    until("memory is within the lower limit", || used() < limit * 6 / 10);
}
