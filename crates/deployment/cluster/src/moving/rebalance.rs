//! A primary's part in the plan of the layout: it gives slots away (`cluster-auto-rebalance`, `cluster-drain`), and hands over if
//! it is to leave.

use super::task::MigrationPlan;
use crate::ClusterContext;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::layout::LayoutPlan;
use redoubt_ha::placement::SlotTransfer;
use redoubt_ha::{Fact, ShardId};
use redoubt_node::{Ha, Request, View};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Starts migrating the slots that this node's shard has to give away, if any.
pub fn rebalance(context: &Arc<ClusterContext>) {
    let (ha, view) = (&context.ha, context.ha.view());
    if context.core.slots.is_none() {
        return;
    }
    let plan = context.ha.layout(&view, &context.core.values());
    log_plan(context, &view, &plan);
    // The memory check starts its migration before it ends, so testing it first cannot miss both.
    if context.core.background.is_busy("slots-room") || context.migrations.are_busy() {
        return;
    }
    if view.standing.leads && !plan.drains() && view.topology.kept_shards != 0 {
        keep_shards(ha, 0);
    }
    let shard = view.topology.shard_of(view.me.node).map(|(id, _)| id).filter(|_| ha.gate.is_serving());
    shard.into_iter().for_each(|shard| hand_over_if_due(ha, &view, &plan, shard));
    let own = shard.map(|shard| plan.transfers_from(shard)).unwrap_or_default();
    if own.is_empty() {
        context.migrations.hindrance.lock().take();
        return context.migrations.lacking.store(0, Relaxed);
    }
    let (shared, view) = (Arc::clone(context), Arc::clone(&view));
    context.core.in_background("slots-room", move || start_if_room(&shared, &view, own));
}

/// Has the Raft leader log the plan whenever it changes.
fn log_plan(context: &ClusterContext, view: &View, plan: &LayoutPlan) {
    let texts = if view.standing.leads {
        [plan.summary(), plan.obstacle(), plan.shortfall()]
    } else {
        Default::default()
    };
    let logged = std::mem::replace(&mut *context.migrations.logged_plan.lock(), texts.clone());
    let [summary, obstacle, shortfall] =
        std::array::from_fn(|at| texts[at].as_ref().filter(|_| texts[at] != logged[at]));
    summary.into_iter().for_each(|text| tracing::info!("The layout changes: {text}"));
    obstacle.into_iter().for_each(|text| tracing::warn!("Nodes cannot leave: {text}"));
    shortfall.into_iter().for_each(|text| tracing::info!("The planned layout falls short: {text}"));
}

fn keep_shards(ha: &Ha, count: usize) {
    // The next rebalancing pass repeats a proposal that Raft has not committed.
    let _ =
        ha.ask(|done| Request::Decide { entry: TopologyEntry::Fact(Fact::KeptShards(count as u64)), done });
}

/// Starts the transfers whose targets have room. If a drain lacks room, it keeps one more shard, as far as its nodes suffice.
fn start_if_room(context: &Arc<ClusterContext>, view: &View, mut own: Vec<SlotTransfer>) {
    let (topology, plan, mut lacking) = (&view.topology, context.ha.layout(view, &context.core.values()), 0);
    let mut refusal = None;
    own.retain(|(.., to)| {
        let bytes = super::room::lacking(context, &plan, *to).map_err(|why| refusal = Some(why));
        bytes.inspect(|bytes| lacking += bytes) == Ok(0)
    });
    let (is_new, megabytes) =
        (context.migrations.lacking.swap(lacking, Relaxed) == 0, lacking.div_ceil(1 << 20));
    if lacking > 0
        && !super::room::is_cache(context)
        && let Some(count) = plan.one_more_shard()
    {
        tracing::warn!(
            "The remaining shards lack {megabytes} MB for the slots of this one. The cluster keeps {count} shards, with fewer replicas. Add nodes to restore those"
        );
        context.migrations.lacking.store(0, Relaxed);
        return keep_shards(&context.ha, count);
    }
    if lacking > 0 && is_new {
        let consent = format!(". To evict keys instead, set {} to yes", super::room::MAY_EVICT);
        let consent = if super::room::is_cache(context) { &consent } else { "" };
        tracing::warn!(
            "Slots do not move: their targets lack {megabytes} MB. Raise maxmemory, delete keys, or keep more nodes{consent}"
        );
    }
    if let Some(why) = refusal
        && context.migrations.hindrance.lock().replace(why.clone()).as_ref() != Some(&why)
    {
        tracing::warn!("Slots do not move: {why}");
    }
    if own.is_empty() {
        return;
    }
    let slots: u16 = own.iter().flat_map(|(ranges, ..)| ranges).map(|(first, last)| last - first + 1).sum();
    let why = if plan.drains() {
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

/// Returns the copies that the slots must have at their target, if the present plan still moves slots between these shards.
pub(super) fn planned_copies(context: &ClusterContext, from: ShardId, to: ShardId) -> Option<usize> {
    let view = context.ha.view();
    let plan = context.ha.layout(&view, &context.core.values());
    plan.goes_on(from, to).then(|| plan.copies())
}

/// Starts a planned failover of this node's shard if the plan wants another node to lead it.
fn hand_over_if_due(ha: &Ha, view: &View, plan: &LayoutPlan, shard: ShardId) {
    if let Some(successor) =
        plan.successors(shard).into_iter().find(|node| view.may_fail_over(Some(*node)).is_ok())
    {
        tracing::info!("Nodes are to leave the cluster: another becomes the primary (cluster-drain)");
        // If nothing comes of it, it is asked for again.
        let _ = ha.fail_over(Some(successor));
    }
}
