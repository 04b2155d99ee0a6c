//! Keeps the search indexes of each shard at the definitions that the nodes have agreed on.

use super::agreed_indexes::agree;
use super::shard_calls::AllShards;
use crate::ClusterContext;
use redoubt_commands::families::search::agreement::change_agreed;
use redoubt_store::search::{AgreedDefinitions, CatalogStanding, OwnedCall};
use std::sync::Arc;
use std::time::Duration;

/// Pause after an attempt that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Keeps this node's shard at the agreed definitions, and has the others agree to a flush. A job runs only while they differ.
pub fn reconcile_indexes(context: &Arc<ClusterContext>) {
    if context.core.slots.is_none() || context.core.background.is_busy("search-indexes") {
        return;
    }
    let (indexes, is_sharded) = (context.core.keyspace.indexes(), !context.core.keyspace.hidden().is_empty());
    let agreed = indexes.agreed();
    let is_needed = match &agreed.calls {
        None => is_sharded && !indexes.catalog().is_empty(),
        Some(calls) => !is_at(context, agreed.version, calls) || !is_sharded,
    };
    if !is_needed || !leads_slots(context) {
        return;
    }
    let context = Arc::clone(context);
    Arc::clone(&context.core).in_background("search-indexes", move || {
        let outcome = match is_sharded {
            true => {
                change_agreed(context.core.keyspace.indexes(), &AllShards(Arc::clone(&context)), |_| Ok(()))
            }
            // A shard with all slots changes its indexes by itself.
            false => {
                agree(&context, &AgreedDefinitions { version: agreed.version + 1, calls: None }).map(drop)
            }
        };
        if let Err(error) = outcome {
            tracing::debug!("Search indexes: {error}");
            std::thread::sleep(RETRY_PAUSE);
        }
    });
}

/// True if this node is the serving primary of a shard that has slots.
pub(super) fn leads_slots(context: &ClusterContext) -> bool {
    let view = context.ha.view();
    let own = view.topology.shard_of(view.me.node).map(|(id, _)| id);
    context.ha.gate.is_serving() && view.topology.slots.iter().any(|range| Some(range.shard) == own)
}

/// True if the catalog has these definitions. Records that, so that the shard answers queries.
fn is_at(context: &ClusterContext, version: u64, calls: &[OwnedCall]) -> bool {
    let indexes = context.core.keyspace.indexes();
    let catalog = indexes.catalog();
    let is_at = indexes.standing() == CatalogStanding::Follows(version) || catalog.definitions() == calls;
    if is_at {
        indexes.set_standing(CatalogStanding::Follows(version));
    }
    is_at
}
