//! Replication inside a deployment: who leads and who follows is decided by the control plane (`redoubt_ha`), and carried
//! out here. Streams belong to one epoch; what they bring is told to a `Watcher`.
//!
//! A server that is watched follows nobody and takes no writes until it is told to lead. It takes no full sync unasked
//! for: that would throw away what others may count on.

use super::external_stream::OutsideStream;
use super::link::{PrimaryAddress, PrimaryLinkState, SCRIPT_GRACE};
use super::{Feed, Replication};
use crate::Replicated;
use crate::history_tag::HistoryTag;
use redoubt_durability::{ReplicationMetadata, epoch_record, said_epoch};
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::client::Client;
use redoubt_ha::{Epoch, Incarnation, NodeId, Process, ShardId, Time, TimeSpan};
use redoubt_locks::{Mutex, MutexGuard};
use redoubt_replication::BranchPoint;
use redoubt_replication::{MemberIdentity, MemberMismatch};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::atomic::{Ordering::Acquire, Ordering::Relaxed, Ordering::Release};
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
    /// node waits for `discard`, or for another epoch.
    fn resync_needed(&self, epoch: Epoch);
}

/// Replication role of this server in its deployment: idle, leading a stream or following one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamRole {
    Rests,
    Leads(Membership),
    Follows(Membership),
}

/// The replication state that the control plane of a deployment directs: this node's role, shard, in-sync set and
/// primary, and the watcher that gets its events. Part of `Replication`; unused without a watcher.
pub(super) struct ManagedReplication {
    watcher: OnceLock<Arc<dyn Watcher>>,
    role: Mutex<StreamRole>,
    /// True while no reply of the primary waits for acknowledgements (`ha-acks local`).
    defers_acks: AtomicBool,
    /// True if a full sync from the present primary may replace the data.
    allows_full_sync: AtomicBool,
    /// The epoch that the record being applied begins; 0: none.
    record_epoch: AtomicU64,
    /// Reason why the current primary's stream cannot be applied here. This node has nothing of it from that point on.
    refusal: Mutex<Option<String>>,
    /// True if `refusal` is set.
    refuses: AtomicBool,
    /// Keys that this node's files had when it came, and no deployment wrote; 0 once they are the deployment's, or given up.
    pub(super) own_keys: AtomicU64,
    /// The deployment and the shard whose data are here; nothing: that is not known, or there are none.
    held: Mutex<Option<(u128, ShardId)>>,
    /// The in-sync set of the shard.
    in_sync: Mutex<Vec<Process>>,
    /// The slow replicas that need not catch up yet.
    pub(super) spared: Mutex<Vec<Process>>,
    /// True while the shard lacks copies.
    pub(super) is_needed: AtomicBool,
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
    pub(super) fn cluster(&self) -> Option<u128> {
        match self {
            StreamRole::Leads(membership) => Some(membership.cluster),
            _ => None,
        }
    }

    /// True if this server is the primary of an epoch.
    pub(super) fn leads(&self) -> bool {
        matches!(self, StreamRole::Leads(_))
    }

    /// Checks that a connecting replica belongs to this primary's stream. Returns the primary's identity for the
    /// handshake.
    ///
    /// # Errors
    /// When there is no stream in common.
    pub(super) fn greet(&self, peer: &MemberIdentity) -> Result<MemberIdentity, MemberMismatch> {
        let StreamRole::Leads(membership) = self else { return Err(MemberMismatch::NobodyLeads) };
        let ours = membership.member();
        ours.same_stream(peer).map(|()| ours)
    }
}

impl Default for ManagedReplication {
    fn default() -> ManagedReplication {
        ManagedReplication {
            watcher: OnceLock::new(),
            role: Mutex::new(StreamRole::Rests),
            refusal: Mutex::default(),
            refuses: AtomicBool::new(false),
            own_keys: AtomicU64::new(0),
            held: Mutex::default(),
            in_sync: Mutex::default(),
            spared: Mutex::default(),
            is_needed: AtomicBool::new(false),
            primary: Mutex::default(),
            defers_acks: AtomicBool::new(false),
            allows_full_sync: AtomicBool::new(false),
            record_epoch: AtomicU64::new(0),
        }
    }
}

