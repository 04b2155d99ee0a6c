//! CPU time of idle servers, and of a SET in a cluster of three shards with a replica each.

use super::link::BenchClient;
use super::options::BenchOptions;
use super::persistence::BenchDir;
use super::report::{MarkdownTable, median, row};
use super::resharding::{eventually, free_port, fresh};
use super::server::{BenchServer, Contender};
use crate::process::output;
use anyhow::{Context, Result, ensure};
use std::process::Command;
use std::time::{Duration, Instant};

/// Nodes and clients share these cores.
const CORES: &str = "0,1";
/// Length of one measurement of idle nodes.
const IDLE: Duration = Duration::from_secs(4);
/// Hash tags in the first, second and last third of the slots.
const TAGS: [&str; 3] = ["b", "c", "a"];

/// A group of running benchmark servers whose CPU time is added up, with the folder for their files.
struct NodeGroup {
    nodes: Vec<BenchServer>,
    _folder: BenchDir,
}

impl NodeGroup {
    fn start(contender: &Contender, ports: &[u16], settings: &[&str]) -> Result<NodeGroup> {
        let folder = BenchDir::new(&fresh().to_string())?;
        let start = |port: &u16| {
            let own = folder.path().join(port.to_string());
            std::fs::create_dir_all(&own)?;
            let dir = ["--dir", own.to_str().context("a path that is text")?];
            contender.start_at(*port, CORES, &[&dir, settings].concat())
        };
        let group = NodeGroup { nodes: ports.iter().map(start).collect::<Result<_>>()?, _folder: folder };
        group.await_info(&["uptime_in_seconds"])?;
        Ok(group)
    }

    /// Starts three nodes with failover.
    fn deployment(ours: &Contender) -> Result<NodeGroup> {
        let ports = free_ports(3)?;
        let settings =
            ["--ha-enabled", "yes", "--ha-sentinel-port", "0", "--ha-peers", &addresses(&ports).join(",")];
        let group = NodeGroup::start(ours, &ports, &settings)?;
        group.await_info(&["ha_in_sync:3"])?;
        Ok(group)
    }

    /// Starts a cluster of six nodes. The first three are the primaries.
    fn cluster(contender: &Contender) -> Result<NodeGroup> {
        let ports = free_ports(6)?;
        let group = NodeGroup::start(contender, &ports, &["--cluster-enabled", "yes"])?;
        let replicas = ["--cluster-replicas", "1", "--cluster-yes"];
        output(
            Command::new("redis-cli").args(["--cluster", "create"]).args(addresses(&ports)).args(replicas),
        )?;
        group.await_info(&["state=online", "master_link_status:up"])?;
        Ok(group)
    }

    /// Waits until INFO of each node has one of these texts.
    fn await_info(&self, texts: &[&str]) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            eventually(|| {
                let info = BenchClient::open(node.port)?.call(&["INFO", "all"])?;
                ensure!(texts.iter().any(|text| info.contains(text)), "INFO lacks {texts:?}");
                Ok(())
            })
        })
    }

    fn cpu_us(&self) -> Result<f64> {
        self.nodes.iter().map(BenchServer::cpu_us).sum()
    }

    /// Returns the CPU time of all nodes for one SET, in microseconds.
    fn set_us(&self, options: &BenchOptions, pipeline: u64) -> Result<f64> {
        let requests = (50_000.0 * (pipeline as f64).sqrt() * options.scale).ceil();
        let load = |port: u16, tag: &str| {
            let keys = options.keys / 3;
            let line = format!(
                "-q -p {port} -c 17 -n {requests} -P {pipeline} -r {keys} SET {{{tag}}}:__rand_int__"
            );
            output(Command::new("redis-benchmark").args(line.split(' ')).arg("x".repeat(16)))
        };
        let before = self.cpu_us()?;
        std::thread::scope(|scope| {
            let clients =
                [0, 1, 2].map(|shard| scope.spawn(move || load(self.nodes[shard].port, TAGS[shard])));
            clients.into_iter().try_for_each(|client| client.join().expect("it does not panic").map(drop))
        })?;
        Ok((self.cpu_us()? - before) / (3.0 * requests))
    }
}

fn free_ports(count: usize) -> Result<Vec<u16>> {
    (0..count).map(|_| free_port()).collect()
}

fn addresses(ports: &[u16]) -> Vec<String> {
    ports.iter().map(|port| format!("127.0.0.1:{port}")).collect()
}

/// True for builds of Redoubt.
fn has_failover(contender: &Contender) -> bool {
    !contender.name.starts_with("redis") && !contender.name.starts_with("valkey")
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    let mut table = MarkdownTable::new(&["CPU of all nodes together"], &names);
    let start =
        |how: fn(&Contender) -> Result<NodeGroup>| contenders.iter().map(how).collect::<Result<Vec<_>>>();
    let single = idle(options, &start(|contender| NodeGroup::start(contender, &free_ports(1)?, &[]))?)?;
    table.row(&["idle, single server".into()], &single);
    let of_three = |contender: &Contender| match has_failover(contender) {
        true => Ok(idle(options, &[NodeGroup::deployment(contender)?])?.concat()),
        false => Ok(String::new()),
    };
    table.row(
        &["idle, three nodes with failover".into()],
        &contenders.iter().map(of_three).collect::<Result<Vec<_>>>()?,
    );
    let clusters = start(NodeGroup::cluster)?;
    table.row(&["idle, cluster of six".into()], &idle(options, &clusters)?);
    for acks in ["in-sync", "local"] {
        for (cluster, _) in clusters.iter().zip(contenders).filter(|(_, contender)| has_failover(contender)) {
            BenchClient::open(cluster.nodes[0].port)?.call(&["CONFIG", "SET", "ha-acks", acks])?;
        }
        for pipeline in &options.pipelines {
            let measure = || clusters.iter().map(|cluster| cluster.set_us(options, *pipeline)).collect();
            let cells = row(&medians(options, measure)?, |us| *us, |us| format!("{us:.1} µs"));
            table.row(&[format!("SET, `-P {pipeline}`, `ha-acks {acks}`")], &cells);
        }
    }
    println!("{table}");
    Ok(())
}

/// Returns a cell for each group: its share of one core while no client is connected.
fn idle(options: &BenchOptions, groups: &[NodeGroup]) -> Result<Vec<String>> {
    let used = || groups.iter().map(NodeGroup::cpu_us).collect::<Result<Vec<f64>>>();
    let shares = medians(options, || {
        let (before, began) = (used()?, Instant::now());
        std::thread::sleep(IDLE);
        let share = |(after, before): (f64, f64)| (after - before) / began.elapsed().as_micros() as f64;
        Ok(used()?.into_iter().zip(before).map(share).collect())
    })?;
    Ok(row(&shares, |share| *share, |share| format!("{:.2}%", share * 100.0)))
}

/// Repeats a measurement of all contenders, and returns the median of each.
fn medians(options: &BenchOptions, measure: impl Fn() -> Result<Vec<f64>>) -> Result<Vec<f64>> {
    let runs = (0..options.repeats).map(|_| measure()).collect::<Result<Vec<_>>>()?;
    Ok((0..runs[0].len()).map(|at| median(&runs.iter().map(|run| run[at]).collect::<Vec<_>>())).collect())
}
