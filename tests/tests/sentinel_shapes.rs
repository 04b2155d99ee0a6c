//! The replies of the Sentinel API beside those of real Sentinels.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::ChildGuard;
use redoubt_tests::wait::until;
use redoubt_tests::{ServerKind, TestClient, TestReply, TestServer};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;

/// The value of a name in a map, or in the array that it is in RESP2; empty if it is not there.
fn value(reply: &TestReply, name: &str) -> String {
    reply.get(name).map(|value| value.text()).unwrap_or_default()
}

/// A reply's kinds and, of maps, the names in order.
fn shape(reply: &TestReply, map: bool) -> String {
    match reply.elements() {
        Some(elements) if map => {
            let names =
                elements.chunks(2).map(|pair| format!("{}={}", pair[0].text(), shape(&pair[1], false)));
            format!("{}{{{}}}", kind(reply), names.collect::<Vec<_>>().join(" "))
        }
        Some(elements) => {
            let is_map = |element: &TestReply| element.elements().is_some_and(|inner| inner.len() > 10);
            let mut shapes: Vec<String> =
                elements.iter().map(|element| shape(element, is_map(element))).collect();
            // Another number of replicas or nodes is no other shape.
            shapes.dedup();
            format!("{}[{}]", kind(reply), shapes.join(" "))
        }
        None if reply.is_error() => "error".into(),
        None if reply.is_nil() => format!("{reply:?}"),
        None => kind(reply),
    }
}

fn kind(reply: &TestReply) -> String {
    let text = format!("{reply:?}");
    text.split(['(', ' ', '{']).next().unwrap_or_default().to_owned()
}

/// Real Sentinels of three real servers.
struct ReferenceSentinels {
    sentinels: Vec<(ChildGuard, u16)>,
    servers: Vec<TestServer>,
}

impl ReferenceSentinels {
    fn start() -> Option<ReferenceSentinels> {
        let servers: Option<Vec<TestServer>> =
            (0..3).map(|_| TestServer::start(ServerKind::Redis7, &[])).collect();
        let mut real = ReferenceSentinels { servers: servers?, sentinels: Vec::new() };
        for replica in &real.servers[1..] {
            replica.client().call(&["REPLICAOF", "127.0.0.1", &real.servers[0].port.to_string()]);
        }
        for server in &real.servers[1..] {
            let port = free_port();
            let config = server.dir.join("sentinel.conf");
            let monitored = real.servers[0].port;
            let text =
                format!("port {port}\nbind 127.0.0.1\nsentinel monitor mymaster 127.0.0.1 {monitored} 2\n");
            std::fs::write(&config, text).unwrap();
            let mut command = Command::new(ServerKind::Redis7.program()?);
            real.sentinels.push((ChildGuard::start(command.arg(config).arg("--sentinel")), port));
        }
        until("the Sentinels know everybody", || {
            let Ok(mut client) = TestClient::connect(real.address()) else { return false };
            let known = |client: &mut TestClient, what: &str| {
                client.line(&format!("SENTINEL {what} mymaster")).list().len()
            };
            known(&mut client, "REPLICAS") == 2 && known(&mut client, "SENTINELS") == 1
        });
        Some(real)
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.sentinels[0].1))
    }
}

/// Calls whose replies have a shape to compare, and whether that is a map.
const SHAPES: &[(&str, bool)] = &[
    ("SENTINEL MASTER mymaster", true),
    ("SENTINEL MASTERS", false),
    ("SENTINEL REPLICAS mymaster", false),
    ("SENTINEL SLAVES mymaster", false),
    ("SENTINEL SENTINELS mymaster", false),
    ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", false),
    ("SENTINEL GET-MASTER-ADDR-BY-NAME other", false),
    ("SENTINEL CKQUORUM mymaster", false),
    ("SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *", false),
    ("SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 x 0 *", false),
    ("SENTINEL CONFIG GET *", true),
    ("SENTINEL CONFIG GET resolve-hostnames", true),
    ("SENTINEL PENDING-SCRIPTS", false),
    ("SENTINEL FLUSHCONFIG", false),
    ("SENTINEL MYID", false),
    ("SENTINEL RESET nobody", false),
    ("SENTINEL INFO-CACHE nobody", false),
    ("SENTINEL MASTER other", false),
    ("SENTINEL REPLICAS other", false),
    ("SENTINEL SENTINELS other", false),
    ("SENTINEL SET mymaster nothing 1", false),
    ("SENTINEL CONFIG SET nothing 1", false),
    ("SENTINEL DEBUG nothing", false),
    ("SENTINEL nothing", false),
    ("SENTINEL", false),
    ("ROLE", false),
    ("GET k", false),
];

