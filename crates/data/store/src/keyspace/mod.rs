//! The keyspace: per database one table per hash slot, guarded by partitions, each a lock over a range of slots.
#![allow(unsafe_code)]

mod cut_sink;
mod cuts;
mod database;
mod due;
mod expiry_ranges;
mod indexes;
mod large_keys;
mod owned_entry;

pub use cut_sink::{CutKey, CutSink};
pub(crate) use cuts::{CursorLoan, CutState, RunningCut};
pub(crate) use database::{Database, DatabasePart};
pub(crate) use due::{DueKeys, FieldExpiryIndex};
pub(crate) use expiry_ranges::ExpiryRanges;
pub use indexes::Indexes;
pub(crate) use large_keys::{KeyPlace, LargeKey, LargeKeyHandle, ValueSource};
pub(crate) use owned_entry::OwnedEntry;

use crate::events::Class;
use crate::key::{Key, KeyHasher, SLOTS};
use crate::partition_set::{PARTITIONS_MAX, PartitionSet, set_bits};
use crate::prefetch::{NOW, SOON, prefetch};
use crate::slot_set::SlotSet;
use crate::table::KeyTable;
use crate::watchers::KeyWatchers;
use crossbeam_epoch as epoch;
use parking_lot::RawMutex;
use parking_lot::lock_api::{RawMutex as _, RawMutexTimed as _};
use redoubt_locks::{LockOrder, Mutex};
use std::cell::UnsafeCell;
use std::ptr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Most databases a keyspace can have.
pub const DATABASES_MAX: usize = 1 << 15;
/// Time that a thread which serves clients waits for a partition. Then it serves other clients first.
const LOCK_TIMEOUT: Duration = Duration::from_millis(2);
/// Time to wait for a partition that has been held for longer than `LOCK_TIMEOUT` already.
const LOCK_TIMEOUT_SLOW: Duration = Duration::from_micros(50);

/// The place of all partitions in the order of locks. `Txn` keeps the order among them.
pub(crate) static PARTITION_ORDER: LockOrder = LockOrder::new::<Partition>();

/// A lock over a range of slots, with the WATCH marks and blocked clients of its keys. Alone on its cache lines.
#[repr(align(128))]
pub(crate) struct Partition {
    lock: RawMutex,
    /// True after a wait that ended without the lock.
    is_slow: AtomicBool,
    side: UnsafeCell<KeyWatchers>,
    /// The databases that may have keys here, in ascending order. Used under `lock`, so nobody waits for it.
    databases: Mutex<Vec<u16>>,
}

// SAFETY: `side` is reached only through `Keyspace::side`, whose callers hold the lock.
unsafe impl Sync for Partition {}

impl Partition {
    #[cold]
    fn lock_in_time(&self) -> bool {
        let timeout = if self.is_slow.load(Relaxed) { LOCK_TIMEOUT_SLOW } else { LOCK_TIMEOUT };
        let locked = self.lock.try_lock_for(timeout);
        self.is_slow.store(!locked, Relaxed);
        locked
    }
}

/// Prefetches the memory of keys that will be looked up soon, in three dependent steps (slot, bucket, entry) and a
/// fourth right before the lookup. It may read stale memory but never freed memory, because arrays are freed through
/// epochs.
pub struct Lookahead<'k> {
    database: Option<&'k Database>,
    guard: epoch::Guard,
}

impl Lookahead<'_> {
    #[inline]
    fn table(&self, key: &Key<'_>) -> Option<&KeyTable> {
        self.database?.peek_table(key.slot, &self.guard)
    }

    /// Prefetches the header of the hash table of the key's slot. This is the first step of a look-ahead.
    #[inline]
    pub fn slot(&self, key: &Key<'_>) {
        if let Some(table) = self.table(key) {
            prefetch::<SOON>(ptr::from_ref(table).cast());
        }
    }

    /// Prefetches the key's bucket. This is the second step.
    #[inline]
    pub fn bucket(&self, key: &Key<'_>) {
        if let Some(table) = self.table(key) {
            table.prefetch_bucket(key.hash, &self.guard);
        }
    }

    /// Prefetches the entry that probably holds the key. This is the third step.
    #[inline]
    pub fn entry(&self, key: &Key<'_>) {
        if let Some(table) = self.table(key) {
            table.prefetch_entry::<SOON>(key.hash, &self.guard);
        }
    }

    /// Brings the key's table, bucket and entry into the nearest cache. This is the last step, just before the
    /// look-up, which would otherwise wait for each of them in turn under its lock.
    #[inline]
    pub fn entry_now(&self, key: &Key<'_>) {
        if let Some(table) = self.table(key) {
            table.prefetch_entry::<NOW>(key.hash, &self.guard);
        }
    }
}

