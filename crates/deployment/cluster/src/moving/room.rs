//! Checks that the targets of automatic slot moves take writes, and have the memory for them.

use super::weights::part_of_data;
use crate::ClusterContext;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_ha::layout::LayoutPlan;
use redoubt_ha::topology::Departure;
use redoubt_ha::{ShardId, draining};
use redoubt_replication::NodeCommand;
use redoubt_store::Txn;
use std::time::{Duration, Instant};

/// The setting by which an operator lets moves evict keys.
pub(super) const MAY_EVICT: &str = "cluster-moves-may-evict";
/// Moves fill a shard up to this share of `maxmemory`. The rest is for clients.
const FILLED_PERCENT: u64 = 90;
/// The same for a cache, which makes room for its clients. The rest is for the buffers of the move, which would evict keys too.
const CACHE_FILLED_PERCENT: u64 = 95;
/// Time after which a group of slots that was too large is measured again.
const MEASURE_AGAIN: Duration = Duration::from_secs(20);
/// Keys that are measured while their partition is locked.
const SLICE_KEYS: usize = 256;

/// A group of slots that its target had no room for.
#[derive(Clone, Copy)]
pub(super) struct RefusedGroup {
    slot: u16,
    bytes: u64,
    at: Instant,
}

/// The bytes of a shard's data, and those that moves may let them grow to.
#[derive(Clone, Copy)]
struct ShardMemory {
    data: u64,
    limit: u64,
}

fn own_memory(context: &ClusterContext) -> ShardMemory {
    let (memory, values) = (&context.core.memory, context.core.values());
    let other = memory.startup().saturating_add(memory.buffers.bytes() as u64);
    let percent = if is_cache(context) { CACHE_FILLED_PERCENT } else { FILLED_PERCENT };
    let limit = (values.maxmemory / 100 * percent + memory.not_counted()).saturating_sub(other);
    ShardMemory {
        data: memory.used().saturating_sub(other),
        limit: if values.maxmemory == 0 || may_evict(context) { u64::MAX } else { limit },
    }
}

/// True if this node evicts any key when it is full.
pub(super) fn is_cache(context: &ClusterContext) -> bool {
    context.core.values().maxmemory_policy.starts_with("allkeys")
}

/// True for a cache whose operator lets arriving slots evict keys: always, or while a certain node is drained.
fn may_evict(context: &ClusterContext) -> bool {
    if !is_cache(context) {
        return false;
    }
    let value = |name| context.core.config.read().get(&[name]).pop().unwrap_or_default().1;
    let (consent, view) = (value(MAY_EVICT), context.ha.view());
    let nodes = draining::named(&consent).zip(draining::named(&value(draining::DRAIN)));
    let is_drained = nodes.is_some_and(|(allowed, drained)| !allowed.is_disjoint(&drained));
    // Kubernetes ends the pods of a scale-down in any case, and all their keys would be missing then.
    let is_scaled_down = view.topology.departures().any(|(_, why)| why == Departure::Removed);
    consent.eq_ignore_ascii_case("yes") || is_drained || is_scaled_down
}

/// True if this node is a cache that is full already. An even share of the slots is no harder on a target of about its size.
fn is_relieved_by(context: &ClusterContext, target: ShardMemory) -> bool {
    let ShardMemory { data, limit } = own_memory(context);
    is_cache(context) && data >= limit && target.limit >= limit / 100 * FILLED_PERCENT
}

/// Returns this node's answer to `NodeCommand::Room`.
pub fn room_report(context: &ClusterContext) -> String {
    let (ShardMemory { data, limit }, obstacle) =
        (own_memory(context), context.core.write_obstacle(&context.core.values()));
    // The figures say how much a full node lacks.
    match obstacle.filter(|obstacle| obstacle.cause != "full").and_then(|obstacle| obstacle.error) {
        Some(error) => format!("{data} {limit} {error}"),
        None => format!("{data} {limit}"),
    }
}

/// Asks a shard's primary. Returns the reply with which it refuses writes too, if it does.
fn report_of(context: &ClusterContext, shard: ShardId) -> Option<(ShardMemory, Option<String>)> {
    let (ha, view) = (&context.ha, context.ha.view());
    let primary = view.topology.shards.get(&shard)?.primary.node;
    if primary == view.me.node {
        return Some((own_memory(context), None));
    }
    let (request, end) =
        (ha.node_request(NodeCommand::Room, &[]), Instant::now() + view.timing.handover.into());
    let answer = ha.ask_each([(view.endpoint(primary)?, request)], |_| Instant::now() < end).next()?;
    let text = String::from_utf8(answer.ok()?).ok()?;
    let mut words = text.splitn(3, ' ');
    let memory = ShardMemory { data: words.next()?.parse().ok()?, limit: words.next()?.parse().ok()? };
    Some((memory, words.next().map(str::to_owned)))
}

