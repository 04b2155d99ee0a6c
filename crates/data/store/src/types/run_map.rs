//! An ordered map for pending entries, expiring fields and blocked clients: sorted runs of items under a sorted index.
//!
//! Keys arrive mostly in rising order, so runs are full: an item costs its own bytes and hardly any more. Keys in any other order, such
//! as the expiries of a hash that is being loaded, split runs. The halves then grow in small steps, because few of them become full.

use redoubt_datatype::alloc_size::{SAMPLES, alloc_size, sampled_sum};
use std::collections::VecDeque;

/// Items of a full run, unless the map is large.
const RUN_LEN: usize = 64;

/// An ordered map that takes little more memory than its items.
#[derive(Clone, Debug)]
pub(crate) struct RunMap<K, V> {
    runs: VecDeque<SortedRun<K, V>>,
    len: usize,
}

/// One chunk of a `RunMap`: neighbouring keys with their values, sorted.
#[derive(Clone, Debug)]
struct SortedRun<K, V> {
    /// No item of the run is below, none of the run before is above.
    from: K,
    /// Sorted, never empty.
    items: Vec<(K, V)>,
}

impl<K, V> Default for RunMap<K, V> {
    fn default() -> RunMap<K, V> {
        RunMap { runs: VecDeque::new(), len: 0 }
    }
}

impl<K: Copy + Ord, V> RunMap<K, V> {
    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// True if there are no items.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the items of a full run. A new run moves the index behind it, so runs grow with the square root of the map.
    #[inline]
    fn run_len_max(&self) -> usize {
        RUN_LEN.max((1 << (self.len.max(1).ilog2() / 2)) / 4)
    }

    /// Returns the index of the run that holds `key`, or would hold it. There must be at least one run.
    #[inline]
    fn run_of(&self, key: K) -> usize {
        let last = self.runs.len() - 1;
        if self.runs[last].from <= key {
            return last;
        }
        self.runs.partition_point(|run| run.from <= key).saturating_sub(1)
    }

    #[inline]
    fn find(&self, key: K) -> Option<(usize, Result<usize, usize>)> {
        if self.runs.is_empty() {
            return None;
        }
        let run = self.run_of(key);
        Some((run, self.runs[run].items.binary_search_by_key(&key, |item| item.0)))
    }

    /// The value at `key`.
    pub(crate) fn get(&self, key: K) -> Option<&V> {
        let (run, at) = self.find(key)?;
        Some(&self.runs[run].items[at.ok()?].1)
    }

