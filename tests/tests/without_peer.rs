//! Arrays, keys that are never evicted, and messages of idempotent producers, between our own servers. They reach replicas, files,
//! copies and other nodes like everything else.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::{number, until, until_rewritten};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::fs;

/// Number of elements of what is long enough to be written and moved in parts.
const LONG: usize = 20_000;

fn fill(client: &mut TestClient) {
    for line in [
        "ARMSET {b}small 0 a 7 12 100 1.5 18446744073709551614 end",
        "ARRING {b}ring 3 v0 v1 v2 v3",
        "SET {b}text v",
        "SET {b}number 12",
        "RPUSH {b}list a b",
        "SET {b}expiring v PXAT 4000000000000",
        "SET {b}free v",
        "XADD {b}events IDMP one first 1-1 f v",
    ] {
        let line = if line.starts_with("XADD") { line.replace("1-1", "*") } else { line.into() };
        client.run(&line);
    }
    for from in (0..LONG).step_by(500) {
        let values: Vec<String> = (from..from + 500).map(|number| format!("element{number}")).collect();
        let words = |head: &[&str]| {
            let head = head.iter().map(|word| (*word).to_string());
            head.chain(values.iter().cloned()).collect::<Vec<String>>()
        };
        assert_eq!(client.call(&words(&["ARINSERT", "{b}long"])), TestReply::Int(from as i64 + 499));
        client.call(&words(&["RPUSH", "{b}longlist"]));
        client.run(&format!("XADD {{b}}stream IDMP one message{from} * f v"));
    }
    for key in ["small", "text", "number", "list", "expiring", "long", "longlist"] {
        assert_eq!(client.run(&format!("BLESS SET {{b}}{key} NO-EVICT")), TestReply::Int(1), "{key}");
    }
}

fn change(client: &mut TestClient) {
    for line in [
        "ARDEL {b}small 7",
        "ARSEEK {b}small 50",
        "ARINSERT {b}small x y",
        "ARRING {b}ring 5 v4",
        "ARDELRANGE {b}long 100 9999",
        "ARINSERT {b}long last",
        "SET {b}text other",
        "BLESS CLEAR {b}list NO-EVICT",
        "BLESS SET {b}free NO-EVICT",
        "ZADD {b}scores 1 a",
        "ZUNIONSTORE {b}number 1 {b}scores AGGREGATE COUNT",
        "XADD {b}events IDMP one second * f v",
        "XADD {b}events IDMP one first * f v",
    ] {
        client.run(line);
    }
}

/// Answers of a server about everything that `fill` has made.
fn answers(client: &mut TestClient) -> Vec<(String, TestReply)> {
    let mut questions: Vec<String> = ["small", "ring", "long"]
        .iter()
        .flat_map(|key| [format!("ARSCAN {{b}}{key} 0 18446744073709551614"), format!("ARNEXT {{b}}{key}")])
        .collect();
    for key in ["small", "text", "number", "list", "expiring", "free", "long", "longlist"] {
        questions.push(format!("BLESS GET {{b}}{key}"));
    }
    questions.into_iter().map(|question| (question.clone(), client.run(&question))).collect()
}

/// Sends messages again that `fill` has sent: they are answered with their entries, and add none.
#[track_caller]
fn knows_messages(client: &mut TestClient) {
    for (key, message) in [("{b}events", "first"), ("{b}stream", "message19500")] {
        let length = client.run(&format!("XLEN {key}"));
        let id = client.run(&format!("XADD {key} IDMP one {message} * f v")).text();
        assert_eq!(client.run(&format!("XRANGE {key} {id} {id}")).list().len(), 1, "{key}");
        assert_eq!(client.run(&format!("XLEN {key}")), length, "{key}");
    }
}

