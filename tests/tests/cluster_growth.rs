//! A cluster that forms by itself goes on by itself: more nodes are more shards, and copies go where they are missing.

use redoubt_tests::cluster::CountingClients;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::filling::SpreadKeys;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::until;

const QUICK: &[(&str, &str)] = &[("cluster-node-timeout", "2000")];

#[test]
fn more_nodes_are_more_shards() {
    let mut cluster = TestDeployment::start_part_of_cluster((2, 1), 4, QUICK);
    let filling = SpreadKeys::write(&cluster);
    let counters = CountingClients::start(&cluster);
    for (more, shards) in [(4..6, 3), (6..8, 4)] {
        cluster.nodes[more].iter_mut().for_each(TestNode::start);
        until("all shards have their share", || {
            // Each primary may count itself as the one that keeps what cannot be shared.
            let counts = cluster.slot_counts();
            counts.len() == shards && counts.iter().all(|count| count.abs_diff(16384 / shards as i64) <= 2)
        });
        cluster.wait_cluster();
        filling.check(&cluster);
    }
    for slot in [0, 5000, 10000, 16383] {
        assert_ne!(cluster.replica_of(slot), cluster.primary_of(slot), "each has a replica");
    }
    counters.finish();
}

#[test]
fn a_cluster_grows_although_commands_are_disabled() {
    let disabled = ["FUNCTION \"\"", "FLUSHALL \"\"", "KEYS \"\""].map(|pair| ("rename-command", pair));
    let mut cluster = TestDeployment::start_part_of_cluster((2, 0), 1, &disabled);
    cluster.nodes[2].start();
    until("the new shard has slots", || {
        cluster.slot_counts().iter().filter(|count| **count > 0).count() == 3
    });
}

#[test]
fn a_spare_replica_goes_where_one_is_missing() {
    let mut cluster = TestDeployment::start_part_of_cluster((2, 1), 1, QUICK);
    let filling = SpreadKeys::write(&cluster);
    cluster.nodes[4].start();
    cluster.wait_cluster();
    let copies = |cluster: &TestDeployment, slot: i64| {
        let primary = cluster.primary_of(slot);
        cluster.nodes[primary].field("ha", "ha_in_sync").parse::<usize>().unwrap()
    };
    until("it is a third copy", || copies(&cluster, 0) + copies(&cluster, 16383) == 5);
    let poor = if copies(&cluster, 0) == 2 { 0 } else { 16383 };
    let replica = cluster.replica_of(poor);
    cluster.nodes[replica].kill();
    // Whoever was dead stays in the set until another is.
    until("another is in sync", || {
        let primary = &cluster.nodes[cluster.primary_of(poor)];
        let info = primary.client().line("INFO ha").text();
        let dead = format!("address={}:", cluster.nodes[replica].ip);
        let in_sync = |line: &&str| line.contains(",in_sync=1,") && !line.contains(&dead);
        info.lines().filter(in_sync).count() == 2
    });
    // The last node that had these keys before. Writes need two copies.
    let primary = cluster.primary_of(poor);
    cluster.nodes[primary].kill();
    cluster.nodes[replica].start();
    filling.check(&cluster);
}

/// Has nodes leave for good, as docs/cluster.md says, and kills them as soon as that is safe.
fn drain(cluster: &mut TestDeployment, nodes: &[usize]) {
    let id = |node: &usize| cluster.nodes[*node].client().line("CLUSTER MYID").text();
    let ids: Vec<String> = nodes.iter().map(id).collect();
    let stays = (0..cluster.nodes.len()).find(|node| !nodes.contains(node)).unwrap();
    let mut client = cluster.nodes[stays].client();
    assert_eq!(client.call(&["CONFIG", "SET", "cluster-drain", &ids.join(" ")]).text(), "OK");
    until("nobody needs them", || cluster.nodes[stays].field("ha", "ha_nodes_draining") == "0");
    nodes.iter().for_each(|node| cluster.nodes[*node].kill());
    for id in ids {
        assert_eq!(client.line(&format!("CLUSTER FORGET {id}")).text(), "OK");
    }
}

