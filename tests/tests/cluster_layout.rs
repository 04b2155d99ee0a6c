//! Real nodes carry out the plan of their layout, and say what it is. `redoubt_ha::layout::tests` checks the plans themselves.

use crate::cluster_slots::migrate;
use crate::procedures::{assert_tool, tool};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::filling::SpreadKeys;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{number, until};

/// The slot of the tag `{a}`, which the last shard has.
const SLOT: i64 = 15495;

fn drain(cluster: &TestDeployment, asked: usize, ids: &str) {
    assert_eq!(cluster.nodes[asked].client().call(&["CONFIG", "SET", "cluster-drain", ids]).text(), "OK");
}

fn id_of(node: &TestNode) -> String {
    node.client().run("CLUSTER MYID").text()
}

fn leaving_slots(node: &TestNode) -> u64 {
    number(node, "ha", "ha_slots_leaving") as u64
}

#[test]
fn a_cancelled_drain_stops_and_a_target_that_refuses_writes_gets_no_slots() {
    let options = [("cluster-auto-rebalance", "no"), ("save", "3600 1")];
    let cluster = TestDeployment::start_cluster(2, 0, &options);
    let (source, target) = (&cluster.nodes[cluster.primary_of(0)], &cluster.nodes[cluster.primary_of(SLOT)]);
    drain(&cluster, 0, &id_of(source));
    until("slots move", || leaving_slots(source) > 0);
    drain(&cluster, 0, "");
    until("the move has ended", || leaving_slots(source) == 0);
    let counts = cluster.slot_counts();
    assert_eq!(counts.len(), 2);

    // A snapshot cannot take the place of a folder.
    let _ = std::fs::remove_file(target.dir.join("dump.rdb"));
    std::fs::create_dir(target.dir.join("dump.rdb")).unwrap();
    until("the save begins", || !target.client().line("BGSAVE").is_error());
    until("writes are refused", || target.client().line("SET {a} 1").text().starts_with("MISCONF"));
    drain(&cluster, 0, &id_of(source));
    until("status names the cause", || {
        tool(&format!("status -h {}", target.ip)).1.contains("their target, shard")
    });
    assert!(tool(&format!("status -h {}", target.ip)).1.contains("gives its slots away"));
    assert_eq!(cluster.slot_counts(), counts);
}

#[test]
fn the_removal_of_a_dead_replica_leaves_no_slot_with_one_copy() {
    let mut cluster = TestDeployment::start_cluster(2, 1, &[]);
    let filling = SpreadKeys::write(&cluster);
    let (primary, dead) = (cluster.primary_of(0), cluster.replica_of(0));
    let asked = cluster.nodes[primary].ip;
    cluster.nodes[dead].kill();
    until("the node is missed", || tool(&format!("status -h {asked}")).1.contains("does not answer"));
    assert_tool(&format!("remove-node -h {asked} {}", cluster.nodes[dead].ip), 0, "gives its slots away");
    assert_eq!(cluster.slot_counts(), [16384]);
    until("the former primary is a copy", || cluster.nodes[primary].field("ha", "ha_in_sync") == "3");
    filling.check(&cluster);
}

#[test]
fn remove_node_names_a_lack_of_memory_and_takes_no_last_replica_for_it() {
    let cluster = TestDeployment::start_cluster(2, 1, &[("maxmemory", "25mb")]);
    for (slot, tag) in [(3300, "b"), (SLOT, "a")] {
        let (mut client, value) = (cluster.nodes[cluster.primary_of(slot)].client(), "x".repeat(100_000));
        (0..120).for_each(|key| {
            assert_eq!(client.call(&["SET", &format!("{{{tag}}}{key}"), &value]).text(), "OK")
        });
    }
    let (asked, leaving) = (&cluster.nodes[cluster.primary_of(0)], &cluster.nodes[cluster.replica_of(0)]);
    let line = format!("remove-node -h {} {}", asked.ip, leaving.ip);
    assert_tool(&line, 1, "has 1 of 2 copies, because fewer shards would lack memory");
    until("the drain is forgotten", || {
        cluster.nodes.iter().all(|node| node.field("ha", "ha_layout_plan").is_empty())
    });
    asked.client().run("CONFIG SET min-replicas-to-write 1");
    assert_tool(&line, 1, " lack ");
    assert_eq!(number(asked, "ha", "ha_members"), 4);
}

#[test]
fn a_deleted_key_stays_away_when_its_empty_slot_has_moved_back() {
    let mut cluster = TestDeployment::start_cluster(2, 0, &[("appendonly", "no"), ("save", "3600 1")]);
    cluster.wait_newest_format();
    let (home, other) = (cluster.primary_of(SLOT), cluster.primary_of(0));
    cluster.nodes[home].client().run_all(&["SET {a} old", "SAVE"]);
    assert_eq!(migrate(&cluster, (SLOT, SLOT), other).as_deref(), Some("success"));
    assert_eq!(cluster.nodes[other].client().run("DEL {a}").int(), 1);
    until("all nodes know", || cluster.try_primary_of(SLOT) == Some(other));
    assert_eq!(migrate(&cluster, (SLOT, SLOT), home).as_deref(), Some("success"));
    cluster.nodes.iter_mut().for_each(TestNode::kill);
    cluster.nodes.iter_mut().for_each(TestNode::start);
    cluster.wait_cluster();
    assert_eq!(cluster.nodes[home].client().run("EXISTS {a}").int(), 0);
}
