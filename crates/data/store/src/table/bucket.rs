//! 64 bytes of a table: up to nine entries, each with a tag of seven bits of its hash.
//!
//! An entry's address takes six bytes: it is a multiple of 8, and programs get addresses below 2^47. It is written in two
//! pieces, so whoever looks without the lock may see one of the old and one of the new. Only prefetches do.
#![allow(unsafe_code)]

use crate::entry::KeyEntry;
use crate::prefetch::{NOW, prefetch};
use redoubt_datatype::mover::Mover;
use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::ptr;
use std::sync::atomic::{
    AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering::Acquire, Ordering::Relaxed, Ordering::Release,
};

const WAYS: usize = 9;
/// The way whose tag stands alone, and which leads to a further bucket where there is one.
const LAST: usize = WAYS - 1;
/// Number of bytes of an entry that a lookup reads for a key of ordinary length.
const ENTRY_REACH: usize = 40;
const LOW_BITS: u64 = u64::MAX / 0xff;
const TOP_BITS: u64 = LOW_BITS << 7;

/// A 64-byte hash bucket of up to nine entries. All zeros is an empty bucket.
#[repr(C, align(64))]
pub(super) struct Bucket {
    /// Addresses divided by 8: their low 32 bits, and the others.
    low: [AtomicU32; WAYS],
    high: [AtomicU16; WAYS],
    last_tag: AtomicU8,
    /// Nonzero if the last way points to an overflow bucket.
    is_chained: AtomicU8,
    /// A byte for each way but the last; 0 is a free one.
    tags: AtomicU64,
}

const _: () = assert!(size_of::<Bucket>() == 64);

/// A bit set of the entry positions (ways) of one `Bucket`: bit 8k for way k, and bit 1 for the last.
#[derive(Clone, Copy)]
pub(super) struct Ways(u64);

impl Iterator for Ways {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        if self.0 == 0 {
            return None;
        }
        let bit = self.0.trailing_zeros() as usize;
        self.0 &= self.0 - 1;
        Some(bit >> 3 | (bit & 1) << 3)
    }
}

/// The tag of a hash. Its highest bit is set.
#[inline]
pub(super) fn tag_of(hash: u64) -> u8 {
    hash as u8 | 0x80
}

impl Bucket {
    /// Returns the ways (entry slots of this bucket) that have this tag. A false match beside a true one is possible.
    #[inline]
    pub(super) fn matching(&self, tag: u8) -> Ways {
        let differing = self.tags.load(Relaxed) ^ (u64::from(tag) * LOW_BITS);
        let same = differing.wrapping_sub(LOW_BITS) & !differing & TOP_BITS;
        Ways(same >> 7 | u64::from(self.last_tag.load(Relaxed) == tag) << 1)
    }

    /// Returns the ways (entry slots of this bucket) that hold entries.
    #[inline]
    pub(super) fn used(&self) -> Ways {
        Ways((self.tags.load(Relaxed) & TOP_BITS) >> 7 | u64::from(self.last_tag.load(Relaxed) != 0) << 1)
    }

    fn free_way(&self) -> Option<usize> {
        let last = self.last_tag.load(Relaxed) == 0 && self.is_chained.load(Relaxed) == 0;
        Ways((!self.tags.load(Relaxed) & TOP_BITS) >> 7 | u64::from(last) << 1).next()
    }

    /// Gives a way a tag; 0 frees it.
    fn set_tag(&self, way: usize, tag: u8) {
        if way == LAST {
            return self.last_tag.store(tag, Release);
        }
        let others = self.tags.load(Relaxed) & !(0xff << (8 * way));
        self.tags.store(others | u64::from(tag) << (8 * way), Release);
    }

    #[inline]
    fn address(&self, way: usize) -> u64 {
        let high = u64::from(self.high[way].load(Relaxed));
        (high << 32 | u64::from(self.low[way].load(Relaxed))) << 3
    }

    fn set_address(&self, way: usize, address: u64) {
        assert!(address & 7 == 0 && address >> 51 == 0, "an address that no allocator gives");
        self.low[way].store((address >> 3) as u32, Relaxed);
        self.high[way].store((address >> 35) as u16, Release);
    }

    /// The entry of a way in use.
    #[inline]
    pub(super) fn entry(&self, way: usize) -> KeyEntry {
        // SAFETY: callers pass ways in use; under the lock their entries are live.
        unsafe { KeyEntry::from_bits(self.address(way)) }
    }

    /// Puts another entry of the same key into a way in use.
    pub(super) fn replace(&self, way: usize, entry: KeyEntry) {
        self.set_address(way, entry.to_bits());
    }

    /// Frees a way.
    pub(super) fn clear(&self, way: usize) {
        self.set_tag(way, 0);
    }

    /// Puts an entry where there is room, in this bucket or a further one.
    pub(super) fn add(&self, tag: u8, entry: KeyEntry) {
        let mut bucket = self;
        loop {
            if let Some(way) = bucket.free_way() {
                bucket.set_address(way, entry.to_bits());
                return bucket.set_tag(way, tag);
            }
            bucket = bucket.next().unwrap_or_else(|| bucket.chain());
        }
    }

