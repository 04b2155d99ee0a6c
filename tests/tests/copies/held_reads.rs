//! A read waits for the uncommitted writes that it could show, and for no others.

use super::*;
use redoubt_tests::client::encode_lines;
use std::time::Duration;

/// Sends a request, and returns its connection once the server has run it.
fn send(node: &TestNode, line: &str) -> TestClient {
    let (mut client, before) = (node.client(), node.field("commandstats", "cmdstat_lolwut"));
    client.send_raw(&encode_lines(&[line, "LOLWUT"])).unwrap();
    until(line, || node.field("commandstats", "cmdstat_lolwut") != before);
    client
}

/// Runs `change` while a replica is frozen, and checks that these reads wait for it. With `spares`, another key of the slot is read.
fn assert_held(all: &TestDeployment, change: &str, reads: &[String], spares: bool) {
    let (primary, leader) = (all.primary(), all.leader());
    let (node, frozen) = (
        &all.nodes[primary],
        &all.nodes[(0..3).find(|node| *node != primary && Some(*node) != leader).unwrap()],
    );
    frozen.signal("STOP");
    let _writer = send(node, change);
    let mut readers = Vec::from_iter(reads.iter().map(|line| send(node, line)));
    if spares {
        node.client().run_all(&["GET {1}other", "MGET {1}other elsewhere"]);
    }
    let answered = readers
        .iter_mut()
        .zip(reads)
        .filter_map(|(reader, line)| reader.has_data(Duration::from_millis(1)).unwrap().then_some(line));
    assert_eq!(Vec::from_iter(answered), [""; 0], "after {change}");
    frozen.signal("CONT");
    readers.iter_mut().for_each(|reader| drop(reader.read().unwrap()));
}

#[test]
fn every_read_of_a_key_waits_for_its_write() {
    let (all, order) = deploy(3, &[("ha-replica-timeout", "600000")]);
    let mut client = all.nodes[order[0]].client();
    let mut reads = Vec::from(
        [
            "XREAD STREAMS 1 0",
            "MGET {1}other 1",
            "DBSIZE",
            "KEYS *",
            "SCAN 0 COUNT 99999",
            "RANDOMKEY",
            "SETNX 1 1",
        ]
        .map(String::from),
    );
    // The key is named 1, so every argument can be a key or a count.
    for name in client.run("COMMAND LIST FILTERBY ACLCAT read").list() {
        let calls = (1..9).map(|count| name.text().replace('|', " ") + &" 1".repeat(count));
        reads
            .extend(calls.filter(|line| !client.line(&format!("COMMAND GETKEYS {line}")).is_error()).take(1));
    }
    // Its argument is a cursor.
    reads.retain(|line| !line.starts_with("clusterscan"));
    assert!(reads.len() > 130, "{reads:?}");
    assert_held(&all, "SET 1 v", &reads, true);
}

#[test]
fn reads_wait_for_keys_that_are_removed_in_any_way() {
    let (all, order) = deploy(3, &[("ha-replica-timeout", "600000"), DEBUG[0]]);
    let mut client = all.nodes[order[0]].client();
    client.run("DEBUG SET-ACTIVE-EXPIRE 0");
    for (last, change, spares) in [
        ("PING", "DEL 1", true),
        ("PING", "RENAME 1 2", true),
        ("PING", "EVAL redis.call('DEL',1) 0", true),
        ("PEXPIRE 1 1", "EXISTS 1", true),
        ("HPEXPIRE 1 1 FIELDS 1 a", "HGET 1 a", true),
        ("PING", "SWAPDB 0 1", false),
        ("PING", "FLUSHALL", false),
    ] {
        client.run_all(&["HSET 1 a 1 b 2", last, "DEBUG SLEEP 0.005"]);
        assert_held(&all, change, &["HLEN 1".into()], spares);
    }
}

#[test]
fn a_read_waits_for_the_eviction_of_its_key() {
    let (all, order) = deploy(3, &[("ha-replica-timeout", "600000"), ("maxmemory-policy", "allkeys-random")]);
    let node = &all.nodes[order[0]];
    node.client().run("SET 1 v");
    let frozen = &all.nodes[*order[1..].iter().find(|node| Some(**node) != all.leader()).unwrap()];
    frozen.signal("STOP");
    let _clients = [send(node, "CONFIG SET maxmemory 1"), send(node, "PING")];
    until("the key is evicted", || node.field("stats", "evicted_keys") == "1");
    let mut reader = send(node, "GET 1");
    assert!(!reader.has_data(Duration::from_millis(50)).unwrap());
    frozen.signal("CONT");
    assert!(reader.read().unwrap().is_nil());
}

#[test]
fn a_read_waits_for_a_transaction_whose_new_script_was_logged_ahead_of_it() {
    let (all, order) = deploy(3, &[("ha-replica-timeout", "600000")]);
    let node = &all.nodes[order[0]];
    let frozen = order[1..]
        .iter()
        .map(|at| &all.nodes[*at])
        .find(|node| node.field("ha", "ha_raft_role") != "leader")
        .unwrap();
    let (mut writer, mut other) = (node.client(), node.client());
    other.run("SET k old");
    let script = "while redis.call('PUBLISH', 'go', '') == 0 do local t = os.clock() while os.clock() - t < 0.01 do end end";
    writer.run_all(&["MULTI", "SET k new", &format!("EVAL \"{script}\" 1 k")]);
    writer.send(&["EXEC"]).unwrap();
    until("the replicas have the script", || {
        other.run("PUBLISH other traffic");
        frozen.field("memory", "number_of_cached_scripts") == "1"
    });
    other.run("PUBLISH other traffic");
    frozen.signal("STOP");
    other.run("SUBSCRIBE go");
    let mut reader = send(node, "GET k");
    assert!(!reader.has_data(Duration::from_millis(50)).unwrap());
    frozen.signal("CONT");
    assert_eq!(reader.read().unwrap().text(), "new");
}
