//! `cargo xtask bench`: speed and memory of ours and the peers, side by side on the same core in one run.
//!
//! Unless a module says otherwise, all servers run at the same time, pinned to one core; only the one being measured gets requests. `redis-benchmark`
//! runs on another core. Repeats are interleaved, so that a slow minute of the machine hits all alike; the tables
//! hold medians.

mod append;
mod big_saves;
mod blocked;
mod cache;
mod chart;
mod cluster;
mod deployment;
mod failover;
mod floor;
mod forward;
mod growth;
mod json;
mod latency;
mod link;
mod load;
mod loading;
mod manual;
mod memory;
mod nodes;
mod options;
mod persistence;
mod process;
mod proxy;
mod push;
mod rejoin;
mod replication;
mod report;
mod resharding;
mod rewrites;
mod search;
mod server;
mod shapes;
mod sketches;
mod speed;
mod stall;
mod time_series;
mod vectors;
mod workers;

use anyhow::{Context, Result};
use options::{BenchOptions, BenchPart, HelperProcess};
use process::{build, find_program, pin};
use redoubt_tests::ServerKind;
use server::Contender;
use std::path::Path;
use std::process::ExitCode;

/// Core the servers run on.
const SERVER_CORE: &str = "0";
/// Core the load generator runs on.
const LOAD_CORE: &str = "1";
/// Cores of measurements in which servers and load are not kept apart.
const BOTH_CORES: &str = "0,1";

fn main() -> ExitCode {
    let options = BenchOptions::read();
    let outcome = match options.helper {
        Some(HelperProcess::Floor { port, io_threads }) => floor::run(port, io_threads),
        None => run(&options),
    };
    outcome.inspect_err(|error| eprintln!("{error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Runs the chosen benchmarks, and prints their tables with the versions of the servers and the processor.
fn run(options: &BenchOptions) -> Result<()> {
    for program in ["taskset", "redis-benchmark"] {
        find_program(program)
            .with_context(|| format!("{program} is not in PATH (packages util-linux, redis-tools)"))?;
    }
    let dist = ["--profile", "dist", "--package", "redoubt-daemon", "--bin", "redoubt-server"];
    let ours = options.server.clone().map_or_else(|| build(&dist, "dist/redoubt-server"), Ok)?;
    println!("`cargo xtask bench {}`\n", Vec::from_iter(std::env::args().skip(1)).join(" "));
    let mut versions = std::collections::BTreeSet::new();
    for part in &options.parts {
        let contenders = contenders(options, *part, &ours)?;
        for contender in &contenders {
            versions.insert(format!("- {}: {}", contender.name, contender.version()?));
        }
        run_part(options, *part, &contenders)?;
    }
    versions.iter().for_each(|version| println!("{version}"));
    let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    if let Some((_, model)) =
        processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "))
    {
        println!("- processor: {model}");
    }
    Ok(())
}

fn run_part(options: &BenchOptions, part: BenchPart, contenders: &[Contender]) -> Result<()> {
    use BenchPart::*;
    let ours = &contenders[0];
    // These make their load in this process.
    let is_own_load =
        matches!(part, Latency | Push | Blocked | Cache | Json | Sketches | Vectors | Search | TimeSeries);
    pin(if is_own_load { LOAD_CORE } else { BOTH_CORES })?;
    match part {
        Speed if options.floor => speed::run(options, &[contenders, &[floor::contender()?]].concat())?,
        Speed => speed::run(options, contenders)?,
        Workers => workers::run(options, ours)?,
        Memory => memory::table(options, contenders)?.print(),
        Shapes => shapes::table(options, contenders)?.print(),
        Growth => growth::run(options, contenders)?,
        Stall => stall::run(options, ours)?,
        Persistence => {
            persistence::table(options, contenders)?.print();
            loading::run(options, contenders)?;
            big_saves::run(options, ours)?;
            append::table(options, contenders)?.print();
        }
        Loading => loading::run(options, contenders)?,
        Forward if find_program("haproxy").is_none() => eprintln!("forward: haproxy is not on this machine"),
        Forward => forward::table(options, ours)?.print(),
        Cluster => {
            cluster::idle(options, contenders)?.print();
            cluster::writes(options, contenders)?;
        }
        Resharding => resharding::table(options, contenders)?.print(),
        Replication => replication::run(options, contenders)?,
        Latency => latency::run(options, contenders)?,
        Push => push::run(options, contenders)?,
        Blocked => blocked::run(options, contenders)?,
        Deployment => deployment::table(options, contenders)?.print(),
        Rewrites => rewrites::table(options, contenders)?.print(),
        Idle => cluster::idle(options, contenders)?.print(),
        Chart => options.chart.iter().try_for_each(|file| chart::draw(ours, file))?,
        Failover => failover::table(options, ours, false)?.print(),
        Rejoin => rejoin::table(options, ours)?.print(),
        Cache => cache::run(options, contenders)?,
        Json => {
            json::memory(options, contenders)?.print();
            json::speed(options, contenders)?.print();
        }
        Sketches => sketches::run(options, contenders)?,
        TimeSeries => time_series::run(options, contenders)?,
        Vectors => vectors::table(options, contenders)?.print(),
        Search => search::table(options, contenders)?.print(),
        Manual => manual::run(options, contenders)?,
    }
    Ok(())
}

/// Returns the servers that a benchmark measures: Redoubt first, then the chosen peers that are installed.
fn contenders(options: &BenchOptions, part: BenchPart, ours: &Path) -> Result<Vec<Contender>> {
    let valkey = ("valkey9", ServerKind::Valkey9);
    let modules = ("redis8-modules", ServerKind::Redis8Modules);
    let peers = match part {
        BenchPart::Workers
        | BenchPart::Stall
        | BenchPart::Forward
        | BenchPart::Rejoin
        | BenchPart::Chart
        | BenchPart::Failover => Vec::new(),
        BenchPart::Json
        | BenchPart::Sketches
        | BenchPart::Vectors
        | BenchPart::Search
        | BenchPart::TimeSeries => {
            vec![modules]
        }
        // Debian's builds cannot defragment.
        BenchPart::Cache => vec![("redis8", ServerKind::Redis88), valkey],
        BenchPart::Deployment | BenchPart::Rewrites | BenchPart::Idle | BenchPart::Shapes => vec![valkey],
        BenchPart::Manual => vec![valkey, modules],
        _ => vec![("redis7", ServerKind::Redis7), ("redis8", ServerKind::Redis8), valkey],
    };
    let mut contenders = vec![Contender::new("redoubt", ours.into(), true)];
    let is_chosen = |name| {
        options.peers.as_ref().is_none_or(|chosen| chosen.iter().any(|peer| peer.eq_ignore_ascii_case(name)))
    };
    for (name, kind) in peers.into_iter().filter(|(name, _)| is_chosen(*name)) {
        match kind.program() {
            Some(program) => contenders.push(Contender::new(name, program, false)),
            None => eprintln!("{name} is not on this machine: `cargo xtask peers` gets it"),
        }
    }
    for path in options.peers.iter().flatten().filter(|peer| peer.contains('/')) {
        contenders.push(Contender::new(path.clone().leak(), std::path::absolute(path)?, true));
    }
    Ok(contenders)
}
