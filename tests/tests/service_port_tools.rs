//! `migrate`, `backup`, `restore` and the probes through the service port of any node, and through the example's HAProxy.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::manual::root;
use redoubt_tests::moving::{self, migrate, url, write};
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::process::{ChildGuard, printed};
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{field, field_in, info_field, until, until_some};
use redoubt_tests::{TestClient, TestServer, needs};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// Each node has an address of its own, so all have the example's ports.
const SERVICE_PORT: &str = "6380";

/// Starts three nodes that forward only on the service port, and keep their roles on a busy machine.
fn deployment() -> TestDeployment {
    let ports = [("ha-service-port", SERVICE_PORT), ("http-port", "9121")];
    TestDeployment::start(3, &[ports, [("ha-route", "off"), ("ha-node-timeout", "5000")]].concat())
}

fn service_url(node: &TestNode) -> String {
    format!("redis://{}:{SERVICE_PORT}", node.ip)
}

fn service_client(node: &TestNode) -> TestClient {
    TestClient::connect((node.ip, SERVICE_PORT.parse().unwrap()).into()).unwrap()
}

/// HAProxy with the example's settings, but each connection goes to the next node.
struct ExampleBalancer {
    _process: ChildGuard,
    _folder: TestDir,
    port: u16,
    url: String,
}

impl ExampleBalancer {
    fn start(nodes: &[TestNode]) -> Option<ExampleBalancer> {
        let mut command = Command::new(needs::program("haproxy")?);
        let (folder, port) = (TestDir::empty(), free_port());
        let mut text = std::fs::read_to_string(root().join("deploy/examples/haproxy.cfg")).unwrap();
        let mut replace = |old: &str, new: &str| {
            assert!(text.contains(old), "the example lacks {old}");
            text = text.replace(old, new);
        };
        replace("*:6379", &format!("127.0.0.1:{port}"));
        replace("leastconn", "roundrobin");
        replace("maxconn 20000", "maxconn 200");
        // All nodes stay in the rotation, also while they load or the machine is busy.
        replace("fall 2", "fall 10000");
        replace("GET /readyz", "GET /livez");
        (1..).zip(nodes).for_each(|(at, node)| replace(&format!("10.0.0.{at}:"), &format!("{}:", node.ip)));
        let process = ChildGuard::start(command.args(["-db", "-f", &folder.file("haproxy.cfg", text)]));
        let own = ExampleBalancer {
            _process: process,
            _folder: folder,
            port,
            url: format!("redis://127.0.0.1:{port}"),
        };
        let mut reached = BTreeSet::new();
        until("the balancer leads to all nodes", || {
            reached.insert(own.next_node());
            reached.len() == nodes.len()
        });
        Some(own)
    }

    fn next_node(&self) -> String {
        let address = ([127, 0, 0, 1], self.port).into();
        let mut client = until_some("the balancer listens", || TestClient::connect(address).ok());
        info_field(&mut client, "ha", "ha_node_id")
    }

    /// Makes the next connection go to the node after this one.
    fn turn_past(&self, node: &TestNode) {
        let id = field(node, "ha", "ha_node_id");
        until("it is the node's turn", || self.next_node() == id);
    }
}

#[track_caller]
fn run_tool(words: &[&str]) -> String {
    let output = Command::new(our_program()).args(words).stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{words:?}: {}", printed(&output));
    printed(&output)
}

#[track_caller]
fn assert_only_primary_paused(deployment: &TestDeployment) {
    let has_paused = |at: &usize| {
        let calls = deployment.nodes[*at].client().run("INFO commandstats").text();
        field_in(&calls, "cmdstat_client|pause").is_some()
    };
    assert_eq!((0..3).filter(has_paused).collect::<Vec<_>>(), [deployment.primary()]);
}

fn change_primary(deployment: &TestDeployment) {
    let before = deployment.primary();
    deployment.nodes[before].client().run("FAILOVER");
    until("another node is the primary", || deployment.primary() != before);
    deployment.settle();
}

/// Moves the data of a deployment to a single server and back, under a writer.
fn move_out_and_back(deployment: &TestDeployment, address: &str) {
    let single = TestServer::ours(&[]);
    let moves = |from: &str, to: &str, mut old: TestClient| {
        let first = old.run("INCR counter").int();
        let writer = std::thread::spawn(move || write(old));
        run_tool(&["migrate", "--from", from, "--to", to, "--cutover", "auto"]);
        writer.join().unwrap().0.max(first)
    };
    let last = moves(address, &url(&single), service_client(deployment.other()));
    assert_eq!(single.client().run("INCR counter").int(), last + 1);
    assert_only_primary_paused(deployment);
    until("all nodes follow", || {
        let end = field(&single, "replication", "master_repl_offset");
        deployment.nodes.iter().all(|node| node.field("ha", "ha_follows_offset") == end)
    });
    assert!(run_tool(&["migrate", "--from", address, "--to", &url(&single)]).contains("nothing is left"));
    let last = moves(&url(&single), address, single.client());
    assert_eq!(service_client(deployment.other()).run("INCR counter").int(), last + 1);
}

#[test]
fn a_deployment_moves_out_and_back_through_a_replica() {
    let deployment = deployment();
    move_out_and_back(&deployment, &service_url(deployment.other()));
}

