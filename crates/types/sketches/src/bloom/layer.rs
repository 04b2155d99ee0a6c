//! One layer of a Bloom filter: its bits, and which of them an item sets.

use super::within;
use crate::Refusal;

/// Square of the natural logarithm of 2, to as many digits as Redis uses: the result ends up in files.
const LN_2_SQUARED: f64 = 0.480453013918201;
/// Natural logarithm of 2, as above.
#[expect(clippy::approx_constant, reason = "the digits that Redis has")]
const LN_2: f64 = 0.693147180559945;
/// Largest number of hashes that a possible error rate leads to. More are a mistake, and would take long.
const HASHES_MAX: u32 = 1100;
/// Largest number of bits.
const BITS_MAX: u64 = 1 << 62;

/// One fixed-size sub-filter of a scalable Bloom filter: its bits, capacity, error rate and item count.
#[derive(Clone, Debug, PartialEq)]
pub struct Layer {
    /// Number of items that it is made for.
    pub capacity: u64,
    /// Number of items that were added to it.
    pub items: u64,
    /// Rate of wrong answers when it is full.
    pub error: f64,
    /// Bits that each item takes at this error rate.
    pub bits_per_item: f64,
    /// Number of bits that an item sets.
    pub hashes: u32,
    /// Logarithm of `bit_count` where old versions rounded it up to a power of two, else 0.
    pub log2: u8,
    /// Number of bits in use.
    pub bit_count: u64,
    /// The bits, from the lowest of each byte.
    pub bits: Box<[u8]>,
}

/// The two hashes of an item from which its bit positions in a Bloom filter follow, by the scheme of Redis or of Valkey.
#[derive(Clone, Copy)]
pub(super) enum ItemHashes {
    /// Bit i is at `first + i * step`.
    Redis { first: u64, step: u64 },
    /// As above, but from the third bit on modulo a prime number.
    Valkey { first: u64, second: u64 },
}

impl Layer {
    pub(super) fn new(capacity: u64, error: f64, limit: usize) -> Result<Layer, Refusal> {
        let bits_per_item = (error.ln() / LN_2_SQUARED).abs();
        // A float beyond the range becomes the greatest number, which no limit allows.
        let bits = (capacity as f64 * bits_per_item) as u64;
        let bytes = within(Some(bits.div_ceil(64).max(1).saturating_mul(8)), limit)?;
        Ok(Layer {
            capacity,
            items: 0,
            error,
            bits_per_item,
            hashes: (LN_2 * bits_per_item).ceil() as u32,
            log2: 0,
            bit_count: bytes as u64 * 8,
            bits: vec![0; bytes].into_boxed_slice(),
        })
    }

    /// Repairs a layer without hashes, which earlier versions added to a filter with an impossible error rate. It claimed to have
    /// every item, and goes on doing so. Returns true if it was one.
    pub fn repair(&mut self) -> bool {
        let lacks_hashes = self.hashes == 0;
        if lacks_hashes {
            self.hashes = 1;
            self.bits.fill(u8::MAX);
        }
        lacks_hashes
    }

    /// True if the layer's parameters are valid. A filter has no others, whether it was loaded or has grown.
    pub(super) fn is_sound(&self) -> bool {
        let bytes = self.bit_count.div_ceil(8);
        self.capacity > 0
            && (1..=HASHES_MAX).contains(&self.hashes)
            && (1..=BITS_MAX).contains(&self.bit_count)
            && bytes == self.bits.len() as u64
    }

    #[inline]
    pub(super) fn contains(&self, probe: ItemHashes) -> bool {
        each(self.bit_count, self.hashes, probe, |bit| self.bits[(bit / 8) as usize] & 1 << (bit % 8) != 0)
    }

    #[inline]
    pub(super) fn visit_bytes_of(&self, probe: ItemHashes, visit: impl Fn(&u8)) {
        each(self.bit_count, self.hashes, probe, |bit| {
            visit(&self.bits[(bit / 8) as usize]);
            true
        });
    }

    /// Sets the bits of an item. Returns true, having counted it, unless all were set.
    #[inline]
    pub(super) fn insert(&mut self, probe: ItemHashes) -> bool {
        let (bits, mut new) = (&mut self.bits, 0);
        each(self.bit_count, self.hashes, probe, |bit| {
            let byte = &mut bits[(bit / 8) as usize];
            let mask = 1 << (bit % 8);
            new |= !*byte & mask;
            *byte |= mask;
            true
        });
        self.items += u64::from(new != 0);
        new != 0
    }
}

/// Returns `number % divisor` by multiplications, which take less time than a division. `inverse` is `u64::MAX / divisor`.
#[inline(always)]
fn remainder(number: u64, divisor: u64, inverse: u64) -> u64 {
    // The quotient, or one less.
    let quotient = ((u128::from(number) * u128::from(inverse)) >> 64) as u64;
    let rest = number - quotient * divisor;
    rest.min(rest.wrapping_sub(divisor))
}

/// Calls `visit` with the position of each bit of an item until it returns false. Returns true if it never did.
#[inline(always)]
fn each(bit_count: u64, hashes: u32, probe: ItemHashes, mut visit: impl FnMut(u64) -> bool) -> bool {
    match probe {
        ItemHashes::Redis { first, step } => {
            // Without a branch or a dependency between them, the processor waits for all bytes at once.
            let inverse = u64::MAX / bit_count;
            (0..u64::from(hashes)).all(|number| {
                visit(remainder(first.wrapping_add(number.wrapping_mul(step)), bit_count, inverse))
            })
        }
        ItemHashes::Valkey { first, second } => {
            const PRIME: u64 = 0xFFFF_FFFF_FFFF_FFC5;
            (0..u64::from(hashes)).all(|number| {
                let hash = match number {
                    0 => first,
                    1 => second,
                    _ => first.wrapping_add(number.wrapping_mul(second)) % PRIME,
                };
                visit(hash % bit_count)
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_where_the_formula_says() {
        for bit_count in [1, 7, 64, 1152, 4096, 1_000_003, BITS_MAX - 1, BITS_MAX] {
            for (first, step) in [
                (0, 0),
                (5, u64::MAX),
                (u64::MAX, 1),
                (1 << 63, 1 << 63),
                (0x1234_5678_9abc_def0, 0xfedc_ba98_7654_3210),
            ] {
                let mut places = Vec::new();
                each(bit_count, 40, ItemHashes::Redis { first, step }, |place| {
                    places.push(place);
                    true
                });
                let expected: Vec<u64> =
                    (0..40u64).map(|i| first.wrapping_add(i.wrapping_mul(step)) % bit_count).collect();
                assert_eq!(places, expected, "{bit_count} {first} {step}");
            }
        }
    }
}
