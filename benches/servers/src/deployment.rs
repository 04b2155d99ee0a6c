//! The cost of what applications send to three nodes with failover, beside Valkey's primary with two replicas.
//!
//! All servers and the load share two cores.

use super::link::BenchClient;
use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::report::{MarkdownTable, in_turns, median_of};
use super::server::{BenchServer, Contender};
use super::{BOTH_CORES, manual, speed};
use crate::process::output;
use anyhow::{Context, Result};
use redoubt_tests::scripts;
use redoubt_tests::wait::{until, until_some};
use std::process::Command;

const LIMITER: &str =
    "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 1000) end return n";
const JOB: &str = "local id = redis.call('INCR', KEYS[1]) local job = cjson.decode(ARGV[1]) job.id = id \
    redis.call('HSET', 'job:' .. id, 'data', cjson.encode(job), 'tries', 0) redis.call('LPUSH', KEYS[2], id) \
    redis.call('XADD', KEYS[3], 'MAXLEN', '~', 1000, '*', 'event', 'added', 'id', id) \
    return redis.call('DEL', 'job:' .. redis.call('RPOP', KEYS[2]))";

/// One row of the table.
struct DeploymentLoad {
    /// Its name for `--only`.
    name: &'static str,
    title: &'static str,
    /// The requests of one run, which takes about a second.
    requests: u32,
    client: LoadClient,
}

/// The program that sends a load, with 50 connections unless its arguments say otherwise.
#[derive(Clone, Copy)]
enum LoadClient {
    /// `redis-benchmark` with these arguments, on so many keys that have values of this size already.
    Strings(&'static str, u64, u64),
    /// `redis-benchmark` with these arguments.
    Call(&'static str),
    /// `redis-benchmark` with EVALSHA of this script, and these keys and arguments.
    Script(&'static str, &'static str),
    BullMq,
}

const fn load(name: &'static str, title: &'static str, requests: u32, client: LoadClient) -> DeploymentLoad {
    DeploymentLoad { name, title, requests, client }
}

const LOADS: [DeploymentLoad; 11] = {
    use LoadClient::*;
    let job = r#"3 ids queue events {"to":"someone","items":[1,2,3]}"#;
    [
        load("set", "SET", 20_000, Strings("-t set", 5000, 3)),
        load("get", "GET", 30_000, Strings("-t get", 5000, 3)),
        load("set-pipelined", "SET, `-P 16`", 100_000, Strings("-t set -P 16", 5000, 3)),
        load("set-alone", "SET, one connection", 2000, Strings("-t set -c 1", 5000, 3)),
        load("set-4k", "SET of 4 kB", 8000, Strings("-t set", 5000, 4096)),
        load("publish", "PUBLISH", 16_000, Call("PUBLISH news hello")),
        load("limiter", "rate limiter", 14_000, Script(LIMITER, "1 limit:__rand_int__")),
        load("job", "job script", 6000, Script(JOB, job)),
        load("bullmq", "BullMQ: a job added and done", 700, BullMq),
        // Last, so that no other load pays for rewrites of their values. A run of SET writes 100 MB to each node's file.
        load("get-100k", "GET of 100 kB", 3500, Strings("-t get", 500, 100_000)),
        load("set-100k", "SET of 100 kB", 1000, Strings("-t set", 500, 100_000)),
    ]
};

/// A column: the servers whose work is counted, and the role of the node that clients connect to.
struct LoadTarget<'g> {
    title: String,
    group: &'g NodeGroup,
    role: &'static str,
    /// The column of Valkey that this one is compared with.
    base: Option<usize>,
}

/// Measures, and returns the table.
pub(super) fn table(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let (ours, peers): (Vec<_>, Vec<_>) = contenders.iter().partition(|contender| contender.is_redoubt);
    let mut groups = Vec::new();
    for is_persistent in [false, true].into_iter().filter(|is| !(*is && options.without_persistence)) {
        for contender in peers.iter().chain(&ours) {
            groups.push((
                *contender,
                is_persistent,
                NodeGroup::three(contender, BOTH_CORES, is_persistent, &[])?,
            ));
        }
    }
    let targets = columns(&groups);
    let mut table =
        MarkdownTable::new(&["load"], &Vec::from_iter(targets.iter().map(|target| &*target.title)));
    for load in LOADS.iter().filter(|load| options.wants(load.name)) {
        if matches!(load.client, LoadClient::BullMq) && scripts::node_interpreter().is_none() {
            continue;
        }
        if let LoadClient::Strings(_, keys, size) = load.client {
            groups
                .iter()
                .try_for_each(|(.., group)| speed::prefill_texts(with_role(group, "master"), keys, size))?;
            groups.iter().try_for_each(|(.., group)| finish_work(group))?;
        }
        let requests = (f64::from(load.requests) * options.scale).max(100.0).round();
        let runs = in_turns(options.repeats, &targets, |target, _| measure(target, load.client, requests))?;
        let cpu_us = |column: usize| median_of(&runs[column], |run| run.0);
        let cell = |(column, target): (usize, &LoadTarget<'_>)| {
            let ratio = target.base.map(|base| format!(" (**{:.2}x**)", cpu_us(column) / cpu_us(base)));
            let rate = median_of(&runs[column], |run| run.1) / 1e3;
            format!("{:.1} µs{}, {rate:.1}k/s", cpu_us(column), ratio.unwrap_or_default())
        };
        let cells = Vec::from_iter(targets.iter().enumerate().map(cell));
        eprintln!("{}: {}", load.title, cells.join(" | "));
        table.row(&[load.title.into()], &cells);
    }
    Ok(table.with_caption(format!(
        "CPU time of all three servers and their children for one request, and requests per second; medians of {}. Bold is relative \
         to the CPU time of the Valkey to its left:",
        options.repeats
    )))
}

/// Returns a column for each group's primary, and one for a replica of the build under measurement.
fn columns<'g>(groups: &'g [(&Contender, bool, NodeGroup)]) -> Vec<LoadTarget<'g>> {
    let (mut targets, mut base) = (Vec::new(), None);
    for (contender, is_persistent, group) in groups {
        let persistence = match (is_persistent, contender.is_redoubt) {
            (false, _) => "no persistence",
            (true, false) => "`everysec`",
            (true, true) => "default persistence",
        };
        let title = format!("{}, {persistence}", manual::title(contender.name));
        if !contender.is_redoubt {
            base = Some(targets.len());
            targets.push(LoadTarget { title, group, role: "master", base: None });
            continue;
        }
        targets.push(LoadTarget { title: format!("{title}, at the primary"), group, role: "master", base });
        if contender.name == "redoubt" {
            targets.push(LoadTarget {
                title: format!("{title}, through a replica"),
                group,
                role: "slave",
                base,
            });
        }
    }
    targets
}

