//! XINFO.

use super::group::missing;
use super::{HandlerResult, bad_subcommand, write_entry, write_id};
use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::types::stream::{Consumer, Entry, Group, Producers};
use redoubt_store::{Stream, StreamId};

/// Entries and pending entries that FULL lists where COUNT does not say.
const FULL_COUNT: usize = 10;

/// XINFO STREAM key [FULL [COUNT count]]
pub(crate) fn xinfo_stream(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(2));
    let (settings, now_ms) = (ctx.settings, ctx.now_ms());
    let stream = ctx.stream(&key)?.ok_or(CommandError::NoSuchKey)?;
    let producers = stream.producers().or(settings.as_redis_8_6.then_some(&settings.producers));
    let producers = producers.map(|known| producer_fields(known, now_ms));
    let producers = producers.as_slice().as_flattened();
    match full_count(args)? {
        None => brief(stream, producers, reply),
        Some(count) => full(stream, producers, count, reply),
    }
    Ok(())
}

/// Parses the number of entries that FULL lists; `None` without FULL.
fn full_count(args: &Args<'_>) -> Result<Option<usize>, CommandError> {
    match args.len() {
        3 => Ok(None),
        4 | 6 if args.is(3, "full") => {
            if args.len() == 4 {
                return Ok(Some(FULL_COUNT));
            }
            if !args.is(4, "count") {
                return Err(bad_subcommand("XINFO", args.get(1)));
            }
            Ok(Some(match args.int(5)? {
                0 => usize::MAX,
                count => usize::try_from(count).unwrap_or(FULL_COUNT),
            }))
        }
        _ => Err(bad_subcommand("XINFO", args.get(1))),
    }
}

/// Writes the fields that both forms of XINFO STREAM begin with.
fn figures(stream: &Stream, producers: &[(&str, u64)], reply: &mut Reply<'_>) {
    reply.int_field("length", stream.len() as i64);
    // One node of a radix tree per block, and its root.
    reply.int_field("radix-tree-keys", stream.blocks() as i64);
    reply.int_field("radix-tree-nodes", stream.blocks() as i64 + 1);
    id_field(reply, "last-generated-id", stream.last_id());
    id_field(reply, "max-deleted-entry-id", stream.max_deleted_id());
    reply.int_field("entries-added", stream.entries_added() as i64);
    id_field(reply, "recorded-first-entry-id", stream.first_id());
    producers.iter().for_each(|(name, value)| reply.int_field(name, *value as i64));
}

/// Returns the fields of XINFO STREAM about idempotent producers.
fn producer_fields(known: &Producers, now_ms: i64) -> [(&'static str, u64); 6] {
    let (producers, messages) = known.remembered(now_ms);
    [
        ("idmp-duration", known.duration_s),
        ("idmp-maxsize", known.max as u64),
        ("pids-tracked", producers as u64),
        ("iids-tracked", messages as u64),
        ("iids-added", known.added),
        ("iids-duplicates", known.repeated),
    ]
}

fn brief(stream: &Stream, producers: &[(&str, u64)], reply: &mut Reply<'_>) {
    reply.map(10 + producers.len());
    figures(stream, producers, reply);
    reply.int_field("groups", stream.groups().len() as i64);
    let mut edge = |name: &str, entry: Option<Entry<'_>>| {
        reply.bulk(name.as_bytes());
        match entry {
            Some(entry) => write_entry(reply, entry),
            None => reply.null(),
        }
    };
    edge("first-entry", stream.iter().next());
    edge("last-entry", stream.rev_range(StreamId::MIN, StreamId::MAX).next());
}

fn full(stream: &Stream, producers: &[(&str, u64)], count: usize, reply: &mut Reply<'_>) {
    reply.map(9 + producers.len());
    figures(stream, producers, reply);
    reply.bulk(b"entries");
    reply.array(count.min(stream.len() as usize));
    stream.iter().take(count).for_each(|entry| write_entry(reply, entry));
    reply.bulk(b"groups");
    reply.array(stream.groups().len());
    stream.groups().for_each(|group| full_group(stream, group, count, reply));
}

