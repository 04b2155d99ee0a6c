//! Built-in failover. `redoubt_ha` decides, and this crate adds the clocks, sockets, files and threads.
//!
//! - `driver`: one task on the control thread that tells the node (`redoubt_ha::node`) of Raft's entries, messages, acknowledgements
//!   and time, and carries out what the node decides.
//! - `commit`: the commit offset, which the threads that read acknowledgements advance.
//! - `data`: a thread that becomes primary or replica when the driver says so, because that may block.
//! - `logins` tells the ports which nodes to admit, as `key` and `password` decide.
//! - `seeking` finds the other nodes. `agreed_state` puts the users and settings that they have agreed on into effect, and `settings`
//!   what follows from those for the data. `leader_contact` tells which of them come late, and `files` proposes the edits of this node's files.
//! - `own_address` and `follow_address` decide the addresses that the node announces, and `shape` names the settings that must be equal on all nodes.
//! - `measures` follows the times of disks and links, and `outage` names the cause of a time without a primary.
//! - `port_probes` checks the client ports of other members, and `contacts` closes what the verdicts on them end.
//! - `losses` records when acknowledged writes may have been lost.
//! - `standby` watches the source of a deployment that follows another.
//! - `orchestration`: a node whose orchestrator says how many nodes there are to be.
//! - `agreed_settings` and `users` commit changes for clients, and `key_use` keeps the replicas ready to evict.

mod address;
pub mod agreed_settings;
mod agreed_state;
mod commit;
mod compat;
mod contacts;
mod damage;
mod data;
mod default_persistence;
mod driver;
mod encryption;
mod endless_script;
mod events;
#[doc(hidden)]
pub mod files;
mod follow_address;
mod founding;
mod key;
pub mod key_use;
mod leader_contact;
mod logins;
#[doc(hidden)]
pub mod losses;
mod manual_cluster;
mod measures;
mod node_ports;
mod orchestration;
mod outage;
mod own_address;
mod password;
mod peers;
mod port_probes;
mod publish_view;
mod published;
mod seeking;
mod settings;
mod shape;
pub mod standby;
mod start;
pub mod users;
pub mod verification;
mod watchdog;
mod workload_reports;

#[doc(hidden)]
pub use agreed_state::logins_admitted;
pub use default_persistence::choose_persistence;
pub use key::hex;
pub use node_ports::PORT_QUESTION;
pub use orchestration::{FailoverHost, Orchestrator, WorkloadFollower};
pub use peers::new_name;
pub use settings::FOLLOW;
pub use start::{ReadyNode, know_oneself, start};
pub use workload_reports::NodeWorkload;

use redoubt_node::Ha;
use redoubt_replicator::Replicated;
use std::sync::Arc;

/// The parts of a node that failover works with.
pub struct FailoverContext {
    /// The data with their files and replication.
    server: Arc<Replicated>,
    ha: Ha,
    agreed: agreed_state::AgreedState,
    files: files::NodeFiles,
    standby: redoubt_locks::Mutex<Option<standby::StandbyStatus>>,
    verification: verification::Verification,
    workload: redoubt_locks::Mutex<workload_reports::SharedWorkload>,
    /// The addresses to which the port for nodes has yet to move.
    bound: redoubt_locks::Mutex<Option<Vec<std::net::IpAddr>>>,
}

impl FailoverContext {
    /// Creates the context of a node that has not started.
    pub fn new(server: Arc<Replicated>, ha: Ha) -> Arc<FailoverContext> {
        Arc::new(FailoverContext {
            server,
            ha,
            agreed: agreed_state::AgreedState::default(),
            files: files::NodeFiles::default(),
            verification: verification::Verification::default(),
            workload: Default::default(),
            standby: Default::default(),
            bound: Default::default(),
        })
    }

    /// Makes the port for nodes follow the client ports to these addresses.
    pub fn listen_at(&self, ips: Vec<std::net::IpAddr>) {
        *self.bound.lock() = Some(ips);
    }
}

/// Starts the periodic checks of the copies and of a followed source, and the proposal of edits of files, as far as they are due.
pub fn start_due_checks(context: &Arc<FailoverContext>) {
    verification::start_if_due(context);
    standby::start_if_due(context);
    agreed_state::propose_edits_if_due(context);
}
