//! Checks before a search command runs: the rights of the client, and the shards that it concerns.

use crate::context::Context;
use crate::error::CommandError;
use crate::search_call::{CallServices, ShardCaller};
use redoubt_store::search::{Catalog, Schema, SearchDefaults, SearchError};
use redoubt_store::{Indexes, SLOTS};
use std::ops::RangeInclusive;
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

pub(super) fn services(ctx: &Context<'_>) -> Option<Arc<dyn CallServices>> {
    ctx.search_call.as_ref().map(|call| Arc::clone(&call.services))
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
    match ctx.search_call.as_ref().and_then(|call| call.shards.clone()) {
        _ if ctx.txn.db() != 0 => Ok(None),
        None if !ctx.applies() && !ctx.txn.keyspace().hidden().is_empty() => Err(CommandError::text(
            "ERR A search command asks all shards, so it cannot be part of a transaction or a script",
        )),
        shards => Ok(shards),
    }
}

/// The ranges of hash slots that another node asks this shard to cover in a cluster-wide search command.
pub(super) struct AskedSlots(Vec<RangeInclusive<u16>>);

impl AskedSlots {
    /// Parses sorted ranges such as `0-99,200-299`, and checks that this server answers for them.
    pub(super) fn read(ctx: &Context<'_>, text: &[u8]) -> Result<AskedSlots, CommandError> {
        let slot = |text: &str| text.parse().ok().filter(|slot| usize::from(*slot) < SLOTS);
        let range = |text: &str| {
            text.split_once('-')
                .and_then(|(first, last)| Some(slot(first)?..=slot(last)?))
                .filter(|range| !range.is_empty())
        };
        let ranges: Option<Vec<_>> = String::from_utf8_lossy(text).split(',').map(range).collect();
        let slots = AskedSlots(
            ranges
                .filter(|ranges| ranges.is_sorted_by(|a, b| a.end() < b.start()))
                .ok_or(CommandError::BAD_SLOT)?,
        );
        slots.check(ctx).map(|()| slots)
    }

    /// Checks that this server still answers for the slots.
    pub(super) fn check(&self, ctx: &Context<'_>) -> Result<(), CommandError> {
        let serves =
            services(ctx).is_none_or(|services| self.0.iter().all(|range| services.serves(range.clone())));
        if serves {
            Ok(())
        } else {
            Err(CommandError::text("TRYAGAIN This node does not serve all of these slots"))
        }
    }

    pub(super) fn has(&self, slot: u16) -> bool {
        self.0
            .get(self.0.partition_point(|range| *range.end() < slot))
            .is_some_and(|range| range.contains(&slot))
    }
}
