//! A long read on the only replica costs no acknowledged write.

use super::*;

/// Starts a script that never ends and holds the partition of `{a}`.
fn begin_read(node: &TestNode) -> TestClient {
    let mut reader = node.client();
    reader.run("READONLY");
    reader.send(&["EVAL_RO", "while true do end", "1", "{a}"]).unwrap();
    let mut other = node.client();
    other.run("READONLY");
    until("the script runs", || other.line("GET {a}").to_string().contains("BUSY"));
    reader
}

fn two_copies(settings: Settings<'_>) -> (TestDeployment, usize, usize) {
    let (all, order) =
        deploy(2, &[&[("busy-reply-threshold", "100"), ("ha-node-timeout", "2000")], settings].concat());
    (all, order[0], order[1])
}

/// Counts up, with single commands and with transactions that are longer than one read of the stream.
fn count(node: &TestNode, rounds: usize, bytes: usize) -> i64 {
    let (mut client, value) = (node.client(), "v".repeat(bytes));
    for _ in 0..rounds {
        client.run_all(&["INCR {a}count", "MULTI", "INCR {a}count"]);
        client.call(&["SET", "large", &value]);
        client.run("EXEC");
    }
    assert!(!node.log().contains("has left the in-sync set"));
    client.run("GET {a}count").text().parse().unwrap()
}

fn assert_takes_over(node: &TestNode, count: i64) {
    until("the replica leads", || node.field("ha", "ha_serving") == "1");
    assert_eq!(node.client().run("GET {a}count").text(), count.to_string());
}

#[test]
fn the_replica_applies_what_it_has_received_before_it_leads() {
    for signal in ["KILL", "STOP", "TERM"] {
        let (all, primary, replica) = two_copies(&[]);
        let mut reader = begin_read(&all.nodes[replica]);
        let count = count(&all.nodes[primary], 50, 100_000);
        let mut client = all.nodes[primary].client();
        client.run("SET other 1");
        assert_eq!(client.run("WAIT 1 50").int(), 0, "WAIT counts what is applied");
        assert!(!reader.has_data(std::time::Duration::from_millis(1)).unwrap());
        all.nodes[primary].signal(signal);
        assert_takes_over(&all.nodes[replica], count);
    }
}

#[test]
fn the_read_ends_if_the_buffer_is_full_or_the_disk_must_have_the_writes() {
    for (settings, bytes) in [(&[][..], 4 << 20), (ALWAYS, 1)] {
        let (mut all, primary, replica) = two_copies(settings);
        let mut reader = begin_read(&all.nodes[replica]);
        let count = count(&all.nodes[primary], 20, bytes);
        assert!(reader.read().unwrap().is_error());
        all.nodes[primary].kill();
        assert_takes_over(&all.nodes[replica], count);
    }
}

#[test]
fn a_replica_that_stops_saves_what_it_has_received() {
    let (mut all, primary, replica) = two_copies(SNAPSHOTS);
    let _reader = begin_read(&all.nodes[replica]);
    let count = count(&all.nodes[primary], 50, 500_000);
    all.nodes[replica].stop();
    kill_all(&mut all);
    start_all(&mut all);
    assert_eq!(all.nodes[primary].client().run("GET {a}count").text(), count.to_string());
}

#[test]
fn a_replica_outside_of_the_set_ends_its_read_when_it_is_needed() {
    let settings =
        [("busy-reply-threshold", "100"), ("ha-node-timeout", "2000"), ("ha-replica-timeout", "0")];
    let (mut all, order) = deploy(3, &[&settings, ALWAYS].concat());
    let _reader = begin_read(&all.nodes[order[2]]);
    write(&all.nodes[order[0]], 0..1);
    all.nodes[order[1]].kill();
    write(&all.nodes[order[0]], 1..2);
}

#[test]
fn a_long_transaction_ends_before_the_replica_leads() {
    let (mut all, primary, replica) = two_copies(&[("ha-stall-timeout", "600000")]);
    all.nodes[primary].client().call(&["SET", "{a}", &"ab".repeat(2000)]);
    let mut reader = all.nodes[replica].client();
    reader.run_all(&["READONLY", "MULTI"]);
    (0..10_000).for_each(|_| drop(reader.run("LCS {a} {a} LEN")));
    reader.send(&["EXEC"]).unwrap();
    let mut client = all.nodes[primary].client();
    until("the transaction holds the stream up", || {
        client.run("INCR {a}count").int() > 0 && client.run("WAIT 1 300").int() == 0
    });
    let count = count(&all.nodes[primary], 1, 1);
    all.nodes[primary].kill();
    assert_takes_over(&all.nodes[replica], count);
}