impl ManagedReplication {
    /// True if the control plane decides this server's role.
    pub(super) fn is_watched(&self) -> bool {
        self.watcher.get().is_some()
    }

    pub(super) fn watcher(&self) -> Option<&Arc<dyn Watcher>> {
        self.watcher.get()
    }

    /// Returns the primary's last announced address; `None`: its original address holds.
    pub(super) fn primary_address(&self) -> Option<(String, u16)> {
        let StreamRole::Follows(membership) = self.role() else { return None };
        let primary = self.primary.lock().clone()?;
        (primary.leads == (membership.shard, membership.epoch)).then_some((primary.host, primary.port))
    }

    pub(super) fn role(&self) -> StreamRole {
        *self.role.lock()
    }

    /// The role, which does not change while the guard lives.
    pub(super) fn settled_role(&self) -> MutexGuard<'_, StreamRole> {
        self.role.lock()
    }

    /// Returns this process's identity for the handshake with its primary, if it follows one.
    pub(super) fn follower(&self) -> Option<MemberIdentity> {
        match self.role() {
            StreamRole::Follows(membership) => Some(membership.member()),
            _ => None,
        }
    }

    pub(super) fn allows_full_sync(&self) -> bool {
        self.allows_full_sync.load(Acquire)
    }

    pub(super) fn forbid_full_sync(&self) {
        self.allows_full_sync.store(false, Release);
    }

    /// Records that the local data now belong to the shard that this node leads or follows.
    pub(super) fn belong(&self) {
        self.own_keys.store(0, Relaxed);
        if let StreamRole::Leads(membership) | StreamRole::Follows(membership) = self.role() {
            self.hold(Some((membership.cluster, membership.shard)));
        }
    }

    /// True if the process is in the in-sync set, so that this primary's replies wait for it.
    pub(super) fn is_in_sync(&self, process: Process) -> bool {
        self.in_sync.lock().contains(&process)
    }

    pub(super) fn in_sync_count(&self) -> usize {
        self.in_sync.lock().len()
    }

    /// Records the deployment and shard that the local data belong to.
    pub(super) fn hold(&self, shard: Option<(u128, ShardId)>) {
        *self.held.lock() = shard;
    }

    /// The deployment and the shard whose data are here; nothing: that is not known, or there are none.
    pub(super) fn held(&self) -> Option<(u128, ShardId)> {
        *self.held.lock()
    }

    /// Stores the epoch named by the record that is being applied and is not in the log yet, for `take_record_epoch`.
    pub(super) fn say(&self, epoch: u64) {
        self.record_epoch.store(epoch, Relaxed);
    }

    /// Returns and clears the epoch stored by `say`; `None` if none was stored since the last call.
    pub(super) fn take_record_epoch(&self) -> Option<u64> {
        Some(self.record_epoch.swap(0, Relaxed)).filter(|epoch| *epoch != 0)
    }
}

impl Replication {
    /// Handles the message of a PING in the replication stream: if it is a record of an epoch or of an external stream,
    /// notes that.
    pub fn note_record(&self, message: &[u8]) {
        let (epoch, outside) = (said_epoch(message), OutsideStream::said(message));
        if (epoch.is_some() || outside.is_some()) && self.deployment.role().leads() {
            // It is about another deployment, which this one follows.
            return self.outside.has_records.store(true, Relaxed);
        }
        epoch.into_iter().for_each(|epoch| self.note_epoch(epoch));
        outside.into_iter().for_each(|stream| self.note_outside(stream));
    }

    /// Notes how long the work on a piece of the primary's stream takes.
    pub(super) fn time_applying<R>(&self, work: impl FnOnce() -> R) -> R {
        self.applying.store(redoubt_consensus::now().0, Relaxed);
        let outcome = work();
        self.applying.store(0, Relaxed);
        outcome
    }

