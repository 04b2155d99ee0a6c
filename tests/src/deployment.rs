//! Deployments of ours on the loopback.

use crate::data::TestDir;
use crate::node::TestNode;
use crate::ports::{PORT, free_addresses, free_port};
use crate::server::our_program;
use crate::wait::{until, until_some};
use std::net::Ipv4Addr;
use std::path::Path;

/// The settings with which the service port presents a deployment as one server.
pub const ONE_SERVER: &[(&str, &str)] = &[("ha-service-port", "6380"), ("ha-one-server", "yes")];

/// Prepares the nodes of one deployment, each with a folder below `dir`. The first `founders` of them form it.
pub fn prepare_nodes(
    program: &Path,
    addresses: &[(Ipv4Addr, u16)],
    founders: usize,
    dir: &Path,
) -> Vec<TestNode> {
    let peers: Vec<String> = addresses.iter().map(|(ip, port)| format!("{ip}:{port}")).collect();
    let prepare = |(number, address): (usize, &(Ipv4Addr, u16))| {
        let mut node = TestNode::new(program, *address, dir.join(format!("node{number}")));
        node.set("ha-enabled", "yes");
        node.set("ha-peers", &peers.join(","));
        node.set("ha-bootstrap-expect", &founders.to_string());
        node
    };
    addresses.iter().enumerate().map(prepare).collect()
}

/// Nodes with one set of peers. On drop they are killed, and their folders are removed.
pub struct TestDeployment {
    /// By number.
    pub nodes: Vec<TestNode>,
    _folder: TestDir,
}

impl TestDeployment {
    /// Starts so many nodes, each on an address of its own with the standard ports, and waits until all are in sync and writes are acknowledged.
    ///
    /// # Panics
    /// When it does not come to that.
    pub fn start(count: u8, options: &[(&str, &str)]) -> TestDeployment {
        let mut deployment = TestDeployment::new(count, options);
        deployment.nodes.iter_mut().for_each(TestNode::start);
        deployment.wait_ready();
        deployment
    }

    /// Starts three nodes on free ports of 127.0.0.1, the address in the tests' certificates. Waits until all are in sync, and writes
    /// nothing.
    ///
    /// # Panics
    /// When it does not come to that.
    pub fn on_localhost(options: &[(&str, &str)]) -> TestDeployment {
        let addresses = [(); 3].map(|()| (Ipv4Addr::LOCALHOST, free_port()));
        let mut deployment =
            TestDeployment::at(&addresses, &[&[("ha-sentinel-port", "0")], options].concat());
        deployment.nodes.iter_mut().for_each(TestNode::start);
        deployment.settle();
        deployment
    }

    /// Prepares a deployment as `start` does, without starting its nodes.
    ///
    /// # Panics
    /// When there is no room for their folders.
    pub fn new(count: u8, options: &[(&str, &str)]) -> TestDeployment {
        let addresses: Vec<_> = free_addresses(count).into_iter().map(|ip| (ip, PORT)).collect();
        TestDeployment::at(&addresses, options)
    }

    fn at(addresses: &[(Ipv4Addr, u16)], options: &[(&str, &str)]) -> TestDeployment {
        let folder = TestDir::empty();
        let mut nodes = prepare_nodes(&our_program(), addresses, addresses.len(), &folder.0);
        for node in &mut nodes {
            node.set("http-bind", &node.ip.to_string());
            // Other tests want the processors too.
            node.set("ha-node-timeout", "2000");
            node.set_all(options);
        }
        TestDeployment { nodes, _folder: folder }
    }

    /// Gives all nodes, none of which runs, other addresses.
    pub fn move_elsewhere(&mut self) {
        let count = u8::try_from(self.nodes.len()).expect("as many as were started");
        self.nodes.iter_mut().zip(free_addresses(count)).for_each(|(node, ip)| node.move_to(ip));
    }

