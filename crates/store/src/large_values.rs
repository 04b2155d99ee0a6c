//! Prefetching from large values, and estimates of their size.

use crate::alloc_size::SAMPLES;
use crate::key::Key;
use crate::prefetch::{SOON, prefetch};
use crate::txn::Txn;
use crate::value::ValueRef;

impl Txn<'_> {
    /// As `look_ahead`, for the items of a filter too.
    pub fn prefetch_elements(&self, key: &Key<'_>, elements: &[&[u8]]) {
        match self.view(key) {
            Some(ValueRef::Sketch(sketch)) => sketch.visit_bytes_of(elements, |byte| prefetch::<SOON>(byte)),
            _ => self.look_ahead(key, elements),
        }
    }

    /// As `memory_usage`, from at least this many parts of a large list, set or sorted set.
    pub fn memory_estimate(&mut self, key: &Key<'_>, samples: usize) -> Option<usize> {
        let usual = self.memory_usage(key)?;
        if samples <= SAMPLES {
            return Some(usual);
        }
        let entry = self.database(key.slot)?.tables[usize::from(key.slot)].find(key.hash, key.bytes)?.entry();
        Some(usual - entry.memory_usage() + entry.memory_estimate(samples))
    }
}