/// Returns the memory of a shard that is to get slots, or the reason why it gets none.
fn target_memory(
    context: &ClusterContext,
    plan: &LayoutPlan,
    target: ShardId,
) -> Result<ShardMemory, String> {
    match report_of(context, target) {
        Some((memory, None)) if !plan.drains() && is_relieved_by(context, memory) => {
            Ok(ShardMemory { limit: u64::MAX, ..memory })
        }
        Some((memory, None)) => Ok(memory),
        Some((_, Some(refusal))) => Err(format!("their target, shard {target}, refuses writes: {refusal}")),
        None => Err(format!("their target, shard {target}, does not say how much memory it has")),
    }
}

/// Returns the bytes that the keys of these slots take. They are in one partition.
fn measure(context: &ClusterContext, (first, last): SlotBounds) -> Result<u64, String> {
    let (space, mut bytes) = (&context.core.keyspace, 0);
    for (db, slot) in (0..space.databases()).flat_map(|db| (first..=last).map(move |slot| (db, slot))) {
        let mut cursor = Some(0);
        while cursor.is_some() {
            let (mut txn, mut names) = (Txn::new(space, unix_ms(), fastrand::Rng::new()), Vec::new());
            context
                .core
                .lock_in_turn(&mut txn, space.partition_of(slot))
                .map_err(|error| error.to_string())?;
            txn.judge_nothing();
            txn.keep_expired = true;
            txn.set_db(db);
            while let Some(at) = cursor.filter(|_| names.len() < SLICE_KEYS) {
                let next = txn.walk_slot(slot, at, 0, |key, _, _| names.push(key.bytes.to_vec()));
                cursor = (next != 0).then_some(next);
            }
            for name in &names {
                let key = txn.key(name);
                bytes += txn.memory_estimate(&key, 64).unwrap_or(0) as u64;
            }
        }
    }
    Ok(bytes)
}

/// Checks that `target` has room for a group of slots. One hash tag may have most of a shard's data.
///
/// # Errors
/// Returns why the group must stay.
pub(super) fn check(context: &ClusterContext, slots: SlotBounds, target: ShardId) -> Result<(), String> {
    let memory =
        target_memory(context, &context.ha.layout(&context.ha.view(), &context.core.values()), target)?;
    let fits = |bytes: u64| memory.data.saturating_add(bytes) <= memory.limit;
    if fits(own_memory(context).data) {
        return Ok(());
    }
    let bytes = measure(context, slots)?;
    if fits(bytes) {
        return Ok(());
    }
    *context.migrations.refused.lock() = Some(RefusedGroup { slot: slots.0, bytes, at: Instant::now() });
    Err(format!("their target has no room for the {bytes} bytes of slots {} to {}", slots.0, slots.1))
}

/// Returns the bytes that `target` lacks for all transfers to it, or another reason why it gets none. Their size is estimated, unless
/// `check` has found a larger group.
pub(super) fn lacking(context: &ClusterContext, plan: &LayoutPlan, target: ShardId) -> Result<u64, String> {
    let ShardMemory { mut data, limit } = target_memory(context, plan, target)?;
    let transfers = plan.transfers().into_iter().filter(|(.., to)| *to == target && limit != u64::MAX);
    // A source that is down sends nothing, and checks for itself when it is back.
    let data_of = |shard| report_of(context, shard).map_or(0, |(source, _)| source.data);
    let sources = Vec::from_iter(transfers.map(|(ranges, from, _)| (ranges, from, data_of(from))));
    if data + sources.iter().map(|(.., bytes)| bytes).sum::<u64>() <= limit {
        return Ok(0);
    }
    let refused = context.migrations.refused.lock().filter(|group| group.at.elapsed() < MEASURE_AGAIN);
    for (ranges, from, bytes) in sources {
        let share = (bytes as f64 * part_of_data(context, from, &ranges)) as u64;
        let is_moved =
            |group: &RefusedGroup| ranges.iter().any(|(first, last)| (*first..=*last).contains(&group.slot));
        data += share.max(refused.filter(is_moved).map_or(0, |group| group.bytes));
    }
    Ok(data.saturating_sub(limit))
}
