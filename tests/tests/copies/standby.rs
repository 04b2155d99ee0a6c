//! A deployment that follows a source keeps its data when the source loses its own.

use super::*;
use redoubt_tests::{TestReply, TestServer};

fn follow(standby: &TestNode, source: &TestNode) {
    standby.client().run(&format!("REPLICAOF {} {}", source.ip, source.port));
}

/// Starts a standby that has copied and stored the 1000 keys of this source.
fn standby_of(source: &TestNode, settings: Settings<'_>) -> (TestDeployment, Vec<usize>) {
    let (standby, order) = deploy(3, settings);
    write(source, 0..1000);
    follow(&standby.nodes[0], source);
    until("the source is copied", || {
        standby.nodes[order[0]].field("replication", "master_link_status") == "up"
    });
    (standby, order)
}

#[track_caller]
fn await_stop(standby: &TestDeployment, reason: &str) {
    until("it stops following", || {
        standby.nodes[standby.primary()].field("ha", "ha_follow_stopped").contains(reason)
    });
    assert_eq!(keys(&standby.nodes[standby.primary()]), 1000);
}

#[test]
fn an_import_is_saved_when_the_link_is_up() {
    let mut source = TestServer::ours(&[]);
    let (mut standby, _) = standby_of(&source, SNAPSHOTS);
    kill_all(&mut standby);
    source.kill();
    start_all(&mut standby);
    assert_eq!(keys(&standby.nodes[0]), 1000);
}

#[test]
fn a_transfer_that_breaks_leaves_the_old_data() {
    let mut source = TestServer::ours(EVERYSEC);
    let (standby, order) = standby_of(&source, &[]);
    source.kill();
    source.set("rdb-key-save-delay", "200000");
    source.start();
    await_transfer(&standby.nodes[order[0]]);
    source.kill();
    standby.nodes[0].client().run("REPLICAOF NO ONE");
    write(&standby.nodes[0], 1000..1001);
    assert_eq!(keys(&standby.nodes[0]), 1001);
}

/// Kills a standby's primary during an import of 6000 keys, and the source. Returns when another node leads, with the source and
/// the number of the killed node.
fn interrupt_import() -> (TestDeployment, TestServer, usize) {
    let (mut first, mut second) = (TestServer::ours(&[]), TestServer::ours(DEBUG));
    let (mut standby, order) =
        standby_of(&first, &[EVERYSEC, &[("auto-aof-rewrite-percentage", "0")]].concat());
    second.client().run_all(&["DEBUG POPULATE 6000 key 10000", "SAVE"]);
    // The import waits for a replica that lacks 32 MB.
    standby.nodes[order[2]].signal("STOP");
    follow(&standby.nodes[order[0]], &second);
    let file = aof_file(&standby.nodes[order[0]], ".incr.aof");
    until("the old data are gone", || file.metadata().unwrap().len() > 30 << 20);
    standby.nodes[order[0]].kill();
    first.kill();
    second.kill();
    standby.nodes[order[2]].signal("CONT");
    until("another node leads", || {
        order[1..].iter().any(|node| standby.nodes[*node].field("ha", "ha_serving") == "1")
    });
    (standby, second, order[0])
}

#[track_caller]
fn assert_returns_to_all_keys(owner: &mut TestNode) {
    owner.start();
    assert_eq!(keys(owner), 6000);
    until("the stored snapshot is removed", || !owner.dir.join("import.rdb").exists());
}

#[test]
fn an_interrupted_import_is_completed_without_the_source() {
    let (mut standby, _source, owner) = interrupt_import();
    assert_returns_to_all_keys(&mut standby.nodes[owner]);
}

#[test]
fn the_snapshot_of_an_interrupted_import_is_removed_after_a_later_import() {
    let (mut standby, mut source, owner) = interrupt_import();
    source.start();
    assert_eq!(keys(&standby.nodes[(owner + 1) % 3]), 6000);
    assert_returns_to_all_keys(&mut standby.nodes[owner]);
}

