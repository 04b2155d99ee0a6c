//! Runs data commands on a keyspace in this process, with a clock and a seed of its own.

use redoubt_commands::keys::{KeyAt, KeyList, keys_of};
use redoubt_commands::spec::{Propagate, Run, internal};
use redoubt_commands::{Args, Command, Context, Settings, find};
use redoubt_replicator::digest::Digest;
use redoubt_resp::Reply;
use redoubt_store::{Keyspace, Touch, Txn, ValueRef};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Words of a call.
pub(crate) type GuardWords = Vec<Vec<u8>>;

/// A keyspace and what handlers need beside it.
pub(crate) struct GuardKeyspace {
    pub(crate) space: Arc<Keyspace>,
    settings: Settings,
    rng: fastrand::Rng,
    /// Unix time, milliseconds.
    pub(crate) now_ms: i64,
    /// Nothing expires by its clock.
    pub(crate) follows: bool,
}

/// Result and effects of one call.
pub(crate) struct CallTrace {
    pub(crate) command: &'static Command,
    /// The error it answered with.
    pub(crate) error: Option<String>,
    /// Commands for the log: database and words.
    pub(crate) effects: Vec<(usize, GuardWords)>,
    /// Changes it counted.
    pub(crate) dirty: u64,
    /// True if the call accessed anything for writing.
    pub(crate) touched: bool,
    /// True if something was freed lazily, or clients were signalled.
    pub(crate) left_overs: bool,
    /// Keys it looked at or wrote.
    pub(crate) touches: Vec<Touch>,
    /// Keys its key specs name.
    pub(crate) declared: Vec<KeyAt>,
    /// Keys that those were linked with, if its row lets it follow links.
    pub(crate) linked: Vec<Box<[u8]>>,
}

