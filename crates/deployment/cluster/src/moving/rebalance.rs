//! Slots move by themselves until all shards have equally many (`cluster-auto-rebalance`), and away from shards that end because nodes are to
//! leave (`cluster-drain`).

use super::task::MigrationPlan;
use crate::ClusterContext;
use redoubt_ha::draining::DrainPlan;
use redoubt_ha::{ShardId, placement};
use redoubt_node::{Ha, View};
use std::sync::Arc;

/// Starts migrating the slots that this node's shard has to give away, if any.
pub fn rebalance(context: &Arc<ClusterContext>) {
    let ha = &context.ha;
    if !ha.gate.is_serving() || context.core.slots.is_none() || context.migrations.are_busy() {
        return;
    }
    let (view, values) = (ha.view(), context.core.values());
    let draining = DrainPlan::new(&view.topology, values.ha.cluster.copies());
    hand_over_if_draining(ha, &view, &draining);
    let plans = plans(&view, &draining, values.ha.cluster.rebalances);
    if plans.is_empty() {
        return;
    }
    let slots =
        |(ranges, _): &MigrationPlan| ranges.iter().map(|(first, last)| last - first + 1).sum::<u16>();
    tracing::info!(
        "{} slots go to shards that have fewer (cluster-auto-rebalance)",
        plans.iter().map(slots).sum::<u16>()
    );
    if let Err(error) = context.migrations.start(context, plans, None, true) {
        tracing::warn!("the slots stay for now: {error}");
    }
}

/// Starts a planned failover of this node's shard if the drain plan wants another node to lead it.
fn hand_over_if_draining(ha: &Ha, view: &View, draining: &DrainPlan) {
    let Some((own_shard, _)) = view.topology.shard_of(view.me.node) else { return };
    let successors = draining.successors(&view.topology, own_shard);
    if let Some(successor) = successors.into_iter().find(|node| view.may_fail_over(Some(*node)).is_ok()) {
        tracing::info!("Nodes are to leave the cluster: another becomes the primary (cluster-drain)");
        // If nothing comes of it, it is asked for again.
        let _ = ha.fail_over(Some(successor));
    }
}

/// Returns the migrations out of this shard: enough slots to even out the shards, or all if it is being drained.
fn plans(view: &View, draining: &DrainPlan, rebalances: bool) -> Vec<MigrationPlan> {
    let topology = &view.topology;
    let Some((own_shard, _)) = topology.shard_of(view.me.node) else { return Vec::new() };
    let ends = draining.shards.contains(&own_shard);
    if !rebalances && !ends {
        return Vec::new();
    }
    // Slots are to be as safe as before: a new shard gets its replicas first.
    let copies = |id: ShardId| topology.shards[&id].in_sync.len();
    let is_ready = |to: ShardId| ends || copies(to) >= copies(own_shard).min(2);
    let own = placement::even_out(topology, &draining.shards)
        .into_iter()
        .filter(|(_, from, to)| *from == own_shard && is_ready(*to));
    own.map(|(ranges, _, to)| (ranges, topology.shards[&to].primary.node)).collect()
}
