//! One database: a key table for each hash slot in use. Its memory follows its keys.
//!
//! A database has a part for each partition in which it has keys. A part lists the tables of its slots in use while they are few, and
//! has one for every slot beyond that. Parts, and the tables of a full list, are freed through epochs.
//!
//! Methods need the lock of the partition, unless they take an epoch guard. References to tables end before a key is added.
#![allow(unsafe_code)]

use super::{ExpiryRanges, FieldExpiryIndex};
use crate::key::{Key, SLOTS};
use crate::table::{DetachedTable, EntryLocation, KeyTable, retire};
use crossbeam_epoch::Guard;
use std::cell::{Cell, RefCell, UnsafeCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicPtr, AtomicUsize};

/// A part with more tables than this for each key gives the empty ones back.
const TABLES_PER_KEY_MAX: usize = 10;

/// A number that changes under the lock of its partition, and may be read without it.
#[derive(Default)]
pub(crate) struct PartitionCount(AtomicUsize);

impl PartitionCount {
    #[inline]
    pub(crate) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }

    #[inline]
    pub(crate) fn add(&self, delta: isize) {
        self.0.store(self.get().wrapping_add_signed(delta), Relaxed);
    }
}

/// The listed slots of a part in ascending order, and for each its table and the lower bound of its expiries (Unix ms).
#[derive(Default)]
struct SlotTables {
    slots: Vec<u16>,
    tables: Vec<KeyTable>,
    next_expiries: Vec<Cell<i64>>,
}

/// The first table of a part that lists all its slots, or null. Alone on its cache line, since prefetches of all threads read it.
#[derive(Default)]
#[repr(align(64))]
struct FullList(AtomicPtr<KeyTable>);

/// The keys of one database in one partition.
#[derive(Default)]
pub(crate) struct DatabasePart {
    full: FullList,
    listed: UnsafeCell<SlotTables>,
    /// Length of `listed`.
    table_count: AtomicUsize,
    pub(crate) keys: PartitionCount,
    /// Number of keys with an expiry.
    pub(crate) expires: PartitionCount,
    /// The finer bounds of the expiries of large slots.
    pub(crate) expiry_ranges: RefCell<BTreeMap<u16, ExpiryRanges>>,
    pub(crate) field_expiries: Cell<FieldExpiryIndex>,
    /// The hash of each label, with the key whose value has it.
    pub(crate) labels: RefCell<BTreeSet<(u64, Arc<[u8]>)>>,
}

impl DatabasePart {
    /// Returns the number of keys that a policy may evict, protected ones included. Needs no lock.
    pub(crate) fn evictable(&self, is_volatile: bool) -> usize {
        if is_volatile { self.expires.get() } else { self.keys.get() }
    }

    /// True if `Database::trim` has memory to give back. Needs no lock.
    pub(crate) fn is_wasteful(&self) -> bool {
        self.table_count.load(Relaxed) > TABLES_PER_KEY_MAX * self.keys.get()
    }

    #[inline]
    fn listed(&self) -> &SlotTables {
        // SAFETY: the lock is held, and `relist` and `list` do not run while the result is in use.
        unsafe { &*self.listed.get() }
    }

    #[inline]
    fn position(&self, slot: u16) -> Result<usize, usize> {
        let slots = &self.listed().slots;
        match self.full.0.load(Relaxed).is_null() {
            true => slots.binary_search(&slot),
            false => Ok(usize::from(slot) & (slots.len() - 1)),
        }
    }

    /// Returns the tables with their slots, in ascending order from `first` on. The slots that it leaves out have no keys.
    pub(crate) fn tables_from(&self, first: u16) -> impl Iterator<Item = (u16, &KeyTable)> {
        let SlotTables { slots, tables, .. } = self.listed();
        let from = slots.partition_point(|slot| *slot < first);
        slots[from..].iter().copied().zip(&tables[from..])
    }

