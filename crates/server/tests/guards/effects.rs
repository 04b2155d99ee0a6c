//! `effects_reproduce_state`: what a write leaves in the log makes the same data on a replica whose clock and seed are
//! others.

use super::bench::{CallTrace, GuardKeyspace, GuardWords, differences};
use super::scripts::{self, GuardStep};
use crate::common::config_of;
use redoubt_commands::Settings;

/// Unix ms at which the primaries' clocks start.
const NOW_MS: i64 = 1_700_000_000_000;
/// Offset of a replica's clock. Keys expire there only through the log.
const OFF_MS: i64 = 3_600_000;

/// Two keyspaces, of which one follows the other's log.
struct ReplicatedPair {
    primary: GuardKeyspace,
    replica: GuardKeyspace,
}

impl ReplicatedPair {
    fn new(settings: &Settings) -> ReplicatedPair {
        let primary = GuardKeyspace::new(1, NOW_MS, settings);
        ReplicatedPair { primary, replica: GuardKeyspace::follower(99, NOW_MS + OFF_MS, settings) }
    }

    fn follow(&mut self, effects: &[(usize, GuardWords)]) {
        effects.iter().for_each(|(db, words)| self.replica.apply(*db, words));
    }

    fn call(&mut self, db: usize, words: &GuardWords) -> Option<CallTrace> {
        let trace = self.primary.run(db, words)?;
        self.follow(&trace.effects);
        Some(trace)
    }

    /// Fails with the differences between primary and replica, if any.
    fn check(&self) -> Result<(), String> {
        let now = self.primary.now_ms;
        let differences = differences(&self.primary.dump(now), &self.replica.dump(now));
        if differences.is_empty() { Ok(()) } else { Err(differences.join("\n")) }
    }
}

#[test]
fn effects_reproduce_state_of_random_sequences() {
    scripts::random(|steps| {
        let mut pair = ReplicatedPair::new(&small());
        let mut told = String::new();
        for step in steps {
            match step {
                GuardStep::Wait(ms) => {
                    pair.primary.now_ms += ms;
                    pair.replica.now_ms += ms;
                    told += &format!("wait {ms}\n");
                }
                GuardStep::Call(words) => {
                    told += &format!("> {}\n", scripts::shown(words));
                    pair.call(0, words);
                }
            }
        }
        pair.check().map_err(|error| format!("\n{told}{error}"))
    });
}

/// Small limits, so that short sequences cross from one encoding to the next.
fn small() -> Settings {
    let limits = [
        ("hash-max-listpack-entries", "4"),
        ("list-max-listpack-size", "4"),
        ("set-max-intset-entries", "4"),
        ("set-max-listpack-entries", "4"),
        ("zset-max-listpack-entries", "4"),
        ("stream-node-max-entries", "4"),
        ("lazyfree-lazy-user-del", "yes"),
    ];
    config_of(&[&limits]).command_settings()
}

#[test]
fn effects_reproduce_state_of_conversations() {
    for conversation in scripts::conversations() {
        let mut pair = ReplicatedPair::new(&scripts::settings(&conversation));
        for (db, words) in scripts::calls(&conversation) {
            pair.call(db, &words);
            if let Err(error) = pair.check() {
                panic!("{}: after {}:\n{error}", conversation.path.display(), scripts::shown(&words));
            }
            pair.primary.now_ms += 1;
            pair.replica.now_ms += 1;
        }
    }
}
