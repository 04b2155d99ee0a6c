//! A walk over the keys of all databases in short steps, for work in the background.

use crate::table::KeyTable;
use crate::txn::Txn;
use std::ops::ControlFlow;

/// The position of a walk. Keys that stay during a whole walk are visited, unless their database is swapped.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyWalk {
    db: usize,
    slot: usize,
    cursor: u64,
}

impl Txn<'_> {
    /// Locks the next partition that has keys, and selects their database. Gives `visit` tables and cursors in them, for which it returns
    /// the next cursor, until it breaks. Nothing is held before or after. Returns false at the end of the walk.
    pub(crate) fn walk_on(
        &mut self,
        walk: &mut KeyWalk,
        mut visit: impl FnMut(&Self, &KeyTable, u64) -> ControlFlow<u64, u64>,
    ) -> bool {
        let Some(partition) = self.next_partition(walk) else { return false };
        if !self.acquire_one_in_time(partition) {
            return true;
        }
        self.set_db(walk.db);
        let from = *walk;
        (walk.slot, walk.cursor) = (self.space.slots_of(partition).end, 0);
        let tables =
            self.part_of(from.db, partition).into_iter().flat_map(|part| part.tables_from(from.slot as u16));
        'tables: for (slot, table) in tables.filter(|(_, table)| table.len() > 0) {
            let slot = usize::from(slot);
            let mut cursor = if slot == from.slot { from.cursor } else { 0 };
            loop {
                match visit(self, table, cursor) {
                    ControlFlow::Continue(0) => break,
                    ControlFlow::Continue(next) => cursor = next,
                    ControlFlow::Break(next) => {
                        (walk.slot, walk.cursor) = (slot + usize::from(next == 0), next);
                        break 'tables;
                    }
                }
            }
        }
        self.release();
        true
    }

    /// Advances the walk to a partition in which its database has keys, and returns that partition.
    fn next_partition(&self, walk: &mut KeyWalk) -> Option<usize> {
        let (space, guard) = (self.space, crossbeam_epoch::pin());
        for (db, database) in space.used_from(walk.db) {
            if db != walk.db {
                *walk = KeyWalk { db, ..KeyWalk::default() };
            }
            let first = space.partition_of(walk.slot as u16);
            let has_keys = |at: &usize| database.peek(*at, &guard).is_some_and(|part| part.keys.get() > 0);
            if let Some(partition) = (first..space.partitions()).find(has_keys) {
                if partition != first {
                    (walk.slot, walk.cursor) = (space.slots_of(partition).start, 0);
                }
                return Some(partition);
            }
        }
        None
    }
}
