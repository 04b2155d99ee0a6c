//! Hashing of Valkey's Bloom filters: SipHash with a seed that is stored with the filter.

use super::layer::ItemHashes;
use super::{Bloom, FIXED, Layer, NOT_ROUNDED, WIDE_HASHES, within};
use crate::Refusal;
use siphasher::sip::SipHasher13;
use std::f64::consts::LN_2;
use std::hash::Hasher;

/// First byte of a stored layer, and of the argument of BF.LOAD.
const VERSION: u8 = 1;

/// Takes the first `N` bytes.
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    take(bytes).map(u64::from_le_bytes)
}

/// The extra parameters of a Bloom filter that Valkey made: its hash seed, and the error rates for further layers.
#[derive(Clone, Debug, PartialEq)]
pub struct ValkeyHashing {
    /// Keys of the two hashes.
    pub seed: [u8; 32],
    /// True if the seed was drawn at random.
    pub random: bool,
    /// Error rate of the first layer.
    pub error: f64,
    /// Error rate of a layer as a part of the one before.
    pub tightening: f64,
}

impl ValkeyHashing {
    pub(super) fn probe(&self, item: &[u8]) -> ItemHashes {
        let hash = |from: usize| {
            let key = self.seed[from..].first_chunk().expect("the seed has two keys of 16 bytes");
            let mut hasher = SipHasher13::new_with_key(key);
            hasher.write(&(item.len() as u64).to_le_bytes());
            hasher.write(item);
            hasher.finish()
        };
        ItemHashes::Valkey { first: hash(0), second: hash(16) }
    }

    /// Error rate of the layer of this number.
    fn error_of(&self, number: usize) -> f64 {
        self.error * self.tightening.powi(i32::try_from(number).unwrap_or(i32::MAX))
    }

    /// Returns an empty Bloom filter layer for `capacity` items, sized as in Valkey for the error rate of layer
    /// `number`. Fails if the layer would need more than `limit` bytes.
    pub(super) fn layer(&self, capacity: u64, number: usize, limit: usize) -> Result<Layer, Refusal> {
        let error = self.error_of(number);
        let bytes = (capacity as f64 * error.ln() / (-8.0 * LN_2 * LN_2)).ceil() as u64;
        let bytes = within(Some(bytes.max(1)), limit)?;
        let hashes = (bytes as f64 * 8.0 / capacity as f64 * LN_2).round() as u32;
        Ok(self.layer_of(capacity, number, hashes.max(1), vec![0; bytes]))
    }

    /// Returns a layer as Valkey stores it: version, length, number of hashes, seed, bits.
    pub fn write_layer(&self, layer: &Layer) -> Vec<u8> {
        let len = layer.bits.len() as u64;
        [&[VERSION][..], &len.to_le_bytes(), &layer.hashes.to_le_bytes(), &self.seed, &layer.bits].concat()
    }

    /// Reads the stored layer of this number, and takes over its seed. `None` if it is malformed.
    pub fn read_layer(&mut self, mut stored: &[u8], capacity: u64, number: usize) -> Option<Layer> {
        let rest = &mut stored;
        let ([version], len, hashes) = (take(rest)?, take_number(rest)?, u32::from_le_bytes(take(rest)?));
        self.seed = take(rest)?;
        let is_sound = version == VERSION && len == rest.len() as u64 && capacity > 0;
        is_sound.then(|| self.layer_of(capacity, number, hashes, rest.to_vec()))
    }

    /// A layer with these bits and no items.
    pub fn layer_of(&self, capacity: u64, number: usize, hashes: u32, bits: Vec<u8>) -> Layer {
        let (bit_count, items) = (bits.len() as u64 * 8, 0);
        let (error, bits_per_item) = (self.error_of(number), bit_count as f64 / capacity as f64);
        let bits = bits.into_boxed_slice();
        Layer { capacity, items, error, bits_per_item, hashes, log2: 0, bit_count, bits }
    }
}

impl Bloom {
    /// An empty filter as Valkey makes it. It does not grow if `expansion` is 0.
    ///
    /// # Errors
    /// `TooLarge` where it would take more than `limit` bytes, or its rates cannot be.
    pub fn new_valkey(
        capacity: u64,
        expansion: u32,
        hashing: ValkeyHashing,
        limit: usize,
    ) -> Result<Bloom, Refusal> {
        let layers = vec![hashing.layer(capacity, 0, limit)?];
        Bloom::from_valkey(layers, expansion, hashing).map_err(|_| Refusal::TooLarge)
    }

