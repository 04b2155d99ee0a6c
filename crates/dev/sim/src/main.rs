//! Runs seeds until one fails or the time is over. `cargo xtask sim` calls it.

use clap::Parser;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use redoubt_sim::{SafetyRule, SafetyRules, SimKind, SimOutcome, run};
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Between two lines of progress.
const PROGRESS: Duration = Duration::from_secs(10);

/// The values of `--shards`, each with its help text.
const KINDS: [(&str, SimKind, &str); 13] = [
    ("one", SimKind::Single, "one shard"),
    ("many", SimKind::Sharded, "several shards"),
    ("moving", SimKind::Moving, "several shards, and keys that move between them"),
    ("readers", SimKind::Readers, "one shard, some of whose nodes may not lead"),
    ("elections", SimKind::Elections, "one shard, whose Raft leader is cut off again and again"),
    ("witness", SimKind::Witness, "two servers and a witness"),
    ("repairs", SimKind::Repairs, "second faults during full syncs, loads and recoveries"),
    ("zones", SimKind::Zones, "lost zones, a wrong clock, copied folders and a second deployment"),
    ("outage", SimKind::Outage, "a power cut after which a minority stays off"),
    ("branches", SimKind::Branches, "abandoned epochs, and power cuts just after a failover"),
    ("changes", SimKind::Changes, "growth, shrinking and new nodes, with slow syncs and shuffled addresses"),
    ("firewalls", SimKind::Firewalls, "silent deaths, and cuts that depend on who has dialled which port"),
    ("sickness", SimKind::Sickness, "machines that are alive and unfit"),
];

/// Simulates whole deployments under faults, on virtual time.
#[derive(Parser)]
#[command(bin_name = "cargo xtask sim")]
struct SimulatorOptions {
    /// The first seed. Without --minutes, runs only this seed and prints what happens in it
    #[arg(long)]
    seed: Option<u64>,
    /// Runs one seed after the other for so long [default: 1]
    #[arg(long, value_parser = minutes)]
    minutes: Option<Duration>,
    /// Threads that run seeds [default: one for each core]
    #[arg(long)]
    threads: Option<NonZero<usize>>,
    /// The kind of deployment
    #[arg(long, default_value = "one", value_parser = kinds())]
    shards: SimKind,
    /// Forms one cluster of so many nodes, takes a zone away, and prints times and messages
    #[arg(long)]
    nodes: Option<usize>,
    /// Breaks the rule of this name in crates/control/ha/src/rules.rs, so that some seed must fail
    #[arg(long, value_name = "RULE", value_parser = rule)]
    without: Option<SafetyRule>,
}

/// The kind of deployment to simulate, and the rules to enforce.
#[derive(Clone, Copy)]
struct SimVariant {
    kind: SimKind,
    rules: SafetyRules,
}

impl SimVariant {
    fn run(self, seed: u64, tracing: bool) -> SimOutcome {
        run(self.kind, seed, self.rules, tracing)
    }
}

fn main() -> ExitCode {
    let options = SimulatorOptions::parse();
    if let Some(nodes) = options.nodes {
        let outcome = redoubt_sim::measure_size(nodes);
        let (Ok(text) | Err(text)) = &outcome;
        println!("{text}");
        return ExitCode::from(u8::from(outcome.is_err()));
    }
    let rules = options.without.map_or_else(SafetyRules::default, SafetyRules::without);
    let world = SimVariant { kind: options.shards, rules };
    let threads = options.threads.or(std::thread::available_parallelism().ok()).map_or(1, usize::from);
    match (options.seed, options.minutes) {
        (Some(seed), None) => replay(seed, world),
        (seed, time) => search(seed.unwrap_or(0), time.unwrap_or(Duration::from_secs(60)), threads, world),
    }
}

fn minutes(text: &str) -> Result<Duration, &'static str> {
    let time = text.parse().ok().and_then(|minutes: f64| Duration::try_from_secs_f64(minutes * 60.0).ok());
    time.filter(|time| !time.is_zero()).ok_or("expected a number above 0")
}

fn kinds() -> impl TypedValueParser<Value = SimKind> {
    PossibleValuesParser::new(KINDS.map(|(name, _, help)| PossibleValue::new(name).help(help)))
        .map(|name| KINDS.iter().find(|kind| kind.0 == name).expect("clap has checked the name").1)
}

fn rule(name: &str) -> Result<SafetyRule, &'static str> {
    let mut rules = SafetyRule::DESIGN
        .into_iter()
        .chain(SafetyRule::MENDED)
        .chain(SafetyRule::SLOTS)
        .chain(SafetyRule::PLACEMENT)
        .chain([SafetyRule::Contact]);
    rules.find(|rule| format!("{rule:?}") == name).ok_or("there is no such rule")
}

/// Prints everything that happens in one seed.
fn replay(seed: u64, world: SimVariant) -> ExitCode {
    let outcome = world.run(seed, true);
    for line in &outcome.trace {
        println!("{line}");
    }
    match outcome.violation {
        Some(violation) => {
            println!("seed {seed} fails: {violation}");
            ExitCode::FAILURE
        }
        None => {
            println!(
                "seed {seed} passes: {} replies, {} epochs, well {:.1} s after the last fault",
                outcome.acknowledged,
                outcome.failovers,
                outcome.healed_after as f64 / 1e6
            );
            ExitCode::SUCCESS
        }
    }
}

/// Runs one seed after the other.
fn search(first: u64, time: Duration, threads: usize, world: SimVariant) -> ExitCode {
    let (next, failed, over) = (AtomicU64::new(first), AtomicU64::new(u64::MAX), AtomicBool::new(false));
    let begun = Instant::now();
    let work = || {
        while !over.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if world.run(seed, false).violation.is_some() {
                failed.fetch_min(seed, Ordering::Relaxed);
                over.store(true, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
        let mut told = begun;
        while begun.elapsed() < time && !over.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(50));
            if told.elapsed() >= PROGRESS {
                told = Instant::now();
                report(first, next.load(Ordering::Relaxed), begun);
            }
        }
        over.store(true, Ordering::Relaxed);
    });
    report(first, next.load(Ordering::Relaxed), begun);
    match failed.load(Ordering::Relaxed) {
        u64::MAX => ExitCode::SUCCESS,
        seed => replay(seed, world),
    }
}

fn report(first: u64, next: u64, begun: Instant) {
    let (seeds, seconds) = (next - first, begun.elapsed().as_secs_f64());
    println!("seeds {first} to {next}: {seeds} in {seconds:.0} s, {:.0} per second", seeds as f64 / seconds);
}
