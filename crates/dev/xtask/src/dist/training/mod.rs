//! The training of an instrumented server. The compiler optimizes for speed what runs often here, and for size what never runs.

mod client;
mod loads;
mod nodes;

use crate::process::{server_under_test, target_dir};
use anyhow::{Context, Result};
use client::{TrainingClient, drive};
use loads::{COMMON, EVICTION, SET_UP, TYPES, TrainingLoad};
use nodes::{TrainingNodes, eventually};
use std::path::{Path, PathBuf};
use std::time::Instant;

/// One part of the training: its name, the number of its nodes, their settings, and its work.
type TrainingPhase =
    (&'static str, usize, &'static [&'static str], fn(&mut TrainingNodes, f64) -> Result<()>);

const ONE_SHARD: &[&str] = &[
    "--cluster-enabled",
    "yes",
    "--cluster-shards",
    "1",
    "--cluster-replicas-per-shard",
    "2",
    "--io-threads",
    "2",
];

/// The workers are counted out, so that the profile does not depend on the machine's cores.
const PHASES: [TrainingPhase; 4] = [
    ("three nodes with default persistence", 3, &["--io-threads", "2"], with_files),
    ("three nodes without persistence", 3, &["--io-threads", "1", "--save", ""], without_files),
    ("a single server", 1, &["--io-threads", "1"], single),
    ("a cluster", 3, ONE_SHARD, |nodes, scale| send(nodes.port(0), COMMON, 0.2 * scale)),
];

/// Runs all phases in `folder`, with `scale` as a factor on their requests. Returns the file in which each process was told to leave
/// its profile.
///
/// # Errors
/// When a reply is an error, or a server does not start or end properly. The logs stay in `folder`.
pub(super) fn run(program: &Path, folder: &Path, scale: f64) -> Result<Vec<PathBuf>> {
    let mut profiles = Vec::new();
    for (name, count, settings, work) in PHASES {
        let (began, folder) = (Instant::now(), folder.join(name.replace(' ', "-")));
        let phase = || {
            let mut nodes = TrainingNodes::start(program, &folder, count, settings)?;
            work(&mut nodes, scale)?;
            nodes.finish()
        };
        profiles.extend(phase().with_context(|| format!("training {name}, in {}", folder.display()))?);
        eprintln!("Trained {name} in {} s", began.elapsed().as_secs());
    }
    Ok(profiles)
}

/// Ends with a restart that loads a snapshot and the commands after it.
fn with_files(nodes: &mut TrainingNodes, scale: f64) -> Result<()> {
    send(nodes.port(0), COMMON, 0.6 * scale)?;
    send(nodes.port(1), COMMON, 0.2 * scale)?;
    send_types(nodes.port(0), 0.6 * scale)?;
    // Refused while a rewrite runs that the node has begun by itself.
    eventually(|| TrainingClient::open(nodes.port(2))?.call(&["BGREWRITEAOF"]))?;
    nodes.await_info(2, &["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"])?;
    send(nodes.port(0), TYPES, 0.1 * scale)?;
    send(nodes.port(0), COMMON, 0.05 * scale)?;
    nodes.restart(2)
}

/// Ends with a full sync.
fn without_files(nodes: &mut TrainingNodes, scale: f64) -> Result<()> {
    send(nodes.port(0), COMMON, 0.8 * scale)?;
    send(nodes.port(1), COMMON, 0.3 * scale)?;
    send_types(nodes.port(1), 0.2 * scale)?;
    nodes.restart(2)
}

/// The restart saves a snapshot and loads it.
fn single(nodes: &mut TrainingNodes, scale: f64) -> Result<()> {
    send(nodes.port(0), COMMON, 0.5 * scale)?;
    send_types(nodes.port(0), scale)?;
    nodes.restart(0)?;
    let mut client = TrainingClient::open(nodes.port(0))?;
    client.call(&["FLUSHALL", "SYNC"])?;
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        client.call(&["CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", "32mb"])?;
        send(nodes.port(0), EVICTION, scale)?;
    }
    Ok(())
}

fn send_types(port: u16, scale: f64) -> Result<()> {
    drive(port, &SET_UP, 0.0)?;
    send(port, TYPES, scale)
}

fn send(port: u16, loads: &[TrainingLoad], scale: f64) -> Result<()> {
    loads.iter().try_for_each(|load| drive(port, load, scale))
}

/// `cargo xtask check-training`: runs a little of it on the tests' server. Only a release makes the build with PGO, and should not be the
/// first to notice that a command has changed.
///
/// # Errors
/// As `run`.
pub(crate) fn check() -> Result<()> {
    let folder = target_dir().join("tmp/training");
    let _ = std::fs::remove_dir_all(&folder);
    run(&server_under_test(), &folder, 0.005)?;
    Ok(std::fs::remove_dir_all(folder)?)
}
