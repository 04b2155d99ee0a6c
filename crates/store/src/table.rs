//! Hash table of one slot: buckets of up to nine entries, overflow chained.
//!
//! Everything a prefetch may look at without the partition's lock is atomic, and arrays are freed through epochs, so such
//! a look may be stale but never wild. All methods but `prefetch_*` need the lock.
//!
//! The buckets share the range of hashes between them, in order: the upper half of a hash says which one it belongs to,
//! however many there are. So their number need not be a power of two, and a scan goes by hashes.
#![allow(unsafe_code)]

mod bucket;

use crate::entry::KeyEntry;
use crate::prefetch::{NOW, SOON, prefetch};
use bucket::{Bucket, tag_of};
use crossbeam_epoch::{self as epoch};
use std::cell::Cell;
use std::ops::{ControlFlow, Range};
use std::ptr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Acquire, Ordering::Relaxed, Ordering::Release};

/// Entries per bucket at which the array grows: above this, chains grow common.
const GROW_LOAD: usize = 8;
/// Size of the smallest array (`KeyBuckets::len`).
const SMALLEST: u32 = 1;
/// Buckets of an array that is worth freeing soon.
const LARGE_ARRAY: u64 = 64;

/// Number of replaced arrays that wait for concurrent readers before they are freed.
static REPLACED: AtomicUsize = AtomicUsize::new(0);

/// Frees replaced hash table arrays that no thread can still read. Lookups do this too, but without them most arrays
/// would stay after a large load. Returns true if it has freed some.
pub fn free_replaced_arrays() -> bool {
    // An array can go once the epoch has moved on twice.
    const ROUNDS: usize = 3;
    let flush = |times| (0..times).for_each(|_| epoch::pin().flush());
    let (mut left, mut fruitful) = (REPLACED.load(Relaxed), 0);
    while left > 0 {
        flush(ROUNDS);
        if std::mem::replace(&mut left, REPLACED.load(Relaxed)) <= left {
            break;
        }
        fruitful += ROUNDS;
    }
    // Each list that was collected has become garbage itself, of 2 KB.
    flush(fruitful);
    fruitful > 0
}

/// The position of an entry in a `KeyTable`: its bucket and its way (index) there. Valid until the table is next changed.
#[derive(Clone, Copy)]
pub(crate) struct EntryLocation {
    bucket: *const Bucket,
    way: usize,
}

/// The hash table that holds the keys and values of one hash slot of one database.
pub(crate) struct KeyTable {
    /// Address of the array (64-byte aligned) with its size in the low six bits; 0 = no array.
    word: AtomicU64,
    len: Cell<u32>,
    expires: Cell<u32>,
}

/// The bucket array taken out of a table. Its new owner frees the entries one by one.
pub(crate) struct DetachedTable {
    array: Option<KeyBuckets>,
}

// SAFETY: a detached array is reachable only through this handle; entries are Send (their values are).
unsafe impl Send for DetachedTable {}

/// True if two keys are equal. Short keys, the usual case, are compared inline as two overlapping words.
#[inline(always)]
fn same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len()
        && match b.len() {
            4..=7 => ends::<4>(a) == ends::<4>(b),
            8..=16 => ends::<8>(a) == ends::<8>(b),
            17..=32 => ends::<16>(a) == ends::<16>(b),
            _ => a == b,
        }
}

/// The first and the last `N` bytes.
#[inline]
fn ends<const N: usize>(key: &[u8]) -> Option<(&[u8; N], &[u8; N])> {
    key.first_chunk().zip(key.last_chunk())
}

/// Pointer to the bucket array of a key table, packed with its size into one word.
#[derive(Clone, Copy)]
struct KeyBuckets {
    word: u64,
}

impl KeyBuckets {
    fn new(size: u32) -> KeyBuckets {
        let array = KeyBuckets { word: u64::from(size) };
        KeyBuckets { word: bucket::allocate(array.len() as usize).expose_provenance() as u64 | array.word }
    }

    #[inline]
    fn from_word(word: u64) -> Option<KeyBuckets> {
        (word != 0).then_some(KeyBuckets { word })
    }

    fn size(self) -> u32 {
        (self.word & 63) as u32
    }

    /// Number of buckets. Sizes from 1 on have 1, 2, 3, 4, 6, 8, 12, 16 and so on.
    #[inline]
    fn len(self) -> u64 {
        ((2 | self.word & 1) << ((self.word & 63) >> 1)) >> 1
    }

    #[inline]
    fn first(self) -> *const Bucket {
        ptr::with_exposed_provenance((self.word & !63) as usize)
    }

    /// Number of the bucket for a hash.
    #[inline]
    fn index_of(self, hash: u64) -> u64 {
        ((hash >> 32) * self.len()) >> 32
    }

    /// Returns the bucket at `index`.
    ///
    /// # Safety
    /// The array is live as long as the result is used, and `index` is below its length.
    #[inline]
    unsafe fn bucket<'a>(self, index: u64) -> &'a Bucket {
        // SAFETY: by the caller.
        unsafe { &*self.first().add(index as usize) }
    }

