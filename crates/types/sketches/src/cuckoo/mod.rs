//! Cuckoo filters: like Bloom filters, but items can be removed. An item is a fingerprint of one byte in one of two buckets;
//! if both are full, fingerprints push each other on to their other buckets.

mod transfer;

use crate::hash::murmur_64;
use crate::{Refusal, within};
pub use transfer::HeaderError;

/// Factor that leads from one bucket of a fingerprint to the other.
const OTHER: u64 = 0x5bd1_e995;
/// Removed items per item there is, beyond which layers are joined.
const REMOVED_MAX: f64 = 0.1;

/// Parameters of a cuckoo filter: number and size of buckets, the limit on relocations, and the growth factor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Number of buckets of the first layer: a power of two.
    pub buckets: u64,
    /// Fingerprints of a bucket.
    pub bucket_size: u16,
    /// Fingerprints that may push each other on when one is added.
    pub iterations: u16,
    /// Number of buckets of a new layer as a multiple of the one before, a power of two; 0 is none.
    pub expansion: u16,
}

impl Shape {
    /// Returns the parameters of a filter for `capacity` items. Buckets and expansion are rounded up to powers of two.
    pub fn new(capacity: u64, bucket_size: u16, iterations: u16, expansion: u16) -> Shape {
        let buckets = capacity / u64::from(bucket_size.max(1));
        let expansion = if expansion == 0 { 0 } else { expansion.next_power_of_two() };
        let buckets = buckets.max(1).checked_next_power_of_two().unwrap_or(1 << 63);
        Shape { buckets, bucket_size, iterations, expansion }
    }

    fn is_sound(&self) -> bool {
        self.buckets.is_power_of_two()
            && self.bucket_size > 0
            && (self.expansion == 0 || self.expansion.is_power_of_two())
    }

    /// Number of buckets of the layer of this number.
    fn buckets_of(&self, number: usize) -> Option<u64> {
        let factor = u64::from(self.expansion).checked_pow(u32::try_from(number).ok()?)?;
        self.buckets.checked_mul(factor).filter(|buckets| *buckets > 0)
    }
}

/// A cuckoo filter: layers of fingerprint buckets that tell if an item was probably added. Items can be removed.
#[derive(Clone, Debug)]
pub struct Cuckoo {
    shape: Shape,
    items: u64,
    deleted: u64,
    /// From the first to the newest; there is at least one.
    layers: Vec<CuckooLayer>,
}

/// One sub-filter of a cuckoo filter: buckets of fingerprints, where 0 means empty.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CuckooLayer {
    slots: Box<[u8]>,
    /// Number of buckets less one: a power of two less one.
    mask: u64,
}

/// Fingerprint of an item and its two candidate buckets.
#[derive(Clone, Copy)]
struct CuckooHash {
    fingerprint: u8,
    first: u64,
    second: u64,
}

impl CuckooHash {
    #[inline]
    fn of(item: &[u8]) -> CuckooHash {
        let hash = murmur_64(item, 0);
        CuckooHash::at((hash % 255) as u8 + 1, hash)
    }

    #[inline]
    fn at(fingerprint: u8, first: u64) -> CuckooHash {
        CuckooHash { fingerprint, first, second: first ^ u64::from(fingerprint).wrapping_mul(OTHER) }
    }
}

impl CuckooLayer {
    fn new(slots: Box<[u8]>, bucket_size: u16) -> CuckooLayer {
        let mask = slots.len() as u64 / u64::from(bucket_size) - 1;
        CuckooLayer { slots, mask }
    }

    /// Position of a bucket's first slot.
    #[inline]
    fn start(&self, size: usize, hash: u64) -> usize {
        (hash & self.mask) as usize * size
    }

    /// The two buckets of an item, which may be the same.
    #[inline]
    fn buckets(&self, size: usize, hashes: CuckooHash) -> [&[u8]; 2] {
        [hashes.first, hashes.second].map(|hash| {
            let start = self.start(size, hash);
            &self.slots[start..start + size]
        })
    }