    /// Notes whether a command of the primary's stream has come in part only.
    pub(super) fn note_receiving(&self, in_part: bool) {
        let (began, last) = &self.receiving;
        if !in_part {
            return began.store(0, Relaxed);
        }
        let now = redoubt_consensus::now().0;
        last.store(now, Relaxed);
        if began.load(Relaxed) == 0 {
            began.store(now, Relaxed);
        }
    }

    /// Returns the time spent so far on receiving or applying the current piece of the primary's stream. A replica busy
    /// with a long command is slow but healthy.
    pub fn applies_for(&self) -> TimeSpan {
        /// A replica that gets nothing for so long is cut off.
        const PAUSE: TimeSpan = TimeSpan::millis(500);
        let now = redoubt_consensus::now();
        let since = |began: u64| if began == 0 { TimeSpan(0) } else { now.since(Time(began)) };
        let (began, last) = &self.receiving;
        let received = since(began.load(Relaxed));
        let is_fed = now.since(Time(last.load(Relaxed))) < PAUSE;
        since(self.applying.load(Relaxed)).max(if is_fed { received } else { TimeSpan(0) })
    }

    /// Leaves the role to the control plane. To be called once, before the data are loaded.
    pub fn watch(&self, watcher: Arc<dyn Watcher>) {
        assert!(self.deployment.watcher.set(watcher).is_ok(), "there is one watcher");
        self.situation.set(Situation::FOLLOWS, true);
        self.situation.set(Situation::READ_ONLY, true);
    }

    /// Lets this node, as a replica, acknowledge several pieces of the stream together.
    pub fn defer_acks(&self, on: bool) {
        self.deployment.defers_acks.store(on, Relaxed);
    }

    pub(crate) fn defers_acks(&self) -> bool {
        self.deployment.defers_acks.load(Relaxed)
    }

    /// Makes the backlog keep the stream from this offset on, for nodes that may ask for it under any primary; `None`
    /// cancels that.
    pub fn keep_for_others(&self, from: Option<u64>) {
        self.backlog.need(from);
    }

    /// Sets the slow replicas that need not catch up yet.
    #[doc(hidden)]
    pub fn set_spared(&self, replicas: &[Process]) {
        replicas.clone_into(&mut self.deployment.spared.lock());
    }

