//! Estimates the part of a shard's data that some of its slots have. One hash tag may have most of it.

use crate::ClusterContext;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_ha::ShardId;
use redoubt_locks::Mutex;
use redoubt_replication::NodeCommand;
use redoubt_store::{SLOTS, Txn};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The keys of a slot, and the elements of a value, from whose size that of the others is inferred.
const SAMPLES: usize = 8;
/// Time for which the weights are kept. A move that waits for memory asks for them again and again.
const KEPT_FOR: Duration = Duration::from_secs(5);

/// The estimated bytes of each slot on this node, and the time of that estimate.
#[derive(Default)]
pub(super) struct SlotWeights(Mutex<Option<(Arc<[u64]>, Instant)>>);

impl SlotWeights {
    fn current(&self, context: &ClusterContext) -> Result<Arc<[u64]>, String> {
        if let Some((weights, _)) = self.0.lock().as_ref().filter(|(_, at)| at.elapsed() < KEPT_FOR) {
            return Ok(Arc::clone(weights));
        }
        let weights: Arc<[u64]> =
            (0..SLOTS as u16).map(|slot| weigh(context, slot)).collect::<Result<_, _>>()?;
        *self.0.lock() = Some((Arc::clone(&weights), Instant::now()));
        Ok(weights)
    }
}

/// Returns the estimated bytes of one slot's keys.
fn weigh(context: &ClusterContext, slot: u16) -> Result<u64, String> {
    let space = &context.core.keyspace;
    let (mut txn, mut bytes) = (Txn::new(space, unix_ms(), fastrand::Rng::new()), 0);
    context.core.lock_in_turn(&mut txn, space.partition_of(slot)).map_err(|error| error.to_string())?;
    txn.judge_nothing();
    txn.keep_expired = true;
    for db in 0..space.databases() {
        txn.set_db(db);
        let (names, mut sampled) = (txn.held_slot_keys(slot, SAMPLES), 0);
        for name in &names {
            let key = txn.key(name);
            sampled += txn.memory_estimate(&key, SAMPLES).unwrap_or(0);
        }
        bytes += sampled / names.len().max(1) * txn.held_slot_len(slot);
    }
    Ok(bytes as u64)
}

/// Returns this node's answer to `NodeCommand::Weight`: the part of its data that these ranges of slots have, from 0 to 1.
///
/// # Errors
/// When the ranges are not of the form `0-99,200-299`, or the data cannot be read now.
pub fn weight_report(context: &ClusterContext, ranges: &str) -> Result<String, String> {
    let (weights, mut named) = (context.migrations.weights.current(context)?, 0u64);
    for range in ranges.split(',') {
        let bounds =
            range.split_once('-').and_then(|(first, last)| first.parse().ok().zip(last.parse().ok()));
        let slots = bounds.and_then(|(first, last): (usize, usize)| weights.get(first..=last));
        named = named.saturating_add(slots.ok_or("a range of slots is invalid")?.iter().sum());
    }
    Ok((named as f64 / weights.iter().sum::<u64>().max(1) as f64).to_string())
}

/// Returns the part of a shard's data that these slots have. If its primary does not tell, all slots count as
/// equally full. Each group of slots is measured again before it moves.
pub(super) fn part_of_data(context: &ClusterContext, shard: ShardId, ranges: &[SlotBounds]) -> f64 {
    let (ha, view) = (&context.ha, context.ha.view());
    let named = Vec::from_iter(ranges.iter().map(|(first, last)| format!("{first}-{last}"))).join(",");
    let ask = || {
        let primary = view.topology.shards.get(&shard)?.primary.node;
        if primary == view.me.node {
            return weight_report(context, &named).ok();
        }
        let request = ha.node_request(NodeCommand::Weight, &[named.as_bytes()]);
        let end = Instant::now() + view.timing.handover.into();
        String::from_utf8(
            ha.ask_each([(view.endpoint(primary)?, request)], |_| Instant::now() < end).next()?.ok()?,
        )
        .ok()
    };
    ask().and_then(|part| part.parse().ok()).unwrap_or_else(|| {
        let own = view.topology.slots.iter().filter(|range| range.shard == shard);
        let all: f64 = own.map(|range| f64::from(range.last - range.first) + 1.0).sum();
        ranges.iter().map(|(first, last)| f64::from(last - first) + 1.0).sum::<f64>() / all.max(1.0)
    })
}
