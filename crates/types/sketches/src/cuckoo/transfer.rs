//! A cuckoo filter in pieces, as CF.SCANDUMP hands it out and CF.LOADCHUNK takes it: first its settings, then the
//! fingerprints of one layer after the other.

use super::{Cuckoo, CuckooLayer, Shape};
use crate::{chunks, within};

/// Bytes of the first piece: items, buckets, removed items, layers; size of a bucket, iterations, expansion.
const HEADER: usize = 4 * 8 + 3 * 2;

/// Error: the first chunk does not describe a valid cuckoo filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid header")]
pub struct HeaderError;

impl Cuckoo {
    /// Returns the first chunk of CF.SCANDUMP: everything about the filter but its fingerprints.
    pub fn header(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER);
        for number in [self.items, self.shape.buckets, self.deleted, self.layers.len() as u64] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        for number in [self.shape.bucket_size, self.shape.iterations, self.shape.expansion] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out
    }

    /// Creates the filter that a `header` describes, without any fingerprints.
    ///
    /// # Errors
    /// If there is no such filter, or if it took more than `limit` bytes or `layers_max` layers.
    pub fn from_header(bytes: &[u8], (limit, layers_max): (usize, u64)) -> Result<Cuckoo, HeaderError> {
        let bytes: &[u8; HEADER] = bytes.try_into().map_err(|_| HeaderError)?;
        let (long, short) = bytes.split_at(32);
        let long = |at: usize| long.as_chunks::<8>().0.get(at).map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let short =
            |at: usize| short.as_chunks::<2>().0.get(at).map_or(0, |bytes| u16::from_le_bytes(*bytes));
        let (items, buckets, deleted, count) = (long(0), long(1), long(2), long(3));
        let shape = Shape { buckets, bucket_size: short(0), iterations: short(1), expansion: short(2) };
        let least = count.checked_mul(size_of::<CuckooLayer>() as u64);
        if !shape.is_sound() || !(1..=layers_max).contains(&count) || within(least, limit).is_err() {
            return Err(HeaderError);
        }
        let size = |number| shape.buckets_of(number)?.checked_mul(shape.bucket_size.into());
        let sum =
            (0..count as usize).try_fold(least.unwrap_or(0), |sum, number| sum.checked_add(size(number)?));
        within(sum, limit).map_err(|_| HeaderError)?;
        let layer = |bytes| CuckooLayer::new(vec![0; bytes as usize].into_boxed_slice(), shape.bucket_size);
        Ok(Cuckoo {
            shape,
            items,
            deleted,
            layers: (0..count as usize).filter_map(size).map(layer).collect(),
        })
    }

    /// Returns a chunk of the fingerprints from byte offset `at` on, within one layer; empty after the last layer.
    pub fn chunk(&self, at: u64) -> &[u8] {
        chunks::chunk(self.layers.iter().map(|layer| &layer.slots[..]), at)
    }

    /// Copies a chunk of CF.LOADCHUNK into the fingerprints at byte offset `at`. Returns false if it does not fit there.
    #[must_use]
    pub fn load_chunk(&mut self, at: u64, chunk: &[u8]) -> bool {
        chunks::load(self.layers.iter_mut().map(|layer| &mut layer.slots), at, chunk).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_arrives_as_it_left() {
        let mut cuckoo = Cuckoo::new(Shape::new(8, 2, 20, 2), 1 << 20).expect("it is small");
        (0..100u32).for_each(|number| cuckoo.add(&number.to_le_bytes(), 1 << 20).expect("there is room"));
        let mut copy = Cuckoo::from_header(&cuckoo.header(), (1 << 20, 100)).expect("it is a header");
        let mut at = 0;
        while !cuckoo.chunk(at).is_empty() {
            assert!(copy.load_chunk(at, cuckoo.chunk(at)));
            at += cuckoo.chunk(at).len() as u64;
        }
        assert_eq!((&copy.layers, copy.len()), (&cuckoo.layers, 100));
        assert!(!copy.load_chunk(at, b"x") && !copy.load_chunk(0, &[0; 100]));
    }

    #[test]
    fn a_header_that_cannot_be_takes_no_memory() {
        let header = Cuckoo::new(Shape::new(1000, 2, 20, 1), 1 << 20).expect("it is small").header();
        assert!(Cuckoo::from_header(&header, (100, 100)).is_err());
        assert!(Cuckoo::from_header(&header[1..], (1 << 20, 100)).is_err());
        // Items, buckets, removed items, layers, size of a bucket.
        for (at, fails) in [(0, false), (8, true), (16, false), (24, true), (32, true)] {
            let mut damaged = header.clone();
            damaged[at..at + 2].fill(0xff);
            assert_eq!(Cuckoo::from_header(&damaged, (1 << 20, 100)).is_err(), fails, "{at}");
        }
    }
}
