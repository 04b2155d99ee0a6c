//! Sorted integers, each in as many bytes as the widest needs: what small sets of integers are made of.

use crate::buffer::Buffer;
use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::mover::Mover;

/// The "intset" encoding of a small set: sorted integers without duplicates in one buffer, little-endian, of equal width.
#[derive(Clone)]
pub(crate) struct IntSet {
    bytes: Buffer,
    /// Bytes of each: 2, 4 or 8.
    width: u8,
}

/// Bytes that an integer needs.
fn width_of(value: i64) -> u8 {
    if i16::try_from(value).is_ok() {
        2
    } else if i32::try_from(value).is_ok() {
        4
    } else {
        8
    }
}

#[inline]
fn read(bytes: &[u8]) -> i64 {
    match *bytes {
        [a, b] => i16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => i32::from_le_bytes([a, b, c, d]).into(),
        _ => bytes.first_chunk().map_or(0, |bytes| i64::from_le_bytes(*bytes)),
    }
}

impl IntSet {
    /// An empty set.
    pub(crate) fn new() -> IntSet {
        IntSet { bytes: Buffer::default(), width: 2 }
    }

    /// A set of `count` integers that `as_bytes` gave.
    pub(crate) fn from_bytes(bytes: Buffer, count: usize) -> IntSet {
        let width = bytes.len().checked_div(count).map_or(2, |width| width as u8);
        IntSet { bytes, width }
    }

    /// The integers as they are stored.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The allocation of the integers.
    pub(crate) fn into_vec(self) -> Vec<u8> {
        self.bytes.into_vec()
    }

    #[inline]
    fn width(&self) -> usize {
        usize::from(self.width)
    }

    /// Number of integers.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() / self.width()
    }

    /// The integer at `at` in ascending order.
    pub(crate) fn get(&self, at: usize) -> Option<i64> {
        let at = at.checked_mul(self.width())?;
        self.bytes.get(at..at + self.width()).map(read)
    }

    /// Position of an integer, or where it would be.
    fn search(&self, value: i64) -> Result<usize, usize> {
        let (mut from, mut to) = (0, self.len());
        while from < to {
            let middle = from.midpoint(to);
            match self.get(middle).map(|other| other.cmp(&value)) {
                Some(std::cmp::Ordering::Less) => from = middle + 1,
                Some(std::cmp::Ordering::Equal) => return Ok(middle),
                _ => to = middle,
            }
        }
        Err(from)
    }

    /// True if `value` is in the set.
    pub(crate) fn contains(&self, value: i64) -> bool {
        self.search(value).is_ok()
    }

    /// Adds an integer; false if it was there.
    pub(crate) fn insert(&mut self, value: i64) -> bool {
        let Err(at) = self.search(value) else { return false };
        self.widen(width_of(value));
        let width = self.width();
        let bytes = self.bytes.to_mut();
        let at = at * width;
        if bytes.capacity() - bytes.len() < width {
            bytes.reserve_exact(alloc_size(bytes.len() + width) - bytes.len());
        }
        let end = bytes.len();
        bytes.resize(end + width, 0);
        bytes.copy_within(at..end, at + width);
        bytes[at..at + width].copy_from_slice(&value.to_le_bytes()[..width]);
        true
    }

    /// Makes the integers at least `width` bytes wide. As in Redis the width never goes back.
    fn widen(&mut self, width: u8) {
        if width <= self.width {
            return;
        }
        let wide = self.iter().flat_map(|value| value.to_le_bytes().into_iter().take(width.into()));
        *self = IntSet { bytes: Buffer::Own(wide.collect()), width };
    }

    /// Takes an integer out; false if it was not there.
    pub(crate) fn remove(&mut self, value: i64) -> bool {
        let Ok(at) = self.search(value) else { return false };
        let width = self.width();
        self.bytes.to_mut().drain(at * width..(at + 1) * width);
        if self.bytes.is_too_large_for(self.bytes.len()) {
            self.shrink();
        }
        true
    }

    /// Releases spare capacity.
    pub(crate) fn shrink(&mut self) {
        let size = alloc_size(self.bytes.len());
        self.bytes.to_mut().shrink_to(size);
    }

    /// Iterates over the integers in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = i64> {
        self.bytes.chunks_exact(self.width()).map(read)
    }

    /// Bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        alloc_size(self.bytes.capacity())
    }

    /// Moves the allocation where that defragments memory.
    pub(crate) fn defragment(&mut self, mover: &mut Mover) {
        self.bytes.defragment(mover);
    }
}

#[cfg(test)]
mod tests {
    use super::IntSet;
    use std::collections::BTreeSet;

    #[test]
    fn integers_of_all_widths_stay_sorted() {
        let mut rng = fastrand::Rng::with_seed(3);
        for bits in [8, 20, 40, 63] {
            let (mut set, mut model) = (IntSet::new(), BTreeSet::new());
            for _ in 0..2000 {
                let value = rng.i64(..) >> rng.u32(64 - bits..64);
                match rng.bool() {
                    true => assert_eq!(set.insert(value), model.insert(value)),
                    false => assert_eq!(set.remove(value), model.remove(&value)),
                }
                assert_eq!(set.contains(value), model.contains(&value));
            }
            assert!(set.iter().eq(model.iter().copied()));
            assert_eq!((set.len(), set.get(set.len())), (model.len(), None));
            let again = IntSet::from_bytes(super::Buffer::Own(set.as_bytes().to_vec()), set.len());
            assert!(again.iter().eq(model));
        }
    }
}
