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

    /// Lets the time of a key pass without removing the key. A missing key becomes an expired string.
    fn outdate(&mut self, db: usize, key: &[u8]) {
        let at = (self.primary.now_ms + 1).to_string();
        for words in [&[b"SET", key, b"old", b"NX"][..], &[b"PEXPIREAT", key, at.as_bytes()]] {
            self.call(db, &words.iter().map(|word| word.to_vec()).collect());
        }
        self.primary.now_ms += 1;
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

/// The removal of an expired key is logged when a call comes across it, and must not follow the call's own effect.
#[test]
fn effects_reproduce_state_where_a_call_finds_its_keys_expired() {
    let mut failures = Vec::new();
    for conversation in scripts::conversations() {
        // Each key of a call in turn, so that a destination has expired while its sources have not.
        for position in [0, 1, usize::MAX] {
            let mut pair = ReplicatedPair::new(&scripts::settings(&conversation));
            for (db, words) in scripts::calls(&conversation) {
                let Some(trace) = pair.call(db, &words).filter(|trace| !trace.effects.is_empty()) else {
                    continue;
                };
                let Some(key) = trace.declared.get(position).or(trace.declared.last()) else { continue };
                pair.outdate(db, &words[key.index]);
                pair.call(db, &words);
                if let Err(error) = pair.check() {
                    failures.push(format!("{}: {error}", scripts::shown(&words)));
                    break;
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
