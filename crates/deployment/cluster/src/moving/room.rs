//! Checks that the targets of automatic slot moves have the memory for them.

use crate::ClusterContext;
use redoubt_client::PeerError;
use redoubt_ha::ShardId;
use redoubt_ha::placement::SlotTransfer;
use redoubt_replication::NodeCommand;
use std::time::Instant;

/// Moves fill a shard up to this share of `maxmemory`. The rest is for clients.
const FILLED_PERCENT: u64 = 90;

/// The bytes of a shard's data, and those that moves may let them grow to.
#[derive(Clone, Copy)]
pub(super) struct ShardMemory {
    pub(super) data: u64,
    pub(super) limit: u64,
}

fn own_memory(context: &ClusterContext) -> ShardMemory {
    let (memory, values) = (&context.core.memory, context.core.values());
    let other = memory.startup().saturating_add(memory.buffers.bytes() as u64);
    // A cache makes room by itself.
    let is_bounded = values.maxmemory != 0 && !values.maxmemory_policy.starts_with("allkeys");
    let limit = (values.maxmemory / 100 * FILLED_PERCENT + memory.not_counted()).saturating_sub(other);
    ShardMemory {
        data: memory.used().saturating_sub(other),
        limit: if is_bounded { limit } else { u64::MAX },
    }
}

/// Returns this node's answer to `NodeCommand::Room`.
pub fn room_report(context: &ClusterContext) -> String {
    let ShardMemory { data, limit } = own_memory(context);
    format!("{data} {limit}")
}

/// Asks a shard's primary; `None` if it does not answer.
pub(super) fn memory_of(context: &ClusterContext, shard: ShardId) -> Option<ShardMemory> {
    let (ha, view) = (&context.ha, context.ha.view());
    let primary = view.topology.shards.get(&shard)?.primary.node;
    if primary == view.me.node {
        return Some(own_memory(context));
    }
    let (request, end) =
        (ha.node_request(NodeCommand::Room, &[]), Instant::now() + view.timing.handover.into());
    match ha.ask_each([(view.endpoint(primary)?, request)], |_| Instant::now() < end).next()? {
        // A node of ac13d391 does not know the question.
        Err(PeerError::Reply(why)) if why.contains("unknown version or verb") => {
            Some(ShardMemory { data: 0, limit: u64::MAX })
        }
        answer => {
            let text = String::from_utf8(answer.ok()?).ok()?;
            let (data, limit) = text.split_once(' ')?;
            Some(ShardMemory { data: data.parse().ok()?, limit: limit.parse().ok()? })
        }
    }
}

/// Returns the bytes that `target` lacks for all transfers to it, if the slots of a shard are equally full; `None` without its answer.
pub(super) fn lacking(context: &ClusterContext, transfers: &[SlotTransfer], target: ShardId) -> Option<u64> {
    let (view, ShardMemory { mut data, limit }) = (context.ha.view(), memory_of(context, target)?);
    for (ranges, from, _) in transfers.iter().filter(|(.., to)| *to == target && limit != u64::MAX) {
        let moved: u64 = ranges.iter().map(|(first, last)| u64::from(last - first) + 1).sum();
        let own = view.topology.slots.iter().filter(|range| range.shard == *from);
        let all: u64 = own.map(|range| u64::from(range.last - range.first) + 1).sum();
        // A source that is down sends nothing, and checks for itself when it is back.
        data += memory_of(context, *from).map_or(0, |source| source.data) * moved / all.max(1);
    }
    Some(data.saturating_sub(limit))
}
