//! Tools that make and change clusters: `redis-cli --cluster` on nodes that were started a moment ago, and moves of slots as Valkey 9 and
//! Redis 8.4 ask for them.

use redoubt_tests::cluster::{cluster_cli, redis_cli_yes};
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::filling::SpreadKeys;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestReply};
use std::collections::BTreeMap;
use std::process::Command;

/// The ids of all nodes.
fn ids(nodes: &TestDeployment) -> Vec<String> {
    nodes.nodes.iter().map(|node| node.client().line("CLUSTER MYID").text()).collect()
}

/// Everything that people do with `redis-cli --cluster`, one after the other, as fast as it goes.
fn make_and_change_a_cluster() {
    let nodes = TestDeployment::start_apart(4, &[]);
    let at: Vec<String> = nodes.nodes.iter().map(|node| node.address().to_string()).collect();
    let covered = "[OK] All 16384 slots covered";
    assert!(cluster_cli(&["create", &at[0], &at[1], &at[2], "--cluster-yes"]).contains(covered));
    let filling = SpreadKeys::write(&nodes);
    cluster_cli(&["add-node", &at[3], &at[0]]);
    let ids = ids(&nodes);
    let whence = ["--cluster-from", &ids[0], "--cluster-to", &ids[3], "--cluster-slots", "200"];
    cluster_cli(&[&["reshard", &at[1], "--cluster-yes"], &whence[..]].concat());
    assert!(cluster_cli(&["check", &at[3]]).contains(covered));
    let count = |node: usize| {
        // It waits for slots that are on their way, as a tool finds them.
        nodes.nodes[node].client().line("CLUSTER NODES");
        let slots = nodes.nodes[node].client().line("CLUSTER SLOTS").list();
        let own = slots.iter().map(TestReply::list).filter(|range| range[2].list()[2].text() == ids[node]);
        own.map(|range| range[1].int() - range[0].int() + 1).sum::<i64>()
    };
    assert_eq!(count(3), 200);
    let weigh = |weight: &str| {
        let weight = format!("{}={weight}", ids[3]);
        cluster_cli(&["rebalance", &at[2], "--cluster-threshold", "1", "--cluster-weight", &weight]);
    };
    weigh("0.1");
    assert!((500..560).contains(&count(3)), "a tenth of what the others have: {}", count(3));
    weigh("0");
    cluster_cli(&["del-node", &at[0], &ids[3]]);
    // Slots that nobody has. It asks for them in spite of `--cluster-yes`.
    let owner = nodes.primary_of(0);
    assert_eq!(nodes.nodes[owner].client().line("CLUSTER DELSLOTSRANGE 0 20"), ok());
    redis_cli_yes(&["--cluster", "fix", &at[1]]);
    assert!(cluster_cli(&["check", &at[0]]).contains(covered));
    filling.check(&nodes);
}

#[test]
fn redis_cli_works_on_nodes_that_have_just_started() {
    let Some(_) = redoubt_tests::needs::program("redis-cli") else { return };
    make_and_change_a_cluster();
}

/// The fields of each move that a node tells of.
fn moves(nodes: &TestDeployment, node: usize, question: &str) -> Vec<BTreeMap<String, String>> {
    let fields =
        |one: &TestReply| one.list().chunks(2).map(|pair| (pair[0].text(), pair[1].text())).collect();
    nodes.nodes[node].client().line(question).list().iter().map(fields).collect()
}

