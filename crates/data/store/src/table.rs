//! Hash table of one slot: buckets of up to nine entries, overflow chained.
//!
//! Everything a prefetch may look at without the partition's lock is atomic, and arrays are freed through epochs, so such
//! a look may be stale but never wild. All methods but `prefetch_*` need the lock.
//!
//! The buckets share the range of hashes between them, in order: the upper half of a hash says which one it belongs to,
//! however many there are. So their number need not be a power of two, and a scan goes by hashes.
//!
//! A large table, such as that of a hash tag, is resized in steps: the changes that follow move its buckets over in order.
#![allow(unsafe_code)]

mod bucket;

use crate::entry::KeyEntry;
use crate::prefetch::{NOW, SOON, prefetch};
use bucket::{Bucket, tag_of};
use crossbeam_epoch::{self as epoch};
use redoubt_datatype::mover::Mover;
use smallvec::SmallVec;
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

/// Arrays of up to this many buckets are resized in one go.
const AT_ONCE: u64 = 256;
/// Buckets of a larger one that move with each change.
const STEP: u64 = 8;
/// The size in a table's word that marks the address of a `Resize`.
const RESIZING: u64 = 63;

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

/// Calls `free` once no prefetch can look at the memory that it frees. Without `soon`, that waits for many others of this thread.
///
/// # Safety
/// The memory is unpublished, and `free` may run on any thread.
pub(crate) unsafe fn retire(soon: bool, free: impl FnOnce() + 'static) {
    REPLACED.fetch_add(1, Relaxed);
    let guard = epoch::pin();
    // SAFETY: by the caller; readers that still see the memory hold older guards.
    unsafe {
        guard.defer_unchecked(move || {
            free();
            REPLACED.fetch_sub(1, Relaxed);
        });
    }
    if soon {
        guard.flush();
    }
}

/// The position of an entry in a `KeyTable`: its bucket and its way (index) there. Valid until the table is next changed.
#[derive(Clone, Copy)]
pub(crate) struct EntryLocation {
    bucket: *const Bucket,
    way: usize,
}

/// The hash table that holds the keys and values of one hash slot of one database.
pub(crate) struct KeyTable {
    /// Address of the array (64-byte aligned) with its size in the low six bits, or of a `Resize`; 0 = no array.
    word: AtomicU64,
    len: Cell<u32>,
    expires: Cell<u32>,
}

/// The bucket array taken out of a table. Its new owner frees the entries one by one.
pub(crate) struct DetachedTable {
    word: u64,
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

    /// Empties a bucket, and visits the entries that it had.
    fn drain(self, index: u64, visit: &mut dyn FnMut(KeyEntry)) {
        self.visit(index, visit);
        // SAFETY: as in `visit`.
        unsafe { self.bucket(index) }.reset();
    }

    /// Moves the entries of these buckets to another array.
    fn move_to(self, new: KeyBuckets, buckets: Range<u64>, rehash: impl Fn(&[u8]) -> u64) {
        buckets.for_each(|index| self.drain(index, &mut |entry| new.add(rehash(entry.key()), entry)));
    }

    /// Returns the lowest cursor of the bucket after `index`; 2^32 after the last.
    fn end_of(self, index: u64) -> u64 {
        ((index + 1) << 32).div_ceil(self.len())
    }

    /// Frees the array, which is unpublished and owns no chained buckets any more.
    fn retire(self) {
        // SAFETY: the array came from `allocate`, and nobody can reach it when the closure runs.
        unsafe {
            retire(self.len() >= LARGE_ARRAY, move || {
                bucket::free(self.first().cast_mut(), self.len() as usize)
            })
        };
    }
}

/// The two arrays of a table that is being resized.
#[repr(align(64))]
struct Resize {
    old: KeyBuckets,
    new: KeyBuckets,
    /// Number of buckets of `old` whose keys are in `new`.
    moved: AtomicU64,
}

impl Resize {
    /// Returns the resize that a table's word points to. The caller holds the lock, or an epoch guard.
    #[inline]
    fn of<'a>(word: u64) -> Option<&'a Resize> {
        // SAFETY: such a word is made of a box, which is freed through epochs once it is unpublished.
        (word & 63 == RESIZING).then(|| unsafe { &*ptr::with_exposed_provenance((word & !63) as usize) })
    }

    /// Frees the resize that an unpublished word points to, without its arrays.
    fn retire(word: u64) {
        let resize: *mut Resize = ptr::with_exposed_provenance_mut((word & !63) as usize);
        // SAFETY: as in `of`.
        unsafe { retire(false, move || drop(Box::from_raw(resize))) };
    }
}