    /// Returns the overflow bucket chained to this one, if any. The lock must be held, or nobody else can reach this bucket.
    #[inline]
    pub(super) fn next(&self) -> Option<&'static Bucket> {
        if self.is_chained.load(Acquire) == 0 {
            return None;
        }
        // SAFETY: the flag says that the last way is the address of a live bucket, which only `reset` and `defragment` free.
        Some(unsafe { &*ptr::with_exposed_provenance(self.address(LAST) as usize) })
    }

    /// Hangs a new bucket behind a full one; the last entry moves into it to make room for the link.
    #[cold]
    fn chain(&self) -> &'static Bucket {
        let address = allocate(1).expose_provenance();
        // SAFETY: just allocated, and all zero is a bucket.
        let next: &'static Bucket = unsafe { &*ptr::with_exposed_provenance(address) };
        next.add(self.last_tag.load(Relaxed), self.entry(LAST));
        self.last_tag.store(0, Relaxed);
        self.set_address(LAST, address as u64);
        self.is_chained.store(1, Release);
        next
    }

    /// Forgets all entries and frees the buckets behind this one, which no prefetch looks at. The lock must be held.
    pub(super) fn reset(&self) {
        let mut link = self.next().map(|_| self.address(LAST));
        while let Some(address) = link {
            let bucket: *mut Bucket = ptr::with_exposed_provenance_mut(address as usize);
            // SAFETY: `chain` allocated it alone, and only this chain leads to it.
            unsafe {
                link = (*bucket).next().map(|_| (*bucket).address(LAST));
                free(bucket, 1);
            }
        }
        self.tags.store(0, Relaxed);
        self.last_tag.store(0, Relaxed);
        self.is_chained.store(0, Relaxed);
    }

    /// Moves the buckets behind this one where that defragments memory, and puts the result of `relocate` in place of each entry.
    pub(super) fn defragment(
        &self,
        mover: &mut Mover,
        relocate: &mut dyn FnMut(KeyEntry, &mut Mover) -> KeyEntry,
    ) {
        let mut link = Some(self);
        while let Some(bucket) = link {
            bucket.used().for_each(|way| bucket.replace(way, relocate(bucket.entry(way), mover)));
            if bucket.next().is_some() {
                let old: *mut Bucket = ptr::with_exposed_provenance_mut(bucket.address(LAST) as usize);
                // SAFETY: as in `reset`.
                unsafe {
                    if let Some(copy) = moved(old, 1, mover) {
                        bucket.set_address(LAST, copy.expose_provenance() as u64);
                        free(old, 1);
                    }
                }
            }
            link = bucket.next();
        }
    }

    /// Visits the entries of this bucket and those behind it.
    pub(super) fn visit(&self, visit: &mut dyn FnMut(KeyEntry)) {
        let mut bucket = self;
        loop {
            bucket.used().for_each(|way| visit(bucket.entry(way)));
            match bucket.next() {
                Some(next) => bucket = next,
                None => return,
            }
        }
    }

    /// Asks the processor for an entry. Needs no lock.
    #[inline]
    pub(super) fn prefetch<const WHEN: bool>(&self, way: usize) {
        let entry = self.address(way) as usize;
        // Many entries lie across two cache lines: the key may be in the second.
        prefetch::<WHEN>(ptr::without_provenance(entry));
        prefetch::<WHEN>(ptr::without_provenance(entry + ENTRY_REACH));
    }

    /// Prefetches all entries of a bucket that is visited next.
    pub(super) fn prefetch_all(&self) {
        self.used().for_each(|way| self.prefetch::<NOW>(way));
    }
}

fn layout(count: usize) -> Layout {
    Layout::array::<Bucket>(count).expect("an array of buckets is far below isize::MAX")
}

/// Allocates an array of `count` empty buckets and returns a pointer to it.
pub(super) fn allocate(count: usize) -> *mut Bucket {
    let layout = layout(count);
    // SAFETY: the layout is not empty.
    let array = unsafe { alloc_zeroed(layout) };
    if array.is_null() {
        handle_alloc_error(layout);
    }
    array.cast()
}

/// Returns a copy of an array of buckets, if that defragments memory.
///
/// # Safety
/// `array` came from `allocate` with this `count`, is live, and nobody writes to it.
pub(super) unsafe fn moved(array: *const Bucket, count: usize, mover: &mut Mover) -> Option<*mut Bucket> {
    // SAFETY: by the caller.
    unsafe { mover.copy(array.cast(), layout(count)).map(|copy| copy.as_ptr().cast()) }
}

/// Frees an array of buckets.
///
/// # Safety
/// `array` came from `allocate` with this `count`, and nobody can reach it any more.
pub(super) unsafe fn free(array: *mut Bucket, count: usize) {
    // SAFETY: by the caller.
    unsafe { dealloc(array.cast(), layout(count)) };
}
