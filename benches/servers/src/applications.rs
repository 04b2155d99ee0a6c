//! The cost of what applications send to three nodes: scripts, large values and BullMQ's jobs. Nothing is pinned to one core.

use super::BOTH_CORES;
use super::link::BenchClient;
use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::report::{MarkdownTable, cell, in_turns, median_of};
use super::server::{BenchServer, Contender};
use crate::process::output;
use anyhow::{Context, Result};
use std::process::Command;

const LIMITER: &str = "local count = redis.call('INCR', KEYS[1]) if count == 1 then redis.call('PEXPIRE', KEYS[1], 1000) end return count";
const QUEUE: &str = "local job = cjson.decode(ARGV[1]) job.id = redis.call('INCR', KEYS[1]) \
    redis.call('HSET', 'job:' .. job.id, 'data', cjson.encode(job), 'tries', 0) redis.call('LPUSH', KEYS[2], job.id) \
    redis.call('XADD', KEYS[3], 'MAXLEN', '~', 1000, '*', 'event', 'added', 'id', job.id) \
    return redis.call('DEL', 'job:' .. redis.call('RPOP', KEYS[2]))";
const BULLMQ: &str = "BullMQ: a job added and done";

/// The name of each load, its requests, and its arguments for `redis-benchmark`. Each GET reads the keys of the SET before it.
const LOADS: [(&str, u32, &str); 11] = [
    ("SET", 60_000, "-t set"),
    ("GET", 80_000, "-t get"),
    ("SET of 4 kB", 30_000, "-t set -d 4096 -r 5000"),
    ("GET of 4 kB", 40_000, "-t get -r 5000"),
    ("SET of 100 kB", 4000, "-t set -d 100000 -r 500"),
    ("GET of 100 kB", 10_000, "-t get -r 500"),
    ("PUBLISH", 40_000, "PUBLISH news hello"),
    ("a rate limiter's script", 30_000, "-r 5000 EVALSHA LIMITER 1 limit:__rand_int__"),
    ("the same with FCALL", 30_000, "-r 5000 FCALL limit 1 limit:__rand_int__"),
    ("a job queue's script", 15_000, r#"EVALSHA QUEUE 3 ids queue events {"to":"someone","items":[1,2,3]}"#),
    (BULLMQ, 3000, ""),
];

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let groups =
        contenders.iter().map(|one| NodeGroup::three(one, BOTH_CORES, &[])).collect::<Result<Vec<_>>>()?;
    let mut titles = vec!["Redoubt, at the primary", "Redoubt, through a replica"];
    titles.extend(contenders[1..].iter().map(|peer| peer.name));
    let mut targets = Vec::from_iter(groups.iter().map(|group| (group, 0)));
    targets.insert(1, (&groups[0], 1));
    let mut table = MarkdownTable::new(&["load"], &titles);
    for (name, requests, line) in LOADS {
        eprintln!("deployment: {name}");
        let requests = (f64::from(requests) * options.scale).max(100.0).round();
        if name == BULLMQ && std::env::var_os("REDOUBT_NODE").is_none() {
            eprintln!("BullMQ is not installed");
            continue;
        }
        let runs =
            in_turns(options.repeats, &targets, |(group, node), _| measure(group, *node, requests, line))?;
        let medians = Vec::from_iter(
            runs.iter().map(|runs| [0, 1, 2].map(|figure| median_of(runs, |run| run[figure]))),
        );
        let last = medians.len() - 1;
        let text = |(column, [cpu_us, rate, p99]): (usize, &[f64; 3])| {
            format!(
                "{}, {:.1}k/s, {p99:.1} ms",
                cell(&format!("{cpu_us:.1} µs"), (column < last).then(|| cpu_us / medians[last][0])),
                rate / 1e3
            )
        };
        table.row(&[name.into()], &Vec::from_iter(medians.iter().enumerate().map(text)));
    }
    Ok(table
        .with_caption("CPU time of all three servers for one request, requests per second, and p99:".into()))
}

/// Returns the microseconds of CPU for one request, the requests per second, and the p99 in milliseconds.
fn measure(group: &NodeGroup, node: usize, requests: f64, line: &str) -> Result<[f64; 3]> {
    let (mut link, mut line) = (BenchClient::open(group.nodes[0].port)?, line.to_owned());
    for (name, script) in [("LIMITER", LIMITER), ("QUEUE", QUEUE)] {
        line = line.replace(name, link.call(&["SCRIPT", "LOAD", script])?.trim());
    }
    link.call(&[
        "FUNCTION",
        "LOAD",
        "REPLACE",
        &format!("#!lua name=bench\nredis.register_function('limit', function(KEYS) {LIMITER} end)"),
    ])?;
    let (port, count) = (group.nodes[node].port.to_string(), requests.to_string());
    let mut command = Command::new("redis-benchmark");
    command.args(["--csv", "-p", &port, "-n", &count]).args(line.split(' '));
    if line.is_empty() {
        command = Command::new(std::env::var("REDOUBT_NODE")?);
        command.env("NODE_PATH", std::env::var("REDOUBT_NODE_MODULES")?);
        command.args([
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/node/bullmq_rate.js"),
            &port,
            &count,
        ]);
    }
    let before = group.total(BenchServer::cpu_us)?;
    let csv = output(&mut command)?;
    // Work that replicas have yet to do belongs to this run.
    link.call(&["SET", "mark", ""])?;
    link.call(&["WAIT", "2", "0"])?;
    // The name comes first, and may have any character.
    let figure = |from_end| {
        csv.trim()
            .rsplit(',')
            .nth(from_end)
            .and_then(|text| text.trim_matches('"').parse().ok())
            .with_context(|| format!("the load printed {csv}"))
    };
    Ok([(group.total(BenchServer::cpu_us)? - before) / requests, figure(6)?, figure(1)?])
}
