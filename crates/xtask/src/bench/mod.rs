//! `cargo xtask bench`: speed and memory of ours and the peers, side by side on the same core in one run.
//!
//! All servers run at the same time, pinned to one core; only the one being measured gets requests. `redis-benchmark`
//! runs on another core. Repeats are interleaved, so that a slow minute of the machine hits all alike; the tables
//! hold medians.

mod append;
mod big_saves;
mod blocked;
mod cache;
mod cluster;
pub(crate) mod floor;
mod forward;
mod growth;
mod json;
mod latency;
mod link;
mod loading;
mod memory;
mod options;
mod persistence;
mod proxy;
mod push;
mod replication;
mod report;
mod resharding;
mod search;
mod server;
mod sketches;
mod speed;
mod stall;
mod vectors;
mod workers;

use crate::process::{cargo, find_program, output, peers_dir, run as run_program, target_dir};
use anyhow::{Context, Result};
use options::BenchOptions;
use server::Contender;
use std::process::Command;

pub(crate) use options::USAGE;

/// Core the servers run on.
const SERVER_CORE: &str = "0";
/// Core the load generator runs on.
const LOAD_CORE: &str = "1";

/// Runs what the arguments choose and prints Markdown tables.
///
/// # Errors
/// When a program is missing or a server fails.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let options = BenchOptions::parse(arguments)?;
    if cfg!(debug_assertions) {
        return run_optimized(arguments);
    }
    for program in ["taskset", "redis-benchmark"] {
        find_program(program)
            .with_context(|| format!("{program} is not in PATH (packages util-linux, redis-tools)"))?;
    }
    let contenders = contenders(&options)?;
    println!("`cargo xtask bench {}`\n", arguments.join(" "));
    for contender in &contenders {
        println!("- {}: {}", contender.name, contender.version()?);
    }
    println!();
    if options.speed {
        let mut contenders = contenders.clone();
        if options.floor {
            contenders.push(floor::contender()?);
        }
        speed::run(&options, &contenders)?;
    }
    if options.workers {
        workers::run(&options, &contenders[0])?;
    }
    if options.memory {
        memory::run(&options, &contenders)?;
    }
    if options.growth {
        growth::run(&options, &contenders)?;
    }
    if options.stall {
        stall::run(&options, &contenders[0])?;
    }
    if options.persistence {
        persistence::run(&options, &contenders)?;
        loading::run(&options, &contenders)?;
        big_saves::run(&options, &contenders[0])?;
        append::run(&options, &contenders)?;
    }
    if options.forward {
        forward::run(&options, &contenders[0])?;
    }
    if options.failover {
        let ours = contenders[0].program.to_str().context("a path that is text")?;
        crate::e2e::failover(ours, options.rounds)?;
    }
    if options.cluster {
        cluster::run(&options, &contenders)?;
    }
    if options.resharding {
        resharding::run(&options, &contenders)?;
    }
    if options.replication {
        replication::run(&options, &contenders)?;
    }
    if options.json {
        json::memory(&options, &contenders)?;
    }
    let by_request = options.sketches || options.json || options.vectors || options.search;
    if options.cache || options.push || options.blocked || options.latency || by_request {
        run_from_here(&options, &contenders)?;
    }
    Ok(())
}

/// Measures what this process makes the load for.
fn run_from_here(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let own = std::process::id().to_string();
    output(Command::new("taskset").args(["-cp", LOAD_CORE, &own]))?;
    if options.cache {
        cache::run(options, contenders)?;
    }
    if options.latency {
        latency::run(options, contenders)?;
    }
    if options.push {
        push::run(options, contenders)?;
    }
    if options.sketches {
        sketches::run(options, contenders)?;
    }
    if options.search {
        search::run(options, contenders)?;
    }
    if options.vectors {
        vectors::run(options, contenders)?;
    }
    if options.json {
        json::speed(options, contenders)?;
    }
    if options.blocked {
        blocked::run(options, contenders)?;
    }
    Ok(())
}

/// Runs the same command in a release build. Some of the load comes from this program, which `cargo xtask` does not optimize.
fn run_optimized(arguments: &[String]) -> Result<()> {
    let mut optimized = cargo();
    optimized.args(["run", "--release", "--package", "xtask", "--", "bench"]).args(arguments);
    run_program(optimized.envs(crate::needs::installed_variables()))
}

/// Returns the servers to measure: Redoubt first, built if necessary, then the peers that are installed.
fn contenders(options: &BenchOptions) -> Result<Vec<Contender>> {
    let ours = match &options.server {
        Some(path) => path.clone(),
        None => {
            let program = ["--package", "redoubt-daemon", "--bin", "redoubt-server"];
            run_program(cargo().args(["build", "--profile", "dist"]).args(program))?;
            target_dir().join("dist/redoubt-server")
        }
    };
    let mut contenders = vec![Contender::new("redoubt", ours)];
    let folder = peers_dir();
    let peers = [
        ("redis7", find_program("redis-server")),
        ("redis8", Some(folder.join("redis8/redis-server"))),
        ("valkey9", Some(folder.join("valkey9/valkey-server"))),
    ];
    let with_modules = ("redis8-modules", Some(folder.join("redis8-modules/redis-server")));
    // Only that one has sketches, documents and vector sets, and nobody needs it for anything else.
    let peers = if options.sketches || options.json || options.vectors || options.search {
        vec![with_modules]
    } else if options.cache {
        // Debian's builds cannot defragment.
        vec![("redis8", Some(folder.join("redis8.8/bin/redis-server"))), peers[2].clone()]
    } else {
        peers.into()
    };
    for (name, program) in peers {
        if options
            .peers
            .as_ref()
            .is_some_and(|chosen| !chosen.iter().any(|peer| peer.eq_ignore_ascii_case(name)))
        {
            continue;
        }
        match program.filter(|path| path.exists()) {
            Some(program) => contenders.push(Contender::new(name, program)),
            None => eprintln!("{name} is not on this machine: `cargo xtask peers` gets it"),
        }
    }
    for path in options.peers.iter().flatten().filter(|peer| peer.contains('/')) {
        contenders.push(Contender::new("other build", std::path::absolute(path)?));
    }
    Ok(contenders)
}