#[test]
fn replies_have_the_shape_of_a_real_sentinels() {
    let Some(real) = ReferenceSentinels::start() else { return };
    let deployment = TestDeployment::start(3, &[]);
    let node = &deployment.nodes[0];
    until("the replicas are linked", || {
        let replicas = node.sentinel().line("SENTINEL REPLICAS mymaster").list();
        replicas.len() == 2 && replicas.iter().all(|replica| value(replica, "master-link-status") == "ok")
    });
    let (mut theirs, mut ours) = (TestClient::connect(real.address()).unwrap(), node.sentinel());
    for resp3 in [false, true] {
        if resp3 {
            theirs.hello3();
            ours.hello3();
        }
        for (line, map) in SHAPES {
            let (expected, got) = (theirs.line(line), ours.line(line));
            assert_eq!(shape(&got, *map), shape(&expected, *map), "{line}, RESP3: {resp3}");
            if expected.is_error() {
                assert_eq!(got.text(), expected.text(), "{line}");
            }
        }
    }
    // 7.0 takes one name only; 8.0 answers for several.
    let several = node.sentinel().line("SENTINEL CONFIG GET resolve-hostnames announce-* *-port").list();
    let names: Vec<String> = several.chunks(2).map(|pair| pair[0].text()).collect();
    assert_eq!(names, ["resolve-hostnames", "announce-hostnames", "announce-ip", "announce-port"]);
}

#[test]
fn the_rows_of_sentinel_are_those_of_a_real_one() {
    let Some(real) = ReferenceSentinels::start() else { return };
    let deployment = TestDeployment::start(1, &[]);
    let rows = |client: &mut TestClient| {
        let mut rows: Vec<String> = client.call(&["COMMAND", "INFO", "sentinel"]).list()[0].list()[9]
            .list()
            .iter()
            .map(|row| {
                let row = row.list();
                let mut flags: Vec<String> = row[2].list().iter().map(TestReply::text).collect();
                flags.sort();
                format!("{} {} {}", row[0].text(), row[1].int(), flags.join(","))
            })
            .collect();
        rows.sort();
        rows
    };
    let expected = rows(&mut TestClient::connect(real.address()).unwrap());
    assert_eq!(rows(&mut deployment.nodes[0].sentinel()), expected);
    assert_eq!(rows(&mut deployment.nodes[0].client()), expected);
}

/// Replays the commands with which RedisInsight identifies a server. A node must look like a plain Redis.
#[test]
fn redisinsight_takes_a_node_for_a_server() {
    let deployment = TestDeployment::start(1, &[]);
    let mut client = deployment.nodes[0].client();
    assert_eq!(client.line("CLIENT SETNAME redisinsight-common-0a1b2c3d").text(), "OK");
    let questions = ["SENTINEL masters", "CLUSTER INFO", "CONFIG GET databases"];
    let answers = questions.map(|question| client.line(question).to_string());
    assert!(answers[0].contains("unknown command 'SENTINEL'"), "{}", answers[0]);
    if let Some(redis) = TestServer::start(ServerKind::Redis7, &[]) {
        assert_eq!(answers, questions.map(|question| redis.client().line(question).to_string()));
    }
    assert_eq!(deployment.nodes[0].client().line("SENTINEL MASTERS").list().len(), 1, "others get an answer");
    let mut sentinel = deployment.nodes[0].sentinel();
    sentinel.line("CLIENT SETNAME redisinsight-common-0a1b2c3d");
    assert_eq!(sentinel.line("SENTINEL MASTERS").list().len(), 1);
}
