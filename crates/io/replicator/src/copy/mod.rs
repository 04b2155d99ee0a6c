//! This server's copy of the data: its state (`CopyState`), the history that it belongs to, and the position that it counts for.

pub(crate) mod brought;
pub(crate) mod origin;
pub(crate) mod replace;

use crate::role::StreamRole;
use crate::stream::history_tag::HistoryTag;
use crate::{Replicated, Replication};
use brought::BroughtData;
use redoubt_durability::{RecoveryState, aof::rewrite};
use redoubt_engine::admission::situation::Situation;
use redoubt_ha::stored_copy::{DataWriter, LostCopy, StoredCopy};
use redoubt_ha::{Epoch, ShardId, ShardPosition};
use redoubt_replication::{CopyEvent, CopyState, OutsideStream};
use std::io;
use std::sync::atomic::Ordering::Acquire;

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

/// All that is known about the copy, under one lock. No other lock is taken under it.
#[derive(Default)]
pub(crate) struct MemberCopy {
    pub(crate) state: CopyState,
    pub(crate) caveats: CopyCaveats,
    /// The deployment and the shard whose data are here; `None` if that is not known, or there are none.
    pub(crate) held: Option<(u128, ShardId)>,
    /// Keys that this node's files had when it came, and no deployment wrote; 0 once they are the deployment's, or given up.
    pub(crate) own_keys: u64,
    /// Those data, also once they are the deployment's.
    pub(crate) brought: Option<BroughtData>,
    /// True if this process was a member before the deployment had a primary.
    pub(crate) is_founder: bool,
    /// The reason why the files could not be loaded, until a full sync has replaced them.
    pub(crate) damage: Option<(String, LostCopy)>,
    /// The reason why the present primary's stream cannot be applied here.
    pub(crate) refusal: Option<String>,
    /// True if the majority of the copies has other data. The link to the primary then asks for a full sync.
    pub(crate) is_outvoted: bool,
    /// True while the control plane cannot show that the data exist elsewhere.
    pub(crate) may_be_last: bool,
    /// The number of positions that this process has found to be wrong: of its files, or between it and another node.
    pub(crate) mismatches: u64,
}

impl MemberCopy {
    /// Notes that this node leads, or follows another primary.
    pub(crate) fn change_role(&mut self) {
        self.state.step(CopyEvent::RoleChanged);
        self.refusal = None;
    }
}

impl Replication {
    pub(crate) fn copy_state(&self) -> CopyState {
        self.copy.lock().state
    }

    #[track_caller]
    pub(crate) fn step_copy(&self, event: CopyEvent) {
        self.copy.lock().state.step(event);
    }

    /// Returns this node's epoch and replication offset; `None` while its data are loaded or replaced, and while it is in the
    /// in-sync set although it cannot apply the stream.
    pub fn position(&self, shared: &Replicated) -> Option<ShardPosition> {
        let is_settled = || !shared.is_loading() && self.copy_state().has_position();
        let position = is_settled().then(|| self.intact_position(shared))?;
        (is_settled() && !(self.refusal().is_some() && self.is_in_sync())).then_some(position)
    }

    /// True if this process is a replica in the in-sync set.
    pub(crate) fn is_in_sync(&self) -> bool {
        matches!(self.deployment.role(), StreamRole::Follows(own) if self.deployment.is_in_sync(own.me))
    }

    fn intact_position(&self, shared: &Replicated) -> ShardPosition {
        let received = self.replica.received.load(Acquire);
        let (epoch, applied) = shared.log.position();
        let reached = ShardPosition { epoch: Epoch(epoch), offset: applied.max(received) };
        self.copy.lock().caveats.intact_until.unwrap_or(reached)
    }

    /// Takes a new replication id to force a full sync, because the data has diverged from the primary's.
    pub(crate) fn distrust(&self) {
        let mut history = self.history.lock();
        let id = HistoryTag::other_id(history.id());
        history.restart(id);
    }

    /// Notes that a command after this position has failed here. The data count only up to there, and need a full sync.
    pub(crate) fn diverge(&self, intact: ShardPosition) {
        self.copy.lock().caveats.intact_until.get_or_insert(intact);
        self.distrust();
    }

    /// Notes that the primary has another position at this node's offset. The offset then proves nothing, so the copy ranks
    /// first only among those of earlier epochs.
    pub(crate) fn note_mismatch(&self, shared: &Replicated) {
        self.diverge(ShardPosition { offset: 0, ..self.intact_position(shared) });
        let mut copy = self.copy.lock();
        copy.caveats.has_other_writes = true;
        copy.mismatches += 1;
    }

    /// Returns the number of wrong positions that this process has found.
    pub fn position_mismatches(&self) -> u64 {
        self.copy.lock().mismatches
    }

    /// Makes this a member without a copy, because its files cannot be loaded. They stay as they are until a full sync has arrived.
    pub fn lose_copy(&self, shared: &Replicated, why: String) {
        shared.situation.set(Situation::LOADING, true);
        self.step_copy(CopyEvent::LoadFailed);
        rewrite::disable(shared);
        replace::clear(shared);
        self.note_outside(OutsideStream::None);
        let lost = RecoveryState::of_lost_in(&*shared.folder());
        self.copy.lock().damage = Some((why, lost));
    }

    /// Returns the reason and the report of a member whose files could not be loaded.
    pub fn damage(&self) -> Option<(String, LostCopy)> {
        self.copy.lock().damage.clone()
    }

