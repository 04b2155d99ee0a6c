//! CLUSTER SLOT-STATS: <https://valkey.io/commands/cluster-slot-stats/>. Keys are counted, as with
//! `cluster-slot-stats-enabled no`; processor time and traffic are not.

use super::{ServerCall, slot};
use redoubt_commands::{Args, CommandError};
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_node::View;
use redoubt_store::SLOTS;
use std::cmp::Reverse;

/// The slots that CLUSTER SLOT-STATS is asked for.
enum SlotStatsQuery {
    /// These slots, in their order.
    Range(SlotBounds),
    /// So many slots by their number of keys.
    ByCount { limit: usize, ascends: bool },
}

pub(super) fn run(call: &mut ServerCall<'_, '_>, view: &View) -> Result<(), CommandError> {
    let query = query(call.args)?;
    let own_shard = view.topology.shard_of(view.me.node).map(|(id, _)| id);
    let (first, last) = match query {
        SlotStatsQuery::Range(range) => range,
        SlotStatsQuery::ByCount { .. } => (0, SLOTS as u16 - 1),
    };
    let own = (first..=last).filter(|slot| own_shard.is_some() && view.topology.owner_of(*slot) == own_shard);
    let txn = &mut call.batch.ctx.txn;
    // One slot after the other: nobody has to wait for all.
    let count = |slot| {
        let count = txn.slot_len(slot);
        txn.release();
        (slot, count)
    };
    let mut counts: Vec<(u16, usize)> = own.map(count).collect();
    if let SlotStatsQuery::ByCount { limit, ascends } = query {
        match ascends {
            true => counts.sort_by_key(|(_, count)| *count),
            false => counts.sort_by_key(|(_, count)| Reverse(*count)),
        }
        counts.truncate(limit);
    }
    let mut reply = call.reply();
    reply.array(counts.len());
    for (slot, count) in counts {
        reply.array(2);
        reply.int(i64::from(slot));
        reply.map(1);
        reply.int_field("key-count", count as i64);
    }
    Ok(())
}

fn query(args: &Args<'_>) -> Result<SlotStatsQuery, CommandError> {
    if args.is(2, "SLOTSRANGE") && args.len() == 5 {
        let (first, last) = (slot(args, 3)?, slot(args, 4)?);
        if first > last {
            let text = format!("ERR Start slot number {first} is greater than end slot number {last}");
            return Err(CommandError::owned(text));
        }
        return Ok(SlotStatsQuery::Range((first, last)));
    }
    if !args.is(2, "ORDERBY") {
        return Err(CommandError::owned(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try CLUSTER HELP.",
            String::from_utf8_lossy(args.get(1))
        )));
    }
    if !args.is(3, "KEY-COUNT") {
        return Err(CommandError::text("ERR Unrecognized sort metric for ORDERBY."));
    }
    let (mut limit, mut ascends, mut at) = (None, None, 4);
    while at < args.len() {
        let is_again = if args.is(at, "LIMIT") && at + 1 < args.len() {
            at += 1;
            let most = args.int(at).ok().and_then(|most| usize::try_from(most).ok());
            let most = most.filter(|most| (1..=SLOTS).contains(most)).ok_or(CommandError::text(
                "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).",
            ))?;
            limit.replace(most).is_some()
        } else if args.is(at, "ASC") || args.is(at, "DESC") {
            ascends.replace(args.is(at, "ASC")).is_some()
        } else {
            return Err(CommandError::Syntax);
        };
        if is_again {
            return Err(CommandError::text("ERR Multiple filters of the same type are disallowed."));
        }
        at += 1;
    }
    Ok(SlotStatsQuery::ByCount { limit: limit.unwrap_or(SLOTS), ascends: ascends.unwrap_or(false) })
}
