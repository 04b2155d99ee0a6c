//! Operations on whole databases: flush, swap, count, walk, scan.
#![allow(unsafe_code)]

use crate::entry::{Collection, KeyEntry};
use crate::garbage::{FlushedTables, Garbage};
use crate::inspect::ViewCell;
use crate::keyspace::DatabasePart;
use crate::txn::Txn;
use crate::value::ValueRef;
use crate::watchers::Signal;
use redoubt_search::Catalog;
use smallvec::SmallVec;

/// Places in a table at which SCAN can stop. Few enough for clients that keep the whole cursor in a double, and a multiple of
/// the number of buckets of all tables below 25 million keys.
const PLACES: u64 = 3 << 20;

/// Returns the last place that is not behind a cursor of a table.
fn place_of(table_cursor: u64) -> u64 {
    (table_cursor * PLACES) >> 32
}

/// Returns the cursor of a table at a place. A client may send any number.
fn table_cursor(place: u64) -> u64 {
    ((place % PLACES) << 32).div_ceil(PLACES)
}

// SAFETY note for the whole file: as in `txn`.
impl Txn<'_> {
    /// Marks as changed each WATCHed key of `db` that exists there or in database `also`. Called before a flush or a swap.
    fn mark_watched(&mut self, db: usize, also: Option<usize>) {
        let before = self.set_db(db);
        for partition in self.held().iter() {
            // SAFETY: the partition is held; the list is a copy.
            for name in unsafe { self.space.side(partition) }.watched(db) {
                let key = self.space.key(&name);
                let other = also.is_some_and(|also| {
                    self.db = also;
                    // An expired one is as good as none, and goes: EXEC must not find it in the place of none.
                    let found = self.contains(&key);
                    self.db = db;
                    found
                });
                if other || self.find_raw(&key).is_some() {
                    self.mark_watchers(&key);
                }
            }
        }
        self.db = before;
    }

    /// Removes every key of a database; the tables go to `garbage`. All partitions must be held. Returns how many.
    pub fn flush(&mut self, db: usize) -> usize {
        self.assert_all_held();
        self.space.note_flush();
        self.mark_watched(db, None);
        self.note_emptied(db);
        self.signal_lost_streams(db);
        if db == 0 {
            self.replace_indexes(|_| Catalog::default());
        }
        let Some(database) = self.database_of(db) else { return 0 };
        self.touched = true;
        self.note_all_written();
        self.hand_large_keys_to_cut(db);
        let (removed, mut tables) = (self.len(db), Vec::new());
        self.held().iter().for_each(|partition| database.take(partition, &mut tables));
        if removed > 0
            && let Some(tables) = self.hand_tables_to_cut(db, tables)
        {
            self.garbage.push(Garbage::Tables(FlushedTables { keys: removed, tables }));
        }
        removed
    }

    /// Exchanges two databases (SWAPDB). All partitions must be held.
    pub fn swap_databases(&mut self, a: usize, b: usize) {
        self.assert_all_held();
        if a == b {
            return;
        }
        self.mark_watched(a, Some(b));
        self.note_emptied(a);
        self.mark_watched(b, Some(a));
        self.signal_lost_streams(a);
        self.signal_lost_streams(b);
        self.touched = true;
        self.note_all_written();
        self.swap_in_cut(a, b);
        if a == 0 || b == 0 {
            self.replace_indexes(Catalog::emptied);
        }
        self.put_back();
        self.space.database_or_create(a).swap(self.space.database_or_create(b));
        for partition in self.held().iter() {
            let has_keys = |db: &usize| self.part_of(*db, partition).is_some();
            [a, b].into_iter().filter(has_keys).for_each(|db| self.space.note_keys(partition, db));
        }
        self.signal_all(a);
        self.signal_all(b);
    }

    fn signal_all(&mut self, db: usize) {
        let before = self.set_db(db);
        for partition in self.held().iter() {
            // SAFETY: the partition is held; the list is a copy.
            for name in unsafe { self.space.side(partition) }.waited(db) {
                let key = self.space.key(&name);
                if self.find_raw(&key).is_some() {
                    self.signalled.push(Signal { db, key: name, lost: false });
                }
            }
        }
        self.db = before;
    }

    /// Tells clients that wait for streams of a database that these are about to go.
    fn signal_lost_streams(&mut self, db: usize) {
        let before = self.set_db(db);
        for partition in self.held().iter() {
            // SAFETY: the partition is held; the list is a copy.
            for name in unsafe { self.space.side(partition) }.waited(db) {
                let location = self.find_raw(&self.space.key(&name));
                // SAFETY: as above; no mutable reference lives.
                let value = location.and_then(|location| unsafe { location.entry().collection() });
                if matches!(value, Some(Collection::Stream(_))) {
                    self.signalled.push(Signal { db, key: name, lost: true });
                }
            }
        }
        self.db = before;
    }

    pub(crate) fn assert_all_held(&self) {
        assert!(self.held().contains_all(&self.space.all_partitions()), "needs every partition");
    }

    /// Returns the databases that have keys in the held partitions, in ascending order.
    pub fn databases(&self) -> impl Iterator<Item = usize> + use<> {
        let mut databases = SmallVec::<usize, 16>::new();
        self.held().iter().for_each(|partition| self.space.databases_in(partition, |db| databases.push(db)));
        databases.sort_unstable();
        databases.dedup();
        databases.into_iter()
    }

    fn held_count(&self, db: usize, of: impl Fn(&DatabasePart) -> usize) -> usize {
        let Some(database) = self.database_of(db) else { return 0 };
        self.held().iter().filter_map(|partition| database.part(partition)).map(of).sum()
    }

    /// Returns the number of keys of a database in the held partitions (DBSIZE holds all).
    pub fn len(&self, db: usize) -> usize {
        self.held_count(db, |part| part.keys.get())
    }

    /// Number of keys of a database that clients can see, without hidden ones.
    pub fn visible_len(&self, db: usize) -> usize {
        let hidden = self.space.hidden();
        if hidden.is_empty() {
            return self.len(db);
        }
        self.held_count(db, |part| {
            part.tables_from(0).filter(|(slot, _)| !hidden.has(*slot)).map(|(_, table)| table.len()).sum()
        })
    }

    /// True if a database has no key in the held partitions.
    pub fn is_empty(&self, db: usize) -> bool {
        self.len(db) == 0
    }

    /// Returns the number of keys with an expiry in a database's held partitions.
    pub fn expires(&self, db: usize) -> usize {
        self.held_count(db, |part| part.expires.get())
    }

    /// Number of hashes and sets with expiring fields or members in a database's held partitions. One whose expiries
    /// were removed may still count until their time.
    pub fn expiring_hashes(&self, db: usize) -> usize {
        self.held_count(db, |part| {
            let due = part.field_expiries.take();
            let count = due.len();
            part.field_expiries.set(due);
            count
        })
    }

    /// Gives back the memory of the tables that have become empty. Nothing may be held; a partition that is held for long is left out.
    pub fn trim_databases(&mut self) {
        let space = self.space;
        for (_, database) in space.used_from(0) {
            let guard = crossbeam_epoch::pin();
            let is_wasteful = |at: &usize| database.peek(*at, &guard).is_some_and(DatabasePart::is_wasteful);
            let partitions: Vec<usize> = (0..space.partitions()).filter(is_wasteful).collect();
            drop(guard);
            for partition in partitions {
                if self.acquire_one_in_time(partition) {
                    database.trim(partition);
                    self.release();
                }
            }
        }
    }

    pub(crate) fn is_live(&self, entry: KeyEntry) -> bool {
        entry.expire_ms().is_none_or(|at| at > self.judged_ms())
    }

    /// Visits every live key of the current database in the held partitions.
    pub fn for_each(&self, mut visit: impl FnMut(&[u8], ValueRef<'_>, Option<i64>)) {
        let Some(database) = self.database_of(self.db) else { return };
        let parts = self.held().iter().filter_map(|partition| database.part(partition));
        let tables = parts.flat_map(|part| part.tables_from(0));
        for (_, table) in tables.filter(|(slot, _)| !self.space.hidden().has(*slot)) {
            table.for_each(|entry| {
                if self.is_live(entry) {
                    visit(entry.key(), entry.view(&ViewCell::new()), entry.expire_ms());
                }
            });
        }
    }

    /// Releases the held partition and locks that of `slot` instead, if `walks` is set; otherwise all are held already.
    /// Remembers the log offset of the released one, since replies wait for the newest offset of all.
    fn walk_to(&mut self, slot: usize, walks: bool) {
        let partition = self.space.partition_of(slot as u16);
        if !walks || self.holds_only(partition) {
            return;
        }
        self.walked_offset = self.log_offset();
        self.release();
        self.acquire_one(partition);
    }

    /// One step of SCAN over the current database: visits the live keys of buckets from `cursor` on until about
    /// `count` were seen, and returns the next cursor, 0 at the end. Either all partitions are held or none: then it
    /// takes them one after the other, in ascending order, and the last is still held afterwards.
    ///
    /// The cursor is the slot in its low 14 bits and the place in the slot's table in 22 bits above. A key never changes its
    /// slot and a slot is visited under its lock, so the guarantee of a table's scan is that of the whole.
    pub fn scan(&mut self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], ValueRef<'_>)) -> u64 {
        self.scan_entries(cursor, count, |entry| visit(entry.key(), entry.view(&ViewCell::new())))
    }

    /// As `scan`, for the keys that are never evicted alone.
    pub fn scan_blessed(&mut self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8])) -> u64 {
        self.scan_entries(cursor, count, |entry| {
            if entry.is_blessed() {
                visit(entry.key());
            }
        })
    }

    fn scan_entries(&mut self, cursor: u64, count: usize, visit: impl FnMut(KeyEntry)) -> u64 {
        const SLOTS: usize = crate::key::SLOTS;
        let (first, hidden) = ((cursor & 0x3fff) as usize, self.space.hidden());
        let is_on = self.scans_one_range;
        let first_hidden =
            |end: usize| (first..if is_on { end } else { 0 }).find(|slot| hidden.has(*slot as u16));
        let end = first_hidden(SLOTS).unwrap_or(SLOTS);
        let (slot, place) = self.scan_slots(cursor, (end, count), visit);
        // A slot may have left while it was scanned.
        match first_hidden(end.min(slot + 1)) {
            Some(slot) => slot as u64,
            None if slot >= end => (end % SLOTS) as u64,
            None => place << 14 | slot as u64,
        }
    }

    /// Scans the slots before `end`. Returns the next slot, and the place in it.
    fn scan_slots(
        &mut self,
        cursor: u64,
        (end, count): (usize, usize),
        mut visit: impl FnMut(KeyEntry),
    ) -> (usize, u64) {
        let walks = self.held().is_empty();
        if !walks {
            self.assert_all_held();
        }
        let Some(database) = self.database_of(self.db) else { return (end, 0) };
        let mut lapsed = std::mem::take(&mut self.lapsed);
        let (mut slot, mut bucket_cursor) = ((cursor & 0x3fff) as usize, table_cursor(cursor >> 14));
        let (mut seen, mut buckets) = (0, 0);
        while slot < end {
            self.walk_to(slot, walks);
            let table = database.table(slot as u16);
            if table.len() > 0 && !self.space.hidden().has(slot as u16) {
                buckets += 1;
                bucket_cursor = table.scan(bucket_cursor, &mut |entry| {
                    seen += 1;
                    if self.is_live(entry) {
                        visit(entry);
                    } else if !self.keep_expired {
                        lapsed.push(entry.key().into());
                    }
                });
            } else {
                // The next slot with keys, or the end of the partition.
                let mut later = database
                    .part_of(slot as u16)
                    .into_iter()
                    .flat_map(|part| part.tables_from(slot as u16 + 1));
                let end = self.space.slots_of(self.space.partition_of(slot as u16)).end;
                slot =
                    later.find(|(_, table)| table.len() > 0).map_or(end, |(next, _)| usize::from(next)) - 1;
                bucket_cursor = 0;
            }
            if bucket_cursor == 0 {
                slot += 1;
            }
            let is_enough = seen >= count || buckets >= count.saturating_mul(10);
            if is_enough && table_cursor(place_of(bucket_cursor)) == bucket_cursor {
                break;
            }
        }
        self.lapsed = lapsed;
        (slot, place_of(bucket_cursor))
    }

    /// Number of keys of the current database in a slot. Either all partitions are held or none.
    pub fn slot_len(&mut self, slot: u16) -> usize {
        let walks = self.held().is_empty();
        self.walk_to(usize::from(slot), walks);
        self.held_slot_len(slot)
    }

    /// Number of keys of the current database in a slot whose partition is held.
    pub fn held_slot_len(&self, slot: u16) -> usize {
        assert!(self.holds(self.space.partition_of(slot)), "the slot's partition is not held");
        self.database_of(self.db).map_or(0, |database| database.table(slot).len())
    }

    /// Names of up to `most` keys of the current database in a slot. Either all partitions are held or none.
    pub fn slot_keys(&mut self, slot: u16, most: usize) -> Vec<Box<[u8]>> {
        let walks = self.held().is_empty();
        self.walk_to(usize::from(slot), walks);
        self.held_slot_keys(slot, most)
    }

    /// Returns up to `most` keys of a slot whose partition is held.
    pub fn held_slot_keys(&self, slot: u16, most: usize) -> Vec<Box<[u8]>> {
        assert!(self.holds(self.space.partition_of(slot)), "the slot's partition is not held");
        let (mut found, mut bucket_cursor) = (Vec::new(), 0);
        let Some(database) = self.database_of(self.db) else { return found };
        if database.table(slot).len() == 0 {
            return found;
        }
        while found.len() < most {
            bucket_cursor =
                database.table(slot).scan(bucket_cursor, &mut |entry| found.push(entry.key().into()));
            if bucket_cursor == 0 {
                break;
            }
        }
        found.truncate(most);
        found
    }

    /// Removes a key that a scan has found expired (`lapsed`). If its partition is not held, locks it in place of the
    /// held ones and calls `taken`; it stays locked afterwards.
    pub fn remove_lapsed(&mut self, name: &[u8], taken: impl FnOnce(&mut Self)) {
        let key = self.space.key(name);
        if !self.held().contains(self.space.partition_of(key.slot)) {
            self.walk_to(usize::from(key.slot), true);
            taken(self);
        }
        self.contains(&key);
    }

    /// A random live key of the current database (RANDOMKEY). All partitions must be held.
    pub fn random_key(&mut self) -> Option<Box<[u8]>> {
        self.assert_all_held();
        let database = self.database_of(self.db)?;
        for _ in 0..100 {
            let total = self.len(self.db);
            if total == 0 {
                return None;
            }
            let mut left = self.rng.usize(0..total);
            let mut has_rank = |keys: usize| {
                let is_here = left < keys;
                left -= if is_here { 0 } else { keys };
                is_here
            };
            let mut parts = self.held().iter().filter_map(|partition| database.part(partition));
            let part = parts.find(|part| has_rank(part.keys.get()))?;
            let (slot, table) = part.tables_from(0).find(|(_, table)| has_rank(table.len()))?;
            let entry = table.random(&mut self.rng)?;
            if self.space.hidden().has(slot) {
                continue;
            }
            if self.is_live(entry) {
                return Some(entry.key().into());
            }
            let bytes: Box<[u8]> = entry.key().into();
            let key = self.space.key(&bytes);
            // As in Redis: keys that it comes upon by chance do not go as one.
            self.effects.set_apart(true);
            self.contains(&key);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::{Expiry, Keyspace, Txn};
    use std::collections::BTreeSet;

    fn filled(keys: usize) -> Keyspace {
        let space = Keyspace::new(1, 8, 1);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        txn.acquire(space.all_partitions());
        for number in 0..keys {
            let name = format!("key:{number}").into_bytes();
            txn.set_string(&txn.key(&name), b"v", Expiry::Clear);
        }
        drop(txn);
        space
    }

    #[test]
    fn a_scan_that_holds_nothing_takes_one_partition_after_the_other() {
        let space = filled(2000);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        let (mut cursor, mut seen, mut partitions) = (0, BTreeSet::new(), BTreeSet::new());
        loop {
            cursor = txn.scan(cursor, 10, |key, _| assert!(seen.insert(key.to_vec())));
            assert_eq!(txn.held().iter().count(), 1);
            partitions.extend(txn.held().iter());
            txn.release();
            if cursor == 0 {
                break;
            }
        }
        assert_eq!((seen.len(), partitions.len()), (2000, 8));
    }

    #[test]
    fn a_scan_can_stop_at_every_bucket_of_a_table() {
        for buckets in [1, 2, 3, 96, 1 << 20, 3 << 20] {
            for bucket in [0, buckets / 3, buckets / 2, buckets - 1] {
                let cursor = u64::div_ceil(bucket << 32, buckets);
                assert_eq!(super::table_cursor(super::place_of(cursor)), cursor, "{bucket} of {buckets}");
            }
        }
    }

    #[test]
    fn a_slot_tells_its_keys() {
        let space = filled(2000);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        let mut all = 0;
        for slot in 0..crate::SLOTS as u16 {
            let keys = txn.slot_keys(slot, 1000);
            assert!(keys.iter().all(|key| crate::slot_of(key) == slot));
            assert_eq!(txn.slot_len(slot), keys.len());
            assert_eq!(txn.slot_keys(slot, 1).len(), keys.len().min(1));
            all += keys.len();
            txn.release();
        }
        assert_eq!(all, 2000);
    }

    #[test]
    fn what_a_scan_has_walked_through_counts_for_the_log() {
        let space = filled(10);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        txn.acquire_one(0);
        txn.set_log_offset(7);
        txn.release();
        assert_eq!(txn.scan(0, 1000, |_, _| {}), 0);
        assert!(!txn.held().contains(0));
        assert_eq!(txn.log_offset(), 7);
    }

    #[test]
    fn a_flushed_database_is_as_many_objects_as_it_had_keys() {
        let space = filled(10);
        let mut txn = Txn::new(&space, 0, fastrand::Rng::with_seed(1));
        txn.acquire(space.all_partitions());
        assert_eq!((txn.flush(0), txn.flush(0)), (10, 0));
        assert_eq!(txn.garbage.iter().map(crate::Garbage::objects).collect::<Vec<_>>(), [10]);
    }
}