    /// Has this member replace its data as soon as it follows a primary, and keep its files.
    pub fn outvote(&self) {
        self.copy.lock().is_outvoted = true;
    }

    /// Returns true, once, if this copy was outvoted. It then ranks below all copies that have data of the deployment.
    pub(crate) fn diverge_if_outvoted(&self, shared: &Replicated) -> bool {
        let is_outvoted = std::mem::take(&mut self.copy.lock().is_outvoted);
        if is_outvoted {
            self.diverge(ShardPosition { epoch: Epoch(0), offset: shared.log.end() });
            self.copy.lock().caveats.has_other_writes = true;
        }
        is_outvoted
    }

    /// Records that the local data now belong to the shard that this node leads or follows.
    pub(crate) fn belong(&self) {
        let (role, mut copy) = (self.deployment.role(), self.copy.lock());
        (copy.own_keys, copy.caveats) = (0, CopyCaveats::default());
        if let StreamRole::Leads(membership) | StreamRole::Follows(membership) = role {
            copy.held = Some((membership.cluster, membership.shard));
        }
    }

    /// Allows this node to replace its data by those of the primary, because no other node relies on them.
    pub fn allow_replacement(&self) {
        self.step_copy(CopyEvent::Released);
        self.copy.lock().refusal = None;
        self.replica.link.lock().as_ref().inspect(|link| link.resume());
    }

    /// Logs and records that the primary's stream cannot be applied here, and why. The stream is not requested again until
    /// another primary is followed or the data is copied anew.
    pub(crate) fn refuse(&self, why: &str) {
        tracing::error!("This node does not follow its primary: {why}");
        self.copy.lock().refusal = Some(why.to_owned());
        self.moved();
    }

    /// Returns the reason why the primary's stream cannot be applied, if any.
    pub fn refusal(&self) -> Option<String> {
        self.copy.lock().refusal.clone()
    }

    /// Allows the data from this node's own files to be replaced by the deployment's. Returns false if there is no such
    /// data.
    pub fn give_up_own_data(&self) -> bool {
        let mut copy = self.copy.lock();
        let had_some = std::mem::take(&mut copy.own_keys) > 0;
        copy.refusal.take_if(|_| had_some);
        had_some
    }

    /// Records that this node takes part in choosing the deployment's first primary.
    pub fn note_founding(&self) {
        self.copy.lock().is_founder = true;
    }

    /// Gives up the data from this node's own files if those with which its primary has begun supersede them. `refusal` is that
    /// primary's reply to PSYNC.
    pub(crate) fn yield_own_data(&self, refusal: &str) {
        let Some(first) = &BroughtData::parse(refusal) else { return };
        let mut copy = self.copy.lock();
        let own =
            copy.brought.as_ref().filter(|own| copy.own_keys > 0 && own.yields_to(first, copy.is_founder));
        let Some(keys) = own.map(|own| own.keys) else { return };
        copy.own_keys = 0;
        drop(copy);
        tracing::info!(
            "The deployment has begun with the {} keys of its primary. This node copies them, and sets its files with {keys} keys aside",
            first.keys
        );
    }

    /// Finds out where the loaded data come from, and returns the facts that earlier processes have stored about them.
    /// `is_new`: this node starts for the first time.
    ///
    /// # Errors
    /// When facts that no longer hold cannot be removed from the disk.
    pub fn examine_loaded(&self, shared: &Replicated, is_new: bool) -> io::Result<StoredCopy> {
        let (stored, is_seed) =
            shared.recovery.open_in(shared.folder(), self.intact_position(shared), is_new)?;
        let loaded_from = HistoryTag::of(self.history.lock().id());
        let caveats = &mut self.copy.lock().caveats;
        caveats.loaded_from = loaded_from;
        caveats.unnamed_writer = if is_seed { DataWriter::Other } else { DataWriter::Unknown };
        Ok(stored)
    }

    /// Returns the writer of the data, as a member of `deployment` sees it.
    pub fn data_writer(&self, deployment: Option<u128>) -> DataWriter {
        let caveats = self.copy.lock().caveats;
        match (caveats.loaded_from, deployment) {
            (Some(tag), Some(deployment)) if tag.belongs_to(deployment) => DataWriter::Own,
            (Some(_), Some(_)) => DataWriter::Other,
            (Some(_), None) => DataWriter::Unknown,
            (None, _) => caveats.unnamed_writer,
        }
    }

    /// Sets whether the files are set aside when their data are replaced or given up.
    pub fn set_files_aside(&self, on: bool) {
        self.copy.lock().may_be_last = on;
    }

    /// True if this replica may have data of which its primary has no better copy.
    pub(crate) fn has_foreign_data(&self) -> bool {
        let is_of_other = matches!(self.deployment.role(), StreamRole::Follows(own) if self.data_writer(Some(own.cluster)) == DataWriter::Other);
        let copy = self.copy.lock();
        is_of_other || copy.caveats.has_other_writes || copy.may_be_last
    }

    /// Returns the shard whose data this node holds, if it belongs to `cluster`. Always `None` outside cluster mode, where
    /// there is only one shard.
    pub fn held_shard(&self, shared: &Replicated, cluster: Option<u128>) -> Option<ShardId> {
        let (cluster, copy) = (cluster.filter(|_| shared.slots.is_some())?, self.copy.lock());
        let held = copy.held.map(|(owner, shard)| HistoryTag::new(owner, shard));
        copy.caveats.loaded_from.or(held).filter(|tag| tag.belongs_to(cluster)).map(|tag| tag.shard)
    }
}
