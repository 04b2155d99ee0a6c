//! Scripts that the server knows, and those that run.

use crate::monitoring::vm_memory::{VmMemory, VmUsage};
use redoubt_clock::steady_ms;
use redoubt_locks::{Mutex, RwLock};
use redoubt_script::{Engine, ScriptFlags};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::AtomicI64;
use std::sync::atomic::{
    AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering::AcqRel, Ordering::Acquire, Ordering::Relaxed,
};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Scripts that are kept although nobody has loaded them: programs that make a new one for each call would fill the memory.
const PASSING_MAX: usize = 500;

/// Prefix of the PING in a replication stream that has a script which EVAL has brought. SCRIPT LOAD would make it stay for ever.
pub const EVAL_RECORD: &[u8] = b"redoubt-script:";
/// Names of the fields of a snapshot with a script that SCRIPT LOAD has brought, and with one that EVAL has.
pub const SCRIPT_FIELDS: [&str; 2] = ["lua", "redoubt-evaluated-lua"];

/// A Lua script in the script cache: its source and flags.
#[derive(Debug)]
pub struct Script {
    /// Its text.
    pub body: Box<[u8]>,
    pub(crate) flags: ScriptFlags,
    /// True if the script can touch only its declared keys.
    pub(crate) keeps_to_keys: bool,
    /// True if it only stands in for a function, and has no text.
    pub(crate) is_function: bool,
    /// SCRIPT LOAD has brought it: it stays.
    pub(crate) loaded: AtomicBool,
    /// The time at which this server got it.
    pub(crate) added_at: Instant,
}

/// A Lua interpreter, with its activity, its memory use, and the versions of the functions and scripts that it has.
pub(crate) struct Interpreter {
    pub(crate) engine: Engine,
    pub(crate) activity: Arc<InterpreterActivity>,
    pub(crate) usage: Arc<VmUsage>,
    /// Version of the function libraries that are loaded.
    pub(crate) functions: Option<u64>,
    /// Generation of the script cache that the compiled scripts belong to.
    pub(crate) generation: u64,
    /// True for the one in which all functions run.
    pub(crate) runs_functions: bool,
}

/// The state of a Lua interpreter, as other threads see it.
#[derive(Default)]
pub(crate) struct InterpreterActivity {
    /// One of the constants below.
    state: AtomicU8,
    /// The start of its last script, by `steady_ms`.
    since_ms: AtomicI64,
    /// The words of the FCALL that it runs, or none.
    function: Mutex<Vec<Vec<u8>>>,
}

const IDLE: u8 = 0;
const READS: u8 = 1;
/// The script has called a write command, so it must run to its end.
const WRITES: u8 = 2;
/// The script has to end. As in Redis, the rest of its transaction runs.
pub(crate) const KILLED: u8 = 3;
/// The server ends the script, and with it the transaction.
pub(crate) const DISCARDED: u8 = 4;
/// Another node leads without the script, so it ends like one that has failed, even if it has written.
pub(crate) const ABANDONED: u8 = 5;

impl InterpreterActivity {
    /// Marks a script as running. `has_written`: the transaction that it is part of has.
    pub(crate) fn begin(&self, has_written: bool) {
        self.since_ms.store(steady_ms(), Relaxed);
        self.state.store(if has_written { WRITES } else { READS }, std::sync::atomic::Ordering::Release);
    }

    /// Sets the call that FUNCTION STATS shows.
    pub(crate) fn show_function(&self, words: &[&[u8]]) {
        *self.function.lock() = words.iter().map(|word| word.to_vec()).collect();
    }

    /// Marks the script as ended, and returns the state that it had.
    pub(crate) fn end(&self) -> u8 {
        self.state.swap(IDLE, Relaxed)
    }

    /// Asks the running script to abort. Returns whether it will (not if it has written), or `None` if no script runs.
    pub(crate) fn kill(&self, how: u8) -> Option<bool> {
        let before = self.state.compare_exchange(READS, how, AcqRel, Acquire).unwrap_or_else(|state| state);
        (before != IDLE).then_some(before != WRITES)
    }

    /// Marks the script as writing, after which it cannot be killed. Returns false if it has been.
    pub(crate) fn may_write(&self) -> bool {
        !matches!(self.state.compare_exchange(READS, WRITES, AcqRel, Acquire), Err(KILLED..))
    }

    pub(crate) fn is_killed(&self) -> bool {
        self.state.load(Relaxed) >= KILLED
    }
}

/// Lua scripts by their SHA-1 hashes.
type ScriptCache = HashMap<String, Arc<Script>, foldhash::fast::RandomState>;

