//! The demo, the configuration of three nodes and the status page, as the README shows them.

use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::TestDeployment;
use redoubt_tests::manual::{blocks, root};
use redoubt_tests::ports::{demo_port, free_port};
use redoubt_tests::process::signal;
use redoubt_tests::server::our_program;
use redoubt_tests::wait::{until, until_some};
use redoubt_tests::{TestClient, http};
use std::fs::{self, File};
use std::process::{Child, Command};

/// A running demo. On drop it gets Ctrl-C, since a kill would leave its nodes behind.
struct RunningDemo(Child);

impl Drop for RunningDemo {
    fn drop(&mut self) {
        signal(self.0.id(), "INT");
        self.0.wait().unwrap();
    }
}

#[test]
fn the_demo_goes_on_after_the_kill_that_it_suggests() {
    let (folder, port) = (TestDir::empty(), demo_port());
    let path = folder.0.join("output");
    let mut command = Command::new(our_program());
    // A busy machine must not cause a failover of its own.
    command.args(["demo", "--port", &port.to_string(), "--ha-node-timeout", "2000"]);
    let demo = RunningDemo(command.stdout(File::create(&path).unwrap()).spawn().unwrap());
    let output = || fs::read_to_string(&path).unwrap();
    until("each client has written", || {
        let Ok(mut client) = TestClient::connect(([127, 0, 0, 1], port).into()) else { return false };
        let keys = client.try_call(&["KEYS", "demo:writes:*"]).ok().and_then(|keys| keys.elements());
        keys.is_some_and(|keys| keys.len() == 3) && output().contains("3 of 3 copies are in sync")
    });
    let suggested = || output().rsplit_once("kill -9 ")?.1.split_once('\n')?.0.parse().ok();
    signal(until_some("the demo suggests a kill", suggested), "KILL");
    until("all clients go on", || {
        let output = output();
        assert!(!output.contains("WRITES ARE"), "{output}");
        let after = output.split_once(" ended (").unwrap_or_default().1;
        after.matches("no error, and no write is lost or doubled").count() >= 2
            && after.contains("no acknowledged write is lost")
    });
    drop(demo);
    assert!(
        output().contains("writes were acknowledged") && !output().contains("WRITES ARE"),
        "{}",
        output()
    );
}

#[test]
fn each_copy_of_the_recommended_configuration_is_the_same() {
    let of_page = |page| blocks(page).into_iter().find(|block| block.text.contains("ha-peers")).unwrap().text;
    let shown = of_page("README.md");
    assert!(shown.contains("http-port"), "a balancer needs /readyz");
    for page in ["docs/getting-started.md", "docs/production.md"] {
        assert_eq!(of_page(page), shown, "{page}");
    }
    let packaged = fs::read_to_string(root().join("deploy/debian/redoubt.conf")).unwrap();
    let commented = packaged.lines().skip_while(|line| *line != "# bind *").skip(1);
    assert_eq!(
        Vec::from_iter(commented.map(|line| line.trim_start_matches("# "))),
        Vec::from_iter(shown.lines())
    );
}

#[test]
fn the_configuration_of_three_nodes_makes_a_deployment_with_a_password() {
    let shown = blocks("README.md").into_iter().find(|block| block.language == "conf").unwrap().text;
    let settings = shown.lines().filter_map(|line| line.split_once(' '));
    // The harness names the peers, and gives each node an address of its own.
    let settings = settings.filter(|(name, _)| !["ha-peers", "http-bind"].contains(name));
    let mut all = TestDeployment::new(3, &Vec::from_iter(settings));
    all.nodes.iter_mut().for_each(|node| node.start());
    for node in &all.nodes {
        until("the node takes a write", || {
            let Ok(mut client) = TestClient::connect(node.address()) else { return false };
            assert!(client.line("GET k").is_error());
            !client.line("AUTH secret").is_error() && !client.line(&format!("SADD k {}", node.ip)).is_error()
        });
    }
    let mut client = all.nodes[0].client();
    assert!(client.line("SCARD k").text().starts_with("NOAUTH"));
    client.run("AUTH secret");
    assert_eq!(client.run("SCARD k").int(), 3);
}

#[test]
fn the_status_page_of_each_node_shows_the_whole_deployment() {
    let port = free_port();
    let mut all = TestDeployment::start(3, &[("http-port", &port.to_string())]);
    let page = |ip| http::get((ip, port).into(), "/").unwrap().1;
    for node in &all.nodes {
        until("the page is green", || page(node.ip).contains("All is well"));
        let html = page(node.ip);
        assert!(all.nodes.iter().all(|other| html.contains(&other.address().to_string())), "{html}");
    }
    all.kill_primary();
    until("the page tells of the loss", || !page(all.nodes[0].ip).contains("All is well"));
}
