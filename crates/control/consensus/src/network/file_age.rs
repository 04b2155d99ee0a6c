//! Notices that this node runs from an older copy of its Raft file. Nodes count the writes to their files, and tell the count
//! before anything that depends on it. Each remembers the counts of the others, and tells them back on a new connection.

use redoubt_locks::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use tokio::sync::watch;

/// Maximum number of nodes whose counts are remembered.
const NODES_MAX: usize = 4096;

/// The number of writes that a node's file had taken, as one process has told it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WriteCount {
    /// The incarnation with which the process opened the file.
    pub(crate) process: u64,
    pub(crate) writes: u64,
}

/// The steps by which a node with an outdated file becomes a voter again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileState {
    /// Not known to be outdated.
    Trusted,
    /// The node may have forgotten votes and entries. It gives no votes, and accepts entries only from `leader`, which has
    /// since committed an entry without it.
    Outdated { leader: Option<u64> },
    /// The node has that entry.
    Recovered,
}

/// The state of this node's file, and the write counts of the other nodes.
#[derive(Debug)]
pub(crate) struct FileAge {
    /// This node's count when it opened its file.
    pub(crate) opened: WriteCount,
    pub(crate) state: watch::Sender<FileState>,
    /// The highest count of an earlier process of this node that another node has told.
    pub(crate) highest: Mutex<u64>,
    /// The last leader whose request was refused.
    pub(crate) caller: Mutex<Option<u64>>,
    /// The highest count of each other node, and true if it says that its file is outdated.
    others: Mutex<HashMap<u64, (WriteCount, bool)>>,
}

impl FileAge {
    pub(crate) fn new(opened: WriteCount, is_outdated: bool) -> FileAge {
        let state = if is_outdated { FileState::Outdated { leader: None } } else { FileState::Trusted };
        FileAge {
            opened,
            state: watch::Sender::new(state),
            highest: Mutex::default(),
            caller: Mutex::default(),
            others: Mutex::default(),
        }
    }

    pub(crate) fn is_outdated(&self) -> bool {
        matches!(*self.state.borrow(), FileState::Outdated { .. })
    }

    /// True if this node may accept entries and heartbeats of this leader.
    pub(crate) fn may_follow(&self, node: u64) -> bool {
        let FileState::Outdated { leader } = *self.state.borrow() else { return true };
        *self.caller.lock() = Some(node);
        leader == Some(node)
    }

    /// Returns the highest count that another node has told.
    pub(super) fn count_of(&self, node: u64) -> Option<WriteCount> {
        self.others.lock().get(&node).map(|(highest, _)| *highest)
    }

    /// Returns the nodes that say that their files are outdated.
    pub(crate) fn outdated_peers(&self) -> Vec<u64> {
        self.others
            .lock()
            .iter()
            .filter(|(_, (_, is_outdated))| *is_outdated)
            .map(|(node, _)| *node)
            .collect()
    }

    /// Records another node's count, and compares this node's with the one that it remembers.
    pub(super) fn take_counts(
        &self,
        node: u64,
        (its_own, is_outdated): (WriteCount, bool),
        ours: Option<WriteCount>,
    ) {
        let mut others = self.others.lock();
        if others.len() >= NODES_MAX {
            others.clear();
        }
        let highest =
            others.get(&node).map(|(known, _)| *known).filter(|known| known.writes >= its_own.writes);
        others.insert(node, (highest.unwrap_or(its_own), is_outdated));
        drop(others);
        self.compare(ours);
    }

    /// Compares this node's count with the one that another node remembers.
    pub(super) fn compare(&self, ours: Option<WriteCount>) {
        let is_later =
            |ours: &WriteCount| ours.process != self.opened.process && ours.writes > self.opened.writes;
        let Some(ours) = ours.filter(is_later) else { return };
        let mut highest = self.highest.lock();
        *highest = ours.writes.max(*highest);
        self.state.send_modify(|state| {
            if *state == FileState::Trusted {
                *state = FileState::Outdated { leader: None };
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_count_of_an_earlier_process_makes_the_file_outdated() {
        let count = |process, writes| WriteCount { process, writes };
        for (ours, is_outdated) in [(count(4, 10), false), (count(5, 99), false), (count(4, 11), true)] {
            let age = FileAge::new(count(5, 10), false);
            age.take_counts(2, (count(1, 1), false), Some(ours));
            assert_eq!((age.is_outdated(), age.may_follow(2)), (is_outdated, !is_outdated), "{ours:?}");
        }
        let age = FileAge::new(count(5, 10), false);
        [count(1, 7), count(2, 3)].into_iter().for_each(|its_own| age.take_counts(2, (its_own, true), None));
        assert_eq!(age.count_of(2), Some(count(1, 7)), "the restored node is told again if it missed it");
        assert_eq!(age.outdated_peers(), [2]);
    }
}
