//! The stream that is kept for a member that is away.

use super::*;
use redoubt_tests::wait::number;

/// Adds megabytes to the stream, and few to the data.
fn stream(node: &TestNode, megabytes: usize) {
    write(node, 0..1);
    let (mut client, value) = (node.client(), "v".repeat(100_000));
    for _ in 0..megabytes * 10 {
        assert!(!client.call(&["SET", "large", &value]).is_error());
        client.run("INCR count");
    }
}

fn kept_megabytes(node: &TestNode) -> i64 {
    number(node, "replication", "repl_backlog_histlen") / 1_000_000
}

#[test]
fn a_rolling_restart_with_writes_needs_no_full_sync() {
    for persistence in [EVERYSEC, SNAPSHOTS] {
        let (mut deployment, order) = deploy(3, &[persistence, DEBUG].concat());
        let before = full_syncs(&deployment);
        for away in order {
            deployment.nodes[away].stop();
            stream(&deployment.nodes[(away + 1) % 3], 5);
            await_equal(&mut deployment);
        }
        assert_eq!(full_syncs(&deployment), before);
    }
}

#[test]
fn the_next_primary_has_the_stream_too_and_frees_it_without_evicting() {
    let (mut deployment, order) =
        deploy(3, &[EVERYSEC, DEBUG, &[("maxmemory", "20mb"), ("maxmemory-policy", "allkeys-lru")]].concat());
    write(&deployment.nodes[order[0]], 0..1000);
    let before = full_syncs(&deployment);
    deployment.nodes[order[2]].stop();
    stream(&deployment.nodes[order[0]], 25);
    deployment.nodes[order[0]].client().run("FAILOVER");
    await_equal(&mut deployment);
    until("the stream is freed", || deployment.nodes.iter().all(|node| kept_megabytes(node) <= 1));
    assert_eq!((full_syncs(&deployment), keys(&deployment.nodes[0])), (before, 1002));
}

#[test]
fn the_stream_is_freed_beyond_the_budget_and_the_full_sync_shows_its_progress() {
    let (mut deployment, order) = deploy(3, &[EVERYSEC, DEBUG, &[("ha-backlog-max", "4mb")]].concat());
    write(&deployment.nodes[order[0]], 0..1000);
    deployment.nodes[order[2]].stop();
    stream(&deployment.nodes[order[0]], 6);
    until("the stream is freed", || {
        order[..2].iter().all(|node| kept_megabytes(&deployment.nodes[*node]) <= 1)
    });
    deployment.nodes[order[0]].client().run("CONFIG SET rdb-key-save-delay 200000");
    deployment.nodes[order[2]].start();
    until("INFO shows the copy", || deployment.nodes[order[2]].field("ha", "ha_catch_up") == "copying");
    assert_eq!(number(&deployment.nodes[order[2]], "ha", "ha_catch_up_seconds_left"), -1);
    hold_snapshots(&deployment.nodes[order[0]], false);
    await_equal(&mut deployment);
    assert_eq!(deployment.nodes[order[2]].field("ha", "ha_catch_up"), "none");
}

#[test]
fn a_primary_that_has_restarted_has_the_stream_from_its_files() {
    let (mut deployment, order) = deploy(3, &[ALWAYS, DEBUG, &[("repl-ping-replica-period", "1")]].concat());
    write(&deployment.nodes[order[0]], 0..100);
    let before = full_syncs(&deployment);
    deployment.nodes[order[2]].kill();
    let primary = &deployment.nodes[order[0]];
    stream(primary, 1);
    let end = number(primary, "replication", "master_repl_offset");
    until("the stream has a ping", || number(primary, "replication", "master_repl_offset") > end);
    stream(primary, 2);
    kill_all(&mut deployment);
    await_equal(&mut deployment);
    assert_eq!(full_syncs(&deployment), before);
}

#[test]
fn a_dead_replica_of_an_idle_primary_leaves_the_set_only_once() {
    let (mut deployment, order) = deploy(3, &[("repl-ping-replica-period", "8")]);
    write(&deployment.nodes[order[0]], 0..1);
    deployment.nodes[order[2]].kill();
    let primary = &deployment.nodes[order[0]];
    until("it has left", || primary.field("ha", "ha_in_sync") == "2");
    let (applied, end) =
        (number(primary, "ha", "ha_raft_applied"), number(primary, "replication", "master_repl_offset"));
    until("the stream has a ping", || number(primary, "replication", "master_repl_offset") > end);
    assert!(number(primary, "ha", "ha_raft_applied") < applied + 10);
}