/// Returns the array that has the keys of this hash, given the word of a table.
#[inline(always)]
fn array_for(word: u64, hash: u64) -> Option<KeyBuckets> {
    match Resize::of(word) {
        None => KeyBuckets::from_word(word),
        Some(resize) if resize.old.index_of(hash) < resize.moved.load(Relaxed) => Some(resize.new),
        Some(resize) => Some(resize.old),
    }
}

/// Returns all arrays of a table, given its word.
fn arrays(word: u64) -> impl Iterator<Item = KeyBuckets> {
    let both = Resize::of(word).map(|resize| [Some(resize.new), Some(resize.old)]);
    both.unwrap_or([KeyBuckets::from_word(word), None]).into_iter().flatten()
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

    /// Returns the array that has the keys of this hash. The caller holds the partition's lock.
    #[inline(always)]
    fn array(&self, hash: u64) -> Option<KeyBuckets> {
        array_for(self.word.load(Relaxed), hash)
    }

    /// Asks the processor for the bucket a scan begins with.
    pub(crate) fn prefetch_first(&self) {
        prefetch::<NOW>(ptr::without_provenance((self.word.load(Relaxed) & !63) as usize));
    }

    /// Asks the processor for the bucket of `hash`. Needs no lock, but an epoch guard.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64, _guard: &epoch::Guard) {
        if let Some(array) = array_for(self.word.load(Acquire), hash) {
            prefetch::<SOON>(array.first().wrapping_add(array.index_of(hash) as usize).cast());
        }
    }

    /// Asks the processor for the entry that probably belongs to `hash`. Needs no lock, but an epoch guard.
    #[inline]
    pub(crate) fn prefetch_entry<const WHEN: bool>(&self, hash: u64, _guard: &epoch::Guard) {
        let Some(array) = array_for(self.word.load(Acquire), hash) else { return };
        // SAFETY: the guard keeps any array seen through `word` from being freed.
        let bucket = unsafe { array.bucket(array.index_of(hash)) };
        if let Some(way) = bucket.matching(tag_of(hash)).next() {
            bucket.prefetch::<WHEN>(way);
        }
    }

    /// Finds a key.
    #[inline(always)]
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<EntryLocation> {
        let array = self.array(hash)?;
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
        let word = self.word.load(Relaxed);
        match (Resize::of(word), KeyBuckets::from_word(word)) {
            (Some(_), _) => self.resize_on(rehash),
            (None, None) => self.word.store(KeyBuckets::new(SMALLEST).word, Release),
            (None, Some(array)) if self.len() >= array.len() as usize * GROW_LOAD => {
                self.resize(array, array.size() + 1, rehash);
            }
            (None, Some(_)) => {}
        }
        self.array(hash).expect("there is one now").add(hash, entry);
        self.len.set(self.len.get() + 1);
    }

    /// Takes the entry out; the caller frees it. Gives memory back when the table has become sparse.
    pub(crate) fn remove(&self, location: EntryLocation, rehash: impl Fn(&[u8]) -> u64) -> KeyEntry {
        let entry = location.entry();
        location.bucket().clear(location.way);
        self.len.set(self.len.get() - 1);
        let word = self.word.load(Relaxed);
        let array = KeyBuckets { word };
        if self.len() == 0 {
            drop(self.take());
        } else if word & 63 == RESIZING {
            self.resize_on(rehash);
        } else if array.size() > SMALLEST && self.len() < array.len() as usize {
            self.resize(array, array.size().saturating_sub(2).max(SMALLEST), rehash);
        }
        entry
    }

    /// Moves the entries to an array of another size, or begins to.
    #[cold]
    fn resize(&self, old: KeyBuckets, size: u32, rehash: impl Fn(&[u8]) -> u64) {
        let new = KeyBuckets::new(size);
        if old.len() <= AT_ONCE {
            old.move_to(new, 0..old.len(), rehash);
            self.word.store(new.word, Release);
            return old.retire();
        }
        let resize = Box::new(Resize { old, new, moved: AtomicU64::new(0) });
        self.word.store(Box::into_raw(resize).expose_provenance() as u64 | RESIZING, Release);
    }

    /// Moves the next buckets of a running resize. After the last, the new array takes the place of the old one.
    #[cold]
    fn resize_on(&self, rehash: impl Fn(&[u8]) -> u64) {
        let word = self.word.load(Relaxed);
        let Some(&Resize { old, new, ref moved }) = Resize::of(word) else { return };
        let end = old.len().min(moved.load(Relaxed) + STEP);
        old.move_to(new, moved.swap(end, Relaxed)..end, rehash);
        if end == old.len() {
            self.word.store(new.word, Release);
            old.retire();
            Resize::retire(word);
        }
    }

    /// Moves all entries out into a `DetachedTable` and returns it, leaving this table empty.
    pub(crate) fn take(&self) -> DetachedTable {
        let word = self.word.swap(0, Release);
        self.len.set(0);
        self.expires.set(0);
        DetachedTable { word }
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
        let Some((array, index, next)) = self.bucket_at(cursor) else { return 0 };
        if index == 0 {
            // SAFETY: the lock is held, and every array has a first bucket.
            unsafe { array.bucket(0) }.prefetch_all();
        }
        array.visit(index, visit);
        next
    }

    /// Returns the array and the index of the bucket at a cursor, and the next cursor.
    #[inline]
    fn bucket_at(&self, cursor: u64) -> Option<(KeyBuckets, u64, u64)> {
        let array = self.array(cursor << 32)?;
        let index = array.index_of(cursor << 32);
        let mut next = array.end_of(index);
        if let Some(resize) =
            Resize::of(self.word.load(Relaxed)).filter(|resize| resize.new.word == array.word)
        {
            // The later keys of this bucket are still in the old array.
            next = next.min(resize.old.end_of(resize.moved.load(Relaxed) - 1));
        }
        Some((array, index, next % (1 << 32)))
    }

    /// Like `scan`, but moves the buckets where that defragments memory, and puts the result of `relocate` in place of each entry.
    pub(crate) fn defragment(
        &self,
        cursor: u64,
        mover: &mut Mover,
        relocate: &mut dyn FnMut(KeyEntry, &mut Mover) -> KeyEntry,
    ) -> u64 {
        let word = self.word.load(Relaxed);
        if let Some(old) = KeyBuckets::from_word(word).filter(|_| cursor == 0 && word & 63 != RESIZING)
            // SAFETY: the lock is held, so the array is live. Its copy takes over its entries and chained buckets.
            && let Some(copy) = unsafe { bucket::moved(old.first(), old.len() as usize, mover) }
        {
            self.word.store(copy.expose_provenance() as u64 | u64::from(old.size()), Release);
            old.retire();
        }
        let Some((array, index, next)) = self.bucket_at(cursor) else { return 0 };
        // SAFETY: the lock is held, and the index is below the length.
        unsafe { array.bucket(index) }.defragment(mover, relocate);
        next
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
    pub(crate) fn for_each(&self, mut visit: impl FnMut(KeyEntry)) {
        arrays(self.word.load(Relaxed)).for_each(|array| array.for_each(&mut visit));
    }

    /// A random entry; buckets are drawn until one is not empty.
    pub(crate) fn random(&self, rng: &mut fastrand::Rng) -> Option<KeyEntry> {
        while self.len() > 0 {
            if let Some(entry) = self.random_at(rng.u64(..), rng) {
                return Some(entry);
            }
        }
        None
    }

    /// Returns a random hash, and asks the processor for its bucket.
    pub(crate) fn prefetch_random(&self, rng: &mut fastrand::Rng) -> u64 {
        let hash = rng.u64(..);
        if let Some(array) = self.array(hash) {
            prefetch::<NOW>(array.first().wrapping_add(array.index_of(hash) as usize).cast());
        }
        hash
    }

    /// Returns a random entry of the bucket of a hash, and asks the processor for it.
    pub(crate) fn random_at(&self, hash: u64, rng: &mut fastrand::Rng) -> Option<KeyEntry> {
        let (array, mut entries) = (self.array(hash)?, SmallVec::<KeyEntry, 32>::new());
        // SAFETY: the lock is held, and the index is below the length.
        unsafe { array.bucket(array.index_of(hash)) }.visit(&mut |entry| entries.push(entry));
        rng.choice(entries)
            .inspect(|entry| prefetch::<NOW>(ptr::without_provenance(entry.to_bits() as usize)))
    }
}

impl Drop for KeyTable {
    fn drop(&mut self) {
        drop(self.take());
    }
}

impl DetachedTable {
    /// Returns the number of buckets.
    pub(crate) fn buckets(&self) -> u64 {
        arrays(self.word).map(KeyBuckets::len).sum()
    }

    /// Visits the entries of one bucket; false where there is none of this number.
    pub(crate) fn visit_bucket(&self, mut number: u64, visit: &mut dyn FnMut(KeyEntry)) -> bool {
        for array in arrays(self.word) {
            if number < array.len() {
                array.visit(number, visit);
                return true;
            }
            number -= array.len();
        }
        false
    }
}

impl Drop for DetachedTable {
    fn drop(&mut self) {
        for array in arrays(self.word) {
            // SAFETY: the entries are in no table any more.
            (0..array.len()).for_each(|index| array.drain(index, &mut |entry| unsafe { entry.free() }));
            array.retire();
        }
        if self.word & 63 == RESIZING {
            Resize::retire(self.word);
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
