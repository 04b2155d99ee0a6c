//! TS.QUERYINDEX, TS.MGET, TS.MRANGE and TS.MREVRANGE. All partitions are locked only while the series are selected. Their samples
//! are read afterwards, as they were at that moment.

use super::access::{open_bucket, series_of};
use super::query_arguments::{LabelQuery, LabelQueryKind};
use super::query_reply::write_found;
use crate::args::Args;
use crate::budget::{COMPARE_NS, CallBudget, LOOK_UP_NS};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use crate::shard_access::{AskedSlots, all_shards, check_has_all_slots, services};
use redoubt_resp::Reply;
use redoubt_store::search::codec::{decode, encode};
use redoubt_store::time_series::{FoundSeries, LabelFilter, SeriesView};

/// Estimated time to take a series into the result, to sort it and to write its part of the reply, nanoseconds.
const SERIES_NS: u64 = 8 * LOOK_UP_NS;

/// A series that matches, and for a range the samples that are still to be read.
type SelectedSeries = (FoundSeries, Option<SeriesView<'static>>);

/// Selects the series that match. All partitions are held.
fn select(
    ctx: &mut Context<'_>,
    query: &LabelQuery<'_>,
    slots: Option<&AskedSlots>,
    budget: &CallBudget,
) -> Result<Vec<SelectedSeries>, CommandError> {
    let conditions: Vec<_> = query.filters.iter().filter_map(LabelFilter::required_labels).collect();
    budget.spend(
        conditions.iter().map(Vec::len).sum::<usize>() * ctx.txn.keyspace().partitions(),
        LOOK_UP_NS,
    )?;
    let mut selected = Vec::new();
    ctx.txn.visit_labelled(&conditions, |name| -> HandlerResult {
        let key = ctx.key(name);
        let Ok(series) = series_of(ctx.txn.view(&key)) else { return Ok(()) };
        let labels = series.labels();
        budget.spend(10 + query.filters.len() * (1 + labels.bytes() / 64), COMPARE_NS)?;
        if slots.is_some_and(|slots| !slots.has(key.slot))
            || !query.filters.iter().all(|filter| filter.matches(labels))
        {
            return Ok(());
        }
        let view =
            series.visible().with_latest(query.is_latest.then(|| open_bucket(ctx, &key, series)).flatten());
        let found = FoundSeries {
            key: key.bytes.into(),
            labels: if query.needs_labels() { labels.clone() } else { Default::default() },
            rows: view.newest().filter(|_| query.kind == LabelQueryKind::Newest).into_iter().collect(),
        };
        let view = query.range.as_ref().map(|range| range.detach(&view));
        let chunks = view.as_ref().map_or(0, SeriesView::chunk_count);
        budget.spend(1, SERIES_NS + chunks as u64 * COMPARE_NS)?;
        budget.take(2 * size_of::<SelectedSeries>() + name.len() + found.labels.bytes() + 8 * chunks)?;
        selected.push((found, view));
        Ok(())
    })?;
    for (found, _) in selected.iter().filter(|_| query.kind != LabelQueryKind::Keys) {
        ctx.txn.touch(&ctx.key(&found.key));
    }
    slots.map_or_else(|| check_has_all_slots(ctx), |slots| slots.check(ctx)).map(|()| selected)
}

/// Runs a query on the series of this server.
fn find_here(
    ctx: &mut Context<'_>,
    query: &LabelQuery<'_>,
    slots: Option<&AskedSlots>,
    budget: &CallBudget,
) -> Result<Vec<FoundSeries>, CommandError> {
    let (all, locks) = (ctx.txn.keyspace().all_partitions(), ctx.txn.held().is_empty());
    if locks && !ctx.may_move() {
        ctx.txn.acquire(all);
    } else if locks && !ctx.txn.acquire_in_time(all) {
        return Err(CommandError::OverBudget);
    }
    let selected = select(ctx, query, slots, budget);
    if locks {
        ctx.txn.release_after_reading();
    }
    let read = |(mut found, view): SelectedSeries| {
        if let Some((range, view)) = query.range.as_ref().zip(view) {
            found.rows = range.run(&view, budget)?;
        }
        Ok(found)
    };
    selected?.into_iter().map(read).collect()
}

fn run(kind: LabelQueryKind, ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    const IN_TRANSACTION: CommandError = CommandError::text(
        "Can not run multi sharded command inside a multi exec, lua, or when blocking is not allowed",
    );
    let budget = ctx.budget();
    let query = LabelQuery::parse(kind, args.rest(1), &budget)?;
    let mut found = Vec::new();
    if let Some(shards) = all_shards(ctx, IN_TRANSACTION)? {
        let db = ctx.txn.db().to_string();
        let call = [&[db.as_bytes(), kind.command().as_bytes()], args.rest(1)].concat();
        for answer in shards.call_all("TS._SHARDREAD", &call)? {
            budget.take(2 * answer.len())?;
            found.extend(decode::<Vec<FoundSeries>>(&answer)?);
        }
    } else {
        found = find_here(ctx, &query, None, &budget)?;
    }
    found.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    found.dedup_by(|a, b| a.key == b.key);
    let (services, count) = (services(ctx), found.len());
    found.retain(|series| services.as_ref().is_none_or(|services| services.may_read(&series.key)));
    if found.len() < count && kind != LabelQueryKind::Keys {
        return Err(tsdb!(
            "current user doesn't have read permission to one or more keys that match the specified filter"
        ));
    }
    write_found(reply, &query, &found, &budget)
}

/// TS.QUERYINDEX filter \[filter ...\]. <https://redis.io/docs/latest/commands/ts.queryindex/>
pub fn keys(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(LabelQueryKind::Keys, ctx, args, reply)
}

/// TS.MGET \[options\] FILTER filter \[filter ...\]. <https://redis.io/docs/latest/commands/ts.mget/>
pub fn newest(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(LabelQueryKind::Newest, ctx, args, reply)
}

/// TS.MRANGE from to \[options\] FILTER filter ... \[GROUPBY label REDUCE reducer\]. <https://redis.io/docs/latest/commands/ts.mrange/>
pub fn range(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(LabelQueryKind::Range, ctx, args, reply)
}

/// TS.MREVRANGE, with the arguments of TS.MRANGE. <https://redis.io/docs/latest/commands/ts.mrevrange/>
pub fn reversed_range(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    run(LabelQueryKind::ReversedRange, ctx, args, reply)
}

/// TS._SHARDREAD slots db command arg \[arg ...\]: runs this shard's part of a query, and replies with the encoded series.
pub fn shard_read(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let (slots, budget) = (AskedSlots::read(ctx, args.get(1))?, ctx.budget());
    let db = usize::try_from(args.int(2)?).ok().filter(|db| *db < ctx.txn.keyspace().databases());
    let kind = LabelQueryKind::ALL.into_iter().find(|kind| args.is(3, kind.command()));
    let query = LabelQuery::parse(kind.ok_or(CommandError::Syntax)?, args.rest(4), &budget)?;
    let own = ctx.txn.set_db(db.ok_or(CommandError::BAD_DB)?);
    let found = find_here(ctx, &query, Some(&slots), &budget);
    ctx.txn.set_db(own);
    reply.bulk(&encode(&found?));
    Ok(())
}
