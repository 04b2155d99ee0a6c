//! This node as one of a cluster: 16384 hash slots, dealt out to shards.
//!
//! Nothing is decided here. Who has which slots is a fact that all nodes agree on, as who leads a shard is.
//!
//! - `broadcast`: messages of PUBLISH on their way to the other nodes.
//! - `libraries`, `offered_code`: functions and scripts for a shard that gets slots.
//! - `moving`: slots on their way to another shard.
//! - `names`: what nodes are called.
//! - `shard_calls`: calls to the primaries of all shards.
//! - `slot_route`: where commands on keys of a hash slot go.
//! - `describe`: the cluster in the words of CLUSTER NODES, SLOTS, SHARDS and INFO.

mod agreed_indexes;
mod broadcast;
mod describe;
mod index_reconciler;
mod libraries;
mod moving;
mod names;
mod offered_code;
mod shard_calls;
mod slot_route;
mod slot_stream;

pub(crate) use broadcast::Broadcast;
pub use describe::{ClusterDescription, shard_id};
pub use index_reconciler::reconcile_indexes;
pub use libraries::{LibraryFetcher, fetch_libraries, fetch_libraries_later};
pub use moving::{
    ComparedKeys, MigrationPlan, VOID, clean, compare_import, empty, new_name, rebalance, seal_import,
    use_spares,
};
pub(crate) use moving::{Migrations, ReplicaMigration};
pub use names::announce_name;
pub use shard_calls::AllShards;
pub use slot_route::moved;
pub(crate) use slot_route::{LATE, place_while_moving, redirection, slot_route};
