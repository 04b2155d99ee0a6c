//! The files of a single server have no position in a deployment, wherever their data came from.

use super::*;
use redoubt_tests::replication::{follow, settle};
use redoubt_tests::wait::until_rewritten;
use redoubt_tests::{ServerKind, TestServer};

/// Starts a single server in the folder of a stopped node.
fn single_in(node: &TestNode) -> TestServer {
    TestServer::ours(&[ALWAYS, &[("dir", node.dir.to_str().unwrap())]].concat())
}

/// Makes the folders of three nodes those of a primary and its replicas, which have missed the last write.
fn fill_in_place(
    nodes: &[TestNode],
    kind: ServerKind,
    files: &[(&str, &str)],
    last_write: &str,
) -> Option<()> {
    let start = |node: &TestNode| {
        TestServer::start(
            kind,
            &[files, &[("dir", node.dir.to_str().unwrap()), ("repl-diskless-sync-delay", "0")]].concat(),
        )
    };
    let mut servers: Vec<TestServer> = nodes.iter().map(start).collect::<Option<_>>()?;
    let (primary, replicas) = servers.split_first_mut()?;
    replicas.iter().for_each(|replica| follow(replica, primary.port));
    primary.client().run("MSET a old b old");
    for replica in replicas {
        settle(primary, replica);
        until_rewritten(replica);
        replica.stop();
    }
    primary.client().run(last_write);
    primary.stop();
    Some(())
}

#[test]
fn a_primary_and_its_replicas_become_a_deployment_in_place() {
    let (snapshots, log) = (("save", "3600 1"), ("appendonly", "yes"));
    let writes = [("SET c new", "old old new"), ("SET a new", "new old "), ("DEL a", " old ")];
    let with_positions = [vec![snapshots], vec![snapshots, log]]
        .into_iter()
        .flat_map(|files| writes.map(|write| (files.clone(), write)));
    // An append-only file alone has no position, so only the number of keys tells which is ahead.
    let cells = with_positions.chain([(vec![log], writes[0])]);
    let cells = cells.flat_map(|cell| {
        [ServerKind::Ours, ServerKind::Redis7, ServerKind::Valkey9].map(|kind| (kind, cell.clone()))
    });
    let sample = redoubt_effort::covering_sample_of(cells, 1, |(kind, (files, (last_write, _)))| {
        vec![format!("{kind:?}"), format!("{files:?}"), last_write.to_string()]
    });
    for (kind, (files, (last_write, values))) in sample {
        println!("{kind:?} with {files:?}, and then {last_write}");
        let mut deployment = TestDeployment::new(3, &[log]);
        let Some(()) = fill_in_place(&deployment.nodes, kind, &files, last_write) else { return };
        start_all(&mut deployment);
        deployment.kill_primary();
        let mut client = deployment.nodes[1].client();
        let found = ["a", "b", "c"].map(|key| client.run(&format!("GETRANGE {key} 0 -1")).text());
        assert_eq!(found.join(" "), values);
    }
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
