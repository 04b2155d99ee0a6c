//! Groups of servers under measurement: a deployment with failover, a primary with replicas, or a cluster.

use super::link::BenchClient;
use super::server::{BenchDir, BenchServer, Contender};
use crate::process::output;
use anyhow::{Context, Result, ensure};
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Time for nodes to start, or to agree on a change.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Nodes listen for each other on their client port plus this.
const PEER_PORT_OFFSET: u16 = 10_000;
/// Saves the seconds that a primary waits for further replicas before a full sync.
pub(super) const SYNC_AT_ONCE: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// Running servers that belong together, with the folder for their files. Primaries come first.
pub(super) struct NodeGroup {
    pub(super) nodes: Vec<BenchServer>,
    _folder: BenchDir,
}

impl NodeGroup {
    /// Starts a server on each port, all with the same settings.
    fn start(contender: &Contender, ports: &[u16], cores: &str, settings: &[&str]) -> Result<NodeGroup> {
        let folder = BenchDir::new(&format!("nodes-{}", ports[0]))?;
        let start = |port: &u16| {
            let own = folder.path().join(port.to_string());
            std::fs::create_dir_all(&own)?;
            contender.start_at(*port, cores, &[&["--dir", &own.to_string_lossy()], settings].concat())
        };
        let group = NodeGroup { nodes: ports.iter().map(start).collect::<Result<_>>()?, _folder: folder };
        group.await_info(&["uptime_in_seconds"])?;
        Ok(group)
    }

    /// Starts one server.
    pub(super) fn single(contender: &Contender, cores: &str, settings: &[&str]) -> Result<NodeGroup> {
        NodeGroup::start(contender, &free_ports(1)?, cores, settings)
    }

    /// Starts a primary and two replicas, and waits until they are in sync. Redoubt's nodes have failover.
    pub(super) fn three(contender: &Contender, cores: &str, settings: &[&str]) -> Result<NodeGroup> {
        let ports = free_ports(3)?;
        if !contender.is_redoubt() {
            let group = NodeGroup::start(contender, &ports, cores, &[&SYNC_AT_ONCE, settings].concat())?;
            for replica in &group.nodes[1..] {
                BenchClient::open(replica.port)?.call(&["REPLICAOF", "127.0.0.1", &ports[0].to_string()])?;
            }
            group.await_info(&["state=online", "master_link_status:up"])?;
            return Ok(group);
        }
        let ha =
            ["--ha-enabled", "yes", "--ha-sentinel-port", "0", "--ha-peers", &addresses(&ports).join(",")];
        let mut group = NodeGroup::start(contender, &ports, cores, &[&ha, settings].concat())?;
        group.await_info(&["ha_in_sync:3"])?;
        group.find_primary()?;
        Ok(group)
    }

    /// Starts a cluster of three shards with a replica each.
    pub(super) fn cluster(contender: &Contender, cores: &str) -> Result<NodeGroup> {
        let ports = free_ports(6)?;
        let settings = [["--cluster-enabled", "yes"], SYNC_AT_ONCE].concat();
        let group = NodeGroup::start(contender, &ports, cores, &settings)?;
        let replicas = ["--cluster-replicas", "1", "--cluster-yes"];
        output(
            Command::new("redis-cli").args(["--cluster", "create"]).args(addresses(&ports)).args(replicas),
        )?;
        group.await_info(&["state=online", "master_link_status:up"])?;
        Ok(group)
    }

    /// Waits until a node of a deployment serves, and puts it first.
    pub(super) fn find_primary(&mut self) -> Result<()> {
        let serves = |node: &BenchServer| node.info().is_ok_and(|info| info.contains("ha_serving:1"));
        let primary = eventually(|| self.nodes.iter().position(serves).context("no node serves"))?;
        self.nodes.swap(0, primary);
        Ok(())
    }

    /// Waits until INFO of each node has one of these texts.
    fn await_info(&self, texts: &[&str]) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            eventually(|| {
                let info = node.info()?;
                ensure!(
                    texts.iter().any(|text| info.contains(text)),
                    "INFO of {} lacks {texts:?}",
                    node.name
                );
                Ok(())
            })
        })
    }

    /// Adds up a figure of all nodes.
    pub(super) fn total(&self, figure: fn(&BenchServer) -> Result<f64>) -> Result<f64> {
        self.nodes.iter().map(figure).sum()
    }
}

/// Returns a free client port whose port for other nodes is free too. Both lie below those of outgoing connections.
pub(super) fn free_port() -> Result<u16> {
    const PORTS: u32 = 2600;
    // A port is not bound until its server has started, so no port is offered twice in a row.
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let next = |_| 20_100 + ((std::process::id() * 100 + TRIED.fetch_add(1, Relaxed)) % PORTS) as u16;
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    (0..PORTS)
        .map(next)
        .find(|port| is_free(*port) && is_free(port + PEER_PORT_OFFSET))
        .context("no port is free")
}

fn free_ports(count: usize) -> Result<Vec<u16>> {
    (0..count).map(|_| free_port()).collect()
}

fn addresses(ports: &[u16]) -> Vec<String> {
    ports.iter().map(|port| format!("127.0.0.1:{port}")).collect()
}

/// Repeats an attempt until it succeeds, or returns its last error after a timeout.
pub(super) fn eventually<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let end = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() > end => return Err(error),
            Err(_) => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}