    /// Sets whether the shard lacks copies, so that local reads must not keep this one from catching up.
    #[doc(hidden)]
    pub fn set_needed(&self, on: bool) {
        self.deployment.is_needed.store(on, Relaxed);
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
        if self.lacks_copy() || self.copy.received.load(Acquire) > shared.log.end() {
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
        if self.copy.caveats.lock().intact_until.is_some() && shared.aof.is_on() {
            // The command would fail again at each start, and the files would count only up to there.
            shared.aof.schedule_rewrite_at_once();
        }
        self.belong();
        self.clear_refusal();
        self.deployment.forbid_full_sync();
        self.copy.bounded.lock().clear();
        // The other copies may be gone. If not, the next comparison finds the difference again.
        self.copy.is_outvoted.store(false, Release);
        self.drop_feeds(shared);
        // While this server counts as a replica, nothing is written.
        self.open_backlog(shared, &shared.values());
        self.outside.is_confirmed.store(false, Relaxed);
        let outside = self.outside.wanted();
        let before = shared.data_end();
        self.begin_epoch(shared, membership, outside.is_some());
        shared.recovery.note_epoch_record(before, shared.data_end());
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
            self.history.lock().branch(id, shared.log.end());
            self.name_stream(shared);
            let (end, db) = shared.log.place();
            let outside = self.outside.stream().at(end);
            let end = shared.log.append_epoch(&record, None, epoch);
            if !follows {
                self.own_outside_data(shared, txn);
            } else if let Some(position) = outside {
                let db = db.unwrap_or_else(|| self.restored_db.load(Relaxed));
                self.begin_outside_stream(shared, txn, position, db);
            }
            // What is here may not be confirmed yet, whoever wrote it: whoever reads it waits for the record.
            txn.set_log_offset(end.max(shared.log.end()));
        });
    }

    /// Gives the append-only file the id of the replication stream that it records.
    pub(super) fn name_stream(&self, shared: &Replicated) {
        if let Some(id) = self.stream_for_files() {
            shared.aof.set_stream(id);
        }
    }

    /// Checks the identity that a replica of this deployment sends in its handshake, and returns this node's identity
    /// for the reply.
    ///
    /// # Errors
    /// Fails if this node is not the primary, or if the two nodes do not share a replication stream.
    pub fn greet(&self, client: &Client, peer: &MemberIdentity) -> Result<MemberIdentity, MemberMismatch> {
        self.deployment.role().greet(peer).inspect_err(|stranger| match stranger {
            // A replica may hear of a failover before the new primary does.
            MemberMismatch::NobodyLeads => {
                tracing::info!("Replica {} cannot sync yet: {stranger}", client.addr)
            }
            _ => tracing::warn!("Replica {} is refused: {stranger}", client.addr),
        })
    }

    /// Reports to the watcher that a member has acknowledged the log up to `offset`.
    pub(super) fn confirmed(&self, member: &MemberIdentity, offset: u64, took: Duration) {
        if let Some(watcher) = self.deployment.watcher() {
            watcher.acked_after(process(member), Epoch(member.epoch), offset, took);
        }
    }

    /// Reports to the watcher that a replica is making progress on something that it cannot acknowledge until it is
    /// complete: it has said so, or has read much at once.
    pub fn receives(&self, feed: &Feed) {
        if let (Some(watcher), Some(member)) = (self.deployment.watcher(), &feed.peer().member) {
            watcher.receives(process(member), Epoch(member.epoch));
        }
    }

    /// Pauses the link and tells the watcher that a full resync is needed. The local data is kept until all nodes know of
    /// it.
    pub(super) fn need_resync(&self, state: &PrimaryLinkState, member: &MemberIdentity, why: &str) {
        let why = why.strip_prefix(redoubt_replication::RESYNC).unwrap_or(why).trim_start();
        let offer = why.rsplit_once("; ").and_then(|(_, point)| BranchPoint::parse(point.as_bytes()));
        match offer {
            Some(point) => tracing::info!(
                "The stream of this node has branched from its primary's at offset {}",
                point.offset
            ),
            None => tracing::info!("This node needs a full sync: {why}"),
        }
        state.set_rewind_offer(offer);
        // First: whoever is told may have the link go on.
        state.rest();
        if let Some(watcher) = self.deployment.watcher() {
            watcher.resync_needed(Epoch(member.epoch));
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
        self.begin_to_follow(&shared.values());
        shared.hurry_scripts(SCRIPT_GRACE);
        shared.quiesce_blocking();
        let _change = self.change.lock();
        let db = self.end_link();
        self.deployment.forbid_full_sync();
        self.clear_refusal();
        *self.deployment.role.lock() = StreamRole::Follows(membership);
        self.drop_feeds(shared);
        let db = db.unwrap_or_else(|| self.restored_db.swap(0, Relaxed));
        self.start_link(shared, PrimaryAddress::Server(host.to_owned(), port), db)
    }

    /// Records the address at which the primary of this shard and epoch is reached from now on. An open session continues.
    pub fn primary_is_at(&self, leads: (ShardId, Epoch), host: String, port: u16) {
        *self.deployment.primary.lock() = Some(EpochPrimary { leads, host, port });
    }

    /// Stops leading and following.
    pub fn rest(&self, shared: &Arc<Replicated>) {
        self.begin_to_follow(&shared.values());
        let _change = self.change.lock();
        self.keep_db(self.end_link());
        *self.deployment.role.lock() = StreamRole::Rests;
        self.drop_feeds(shared);
    }

    /// Takes another process id. Under the new id nothing is acknowledged and no stream is requested before `discard` or
    /// the next `follow_epoch`.
    pub fn new_life(&self, me: Process) {
        self.rest_link();
        self.copy.received.store(0, Release);
        match &mut *self.deployment.role.lock() {
            StreamRole::Leads(membership) | StreamRole::Follows(membership) => membership.me = me,
            StreamRole::Rests => {}
        }
    }

    /// Allows this node to replace its data by those of the primary.
    pub fn discard(&self) {
        self.deployment.allows_full_sync.store(true, Release);
        self.clear_refusal();
        if let Some(link) = &*self.link.lock() {
            link.resume();
        }
    }

    /// Gives up all data, and what is known of where they come from: this node begins anew in another deployment.
    pub fn begin_empty(&self, shared: &Arc<Replicated>) {
        let _change = self.change.lock();
        self.end_link();
        super::link::begin_empty(shared);
        self.deployment.own_keys.store(0, Relaxed);
        self.deployment.hold(None);
        self.clear_refusal();
        self.moved();
    }

    /// Logs and records that the primary's stream cannot be applied here, and why. The stream is not requested again until
    /// another primary is followed or the data is copied anew.
    pub(super) fn refuse(&self, why: &str) {
        tracing::error!("This node does not follow its primary: {why}");
        *self.deployment.refusal.lock() = Some(why.to_owned());
        self.deployment.refuses.store(true, Release);
        self.moved();
    }

    /// Allows the data from this node's own files to be replaced by the deployment's. Returns false if there is no such
    /// data.
    pub fn give_up_own_data(&self) -> bool {
        let had_some = self.deployment.own_keys.swap(0, Relaxed) > 0;
        if had_some {
            self.clear_refusal();
        }
        had_some
    }

    fn clear_refusal(&self) {
        self.deployment.refuses.store(false, Release);
        *self.deployment.refusal.lock() = None;
    }

    /// True if the current primary's stream cannot be applied here.
    pub(super) fn refuses(&self) -> bool {
        self.deployment.refuses.load(Acquire)
    }

    /// Returns the reason why the primary's stream cannot be applied, if any.
    pub fn refusal(&self) -> Option<String> {
        self.deployment.refusal.lock().clone()
    }

    /// True if a full sync may replace the data, and is not loading its snapshot.
    pub fn has_given_up(&self, shared: &Replicated) -> bool {
        self.deployment.allows_full_sync() && !shared.is_loading()
    }

    /// Stores the epoch that a record in the stream names for what follows it, for `take_record_epoch`.
    pub(crate) fn note_epoch(&self, epoch: u64) {
        self.deployment.say(epoch);
    }

    /// The epoch that a record has said since this was last asked.
    pub fn take_record_epoch(&self) -> Option<u64> {
        self.deployment.take_record_epoch()
    }

    #[doc(hidden)]
    #[deprecated(note = "it is called `take_record_epoch` now")]
    pub fn take_said(&self) -> Option<u64> {
        self.take_record_epoch()
    }

    /// Tells the watcher that `position` may have changed.
    pub(super) fn moved(&self) {
        if let Some(watcher) = self.deployment.watcher() {
            watcher.moved();
        }
    }

    /// Remembers the database that an ended link's stream was at.
    fn keep_db(&self, db: Option<usize>) {
        if let Some(db) = db {
            self.restored_db.store(db, Relaxed);
        }
    }
}

/// Returns the process that a handshake identifies.
pub(super) fn process(member: &MemberIdentity) -> Process {
    Process { node: NodeId(member.node), incarnation: Incarnation(member.incarnation) }
}

#[cfg(test)]
mod tests {
    use super::said_epoch;

    #[test]
    fn only_records_say_an_epoch() {
        assert_eq!(said_epoch(b"redoubt-epoch:7"), Some(7));
        for other in [&b"redoubt-epoch:"[..], b"redoubt-epoch:x", b"hello", b""] {
            assert_eq!(said_epoch(other), None);
        }
    }
}
