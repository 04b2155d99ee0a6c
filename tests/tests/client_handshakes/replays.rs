//! The calls with which clients begin, and what they conclude from the replies. Each function names the code that it follows.

use redoubt_tests::client::encode_lines;
use redoubt_tests::wait::field_in;
use redoubt_tests::{TestClient, TestReply};
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The kind of server that a client believes it has reached.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Seen {
    Primary,
    Replica,
    Sentinel,
    Cluster,
}

impl Seen {
    fn of(mode: &str, role: Option<&str>) -> Seen {
        match (mode, role) {
            ("sentinel", _) => Seen::Sentinel,
            ("cluster", _) => Seen::Cluster,
            ("standalone", Some("master")) => Seen::Primary,
            ("standalone", Some("slave" | "replica")) => Seen::Replica,
            _ => panic!("mode {mode} with role {role:?}"),
        }
    }
}

pub(super) fn connect(at: SocketAddr) -> TestClient {
    TestClient::connect(at).unwrap()
}

fn pipeline<const N: usize>(client: &mut TestClient, lines: [&str; N]) -> [TestReply; N] {
    client.send_raw(&encode_lines(&lines)).unwrap();
    lines.map(|_| client.read().unwrap())
}

/// All these clients ignore the replies, since Redis before 7.2 refuses the calls.
fn name_library(client: &mut TestClient, name: &str) {
    pipeline(client, [&format!("CLIENT SETINFO lib-name {name}"), "CLIENT SETINFO lib-ver 1.0"]);
}

fn address_in(entry: &TestReply) -> SocketAddr {
    let [ip, port] = ["ip", "port"].map(|name| entry.get(name).unwrap().text());
    format!("{ip}:{port}").parse().unwrap()
}

/// StackExchange.Redis, `ServerEndPoint` and `AutoConfigureProcessor`. It writes only to a primary. INFO overrules SENTINEL MASTERS.
pub(super) fn stack_exchange(client: &mut TestClient) -> Seen {
    name_library(client, "SE.Redis");
    let [id, read_only, databases, _, replication, server, nodes, tie_breaker, echo] = pipeline(
        client,
        [
            "CLIENT ID",
            "CONFIG GET replica-read-only",
            "CONFIG GET databases",
            "SENTINEL MASTERS",
            "INFO replication",
            "INFO server",
            "CLUSTER NODES",
            "GET __Booksleeve_TieBreak",
            "ECHO tracer",
        ],
    );
    assert!(id.int() > 0 && nodes.is_error(), "{id} {nodes}");
    let replication = replication.text();
    let seen = Seen::of(field_in(&server.text(), "redis_mode").unwrap(), field_in(&replication, "role"));
    assert_eq!(field_in(&replication, "master_host").is_some(), seen == Seen::Replica, "{replication}");
    if seen != Seen::Sentinel {
        assert_eq!(read_only.get("replica-read-only").unwrap().text(), "yes");
        assert_eq!(databases.get("databases").unwrap().text(), "16");
        assert!(tie_breaker.is_nil(), "{tie_breaker}");
        assert_eq!(echo.text(), "tracer");
    }
    seen
}

/// StackExchange.Redis with `$INFO=` in its connection string: it finds the role by a write.
pub(super) fn stack_exchange_without_info(client: &mut TestClient) -> Seen {
    name_library(client, "SE.Redis");
    let [masters, probe] = pipeline(client, ["SENTINEL MASTERS", "SET probe replica-read-only PX 1 NX"]);
    match probe {
        _ if !masters.is_error() => Seen::Sentinel,
        TestReply::Error(text) if text.starts_with("READONLY") => Seen::Replica,
        _ => Seen::Primary,
    }
}

/// Lettuce, `RedisHandshake`. It casts the fields of HELLO to fixed types, and goes on if notifications are refused.
pub(super) fn lettuce(client: &mut TestClient) -> Seen {
    let seen = hello(client);
    name_library(client, "Lettuce");
    client.line("CLIENT MAINT_NOTIFICATIONS on");
    seen
}

