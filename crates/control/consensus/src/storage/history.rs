//! Tells whether another node's log can stem from the same history as this one. Raft rules out that two histories exist, unless a
//! majority forgets what it has stored, as when it starts from older copies of its folders (docs/decisions/0063-split-histories.md).

use super::super::types::{LogId, RaftLogEntry, Types};
use super::log::{LogCache, LogStore};
use openraft::entry::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use redoubt_locks::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// Entries that a `LogTail` describes. A handshake has room for them.
const TAIL_ENTRIES: usize = 16;

/// The start of the hash of an entry's proposal. A node that has forgotten a term can lead it again, so ids alone prove nothing.
type EntryDigest = [u8; 8];

/// The end of a node's log, as it tells it to a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogTail {
    committed: Option<LogId>,
    entries: Vec<(LogId, EntryDigest)>,
}

fn describe(entry: &RaftLogEntry) -> (LogId, EntryDigest) {
    let hash = Sha256::digest(if let EntryPayload::Normal(proposal) = &entry.payload {
        &proposal.0[..]
    } else {
        &[]
    });
    (entry.log_id, std::array::from_fn(|at| hash[at]))
}

/// A view of this node's log for comparisons. The default is an empty log.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogHistory(Arc<Mutex<LogCache>>);

impl LogHistory {
    pub(crate) fn of(log: &LogStore) -> LogHistory {
        LogHistory(Arc::clone(&log.state))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LogCache> {
        self.0.lock()
    }
}

impl LogCache {
    pub(crate) fn tail(&self) -> LogTail {
        LogTail {
            committed: self.committed,
            entries: self.entries.values().rev().take(TAIL_ENTRIES).map(describe).collect(),
        }
    }

    /// True if the node with this tail has another history.
    pub(crate) fn contradicts_tail(&self, tail: &LogTail) -> bool {
        tail.committed.is_some_and(|id| self.excludes(id))
            || tail.entries.iter().any(|entry| self.has_other(*entry))
    }

    /// True if the leader that sends this request has another history. One that is outvoted may lack committed entries.
    pub(crate) fn contradicts_leader(&self, request: &AppendEntriesRequest<Types>) -> bool {
        let is_current = self.vote.is_none_or(|own| request.vote.leader_id() >= own.leader_id());
        let mut ids = request.entries.iter().map(|entry| entry.log_id).chain(request.prev_log_id);
        is_current
            && (ids.any(|id| self.excludes(id))
                || request.entries.iter().any(|entry| self.has_other(describe(entry))))
    }

    /// True if no log can have both this id and the entries that are committed here.
    fn excludes(&self, id: LogId) -> bool {
        let Some(committed) = self.committed.max(self.purged) else { return false };
        // The committed entry that is nearest to it. Ids rise with their indexes.
        let own = self.entries.get(&id.index.min(committed.index)).map(|entry| entry.log_id).or(self.purged);
        own.is_some_and(|own| id.cmp(&own) != id.index.cmp(&own.index))
    }

    /// True if the entry with this id has other contents here.
    fn has_other(&self, (id, digest): (LogId, EntryDigest)) -> bool {
        self.entries.get(&id.index).is_some_and(|own| own.log_id == id && describe(own).1 != digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Proposal, Vote};
    use proptest::prelude::*;

    /// Returns a log in which each entry has these steps of the term and these contents, and the first `committed` are committed.
    fn log(steps: &[(u64, u8)], committed: usize) -> LogCache {
        let (mut log, mut term) = (LogCache::default(), 1);
        for (index, (step, content)) in (0..).zip(steps) {
            term += step;
            let log_id = LogId::new(*Vote::new(term, 1).leader_id(), index);
            log.entries.insert(
                index,
                RaftLogEntry { log_id, payload: EntryPayload::Normal(Proposal(vec![*content])) },
            );
            log.committed = if index < committed as u64 { Some(log_id) } else { log.committed };
        }
        log
    }

    fn are_split(one: &LogCache, other: &LogCache) -> bool {
        one.contradicts_tail(&other.tail()) || other.contradicts_tail(&one.tail())
    }

    fn steps(content: u8) -> impl Strategy<Value = Vec<(u64, u8)>> {
        prop::collection::vec((prop::bool::weighted(0.1).prop_map(u64::from), Just(content)), 1..40)
    }

    proptest! {
        #[test]
        fn two_committed_branches_are_told_apart(common in steps(0), one in steps(1), other in steps(2)) {
            let [one, other] = [one, other].map(|branch| log(&[&common[..], &branch].concat(), usize::MAX));
            prop_assert!(are_split(&one, &other));
        }

        #[test]
        fn entries_of_a_former_leader_are_no_other_history(common in steps(0), stale in steps(1), later in steps(2), purged in 0..80u64) {
            let behind = log(&[&common[..], &stale].concat(), common.len());
            let mut ahead = log(&[&common[..], &[(100, 2)], &later].concat(), usize::MAX);
            if let Some(id) = ahead.entries.get(&purged).map(|entry| entry.log_id) {
                (ahead.purged, ahead.entries) = (Some(id), ahead.entries.split_off(&(purged + 1)));
            }
            prop_assert!(!are_split(&behind, &ahead));
        }
    }
}
