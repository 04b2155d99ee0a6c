//! Replication with peers that know other commands and formats: what they send is executed or said to be impossible, and
//! what they get they can read.

use redoubt_tests::data::{TestDir, fill};
use redoubt_tests::foreign_module::redis_with_foreign_module;
use redoubt_tests::replication::{follow, settle, wait_link};
use redoubt_tests::wait::{field, number, until};
use redoubt_tests::{ServerKind, TestReply, TestServer};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const AT_ONCE: &[(&str, &str)] = &[("repl-diskless-sync-delay", "0")];

/// Returns the field expiry times of the hashes that `fill` creates.
fn field_expiries(server: &TestServer) -> Vec<String> {
    let mut client = server.client();
    let calls = ["hash:7 FIELDS 3 f1 f2 f3", "hash:2000 FIELDS 2 f1 f2", "h FIELDS 3 f g k"];
    calls.iter().map(|call| client.line(&format!("HPEXPIRETIME {call}")).to_string()).collect()
}

/// A snapshot with every type, and then a stream, whose data are the same at both ends.
fn exchange(primary: ServerKind, replica: ServerKind, stream: &[&str]) {
    let Some(primary) = TestServer::start(primary, AT_ONCE) else { return };
    let Some(replica) = TestServer::start(replica, AT_ONCE) else { return };
    fill(&mut primary.client(), true);
    follow(&replica, primary.port);
    settle(&primary, &replica);
    primary.client().run_all(stream);
    settle(&primary, &replica);
    assert_eq!(field_expiries(&primary), field_expiries(&replica));
    assert_eq!(number(&primary, "stats", "sync_full"), 1, "{}\n{}", primary.log(), replica.log());
}

const HASH_FIELDS: &[&str] = &[
    "HSETEX h PX 5000000 FIELDS 2 f v g w",
    "HSETEX h FXX KEEPTTL FIELDS 1 f v2",
    "HSETEX h FIELDS 1 k v",
    "HGETEX h PX 7000000 FIELDS 1 g",
    "HGETDEL h FIELDS 1 k",
    "HSET h k v",
];
const CONDITIONS: &[&str] = &[
    "SET c v",
    "SET c w IFEQ v",
    "SET c x IFEQ w GET",
    "SET c y IFEQ x EX 5000",
    "SET c z IFEQ y KEEPTTL",
    "MSETEX 2 a 1 b 2 EX 5000",
    "MSETEX 2 a 3 b 4 XX KEEPTTL",
    "MSETEX 2 d 3 e 4 NX",
];

#[test]
fn a_valkey_9_primary_and_our_replica() {
    exchange(ServerKind::Valkey9, ServerKind::Ours, &[HASH_FIELDS, CONDITIONS, &["DELIFEQ c z"]].concat());
}

#[test]
fn our_primary_and_a_valkey_9_replica() {
    exchange(ServerKind::Ours, ServerKind::Valkey9, &[HASH_FIELDS, CONDITIONS].concat());
}

#[test]
fn our_primary_and_a_redis_8_replica() {
    let streams = ["XADD x 1-1 f v", "XADD x 2-1 f v", "XDELEX x IDS 1 1-1", "XADD x ACKED MAXLEN 1 3-1 f v"];
    exchange(ServerKind::Ours, ServerKind::Redis8, &[HASH_FIELDS, CONDITIONS, &streams].concat());
}

#[test]
fn a_redis_8_primary_and_our_replica() {
    exchange(ServerKind::Redis8, ServerKind::Ours, HASH_FIELDS);
    exchange(ServerKind::Redis88, ServerKind::Ours, &[HASH_FIELDS, CONDITIONS].concat());
}

/// A command of the primary that cannot run here takes the link down, and a snapshot brings what it did.
#[test]
fn what_cannot_run_ends_the_link() {
    let Some(primary) = redis_with_foreign_module(AT_ONCE) else { return };
    let replica = TestServer::ours(&[]);
    follow(&replica, primary.port);
    let mut client = primary.client();
    client.run_all(&["SET before 1", "FOREIGN.SET near", "SET after 1"]);
    until("the link goes down", || replica.field("replication", "master_link_status") == "down");
    let reason = field(&replica, "replication", "master_link_down_reason");
    assert!(reason.contains("FOREIGN.SET near"), "{reason}\n{}", replica.log());
    assert!(replica.log().contains(&reason), "{}", replica.log());
    assert!(replica.client().line("GET after").is_nil(), "nothing after it is applied");
    client.run_all(&["DEL near"]);
    settle(&primary, &replica);
    assert_eq!(replica.client().line("GET after").text(), "1");
    assert!(!replica.client().run("INFO replication").text().contains("master_link_down_reason"));
}

