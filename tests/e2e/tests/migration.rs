//! Data that nodes have on their disks when a deployment begins, or goes on after all were stopped.

use redoubt_e2e::deployment::PATIENCE;
use redoubt_e2e::{E2eDeployment, E2eOptions};
use redoubt_tests::ServerKind;
use redoubt_tests::TestClient;
use redoubt_tests::TestServer;
use redoubt_tests::wait::field_in;
use std::process::Command;

const KEYS: i64 = 500;

fn count(deployment: &E2eDeployment, node: usize) -> i64 {
    let mut link =
        TestClient::connect_within(deployment.nodes[node].address(), PATIENCE).expect("it listens");
    let mut is_there = |number: &i64| {
        let reply = link.call_within(&["GET", &format!("old:{number}")], PATIENCE).expect("an answer");
        reply.text() == "v"
    };
    (0..KEYS).filter(|number| is_there(number)).count() as i64
}

/// Fills a folder as a server by itself does, ours or another, with a snapshot or an append-only file.
fn fill(folder: &std::path::Path, kind: ServerKind, appends: bool, keys: i64) -> bool {
    let appends = if appends { "yes" } else { "no" };
    let settings =
        [("dir", folder.to_str().expect("a path in ASCII")), ("appendonly", appends), ("save", "3600 1")];
    let Some(mut server) = TestServer::start(kind, &settings) else { return false };
    let mut client = server.client();
    for number in 0..keys {
        client.run(&format!("SET old:{number} v"));
    }
    client.send(&["SHUTDOWN"]).expect("it listens");
    assert_eq!(server.wait_exit(PATIENCE).expect("it ends"), Some(0));
    true
}

/// The usual migration: a server's folder becomes that of one of three nodes, and the others start empty.
#[test]
fn a_server_with_data_becomes_one_of_three_nodes() {
    let kinds = [ServerKind::Ours, ServerKind::Redis7, ServerKind::Redis8, ServerKind::Valkey9];
    let rounds = kinds.into_iter().flat_map(|kind| [(kind, false), (kind, true)]).enumerate();
    for (round, (kind, appends)) in rounds {
        let mut options = E2eOptions::default();
        if appends {
            options = options.with("appendonly", "yes");
        }
        let mut deployment = E2eDeployment::prepare(&options).expect("loopback");
        if !fill(&deployment.nodes[round % 3].dir, kind, appends, KEYS) {
            continue;
        }
        for node in 0..3 {
            deployment.start_node(node);
        }
        let primary = deployment.wait_ready().expect("all come to be in sync");
        assert_eq!(count(&deployment, primary), KEYS, "{}", deployment.state());
        deployment.nodes[primary].kill();
        let next = deployment.wait_other_primary(primary).expect("another leads");
        assert_eq!(count(&deployment, next), KEYS);
    }
}

/// Waits until a node says why it does not follow, or that it does.
fn refusal(deployment: &mut E2eDeployment, node: usize, refuses: bool) -> String {
    let what = format!("node {node} refuses: {refuses}");
    let said = |all: &E2eDeployment| {
        let mut link = TestClient::connect_within(all.nodes[node].address(), PATIENCE).ok()?;
        let info = link.call_within(&["INFO", "ha"], PATIENCE).ok()?.text();
        let why = field_in(&info, "ha_refuses").unwrap_or_default().to_owned();
        (why.is_empty() != refuses).then_some(why)
    };
    deployment.until(&what, PATIENCE, |all| said(all)).expect("it says so")
}

/// Two nodes come with data that have nothing to do with each other: neither is thrown away before somebody says so.
#[test]
fn unrelated_data_are_not_given_up_without_a_command() {
    let mut deployment = E2eDeployment::prepare(&E2eOptions::default()).expect("loopback");
    assert!(fill(&deployment.nodes[0].dir, ServerKind::Ours, false, 20));
    assert!(fill(&deployment.nodes[1].dir, ServerKind::Ours, false, KEYS));
    for node in 0..3 {
        deployment.start_node(node);
    }
    let why = refusal(&mut deployment, 0, true);
    assert!(why.contains("20 keys") && why.contains("CLUSTER RESET"), "{why}");
    assert!(why.contains(&deployment.nodes[1].address().to_string()), "{why}");
    deployment.nodes[0].kill();
    deployment.start_node(0);
    assert_eq!(refusal(&mut deployment, 0, true), why, "it has them still");
    let mut link = TestClient::connect_within(deployment.nodes[0].address(), PATIENCE).expect("it listens");
    assert_eq!(link.call_within(&["CLUSTER", "RESET"], PATIENCE).expect("an answer").text(), "OK");
    assert!(link.call_within(&["CLUSTER", "RESET"], PATIENCE).expect("an answer").is_error());
    assert_eq!(deployment.wait_ready().expect("all are in sync"), 1);
    assert_eq!(refusal(&mut deployment, 0, false), "");
    deployment.nodes[1].kill();
    let next = deployment.wait_other_primary(1).expect("another leads");
    assert_eq!(count(&deployment, next), KEYS);
}

