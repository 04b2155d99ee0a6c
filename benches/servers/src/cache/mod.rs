//! A cache under pressure: its hits, its resident memory, and the waits of its clients.

mod hits;
mod resident;
mod waits;

use super::link::BenchClient;
use super::options::BenchOptions;
use super::server::{BenchServer, Contender};
use anyhow::{Context, Result};

const MB: f64 = (1 << 20) as f64;

/// Measures and prints the tables; `--only` chooses among them.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    if options.wants("hits") {
        hits::run(options, contenders)?;
    }
    if options.wants("resident") {
        resident::run(contenders)?;
    }
    if options.wants("waits") {
        waits::run(contenders)?;
    }
    Ok(())
}

/// Switches a peer's defragmentation on for as little waste as Redoubt tolerates. False if its build has none.
fn defragment(link: &mut BenchClient) -> bool {
    let settings = ["active-defrag-ignore-bytes", "10mb", "active-defrag-cycle-min", "25"];
    link.call(&[&["CONFIG", "SET", "activedefrag", "yes"], &settings[..]].concat()).is_ok()
}

/// Returns a number of INFO.
fn field(server: &BenchServer, name: &str) -> Result<f64> {
    let info = BenchClient::open(server.port)?.call(&["INFO"])?;
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    Ok(value.with_context(|| format!("no {name}"))?.trim().parse()?)
}
