//! One deployment with default settings and full memory, whose processes live for a whole soak. Their use of resources must level off.
//!
//! No node restarts, because that would hide a leak.

mod traffic;
mod usage;

use crate::deployment::PATIENCE;
use crate::{E2eDeployment, E2eOptions, comparison};
use anyhow::{Context, Result, ensure};
use clap::Args;
use redoubt_tests::process::StopGuard;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use traffic::NodeVisitor;
use usage::UsageHistory;

/// The time in which the clients write as much as the data's size, so that each third of a judged run has a rewrite of the files.
const TURNOVER: Duration = Duration::from_secs(8 * 60);
/// The shortest run whose use of resources is judged.
const JUDGED_TIME_MIN: Duration = Duration::from_secs(30 * 60);
const SAMPLE_PERIOD: Duration = Duration::from_secs(2);

/// Options of a run.
#[derive(Clone, Debug, Args)]
pub struct EnduranceOptions {
    /// The server program
    #[arg(long = "server", value_name = "PATH", value_parser = |path: &str| std::fs::canonicalize(path))]
    pub program: Option<PathBuf>,
    /// The `maxmemory` of each node
    #[arg(long, default_value = "1100")]
    pub megabytes: u64,
    /// Samples, two seconds apart, between two events such as a failover
    #[arg(long, default_value = "30")]
    pub samples_per_event: usize,
    /// The seed of calls and events
    #[arg(long, default_value = "1")]
    pub seed: u64,
}

/// Something that happens to the deployment and ends no process.
#[derive(Clone, Copy, Debug)]
enum LifeEvent {
    AllSave,
    PrimaryFreezes,
    ReplicaFreezes,
    /// A command for the primary.
    Command(&'static str),
}

const EVENTS: [LifeEvent; 6] = [
    // First, because a node's own first snapshot comes after an hour, and would look like growth.
    LifeEvent::AllSave,
    LifeEvent::PrimaryFreezes,
    LifeEvent::Command("CLIENT KILL TYPE replica"),
    LifeEvent::ReplicaFreezes,
    LifeEvent::Command("FAILOVER"),
    LifeEvent::Command("CLIENT KILL TYPE normal"),
];

/// Fills a deployment, and uses it until `is_over`, which gets the number of events so far. Returns the report.
///
/// # Errors
/// When a node ends, a write is lost or doubled, the copies differ, or the use of a resource still grows.
pub fn run(options: &EnduranceOptions, is_over: impl Fn(usize) -> bool) -> Result<String> {
    let mut deployment = start(options)?;
    let outcome = live(&mut deployment, options, is_over);
    deployment.keep |= outcome.is_err();
    drop(deployment);
    comparison::passes().and(outcome)
}

fn start(options: &EnduranceOptions) -> Result<E2eDeployment> {
    let settings = E2eOptions { program: options.program.clone(), ..E2eOptions::default() }
        .with("maxmemory", &format!("{}mb", options.megabytes))
        .with("maxmemory-policy", "volatile-lru");
    let mut deployment = E2eDeployment::prepare(&settings).context("loopback needs no rights")?;
    for node in &mut deployment.nodes {
        node.has_test_settings = false;
        ["save", "appendonly", "appendfsync"].into_iter().for_each(|name| node.unset(name));
    }
    (0..settings.nodes).for_each(|node| deployment.start_node(node));
    deployment.wait_ready()?;
    Ok(deployment)
}

fn live(
    deployment: &mut E2eDeployment,
    options: &EnduranceOptions,
    is_over: impl Fn(usize) -> bool,
) -> Result<String> {
    let addresses = deployment.addresses();
    let visitor = |(number, address)| NodeVisitor::new(address, options.seed * 10 + number);
    let mut visitors = Vec::from_iter((0..).zip(addresses).map(visitor));
    while deployment.nodes.iter().all(|node| matches!(&*node.field("stats", "evicted_keys"), "" | "0")) {
        let primary = deployment.wait_primary()?;
        visitors[primary].write_cache(options.megabytes << 12);
    }
    let bytes_per_second = (options.megabytes << 20) / TURNOVER.as_secs() / visitors.len() as u64;
    let (begun, ended) = (Instant::now(), AtomicBool::new(false));
    let (history, visits) = std::thread::scope(|scope| {
        let stop = StopGuard(&ended);
        let spawn = |visitor: NodeVisitor| {
            let ended = &ended;
            scope.spawn(move || visitor.run(bytes_per_second, ended))
        };
        let threads = Vec::from_iter(visitors.into_iter().map(spawn));
        let history = observe(deployment, options, |events| is_over(events) || ended.load(Relaxed));
        drop(stop);
        let visits = threads.into_iter().map(|thread| thread.join().expect("a visitor does not panic"));
        (history, visits.sum::<Result<u64>>())
    });
    let (history, visits, time) = (history?, visits?, begun.elapsed());
    let lived = format!("{visits} visits in {:.0} minutes, each counted once", time.as_secs_f64() / 60.0);
    if time < JUDGED_TIME_MIN {
        return Ok(format!("{lived}; too short to judge the use of resources"));
    }
    std::fs::write(deployment.dir.join("samples.txt"), history.lines())?;
    let (table, growing) = history.judge();
    ensure!(growing.is_empty(), "{table}\nstill growing: {}", growing.join(", "));
    Ok(format!("{table}\n{lived}; the use of all resources has levelled off"))
}

/// Takes samples and causes events until `is_over`.
fn observe(
    deployment: &mut E2eDeployment,
    options: &EnduranceOptions,
    is_over: impl Fn(usize) -> bool,
) -> Result<UsageHistory> {
    let (mut history, mut events) = (UsageHistory::default(), 0);
    while !is_over(events) {
        // A full sync of a gigabyte beside other jobs takes longer than the usual patience.
        let primary = deployment.until("all three are in sync", 10 * PATIENCE, |all| {
            all.primary().filter(|node| all.facts(*node).is_some_and(|ha| ha.number("ha_in_sync") == 3))
        })?;
        cause(deployment, primary, EVENTS[events % EVENTS.len()])?;
        events += 1;
        for _ in (0..options.samples_per_event).take_while(|_| !is_over(events - 1)) {
            std::thread::sleep(SAMPLE_PERIOD);
            history.sample(&deployment.nodes);
        }
    }
    deployment.wait_ready()?;
    Ok(history)
}

fn cause(deployment: &mut E2eDeployment, primary: usize, event: LifeEvent) -> Result<()> {
    match event {
        LifeEvent::AllSave => {
            for node in 0..deployment.nodes.len() {
                deployment.until("the node saves", 10 * PATIENCE, |all| {
                    all.nodes[node].ask("BGSAVE SCHEDULE").filter(|reply| !reply.is_error())
                })?;
            }
        }
        LifeEvent::PrimaryFreezes => {
            deployment.nodes[primary].signal("STOP");
            deployment.wait_other_primary(primary)?;
            deployment.nodes[primary].signal("CONT");
        }
        LifeEvent::ReplicaFreezes => {
            let replica = (primary + 1) % 3;
            deployment.nodes[replica].signal("STOP");
            deployment.until("the frozen replica leaves the in-sync set", PATIENCE, |all| {
                (all.facts(all.primary()?)?.number("ha_in_sync") < 3).then_some(())
            })?;
            deployment.nodes[replica].signal("CONT");
        }
        // The node may refuse, because it has lost its role meanwhile.
        LifeEvent::Command(line) => drop(deployment.nodes[primary].ask(line)),
    }
    Ok(())
}
