//! The automatic snapshots of a deployment: rare beside the append-only file, and on one node of a shard at a time.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestServer};

fn save_rules(client: &mut TestClient) -> String {
    client.run("CONFIG GET save").list()[1].text()
}

#[test]
fn a_node_with_the_append_only_file_saves_hourly_unless_save_is_set() {
    const OF_REDIS: &str = "3600 1 300 100 60 10000";
    let mut deployment = TestDeployment::new(3, &[]);
    for node in &mut deployment.nodes {
        node.unset("save");
        node.start();
    }
    let mut client = deployment.nodes[deployment.wait_ready()].client();
    assert_eq!(save_rules(&mut client), "3600 1");
    client.run("CONFIG SET appendonly no");
    assert_eq!(save_rules(&mut client), OF_REDIS);
    client.call(&["CONFIG", "SET", "appendonly", "yes", "save", OF_REDIS]);
    deployment.nodes.iter().for_each(|node| assert_eq!(save_rules(&mut node.client()), OF_REDIS));

    let mut alone = TestServer::ours(&[("appendonly", "yes")]);
    alone.stop();
    alone.unset("save");
    alone.start();
    until("it has started", || alone.ask("PING").is_some());
    assert_eq!(save_rules(&mut alone.client()), OF_REDIS);
}

#[test]
fn rewrites_and_saves_that_are_due_together_run_one_after_the_other() {
    let rewrites = (("auto-aof-rewrite-min-size", "10kb"), ("aof_rewrites", "aof_rewrite_in_progress"));
    let saves = (("save", "1 1"), ("rdb_saves", "rdb_bgsave_in_progress"));
    for (setting, (begun, running)) in [rewrites, saves] {
        // A snapshot takes a second. The timeout gives heartbeats time on a busy machine.
        let options =
            [("appendonly", "yes"), ("rdb-key-save-delay", "10000"), ("ha-node-timeout", "2000"), setting];
        let deployment = TestDeployment::start(3, &options);
        let mut client = deployment.nodes[deployment.wait_ready()].client();
        let all =
            |name| Vec::from_iter(deployment.nodes.iter().map(|node| number(node, "persistence", name)));
        until("no snapshot runs", || all(running) == [0; 3]);
        let before = all(begun);
        client.run("EVAL \"for i = 1, 100 do redis.call('SET', i, string.rep('v', 500)) end\" 0");
        until("each node has begun one", || {
            // If no snapshot begins meanwhile, those that are seen running have all run at the start of this look.
            let (now, busy) = (all(begun), all(running));
            let is_steady = all(begun) == now;
            let busy_since = (0..3).filter(|node| now[*node] > before[*node] && busy[*node] == 1);
            assert!(!is_steady || busy_since.count() <= 1, "{begun}: {before:?}, {now:?}, {busy:?}");
            (0..3).all(|node| now[node] > before[node] && busy[node] == 0)
        });
    }
}

#[test]
fn a_rewrite_that_hangs_does_not_let_the_files_of_the_others_grow() {
    let mut deployment =
        TestDeployment::new(3, &[("appendonly", "yes"), ("auto-aof-rewrite-min-size", "1mb")]);
    // Its rewrite takes a minute for each key.
    deployment.nodes[2].set("rdb-key-save-delay", "60000000");
    deployment.nodes[2].set("replica-priority", "0");
    deployment.nodes.iter_mut().for_each(TestNode::start);
    let mut client = deployment.nodes[deployment.wait_ready()].client();
    let figure = |node: usize, name| number(&deployment.nodes[node], "persistence", name);
    let mut write = || assert_eq!(client.call(&[&b"SET"[..], b"key", &[b'v'; 10_000]]).text(), "OK");
    until("the slow node has its turn", || {
        write();
        figure(2, "aof_rewrite_in_progress") == 1
    });
    (0..500).for_each(|_| write());
    until("the others have rewritten", || (0..2).all(|node| figure(node, "aof_current_size") < 3 << 20));
    assert_eq!(figure(2, "aof_rewrite_in_progress"), 1);
}
