//! Keeps the search indexes of each shard at the definitions that the nodes have agreed on.

use super::agreed_indexes::agree;
use super::shard_calls::{AllShards, primary_of};
use crate::ClusterContext;
use redoubt_client::PeerError;
use redoubt_commands::families::search::agreement::change_agreed;
use redoubt_ha::ShardId;
use redoubt_store::search::codec::decode;
use redoubt_store::search::{AgreedDefinitions, Catalog, CatalogStanding, OwnedCall};
use std::io;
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

/// Empties the catalog of a shard that is about to get its first slots. Changes have passed it by, and unless agreed definitions
/// overrule it, the next agreement would take it in.
///
/// # Errors
/// When the shard does not answer.
pub(super) fn clear_outdated_catalog(context: &ClusterContext, shard: ShardId) -> Result<(), PeerError> {
    let (ha, view) = (&context.ha, context.ha.view());
    let slots = &view.topology.slots;
    if slots.is_empty()
        || slots.iter().any(|range| range.shard == shard)
        || context.core.keyspace.indexes().agreed().calls.is_some()
    {
        return Ok(());
    }
    let to = primary_of(&view, shard).ok_or_else(|| io::Error::other("the shard has no primary"))?;
    let ask = |command: &[u8], words: &[&[u8]]| {
        let request = ha.peers.request(&[&[command, b""], words].concat());
        let is_up = |node| !ha.view().is_down(node, redoubt_consensus::now());
        ha.ask_each([(to.clone(), request)], is_up).next().unwrap_or(Err(PeerError::TimedOut))
    };
    let answer = match ask(b"FT._SHARDREAD", &[b"CATALOG"]) {
        // The node has no search.
        Err(PeerError::Reply(text)) if text.contains("unknown command") => {
            return Ok(());
        }
        answer => answer?,
    };
    let (_, _, calls): (u64, CatalogStanding, Vec<OwnedCall>) =
        decode(&answer).map_err(|error| io::Error::other(error.to_string()))?;
    for call in Catalog::of_definitions(&calls).changes_to(&Catalog::default()) {
        ask(b"FT._SHARDWRITE", &Vec::from_iter(call.iter().map(Vec::as_slice)))?;
    }
    Ok(())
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
