//! The scan that saves the keys of a snapshot that no command has touched.

use super::copied::CopiedStrings;
use crate::key::SLOTS;
use crate::keyspace::{CutKey, Keyspace, OwnedEntry, RemovedData, RunningCut, UnsavedRemoval};
use crate::txn::Txn;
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

    fn spend(&mut self) {
        self.bytes = 0;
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
    /// Keys of the slots passed that are saved in parts, with their database.
    big: Vec<(usize, Box<[u8]>)>,
    /// The orphan that was begun, with the table and bucket that come next.
    orphan: Option<(UnsavedRemoval, usize, u64)>,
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
        let (big, copied) = (Vec::new(), CopiedStrings::default());
        CutWalk {
            txn,
            running,
            db: 0,
            slot: 0,
            cursor: 0,
            slots,
            big,
            orphan: None,
            copied,
            keys,
            ended: false,
        }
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
        self.running.cancelled.store(true, Relaxed);
    }

    /// Saves the next keys, holding one partition at most, and none on return. False once every key is saved: the cut
    /// is over then.
    pub fn step(&mut self, mut budget: CutBudget) -> bool {
        if self.ended {
            return false;
        }
        while !budget.is_spent() && self.step_orphan(&mut budget) {}
        if !self.big.is_empty() {
            self.step_big();
            return true;
        }
        if self.db < self.txn.space.databases() {
            if !budget.is_spent() {
                self.step_slots(&mut budget);
            }
            return true;
        }
        // Only pending entries become orphans, and none is left: once there is no orphan, there will be none.
        if self.orphan.is_some() || !self.running.orphans.lock().is_empty() {
            return true;
        }
        *self.txn.space.cuts.running.write() = None;
        self.ended = true;
        false
    }

    /// Saves some of the data that has left the keyspace. Returns false if none remains.
    fn step_orphan(&mut self, budget: &mut CutBudget) -> bool {
        let next = self.orphan.take().or_else(|| Some((self.running.take_orphan()?, 0, 0)));
        let Some((orphan, table, bucket)) = next else { return false };
        let bytes = orphan.bytes;
        self.save_orphan(orphan, (table, bucket), budget);
        if self.orphan.is_none() {
            self.running.sink.note_freed(bytes);
        }
        true
    }

    /// Saves an orphan from this table and bucket on, and frees it unless a part is left.
    fn save_orphan(
        &mut self,
        orphan: UnsavedRemoval,
        (mut table, mut bucket): (usize, u64),
        budget: &mut CutBudget,
    ) {
        let phase = self.txn.space.cuts.phase();
        if self.running.cancelled.load(Relaxed) {
            return;
        }
        let save = |entry: crate::entry::KeyEntry, budget: &mut CutBudget| {
            let pending = entry.phase() != phase;
            budget.take(if pending { self.running.save(orphan.db, entry, phase) } else { 0 });
        };
        match &orphan.what {
            // Nobody waits for it, but it is not gathered in one piece all the same.
            RemovedData::Entry(OwnedEntry(entry))
                if self.running.is_big(*entry) && !self.running.is_busy_with_another(*entry) =>
            {
                if self.running.save_part(orphan.db, *entry, phase) {
                    self.orphan = Some((orphan, table, bucket));
                    budget.spend();
                }
            }
            RemovedData::Entry(owned) => save(owned.0, budget),
            RemovedData::Tables(tables) => {
                while table < tables.len() {
                    if budget.is_spent() {
                        self.orphan = Some((orphan, table, bucket));
                        return;
                    }
                    let more = tables[table].visit_bucket(bucket, &mut |entry| save(entry, budget));
                    (table, bucket) = if more { (table, bucket + 1) } else { (table + 1, 0) };
                }
            }
        }
    }

    /// Saves the next part of a big key. Big keys are saved one at a time.
    fn step_big(&mut self) {
        let Some((db, name)) = self.big.last() else { return };
        let space = self.txn.space;
        let key = space.key(name);
        self.txn.acquire_one(space.partition_of(key.slot));
        let phase = space.cuts.phase();
        let database = space.database(self.running.now(*db));
        let location = database.and_then(|database| database.find(&key));
        let entry = location.map(|location| location.entry()).filter(|entry| entry.phase() != phase);
        let running = &self.running;
        // Whoever changed or removed it has saved it, or has left it to the orphans, which are saved first.
        let more = entry
            .is_some_and(|entry| running.is_busy_with_another(entry) || running.save_part(*db, entry, phase));
        self.txn.release();
        if !more {
            self.big.pop();
        }
    }

    /// Saves the strings that were copied, under no lock: they are not pending any more.
    fn save_copied(&mut self) {
        let (running, db) = (&self.running, self.db);
        if !running.cancelled.load(Relaxed) {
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
        let parts_from = self.running.sink.parts_from();
        while self.slot < end && !budget.is_spent() {
            if self.slots.as_ref().is_some_and(|slots| !slots[self.slot]) {
                self.slot += 1;
                continue;
            }
            if self.cursor == 0 && self.slot + 1 < end {
                database.table(self.slot as u16 + 1).prefetch_first();
            }
            self.cursor = database.table(self.slot as u16).scan(self.cursor, &mut |entry| {
                let pending = entry.phase() != phase;
                if pending && entry.elements() >= parts_from {
                    self.big.push((self.db, entry.key().into()));
                } else if pending && let Some(bytes) = self.copied.take(entry) {
                    entry.set_phase(phase);
                    budget.take(bytes);
                } else {
                    budget.take(if pending { self.running.save(self.db, entry, phase) } else { 0 });
                }
            });
            self.slot += usize::from(self.cursor == 0);
            if !self.big.is_empty() {
                break;
            }
        }
        self.txn.release();
        self.save_copied();
        if self.slot == SLOTS {
            (self.db, self.slot) = (self.db + 1, 0);
        }
    }
}

impl Drop for CutWalk<'_> {
    fn drop(&mut self) {
        self.cancel();
        while self.step(CutBudget { keys: 1000, bytes: usize::MAX }) {}
    }
}
