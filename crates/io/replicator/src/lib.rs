//! Replication, both ways: the backlog that replicas are fed from, their full syncs, and the link to a primary.
//!
//! The decisions are in `redoubt_replication`; here are the sockets, threads and clocks they lack. Offsets of the log are
//! replication offsets.
//!
//! - **A primary** attaches the backlog (a ring) to the log when its first replica comes. A replica's connection is on a worker (`feeding_worker`);
//!   its task copies from the ring what the next write takes (`feed`). So a slow replica costs a cursor and the part of the ring that
//!   it has not read, which `client-output-buffer-limit` bounds. A replica that needs a snapshot waits up to 100 ms for others: all
//!   share one walk over the data, whose bytes go to the sockets as they are made (`full`).
//! - **A replica** has a thread for its link (`link`): handshake, snapshot (stored first, then loaded), then the stream. The bytes of each
//!   command are appended to this server's log as they are, under the locks of the command. So a snapshot taken here has a true
//!   offset, and replicas of this server read the primary's bytes. What clients of a writable replica do is told aside
//!   (`Consumer::aside`): to the append-only file, without an offset, and to no replica.
//! - **The role changes** under `Replication::change`. Whose stream the log is (`Log::set_foreign`) changes while all partitions are held.
//!   Whoever stops a link takes `PrimaryLinkState::busy`: nothing of the primary is applied afterwards. FAILOVER holds and drains writes, waits
//!   until one replica has the last byte, and asks that replica to take over.
//! - **In a deployment** (`deployment`) the control plane decides. A stream belongs to an epoch: both sides say their deployment, shard and
//!   epoch before PSYNC, and close the stream when theirs is another. A primary begins its epoch with a record in the stream
//!   (`PING redoubt-epoch:<n>`), so that whoever has applied it knows the epoch of what it holds.
//! - **A primary outside of the deployment** can be followed by all of it (`external_primary`).
//! - **Places outlive the process** (`restart`): snapshots say stream, offset and epoch in fields of their own, and the append-only file has
//!   a line `#redoubt-place:<stream>:<offset>` wherever its bytes and those of the log do not follow each other.

pub mod apply;
mod backlog;
mod catch_up;
mod client;
#[doc(hidden)]
pub mod compare;
mod copy;
mod cron;
mod cursor;
mod deployment;
pub mod digest;
mod external_primary;
mod external_stream;
mod failover;
mod feed;
mod feeding_worker;
mod full;
mod history_tag;
mod import_file;
mod incompatible;
mod info;
mod link;
#[doc(hidden)]
pub mod loader;
mod pace;
mod restart;
mod rewind;
mod role;
pub mod shared_settings;
mod wait;

pub(crate) use backlog::Backlog;
pub use catch_up::CatchUpStatus;
pub use client::{PendingWait, ReplicaState, WaitCondition};
pub use cron::start as start_cron;
pub use cursor::{LogCursor, LoggedCommand};
pub use deployment::{Membership, Watcher};
pub use failover::{FailoverArgs as FailoverRequest, NOT_A_REPLICA};
pub use feed::{Feed, Refill};
pub use history_tag::HISTORY_BITS;
pub use import_file::ImportFileKeeper;
pub use info::{print, print_as_sole_primary};
pub use link::ReplicaofOutcome;
use redoubt_client::PeerClient;
pub use redoubt_client::{NodeCredentials, NodeLogin};
pub use restart::Origin;
pub use role::ReportedRole;
pub use wait::{NO_APPEND_ONLY_FILE, WaitOutcome};

use link::PrimaryLink;
use redoubt_commands::CommandError;
use redoubt_config::Values;
use redoubt_durability::Storage;
use redoubt_engine::admission::situation::{SharedSituation, Situation};
use redoubt_engine::client::wakeups;
use redoubt_engine::client::{Client, flag};
use redoubt_engine::core::Core;
use redoubt_engine::log::{Consumer, Reader};
use redoubt_locks::{Condvar, Mutex, RwLock};
use redoubt_replication::{
    PsyncDecision, RESYNC, ReplId, ReplIdHistory, ReplconfState, ReplicaAck, good_replicas,
};
use redoubt_store::Txn;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicU64, AtomicUsize, Ordering::Acquire, Ordering::Relaxed, Ordering::Release,
};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// The server's shared state up to the floor of replication: its `Storage` (data and files) and its `Replication`.
pub struct Replicated {
    storage: Arc<Storage>,
    /// Backlog, replicas, the link to a primary.
    pub replication: Arc<Replication>,
    /// Connections to other nodes.
    pub peers: Arc<PeerClient>,
}