    /// The value at `key`, for change.
    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        let (run, at) = self.find(key)?;
        Some(&mut self.runs[run].items[at.ok()?].1)
    }

    /// Sets the value at `key` and returns the one before.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let Some((run, at)) = self.find(key) else {
            self.push_run(key, value);
            return None;
        };
        let (newest, len_max) = (run + 1 == self.runs.len(), self.run_len_max());
        let items = &mut self.runs[run].items;
        let at = match at {
            Ok(at) => return Some(std::mem::replace(&mut items[at].1, value)),
            Err(at) => at,
        };
        let is_last = newest && at == items.len();
        if items.len() < len_max {
            if !is_last && items.len() == items.capacity() && items.len() >= RUN_LEN / 2 {
                items.reserve_exact(len_max / 8);
            }
            items.insert(at, (key, value));
            self.len += 1;
        } else if is_last {
            self.push_run(key, value);
            return None;
        } else {
            let upper = items.split_off(items.len() / 2);
            items.shrink_to_fit();
            let from = upper[0].0;
            self.runs.insert(run + 1, SortedRun { from, items: upper });
            return self.insert(key, value);
        }
        let first = &mut self.runs[run];
        first.from = first.from.min(key);
        None
    }

    fn push_run(&mut self, key: K, value: V) {
        if self.runs.is_empty() {
            // Most maps never get a second run.
            self.runs.reserve_exact(1);
        }
        self.runs.push_back(SortedRun { from: key, items: vec![(key, value)] });
        self.len += 1;
    }

    /// Removes the item at `key` and returns its value.
    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        let (run, at) = self.find(key)?;
        let items = &mut self.runs[run].items;
        let (_, value) = items.remove(at.ok()?);
        self.len -= 1;
        if items.is_empty() {
            self.runs.remove(run);
        } else if items.len() <= items.capacity() / 4 {
            self.merge(run);
        }
        if self.runs.len() < self.runs.capacity() / 4 {
            self.runs.shrink_to(self.runs.len() * 2);
        }
        Some(value)
    }

    /// Joins a small run with the one after it if both fit half a run; else gives back what it does not use.
    fn merge(&mut self, run: usize) {
        let len = self.runs[run].items.len();
        let neighbour = self.runs.get(run + 1).map(|next| next.items.len());
        if neighbour.is_some_and(|next| next + len <= self.run_len_max() / 2) {
            let next = self.runs.remove(run + 1).expect("looked at just now");
            self.runs[run].items.extend(next.items);
        } else {
            self.runs[run].items.shrink_to(2 * len);
        }
    }

    /// Items from `key` on, in order.
    pub(crate) fn from(&self, key: K) -> impl Iterator<Item = (K, &V)> {
        let (run, at) = match self.find(key) {
            Some((run, Ok(at) | Err(at))) => (run, at),
            None => (0, 0),
        };
        let first = self.runs.get(run).map_or(&[][..], |run| &run.items[at..]);
        let rest = self.runs.iter().skip(run + 1).flat_map(|run| &run.items);
        first.iter().chain(rest).map(|(key, value)| (*key, value))
    }

    /// All items, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.runs.iter().flat_map(|run| &run.items).map(|(key, value)| (*key, value))
    }

    /// The least key.
    pub(crate) fn first(&self) -> Option<K> {
        self.runs.front()?.items.first().map(|item| item.0)
    }

    /// The greatest key.
    pub(crate) fn last(&self) -> Option<K> {
        self.runs.back()?.items.last().map(|item| item.0)
    }

    /// Bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        let index = alloc_size(self.runs.capacity() * size_of::<SortedRun<K, V>>());
        index
            + sampled_sum(self.runs.len(), SAMPLES, |at| {
                alloc_size(self.runs[at].items.capacity() * size_of::<(K, V)>())
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::stream::StreamId;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[derive(Clone, Debug)]
    enum RunMapOp {
        Insert(u64, u32),
        Append(u32),
        Remove(u64),
        RemoveFirst,
    }

    fn step() -> impl Strategy<Value = RunMapOp> {
        prop_oneof![
            3 => (0u64..400, any::<u32>()).prop_map(|(id, value)| RunMapOp::Insert(id, value)),
            3 => any::<u32>().prop_map(RunMapOp::Append),
            3 => (0u64..400).prop_map(RunMapOp::Remove),
            1 => Just(RunMapOp::RemoveFirst),
        ]
    }

    proptest! {
        #[test]
        fn does_what_an_ordered_map_does(steps in prop::collection::vec(step(), 0..600), from in 0u64..400) {
            let mut map = RunMap::default();
            let mut model: BTreeMap<StreamId, u32> = BTreeMap::new();
            let id = |seq| StreamId::new(1, seq);
            for step in steps {
                match step {
                    RunMapOp::Insert(seq, value) => {
                        prop_assert_eq!(map.insert(id(seq), value), model.insert(id(seq), value));
                    }
                    RunMapOp::Append(value) => {
                        let next = model.last_key_value().map_or(id(0), |(last, _)| id(last.seq + 1));
                        prop_assert_eq!(map.insert(next, value), model.insert(next, value));
                    }
                    RunMapOp::Remove(seq) => prop_assert_eq!(map.remove(id(seq)), model.remove(&id(seq))),
                    RunMapOp::RemoveFirst => {
                        if let Some((first, value)) = model.pop_first() {
                            prop_assert_eq!(map.remove(first), Some(value));
                        }
                    }
                }
                prop_assert_eq!(map.len(), model.len());
            }
            let all: Vec<_> = map.iter().map(|(id, value)| (id, *value)).collect();
            prop_assert_eq!(all, model.iter().map(|(id, value)| (*id, *value)).collect::<Vec<_>>());
            let part: Vec<_> = map.from(id(from)).map(|(id, _)| id).collect();
            prop_assert_eq!(part, model.range(id(from)..).map(|(id, _)| *id).collect::<Vec<_>>());
            prop_assert_eq!(map.first(), model.keys().next().copied());
            prop_assert_eq!(map.last(), model.keys().next_back().copied());
            for seq in 0..400 {
                prop_assert_eq!(map.get(id(seq)), model.get(&id(seq)));
            }
        }
    }

    #[test]
    fn a_large_map_keeps_its_order_while_its_runs_grow_and_shrink() {
        let mut keys = Vec::from_iter(0..if cfg!(miri) { 300 } else { 300_000u32 });
        let (mut map, mut rng) = (RunMap::default(), fastrand::Rng::with_seed(1));
        rng.shuffle(&mut keys);
        keys.iter().for_each(|key| assert_eq!(map.insert(*key, ()), None));
        assert!(map.iter().map(|(key, ())| key).eq(0..keys.len() as u32));
        rng.shuffle(&mut keys);
        keys.drain(keys.len() / 100..).for_each(|key| assert_eq!(map.remove(key), Some(())));
        keys.sort_unstable();
        assert!(map.mem_usage() < keys.len() * 40, "{}", map.mem_usage());
        assert!(map.iter().map(|(key, ())| key).eq(keys));
    }

    #[test]
    fn keys_in_random_order_take_at_most_a_quarter_more_than_rising_ones() {
        let usage = |keys: &[u64]| {
            let mut map = RunMap::default();
            keys.iter().for_each(|key| _ = map.insert(*key, *key));
            map.runs.iter().map(|run| run.items.capacity()).sum::<usize>()
        };
        let mut keys = Vec::from_iter(0..640);
        let rising = usage(&keys);
        fastrand::Rng::with_seed(1).shuffle(&mut keys);
        assert!(usage(&keys) <= rising * 5 / 4, "{} places for {rising} items", usage(&keys));
    }

    #[test]
    fn rising_ids_fill_their_runs() {
        let mut map = RunMap::default();
        (0..6400).for_each(|seq| assert_eq!(map.insert(StreamId::new(0, seq), ()), None));
        assert_eq!(map.runs.len(), 100);
        assert!(map.mem_usage() < 6400 * 17, "{}", map.mem_usage());
        (0..6400).for_each(|seq| assert_eq!(map.remove(StreamId::new(0, seq)), Some(())));
        assert!(map.is_empty() && map.runs.is_empty());
    }
}