/// All data of a server: the databases, with their partition locks, search indexes and snapshot state. Shared by every
/// worker; reached through `Txn`.
pub struct Keyspace {
    tracks_writes: bool,
    partitions: Box<[Partition]>,
    /// Right shift that takes a slot to its partition.
    shift: u32,
    databases: Box<[OnceLock<Database>]>,
    /// Databases beyond those of the setting: a primary had them, or a file of its.
    further: OnceLock<Box<[OnceLock<Box<Database>>]>>,
    /// A bit for each database that has ever had a key, and for the first.
    used: Box<[AtomicU64]>,
    /// Number of databases.
    count: AtomicUsize,
    /// The most of them that clients may name.
    offered: AtomicUsize,
    /// Further ones may come.
    grows: AtomicBool,
    pub(crate) hasher: KeyHasher,
    /// Classes of the keyspace events that transactions collect.
    pub(crate) events: AtomicU32,
    /// See `cut`.
    pub(crate) cuts: CutState,
    /// Slots whose keys are another server's, or not yet this one's.
    hidden: SlotSet,
    /// Slots that tools have moved, as far as they were told: no tool is shown their keys.
    leaving: SlotSet,
    /// Number of times that a database was emptied or loaded anew.
    flushes: AtomicUsize,
    has_links: AtomicBool,
    indexes: Indexes,
}

impl Keyspace {
    /// An empty keyspace of `databases` databases over `partitions` partitions (a power of two up to
    /// `PARTITIONS_MAX`). `seed` keys the hash function and must not be known outside.
    pub fn new(databases: usize, partitions: usize, seed: u64) -> Keyspace {
        assert!(partitions.is_power_of_two() && partitions <= PARTITIONS_MAX, "partitions: a power of two");
        assert!((1..=DATABASES_MAX).contains(&databases), "databases: 1 to 32768");
        let space = Keyspace {
            partitions: (0..partitions)
                .map(|_| Partition {
                    lock: RawMutex::INIT,
                    is_slow: AtomicBool::new(false),
                    side: UnsafeCell::new(KeyWatchers::default()),
                    databases: Mutex::default(),
                })
                .collect(),
            shift: (SLOTS / partitions).trailing_zeros(),
            databases: (0..databases).map(|_| OnceLock::new()).collect(),
            further: OnceLock::new(),
            used: (0..DATABASES_MAX / 64).map(|_| AtomicU64::new(0)).collect(),
            count: AtomicUsize::new(databases),
            offered: AtomicUsize::new(DATABASES_MAX),
            grows: AtomicBool::new(false),
            hasher: KeyHasher::new(seed),
            tracks_writes: false,
            events: AtomicU32::new(0),
            cuts: CutState::default(),
            hidden: SlotSet::default(),
            leaving: SlotSet::default(),
            flushes: AtomicUsize::new(0),
            has_links: AtomicBool::new(false),
            indexes: Indexes::default(),
        };
        // Search indexes scan the first database, whether it has had keys or not.
        space.database_or_create(0);
        space
    }

    /// The search indexes.
    #[inline]
    pub fn indexes(&self) -> &Indexes {
        &self.indexes
    }

    /// Returns the set of slots whose keys are hidden from scans over all keys.
    pub fn hidden(&self) -> &SlotSet {
        &self.hidden
    }

    /// Returns the set of slots that are about to be another server's, whose keys are no longer counted.
    pub fn leaving(&self) -> &SlotSet {
        &self.leaving
    }

