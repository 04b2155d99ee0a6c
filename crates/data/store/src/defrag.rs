//! One pass of defragmentation over all keys and values, in steps that each hold one partition briefly.
#![allow(unsafe_code)]

use crate::entry::{Collection, KeyEntry};
use crate::txn::Txn;
use crate::walk::KeyWalk;
use redoubt_datatype::mover::{DefragCounts, FragmentHint, Mover};
use std::ops::ControlFlow;

/// Work of a step, in questions to the allocator. A step may exceed it by a bucket of keys, or by one part of a value.
const STEP_WORK: usize = 256;

/// A value with more parts than one step could move: its database and key, and the cursor of its next part.
type LargeValue = (usize, Box<[u8]>, u128);

/// The progress of a pass.
pub struct DefragPass {
    hint: FragmentHint,
    walk: KeyWalk,
    large: Vec<LargeValue>,
}

impl DefragPass {
    /// Begins a pass that moves the allocations for which `hint` is true.
    pub fn new(hint: FragmentHint) -> DefragPass {
        DefragPass { hint, walk: KeyWalk::default(), large: Vec::new() }
    }

    /// Takes the next step with a transaction that holds nothing. Returns its counts, or `None` at the end of the pass.
    pub fn step(&mut self, txn: &mut Txn<'_>) -> Option<DefragCounts> {
        let mut mover = Mover::new(self.hint);
        if let Some(value) = self.large.pop() {
            self.large.extend(step_in_value(txn, value, &mut mover));
            return Some(mover.counts());
        }
        let goes_on = txn.walk_on(&mut self.walk, |txn, table, cursor| {
            let next = table.defragment(cursor, &mut mover, &mut |entry, mover| {
                let hits = mover.counts().hits;
                // SAFETY: the partition is held, nothing refers to the entry, and the table takes the result in its place.
                let entry = unsafe { entry.defragment(mover) };
                let rest = move_parts(entry, 0, mover);
                self.large.extend(rest.map(|cursor| (txn.db(), entry.key().into(), cursor)));
                mover.count_key(mover.counts().hits > hits);
                entry
            });
            if mover.work() < STEP_WORK { ControlFlow::Continue(next) } else { ControlFlow::Break(next) }
        });
        goes_on.then_some(mover.counts())
    }
}

/// Moves the next parts of a large value. Returns it unless that is finished, or the key is gone.
fn step_in_value(txn: &mut Txn<'_>, (db, name, cursor): LargeValue, mover: &mut Mover) -> Option<LargeValue> {
    let key = txn.key(&name);
    if !txn.acquire_one_in_time(txn.space.partition_of(key.slot)) {
        return Some((db, name, cursor));
    }
    let entry = txn.database_of(db).and_then(|database| database.find(&key)).map(|location| location.entry());
    let rest = entry.and_then(|entry| move_parts(entry, cursor, mover));
    txn.release();
    rest.map(|cursor| (db, name, cursor))
}

/// Moves the parts of a collection from `cursor` on, while the step lasts. Returns the cursor of the rest.
fn move_parts(entry: KeyEntry, mut cursor: u128, mover: &mut Mover) -> Option<u128> {
    // SAFETY: the partition is held, and nothing else refers to the value.
    let collection = unsafe { entry.collection_mut() }?;
    // Parts without allocations, such as empty buckets, count too.
    for _ in 0..STEP_WORK {
        if mover.work() >= STEP_WORK {
            break;
        }
        cursor = collection.defragment(cursor, mover)?;
    }
    Some(cursor)
}

impl Collection {
    /// Moves the part at a cursor, which begins at 0, and returns the next cursor. Any cursor is valid for any value.
    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> Option<u128> {
        let part = usize::try_from(cursor).unwrap_or(usize::MAX);
        let has_more = match self {
            Collection::List(list) => list.defragment(part, mover),
            Collection::Hash(hash) => hash.defragment(part, mover),
            Collection::Set(set) => set.defragment(part, mover),
            Collection::SortedSet(set) => set.defragment(part, mover),
            Collection::Stream(stream) => return stream.defragment(cursor, mover),
            Collection::Extension(value) => return value.defragment(cursor as u64, mover).map(u128::from),
        };
        has_more.then(|| cursor + 1)
    }
}
