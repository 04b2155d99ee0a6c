//! Copies that a shard can spare go where one is missing (`cluster-allow-replica-migration`), and begin another shard when there are enough
//! for one (`cluster-auto-rebalance`). So a cluster that forms by itself grows by its nodes.

use crate::ClusterContext;
use redoubt_config::ClusterValues;
use redoubt_ha::draining::DrainPlan;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::{NodeId, Process, ShardId, placement};
use redoubt_locks::Mutex;
use redoubt_node::{Request, View};
use std::time::{Duration, Instant};

/// A replica, the shard that it should move to, and since when that has been the best move.
type PlannedReplicaMove = (NodeId, ShardId, Instant);

/// The move of a surplus replica that the Raft leader is about to make.
#[derive(Default)]
pub(crate) struct ReplicaMigration(Mutex<Option<PlannedReplicaMove>>);

/// Replica migration: looks for a spare replica that another shard needs more. It moves when that has been so for
/// `cluster-node-timeout`: nodes that only restart are
/// waited for.
pub fn use_spares(context: &ClusterContext) {
    let ha = &context.ha;
    let values = context.core.values();
    let cluster = &values.ha.cluster;
    let view = ha.view();
    let mut intent = context.spares.0.lock();
    let draining = DrainPlan::new(&view.topology, cluster.copies());
    let drains = !draining.nodes.is_empty();
    let Some((node, shard)) = best(&view, cluster, &draining).filter(|(_, shard)| {
        let is_new = *shard == view.topology.next_shard();
        drains || (cluster.moves_replicas && (cluster.rebalances || !is_new))
    }) else {
        *intent = None;
        return;
    };
    let since = match *intent {
        Some((before, to, since)) if (before, to) == (node, shard) => since,
        _ => intent.insert((node, shard, Instant::now())).2,
    };
    if !drains && since.elapsed() < Duration::from_micros(cluster.node_timeout.0) {
        return;
    }
    *intent = None;
    let Some(member) = view.topology.members.get(&node) else { return };
    let process = Process { node, incarnation: member.incarnation };
    let address = &member.announcement.clients;
    if shard == view.topology.next_shard() {
        tracing::info!("{address} begins another shard: there are enough replicas for one");
    } else {
        tracing::info!("{address} is to hold a copy of another shard, which has too few");
    }
    // If nothing comes of it, it is asked for again.
    let _ = ha.ask(|done| Request::Decide { entry: TopologyEntry::Resettle { process, shard }, done });
}

/// Returns a spare replica and the shard that it should move to, if any; always `None` unless this node is the Raft leader.
/// In a manually managed cluster with no draining nodes, only a primary that has lost its replicas gets one.
fn best(view: &View, cluster: &ClusterValues, draining: &DrainPlan) -> Option<(NodeId, ShardId)> {
    let topology = &view.topology;
    let now = redoubt_consensus::now();
    let is_live = |node: NodeId| !view.is_down(node, now);
    if !view.standing.leads || (topology.shard_count() == 1 && draining.nodes.is_empty()) {
        return None;
    }
    if topology.shard_count() == 0 && draining.nodes.is_empty() {
        return placement::replica_for_orphan(topology, is_live, cluster.migration_barrier);
    }
    // Newcomers are given a place first.
    if topology.members.keys().any(|node| topology.shard_of(*node).is_none()) {
        return None;
    }
    // The controller completes an exchange of replicas between zones, once the first has its new copy.
    if draining.nodes.is_empty()
        && topology.members.keys().copied().all(is_live)
        && redoubt_ha::spread::replica_move(topology, false).is_some()
    {
        return None;
    }
    placement::use_spare(topology, is_live, cluster.copies(), draining)
}
