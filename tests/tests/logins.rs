//! Logins that change while a deployment runs: whatever users and passwords come to be, its nodes know each other.

use redoubt_tests::TestClient;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{field_in, until, until_some};

/// A client that nothing below locks out.
fn admin(node: &TestNode) -> Option<TestClient> {
    let mut client = TestClient::connect(node.address()).ok()?;
    let reply = client.try_call(&["AUTH", "admin", "x"]).ok()?;
    (reply == ok()).then_some(client)
}

fn field(node: &TestNode, name: &str) -> Option<String> {
    let info = admin(node)?.try_call(&["INFO", "ha"]).ok()?.text();
    field_in(&info, name).map(str::to_owned)
}

/// Waits until all nodes are in sync, and writes are acknowledged through each of them.
#[track_caller]
fn settle(all: &TestDeployment, after: &str) {
    let writes = |node: &TestNode| admin(node)?.try_call(&["SET", "k", after]).ok();
    until(&format!("all go on after: {after}"), || {
        all.nodes
            .iter()
            .all(|node| field(node, "ha_in_sync").as_deref() == Some("3") && writes(node) == Some(ok()))
    });
}

fn primary(all: &TestDeployment) -> usize {
    let serves = |node: &TestNode| field(node, "ha_serving").as_deref() == Some("1");
    until_some("one serves", || all.nodes.iter().position(serves))
}

#[test]
fn no_change_of_logins_keeps_nodes_apart() {
    let mut all = TestDeployment::new(3, &[("requirepass", "s"), ("masterauth", "s")]);
    all.nodes.iter_mut().for_each(TestNode::start);
    let begin = |node: &TestNode| {
        let mut client = TestClient::connect(node.address()).ok()?;
        client.try_call(&["AUTH", "s"]).ok()?;
        client.try_call(&["ACL", "SETUSER", "admin", "on", ">x", "~*", "&*", "+@all"]).ok()
    };
    until("users can be set", || begin(&all.nodes[0]) == Some(ok()));
    settle(&all, "the start");
    let log_in = |node: &TestNode| {
        let mut client = node.client();
        assert_eq!(client.line("AUTH s"), ok());
        client
    };
    let mut old: Vec<TestClient> = all.nodes.iter().map(log_in).collect();
    let changes: [(&str, &[&[&str]]); 6] = [
        ("one node's password", &[&["CONFIG", "SET", "requirepass", "t", "masterauth", "t"]]),
        (
            "no password on one node",
            &[&["CONFIG", "SET", "requirepass", ""], &["CONFIG", "SET", "masterauth", ""]],
        ),
        ("the default user's password", &[&["ACL", "SETUSER", "default", "resetpass", ">u"]]),
        ("the default user is off", &[&["ACL", "SETUSER", "default", "off"]]),
        ("it may do nothing", &[&["ACL", "SETUSER", "default", "on", "nopass", "-@all"]]),
        (
            "another user for nodes, who is not there",
            &[&["CONFIG", "SET", "masteruser", "nobody", "masterauth", "n"]],
        ),
    ];
    for (number, (what, commands)) in changes.iter().enumerate() {
        let mut client = admin(&all.nodes[number % 3]).unwrap();
        for command in *commands {
            assert_eq!(client.call(command), ok(), "{what}");
        }
        let before = primary(&all);
        let mut client = admin(&all.nodes[(number + 1) % 3]).unwrap();
        assert_eq!(client.call(&["FAILOVER"]), ok(), "{what}");
        assert_ne!(primary(&all), before, "FAILOVER answers when another leads");
        settle(&all, what);
        if number < 4 {
            old.iter_mut().for_each(|client| {
                assert_eq!(client.line("SET k v"), ok(), "who was logged in stays so: {what}")
            });
        }
    }
    // A crash, and a restart of all with files that differ.
    let before = primary(&all);
    all.nodes[before].kill();
    all.nodes[before].set("masterauth", "another");
    all.nodes[before].start();
    settle(&all, "a crash");
    all.nodes.iter_mut().for_each(TestNode::kill);
    all.nodes[(before + 1) % 3].set("requirepass", "a third");
    all.nodes.iter_mut().for_each(TestNode::start);
    settle(&all, "a restart of all");
}

/// The steps of docs/security.md.
#[test]
fn the_password_of_all_nodes_changes() {
    let mut all = TestDeployment::new(3, &[("requirepass", "s"), ("masterauth", "s")]);
    all.nodes.iter_mut().for_each(TestNode::start);
    let first = |node: &TestNode| {
        let mut client = TestClient::connect(node.address()).ok()?;
        client.try_call(&["AUTH", "s"]).ok()?;
        client.try_call(&["CONFIG", "SET", "requirepass", "t"]).ok()
    };
    until("the nodes have met", || first(&all.nodes[0]) == Some(ok()));
    for node in &all.nodes {
        let mut client = node.client();
        until("it holds on all nodes", || client.line("AUTH t") == ok());
        assert_eq!(client.line("CONFIG SET masterauth t requirepass t"), ok());
        assert!(client.line("AUTH s").is_error(), "the former password is of no use any more");
    }
}
