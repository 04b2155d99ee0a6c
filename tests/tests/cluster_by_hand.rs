//! Clusters that people make with `redis-cli --cluster`, of nodes that know nothing but `cluster-enabled yes`.

use redoubt_tests::TestReply;
use redoubt_tests::cluster::cluster_cli;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::until;

/// Keys that are in all three shards.
const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

fn check_keys(cluster: &TestDeployment) {
    for key in KEYS {
        let slot = cluster.nodes[0].client().call(&["CLUSTER", "KEYSLOT", key]).int();
        let primary = cluster.primary_of(slot);
        assert_eq!(cluster.nodes[primary].client().call(&["GET", key]).text(), key);
    }
}

#[test]
fn redis_cli_makes_changes_and_unmakes_a_cluster() {
    let Some(_) = redoubt_tests::needs::program("redis-cli") else { return };
    let mut nodes = TestDeployment::start_apart(4, &[("appendonly", "yes"), ("appendfsync", "always")]);

    let at: Vec<String> = nodes.nodes.iter().map(|node| node.address().to_string()).collect();
    let made = cluster_cli(&["create", &at[0], &at[1], &at[2], "--cluster-yes"]);
    assert!(made.contains("[OK] All 16384 slots covered"), "{made}");
    for key in KEYS {
        let primary = nodes.primary_of(nodes.nodes[0].client().call(&["CLUSTER", "KEYSLOT", key]).int());
        assert_eq!(nodes.nodes[primary].client().call(&["SET", key, key]), ok());
    }
    cluster_cli(&["add-node", &at[3], &at[0], "--cluster-slave"]);
    nodes.wait_cluster();
    assert!(cluster_cli(&["check", &at[3]]).contains("1 additional replica(s)"));
    // All at once, and back in another order.
    nodes.nodes.iter_mut().for_each(TestNode::kill);
    nodes.nodes.iter_mut().rev().for_each(TestNode::start);
    nodes.wait_cluster();
    check_keys(&nodes);
    // Whichever of the two follows now.
    let extra = nodes.nodes.iter().position(|node| node.field("replication", "role") == "slave").unwrap();
    let other = &at[(extra + 1) % 4];
    let id = nodes.nodes[extra].client().line("CLUSTER MYID").text();
    cluster_cli(&["del-node", other, &id]);
    let left = nodes.nodes[extra].client().line("CLUSTER NODES").text();
    assert_eq!((left.lines().count(), left.contains("myself,master")), (1, true), "{left}");
    assert_eq!(
        nodes.nodes[extra].client().line("DBSIZE"),
        TestReply::Int(0),
        "it had a copy of what is others'"
    );
    assert!(cluster_cli(&["check", other]).contains("in 3 masters"));
    // As somebody new.
    cluster_cli(&["add-node", &at[extra], other]);
    assert!(cluster_cli(&["check", &at[extra]]).contains("in 4 masters"));
    check_keys(&nodes);
    // All of it is given up at once, also by a primary that has a replica, and made anew.
    let line = |node: usize, line: &str| nodes.nodes[node].client().line(line);
    let id = line((extra + 1) % 4, "CLUSTER MYID").text();
    let replicate = format!("CLUSTER REPLICATE {id}");
    until("it follows", || line(extra, &replicate) == ok());
    nodes.wait_copies(&[extra, (extra + 1) % 4]);
    for node in (1..5).map(|number| (extra + number) % 4) {
        if node != extra {
            assert_eq!(line(node, "FLUSHALL"), ok());
        }
        // While the others agree on who decides for them, it may be refused.
        until("it is by itself", || line(node, "CLUSTER RESET") == ok());
    }
    let made = cluster_cli(&["create", &at[0], &at[1], &at[2], &at[3], "--cluster-yes"]);
    assert!(made.contains("[OK] All 16384 slots covered"), "{made}");
}