#[test]
fn a_source_that_has_lost_its_data_is_copied_only_on_command() {
    let mut source = TestServer::ours(EVERYSEC);
    let (mut standby, _) = standby_of(&source, EVERYSEC);
    // The source restarts with its data and a new replication id, which is no reason to stop.
    source.kill();
    source.start();
    assert_eq!(keys(&source), 1000);
    source.client().run("SET {a}0 restarted");
    until("it is followed again", || {
        standby.nodes[0].ask("GET {a}0").is_some_and(|value| value.text() == "restarted")
    });

    source.kill();
    source.empty();
    source.start();
    write(&source, 5000..7000);
    await_stop(&standby, "0 of the 1000 keys");
    standby.kill_primary();
    await_stop(&standby, "0 of the 1000 keys");
    follow(standby.other(), &source);
    until("the source is copied", || keys(&standby.nodes[0]) == 2000);
}

#[test]
fn another_deployment_at_the_same_address_is_not_followed() {
    let mut source = TestDeployment::new(1, &[]);
    source.nodes[0].start();
    let (standby, _) = standby_of(&source.nodes[0], &[]);
    source.nodes[0].kill();
    source.nodes[0].empty();
    source.nodes[0].start();
    await_stop(&standby, "another deployment");
    standby.nodes[0].client().run("REPLICAOF NO ONE");
    write(&standby.nodes[0], 1000..1001);
    assert_eq!(keys(&standby.nodes[0]), 1001);
}

#[test]
fn no_read_misses_a_key_when_a_full_sync_begins() {
    const PIPELINE: usize = 1000;
    let sources = [(); 2].map(|()| TestServer::ours(&[("repl-diskless-sync-delay", "0")]));
    let (replica, standby) = (TestServer::ours(&[]), TestDeployment::start(1, &[]));
    for node in [&*replica, &standby.nodes[0]] {
        node.client().run("SET k v");
        std::thread::scope(|scope| {
            let syncs = scope.spawn(|| {
                for (round, source) in
                    sources.iter().cycle().take(redoubt_effort::cases(30) as usize).enumerate()
                {
                    source.client().run(&format!("MSET k v round {round}"));
                    follow(node, source);
                    let copied = Some(TestReply::Bulk(round.to_string().into()));
                    until("the source is copied", || node.ask("GET round") == copied);
                }
            });
            let mut readers = [(); 4].map(|()| node.client());
            while !syncs.is_finished() {
                for reader in &mut readers {
                    reader.send_raw(&b"GET k\r\n".repeat(PIPELINE)).unwrap();
                }
                for reader in &mut readers {
                    for reply in (0..PIPELINE).map(|_| reader.read().unwrap()) {
                        assert!(reply.is_error() || reply == TestReply::Bulk("v".into()), "{reply}");
                    }
                }
            }
        });
    }
}

#[test]
fn writes_that_the_source_has_lost_in_a_recovery_are_set_aside() {
    let (mut source, order) = deploy(3, SNAPSHOTS);
    let (standby, _) = standby_of(&source.nodes[order[0]], &[]);
    let node = &standby.nodes[standby.primary()];
    let has =
        |value: &str| node.ask("GET {a}0").is_some_and(|reply| !reply.is_error() && reply.text() == value);
    source.nodes.iter().for_each(|node| drop(node.client().run("SAVE")));
    source.nodes[order[0]].client().run("SET {a}0 later");
    until("the write has arrived", || has("later"));
    kill_all(&mut source);
    start_all(&mut source);
    until("the source is copied", || has("value 0"));

    let name = node.field("ha", "ha_follow_set_aside");
    let mut reader = TestServer::ours(&[]);
    reader.kill();
    std::fs::copy(node.dir.join(&name), reader.dir.join("dump.rdb")).unwrap();
    reader.start();
    assert_eq!((keys(&reader), reader.client().run("GET {a}0").text()), (1000, "later".into()));
    std::fs::remove_file(node.dir.join(name)).unwrap();
    until("the warning has ended", || !node.client().run("INFO ha").text().contains("ha_follow_set_aside"));
}

#[test]
fn a_standby_that_has_only_fallen_behind_sets_nothing_aside() {
    let source = TestServer::ours(&[("repl-backlog-size", "16384")]);
    let (standby, order) = standby_of(&source, &[("ha-node-timeout", "5000")]);
    let node = &standby.nodes[order[0]];
    node.signal("STOP");
    source.client().run("CLIENT KILL TYPE replica");
    write(&source, 1000..9000);
    node.signal("CONT");
    until("the source is copied", || keys(node) == 9000);
    assert_eq!(source.field("stats", "sync_full"), "2");
    assert!(standby.nodes.iter().all(|node| files_with(&node.dir, "set-aside").is_empty()));
}
