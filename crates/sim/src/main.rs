//! Runs seeds until one fails or the time is over. `cargo xtask sim` calls it.

use redoubt_sim::{Kind, Outcome, Rule, Rules, run};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const USAGE: &str = "\
usage: cargo xtask sim [--seed N] [--minutes M] [--threads T] [--shards one|many|moving|readers] [--without RULE]

  --seed N         where to begin; alone: runs this seed and prints what happens in it
  --minutes M      runs seeds from there on for so long
  --threads T      on so many threads; all cores if not given
  --shards many    several shards instead of one; moving: and keys that move between them; readers: one, of whose nodes
                   some may not lead; elections: one, whose Raft leader is cut off again and again
  --without RULE   with a rule broken, by its name in crates/ha/src/rules.rs: something must be found
";

/// Between two lines of progress.
const PROGRESS: Duration = Duration::from_secs(10);

struct Options {
    seed: Option<u64>,
    minutes: Option<f64>,
    threads: usize,
    world: World,
}

/// What runs, and by which rules.
#[derive(Clone, Copy)]
struct World {
    kind: Kind,
    rules: Rules,
}

impl World {
    fn run(self, seed: u64, tracing: bool) -> Outcome {
        run(self.kind, seed, self.rules, tracing)
    }
}

fn main() -> ExitCode {
    let Some(options) = options(std::env::args().skip(1)) else {
        eprint!("{USAGE}");
        return ExitCode::from(2);
    };
    match options {
        Options { seed: Some(seed), minutes: None, world, .. } => replay(seed, world),
        Options { seed, minutes, threads, world } => {
            let minutes = Duration::from_secs_f64(minutes.unwrap_or(1.0) * 60.0);
            search(seed.unwrap_or(0), minutes, threads, world)
        }
    }
}

fn options(mut arguments: impl Iterator<Item = String>) -> Option<Options> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let world = World { kind: Kind::Single, rules: Rules::default() };
    let mut options = Options { seed: None, minutes: None, threads, world };
    while let Some(name) = arguments.next() {
        let value = arguments.next()?;
        match name.as_str() {
            "--seed" => options.seed = Some(value.parse().ok()?),
            "--minutes" => options.minutes = Some(value.parse().ok().filter(|minutes| *minutes > 0.0)?),
            "--threads" => options.threads = value.parse().ok().filter(|threads| *threads > 0)?,
            "--shards" => {
                let kinds = [
                    ("one", Kind::Single),
                    ("many", Kind::Sharded),
                    ("moving", Kind::Moving),
                    ("elections", Kind::Elections),
                    ("readers", Kind::Readers),
                ];
                options.world.kind = kinds.into_iter().find(|(name, _)| *name == value)?.1;
            }
            "--without" => {
                let mut rules = Rule::DESIGN.into_iter().chain(Rule::MENDED).chain(Rule::SLOTS);
                options.world.rules = Rules::without(rules.find(|rule| format!("{rule:?}") == value)?);
            }
            _ => return None,
        }
    }
    Some(options)
}

/// Prints everything that happens in one seed.
fn replay(seed: u64, world: World) -> ExitCode {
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
fn search(first: u64, time: Duration, threads: usize, world: World) -> ExitCode {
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
