//! A Bloom filter in pieces, as BF.SCANDUMP hands it out and BF.LOADCHUNK takes it: first what all layers are like, then
//! their bits one after the other.

use super::{Bloom, Layer};
use crate::chunks::{self, ChunkError};

/// Bytes before the first layer.
const HEAD: usize = 20;
/// Bytes that describe a layer.
const EACH: usize = 53;

/// Reason why BF.LOADCHUNK refuses a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// A first piece that describes no filter that can be.
    #[error("received bad data")]
    Header,
    /// A place outside the filter.
    #[error("invalid offset - no link found")]
    Place,
    /// A piece that goes on beyond the layer in which it begins.
    #[error("invalid chunk - Too big for current filter")]
    Length,
}

/// Takes the first `N` bytes of `bytes`.
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

fn layer(bytes: &mut &[u8], left: &mut usize) -> Option<Layer> {
    let size = usize::try_from(u64::from_le_bytes(take(bytes)?)).ok()?;
    let bit_count = u64::from_le_bytes(take(bytes)?);
    let items = u64::from_le_bytes(take(bytes)?);
    let error = f64::from_le_bytes(take(bytes)?);
    let bits_per_item = f64::from_le_bytes(take(bytes)?);
    let hashes = u32::from_le_bytes(take(bytes)?);
    let capacity = u64::from_le_bytes(take(bytes)?);
    let [log2] = take(bytes)?;
    if size as u64 != bit_count.div_ceil(8) {
        return None;
    }
    *left = left.checked_sub(size)?;
    let bits = vec![0; size].into_boxed_slice();
    Some(Layer { capacity, items, error, bits_per_item, hashes, log2, bit_count, bits })
}

impl Bloom {
    /// Returns the first chunk of BF.SCANDUMP: everything about the filter but its bits.
    pub fn header(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEAD + self.layers.len() * EACH);
        out.extend_from_slice(&self.len().to_le_bytes());
        for number in [self.layers.len() as u32, self.options, self.expansion] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        for layer in &self.layers {
            out.extend_from_slice(&(layer.bits.len() as u64).to_le_bytes());
            out.extend_from_slice(&layer.bit_count.to_le_bytes());
            out.extend_from_slice(&layer.items.to_le_bytes());
            out.extend_from_slice(&layer.error.to_le_bytes());
            out.extend_from_slice(&layer.bits_per_item.to_le_bytes());
            out.extend_from_slice(&layer.hashes.to_le_bytes());
            out.extend_from_slice(&layer.capacity.to_le_bytes());
            out.push(layer.log2);
        }
        out
    }

    /// Creates the filter that a `header` describes, with no bit set.
    ///
    /// # Errors
    /// `Header` if there is no such filter, or if it took more than `limit` bytes.
    pub fn from_header(mut bytes: &[u8], limit: usize) -> Result<Bloom, TransferError> {
        let mut read = || {
            let _items: [u8; 8] = take(&mut bytes)?;
            let count = u32::from_le_bytes(take(&mut bytes)?) as usize;
            let options = u32::from_le_bytes(take(&mut bytes)?);
            let expansion = u32::from_le_bytes(take(&mut bytes)?);
            // The length is right before anything is allocated for the layers.
            if count.checked_mul(EACH) != Some(bytes.len()) {
                return None;
            }
            let mut left = limit;
            let layers = (0..count).map(|_| layer(&mut bytes, &mut left)).collect::<Option<Vec<Layer>>>()?;
            Bloom::from_layers(layers, expansion, options).ok()
        };
        read().ok_or(TransferError::Header)
    }

    /// Returns a chunk of the filter's bits from byte offset `at` on, within one layer; empty after the last layer.
    pub fn chunk(&self, at: u64) -> &[u8] {
        chunks::chunk(self.layers.iter().map(|layer| &layer.bits[..]), at)
    }

    /// Copies a chunk of BF.LOADCHUNK into the filter's bits at byte offset `at`.
    ///
    /// # Errors
    /// `Place` or `Length` where they do not belong there.
    pub fn load_chunk(&mut self, at: u64, chunk: &[u8]) -> Result<(), TransferError> {
        let layers = self.layers.iter_mut().map(|layer| &mut layer.bits);
        chunks::load(layers, at, chunk).map_err(|misplaced| match misplaced {
            ChunkError::Outside => TransferError::Place,
            ChunkError::TooLong => TransferError::Length,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_arrives_as_it_left() {
        let mut bloom = Bloom::new(10, 0.01, 2, false, 1 << 20).expect("it is small");
        (0..100u32).for_each(|number| {
            bloom.add(&number.to_le_bytes(), 1 << 20).expect("there is room");
        });
        let mut copy = Bloom::from_header(&bloom.header(), 1 << 20).expect("it is a header");
        let mut at = 0;
        while !bloom.chunk(at).is_empty() {
            copy.load_chunk(at, bloom.chunk(at)).expect("it is a chunk");
            at += bloom.chunk(at).len() as u64;
        }
        assert_eq!(copy.layers(), bloom.layers());
        assert_eq!(copy.load_chunk(at, b"x"), Err(TransferError::Place));
        assert_eq!(copy.load_chunk(0, &[0; 100]), Err(TransferError::Length));
    }

    #[test]
    fn a_header_that_cannot_be_takes_no_memory() {
        let header = Bloom::new(1000, 0.01, 2, false, 1 << 20).expect("it is small").header();
        assert!(Bloom::from_header(&header, 100).is_err());
        for end in 0..header.len() {
            assert!(Bloom::from_header(&header[..end], 1 << 20).is_err(), "{end}");
        }
        let mut wide = header.clone();
        wide[HEAD..HEAD + 16].fill(0x7f);
        assert!(Bloom::from_header(&wide, usize::MAX).is_err());
        let mut many = header;
        many[8..12].fill(0xff);
        assert!(Bloom::from_header(&many, usize::MAX).is_err());
    }
}
