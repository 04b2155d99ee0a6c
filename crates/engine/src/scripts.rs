//! Scripts that the server knows, and those that run.

use crate::client::Client;
use crate::vm_memory::VmMemory;
use parking_lot::{Mutex, RwLock};
use redoubt_script::{AbortReason, ScriptFlags};
use redoubt_store::PartitionSet;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{
    AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering::AcqRel, Ordering::Acquire, Ordering::Relaxed,
    Ordering::SeqCst,
};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Scripts that are kept although nobody has loaded them: programs that make a new one for each call would fill the memory.
const PASSING_MAX: usize = 500;

/// A Lua script in the script cache: its source and flags.
#[derive(Debug)]
pub struct Script {
    /// Its text.
    pub body: Box<[u8]>,
    pub(crate) flags: ScriptFlags,
    /// True if the script can touch only its declared keys.
    pub(crate) keeps_to_keys: bool,
    /// True if the script is known to be slow. It then runs on its own thread, so that other clients are served
    /// meanwhile.
    pub(crate) is_slow: AtomicBool,
    /// SCRIPT LOAD has brought it: it stays.
    pub(crate) loaded: AtomicBool,
}

/// The atomic state of one thread's Lua interpreter, as other threads see it: idle, running a script that has or has
/// not written, or told to abort. One of the constants below.
#[derive(Debug, Default)]
pub(crate) struct InterpreterActivity(AtomicU8);

const IDLE: u8 = 0;
const READS: u8 = 1;
/// Reads only so far, as part of a transaction, which cannot begin again on another node.
const READS_HERE: u8 = 2;
/// The script has called a write command, so it must run to its end.
const WRITES: u8 = 3;
/// Has to end because of SCRIPT KILL.
const KILLED: u8 = 4;
/// Has to end and to begin again on the node that gets its keys.
const LEAVES: u8 = 5;

/// Guard that marks an interpreter as running a script.
pub(crate) struct ScriptRun<'a>(&'a InterpreterActivity);

impl InterpreterActivity {
    /// Marks a script as running until the returned guard is dropped. `is_part`: it is part of a transaction.
    pub(crate) fn begin(&self, is_part: bool) -> ScriptRun<'_> {
        self.0.store(if is_part { READS_HERE } else { READS }, Relaxed);
        ScriptRun(self)
    }

    /// Asks the running script to abort. Returns whether it will (not if it has written, for example), or `None` if no
    /// script runs.
    fn end(&self, ending: AbortReason) -> Option<bool> {
        let ended = |state| match (state, ending) {
            (READS | READS_HERE, AbortReason::Killed) => Some(KILLED),
            (READS, AbortReason::Moved) => Some(LEAVES),
            _ => None,
        };
        match self.0.fetch_update(AcqRel, Acquire, ended) {
            Err(IDLE) => None,
            Err(KILLED | LEAVES) | Ok(_) => Some(true),
            Err(_) => Some(false),
        }
    }
}

impl ScriptRun<'_> {
    /// Marks the script as writing, after which it cannot be aborted. Returns false if it has already been told to abort.
    pub(crate) fn may_write(&self) -> bool {
        let writes = |state| matches!(state, READS | READS_HERE).then_some(WRITES);
        !matches!(self.0.0.fetch_update(AcqRel, Acquire, writes), Err(KILLED | LEAVES))
    }

    /// Returns the reason if the script has to end.
    pub(crate) fn ending(&self) -> Option<AbortReason> {
        match self.0.0.load(Relaxed) {
            KILLED => Some(AbortReason::Killed),
            LEAVES => Some(AbortReason::Moved),
            _ => None,
        }
    }
}

impl Drop for ScriptRun<'_> {
    fn drop(&mut self) {
        self.0.0.store(IDLE, Relaxed);
    }
}

/// Kind of call that holds partitions for long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LongCallKind {
    /// A script: after `busy-reply-threshold` others are refused instead of waiting.
    Script,
    /// A command on many elements: others wait, as in Redis.
    Command,
}

/// Partitions that a long call holds, and since when.
struct LongCallLocks {
    occupant: LongCallKind,
    partitions: PartitionSet,
    since: Instant,
    /// Clients whose next call needs one of the partitions, by id.
    waiting: HashMap<u64, Arc<Client>>,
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
    /// Memory of the interpreters.
    pub memory: VmMemory,
    /// Of all threads that run scripts.
    interpreters: Mutex<Vec<Weak<InterpreterActivity>>>,
    occupied: Mutex<Vec<LongCallLocks>>,
    /// Number of entries in `occupied`.
    occupations: AtomicUsize,
}

impl LongCallLocks {
    fn meets(&self, needed: &PartitionSet) -> bool {
        needed.iter().any(|partition| self.partitions.contains(partition))
    }
}

impl Script {
    pub(crate) fn new(body: &[u8], flags: ScriptFlags, keeps_to_keys: bool, loaded: bool) -> Script {
        let (is_slow, loaded) = (AtomicBool::new(false), AtomicBool::new(loaded));
        Script { body: body.into(), flags, keeps_to_keys, is_slow, loaded }
    }

    /// Creates the stand-in script through which a function with these flags runs.
    pub(crate) fn of_function(flags: ScriptFlags) -> Script {
        Script::new(b"", flags, false, false)
    }
}