    /// Position of a fingerprint in one of the two buckets.
    #[inline]
    fn find(&self, size: usize, hashes: CuckooHash, fingerprint: u8) -> Option<usize> {
        [hashes.first, hashes.second].into_iter().find_map(|hash| {
            let start = self.start(size, hash);
            let bucket = &self.slots[start..start + size];
            bucket.iter().position(|slot| *slot == fingerprint).map(|at| start + at)
        })
    }

    /// Stores an item's fingerprint in a free slot of one of its two buckets. Returns false if both are full.
    #[inline]
    fn place(&mut self, size: usize, hashes: CuckooHash) -> bool {
        let free = self.find(size, hashes, 0);
        if let Some(at) = free {
            self.slots[at] = hashes.fingerprint;
        }
        free.is_some()
    }

    /// Inserts an item by moving up to `iterations` other fingerprints to their alternate buckets. Returns false, with
    /// everything as before, if that frees no slot.
    fn push(&mut self, size: usize, iterations: u16, hashes: CuckooHash) -> bool {
        let (mut fingerprint, mut bucket) = (hashes.fingerprint, hashes.first);
        let mut moved = Vec::new();
        for number in 0..usize::from(iterations) {
            let at = self.start(size, bucket) + number % size;
            std::mem::swap(&mut fingerprint, &mut self.slots[at]);
            moved.push(at);
            bucket ^= u64::from(fingerprint).wrapping_mul(OTHER);
            let start = self.start(size, bucket);
            if let Some(free) = self.slots[start..start + size].iter().position(|slot| *slot == 0) {
                self.slots[start + free] = fingerprint;
                return true;
            }
        }
        for at in moved.into_iter().rev() {
            std::mem::swap(&mut fingerprint, &mut self.slots[at]);
        }
        false
    }
}

impl Cuckoo {
    /// An empty filter.
    ///
    /// # Errors
    /// `TooLarge` where it would take more than `limit` bytes.
    pub fn new(shape: Shape, limit: usize) -> Result<Cuckoo, Refusal> {
        let mut cuckoo = Cuckoo { shape, items: 0, deleted: 0, layers: Vec::new() };
        cuckoo.grow(limit)?;
        Ok(cuckoo)
    }