#[test]
fn nodes_do_not_meet_where_something_would_be_lost() {
    let nodes = TestDeployment::start_apart(4, &[]);
    let line = |node: usize, line: &str| nodes.nodes[node].client().line(line);
    let meet =
        |node: usize, other: usize| line(node, &format!("CLUSTER MEET {} 6379", nodes.nodes[other].ip));
    assert_eq!(line(0, "CLUSTER ADDSLOTSRANGE 0 16383"), ok());
    assert_eq!(line(0, "CLUSTER ADDSLOTS 5").text(), "ERR Slot 5 is already busy");
    assert_eq!(line(0, "SET a 1"), ok());
    assert_eq!(line(1, "CLUSTER ADDSLOTS 5"), ok());
    assert!(meet(1, 0).text().contains("some of them have an owner there"), "{:?}", meet(1, 0));
    assert_eq!(line(1, "CLUSTER DELSLOTS 5"), ok());
    assert_eq!(meet(1, 0), ok());
    assert_eq!(meet(2, 3), ok());
    assert!(meet(0, 2).text().contains("two clusters do not become one"));
    assert_eq!(line(0, "GET a").text(), "1");
    assert_eq!(line(1, "CLUSTER KEYSLOT a"), TestReply::Int(15495));
    let id = line(0, "CLUSTER MYID").text();
    assert!(line(1, "GET a").text().starts_with("MOVED 15495 "));
    assert_eq!(line(1, &format!("CLUSTER REPLICATE {id}")), ok());
    nodes.wait_copies(&[0, 1]);
    let mut replica = nodes.nodes[1].client();
    assert_eq!(replica.line("READONLY"), ok());
    assert_eq!(replica.line("GET a").text(), "1");
}

/// `redis-cli --cluster del-node` tells every node, and does not wait for one before it tells the next.
#[test]
fn nodes_that_are_told_together_to_forget_another_agree() {
    let nodes = TestDeployment::start_apart(3, &[]);
    for other in [1, 2] {
        let call = format!("CLUSTER MEET {} 6379", nodes.nodes[0].ip);
        assert_eq!(nodes.nodes[other].client().line(&call), ok());
    }
    let id = nodes.nodes[2].client().line("CLUSTER MYID").text();
    let forget = &|node: usize| nodes.nodes[node].client().line(&format!("CLUSTER FORGET {id}"));
    let answers = std::thread::scope(|scope| {
        let asked = [0, 1, 0, 1].map(|node| scope.spawn(move || forget(node)));
        asked.map(|answer| answer.join().unwrap())
    });
    assert_eq!(answers, [ok(), ok(), ok(), ok()]);
}

/// Tools begin as soon as a node answers: `redis-cli --cluster create` looks at CLUSTER INFO and NODES then.
#[test]
fn a_node_that_answers_knows_itself() {
    for _ in 0..3 {
        let nodes = TestDeployment::start_apart(2, &[]);
        for node in &nodes.nodes {
            let mut client = node.client();
            let (info, known) = (client.line("CLUSTER INFO").text(), client.line("CLUSTER NODES").text());
            assert!(info.contains("cluster_known_nodes:1\r"), "{info}");
            assert!(known.lines().count() == 1 && known.contains(" myself,master - "), "{known}");
            assert_eq!(client.line("CLUSTER ADDSLOTSRANGE 0 16383"), ok());
            assert_eq!(client.line("SET a 1"), ok());
        }
    }
}

/// The node's own shard appears a moment after the reset, and its users must be committed whether that is before or after.
#[test]
fn a_node_keeps_its_users_and_its_password_when_it_is_reset() {
    let nodes = TestDeployment::start_apart(2, &[]);
    let (stays, leaves) = (&nodes.nodes[0], &nodes.nodes[1]);
    let meet = format!("CLUSTER MEET {} {}", stays.ip, stays.port);
    until("it has all slots", || stays.ask("CLUSTER ADDSLOTSRANGE 0 16383") == Some(ok()));
    until("they meet", || leaves.ask(&meet) == Some(ok()));
    until("both are members", || nodes.nodes.iter().all(|node| node.field("ha", "ha_members") == "2"));
    let mut client = leaves.client();
    client.run_all(&["ACL SETUSER app on >word +@all", "CONFIG SET requirepass secret", "AUTH secret"]);
    let deployment = |client: &mut _| redoubt_tests::wait::info_field(client, "ha", "ha_cluster_id");
    let former = deployment(&mut client);
    until("it is reset", || client.line("CLUSTER RESET") == ok());
    until("it has a deployment of its own", || ![&*former, ""].contains(&&*deployment(&mut client)));
    until("it has committed its values", || !leaves.dir.join("values-brought").exists());
    // Its reply waits until all that was committed before is in effect.
    until("a command is agreed", || client.line("ACL SETUSER later") == ok());
    assert!(leaves.client().line("PING").to_string().contains("NOAUTH"));
    assert_eq!(leaves.client().line("AUTH app word"), ok());
}