/// A library that a primary loads is in the replica's snapshot.
#[test]
fn functions_of_a_primary_are_kept() {
    let Some(primary) = TestServer::start(ServerKind::Redis7, AT_ONCE) else { return };
    let replica = TestServer::ours(&[("rdb-version", "10")]);
    follow(&replica, primary.port);
    let library = "#!lua name=lib\nredis.register_function('f', function() return 'ran' end)";
    assert_eq!(primary.client().call(&["FUNCTION", "LOAD", library]).text(), "lib");
    primary.client().line("SET k v");
    settle(&primary, &replica);
    assert_eq!(number(&primary, "stats", "sync_full"), 1, "{}", replica.log());
    // `redis-cli --functions-rdb` gets them alone.
    let functions = replica.dir.join("functions.rdb");
    let tool = std::process::Command::new("redis-cli")
        .args(["-p", &replica.port.to_string(), "--functions-rdb"])
        .arg(&functions)
        .output();
    assert!(tool.is_ok_and(|output| output.status.success()));
    let folder = TestDir::with("dump.rdb", &std::fs::read(&functions).unwrap());
    let Some(loaded) = TestServer::start(ServerKind::Redis7, &[("dir", folder.path())]) else { return };
    assert_eq!(loaded.client().line("FCALL f 0").text(), "ran");
    assert_eq!(loaded.client().line("DBSIZE").int(), 0);
}

/// Redis before 7.4 cannot read a snapshot with expiries of fields: that is said, and it gets no new one every second.
#[test]
fn a_replica_that_cannot_read_snapshots_is_put_off() {
    let primary = TestServer::ours(AT_ONCE);
    let Some(replica) = TestServer::start(ServerKind::Redis7, &[]) else { return };
    primary.client().run_all(&["HSET h f v", "HEXPIRE h 1000 FIELDS 1 f"]);
    replica.client().call(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    let told = || primary.field("replication", "refused_snapshot0");
    until("it is told", || told().contains("fields of hashes expire"));
    assert!(primary.log().contains("fields of hashes expire"), "{}", primary.log());
    until("the replica is told", || replica.log().contains("fields of hashes expire"));
    assert!(number(&primary, "stats", "sync_full") <= 2, "{}", primary.log());
    // Once nothing keeps it from reading, it gets its data.
    primary.client().line("HPERSIST h FIELDS 1 f");
    wait_link(&replica);
    settle(&primary, &replica);
    until("that is over", || told().is_empty() || number(&replica, "replication", "master_repl_offset") > 0);
}

/// A replica played by the test: asks, and reads the whole snapshot.
fn attach(server: &TestServer, ask: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.address()).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream.write_all(ask.as_bytes()).unwrap();
    let mut all = Vec::new();
    let mut byte = [0];
    let size = loop {
        stream.read_exact(&mut byte).unwrap();
        all.push(byte[0]);
        let text = String::from_utf8_lossy(&all);
        if let Some(size) = text.rsplit('\n').nth(1).and_then(|line| line.strip_prefix('$')) {
            break size.trim().parse::<usize>().unwrap();
        }
    };
    stream.read_exact(&mut vec![0; size]).unwrap();
    stream
}

/// A replica that loads a snapshot for longer than `repl-timeout` sends line breaks; one that used SYNC sends nothing.
#[test]
fn replicas_that_live_are_not_cut_off() {
    let primary = TestServer::ours(&[("repl-timeout", "2"), ("repl-diskless-sync-delay", "0")]);
    let mut loading = attach(&primary, "PSYNC ? -1\r\n");
    let _old = attach(&primary, "SYNC\r\n");
    let _silent = attach(&primary, "PSYNC ? -1\r\n");
    until("all are there", || number(&primary, "replication", "connected_slaves") == 3);
    let until_ms = Instant::now() + Duration::from_secs(5);
    while Instant::now() < until_ms {
        loading.write_all(b"\n").unwrap();
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(number(&primary, "replication", "connected_slaves"), 2, "{}", primary.log());
    assert_eq!(primary.log().matches("Disconnecting timedout replica").count(), 1);
    assert!(!matches!(primary.client().line("PING"), TestReply::Error(_)));
}