/// The script cache, and the state of running scripts.
#[derive(Default)]
pub struct Scripts {
    known: RwLock<ScriptCache>,
    /// Hashes of those that nobody has loaded, the oldest first.
    passing: Mutex<VecDeque<String>>,
    bytes: AtomicUsize,
    evicted: AtomicU64,
    /// Grows when all are forgotten.
    generation: AtomicU64,
    flushed_at: Mutex<Option<Instant>>,
    /// Memory of the interpreters.
    pub memory: VmMemory,
    /// Interpreters that long scripts have left.
    #[expect(clippy::vec_box, reason = "they change hands in their boxes")]
    pub(crate) spare: Mutex<Vec<Box<Interpreter>>>,
    /// The interpreter of all functions, while none runs.
    pub(crate) of_functions: Mutex<Option<Box<Interpreter>>>,
    /// The state of each interpreter.
    interpreters: Mutex<Vec<Weak<InterpreterActivity>>>,
}

impl Script {
    pub(crate) fn new(body: &[u8], flags: ScriptFlags, keeps_to_keys: bool, loaded: bool) -> Script {
        Script {
            body: body.into(),
            flags,
            keeps_to_keys,
            is_function: false,
            loaded: AtomicBool::new(loaded),
            added_at: Instant::now(),
        }
    }

    /// Creates the stand-in script through which a function with these flags runs.
    pub(crate) fn of_function(flags: ScriptFlags) -> Script {
        Script { is_function: true, ..Script::new(b"", flags, false, false) }
    }
}

