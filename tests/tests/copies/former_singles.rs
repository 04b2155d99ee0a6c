//! The files of a single server have no position in a deployment, wherever their data came from.

use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::until_rewritten;

/// Starts a single server in the folder of a stopped node.
fn single_in(node: &TestNode) -> TestServer {
    TestServer::ours(&[ALWAYS, &[("dir", node.dir.to_str().unwrap())]].concat())
}

#[test]
fn a_primary_outranks_its_stale_replica_when_they_become_a_deployment() {
    let mut deployment = TestDeployment::new(3, ALWAYS);
    let [mut primary, mut replica] = [0, 1].map(|node| single_in(&deployment.nodes[node]));
    follow(&replica, primary.port);
    write(&primary, 0..100);
    settle(&primary, &replica);
    replica.stop();
    write(&primary, 100..1000);
    primary.stop();
    deployment.nodes.iter_mut().for_each(TestNode::start);
    assert_eq!(keys(&deployment.nodes[2]), 1000);
}

#[test]
fn a_promoted_replica_of_the_deployment_stays_out_with_its_keys() {
    let (mut deployment, order) = deploy(3, ALWAYS);
    let [primary, node] = deployment.nodes.get_disjoint_mut([order[0], order[1]]).unwrap();
    write(primary, 0..50);
    node.kill();
    node.empty();
    let mut single = single_in(node);
    single.client().run(&format!("REPLICAOF {} {}", primary.ip, primary.port));
    redoubt_tests::replication::wait_link(&single);
    single.client().run("REPLICAOF NO ONE");
    write(&single, 50..200);
    single.stop();
    node.start();
    until("the node refuses to follow", || node.field("ha", "ha_refuses").contains("200 keys"));
}

#[test]
fn files_of_a_former_node_count_in_full_in_the_deployment_that_they_begin() {
    let (mut former, _) = deploy(3, ALWAYS);
    write(&former.nodes[0], 0..50);
    kill_all(&mut former);
    let mut deployment = TestDeployment::new(3, ALWAYS);
    let [from, to] = [&former, &deployment].map(|all| all.nodes[0].dir.join("appendonlydir"));
    redoubt_tests::data::copy_folder(&from, &to);
    let mut single = single_in(&deployment.nodes[0]);
    single.client().run("BGREWRITEAOF");
    until_rewritten(&single);
    write(&single, 50..100);
    single.stop();
    deployment.nodes[2].set("ha-witness", "yes");
    start_all(&mut deployment);
    deployment.nodes[1].stop();
    write(&deployment.nodes[0], 100..1000);
    kill_all(&mut deployment);
    start_all(&mut deployment);
    assert_eq!(keys(&deployment.nodes[0]), 1000);
}
