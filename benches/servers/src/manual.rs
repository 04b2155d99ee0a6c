//! The tables of `docs/performance.md`. The page states the sizes that are chosen here.

use super::options::BenchOptions;
use super::process::{find_program, pin};
use super::report::MarkdownTable;
use super::server::Contender;
use super::{BOTH_CORES, LOAD_CORE};
use super::{append, cluster, failover, forward, json, memory, persistence, replication, resharding};
use super::{search, sketches, speed, vectors};
use anyhow::{Result, bail, ensure};
use std::time::Instant;

/// The page's names for the servers.
const TITLES: [(&str, &str); 3] =
    [("redoubt", "Redoubt"), ("valkey9", "Valkey 9.1"), ("redis8-modules", "Redis 8.2")];

/// Returns the page's name for a server.
pub(super) fn title(name: &str) -> &str {
    TITLES.iter().find(|(known, _)| *known == name).map_or(name, |(_, title)| title)
}

/// One table of the page, and the options of the benchmark that makes it.
struct PageTable {
    name: &'static str,
    measure: fn(&BenchOptions, &[Contender]) -> Result<MarkdownTable>,
    /// The rows to measure; none: all.
    rows: &'static [&'static str],
    keys: u64,
    scale: f64,
    repeats: usize,
    pipelines: &'static [u64],
    /// True to compare with Redis and its modules instead of Valkey.
    needs_modules: bool,
}

const fn table(
    name: &'static str,
    scale: f64,
    measure: fn(&BenchOptions, &[Contender]) -> Result<MarkdownTable>,
) -> PageTable {
    PageTable {
        name,
        measure,
        rows: &[],
        keys: 1_000_000,
        scale,
        repeats: 3,
        pipelines: &[1, 16],
        needs_modules: false,
    }
}

/// Together they take about 9 minutes on two cores.
const TABLES: [PageTable; 13] = [
    PageTable {
        rows: &["set", "get", "incr", "lpush", "hset", "zadd", "lrange_100", "script_limit"],
        ..table("speed", 0.15, |options, servers| speed::table(options, servers, 16))
    },
    PageTable {
        rows: &["string 16/16", "string 16/16 with TTL", "string 16/100", "hash of 8 fields", "set of 3"],
        keys: 400_000,
        ..table("memory", 1.0, memory::table)
    },
    table("idle", 0.7, cluster::idle),
    table("forwarding", 0.15, |options, servers| forward::table(options, &servers[0])),
    table("failover", 1.0, |options, servers| failover::table(options, &servers[0], true)),
    table("snapshot", 0.3, persistence::table),
    table("append-only", 0.3, append::table),
    PageTable { rows: &["one replica"], repeats: 1, ..table("full-sync", 0.25, replication::full_syncs) },
    PageTable { rows: &["migrateslots"], ..table("slots", 1.0, resharding::table) },
    PageTable {
        rows: &["json.get", "json.set", "bf.add", "cms.incrby"],
        pipelines: &[16],
        needs_modules: true,
        ..table("json-and-sketches", 0.5, |options, servers| {
            Ok(json::speed(options, servers)?.followed_by(sketches::speed(options, servers)?))
        })
    },
    PageTable {
        rows: &["document of 164 bytes"],
        keys: 100_000,
        needs_modules: true,
        ..table("json-memory", 1.0, json::memory)
    },
    PageTable {
        rows: &["q8-768"],
        keys: 10_000,
        needs_modules: true,
        ..table("vectors", 1.0, vectors::table)
    },
    PageTable { rows: &["hnsw"], keys: 10_000, needs_modules: true, ..table("search", 1.0, search::table) },
];

/// Measures and prints the tables. `--only` chooses among them, and `--scale` shrinks them all for a trial.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let [ours, valkey, modules] = contenders else {
        bail!("--manual needs valkey9 and redis8-modules, and no other peer")
    };
    ensure!(
        find_program("haproxy").is_some(),
        "--manual needs haproxy, which `cargo xtask test --all` installs"
    );
    if options.wants("failover") {
        // Now, so that no build runs between two measurements.
        failover::harness()?;
    }
    let began = Instant::now();
    for table in TABLES.iter().filter(|table| options.wants(table.name)) {
        let options = BenchOptions {
            only: (!table.rows.is_empty()).then(|| table.rows.iter().map(|row| (*row).into()).collect()),
            pipelines: table.pipelines.into(),
            sizes: vec![16],
            repeats: table.repeats.min(options.repeats),
            rounds: options.rounds.min(3),
            keys: ((table.keys as f64 * options.scale) as u64).max(1000),
            scale: table.scale * options.scale,
            ..options.clone()
        };
        let (peer, cores) = if table.needs_modules { (modules, LOAD_CORE) } else { (valkey, BOTH_CORES) };
        pin(cores)?;
        let text = (table.measure)(&options, &[ours.clone(), peer.clone()])?.without_caption().to_string();
        let text = TITLES.iter().fold(text, |text, (name, title)| text.replace(name, title));
        println!("<!-- TABLE {} -->\n{text}", table.name);
        eprintln!("[{} s] {} is done", began.elapsed().as_secs(), table.name);
    }
    Ok(())
}
