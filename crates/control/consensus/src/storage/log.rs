//! The log and the vote.

use super::super::codec::{self, RecordKind};
use super::super::types::{LogId, RaftLogEntry, Types, Vote};
use super::disk::{self, DiskWriter, Write, WriteCallback};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use redoubt_locks::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Instant;

/// The in-memory copy of the Raft log and vote, which serves all reads.
#[derive(Debug, Default)]
pub(crate) struct LogCache {
    pub(super) entries: BTreeMap<u64, RaftLogEntry>,
    pub(super) purged: Option<LogId>,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
}

/// Storage of the Raft log and the vote. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct LogStore {
    pub(super) state: Arc<Mutex<LogCache>>,
    /// See `votes_given`.
    votes: Arc<Mutex<(u64, Option<Instant>)>>,
    disk: DiskWriter,
}

impl LogStore {
    pub(super) fn new(state: LogCache, disk: DiskWriter) -> LogStore {
        LogStore {
            state: Arc::new(Mutex::new(state)),
            votes: Arc::new(Mutex::new((0, Some(Instant::now())))),
            disk,
        }
    }

    /// Returns the number of votes of this process, and when the last was saved; no time while it is being saved.
    pub(crate) fn votes_given(&self) -> (u64, Option<Instant>) {
        *self.votes.lock()
    }

    /// Returns the last vote that was saved.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.state.lock().vote
    }

    /// Returns the id of the last entry, whether it is on the disk yet or not.
    pub(crate) fn last_id(&self) -> Option<LogId> {
        let state = self.state.lock();
        state.entries.last_key_value().map(|(_, entry)| entry.log_id()).or(state.purged)
    }

    /// True if this node was ever part of a Raft group.
    pub(crate) fn is_initialised(&self) -> bool {
        let state = self.state.lock();
        state.vote.is_some() || state.purged.is_some() || !state.entries.is_empty()
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<RaftLogEntry>> {
        let (start, end) = (range.start_bound().cloned(), range.end_bound().cloned());
        if is_empty(start, end) {
            return Ok(Vec::new());
        }
        Ok(self.state.lock().entries.range((start, end)).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }
}

/// True if the range has no index. Needed because `BTreeMap::range` panics on ranges that end before they start.
fn is_empty(start: Bound<u64>, end: Bound<u64>) -> bool {
    let first = match start {
        Bound::Included(index) => index,
        Bound::Excluded(index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    match end {
        Bound::Included(index) => index < first,
        Bound::Excluded(index) => index <= first,
        Bound::Unbounded => false,
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_log_id = self.last_id();
        Ok(LogState { last_purged_log_id: self.state.lock().purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let bytes = codec::encode(RecordKind::Vote, vote)?;
        if self.vote().is_some_and(|known| known.leader_id() == vote.leader_id()) {
            // The candidate has won. That is no promise of this node.
            self.disk.queue(Write::PutLazily(disk::VOTE, bytes), WriteCallback::Nobody);
        } else {
            let count = self.votes_given().0 + 1;
            *self.votes.lock() = (count, None);
            self.disk.write(Write::Put(vec![(disk::VOTE, bytes)])).await?;
            *self.votes.lock() = (count, Some(Instant::now()));
        }
        self.state.lock().vote = Some(*vote);
        Ok(())
    }

    /// Saves the commit index lazily: it only spares the next start from asking the leader.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.state.lock().committed = committed;
        let bytes = codec::encode(RecordKind::LogId, &committed)?;
        self.disk.queue(Write::PutLazily(disk::COMMITTED, bytes), WriteCallback::Nobody);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.state.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut encoded = Vec::new();
        let mut added = Vec::new();
        for entry in entries {
            encoded.push((entry.log_id.index, codec::encode(RecordKind::Entry, &entry)?));
            added.push((entry.log_id.index, entry));
        }
        self.state.lock().entries.extend(added);
        self.disk.queue(Write::Append(encoded), WriteCallback::Flushed(callback));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let first = last.map_or(0, |id| id.index + 1);
        self.state.lock().entries.split_off(&first);
        self.disk.write(Write::TruncateFrom(first)).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let bytes = codec::encode(RecordKind::LogId, &upto)?;
        {
            let mut state = self.state.lock();
            state.entries = state.entries.split_off(&(upto.index + 1));
            state.purged = Some(upto);
        }
        // A leader sends no heartbeats while it waits here.
        self.disk.queue(Write::PurgeTo(upto.index, bytes), WriteCallback::Nobody);
        Ok(())
    }
}
