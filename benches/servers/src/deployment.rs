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
use std::rc::Rc;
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
#[derive(Clone)]
struct LoadTarget {
    title: String,
    group: Rc<NodeGroup>,
    /// The node that clients connect to.
    node: usize,
    /// True if each pipeline ends with a WAIT for both replicas.
    waits: bool,
}

impl LoadTarget {
    /// Creates the keys, and returns a column for clients of the primary.
    fn filled(contender: &Contender, group: NodeGroup) -> Result<LoadTarget> {
        speed::prefill_texts(&group.nodes[0], KEYS, 16)?;
        Ok(LoadTarget { title: contender.name.into(), group: Rc::new(group), node: 0, waits: false })
    }

    /// Returns another column for the same servers.
    fn named(&self, variant: &str) -> LoadTarget {
        LoadTarget { title: format!("{}, {variant}", self.title), ..self.clone() }
    }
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
    let tables = [
        ("set", writes as fn(_, _) -> _),
        ("get", reads),
        ("applications", super::applications::table),
        ("idle", cluster::idle),
    ];
    let mut chosen = tables.into_iter().filter(|(name, _)| options.wants(name));
    chosen.try_for_each(|(_, table)| table(options, contenders).map(MarkdownTable::print))
}

/// Measures SET, and returns the table.
pub(super) fn writes(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let mut targets = Vec::new();
    for contender in peers_last(contenders) {
        let three = LoadTarget::filled(contender, NodeGroup::three(contender, BOTH_CORES, &[])?)?;
        if contender.is_redoubt() {
            let local = NodeGroup::three(contender, BOTH_CORES, &["--ha-acks", "local"])?;
            targets.extend([three, LoadTarget::filled(contender, local)?.named("`ha-acks local`")]);
        } else {
            targets.extend([
                LoadTarget { waits: true, ..three.named("SET and `WAIT 2 0`") },
                three.named("SET alone"),
            ]);
        }
    }
    table(options, SET, &[ONE, FIFTY, PIPELINED], &targets)
}

/// Measures GET, and returns the table.
pub(super) fn reads(options: &BenchOptions, contenders: &[Contender]) -> Result<MarkdownTable> {
    let mut targets = Vec::new();
    for contender in peers_last(contenders) {
        let three = LoadTarget::filled(contender, NodeGroup::three(contender, BOTH_CORES, &[])?)?;
        targets.push(three.named("at the primary"));
        if contender.is_redoubt() {
            let single = LoadTarget::filled(contender, NodeGroup::single(contender, BOTH_CORES, &[])?)?;
            targets.extend([
                LoadTarget { node: 1, ..three.named("through a replica") },
                single.named("single server"),
            ]);
        }
    }
    table(options, GET, &[FIFTY], &targets)
}

/// Orders the servers for a table whose last column is the one that the others are compared with.
fn peers_last(contenders: &[Contender]) -> impl Iterator<Item = &Contender> {
    let (ours, peers): (Vec<_>, Vec<_>) = contenders.iter().partition(|contender| contender.is_redoubt());
    ours.into_iter().chain(peers)
}

fn table(
    options: &BenchOptions,
    call: ExpectedCall,
    shapes: &[LoadShape],
    targets: &[LoadTarget],
) -> Result<MarkdownTable> {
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
    Ok(table.with_caption(format!(
        "CPU time and context switches of all servers for one {command}, median of {}; bold is relative to the last column:",
        options.repeats
    )))
}

fn measure(
    target: &LoadTarget,
    call: ExpectedCall,
    LoadShape(_, connections, pipeline): LoadShape,
    time: Duration,
) -> Result<RequestCost> {
    let group = &target.group;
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
