//! Bloom filters: "was this here before?", with wrong answers at a chosen rate where it was not, and none where it was.
//! A filter that is full gets another layer, larger and more exact.

mod layer;
mod transfer;
mod valkey;

use crate::hash::murmur_64;
use crate::{Refusal, within};
use layer::ItemHashes;
pub use layer::Layer;
pub use transfer::TransferError;
pub use valkey::ValkeyHashing;

/// Bit in `Bloom::options`: the number of bits is not rounded up to a power of two.
const NOT_ROUNDED: u32 = 1;
/// Bit in `Bloom::options`: hashes have 64 bits.
const WIDE_HASHES: u32 = 4;
/// Bit in `Bloom::options`: there is no second layer.
const FIXED: u32 = 8;
/// Seed of the first hash.
const SEED: u64 = 0xc6a4_a793_5bd1_e995;
/// Error rate of a layer as a part of the one before, and of the first as a part of what was asked for.
const TIGHTENING: f64 = 0.5;

/// A scalable Bloom filter: layers of bits that tell if an item was probably added, or certainly not.
#[derive(Clone, Debug)]
pub struct Bloom {
    /// From the first to the newest; there is at least one.
    layers: Vec<Layer>,
    /// Capacity of a new layer as a multiple of the one before.
    expansion: u32,
    /// Bits of the file format.
    options: u32,
    valkey: Option<Box<ValkeyHashing>>,
}

impl Bloom {
    /// Creates an empty Bloom filter for `capacity` items with the false positive rate `error`, between 0 and 1.
    /// A `fixed` filter is non-scaling; any other adds a layer `expansion` times as large when it is full.
    ///
    /// # Errors
    /// Returns `TooLarge` if the filter would take more than `limit` bytes.
    pub fn new(
        capacity: u64,
        error: f64,
        expansion: u32,
        fixed: bool,
        limit: usize,
    ) -> Result<Bloom, Refusal> {
        let (error, mark) = if fixed { (error, FIXED) } else { (error * TIGHTENING, 0) };
        let layers = vec![Layer::new(capacity, error, limit)?];
        Bloom::from_layers(layers, expansion, NOT_ROUNDED | WIDE_HASHES | mark).map_err(|_| Refusal::TooLarge)
    }