impl Deref for Replicated {
    type Target = Arc<Storage>;

    #[inline]
    fn deref(&self) -> &Arc<Storage> {
        &self.storage
    }
}

impl Replicated {
    /// Returns the most bytes of the stream that are kept for a member that is away (`ha-backlog-max`).
    pub fn backlog_max(&self) -> u64 {
        match self.values().ha.backlog_max {
            0 => self.memory.backlog_max(),
            bytes => bytes,
        }
    }

    /// Removes all keys. All partitions are held.
    fn flush_all(&self, txn: &mut Txn<'_>) {
        for db in 0..self.keyspace.databases() {
            txn.flush(db);
        }
        self.own_keys.clear();
        txn.garbage.drain(..).for_each(|garbage| self.free_lazily(garbage));
    }

    /// Connects replication to the log, and subscribes it to changes of settings.
    pub fn new(storage: Arc<Storage>, replication: Arc<Replication>) -> Arc<Replicated> {
        storage.log.set_reader(Arc::clone(&replication) as _);
        let follower = Arc::clone(&replication);
        storage.on_settings(move |values| follower.configure(values));
        Arc::new(Replicated {
            peers: Arc::new(PeerClient::new(Arc::clone(&storage), Arc::clone(&storage.tls))),
            storage,
            replication,
        })
    }
}

/// Admission conditions that apply only to replicas.
const OF_REPLICAS: Situation =
    Situation::READ_ONLY.union(Situation::OWN_WRITES).union(Situation::STALE).union(Situation::LOADING);

/// The state of both sides of replication: replication ids, backlog, the replicas of this server, clients in WAIT, and
/// the link to the primary that it follows.
pub struct Replication {
    situation: Arc<SharedSituation>,
    /// True if there is a backlog, so that commands without data (PUBLISH) must be propagated, too.
    active: AtomicBool,
    history: Mutex<ReplIdHistory>,
    backlog: Arc<Backlog>,
    feeds: RwLock<Vec<Arc<Feed>>>,
    feeding_worker: feeding_worker::FeedingWorker,
    /// Replicas that wait for a snapshot to begin.
    gathering: Mutex<Vec<Arc<Feed>>>,
    /// Notified when the periodic work has something to do that cannot wait.
    hurry: Notify,
    /// Clients in WAIT and WAITAOF.
    waiting: Mutex<Vec<Arc<Client>>>,
    link: Mutex<Option<PrimaryLink>>,
    /// Held while the role changes.
    change: Mutex<()>,
    /// Tells that the role may have changed.
    changes: watch::Sender<()>,
    /// Notified when more is safe on the disk.
    syncs: Mutex<()>,
    synced: Condvar,
    refusals: incompatible::IncompatibleReplicas,
    failover: failover::ManualFailover,
    deployment: deployment::ManagedReplication,
    copy: copy::MemberCopy,
    expected: Mutex<compare::ExpectedSample>,
    outside: external_primary::ExternalPrimary,
    progress: pace::ReplicaProgress,
    /// Time since which there is a backlog and no replica.
    no_replica_since: Mutex<Option<Instant>>,
    /// Database that the stream of a loaded snapshot was at.
    restored_db: AtomicUsize,
    /// Counts of syncs: full, partial, and partial ones refused.
    full: AtomicU64,
    partial: AtomicU64,
    refused: AtomicU64,
    /// Count of the rewinds that this primary has served.
    rewinds: AtomicU64,
    catch_up: catch_up::CatchUpMeter,
    /// Bytes read from the primary and written to replicas.
    read: Arc<AtomicU64>,
    written: AtomicU64,
    /// Time since which a piece of the primary's stream is being applied, on the clock of leases; 0: none is.
    applying: AtomicU64,
    /// Time since which a command of it has arrived only in part (0: none has), and when more of it came last, on the
    /// same clock.
    receiving: (AtomicU64, AtomicU64),
    /// The clock of acknowledgements begins here.
    started: Instant,
}

