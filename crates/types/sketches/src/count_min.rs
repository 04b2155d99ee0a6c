//! Count-min sketches: how often was this item counted? An answer may be too high, never too low.

use crate::hash::for_each_cell;
use crate::{Refusal, within};

/// Most rows of a new sketch. More add nothing, and each takes time with every item.
const ROWS_MAX: u64 = 1100;

/// A count-min sketch: rows of counters that estimate how often each item was counted, never too low.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountMin {
    width: u32,
    depth: u32,
    /// Sum of all increments.
    count: u64,
    /// Row by row, little-endian as files have them.
    counters: Box<[[u8; 4]]>,
}

/// Reason why count-min sketches cannot be merged: different sizes, or a counter out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeError {
    /// Their sizes differ.
    Shape,
    /// A counter would be below zero or beyond 32 bits.
    Overflow,
}

impl CountMin {
    /// An empty sketch.
    ///
    /// # Errors
    /// `TooLarge` where it would take more than `limit` bytes, or has more rows than are of use.
    pub fn new(width: u64, depth: u64, limit: usize) -> Result<CountMin, Refusal> {
        let bytes = width.checked_mul(depth).and_then(|counters| counters.checked_mul(4));
        let counters = within(bytes, limit)? / 4;
        let width = u32::try_from(width).map_err(|_| Refusal::TooLarge)?;
        let depth = u32::try_from(depth).ok().filter(|_| depth <= ROWS_MAX).ok_or(Refusal::TooLarge)?;
        Ok(CountMin { width, depth, count: 0, counters: vec![[0; 4]; counters].into_boxed_slice() })
    }

    /// Creates an empty sketch, sized so that a count is too high by more than `error` times the sum of all counts with
    /// at most this probability.
    ///
    /// # Errors
    /// As `new`.
    pub fn by_probability(error: f64, probability: f64, limit: usize) -> Result<CountMin, Refusal> {
        let depth = (probability.log10() / 0.5f64.log10()).ceil();
        CountMin::new((2.0 / error).ceil() as u64, depth as u64, limit)
    }

    /// Builds a sketch from the contents of a file; `None` if the number of counters is wrong.
    pub fn from_bytes(width: u64, depth: u64, count: u64, counters: &[u8]) -> Option<CountMin> {
        let (counters, rest) = counters.as_chunks::<4>();
        let fits = !counters.is_empty() && rest.is_empty();
        let fits = fits && width.checked_mul(depth) == Some(counters.len() as u64);
        let (width, depth) = (u32::try_from(width).ok()?, u32::try_from(depth).ok()?);
        fits.then(|| CountMin { width, depth, count, counters: counters.into() })
    }

    /// Counters of a row.
    pub fn width(&self) -> u32 {
        self.width
    }

    /// Number of rows.
    pub fn depth(&self) -> u32 {
        self.depth
    }

    /// Sum of all increments, modulo 2^64.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Counters as files have them.
    pub fn as_bytes(&self) -> &[u8] {
        self.counters.as_flattened()
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        size_of_val(&*self.counters)
    }

    /// Adds `by` to an item's count. Returns the new estimate, which saturates at `u32::MAX`.
    #[inline]
    pub fn increment(&mut self, item: &[u8], by: u64) -> u32 {
        let by_32 = u32::try_from(by).unwrap_or(u32::MAX);
        let mut least = u32::MAX;
        for_each_cell(item, self.width, self.depth, |cell| {
            let counter = &mut self.counters[cell];
            let count = u32::from_le_bytes(*counter).saturating_add(by_32);
            *counter = count.to_le_bytes();
            least = least.min(count);
        });
        self.count = self.count.wrapping_add(by);
        least
    }

    /// Count of an item.
    pub fn get(&self, item: &[u8]) -> u32 {
        let mut least = u32::MAX;
        for_each_cell(item, self.width, self.depth, |cell| {
            least = least.min(u32::from_le_bytes(self.counters[cell]))
        });
        least
    }

    /// Sum of sketches, each counted as often as the number beside it says.
    ///
    /// # Errors
    /// If their sizes differ, or if a counter does not fit.
    pub fn sum(parts: &[(&CountMin, i64)]) -> Result<CountMin, MergeError> {
        let Some((first, _)) = parts.first() else { return Err(MergeError::Shape) };
        if parts.iter().any(|(part, _)| (part.width, part.depth) != (first.width, first.depth)) {
            return Err(MergeError::Shape);
        }
        let counter = |at: usize| {
            let weighted = |(part, by): &(&CountMin, i64)| {
                i128::from(u32::from_le_bytes(part.counters[at])) * i128::from(*by)
            };
            let sum = u32::try_from(parts.iter().map(weighted).sum::<i128>());
            sum.map(u32::to_le_bytes).map_err(|_| MergeError::Overflow)
        };
        let counters = (0..first.counters.len()).map(counter).collect::<Result<_, _>>()?;
        let counts = parts.iter().map(|(part, by)| part.count.wrapping_mul(*by as u64));
        Ok(CountMin { count: counts.fold(0, u64::wrapping_add), counters, ..**first })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 1 << 20;

    #[test]
    fn counts_are_never_too_low() {
        let mut sketch = CountMin::by_probability(0.001, 0.01, LIMIT).expect("it is small");
        assert_eq!((sketch.width(), sketch.depth()), (2000, 7));
        for number in 0..10_000u32 {
            sketch.increment(&(number % 500).to_le_bytes(), 3);
        }
        let counts: Vec<u32> = (0..500u32).map(|number| sketch.get(&number.to_le_bytes())).collect();
        assert!(counts.iter().all(|count| *count >= 60));
        assert!(counts.iter().filter(|count| **count > 60 + 30).count() < 5);
        assert_eq!(sketch.count(), 30_000);
    }

    #[test]
    fn a_counter_stays_at_its_greatest_value() {
        let mut sketch = CountMin::new(10, 2, LIMIT).expect("it is small");
        assert_eq!(sketch.increment(b"a", u64::MAX), u32::MAX);
        assert_eq!((sketch.increment(b"a", 5), sketch.count()), (u32::MAX, 4));
    }

    #[test]
    fn sums_have_weights_and_must_fit() {
        let mut one = CountMin::new(10, 2, LIMIT).expect("it is small");
        let mut two = one.clone();
        one.increment(b"a", 5);
        two.increment(b"a", 3);
        let sum = CountMin::sum(&[(&one, 2), (&two, -1)]).expect("it fits");
        assert_eq!((sum.get(b"a"), sum.count()), (7, 7));
        assert_eq!(CountMin::sum(&[(&one, 1), (&two, -2)]), Err(MergeError::Overflow));
        assert_eq!(CountMin::sum(&[(&one, i64::MAX)]), Err(MergeError::Overflow));
        let other = CountMin::new(11, 2, LIMIT).expect("it is small");
        assert_eq!(CountMin::sum(&[(&one, 1), (&other, 1)]), Err(MergeError::Shape));
    }

    #[test]
    fn nothing_is_allocated_beyond_the_limit() {
        for (width, depth) in [(u64::MAX, u64::MAX), (1 << 40, 1), (1, 1 << 40), (1, 2000), (1 << 18, 2)] {
            assert!(CountMin::new(width, depth, LIMIT).is_err(), "{width} {depth}");
        }
        assert!(CountMin::by_probability(f64::MIN_POSITIVE, 0.01, LIMIT).is_err());
        assert!(CountMin::from_bytes(3, 2, 0, &[0; 20]).is_none());
    }
}