/// Copies of one folder on all nodes are one data set.
#[test]
fn copies_of_one_folder_on_all_nodes_are_the_same_data() {
    for appends in [false, true] {
        let options = E2eOptions::default().with("appendonly", if appends { "yes" } else { "no" });
        let mut deployment = E2eDeployment::prepare(&options).expect("loopback");
        assert!(fill(&deployment.nodes[0].dir, ServerKind::Ours, appends, KEYS));
        for node in [1, 2] {
            let copied = Command::new("cp")
                .arg("-a")
                .arg(deployment.nodes[0].dir.join("."))
                .arg(&deployment.nodes[node].dir)
                .status();
            assert!(copied.expect("cp runs").success());
        }
        for node in 0..3 {
            deployment.start_node(node);
        }
        let primary = deployment.wait_ready().expect("all are in sync");
        assert_eq!(count(&deployment, primary), KEYS);
    }
}

/// One node keeps its data, the others do not: whichever stops and starts last, what was kept is there.
#[test]
fn what_one_disk_has_outlives_a_full_stop() {
    for first in 0..3 {
        let mut deployment = E2eDeployment::prepare(&E2eOptions::default()).expect("loopback");
        deployment.nodes[0].set("appendonly", "yes");
        for node in 0..3 {
            deployment.start_node(node);
        }
        let primary = deployment.wait_ready().expect("all are in sync");
        let mut link =
            TestClient::connect_within(deployment.nodes[primary].address(), PATIENCE).expect("it listens");
        for number in 0..KEYS {
            let reply =
                link.call_within(&["SET", &format!("old:{number}"), "v"], PATIENCE).expect("an answer");
            assert!(!reply.is_error(), "{reply}");
        }
        for node in [first, (first + 1) % 3, (first + 2) % 3] {
            deployment.nodes[node].signal("TERM");
            deployment.nodes[node].wait_exit(PATIENCE).expect("it ends");
        }
        // The one with the data comes last.
        for node in [1, 2, 0] {
            deployment.start_node(node);
            std::thread::sleep(std::time::Duration::from_millis(700));
        }
        let primary = deployment.wait_ready().expect("they go on");
        assert_eq!(count(&deployment, primary), KEYS, "{}", deployment.state());
    }
}

/// CONFIG SET applies to all nodes but does not change their configuration files. The next start finds the data anyway.
#[test]
fn persistence_that_was_changed_through_a_node_outlives_a_full_stop() {
    for (in_file, changed, save) in [("no", "yes", ""), ("yes", "no", "3600 1")] {
        let options = E2eOptions::default().with("appendonly", in_file).with("save", save);
        let Some(mut deployment) = E2eDeployment::start(&options).expect("folders") else { return };
        let primary = deployment.wait_ready().expect("all are in sync");
        let mut link =
            TestClient::connect_within(deployment.nodes[primary].address(), PATIENCE).expect("it listens");
        let reply = link.call_within(&["CONFIG", "SET", "appendonly", changed], PATIENCE).expect("an answer");
        assert_eq!(reply.text(), "OK");
        for node in &deployment.nodes {
            let mut link = TestClient::connect_within(node.address(), PATIENCE).expect("it listens");
            let deadline = std::time::Instant::now() + PATIENCE;
            let (enabled, idle) =
                (format!("aof_enabled:{}", u8::from(changed == "yes")), "aof_rewrite_in_progress:0");
            loop {
                let info = link.call_within(&["INFO", "persistence"], PATIENCE).expect("an answer").text();
                if info.contains(&enabled) && info.contains(idle) && info.contains("aof_rewrite_scheduled:0")
                {
                    break;
                }
                assert!(std::time::Instant::now() < deadline, "{info}");
                std::thread::sleep(std::time::Duration::from_millis(10));
            }
        }
        for number in 0..KEYS {
            let reply =
                link.call_within(&["SET", &format!("old:{number}"), "v"], PATIENCE).expect("an answer");
            assert!(!reply.is_error(), "{reply}");
        }
        for node in &deployment.nodes {
            node.signal("TERM");
        }
        for node in &mut deployment.nodes {
            node.wait_exit(PATIENCE).expect("it ends");
        }
        for node in 0..3 {
            deployment.start_node(node);
        }
        let primary = deployment.wait_ready().expect("they go on");
        assert_eq!(count(&deployment, primary), KEYS, "{in_file}, then {changed}: {}", deployment.state());
    }
}
