//! Two servers and a witness, as clients and operators see them. The faults under load are in `e2e`.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::needs;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{field, until};
use std::time::Duration;

const WITNESS: usize = 2;
const PATIENCE: Duration = Duration::from_secs(60);

fn start(options: &[(&str, &str)]) -> TestDeployment {
    let mut deployment = TestDeployment::new(3, options);
    deployment.nodes[WITNESS].set("ha-witness", "yes");
    deployment.nodes.iter_mut().for_each(TestNode::start);
    settle(&deployment);
    deployment
}

fn settle(deployment: &TestDeployment) {
    let witness = &deployment.nodes[WITNESS];
    let wanted = [("ha_ready", "1"), ("ha_in_sync", "2"), ("ha_copies", "2"), ("ha_raft_role", "voter")];
    until("both servers are in sync, and the witness votes", || {
        wanted.iter().all(|(name, value)| witness.field("ha", name) == *value)
    });
}

#[test]
fn a_witness_forwards_all_clients_and_keeps_nothing() {
    let deployment = start(&[("ha-route", "off")]);
    let (witness, mut client) = (&deployment.nodes[WITNESS], deployment.nodes[WITNESS].client());
    client.run_all(&["SET key value", "READONLY"]);
    assert_eq!(client.line("GET key").text(), "value");
    assert_eq!(client.line("DBSIZE").int(), 1);
    assert!(client.line("CLIENT TRACKING ON").text().contains("witness"));
    assert_eq!(field(witness, "ha", "ha_role"), "witness");
    assert!(!client.line("INFO keyspace").text().contains("db0"));
    assert!(client.line("CLUSTER FAILOVER").is_error() && client.line("BGSAVE").is_error());
    assert_eq!(field(&deployment.nodes[deployment.primary()], "replication", "connected_slaves"), "1");
}

#[test]
fn a_witness_passes_a_failover_on_and_never_goes_on_alone() {
    let mut deployment = start(&[]);
    let before = deployment.primary();
    deployment.nodes[WITNESS].sentinel().run("SENTINEL FAILOVER mymaster");
    until("the other server leads", || deployment.primary() != before);
    deployment.nodes[..WITNESS].iter_mut().for_each(TestNode::kill);
    let witness = &deployment.nodes[WITNESS];
    until("the witness is cut off", || witness.field("ha", "ha_majority") == "0");
    assert!(witness.client().line("CLUSTER FAILOVER TAKEOVER").text().contains("only a witness"));
}

#[test]
fn a_witness_joins_released_servers_and_stays_through_their_upgrade() {
    let Some(released) = needs::released_server() else { return };
    let mut deployment = TestDeployment::new(3, &[("ha-bootstrap-expect", "2")]);
    deployment.nodes[..WITNESS].iter_mut().for_each(|node| node.start_program(&released));
    deployment.wait_ready();
    deployment.nodes[WITNESS].set("ha-witness", "yes");
    deployment.nodes[WITNESS].start();
    settle(&deployment);
    deployment.nodes[..WITNESS].iter_mut().for_each(TestNode::kill);
    deployment.nodes[..WITNESS].iter_mut().for_each(TestNode::start);
    settle(&deployment);
}

#[test]
fn subscribers_of_a_witness_get_messages_and_events_from_each_primary() {
    let mut deployment = start(&[("notify-keyspace-events", "K$")]);
    for _ in 0..2 {
        let primary = deployment.primary();
        let mut publisher = deployment.nodes[primary].client();
        let mut subscriber = deployment.nodes[WITNESS].client();
        subscriber.run_all(&["SUBSCRIBE news", "SSUBSCRIBE shard", "PSUBSCRIBE __keyspace*"]);
        until("the subscriber counts", || publisher.run("PUBSUB NUMSUB news").list()[1].int() == 1);
        assert_eq!(publisher.run("PUBLISH news first").int(), 1, "the witness itself does not count");
        publisher.run_all(&["SPUBLISH shard second", "SET third 1"]);
        for word in ["first", "second", "__keyspace@0__:third"] {
            assert!(subscriber.read().unwrap().to_string().contains(word), "{word}");
        }
        deployment.nodes[primary].kill();
        assert_eq!(subscriber.drain(PATIENCE).unwrap(), (Vec::new(), true), "a gap ends the connection");
    }
}

#[test]
fn a_server_that_missed_writes_never_takes_over() {
    let mut deployment = start(&[("appendonly", "yes"), ("appendfsync", "always")]);
    let (last, other) = (deployment.primary(), 1 - deployment.primary());
    deployment.nodes[other].kill();
    let mut client = deployment.nodes[WITNESS].client();
    until("one copy takes writes", || !client.line("SET alone 1").is_error());
    deployment.nodes[last].kill();
    deployment.nodes[other].start();
    let awaited =
        format!("waiting for {}, which may have acknowledged writes", deployment.nodes[last].address());
    until("the other waits", || deployment.nodes[other].field("ha", "ha_outage_cause").contains(&awaited));
    deployment.nodes[last].start();
    until("the write is there", || client.line("GET alone").text() == "1");
    settle(&deployment);
}

#[test]
fn a_server_becomes_a_witness_only_without_data() {
    let mut deployment = TestDeployment::start(3, &[]);
    let node = &mut deployment.nodes[WITNESS];
    node.client().run("SAVE");
    node.kill();
    node.set("ha-witness", "yes");
    node.start();
    assert_eq!(node.wait_exit(Duration::from_secs(60)).unwrap(), Some(1));
    assert!(node.log().contains("a witness holds no data"));
    std::fs::remove_file(node.dir.join("dump.rdb")).unwrap();
    node.start();
    settle(&deployment);
}
