//! The ordered index of the expiring fields of one hash table.

use crate::types::run_map::RunMap;
use redoubt_datatype::alloc_size::alloc_size;

/// A field's expiry time, and a number that no other field with that time has.
pub(super) type DueItem = (i64, u64);

/// Items that a sorted slice holds at most. A map becomes a slice again at half as many.
const FEW: usize = 16;

/// An ordered set of items. Many hashes have only one or a few fields that expire, and a map would be larger than their items.
#[derive(Clone, Debug)]
pub(super) enum DueItems {
    One(DueItem),
    /// Sorted.
    Few(Box<[DueItem]>),
    Many(Box<RunMap<DueItem, ()>>),
}

impl Default for DueItems {
    fn default() -> DueItems {
        DueItems::Few(Box::default())
    }
}

impl DueItems {
    fn from_sorted(items: Vec<DueItem>) -> DueItems {
        match items[..] {
            [only] => DueItems::One(only),
            _ if items.len() <= FEW => DueItems::Few(items.into()),
            _ => {
                let mut map = RunMap::default();
                for item in items {
                    map.insert(item, ());
                }
                DueItems::Many(Box::new(map))
            }
        }
    }

    /// Returns the items that are not in a map.
    fn few(&self) -> &[DueItem] {
        match self {
            DueItems::One(only) => std::slice::from_ref(only),
            DueItems::Few(items) => items,
            DueItems::Many(_) => &[],
        }
    }

    /// Adds an item. Returns false if it was there.
    pub(super) fn insert(&mut self, item: DueItem) -> bool {
        if let DueItems::Many(map) = self {
            return map.insert(item, ()).is_none();
        }
        let items = self.few();
        let Err(at) = items.binary_search(&item) else { return false };
        *self = DueItems::from_sorted([&items[..at], &[item], &items[at..]].concat());
        true
    }

    /// Removes an item. Returns false if it was not there.
    pub(super) fn remove(&mut self, item: DueItem) -> bool {
        if let DueItems::Many(map) = self {
            let was_there = map.remove(item).is_some();
            if map.len() <= FEW / 2 {
                *self = DueItems::from_sorted(map.iter().map(|(item, ())| item).collect());
            }
            return was_there;
        }
        let items = self.few();
        let Ok(at) = items.binary_search(&item) else { return false };
        *self = DueItems::from_sorted([&items[..at], &items[at + 1..]].concat());
        true
    }

    /// Returns the item that is due soonest.
    pub(super) fn first(&self) -> Option<DueItem> {
        match self {
            DueItems::Many(map) => map.first(),
            _ => self.few().first().copied(),
        }
    }

    /// Counts the items that are due by `now_ms`.
    pub(super) fn count_due(&self, now_ms: i64) -> usize {
        match self {
            DueItems::Many(map) => map.iter().take_while(|((at, _), ())| *at <= now_ms).count(),
            _ => self.few().partition_point(|(at, _)| *at <= now_ms),
        }
    }

    /// Bytes on the heap.
    pub(super) fn mem_usage(&self) -> usize {
        match self {
            DueItems::One(_) => 0,
            DueItems::Few(items) => alloc_size(size_of_val(&**items)),
            DueItems::Many(map) => alloc_size(size_of_val(&**map)) + map.mem_usage(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{DueItems, FEW};
    use std::collections::BTreeSet;

    #[test]
    fn the_index_acts_as_an_ordered_set_and_few_items_take_little_more_than_their_size() {
        let (mut items, mut model) = (DueItems::default(), BTreeSet::new());
        let mut rng = fastrand::Rng::with_seed(1);
        for step in 0..10_000 {
            let item = (rng.i64(1..5), rng.u64(..FEW as u64 / 2));
            // The set fills and empties in turn.
            if (step / 200 % 2 == 0) == (rng.u8(..20) > 0) {
                assert_eq!(items.insert(item), model.insert(item));
            } else {
                assert_eq!(items.remove(item), model.remove(&item));
            }
            assert_eq!(items.first(), model.first().copied());
            assert_eq!(items.count_due(2), model.iter().filter(|(at, _)| *at <= 2).count());
            assert_eq!(items.mem_usage() == 0, model.len() <= 1);
            assert!(model.len() > FEW / 2 || items.mem_usage() <= model.len() * size_of_val(&item));
            assert!(model.len() <= FEW || matches!(items, DueItems::Many(_)));
        }
    }
}
