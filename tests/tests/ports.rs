//! Each port gives only what it lists, to a client without a login and to a user without rights.

use redoubt_commands::table::{Audience, table};
use redoubt_replication::NodeCommand;
use redoubt_tests::client::encode;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::wait::{info_field, until};
use redoubt_tests::{TestClient, TestReply, http};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

const SERVICE_PORT: u16 = 6380;
const HTTP_PORT: u16 = 9121;
const NODE_PORT: u16 = 16379;
/// Part of the names of keys and channels, of values and of passwords.
const PRIVATE: &str = "private";

/// The commands of the Sentinel port, besides the subcommands of SENTINEL.
const OF_SENTINELS: &str = "auth client|caching client|capa client|getname client|getredir client|help client|id client|info \
    client|kill client|list client|no-evict client|no-touch client|reply client|setinfo client|setname client|tracking \
    client|trackinginfo client|unblock command command|count command|docs command|getkeys command|getkeysandflags command|help \
    command|info command|list hello info ping psubscribe publish punsubscribe quit role subscribe unsubscribe";

/// Returns the name and a call of each command and subcommand, and of each verb between nodes with up to three arguments.
fn calls(deployment: &str) -> Vec<(String, Vec<String>)> {
    let mut calls = Vec::new();
    for command in table().seen_by(Audience::Stream).all() {
        let mut words: Vec<String> = command.full_name.split('|').map(str::to_owned).collect();
        if command.subcommands.is_empty() || command.spec.arity == -1 {
            words.resize(words.len().max(command.spec.arity.unsigned_abs().into()), "1".into());
            calls.push((command.full_name.to_owned(), words));
        }
    }
    for verb in NodeCommand::names() {
        for version in [format!("redoubt 1 {verb}"), format!("REDOUBT 1 {}", verb.to_uppercase())] {
            for arguments in [String::new(), deployment.to_owned(), format!("{deployment} 1 1")] {
                let line = format!("REPLCONF {version} {arguments}");
                calls.push((line.clone(), line.split_whitespace().map(str::to_owned).collect()));
            }
        }
    }
    calls
}

/// Makes each call on a new connection, and returns the names of those that reach their handler.
fn answered(port: SocketAddr, login: Option<&str>, calls: &[(String, Vec<String>)]) -> BTreeSet<String> {
    let refusals =
        ["NOAUTH Authentication", "NOPERM", "unknown command", "unknown subcommand '", "unauthenticated"];
    let is_answered = |words: &[String]| {
        let mut client = TestClient::connect(port).unwrap();
        login.into_iter().for_each(|login| drop(client.run(login)));
        let reply = client.call(words);
        assert!(!reply.to_string().contains(PRIVATE), "{port}, {words:?}: {reply}");
        !(reply.is_error() && refusals.iter().any(|refusal| reply.text().contains(refusal)))
    };
    calls.iter().filter(|(_, words)| is_answered(words)).map(|(name, _)| name.clone()).collect()
}

fn names(list: &str) -> BTreeSet<String> {
    list.split_whitespace().map(str::to_owned).collect()
}

/// Starts a node that has a password, a key, and a user without rights. Returns it with a client that may do all.
fn start(sentinel_auth: &str) -> (TestDeployment, TestClient) {
    let ports = [SERVICE_PORT, HTTP_PORT].map(|port| port.to_string());
    let settings =
        [("ha-service-port", &*ports[0]), ("http-port", &ports[1]), ("ha-sentinel-auth", sentinel_auth)];
    let all = TestDeployment::start(1, &settings);
    let mut admin = all.nodes[0].client();
    admin.run_all(&[
        "ACL SETUSER nobody on >pw",
        "SET private:key private",
        "CONFIG SET requirepass private",
    ]);
    (all, admin)
}

#[test]
fn strangers_and_users_without_rights_may_only_log_in() {
    let (all, mut admin) = start("yes");
    let (node, calls) = (&all.nodes[0], calls(&info_field(&mut admin, "ha", "ha_cluster_id")));
    for login in [None, Some("AUTH nobody pw")] {
        for port in [node.port, SERVICE_PORT] {
            assert_eq!(
                answered((node.ip, port).into(), login, &calls),
                names("auth hello quit reset"),
                "{port}, {login:?}"
            );
        }
        assert_eq!(answered(node.sentinel_address(), login, &calls), names("auth hello quit"), "{login:?}");
    }
    // "nobody:pw"
    for header in ["", "Authorization: Basic bm9ib2R5OnB3\r\n"] {
        for path in ["/", "/metrics"] {
            assert_eq!(http::get_with((node.ip, HTTP_PORT).into(), path, header).unwrap().0, 401, "{path}");
        }
    }
    let mut stranger = TestClient::connect((node.ip, NODE_PORT).into()).unwrap();
    // The node may close the connection before all is sent.
    drop(stranger.send_blindly(&calls.iter().flat_map(|(_, words)| encode(words)).collect::<Vec<u8>>()));
    until("the port of the nodes closes the connection", || {
        let (bytes, is_closed) = stranger.drain(Duration::from_millis(10)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains(PRIVATE));
        is_closed
    });
    assert_eq!(admin.run("GET private:key").text(), PRIVATE);
}

#[test]
fn the_open_sentinel_port_has_its_own_commands_and_no_keys() {
    let (all, mut admin) = start("no");
    let (node, calls) = (&all.nodes[0], calls(&info_field(&mut admin, "ha", "ha_cluster_id")));
    let mut found = answered(node.sentinel_address(), None, &calls);
    let listed = node.sentinel().run("COMMAND LIST").list();
    let listed = listed.iter().map(TestReply::text).filter(|name| name != "client" && name != "sentinel");
    assert_eq!(found, listed.collect());
    found.retain(|name| !name.starts_with("sentinel|"));
    assert_eq!(found, names(OF_SENTINELS));

    let mut guest = node.sentinel();
    guest.hello3();
    guest.run("CLIENT TRACKING ON BCAST");
    assert_eq!(info_field(&mut admin, "clients", "tracking_clients"), "0");
    admin.run_all(&["SET private:other 1", "PUBLISH private private"]);
    assert_eq!(guest.run("PING").text(), "PONG");
}

#[test]
fn refused_http_logins_are_in_the_acl_log() {
    let (all, mut admin) = start("yes");
    // None, "nobody:wrong" and "nobody:pw".
    for login in [None, Some("bm9ib2R5Ondyb25n"), Some("bm9ib2R5OnB3")] {
        let header = login.map(|login| format!("Authorization: Basic {login}\r\n")).unwrap_or_default();
        assert_eq!(http::get_with((all.nodes[0].ip, HTTP_PORT).into(), "/metrics", &header).unwrap().0, 401);
    }
    let fields = |entry: &TestReply| {
        ["reason", "object", "username"].map(|name| entry.get(name).unwrap().text()).join(" ")
    };
    let log = admin.run("ACL LOG").list();
    assert_eq!(log.iter().map(fields).collect::<Vec<_>>(), ["command info nobody", "auth HTTP nobody"]);
    assert!(log[1].get("client-info").unwrap().text().contains(&format!(":{HTTP_PORT} ")), "{}", log[1]);
    assert_eq!(info_field(&mut admin, "stats", "acl_access_denied_auth"), "1");
}
