//! JSON documents: random ones beside Redis, what applications' libraries do with them, and files and streams that go from one
//! server to the other.

use proptest::collection::vec;
use proptest::test_runner::{Config, TestCaseError};
use redoubt_tests::data::{TestDir, copy_folder};
use redoubt_tests::random::json::{calls, canonical};
use redoubt_tests::random::{cases, seeded_runner, state};
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::{number, until_rewritten};
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer, words};
use std::cell::RefCell;
use std::fs;

/// Sequences in one sample.
const CASES: u32 = 300;
const CALLS_MAX: usize = 25;
const KEYS: [&str; 3] = ["k1", "k2", "k3"];

#[test]
fn random_documents_and_paths_are_as_in_redis() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let ours = TestServer::ours(&[]);
    let clients = RefCell::new([ours.client(), redis.client()]);
    let (mut runner, _) = seeded_runner(Config { cases: cases(CASES), ..Config::default() });
    let result = runner.run(&vec(calls(), 1..=CALLS_MAX), |calls| {
        let clients = &mut *clients.borrow_mut();
        clients.iter_mut().for_each(|client| assert_eq!(client.line("FLUSHALL").text(), "OK"));
        let reads = KEYS.map(|key| vec![b"JSON.GET".to_vec(), key.into()]);
        let mut told = String::new();
        for call in calls.iter().chain(&reads) {
            let replies = [0, 1].map(|at| clients[at].call(call));
            let [left, right] = [0, 1].map(|at| canonical(&replies[at], call));
            told += &format!("> {}\n{}\n", words::join(call), replies[1]);
            if left != right {
                return Err(TestCaseError::fail(format!("{told}# ours: {}\n{left}\n{right}", replies[0])));
            }
        }
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}\n{}", ours.log());
    }
}

/// Runs calls and compares their replies, all given as text.
#[track_caller]
fn run(client: &mut TestClient, calls: &[(&[&str], &str)]) {
    for (call, expected) in calls {
        assert_eq!(client.call(call).text(), *expected, "{call:?}");
    }
}

#[test]
fn redis_om_saves_gets_and_deletes() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    // It asks whether there is JSON.
    let known = client.line("command info json.set").list();
    assert_eq!(known[0].list()[0].text(), "json.set");
    let key = ":app.Person:01MAD09P5T8DCXR6NC5HWMWFCA";
    let kim = |age| {
        format!(
            "{{\"pk\": \"01MAD09P5T8DCXR6NC5HWMWFCA\", \"name\": \"Kim\", \"age\": {age}, \"tags\": [\"x\", \"y\"], \"a\": {{\"city\": \"Rome\"}}}}"
        )
    };
    let plain = |age| kim(age).replace(": ", ":").replace(", ", ",");
    run(
        &mut client,
        &[
            (&["JSON.SET", key, ".", &kim(3)], "OK"),
            (&["JSON.GET", key, "."], &plain(3)),
            (&["JSON.SET", key, ".", &kim(5)], "OK"),
            (&["JSON.GET", key, "."], &plain(5)),
            (&["DEL", key], "1"),
        ],
    );
    assert_eq!(client.call(&["JSON.GET", key, "."]), TestReply::Nil);
}

#[test]
fn langchain_redis_caches_answers() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let key = "redis:83878c91171338902e0fe0fb97a8c47a:2db95e8e1a9267b7a1188556b2013b33";
    let answer = r#"[{"lc":1,"type":"constructor","id":["langchain","schema","output","Generation"],"kwargs":{"text":"x"}}]"#;
    run(
        &mut client,
        &[
            (&["JSON.SET", key, ".", answer], "OK"),
            (&["EXPIRE", key, "50"], "1"),
            (&["JSON.GET", key, "."], answer),
        ],
    );
    assert!(client.call(&["TTL", key]).int() > 0);
    let found = client.call(&["SCAN", "0", "MATCH", "redis:*", "COUNT", "100"]).list();
    assert_eq!(found[1].list()[0].text(), key);
    run(&mut client, &[(&["DEL", key], "1")]);
}

