//! Clients find out what they talk to on each port of a node. The handshakes of those that the tests cannot install are replayed.

mod replays;

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::sentinel::RealSentinel;
use redoubt_tests::wait::{field_in, until};
use redoubt_tests::{ServerKind, TestClient, TestServer};
use replays::{Seen, Topology, connect};
use std::net::SocketAddr;

/// A client's name and its handshake.
type Handshake = (&'static str, fn(&mut TestClient) -> Seen);

const HANDSHAKES: [Handshake; 4] = [
    ("StackExchange.Redis", replays::stack_exchange),
    ("Lettuce", replays::lettuce),
    ("Jedis", replays::jedis),
    ("rueidis", replays::rueidis),
];

/// Starts three nodes, and returns them with the addresses of their service ports.
fn start() -> (TestDeployment, Vec<SocketAddr>) {
    let port = free_port();
    let deployment = TestDeployment::start(3, &[("ha-service-port", &port.to_string())]);
    deployment.settle();
    let services = deployment.nodes.iter().map(|node| (node.ip, port).into()).collect();
    (deployment, services)
}

fn assert_seen_as(at: SocketAddr, expected: Seen) {
    for (name, handshake) in HANDSHAKES {
        let mut client = connect(at);
        assert_eq!(handshake(&mut client), expected, "{name} at {at}");
        client.run(if expected == Seen::Primary { "INCR counter" } else { "PING" });
    }
    assert_eq!(replays::unknown_to_go_redis(&mut connect(at)), [""; 0], "at {at}");
}

#[test]
fn each_service_port_is_a_primary() {
    let (_deployment, services) = start();
    for at in services {
        assert_seen_as(at, Seen::Primary);
        assert_eq!(replays::ray(at), at);
    }
}

#[test]
fn stack_exchange_without_info_takes_no_service_port_for_a_sentinel() {
    let (_deployment, services) = start();
    for at in services {
        assert_eq!(replays::stack_exchange_without_info(&mut connect(at)), Seen::Primary);
    }
}

#[test]
fn the_other_ports_show_the_real_roles() {
    let (deployment, _) = start();
    let primary = deployment.nodes[deployment.primary()].address();
    for node in &deployment.nodes {
        let at = node.address();
        assert_seen_as(at, if at == primary { Seen::Primary } else { Seen::Replica });
        assert_eq!(replays::ray(at), at);
        assert_seen_as(node.sentinel_address(), Seen::Sentinel);
        assert_eq!(replays::ray(node.sentinel_address()), primary);
    }
}

#[test]
fn redisson_finds_all_sentinels_without_the_password_of_the_data() {
    let settings = [("requirepass", "secret"), ("masterauth", "secret"), ("ha-sentinel-auth", "no")];
    let mut deployment = TestDeployment::new(3, &settings);
    deployment.nodes.iter_mut().for_each(TestNode::start);
    let nodes = &deployment.nodes;
    let sentinels = || nodes.iter().map(TestNode::sentinel_address);
    until("all nodes listen", || sentinels().all(|at| TestClient::connect(at).is_ok()));
    let is_right = |found: Topology| {
        let mut primary = connect(found.primary);
        primary.run("AUTH secret");
        let replicas = nodes.iter().map(TestNode::address).filter(|at| *at != found.primary);
        primary.run("ROLE").list()[0].text() == "master"
            && found.replicas == replicas.collect()
            && found.sentinels == sentinels().collect()
    };
    until("Redisson finds the primary, two replicas and three Sentinels through each node", || {
        sentinels().all(|at| replays::redisson(at).is_some_and(is_right))
    });
}

/// Returns the replies, or the parts of them, that tell a client the kind of a server.
fn identity(at: SocketAddr) -> Vec<String> {
    let mut client = connect(at);
    let settings = ["databases", "timeout", "replica-read-only", "slave-read-only", "cluster-enabled"];
    let calls = settings.map(|name| format!("CONFIG GET {name}")).into_iter();
    let calls = calls.chain(["INFO", "NODES", "SLOTS", "SHARDS"].map(|name| format!("CLUSTER {name}")));
    let mut facts: Vec<String> = calls.map(|call| format!("{call}: {}", client.line(&call))).collect();
    let hello = client.run("HELLO 2");
    facts.extend(
        ["server", "mode", "role"]
            .map(|name| format!("HELLO {name}: {:?}", hello.get(name).map(|value| value.text()))),
    );
    let role = client.run("ROLE").list();
    facts.push(format!("ROLE: {} with {} parts", role[0], role.len()));
    for section in ["default", "everything", "server", "replication", "cluster", "sentinel"] {
        let info = client.run(&format!("INFO {section}")).text();
        let values = ["redis_mode", "role", "cluster_enabled"].map(|name| field_in(&info, name));
        let links = ["master_host", "master_port", "slave0"].map(|name| field_in(&info, name).map(|_| name));
        facts.push(format!("INFO {section}: {values:?} {links:?}, empty: {}", info.is_empty()));
    }
    facts
}

/// Also runs the handshakes against the reference, which checks the replays themselves.
fn assert_alike(ours: SocketAddr, reference: SocketAddr, kind: Seen) {
    assert_seen_as(reference, kind);
    for (our_fact, their_fact) in identity(ours).into_iter().zip(identity(reference)) {
        assert_eq!(our_fact, their_fact, "at {ours}");
    }
}

#[test]
fn each_port_describes_itself_as_redis_or_sentinel_does() {
    let Some(redis) = TestServer::start(ServerKind::Redis7, &[("repl-diskless-sync-delay", "0")]) else {
        return;
    };
    let (deployment, services) = start();
    for at in services {
        assert_alike(at, redis.address(), Seen::Primary);
        assert_eq!(connect(at).run("ROLE").list()[2], redis.client().run("ROLE").list()[2]);
    }
    let replica =
        TestServer::start(ServerKind::Redis7, &[("replicaof", &format!("127.0.0.1 {}", redis.port))])
            .unwrap();
    until("Redis has a replica", || replica.field("replication", "master_link_status") == "up");
    let sentinel = RealSentinel::start(redis.port).unwrap();
    assert_alike(deployment.nodes[deployment.primary()].address(), redis.address(), Seen::Primary);
    assert_alike(deployment.other().address(), replica.address(), Seen::Replica);
    for node in &deployment.nodes {
        assert_alike(node.sentinel_address(), sentinel.address, Seen::Sentinel);
    }
}