    /// Reads the argument of Valkey's BF.LOAD; `None` if it is malformed.
    pub fn load_valkey(dump: &[u8]) -> Option<Bloom> {
        let rest = &mut dump.strip_prefix(&[VERSION])?;
        let expansion = u32::from_le_bytes(take(rest)?);
        let (error, tightening) = (f64::from_le_bytes(take(rest)?), f64::from_le_bytes(take(rest)?));
        let mut hashing = ValkeyHashing { seed: [0; 32], random: take(rest)? != [0], error, tightening };
        let mut layers = Vec::new();
        for _ in 0..take_number(rest)? {
            let len = usize::try_from(take_number(rest)?).ok()?;
            let (stored, items, capacity) = (rest.split_off(..len)?, take_number(rest)?, take_number(rest)?);
            layers.push(Layer { items, ..hashing.read_layer(stored, capacity, layers.len())? });
        }
        Bloom::from_valkey(layers, expansion, hashing).ok()
    }

    /// Builds a filter in Valkey's format from the layers in a file. It does not grow if `expansion` is 0.
    ///
    /// # Errors
    /// Names what is wrong with it.
    pub fn from_valkey(
        layers: Vec<Layer>,
        expansion: u32,
        hashing: ValkeyHashing,
    ) -> Result<Bloom, &'static str> {
        let can_be = |rate: f64| rate > 0.0 && rate < 1.0;
        if !can_be(hashing.error) || !can_be(hashing.tightening) {
            return Err("a Bloom filter with an invalid error rate");
        }
        let fixed = if expansion == 0 { FIXED } else { 0 };
        let bloom = Bloom::from_layers(layers, expansion, NOT_ROUNDED | WIDE_HASHES | fixed)?;
        Ok(Bloom { valkey: Some(Box::new(hashing)), ..bloom })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Valkey's module serializes these fields with bincode.
    #[test]
    fn the_argument_of_bf_load_is_read() {
        let layers = [(b"a", 1, 0.01), (b"b", 2, 0.005)].map(|(item, capacity, error)| {
            let mut layer = bloomfilter::Bloom::<[u8]>::new_for_fp_rate_with_seed(capacity, error, &[7; 32])
                .expect("it can be");
            layer.set(item);
            (layer.to_bytes(), 1i64, capacity as i64)
        });
        let dump = bincode::serialize(&(1u8, 2u32, 0.01, 0.5, true, layers.to_vec())).expect("plain values");
        let bloom = Bloom::load_valkey(&dump).expect("it is whole");
        assert_eq!([b"a", b"b", b"c"].map(|item| bloom.contains(item)), [true, true, false]);
        assert_eq!((bloom.len(), bloom.capacity(), bloom.expansion()), (2, 3, 2));
        assert!((0..dump.len()).all(|len| Bloom::load_valkey(&dump[..len]).is_none()));
    }

    /// Valkey's module keeps its filters with this library, whose bytes are in its files.
    #[test]
    fn bits_are_those_of_the_library_that_valkey_uses() {
        let seed: [u8; 32] = std::array::from_fn(|at| at as u8 * 7);
        for (capacity, error) in [(10u64, 0.01), (1000, 0.001), (77, 0.3), (1, 0.5)] {
            let mut theirs =
                bloomfilter::Bloom::<[u8]>::new_for_fp_rate_with_seed(capacity as usize, error, &seed)
                    .expect("it can be");
            let hashing = ValkeyHashing { seed, random: true, error, tightening: 0.5 };
            let mut ours = Bloom::new_valkey(capacity, 2, hashing, 1 << 20).expect("it is small");
            for number in 0..capacity as u32 {
                let item = number.to_le_bytes().repeat(number as usize % 5);
                theirs.set(&item);
                ours.add(&item, 1 << 20).expect("there is room");
            }
            let layer = &ours.layers()[0];
            assert_eq!(layer.hashes, theirs.number_of_hash_functions(), "{capacity} {error}");
            let bytes = theirs.as_slice();
            assert_eq!(bytes[bytes.len() - layer.bits.len()..], *layer.bits, "{capacity} {error}");
            assert_eq!(layer.bit_count, theirs.len(), "{capacity} {error}");
        }
    }
}
