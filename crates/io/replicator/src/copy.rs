//! A member's copy of the data, as it tells the control plane: its position, its history, and the bounds that a primary
//! stores for absent replicas.

use crate::deployment::StreamRole;
use crate::external_stream::OutsideStream;
use crate::history_tag::HistoryTag;
use crate::{Replicated, Replication};
use redoubt_durability::{RecoveryState, aof::rewrite};
use redoubt_engine::admission::situation::Situation;
use redoubt_ha::stored_copy::{DataWriter, LostCopy, StoredCopy};
use redoubt_ha::{Epoch, NodeId, ShardId, ShardPosition};
use redoubt_locks::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Acquire, Ordering::Release};

/// The reasons why the data in memory may count for less than their position. They end when the node leads, or has its
/// primary's data.
#[derive(Clone, Copy, Default)]
pub(crate) struct CopyCaveats {
    /// The history that the loaded files name.
    pub(crate) loaded_from: Option<HistoryTag>,
    /// The writer of files that name no history. Those that a new node brings along are another deployment's.
    pub(crate) unnamed_writer: DataWriter,
    /// True if the loaded files go on beyond `intact_until`.
    pub(crate) has_other_writes: bool,
    /// The position after which the data differ from the deployment's, as when a command has failed here.
    pub(crate) intact_until: Option<ShardPosition>,
}

/// The state of a member's copy. Part of `Replication`.
#[derive(Default)]
pub(crate) struct MemberCopy {
    pub(crate) caveats: Mutex<CopyCaveats>,
    /// The offset that this replica has acknowledged ahead of applying; 0 once it has applied all of that.
    pub(crate) received: AtomicU64,
    /// True during a full sync, which may end with either the old data or the new ones.
    pub(crate) is_syncing: AtomicBool,
    /// True while the memory is no copy: it has only a part of a rewind, or the files could not be loaded.
    pub(crate) is_unusable: AtomicBool,
    /// The reason why the files could not be loaded, until a full sync has replaced them.
    pub(crate) damage: Mutex<Option<(String, LostCopy)>>,
    /// True if the majority of the copies has other data. The link to the primary then asks for a full sync.
    pub(crate) is_outvoted: AtomicBool,
    /// True while the control plane cannot show that the data exist elsewhere.
    pub(crate) may_be_last: AtomicBool,
    /// The replicas that must not be fed, because the disk may have bounds for them.
    pub(crate) bounded: Mutex<BTreeSet<NodeId>>,
}

impl Replication {
    /// Returns this node's epoch and replication offset; `None` while its data are loaded or replaced, and while it is in the
    /// in-sync set although it cannot apply the stream.
    pub fn position(&self, shared: &Replicated) -> Option<ShardPosition> {
        let is_changing = || shared.is_loading() || self.copy.is_syncing.load(Acquire);
        let position = (!is_changing()).then(|| self.intact_position(shared))?;
        (!(is_changing() || (self.refuses() && self.is_in_sync()))).then_some(position)
    }

    /// True if this process is a replica in the in-sync set.
    pub(crate) fn is_in_sync(&self) -> bool {
        matches!(self.deployment.role(), StreamRole::Follows(own) if self.deployment.is_in_sync(own.me))
    }

    fn intact_position(&self, shared: &Replicated) -> ShardPosition {
        let received = self.copy.received.load(Acquire);
        let (epoch, applied) = shared.log.position();
        let offset = applied.max(received);
        self.copy.caveats.lock().intact_until.unwrap_or(ShardPosition { epoch: Epoch(epoch), offset })
    }

    /// Notes that a command after this position has failed here. The data count only up to there, and need a full sync.
    pub(crate) fn diverge(&self, intact: ShardPosition) {
        self.copy.caveats.lock().intact_until.get_or_insert(intact);
        self.distrust();
    }

    /// Makes this a member without a copy, because its files cannot be loaded. They stay as they are until a full sync has arrived.
    #[doc(hidden)]
    pub fn lose_copy(&self, shared: &Replicated, why: String) {
        shared.situation.set(Situation::LOADING, true);
        rewrite::disable(shared);
        crate::link::empty(shared, 0);
        self.note_outside(OutsideStream::None);
        self.take_record_epoch();
        self.copy.is_unusable.store(true, Release);
        *self.copy.damage.lock() = Some((why, RecoveryState::of_lost(&shared.place())));
    }

    /// Returns the reason and the report of a member whose files could not be loaded.
    #[doc(hidden)]
    pub fn damage(&self) -> Option<(String, LostCopy)> {
        self.copy.damage.lock().clone()
    }

