//! The waits of a client and the growth of memory while three nodes with large values rewrite their append-only files, one after the other.

use super::BOTH_CORES;
use super::link::BenchClient;
use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::persistence::{key, value};
use super::report::{MarkdownTable, in_turns, median_of, names};
use super::server::{BenchServer, Contender};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};

/// The time between two calls of the client.
const CALL_EVERY: Duration = Duration::from_millis(1);
/// The time between two samples of a node's memory. Reading them stops the node's page faults for a moment.
const SAMPLE_EVERY: Duration = Duration::from_millis(300);

/// The cost of the three rewrites.
struct RewriteCost {
    /// The client's waits in milliseconds, sorted.
    waits: Vec<f64>,
    /// The bytes of the primary before, and the greatest growth of a node as a share of its own.
    bytes: f64,
    growth: f64,
}

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let runs = in_turns(options.repeats, contenders, |contender, repeat| {
        eprintln!("rewrites {}: {}", repeat + 1, contender.name);
        measure(contender, options.keys)
    })?;
    let mut table = MarkdownTable::new(&["", ""], &names(contenders));
    let mut row = |name: &str, unit: &str, of: fn(&RewriteCost) -> f64| {
        let all = Vec::from_iter(runs.iter().map(|runs| median_of(runs, of)));
        table.compare(
            &[name.to_owned(), unit.to_owned()],
            &all,
            |value| *value,
            |value| format!("{value:.2}"),
        );
    };
    row("memory before", "MB", |cost| cost.bytes / 1e6);
    row("growth at most", "%", |cost| cost.growth * 100.0);
    row("p99 of the wait", "ms", |cost| cost.waits[cost.waits.len() * 99 / 100]);
    row("longest wait", "ms", |cost| cost.waits[cost.waits.len() - 1]);
    Ok(table.with_caption(format!(
        "Three nodes with a queue, a capped stream, a sorted set, a hash and small keys, {} elements of each, rewrite their append-only \
         files in turn. One client changes them 1,000 times a second, and a wait counts from the time at which its call was due.",
        options.keys
    )))
}

fn measure(contender: &Contender, elements: u64) -> Result<RewriteCost> {
    let group = NodeGroup::three(contender, BOTH_CORES, true, &["--auto-aof-rewrite-percentage", "0"])?;
    let mut link = BenchClient::open(group.nodes[0].port)?;
    for shape in ["RPUSH queue #", "XADD events * data #", "ZADD due @ #", "HSET jobs @ #", "SET @ #"] {
        link.fill(elements, |number| {
            let word = |word: &str| match word {
                "@" if shape.starts_with("ZADD") => number.to_string(),
                "@" => key(number),
                "#" => value(2 * number) + &value(2 * number + 2 * elements)[..60],
                _ => word.to_owned(),
            };
            shape.split(' ').map(word).collect()
        })?;
    }
    link.call(&["WAIT", "2", "0"])?;
    // The first rewrite also removes the files of the filling.
    group.nodes.iter().try_for_each(|node| rewrite(node).map(drop))?;
    let bytes = group.nodes[0].proportional_bytes()?;
    let add = format!("XADD events MAXLEN ~ {elements} * data {}", value(0));
    let calls =
        ["LMOVE queue queue LEFT RIGHT", &add, "ZINCRBY due 1 member", "HINCRBY jobs done 1", "INCR counter"];
    std::thread::scope(|scope| {
        let rewrites = scope.spawn(|| group.nodes.iter().map(rewrite).collect::<Result<Vec<_>>>());
        let (mut waits, mut due) = (Vec::new(), Instant::now());
        while !rewrites.is_finished() {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            link.call_whole(&Vec::from_iter(calls[waits.len() % calls.len()].split(' ')))?;
            waits.push(due.elapsed().as_secs_f64() * 1e3);
            due += CALL_EVERY;
        }
        waits.sort_by(f64::total_cmp);
        let growth = rewrites.join().expect("the rewrites do not panic")?.into_iter().fold(0.0, f64::max);
        Ok(RewriteCost { waits, bytes, growth })
    })
}

/// Has a node rewrite its append-only file. Returns the greatest growth of its memory meanwhile, as a share.
fn rewrite(node: &BenchServer) -> Result<f64> {
    let (before, mut link) = (node.proportional_bytes()?, BenchClient::open(node.port)?);
    let mut most = before;
    link.call(&["BGREWRITEAOF"])?;
    loop {
        std::thread::sleep(SAMPLE_EVERY);
        most = most.max(node.proportional_bytes()?);
        let info = link.call(&["INFO", "persistence"])?;
        if info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0") {
            ensure!(info.contains("aof_last_bgrewrite_status:ok"), "the rewrite has failed");
            return Ok(most / before - 1.0);
        }
    }
}
