//! A transaction on its way to another thread, with everything that it holds and has done.
#![allow(unsafe_code)]

use super::{Counters, GivenExpiry, MANY, Txn, UnindexedKeys};
use crate::effects::Effects;
use crate::events::Event;
use crate::garbage::Garbage;
use crate::keyspace::PARTITION_ORDER;
use crate::partition_set::PartitionSet;
use crate::watchers::Signal;

/// State of a transaction that changes threads. Its partitions stay locked until another transaction of the same keyspace resumes it.
#[must_use = "its partitions stay locked until a transaction resumes it"]
pub struct SuspendedTxn {
    held: PartitionSet,
    db: usize,
    effects: Effects,
    events: Vec<Event>,
    signalled: Vec<Signal>,
    garbage: Vec<Garbage>,
    garbage_of_caller: Vec<Garbage>,
    lapsed: Vec<Box<[u8]>>,
    own_expiries: Option<Vec<GivenExpiry>>,
    unindexed: UnindexedKeys,
    counters: Counters,
    walked_offset: u64,
    touched: bool,
    keep_expired: bool,
}

impl SuspendedTxn {
    /// The partitions that it holds.
    pub fn held(&self) -> PartitionSet {
        self.held
    }
}

impl Txn<'_> {
    /// Moves the locks and the accumulated results out of this transaction.
    pub fn suspend(&mut self) -> SuspendedTxn {
        self.put_back();
        let held = self.held();
        held.iter().for_each(|_| PARTITION_ORDER.note_unlocked());
        // Nobody unlocks them before `resume`.
        (self.single, self.many) = (super::NOTHING, PartitionSet::EMPTY);
        SuspendedTxn {
            held,
            db: self.db,
            effects: std::mem::take(&mut self.effects),
            events: std::mem::take(&mut self.events),
            signalled: std::mem::take(&mut self.signalled),
            garbage: std::mem::take(&mut self.garbage),
            garbage_of_caller: std::mem::take(&mut self.garbage_of_caller),
            lapsed: std::mem::take(&mut self.lapsed),
            own_expiries: self.own_expiries.take(),
            unindexed: std::mem::take(&mut self.unindexed),
            counters: std::mem::take(&mut self.counters),
            walked_offset: std::mem::take(&mut self.walked_offset),
            touched: std::mem::take(&mut self.touched),
            keep_expired: self.keep_expired,
        }
    }

    /// Takes over the locks and results of a suspended transaction of this keyspace. This one must hold no locks.
    pub fn resume(&mut self, suspended: SuspendedTxn) {
        assert!(self.held().is_empty(), "what was suspended is held already");
        let SuspendedTxn { held, effects, events, signalled, garbage, garbage_of_caller, lapsed, .. } =
            suspended;
        held.iter().for_each(|_| PARTITION_ORDER.note_locked());
        if !held.is_empty() {
            (self.single, self.many) = (MANY, held);
        }
        (self.db, self.keep_expired) = (suspended.db, suspended.keep_expired);
        (self.effects, self.events, self.signalled) = (effects, events, signalled);
        (self.garbage, self.garbage_of_caller, self.lapsed) = (garbage, garbage_of_caller, lapsed);
        if suspended.own_expiries.is_some() {
            self.own_expiries = suspended.own_expiries;
        }
        (self.counters, self.unindexed) = (suspended.counters, suspended.unindexed);
        (self.walked_offset, self.touched) = (suspended.walked_offset, suspended.touched);
    }
}

#[cfg(test)]
mod tests {
    use crate::value::Value;
    use crate::{Keyspace, Txn};

    #[test]
    fn another_thread_goes_on_with_what_is_held_and_done() {
        let space = Keyspace::new(2, 4, 7);
        let begin = || Txn::new(&space, 1000, fastrand::Rng::with_seed(1));
        let mut txn = begin();
        txn.set_db(1);
        let key = txn.key(b"k");
        let partition = space.partition_of(key.slot);
        txn.acquire_one(partition);
        txn.effects.enable(true);
        txn.insert(&key, Value::Int(1), None);
        txn.effect(&[b"SET", b"k", b"1"]);
        let suspended = txn.suspend();
        assert!(txn.held().is_empty() && txn.effects.is_empty());
        drop(txn);
        assert!(!space.try_lock(partition), "it stays locked");
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut txn = begin();
                txn.resume(suspended);
                assert!(txn.db() == 1 && txn.contains(&key) && !txn.effects.is_empty() && txn.touched);
                txn.effects.clear();
            });
        });
        let mut txn = begin();
        assert!(txn.acquire_one_in_time(partition), "it is free again");
        let lock_all = || begin().acquire_in_time(space.all_partitions());
        let others = std::thread::scope(|scope| scope.spawn(lock_all).join().unwrap());
        assert!(!others, "nobody waits for long");
        txn.release();
        assert!(begin().acquire_in_time(space.all_partitions()));
    }
}