/// Type, digest and expiry by database and key.
pub(crate) type Dump = BTreeMap<(usize, Vec<u8>), (&'static str, String, Option<i64>)>;

impl GuardKeyspace {
    pub(crate) fn new(seed: u64, now_ms: i64, settings: &Settings) -> GuardKeyspace {
        GuardKeyspace {
            space: Arc::new(Keyspace::new(16, 1, seed)),
            settings: settings.clone(),
            rng: fastrand::Rng::with_seed(seed),
            now_ms,
            follows: false,
        }
    }

    /// Creates a keyspace that replays another's log.
    pub(crate) fn follower(seed: u64, now_ms: i64, settings: &Settings) -> GuardKeyspace {
        GuardKeyspace { follows: true, ..GuardKeyspace::new(seed, now_ms, settings) }
    }

    /// Runs a call; None when it is none of a data command.
    pub(crate) fn run<W: AsRef<[u8]>>(&mut self, db: usize, words: &[W]) -> Option<CallTrace> {
        let words: Vec<&[u8]> = words.iter().map(AsRef::as_ref).collect();
        let args = Args::new(&words);
        let command = find(&args).ok()?;
        let Run::Data(handler) = command.spec.run else { return None };
        command.check_arity(args.len()).ok()?;
        let mut declared = KeyList::new();
        let _ = keys_of(command.spec, &args, &mut declared);
        let mut txn = Txn::new(&self.space, self.now_ms, self.rng.fork());
        txn.set_db(db);
        txn.effects.enable(true);
        if self.follows {
            txn.judge_nothing();
        }
        txn.acquire(self.space.all_partitions());
        let mut linked = Vec::new();
        for key in declared.iter().filter(|_| command.spec.flags.has(internal::LINKED_KEYS)) {
            if let Some(ValueRef::Extension(value)) = txn.view(&txn.key(words[key.index])) {
                value.links(&mut |name| linked.push(name.into()));
            }
        }
        txn.recorder.start();
        let mut ctx = Context::new(txn, &self.settings, &mut self.rng);
        if self.follows {
            ctx.call_bytes = 0;
        }
        let mut out = Vec::new();
        let outcome = handler(&mut ctx, &args, &mut Reply::new(&mut out, false));
        let txn = &mut ctx.txn;
        if command.spec.propagate == Propagate::Verbatim && txn.counters.dirty != 0 {
            txn.effect(args.words());
        }
        let owned = |words: Vec<&[u8]>| words.into_iter().map(<[u8]>::to_vec).collect();
        Some(CallTrace {
            command,
            error: outcome.err().map(|error| error.to_string()),
            effects: txn.effects.iter().map(|(db, words)| (db, owned(words))).collect(),
            dirty: txn.counters.dirty,
            touched: txn.touched,
            left_overs: !(txn.garbage.is_empty() && txn.signalled.is_empty()),
            touches: txn.recorder.take().unwrap_or_default(),
            declared: declared.to_vec(),
            linked,
        })
    }

    /// Applies a command of the log.
    pub(crate) fn apply(&mut self, db: usize, words: &GuardWords) {
        self.relay(db, words);
    }

    /// Applies a command of the log, and returns what the target of a slot migration would log for it.
    pub(crate) fn relay(&mut self, db: usize, words: &GuardWords) -> Vec<(usize, GuardWords)> {
        let shown = || words.iter().map(|word| String::from_utf8_lossy(word)).collect::<Vec<_>>().join(" ");
        // Libraries and scripts are beside the keys.
        if [&b"FUNCTION"[..], b"SCRIPT"].contains(&words[0].as_slice()) {
            return Vec::new();
        }
        match self.run(db, words) {
            None => panic!("the log holds what is no data command: {}", shown()),
            Some(CallTrace { error: Some(error), .. }) => {
                panic!("a replica answers {} with {error}", shown())
            }
            Some(trace) => trace.effects,
        }
    }

    /// Returns the fields of a hash or the members of a set, after the command and the token that give them an expiry.
    pub(crate) fn parts(&self, db: usize, key: &[u8]) -> Option<([&'static str; 2], GuardWords)> {
        let mut txn = Txn::new(&self.space, self.now_ms, fastrand::Rng::with_seed(0));
        txn.set_db(db);
        txn.acquire(self.space.all_partitions());
        match txn.view(&txn.key(key))? {
            ValueRef::Hash(hash) => Some((
                ["HPEXPIREAT", "FIELDS"],
                hash.timed_fields().map(|(field, ..)| field.to_vec()).collect(),
            )),
            ValueRef::Set(set) => {
                Some((["SPEXPIREAT", "MEMBERS"], set.iter().map(|member| member.to_vec()).collect()))
            }
            _ => None,
        }
    }

    /// Removes every key whose time has passed; the commands for the log.
    pub(crate) fn expire(&mut self) -> Vec<(usize, GuardWords)> {
        let mut txn = Txn::new(&self.space, self.now_ms, self.rng.fork());
        txn.effects.enable(true);
        txn.acquire(self.space.all_partitions());
        txn.expire_partition(0, usize::MAX);
        let owned = |words: Vec<&[u8]>| words.into_iter().map(<[u8]>::to_vec).collect();
        txn.effects.iter().map(|(db, words)| (db, owned(words))).collect()
    }

    /// Everything that is alive at `now_ms`.
    pub(crate) fn dump(&self, now_ms: i64) -> Dump {
        dump(&self.space, now_ms)
    }
}

/// Everything in a keyspace that is alive at `now_ms`.
pub(crate) fn dump(space: &Keyspace, now_ms: i64) -> Dump {
    let mut all = Dump::new();
    let mut txn = Txn::new(space, now_ms, fastrand::Rng::with_seed(0));
    txn.acquire(space.all_partitions());
    for db in 0..space.databases() {
        txn.set_db(db);
        txn.for_each(|key, value, expires| {
            let digest = digest_of(value);
            all.insert((db, key.to_vec()), (value.type_name(), digest, expires));
        });
        for ((_, key), (_, digest, _)) in all.range_mut((db, Vec::new())..) {
            if txn.is_blessed(&space.key(key)) {
                digest.push_str(" NO-EVICT");
            }
        }
    }
    all
}

/// Returns the digest of a value, with what DEBUG DIGEST leaves out: times of expiry of its parts, and remembered messages.
pub(crate) fn digest_of(value: ValueRef<'_>) -> String {
    let sum = match value {
        ValueRef::Hash(hash) => hash.timed_fields().filter_map(|(_, _, at)| at).fold(0, i64::wrapping_add),
        ValueRef::Set(set) => {
            set.iter().filter_map(|member| set.expiry_of(&member.to_vec())?).fold(0, i64::wrapping_add)
        }
        ValueRef::Stream(stream) => stream.producers().map_or(0, |producers| producers.messages() as i64),
        _ => 0,
    };
    format!("{} {sum}", Digest::of_value(value).hex())
}

/// Lines that say where two dumps differ.
pub(crate) fn differences(left: &Dump, right: &Dump) -> Vec<String> {
    let keys: std::collections::BTreeSet<_> = left.keys().chain(right.keys()).collect();
    keys.into_iter()
        .filter(|key| left.get(*key) != right.get(*key))
        .map(|key| {
            let name = String::from_utf8_lossy(&key.1);
            format!("db {} key {name:?}: {:?} against {:?}", key.0, left.get(key), right.get(key))
        })
        .collect()
}
