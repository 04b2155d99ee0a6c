//! Arrays: texts by number, with holes. Neighbours lie together in slices of 64 places, so holes between slices take nothing.

mod data_type;
mod ring;
mod slice;

use crate::packed::PackedValue;
use slice::{PLACES, Slice};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The greatest index of an element.
pub const INDEX_MAX: u64 = u64::MAX - 1;
/// Places of a slice.
pub const SLICE_LEN: u64 = PLACES;
/// Stands for the place of the last insertion where there was none.
const NEVER: u64 = u64::MAX;

/// A sparse array value: strings by index.
#[derive(Clone, Debug)]
pub struct Array {
    /// Slices with elements, by index / 64.
    slices: BTreeMap<u64, Slice>,
    /// Number of elements.
    count: u64,
    /// Index of the last insertion, from which the next one goes on.
    last: u64,
}

impl Default for Array {
    fn default() -> Array {
        Array { slices: BTreeMap::new(), count: 0, last: NEVER }
    }
}

/// Splits an array index into the number of its slice and its position within that slice.
#[inline]
fn place(index: u64) -> (u64, u32) {
    (index / PLACES, (index % PLACES) as u32)
}

impl Array {
    /// An empty array.
    pub fn new() -> Array {
        Array::default()
    }

    /// Number of elements.
    #[inline]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns true if there are no elements.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The greatest index in use and one more, or 0.
    #[inline]
    pub fn len(&self) -> u64 {
        self.slices.last_key_value().map_or(0, |(number, slice)| number * PLACES + u64::from(slice.end()))
    }

    /// The element at an index.
    #[inline]
    pub fn get(&self, index: u64) -> Option<PackedValue<'_>> {
        let (number, position) = place(index);
        self.slices.get(&number)?.get(position)
    }

    /// Sets the element at an index, which is at most `INDEX_MAX`. Returns true if there was none.
    #[inline]
    pub fn set(&mut self, index: u64, value: &[u8]) -> bool {
        debug_assert!(index <= INDEX_MAX);
        let (number, position) = place(index);
        let is_new = self.slices.entry(number).or_default().set(position, value);
        self.count += u64::from(is_new);
        is_new
    }

    /// Removes the elements in a range of indexes. Returns how many there were.
    pub fn remove(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (first, last) = range.into_inner();
        if first > last {
            return 0;
        }
        let ((from, begin), (to, end)) = (place(first), place(last));
        let numbers: Vec<u64> = self.slices.range(from..=to).map(|(number, _)| *number).collect();
        let before = self.count;
        for number in numbers {
            let begin = if number == from { begin } else { 0 };
            let end = if number == to { end } else { PLACES as u32 - 1 };
            let slice = self.slices.get_mut(&number).expect("it was just found");
            self.count -= slice.remove(begin, end);
            if slice.is_empty() {
                self.slices.remove(&number);
            }
        }
        before - self.count
    }

    /// Iterates over the elements in a range of indexes as (index, element), in ascending order.
    pub fn range(
        &self,
        range: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = (u64, PackedValue<'_>)> {
        let (first, last) = range.into_inner();
        // A range without indexes is none of a map either.
        let slices = self.slices.range(first.min(last) / PLACES..=last / PLACES);
        let elements = slices.flat_map(|(number, slice)| {
            slice.iter().map(move |(position, value)| (number * PLACES + u64::from(position), value))
        });
        elements.filter(move |(index, _)| (first..=last).contains(index))
    }

    /// All elements with their indexes, in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, PackedValue<'_>)> {
        self.range(0..=INDEX_MAX)
    }

    /// Index of the last insertion, if there was one.
    pub fn last_insertion(&self) -> Option<u64> {
        (self.last != NEVER).then_some(self.last)
    }

    /// Index that the next insertion takes; `None` once the greatest one is used.
    pub fn next_insertion(&self) -> Option<u64> {
        // After none this is 0.
        Some(self.last.wrapping_add(1)).filter(|next| *next <= INDEX_MAX)
    }

    /// Sets the index that the next insertion takes. A value of `INDEX_MAX + 1` leaves no index to insert at.
    pub fn seek(&mut self, next: u64) {
        self.last = next.wrapping_sub(1);
    }

    /// Returns the number of slices, the number of those that are at least half full, and the number of elements in the
    /// latter.
    pub fn slices(&self) -> (u64, u64, u64) {
        let dense = self.slices.values().filter(|slice| slice.len() >= PLACES / 2);
        let (slices, elements) = dense.fold((0, 0), |(slices, all), slice| (slices + 1, all + slice.len()));
        (self.slices.len() as u64, slices, elements)
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        // Nodes of the map are filled to two thirds or so.
        let slices = self.slices.len() * size_of::<(u64, Slice)>() * 3 / 2;
        slices + self.slices.values().map(Slice::mem_usage).sum::<usize>()
    }
}

#[cfg(test)]
mod tests;