#[test]
fn replicas_have_it() {
    let at_once = [("repl-diskless-sync-delay", "0")];
    let (primary, replica) = (TestServer::ours(&at_once), TestServer::ours(&at_once));
    let mut client = primary.client();
    fill(&mut client);
    follow(&replica, primary.port);
    settle(&primary, &replica);
    assert_eq!(answers(&mut client), answers(&mut replica.client()));
    change(&mut client);
    settle(&primary, &replica);
    assert_eq!(answers(&mut client), answers(&mut replica.client()));
    assert_eq!(number(&primary, "stats", "sync_full"), 1);
    replica.client().run("REPLICAOF NO ONE");
    knows_messages(&mut replica.client());
}

#[test]
fn files_keep_it() {
    let snapshot = TestServer::ours(&[]);
    let mut client = snapshot.client();
    fill(&mut client);
    client.run("SAVE");
    let folder = TestDir::with("dump.rdb", &fs::read(snapshot.dir.join("dump.rdb")).expect("a snapshot"));
    let second = TestServer::ours(&[("dir", folder.path())]);
    assert_eq!(answers(&mut client), answers(&mut second.client()));
    knows_messages(&mut second.client());
    for preamble in ["yes", "no"] {
        let folder = TestDir::empty();
        let options = [("appendonly", "yes"), ("aof-use-rdb-preamble", preamble), ("dir", folder.path())];
        let server = TestServer::ours(&options);
        let mut client = server.client();
        fill(&mut client);
        client.run("BGREWRITEAOF");
        until_rewritten(&server);
        change(&mut client);
        let before = answers(&mut client);
        assert_eq!(client.run("WAITAOF 1 0 10000").list()[0], TestReply::Int(1));
        drop(server);
        let server = TestServer::ours(&options);
        assert_eq!(before, answers(&mut server.client()), "aof-use-rdb-preamble {preamble}");
        knows_messages(&mut server.client());
    }
}

#[test]
fn dumps_have_it() {
    let server = TestServer::ours(&[]);
    let mut client = server.client();
    fill(&mut client);
    for key in ["{b}small", "{b}ring", "{b}long", "{b}events"] {
        let TestReply::Bulk(payload) = client.call(&["DUMP", key]) else { panic!("{key} has no payload") };
        assert_eq!(client.call(&[b"RESTORE", b"copy".as_slice(), b"0", &payload, b"REPLACE"]).text(), "OK");
        assert_eq!(client.call(&["DUMP", "copy"]), TestReply::Bulk(payload), "{key}");
    }
    client.run("DEL {b}events");
    client.run("RENAME copy {b}events");
    knows_messages(&mut client);
}

#[test]
fn it_moves_with_its_slot() {
    let cluster =
        TestDeployment::start_cluster(2, 0, &[("ha-route", "forward"), ("cluster-auto-rebalance", "no")]);
    let mut client = cluster.nodes[0].client();
    fill(&mut client);
    let slot = client.line("CLUSTER KEYSLOT {b}").int();
    for round in 0..2 {
        let before = answers(&mut client);
        let (source, target) = (cluster.primary_of(slot), 1 - cluster.primary_of(slot));
        let to = cluster.nodes[target].client().line("CLUSTER MYID").text();
        let slots = [slot.to_string(), slot.to_string()];
        let words = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &slots[0], &slots[1], "NODE", &to];
        assert_eq!(cluster.nodes[source].client().call(&words).text(), "OK");
        until("the slot has moved", || cluster.primary_of(slot) == target);
        assert_eq!(before, answers(&mut client), "round {round}");
        knows_messages(&mut client);
        if round == 0 {
            change(&mut client);
        }
    }
}

#[test]
fn an_imported_hash_stays_protected_on_a_replica() {
    let (primary, replica) = (TestServer::ours(&[("repl-diskless-sync-delay", "0")]), TestServer::ours(&[]));
    follow(&replica, primary.port);
    let mut client = primary.client();
    for line in
        ["HSET h f v", "BLESS SET h NO-EVICT", "HIMPORT PREPARE fields name", "HIMPORT SET h fields ann"]
    {
        client.run(line);
    }
    settle(&primary, &replica);
    assert_eq!(replica.client().run("BLESS GET h").list().len(), 1);
}
