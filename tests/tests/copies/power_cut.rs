//! All nodes are killed at once and one stays off. The others go on if their folders prove that they have every write.

use super::*;
use redoubt_tests::client::encode_lines;
use redoubt_tests::data::TestDir;
use redoubt_tests::needs;

fn goes_on_without_any_node(copies: usize) {
    let (mut deployment, mut order) = deploy(copies, ALWAYS);
    for (role, count) in [(0, 100), (1, 200)] {
        write(&deployment.nodes[0], 0..count);
        kill_all(&mut deployment);
        let (off, on) = (order[role], order[1 - role]);
        // A write that only the missing node has, and the torn beginning of it on another.
        let unacknowledged = encode_lines(&["SET unacknowledged 1"]);
        edit(&aof_file(&deployment.nodes[off], ".incr.aof"), |bytes| bytes.extend(&unacknowledged));
        edit(&aof_file(&deployment.nodes[on], ".incr.aof"), |bytes| bytes.extend(&unacknowledged[..20]));
        start_without(&mut deployment, off);
        write(&deployment.nodes[on], 0..1);
        assert_eq!(keys(&deployment.nodes[on]), count);
        order = start_all(&mut deployment);
        assert!(deployment.nodes[off].field("keyspace", "db0").starts_with(&format!("keys={count},")));
    }
}

#[test]
fn two_of_three_nodes_go_on() {
    goes_on_without_any_node(3);
}

#[test]
fn one_server_and_the_witness_go_on() {
    goes_on_without_any_node(2);
}

#[test]
fn a_shard_goes_on_when_both_its_nodes_die_and_one_returns_at_once() {
    let mut cluster = TestDeployment::start_cluster(3, 1, ALWAYS);
    until("all votes are given out", || cluster.nodes.iter().all(|node| node.field("ha", "ha_ready") == "1"));
    let shard = [cluster.primary_of(15495), cluster.replica_of(15495)];
    let [primary, replica] = cluster.nodes.get_disjoint_mut(shard).unwrap();
    write(primary, 0..100);
    primary.kill();
    replica.kill();
    replica.start();
    write(replica, 100..101);
    assert_eq!(keys(replica), 101);
}

#[test]
fn the_settings_before_the_cut_count_also_after_several_starts() {
    let (mut deployment, order) = deploy(2, ALWAYS);
    write(&deployment.nodes[0], 0..100);
    kill_all(&mut deployment);
    let replica = &mut deployment.nodes[order[1]];
    for policy in ["always", "everysec"] {
        replica.kill();
        replica.set("appendfsync", policy);
        replica.start();
        until("the data are loaded", || replica.field("persistence", "loading") == "0");
    }
    start_without(&mut deployment, order[0]);
    assert_eq!(keys(&deployment.nodes[order[1]]), 100);
}

/// Checks that the replica waits for the primary after `before` has run on it, and `after` on its folder.
#[track_caller]
fn waits_in_doubt(settings: Settings<'_>, before: impl FnOnce(&TestNode), after: impl FnOnce(&mut TestNode)) {
    let (mut deployment, order) = deploy(2, settings);
    write(&deployment.nodes[0], 0..50);
    before(&deployment.nodes[order[1]]);
    write(&deployment.nodes[0], 50..100);
    until("the primary's file has all", || {
        find(&std::fs::read(aof_file(&deployment.nodes[order[0]], ".incr.aof")).unwrap(), "value 99")
            .is_some()
    });
    kill_all(&mut deployment);
    after(&mut deployment.nodes[order[1]]);
    start_without(&mut deployment, order[0]);
    assert_waits_for(&deployment.nodes[order[1]], &deployment.nodes[order[0]]);
    start_all(&mut deployment);
    assert_eq!(keys(&deployment.nodes[0]), 100);
}

#[test]
fn always_that_was_switched_on_later_proves_nothing() {
    waits_in_doubt(
        EVERYSEC,
        |node| node.client().run_all(&["CONFIG SET appendfsync always"]),
        |node| node.set_all(ALWAYS),
    );
}

#[test]
fn always_that_was_switched_off_proves_nothing() {
    waits_in_doubt(ALWAYS, |node| node.client().run_all(&["CONFIG SET appendfsync everysec"]), |_| ());
}

