//! State of a running cut (point-in-time snapshot): the phase of entries, its large keys, and the flushed tables that it has yet to save.

use super::cut_sink::{CutKey, CutSink};
use super::large_keys::{KeyPlace, LargeKey, LargeKeyHandle, LargeKeys, ValueSource};
use super::owned_entry::OwnedEntry;
use crate::entry::{KeyEntry, PHASE};
use crate::inspect::ViewCell;
use crate::table::DetachedTable;
use crate::types::text_cursor::TextCursor;
use crate::value_cursor::ValueCursor;
use redoubt_locks::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

/// Buckets from which the size of a flushed database is estimated. A flush holds all partitions, so it must not visit every key.
const ESTIMATE_BUCKETS: u64 = 4096;
/// Largest size that is extrapolated from a sampled key to the skipped ones, so that one huge value does not inflate the estimate.
const TYPICAL_BYTES_MAX: usize = 1 << 20;

/// The snapshot state of a keyspace: the running snapshot, of which there is at most one, and the phase bit that tells
/// saved entries from pending ones.
#[derive(Default)]
pub(crate) struct CutState {
    /// The phase of entries that are not pending; changes only while all partitions are held.
    pub(crate) phase: AtomicU32,
    pub(crate) running: RwLock<Option<Arc<RunningCut>>>,
    /// True while `running` has a cut, for a check without a lock.
    pub(crate) is_running: AtomicBool,
}

/// The shared state of a point-in-time snapshot in progress: its sink, its progress, and the data that it has yet to save outside of
/// its scan.
pub(crate) struct RunningCut {
    pub(crate) sink: Arc<dyn CutSink>,
    /// The number that each database had when the snapshot began; SWAPDB exchanges them.
    pub(crate) origins: Box<[AtomicU32]>,
    pub(crate) large: Mutex<LargeKeys>,
    pub(crate) orphans: Mutex<Vec<UnsavedTables>>,
    /// The databases that were flushed since the snapshot began, by the numbers that they had then.
    pub(crate) flushed: Mutex<BTreeSet<usize>>,
    /// Nobody wants the rest: entries only take on the new phase.
    pub(crate) cancelled: AtomicBool,
    pub(crate) saved: AtomicU64,
}

/// The tables of a database that was flushed before the snapshot had saved it.
pub(crate) struct UnsavedTables {
    /// Its database at the cut.
    pub(crate) db: usize,
    pub(crate) tables: Vec<DetachedTable>,
    /// The table and the bucket that are saved next.
    pub(crate) next: (usize, u64),
    /// The estimate that the sink was told.
    bytes: usize,
}

/// The cursor of a large key while a transaction changes the value. A collection has the cursor in itself.
pub(crate) struct CursorLoan {
    pub(crate) running: Arc<RunningCut>,
    pub(crate) key: LargeKeyHandle,
    /// The cursor of a string.
    pub(crate) text: Option<Box<TextCursor>>,
}

impl CutState {
    /// Returns the phase bit for the stamp of a new entry.
    #[inline]
    pub(crate) fn phase(&self) -> u32 {
        self.phase.load(Relaxed)
    }

    /// Returns the other phase, which pending entries have.
    pub(crate) fn pending_phase(&self) -> u32 {
        self.phase() ^ PHASE
    }

    pub(crate) fn running(&self) -> Option<Arc<RunningCut>> {
        self.running.read().clone()
    }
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

    pub(crate) fn is_cancelled(&self) -> bool {
        self.cancelled.load(Relaxed)
    }

    /// True if the value of the entry is saved in parts.
    pub(crate) fn is_large(&self, entry: KeyEntry) -> bool {
        match self.sink.reads_cursors() {
            true => entry.exceeds_a_part(),
            false => !entry.is_flat() && entry.elements() >= self.sink.parts_from(),
        }
    }

    /// Saves a pending entry in one piece and gives it the new phase. Returns the bytes that this has made.
    pub(crate) fn save_whole(&self, db: usize, entry: KeyEntry, phase: u32) -> usize {
        let mut bytes = 0;
        if !self.is_cancelled() {
            let holder = ViewCell::new();
            let (value, expire_ms, access) = (entry.view(&holder), entry.expire_ms(), entry.clock());
            let is_blessed = entry.is_blessed();
            bytes = self.sink.save(&CutKey { db, key: entry.key(), value, expire_ms, access, is_blessed });
            self.saved.fetch_add(1, Relaxed);
        }
        entry.set_phase(phase);
        bytes
    }

    /// Returns the record of a pending entry of the keyspace, and makes one if the entry is large. Returns `None` if the entry is to be
    /// saved in one piece. `db` is its database at the cut.
    pub(crate) fn large_key(&self, db: usize, entry: KeyEntry) -> Option<LargeKeyHandle> {
        if entry.is_flat() || self.is_cancelled() {
            return None;
        }
        let found = self.large.lock().find(db, entry.key());
        found.or_else(|| {
            self.is_large(entry).then(|| {
                let key = self.new_large_key(db, entry);
                let (place, key) = (key.saved_as.clone(), Arc::new(Mutex::new(key)));
                let mut large = self.large.lock();
                large.set_place(place, &key);
                large.enqueue(&key);
                key
            })
        })
    }