    fn add(self, hash: u64, entry: KeyEntry) {
        // SAFETY: the caller owns the array and holds the lock; the index is below the length.
        unsafe { self.bucket(self.index_of(hash)) }.add(tag_of(hash), entry);
    }

    /// Visits the entries of a bucket and prefetches those of the next.
    fn visit(self, index: u64, visit: &mut dyn FnMut(KeyEntry)) {
        // SAFETY: the caller owns the array and holds the lock; both indices are below the length.
        unsafe {
            if index + 1 < self.len() {
                self.bucket(index + 1).prefetch_all();
            }
            self.bucket(index).visit(visit);
        }
    }

    fn for_each(self, mut visit: impl FnMut(KeyEntry)) {
        (0..self.len()).for_each(|index| self.visit(index, &mut visit));
    }

    /// Frees the array and its chained buckets once nobody can be prefetching through it.
    fn retire(self) {
        let free = move || {
            // SAFETY: nobody can reach the array any more.
            unsafe {
                (0..self.len()).for_each(|index| self.bucket(index).free_chain());
                bucket::free(self.first().cast_mut(), self.len() as usize);
            }
            REPLACED.fetch_sub(1, Relaxed);
        };
        REPLACED.fetch_add(1, Relaxed);
        let guard = epoch::pin();
        // SAFETY: the word has been unpublished; readers that still see the array hold older guards.
        unsafe { guard.defer_unchecked(free) };
        if self.len() >= LARGE_ARRAY {
            // Else it would wait for many others of this thread.
            guard.flush();
        }
    }
}

impl EntryLocation {
    #[inline]
    fn bucket(&self) -> &Bucket {
        // SAFETY: a Place is used before the table changes, under the lock: its bucket is live.
        unsafe { &*self.bucket }
    }

    #[inline]
    pub(crate) fn entry(&self) -> KeyEntry {
        self.bucket().entry(self.way)
    }

    /// Puts another entry (of the same key) in this place and returns the old one.
    pub(crate) fn replace(&self, entry: KeyEntry) -> KeyEntry {
        let old = self.entry();
        self.bucket().replace(self.way, entry);
        old
    }
}

impl KeyTable {
    pub(crate) const fn new() -> KeyTable {
        KeyTable { word: AtomicU64::new(0), len: Cell::new(0), expires: Cell::new(0) }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len.get() as usize
    }

    /// Entries with an expiry; the keyspace keeps it right through `add_expires`.
    pub(crate) fn expires(&self) -> usize {
        self.expires.get() as usize
    }

    pub(crate) fn add_expires(&self, delta: i32) {
        self.expires.set(self.expires.get().wrapping_add_signed(delta));
    }

    /// Returns the bucket array. The caller holds the partition's lock.
    #[inline]
    fn array(&self) -> Option<KeyBuckets> {
        KeyBuckets::from_word(self.word.load(Relaxed))
    }

    /// Asks the processor for the bucket a scan begins with.
    pub(crate) fn prefetch_first(&self) {
        prefetch::<NOW>(ptr::without_provenance((self.word.load(Relaxed) & !63) as usize));
    }