#[test]
fn spared_syncs_prove_nothing() {
    waits_in_doubt(
        &[ALWAYS, &[("no-appendfsync-on-rewrite", "yes")]].concat(),
        |_| (),
        |node| node.unset("no-appendfsync-on-rewrite"),
    );
}

#[test]
fn local_acknowledgements_prove_nothing() {
    waits_in_doubt(ALWAYS, |node| node.client().run_all(&["CONFIG SET ha-acks local"]), |_| ());
}

#[test]
fn a_file_that_has_lost_whole_commands_proves_nothing() {
    let cut = |bytes: &mut Vec<u8>| bytes.truncate(find(bytes, "EXEC\r\n").unwrap() + 6);
    waits_in_doubt(ALWAYS, |_| (), |node| edit(&aof_file(node, ".incr.aof"), cut));
}

#[test]
fn a_file_with_a_failing_command_proves_nothing() {
    let damage = |bytes: &mut Vec<u8>| {
        let at = find(bytes, "{a}number\r\n$1\r\n5").unwrap();
        bytes[at + 15] = b'x';
    };
    let count = |node: &TestNode| node.client().run_all(&["INCRBY {a}number 5", "RENAME {a}number {a}0"]);
    waits_in_doubt(ALWAYS, count, |node| edit(&aof_file(node, ".incr.aof"), damage));
}

#[test]
fn an_older_copy_of_the_folder_proves_nothing() {
    waits_with_older_copy(false);
}

#[test]
#[cfg(target_os = "linux")]
fn an_older_copy_that_overwrites_the_files_proves_nothing() {
    waits_with_older_copy(true);
}

fn waits_with_older_copy(in_place: bool) {
    let older = TestDir::empty();
    let copy = |from: &Path, to: &Path| {
        assert!(
            std::process::Command::new("cp")
                .arg("-a")
                .arg(from.join("."))
                .arg(to)
                .status()
                .unwrap()
                .success()
        )
    };
    waits_in_doubt(
        ALWAYS,
        |node| copy(&node.dir, &older.0),
        |node| {
            if !in_place {
                node.empty();
            }
            copy(&older.0, &node.dir);
        },
    );
}

#[test]
fn a_folder_of_an_earlier_version_proves_nothing() {
    waits_in_doubt(ALWAYS, |_| (), |node| std::fs::remove_file(node.dir.join("recovery.state")).unwrap());
}

#[test]
fn an_older_base_file_proves_nothing() {
    let older = std::cell::OnceCell::new();
    let rewrite = |node: &TestNode| {
        older.set(std::fs::read(aof_file(node, ".base.rdb")).unwrap()).unwrap();
        node.client().run("BGREWRITEAOF");
        redoubt_tests::wait::until_rewritten(node);
    };
    waits_in_doubt(ALWAYS, rewrite, |node| {
        std::fs::write(aof_file(node, ".base.rdb"), older.get().unwrap()).unwrap()
    });
}

#[test]
fn an_emptied_increment_before_the_last_proves_nothing() {
    let increments = |node: &TestNode| files_with(&node.dir.join("appendonlydir"), ".incr.aof");
    let begin_rewrite = |node: &TestNode| {
        hold_snapshots(node, true);
        node.client().run("BGREWRITEAOF");
        until("the next increment has begun", || increments(node).len() == 2);
    };
    waits_in_doubt(ALWAYS, begin_rewrite, |node| edit(&increments(node)[0], Vec::clear));
}

#[test]
fn released_and_new_nodes_recover_together_from_each_others_folders() {
    let Some(released) = needs::released_server() else { return };
    let mut deployment = TestDeployment::new(3, ALWAYS);
    for (round, old) in (0..).zip([0..3, 1..3, 2..3, 0..0, 0..2, 0..3]) {
        deployment.nodes[old].iter_mut().for_each(|node| node.start_program(&released));
        start_all(&mut deployment);
        assert_eq!(keys(&deployment.nodes[0]), round * 100);
        write(&deployment.nodes[0], 0..round * 100 + 100);
        kill_all(&mut deployment);
    }
    assert!(deployment.nodes.iter().all(|node| !node.log().contains("Writes are missing")));
}
