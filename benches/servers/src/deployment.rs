//! The cost of SET and GET on three nodes with failover, beside Valkey with two replicas.
//!
//! All servers and the load share two cores. The load comes from `load`, because `redis-benchmark` cannot send a WAIT after its SETs.

use super::link::BenchClient;
use super::load::{self, ExpectedCall, KEYS, Looper, RANDOM_KEY};
use super::nodes::NodeGroup;
use super::options::BenchOptions;
use super::report::{MarkdownTable, cell, in_turns, median_and_p99, median_of};
use super::server::{BenchServer, Contender};
use super::{BOTH_CORES, cluster, speed};
use anyhow::Result;
use std::time::{Duration, Instant};

const SET: ExpectedCall = ExpectedCall { words: &["SET", RANDOM_KEY, "xxxxxxxxxxxxxxxx"], reply: "+OK\r\n" };
const GET: ExpectedCall = ExpectedCall { words: &["GET", RANDOM_KEY], reply: "$16\r\nxxxxxxxxxxxxxxxx\r\n" };
const WAIT: ExpectedCall = ExpectedCall { words: &["WAIT", "2", "0"], reply: ":2\r\n" };
/// Length of one measurement at `--scale 1`.
const RUN: Duration = Duration::from_secs(1);

/// The shape of a load: its name, its connections, and the requests in each pipeline.
#[derive(Clone, Copy)]
struct LoadShape(&'static str, usize, usize);

const ONE: LoadShape = LoadShape("1 connection", 1, 1);
const FIFTY: LoadShape = LoadShape("50 connections", 50, 1);
const PIPELINED: LoadShape = LoadShape("50 connections, `-P 16`", 50, 16);

/// A column of a table: the servers whose work is counted, and the way in which clients use them.
struct LoadTarget<'g> {
    title: String,
    group: &'g NodeGroup,
    /// The node that clients connect to.
    node: usize,
    /// True if each pipeline ends with a WAIT for both replicas.
    waits: bool,
}

/// The result of one measurement. CPU time and context switches are those of all servers, for one request.
struct RequestCost {
    cpu_us: f64,
    switches: f64,
    per_second: f64,
    /// Median and 99th percentile of the microseconds until a pipeline is answered.
    latency: (f64, f64),
}

/// Measures and prints the tables.
pub(super) fn run(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    if options.wants("set") || options.wants("get") {
        requests(options, contenders)?;
    }
    if options.wants("idle") {
        cluster::idle(options, contenders)?;
    }
    Ok(())
}

fn requests(options: &BenchOptions, contenders: &[Contender]) -> Result<()> {
    let filled = |group: NodeGroup| speed::prefill_texts(&group.nodes[0], KEYS, 16).map(|()| group);
    let mut groups = Vec::new();
    for contender in contenders {
        eprintln!("deployment: starting {}", contender.name);
        let three = |settings| filled(NodeGroup::three(contender, BOTH_CORES, settings)?);
        let further = match contender.is_redoubt() {
            true => Some((
                three(&["--ha-acks", "local"])?,
                filled(NodeGroup::single(contender, BOTH_CORES, &[])?)?,
            )),
            false => None,
        };
        groups.push((contender.name, three(&[])?, further));
    }
    // The last column is the one that the others are compared with.
    groups.sort_by_key(|(_, _, further)| further.is_none());
    let (mut writes, mut reads) = (Vec::new(), Vec::new());
    for (name, three, further) in &groups {
        let target = |how, group| LoadTarget { title: format!("{name}{how}"), group, node: 0, waits: false };
        reads.push(target(", at the primary", three));
        if let Some((local, single)) = further {
            writes.extend([target("", three), target(", `ha-acks local`", local)]);
            reads.push(LoadTarget { node: 1, ..target(", through a replica", three) });
            reads.push(target(", single server", single));
        } else {
            writes.push(LoadTarget { waits: true, ..target(", SET and `WAIT 2 0`", three) });
            writes.push(target(", SET alone", three));
        }
    }
    if options.wants("set") {
        print_table(options, SET, &[ONE, FIFTY, PIPELINED], &writes)?;
    }
    if options.wants("get") {
        print_table(options, GET, &[FIFTY], &reads)?;
    }
    Ok(())
}

fn print_table(
    options: &BenchOptions,
    call: ExpectedCall,
    shapes: &[LoadShape],
    targets: &[LoadTarget<'_>],
) -> Result<()> {
    let command = call.words[0];
    let titles: Vec<&str> = targets.iter().map(|target| target.title.as_str()).collect();
    let mut table = MarkdownTable::new(&[command, ""], &titles);
    for shape in shapes {
        eprintln!("deployment: {command}, {}", shape.0);
        let runs = in_turns(options.repeats, targets, |target, _| {
            measure(target, call, *shape, RUN.mul_f64(options.scale))
        })?;
        let mut row = |load: &str, figure: &str, text: &dyn Fn(&[RequestCost]) -> String| {
            table.row(&[load.into(), figure.into()], &Vec::from_iter(runs.iter().map(|runs| text(runs))));
        };
        let last = &runs[runs.len() - 1][..];
        row(shape.0, "CPU, µs", &|runs| {
            let [own, base] = [runs, last].map(|runs| median_of(runs, |run| run.cpu_us));
            cell(&format!("{own:.1}"), (!std::ptr::eq(runs, last)).then_some(own / base))
        });
        row("", "requests per second", &|runs| {
            format!("{:.1}k", median_of(runs, |run| run.per_second) / 1e3)
        });
        row("", "latency p50, p99, µs", &|runs| {
            format!(
                "{:.0}, {:.0}",
                median_of(runs, |run| run.latency.0),
                median_of(runs, |run| run.latency.1)
            )
        });
        row("", "context switches", &|runs| format!("{:.3}", median_of(runs, |run| run.switches)));
    }
    println!(
        "CPU time and context switches of all servers for one {command}, median of {}; bold is relative to the last column:\n\n{table}",
        options.repeats
    );
    Ok(())
}

fn measure(
    target: &LoadTarget<'_>,
    call: ExpectedCall,
    LoadShape(_, connections, pipeline): LoadShape,
    time: Duration,
) -> Result<RequestCost> {
    let group = target.group;
    let mut calls = vec![call; pipeline];
    calls.extend(target.waits.then_some(WAIT));
    let open = |_| Looper::open(group.nodes[target.node].port, &calls);
    let loopers = (0..connections).map(open).collect::<Result<_>>()?;
    let mut link = BenchClient::open(group.nodes[0].port)?;
    // Work that replicas have yet to do belongs to the run that caused it.
    let mut await_replicas = || {
        link.call(&["SET", "mark", ""])?;
        link.call(&["WAIT", &(group.nodes.len() - 1).to_string(), "0"])
    };
    await_replicas()?;
    let (switches, cpu_us) = (group.total(BenchServer::context_switches)?, group.total(BenchServer::cpu_us)?);
    let began = Instant::now();
    let times = load::drive(loopers, time)?;
    let seconds = began.elapsed().as_secs_f64();
    await_replicas()?;
    let requests = (times.iter().map(Vec::len).sum::<usize>() * pipeline) as f64;
    Ok(RequestCost {
        cpu_us: (group.total(BenchServer::cpu_us)? - cpu_us) / requests,
        switches: (group.total(BenchServer::context_switches)? - switches) / requests,
        per_second: requests / seconds,
        latency: median_and_p99(&[times.concat()]),
    })
}
