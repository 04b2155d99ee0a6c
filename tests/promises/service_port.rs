//! The answers from which clients learn what they talk to, on the service port and on the other ports of a node.

use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::node::TestNode;
use redoubt_tests::wait::{field, info_field, until};
use redoubt_tests::{TestClient, TestServer};

const SERVICE: (&str, &str) = ("ha-service-port", "6380");

fn service(node: &TestNode) -> TestClient {
    TestClient::connect((node.ip, 6380).into()).unwrap()
}

fn field_names(client: &mut TestClient) -> Vec<String> {
    client
        .line("INFO replication")
        .text()
        .lines()
        .filter_map(|line| Some(line.split_once(':')?.0.to_owned()))
        .collect()
}

#[test]
fn every_node_is_a_primary_without_replicas_whatever_the_routing() {
    let (all, single) = (TestDeployment::start(3, &[SERVICE, ("ha-route", "off")]), TestServer::ours(&[]));
    for (count, node) in (1..).zip(&all.nodes) {
        let mut client = service(node);
        client.run("RESET");
        assert_eq!(field_names(&mut client), field_names(&mut single.client()));
        assert_eq!(info_field(&mut client, "replication", "role"), "master");
        assert_eq!(info_field(&mut client, "replication", "connected_slaves"), "0");
        let role = client.line("ROLE").list();
        assert_eq!((role[0].text().as_str(), role[2].list().len()), ("master", 0));
        assert_eq!(client.line("HELLO").get("role").unwrap().text(), "master");
        assert_eq!(client.line("INCR n").int(), count);
        assert_eq!(info_field(&mut client, "ha", "ha_role"), field(node, "ha", "ha_role"));
        assert_eq!(client.line("SENTINEL REPLICAS mymaster").list().len(), 2);
        assert!(!client.line("INFO everything").text().contains("# Sentinel"));
        client.run("READONLY");
        let forwarded = field(node, "ha", "ha_relayed_commands");
        until("it has the write", || client.line("GET n").text() == count.to_string());
        assert_eq!(field(node, "ha", "ha_relayed_commands"), forwarded);
    }
    let mut client = service(all.other());
    client.run("REPLCONF service-view no");
    for mut client in [client, all.other().client()] {
        assert_eq!(info_field(&mut client, "replication", "role"), "slave");
        assert!(client.line("INCR n").is_error());
    }
}

#[test]
fn a_deployment_that_follows_another_server_claims_no_primary() {
    let (all, source) = (TestDeployment::start(3, &[SERVICE]), TestServer::ours(&[]));
    let all_are =
        |role| all.nodes.iter().all(|node| info_field(&mut service(node), "replication", "role") == role);
    all.other().client().run(&format!("REPLICAOF 127.0.0.1 {}", source.port));
    until("all are replicas", || all_are("slave"));
    until("it goes on alone", || !all.nodes[0].client().line("REPLICAOF NO ONE").is_error());
    until("all are primaries", || all_are("master"));
}

#[test]
fn only_the_sentinel_port_passes_for_a_sentinel() {
    let all = TestDeployment::start(3, &[SERVICE]);
    let node = all.other();
    for (mut client, is_sentinel) in [(node.client(), false), (service(node), false), (node.sentinel(), true)]
    {
        assert_eq!(client.line("INFO SENTINEL").text().is_empty(), !is_sentinel);
        assert!(!client.line("CLIENT INFO").text().contains(" node="));
        assert_eq!(client.line("CLIENT LIST").text().contains(" node="), !is_sentinel);
        client.run_all(&["SENTINEL MASTERS", "CLIENT SETINFO LIB-NAME SE.Redis"]);
        assert_eq!(client.line("SENTINEL MASTERS").is_error(), !is_sentinel);
    }
    assert_eq!(field(node, "default", "sentinel_masters"), "1");
}

#[test]
fn a_sentinel_port_names_the_present_sentinel_ports_of_the_others() {
    let mut all = TestDeployment::start(3, &[("ha-sentinel-auth", "no")]);
    let ports = |mut client: TestClient| {
        let others = client.line("SENTINEL SENTINELS mymaster").list();
        let mut ports: Vec<String> = others.iter().map(|other| other.get("port").unwrap().text()).collect();
        ports.sort();
        ports
    };
    assert_eq!(ports(all.nodes[0].sentinel()), ["26379", "26379"]);
    assert_eq!(ports(all.nodes[0].client()), ["6379", "6379"]);
    for (setting, named) in [("26380", "26380"), ("0", "6379")] {
        all.nodes[1].stop();
        all.nodes[1].set("ha-sentinel-port", setting);
        all.nodes[1].start();
        all.settle();
        assert_eq!(ports(all.nodes[0].sentinel()), ["26379", named]);
    }
}
