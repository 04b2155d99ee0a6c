//! Users: in files, in deployments, and what is told of those who were refused.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::reply::ok;
use redoubt_tests::wait::{number, until};
use redoubt_tests::{TestClient, TestReply, TestServer};
use std::path::Path;
use std::process::Command;

#[test]
fn a_file_of_users_is_read_and_written() {
    let folder = TestDir::with("users.acl", b"user default off\r\nuser admin on >pw ~* &* +@all\r\n");
    let server = TestServer::ours(&[("aclfile", &format!("{}/users.acl", folder.path()))]);
    let mut client = server.client();
    assert!(client.line("PING").text().starts_with("NOAUTH"));
    assert_eq!(client.line("AUTH admin pw"), ok());
    assert_eq!(client.line("ACL SETUSER app on >secret ~app:* +@read"), ok());
    let before = client.line("ACL LIST");
    assert_eq!(client.line("ACL SAVE"), ok());
    assert_eq!(client.line("ACL DELUSER app"), TestReply::Int(1));
    assert_eq!(client.line("ACL LOAD"), ok());
    assert_eq!(client.line("ACL LIST"), before);
    // Somebody edits it, at first badly.
    let path = folder.0.join("users.acl");
    std::fs::write(&path, "user admin on >pw ~* &* +@all\nuser app on +nosuch\n").unwrap();
    let refused = client.line("ACL LOAD").text();
    assert!(refused.contains("users.acl:2") && refused.contains("+nosuch"), "{refused}");
    assert_eq!(client.line("ACL LIST"), before);
    let mut app = server.client();
    assert_eq!(app.line("AUTH app secret"), ok());
    std::fs::write(&path, "user admin on >pw ~* &* +@all\n").unwrap();
    assert_eq!(client.line("ACL LOAD"), ok());
    until("whoever is gone is disconnected", || app.try_call(&["PING"]).is_err());
    assert_eq!(client.line("ACL USERS").list().len(), 2, "the default user stays");
}

#[test]
fn refusals_are_told() {
    let server = TestServer::ours(&[]);
    let mut admin = server.client();
    assert_eq!(admin.line("ACL SETUSER u on >pw ~k* +get +set &c +publish"), ok());
    let mut client = server.client();
    for line in ["AUTH u wrong", "AUTH u pw", "GET x", "GET x", "FLUSHALL", "PUBLISH d m", "GET k"] {
        client.line(line);
    }
    let log = admin.line("ACL LOG");
    let told: Vec<String> = log
        .list()
        .iter()
        .map(|entry| {
            ["reason", "context", "object", "username", "count"]
                .map(|name| entry.get(name).unwrap().text())
                .join(" ")
        })
        .collect();
    let expected = [
        "channel toplevel d u 1",
        "command toplevel flushall u 1",
        "key toplevel x u 2",
        "auth toplevel AUTH u 1",
    ];
    assert_eq!(told, expected);
    assert!(log.list()[0].get("client-info").unwrap().text().contains("user=u"));
    for (what, count) in [("auth", 1), ("cmd", 1), ("key", 2), ("channel", 1)] {
        assert_eq!(number(&server, "stats", &format!("acl_access_denied_{what}")), count);
    }
    assert_eq!(admin.line("CONFIG RESETSTAT"), ok());
    assert_eq!(number(&server, "stats", "acl_access_denied_key"), 0);
}

#[test]
fn subscribers_lose_what_they_must_not_hear() {
    let server = TestServer::ours(&[]);
    let mut admin = server.client();
    assert_eq!(admin.line("ACL SETUSER u on nopass &a &b +subscribe"), ok());
    let listen = |channel: &str| {
        let mut client = server.client();
        assert_eq!(client.line("AUTH u x"), ok());
        client.call(&["SUBSCRIBE", channel]);
        client
    };
    let (mut one, mut other) = (listen("a"), listen("b"));
    assert_eq!(admin.line("ACL SETUSER u resetchannels &a"), ok());
    other.expect_close();
    assert_eq!(admin.line("PUBLISH a m"), TestReply::Int(1));
    assert_eq!(one.read().unwrap().list()[2].text(), "m");
}

fn users(node: &TestNode) -> Option<Vec<String>> {
    Some(node.ask("ACL LIST")?.list().iter().map(TestReply::text).collect())
}