    fn new_large_key(&self, db: usize, entry: KeyEntry) -> LargeKey {
        let place = KeyPlace { db, name: entry.key().into() };
        let mut cursor = ValueCursor::new(entry.view(&ViewCell::new()));
        cursor.follows_changes &= self.sink.reads_cursors();
        let mut key = LargeKey {
            saved_as: place.clone(),
            expire_ms: entry.expire_ms(),
            access: entry.clock(),
            is_blessed: entry.is_blessed(),
            source: ValueSource::Keyspace(place),
            copy_bytes: if cursor.follows_changes { 0 } else { entry.memory_for_cut() },
            cursor: Some(cursor),
            is_begun: false,
            booked: 0,
        };
        self.book(&mut key);
        key
    }

    /// Like `large_key`, for an entry of flushed tables. Its value moves to the record. Returns false if the entry is not large.
    pub(crate) fn adopt_flushed(
        &self,
        db: usize,
        entry: KeyEntry,
        take: impl FnOnce() -> OwnedEntry,
    ) -> bool {
        let is_large = !self.is_cancelled() && self.is_large(entry);
        if is_large {
            let mut key = self.new_large_key(db, entry);
            // The estimate of the tables has its bytes.
            key.source = ValueSource::Owned(take(), 0);
            self.large.lock().enqueue(&Arc::new(Mutex::new(key)));
        }
        is_large
    }

    /// Gives the record of a large key another source, unless it is finished. Frees the cursor if that is `Gone`.
    pub(crate) fn change_source(&self, handle: &LargeKeyHandle, source: ValueSource) {
        let place = if let ValueSource::Keyspace(place) = &source { Some(place.clone()) } else { None };
        let mut key = handle.lock();
        if matches!(key.source, ValueSource::Gone) {
            return;
        }
        let before = std::mem::replace(&mut key.source, source);
        if matches!(key.source, ValueSource::Gone) {
            key.cursor = None;
        }
        let before = if let ValueSource::Keyspace(place) = before { Some(place) } else { None };
        self.book(&mut key);
        drop(key);
        let mut large = self.large.lock();
        before.into_iter().for_each(|place| large.clear_place(place.db, &place.name));
        place.into_iter().for_each(|place| large.set_place(place, handle));
    }

    /// Has the cursor of a large key go on in a value that only the cut has.
    pub(crate) fn own(&self, handle: &LargeKeyHandle, owned: OwnedEntry) {
        let bytes = owned.entry().memory_for_cut();
        self.change_source(handle, ValueSource::Owned(owned, bytes));
    }

    /// Puts a cursor back into its record after a change, unless the cut has been cancelled meanwhile.
    pub(crate) fn return_cursor(&self, handle: &LargeKeyHandle, cursor: ValueCursor) {
        let mut key = handle.lock();
        if !self.is_cancelled() {
            key.cursor = Some(cursor);
            self.book(&mut key);
        }
    }

    /// Returns the large key that the walk has begun, or else the one that it is to begin.
    pub(crate) fn next_large_key(&self) -> Option<LargeKeyHandle> {
        self.large.lock().current()
    }

    /// Frees what the result of `next_large_key` keeps, because the key is saved or not wanted.
    pub(crate) fn finish(&self, handle: &LargeKeyHandle) {
        self.change_source(handle, ValueSource::Gone);
        self.large.lock().end(handle);
    }

    /// Tells the sink by how much the memory of a record has changed.
    pub(crate) fn book(&self, key: &mut LargeKey) {
        let now = key.memory();
        match std::mem::replace(&mut key.booked, now) {
            before if before < now => self.sink.note_kept(now - before),
            before if before > now => self.sink.note_freed(before - now),
            _ => {}
        }
    }

    /// Takes the tables of a flushed database, which is `db` at the cut.
    pub(crate) fn adopt_tables(&self, db: usize, tables: Vec<DetachedTable>) {
        let bytes = estimate_entries(&tables);
        self.sink.note_kept(bytes);
        self.orphans.lock().push(UnsavedTables { db, tables, next: (0, 0), bytes });
    }

    /// Frees flushed tables that have been saved, or are not wanted.
    pub(crate) fn free_tables(&self, orphan: UnsavedTables) {
        drop(orphan.tables);
        self.sink.note_freed(orphan.bytes);
    }

    /// Cancels the cut, and frees what it keeps. Any thread may call this. The records stay, because their entries are still pending
    /// behind the scan: the walk must come to each and give it the new phase, or the next cut would leave it out.
    pub(crate) fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
        let keys = self.large.lock().all();
        for handle in keys {
            let mut key = handle.lock();
            key.cursor = None;
            if let ValueSource::Owned(..) = key.source {
                key.source = ValueSource::Gone;
            }
            self.book(&mut key);
        }
        let orphans = std::mem::take(&mut *self.orphans.lock());
        orphans.into_iter().for_each(|orphan| self.free_tables(orphan));
    }
}