    /// Returns a count that changes whenever keys may have gone that nobody named, hidden ones included.
    pub fn flushes(&self) -> usize {
        self.flushes.load(std::sync::atomic::Ordering::SeqCst)
    }

    /// True once a call has followed a link between values, and so may have changed keys that it does not name.
    pub fn has_followed_links(&self) -> bool {
        self.has_links.load(Relaxed)
    }

    /// Sets `has_followed_links`, before the call is logged.
    pub fn note_followed_link(&self) {
        if !self.has_followed_links() {
            self.has_links.store(true, Relaxed);
        }
    }

    /// Changes the count of `flushes`.
    pub fn note_flush(&self) {
        self.flushes.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
    }

    /// Number of databases.
    pub fn databases(&self) -> usize {
        self.count.load(Relaxed)
    }

    /// Returns the number of databases that clients may name. It is less than `databases` while another node has fewer.
    pub fn offered_databases(&self) -> usize {
        self.databases().min(self.offered.load(Relaxed))
    }

    /// Limits `offered_databases`.
    pub fn offer_databases(&self, count: usize) {
        self.offered.store(count, Relaxed);
    }

    /// Returns the number of databases up to the last one that has keys, and at least 1. It takes no lock.
    pub fn used_databases(&self) -> usize {
        let guard = crossbeam_epoch::pin();
        let has_keys = |database: &Database| {
            (0..self.partitions()).filter_map(|at| database.peek(at, &guard)).any(|part| part.keys.get() > 0)
        };
        self.used_from(1).filter(|(_, database)| has_keys(database)).last().map_or(1, |(db, _)| db + 1)
    }

    /// True while a snapshot runs.
    #[inline]
    pub fn has_cut(&self) -> bool {
        self.cuts.is_running.load(Relaxed)
    }

    /// True unless a snapshot runs that still saves keys.
    pub fn is_cut_cancelled(&self) -> bool {
        self.cuts.running().is_none_or(|running| running.is_cancelled())
    }

    /// Notes that a database has keys in a held partition.
    pub(crate) fn note_keys(&self, partition: usize, db: usize) {
        let mut databases = self.partitions[partition].databases.lock();
        if let Err(at) = databases.binary_search(&(db as u16)) {
            databases.insert(at, db as u16);
        }
    }

    /// Gives `found` the databases that have keys in a held partition, in ascending order.
    pub(crate) fn databases_in(&self, partition: usize, mut found: impl FnMut(usize)) {
        self.partitions[partition].databases.lock().retain(|db| {
            let part = self.database(usize::from(*db)).and_then(|database| database.part(partition));
            part.filter(|part| part.keys.get() > 0).inspect(|_| found(usize::from(*db))).is_some()
        });
    }

    /// Returns the databases that have ever had a key, from the number `first` on.
    pub(crate) fn used_from(&self, first: usize) -> impl Iterator<Item = (usize, &Database)> {
        let words = (first / 64..self.databases().div_ceil(64)).map(|at| (at, self.used[at].load(Relaxed)));
        let numbers = words.flat_map(|(at, word)| set_bits(word).map(move |bit| at * 64 + bit));
        numbers.filter(move |db| *db >= first).filter_map(|db| Some((db, self.database(db)?)))
    }

    /// Allows more databases than configured if a primary has or had them, since all nodes of a deployment hold the
    /// same data.
    pub fn let_grow(&self) {
        self.grows.store(true, Relaxed);
    }

    /// Makes sure that a database of this number exists, for a stream of another server. False if the number is too high.
    pub fn take_database(&self, db: usize) -> bool {
        let is_new = db >= self.databases();
        if is_new && db < DATABASES_MAX && self.grows.load(Relaxed) {
            self.count.fetch_max(db + 1, Relaxed);
            return true;
        }
        !is_new
    }

    /// Number of partitions.
    pub fn partitions(&self) -> usize {
        self.partitions.len()
    }

    /// Sets which classes of keyspace events transactions collect: a union of `Class::bit`.
    pub fn set_events(&self, classes: u32) {
        let changed = Class::Changed.bit();
        let kept = |events: u32| Some((classes & !changed) | (events & changed));
        // It always gives something.
        let _ = self.events.try_update(Relaxed, Relaxed, kept);
    }