    /// Asks the processor for the bucket of `hash`. Needs no lock, but an epoch guard.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64, _guard: &epoch::Guard) {
        if let Some(array) = KeyBuckets::from_word(self.word.load(Acquire)) {
            prefetch::<SOON>(array.first().wrapping_add(array.index_of(hash) as usize).cast());
        }
    }

    /// Asks the processor for the entry that probably belongs to `hash`. Needs no lock, but an epoch guard.
    #[inline]
    pub(crate) fn prefetch_entry<const WHEN: bool>(&self, hash: u64, _guard: &epoch::Guard) {
        let Some(array) = KeyBuckets::from_word(self.word.load(Acquire)) else { return };
        // SAFETY: the guard keeps any array seen through `word` from being freed.
        let bucket = unsafe { array.bucket(array.index_of(hash)) };
        if let Some(way) = bucket.matching(tag_of(hash)).next() {
            bucket.prefetch::<WHEN>(way);
        }
    }

    /// Finds a key.
    #[inline(always)]
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<EntryLocation> {
        let array = self.array()?;
        let tag = tag_of(hash);
        // SAFETY: the lock is held: the array is this table's own and live.
        let mut bucket = unsafe { array.bucket(array.index_of(hash)) };
        loop {
            for way in bucket.matching(tag) {
                if same(bucket.entry(way).key(), key) {
                    return Some(EntryLocation { bucket, way });
                }
            }
            bucket = bucket.next()?;
        }
    }

    /// Adds an entry whose key is not in the table. `rehash` gives the hash of a key, for growing.
    pub(crate) fn insert(&self, hash: u64, entry: KeyEntry, rehash: impl Fn(&[u8]) -> u64) {
        let array = match self.array() {
            None => self.resize(SMALLEST, rehash),
            Some(array) if self.len() >= array.len() as usize * GROW_LOAD => {
                self.resize(array.size() + 1, rehash)
            }
            Some(array) => array,
        };
        array.add(hash, entry);
        self.len.set(self.len.get() + 1);
    }

    /// Takes the entry out; the caller frees it. Gives memory back when the table has become sparse.
    pub(crate) fn remove(&self, location: EntryLocation, rehash: impl Fn(&[u8]) -> u64) -> KeyEntry {
        let entry = location.entry();
        location.bucket().clear(location.way);
        self.len.set(self.len.get() - 1);
        let array = self.array().expect("the entry was in it");
        if self.len() == 0 {
            self.word.store(0, Release);
            array.retire();
        } else if array.size() > SMALLEST && self.len() < array.len() as usize {
            self.resize(array.size().saturating_sub(2).max(SMALLEST), rehash);
        }
        entry
    }

    fn resize(&self, size: u32, rehash: impl Fn(&[u8]) -> u64) -> KeyBuckets {
        let (old, new) = (self.array(), KeyBuckets::new(size));
        if let Some(old) = old {
            old.for_each(|entry| new.add(rehash(entry.key()), entry));
        }
        self.word.store(new.word, Release);
        if let Some(old) = old {
            old.retire();
        }
        new
    }

    /// Moves all entries out into a `DetachedTable` and returns it, leaving this table empty.
    pub(crate) fn take(&self) -> DetachedTable {
        let word = self.word.swap(0, Release);
        self.len.set(0);
        self.expires.set(0);
        DetachedTable { array: KeyBuckets::from_word(word) }
    }

    /// Exchanges the contents of two tables.
    pub(crate) fn swap(&self, other: &KeyTable) {
        let mine = self.word.load(Relaxed);
        self.word.store(other.word.load(Relaxed), Release);
        other.word.store(mine, Release);
        self.len.swap(&other.len);
        self.expires.swap(&other.expires);
    }

    /// Visits the entries at `cursor` and returns the next cursor, 0 at the end. Cursors have 32 bits.
    ///
    /// A cursor is the lowest hash (its upper half) that was not visited yet. So whatever stands in the table during a whole
    /// round is visited at least once, although it may grow or shrink between calls.
    pub(crate) fn scan(&self, cursor: u64, visit: &mut dyn FnMut(KeyEntry)) -> u64 {
        let Some(array) = self.array() else { return 0 };
        let index = array.index_of(cursor << 32);
        if index == 0 {
            // SAFETY: the lock is held, and every array has a first bucket.
            unsafe { array.bucket(0) }.prefetch_all();
        }
        array.visit(index, visit);
        let next = index + 1;
        if next == array.len() { 0 } else { (next << 32).div_ceil(array.len()) }
    }

    /// Visits the buckets that have these places, until `visit` breaks.
    pub(crate) fn visit_places(
        &self,
        places: Range<u64>,
        visit: &mut dyn FnMut(KeyEntry) -> ControlFlow<()>,
    ) {
        let (mut cursor, mut goes_on) = (places.start, true);
        while goes_on {
            cursor = self.scan(cursor, &mut |entry| goes_on = goes_on && visit(entry).is_continue());
            goes_on &= cursor != 0 && cursor < places.end;
        }
    }

    /// Visits every entry.
    pub(crate) fn for_each(&self, visit: impl FnMut(KeyEntry)) {
        if let Some(array) = self.array() {
            array.for_each(visit);
        }
    }

    /// A random entry; buckets are drawn until one is not empty.
    pub(crate) fn random(&self, rng: &mut fastrand::Rng) -> Option<KeyEntry> {
        let array = self.array().filter(|_| self.len() > 0)?;
        loop {
            // SAFETY: the lock is held, and the index is below the length.
            let bucket = unsafe { array.bucket(rng.u64(0..array.len())) };
            let mut count = 0;
            bucket.visit(&mut |_| count += 1);
            if count > 0 {
                let mut left = rng.usize(0..count);
                let mut found = None;
                bucket.visit(&mut |entry| {
                    if left == 0 {
                        found = found.or(Some(entry));
                    }
                    left = left.wrapping_sub(1);
                });
                return found;
            }
        }
    }
}

impl Drop for KeyTable {
    fn drop(&mut self) {
        drop(self.take());
    }
}

impl DetachedTable {
    /// Visits the entries of one bucket; false where there is none of this number.
    pub(crate) fn visit_bucket(&self, number: u64, visit: &mut dyn FnMut(KeyEntry)) -> bool {
        let array = self.array.filter(|array| number < array.len());
        if let Some(array) = array {
            array.visit(number, visit);
        }
        array.is_some()
    }
}

impl Drop for DetachedTable {
    fn drop(&mut self) {
        if let Some(array) = self.array {
            // SAFETY: the entries are in no table any more.
            array.for_each(|entry| unsafe { entry.free() });
            array.retire();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::same;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn keys_are_the_same_if_all_bytes_are(key in proptest::collection::vec(any::<u8>(), 0..48), at: usize, flip in 1u8..) {
            let mut other = key.clone();
            prop_assert!(same(&key, &other));
            if let Some(len) = std::num::NonZeroUsize::new(key.len()) {
                other[at % len] ^= flip;
                prop_assert!(!same(&key, &other), "byte {}", at % len);
            }
            other.push(0);
            prop_assert!(!same(&key, &other));
        }
    }
}
