//! Merges the replies of all nodes to a server command. Most follow the command's row, and this file has those that are `special`.

use super::ServerCall;
use redoubt_commands::operation::{AclOp, CommandLogOp, LatencyOp, ServerOp, SlowlogOp};
use redoubt_commands::table::Command;
use redoubt_forwarding::merge::{elements, integer, is_error, merge, payload};
use redoubt_resp::Reply;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Entries that SLOWLOG GET and ACL LOG answer unless told otherwise.
const ENTRIES: usize = 10;

/// One node's reply to its part of a call.
pub(super) struct NodePart<'a> {
    pub(super) shard: Option<u64>,
    /// True if the node is the primary of that shard.
    pub(super) leads: bool,
    pub(super) reply: &'a [u8],
}

impl NodePart<'_> {
    /// Reads an answer to `NodeCommand::Part`: a byte that is 0 without a shard, 1 for a replica and 2 for a primary, the shard, and the reply.
    pub(super) fn parse(answer: &[u8]) -> Option<NodePart<'_>> {
        let (role, rest) = answer.split_first()?;
        let (shard, reply) = rest.split_first_chunk()?;
        Some(NodePart { shard: (*role > 0).then(|| u64::from_be_bytes(*shard)), leads: *role == 2, reply })
    }
}

/// Writes the one reply for the parts, of which there is at least one.
pub(super) fn merge_parts(
    call: &mut ServerCall<'_, '_>,
    (command, op): (&Command, ServerOp),
    parts: &[NodePart<'_>],
) {
    let (args, replies) = (call.args, Vec::from_iter(parts.iter().map(|part| part.reply)));
    if op == ServerOp::Latency(LatencyOp::Graph) && !replies.iter().all(|reply| is_error(reply)) {
        return texts(replies.into_iter().filter(|reply| !is_error(reply)), &mut call.reply());
    }
    if let Some(error) = replies.iter().find(|reply| is_error(reply)) {
        return call.reply().raw(error);
    }
    let count = args
        .words()
        .get(2)
        .map_or(ENTRIES, |_| args.int(2).ok().and_then(|count| count.try_into().ok()).unwrap_or(usize::MAX));
    match op {
        ServerOp::Info => info(call, parts),
        ServerOp::Slowlog(SlowlogOp::Get) | ServerOp::CommandLog(CommandLogOp::Get) => {
            sorted(&replies, count, |entry| Reverse(entry.first().map(|id| integer(id))), &mut call.reply());
        }
        ServerOp::Acl(AclOp::Log) if replies[0].starts_with(b"*") => {
            sorted(
                &replies,
                count,
                |entry| Reverse(entry.last().map(|updated| integer(updated))),
                &mut call.reply(),
            );
        }
        ServerOp::Latency(LatencyOp::History) => {
            sorted(
                &replies,
                usize::MAX,
                |sample| sample.first().map(|time| integer(time)),
                &mut call.reply(),
            );
        }
        ServerOp::Latency(LatencyOp::Latest) => latest(&replies, &mut call.reply()),
        ServerOp::Latency(LatencyOp::Histogram) => histograms(&replies, &mut call.reply()),
        ServerOp::Latency(LatencyOp::Doctor) => texts(replies.into_iter(), &mut call.reply()),
        _ if command.tip("response_policy").is_some() => merge(command, &replies, &mut call.reply()),
        _ => call.reply().raw(replies[0]),
    }
}

fn info(call: &mut ServerCall<'_, '_>, parts: &[NodePart<'_>]) {
    // The parts have the keys.
    let own = super::info::text(call, call.args.rest(1), (Vec::new(), false));
    // The primary's keys stand for those of its shard, or else those of its first replica.
    let stands_for_shard = |at: usize| {
        let of_shard = (0..parts.len())
            .filter(|other| parts[*other].shard.is_some() && parts[*other].shard == parts[at].shard);
        of_shard.min_by_key(|other| !parts[*other].leads) == Some(at)
    };
    let text = |part: &NodePart<'_>| String::from_utf8_lossy(payload(part.reply)).into_owned();
    let texts = Vec::from_iter(parts.iter().enumerate().map(|(at, part)| (text(part), stands_for_shard(at))));
    call.reply().verbatim("txt", crate::info::sum_parts(&own, &texts).as_bytes());
}

/// Writes the first `count` elements of all arrays, in the order of a key of each element's own elements.
fn sorted<K: Ord>(arrays: &[&[u8]], count: usize, key: impl Fn(&[&[u8]]) -> K, reply: &mut Reply<'_>) {
    let mut all = Vec::from_iter(arrays.iter().flat_map(|array| elements(array)));
    all.sort_by_cached_key(|element| key(&elements(element)));
    all.truncate(count);
    reply.array(all.len());
    all.iter().for_each(|element| reply.raw(element));
}

/// Writes each different text once.
fn texts<'r>(replies: impl Iterator<Item = &'r [u8]>, reply: &mut Reply<'_>) {
    reply.verbatim("txt", &Vec::from_iter(BTreeSet::from_iter(replies.map(payload))).join(&b'\n'));
}

/// Writes for each event its newest sample on any node, and its largest.
fn latest(replies: &[&[u8]], reply: &mut Reply<'_>) {
    let mut events: BTreeMap<&[u8], ((i64, i64), i64)> = BTreeMap::new();
    for event in replies.iter().flat_map(|events| elements(events)) {
        if let [name, time, millis, max] = elements(event)[..] {
            let (newest, largest) = events.entry(name).or_default();
            (*newest, *largest) = ((integer(time), integer(millis)).max(*newest), integer(max).max(*largest));
        }
    }
    reply.array(events.len());
    for (name, ((time, millis), largest)) in events {
        reply.array(4);
        reply.raw(name);
        [time, millis, largest].into_iter().for_each(|number| reply.int(number));
    }
}

/// Writes the sum of cumulative histograms.
fn histograms(replies: &[&[u8]], reply: &mut Reply<'_>) {
    let mut commands: BTreeMap<&[u8], BTreeMap<i64, i64>> = BTreeMap::new();
    for all in replies.iter().map(|all| elements(all)) {
        for [name, details] in all.as_chunks().0 {
            let (counts, mut before) = (commands.entry(name).or_default(), 0);
            for [bound, calls] in
                elements(details).last().map(|rows| elements(rows)).unwrap_or_default().as_chunks().0
            {
                *counts.entry(integer(bound)).or_default() +=
                    integer(calls) - std::mem::replace(&mut before, integer(calls));
            }
        }
    }
    reply.map(commands.len());
    for (name, counts) in commands {
        reply.raw(name);
        reply.map(2);
        reply.int_field("calls", counts.values().sum());
        reply.bulk(b"histogram_usec");
        reply.map(counts.len());
        let mut calls = 0;
        for (bound, count) in counts {
            calls += count;
            reply.int(bound);
            reply.int(calls);
        }
    }
}
