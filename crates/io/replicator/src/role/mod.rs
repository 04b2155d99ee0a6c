//! Replication inside a deployment: who leads and who follows is decided by the control plane (`redoubt_ha`), and carried
//! out here. Streams belong to one epoch; what they bring is told to a `Watcher`.
//!
//! A server that is watched follows nobody and takes no writes until it is told to lead. It takes no full sync unasked
//! for: that would throw away what others may count on.

pub(crate) mod reported;
pub(crate) mod single;

use crate::link::{PrimaryAddress, SCRIPT_GRACE};
use crate::stream::history_tag::HistoryTag;
use crate::{Replicated, Replication};
use redoubt_durability::ReplicationMetadata;
use redoubt_ha::{Epoch, Incarnation, NodeId, Process, ShardId, ShardPosition};
use redoubt_locks::{Mutex, MutexGuard};
use redoubt_replication::{MemberIdentity, MemberMismatch, OutsideStream, epoch_record, said_epoch};
use std::io;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Identifies the replication stream that this server leads or follows: deployment, shard, epoch and own process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The deployment. Servers of other deployments are neither fed nor followed.
    pub cluster: u128,
    /// The shard.
    pub shard: ShardId,
    /// The epoch that is led or followed.
    pub epoch: Epoch,
    /// This process.
    pub me: Process,
}

/// Callbacks for events of the replication streams. They are called from any thread and while locks are held, so they
/// must return at once.
pub trait Watcher: Send + Sync {
    /// Reports that a replica has acknowledged the log up to `offset`, as durably as its `appendfsync` makes it.
    fn acked(&self, from: Process, epoch: Epoch, offset: u64);
    /// As `acked`, with the time that the replica took for what it has just acknowledged.
    fn acked_after(&self, from: Process, epoch: Epoch, offset: u64, _took: Duration) {
        self.acked(from, epoch, offset);
    }
    /// Reports that a replica has no connection any more.
    fn disconnected(&self, _from: Process) {}
    /// Reports that a replica has received more of a command that is too long to be acknowledged yet.
    fn receives(&self, _from: Process, _epoch: Epoch) {}
    /// Reports that the log has grown. Called after each batch that wrote.
    fn appended(&self) {}
    /// Reports that this node's replication `position` may have changed.
    fn moved(&self);
    /// Reports that the primary of the epoch cannot continue from this node's data, so that a full resync is needed. The
    /// node waits for `Replication::allow_replacement`, or for another epoch.
    fn resync_needed(&self, epoch: Epoch);
}

/// Replication role of this server in its deployment: idle, leading a stream or following one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StreamRole {
    #[default]
    Rests,
    Leads(Membership),
    Follows(Membership),
}

/// The replication state that the control plane of a deployment directs: this node's role, shard, in-sync set and
/// primary, and the watcher that gets its events. Part of `Replication`; unused without a watcher.
#[derive(Default)]
pub(crate) struct ManagedReplication {
    watcher: OnceLock<Arc<dyn Watcher>>,
    role: Mutex<StreamRole>,
    /// The membership in which this node has last begun to lead, and its position before that.
    start: Mutex<Option<(Membership, ShardPosition)>>,
    /// The in-sync set of the shard.
    in_sync: Mutex<Vec<Process>>,
    /// Present address of the primary that is followed: its port may change while it leads.
    primary: Mutex<Option<EpochPrimary>>,
}

/// Address of a primary, and the epoch in which it leads a shard: each shard counts its own epochs.
#[derive(Clone)]
struct EpochPrimary {
    leads: (ShardId, Epoch),
    host: String,
    port: u16,
}

impl Membership {
    /// Converts to the form used in handshakes.
    fn member(&self) -> MemberIdentity {
        MemberIdentity {
            cluster: self.cluster,
            shard: self.shard.0,
            epoch: self.epoch.0,
            node: self.me.node.0,
            incarnation: self.me.incarnation.0,
        }
    }
}

impl StreamRole {
    /// The deployment, if this server is the primary of an epoch.
    pub(crate) fn cluster(&self) -> Option<u128> {
        match self {
            StreamRole::Leads(membership) => Some(membership.cluster),
            _ => None,
        }
    }

    /// True if this server is the primary of an epoch.
    pub(crate) fn leads(&self) -> bool {
        matches!(self, StreamRole::Leads(_))
    }

    /// Checks that a connecting replica belongs to this primary's stream. Returns the primary's identity for the
    /// handshake.
    ///
    /// # Errors
    /// When there is no stream in common.
    pub(crate) fn greet(&self, peer: &MemberIdentity) -> Result<MemberIdentity, MemberMismatch> {
        let StreamRole::Leads(membership) = self else { return Err(MemberMismatch::NobodyLeads) };
        let ours = membership.member();
        ours.same_stream(peer).map(|()| ours)
    }
}

