//! Slots move by themselves until all shards have equally many (`cluster-auto-rebalance`), and away from shards that end because nodes are to
//! leave (`cluster-drain`).

use super::task::MigrationPlan;
use crate::ClusterContext;
use redoubt_ha::draining::DrainPlan;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::placement::{self, SlotTransfer};
use redoubt_ha::{ControlFormat, Fact};
use redoubt_node::{Ha, Request, View};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Starts migrating the slots that this node's shard has to give away, if any.
pub fn rebalance(context: &Arc<ClusterContext>) {
    let ha = &context.ha;
    // The memory check starts its migration before it ends, so testing it first cannot miss both.
    if context.core.slots.is_none()
        || context.core.background.is_busy("slots-room")
        || context.migrations.are_busy()
    {
        return;
    }
    let (view, values) = (ha.view(), context.core.values());
    let draining = DrainPlan::new(&view.topology, values.ha.cluster.copies());
    if view.standing.leads && draining.nodes.is_empty() && view.topology.kept_shards != 0 {
        keep_shards(ha, 0);
    }
    let mut own = Vec::new();
    if ha.gate.is_serving() {
        hand_over_if_draining(ha, &view, &draining);
        let (shard, cluster) = (view.topology.shard_of(view.me.node), &values.ha.cluster);
        own = shard.map_or(own, |(id, _)| {
            placement::transfers_from(&view.topology, id, cluster.copies(), cluster.rebalances)
        });
    }
    if own.is_empty() {
        return context.migrations.lacking.store(0, Relaxed);
    }
    let shared = Arc::clone(context);
    context.core.in_background("slots-room", move || start_if_room(&shared, &view, &draining, own));
}

fn keep_shards(ha: &Ha, count: usize) {
    // The next rebalancing pass repeats a proposal that Raft has not committed.
    let _ =
        ha.ask(|done| Request::Decide { entry: TopologyEntry::Fact(Fact::KeptShards(count as u64)), done });
}

/// Starts the transfers whose targets have room. If a drain lacks room, it keeps one more shard, as far as its nodes suffice.
fn start_if_room(
    context: &Arc<ClusterContext>,
    view: &View,
    draining: &DrainPlan,
    mut own: Vec<SlotTransfer>,
) {
    let (topology, mut lacking) = (&view.topology, 0);
    let all = placement::even_out(topology, &draining.shards);
    let ends = own.iter().any(|(_, from, _)| draining.shards.contains(from));
    own.retain(|(.., to)| {
        super::room::lacking(context, &all, *to).inspect(|bytes| lacking += bytes) == Some(0)
    });
    let (is_new, megabytes) =
        (context.migrations.lacking.swap(lacking, Relaxed) == 0, lacking.div_ceil(1 << 20));
    let copies_min = context.core.values().replication.min_replicas_to_write + 1;
    let has_nodes = draining.kept < (topology.members.len() - draining.nodes.len()) / copies_min;
    if lacking > 0 && ends && has_nodes && topology.format > ControlFormat::V1 {
        tracing::warn!(
            "The remaining shards lack {megabytes} MB for the slots of this one. The cluster keeps {} shards, with fewer replicas. Add nodes to restore those",
            draining.kept + 1
        );
        context.migrations.lacking.store(0, Relaxed);
        return keep_shards(&context.ha, draining.kept + 1);
    }
    if lacking > 0 && is_new {
        tracing::warn!(
            "Slots do not move: their targets lack {megabytes} MB. Raise maxmemory, delete keys, or keep more nodes"
        );
    }
    if own.is_empty() {
        return;
    }
    let slots: u16 = own.iter().flat_map(|(ranges, ..)| ranges).map(|(first, last)| last - first + 1).sum();
    let why = if ends {
        "the remaining shards, because nodes leave"
    } else {
        "shards that have fewer (cluster-auto-rebalance)"
    };
    tracing::info!("{slots} slots go to {why}");
    let plans: Vec<MigrationPlan> =
        own.into_iter().map(|(ranges, _, to)| (ranges, topology.shards[&to].primary.node)).collect();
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
