//! Cuts: point-in-time snapshots of the keyspace, taken without copying the data.
//!
//! A cut is begun while all partitions are held, and saves every key as it was then. Every entry carries a phase, one
//! bit; outside a cut all carry that of the keyspace. Beginning a cut turns the keyspace's phase over, so that every
//! entry is *pending* at once; what is made from then on has the new phase. A pending entry is saved, and takes on the
//! new phase, when the walk comes by or when somebody is about to change it or to take it away, whichever is first.
//! So there is no position to compare with, no list of keys, and nothing is saved twice or too late.
//!
//! Strings are copied by the walk, and saved when the lock is let go: making bytes of them, which may be to compress them,
//! takes longer than copying.
//!
//! A very big value is saved in parts by the walk, the lock being let go between two. Nothing of it changes meanwhile:
//! whoever wants to change it leaves a copy of it to the cut, which is quicker than saving it. The copy is built as the
//! value is, so that the walk goes on in it where it was.
//!
//! A big value that goes away while it is pending becomes an orphan: it belongs to the cut then, and the walk saves
//! and drops it when nobody waits. The same holds for the tables of a flushed database.
#![allow(unsafe_code)]

mod copied;
mod walk;

pub use walk::{CutBudget, CutWalk};

use crate::entry::{KeyEntry, PHASE};
use crate::key::SLOTS;
use crate::keyspace::{CutSink, DATABASES_MAX, OwnedEntry, RemovedData, RunningCut};
use crate::table::DetachedTable;
use crate::txn::Txn;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

// SAFETY note for the rest of the file: as in `txn`.
impl<'k> Txn<'k> {
    /// Begins a point-in-time snapshot (a cut): `sink` will get every key as it is now. Returns the walk that drives
    /// it, or `None` if a cut is already running. All partitions must be held. Keys are saved while the walk's `step`
    /// is called, and when they are about to change.
    pub fn begin_cut(&mut self, sink: Arc<dyn CutSink>) -> Option<CutWalk<'k>> {
        let (running, cuts) = (self.register_cut(sink)?, &self.space.cuts);
        cuts.phase.store(cuts.phase() ^ PHASE, Relaxed);
        let keys = (0..self.space.databases()).map(|db| self.len(db) as u64).sum();
        Some(CutWalk::new(self.space, running, keys, None))
    }

    /// Like `begin_cut`, for the keys with these names in any database. Only they become pending, so the work does not grow with
    /// the other data.
    #[doc(hidden)]
    pub fn begin_cut_of<'n>(
        &mut self,
        sink: Arc<dyn CutSink>,
        names: impl Iterator<Item = &'n [u8]>,
    ) -> Option<CutWalk<'k>> {
        let (running, space) = (self.register_cut(sink)?, self.space);
        let used = Vec::from_iter((0..space.databases()).filter(|db| self.len(*db) > 0));
        let (mut slots, mut keys) = (vec![false; SLOTS], 0);
        for key in names.map(|name| space.key(name)) {
            for location in used.iter().filter_map(|db| space.database(*db)?.find(&key)) {
                location.entry().set_phase(space.cuts.phase() ^ PHASE);
                (slots[usize::from(key.slot)], keys) = (true, keys + 1);
            }
        }
        Some(CutWalk::new(space, running, keys, Some(slots)))
    }

    fn register_cut(&mut self, sink: Arc<dyn CutSink>) -> Option<Arc<RunningCut>> {
        self.assert_all_held();
        let mut slot = self.space.cuts.running.write();
        if slot.is_some() {
            return None;
        }
        let running = Arc::new(RunningCut {
            sink,
            // Further ones may come, and be exchanged with these.
            origins: (0..DATABASES_MAX as u32).map(AtomicU32::new).collect(),
            orphans: Mutex::default(),
            flushed: Mutex::default(),
            part: Mutex::default(),
            cancelled: AtomicBool::new(false),
            saved: AtomicU64::new(0),
        });
        Some(Arc::clone(slot.insert(running)))
    }

    /// True if the running snapshot has yet to save this entry.
    #[inline]
    pub(crate) fn is_pending(&self, entry: KeyEntry) -> bool {
        entry.phase() != self.space.cuts.phase()
    }

    /// Saves an entry of the current database to the running snapshot, if that still needs it. Call it before the entry
    /// changes.
    #[inline]
    pub(crate) fn preserve(&self, entry: KeyEntry) {
        if self.is_pending(entry) {
            self.space.cuts.save(self.db, entry);
        }
    }

    /// Like `preserve`, but skips heavy values. For callers that change only light ones.
    #[inline]
    pub(crate) fn preserve_light(&self, entry: KeyEntry) {
        if self.is_pending(entry) && !entry.is_heavy() {
            self.space.cuts.save(self.db, entry);
        }
    }

    /// Sees to it that a pending entry is saved although it has left its table. True if the cut keeps it for that,
    /// and will free it.
    ///
    /// # Safety
    /// The entry is in no table and nothing refers to it.
    #[cold]
    pub(crate) unsafe fn hand_to_cut(&self, entry: KeyEntry) -> bool {
        let heavy = entry.is_heavy();
        if heavy {
            let running = self.space.cuts.running().expect("entries are pending only while a cut runs");
            running.adopt(self.db, RemovedData::Entry(OwnedEntry(entry)));
        } else {
            self.preserve(entry);
        }
        heavy
    }

    /// Hands the tables of a flushed database to the running snapshot and returns `None`. Returns the tables if no
    /// snapshot runs, or if an earlier flush has given it all pending keys of this database.
    pub(crate) fn hand_tables_to_cut(
        &self,
        db: usize,
        tables: Vec<DetachedTable>,
    ) -> Option<Vec<DetachedTable>> {
        match self.space.cuts.running().filter(|running| running.flushed.lock().insert(running.origin(db))) {
            Some(running) => running.adopt(db, RemovedData::Tables(tables)),
            None => return Some(tables),
        }
        None
    }

    /// Tells the running snapshot, if there is one, that databases `a` and `b` are about to be swapped (SWAPDB), so
    /// that it saves their keys under their original database numbers. The caller must hold all partitions.
    pub(crate) fn swap_in_cut(&self, a: usize, b: usize) {
        if let Some(running) = self.space.cuts.running() {
            let (first, second) = (&running.origins[a], &running.origins[b]);
            let before = first.load(Relaxed);
            first.store(second.load(Relaxed), Relaxed);
            second.store(before, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests;
