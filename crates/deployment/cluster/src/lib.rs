//! This node as one of a cluster: 16384 hash slots, dealt out to shards.
//!
//! Nothing is decided here. Who has which slots is a fact that all nodes agree on, as who leads a shard is.
//!
//! - `broadcast`: messages of PUBLISH on their way to the other nodes.
//! - `libraries`, `offered_code`: functions and scripts for a shard that gets slots.
//! - `moving`: slots on their way to another shard.
//! - `names`: what nodes are called.
//! - `shard_calls`: calls to the primaries of all shards.
//! - `slot_stream`: the connection on which slots move.
//! - `describe`: the cluster in the words of CLUSTER NODES, SLOTS, SHARDS and INFO.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod agreed_indexes;
mod broadcast;
mod describe;
mod index_reconciler;
mod libraries;
mod moving;
mod names;
mod offered_code;
mod shard_calls;
mod slot_stream;

pub use describe::{ClusterDescription, shard_id};
pub use index_reconciler::reconcile_indexes;
pub use libraries::{LibraryFetcher, fetch_libraries, fetch_libraries_later};
pub use moving::Migrations;
pub use moving::StoreRequest;
pub use moving::{
    ComparedKeys, MigrationPlan, VOID, clean, compare_import, new_name, rebalance, removal_report,
    room_report, seal_import, weight_report,
};
pub use names::announce_name;
pub use shard_calls::AllShards;

use redoubt_engine::core::Core;
use redoubt_node::Ha;
use redoubt_replicator::Replicated;
use std::sync::Arc;

/// The parts of a node that the cluster works with.
pub struct ClusterContext {
    core: Arc<Core>,
    /// For the changes of migrating slots, and their acknowledgements.
    replicated: Arc<Replicated>,
    ha: Ha,
    migrations: Arc<Migrations>,
    broadcast: broadcast::Broadcast,
}

impl ClusterContext {
    /// Creates the context of a node that has not started.
    pub fn new(replicated: Arc<Replicated>, ha: Ha, migrations: Arc<Migrations>) -> Arc<ClusterContext> {
        let context = Arc::new(ClusterContext {
            core: Arc::clone(&replicated),
            replicated,
            ha,
            migrations,
            broadcast: Default::default(),
        });
        let own = Arc::downgrade(&context);
        context.ha.on_handover(move || own.upgrade().iter().for_each(|own| own.broadcast.flush(&own.ha)));
        context
    }

    /// Sends a published message to the other nodes.
    pub fn broadcast(self: &Arc<Self>, channel: &[u8], message: &[u8]) {
        self.broadcast.send(self, channel, message);
    }
}
