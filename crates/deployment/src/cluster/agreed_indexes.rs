//! Commits the definitions of a cluster's search indexes through Raft.

use crate::Shared;
use crate::ha::Request;
use redoubt_commands::CommandError;
use redoubt_ha::Fact;
use redoubt_ha::entry::{TopologyEntry, VoidReason};
use redoubt_ha::topology::SearchDefinitions;
use redoubt_store::search::AgreedDefinitions;
use redoubt_store::search::codec::encode;

fn failed(why: impl std::fmt::Display) -> CommandError {
    CommandError::owned(format!("CLUSTERDOWN The nodes did not agree on the search indexes: {why}"))
}

/// Does the work of `ShardCaller::agree`.
pub(super) fn agree(shared: &Shared, definitions: &AgreedDefinitions) -> Result<bool, CommandError> {
    let ha = shared.ha.as_ref().ok_or(CommandError::NO_CLUSTER)?;
    let calls = definitions.calls.as_ref().map(|calls| encode(&calls.to_vec())).unwrap_or_default();
    let entry =
        TopologyEntry::Fact(Fact::SearchIndexes(SearchDefinitions { version: definitions.version, calls }));
    let is_agreed = match ha.request_blocking(|done| Request::Decide { entry, done }) {
        Err(why) if why != VoidReason::OldVersion.to_string() => return Err(failed(why)),
        outcome => outcome.is_ok(),
    };
    await_version(shared, definitions.version).map(|()| is_agreed)
}

/// Blocks until this node has this version of the definitions, or a later one.
pub(super) fn await_version(shared: &Shared, version: u64) -> Result<(), CommandError> {
    let ha = shared.ha.as_ref().ok_or(CommandError::NO_CLUSTER)?;
    ha.await_applied(|| shared.keyspace.indexes().agreed().version >= version).map_err(failed)
}
