//! A cache stays within its memory, and keeps its hot keys over a failover.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{field, number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::time::Duration;

const MB: i64 = 1 << 20;

/// Runs Lua code for each `i` below `count`, in calls of 1000. `text` has 100 bytes.
fn for_each(client: &mut TestClient, count: usize, code: &str) {
    let script =
        format!("local call, text = redis.call, string.rep('x', 100) for i = ARGV[1], ARGV[2] do {code} end");
    for first in (0..count).step_by(1000) {
        let last = (count.min(first + 1000) - 1).to_string();
        let reply = client.call(&["EVAL", &script, "0", &first.to_string(), &last]);
        assert!(reply.is_nil(), "{code}: {reply}");
    }
}

fn waste(server: &TestNode) -> i64 {
    number(server, "memory", "allocator_frag_bytes")
}

/// Values of each kind: the number of things, and the code that adds and that removes the thing `i`.
const SHAPES: &[(usize, &str, &str)] = &[
    (20_000, "call('SET', i, text:rep(9))", "call('DEL', i)"),
    (100_000, "call('SET', '{a}' .. i, text, 'EX', 9000)", "call('DEL', '{a}' .. i)"),
    (20_000, "call('SETRANGE', i, 400, text)", "call('DEL', i)"),
    (10_000, "call('HSET', i, 'a', text:rep(5), 'b', text:rep(9))", "call('DEL', i)"),
    (100_000, "call('HSET', 'h', i, text)", "call('HDEL', 'h', i)"),
    (50_000, "call('HSETEX', 'h', 'EX', 9000, 'FIELDS', 1, i, text:rep(9))", "call('HDEL', 'h', i)"),
    (100_000, "call('SADD', 's', i .. text)", "call('SREM', 's', i .. text)"),
    (100_000, "call('ZADD', 'z', i, i .. text)", "call('ZREM', 'z', i .. text)"),
    (5000, "for _ = 1, 3 do call('RPUSH', i, text:rep(9)) end", "call('DEL', i)"),
    (3500, "for _ = 1, 12 do call('RPUSH', i, text:rep(9)) end", "call('DEL', i)"),
    (3000, "for n = 1, 6 do call('XADD', i, n .. '-1', 'f', text:rep(9)) end", "call('DEL', i)"),
    (10_000, "call('JSON.SET', i, '$', cjson.encode({text:rep(15)}))", "call('DEL', i)"),
    (20_000, "call('ARSET', 'a', i * 64, text:rep(9))", "call('ARDEL', 'a', i * 64)"),
];

#[test]
fn values_of_every_kind_are_defragmented_beside_a_snapshot_and_stay_the_same() {
    for (count, add, remove) in SHAPES {
        let server = TestServer::ours(&[
            ("enable-debug-command", "yes"),
            ("active-defrag-cycle-min", "75"),
            ("active-defrag-cycle-max", "75"),
        ]);
        let mut client = server.client();
        client.run("SELECT 3");
        for_each(&mut client, *count, add);
        for_each(&mut client, *count, &format!("if i % 7 > 0 then {remove} end"));
        let (digest, before) = (client.run("DEBUG DIGEST"), waste(&server));
        assert!(before > 4 * MB, "{add}: {before}");
        assert_eq!(number(&server, "stats", "active_defrag_hits"), 0);
        client.run_all(&["CONFIG SET activedefrag yes active-defrag-ignore-bytes 1mb", "BGSAVE"]);
        until(add, || waste(&server) < before / 3 + MB);
        assert!(number(&server, "stats", "active_defrag_hits") > 0);
        until("the snapshot is saved", || field(&server, "persistence", "rdb_bgsave_in_progress") == "0");
        assert_eq!(client.run("DEBUG DIGEST"), digest, "{add}");
        client.run("DEBUG RELOAD NOSAVE");
        assert_eq!(client.run("DEBUG DIGEST"), digest, "{add}");
    }
}

#[test]
fn resident_memory_follows_maxmemory_by_default_when_values_grow() {
    let server = TestServer::ours(&[("maxmemory", "48mb"), ("maxmemory-policy", "volatile-random")]);
    let (mut client, idle) = (server.client(), number(&server, "memory", "used_memory_rss"));
    // A part of the small values has no expiry, and so stays.
    for_each(
        &mut client,
        80_000,
        "call('SET', i, text:rep(4)) if i % 6 > 0 then call('EXPIRE', i, 9000) end",
    );
    let large = "x".repeat(20_000);
    for key in 0..12_000 {
        assert_eq!(client.call(&["SET", &format!("large{key}"), &large, "EX", "9000"]), ok());
    }
    until("memory is given back", || number(&server, "memory", "used_memory_rss") < idle + 60 * MB);
    assert!(number(&server, "stats", "active_defrag_key_hits") > 1000);
    for_each(&mut client, 80_000 / 6, "assert(call('GET', i * 6) == text:rep(4))");
}