#[test]
fn a_deployment_agrees_on_its_users() {
    let folder = TestDir::with("users.conf", b"user old on >pw ~* +@all\n");
    let include = format!("{}/users.conf", folder.path());
    let mut deployment = TestDeployment::start(3, &[("include", &include)]);
    let alike = |deployment: &TestDeployment| {
        let all: Vec<_> = deployment.nodes.iter().filter(|node| node.is_up()).map(users).collect();
        all[0].is_some() && all.iter().all(|one| *one == all[0])
    };
    let leader = deployment.wait_ready();
    let other = (leader + 1) % 3;
    let mut admin = deployment.nodes[other].client();
    assert_eq!(admin.line("ACL SETUSER app on >secret ~k* +@read +@write +eval +multi +exec -del"), ok());
    assert_eq!(admin.line("ACL DELUSER old"), TestReply::Int(1));
    assert_eq!(users(&deployment.nodes[other]).unwrap().len(), 2, "it holds here at once");
    until("all nodes agree", || alike(&deployment));
    // Through whichever node, also where another runs it.
    for node in &deployment.nodes {
        let mut client = node.client();
        assert_eq!(client.line("AUTH app secret"), ok());
        assert_eq!(client.line("SET k 1"), ok());
        for line in ["SET x 1", "DEL k", "CONFIG GET port"] {
            assert!(client.line(line).text().starts_with("NOPERM"), "{line}");
        }
        let denied = client.call(&["EVAL", "return redis.call('del','k')", "1", "k"]);
        assert!(denied.text().contains("permissions"), "{denied}");
        assert_eq!(client.call(&["EVAL", "return redis.call('get','k')", "1", "k"]).text(), "1");
    }
    // All nodes stop, and start again with their files.
    let before = users(&deployment.nodes[0]);
    deployment.nodes.iter_mut().for_each(TestNode::kill);
    deployment.nodes.iter_mut().rev().for_each(TestNode::start);
    deployment.wait_ready();
    until("nothing is forgotten", || alike(&deployment) && users(&deployment.nodes[0]) == before);
    let mut client = deployment.nodes[leader].client();
    assert!(client.line("AUTH old pw").text().starts_with("WRONGPASS"));
    assert_eq!(client.line("AUTH app secret"), ok());
}

/// redis-py's cache, on one server and through a node that has another answer.
#[test]
fn clients_keep_copies_of_values() {
    let Some(python) = needs::variable("REDOUBT_PYTHON") else { return };
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("python/cache.py");
    let run = |writer: std::net::SocketAddr, reader: std::net::SocketAddr| {
        let arguments = [writer.to_string(), reader.to_string()];
        let output = Command::new(&python).arg(&script).args(arguments).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    let server = TestServer::ours(&[]);
    run(server.address(), server.address());
    until("they have left", || number(&server, "clients", "tracking_clients") == 0);
    let deployment = TestDeployment::start(3, &[]);
    let leader = deployment.wait_ready();
    run(deployment.nodes[leader].address(), deployment.nodes[(leader + 1) % 3].address());
}

#[test]
fn the_table_of_read_keys_is_bounded() {
    let server = TestServer::ours(&[("tracking-table-max-keys", "10")]);
    let mut reader: TestClient = server.client();
    reader.hello3();
    assert_eq!(reader.line("CLIENT TRACKING ON"), ok());
    (0..100).for_each(|key| drop(reader.call(&["GET", &key.to_string()])));
    until("some are forgotten", || number(&server, "stats", "tracking_total_keys") <= 10);
    // Who has read them is told, and does not keep what it will not hear of.
    for _ in 0..90 {
        assert_eq!(reader.read().unwrap().list()[0].text(), "invalidate");
    }
}

/// The categories are those of the manuals of Redis 8 and Valkey 9.
#[test]
fn newer_commands_for_operators_are_in_admin() {
    let server = TestServer::ours(&[]);
    let admin: Vec<String> =
        server.client().run("ACL CAT admin").list().iter().map(TestReply::text).collect();
    for name in ["ft._list", "cluster|flushslot", "cluster|migration", "hotkeys|start", "commandlog|get"] {
        assert!(admin.iter().any(|listed| listed.eq_ignore_ascii_case(name)), "{name}");
    }
}
