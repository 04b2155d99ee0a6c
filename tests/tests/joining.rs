//! Nodes find each other without DNS, and empty ones neither begin a second deployment nor say that they are ready.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::http::get;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{field, number, until};
use redoubt_tests::{ServerKind, TestReply, TestServer};

/// Has each node announce the name of a pod, `db-<number>`, which does not resolve. The resolver refuses the long label without
/// asking a server.
pub(crate) fn name_as_pods(deployment: &mut TestDeployment) {
    for (number, node) in deployment.nodes.iter_mut().enumerate() {
        let host = format!("db-{number}.{}", "x".repeat(64));
        node.set("ha-announce-clients", &format!("{host}:6379"));
        node.set("ha-announce-peers", &format!("{host}:16379"));
        node.set("http-port", "9121");
    }
}

pub(crate) fn is_ready(node: &TestNode) -> bool {
    get((node.ip, 9121).into(), "/readyz").is_ok_and(|(status, _)| status == 200)
}

#[test]
fn one_known_address_is_enough_after_all_addresses_have_changed() {
    let mut deployment = TestDeployment::new(3, &[("appendonly", "yes"), ("appendfsync", "always")]);
    name_as_pods(&mut deployment);
    for round in 0..2 {
        let known = deployment.nodes[round].address().to_string();
        for node in &mut deployment.nodes {
            node.set("ha-peers", &known);
            node.start();
        }
        until("all are ready", || deployment.nodes.iter().all(is_ready));
        for (at, node) in deployment.nodes.iter().enumerate() {
            assert_eq!(node.client().line("INCR count"), TestReply::Int((3 * round + at + 1) as i64));
        }
        deployment.nodes.iter_mut().for_each(TestNode::kill);
        deployment.move_elsewhere();
    }
}

#[test]
fn empty_nodes_wait_unready_for_a_peer_that_does_not_answer() {
    let mut deployment = TestDeployment::start(3, &[("ha-bootstrap-expect", "2"), ("http-port", "9121")]);
    // The node that is left still leads the Raft group when it goes on.
    let leader = deployment.leader().unwrap();
    deployment.nodes.swap(leader, 2);
    let name = field(&deployment.nodes[2], "ha", "ha_cluster_id");
    deployment.nodes[2].signal("STOP");
    for node in &mut deployment.nodes[..2] {
        node.kill();
        node.empty();
        node.start();
    }
    let [first, second, last] = &deployment.nodes[..] else { unreachable!("there are three") };
    until("they say why they wait", || {
        [first, second]
            .iter()
            .all(|node| node.log().contains(&format!("before {}:16379 has answered", last.ip)))
    });
    until("ten seconds have passed", || number(first, "server", "uptime_in_seconds") > 11);
    for node in [first, second] {
        assert!(field(node, "ha", "ha_cluster_id").is_empty() && !is_ready(node));
    }
    last.signal("CONT");
    until("they ask to join", || {
        [first, second].iter().all(|node| node.log().contains("Joining an existing deployment"))
    });
    until("it says that it misses the majority", || last.log().contains("No majority"));
    for node in [first, second] {
        assert_eq!(field(node, "ha", "ha_cluster_id"), "");
    }
    assert!(last.client().line("CLUSTER FAILOVER TAKEOVER").text().starts_with("OK"));
    deployment.wait_ready();
    assert_ne!(field(first, "ha", "ha_cluster_id"), name);
}

/// Each next node is killed as soon as the last is ready, as in a rollout.
#[test]
fn a_node_with_a_new_disk_is_ready_when_it_has_the_data_and_the_vote() {
    let mut deployment = TestDeployment::new(3, &[]);
    name_as_pods(&mut deployment);
    deployment.nodes.iter_mut().for_each(TestNode::start);
    until("all are ready", || deployment.nodes.iter().all(is_ready));
    assert_eq!(deployment.nodes[0].client().line("SET kept 1"), ok());
    for node in &mut deployment.nodes {
        node.kill();
        node.empty();
        node.start();
        until("it is ready", || is_ready(node));
        let info = node.client().line("INFO ha").text();
        assert_eq!((info.matches("voter=1").count(), info.matches("voter=0").count()), (3, 0), "{info}");
        assert_eq!(node.client().line("GET kept").text(), "1");
    }
}

#[test]
fn hello_and_info_name_the_zone_as_valkey_does() {
    let zones = |server: &TestServer| {
        let mut client = server.client();
        client.hello3();
        let greeting = client.line("HELLO 3").get("availability_zone").map(|zone| zone.text());
        (greeting, field(server, "server", "availability_zone"))
    };
    assert_eq!(zones(&TestServer::ours(&[("ha-zone", "a")])), (Some("a".into()), "a".into()));
    let servers = [Some(TestServer::ours(&[])), TestServer::start(ServerKind::Valkey9, &[])];
    for server in servers.iter().flatten() {
        assert_eq!(zones(server), (None, String::new()));
        server.client().run("CONFIG SET availability-zone b");
        assert_eq!(zones(server), (Some("b".into()), "b".into()));
    }
}