#[test]
fn a_deployment_moves_out_and_back_through_a_balancer() {
    let deployment = deployment();
    let Some(balancer) = ExampleBalancer::start(&deployment.nodes) else { return };
    for node in &deployment.nodes {
        deployment.settle();
        balancer.turn_past(node);
        move_out_and_back(&deployment, &balancer.url);
    }
}

#[test]
fn a_second_run_continues_after_a_change_of_primary() {
    let (old, new) = (deployment(), TestServer::ours(&[]));
    let words = ["migrate", "--from", &service_url(old.other()), "--to", &url(&new), "--cutover"];
    run_tool(&[&words[..], &["never"]].concat());
    change_primary(&old);
    service_client(old.other()).run("SET last write");
    run_tool(&[&words[..], &["auto"]].concat());
    assert_only_primary_paused(&old);
    assert_eq!(new.client().run("GETDEL last").text(), "write");
}

#[test]
fn the_cutover_pauses_the_primary_of_that_moment() {
    let (old, new) = (deployment(), TestServer::ours(&[]));
    let mut command = moving::command(&["--from", &service_url(old.other()), "--to", &url(&new)]);
    let mut tool = ChildGuard(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(tool.0.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("Press Enter")));
    change_primary(&old);
    service_client(old.other()).run("SET last write");
    tool.0.stdin.take().unwrap().write_all(b"\n").unwrap();
    assert!(tool.0.wait().unwrap().success());
    assert_only_primary_paused(&old);
    assert_eq!(new.client().run("GETDEL last").text(), "write");
}

#[test]
fn copies_backups_and_restores_work_wherever_the_first_connection_goes() {
    let (deployment, single, folder) = (deployment(), TestServer::ours(&[]), TestDir::empty());
    let Some(balancer) = ExampleBalancer::start(&deployment.nodes) else { return };
    let (file, mut client) = (format!("{}/backup.rdb", folder.path()), service_client(deployment.other()));
    for node in &deployment.nodes {
        for address in [service_url(node), balancer.url.clone()] {
            let run = |words: &[&str]| {
                balancer.turn_past(node);
                run_tool(words)
            };
            let count = client.run("INCR counter").int();
            run(&["backup", "--from", &address, &file]);
            client.run("FLUSHALL");
            run(&["restore", "--to", &address, &file]);
            run(&["migrate", "--copy", "--replace", "--from", &address, "--to", &url(&single)]);
            assert_eq!(single.client().run("INCR counter").int(), count + 1);
            run(&["migrate", "--copy", "--replace", "--from", &url(&single), "--to", &address]);
            assert_eq!(client.run("INCR counter").int(), count + 2);
        }
    }
    let same =
        migrate(&["--copy", "--replace", "--from", &balancer.url, "--to", &service_url(deployment.other())]);
    assert!(printed(&same).contains("reach the same data"), "{}", printed(&same));
}

#[test]
fn a_cluster_is_saved_restored_and_copied_through_any_node() {
    let shape = [("cluster-enabled", "yes"), ("cluster-shards", "3"), ("cluster-replicas-per-shard", "0")];
    let mut cluster = TestDeployment::new(3, &[&shape[..], &[("ha-service-port", SERVICE_PORT)]].concat());
    cluster.nodes.iter_mut().for_each(TestNode::start);
    until("all nodes serve", || {
        cluster
            .nodes
            .iter()
            .all(|node| node.field("ha", "ha_serving") == "1" && node.field("ha", "ha_ready") == "1")
    });
    let (single, folder) = (TestServer::ours(&[]), TestDir::empty());
    let (file, at) =
        (format!("{}/backup.rdb", folder.path()), |node: usize| service_url(&cluster.nodes[node]));
    // These keys belong to three shards.
    single.client().run("MSET a 1 b 2 c 3");
    run_tool(&["migrate", "--copy", "--from", &url(&single), "--to", &at(0)]);
    run_tool(&["backup", "--from", &at(1), &file]);
    service_client(&cluster.nodes[0]).run_all(&["DEL a", "DEL b", "DEL c"]);
    run_tool(&["restore", "--to", &at(2), &file]);
    single.client().run("FLUSHALL");
    run_tool(&["migrate", "--copy", "--from", &at(0), "--to", &url(&single)]);
    assert_eq!(single.client().run("EXISTS a b c").int(), 3);
}

#[test]
fn a_replica_without_its_primary_is_not_taken_for_one() {
    let (mut deployment, folder) = (deployment(), TestDir::empty());
    let replica = (deployment.primary() + 1) % 3;
    let host = deployment.nodes[replica].ip.to_string();
    let tool = |words: &[&str]| Command::new(our_program()).args(words).output().unwrap();
    let passes = |probe| tool(&[probe, "-h", &host, "-p", SERVICE_PORT, "-t", "30"]).status.success();
    until("the replica is healthy", || passes("health"));
    (1..3).for_each(|step| deployment.nodes[(replica + step) % 3].kill());
    let node = &deployment.nodes[replica];
    until("the replica is not ready", || field(node, "ha", "ha_ready") == "0");
    assert!(passes("ping") && !passes("health"));
    let check = migrate(&["--check", "--from", &service_url(node)]);
    assert!(!check.status.success() && printed(&check).contains("This is a replica"), "{}", printed(&check));
    let backup = tool(&["backup", "--from", &service_url(node), &format!("{}/backup.rdb", folder.path())]);
    assert!(
        !backup.status.success() && printed(&backup).contains("no node can send"),
        "{}",
        printed(&backup)
    );
}
