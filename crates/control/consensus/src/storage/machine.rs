//! The state machine: facts, and the snapshots they are kept in. Between snapshots they are only in memory; a start applies
//! the log again.

use super::super::codec::{self, RecordKind};
use super::super::types::{
    EncodedOutcome, LogId, RaftMembers, RaftSnapshot, SnapshotBytes, SnapshotMeta, Types,
};
use super::disk::{self, DiskWriter, Write};
use super::state::{Encode, ErasedState};
use futures_util::{Stream, TryStreamExt};
use openraft::entry::{EntryPayload, RaftEntry};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{OptionalSend, StoredMembership};
use redoubt_locks::Mutex;
use std::io;
use std::sync::Arc;

/// The latest snapshot, which the builder writes and the machine hands out.
pub(super) type LatestSnapshot = Arc<Mutex<Option<RaftSnapshot>>>;

/// The last entry of the snapshot on the disk. Held while one is written: one that was begun earlier may come later.
type SavedSnapshotId = Arc<tokio::sync::Mutex<Option<LogId>>>;

/// The Raft state machine: applies entries and installs snapshots.
#[derive(Debug)]
pub(crate) struct StateMachine {
    facts: Box<dyn ErasedState>,
    applied: Option<LogId>,
    /// The last entry that was known to be committed at the start. Raft applies the log up to there before anything else.
    replayed: Option<LogId>,
    membership: RaftMembers,
    latest: LatestSnapshot,
    kept: SavedSnapshotId,
    disk: DiskWriter,
}

impl StateMachine {
    /// A machine in the state of its snapshot.
    pub(super) fn new(
        facts: Box<dyn ErasedState>,
        (snapshot, replayed): (Option<RaftSnapshot>, Option<LogId>),
        disk: DiskWriter,
    ) -> io::Result<StateMachine> {
        let mut machine = StateMachine {
            facts,
            applied: None,
            replayed,
            membership: StoredMembership::default(),
            latest: Arc::default(),
            kept: Arc::new(tokio::sync::Mutex::new(snapshot.as_ref().and_then(|one| one.meta.last_log_id))),
            disk,
        };
        if let Some(snapshot) = snapshot {
            machine.take_over(snapshot)?;
        }
        Ok(machine)
    }

    fn take_over(&mut self, snapshot: RaftSnapshot) -> io::Result<()> {
        let index = snapshot.meta.last_log_id.map_or(0, |id| id.index);
        self.facts.load(&snapshot.snapshot, index)?;
        self.applied = snapshot.meta.last_log_id;
        self.membership = snapshot.meta.last_membership.clone();
        *self.latest.lock() = Some(snapshot);
        Ok(())
    }

    fn apply_one(&mut self, (entry, responder): EntryResponder<Types>) -> io::Result<()> {
        self.applied = Some(entry.log_id());
        let reply = match &entry.payload {
            EntryPayload::Blank => EncodedOutcome::NONE,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(self.applied, membership.clone());
                EncodedOutcome::NONE
            }
            EntryPayload::Normal(proposal) => {
                self.facts.apply(proposal, entry.log_id().index, self.applied <= self.replayed)?
            }
        };
        if let Some(responder) = responder {
            responder.send(reply);
        }
        Ok(())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = StateSnapshotter;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, RaftMembers)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some(entry) = entries.try_next().await? {
            self.apply_one(entry)?;
        }
        if self.applied >= self.replayed {
            self.facts.publish();
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateSnapshotter {
        StateSnapshotter {
            facts: self.facts.now(),
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
            latest: Arc::clone(&self.latest),
            kept: Arc::clone(&self.kept),
            disk: self.disk.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotBytes) -> io::Result<()> {
        let snapshot = RaftSnapshot { meta: meta.clone(), snapshot };
        keep(&self.disk, &self.kept, &snapshot).await?;
        self.take_over(snapshot)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        Ok(self.latest.lock().clone())
    }
}

/// Builds a snapshot of the state as it was when the builder was created.
#[derive(Debug)]
pub(crate) struct StateSnapshotter {
    facts: Arc<dyn Encode>,
    meta: SnapshotMeta,
    latest: LatestSnapshot,
    kept: SavedSnapshotId,
    disk: DiskWriter,
}

impl RaftSnapshotBuilder<Types> for StateSnapshotter {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let bytes = self.facts.encode()?;
        let snapshot = RaftSnapshot { meta: self.meta.clone(), snapshot: Arc::new(bytes) };
        keep(&self.disk, &self.kept, &snapshot).await?;
        let mut latest = self.latest.lock();
        // A snapshot of the leader's may have overtaken this one.
        if latest.as_ref().is_none_or(|latest| latest.meta.last_log_id <= snapshot.meta.last_log_id) {
            *latest = Some(snapshot.clone());
        }
        Ok(snapshot)
    }
}

/// Puts the snapshot on the disk, unless a newer one is there.
async fn keep(disk: &DiskWriter, kept: &SavedSnapshotId, snapshot: &RaftSnapshot) -> io::Result<()> {
    let mut kept = kept.lock().await;
    if *kept > snapshot.meta.last_log_id {
        return Ok(());
    }
    let meta = codec::encode(RecordKind::SnapshotMeta, &snapshot.meta)?;
    let bytes = snapshot.snapshot.as_ref().clone();
    disk.write(Write::Put(vec![(disk::SNAPSHOT_META, meta), (disk::SNAPSHOT, bytes)])).await?;
    *kept = snapshot.meta.last_log_id;
    Ok(())
}
