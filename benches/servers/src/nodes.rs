//! Groups of servers under measurement: a deployment with failover, a primary with replicas, or a cluster.

use super::link::BenchClient;
use super::server::{BenchServer, Contender};
use crate::process::output;
use anyhow::Result;
use redoubt_tests::data::TestDir;
use redoubt_tests::deployment::prepare_nodes;
use redoubt_tests::node::TestNode;
use redoubt_tests::ports::free_port;
use redoubt_tests::wait::{until, until_some};
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;

/// Saves the seconds that a primary waits for further replicas before a full sync.
pub(super) const SYNC_AT_ONCE: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Running servers that belong together. Primaries come first.
pub(super) struct NodeGroup {
    pub(super) nodes: Vec<BenchServer>,
}

impl NodeGroup {
    /// Starts servers that know nothing of each other, all with the same settings.
    pub(super) fn apart(contender: &Contender, count: usize, cores: &str, settings: &[&str]) -> NodeGroup {
        NodeGroup { nodes: (0..count).map(|_| contender.start_on(cores, settings)).collect() }
    }

    /// Starts a primary and two replicas, and waits until they are in sync. Redoubt's nodes have failover. If `is_persistent`, they keep
    /// their default persistence, and the peers get an append-only file with `everysec`.
    pub(super) fn three(
        contender: &Contender,
        cores: &str,
        is_persistent: bool,
        settings: &[&str],
    ) -> Result<NodeGroup> {
        let group = if contender.is_redoubt {
            NodeGroup::deployment(contender, cores, is_persistent, settings)
        } else {
            let file: &[&str] =
                if is_persistent { &["--appendonly", "yes", "--appendfsync", "everysec"] } else { &[] };
            let group = NodeGroup::apart(contender, 3, cores, &[&SYNC_AT_ONCE, file, settings].concat());
            for replica in &group.nodes[1..] {
                let primary = group.nodes[0].port.to_string();
                BenchClient::open(replica.port)?.call(&["REPLICAOF", "127.0.0.1", &primary])?;
            }
            group.await_info(&["state=online", "master_link_status:up"]);
            group
        };
        group.await_info(&[if is_persistent { "aof_enabled:1" } else { "aof_enabled:0" }]);
        Ok(group)
    }

    fn deployment(contender: &Contender, cores: &str, is_persistent: bool, settings: &[&str]) -> NodeGroup {
        let start = |(mut node, folder): (TestNode, _)| {
            node.set("ha-sentinel-port", "0");
            if is_persistent {
                // Naming it switches the default off.
                node.unset("save");
            }
            contender.launch(node, folder, cores, settings)
        };
        let (addresses, folder) = ([(); 3].map(|()| (Ipv4Addr::LOCALHOST, free_port())), TestDir::empty());
        let nodes = prepare_nodes(&contender.program, &addresses, 3, &folder.0);
        let folders = std::iter::repeat(Arc::new(folder));
        let mut group = NodeGroup { nodes: nodes.into_iter().zip(folders).map(start).collect() };
        group.await_info(&["ha_in_sync:3"]);
        group.find_primary();
        group
    }

    /// Starts a cluster of three shards with a replica each.
    pub(super) fn cluster(contender: &Contender, cores: &str) -> Result<NodeGroup> {
        let group =
            NodeGroup::apart(contender, 6, cores, &[["--cluster-enabled", "yes"], SYNC_AT_ONCE].concat());
        let mut create = Command::new("redis-cli");
        create.args(["--cluster", "create"]).args(group.nodes.iter().map(|node| node.address().to_string()));
        output(create.args(["--cluster-replicas", "1", "--cluster-yes"]))?;
        group.await_info(&["state=online", "master_link_status:up"]);
        Ok(group)
    }

    /// Waits until a node of a deployment serves, and puts it first.
    pub(super) fn find_primary(&mut self) {
        let serves = |node: &BenchServer| node.field("ha", "ha_serving") == "1";
        let primary = until_some("a node serves", || self.nodes.iter().position(serves));
        self.nodes.swap(0, primary);
    }

    /// Waits until INFO of each node has one of these texts.
    fn await_info(&self, texts: &[&str]) {
        let has_one = |info: String| texts.iter().any(|text| info.contains(text));
        until(&format!("INFO of each node of {} has one of {texts:?}", self.nodes[0].name), || {
            self.nodes.iter().all(|node| node.info().is_ok_and(has_one))
        });
    }

    /// Adds up a figure of all nodes.
    pub(super) fn total(&self, figure: fn(&BenchServer) -> Result<f64>) -> Result<f64> {
        self.nodes.iter().map(figure).sum()
    }
}
