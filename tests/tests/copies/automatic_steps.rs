//! A cluster that replaces, grows or evens out keeps its copies and its writes, and leaves alone what an operator has placed.

use super::*;
use crate::cluster_slots::migrate;
use redoubt_tests::TestReply;
use redoubt_tests::filling::SpreadKeys;
use redoubt_tests::slowness::SlowSystem;
use std::time::{Duration, Instant};

/// The slot of the keys that `write` makes.
const SLOT: i64 = 15495;
/// A spare moves after `cluster-node-timeout`.
const QUICK: Settings<'_> =
    &[("ha-node-timeout", "1000"), ("cluster-node-timeout", "1500"), ("io-threads", "1")];

/// Checks `holds` again and again, for longer than any automatic step waits.
fn assert_stays(mut holds: impl FnMut()) {
    let began = Instant::now();
    until("the cluster has had its time", || {
        holds();
        began.elapsed() > Duration::from_secs(5)
    });
}

fn shard_of(node: &TestNode) -> String {
    node.ask("CLUSTER MYSHARDID").map(|id| id.text()).unwrap_or_default()
}

#[test]
fn writes_go_on_while_the_replacement_of_a_dead_replica_copies_the_data() {
    // The new node joins while the dead one has only left the in-sync set, however slowly it starts.
    let mut cluster = TestDeployment::start_part_of_cluster(
        (3, 1),
        1,
        &[QUICK, &[("ha-replica-timeout", "20000")]].concat(),
    );
    let (primary, dead) = (cluster.primary_of(SLOT), cluster.replica_of(SLOT));
    let shards = Vec::from_iter(cluster.nodes[..6].iter().map(shard_of));
    write(&cluster.nodes[primary], 0..5000);
    hold_snapshots(&cluster.nodes[primary], true);
    cluster.nodes[dead].kill();
    until("the replica has left", || cluster.nodes[primary].field("ha", "ha_in_sync") == "1");
    cluster.nodes[6].start();
    let joined = until_some("the new node has joined a shard", || {
        Some(shard_of(&cluster.nodes[6])).filter(|id| shards.contains(id))
    });
    assert_eq!(joined, shard_of(&cluster.nodes[primary]));
    write(&cluster.nodes[primary], 0..1);
    assert_eq!(cluster.nodes[primary].field("ha", "ha_in_sync"), "1");

    let mut reader = cluster.nodes[6].client();
    reader.run("READONLY");
    let read = reader.line("GET {a}7");
    assert!(read.is_error(), "a node without the data has answered {read}");

    hold_snapshots(&cluster.nodes[primary], false);
    cluster.wait_copies(&[primary, 6]);
    // The dead node does not raise the minimum either.
    cluster.nodes[primary].kill();
    write(&cluster.nodes[6], 5000..5001);
    assert_eq!(keys(&cluster.nodes[6]), 5001);
}

#[test]
fn growth_takes_no_replica_that_a_shard_needs() {
    let mut cluster = TestDeployment::start_part_of_cluster((2, 1), 3, QUICK);
    let filling = SpreadKeys::write(&cluster);
    let founders = Vec::from_iter(cluster.nodes[..4].iter().map(shard_of));
    cluster.nodes[..4].iter().for_each(|node| hold_snapshots(node, true));
    cluster.nodes[4].set("replica-priority", "0");
    cluster.nodes[4..6].iter_mut().for_each(TestNode::start);
    until("the new nodes have joined", || {
        cluster.nodes[4..6].iter().all(|node| founders.contains(&shard_of(node)))
    });
    assert_stays(|| assert_eq!(Vec::from_iter(cluster.nodes[..4].iter().map(shard_of)), founders));

    cluster.nodes[..4].iter().for_each(|node| hold_snapshots(node, false));
    cluster.wait_cluster();
    // A third shard could not fail over.
    assert_stays(|| assert!(cluster.nodes[..6].iter().all(|node| founders.contains(&shard_of(node)))));
    cluster.nodes[6].start();
    until("a third shard has slots", || cluster.slot_counts().len() == 3);
    assert!(!cluster.leaders().contains(&4), "a node with priority 0 leads");
    for shard in &Vec::from_iter(cluster.nodes.iter().map(shard_of)) {
        let may_lead =
            [0, 1, 2, 3, 5, 6].into_iter().filter(|node| shard_of(&cluster.nodes[*node]) == *shard);
        assert_eq!(may_lead.count(), 2, "shard {shard} cannot fail over");
    }
    filling.check(&cluster);
}

#[test]
fn slots_that_an_operator_has_moved_stay_until_rebalancing_is_set_again() {
    let cluster = TestDeployment::start_cluster(3, 0, QUICK);
    let target = cluster.primary_of(SLOT);
    assert_eq!(migrate(&cluster, (0, 999), target).as_deref(), Some("success"));
    until("all nodes know", || cluster.primary_of(999) == target);
    let counts = cluster.slot_counts();
    assert_stays(|| assert_eq!(cluster.slot_counts(), counts));
    cluster.nodes[0].client().run("CONFIG SET cluster-auto-rebalance yes");
    until("the slots are even again", || cluster.slot_counts().iter().all(|count| *count > 5300));
}