    /// Builds a filter from a file or dump, given each layer's number of buckets and fingerprints.
    ///
    /// # Errors
    /// Names what is wrong with it.
    pub fn from_layers(
        shape: Shape,
        items: u64,
        deleted: u64,
        layers: Vec<(u64, Vec<u8>)>,
    ) -> Result<Cuckoo, &'static str> {
        let size = u64::from(shape.bucket_size);
        let fits = |(buckets, slots): &(u64, Vec<u8>)| {
            buckets.is_power_of_two() && buckets.checked_mul(size) == Some(slots.len() as u64)
        };
        if layers.is_empty() || !shape.is_sound() || !layers.iter().all(fits) {
            return Err("a cuckoo filter with invalid layers");
        }
        let layer =
            |(_, slots): (u64, Vec<u8>)| CuckooLayer::new(slots.into_boxed_slice(), shape.bucket_size);
        let mut layers = Vec::from_iter(layers.into_iter().map(layer));
        layers.shrink_to_fit();
        Ok(Cuckoo { shape, items, deleted, layers })
    }

    /// Returns the filter's parameters.
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Number of items in the filter.
    pub fn len(&self) -> u64 {
        self.items
    }

    /// Returns true if the filter is empty.
    pub fn is_empty(&self) -> bool {
        self.items == 0
    }

    /// Number of items that were removed since layers were joined last.
    pub fn deleted(&self) -> u64 {
        self.deleted
    }

    /// Returns, for each layer, its number of buckets and its fingerprint bytes.
    pub fn layers(&self) -> impl ExactSizeIterator<Item = (u64, &[u8])> {
        self.layers.iter().map(|layer| (layer.mask + 1, &layer.slots[..]))
    }

    /// Returns the layer of this number, as `layers` does.
    pub fn layer(&self, number: usize) -> Option<(u64, &[u8])> {
        self.layers.get(number).map(|layer| (layer.mask + 1, &layer.slots[..]))
    }

    /// True if the next removal goes on to join the layers, which takes a pass over them.
    pub fn is_due_to_join(&self) -> bool {
        self.layers.len() > 1
            && self.deleted.wrapping_add(1) as f64 > self.items.wrapping_sub(1) as f64 * REMOVED_MAX
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        let slots: usize = self.layers.iter().map(|layer| layer.slots.len()).sum();
        self.layers.capacity() * size_of::<CuckooLayer>() + slots
    }

    #[inline]
    fn size(&self) -> usize {
        usize::from(self.shape.bucket_size)
    }

    fn grow(&mut self, limit: usize) -> Result<(), Refusal> {
        let slots = self.shape.buckets_of(self.layers.len());
        let slots = slots.and_then(|buckets| buckets.checked_mul(self.shape.bucket_size.into()));
        let slots = within(slots, limit.saturating_sub(self.mem_usage()))?;
        self.layers.reserve_exact(1);
        self.layers.push(CuckooLayer::new(vec![0; slots].into_boxed_slice(), self.shape.bucket_size));
        Ok(())
    }

    /// Returns true if the item is in the filter, or another that looks like it.
    #[inline]
    pub fn contains(&self, item: &[u8]) -> bool {
        let hashes = CuckooHash::of(item);
        self.layers.iter().rev().any(|layer| layer.find(self.size(), hashes, hashes.fingerprint).is_some())
    }

    /// Number of times that the item is in it, with others that look like it.
    pub fn count(&self, item: &[u8]) -> u64 {
        let hashes = CuckooHash::of(item);
        let buckets = self.layers.iter().flat_map(|layer| layer.buckets(self.size(), hashes));
        buckets.flatten().filter(|slot| **slot == hashes.fingerprint).count() as u64
    }

    /// Adds an item, also if it is there already. With a new layer the filter takes up to `limit` bytes.
    ///
    /// # Errors
    /// `Full` where it must not grow, `TooLarge` where the new layer would be; nothing has changed then.
    #[inline]
    pub fn add(&mut self, item: &[u8], limit: usize) -> Result<(), Refusal> {
        let (size, hashes) = (self.size(), CuckooHash::of(item));
        if !self.layers.iter_mut().rev().any(|layer| layer.place(size, hashes)) {
            self.make_room(hashes, limit)?;
        }
        self.items = self.items.wrapping_add(1);
        Ok(())
    }

    /// Visits the first byte of an item's buckets in the newest layer.
    #[inline]
    pub(crate) fn visit_bytes_of(&self, item: &[u8], visit: impl Fn(&u8)) {
        let newest = self.layers.last().expect("there is at least one layer");
        newest.buckets(self.size(), CuckooHash::of(item)).iter().for_each(|bucket| visit(&bucket[0]));
    }

    #[cold]
    fn make_room(&mut self, hashes: CuckooHash, limit: usize) -> Result<(), Refusal> {
        let (size, iterations) = (self.size(), self.shape.iterations);
        let newest = self.layers.last_mut().expect("there is at least one layer");
        if newest.push(size, iterations, hashes) {
            return Ok(());
        }
        if self.shape.expansion == 0 {
            return Err(Refusal::Full);
        }
        self.grow(limit)?;
        self.layers.last_mut().expect("it has just grown").place(size, hashes);
        Ok(())
    }

    /// Removes an item once. Returns whether it was there. One that was never added may take another with it.
    pub fn remove(&mut self, item: &[u8]) -> bool {
        let (size, hashes, joins) = (self.size(), CuckooHash::of(item), self.is_due_to_join());
        let found =
            self.layers.iter_mut().rev().find_map(|layer| {
                layer.find(size, hashes, hashes.fingerprint).map(|at| &mut layer.slots[at])
            });
        let Some(slot) = found else { return false };
        *slot = 0;
        self.items = self.items.wrapping_sub(1);
        self.deleted = self.deleted.wrapping_add(1);
        if joins {
            self.join_layers(false);
        }
        true
    }

    /// Moves all items to layers that are as old as possible, and drops the newest ones that become empty.
    pub fn compact(&mut self) {
        self.join_layers(true);
    }

    /// Moves items to older layers, from the newest on, and drops a newest one that becomes empty. Ends with the first that does
    /// not, unless it is to go through all of them.
    fn join_layers(&mut self, all: bool) {
        let size = self.size();
        for number in (1..self.layers.len()).rev() {
            let (older, newer) = self.layers.split_at_mut(number);
            let mut left = 0;
            for (at, slot) in newer[0].slots.iter_mut().enumerate().filter(|(_, slot)| **slot != 0) {
                let hashes = CuckooHash::at(*slot, (at / size) as u64);
                if older.iter_mut().any(|layer| layer.place(size, hashes)) {
                    *slot = 0;
                } else {
                    left += 1;
                }
            }
            if left > 0 && !all {
                break;
            }
            if left == 0 && number == self.layers.len() - 1 {
                self.layers.pop();
            }
        }
        self.deleted = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    fn filter(capacity: u64, expansion: u16) -> Cuckoo {
        Cuckoo::new(Shape::new(capacity, 2, 20, expansion), LIMIT).expect("it is small")
    }

    #[test]
    fn items_come_and_go() {
        let mut cuckoo = filter(64, 2);
        for number in 0..1000u32 {
            cuckoo.add(&number.to_le_bytes(), LIMIT).expect("there is room");
        }
        assert!((0..1000u32).all(|number| cuckoo.contains(&number.to_le_bytes())));
        let layers = cuckoo.layers().len();
        assert!((100..1000u32).all(|number| cuckoo.remove(&number.to_le_bytes())));
        assert!((0..100u32).all(|number| cuckoo.contains(&number.to_le_bytes())));
        assert_eq!(cuckoo.len(), 100);
        assert!(cuckoo.layers().len() < layers);
        assert!(!filter(64, 1).remove(b"x"));
    }

    #[test]
    fn an_item_counts_as_often_as_it_was_added() {
        let mut cuckoo = filter(1000, 1);
        (0..3).for_each(|_| cuckoo.add(b"x", LIMIT).expect("there is room"));
        assert_eq!((cuckoo.count(b"x"), cuckoo.count(b"y")), (3, 0));
    }

    #[test]
    fn a_full_filter_is_as_it_was() {
        let mut cuckoo = filter(16, 0);
        let added = (0..100u32).take_while(|number| cuckoo.add(&number.to_le_bytes(), LIMIT).is_ok()).count();
        let before = cuckoo.clone();
        assert_eq!(cuckoo.add(&(added as u32).to_le_bytes(), LIMIT), Err(Refusal::Full));
        assert_eq!((&cuckoo.layers, cuckoo.len()), (&before.layers, before.len()));
        assert!((0..added as u32).all(|number| cuckoo.contains(&number.to_le_bytes())));
    }

    #[test]
    fn nothing_is_allocated_beyond_the_limit() {
        assert!(Cuckoo::new(Shape::new(u64::MAX, 1, 20, 1), LIMIT).is_err());
        let mut cuckoo = filter(4, 32768);
        let refused =
            (0..10).map(|_| cuckoo.add(b"x", 1000)).filter(|added| *added == Err(Refusal::TooLarge));
        assert!(refused.count() > 0);
        assert_eq!(cuckoo.layers().len(), 1);
    }
}
