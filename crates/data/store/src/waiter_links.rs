//! The further partitions that the blocked clients of a partition's keys need, such as that of the destination of a BLMOVE.
//!
//! A write has to hold them before it runs. Otherwise it would have to unlock its key to get them, and a later call could take the
//! element first.

use crate::partition_set::PartitionSet;
use crate::types::run_map::RunMap;
use hashbrown::HashMap;

/// The number of blocked clients that need each partition, apart by whether they add an element there.
#[derive(Default)]
struct LinkCounts(RunMap<(usize, bool), usize>);

impl LinkCounts {
    fn add(&mut self, (partitions, adds): (PartitionSet, bool)) {
        for link in partitions.iter().map(|partition| (partition, adds)) {
            self.0.insert(link, self.0.get(link).map_or(1, |count| count + 1));
        }
    }

    fn remove(&mut self, (partitions, adds): (PartitionSet, bool)) {
        for link in partitions.iter().map(|partition| (partition, adds)) {
            let count = self.0.get_mut(link).expect("it was counted when the client was parked");
            *count -= 1;
            if *count == 0 {
                self.0.remove(link);
            }
        }
    }

    fn collect(&self, reach: &mut WaiterReach) {
        for ((partition, adds), _) in self.0.iter() {
            reach.needed.insert(partition);
            if adds {
                reach.added_to.insert(partition);
            }
        }
    }
}

/// The partitions that serving some blocked clients may take.
#[derive(Default)]
pub(crate) struct WaiterReach {
    pub(crate) needed: PartitionSet,
    /// Those in which they may add an element, and so wake further clients.
    pub(crate) added_to: PartitionSet,
}

/// The links of one partition. Only clients that need more than one partition have any.
#[derive(Default)]
pub(crate) struct WaiterLinks {
    /// By the name of a key, in all databases alike.
    of_keys: HashMap<Box<[u8]>, LinkCounts, foldhash::fast::RandomState>,
    of_all: LinkCounts,
}

impl WaiterLinks {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.of_keys.is_empty()
    }

    pub(crate) fn add(&mut self, key: &[u8], link: (PartitionSet, bool)) {
        if link.0.iter().nth(1).is_some() {
            self.of_keys.entry(key.into()).or_default().add(link);
            self.of_all.add(link);
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8], link: (PartitionSet, bool)) {
        if let Some(counts) = self.of_keys.get_mut(key).filter(|_| link.0.iter().nth(1).is_some()) {
            counts.remove(link);
            if counts.0.is_empty() {
                self.of_keys.remove(key);
            }
            self.of_all.remove(link);
        }
    }

    /// Adds the reach of the clients that wait for this key.
    pub(crate) fn collect_of_key(&self, key: &[u8], reach: &mut WaiterReach) {
        self.of_keys.get(key).into_iter().for_each(|counts| counts.collect(reach));
    }

    /// Adds the reach of all clients that wait in this partition.
    pub(crate) fn collect_of_all(&self, reach: &mut WaiterReach) {
        self.of_all.collect(reach);
    }
}