impl Scripts {
    /// Returns a counter that grows with each flush of the script cache. Interpreters drop their compiled scripts when
    /// it changes.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    pub(crate) fn get(&self, sha: &str) -> Option<Arc<Script>> {
        self.known.read().get(sha).cloned()
    }

    /// Pins a cached script until the cache is flushed. False if it is not cached.
    pub(crate) fn keep(&self, sha: &str) -> bool {
        // Looked up for as long as that takes: whoever evicts it meanwhile would not see this.
        self.known.read().get(sha).map(|script| script.loaded.store(true, Relaxed)).is_some()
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
        self.generation.fetch_add(1, Relaxed);
        flushed
    }

    /// Records that a long call holds these partitions from now on.
    pub(crate) fn occupy(&self, partitions: PartitionSet, occupant: LongCallKind) {
        self.occupied.lock().push(LongCallLocks {
            occupant,
            partitions,
            since: Instant::now(),
            waiting: HashMap::new(),
        });
        self.occupations.fetch_add(1, SeqCst);
    }

    /// Records that a long call no longer holds these partitions.
    pub(crate) fn vacate(&self, partitions: &PartitionSet) {
        let mut occupied = self.occupied.lock();
        if let Some(at) = occupied.iter().position(|one| one.partitions == *partitions) {
            let ended = occupied.swap_remove(at);
            self.occupations.fetch_sub(1, SeqCst);
            drop(occupied);
            // They go first. If they only looked now and then, one long call after another could keep them out.
            ended.waiting.values().for_each(|client| client.mailbox.wake());
        }
    }

    /// True if a long call holds any partition.
    #[inline]
    pub(crate) fn occupies(&self) -> bool {
        self.occupations.load(SeqCst) != 0
    }

    /// True if a long call holds any of these partitions. The client is then woken when that call ends.
    pub(crate) fn wait_if_occupied(&self, needed: &PartitionSet, client: &Arc<Client>) -> bool {
        let mut occupied = self.occupied.lock();
        let call = occupied.iter_mut().find(|one| one.meets(needed));
        call.map(|call| call.waiting.insert(client.id, Arc::clone(client))).is_some()
    }

    /// True if a long call holds any of these partitions.
    pub(crate) fn are_occupied(&self, needed: &PartitionSet) -> bool {
        self.occupied.lock().iter().any(|one| one.meets(needed))
    }

    /// Returns how long the oldest long script that holds any of these partitions has held them, or `None` if there is none.
    pub(crate) fn longest_script(&self, needed: &PartitionSet) -> Option<Duration> {
        let occupied = self.occupied.lock();
        let scripts = occupied.iter().filter(|one| one.occupant == LongCallKind::Script && one.meets(needed));
        scripts.map(|one| one.since.elapsed()).max()
    }

    /// Registers a thread's interpreter and returns the cell in which it reports its state.
    pub(crate) fn interpreter(&self) -> Arc<InterpreterActivity> {
        let activity = Arc::default();
        let mut interpreters = self.interpreters.lock();
        interpreters.retain(|other| other.strong_count() > 0);
        interpreters.push(Arc::downgrade(&activity));
        activity
    }

    /// Kills all running scripts that have written nothing. Returns the number of running scripts and the number killed.
    pub fn end_harmless(&self) -> (usize, usize) {
        self.end(AbortReason::Killed)
    }

    /// Aborts all scripts that have not written yet, so that they restart on whichever server then has their keys.
    /// Called before this server hands keys over.
    pub fn send_away(&self) {
        self.end(AbortReason::Moved);
    }

    fn end(&self, ending: AbortReason) -> (usize, usize) {
        let interpreters = self.interpreters.lock();
        let ends = interpreters.iter().filter_map(|one| one.upgrade()?.end(ending));
        ends.fold((0, 0), |(run, ended), ends| (run + 1, ended + usize::from(ends)))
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
    fn the_end_of_a_long_call_wakes_the_clients_that_need_its_partitions() {
        let (scripts, held) = (Scripts::default(), PartitionSet::of(1));
        let clients = [1, 2].map(|id| Arc::new(Client::new(id, String::new(), String::new(), -1, 0)));
        let woken = || clients.each_ref().map(|client| client.mailbox.poll(std::task::Waker::noop()));
        scripts.occupy(held, LongCallKind::Command);
        assert!(scripts.wait_if_occupied(&held, &clients[0]));
        assert!(!scripts.wait_if_occupied(&PartitionSet::of(2), &clients[1]));
        assert_eq!(woken(), [false, false]);
        scripts.vacate(&held);
        assert_eq!(woken(), [true, false]);
    }

    #[test]
    fn only_the_run_that_was_on_is_ended_and_only_if_it_has_written_nothing() {
        let scripts = Scripts::default();
        let (one, other) = (scripts.interpreter(), scripts.interpreter());
        assert_eq!(scripts.end_harmless(), (0, 0));
        let run = one.begin(false);
        let writes = other.begin(false);
        assert!(writes.may_write());
        assert_eq!(scripts.end_harmless(), (2, 1));
        assert!(run.ending() == Some(AbortReason::Killed) && !run.may_write());
        assert!(writes.ending().is_none() && writes.may_write());
        drop((run, writes));
        let (next, part) = (one.begin(false), other.begin(true));
        assert!(next.ending().is_none());
        scripts.send_away();
        assert!(next.ending() == Some(AbortReason::Moved) && !next.may_write());
        assert!(part.ending().is_none(), "a transaction cannot begin again");
        assert_eq!(scripts.end_harmless(), (2, 2));
        assert_eq!(part.ending(), Some(AbortReason::Killed));
        drop((next, part));
        drop((one, other));
        assert_eq!(scripts.end_harmless(), (0, 0));
    }
}