fn full_group(stream: &Stream, group: &Group, count: usize, reply: &mut Reply<'_>) {
    let released = group.released_len() as i64;
    reply.map(if released > 0 { 8 } else { 7 });
    reply.bulk_field("name", group.name());
    id_field(reply, "last-delivered-id", group.last_id());
    progress(stream, group, reply);
    reply.int_field("pel-count", group.pending_len() as i64);
    if released > 0 {
        reply.int_field("nacked-count", released);
    }
    reply.bulk(b"pending");
    reply.array(count.min(group.pending_len()));
    for (id, pending) in group.pending_from(StreamId::MIN).take(count) {
        reply.array(4);
        write_id(reply, id);
        reply.bulk(group.consumer(pending.consumer()).name());
        reply.int(if group.is_released(pending) { 0 } else { pending.delivered_ms });
        reply.int(pending.deliveries as i64);
    }
    reply.bulk(b"consumers");
    reply.array(group.real_consumers().len());
    group.real_consumers().for_each(|consumer| full_consumer(group, consumer, count, reply));
}

fn full_consumer(group: &Group, consumer: &Consumer, count: usize, reply: &mut Reply<'_>) {
    reply.map(5);
    reply.bulk_field("name", consumer.name());
    reply.int_field("seen-time", consumer.seen_ms);
    reply.int_field("active-time", consumer.active_ms.unwrap_or(-1));
    reply.int_field("pel-count", consumer.pending_len() as i64);
    reply.bulk(b"pending");
    reply.array(count.min(consumer.pending_len()));
    let ids = consumer.pending_from(StreamId::MIN).take(count);
    for (id, pending) in ids.filter_map(|id| group.pending_at(id).map(|pending| (id, pending))) {
        reply.array(3);
        write_id(reply, id);
        reply.int(pending.delivered_ms);
        reply.int(pending.deliveries as i64);
    }
}

/// Writes the fields that describe a group's progress.
fn progress(stream: &Stream, group: &Group, reply: &mut Reply<'_>) {
    let mut known = |name: &str, value: Option<i64>| {
        reply.bulk(name.as_bytes());
        match value {
            Some(value) => reply.int(value),
            None => reply.null(),
        }
    };
    // Files, other servers and XSETID can leave a group that has read more than was added.
    known("entries-read", group.entries_read().map(|read| read.min(stream.entries_added()) as i64));
    known("lag", stream.lag(group).map(|lag| lag.max(0)));
}

/// XINFO GROUPS key
pub(crate) fn xinfo_groups(ctx: &mut Context<'_>, args: &Args<'_>, reply: &mut Reply<'_>) -> HandlerResult {
    let key = ctx.key(args.get(2));
    let stream = ctx.stream(&key)?.ok_or(CommandError::NoSuchKey)?;
    reply.array(stream.groups().len());
    for group in stream.groups() {
        reply.map(6);
        reply.bulk_field("name", group.name());
        reply.int_field("consumers", group.real_consumers().len() as i64);
        reply.int_field("pending", group.pending_len() as i64);
        id_field(reply, "last-delivered-id", group.last_id());
        progress(stream, group, reply);
    }
    Ok(())
}

/// XINFO CONSUMERS key group
pub(crate) fn xinfo_consumers(
    ctx: &mut Context<'_>,
    args: &Args<'_>,
    reply: &mut Reply<'_>,
) -> HandlerResult {
    let now_ms = ctx.now_ms();
    let key = ctx.key(args.get(2));
    let stream = ctx.stream(&key)?.ok_or(CommandError::NoSuchKey)?;
    let group = stream.group(args.get(3)).ok_or_else(|| missing(args))?;
    reply.array(group.real_consumers().len());
    for consumer in group.real_consumers() {
        reply.map(4);
        reply.bulk_field("name", consumer.name());
        reply.int_field("pending", consumer.pending_len() as i64);
        reply.int_field("idle", (now_ms - consumer.seen_ms).max(0));
        reply.int_field("inactive", consumer.active_ms.map_or(-1, |active| (now_ms - active).max(0)));
    }
    Ok(())
}

fn id_field(reply: &mut Reply<'_>, name: &str, id: StreamId) {
    reply.bulk(name.as_bytes());
    write_id(reply, id);
}
