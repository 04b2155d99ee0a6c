//! Nodes work together when `rename-command` has changed the commands that they send each other.

use redoubt_tests::TestServer;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{field, until};

#[test]
fn a_cluster_replicates_and_moves_slots() {
    let renames = ["AUTH a1", "PING a2", "REPLCONF a3", "PSYNC a4", "SCRIPT a5", "FUNCTION a6", "RESTORE a7"];
    let mut options = renames.map(|pair| ("rename-command", pair)).to_vec();
    options.push(("cluster-auto-rebalance", "no"));
    let all = TestDeployment::start_cluster(3, 1, &options);
    let slot = all.nodes[0].client().line("CLUSTER KEYSLOT k").int();
    let (mut source, target) = (all.nodes[all.primary_of(slot)].client(), all.primary_of(0));
    assert_ne!(all.primary_of(slot), target);
    source.run_all(&["RPUSH k v", "a5 LOAD return"]);
    let id = all.nodes[target].client().line("CLUSTER MYID").text();
    source.run(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"));
    until("the slot has moved", || source.line("CLUSTER GETSLOTMIGRATIONS").to_string().contains("success"));
    assert_eq!(all.nodes[target].client().line("LPOP k").text(), "v");
}

#[test]
fn a_login_that_the_other_server_does_not_know_shows_no_password() {
    let primary = TestServer::ours(&[("rename-command", "AUTH login")]);
    let of = format!("127.0.0.1 {}", primary.port);
    let replica = TestServer::ours(&[("masterauth", "sesame"), ("replicaof", &of)]);
    until("it is refused", || {
        replica.field("replication", "master_link_down_reason").contains("unknown command")
    });
    assert!(!field(&replica, "replication", "master_link_down_reason").contains("sesame"));
    assert!(!replica.log().contains("sesame"));
}

#[test]
fn nodes_meet_and_pass_messages_on() {
    let renames = ["CLUSTER a1", "PUBLISH a2", "CLIENT a3", "INFO a4"].map(|pair| ("rename-command", pair));
    let mut all = TestDeployment::new(2, &[&renames[..], &[("cluster-enabled", "yes")]].concat());
    for node in &mut all.nodes {
        ["ha-peers", "ha-bootstrap-expect"].into_iter().for_each(|name| node.unset(name));
        node.start();
        until("it answers", || node.ask("PING").is_some_and(|reply| reply.text() == "PONG"));
    }
    let (mut publisher, mut subscriber) = (all.nodes[0].client(), all.nodes[1].client());
    publisher.run(&format!("a1 MEET {} 6379", all.nodes[1].ip));
    // Answered once the other node has applied everything before, the keys of the nodes included.
    publisher.run("ACL SETUSER app");
    subscriber.run("SUBSCRIBE news");
    publisher.run("a2 news hello");
    assert!(subscriber.read().unwrap().to_string().contains("hello"));
}
