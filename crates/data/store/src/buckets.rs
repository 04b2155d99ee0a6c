//! Array of hash buckets with open addressing, shared by the tables of large hashes, sets and sorted sets.
//!
//! A bucket is one cache line: a tag of hash bits for each slot, the slots, and a count of the entries that passed it by
//! because it was full. A look-up reads the home bucket and goes on only past buckets that were passed by, so a removal
//! leaves no tombstone. The owner bounds the load and resizes.

use crate::prefetch::prefetch;
use std::ptr;

/// The number of low bits of a hash that choose its bucket and its tag.
pub(crate) const HASH_BITS: u32 = 36;

const LOW_BITS: u64 = u64::MAX / 0xff;

/// A hash bucket of `SLOTS` entries, each with a one-byte tag of its hash. `META` is the next multiple of 8 above `SLOTS`.
#[derive(Clone)]
#[repr(C, align(64))]
pub(crate) struct TaggedBucket<T, const SLOTS: usize, const META: usize> {
    /// A tag per slot, 0 when it is free; then the count of entries that passed by, where 255 means "many" and stays.
    meta: [u8; META],
    /// Free slots hold the default value.
    slots: [T; SLOTS],
}

impl<T: Default, const SLOTS: usize, const META: usize> TaggedBucket<T, SLOTS, META> {
    /// Returns the first slot that has `tag` in the bits of `mask` and that `is` accepts.
    #[inline(always)]
    fn position(&self, tag: u8, mask: u8, is: &mut impl FnMut(&T) -> bool) -> Option<usize> {
        for word in 0..META / 8 {
            let lanes = LOW_BITS >> (8 * (8 * word + 8).saturating_sub(SLOTS));
            let tags = u64::from_le_bytes(self.meta.as_chunks().0[word]);
            let differing = (tags & (lanes * u64::from(mask))) ^ (lanes * u64::from(tag));
            // The top bit of each byte that is zero. With tags of seven bits no sum carries into the next byte.
            let carried = if mask < 0x80 {
                differing + lanes * 0x7f
            } else {
                ((differing & (lanes * 0x7f)) + lanes * 0x7f) | differing
            };
            let mut same = !carried & (lanes << 7);
            while same != 0 {
                let slot = 8 * word + same.trailing_zeros() as usize / 8;
                if is(&self.slots[slot]) {
                    return Some(slot);
                }
                same &= same - 1;
            }
        }
        None
    }

    /// True if an entry whose home is this bucket or an earlier one may stand in a later one.
    #[inline]
    pub(crate) fn was_passed(&self) -> bool {
        self.meta[SLOTS] != 0
    }

    /// Returns all slots, the free ones too.
    #[inline]
    pub(crate) fn slots(&self) -> &[T; SLOTS] {
        &self.slots
    }

    /// Returns all slots, for changes that keep their hashes.
    pub(crate) fn slots_mut(&mut self) -> &mut [T; SLOTS] {
        &mut self.slots
    }

    /// Returns all slots by value.
    pub(crate) fn into_slots(self) -> [T; SLOTS] {
        self.slots
    }

    /// Returns the entries with their tags.
    #[inline]
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u8, &T)> {
        self.meta.iter().copied().zip(&self.slots).filter(|(tag, _)| *tag != 0)
    }

    /// Empties the slots and returns what they held. Look-ups still walk past the bucket.
    #[inline]
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = T> {
        self.meta[..SLOTS].fill(0);
        self.slots.iter_mut().map(std::mem::take)
    }
}

/// The bucket array of an open-addressing hash table: a power of two of buckets, or none. Entries outside their home
/// bucket have the bit `DISPLACED` in their tags: 0x80, or 0 for an owner that prefers another bit of the hash.
#[derive(Clone)]
pub(crate) struct BucketArray<T, const SLOTS: usize, const META: usize, const DISPLACED: u8> {
    pub(crate) all: Box<[TaggedBucket<T, SLOTS, META>]>,
}

