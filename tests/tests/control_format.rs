//! Our program and the released one share the control format, in messages and in Raft's snapshots. No lower format can be chosen.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{number, until};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn await_format(all: &TestDeployment, format: &str) {
    let has_it = |node: &TestNode| node.field("ha", "ha_control_format") == format;
    until(&format!("all nodes use format {format}"), || all.nodes.iter().all(has_it));
}

/// Commits so many entries that a node without a folder gets a snapshot.
fn compact_log(all: &TestDeployment) {
    let primary = &all.nodes[all.wait_ready()];
    let applied = || number(primary, "ha", "ha_raft_applied");
    let end = applied() + 1300;
    while applied() < end {
        // Changes of several clients share their syncs.
        std::thread::scope(|scope| {
            for user in 0..10 {
                let mut client = primary.client();
                scope.spawn(move || {
                    (0..10).for_each(|key| drop(client.run(&format!("ACL SETUSER app{user} reset ~{key}"))));
                });
            }
        });
    }
    primary.client().run("ACL SETUSER app0 reset ~last");
}

/// Waits until three nodes are the members, and have the key and the user.
fn await_whole(all: &TestDeployment) {
    let is_whole =
        |node: &TestNode| node.field("ha", "ha_ready") == "1" && node.field("ha", "ha_members") == "3";
    until("three members are ready", || all.nodes.iter().all(is_whole));
    all.settle();
    for node in &all.nodes {
        assert_eq!(node.client().line("GET k").text(), "v");
        assert!(node.client().line("ACL GETUSER app0").to_string().contains("~last"));
    }
}

#[test]
fn each_program_reads_the_raft_snapshots_of_the_other() {
    let Some(released) = needs::released_server() else { return };
    let (ours, mut all) = (our_program(), TestDeployment::new(3, &[("appendonly", "yes")]));
    all.nodes.iter_mut().for_each(|node| node.start_program(&released));
    all.nodes[all.wait_ready()].client().run("SET k v");
    for next in [&ours, &released] {
        compact_log(&all);
        // The first node gets the snapshot from a peer, and the others find it in their folders.
        all.nodes[0].stop();
        all.nodes[0].empty();
        all.nodes[0].start_program(next);
        await_whole(&all);
        all.nodes.iter_mut().for_each(TestNode::kill);
        all.nodes.iter_mut().for_each(|node| node.start_program(next));
        await_whole(&all);
    }
    await_format(&all, "4");
}

#[test]
fn a_mix_of_both_programs_founds_a_deployment() {
    let Some(released) = needs::released_server() else { return };
    for count in [1, 2] {
        let mut all = TestDeployment::new(3, &[]);
        all.nodes[..count].iter_mut().for_each(|node| node.start_program(&released));
        all.nodes[count..].iter_mut().for_each(TestNode::start);
        all.wait_ready();
        await_format(&all, "4");
        all.nodes[0].client().run("SET k v");
        all.nodes[2].client().run("ACL SETUSER app0 ~last");
        await_whole(&all);
    }
}

/// Returns the bytes of each file in a folder and below it.
fn files_in(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_in(&path));
        } else {
            files.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    files
}

/// Asserts that a start fails, names the setting, and leaves the folder as it is.
#[track_caller]
fn assert_start_is_refused(node: &mut TestNode) {
    let before = files_in(&node.dir);
    std::fs::write(&node.log_file, "").unwrap();
    node.start();
    assert_eq!(node.wait_exit(Duration::from_secs(60)).unwrap(), Some(1), "{}", node.log());
    assert!(node.log().contains("ha-control-format"), "{}", node.log());
    assert!(files_in(&node.dir) == before, "the folder has changed");
}

#[test]
fn a_lower_format_is_refused_before_the_folder_is_touched_and_a_stored_one_is_ignored() {
    let Some(released) = needs::released_server() else { return };
    let mut all = TestDeployment::new(1, &[("appendonly", "yes")]);
    let node = &mut all.nodes[0];
    node.log_file = node.dir.with_extension("log");
    node.keep_settings();
    let configuration = node.dir.join("redis.conf");
    std::fs::write(&configuration, "ha-control-format 3\n").unwrap();
    node.start_program(&released);
    all.nodes[all.wait_ready()].client().run_all(&["SET k v", "CONFIG SET ha-control-format 3"]);
    await_format(&all, "3");
    let node = &mut all.nodes[0];
    node.stop();
    for format in ["1", "2", "3"] {
        std::fs::write(&configuration, format!("ha-control-format {format}\n")).unwrap();
        assert_start_is_refused(node);
        std::fs::write(&configuration, "").unwrap();
        node.set("ha-control-format", format);
        assert_start_is_refused(node);
        node.unset("ha-control-format");
    }
    for line in ["", "ha-control-format 4\n"] {
        std::fs::write(&configuration, line).unwrap();
        all.nodes[0].start();
        let mut client = all.nodes[all.wait_ready()].client();
        await_format(&all, "4");
        assert_eq!(client.line("GET k").text(), "v");
        for format in 1..=4 {
            let reply = client.line(&format!("CONFIG SET ha-control-format {format}"));
            assert_eq!(reply.is_error(), format < 4, "format {format}: {reply}");
        }
        all.nodes[0].stop();
    }
}
