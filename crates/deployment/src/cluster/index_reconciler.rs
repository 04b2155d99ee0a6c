//! Keeps the search indexes of each shard at the definitions that the nodes have agreed on.

use super::agreed_indexes::agree;
use super::shard_calls::AllShards;
use crate::Shared;
use redoubt_commands::families::search::agreement::change_agreed;
use redoubt_store::search::{AgreedDefinitions, CatalogStanding, OwnedCall};
use std::sync::Arc;
use std::time::Duration;

/// Pause after an attempt that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Keeps this node's shard at the agreed definitions, and has the others agree to a flush. A job runs only while they differ.
pub fn reconcile_indexes(shared: &Arc<Shared>) {
    if shared.slots.is_none() || shared.background.is_busy("search-indexes") {
        return;
    }
    let (indexes, is_sharded) = (shared.keyspace.indexes(), !shared.keyspace.hidden().is_empty());
    let agreed = indexes.agreed();
    let is_needed = match &agreed.calls {
        None => is_sharded && !indexes.catalog().is_empty(),
        Some(calls) => !is_at(shared, agreed.version, calls) || !is_sharded,
    };
    if !is_needed || !leads_slots(shared) {
        return;
    }
    let shared = Arc::clone(shared);
    shared.core().in_background("search-indexes", move || {
        let outcome = match is_sharded {
            true => change_agreed(shared.keyspace.indexes(), &AllShards(Arc::clone(&shared)), |_| Ok(())),
            // A shard with all slots changes its indexes by itself.
            false => {
                agree(&shared, &AgreedDefinitions { version: agreed.version + 1, calls: None }).map(drop)
            }
        };
        if let Err(error) = outcome {
            tracing::debug!("Search indexes: {error}");
            std::thread::sleep(RETRY_PAUSE);
        }
    });
}

/// True if this node is the serving primary of a shard that has slots.
pub(super) fn leads_slots(shared: &Shared) -> bool {
    let Some(view) = shared.ha.as_ref().filter(|ha| ha.gate.is_serving()).map(|ha| ha.view()) else {
        return false;
    };
    let own = view.topology.shard_of(view.me.node).map(|(id, _)| id);
    view.topology.slots.iter().any(|range| Some(range.shard) == own)
}

/// True if the catalog has these definitions. Records that, so that the shard answers queries.
fn is_at(shared: &Shared, version: u64, calls: &[OwnedCall]) -> bool {
    let indexes = shared.keyspace.indexes();
    let catalog = indexes.catalog();
    let is_at = indexes.standing() == CatalogStanding::Follows(version) || catalog.definitions() == calls;
    if is_at {
        indexes.set_standing(CatalogStanding::Follows(version));
    }
    is_at
}
