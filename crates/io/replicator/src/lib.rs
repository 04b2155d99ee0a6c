//! Replication, both ways: the backlog that replicas are fed from, their full syncs, and the link to a primary.
//!
//! The decisions are in `redoubt_replication`; here are the sockets, threads and clocks they lack. Offsets of the log are
//! replication offsets.
//!
//! - `stream`: the backlog, a ring that is attached to the log when the first replica comes, and the readers of its commands.
//! - `primary`: the replicas of this server. A replica's connection is on a worker, and copies from the ring what the next write takes. So
//!   a slow replica costs a cursor and the part of the ring that it has not read. Replicas that need a snapshot share one walk over the data.
//! - `link`: the state and the socket of a link to a primary, for the next two.
//! - `replica`: the thread that follows a primary. The bytes of each command are appended to this server's log as they are, under the locks
//!   of the command. So a snapshot taken here has a true position, and replicas of this server read the primary's bytes. The writes of a
//!   writable replica's clients go only to the append-only file (`Consumer::aside`).
//! - `outside`: a deployment that follows a primary outside of it.
//! - `conditions`: which calls the role, the links and the settings refuse.
//! - `copy`: the state of this server's data, their position in files, and the one routine that replaces them.
//! - `role`: changes of role, by a command or by the control plane of a deployment. They hold `Replication::change`. Whoever stops a link
//!   takes `PrimaryLinkState::busy`, so nothing of the primary is applied afterwards.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod apply;
pub mod compare;
mod conditions;
mod copy;
pub mod digest;
mod info;
mod link;
mod outside;
mod primary;
mod replica;
mod role;
pub mod shared_settings;
mod stream;

pub use copy::origin::Origin;
pub use info::{print, print_as_sole_primary};
pub use link::catch_up::CatchUpStatus;
pub use outside::import_file::ImportFileKeeper;
pub use primary::client::{PendingWait, ReplicaState, WaitCondition};
pub use primary::cron::start as start_cron;
pub use primary::failover::{FailoverArgs as FailoverRequest, NOT_A_REPLICA};
pub use primary::feed::{Feed, Refill};
pub use primary::wait::{NO_APPEND_ONLY_FILE, WaitOutcome};
pub use redoubt_client::{NodeCredentials, NodeLogin};
pub use redoubt_durability::loader;
pub use role::reported::ReportedRole;
pub use role::single::ReplicaofOutcome;
pub use role::{Membership, Watcher};
pub use stream::cursor::{LogCursor, LoggedCommand};
pub use stream::history_tag::HISTORY_BITS;

use redoubt_client::PeerClient;
use redoubt_config::Values;
use redoubt_durability::Storage;
use redoubt_engine::admission::situation::{SharedSituation, Situation};
use redoubt_engine::core::Core;
use redoubt_locks::Mutex;
use redoubt_replication::{ReplId, ReplIdHistory};
use redoubt_store::Txn;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use stream::backlog::Backlog;
use tokio::sync::watch;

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
    ///
    /// Other data are loaded next. If the machine has no room for both, the old ones are freed here, because the thread that frees lazily
    /// may be slower than the load.
    fn flush_all(&self, txn: &mut Txn<'_>) {
        for db in 0..self.keyspace.databases() {
            txn.flush(db);
        }
        self.own_keys.clear();
        if self.memory.room().is_some_and(|room| room >= self.memory.used()) {
            txn.garbage.drain(..).for_each(|garbage| self.free_lazily(garbage));
        } else {
            self.memory.report();
            txn.garbage.clear();
            self.memory.report();
            // jemalloc does not split a large free range for small blocks, so the load would take new pages beside the old ones.
            redoubt_engine::data::memory::purge();
        }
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

/// The state of replication: the stream, and the parts that the modules of this crate own.
pub struct Replication {
    situation: Arc<SharedSituation>,
    conditions: conditions::Conditions,
    history: Mutex<ReplIdHistory>,
    backlog: Arc<Backlog>,
    primary: primary::PrimarySide,
    replica: replica::ReplicaSide,
    outside: outside::ExternalPrimary,
    copy: Mutex<copy::MemberCopy>,
    deployment: role::ManagedReplication,
    failover: primary::failover::ManualFailover,
    /// Held while the role changes.
    change: Mutex<()>,
    /// Tells that the role may have changed.
    changes: watch::Sender<()>,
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
            conditions: conditions::Conditions::new(Arc::clone(&core.situation), &core.values()),
            history: Mutex::new(ReplIdHistory::new(new_id())),
            backlog: Arc::new(Backlog::new(core)),
            primary: Default::default(),
            replica: Default::default(),
            outside: Default::default(),
            copy: Mutex::default(),
            deployment: Default::default(),
            failover: Default::default(),
            change: Mutex::default(),
            changes: watch::Sender::default(),
            started: Instant::now(),
        }
    }

    /// Bytes (read from the primary, written to replicas).
    #[inline]
    pub fn traffic(&self) -> (u64, u64) {
        (self.replica.read.load(Relaxed), self.primary.written.load(Relaxed))
    }

    /// Resets the counters of syncs and bytes.
    pub fn reset_counts(&self) {
        let primary::PrimarySide { full, partial, refused, rewinds, written, .. } = &self.primary;
        for counter in [full, partial, refused, rewinds, written, &*self.replica.read] {
            counter.store(0, Relaxed);
        }
    }

    /// True if this server is a replica, whose keys expire only on the primary's command.
    #[inline]
    pub(crate) fn follows(&self) -> bool {
        self.situation.any(Situation::FOLLOWS)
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

    /// Applies changed settings: the size of the backlog, and the conditions that depend on replication.
    pub(crate) fn configure(&self, values: &Values) {
        self.backlog.configure(values);
        self.count_replicas();
        self.conditions.configure(values);
    }
}

/// Returns a new random replication id.
fn new_id() -> ReplId {
    let mut rng = fastrand::Rng::new();
    ReplId::from_digits(|| rng.u8(0..16))
}
