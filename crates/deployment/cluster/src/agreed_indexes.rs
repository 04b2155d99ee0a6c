//! Commits the definitions of a cluster's search indexes through Raft.

use crate::ClusterContext;
use redoubt_commands::CommandError;
use redoubt_ha::Fact;
use redoubt_ha::entry::{TopologyEntry, VoidReason};
use redoubt_ha::topology::SearchDefinitions;
use redoubt_node::Request;
use redoubt_store::search::AgreedDefinitions;
use redoubt_store::search::codec::encode;

fn failed(why: impl std::fmt::Display) -> CommandError {
    CommandError::owned(format!("CLUSTERDOWN The nodes did not agree on the search indexes: {why}"))
}

/// Does the work of `ShardCaller::agree`.
pub(super) fn agree(context: &ClusterContext, definitions: &AgreedDefinitions) -> Result<bool, CommandError> {
    let ha = &context.ha;
    let calls = definitions.calls.as_ref().map(|calls| encode(&calls.to_vec())).unwrap_or_default();
    let entry =
        TopologyEntry::Fact(Fact::SearchIndexes(SearchDefinitions { version: definitions.version, calls }));
    let is_agreed = match ha.request_blocking(|done| Request::Decide { entry, done }) {
        Err(why) if why != VoidReason::OldVersion.to_string() => return Err(failed(why)),
        outcome => outcome.is_ok(),
    };
    await_version(context, definitions.version).map(|()| is_agreed)
}

/// Blocks until this node has this version of the definitions, or a later one.
pub(super) fn await_version(context: &ClusterContext, version: u64) -> Result<(), CommandError> {
    let ha = &context.ha;
    ha.await_applied(|| context.core.keyspace.indexes().agreed().version >= version).map_err(failed)
}