impl Replication {
    /// Returns a receiver that is notified when this server starts or stops following a primary.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// A primary whose history begins with an id of its own.
    pub fn new(core: &Arc<Core>) -> Replication {
        Replication {
            situation: Arc::clone(&core.situation),
            active: AtomicBool::new(false),
            history: Mutex::new(ReplIdHistory::new(new_id())),
            backlog: Arc::new(Backlog::new(core)),
            feeds: RwLock::default(),
            feeding_worker: feeding_worker::FeedingWorker::default(),
            gathering: Mutex::default(),
            hurry: Notify::new(),
            waiting: Mutex::default(),
            link: Mutex::default(),
            change: Mutex::default(),
            changes: watch::Sender::default(),
            syncs: Mutex::default(),
            synced: Condvar::new(),
            refusals: incompatible::IncompatibleReplicas::default(),
            failover: failover::ManualFailover::default(),
            deployment: deployment::ManagedReplication::default(),
            copy: copy::MemberCopy::default(),
            expected: Mutex::default(),
            outside: external_primary::ExternalPrimary::default(),
            progress: pace::ReplicaProgress::default(),
            no_replica_since: Mutex::default(),
            restored_db: AtomicUsize::new(0),
            full: AtomicU64::new(0),
            partial: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            rewinds: AtomicU64::new(0),
            catch_up: Default::default(),
            read: Arc::default(),
            written: AtomicU64::new(0),
            applying: AtomicU64::new(0),
            receiving: Default::default(),
            started: Instant::now(),
        }
    }