    /// Returns the slots with the lower bounds of their expiries, which are `i64::MAX` where there is none.
    pub(crate) fn next_expiries(&self) -> impl Iterator<Item = (u16, &Cell<i64>)> {
        self.listed().slots.iter().copied().zip(&self.listed().next_expiries)
    }

    /// Returns the table of a slot that has keys, and the lower bound of its expiries.
    #[inline]
    pub(crate) fn slot(&self, slot: u16) -> (&KeyTable, &Cell<i64>) {
        let (listed, at) = (self.listed(), self.position(slot).expect("a slot with keys is listed"));
        (&listed.tables[at], &listed.next_expiries[at])
    }

    fn slots_in_use(&self) -> Vec<u16> {
        self.tables_from(0).filter(|(_, table)| table.len() > 0).map(|(slot, _)| slot).collect()
    }

    /// Lists these slots, among which are all that have keys. `width` is the number of slots of a partition.
    fn relist(&self, slots: Vec<u16>, width: usize) {
        let tables = slots.iter().map(|_| KeyTable::new()).collect();
        let new = SlotTables { next_expiries: vec![Cell::new(i64::MAX); slots.len()], tables, slots };
        for (at, slot) in new.slots.iter().enumerate() {
            if let Ok(before) = self.position(*slot) {
                new.tables[at].swap(&self.listed().tables[before]);
                new.next_expiries[at].swap(&self.listed().next_expiries[before]);
            }
        }
        self.expiry_ranges.borrow_mut().retain(|slot, _| new.slots.binary_search(slot).is_ok());
        self.table_count.store(new.slots.len(), Relaxed);
        // SAFETY: the lock is held, and no reference into the list is in use.
        let old = unsafe { self.listed.get().replace(new) };
        let tables = &self.listed().tables;
        let first = if tables.len() == width { tables.as_ptr() } else { ptr::null() };
        if !self.full.0.swap(first.cast_mut(), Release).is_null() {
            // SAFETY: the tables are empty and unpublished, so any thread may drop them.
            unsafe { retire(true, move || drop(old)) };
        }
    }

    /// Adds a table for a slot that has none.
    #[cold]
    fn list(&self, slot: u16, width: usize) {
        if self.listed().slots.len() >= width / 4 {
            let (in_use, first) = (self.slots_in_use(), slot & !(width - 1) as u16);
            match in_use.len() >= width / 8 {
                true => self.relist((first..first + width as u16).collect(), width),
                false => self.relist(in_use, width),
            }
        }
        if let Err(at) = self.position(slot) {
            // SAFETY: as in `relist`. The list is not full, so no prefetch looks at it.
            let listed = unsafe { &mut *self.listed.get() };
            listed.slots.insert(at, slot);
            listed.tables.insert(at, KeyTable::new());
            listed.next_expiries.insert(at, Cell::new(i64::MAX));
            self.table_count.store(listed.slots.len(), Relaxed);
        }
    }
}

/// One numbered database.
pub(crate) struct Database {
    /// By partition: a boxed part, or null.
    parts: Box<[AtomicPtr<DatabasePart>]>,
    /// Right shift that takes a slot to its partition.
    shift: u32,
}

/// The table of all slots that are not listed.
struct EmptyTable(KeyTable);

// SAFETY: it is only read.
unsafe impl Sync for EmptyTable {}

static EMPTY: EmptyTable = EmptyTable(KeyTable::new());

impl Database {
    pub(super) fn new(partitions: usize) -> Database {
        let parts = (0..partitions).map(|_| AtomicPtr::default()).collect();
        Database { parts, shift: (SLOTS / partitions).trailing_zeros() }
    }

    #[inline]
    fn width(&self) -> usize {
        1 << self.shift
    }

    /// Returns the part of a partition, if there is one.
    #[inline]
    pub(crate) fn part(&self, partition: usize) -> Option<&DatabasePart> {
        // SAFETY: only the holder of the lock takes a part away, and it is freed after the guards that may have seen it.
        unsafe { self.parts[partition].load(Acquire).as_ref() }
    }

