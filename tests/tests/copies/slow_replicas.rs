//! A replica that holds the others up leaves the in-sync set, and returns when it keeps up or is needed.

use super::*;
use crate::backup_checks::{assert_fails, tool};
use redoubt_tests::client::encode_lines;
use redoubt_tests::wait::number;
use std::time::Duration;

/// A deployment whose last node is the one to slow down. That is neither the primary, which is first, nor the Raft leader.
/// A slow replica leaves after 0.4 s and stays out for 12 s; a silent one would leave after 5.4 s, and not count as slow.
fn three(settings: Settings<'_>) -> TestDeployment {
    let mut all = TestDeployment::start(
        3,
        &[&[("ha-node-timeout", "6000"), ("ha-replica-timeout", "0")], settings].concat(),
    );
    start_all(&mut all);
    all.nodes.sort_by_cached_key(|node| {
        (node.field("ha", "ha_serving") != "1", node.field("ha", "ha_raft_role") != "leader")
    });
    all
}

/// Freezes the last node for one write, and waits until it knows that it is outside of the set.
#[track_caller]
fn hiccup(all: &TestDeployment) {
    all.nodes[2].signal("STOP");
    all.nodes[0].client().run("INCR count");
    all.nodes[2].signal("CONT");
    until("the replica counts as slow", || {
        all.nodes.iter().all(|node| node.field("ha", "ha_slow_replicas") == "1")
    });
}

#[test]
fn a_slow_replica_stays_ready_and_returns_by_itself() {
    let all = three(&[]);
    hiccup(&all);
    assert_eq!(all.nodes[0].field("ha", "ha_in_sync"), "2");
    let at = all.nodes[1].ip;
    assert!(tool(&format!("status -h {at}"), b"").unwrap().contains("slow replicas"));
    assert_fails(tool(&format!("remove-node -h {at} {at}"), b""), "fewer than three");
    until("the replica is back", || {
        assert_eq!(all.nodes[2].field("ha", "ha_ready"), "1");
        all.nodes[2].field("ha", "ha_in_sync") == "3"
    });
    assert_eq!(all.nodes[0].log().matches("has left the in-sync set").count(), 1);
}

#[test]
fn a_comparison_goes_on_with_a_replica_that_has_left_the_set() {
    let all = three(&[DEBUG, &[("ha-verify-interval", "0"), ("repl-ping-replica-period", "3600")]].concat());
    let (primary, slow) = (&all.nodes[0], &all.nodes[2]);
    // Only this copy has the key, in one of the last slots.
    slow.client().run_all(&["READONLY", "DEBUG POPULATE 1 {a}"]);
    let offset = || primary.field("replication", "master_repl_offset");
    let before = offset();
    primary.client().run_all(&["CONFIG SET loglevel verbose", "CONFIG SET ha-verify-interval 1"]);
    until("a pass has begun", || offset() != before);
    hiccup(&all);
    let first = until_some("a pass has ended", || {
        let log = primary.log();
        let is_end =
            |line: &&str| line.contains("were not compared") || line.contains("A comparison has found");
        log.lines().find(is_end).map(str::to_owned)
    });
    assert!(first.contains(&format!("slot 15495. {} is repaired", slow.address())), "{first}");
}

#[test]
fn a_slow_replica_returns_before_another_node_stops() {
    for (stops, stays) in [(0, 1), (1, 0)] {
        let mut all = three(&[]);
        hiccup(&all);
        all.nodes[stops].signal("TERM");
        let (mut client, mut count) = (all.nodes[stays].client(), 1);
        until("the node has stopped", || {
            count += 1;
            assert_eq!(client.run("INCR count").int(), count);
            all.nodes[stops].has_ended()
        });
        let log = all.nodes[0].log();
        let (_, later) = log.split_once("has left the in-sync set").unwrap();
        assert!(
            later.lines().find(|line| line.contains("the in-sync set")).unwrap().contains("has joined"),
            "{log}"
        );
    }
}

#[test]
fn a_slow_replica_can_be_made_the_primary() {
    let all = three(&[]);
    hiccup(&all);
    let (ip, port, to) =
        (all.nodes[0].ip.to_string(), all.nodes[0].port.to_string(), all.nodes[2].address().to_string());
    let words = ["failover", "-h", &ip, "-p", &port, "--to", &to];
    let done = std::process::Command::new(&all.nodes[0].program[0]).args(words).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    until("it leads", || all.nodes[2].field("ha", "ha_serving") == "1");
    assert_eq!(all.nodes[2].client().run("INCR count").int(), 2);
}

#[test]
fn a_slow_raft_leader_transfers_its_leadership() {
    let mut all = three(&[]);
    if all.leader() == Some(0) {
        all.nodes[0].client().run(&format!("FAILOVER TO {} {}", all.nodes[1].ip, all.nodes[1].port));
        all.nodes.swap(0, 1);
        until("the other node leads", || all.nodes[0].field("ha", "ha_serving") == "1");
    }
    let mut client = all.nodes[0].client();
    until("another node leads the Raft group", || {
        all.nodes[1].signal("STOP");
        client.send_raw(&encode_lines(&["INCR count"])).unwrap();
        client.has_data(Duration::from_secs(1)).unwrap();
        all.nodes[1].signal("CONT");
        assert!(!client.read().unwrap().is_error());
        all.nodes[1].field("ha", "ha_raft_role") != "leader"
    });
}

#[test]
fn a_slow_replica_stays_if_settings_ask_for_it() {
    for setting in [("min-replicas-to-write", "2"), ("ha-replica-timeout", "12000")] {
        let all = three(&[setting]);
        let mut client = all.nodes[0].client();
        all.nodes[2].signal("STOP");
        client.send(&["INCR", "count"]).unwrap();
        assert!(!client.has_data(Duration::from_millis(1500)).unwrap(), "{setting:?}");
        all.nodes[2].signal("CONT");
        assert_eq!(client.read().unwrap().int(), 1);
    }
}

#[test]
fn a_slow_replica_gets_no_write_before_the_successor() {
    let all = three(&[]);
    hiccup(&all);
    let offset = |node: &TestNode| number(node, "replication", "master_repl_offset");
    until("it has caught up", || offset(&all.nodes[2]) == offset(&all.nodes[0]));
    all.nodes[1].signal("STOP");
    let (mut client, before) = (all.nodes[0].client(), offset(&all.nodes[0]));
    let began = std::time::Instant::now();
    client.send(&["SET", "unacknowledged", &"x".repeat(1000)]).unwrap();
    until("the write has run", || offset(&all.nodes[0]) > before + 1000);
    assert!(!client.has_data(Duration::from_millis(200)).unwrap());
    let (received, has_returned) =
        (offset(&all.nodes[2]), all.nodes[0].log().matches("has joined").count() > 2);
    // After a heartbeat it gets the write all the same.
    assert!(received < before + 1000 || has_returned || began.elapsed() > Duration::from_millis(600));
    all.nodes[1].signal("CONT");
    assert!(!client.read().unwrap().is_error());
    until("it gets the committed write", || offset(&all.nodes[2]) > before + 1000);
}
