//! Runs seeds until one fails or the time is over. `cargo xtask sim` calls it.

use redoubt_sim::{SafetyRule, SafetyRules, SimKind, SimOutcome, run};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const USAGE: &str = "\
usage: cargo xtask sim [--seed N] [--minutes M] [--threads T] [--shards one|many|moving|readers|witness] [--without RULE]

  --seed N         where to begin; alone: runs this seed and prints what happens in it
  --minutes M      runs seeds from there on for so long
  --threads T      on so many threads; all cores if not given
  --shards many    several shards instead of one; moving: and keys that move between them; readers: one, of whose nodes
                   some may not lead; elections: one, whose Raft leader is cut off again and again; witness: two
                   servers and a witness
  --without RULE   with a rule broken, by its name in crates/ha/src/rules.rs: something must be found
";

/// Between two lines of progress.
const PROGRESS: Duration = Duration::from_secs(10);

/// Command-line options of the simulator: the seed, the duration of the search, the number of threads and the variant
/// to run.
struct SimulatorOptions {
    seed: Option<u64>,
    minutes: Option<f64>,
    threads: usize,
    world: SimVariant,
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
    let Some(options) = options(std::env::args().skip(1)) else {
        eprint!("{USAGE}");
        return ExitCode::from(2);
    };
    match options {
        SimulatorOptions { seed: Some(seed), minutes: None, world, .. } => replay(seed, world),
        SimulatorOptions { seed, minutes, threads, world } => {
            let minutes = Duration::from_secs_f64(minutes.unwrap_or(1.0) * 60.0);
            search(seed.unwrap_or(0), minutes, threads, world)
        }
    }
}

fn options(mut arguments: impl Iterator<Item = String>) -> Option<SimulatorOptions> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let world = SimVariant { kind: SimKind::Single, rules: SafetyRules::default() };
    let mut options = SimulatorOptions { seed: None, minutes: None, threads, world };
    while let Some(name) = arguments.next() {
        let value = arguments.next()?;
        match name.as_str() {
            "--seed" => options.seed = Some(value.parse().ok()?),
            "--minutes" => options.minutes = Some(value.parse().ok().filter(|minutes| *minutes > 0.0)?),
            "--threads" => options.threads = value.parse().ok().filter(|threads| *threads > 0)?,
            "--shards" => {
                let kinds = [
                    ("one", SimKind::Single),
                    ("many", SimKind::Sharded),
                    ("moving", SimKind::Moving),
                    ("elections", SimKind::Elections),
                    ("readers", SimKind::Readers),
                    ("witness", SimKind::Witness),
                ];
                options.world.kind = kinds.into_iter().find(|(name, _)| *name == value)?.1;
            }
            "--without" => {
                let mut rules =
                    SafetyRule::DESIGN.into_iter().chain(SafetyRule::MENDED).chain(SafetyRule::SLOTS);
                options.world.rules = SafetyRules::without(rules.find(|rule| format!("{rule:?}") == value)?);
            }
            _ => return None,
        }
    }
    Some(options)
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