/// Jedis with RESP3, `Connection`. With RESP2 it only names itself.
pub(super) fn jedis(client: &mut TestClient) -> Seen {
    let seen = hello(client);
    name_library(client, "jedis");
    seen
}

fn hello(client: &mut TestClient) -> Seen {
    let hello = client.run("HELLO 3");
    let text = |name| hello.get(name).map(|value| value.text());
    assert!(hello.get("id").unwrap().int() > 0 && hello.get("proto").unwrap().int() == 3, "{hello}");
    assert!(text("version").unwrap().split('.').all(|part| part.parse::<u32>().is_ok()), "{hello}");
    Seen::of(&text("mode").unwrap(), text("role").as_deref())
}

/// rueidis, `NewClient` and `newPipe`. It needs tracking, and assumes a cluster until an error mentions that word.
pub(super) fn rueidis(client: &mut TestClient) -> Seen {
    let seen = hello(client);
    client.run("CLIENT TRACKING ON OPTIN");
    let TestReply::Error(refusal) = client.line("CLUSTER SLOTS") else { return Seen::Cluster };
    assert!(refusal.to_uppercase().contains("CLUSTER"), "{refusal}");
    seen
}

/// Ray's GCS, `RedisContext::Connect`. Returns the server that it stays with. Ray itself follows Sentinels without end.
pub(super) fn ray(mut at: SocketAddr) -> SocketAddr {
    let is_sentinel = |at| !connect(at).run("INFO SENTINEL").text().is_empty();
    if is_sentinel(at) {
        let masters = connect(at).run("SENTINEL MASTERS").list();
        assert_eq!(masters.len(), 1);
        at = address_in(&masters[0]);
        assert!(!is_sentinel(at), "Ray takes the primary {at} for a Sentinel");
    }
    let mut client = connect(at);
    let cluster = client.run("INFO CLUSTER").text();
    let mut fields = cluster.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    assert!(fields.all(|line| line.split(':').count() == 2 && line != "cluster_state:fail"), "{cluster}");
    client.run("DEL DUMMY");
    at
}

/// The servers that a client has found through one Sentinel, without those that are down.
#[derive(Debug, PartialEq)]
pub(super) struct Topology {
    pub(super) primary: SocketAddr,
    pub(super) replicas: BTreeSet<SocketAddr>,
    pub(super) sentinels: BTreeSet<SocketAddr>,
}

/// Redisson, `SentinelConnectionManager`. If the first Sentinel wants no password, it sends none to the others.
pub(super) fn redisson(at: SocketAddr) -> Option<Topology> {
    let mut client = connect(at);
    client.run("PING");
    let primary = client.run("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").elements()?;
    let primary = format!("{}:{}", primary[0].text(), primary[1].text()).parse().unwrap();
    let [replicas, mut sentinels] = ["SLAVES", "SENTINELS"].map(|kind| {
        let entries = client.run(&format!("SENTINEL {kind} mymaster")).list();
        let is_up = |entry: &&TestReply| {
            !entry
                .get("flags")
                .unwrap()
                .text()
                .split(',')
                .any(|flag| ["s_down", "disconnected"].contains(&flag))
        };
        entries.iter().filter(is_up).map(address_in).collect::<BTreeSet<_>>()
    });
    sentinels.retain(|other| !connect(*other).line("PING").is_error());
    sentinels.insert(at);
    Some(Topology { primary, replicas, sentinels })
}

/// go-redis 9.17, `parseClientInfo`. Returns the fields of CLIENT INFO for which it would reject the reply.
pub(super) fn unknown_to_go_redis(client: &mut TestClient) -> Vec<String> {
    const KNOWN: &str = "id addr laddr fd name age idle flags db sub psub ssub multi watch qbuf qbuf-free argv-mem multi-mem rbs rbp \
        obl oll omem tot-mem tot-net-in tot-net-out tot-cmds events cmd user redir resp lib-name lib-ver io-thread";
    let info = client.run("CLIENT INFO").text();
    assert!(info.contains(" flags=N "), "{info}");
    let names = info.split_whitespace().map(|field| field.split_once('=').unwrap().0);
    names.filter(|name| !KNOWN.split(' ').any(|known| known == *name)).map(str::to_owned).collect()
}