    /// True while the memory has no data that may be served or saved.
    pub(crate) fn lacks_copy(&self) -> bool {
        self.copy.is_unusable.load(Acquire)
    }

    /// Has this member replace its data as soon as it follows a primary, and keep its files.
    #[doc(hidden)]
    pub fn outvote(&self) {
        self.copy.is_outvoted.store(true, Release);
    }

    /// Returns true, once, if this copy was outvoted. It then ranks below all copies that have data of the deployment.
    pub(crate) fn diverge_if_outvoted(&self, shared: &Replicated) -> bool {
        let is_outvoted = self.copy.is_outvoted.load(Acquire);
        if is_outvoted {
            self.copy.is_outvoted.store(false, Release);
            self.diverge(ShardPosition { epoch: Epoch(0), offset: shared.log.end() });
            self.copy.caveats.lock().has_other_writes = true;
        }
        is_outvoted
    }

    /// Records that the local data now belong to the shard that this node leads or follows.
    pub(crate) fn belong(&self) {
        self.deployment.belong();
        *self.copy.caveats.lock() = CopyCaveats::default();
    }

    /// Finds out where the loaded data come from, and returns the facts that earlier processes have stored about them.
    /// `is_new`: this node starts for the first time.
    ///
    /// # Errors
    /// When facts that no longer hold cannot be removed from the disk.
    pub fn examine_loaded(&self, shared: &Replicated, is_new: bool) -> io::Result<StoredCopy> {
        let (stored, is_seed) = shared.recovery.open(shared.place(), self.intact_position(shared), is_new)?;
        let loaded_from = HistoryTag::of(self.history.lock().id());
        let mut caveats = self.copy.caveats.lock();
        caveats.loaded_from = loaded_from;
        caveats.unnamed_writer = if is_seed { DataWriter::Other } else { DataWriter::Unknown };
        Ok(stored)
    }

    /// Returns the writer of the data, as a member of `deployment` sees it.
    pub fn data_writer(&self, deployment: Option<u128>) -> DataWriter {
        let caveats = *self.copy.caveats.lock();
        match (caveats.loaded_from, deployment) {
            (Some(tag), Some(deployment)) if tag.belongs_to(deployment) => DataWriter::Own,
            (Some(_), Some(_)) => DataWriter::Other,
            (Some(_), None) => DataWriter::Unknown,
            (None, _) => caveats.unnamed_writer,
        }
    }

    /// Sets whether the files are set aside when their data are replaced or given up.
    #[doc(hidden)]
    pub fn set_files_aside(&self, on: bool) {
        self.copy.may_be_last.store(on, Release);
    }

    /// True if this replica may have data of which its primary has no better copy.
    pub(crate) fn has_foreign_data(&self) -> bool {
        let has_other_writes = self.copy.caveats.lock().has_other_writes;
        has_other_writes
            || self.copy.may_be_last.load(Acquire)
            || matches!(self.deployment.role(), StreamRole::Follows(own) if self.data_writer(Some(own.cluster)) == DataWriter::Other)
    }

    /// Returns the shard whose data this node holds, if it belongs to `cluster`. Always `None` outside cluster mode, where
    /// there is only one shard.
    pub fn held_shard(&self, shared: &Replicated, cluster: Option<u128>) -> Option<ShardId> {
        let cluster = cluster.filter(|_| shared.slots.is_some())?;
        let held = self.deployment.held().map(|(owner, shard)| HistoryTag::new(owner, shard));
        self.copy
            .caveats
            .lock()
            .loaded_from
            .or(held)
            .filter(|tag| tag.belongs_to(cluster))
            .map(|tag| tag.shard)
    }

    /// Stores how much these replicas can have, unless they are still connected. All others may be fed when this returns.
    pub fn bound_absent(&self, shared: &Replicated, mut nodes: BTreeSet<NodeId>) {
        // No feed begins while the role is locked.
        let role = self.deployment.settled_role();
        let StreamRole::Leads(own) = *role else { return };
        for member in self.feeds().iter().filter_map(|feed| feed.peer().member) {
            nodes.remove(&NodeId(member.node));
        }
        self.copy.bounded.lock().extend(&nodes);
        drop(role);
        let end = shared.data_end();
        shared.recovery.update_absent(shared, |bounds| {
            bounds.updated((own.me.incarnation, own.epoch), nodes.iter().copied(), end)
        });
        *self.copy.bounded.lock() = nodes;
    }
}
