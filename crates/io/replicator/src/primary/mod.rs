//! This server as a primary: it accepts replicas, checks where they resume, and takes their acknowledgements.

pub(crate) mod client;
pub(crate) mod cron;
pub(crate) mod failover;
pub(crate) mod feed;
mod feeding_worker;
mod full_sync;
pub(crate) mod incompatible;
mod pace;
mod patch;
pub(crate) mod wait;

use crate::role::{StreamRole, process};
use crate::stream::stale_keys::StaleKeys;
use crate::{Feed, Replicated, Replication};
use redoubt_commands::CommandError;
use redoubt_engine::client::{Client, flag, wakeups};
use redoubt_engine::log::Reader;
use redoubt_ha::{Epoch, NodeId, Process};
use redoubt_locks::{Mutex, RwLock};
use redoubt_replication::{
    MemberIdentity, MemberMismatch, OutsideStream, PsyncDecision, ReplconfState, ResyncRemedy,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;
use tokio::sync::Notify;

/// The replicas of this server, and the clients that wait for them.
#[derive(Default)]
pub(crate) struct PrimarySide {
    pub(crate) feeds: RwLock<Vec<Arc<Feed>>>,
    pub(crate) feeding_worker: feeding_worker::FeedingWorker,
    /// Replicas that wait for a snapshot to begin.
    pub(crate) gathering: Mutex<Vec<Arc<Feed>>>,
    /// Notified when the periodic work has something to do that cannot wait.
    pub(crate) hurry: Notify,
    /// Clients in WAIT and WAITAOF.
    pub(crate) waiting: Mutex<Vec<Arc<Client>>>,
    pub(crate) refusals: incompatible::IncompatibleReplicas,
    pub(crate) progress: pace::ReplicaProgress,
    /// The slow replicas that are outside of the in-sync set and need not catch up yet, and true if there are any.
    pub(crate) spared: Mutex<Vec<Process>>,
    pub(crate) has_spared: AtomicBool,
    /// The end of the log at least one heartbeat ago.
    pub(crate) aged_end: AtomicU64,
    /// The replicas that must not be fed, because the disk may have bounds for them.
    pub(crate) bounded: Mutex<BTreeSet<NodeId>>,
    /// Time since which there is a backlog and no replica.
    pub(crate) no_replica_since: Mutex<Option<Instant>>,
    /// Counts of syncs: full, partial, partial ones refused, and rewinds.
    pub(crate) full: AtomicU64,
    pub(crate) partial: AtomicU64,
    pub(crate) refused: AtomicU64,
    pub(crate) rewinds: AtomicU64,
    /// Bytes written to replicas.
    pub(crate) written: AtomicU64,
}

impl Replication {
    /// Counts bytes that were sent to a replica.
    #[inline]
    pub fn has_written(&self, bytes: usize) {
        self.primary.written.fetch_add(bytes as u64, Relaxed);
    }

    /// Replicas by order of arrival.
    pub fn feeds(&self) -> Vec<Arc<Feed>> {
        self.primary.feeds.read().clone()
    }

    /// Returns the index of the worker that should serve a replica's connection; `None` if any will do.
    #[inline]
    pub fn worker_for(&self, feed: &Feed) -> Option<usize> {
        (feed.peer().member.is_some() && feed.is_online()).then(|| self.primary.feeding_worker.index())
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

    /// Registers a connection as a replica, starts its partial or full resync, and returns its feed. `psync` has the
    /// replication id and the next byte wanted, counted from 1.
    ///
    /// # Errors
    /// When it is a member that cannot be fed.
    pub fn serve(
        &self,
        shared: &Arc<Replicated>,
        client: &Arc<Client>,
        peer: ReplconfState,
        psync: Option<(&[u8], i64)>,
    ) -> Result<Arc<Feed>, CommandError> {
        let feed = self.add_feed(shared, client, peer, |feed| self.begin_sync(shared, feed, psync))?;
        if shared.values().replication.repl_diskless_sync_delay.is_none() {
            full_sync::start(shared);
        }
        Ok(feed)
    }

    /// Like `serve`, for a member that has sent these arguments of `NodeCommand::Rewind`.
    ///
    /// # Errors
    /// When the member cannot be fed, or not from its branch point.
    pub fn serve_rewind(
        &self,
        shared: &Arc<Replicated>,
        client: &Arc<Client>,
        peer: ReplconfState,
        arguments: &[&[u8]],
    ) -> Result<Arc<Feed>, CommandError> {
        let (point, stale) = StaleKeys::parse(shared, arguments)
            .filter(|_| peer.member.is_some())
            .ok_or(CommandError::Syntax)?;
        self.add_feed(shared, client, peer, |feed| {
            let cursor = self
                .rewind_point(&[point])
                .filter(|shared| *shared == point)
                .and_then(|_| self.log_cursor_at(point.offset));
            let cursor =
                cursor.ok_or(CommandError::text("ERR the backlog does not have this branch point"))?;
            self.check_position(shared, feed)?;
            patch::start(shared, feed, cursor, stale);
            Ok(())
        })
    }

    /// Returns the number of rewinds that this server has served.
    pub fn rewinds(&self) -> u64 {
        self.primary.rewinds.load(Relaxed)
    }

    /// Registers a replica that may be fed, if `begin` accepts it. The role does not change meanwhile.
    fn add_feed(
        &self,
        shared: &Replicated,
        client: &Arc<Client>,
        peer: ReplconfState,
        begin: impl FnOnce(&Arc<Feed>) -> Result<(), CommandError>,
    ) -> Result<Arc<Feed>, CommandError> {
        let member = peer.member;
        let feed = Arc::new(Feed::new(Arc::clone(client), peer, Arc::clone(&self.backlog), self.now_ms()));
        // Streams belong to an epoch: it does not change before the feed is among those that are closed with it.
        let role = self.deployment.settled_role();
        // The replication id changes with the epoch's record. A replica that resumed before it would keep the old id.
        if matches!(*role, StreamRole::Leads(own) if shared.log.position().0 < own.epoch.0) {
            return Err(CommandError::text("NOMASTERLINK this node is still being promoted"));
        }
        if let Some(member) = &member {
            role.greet(member).map_err(|stranger| CommandError::owned(format!("ERR {stranger}")))?;
            if self.primary.bounded.lock().contains(&NodeId(member.node)) {
                return Err(CommandError::text(
                    "NOMASTERLINK the restart of this replica is not committed yet",
                ));
            }
        }
        // Listed before a snapshot can begin for it, so that `drop_feeds` finds it.
        self.primary.feeds.write().push(Arc::clone(&feed));
        begin(&feed)
            .inspect_err(|_| self.primary.feeds.write().retain(|other| !Arc::ptr_eq(other, &feed)))?;
        drop(role);
        client.set(flag::REPLICA, true);
        *self.primary.no_replica_since.lock() = None;
        self.count_replicas();
        Ok(feed)
    }

    fn begin_sync(
        &self,
        shared: &Replicated,
        feed: &Arc<Feed>,
        psync: Option<(&[u8], i64)>,
    ) -> Result<(), CommandError> {
        let (name, member) = (feed.name(), feed.peer().member);
        let decision = match psync {
            Some((id, wanted)) => self.history.lock().start(id, wanted, self.backlog.range()),
            None => PsyncDecision::Full("it knows SYNC only"),
        };
        if matches!(decision, PsyncDecision::Partial(_)) {
            self.check_position(shared, feed)?;
        }
        match decision {
            PsyncDecision::Partial(offset)
                if (!self.is_watched() || self.backlog.can_resume(offset))
                    && feed.resume(offset, &self.history.lock()) =>
            {
                tracing::info!(
                    "Partial resynchronization request from {name} accepted, from offset {offset}"
                );
                self.primary.partial.fetch_add(1, Relaxed);
            }
            start => {
                let why = if let PsyncDecision::Full(why) = start { why } else { "the backlog begins later" };
                let unasked = psync.is_some_and(|(id, _)| id != b"?");
                self.primary.refused.fetch_add(u64::from(unasked), Relaxed);
                if member.is_some() && unasked {
                    tracing::info!("Partial resynchronization of replica {name} not accepted: {why}");
                    let remedy = self
                        .rewind_point(&feed.peer().history)
                        .map_or(ResyncRemedy::FullSync, ResyncRemedy::Rewind);
                    let first = self.copy.lock().brought.clone().filter(|_| remedy == ResyncRemedy::FullSync);
                    let first = first.map(|first| format!("; {first}")).unwrap_or_default();
                    return Err(CommandError::owned(remedy.reply(why) + &first));
                }
                if psync.is_some() && self.primary.refusals.puts_off(&name) {
                    return Err(CommandError::owned(format!("NOMASTERLINK {}", incompatible::REASON)));
                }
                tracing::info!("Full resync requested by replica {name}: {why}");
                self.primary.full.fetch_add(1, Relaxed);
                self.open_backlog(shared, &shared.values());

                self.primary.gathering.lock().push(Arc::clone(feed));
                self.primary.hurry.notify_one();
            }
        }
        Ok(())
    }

    /// Refuses a member whose position is not the one that this stream has at its offset.
    fn check_position(&self, shared: &Replicated, feed: &Feed) -> Result<(), CommandError> {
        let theirs = feed.peer().member.and(feed.peer().position);
        let both = theirs.and_then(|theirs| Some((theirs, self.position_at(shared, theirs.offset)?)));
        let Some((theirs, ours)) = both.filter(|(theirs, ours)| theirs.contradicts(ours)) else {
            return Ok(());
        };
        let why = format!("its position {theirs} is not the primary's {ours}");
        tracing::error!("Replica {} needs a full sync: {why}", feed.name());
        self.copy.lock().mismatches += 1;
        Err(CommandError::owned(ResyncRemedy::Mismatch.reply(&why)))
    }

    /// Removes a replica whose connection has ended.
    pub(crate) fn leave(&self, feed: &Arc<Feed>) {
        let name = feed.name();
        tracing::info!("Connection with replica {name} lost.");
        // A member reads every format, so it has given a snapshot up for another reason.
        match feed.refused_format().filter(|_| feed.peer().member.is_none()) {
            Some(true) if self.primary.refusals.note(&name) => {
                tracing::warn!("Replica {name}: {}", incompatible::REASON)
            }
            Some(false) => self.primary.refusals.forget(&name),
            _ => {}
        }
        feed.end();
        self.primary.gathering.lock().retain(|other| !Arc::ptr_eq(other, feed));
        let mut feeds = self.primary.feeds.write();
        feeds.retain(|other| !Arc::ptr_eq(other, feed));
        if feeds.is_empty() {
            *self.primary.no_replica_since.lock() = Some(Instant::now());
        }
        let gone = feed.peer().member.filter(|gone| {
            feeds.iter().filter_map(|other| other.peer().member).all(|other| other.node != gone.node)
        });
        drop(feeds);
        if let Some((watcher, member)) = self.deployment.watcher().zip(gone) {
            watcher.disconnected(process(&member));
        }
        self.count_replicas();
    }

    /// Closes the connections of all replicas: their data is not ours any more.
    pub(crate) fn drop_feeds(&self, shared: &Replicated) {
        self.feeds().iter().for_each(|feed| shared.kill(feed.client()));
    }

    /// Closes the connections of replicas that are no nodes of the deployment: what they have is about to be replaced.
    pub(crate) fn drop_external_replicas(&self, shared: &Replicated) {
        let feeds = self.feeds();
        let external = feeds.iter().filter(|feed| feed.peer().member.is_none());
        external.for_each(|feed| shared.kill(feed.client()));
    }

    /// True if importing a snapshot into the log must pause, because a node of the deployment or the disk lags by more
    /// than should stay in memory.
    pub(crate) fn lags(&self, shared: &Replicated) -> bool {
        const LAG_BYTES_MAX: u64 = 32 << 20;
        let end = shared.log.end();
        if self.halts_outside(shared) {
            return true;
        }
        let is_behind =
            |feed: &Arc<Feed>| feed.is_online() && end.saturating_sub(feed.standing().offset) > LAG_BYTES_MAX;
        shared.aof.waiting_bytes() > LAG_BYTES_MAX || self.primary.feeds.read().iter().any(is_behind)
    }

    /// Records the offset that a replica has acknowledged.
    pub fn acknowledged(&self, feed: &Feed, offset: u64, on_disk: Option<u64>) {
        self.acknowledged_ahead(feed, offset, on_disk, offset);
    }

    /// As `acknowledged`, for a member that may have received more than it has applied.
    pub fn acknowledged_ahead(&self, feed: &Feed, offset: u64, on_disk: Option<u64>, received: u64) {
        let took = feed.acknowledge(offset, on_disk, received, self.now());
        if let Some(member) = &feed.peer().member {
            self.deployment
                .watcher()
                .inspect(|watcher| watcher.acked_after(process(member), Epoch(member.epoch), received, took));
            self.wake_spared();
        }
        self.wake_waiting();
    }

    /// Reports to the watcher that a replica is making progress on something that it cannot acknowledge until it is
    /// complete: it has said so, or has read much at once.
    pub fn receives(&self, feed: &Feed) {
        feed.note_part_received();
        if let (Some(watcher), Some(member)) = (self.deployment.watcher(), &feed.peer().member) {
            watcher.receives(process(member), Epoch(member.epoch));
        }
    }

    /// Sets the slow replicas that no reply waits for.
    pub fn set_spared(&self, replicas: &[Process]) {
        replicas.clone_into(&mut self.primary.spared.lock());
        self.wake_spared();
        self.primary.has_spared.store(!replicas.is_empty(), Relaxed);
    }

    /// Returns the offset up to which a replica may be fed. A spared one gets what is committed: if it had more than the in-sync replicas
    /// when this primary fails, writes would wait until it is rewound. It also gets what has waited for long, and so shows that they are slow.
    fn feeding_limit(&self, feed: &Feed) -> Option<u64> {
        let member = feed.peer().member.filter(|_| self.primary.has_spared.load(Relaxed))?;
        let is_spared = self.primary.spared.lock().contains(&process(&member));
        is_spared.then(|| self.backlog.committed().max(self.primary.aged_end.load(Relaxed)))
    }

    /// Wakes the idle connections of replicas while some are spared, because `feeding_limit` may have grown.
    fn wake_spared(&self) {
        if self.primary.has_spared.load(Relaxed) {
            self.primary
                .feeds
                .read()
                .iter()
                .filter(|feed| feed.take_idle())
                .for_each(|feed| feed.client().mailbox.wake());
        }
    }

    /// Stores how much these replicas can have, unless they are still connected. All others may be fed when this returns.
    pub fn bound_absent(&self, shared: &Replicated, mut nodes: BTreeSet<NodeId>) {
        // No feed begins while the role is locked.
        let role = self.deployment.settled_role();
        let StreamRole::Leads(own) = *role else { return };
        for member in self.feeds().iter().filter_map(|feed| feed.peer().member) {
            nodes.remove(&NodeId(member.node));
        }
        self.primary.bounded.lock().extend(&nodes);
        drop(role);
        let end = shared.data_end();
        shared.recovery.update_absent(shared, |bounds| {
            bounds.updated((own.me.incarnation, own.epoch), nodes.iter().copied(), end)
        });
        *self.primary.bounded.lock() = nodes;
    }

    /// Returns the client id of a member's connection while it gets a snapshot.
    pub fn syncing_client(&self, node: NodeId) -> Option<u64> {
        let mut feeds = self.feeds().into_iter().filter(|feed| !feed.is_online());
        feeds
            .rfind(|feed| feed.peer().member.is_some_and(|member| member.node == node.0))
            .map(|feed| feed.client().id)
    }

    /// True if this server has no stream to send to replicas: its link to its primary is down, or its role is
    /// undecided.
    ///
    /// A deployment always has one for its own nodes.
    pub fn has_no_stream(&self, is_member: bool) -> bool {
        if self.deployment.role().leads() {
            return !is_member && self.outside.stream() == OutsideStream::Partial;
        }
        match &*self.replica.link.lock() {
            Some(link) => !link.is_up(),
            None => self.follows(),
        }
    }

    /// Wakes the clients in WAIT and WAITAOF to check their conditions again.
    pub(crate) fn wake_waiting(&self) {
        self.primary.waiting.lock().iter().for_each(|client| client.mailbox.wake());
    }

    /// Returns the number of good replicas (`min_slaves_good_slaves`), and updates the condition `FEW_REPLICAS` from it.
    pub(crate) fn count_replicas(&self) -> usize {
        let feeds = self.primary.feeds.read();
        let standings = feeds.iter().filter(|feed| feed.is_online()).map(|feed| feed.standing());
        self.conditions.count_replicas(standings.collect(), self.now_ms())
    }
}

impl Reader for Replication {
    /// Wakes the replica tasks that wait for new bytes in the backlog.
    fn wake(&self) {
        let feeds = self.primary.feeds.read();
        let mut idle = feeds.iter().filter(|feed| feed.take_idle()).peekable();
        if idle.peek().is_some() {
            wakeups::current_worker()
                .into_iter()
                .for_each(|worker| self.primary.feeding_worker.note_batch(worker));
            wakeups::wake_together(idle.map(|feed| Arc::clone(feed.client())));
        }
        drop(feeds);
        self.deployment.watcher().iter().for_each(|watcher| watcher.appended());
    }
}
