//! The scan that saves the large keys of a snapshot, and the small ones that no command has touched.
#![allow(unsafe_code)]

use super::changes::adopt_flushed;
use super::copied::CopiedStrings;
use crate::entry::KeyEntry;
use crate::inspect::ViewCell;
use crate::key::SLOTS;
use crate::keyspace::{CutKey, KeyPlace, Keyspace, LargeKey, LargeKeyHandle, RunningCut, ValueSource};
use crate::txn::Txn;
use redoubt_datatype::PART_BYTES;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Limits on keys and bytes for one snapshot step. A step may exceed them by one bucket.
#[derive(Clone, Copy, Debug)]
pub struct CutBudget {
    /// Keys looked at.
    pub keys: usize,
    /// Bytes that the sink made of them.
    pub bytes: usize,
}

impl CutBudget {
    fn take(&mut self, bytes: usize) {
        self.keys = self.keys.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    fn is_spent(self) -> bool {
        self.keys == 0 || self.bytes == 0
    }
}

/// The scan that saves the keys of a point-in-time snapshot (a cut) in steps, database by database and slot by slot. If
/// dropped early it finishes the scan without saving, because entries must not be left pending.
pub struct CutWalk<'k> {
    txn: Txn<'k>,
    running: Arc<RunningCut>,
    /// Database, as numbered at the cut, and slot that come next, and the place in the slot's table.
    db: usize,
    slot: usize,
    cursor: u64,
    /// For each slot, true if it has pending keys; `None` if any may.
    slots: Option<Vec<bool>>,
    /// Strings taken from the slots passed, empty between two steps.
    copied: CopiedStrings,
    keys: u64,
    ended: bool,
}

