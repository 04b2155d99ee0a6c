//! Prefetching from large values, and estimates of their size.

use crate::alloc_size::SAMPLES;
use crate::key::Key;
use crate::prefetch::{SOON, prefetch};
use crate::txn::Txn;
use crate::value::ValueRef;

impl Txn<'_> {
    /// Prefetches the memory needed to look up these elements in the value at `key`. Unlike `look_ahead`, it also
    /// handles sketches such as Bloom filters.
    pub fn prefetch_elements(&self, key: &Key<'_>, elements: &[&[u8]]) {
        match self.view(key) {
            Some(ValueRef::Sketch(sketch)) => sketch.visit_bytes_of(elements, |byte| prefetch::<SOON>(byte)),
            _ => self.look_ahead(key, elements),
        }
    }

    /// Returns the bytes that a key and its value take, like `memory_usage`, but samples at least `samples` parts of a
    /// large list, set or sorted set. Returns `None` if the key is missing.
    pub fn memory_estimate(&mut self, key: &Key<'_>, samples: usize) -> Option<usize> {
        let usual = self.memory_usage(key)?;
        if samples <= SAMPLES {
            return Some(usual);
        }
        let entry = self.database(key.slot)?.find(key)?.entry();
        Some(usual - entry.memory_usage() + entry.memory_estimate(samples))
    }
}
