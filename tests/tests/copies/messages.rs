//! Published messages reach replicas by the stream, and no file has them.

use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::wait::number;

const TEXT: &str = "confidential";

/// Publishes in each way that reaches the stream, between writes.
fn publish(node: &TestNode) {
    let script = format!(
        "EVAL \"redis.call('INCR', 'count') return redis.call('PUBLISH', 'news', ARGV[1])\" 0 {TEXT}"
    );
    let (plain, sharded) = (format!("PUBLISH news {TEXT}"), format!("SPUBLISH news {TEXT}"));
    let calls = [
        &plain,
        "INCR count",
        &sharded,
        "SELECT 3",
        &plain,
        "MULTI",
        "INCR count",
        &plain,
        "INCR count",
        "EXEC",
        &script,
        &plain,
    ];
    node.client().run_all(&calls);
}

#[track_caller]
fn assert_no_messages(node: &TestNode) {
    let files = files_with(&node.dir.join("appendonlydir"), ".aof");
    let bytes = Vec::from_iter(files.iter().flat_map(|path| std::fs::read(path).unwrap()));
    assert!(find(&bytes, "INCR").is_some() && find(&bytes, TEXT).is_none(), "{}", bytes.escape_ascii());
}

#[test]
fn nodes_resume_from_files_that_lack_the_messages() {
    let (mut all, order) = deploy(3, &[ALWAYS, DEBUG].concat());
    let before = full_syncs(&all);
    publish(&all.nodes[order[0]]);
    // This node gets the rest from a backlog that was rebuilt from files.
    all.nodes[order[2]].kill();
    write(&all.nodes[order[0]], 0..1);
    publish(&all.nodes[order[0]]);
    for _ in 0..2 {
        kill_all(&mut all);
        await_equal(&mut all);
    }
    assert_eq!(full_syncs(&all), before);
    for node in &all.nodes {
        assert_no_messages(node);
        assert_eq!(node.field("ha", "ha_position_mismatches"), "0");
    }
}

#[test]
fn messages_after_the_last_write_cost_no_full_sync() {
    let (mut all, order) = deploy(3, &[ALWAYS, DEBUG, &[("repl-backlog-size", "1mb")]].concat());
    let before = full_syncs(&all);
    publish(&all.nodes[order[0]]);
    let (mut client, message) = (all.nodes[order[0]].client(), format!("PUBLISH news {}", TEXT.repeat(4000)));
    (0..300).for_each(|_| drop(client.run(&message)));
    until("the backlog has lost the last write", || {
        number(&all.nodes[order[0]], "replication", "repl_backlog_first_byte_offset") > 10_000
    });
    await_equal(&mut all);
    all.nodes[order[1]].stop();
    await_equal(&mut all);
    assert_eq!(full_syncs(&all), before, "after the restart of a replica");
    all.nodes.iter().for_each(assert_no_messages);

    client.run_all(&["INCR count", &format!("PUBLISH news {TEXT}"), "BGREWRITEAOF"]);
    let is_idle = |name| all.nodes[order[0]].field("persistence", name) == "0";
    until("the rewrite has ended", || is_idle("aof_rewrite_in_progress") && is_idle("aof_rewrite_scheduled"));
    kill_all(&mut all);
    await_equal(&mut all);
    assert_eq!(full_syncs(&all), before, "after the restart of all nodes");
}

#[test]
fn a_single_server_and_its_replica_store_no_messages() {
    let (mut primary, mut replica) = (TestServer::ours(EVERYSEC), TestServer::ours(EVERYSEC));
    let mut subscriber = replica.client();
    subscriber.run_all(&[&format!("REPLICAOF {} {}", primary.ip, primary.port), "SUBSCRIBE news"]);
    until("the link is up", || replica.field("replication", "master_link_status") == "up");
    publish(&primary);
    for _ in 0..5 {
        assert!(subscriber.read().unwrap().to_string().contains(TEXT));
    }
    for server in [&mut primary, &mut replica] {
        server.stop();
        assert_no_messages(server);
        server.start();
        until("it has its writes", || {
            TestClient::connect(server.address()).is_ok_and(|mut client| {
                !client.line("SELECT 3").is_error() && client.line("GET count").to_string().contains('3')
            })
        });
    }
}