#[test]
fn both_nodes_tell_of_a_move_as_valkey_and_redis_do() {
    let nodes = TestDeployment::start_cluster(2, 0, &[("cluster-auto-rebalance", "no")]);
    let (source, target) = (nodes.primary_of(0), nodes.primary_of(16383));
    let (ids, filling) = (ids(&nodes), SpreadKeys::write(&nodes));
    let call = |node: usize, line: &str| nodes.nodes[node].client().line(line);
    assert_eq!(call(source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 99 NODE {}", ids[target])), ok());
    let valkey = "CLUSTER GETSLOTMIGRATIONS";
    until("both say that it is over", || {
        [source, target].iter().all(|node| moves(&nodes, *node, valkey)[0]["state"] == "success")
    });
    let [sent, got] = [source, target].map(|node| moves(&nodes, node, valkey).remove(0));
    for (field, value) in
        [("slot_ranges", "0-99"), ("source_node", &ids[source]), ("target_node", &ids[target])]
    {
        assert_eq!((&*sent[field], &*got[field]), (value, value));
    }
    assert_eq!((&*sent["operation"], &*got["operation"]), ("EXPORT", "IMPORT"));
    assert_eq!(sent["name"], got["name"]);

    // Redis 8.4 asks the node that is to get them.
    let id = call(target, "CLUSTER MIGRATION IMPORT 100 199 300 399").text();
    let status = format!("CLUSTER MIGRATION STATUS ID {id}");
    until("both say that it is over", || {
        [source, target].iter().all(|node| {
            let told = moves(&nodes, *node, &status);
            told.first().is_some_and(|told| told["state"] == "completed")
        })
    });
    let told = moves(&nodes, target, &status).remove(0);
    assert_eq!((&*told["slots"], &*told["operation"]), ("100-199 300-399", "import"));
    assert_eq!(moves(&nodes, target, "CLUSTER MIGRATION STATUS ALL").len(), 2);
    assert_eq!(nodes.primary_of(350), target);
    assert_eq!(call(target, "CLUSTER MIGRATION CANCEL ALL"), TestReply::Int(0));
    for (line, error) in [
        ("IMPORT 150 150", "ERR this node is already the owner of the slot: 150"),
        ("IMPORT 1", "ERR wrong number of arguments for 'cluster|migration' command"),
        ("STATUS", "ERR wrong number of arguments for 'cluster|migration' command"),
        ("STOP ALL", "ERR syntax error"),
    ] {
        assert_eq!(call(target, &format!("CLUSTER MIGRATION {line}")).text(), error, "{line}");
    }
    filling.check(&nodes);
}

#[test]
fn valkey_cli_moves_slots_as_a_whole() {
    let Some(server) = ServerKind::Valkey9.program() else {
        return;
    };
    let nodes = TestDeployment::start_cluster(2, 0, &[("cluster-auto-rebalance", "no")]);
    let (source, target) = (nodes.primary_of(0), nodes.primary_of(16383));
    let (ids, filling) = (ids(&nodes), SpreadKeys::write(&nodes));
    let output = Command::new(server.with_file_name("valkey-cli"))
        .args(["--cluster", "reshard", &nodes.nodes[0].address().to_string(), "--cluster-yes"])
        .args(["--cluster-from", &ids[source], "--cluster-to", &ids[target], "--cluster-slots", "300"])
        .arg("--cluster-use-atomic-slot-migration")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("via atomic slot migration"), "{text}");
    let counts = nodes.slot_counts();
    assert_eq!(counts.iter().max(), Some(&8492), "{text}");
    filling.check(&nodes);
}

/// Joins nodes to the first one, which has all slots.
fn gather(nodes: &TestDeployment) {
    assert_eq!(nodes.nodes[0].client().line("CLUSTER ADDSLOTSRANGE 0 16383"), ok());
    let call = format!("CLUSTER MEET {} 6379", nodes.nodes[0].ip);
    for node in &nodes.nodes[1..] {
        assert_eq!(node.client().line(&call), ok());
    }
}

#[test]
fn a_replica_begins_a_shard_of_its_own() {
    let nodes = TestDeployment::start_apart(2, &[]);
    gather(&nodes);
    let call = |node: usize, line: &str| nodes.nodes[node].client().line(line);
    assert_eq!(call(0, "SET a 1"), ok());
    assert_eq!(call(1, &format!("CLUSTER REPLICATE {}", ids(&nodes)[0])), ok());
    nodes.wait_copies(&[0, 1]);
    assert_eq!(call(0, "CLUSTER REPLICATE NO ONE"), ok(), "it has one");
    assert!(call(1, "CLUSTER REPLICATE NO TWO").is_error());
    assert_eq!(call(1, "CLUSTER REPLICATE NO ONE"), ok());
    until("it leads", || {
        call(1, "ROLE").list()[0].text() == "master" && call(1, "DBSIZE") == TestReply::Int(0)
    });
    assert!(call(1, "GET a").text().starts_with("MOVED"));
    assert_eq!(call(0, "GET a").text(), "1");
    assert!(call(0, "CLUSTER NODES").text().lines().all(|line| line.contains("master")));
}

#[test]
fn a_replica_goes_to_a_primary_that_has_lost_its_own() {
    let mut nodes = TestDeployment::start_apart(5, &[("cluster-node-timeout", "2000")]);
    gather(&nodes);
    let ids = ids(&nodes);
    let call = |nodes: &TestDeployment, node: usize, line: &str| nodes.nodes[node].client().line(line);
    let give = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 8192 16383 NODE {}", ids[1]);
    assert_eq!(call(&nodes, 0, &give), ok());
    until("two primaries have slots", || nodes.slot_counts() == [8192, 8192]);
    for (replica, primary) in [(2, 0), (3, 0), (4, 1)] {
        assert_eq!(call(&nodes, replica, &format!("CLUSTER REPLICATE {}", ids[primary])), ok());
    }
    nodes.wait_copies(&[0, 2, 3]);
    nodes.wait_copies(&[1, 4]);
    nodes.nodes[4].kill();
    let replicas = format!("CLUSTER REPLICAS {}", ids[1]);
    until("another follows it", || {
        let lines = call(&nodes, 1, &replicas).list();
        lines.iter().map(TestReply::text).any(|line| line.starts_with(&ids[2]) || line.starts_with(&ids[3]))
    });
    let left = call(&nodes, 0, &format!("CLUSTER REPLICAS {}", ids[0])).list().len();
    assert_eq!(left, 1, "cluster-migration-barrier");
}
