//! Finds the keys that are due in a large slot, such as that of a hash tag, without a walk over all its keys.

use std::ops::Range;

/// Keys of one range, at most when the ranges are made.
const KEYS_PER_RANGE: usize = 64;

/// Lower bounds of the expiries in equal ranges of a table's hashes, Unix ms. A binary tree: the root is at 1, each node has the
/// minimum of its children, and the second half has the ranges.
pub(crate) struct ExpiryRanges {
    tree: Box<[i64]>,
}

impl ExpiryRanges {
    /// Creates the ranges for a table of so many keys, none of which expires before `bound`.
    pub(crate) fn new(keys: usize, bound: i64) -> ExpiryRanges {
        ExpiryRanges { tree: vec![bound; 2 * count_for(keys)].into() }
    }

    fn count(&self) -> usize {
        self.tree.len() / 2
    }

    /// False if the table has grown or shrunk so much that new ranges are worth a walk over it.
    pub(crate) fn suits(&self, keys: usize) -> bool {
        (self.count() / 4..=self.count() * 2).contains(&count_for(keys))
    }

    /// Returns the lower bound of all expiries.
    pub(crate) fn earliest(&self) -> i64 {
        self.tree[1]
    }

    /// Notes the expiry of the key at this place of the table.
    pub(crate) fn note(&mut self, place: u64, at: i64) {
        let mut node = self.count() + ((place * self.count() as u64) >> 32) as usize;
        while node > 0 && self.tree[node] > at {
            self.tree[node] = at;
            node /= 2;
        }
    }

    /// Replaces the earliest bound by what `visit` returns for the places of its range.
    pub(crate) fn renew_earliest(&mut self, visit: impl FnOnce(Range<u64>) -> i64) {
        let (count, mut node) = (self.count(), 1);
        while node < count {
            node = 2 * node + usize::from(self.tree[2 * node + 1] < self.tree[2 * node]);
        }
        let width = (1 << 32) / count as u64;
        let first = (node - count) as u64 * width;
        self.tree[node] = visit(first..first + width);
        while node > 1 {
            node /= 2;
            self.tree[node] = self.tree[2 * node].min(self.tree[2 * node + 1]);
        }
    }
}

fn count_for(keys: usize) -> usize {
    keys.div_ceil(KEYS_PER_RANGE).next_power_of_two()
}