/// Looks each time, because a stalled disk may have caused a failover.
fn with_role<'g>(group: &'g NodeGroup, role: &str) -> &'g BenchServer {
    until_some(role, || group.nodes.iter().find(|node| node.field("replication", "role") == role))
}

/// Waits for what the replicas and the saves have yet to do. That belongs to the run that caused it, and would disturb the next.
fn finish_work(group: &NodeGroup) -> Result<()> {
    let mut link = BenchClient::open(with_role(group, "master").port)?;
    link.call(&["SET", "mark", ""])?;
    link.call(&["WAIT", "2", "0"])?;
    let busy = ["aof_rewrite_in_progress:1", "aof_rewrite_scheduled:1", "rdb_bgsave_in_progress:1"];
    let is_idle = |node: &BenchServer| {
        node.ask("INFO persistence").is_some_and(|info| !busy.iter().any(|line| info.text().contains(line)))
    };
    until("no node saves", || group.nodes.iter().all(is_idle));
    Ok(())
}

/// Returns the microseconds of CPU for one request, and the requests per second.
fn measure(target: &LoadTarget<'_>, client: LoadClient, requests: f64) -> Result<(f64, f64)> {
    let port = with_role(target.group, target.role).port;
    let benchmark = |arguments: &str| {
        let mut command = Command::new("redis-benchmark");
        command.args(format!("--csv -p {port} -n {requests} {arguments}").split(' '));
        command
    };
    let mut command = match client {
        LoadClient::Strings(arguments, keys, size) => benchmark(&format!("-r {keys} -d {size} {arguments}")),
        LoadClient::Call(arguments) => benchmark(arguments),
        LoadClient::Script(script, arguments) => {
            let hash = BenchClient::open(port)?.call(&["SCRIPT", "LOAD", script])?;
            benchmark(&format!("-r 5000 EVALSHA {hash} {arguments}"))
        }
        LoadClient::BullMq => {
            let mut node = scripts::node("bullmq_rate.js").context("BullMQ is not installed")?;
            node.args([port.to_string(), requests.to_string()]);
            node
        }
    };
    // Valkey rewrites its file in a child.
    let cpu_us = || target.group.total(|node| Ok(node.cpu_us()? + node.children_cpu_us()?));
    let before = cpu_us()?;
    let csv = output(&mut command).with_context(|| target.title.clone())?;
    finish_work(target.group)?;
    // The name comes first, and may have any character.
    let rate = csv.trim().rsplit(',').nth(6).and_then(|text| text.trim_matches('"').parse().ok());
    Ok(((cpu_us()? - before) / requests, rate.with_context(|| format!("the load printed {csv}"))?))
}
