//! State of a running cut (point-in-time snapshot): the phase of entries, data removed before it was saved, and the
//! sink for keys.
#![allow(unsafe_code)]

use crate::entry::KeyEntry;
use crate::inspect::ViewCell;
use crate::table::DetachedTable;
use crate::value::ValueRef;
use redoubt_locks::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

/// Elements from which the size of a kept value is estimated.
const ESTIMATE_SAMPLES: usize = 64;
/// Buckets from which the size of a flushed database is estimated. A flush holds all partitions, so it must not visit every key.
const ESTIMATE_BUCKETS: u64 = 4096;
/// Largest size that is extrapolated from a sampled key to the skipped ones, so that one huge value does not inflate the estimate.
const TYPICAL_BYTES_MAX: usize = 1 << 20;

/// A key with its value and metadata as they were when the snapshot began, as passed to a `CutSink`.
#[derive(Clone, Copy, Debug)]
pub struct CutKey<'a> {
    /// Its database.
    pub db: usize,
    /// Its name.
    pub key: &'a [u8],
    /// Its value.
    pub value: ValueRef<'a>,
    /// Expiry time, Unix milliseconds.
    pub expire_ms: Option<i64>,
    /// The LRU or LFU value, for `AccessClock::idle_seconds` or `frequency`. May include accesses since the snapshot
    /// began.
    pub access: u32,
    /// True if it is never evicted.
    pub is_blessed: bool,
}

/// Receives the keys that a snapshot saves.
pub trait CutSink: Send + Sync {
    /// Saves one key and returns the number of bytes produced. Each key comes once, in any order. Called on the
    /// scanning thread and on writing threads, mostly under the partition's lock, so it must be quick and never block.
    fn save(&self, key: &CutKey<'_>) -> usize;

    /// Returns the number of elements at or above which a collection is saved in parts with `save_part`. The default,
    /// `usize::MAX`, means that no collection is saved in parts.
    fn parts_from(&self) -> usize {
        usize::MAX
    }

    /// Takes the first or the next part of a key that is saved in parts. Returns whether there is more. The key stays as
    /// it is from the first part to the last, though it may be another copy of it. Others may be saved between two parts,
    /// but not in parts.
    fn save_part(&self, key: &CutKey<'_>, first: bool) -> bool {
        debug_assert!(first, "no part was left");
        self.save(key);
        false
    }

    /// Notes the estimated bytes of a value that only the snapshot still needs.
    #[doc(hidden)]
    fn note_kept(&self, _bytes: usize) {}

    /// Notes that the scanning thread has freed such a value.
    #[doc(hidden)]
    fn note_freed(&self, _bytes: usize) {}
}

/// The snapshot state of a keyspace: the running snapshot, of which there is at most one, and the phase bit that tells
/// saved entries from pending ones.
#[derive(Default)]
pub(crate) struct CutState {
    /// The phase of entries that are not pending; changes only while all partitions are held.
    pub(crate) phase: AtomicU32,
    pub(crate) running: RwLock<Option<Arc<RunningCut>>>,
}

/// The shared state of a point-in-time snapshot in progress: its sink, its progress, and the removed data that it has
/// yet to save.
pub(crate) struct RunningCut {
    pub(crate) sink: Arc<dyn CutSink>,
    /// The number that each database had when the snapshot began; SWAPDB exchanges them.
    pub(crate) origins: Box<[AtomicU32]>,
    pub(crate) orphans: Mutex<Vec<UnsavedRemoval>>,
    /// The databases that were flushed since the snapshot began, by the numbers that they had then.
    pub(crate) flushed: Mutex<BTreeSet<usize>>,
    /// The key of which the beginning is saved, and not yet the end.
    pub(crate) part: Mutex<Option<PartlySavedEntry>>,
    /// Nobody wants the rest: entries only take on the new phase.
    pub(crate) cancelled: AtomicBool,
    pub(crate) saved: AtomicU64,
}

/// A pointer to the big entry that a snapshot has saved only in part. The entry is in a table or among the unsaved removals.
pub(crate) struct PartlySavedEntry(KeyEntry);

// SAFETY: an entry is looked at under its partition's lock, or when nothing else refers to it.
unsafe impl Send for PartlySavedEntry {}

/// Data that left the keyspace before the snapshot saved it.
pub(crate) struct UnsavedRemoval {
    /// Its database at the cut.
    pub(crate) db: usize,
    pub(crate) what: RemovedData,
    /// The estimate that the sink was told.
    pub(crate) bytes: usize,
}

/// The contents of an `UnsavedRemoval`: one entry, or the tables of a flushed database.
pub(crate) enum RemovedData {
    Entry(OwnedEntry),
    Tables(Vec<DetachedTable>),
}

/// Owns an entry that is in no table, and frees it on drop.
pub(crate) struct OwnedEntry(pub(crate) KeyEntry);

// SAFETY: nothing else refers to the entry, and values are Send.
unsafe impl Send for OwnedEntry {}

impl Drop for OwnedEntry {
    fn drop(&mut self) {
        // SAFETY: the entry is in no table, and whoever looked at it borrowed this.
        unsafe { self.0.free() };
    }
}

impl CutState {
    /// Returns the phase bit for the stamp of a new entry.
    #[inline]
    pub(crate) fn phase(&self) -> u32 {
        self.phase.load(Relaxed)
    }

    pub(crate) fn running(&self) -> Option<Arc<RunningCut>> {
        self.running.read().clone()
    }

