//! Arrays as rings: insertions go round a fixed number of places, each taking that of the oldest element.

use super::{Array, NEVER};
use crate::packed::PackedValue;

impl Array {
    /// Iterates backwards from the last insertion, wrapping around at index 0. Yields `None` for an index without an
    /// element.
    pub fn latest(&self) -> impl Iterator<Item = Option<PackedValue<'_>>> {
        self.back_from(self.last)
    }

    /// Iterates once over all indexes, backwards from `index` and wrapping around, and yields their elements or `None`.
    /// Starts at the last element if `index` is `NEVER`.
    fn back_from(&self, index: u64) -> impl Iterator<Item = Option<PackedValue<'_>>> {
        let len = self.len();
        let first = if index == NEVER { len.wrapping_sub(1) } else { index };
        (0..len).map(move |back| self.get(if back <= first { first - back } else { len - (back - first) }))
    }

    /// Resizes the array to a ring buffer of `places` places, at least 1. If the size changes, the latest elements that
    /// fit are laid out anew, the oldest at 0. As in Redis, they end at the first place without an element.
    pub fn make_ring(&mut self, places: u64) {
        let len = self.len();
        let goes_round = self.last != NEVER && self.last + 1 < len;
        if len <= places && (len == places || !goes_round) {
            return;
        }
        let latest = self.back_from(if self.last == NEVER { NEVER } else { self.last % len });
        let kept: Vec<_> = latest.take(places as usize).map_while(|value| value).collect();
        let mut ring = Array::new();
        for value in kept.into_iter().rev() {
            ring.insert_in_ring(places, value.as_bytes(&mut itoa::Buffer::new()));
        }
        *self = ring;
    }

    /// Writes an element at the index after the last insertion, wrapping around at `places` and replacing any element
    /// there. Returns that index.
    pub fn insert_in_ring(&mut self, places: u64, value: &[u8]) -> u64 {
        let index = self.last.wrapping_add(1) % places;
        self.set(index, value);
        self.last = index;
        index
    }
}
