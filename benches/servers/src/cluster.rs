//! CPU time and memory of idle servers, and CPU time of a SET in a cluster of three shards with a replica each.

use super::BOTH_CORES;
use super::link::BenchClient;
use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::report::{MarkdownTable, in_turns, median, names};
use super::server::{BenchServer, Contender};
use crate::process::output;
use anyhow::Result;
use std::process::Command;
use std::time::{Duration, Instant};

/// Length of one measurement of idle nodes at `--scale 1`.
const IDLE: Duration = Duration::from_secs(4);
/// Time for nodes to finish what their start has caused.
const SETTLE: Duration = Duration::from_secs(1);
/// Hash tags in the first, second and last third of the slots.
const TAGS: [&str; 3] = ["b", "c", "a"];

/// Measures idle nodes, and returns the table.
pub(super) fn idle(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    eprintln!("idle nodes");
    let mut groups = Vec::new();
    for contender in contenders {
        groups.push(NodeGroup::apart(contender, 1, BOTH_CORES, &[]));
        groups.push(NodeGroup::three(contender, BOTH_CORES, false, &[])?);
        groups.push(NodeGroup::cluster(contender, BOTH_CORES)?);
    }
    std::thread::sleep(SETTLE);
    let used = || groups.iter().map(|group| group.total(BenchServer::cpu_us)).collect::<Result<Vec<f64>>>();
    let mut shares = vec![Vec::new(); groups.len()];
    for _ in 0..options.repeats {
        let (before, began) = (used()?, Instant::now());
        std::thread::sleep(IDLE.mul_f64(options.scale));
        for ((shares, after), before) in shares.iter_mut().zip(used()?).zip(before) {
            shares.push((after - before) / began.elapsed().as_micros() as f64);
        }
    }
    let mut table = MarkdownTable::new(&["idle", ""], &names(contenders));
    let kinds = ["single server", "a primary and two replicas", "cluster of six"];
    for (first, kind) in kinds.into_iter().enumerate() {
        let figures = groups.iter().zip(&shares).skip(first).step_by(kinds.len()).map(|(group, shares)| {
            Ok((group.total(BenchServer::resident_bytes)? / group.nodes.len() as f64, median(shares)))
        });
        let figures = figures.collect::<Result<Vec<(f64, f64)>>>()?;
        let memory = [kind.into(), "resident memory of one node".into()];
        table.compare(&memory, &figures, |(bytes, _)| *bytes, |(bytes, _)| format!("{:.1} MB", bytes / 1e6));
        let cpu = [String::new(), "CPU time of all nodes, of one core".into()];
        table.compare(&cpu, &figures, |(_, share)| *share, |(_, share)| format!("{:.2}%", share * 100.0));
    }
    Ok(table)
}

/// Measures and prints the table of SET in a cluster.
pub(super) fn writes(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let start = |contender| NodeGroup::cluster(contender, BOTH_CORES);
    let clusters = contenders.iter().map(start).collect::<Result<Vec<_>>>()?;
    let mut table = MarkdownTable::new(&["`ha-acks`", "-P"], &names(contenders));
    for acks in ["in-sync", "local"] {
        for (cluster, _) in clusters.iter().zip(contenders).filter(|(_, contender)| contender.is_redoubt) {
            BenchClient::open(cluster.nodes[0].port)?.call(&["CONFIG", "SET", "ha-acks", acks])?;
        }
        for pipeline in &options.pipelines {
            eprintln!("cluster: ha-acks {acks}, -P {pipeline}");
            let runs =
                in_turns(options.repeats, &clusters, |cluster, _| set_us(options, cluster, *pipeline))?;
            let leading = [format!("`{acks}`"), pipeline.to_string()];
            table.compare(&leading, &runs, |runs| median(runs), |runs| format!("{:.1} µs", median(runs)));
        }
    }
    println!("CPU time of all six nodes of a cluster for one SET, median of {}:\n\n{table}", options.repeats);
    Ok(())
}

/// Returns the CPU time of all nodes for one SET, in microseconds.
fn set_us(options: &BenchOptions, cluster: &NodeGroup, pipeline: u64) -> Result<f64> {
    let requests = (50_000.0 * (pipeline as f64).sqrt() * options.scale).ceil();
    let load = |port: u16, tag: &str| {
        let keys = options.keys / 3;
        let line =
            format!("-q -p {port} -c 17 -n {requests} -P {pipeline} -r {keys} SET {{{tag}}}:__rand_int__");
        output(Command::new("redis-benchmark").args(line.split(' ')).arg("x".repeat(16)))
    };
    let before = cluster.total(BenchServer::cpu_us)?;
    std::thread::scope(|scope| {
        let clients =
            [0, 1, 2].map(|shard| scope.spawn(move || load(cluster.nodes[shard].port, TAGS[shard])));
        clients.into_iter().try_for_each(|client| client.join().expect("it does not panic").map(drop))
    })?;
    Ok((cluster.total(BenchServer::cpu_us)? - before) / (3.0 * requests))
}