    /// Saves a pending entry of database `db` (by its current number) and marks it as saved.
    #[cold]
    pub(crate) fn save(&self, db: usize, entry: KeyEntry) {
        let running = self.running.read();
        let running = running.as_ref().expect("entries are pending only while a cut runs");
        let db = running.origin(db);
        if running.is_big(entry) {
            running.keep_copy(db, entry, self.phase());
        } else {
            running.save(db, entry, self.phase());
        }
    }
}

fn cut_key(db: usize, entry: KeyEntry, holder: &ViewCell) -> CutKey<'_> {
    let (value, expire_ms, access) = (entry.view(holder), entry.expire_ms(), entry.clock());
    CutKey { db, key: entry.key(), value, expire_ms, access, is_blessed: entry.is_blessed() }
}

/// Estimates the bytes of all entries of these tables from evenly spaced buckets.
fn estimate_entries(tables: &[DetachedTable]) -> usize {
    let skipped = tables.iter().map(DetachedTable::buckets).sum::<u64>() / ESTIMATE_BUCKETS;
    let (mut bucket, mut total) = (0, 0);
    let mut add = |entry: KeyEntry| {
        let bytes = entry.memory_usage();
        total += bytes + bytes.min(TYPICAL_BYTES_MAX) * skipped as usize;
    };
    for table in tables {
        while table.visit_bucket(bucket, &mut add) {
            bucket += skipped + 1;
        }
        bucket -= table.buckets();
    }
    total
}

impl RunningCut {
    pub(crate) fn origin(&self, db: usize) -> usize {
        self.origins[db].load(Relaxed) as usize
    }

    /// Returns the current number of the database that was `db` when the snapshot began; SWAPDB may have changed it.
    /// Some partition must be held, since swapping takes all.
    pub(crate) fn now(&self, db: usize) -> usize {
        if self.origin(db) == db {
            return db;
        }
        let now = self.origins.iter().position(|origin| origin.load(Relaxed) as usize == db);
        now.expect("exchanging keeps every database")
    }

    /// Saves a pending entry and gives it the new phase; returns the bytes that made.
    pub(crate) fn save(&self, db: usize, entry: KeyEntry, phase: u32) -> usize {
        let mut bytes = 0;
        let begun = self.is_big(entry) && self.take_part(entry);
        if !self.cancelled.load(Relaxed) {
            let holder = ViewCell::new();
            let key = cut_key(db, entry, &holder);
            if begun {
                while self.sink.save_part(&key, false) {}
            } else {
                bytes = self.sink.save(&key);
            }
            self.saved.fetch_add(1, Relaxed);
        }
        entry.set_phase(phase);
        bytes
    }

    /// True if the entry is saved in parts.
    pub(crate) fn is_big(&self, entry: KeyEntry) -> bool {
        entry.elements() >= self.sink.parts_from()
    }

    /// Returns true if this entry is partly saved. The caller must then save the rest.
    pub(crate) fn take_part(&self, entry: KeyEntry) -> bool {
        self.part.lock().take_if(|part| part.0 == entry).is_some()
    }

    /// True if an entry other than this one is partly saved.
    pub(crate) fn is_busy_with_another(&self, entry: KeyEntry) -> bool {
        // Of a cancelled cut nobody takes the rest.
        !self.cancelled.load(Relaxed) && self.part.lock().as_ref().is_some_and(|part| part.0 != entry)
    }

    /// Saves the first or the next part of a big entry that is pending. False once all of it is saved.
    pub(crate) fn save_part(&self, db: usize, entry: KeyEntry, phase: u32) -> bool {
        let first = !self.take_part(entry);
        if !self.cancelled.load(Relaxed) {
            if self.sink.save_part(&cut_key(db, entry, &ViewCell::new()), first) {
                *self.part.lock() = Some(PartlySavedEntry(entry));
                return true;
            }
            self.saved.fetch_add(1, Relaxed);
        }
        entry.set_phase(phase);
        false
    }

    /// Queues a copy of an entry that is about to change for the walk to save later, and marks the entry itself as saved.
    pub(crate) fn keep_copy(&self, db: usize, entry: KeyEntry, phase: u32) {
        if !self.cancelled.load(Relaxed) {
            let copy = OwnedEntry(entry.copy());
            if let Some(part) = self.part.lock().as_mut().filter(|part| part.0 == entry) {
                part.0 = copy.0;
            }
            self.keep(db, RemovedData::Entry(copy));
        }
        entry.set_phase(phase);
    }

    /// Removes and returns data that has left the keyspace but is not saved yet (an orphan), preferring a partly saved one.
    pub(crate) fn take_orphan(&self) -> Option<UnsavedRemoval> {
        let part = self.part.lock();
        let begun = |orphan: &UnsavedRemoval| matches!((&orphan.what, &*part), (RemovedData::Entry(owned), Some(part)) if owned.0 == part.0);
        let mut orphans = self.orphans.lock();
        match orphans.iter().position(begun) {
            Some(at) => Some(orphans.swap_remove(at)),
            None => orphans.pop(),
        }
    }

    pub(crate) fn adopt(&self, db: usize, what: RemovedData) {
        self.keep(self.origin(db), what);
    }

    fn keep(&self, db: usize, what: RemovedData) {
        let bytes = match &what {
            RemovedData::Entry(owned) => owned.0.memory_estimate(ESTIMATE_SAMPLES),
            RemovedData::Tables(tables) => estimate_entries(tables),
        };
        self.sink.note_kept(bytes);
        self.orphans.lock().push(UnsavedRemoval { db, what, bytes });
    }
}