    /// Does something while nobody can look at the backlog.
    #[doc(hidden)]
    pub fn while_backlog_is_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        self.backlog.while_locked(work)
    }

    /// True if a link to a primary exists or is being made.
    pub fn is_linked(&self) -> bool {
        self.link.lock().is_some()
    }

    /// Bytes (read from the primary, written to replicas).
    #[inline]
    pub fn traffic(&self) -> (u64, u64) {
        (self.read.load(Relaxed), self.written.load(Relaxed))
    }

    /// Counts bytes that were sent to a replica.
    #[inline]
    pub fn has_written(&self, bytes: usize) {
        self.written.fetch_add(bytes as u64, Relaxed);
    }

    /// Resets the counters of syncs and bytes.
    pub fn reset_counts(&self) {
        for counter in [&self.full, &self.partial, &self.refused, &self.rewinds, &*self.read, &self.written] {
            counter.store(0, Relaxed);
        }
    }

    /// True if this server is a replica, whose keys expire only on the primary's command.
    #[inline]
    pub(crate) fn follows(&self) -> bool {
        self.situation.any(Situation::FOLLOWS)
    }

    /// Updates the conditions `READ_ONLY` and `OWN_WRITES` from the role and the settings.
    fn set_replica_gates(&self, values: &Values) {
        let (follows, read_only) = (self.follows(), self.is_read_only(values));
        self.situation.set(Situation::READ_ONLY, follows && read_only);
        self.situation.set(Situation::OWN_WRITES, follows && !read_only);
    }

    /// True while there is a backlog, so that commands that change no data (PUBLISH) are replicated too.
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.active.load(Relaxed)
    }

    /// Time since the start.
    #[inline]
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Milliseconds since the start.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.now().as_millis() as u64
    }

    /// Replicas by order of arrival.
    pub fn feeds(&self) -> Vec<Arc<Feed>> {
        self.feeds.read().clone()
    }

    /// Returns the index of the worker that should serve a replica's connection; `None` if any will do.
    #[inline]
    pub fn worker_for(&self, feed: &Feed) -> Option<usize> {
        (feed.peer().member.is_some() && feed.is_online()).then(|| self.feeding_worker.index())
    }

    /// Creates the backlog if there is none. A new backlog gets a new replication id, unless this server follows a primary.
    fn open_backlog(&self, shared: &Replicated, values: &Values) {
        let mut history = self.history.lock();
        if self.active.load(Acquire) {
            return;
        }
        if !self.follows() {
            history.restart(new_id());
        }
        let consumer: Arc<dyn Consumer> = Arc::clone(&self.backlog) as _;
        let start = shared.log.attach(consumer, None);
        self.backlog.open(start, values.replication.repl_backlog_size);
        self.active.store(true, Release);
        shared.log.set_read(true);
    }

    /// Frees the backlog and takes a new replication id. Used when no replica has needed it for long.
    fn close_backlog(&self, shared: &Replicated) {
        let mut history = self.history.lock();
        let consumer: Arc<dyn Consumer> = Arc::clone(&self.backlog) as _;
        shared.log.detach(&consumer);
        self.backlog.close();
        self.active.store(false, Release);
        shared.log.set_read(false);
        // What is written from now on is in no backlog: nobody may think it was.
        history.restart(new_id());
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
            full::start(shared);
        }
        Ok(feed)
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
        if matches!(*role, deployment::StreamRole::Leads(own) if shared.log.position().0 < own.epoch.0) {
            return Err(CommandError::text("NOMASTERLINK this node is still being promoted"));
        }
        if let Some(member) = &member {
            role.greet(member).map_err(|stranger| CommandError::owned(format!("ERR {stranger}")))?;
            if self.copy.bounded.lock().contains(&redoubt_ha::NodeId(member.node)) {
                return Err(CommandError::text(
                    "NOMASTERLINK the restart of this replica is not committed yet",
                ));
            }
        }
        // Listed before a snapshot can begin for it, so that `drop_feeds` finds it.
        self.feeds.write().push(Arc::clone(&feed));
        begin(&feed).inspect_err(|_| self.feeds.write().retain(|other| !Arc::ptr_eq(other, &feed)))?;
        drop(role);
        client.set(flag::REPLICA, true);
        *self.no_replica_since.lock() = None;
        self.count_replicas(&shared.values());
        Ok(feed)
    }

    fn begin_sync(
        &self,
        shared: &Replicated,
        feed: &Arc<Feed>,
        psync: Option<(&[u8], i64)>,
    ) -> Result<(), CommandError> {
        let (name, member) = (feed.name(), feed.peer().member);
        match self.decide(psync) {
            PsyncDecision::Partial(offset)
                if (!self.is_watched() || self.backlog.can_resume(offset))
                    && feed.resume(offset, &self.history.lock()) =>
            {
                tracing::info!(
                    "Partial resynchronization request from {name} accepted, from offset {offset}"
                );
                self.partial.fetch_add(1, Relaxed);
            }
            start => {
                let why = if let PsyncDecision::Full(why) = start { why } else { "the backlog begins later" };
                let unasked = psync.is_some_and(|(id, _)| id != b"?");
                self.refused.fetch_add(u64::from(unasked), Relaxed);
                if member.is_some() && unasked {
                    tracing::info!("Partial resynchronization of replica {name} not accepted: {why}");
                    let offer = self
                        .rewind_point(&feed.peer().history)
                        .map(|point| format!("; {point}"))
                        .unwrap_or_default();
                    return Err(CommandError::owned(format!("{RESYNC} {why}{offer}")));
                }
                if psync.is_some() && self.refusals.puts_off(&name) {
                    return Err(CommandError::owned(format!("NOMASTERLINK {}", incompatible::REASON)));
                }
                tracing::info!("Full resync requested by replica {name}: {why}");
                self.full.fetch_add(1, Relaxed);
                self.open_backlog(shared, &shared.values());

                self.gathering.lock().push(Arc::clone(feed));
                self.hurry.notify_one();
            }
        }
        Ok(())
    }

    fn decide(&self, psync: Option<(&[u8], i64)>) -> PsyncDecision {
        match psync {
            Some((id, wanted)) => self.history.lock().start(id, wanted, self.backlog.range()),
            None => PsyncDecision::Full("it knows SYNC only"),
        }
    }

    /// Removes a replica whose connection has ended.
    pub(crate) fn leave(&self, shared: &Replicated, feed: &Arc<Feed>) {
        let name = feed.name();
        tracing::info!("Connection with replica {name} lost.");
        match feed.refused_format() {
            Some(true) if self.refusals.note(&name) => {
                tracing::warn!("Replica {name}: {}", incompatible::REASON)
            }
            Some(false) => self.refusals.forget(&name),
            _ => {}
        }
        feed.end();
        self.gathering.lock().retain(|other| !Arc::ptr_eq(other, feed));
        let mut feeds = self.feeds.write();
        feeds.retain(|other| !Arc::ptr_eq(other, feed));
        if feeds.is_empty() {
            *self.no_replica_since.lock() = Some(Instant::now());
        }
        let gone = feed.peer().member.filter(|gone| {
            feeds.iter().filter_map(|other| other.peer().member).all(|other| other.node != gone.node)
        });
        drop(feeds);
        if let Some((watcher, member)) = self.deployment.watcher().zip(gone) {
            watcher.disconnected(deployment::process(&member));
        }
        self.count_replicas(&shared.values());
    }

    /// Closes the connections of all replicas: their data is not ours any more.
    fn drop_feeds(&self, shared: &Replicated) {
        self.feeds().iter().for_each(|feed| shared.kill(feed.client()));
    }

    /// Closes the connections of replicas that are no nodes of the deployment: what they have is about to be replaced.
    fn drop_external_replicas(&self, shared: &Replicated) {
        let feeds = self.feeds();
        let external = feeds.iter().filter(|feed| feed.peer().member.is_none());
        external.for_each(|feed| shared.kill(feed.client()));
    }

    /// True if importing a snapshot into the log must pause, because a node of the deployment or the disk lags by more
    /// than should stay in memory.
    fn lags(&self, shared: &Replicated) -> bool {
        const LAG_BYTES_MAX: u64 = 32 << 20;
        let end = shared.log.end();
        if self.halts_outside(shared) {
            return true;
        }
        let is_behind =
            |feed: &Arc<Feed>| feed.is_online() && end.saturating_sub(feed.standing().offset) > LAG_BYTES_MAX;
        shared.aof.waiting_bytes() > LAG_BYTES_MAX || self.feeds.read().iter().any(is_behind)
    }

    /// Records the offset that a replica has acknowledged.
    pub fn acknowledged(&self, feed: &Feed, offset: u64, on_disk: Option<u64>) {
        self.acknowledged_ahead(feed, offset, on_disk, offset);
    }

    /// As `acknowledged`, for a member that may have received more than it has applied.
    #[doc(hidden)]
    pub fn acknowledged_ahead(&self, feed: &Feed, offset: u64, on_disk: Option<u64>, received: u64) {
        let took = feed.acknowledge(offset, on_disk, received, self.now());
        if let Some(member) = &feed.peer().member {
            self.confirmed(member, received, took);
        }
        self.wake_waiting();
    }

    /// Blocks until the append-only file is synced up to `offset`, or is off, or `enough` returns true; at most for
    /// `within`.
    fn await_sync(&self, shared: &Replicated, offset: u64, within: Duration, enough: impl Fn() -> bool) {
        const LOOK_EVERY: Duration = Duration::from_millis(50);
        let until = Instant::now() + within;
        let mut syncs = self.syncs.lock();
        while shared.fsynced_offset().is_some_and(|synced| synced < offset) && !enough() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            self.synced.wait_for(&mut syncs, left.min(LOOK_EVERY));
        }
    }

    /// Wakes the clients in WAIT and WAITAOF to check their conditions again.
    pub(crate) fn wake_waiting(&self) {
        self.waiting.lock().iter().for_each(|client| client.mailbox.wake());
    }

    /// Returns the number of good replicas (`min_slaves_good_slaves`), and updates the condition `FEW_REPLICAS` from it.
    fn count_replicas(&self, values: &Values) -> usize {
        let now = self.now_ms();
        let feeds = self.feeds.read();
        let standings: Vec<ReplicaAck> =
            feeds.iter().filter(|feed| feed.is_online()).map(|feed| feed.standing()).collect();
        let good = good_replicas(standings, values.replication.min_replicas_max_lag, now);
        let limited =
            values.replication.min_replicas_to_write != 0 && values.replication.min_replicas_max_lag != 0;
        self.situation.set(
            Situation::FEW_REPLICAS,
            limited && !self.follows() && good < values.replication.min_replicas_to_write,
        );
        good
    }

    /// Applies changed settings: the size of the backlog, and the conditions that depend on replication.
    pub(crate) fn configure(&self, values: &Values) {
        self.backlog.resize(values.replication.repl_backlog_size);
        self.set_replica_gates(values);
        self.count_replicas(values);
        self.refresh_stale(values);
    }

    /// Updates the condition `STALE`, under which a replica with a broken link does not answer.
    fn refresh_stale(&self, values: &Values) {
        let linked = self.link.lock().as_ref().is_none_or(PrimaryLink::is_up);
        self.situation.set(Situation::STALE, !linked && !values.replication.replica_serve_stale_data);
    }
}

impl Reader for Replication {
    /// Wakes the replica tasks that wait for new bytes in the backlog.
    fn wake(&self) {
        let feeds = self.feeds.read();
        let mut idle = feeds.iter().filter(|feed| feed.take_idle()).peekable();
        if idle.peek().is_some() {
            wakeups::current_worker().into_iter().for_each(|worker| self.feeding_worker.note_batch(worker));
            wakeups::wake_together(idle.map(|feed| Arc::clone(feed.client())));
        }
        drop(feeds);
        self.deployment.watcher().iter().for_each(|watcher| watcher.appended());
    }
}

/// Returns a new random replication id.
fn new_id() -> ReplId {
    let mut rng = fastrand::Rng::new();
    ReplId::from_digits(|| rng.u8(0..16))
}