#[test]
fn keys_stay_off_a_shard_without_persistence_while_their_only_stored_copy_is_away() {
    let mut cluster =
        TestDeployment::start_cluster(2, 1, &[QUICK, &[("cluster-allow-replica-migration", "no")]].concat());
    let (source, stored, target) =
        (cluster.primary_of(SLOT), cluster.replica_of(SLOT), cluster.primary_of(0));
    write(&cluster.nodes[source], 0..10);
    let await_copies = |cluster: &TestDeployment, count| {
        until("the set has changed", || cluster.nodes[source].field("ha", "ha_in_sync") == count)
    };
    cluster.nodes[stored].kill();
    await_copies(&cluster, "1");
    cluster.nodes[stored].set("appendonly", "yes");
    cluster.nodes[stored].start();
    await_copies(&cluster, "2");
    cluster.nodes[stored].kill();
    await_copies(&cluster, "1");
    assert_eq!(migrate(&cluster, (SLOT, SLOT), target).as_deref(), Some("failed"));
    let tasks = cluster.nodes[source].client().line("CLUSTER GETSLOTMIGRATIONS").to_string();
    assert!(tasks.contains("has no persistence"), "{tasks}");
}

#[test]
fn a_replica_that_an_operator_has_moved_stays_and_answers_no_read_before_it_has_the_data() {
    let cluster = TestDeployment::start_cluster(2, 1, QUICK);
    let (primary, moved) = (&cluster.nodes[cluster.primary_of(SLOT)], &cluster.nodes[cluster.replica_of(0)]);
    write(primary, 0..5000);
    hold_snapshots(primary, true);
    let mut reader = moved.client();
    reader.run_all(&[
        "READONLY",
        &format!("CLUSTER REPLICATE {}", primary.client().line("CLUSTER MYID").text()),
    ]);
    let mut read = || {
        let reply = reader.try_call(&["GET", "{a}7"]).unwrap();
        assert_ne!(reply, TestReply::Nil);
        reply
    };
    until("its full sync has begun", || {
        read();
        primary.field("persistence", "rdb_bgsave_in_progress") == "1"
            || primary.field("replication", "connected_slaves") == "2"
    });
    read();
    hold_snapshots(primary, false);
    until("it has the data", || read().text() == "value 7");
    assert_stays(|| assert_eq!(shard_of(moved), shard_of(primary)));
}

#[test]
fn a_new_node_of_three_answers_no_read_before_it_has_the_data() {
    let (mut deployment, order) = deploy(3, &[]);
    write(&deployment.nodes[0], 0..100);
    let node = &mut deployment.nodes[order[1]];
    node.kill();
    node.empty();
    node.start();
    let mut reader = until_some("it listens", || TestClient::connect(node.address()).ok());
    until("it takes READONLY", || !reader.line("READONLY").is_error());
    until("it is ready", || {
        assert_ne!(reader.line("GET {a}7"), TestReply::Nil);
        node.field("ha", "ha_ready") == "1"
    });
}

#[test]
fn changing_keys_move_to_slow_snapshots_only_beside_an_append_only_file() {
    let mut cluster = TestDeployment::start_cluster(2, 1, &[QUICK, EVERYSEC].concat());
    write(&cluster.nodes[cluster.primary_of(SLOT)], 0..100);
    // CONFIG SET would reach the source too.
    let restart = |cluster: &mut TestDeployment, node: usize, (appendonly, delay)| {
        cluster.nodes[node].stop();
        cluster.nodes[node].set_all(&[
            ("appendonly", appendonly),
            ("save", "3600 1"),
            ("rdb-key-save-delay", delay),
        ]);
        cluster.nodes[node].start();
        until("it is back", || cluster.nodes[node].field("ha", "ha_ready") == "1");
        cluster.wait_cluster();
    };
    for node in [cluster.replica_of(0), cluster.primary_of(0)] {
        restart(&mut cluster, node, ("no", "80000"));
    }
    let (end, tasks) = move_changing_keys(&cluster);
    assert!(end == "failed" && tasks.contains("give it appendonly"), "{tasks}");
    let replica = cluster.replica_of(0);
    restart(&mut cluster, replica, ("yes", "0"));
    let (end, tasks) = move_changing_keys(&cluster);
    assert_eq!(end, "success", "{tasks}");
}

#[test]
fn slots_move_to_a_target_that_gets_writes_during_each_sync() {
    let Some(system) = SlowSystem::new() else { return };
    let mut cluster = TestDeployment::new_cluster((2, 0), 0, &[QUICK, ALWAYS].concat());
    for node in &mut cluster.nodes {
        system.install(node);
        node.start();
    }
    cluster.wait_cluster();
    write(&cluster.nodes[cluster.primary_of(SLOT)], 0..100);
    system.delay(100, 0);
    let mut writer = cluster.nodes[cluster.primary_of(0)].client();
    let (end, tasks) = std::thread::scope(|scope| {
        let moving = scope.spawn(|| move_changing_keys(&cluster));
        until("the move has ended", || {
            writer.send(&["INCR", "b"]).unwrap();
            moving.is_finished()
        });
        moving.join().unwrap()
    });
    assert_eq!(end, "success", "{tasks}");
}

/// Moves the slot to the other shard while a key of it changes. Returns the outcome, and the source's list of moves.
fn move_changing_keys(cluster: &TestDeployment) -> (String, String) {
    let source = &cluster.nodes[cluster.primary_of(SLOT)];
    let end = std::thread::scope(|scope| {
        let moving = scope.spawn(|| migrate(cluster, (SLOT, SLOT), cluster.primary_of(0)));
        until("the move is over", || {
            source.ask("INCR {a}count");
            moving.is_finished()
        });
        moving.join().unwrap()
    });
    (end.unwrap(), source.client().line("CLUSTER GETSLOTMIGRATIONS").to_string())
}
