//! Hit ratio of a cache that is too small for all of its keys, under the LRU and LFU policies, before and after a failover.

use super::MB;
use crate::bench::SERVER_CORE;
use crate::bench::forward::{deployment, says};
use crate::bench::link::{BenchClient, encode};
use crate::bench::options::BenchOptions;
use crate::bench::persistence::BenchDir;
use crate::bench::report::{MarkdownTable, in_turns, median_of};
use crate::bench::server::{BenchServer, Contender};
use anyhow::{Context, Result, bail};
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
/// Time for a failover, and for a replica to get in sync.
const TIMEOUT: Duration = Duration::from_secs(30);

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
        "Hits before and after a failover in percent, and the primary's resident MB, median of {}:\n",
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
                format!("{before:.1}, {after:.1} ({resident:.0})")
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
    let (folder, is_ours) = (BenchDir::new("cache")?, contender.name == "redoubt");
    let serves = |node: &&BenchServer| {
        says(node.port, "ha", "ha_serving:1") || !is_ours && says(node.port, "replication", "role:master")
    };
    let mut nodes = if is_ours {
        deployment(contender, &folder, &settings)?
    } else {
        pair(contender, &folder, &settings)?
    };
    nodes.sort_by_key(|node| !serves(&node));
    user.hits(&nodes[0], REQUESTS[0])?;
    let (before, resident) = (user.hits(&nodes[0], REQUESTS[1])?, nodes[0].resident_bytes()?);
    nodes.remove(0);
    if !is_ours {
        BenchClient::open(nodes[0].port)?.call(&["REPLICAOF", "NO", "ONE"])?;
    }
    wait(|| nodes.iter().any(|node| serves(&node)))?;
    let primary = nodes.iter().find(serves).context("no node serves")?;
    Ok([before, user.hits(primary, REQUESTS[2])?, resident / MB])
}

/// Starts a primary and a replica.
fn pair(contender: &Contender, folder: &BenchDir, settings: &[&str]) -> Result<Vec<BenchServer>> {
    let dir = folder.path().to_string_lossy().into_owned();
    let settings = [settings, &["--repl-diskless-sync-delay", "0", "--dir", &dir]].concat();
    let primary = contender.start_on(SERVER_CORE, &settings)?;
    let follow = ["--replicaof", "127.0.0.1", &primary.port.to_string()];
    let replica = contender.start_on(SERVER_CORE, &[&settings[..], &follow].concat())?;
    wait(|| says(replica.port, "replication", "master_link_status:up"))?;
    Ok(vec![primary, replica])
}

fn wait(is_ready: impl Fn() -> bool) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !is_ready() {
        if Instant::now() > deadline {
            bail!("the servers do not get ready");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
