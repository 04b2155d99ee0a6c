//! Histories of three real members on faulty disks, whose steps come from a seed (CONTRIBUTING.md). They drive the members only
//! with commands, and judge them only by replies and INFO.

mod calls;
mod held_read;
mod history;
mod hung_disk;
mod model;
mod node;
mod proxy;
mod steps;
mod traps;

use history::{GeneratedHistory, PersistenceChoice};
use redoubt_config::Config;

/// The number of steps that the soak adds to a history once it has had each kind.
const SOAK_STEPS: u32 = 3;

fn run(persistence: PersistenceChoice) {
    redoubt_effort::seeds(1).for_each(|case| run_history(persistence, case + 1));
}

fn run_history(persistence: PersistenceChoice, seed: u64) {
    // Another test of this process may have begun the log.
    let _ = redoubt_os::logging::init(&Config::new().values());
    println!("{persistence:?}: the history of REDOUBT_SEED={seed}");
    let rng = fastrand::Rng::with_seed(((seed - 1) << 8) | persistence as u64).fork();
    let configured = if seed.is_multiple_of(3) { PersistenceChoice::Off } else { persistence };
    let mut history = GeneratedHistory::new(persistence, configured, rng);
    history.begin(configured);
    history.take_steps(if seed == 1 { 0 } else { SOAK_STEPS });
}

#[test]
fn with_appendfsync_always() {
    run(PersistenceChoice::Always);
}

#[test]
fn with_appendfsync_everysec() {
    run(PersistenceChoice::Everysec);
}

#[test]
fn with_appendfsync_no() {
    run(PersistenceChoice::NoSync);
}

#[test]
fn with_snapshots() {
    run(PersistenceChoice::Snapshots);
}

#[test]
fn without_persistence() {
    run(PersistenceChoice::Off);
}