    /// Builds a filter from the layers in a file or dump.
    ///
    /// # Errors
    /// Names what is wrong with it.
    pub fn from_layers(mut layers: Vec<Layer>, expansion: u32, options: u32) -> Result<Bloom, &'static str> {
        if options & WIDE_HASHES == 0 {
            return Err("a Bloom filter with hashes of 32 bits, which old versions wrote");
        }
        if layers.is_empty() || !layers.iter().all(Layer::is_sound) {
            return Err("a Bloom filter with invalid layers");
        }
        layers.shrink_to_fit();
        Ok(Bloom { layers, expansion, options, valkey: None })
    }

    /// Layers, from the first to the newest.
    pub fn layers(&self) -> &[Layer] {
        &self.layers
    }

    /// Capacity of a new layer as a multiple of the one before.
    pub fn expansion(&self) -> u32 {
        self.expansion
    }

    /// Returns the option flags, as files store them.
    pub fn options(&self) -> u32 {
        self.options
    }

    /// Returns Valkey's hashing parameters if the filter was made in Valkey's format, otherwise `None`.
    pub fn valkey(&self) -> Option<&ValkeyHashing> {
        self.valkey.as_deref()
    }

    /// Returns true if the filter takes no more than its first capacity.
    pub fn is_fixed(&self) -> bool {
        self.options & FIXED != 0
    }

    /// Number of different items that were added, as far as it can tell.
    pub fn len(&self) -> u64 {
        self.layers.iter().map(|layer| layer.items).fold(0, u64::wrapping_add)
    }

    /// Returns true if nothing was added yet.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of items that all layers are made for.
    pub fn capacity(&self) -> u64 {
        self.layers.iter().map(|layer| layer.capacity).fold(0, u64::saturating_add)
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        let beside = self.valkey.as_ref().map_or(0, |_| size_of::<ValkeyHashing>());
        let bits: usize = self.layers.iter().map(|layer| layer.bits.len()).sum();
        beside + self.layers.capacity() * size_of::<Layer>() + bits
    }

    #[inline]
    fn probe(&self, item: &[u8]) -> ItemHashes {
        match &self.valkey {
            None => {
                let first = murmur_64(item, SEED);
                ItemHashes::Redis { first, step: murmur_64(item, first) }
            }
            Some(hashing) => hashing.probe(item),
        }
    }

    /// Calls `visit` with each byte of the newest layer that holds one of an item's bits, for prefetching.
    #[inline]
    pub(crate) fn visit_bytes_of(&self, item: &[u8], visit: impl Fn(&u8)) {
        self.layers.last().expect("there is at least one layer").visit_bytes_of(self.probe(item), visit);
    }

    /// Returns true if the item was added, or others that look like it.
    #[inline]
    pub fn contains(&self, item: &[u8]) -> bool {
        let probe = self.probe(item);
        self.layers.iter().rev().any(|layer| layer.contains(probe))
    }

    /// Adds an item. Returns true unless it seems to be there already. With a new layer the filter takes up to `limit` bytes.
    ///
    /// # Errors
    /// `Full` where the filter is fixed, `TooLarge` where the new layer would be, or its error rate is impossible; nothing has changed then.
    #[inline]
    pub fn add(&mut self, item: &[u8], limit: usize) -> Result<bool, Refusal> {
        let probe = self.probe(item);
        let (newest, older) = self.layers.split_last_mut().expect("there is at least one layer");
        if older.iter().rev().any(|layer| layer.contains(probe)) {
            return Ok(false);
        }
        if newest.items < newest.capacity {
            return Ok(newest.insert(probe));
        }
        if newest.contains(probe) {
            return Ok(false);
        }
        self.grow(limit)?;
        Ok(self.layers.last_mut().expect("it has just grown").insert(probe))
    }

    #[cold]
    fn grow(&mut self, limit: usize) -> Result<(), Refusal> {
        if self.is_fixed() {
            return Err(Refusal::Full);
        }
        let left = limit.saturating_sub(self.mem_usage());
        let newest = self.layers.last().expect("there is at least one layer");
        let capacity = newest.capacity.checked_mul(self.expansion.max(1).into()).ok_or(Refusal::TooLarge)?;
        let layer = match &self.valkey {
            None => Layer::new(capacity, newest.error * TIGHTENING, left)?,
            Some(hashing) => hashing.layer(capacity, self.layers.len(), left)?,
        };
        if !layer.is_sound() {
            return Err(Refusal::TooLarge);
        }
        self.layers.reserve_exact(1);
        self.layers.push(layer);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    fn item(number: u32) -> [u8; 4] {
        number.to_le_bytes()
    }

    #[test]
    fn what_was_added_is_found_and_little_else() {
        let mut bloom = Bloom::new(1000, 0.01, 2, false, LIMIT).expect("it is small");
        let added = (0..5000).filter(|number| bloom.add(&item(*number), LIMIT) == Ok(true)).count();
        assert!((0..5000).all(|number| bloom.contains(&item(number))));
        assert!(added > 4950 && bloom.len() == added as u64, "{added}");
        let wrong = (5000..25_000).filter(|number| bloom.contains(&item(*number))).count();
        assert!(wrong < 20_000 / 100, "{wrong}");
        let capacities: Vec<u64> = bloom.layers().iter().map(|layer| layer.capacity).collect();
        assert_eq!(capacities, [1000, 2000, 4000]);
    }

    #[test]
    fn a_fixed_filter_refuses_only_what_is_new() {
        let mut bloom = Bloom::new(2, 0.01, 2, true, LIMIT).expect("it is small");
        let added = ["a", "b", "c", "a"].map(|item| bloom.add(item.as_bytes(), LIMIT));
        assert_eq!(added, [Ok(true), Ok(true), Err(Refusal::Full), Ok(false)]);
    }

    #[test]
    fn nothing_is_allocated_beyond_the_limit() {
        for (capacity, error) in [(u64::MAX, 0.01), (1 << 40, 0.01), (1 << 20, 0.01), (10, f64::MIN_POSITIVE)]
        {
            let bloom = Bloom::new(capacity, error, 2, false, 1000);
            assert_eq!(bloom.err(), Some(Refusal::TooLarge), "{capacity} {error}");
        }
        let mut bloom = Bloom::new(100, 0.01, 1_000_000, false, 1000).expect("it is small");
        let refused = (0..200).filter(|number| bloom.add(&item(*number), 1000) == Err(Refusal::TooLarge));
        assert!(refused.count() > 90);
        assert_eq!(bloom.layers().len(), 1);
    }
}
