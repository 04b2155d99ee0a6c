//! A transaction's access to WATCH marks, blocked clients and log offsets.
#![allow(unsafe_code)]

use crate::key::Key;
use crate::partition_set::PartitionSet;
use crate::txn::Txn;
use crate::waiter_links::WaiterReach;
use crate::watchers::{Waiter, WatchMark};
use std::sync::Arc;

// SAFETY note for the whole file: as in `txn`.
impl Txn<'_> {
    /// Registers a mark to be set when the key changes.
    pub fn watch(&mut self, key: &Key<'_>, mark: &WatchMark) {
        self.contains(key);
        // SAFETY: `contains` proved the partition held.
        unsafe { self.space.side(self.space.partition_of(key.slot)) }.watch(self.db, key.bytes, mark);
    }

    /// Unregisters a mark that `watch` has registered for the key.
    pub fn unwatch(&mut self, key: &Key<'_>, mark: &WatchMark) {
        self.database(key.slot);
        // SAFETY: `database` proved the partition held.
        unsafe { self.space.side(self.space.partition_of(key.slot)) }.unwatch(self.db, key.bytes, mark);
    }

    /// Parks a client on the key; `order` (unique, rising) is its place in the queue.
    pub fn park(&mut self, key: &Key<'_>, order: u64, waiter: Arc<dyn Waiter>) {
        self.database(key.slot);
        // SAFETY: as in `unwatch`.
        unsafe { self.space.side(self.space.partition_of(key.slot)) }.park(self.db, key.bytes, order, waiter);
    }

    /// Takes a client off the key's queue.
    pub fn unpark(&mut self, key: &Key<'_>, order: u64) {
        self.database(key.slot);
        // SAFETY: as in `unwatch`.
        unsafe { self.space.side(self.space.partition_of(key.slot)) }.unpark(self.db, key.bytes, order);
    }

    /// Returns the held partitions, with those that the clients need which a write of these keys could wake. Those clients may wake
    /// others in turn. Only held partitions are looked at, so ask again after locking more.
    pub fn partitions_to_serve(&self, keys: &[impl AsRef<[u8]>]) -> PartitionSet {
        let (held, mut reach) = (self.held(), WaiterReach::default());
        // SAFETY: it is called only for held partitions, and no other reference to their tables lives.
        let links = |partition| &unsafe { self.space.side(partition) }.links;
        for key in keys.iter().map(AsRef::as_ref) {
            let partition = self.space.partition_of(crate::key::slot_of(key));
            if held.contains(partition) {
                links(partition).collect_of_key(key, &mut reach);
            }
        }
        let mut followed = PartitionSet::EMPTY;
        while let Some(next) = reach.added_to.intersection(&held).iter().find(|one| !followed.contains(*one))
        {
            followed.insert(next);
            links(next).collect_of_all(&mut reach);
        }
        reach.needed.extend(&held);
        reach.needed
    }

    /// The first client parked on the key that arrived after `after` (0 = the very first).
    pub fn next_waiter(&mut self, key: &Key<'_>, after: u64) -> Option<(u64, Arc<dyn Waiter>)> {
        self.database(key.slot);
        // SAFETY: as in `unwatch`.
        unsafe { self.space.side(self.space.partition_of(key.slot)) }.next_waiter(self.db, key.bytes, after)
    }

    /// Records `offset` as the log offset of the last write of every key in the held partitions.
    pub fn set_log_offset(&mut self, offset: u64) {
        self.note_all_written();
        self.set_written_offset(offset, |_| false);
    }

    /// Records `offset` as the log offset of the keys that were changed while effects were recorded.
    #[inline]
    pub fn set_written_offset(&mut self, offset: u64, is_released: impl Fn(u64) -> bool) {
        for partition in self.held().iter() {
            // SAFETY: the partition is held.
            unsafe { self.space.side(partition) }.writes.commit(offset, &is_released);
        }
    }

    #[inline]
    pub(crate) fn note_recent_write(&mut self, key: &Key<'_>) {
        if self.space.tracks_writes() && self.effects.is_enabled() {
            self.database(key.slot);
            // SAFETY: as in `unwatch`.
            unsafe { self.space.side(self.space.partition_of(key.slot)) }.writes.note(key.hash);
        }
    }

    pub(crate) fn note_all_written(&mut self) {
        for partition in self.held().iter() {
            // SAFETY: the partition is held.
            unsafe { self.space.side(partition) }.writes.note_all();
        }
    }

    /// Returns the log offset of the last write of a key in any database, or a later one; `None` if that is not known.
    pub fn key_log_offset(&self, key: &Key<'_>) -> Option<u64> {
        let partition = self.space.partition_of(key.slot);
        // SAFETY: the partition is held.
        (self.space.tracks_writes() && self.holds(partition))
            .then(|| unsafe { self.space.side(partition) }.writes.offset_of(key.hash))
    }

    /// Returns the highest log offset of a write in the held partitions, or in those that a scan has already passed through.
    pub fn log_offset(&self) -> u64 {
        // SAFETY: the partitions are held.
        let held = self.held().iter().map(|partition| unsafe { self.space.side(partition) }.writes.newest());
        held.fold(self.walked_offset, u64::max)
    }
}