#[test]
fn the_memory_of_databases_follows_their_keys() {
    let server = TestServer::ours(&[("databases", "32768")]);
    let (mut client, used) = (server.client(), || number(&server, "memory", "used_memory"));
    for_each(&mut client, 1, "call('PING')");
    let idle = used();
    for (databases, keys) in [(2000, 1), (200, 100), (20, 5000)] {
        let each =
            |call: &str| format!("call('SELECT', 32767 - i * 16) for key = 1, {keys} do call({call}) end");
        for removal in [each("'DEL', key"), "call('FLUSHALL', 'SYNC') break".into()] {
            for_each(&mut client, databases, &each("'SET', key, 1"));
            let most = idle + 2 * MB + databases as i64 * (1000 + keys * 400);
            until("memory is in proportion", || used() < most);
            for_each(&mut client, databases, &removal);
            until("memory is given back", || used() < idle + 2 * MB);
        }
    }
}

#[test]
fn a_new_primary_knows_which_keys_are_hot() {
    for (policy, question) in [("allkeys-lru", "IDLETIME"), ("allkeys-lfu", "FREQ")] {
        let mut all = TestDeployment::start(
            3,
            &[("maxmemory", "200mb"), ("maxmemory-policy", policy), ("lfu-decay-time", "0")],
        );
        let mut client = all.nodes[all.primary()].client();
        client.run("SELECT 2");
        for_each(&mut client, 20_000, "call('SET', (i % 4 < 2 and '{a}' or '') .. i, text:rep(10))");
        let each_hot = |code: &str| format!("local key = (i % 2 == 0 and '{{a}}' or '') .. i * 10 {code}");
        if question == "IDLETIME" {
            until("the keys are old", || client.run("OBJECT IDLETIME 19999").int() >= 3);
        }
        let written = all.nodes[all.primary()].field("replication", "master_repl_offset");
        // This replica has all its keys locked when the first reports come.
        let mut long_reader = all.others()[0].client();
        long_reader.run("READONLY");
        long_reader.send(&["EVAL_RO", "redis.call('DBSIZE') for _ = 1, 2e8 do end", "0"]).unwrap();
        for_each(&mut client, 2000, &each_hot("for _ = 1, 3 do call('GET', key) end"));
        assert!(long_reader.read_unless(Duration::from_secs(60), || false).unwrap().is_nil());
        let sign = if question == "FREQ" { ">" } else { "<" };
        let is_hot = each_hot(&format!(
            "if not (call('OBJECT', '{question}', key) {sign} call('OBJECT', '{question}', 19999)) then return 0 end"
        ));
        let script = format!("local call = redis.call for i = 0, 1999 do {is_hot} end return 1");
        for replica in all.others() {
            let mut reader = replica.client();
            reader.run_all(&["READONLY", "SELECT 2"]);
            until("the replica knows the hot keys", || {
                reader.call(&["EVAL_RO", &script, "0"]) == TestReply::Int(1)
            });
        }
        let moved = number(&all.nodes[all.primary()], "replication", "master_repl_offset")
            - written.parse::<i64>().unwrap();
        assert!(moved < 5000, "the stream has grown by {moved} bytes");
        all.kill_primary();
        let primary = &all.nodes[all.primary()];
        let mut client = primary.client();
        let limit = number(primary, "memory", "used_memory")
            - number(primary, "memory", "mem_not_counted_for_evict")
            - 10 * MB;
        client.run_all(&["SELECT 2", &format!("CONFIG SET maxmemory {limit}")]);
        until("many keys are evicted", || client.run("DBSIZE").int() < 13_000);
        let count = format!(
            "local n = 0 for i = 0, 1999 do {} end return n",
            each_hot("n = n + redis.call('EXISTS', key)")
        );
        let kept = client.call(&["EVAL_RO", &count, "0"]).int();
        assert!(kept > 1900, "{policy}: {kept} of 2000 hot keys are left");
    }
}
