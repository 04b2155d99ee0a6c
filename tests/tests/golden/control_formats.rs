//! The archives of each control format: Raft files with a snapshot, users from each source, settings and pins.

use super::archive::{GoldenArchive, text};
use super::deployment::{ADDED_USER, GoldenDeployment, StartedMembers, accepted, logged_in};
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{field_in, until};
use serde_json::Value;

/// The user whose line a test removes while the nodes are stopped.
const LEAVING: &str = "file-leaving";

fn nodes_open(name: &str, folder: &str, members: StartedMembers) {
    let Some(archive) = GoldenArchive::unpack(name) else { return };
    let mut deployment = GoldenDeployment::new(&archive, folder, members);
    match members {
        StartedMembers::All => start_twice(&mut deployment),
        StartedMembers::Majority => start_with_an_edit(&mut deployment),
    }
    deployment.write();
    if members == StartedMembers::All && !deployment.facts["pins"].is_null() {
        expect_pins(&deployment);
    }
    deployment.expect_newest_format();
}

/// Starts on the old records of logins, and then on those that the first start has left.
fn start_twice(deployment: &mut GoldenDeployment) {
    deployment.start();
    deployment.compare();
    deployment.expect_newest_format();
    add_users(deployment, "first");
    deployment.compare_logins();
    deployment.started.nodes.iter_mut().for_each(TestNode::kill);
    deployment.start();
    add_users(deployment, "second");
    deployment.compare();
}

/// Removes a user from one node's file before the start. Only that node's old record tells that this is an edit.
fn start_with_an_edit(deployment: &mut GoldenDeployment) {
    let (line, login) = (format!("user {LEAVING} "), format!("{LEAVING} first"));
    let others =
        |text: &str| String::from_iter(text.split_inclusive('\n').filter(|one| !one.starts_with(&line)));
    edit_users_file(&deployment.started.nodes[0], others);
    deployment.start();
    add_users(deployment, "first");
    let facts = &mut deployment.facts;
    facts["users"].as_array_mut().unwrap().retain(|user| !text(user).starts_with(&line));
    facts["logins"].as_array_mut().unwrap().retain(|valid| *valid != login);
    facts["withdrawn"].as_array_mut().unwrap().push(login.into());
    deployment.compare();
}

fn edit_users_file(node: &TestNode, edit: impl Fn(&str) -> String) {
    let (path, new) = (node.dir.join("users"), node.dir.join("users.new"));
    std::fs::write(&new, edit(&std::fs::read_to_string(&path).unwrap())).unwrap();
    std::fs::rename(new, path).unwrap();
}

/// Adds a user to each node's file, and waits until all nodes have them all. By then each node has also proposed
/// whatever else it takes for an edit.
fn add_users(deployment: &GoldenDeployment, round: &str) {
    let mut logins = Vec::new();
    for (number, node) in deployment.started.nodes.iter().enumerate() {
        let user = format!("{ADDED_USER}{round}-{number}");
        edit_users_file(node, |text| format!("{text}user {user} on >new\n"));
        logins.push(format!("{user} new"));
    }
    let (count, logins) = (logins.len(), Value::from(logins));
    for node in &deployment.started.nodes {
        until("the node has the added users", || {
            accepted(node, &logins).is_some_and(|all| all.len() == count)
        });
    }
}

/// No command shows pins. But the cluster plans to undo the operator's moves of slots as soon as it lacks their pins.
fn expect_pins(deployment: &GoldenDeployment) {
    let mut client = logged_in(&deployment.started.nodes[0]);
    // The recovery may have put the primaries into one zone.
    until("the plan is finished", || field_in(&client.run("INFO ha").text(), "ha_layout_plan").is_none());
    assert_eq!(deployment.slots(&mut client), deployment.expected_slots());
    client.run("CONFIG SET cluster-auto-rebalance yes");
    until("the slots that are released move", || {
        deployment.slots(&mut client) != deployment.expected_slots()
    });
}

/// Declares the tests of an archive.
macro_rules! archive {
    ($name:ident, $archive:literal) => {
        mod $name {
            deployment_tests!(ha, super::super::nodes_open, $archive);
            deployment_tests!(shards, super::super::nodes_open, $archive);
        }
    };
}

archive!(format_1, "ac13d391-control");
archive!(format_2, "bfea3006-control");
archive!(format_3, "f2bb01f8-control");
archive!(format_3_with_older_records, "df047ffd-control");
archive!(format_4, "93318ed2-control");