impl<'k> CutWalk<'k> {
    pub(super) fn new(
        space: &'k Keyspace,
        running: Arc<RunningCut>,
        keys: u64,
        slots: Option<Vec<bool>>,
    ) -> CutWalk<'k> {
        let txn = Txn::new(space, 0, fastrand::Rng::with_seed(0));
        let copied = CopiedStrings::default();
        CutWalk { txn, running, db: 0, slot: 0, cursor: 0, slots, copied, keys, ended: false }
    }

    /// Returns the number of keys that existed when the snapshot began.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Number of keys saved, by this scan and by the commands that changed them.
    pub fn saved(&self) -> u64 {
        self.running.saved.load(Relaxed)
    }

    /// Cancels the snapshot. The remaining steps must still run, but save nothing and are quicker.
    pub fn cancel(&mut self) {
        self.running.cancel();
    }

    /// Returns a function with which another thread can cancel the snapshot and free what it keeps, while this one is blocked.
    pub fn canceller(&self) -> Arc<dyn Fn() + Send + Sync> {
        let running = Arc::clone(&self.running);
        Arc::new(move || running.cancel())
    }

    /// Saves the next keys, holding one partition at most, and none on return. False once every key is saved: the cut
    /// is over then.
    pub fn step(&mut self, mut budget: CutBudget) -> bool {
        if self.ended {
            return false;
        }
        // Large keys go first. Their cursors grow with each change, and all that is saved between two parts has to wait in memory.
        while !budget.is_spent() && (self.step_large(&mut budget) || self.step_orphan(&mut budget)) {}
        if budget.is_spent() {
            return true;
        }
        if self.db < self.txn.space.databases() {
            self.step_slots(&mut budget);
            return true;
        }
        // Only pending entries get records or become orphans, and the scan has left none without a record.
        let cuts = &self.txn.space.cuts;
        *cuts.running.write() = None;
        cuts.is_running.store(false, Relaxed);
        self.ended = true;
        false
    }

    /// Saves some keys of a flushed database. Returns false if none remains.
    fn step_orphan(&mut self, budget: &mut CutBudget) -> bool {
        let Some(mut orphan) = self.running.orphans.lock().pop() else { return false };
        let (mut table, mut bucket) = orphan.next;
        let (running, phase, mut has_large) = (&*self.running, self.txn.space.cuts.phase(), false);
        while table < orphan.tables.len() && !running.is_cancelled() {
            if budget.is_spent() || has_large {
                orphan.next = (table, bucket);
                running.orphans.lock().push(orphan);
                return true;
            }
            let more = orphan.tables[table].visit_bucket(bucket, &mut |entry| {
                let is_pending = entry.phase() != phase;
                // SAFETY: the tables belong to this walk.
                let is_large = is_pending && unsafe { adopt_flushed(running, orphan.db, entry) };
                budget.take(if is_pending && !is_large {
                    running.save_whole(orphan.db, entry, phase)
                } else {
                    0
                });
                has_large |= is_large;
            });
            (table, bucket) = if more { (table, bucket + 1) } else { (table + 1, 0) };
        }
        running.free_tables(orphan);
        true
    }

    /// Saves the next part of a large key. Returns false if no such key waits.
    fn step_large(&mut self, budget: &mut CutBudget) -> bool {
        let Some(handle) = self.running.next_large_key() else { return false };
        budget.take(PART_BYTES as usize);
        let place = match &handle.lock().source {
            ValueSource::Keyspace(place) => Some(place.clone()),
            ValueSource::Owned(..) | ValueSource::Gone => None,
        };
        if let Some(place) = &place {
            let space = self.txn.space;
            self.txn.acquire_one(space.partition_of(space.key(&place.name).slot));
        }
        if !self.save_part(&handle, place.as_ref()) {
            self.running.finish(&handle);
        }
        self.txn.release();
        true
    }

    /// Saves the next part of a large key, and returns true if more follow. The partition of `locked` is held.
    fn save_part(&self, handle: &LargeKeyHandle, locked: Option<&KeyPlace>) -> bool {
        let (running, space, mut key) = (&self.running, self.txn.space, handle.lock());
        let entry = match &key.source {
            ValueSource::Gone => return false,
            ValueSource::Owned(owned, _) => owned.entry(),
            // A command has moved the value before the partition was locked.
            ValueSource::Keyspace(place) if Some(place) != locked => return true,
            ValueSource::Keyspace(place) => {
                let database = space.database(running.now(place.db));
                let found = database.and_then(|database| database.find(&space.key(&place.name)));
                match found {
                    Some(location) => location.entry(),
                    // Commands do not tell a cancelled cut of removals.
                    None if running.is_cancelled() => return false,
                    None => unreachable!("a record follows its value"),
                }
            }
        };
        let has_more = !running.is_cancelled() && save_next_part(running, &mut key, entry);
        if !has_more {
            entry.set_phase(space.cuts.phase());
            running.saved.fetch_add(u64::from(!running.is_cancelled()), Relaxed);
        }
        has_more
    }

    /// Saves the strings that were copied, under no lock: they are not pending any more.
    fn save_copied(&mut self) {
        let (running, db) = (&self.running, self.db);
        if !running.is_cancelled() {
            self.copied.each(|key| {
                running.sink.save(&CutKey { db, ..key });
            });
            running.saved.fetch_add(self.copied.len() as u64, Relaxed);
        }
        self.copied.clear();
    }

    /// Saves keys of the next slots, all of one partition.
    fn step_slots(&mut self, budget: &mut CutBudget) {
        let space = self.txn.space;
        let partition = space.partition_of(self.slot as u16);
        self.txn.acquire_one(partition);
        // Databases are exchanged only while all partitions are held.
        let now = self.running.now(self.db);
        let end = space.slots_of(partition).end;
        let Some(database) = space.database(now) else {
            // It was not there at the cut either: whatever makes it later is not pending.
            self.txn.release();
            (self.db, self.slot, self.cursor) = (self.db + 1, 0, 0);
            return;
        };
        if database.part(partition).is_none_or(|part| part.keys.get() == 0) {
            (self.slot, self.cursor) = (end, 0);
        }
        let phase = space.cuts.phase();
        let mut has_large = false;
        while self.slot < end && !budget.is_spent() && !has_large {
            if self.slots.as_ref().is_some_and(|slots| !slots[self.slot]) {
                self.slot += 1;
                continue;
            }
            if self.cursor == 0 && self.slot + 1 < end {
                database.table(self.slot as u16 + 1).prefetch_first();
            }
            self.cursor = database.table(self.slot as u16).scan(self.cursor, &mut |entry| {
                let pending = entry.phase() != phase;
                if pending && self.running.large_key(self.db, entry).is_some() {
                    has_large = true;
                } else if pending && let Some(bytes) = self.copied.take(entry) {
                    entry.set_phase(phase);
                    budget.take(bytes);
                } else {
                    budget.take(if pending { self.running.save_whole(self.db, entry, phase) } else { 0 });
                }
            });
            self.slot += usize::from(self.cursor == 0);
        }
        self.txn.release();
        self.save_copied();
        if self.slot == SLOTS {
            (self.db, self.slot) = (self.db + 1, 0);
        }
    }
}

/// Hands the sink the next part of a large key, whose value is that of `entry`. Returns true if more follow.
fn save_next_part(running: &RunningCut, key: &mut LargeKey, entry: KeyEntry) -> bool {
    let holder = ViewCell::new();
    let LargeKey { saved_as, expire_ms, access, is_blessed, cursor, is_begun, .. } = key;
    let saved = CutKey {
        db: saved_as.db,
        key: &saved_as.name,
        value: entry.view(&holder),
        expire_ms: *expire_ms,
        access: *access,
        is_blessed: *is_blessed,
    };
    let cursor = cursor.as_mut().expect("no transaction has the cursor while the walk has the value");
    let has_more = running.sink.save_from(&saved, cursor, !std::mem::replace(is_begun, true));
    running.book(key);
    has_more
}

impl Drop for CutWalk<'_> {
    fn drop(&mut self) {
        self.cancel();
        while self.step(CutBudget { keys: 1000, bytes: usize::MAX }) {}
    }
}
