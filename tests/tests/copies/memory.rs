//! The copies that a snapshot or a rewind makes of a large value evict no keys.

use super::rewind::{PATIENT, branch};
use super::*;
use redoubt_tests::TestServer;
use redoubt_tests::client::encode_lines;
use redoubt_tests::wait::number;

const EVICTS: Settings<'_> = &[("maxmemory-policy", "allkeys-lru"), ("rdbcompression", "no")];

/// Writes small keys and a queue of 40 MB, and leaves room for half of another such queue.
fn fill(node: &TestNode) {
    write(node, 0..1000);
    let (mut client, push) =
        (node.client(), "for i = 1, 500 do redis.call('RPUSH', KEYS[1], string.rep('x', 1000)) end");
    (0..80).for_each(|_| assert!(!client.call(&["EVAL", push, "1", "queue"]).is_error()));
    client.run(&format!("CONFIG SET maxmemory {}", number(node, "memory", "used_memory") + 20_000_000));
}

/// Writes until `is_done`, and checks that no key was evicted.
#[track_caller]
fn assert_keeps_keys(node: &TestNode, mut is_done: impl FnMut() -> bool) {
    let mut client = node.client();
    until("the work is done", || {
        client.run("SET tick 1");
        is_done()
    });
    client.run("SET tick 1");
    assert_eq!((number(node, "stats", "evicted_keys"), keys(node)), (0, 1002));
}

#[test]
fn a_write_to_a_large_value_during_a_snapshot_evicts_nothing() {
    let server = TestServer::ours(EVICTS);
    fill(&server);
    hold_snapshots(&server, true);
    server.client().run("BGSAVE");
    until("the snapshot has begun", || number(&server, "persistence", "current_save_keys_total") > 0);
    server.client().run_all(&["RPUSH queue job", "SET tick 1"]);
    hold_snapshots(&server, false);
    assert_keeps_keys(&server, || server.field("persistence", "rdb_bgsave_in_progress") == "0");
}

#[test]
fn a_rewind_of_a_value_larger_than_the_backlog_evicts_nothing() {
    let (mut all, order) = deploy(3, &[EVICTS, PATIENT, &[("ha-backlog-max", "4mb")]].concat());
    fill(&all.nodes[order[0]]);
    let before = full_syncs(&all);
    let (old, new) = branch(&mut all, &encode_lines(&["RPUSH queue lost"]));
    all.nodes[old].signal("CONT");
    let mut client = all.nodes[new].client();
    assert_keeps_keys(&all.nodes[new], || {
        client.run("RPUSH queue job");
        all.nodes[old].log().contains("This node is rewound")
    });
    await_equal(&mut all);
    assert_eq!(full_syncs(&all), before);
}
