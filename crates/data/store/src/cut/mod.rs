//! Cuts: point-in-time snapshots of the keyspace, taken without copying the data.
//!
//! A cut is begun while all partitions are held, and saves every key as it was then. Every entry carries a phase, one
//! bit; outside a cut all carry that of the keyspace. Beginning a cut turns the keyspace's phase over, so that every
//! entry is *pending* at once; what is made from then on has the new phase. A pending entry is saved, and takes on the
//! new phase, when the walk comes by or when somebody is about to change it or to take it away, whichever is first.
//! So there is no position to compare with, no list of keys, and nothing is saved twice or too late.
//!
//! Short strings are copied by the walk, and saved when the lock is let go: making bytes of them, which may be to compress them,
//! takes longer than copying.
//!
//! A value of more than one part (64 kB or 1,024 elements) is *large*. Only the walk saves it, a part at a time, and unlocks the
//! partition between two. A command that touches it first gives it a record (`keyspace/large_keys.rs`), and then:
//!
//! | The command | The cut |
//! |---|---|
//! | changes a string or a collection of Redis's core | keeps the former state of the changed elements in its cursor (`value_cursor`) |
//! | changes another value | goes on in a copy. Admission lets the command wait instead if there is no room for one |
//! | changes the expiry, the name or the database | has the former ones in the record |
//! | removes or replaces the value | takes the value over, and frees it when it is saved |
//!
//! The tables of a flushed database belong to the cut in the same way.

mod changes;
mod copied;
mod walk;

pub use walk::{CutBudget, CutWalk};

use crate::key::SLOTS;
use crate::keyspace::{CutSink, DATABASES_MAX, RunningCut};
use crate::txn::Txn;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed};

impl<'k> Txn<'k> {
    /// Begins a point-in-time snapshot (a cut): `sink` will get every key as it is now. Returns the walk that drives
    /// it, or `None` if a cut is already running. All partitions must be held. Keys are saved while the walk's `step`
    /// is called, and when they are about to change.
    pub fn begin_cut(&mut self, sink: Arc<dyn CutSink>) -> Option<CutWalk<'k>> {
        let (running, cuts) = (self.register_cut(sink)?, &self.space.cuts);
        cuts.phase.store(cuts.pending_phase(), Relaxed);
        let keys = (0..self.space.databases()).map(|db| self.len(db) as u64).sum();
        Some(CutWalk::new(self.space, running, keys, None))
    }

    /// Like `begin_cut`, for the keys with these names in any database. Only they become pending, so the work does not grow with
    /// the other data.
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
                // A name may come twice.
                keys += u64::from(!self.is_pending(location.entry()));
                location.entry().set_phase(space.cuts.pending_phase());
                slots[usize::from(key.slot)] = true;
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
            large: Mutex::default(),
            orphans: Mutex::default(),
            flushed: Mutex::default(),
            cancelled: AtomicBool::new(false),
            saved: AtomicU64::new(0),
        });
        self.space.cuts.is_running.store(true, Relaxed);
        Some(Arc::clone(slot.insert(running)))
    }
}

#[cfg(test)]
mod tests;
