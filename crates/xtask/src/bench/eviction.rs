//! Hit ratio of a cache that is too small for all of its keys, under the LRU and LFU policies.

use super::link::{BenchClient, encode};
use super::options::BenchOptions;
use super::report::{MarkdownTable, in_turns, median};
use super::server::Contender;
use anyhow::Result;
use fastrand::Rng;

/// Keys that clients ask for, the first ones most often.
const KEYS: usize = 100_000;
/// Exponent of the Zipf distribution of requests.
const SKEW: f64 = 0.99;
/// Bytes of a value.
const VALUE: usize = 2048;
/// Memory for about a quarter of the keys.
const MAXMEMORY: &str = "60mb";
/// Requests of a run; the second half counts.
const REQUESTS: u64 = 600_000;
/// Requests in a pipeline.
const BATCH: u64 = 50;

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

/// Measures and prints the table.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let names: Vec<&str> = contenders.iter().map(|contender| contender.name).collect();
    println!("Hits of a cache for a quarter of its keys, percent, median of {}:\n", options.repeats);
    let mut table = MarkdownTable::new(&["`maxmemory-policy`"], &names);
    let zipf = Zipf::new();
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        let ratios = in_turns(options.repeats, contenders, |contender, repeat| {
            eprintln!("{policy}: {}", contender.name);
            hit_ratio(contender, policy, &zipf, repeat as u64)
        })?;
        let cells: Vec<String> = ratios.iter().map(|ratios| format!("{:.1}", median(ratios))).collect();
        table.row(&[format!("`{policy}`")], &cells);
    }
    println!("{table}");
    Ok(())
}

/// Asks for keys, and sets those that are missing, as an application with a cache does.
fn hit_ratio(contender: &Contender, policy: &str, zipf: &Zipf, seed: u64) -> Result<f64> {
    let server =
        contender.start_on(super::SERVER_CORE, &["--maxmemory", MAXMEMORY, "--maxmemory-policy", policy])?;
    let mut link = BenchClient::open(server.port)?;
    let mut rng = Rng::with_seed(seed);
    let value = "x".repeat(VALUE);
    let (mut hits, mut asked) = (0, 0);
    for batch in 0..REQUESTS / BATCH {
        let keys: Vec<String> = (0..BATCH).map(|_| format!("key:{}", zipf.draw(&mut rng))).collect();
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
            if batch >= REQUESTS / BATCH / 2 {
                asked += 1;
                hits += u64::from(!found.is_empty());
            }
        }
        link.send(&missing)?;
        (0..count).try_for_each(|_| link.reply(&mut Vec::new()))?;
    }
    Ok(hits as f64 * 100.0 / asked as f64)
}