impl<T: Default, const SLOTS: usize, const META: usize, const DISPLACED: u8>
    BucketArray<T, SLOTS, META, DISPLACED>
{
    pub(crate) fn new(count: usize) -> Self {
        let empty = |_| TaggedBucket { meta: [0; META], slots: std::array::from_fn(|_| T::default()) };
        BucketArray { all: (0..count).map(empty).collect() }
    }

    /// Returns the tag of a hash. Lower bits choose the bucket, and higher ones are left to the owner.
    #[inline]
    fn tag_of(hash: u64) -> u8 {
        ((hash >> (HASH_BITS - 8)) as u8 & !DISPLACED).max(1)
    }

    /// Returns the bits of a hash that choose its home bucket.
    #[inline]
    pub(crate) fn mask(&self) -> usize {
        self.all.len().wrapping_sub(1)
    }

    /// Prefetches the home bucket of a hash. There must be buckets.
    #[inline]
    pub(crate) fn prefetch<const WHEN: bool>(&self, hash: u64) {
        prefetch::<WHEN>(ptr::from_ref(&self.all[hash as usize & self.mask()]).cast());
    }

    /// Returns the entry of the home bucket that a look-up compares first. There must be buckets.
    #[inline]
    pub(crate) fn candidate(&self, hash: u64) -> Option<&T> {
        let bucket = &self.all[hash as usize & self.mask()];
        bucket.position(Self::tag_of(hash), !DISPLACED, &mut |_| true).map(|slot| &bucket.slots[slot])
    }

    /// Returns bucket and slot of the entry with this hash that `is` accepts.
    #[inline(always)]
    fn find(&self, hash: u64, mut is: impl FnMut(&T) -> bool) -> Option<(usize, usize)> {
        let (mut at, tag) = (hash as usize & self.mask(), Self::tag_of(hash));
        for _ in 0..self.all.len() {
            let bucket = &self.all[at];
            if let Some(slot) = bucket.position(tag, !DISPLACED, &mut is) {
                return Some((at, slot));
            }
            if !bucket.was_passed() {
                break;
            }
            at = (at + 1) & self.mask();
        }
        None
    }

    /// Returns the entry with this hash for which the predicate `is` returns true, or `None`.
    #[inline(always)]
    pub(crate) fn get(&self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<&T> {
        self.find(hash, is).map(|(at, slot)| &self.all[at].slots[slot])
    }

    /// As `get`, for a change that keeps the hash.
    #[inline(always)]
    pub(crate) fn get_mut(&mut self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<&mut T> {
        self.find(hash, is).map(|(at, slot)| &mut self.all[at].slots[slot])
    }

    /// Inserts a new entry into the first free slot at or after its home bucket. There must be a free slot.
    #[inline]
    pub(crate) fn place(&mut self, hash: u64, entry: T) {
        let mask = self.mask();
        let (mut at, mut tag) = (hash as usize & mask, Self::tag_of(hash));
        loop {
            let bucket = &mut self.all[at];
            if let Some(slot) = bucket.position(0, !DISPLACED, &mut |_| true) {
                bucket.meta[slot] = tag;
                bucket.slots[slot] = entry;
                return;
            }
            bucket.meta[SLOTS] = bucket.meta[SLOTS].saturating_add(1);
            (at, tag) = ((at + 1) & mask, tag | DISPLACED);
        }
    }

    /// Removes the entry with this hash that `is` accepts.
    #[inline]
    pub(crate) fn take(&mut self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<T> {
        let (at, slot) = self.find(hash, is)?;
        let mut passed = hash as usize & self.mask();
        while passed != at {
            let count = &mut self.all[passed].meta[SLOTS];
            *count -= u8::from(*count != u8::MAX);
            passed = (passed + 1) & self.mask();
        }
        self.all[at].meta[slot] = 0;
        Some(std::mem::take(&mut self.all[at].slots[slot]))
    }
}

#[cfg(test)]
mod tests {
    use super::BucketArray;

    #[test]
    fn entries_are_found_when_more_pass_a_bucket_than_it_counts() {
        let mut buckets = BucketArray::<u32, 12, 16, 0>::new(32);
        let hash = |id: u32| u64::from(id) << 28 | 31;
        (0..320).for_each(|id| buckets.place(hash(id), id));
        for id in 0..320 {
            assert_eq!(buckets.take(hash(id), |other| *other == id), Some(id));
            assert_eq!(buckets.get(hash(id), |other| *other == id), None);
        }
    }
}