#[test]
fn redisvl_stores_records_and_langgraph_checkpoints() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    let record = r#"{"user":"c","job":"doctor","age":7,"loc":"3,4","emb":[0.4,0.2,0.3,0.4]}"#;
    let checkpoint =
        r#"{"thread_id":"t1","checkpoint_ts":1797880349522.375,"has_writes":"false","metadata":{"step":-1}}"#;
    let written = checkpoint.replace("\"false\"", "true");
    run(
        &mut client,
        &[
            (&["MULTI"], "OK"),
            (&["JSON.SET", "u_json:c", "$", record], "QUEUED"),
            (&["EXPIRE", "u_json:c", "60"], "QUEUED"),
        ],
    );
    assert_eq!(client.line("EXEC").list().len(), 2);
    run(
        &mut client,
        &[
            (&["JSON.GET", "u_json:c", "."], record),
            (&["JSON.GET", "u_json:c", "$.emb[0]"], "[0.4]"),
            (&["JSON.DEL", "u_json:c"], "1"),
            (&["JSON.SET", "checkpoint:t1", "$", checkpoint], "OK"),
            (&["JSON.MERGE", "checkpoint:t1", "$", r#"{"has_writes": true}"#], "OK"),
            (&["JSON.GET", "checkpoint:t1", "."], &written),
            (
                &["EVAL", "return redis.call('JSON.GET', KEYS[1], '$.metadata.step')", "1", "checkpoint:t1"],
                "[-1]",
            ),
        ],
    );
}

/// Documents of any kind, one of them long.
fn fill(client: &mut TestClient) {
    let people: Vec<String> = (0..5000)
        .map(|at| format!("{{\"id\":{at},\"name\":\"person {at}\",\"tags\":[\"a\",null,{at}.5]}}"))
        .collect();
    let numbers: Vec<String> = (0..3000).map(|at| format!("{at}.25")).collect();
    let documents = [
        ("people", format!("[{}]", people.join(","))),
        ("numbers", format!("{{\"n\":[{}]}}", numbers.join(","))),
        (
            "small",
            r#"{"a":{"b":[1,2,3],"t":true},"s":"x \" \n \u00fc \ud83d\ude00","n":null,"l":[5,60,63]}"#.into(),
        ),
        ("number", "18446744073709551615".into()),
        ("empty", "{}".into()),
        ("expiring", "[]".into()),
    ];
    for (key, text) in &documents {
        assert_eq!(client.call(&["JSON.SET", key, "$", text]).text(), "OK", "{key}");
    }
    client.line("PEXPIREAT expiring 4000000000000");
}

/// Changes of every kind, by paths to one value and to many.
const CHANGES: &[&str] = &[
    "JSON.NUMINCRBY small $.a.b[1] 0.5",
    "JSON.NUMINCRBY small '$.l[*]' 2",
    "JSON.NUMMULTBY small $..b[0] 3",
    "JSON.NUMPOWBY small $.l[0] 2",
    "JSON.SET small '$.a.b[?(@==3)]' '{\"x\":[]}'",
    "JSON.SET small $.new '[1]'",
    "JSON.SET small '$.half' '[0.1,2,3]' FPHA FP16",
    "JSON.MERGE small $ '{\"s\":null,\"m\":{\"k\":1}}'",
    "JSON.MERGE small '$..m' '{\"k\":null,\"j\":2}'",
    "JSON.STRAPPEND people $[0].name '\"!\"'",
    "JSON.ARRAPPEND people $[1].tags 1 '\"x\"'",
    "JSON.ARRINSERT people '$[2:4].tags' 1 7",
    "JSON.ARRPOP people $[5].tags",
    "JSON.ARRPOP people '$[6,7].tags' 0",
    "JSON.ARRTRIM people '$[8:10].tags' 1 1",
    "JSON.TOGGLE small $.a.t",
    "JSON.TOGGLE small '$..t'",
    "JSON.CLEAR people '$[11,12].tags'",
    "JSON.DEL people '$[?(@.id>=1000&&@.id<1010)]'",
    "JSON.DEL people '$[?(@.id>=2000&&@.id<4000)].name'",
    "JSON.DEL numbers $.n[0]",
    "JSON.NUMINCRBY numbers '$.n[*]' 1",
    "JSON.MSET made $ '{\"a\":[1]}' small '$.l[0,1]' 9",
    "JSON.DEL empty",
    "JSON.FORGET made '$.a[*]'",
];

/// Redis 8.2 does not know the types of floats.
fn change(client: &mut TestClient, floats: bool) {
    for line in CHANGES.iter().filter(|line| floats || !line.contains("FPHA")) {
        client.run(line);
    }
}

#[track_caller]
fn same(one: &mut TestClient, other: &mut TestClient) {
    let (left, right) = (state::read(one).expect("a state"), state::read(other).expect("a state"));
    assert!(left.len() >= 5, "{left:?}");
    if let Some(difference) = state::difference(&left, &right) {
        panic!("{difference}");
    }
}

/// A full sync, and commands after it.
fn replicate(primary: ServerKind, replica: ServerKind) {
    let at_once = [("repl-diskless-sync-delay", "0")];
    let Some(primary) = TestServer::start(primary, &at_once) else { return };
    let Some(replica) = TestServer::start(replica, &at_once) else { return };
    let mut client = primary.client();
    fill(&mut client);
    follow(&replica, primary.port);
    settle(&primary, &replica);
    change(&mut client, primary.kind == ServerKind::Ours);
    settle(&primary, &replica);
    assert_eq!(number(&primary, "stats", "sync_full"), 1, "{}\n{}", primary.log(), replica.log());
}

#[test]
fn a_redis_primary_and_our_replica() {
    replicate(ServerKind::Redis8Modules, ServerKind::Ours);
}

#[test]
fn our_primary_and_a_redis_replica() {
    replicate(ServerKind::Ours, ServerKind::Redis8Modules);
}

#[test]
fn our_primary_and_our_replica() {
    replicate(ServerKind::Ours, ServerKind::Ours);
}

/// A snapshot that one server wrote is what the other starts with.
fn load(from: ServerKind, to: ServerKind) {
    let Some(from) = TestServer::start(from, &[]) else { return };
    let mut client = from.client();
    fill(&mut client);
    assert_eq!(client.line("SAVE").text(), "OK");
    let folder = TestDir::with("dump.rdb", &fs::read(from.dir.join("dump.rdb")).expect("a snapshot"));
    let Some(to) = TestServer::start(to, &[("dir", folder.path())]) else { return };
    same(&mut client, &mut to.client());
}

#[test]
fn snapshots_of_redis_are_read() {
    load(ServerKind::Redis8Modules, ServerKind::Ours);
}

#[test]
fn redis_reads_our_snapshots() {
    load(ServerKind::Ours, ServerKind::Redis8Modules);
}

#[test]
fn dumps_go_both_ways() {
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &[]) else { return };
    let ours = TestServer::ours(&[("rdb-version", "12")]);
    let (mut theirs, mut own) = (redis.client(), ours.client());
    fill(&mut theirs);
    fill(&mut own);
    for key in theirs.line("KEYS *").list().iter().map(TestReply::text) {
        let payloads = [&mut theirs, &mut own].map(|client| client.call(&["DUMP", &key]));
        let [TestReply::Bulk(from_redis), TestReply::Bulk(from_ours)] = payloads else {
            panic!("no payloads of {key}")
        };
        for (client, payload) in [(&mut theirs, &from_ours), (&mut own, &from_redis)] {
            let reply = client.call(&[b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"]);
            assert_eq!(reply.text(), "OK", "{key}");
        }
    }
    theirs.line("PEXPIREAT expiring 4000000000000");
    own.line("PEXPIREAT expiring 4000000000000");
    same(&mut own, &mut theirs);
}

/// An append-only file without a snapshot in it has one command for each document, and then what changes them.
#[test]
fn the_append_only_file_keeps_them() {
    for reader in [ServerKind::Ours, ServerKind::Redis8Modules] {
        let settings = [("appendonly", "yes"), ("aof-use-rdb-preamble", "no"), ("appendfsync", "always")];
        let ours = TestServer::ours(&settings);
        let mut client = ours.client();
        fill(&mut client);
        client.line("BGREWRITEAOF");
        until_rewritten(&ours);
        change(&mut client, true);
        let folder = TestDir::empty();
        copy_folder(&ours.dir.join("appendonlydir"), &folder.0.join("appendonlydir"));
        // Its search module insists on the setting, and it reads the file all the same.
        let options = [("dir", folder.path()), ("appendonly", "yes"), ("aof-use-rdb-preamble", "yes")];
        let Some(second) = TestServer::start(reader, &options) else { return };
        same(&mut client, &mut second.client());
    }
}

/// The events of calls are those of Redis, in its order.
#[test]
fn events_are_those_of_redis() {
    let options = [("notify-keyspace-events", "KEA")];
    let Some(redis) = TestServer::start(ServerKind::Redis8Modules, &options) else { return };
    let ours = TestServer::ours(&options);
    let [left, right] = [&ours, &redis].map(|server| {
        let (mut client, mut listener) = (server.client(), server.client());
        listener.call(&["PSUBSCRIBE", "__key*"]);
        fill(&mut client);
        change(&mut client, false);
        for line in ["JSON.SET small $.none.x 1", "JSON.DEL small $.none", "JSON.DEL small"] {
            assert!(!client.line(line).is_error(), "{line}");
        }
        listener.send(&["PING"]).expect("sent");
        let mut events = Vec::new();
        loop {
            let message: Vec<String> =
                listener.read().expect("a message").list().iter().map(TestReply::text).collect();
            match message.as_slice() {
                [_, _, channel, payload] => events.push(format!("{channel} {payload}")),
                _ => return events,
            }
        }
    });
    assert!(left.len() > 50, "{left:?}");
    assert_eq!(left, right);
}
