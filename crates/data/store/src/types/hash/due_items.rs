//! The ordered index of the expiring fields of one hash table.

use crate::types::run_map::RunMap;

/// A field's expiry time, and a number that no other field with that time has.
pub(super) type DueItem = (i64, u64);

/// An ordered set of items. A single item takes no allocation, because many hashes have only one field that expires.
#[derive(Clone, Debug)]
pub(super) enum DueItems {
    One(DueItem),
    /// Any other number of items.
    Map(RunMap<DueItem, ()>),
}

impl Default for DueItems {
    fn default() -> DueItems {
        DueItems::Map(RunMap::default())
    }
}

impl DueItems {
    /// Adds an item. Returns false if it was there.
    pub(super) fn insert(&mut self, item: DueItem) -> bool {
        match self {
            DueItems::One(only) if *only == item => return false,
            DueItems::One(only) => {
                let mut map = RunMap::default();
                map.insert(*only, ());
                map.insert(item, ());
                *self = DueItems::Map(map);
            }
            DueItems::Map(map) if map.is_empty() => *self = DueItems::One(item),
            DueItems::Map(map) => return map.insert(item, ()).is_none(),
        }
        true
    }

    /// Removes an item. Returns false if it was not there.
    pub(super) fn remove(&mut self, item: DueItem) -> bool {
        match self {
            DueItems::One(only) if *only == item => *self = DueItems::default(),
            DueItems::One(_) => return false,
            DueItems::Map(map) => {
                if map.remove(item).is_none() {
                    return false;
                }
                if map.len() == 1 {
                    *self = DueItems::One(map.first().expect("it has one item"));
                }
            }
        }
        true
    }

    /// Returns the item that is due soonest.
    pub(super) fn first(&self) -> Option<DueItem> {
        match self {
            DueItems::One(only) => Some(*only),
            DueItems::Map(map) => map.first(),
        }
    }

    /// Counts the items that are due by `now_ms`.
    pub(super) fn count_due(&self, now_ms: i64) -> usize {
        match self {
            DueItems::One((at, _)) => usize::from(*at <= now_ms),
            DueItems::Map(map) => map.iter().take_while(|((at, _), ())| *at <= now_ms).count(),
        }
    }

    /// Bytes on the heap.
    pub(super) fn mem_usage(&self) -> usize {
        match self {
            DueItems::One(_) => 0,
            DueItems::Map(map) => map.mem_usage(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DueItems;
    use std::collections::BTreeSet;

    #[test]
    fn the_index_acts_as_an_ordered_set_and_one_item_takes_no_allocation() {
        let (mut items, mut model) = (DueItems::default(), BTreeSet::new());
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..5000 {
            let item = (rng.i64(1..3), rng.u64(..2));
            if rng.bool() {
                assert_eq!(items.insert(item), model.insert(item));
            } else {
                assert_eq!(items.remove(item), model.remove(&item));
            }
            assert_eq!(items.first(), model.first().copied());
            assert_eq!(items.count_due(1), model.iter().filter(|(at, _)| *at <= 1).count());
            assert_eq!(items.mem_usage() == 0, model.len() <= 1);
        }
    }
}