impl ManagedReplication {
    /// True if the control plane decides this server's role.
    pub(crate) fn is_watched(&self) -> bool {
        self.watcher.get().is_some()
    }

    pub(crate) fn watcher(&self) -> Option<&Arc<dyn Watcher>> {
        self.watcher.get()
    }

    /// Returns the primary's last announced address; `None`: its original address holds.
    pub(crate) fn primary_address(&self) -> Option<(String, u16)> {
        let StreamRole::Follows(membership) = self.role() else { return None };
        let primary = self.primary.lock().clone()?;
        (primary.leads == (membership.shard, membership.epoch)).then_some((primary.host, primary.port))
    }

    pub(crate) fn role(&self) -> StreamRole {
        *self.role.lock()
    }

    /// The role, which does not change while the guard lives.
    pub(crate) fn settled_role(&self) -> MutexGuard<'_, StreamRole> {
        self.role.lock()
    }

    /// Returns this process's identity for the handshake with its primary, if it follows one.
    pub(crate) fn follower(&self) -> Option<MemberIdentity> {
        match self.role() {
            StreamRole::Follows(membership) => Some(membership.member()),
            _ => None,
        }
    }

    /// True if the process is in the in-sync set, so that this primary's replies wait for it.
    pub(crate) fn is_in_sync(&self, process: Process) -> bool {
        self.in_sync.lock().contains(&process)
    }

    pub(crate) fn in_sync_count(&self) -> usize {
        self.in_sync.lock().len()
    }
}

impl Replication {
    /// Handles the message of a PING in the replication stream: if it is a record of an epoch or of an external stream,
    /// notes that.
    pub fn note_record(&self, message: &[u8]) {
        let (epoch, outside) = (said_epoch(message), OutsideStream::said(message));
        if (epoch.is_some() || outside.is_some()) && self.deployment.role().leads() {
            // A primary applies such records only as a standby. They describe its source, so its own epoch stays.
            return self.outside.has_records.store(true, Relaxed);
        }
        outside.into_iter().for_each(|stream| self.note_outside(stream));
    }

    /// Leaves the role to the control plane. To be called once, before the data are loaded.
    pub fn watch(&self, watcher: Arc<dyn Watcher>) {
        assert!(self.deployment.watcher.set(watcher).is_ok(), "there is one watcher");
        self.conditions.become_member();
    }

    /// Sets the members of the shard's in-sync set.
    pub fn set_in_sync(&self, members: Vec<Process>) {
        *self.deployment.in_sync.lock() = members;
    }

    /// True if the control plane decides this server's role.
    pub fn is_watched(&self) -> bool {
        self.deployment.is_watched()
    }

    /// Becomes the primary of an epoch, which begins with a record in the log.
    pub fn lead_epoch(&self, shared: &Arc<Replicated>, membership: Membership) {
        shared.hurry_scripts(SCRIPT_GRACE);
        let _change = self.change.lock();
        if self.deployment.role() == StreamRole::Leads(membership) {
            return;
        }
        self.end_link();
        // The first primary of a new shard has emptied its data before.
        if !self.copy_state().has_data() || self.replica.received.load(Acquire) > shared.log.end() {
            return shared
                .fail("this node cannot lead without a copy of the data. Start it again, to load its files");
        }
        let former = std::mem::replace(&mut *self.deployment.role.lock(), StreamRole::Leads(membership));
        if matches!(former, StreamRole::Follows(_))
            && let Some(used) = shared.memory.take_over()
        {
            let limit = shared.values().maxmemory;
            tracing::warn!(
                "maxmemory is {limit} here, and what this node takes over needs {used} bytes: no key is removed for that. Set the same \
                 maxmemory on all nodes"
            );
        }
        if self.copy.lock().caveats.intact_until.is_some() && shared.aof.is_on() {
            // The command would fail again at each start, and the files would count only up to there.
            shared.aof.schedule_rewrite_at_once();
        }
        self.belong();
        self.copy.lock().change_role();
        // The other copies may be gone. If not, the next comparison finds the difference again.
        self.copy.lock().is_outvoted = false;
        self.primary.bounded.lock().clear();
        self.drop_feeds(shared);
        // While this server counts as a replica, nothing is written.
        self.open_backlog(shared, &shared.values());
        self.outside.is_confirmed.store(false, Relaxed);
        let outside = self.outside.wanted();
        let before = shared.data_end();
        self.begin_epoch(shared, membership, outside.is_some());
        shared.recovery.note_epoch_record(before, shared.data_end());
        shared.hub.set_leads(true);
        match outside {
            Some(source) => self.link_outside(shared, source),
            None => self.take_writes(shared),
        }
        self.moved();
    }