    /// Deals the addresses of the nodes anew, none of which runs. As among containers, the first in `order` gets the lowest.
    pub fn deal_addresses(&mut self, order: &[usize]) {
        let mut addresses = Vec::from_iter(self.nodes.iter().map(|node| node.ip));
        addresses.sort_unstable();
        order.iter().zip(addresses).for_each(|(node, ip)| self.nodes[*node].move_to(ip));
    }

    /// Waits until one node serves and all nodes say that all are in sync.
    #[track_caller]
    pub fn settle(&self) {
        let all = self.nodes.len().to_string();
        until("one serves and all are in sync", || {
            let serving = self.nodes.iter().filter(|node| node.field("ha", "ha_serving") == "1").count();
            let is_settled = |node: &TestNode| {
                node.field("ha", "ha_in_sync") == all && node.field("ha", "ha_majority") == "1"
            };
            serving == 1 && self.nodes.iter().all(is_settled)
        });
    }

    /// Waits until one node leads, all that run are in sync with it, and writes are acknowledged. Returns its number.
    ///
    /// # Panics
    /// When it does not come to that.
    #[track_caller]
    pub fn wait_ready(&self) -> usize {
        let up = self.nodes.iter().filter(|node| node.is_up()).count().to_string();
        let mut leader = None;
        let what = "one node leads, and all are in sync";
        until(what, || {
            let has_all = |number: &usize| self.nodes[*number].field("ha", "ha_in_sync") == up;
            leader = self.leader().filter(has_all);
            let acknowledged = |number: usize| self.nodes[number].ask("SET deployment:ready 1");
            // The set may have listed a process that was just killed. The write is acknowledged only after that has left.
            leader.and_then(acknowledged).is_some_and(|reply| !reply.is_error()) && leader.iter().all(has_all)
        });
        leader.expect("it was waited for")
    }

    /// Waits until a node serves as primary, whatever the deployment follows. Returns its number.
    ///
    /// # Panics
    /// When none does.
    #[track_caller]
    pub fn primary(&self) -> usize {
        let serves = |node: &TestNode| {
            node.is_up() && node.field("ha", "ha_role") == "primary" && node.field("ha", "ha_serving") == "1"
        };
        until_some("a node serves as primary", || self.nodes.iter().position(serves))
    }

    /// Returns the first node that says it is the primary.
    pub fn leader(&self) -> Option<usize> {
        self.nodes.iter().position(|node| node.is_up() && node.field("replication", "role") == "master")
    }

    /// Returns a node that does not serve.
    pub fn other(&self) -> &TestNode {
        self.others()[0]
    }

    /// Returns the nodes that do not serve.
    pub fn others(&self) -> Vec<&TestNode> {
        let primary = self.primary();
        self.nodes.iter().enumerate().filter(|(at, _)| *at != primary).map(|(_, node)| node).collect()
    }

    /// Kills the node that serves, and removes it from `nodes`.
    pub fn kill_primary(&mut self) {
        let primary = self.primary();
        drop(self.nodes.remove(primary));
    }
}

/// Lines of a node's log that a test shows when it fails.
const LOG_LINES: usize = 60;

impl Drop for TestDeployment {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in &self.nodes {
                let info = if node.is_up() {
                    node.ask("INFO ha").map_or("no answer".into(), |info| info.text())
                } else {
                    "not started, or stopped by the test".into()
                };
                eprintln!("{}:\n{info}\n{}", node.address(), node.log_tail(LOG_LINES));
            }
        }
    }
}

impl TestNode {
    /// Returns the address of the service port in [`ONE_SERVER`].
    pub fn service_address(&self) -> std::net::SocketAddr {
        (self.ip, 6380).into()
    }

    /// Connects to that port.
    ///
    /// # Panics
    /// When the node does not listen there.
    pub fn service(&self) -> crate::TestClient {
        crate::TestClient::connect(self.service_address()).expect("the node has a service port")
    }
}
