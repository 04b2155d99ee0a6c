//! `effects_reproduce_state`: what a write leaves in the log makes the same data on a replica whose clock, seed and
//! settings are others.

use super::bench::{CallTrace, GuardKeyspace, GuardWords, differences};
use super::scripts::{self, GuardStep};
use redoubt_commands::Settings;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Unix ms at which the primaries' clocks start.
const NOW_MS: i64 = 1_700_000_000_000;
/// Offset of a replica's clock. Keys expire there only through the log.
const OFF_MS: i64 = 3_600_000;

/// A keyspace, and those that follow its log.
struct ReplicatedPair {
    primary: GuardKeyspace,
    replica: GuardKeyspace,
    /// Follows what `replica` logs in turn, as the replica of a slot migration's target does. Its clock is behind.
    indirect: GuardKeyspace,
}

impl ReplicatedPair {
    fn new(settings: &Settings) -> ReplicatedPair {
        let primary = GuardKeyspace::new(1, NOW_MS, settings);
        let replica = GuardKeyspace::follower(99, NOW_MS + OFF_MS, &other_than(settings));
        ReplicatedPair { primary, replica, indirect: GuardKeyspace::follower(7, NOW_MS - OFF_MS, settings) }
    }

    /// Lets the time of a key pass without removing the key. A missing key becomes an expired string.
    fn outdate(&mut self, db: usize, key: &[u8]) {
        let at = (self.primary.now_ms + 1).to_string();
        for words in [&[b"SET", key, b"old", b"NX"][..], &[b"PEXPIREAT", key, at.as_bytes()]] {
            self.call(db, &words.iter().map(|word| word.to_vec()).collect());
        }
        self.primary.now_ms += 1;
    }

    /// Lets the time of up to `most` fields or members of a key pass without removing them.
    fn outdate_parts(&mut self, db: usize, key: &[u8], most: usize) {
        let Some(([command, token], mut parts)) = self.primary.parts(db, key) else { return };
        parts.truncate(most);
        let (at, count) = ((self.primary.now_ms + 1).to_string(), parts.len().to_string());
        let head: GuardWords = vec![command.into(), key.into(), at.into(), token.into(), count.into()];
        assert_eq!(self.call(db, &[head, parts].concat()).map(|trace| trace.error), Some(None));
        self.primary.now_ms += 1;
    }

    fn follow(&mut self, effects: &[(usize, GuardWords)]) {
        for (db, words) in effects {
            self.replica.relay(*db, words).iter().for_each(|(db, words)| self.indirect.apply(*db, words));
        }
    }

    fn call(&mut self, db: usize, words: &GuardWords) -> Option<CallTrace> {
        let trace = self.primary.run(db, words)?;
        self.follow(&trace.effects);
        Some(trace)
    }

    /// Fails with the differences between primary and replica, if any.
    fn check(&self) -> Result<(), String> {
        let now = self.primary.now_ms;
        let expected = self.primary.dump(now);
        let differences =
            [&self.replica, &self.indirect].map(|copy| differences(&expected, &copy.dump(now))).concat();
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

/// Returns a replica's settings, which differ from its primary's wherever they may. A new field has to be classed here.
fn other_than(primary: &Settings) -> Settings {
    static UNUSUAL: LazyLock<Settings> = LazyLock::new(|| {
        let settings = [
            ("hash-max-listpack-entries", "1"),
            ("list-max-listpack-size", "1"),
            ("set-max-intset-entries", "1"),
            ("set-max-listpack-entries", "1"),
            ("zset-max-listpack-entries", "1"),
            ("stream-node-max-entries", "1"),
            ("ts-retention-policy", "1"),
            ("ts-duplicate-policy", "sum"),
            ("ts-chunk-size-bytes", "48"),
            ("ts-ignore-max-time-diff", "1000"),
            ("ts-ignore-max-val-diff", "1000"),
            ("ts-compaction-policy", "max:1s:1h"),
            ("ts-encoding", "uncompressed"),
            ("bf-error-rate", "0.3"),
            ("bf-expansion-factor", "0"),
            ("cf-bucket-size", "9"),
            ("cf-max-expansions", "1"),
        ];
        scripts::settings_of(settings)
    });
    let Settings { encoding, extensions, .. } = UNUSUAL.clone();
    Settings {
        encoding,
        extensions,
        bulk_len_max: 1,
        reply_bytes_max: 1,
        rdb_version: 9,
        lazy_user_del: !primary.lazy_user_del,
        lazy_user_flush: !primary.lazy_user_flush,
        lfu: !primary.lfu,
        lrm: !primary.lrm,
        as_redis_8: !primary.as_redis_8,
        as_redis_8_6: !primary.as_redis_8_6,
        producers: redoubt_store::types::stream::Producers::new(7, 1),
        in_cluster: primary.in_cluster,
        // As in Redis, it decides the bytes of a HyperLogLog, though not its registers.
        hll_sparse_bytes_max: primary.hll_sparse_bytes_max,
    }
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
    scripts::settings_of(limits)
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

/// A write must log the removal of everything that it treats as expired, also of keys that it does not name.
#[test]
fn effects_reproduce_state_where_anything_that_a_write_reads_has_expired() {
    const KEYS_MAX: usize = 6;
    let mut failures = Vec::new();
    for conversation in scripts::conversations() {
        let settings = scripts::settings(&conversation);
        let (mut ahead, mut earlier) = (GuardKeyspace::new(1, NOW_MS, &settings), Vec::new());
        for (db, words) in scripts::calls(&conversation) {
            let Some(trace) = ahead.run(db, &words) else { continue };
            let touches =
                trace.touches.iter().filter(|_| trace.command.spec.is_write() && trace.error.is_none());
            let keys: BTreeSet<_> = touches.map(|touch| (touch.db, &touch.key)).collect();
            for (key_db, key) in keys.into_iter().take(KEYS_MAX) {
                // The whole key, one of its parts, and all of them.
                for parts in [0, 1, usize::MAX] {
                    let mut pair = ReplicatedPair::new(&settings);
                    earlier.iter().for_each(|(db, words)| drop(pair.call(*db, words)));
                    let has_parts = pair.primary.parts(key_db, key).is_some();
                    match parts {
                        0 => pair.outdate(key_db, key),
                        most => pair.outdate_parts(key_db, key, most),
                    }
                    pair.call(db, &words);
                    let (call, key) = (scripts::shown(&words), key.escape_ascii());
                    failures.extend(
                        pair.check().err().map(|error| format!("{call}, with {key} expired: {error}")),
                    );
                    if !has_parts {
                        break;
                    }
                }
            }
            if !trace.effects.is_empty() {
                earlier.push((db, words));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