#[test]
fn fewer_nodes_are_fewer_shards() {
    let mut cluster = TestDeployment::start_cluster(3, 1, QUICK);
    let filling = SpreadKeys::write(&cluster);
    let counters = CountingClients::start(&cluster);
    // Of two shards: without them, neither would have a replica.
    let leaves = [cluster.primary_of(0), cluster.replica_of(16383)];
    drain(&mut cluster, &leaves);
    cluster.wait_cluster();
    assert_eq!(cluster.slot_counts().len(), 2);
    for slot in [0, 16383] {
        assert_ne!(cluster.replica_of(slot), cluster.primary_of(slot), "each has a replica");
    }
    filling.check(&cluster);
    counters.finish();
}

#[test]
fn a_shard_goes_with_its_only_node() {
    let mut cluster = TestDeployment::start_cluster(3, 0, &[("cluster-auto-rebalance", "no")]);
    let filling = SpreadKeys::write(&cluster);
    let leaves = cluster.primary_of(0);
    assert!(cluster.nodes[leaves].client().line("CONFIG SET cluster-drain redis-0:6379").is_error());
    drain(&mut cluster, &[leaves]);
    cluster.wait_cluster();
    assert_eq!(cluster.slot_counts().len(), 2);
    filling.check(&cluster);
}

#[test]
fn a_majority_of_the_voters_can_be_drained_at_once() {
    let mut cluster = TestDeployment::start_cluster(3, 0, &[]);
    let filling = SpreadKeys::write(&cluster);
    drain(&mut cluster, &[1, 2]);
    filling.check(&cluster);
}

#[test]
fn a_drain_without_room_keeps_the_replicas_that_writes_need() {
    let cluster =
        TestDeployment::start_cluster(2, 1, &[("maxmemory", "50mb"), ("min-replicas-to-write", "1")]);
    let primaries = [3300, 15495].map(|slot| &cluster.nodes[cluster.primary_of(slot)]);
    for (node, tag) in primaries.iter().zip(["b", "a"]) {
        let (mut client, value) = (node.client(), "x".repeat(100_000));
        for key in 0..250 {
            assert_eq!(client.call(&["SET", &format!("{{{tag}}}{key}"), &value]).text(), "OK");
        }
    }
    let id = cluster.nodes[cluster.replica_of(3300)].client().run("CLUSTER MYID").text();
    primaries[0].client().run(&format!("CONFIG SET cluster-drain {id}"));
    until("the drain lacks memory", || cluster.nodes.iter().any(|node| node.log().contains("targets lack")));
    assert_eq!(primaries[0].field("ha", "ha_nodes_draining"), "1");
}

/// The source gives half of its slots to each of two shards, so half of its data would fit.
#[test]
fn a_hash_tag_that_no_target_has_room_for_stays() {
    let options = [("maxmemory", "60mb"), ("maxmemory-policy", "volatile-lru")];
    let cluster = TestDeployment::start_cluster(3, 0, &options);
    let [source, targets @ ..] = [3300, 7365, 15495].map(|slot| &cluster.nodes[cluster.primary_of(slot)]);
    for (node, tag) in [(source, "b"), (targets[0], "c"), (targets[1], "a")] {
        let (mut client, value) = (node.client(), "x".repeat(100_000));
        for key in 0..270 {
            assert_eq!(client.call(&["SET", &format!("{{{tag}}}{key}"), &value, "EX", "9999"]).text(), "OK");
        }
    }
    let id = source.client().run("CLUSTER MYID").text();
    source.client().run(&format!("CONFIG SET cluster-drain {id}"));
    until("it says what is missing", || source.log().contains("their targets lack"));
    for node in &cluster.nodes {
        assert_eq!(node.client().run("DBSIZE").int(), 270, "{}", node.address());
    }
}
