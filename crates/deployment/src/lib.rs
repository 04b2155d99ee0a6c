//! A server as one of a deployment: failover, the Sentinel API that tells of it, clients forwarded to the primary.

pub mod agreed_settings;
pub mod cluster;
pub mod forward;
mod forwarding_state;
pub mod ha;
mod info;
pub mod key_use;
mod other_nodes;
mod role;
mod route_call;
mod routing;
mod secrets;
pub mod sentinel;
pub mod settings;
pub mod subscribers;
pub mod users;
pub mod witness;

pub use info::print;
pub use role::{reported_role, shows_sole_primary};
pub use route_call::{down, route_call};
pub use secrets::SecretFiles;
pub use secrets::follow as follow_secrets;

use cluster::{Broadcast, Migrations, ReplicaMigration};
use forward::Figures;
use ha::Ha;
use redoubt_config::{Config, Routing, Values};
use redoubt_durability::Storage;
use redoubt_engine::core::Core;
use redoubt_engine::monitoring::rates::Totals;
use redoubt_os::listen::RebindSender;
use redoubt_os::worker_activity::Activities;
use redoubt_replicator::{Replicated, Replication};
use redoubt_store::{EvictionPolicy, Garbage};
use sentinel::Sentinel;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use subscribers::SubscriberReports;
use users::AgreedUsers;

/// Everything that the threads of a server share: the state of failover, Sentinel API, forwarding and cluster, and the
/// data, files and replication of the floors below.
pub struct Shared {
    replicated: Arc<Replicated>,
    /// Asks the control thread to listen on other addresses.
    pub control: RebindSender,
    /// Clients forwarded to the primary.
    pub forward: Figures,
    /// Failover, where it is switched on.
    pub ha: Option<Ha>,
    /// State of the Sentinel API, where failover is switched on.
    pub sentinel: Option<Sentinel>,
    /// The way of messages to the other nodes of a cluster.
    pub broadcast: Broadcast,
    /// Tells the other nodes of the subscribers of this one.
    pub(crate) reports: SubscriberReports,
    /// Slots of a cluster that move.
    pub jobs: Migrations,
    /// Copies of shards that can be spared.
    pub(crate) spares: ReplicaMigration,
    /// Users that the deployment has agreed on.
    pub(crate) users: AgreedUsers,
    /// Activity statistics of the workers.
    pub activities: Activities,
}

/// True if clients see the nodes as one server: any node runs their calls, and answers for the clients of all.
pub fn is_one_server(values: &Values) -> bool {
    values.ha.enabled && values.ha.route == Routing::Forward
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
        let gate: Option<Arc<ha::Gate>> = values.enabled.then(Arc::default);
        let core = Arc::new(Core::new(config, garbage, workers, gate.clone()));
        let sentinel = values.enabled.then(Sentinel::default);
        if let Some(sentinel) = &sentinel {
            let hub = Arc::clone(&sentinel.hub);
            core.on_settings(move |values| hub.configure(values));
        }
        if values.enabled {
            let own = Arc::downgrade(&core);
            let follow = move |values: &Values| {
                own.upgrade().into_iter().for_each(|core| core.hub.others().switch(is_one_server(values)));
            };
            follow(&core.values());
            core.on_settings(follow);
        }
        let replication = Arc::new(Replication::new(&core));
        let storage = Storage::new(core, Arc::clone(&replication) as _);
        let replicated = Replicated::new(storage, replication);
        let ha = gate.map(|gate| Ha::new(&values, gate, Arc::clone(&replicated.peers)));
        Shared {
            replicated,
            control: RebindSender::default(),
            forward: Figures::default(),
            ha,
            sentinel,
            broadcast: Broadcast::default(),
            reports: SubscriberReports::default(),
            jobs: Migrations::default(),
            spares: ReplicaMigration::default(),
            users: AgreedUsers::default(),
            activities: Activities::default(),
        }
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
