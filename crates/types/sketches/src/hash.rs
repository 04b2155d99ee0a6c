//! Austin Appleby's MurmurHash2 with 32 bits and MurmurHash64A, which Redis's sketches place their items by.

const FACTOR_64: u64 = 0xc6a4_a793_5bd1_e995;
const FACTOR_32: u32 = 0x5bd1_e995;
/// Rows whose hashes are computed side by side.
const LANES: usize = 8;

/// Up to eight bytes as a little-endian number.
#[inline]
fn tail(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// MurmurHash64A, which reads its bytes as little endian on every machine. HyperLogLog uses it too.
#[inline]
pub fn murmur_64(bytes: &[u8], seed: u64) -> u64 {
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(FACTOR_64);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        let mut mixed = u64::from_le_bytes(*word).wrapping_mul(FACTOR_64);
        mixed ^= mixed >> 47;
        hash = (hash ^ mixed.wrapping_mul(FACTOR_64)).wrapping_mul(FACTOR_64);
    }
    if !rest.is_empty() {
        hash = (hash ^ tail(rest)).wrapping_mul(FACTOR_64);
    }
    hash = (hash ^ hash >> 47).wrapping_mul(FACTOR_64);
    hash ^ hash >> 47
}

/// MurmurHash2 with `N` consecutive seeds at once. The mixing of the item's words is the same for all of them.
// Plain loops: without link-time optimization `array::map` makes a call for each element.
#[inline(always)]
fn murmur_32_lanes<const N: usize>(item: &[u8], mut seed: u32) -> [u32; N] {
    let mut hashes = [item.len() as u32; N];
    for hash in &mut hashes {
        *hash ^= seed;
        seed = seed.wrapping_add(1);
    }
    let (words, rest) = item.as_chunks::<4>();
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR_32);
        let mixed = (word ^ word >> 24).wrapping_mul(FACTOR_32);
        for hash in &mut hashes {
            *hash = hash.wrapping_mul(FACTOR_32) ^ mixed;
        }
    }
    let (tail, factor) = (tail(rest) as u32, if rest.is_empty() { 1 } else { FACTOR_32 });
    for hash in &mut hashes {
        *hash = (*hash ^ tail).wrapping_mul(factor);
        *hash = (*hash ^ *hash >> 13).wrapping_mul(FACTOR_32);
        *hash ^= *hash >> 15;
    }
    hashes
}

/// MurmurHash2.
#[inline]
pub(crate) fn murmur_32(item: &[u8], seed: u32) -> u32 {
    murmur_32_lanes::<1>(item, seed)[0]
}

/// Visits an item's cell in each row of a table that is stored row by row. The number of a row is the seed of its hash.
#[inline(always)]
pub(crate) fn for_each_cell(item: &[u8], width: u32, depth: u32, mut visit: impl FnMut(usize)) {
    // Remainders by multiplication: Lemire, Kaser and Kurz, "Faster remainder by direct computation".
    let inverse = (u64::MAX / u64::from(width)).wrapping_add(1);
    let mut hashes = [0; LANES];
    for row in 0..depth as usize {
        if row % LANES == 0 {
            hashes = murmur_32_lanes(item, row as u32);
        }
        let column = (u128::from(inverse.wrapping_mul(hashes[row % LANES].into())) * u128::from(width)) >> 64;
        visit(row * width as usize + column as usize);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_the_remainders_of_the_hashes() {
        for (width, depth) in [(1, 1), (7, 8), (2048, 9), (u32::MAX, 20)] {
            let mut cells = Vec::new();
            for_each_cell(b"redoubt", width, depth, |cell| cells.push(cell));
            let cell = |row| row as usize * width as usize + (murmur_32(b"redoubt", row) % width) as usize;
            assert_eq!(cells, (0..depth).map(cell).collect::<Vec<_>>());
        }
    }

    /// Computed by an independent program, which also gave the fingerprints in dumps of Redis 8.2.
    #[test]
    fn hashes_are_those_of_the_published_functions() {
        let cases: [(&[u8], u64, u32); 5] = [
            (b"", 0x0000000000000000, 0x4a8566e0),
            (b"a", 0x071717d2d36b6b11, 0xf23cf517),
            (b"redoubt", 0x404c46f40092d1fa, 0x3ce035e8),
            (b"twelve bytes", 0x58f0913e21716d39, 0xf9f5164d),
            (b"an item that has more than thirty-two bytes", 0x835e9c073accd930, 0xce25d7e6),
        ];
        for (item, wide, narrow) in cases {
            assert_eq!(murmur_64(item, 0), wide, "{item:?}");
            assert_eq!(murmur_32(item, 1919), narrow, "{item:?}");
        }
    }
}
