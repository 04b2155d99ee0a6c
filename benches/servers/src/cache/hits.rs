//! Hit ratio of a cache that is too small for all of its keys, under the LRU and LFU policies, before and after a failover.

use super::MB;
use crate::SERVER_CORE;
use crate::link::{BenchClient, encode};
use crate::nodes::NodeGroup;
use crate::options::BenchOptions;
use crate::report::{MarkdownTable, in_turns, median_of};
use crate::server::{BenchServer, Contender};
use anyhow::Result;
use fastrand::Rng;
use std::time::{Duration, Instant};

/// Keys that clients ask for, the first ones most often.
const KEYS: usize = 100_000;
/// Exponent of the Zipf distribution of requests.
const SKEW: f64 = 0.99;
/// Bytes of a value.
const VALUE: usize = 2048;
/// Memory for about a quarter of the keys.
const MAXMEMORY: &str = "60mb";
/// Requests that fill the cache, and that count before and after the failover.
const REQUESTS: [u64; 3] = [200_000, 100_000, 50_000];
/// Requests in a pipeline.
const BATCH: u64 = 50;
/// Requests per second. LRU counts seconds, so the hits would otherwise depend on the speed of a server.
const RATE: f64 = 25_000.0;

/// Draws keys by a Zipf distribution.
struct Zipf {
    /// Sums of the keys' weights.
    sums: Vec<f64>,
}

impl Zipf {
    fn new() -> Zipf {
        let add = |sum: &mut f64, rank: usize| {
            *sum += (rank as f64).powf(-SKEW);
            Some(*sum)
        };
        Zipf { sums: (1..=KEYS).scan(0.0, add).collect() }
    }

    fn draw(&self, rng: &mut Rng) -> usize {
        let at = rng.f64() * self.sums[KEYS - 1];
        self.sums.partition_point(|sum| *sum <= at)
    }
}

/// An application that asks for keys, and sets those that are missing.
struct CacheUser<'z> {
    zipf: &'z Zipf,
    rng: Rng,
    /// True if four of five keys have the same hash tag.
    has_tag: bool,
}

impl CacheUser<'_> {
    /// Sends requests, and returns the percentage of hits.
    fn hits(&mut self, server: &BenchServer, requests: u64) -> Result<f64> {
        let (mut link, value) = (BenchClient::open(server.port)?, "x".repeat(VALUE));
        let (began, mut hits) = (Instant::now(), 0);
        for batch in 0..requests / BATCH {
            std::thread::sleep(
                Duration::from_secs_f64((batch * BATCH) as f64 / RATE).saturating_sub(began.elapsed()),
            );
            let name = |rank: usize| {
                if self.has_tag && !rank.is_multiple_of(5) {
                    format!("{{a}}:{rank}")
                } else {
                    format!("key:{rank}")
                }
            };
            let keys: Vec<String> = (0..BATCH).map(|_| name(self.zipf.draw(&mut self.rng))).collect();
            let mut calls = Vec::new();
            keys.iter().for_each(|key| encode(&mut calls, &["GET", key]));
            link.send(&calls)?;
            let (mut missing, mut count) = (Vec::new(), 0);
            for key in &keys {
                let mut found = Vec::new();
                link.reply(&mut found)?;
                if found.is_empty() {
                    encode(&mut missing, &["SET", key, &value]);
                    count += 1;
                }
            }
            hits += BATCH - count;
            link.send(&missing)?;
            (0..count).try_for_each(|_| link.reply(&mut Vec::new()))?;
        }
        Ok(hits as f64 * 100.0 / requests as f64)
    }
}

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    println!(
        "Hits before and after a failover, and the primary's resident memory, median of {}:\n",
        options.repeats
    );
    let (mut table, zipf) = (MarkdownTable::new(&["`maxmemory-policy`", "keys"], &names), Zipf::new());
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        for (has_tag, keys) in [(false, "spread"), (true, "80% under one tag")] {
            let runs = in_turns(options.repeats, contenders, |contender, repeat| {
                eprintln!("{policy}, {keys}: {}", contender.name);
                let user = CacheUser { zipf: &zipf, rng: Rng::with_seed(repeat as u64), has_tag };
                measure(contender, policy, user)
            })?;
            let cell = |runs: &Vec<[f64; 3]>| {
                let [before, after, resident] = [0, 1, 2].map(|at| median_of(runs, |run| run[at]));
                format!("{before:.1}% before, {after:.1}% after, {resident:.0} MB")
            };
            table.row(&[format!("`{policy}`"), keys.into()], &Vec::from_iter(runs.iter().map(cell)));
        }
    }
    println!("{table}");
    Ok(())
}

/// Returns the hits before and after a failover, and the resident MB before.
fn measure(contender: &Contender, policy: &str, mut user: CacheUser<'_>) -> Result<[f64; 3]> {
    let settings = ["--maxmemory", MAXMEMORY, "--maxmemory-policy", policy, "--repl-backlog-size", "1mb"];
    let mut group = NodeGroup::three(contender, SERVER_CORE, false, &settings)?;
    let primary = group.nodes.remove(0);
    user.hits(&primary, REQUESTS[0])?;
    let (before, resident) = (user.hits(&primary, REQUESTS[1])?, primary.resident_bytes()?);
    drop(primary);
    if contender.is_redoubt {
        group.find_primary();
    } else {
        BenchClient::open(group.nodes[0].port)?.call(&["REPLICAOF", "NO", "ONE"])?;
    }
    Ok([before, user.hits(&group.nodes[0], REQUESTS[2])?, resident / MB])
}
