//! Shared parts of the commands that answer for all shards of a cluster: the way to ask them, and the checks of a shard that is asked.

use crate::context::Context;
use crate::error::CommandError;
use crate::search_call::{CallServices, ShardCaller};
use redoubt_store::SLOTS;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub(crate) fn services(ctx: &Context<'_>) -> Option<Arc<dyn CallServices>> {
    ctx.search_call.as_ref().map(|call| Arc::clone(&call.services))
}

/// Returns the connections to all shards, unless this server has all keys.
///
/// # Errors
/// `in_transaction`, for a part of a transaction or a script, which cannot ask other shards.
pub(crate) fn all_shards(
    ctx: &Context<'_>,
    in_transaction: CommandError,
) -> Result<Option<Arc<dyn ShardCaller>>, CommandError> {
    match ctx.search_call.as_ref().and_then(|call| call.shards.clone()) {
        None if !ctx.applies() && !ctx.txn.keyspace().hidden().is_empty() => Err(in_transaction),
        shards => Ok(shards),
    }
}

/// Checks that a server which has answered for all keys by itself still has all slots.
pub(crate) fn check_has_all_slots(ctx: &Context<'_>) -> Result<(), CommandError> {
    match ctx.txn.keyspace().hidden().is_empty() {
        true => Ok(()),
        false => Err(CommandError::text("TRYAGAIN Slots have moved to another shard during the search")),
    }
}

/// The ranges of hash slots that another node asks this shard to cover in a cluster-wide command.
pub(crate) struct AskedSlots(Vec<RangeInclusive<u16>>);

impl AskedSlots {
    /// Parses sorted ranges such as `0-99,200-299`, or none, and checks that this server answers for them.
    pub(crate) fn read(ctx: &Context<'_>, text: &[u8]) -> Result<AskedSlots, CommandError> {
        let slot = |text: &str| text.parse().ok().filter(|slot| usize::from(*slot) < SLOTS);
        let range = |text: &str| {
            text.split_once('-')
                .and_then(|(first, last)| Some(slot(first)?..=slot(last)?))
                .filter(|range| !range.is_empty())
        };
        let ranges: Option<Vec<_>> = String::from_utf8_lossy(text).split_terminator(',').map(range).collect();
        let slots = AskedSlots(
            ranges
                .filter(|ranges| ranges.is_sorted_by(|a, b| a.end() < b.start()))
                .ok_or(CommandError::BAD_SLOT)?,
        );
        slots.check(ctx).map(|()| slots)
    }

    /// Checks that this server still answers for the slots.
    pub(crate) fn check(&self, ctx: &Context<'_>) -> Result<(), CommandError> {
        let serves =
            services(ctx).is_none_or(|services| self.0.iter().all(|range| services.serves(range.clone())));
        if serves {
            Ok(())
        } else {
            Err(CommandError::text("TRYAGAIN This node does not serve all of these slots"))
        }
    }

    pub(crate) fn has(&self, slot: u16) -> bool {
        self.0
            .get(self.0.partition_point(|range| *range.end() < slot))
            .is_some_and(|range| range.contains(&slot))
    }
}