    /// Returns the part of a partition that is not locked, for its counts.
    pub(crate) fn peek<'g>(&'g self, partition: usize, _guard: &'g Guard) -> Option<&'g DatabasePart> {
        self.part(partition)
    }

    /// Returns the part that has a slot.
    #[inline]
    pub(crate) fn part_of(&self, slot: u16) -> Option<&DatabasePart> {
        self.part(usize::from(slot) >> self.shift)
    }

    /// Returns the table of a slot for a prefetch, unless its partition has few keys.
    #[inline]
    pub(crate) fn peek_table<'g>(&'g self, slot: u16, _guard: &'g Guard) -> Option<&'g KeyTable> {
        self.in_full_list(self.part_of(slot)?, slot)
    }

    #[inline]
    fn in_full_list<'p>(&self, part: &'p DatabasePart, slot: u16) -> Option<&'p KeyTable> {
        let first = part.full.0.load(Acquire);
        // SAFETY: a full list has `width` tables, and is freed as a part is.
        (!first.is_null()).then(|| unsafe { &*first.add(usize::from(slot) & (self.width() - 1)) })
    }

    /// Returns the table of a slot, to which nothing may be added.
    #[inline]
    pub(crate) fn table(&self, slot: u16) -> &KeyTable {
        let Some(part) = self.part_of(slot) else { return &EMPTY.0 };
        self.in_full_list(part, slot)
            .unwrap_or_else(|| part.position(slot).map_or(&EMPTY.0, |at| &part.listed().tables[at]))
    }

    /// Finds a key.
    #[inline(always)]
    pub(crate) fn find(&self, key: &Key<'_>) -> Option<EntryLocation> {
        self.table(key.slot).find(key.hash, key.bytes)
    }

    /// Returns the part and the table for a new key of a slot.
    #[inline]
    pub(crate) fn make_table(&self, slot: u16) -> (&DatabasePart, &KeyTable) {
        let part = self.part_of(slot).unwrap_or_else(|| {
            let part = Box::into_raw(Box::default());
            self.parts[usize::from(slot) >> self.shift].store(part, Release);
            // SAFETY: it was just allocated.
            unsafe { &*part }
        });
        let table = self.in_full_list(part, slot).unwrap_or_else(|| {
            if part.position(slot).is_err() {
                part.list(slot, self.width());
            }
            part.slot(slot).0
        });
        (part, table)
    }

    /// Takes all keys of a partition out, and adds their tables to `tables`. No reference to its part may be in use.
    pub(crate) fn take(&self, partition: usize, tables: &mut Vec<DetachedTable>) {
        let Some(part) = self.part(partition) else { return };
        tables
            .extend(part.tables_from(0).filter(|(_, table)| table.len() > 0).map(|(_, table)| table.take()));
        drop((part.expiry_ranges.take(), part.field_expiries.take(), part.labels.take()));
        let part = self.parts[partition].swap(ptr::null_mut(), Release);
        // SAFETY: the part came from a box, and is empty and unpublished, so any thread may drop it.
        unsafe { retire(true, move || drop(Box::from_raw(part))) };
    }

    /// Gives back the empty tables of a partition, and its part if it has no keys. No reference to these may be in use.
    pub(crate) fn trim(&self, partition: usize) {
        match self.part(partition) {
            Some(part) if part.keys.get() > 0 => part.relist(part.slots_in_use(), self.width()),
            _ => self.take(partition, &mut Vec::new()),
        }
    }

    /// Exchanges the keys of two databases. All partitions must be held.
    pub(crate) fn swap(&self, other: &Database) {
        for (own, others) in self.parts.iter().zip(&other.parts) {
            own.store(others.swap(own.load(Relaxed), Release), Release);
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let parts = self.parts.iter_mut().map(|part| *part.get_mut()).filter(|part| !part.is_null());
        // SAFETY: the parts came from boxes, and nobody borrows the database any more.
        parts.for_each(|part| drop(unsafe { Box::from_raw(part) }));
    }
}