    /// Sets whether transactions record every change of a key as an event of the class `Changed`.
    pub fn note_changes(&self, on: bool) {
        match on {
            true => self.events.fetch_or(Class::Changed.bit(), Relaxed),
            false => self.events.fetch_and(!Class::Changed.bit(), Relaxed),
        };
    }

    /// Returns a `Key` for these bytes, with their hash and hash slot computed.
    #[inline(always)]
    pub fn key<'a>(&self, bytes: &'a [u8]) -> Key<'a> {
        self.hasher.key(bytes)
    }

    /// Sets whether each key's last write has a log offset of its own. That pays where replies wait for other nodes.
    #[must_use]
    pub fn tracking_writes(mut self, on: bool) -> Keyspace {
        self.tracks_writes = on;
        self
    }

    #[inline]
    pub(crate) fn tracks_writes(&self) -> bool {
        self.tracks_writes
    }

    /// Partition of a slot.
    #[inline]
    pub fn partition_of(&self, slot: u16) -> usize {
        usize::from(slot) >> self.shift
    }

    /// All partitions.
    pub fn all_partitions(&self) -> PartitionSet {
        let mut all = PartitionSet::EMPTY;
        (0..self.partitions.len()).for_each(|partition| all.insert(partition));
        all
    }

    /// Slots of a partition.
    pub fn slots_of(&self, partition: usize) -> std::ops::Range<usize> {
        let width = 1usize << self.shift;
        partition * width..(partition + 1) * width
    }

    #[inline]
    pub(crate) fn database(&self, db: usize) -> Option<&Database> {
        match self.databases.get(db) {
            Some(cell) => cell.get(),
            None => self.further.get()?[db - self.databases.len()].get().map(|database| &**database),
        }
    }

    pub(crate) fn database_or_create(&self, db: usize) -> &Database {
        let new = || {
            self.used[db / 64].fetch_or(1 << (db % 64), Relaxed);
            Database::new(self.partitions.len())
        };
        match self.databases.get(db) {
            Some(cell) => cell.get_or_init(new),
            None => {
                let count = DATABASES_MAX - self.databases.len();
                let further = self.further.get_or_init(|| (0..count).map(|_| OnceLock::new()).collect());
                further[db - self.databases.len()].get_or_init(|| Box::new(new()))
            }
        }
    }

    /// Returns a handle that prefetches the memory of keys of `db` without taking locks.
    #[inline]
    pub fn lookahead(&self, db: usize) -> Lookahead<'_> {
        Lookahead { database: self.database(db), guard: epoch::pin() }
    }

    #[inline]
    pub(crate) fn lock(&self, partition: usize) {
        self.partitions[partition].lock.lock();
        PARTITION_ORDER.note_locked();
    }

    pub(crate) fn try_lock(&self, partition: usize) -> bool {
        PARTITION_ORDER.note_tried(self.partitions[partition].lock.try_lock())
    }

    /// Locks a partition, unless somebody holds it for long. Returns whether it is locked.
    #[inline]
    pub(crate) fn lock_in_time(&self, partition: usize) -> bool {
        let partition = &self.partitions[partition];
        PARTITION_ORDER.note_tried(partition.lock.try_lock() || partition.lock_in_time())
    }

    /// Unlocks a partition.
    ///
    /// # Safety
    /// The caller holds the lock.
    #[inline]
    pub(crate) unsafe fn unlock(&self, partition: usize) {
        PARTITION_ORDER.note_unlocked();
        // SAFETY: by the caller.
        unsafe { self.partitions[partition].lock.unlock() }
    }

    /// Returns the side structures of a partition: its WATCH marks, blocked clients and log offset.
    ///
    /// # Safety
    /// The caller holds the partition's lock and no other reference to its side structures.
    #[inline]
    #[expect(clippy::mut_from_ref, reason = "the lock, not the reference, makes it exclusive")]
    pub(crate) unsafe fn side(&self, partition: usize) -> &mut KeyWatchers {
        // SAFETY: by the caller.
        unsafe { &mut *self.partitions[partition].side.get() }
    }
}