impl Scripts {
    /// Returns the name of the field of a snapshot that has this script.
    pub fn field_of(&self, script: &Script) -> &'static str {
        SCRIPT_FIELDS[usize::from(!script.loaded.load(Relaxed))]
    }

    /// Returns a counter that grows with each flush of the script cache. Interpreters drop their compiled scripts when
    /// it changes.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    /// Returns the script with this hash, in lower case.
    pub(crate) fn get(&self, sha: &str) -> Option<Arc<Script>> {
        self.known.read().get(sha).cloned()
    }

    /// Like `get`, with the time for which this server has had the script.
    pub fn with_age(&self, sha: &str) -> Option<(Arc<Script>, Duration)> {
        self.get(sha).map(|script| (Arc::clone(&script), script.added_at.elapsed()))
    }

    /// True if the cache has been flushed within this time.
    pub fn was_flushed_within(&self, time: Duration) -> bool {
        self.flushed_at.lock().is_some_and(|at| at.elapsed() < time)
    }

    /// Adds a script to the cache. Returns the cached instance.
    pub(crate) fn add(&self, sha: &str, script: Script) -> Arc<Script> {
        let loaded = script.loaded.load(Relaxed);
        let script = match self.known.write().entry(sha.to_owned()) {
            Entry::Occupied(known) => {
                known.get().loaded.fetch_or(loaded, Relaxed);
                return Arc::clone(known.get());
            }
            Entry::Vacant(place) => Arc::clone(place.insert(Arc::new(script))),
        };
        self.bytes.fetch_add(script.body.len(), Relaxed);
        if !loaded {
            self.passing.lock().push_back(sha.to_owned());
            self.evict();
        }
        script
    }

    fn evict(&self) {
        let mut passing = self.passing.lock();
        while passing.len() > PASSING_MAX {
            let Some(oldest) = passing.pop_front() else { return };
            if let Entry::Occupied(known) = self.known.write().entry(oldest)
                && !known.get().loaded.load(Relaxed)
            {
                self.bytes.fetch_sub(known.remove().body.len(), Relaxed);
                self.evicted.fetch_add(1, Relaxed);
            }
        }
    }

    /// Empties the script cache, and returns its scripts for the caller to drop.
    pub(crate) fn flush(&self) -> ScriptCache {
        let flushed = std::mem::take(&mut *self.known.write());
        self.passing.lock().clear();
        self.bytes.store(0, Relaxed);
        *self.flushed_at.lock() = Some(Instant::now());
        self.generation.fetch_add(1, Relaxed);
        flushed
    }

    /// Registers an interpreter and returns the cell in which it reports its state.
    pub(crate) fn interpreter(&self) -> Arc<InterpreterActivity> {
        let activity = Arc::default();
        let mut interpreters = self.interpreters.lock();
        interpreters.retain(|other| other.strong_count() > 0);
        interpreters.push(Arc::downgrade(&activity));
        activity
    }

    /// Kills all running scripts that have written nothing. Returns the number of running scripts and the number killed.
    pub fn end_harmless(&self) -> (usize, usize) {
        self.kill(DISCARDED)
    }

    /// Returns the time for which the oldest script has run. With `must_have_written`, those that can be killed do not count.
    pub fn longest_run(&self, must_have_written: bool) -> Duration {
        let states = if must_have_written { WRITES..=WRITES } else { READS..=WRITES };
        let interpreters = self.interpreters.lock();
        let running = interpreters
            .iter()
            .filter_map(|one| one.upgrade())
            .filter(|one| states.contains(&one.state.load(Acquire)));
        Duration::from_millis(
            running.map(|one| (steady_ms() - one.since_ms.load(Relaxed)).max(0) as u64).max().unwrap_or(0),
        )
    }

    /// Returns the words of the FCALL that runs, and its milliseconds so far. Functions run one at a time.
    pub(crate) fn running_function(&self) -> Option<(Vec<Vec<u8>>, i64)> {
        let interpreters = self.interpreters.lock();
        let mut calls = interpreters
            .iter()
            .filter_map(Weak::upgrade)
            .map(|one| (one.function.lock().clone(), steady_ms() - one.since_ms.load(Relaxed)));
        calls.find(|(words, _)| !words.is_empty())
    }

    /// Ends the scripts that have written. Their writes so far enter the log, so no other node may follow this one any more.
    pub fn abandon_writing(&self) {
        for one in self.interpreters.lock().iter().filter_map(|one| one.upgrade()) {
            _ = one.state.compare_exchange(WRITES, ABANDONED, AcqRel, Acquire);
        }
    }

    pub(crate) fn kill(&self, how: u8) -> (usize, usize) {
        let interpreters = self.interpreters.lock();
        let ends = interpreters.iter().filter_map(|one| one.upgrade()?.kill(how));
        ends.fold((0, 0), |(run, ended), ends| (run + 1, ended + usize::from(ends)))
    }

    /// Returns the scripts that SCRIPT LOAD has brought and whose hashes are wanted, each with its hash.
    pub fn loaded(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<(String, Arc<Script>)> {
        let known = self.known.read();
        let wanted = known.iter().filter(|(sha, script)| script.loaded.load(Relaxed) && is_wanted(sha));
        wanted.map(|(sha, script)| (sha.clone(), Arc::clone(script))).collect()
    }

    /// Returns all cached scripts.
    pub fn bodies(&self) -> Vec<Arc<Script>> {
        self.known.read().values().cloned().collect()
    }

    /// Returns the number of cached scripts, the bytes of their bodies, and the number of evicted scripts.
    pub fn figures(&self) -> (usize, usize, u64) {
        (self.known.read().len(), self.bytes.load(Relaxed), self.evicted.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_nobody_has_loaded_goes_when_there_are_too_many() {
        let scripts = Scripts::default();
        // Whether it is new.
        let add = |number: usize, loaded| {
            let known = scripts.get(&number.to_string());
            let added =
                scripts.add(&number.to_string(), Script::new(b"x", ScriptFlags::default(), true, loaded));
            !known.is_some_and(|known| Arc::ptr_eq(&known, &added))
        };
        assert!(add(0, true) && !add(0, false) && add(1, false) && !add(1, true));
        (2..PASSING_MAX + 3).for_each(|number| assert!(add(number, false)));
        assert!(scripts.get("0").is_some() && scripts.get("1").is_some());
        assert!(scripts.get("2").is_none() && scripts.get("3").is_some());
        assert_eq!(scripts.figures(), (PASSING_MAX + 2, PASSING_MAX + 2, 1));
        assert_eq!(scripts.flush().len(), PASSING_MAX + 2);
        assert_eq!(scripts.figures(), (0, 0, 1));
    }

    #[test]
    fn only_the_run_that_was_on_is_ended_and_only_if_it_has_written_nothing() {
        let scripts = Scripts::default();
        let (reads, writes) = (scripts.interpreter(), scripts.interpreter());
        assert_eq!(scripts.end_harmless(), (0, 0));
        [&reads, &writes].into_iter().for_each(|one| one.begin(false));
        assert!(writes.may_write());
        assert_eq!(scripts.end_harmless(), (2, 1));
        assert!(reads.is_killed() && !reads.may_write() && !writes.is_killed() && writes.may_write());
        writes.end();
        reads.begin(true);
        assert!(!reads.is_killed());
        assert_eq!(scripts.end_harmless(), (1, 0), "its transaction has written");
        drop(reads);
        assert_eq!(scripts.end_harmless(), (0, 0));
    }
}
