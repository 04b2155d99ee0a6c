//! The state that all threads of a server share.

use crate::arenas::ServerArenas;
use redoubt_cluster::{ClusterContext, Migrations};
use redoubt_commands::CommandError;
use redoubt_engine::admission::gate::Gate;
use redoubt_failover::files::ServerFiles;
use redoubt_failover::{FailoverContext, FailoverHost};
use redoubt_forwarding::{Figures, ForwardingContext};
use redoubt_node::Ha;
use redoubt_sentinel::Sentinel;

use redoubt_config::{Config, Values};
use redoubt_durability::Storage;
use redoubt_engine::core::Core;
use redoubt_engine::monitoring::rates::Totals;
use redoubt_os::worker_activity::Activities;
use redoubt_replicator::{Replicated, Replication};
use redoubt_store::{EvictionPolicy, Garbage};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Everything that the threads of a server share: the state of failover, Sentinel API, forwarding and cluster, and the
/// data, files and replication of the floors below.
pub struct Shared {
    replicated: Arc<Replicated>,
    /// Clients forwarded to the primary.
    pub forward: Arc<Figures>,
    /// Failover, where it is switched on.
    pub ha: Option<Ha>,
    /// State of the Sentinel API, where failover is switched on.
    pub sentinel: Option<Sentinel>,
    /// Slots of a cluster that move.
    pub jobs: Arc<Migrations>,
    pub(crate) node: Option<NodeContexts>,
    /// Activity statistics of the workers.
    pub activities: Activities,
    /// The files with users and settings.
    pub(crate) files: ServerFiles,
    /// True while the password file cannot be read or is empty.
    pub(crate) lacks_password_file: std::sync::atomic::AtomicBool,
    /// True while the users file cannot be read or has a fault.
    pub(crate) has_refused_users_file: std::sync::atomic::AtomicBool,
    /// The arenas of an embedded server. They are last, so that they outlast its data.
    arenas: std::sync::OnceLock<Arc<ServerArenas>>,
}

/// The subsystems that a server has if failover is on.
pub(crate) struct NodeContexts {
    pub(crate) failover: Arc<FailoverContext>,
    pub(crate) forwarding: Arc<ForwardingContext>,
    pub(crate) cluster: Arc<ClusterContext>,
}

impl FailoverHost for Shared {
    fn failover_context(&self) -> Option<&Arc<FailoverContext>> {
        self.node.as_ref().map(|node| &node.failover)
    }
}

impl Deref for Shared {
    type Target = Arc<Replicated>;

    #[inline]
    fn deref(&self) -> &Arc<Replicated> {
        &self.replicated
    }
}

impl Shared {
    /// State of a server that has not opened its sockets.
    pub fn new(config: Config, garbage: std::sync::mpsc::Sender<Garbage>, workers: usize) -> Shared {
        let values = config.values().ha;
        let gate: Option<Arc<Gate>> = values.enabled.then(Arc::default);
        let core = Arc::new(Core::new(config, garbage, workers, gate.clone()));
        let sentinel = values.enabled.then(Sentinel::default);
        if let Some(sentinel) = &sentinel {
            let hub = Arc::clone(&sentinel.hub);
            core.on_settings(move |values| hub.configure(values));
        }
        let replication = Arc::new(Replication::new(&core));
        let storage = Storage::new(core, Arc::clone(&replication) as _);
        let replicated = Replicated::new(storage, replication);
        let ha = gate.map(|gate| Ha::new(&values, gate, Arc::clone(&replicated.peers)));
        let (forward, jobs) = (Arc::default(), Arc::default());
        let node = ha.as_ref().map(|ha| NodeContexts {
            failover: FailoverContext::new(Arc::clone(&replicated), ha.clone()),
            forwarding: ForwardingContext::new(Arc::clone(&replicated), ha.clone(), Arc::clone(&forward)),
            cluster: ClusterContext::new(Arc::clone(&replicated), ha.clone(), Arc::clone(&jobs)),
        });
        Shared {
            files: ServerFiles::new(&replicated, node.as_ref().map(|node| &node.failover)),
            replicated,
            forward,
            ha,
            sentinel,
            jobs,
            node,
            activities: Activities::default(),
            lacks_password_file: false.into(),
            has_refused_users_file: false.into(),
            arenas: Default::default(),
        }
    }

    /// Makes `maxmemory` and INFO count the memory of these arenas, and not that of the process.
    pub(crate) fn count_only(&self, arenas: Arc<ServerArenas>) {
        self.memory.count_arenas(self.arenas.get_or_init(|| arenas).numbers());
    }

    /// Runs work of the server on a thread of its program, so that its memory and the threads that it starts count as the server's.
    pub(crate) fn run_inside<T>(&self, work: impl FnOnce() -> T) -> T {
        match self.arenas.get() {
            Some(arenas) => arenas.run(work),
            None => work(),
        }
    }

    /// Returns the subsystems for a command that only a node runs.
    pub(crate) fn node(&self) -> Result<&NodeContexts, CommandError> {
        self.node.as_ref().ok_or(CommandError::NO_CLUSTER)
    }

    /// True if this node is the primary of its shard and has a lease.
    #[inline]
    pub fn serves(&self) -> bool {
        self.ha.as_ref().is_some_and(|ha| ha.gate.is_serving())
    }

    /// Returns the eviction policy (`maxmemory-policy`).
    pub fn eviction_policy(values: &Values) -> EvictionPolicy {
        Core::eviction_policy(values)
    }

    /// The state that the engine works with.
    #[inline]
    pub fn core(&self) -> Arc<Core> {
        let core: &Arc<Core> = self;
        Arc::clone(core)
    }

    /// Commands run and bytes moved since the start.
    pub fn totals(&self) -> Totals {
        let (gone_in, gone_out) = self.stats.closed_bytes();
        let (net_in, net_out) = self.live_bytes();
        let (repl_in, repl_out) = self.replication.traffic();
        let activity = self.activities.totals(false);
        Totals {
            commands: self.stats.commands_processed(),
            net_in: gone_in.wrapping_add(net_in),
            net_out: gone_out.wrapping_add(net_out),
            repl_in,
            repl_out,
            cycles: activity.cycles,
            busy_micros: activity.busy_micros,
        }
    }

    /// Resets the server's statistics, for CONFIG RESETSTAT.
    pub fn reset_stats(&self) {
        let (net_in, net_out) = self.live_bytes();
        self.stats.reset(net_in, net_out);
        self.replication.reset_counts();
        self.lazy_freed.done.store(0, Relaxed);
        self.acl.reset_counts();
        self.memory.reset_exceeded();
        self.defrag.reset();
    }
}
