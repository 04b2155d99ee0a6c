//! Neighbouring elements of an array.

use crate::packed::{self, Packed, PackedValue};
use crate::thin::ThinBytes;
use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::mover::Mover;
use std::slice;

/// Places of a slice.
pub(super) const PLACES: u64 = 64;
/// Elements that take more bytes together are kept apart: a change moves those behind it.
const PACKED_BYTES_MAX: usize = 8 * 1024;

/// The elements at 64 consecutive indexes of an array.
#[derive(Clone, Debug, Default)]
pub(super) struct Slice {
    /// Places that have an element, one bit each.
    used: u64,
    values: SliceValues,
}

/// The elements of one slice of a sparse array, stored without the gaps.
#[derive(Clone, Debug)]
enum SliceValues {
    Packed(Packed),
    Apart(Vec<ThinBytes>),
}

impl Default for SliceValues {
    fn default() -> SliceValues {
        SliceValues::Packed(Packed::new())
    }
}

impl Slice {
    #[inline]
    pub(super) fn len(&self) -> u64 {
        u64::from(self.used.count_ones())
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// Returns one more than the highest position in use, or 0 if the slice is empty.
    #[inline]
    pub(super) fn end(&self) -> u32 {
        u64::BITS - self.used.leading_zeros()
    }

    #[inline]
    fn has(&self, position: u32) -> bool {
        self.used >> position & 1 == 1
    }

    /// Number of elements before a place.
    #[inline]
    fn before(&self, position: u32) -> usize {
        (self.used & ((1 << position) - 1)).count_ones() as usize
    }

    #[inline]
    pub(super) fn get(&self, position: u32) -> Option<PackedValue<'_>> {
        if !self.has(position) {
            return None;
        }
        let at = self.before(position);
        match &self.values {
            SliceValues::Packed(packed) => packed.get(at as isize),
            SliceValues::Apart(texts) => Some(PackedValue::Bytes(&texts[at])),
        }
    }

    /// Sets the element at a place. Returns true if there was none.
    #[inline]
    pub(super) fn set(&mut self, position: u32, value: &[u8]) -> bool {
        let (at, is_new) = (self.before(position), !self.has(position));
        self.used |= 1 << position;
        if let SliceValues::Packed(packed) = &mut self.values {
            if packed.byte_len() + value.len() <= PACKED_BYTES_MAX {
                if is_new {
                    packed.insert(at, value);
                } else {
                    packed.replace(at as isize, value);
                }
                return is_new;
            }
            self.values =
                SliceValues::Apart(packed.iter().map(|value| ThinBytes::new(&value.to_vec())).collect());
        }
        if let SliceValues::Apart(texts) = &mut self.values {
            if is_new {
                texts.insert(at, ThinBytes::new(value));
            } else {
                texts[at] = ThinBytes::new(value);
            }
        }
        is_new
    }

    /// Removes the elements from one place to another, both included. Returns how many there were.
    pub(super) fn remove(&mut self, first: u32, last: u32) -> u64 {
        let places = (u64::MAX << first) & (u64::MAX >> (63 - last));
        let (at, count) = (self.before(first), (self.used & places).count_ones() as usize);
        self.used &= !places;
        match &mut self.values {
            SliceValues::Packed(packed) => packed.remove(at, count),
            SliceValues::Apart(texts) => drop(texts.drain(at..at + count)),
        }
        count as u64
    }

    /// Elements with their places, in ascending order.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (u32, PackedValue<'_>)> {
        let values = match &self.values {
            SliceValues::Packed(packed) => SliceIter::Packed(packed.iter()),
            SliceValues::Apart(texts) => SliceIter::Apart(texts.iter()),
        };
        SetBits(self.used).zip(values)
    }

    /// Bytes on the heap.
    pub(super) fn mem_usage(&self) -> usize {
        match &self.values {
            SliceValues::Packed(packed) => packed.mem_usage(),
            SliceValues::Apart(texts) => {
                let each: usize = texts.iter().map(ThinBytes::mem_usage).sum();
                each + alloc_size(texts.capacity() * size_of::<ThinBytes>())
            }
        }
    }

    /// Moves the allocations where that defragments memory.
    pub(super) fn defragment(&mut self, mover: &mut Mover) {
        match &mut self.values {
            SliceValues::Packed(packed) => packed.defragment(mover),
            SliceValues::Apart(values) => {
                mover.vec(values);
                values.iter_mut().for_each(|value| value.defragment(mover));
            }
        }
    }
}

/// Iterator over the positions of the set bits of a word.
struct SetBits(u64);

impl Iterator for SetBits {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        let position = self.0.trailing_zeros();
        // The lowest bit that is set goes.
        self.0 &= self.0.wrapping_sub(1);
        (position < u64::BITS).then_some(position)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.0.count_ones() as usize;
        (left, Some(left))
    }
}

impl DoubleEndedIterator for SetBits {
    #[inline]
    fn next_back(&mut self) -> Option<u32> {
        let position = self.0.checked_ilog2()?;
        self.0 &= !(1 << position);
        Some(position)
    }
}

impl ExactSizeIterator for SetBits {}

/// Iterator over the elements in `SliceValues`, for either of its representations.
enum SliceIter<'a> {
    Packed(packed::Iter<'a>),
    Apart(slice::Iter<'a, ThinBytes>),
}

fn text(bytes: &ThinBytes) -> PackedValue<'_> {
    PackedValue::Bytes(bytes)
}

impl<'a> Iterator for SliceIter<'a> {
    type Item = PackedValue<'a>;

    #[inline]
    fn next(&mut self) -> Option<PackedValue<'a>> {
        match self {
            SliceIter::Packed(values) => values.next(),
            SliceIter::Apart(texts) => texts.next().map(text),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            SliceIter::Packed(values) => values.size_hint(),
            SliceIter::Apart(texts) => texts.size_hint(),
        }
    }
}

impl DoubleEndedIterator for SliceIter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            SliceIter::Packed(values) => values.next_back(),
            SliceIter::Apart(texts) => texts.next_back().map(text),
        }
    }
}

impl ExactSizeIterator for SliceIter<'_> {}
