//! Moves allocations out of pages that are mostly empty, so that the allocator can give these back.
#![allow(unsafe_code)]

use std::alloc::{Layout, alloc, dealloc};
use std::ptr::{self, NonNull};

/// Bytes that can be copied in the time of one question to the allocator.
const BYTES_PER_QUESTION: usize = 512;

/// Asks the allocator whether a copy of an allocation would lie in a fuller page. The argument is the start of a live allocation.
pub type FragmentHint = unsafe fn(*const u8) -> bool;

/// Counts of the allocations and keys that were moved (hits) or left (misses).
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "each is the INFO field `active_defrag_<name>`")]
pub struct DefragCounts {
    pub hits: u64,
    pub misses: u64,
    pub key_hits: u64,
    pub key_misses: u64,
    /// Bytes that were moved.
    pub bytes: u64,
}

impl std::ops::AddAssign for DefragCounts {
    fn add_assign(&mut self, more: DefragCounts) {
        self.hits += more.hits;
        self.misses += more.misses;
        self.key_hits += more.key_hits;
        self.key_misses += more.key_misses;
        self.bytes += more.bytes;
    }
}

/// Moves the allocations that the allocator names, and counts them.
pub struct Mover {
    hint: FragmentHint,
    counts: DefragCounts,
}

impl Mover {
    /// Creates a mover that moves the allocations for which `hint` is true.
    pub fn new(hint: FragmentHint) -> Mover {
        Mover { hint, counts: DefragCounts::default() }
    }

    /// Returns the counts so far.
    pub fn counts(&self) -> DefragCounts {
        self.counts
    }

    /// Counts a key as moved if any of its allocations was.
    pub fn count_key(&mut self, is_moved: bool) {
        self.counts.key_hits += u64::from(is_moved);
        self.counts.key_misses += u64::from(!is_moved);
    }

    /// Returns the work so far, in questions to the allocator.
    pub fn work(&self) -> usize {
        (2 * self.counts.hits + self.counts.misses) as usize + self.counts.bytes as usize / BYTES_PER_QUESTION
    }

    /// True if the allocation is to be moved, which the caller then does.
    ///
    /// # Safety
    /// `start` is that of a live allocation of `bytes`, unless these are 0.
    unsafe fn takes(&mut self, start: *const u8, bytes: usize) -> bool {
        // SAFETY: by the caller.
        let is_hit = bytes > 0 && unsafe { (self.hint)(start) };
        self.counts.hits += u64::from(is_hit);
        self.counts.misses += u64::from(!is_hit);
        self.counts.bytes += if is_hit { bytes as u64 } else { 0 };
        is_hit
    }

    /// Returns a copy of an allocation, if that is to be moved. The caller frees the original.
    ///
    /// # Safety
    /// `start` is that of a live allocation with this layout, unless that is empty. Nobody writes to it.
    pub unsafe fn copy(&mut self, start: *const u8, layout: Layout) -> Option<NonNull<u8>> {
        // SAFETY: by the caller; `takes` is false for an empty layout.
        unsafe {
            let copy = NonNull::new(self.takes(start, layout.size()).then(|| alloc(layout))?)?;
            ptr::copy_nonoverlapping(start, copy.as_ptr(), layout.size());
            Some(copy)
        }
    }

    /// Returns the start of an allocation after it was moved, or left.
    ///
    /// # Safety
    /// As `copy`. The caller owns the allocation, and uses only the result from now on.
    pub unsafe fn block(&mut self, start: NonNull<u8>, layout: Layout) -> NonNull<u8> {
        // SAFETY: by the caller.
        unsafe {
            self.copy(start.as_ptr(), layout).inspect(|_| dealloc(start.as_ptr(), layout)).unwrap_or(start)
        }
    }

    /// Moves the allocation of a box, but none that its content owns.
    pub fn boxed<T>(&mut self, boxed: &mut Box<T>) {
        // SAFETY: a box is an allocation with the layout of its content. It is read out and written back without a panic in between.
        unsafe {
            let start = Box::into_non_null(ptr::read(boxed));
            ptr::write(boxed, Box::from_raw(self.block(start.cast(), Layout::new::<T>()).cast().as_ptr()));
        }
    }

    /// Moves the buffer of a vector, but nothing that its elements own.
    pub fn vec<T>(&mut self, vec: &mut Vec<T>) {
        // SAFETY: a vector with room for any bytes points to the start of its allocation.
        if unsafe { self.takes(vec.as_ptr().cast(), vec.capacity() * size_of::<T>()) } {
            let mut copy = Vec::with_capacity(vec.capacity());
            copy.append(vec);
            *vec = copy;
        }
    }

    /// As `vec`, for a boxed slice.
    pub fn slice<T>(&mut self, slice: &mut Box<[T]>) {
        let mut vec = std::mem::take(slice).into_vec();
        self.vec(&mut vec);
        *slice = vec.into_boxed_slice();
    }
}