    /// Switches to a new replication id and appends the epoch's record, between two commands, so that no snapshot sees only
    /// one of the two.
    ///
    /// With `follows`, the stream of an external primary continues from the position that the previous primary reached.
    fn begin_epoch(&self, shared: &Replicated, membership: Membership, follows: bool) {
        let (epoch, id) =
            (membership.epoch.0, HistoryTag::new(membership.cluster, membership.shard).new_id());
        let mut record = Vec::new();
        epoch_record(&mut record, epoch);
        shared.while_all_held(|txn| {
            let (former, offset) = shared.log.position();
            *self.deployment.start.lock() =
                Some((membership, ShardPosition { epoch: Epoch(former), offset }));
            self.history.lock().branch(id, shared.log.end());
            self.name_stream(shared);
            let (end, db) = shared.log.place();
            let outside = self.outside.stream().at(end);
            let end = shared.log.append_frames(&record, None);
            if !follows {
                self.own_outside_data(shared, txn);
            } else if let Some(position) = outside {
                self.begin_outside_stream(shared, txn, position, db.unwrap_or(0));
            }
            // The data may have uncommitted writes of an earlier primary, so replies to reads wait until the epoch record is committed.
            txn.set_log_offset(end.max(shared.log.end()));
        });
    }

    /// Returns the epoch in which this node leads, and the position at which it has taken over.
    pub fn epoch_start(&self) -> Option<(Epoch, ShardPosition)> {
        let (membership, start) = (*self.deployment.start.lock())?;
        (self.deployment.role() == StreamRole::Leads(membership)).then_some((membership.epoch, start))
    }

    /// Gives the append-only file the id of the replication stream that it records.
    pub(crate) fn name_stream(&self, shared: &Replicated) {
        if let Some(id) = self.stream_for_files() {
            shared.aof.set_stream(id);
        }
    }

    /// Follows the primary of this epoch. What waits for an acknowledgement of the role before is made void by whoever ends
    /// its serving, before this: what was let go then may still be on its way. On return nothing of an older epoch is being applied, and no write runs that
    /// was admitted before.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn follow_epoch(
        &self,
        shared: &Arc<Replicated>,
        membership: Membership,
        host: &str,
        port: u16,
    ) -> io::Result<()> {
        self.become_replica();
        shared.hurry_scripts(SCRIPT_GRACE);
        shared.quiesce_blocking();
        let _change = self.change.lock();
        self.end_link();
        if !shared.log.is_foreign() {
            shared.while_all_held(|_| shared.log.set_foreign(true));
        }
        self.copy.lock().change_role();
        *self.deployment.role.lock() = StreamRole::Follows(membership);
        self.drop_feeds(shared);
        shared.hub.set_leads(false);
        self.start_link(shared, PrimaryAddress::Server(host.to_owned(), port))
    }

    /// Records the address at which the primary of this shard and epoch is reached from now on. An open session continues.
    pub fn primary_is_at(&self, leads: (ShardId, Epoch), host: String, port: u16) {
        *self.deployment.primary.lock() = Some(EpochPrimary { leads, host, port });
    }

    /// Stops leading and following.
    pub fn rest(&self, shared: &Arc<Replicated>) {
        self.become_replica();
        let _change = self.change.lock();
        self.end_link();
        *self.deployment.role.lock() = StreamRole::Rests;
        self.drop_feeds(shared);
        shared.hub.set_leads(false);
    }

    /// Takes another process id. Under the new id nothing is acknowledged and no stream is requested before `allow_replacement` or
    /// the next `follow_epoch`.
    pub fn new_life(&self, me: Process) {
        self.rest_link();
        self.replica.received.store(0, Release);
        match &mut *self.deployment.role.lock() {
            StreamRole::Leads(membership) | StreamRole::Follows(membership) => membership.me = me,
            StreamRole::Rests => {}
        }
    }

    /// Tells the watcher that `position` may have changed.
    pub(crate) fn moved(&self) {
        if let Some(watcher) = self.deployment.watcher() {
            watcher.moved();
        }
    }
}

/// Returns the process that a handshake identifies.
pub(crate) fn process(member: &MemberIdentity) -> Process {
    Process { node: NodeId(member.node), incarnation: Incarnation(member.incarnation) }
}
