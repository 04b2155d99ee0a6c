//! Checks before a search command runs: the rights of the client, and the shards that it concerns.

use crate::context::Context;
use crate::error::CommandError;
use crate::search_call::ShardCaller;
use crate::shard_access::{all_shards, services};
use redoubt_store::Indexes;
use redoubt_store::search::{Catalog, Schema, SearchDefaults, SearchError};
use std::sync::Arc;

impl From<SearchError> for CommandError {
    fn from(error: SearchError) -> CommandError {
        match error {
            SearchError::OverBudget => CommandError::OverBudget,
            other => CommandError::owned(other.to_string()),
        }
    }
}

pub(super) const BEHIND: CommandError =
    CommandError::text("TRYAGAIN This shard does not have the current definitions of the search indexes yet");

/// Checks that this shard's indexes are those that the cluster has agreed on.
pub(super) fn check_agreed(indexes: &Indexes) -> Result<(), CommandError> {
    if indexes.agreed().admits(indexes.standing()) { Ok(()) } else { Err(BEHIND) }
}

/// Reads the catalog. In a cluster that is the agreed one, since this node may belong to a shard without slots.
pub(super) fn with_catalog<T>(ctx: &mut Context<'_>, read: impl FnOnce(&Catalog) -> T) -> T {
    ctx.txn.search_generation();
    let indexes = ctx.txn.keyspace().indexes();
    match indexes.agreed().calls.filter(|_| check_agreed(indexes).is_err()) {
        Some(calls) => read(&Catalog::of_definitions(&calls)),
        None => read(&indexes.catalog()),
    }
}

pub(super) fn defaults(ctx: &Context<'_>) -> SearchDefaults {
    ctx.search_call.as_ref().map(|call| call.services.defaults()).unwrap_or_default()
}

/// Returns a check that refuses an index unless the client may read, or with `writes` also change, all keys that it covers.
pub(super) fn permit(ctx: &Context<'_>, writes: bool) -> impl Fn(&Schema) -> Result<(), SearchError> + use<> {
    let services = services(ctx);
    move |schema| match services
        .iter()
        .all(|services| schema.prefixes().iter().all(|prefix| services.may_access(prefix, writes)))
    {
        true => Ok(()),
        false => Err(SearchError::Refused(
            "NOPERM User does not have the required permissions to query the index".into(),
        )),
    }
}

/// Returns the connections to all shards, unless this server has all documents.
pub(super) fn shards(ctx: &Context<'_>) -> Result<Option<Arc<dyn ShardCaller>>, CommandError> {
    const IN_TRANSACTION: CommandError = CommandError::text(
        "ERR A search command asks all shards, so it cannot be part of a transaction or a script",
    );
    if ctx.txn.db() == 0 { all_shards(ctx, IN_TRANSACTION) } else { Ok(None) }
}
