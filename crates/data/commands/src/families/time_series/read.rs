//! TS.GET, TS.RANGE, TS.REVRANGE and TS.INFO.

use super::access::{CheckedLinks, lock_links, lock_source, open_bucket, series_of};
use super::arguments::{position, wrong_arity};
use super::range_arguments::parse_range;
use super::reply::{begin_entries, begin_entry, write_labels, write_optional, write_row, write_rows};
use crate::args::Args;
use crate::budget::{COMPARE_NS, LOOK_UP_NS};
use crate::context::Context;
use crate::error::{CommandError, HandlerResult};
use redoubt_resp::Reply;
use redoubt_store::Key;
use redoubt_store::time_series::{SeriesView, TimeSeries};

/// Returns the samples of a series that the call has looked up, and with `is_latest` the open bucket of its source.
fn view<'c>(
    ctx: &'c mut Context<'_>,
    key: &Key<'_>,
    is_latest: bool,
) -> Result<SeriesView<'c>, CommandError> {
    if is_latest {
        lock_source(ctx, key)?;
    }
    let series = series_of(ctx.txn.view(key))?;
    Ok(series.visible().with_latest(is_latest.then(|| open_bucket(ctx, key, series)).flatten()))
}

/// TS.GET key \[LATEST\]. <https://redis.io/docs/latest/commands/ts.get/>
pub fn get(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    if args.len() > 3 {
        return Err(wrong_arity("ts.get"));
    }
    let key = ctx.key(args.get(1));
    series_of(ctx.txn.get(&key))?;
    if args.len() == 3 && !args.is(2, "LATEST") {
        return Err(tsdb!("wrong 3rd argument"));
    }
    let newest = view(ctx, &key, args.len() == 3)?.newest();
    write_row(reply, newest.as_ref().map(|sample| (sample.time, std::slice::from_ref(&sample.value))));
    Ok(())
}

/// TS.RANGE key from to \[options\], and TS.REVRANGE. <https://redis.io/docs/latest/commands/ts.range/>
pub fn range(
    is_reversed: bool,
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> HandlerResult {
    let (key, budget) = (ctx.key(args.get(1)), ctx.budget());
    series_of(ctx.txn.get(&key))?;
    let query = parse_range(if is_reversed { "ts.revrange" } else { "ts.range" }, args.rest(2), is_reversed)?;
    let is_latest = position(args.rest(4), "LATEST").is_some();
    write_rows(reply, &query.run(&view(ctx, &key, is_latest)?, &budget)?);
    Ok(())
}

fn write_number(reply: &mut Reply<'_>, name: &str, number: u64) {
    reply.simple(name);
    reply.int(number as i64);
}

fn write_chunks(reply: &mut Reply<'_>, series: &TimeSeries) {
    reply.array(series.chunks().count());
    for chunk in series.chunks() {
        let (first, last) = chunk.times.unwrap_or((u64::MAX, u64::MAX));
        reply.map(5);
        write_number(reply, "startTimestamp", first);
        write_number(reply, "endTimestamp", last);
        write_number(reply, "samples", chunk.samples as u64);
        write_number(reply, "size", chunk.size as u64);
        reply.simple("bytesPerSample");
        reply.double(if chunk.samples == 0 {
            0.0
        } else {
            (chunk.size as f32 / chunk.samples as f32).into()
        });
    }
}

/// TS.INFO key \[DEBUG\]. <https://redis.io/docs/latest/commands/ts.info/>
pub fn info(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    if args.len() > 3 {
        return Err(wrong_arity("ts.info"));
    }
    let (key, is_debug) = (ctx.key(args.get(1)), position(args.rest(2), "DEBUG").is_some());
    let series = series_of(ctx.txn.get(&key))?;
    let (chunks, samples) = (series.visible().chunk_count().max(1), series.work_at(0));
    let keys = lock_links(ctx, &key)? + if is_debug { 4 * chunks } else { 0 };
    ctx.budget().spend(1, samples as u64 * COMPARE_NS + keys as u64 * LOOK_UP_NS)?;
    let links = CheckedLinks::of(ctx, &key)?;
    let series = series_of(ctx.txn.view(&key))?;
    let (options, (count, first)) = (series.options(), series.count_and_first());
    reply.map(if is_debug { 16 } else { 14 });
    write_number(reply, "totalSamples", count as u64);
    write_number(reply, "memoryUsage", series.bytes() as u64);
    write_number(reply, "firstTimestamp", first.unwrap_or_default().time);
    write_number(reply, "lastTimestamp", series.newest().unwrap_or_default().time);
    write_number(reply, "retentionTime", options.retention);
    write_number(reply, "chunkCount", chunks as u64);
    write_number(reply, "chunkSize", options.chunk_size.into());
    reply.simple("chunkType");
    reply.simple(options.encoding.name());
    reply.simple("duplicatePolicy");
    match options.policy {
        Some(policy) => reply.simple(policy.name()),
        None => reply.null(),
    }
    reply.simple("labels");
    write_labels(reply, series.labels().iter().map(|(name, value)| (name, Some(value))));
    reply.simple("sourceKey");
    write_optional(reply, series.source().filter(|_| links.has_source()));
    reply.simple("rules");
    let rules = series.rules().iter().filter(|rule| links.is_live(rule.destination()));
    begin_entries(reply, rules.clone().count());
    for rule in rules {
        begin_entry(reply, rule.destination(), 3);
        reply.int(rule.grid().duration as i64);
        write_number(reply, &rule.aggregator().name().to_ascii_uppercase(), rule.grid().align);
    }
    write_number(reply, "ignoreMaxTimeDiff", options.ignore_time);
    reply.simple("ignoreMaxValDiff");
    reply.double(options.ignore_value);
    if is_debug {
        reply.simple("keySelfName");
        reply.bulk(key.bytes);
        reply.simple("Chunks");
        write_chunks(reply, series);
    }
    Ok(())
}
