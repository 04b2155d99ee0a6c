//! Operations on whole databases: flush, swap, count, walk, scan.
#![allow(unsafe_code)]

use crate::entry::{Collection, KeyEntry};
use crate::garbage::{FlushedTables, Garbage};
use crate::inspect::ViewCell;
use crate::txn::Txn;
use crate::value::ValueRef;
use crate::watchers::Signal;
use redoubt_search::Catalog;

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
        let removed = database.counts.iter().map(|count| count.keys.take()).sum();
        database.counts.iter().for_each(|count| count.expires.set(0));
        database.next_expire.iter().for_each(|at| at.set(i64::MAX));
        database.expiry_ranges.iter().for_each(|ranges| drop(ranges.take()));
        database.due_parts.iter().for_each(|due| drop(due.take()));
        let tables =
            database.tables.iter().filter(|table| table.len() > 0).map(|table| table.take()).collect();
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
        self.swap_in_cut(a, b);
        if a == 0 || b == 0 {
            self.replace_indexes(Catalog::emptied);
        }
        self.put_back();
        let (first, second) = (self.space.database_or_create(a), self.space.database_or_create(b));
        first.tables.iter().zip(&second.tables).for_each(|(x, y)| x.swap(y));
        first.next_expire.iter().zip(&second.next_expire).for_each(|(x, y)| x.swap(y));
        first.expiry_ranges.iter().zip(&second.expiry_ranges).for_each(|(x, y)| x.swap(y));
        first.due_parts.iter().zip(&second.due_parts).for_each(|(x, y)| x.swap(y));
        for (x, y) in first.counts.iter().zip(&second.counts) {
            x.keys.swap(&y.keys);
            x.expires.swap(&y.expires);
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

    fn held_count(&self, db: usize, of: impl Fn(&crate::keyspace::KeyCounts) -> usize) -> usize {
        let Some(database) = self.database_of(db) else { return 0 };
        self.held().iter().map(|partition| of(&database.counts[partition])).sum()
    }

    /// Returns the number of keys of a database in the held partitions (DBSIZE holds all).
    pub fn len(&self, db: usize) -> usize {
        self.held_count(db, |count| count.keys.get())
    }

    /// Number of keys of a database that clients can see, without hidden ones.
    pub fn visible_len(&self, db: usize) -> usize {
        let (hidden, space) = (self.space.hidden(), self.space);
        let Some(database) = self.database_of(db).filter(|_| !hidden.is_empty()) else { return self.len(db) };
        let slots = self.held().iter().flat_map(|partition| space.slots_of(partition));
        slots.filter(|slot| !hidden.has(*slot as u16)).map(|slot| database.tables[slot].len()).sum()
    }

    /// True if a database has no key in the held partitions.
    pub fn is_empty(&self, db: usize) -> bool {
        self.len(db) == 0
    }

    /// Returns the number of keys with an expiry in a database's held partitions.
    pub fn expires(&self, db: usize) -> usize {
        self.held_count(db, |count| count.expires.get())
    }

    /// Number of hashes and sets with expiring fields or members in a database's held partitions. One whose expiries
    /// were removed may still count until their time.
    pub fn expiring_hashes(&self, db: usize) -> usize {
        let Some(database) = self.database_of(db) else { return 0 };
        self.held()
            .iter()
            .map(|partition| {
                let due = database.due_parts[partition].take();
                let count = due.len();
                database.due_parts[partition].set(due);
                count
            })
            .sum()
    }

    pub(crate) fn is_live(&self, entry: KeyEntry) -> bool {
        entry.expire_ms().is_none_or(|at| at > self.judged_ms())
    }

    /// Visits every live key of the current database in the held partitions.
    pub fn for_each(&self, mut visit: impl FnMut(&[u8], ValueRef<'_>, Option<i64>)) {
        let Some(database) = self.database_of(self.db) else { return };
        let slots = self.held().iter().flat_map(|partition| self.space.slots_of(partition));
        for slot in slots.filter(|slot| !self.space.hidden().has(*slot as u16)) {
            database.tables[slot].for_each(|entry| {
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

    fn scan_entries(&mut self, cursor: u64, count: usize, mut visit: impl FnMut(KeyEntry)) -> u64 {
        let walks = self.held().is_empty();
        if !walks {
            self.assert_all_held();
        }
        let Some(database) = self.database_of(self.db) else { return 0 };
        let mut lapsed = std::mem::take(&mut self.lapsed);
        let (mut slot, mut bucket_cursor) = ((cursor & 0x3fff) as usize, table_cursor(cursor >> 14));
        let (mut seen, mut buckets) = (0, 0);
        while slot < crate::key::SLOTS {
            self.walk_to(slot, walks);
            let table = &database.tables[slot];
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
        if slot >= crate::key::SLOTS { 0 } else { place_of(bucket_cursor) << 14 | slot as u64 }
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
        self.database_of(self.db).map_or(0, |database| database.tables[usize::from(slot)].len())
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
        if database.tables[usize::from(slot)].len() == 0 {
            return found;
        }
        while found.len() < most {
            bucket_cursor = database.tables[usize::from(slot)]
                .scan(bucket_cursor, &mut |entry| found.push(entry.key().into()));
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
            let partition = self.held().iter().find(|p| {
                let keys = database.counts[*p].keys.get();
                let here = left < keys;
                left = left.wrapping_sub(if here { 0 } else { keys });
                here
            })?;
            let slot = self.space.slots_of(partition).find(|slot| {
                let keys = database.tables[*slot].len();
                let here = left < keys;
                left = left.wrapping_sub(if here { 0 } else { keys });
                here
            })?;
            let entry = database.tables[slot].random(&mut self.rng)?;
            if self.space.hidden().has(slot as u16) {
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
