//! Replicas that a shard can spare go where one is missing, and begin another shard when there are enough for one.

use crate::draining::DrainPlan;
use crate::ids::{NodeId, SetVersion, ShardId};
use crate::placement::clashes;
use crate::rules::{SafetyRule, SafetyRules};
use crate::topology::{Shard, Topology};
use std::cmp::Reverse;

/// A replica that may leave its shard. The greatest leaves first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SpareReplica {
    /// True if its shard ends.
    must_leave: bool,
    may_lead: bool,
    /// The copies that its shard has, and those among them in its zone.
    copies: usize,
    clashes: usize,
    node: NodeId,
}

/// Chooses a spare replica and its new shard. Live copies in sync beyond `wanted` go to a shard that lacks one, or start a
/// shard if there are enough for all its copies. Draining nodes do not count, and a drained shard needs no copies.
#[must_use]
pub fn use_spare(
    topology: &Topology,
    live: impl Fn(NodeId) -> bool,
    wanted: usize,
    draining: &DrainPlan,
) -> Option<(NodeId, ShardId)> {
    spare_move(topology, live, wanted, draining, SafetyRules::default())
}

/// `use_spare`, under the rules that a simulation has left on.
pub(crate) fn spare_move(
    topology: &Topology,
    live: impl Fn(NodeId) -> bool,
    wanted: usize,
    draining: &DrainPlan,
    rules: SafetyRules,
) -> Option<(NodeId, ShardId)> {
    let stranded = stranded_shard(topology, &live, wanted).filter(|_| draining.nodes.is_empty());
    let (mut spares, mut poorest) = (Vec::new(), None);
    let keeps_shards = topology.kept_shards > 0 && !draining.nodes.is_empty();
    let wanted = draining.copies_to_keep(topology, wanted);
    for (&id, shard) in &topology.shards {
        let counts = |node: &NodeId| live(*node) && !draining.nodes.contains(node);
        let mut there: Vec<NodeId> = shard.replicas.iter().copied().filter(counts).collect();
        if draining.shards.contains(&id) || stranded == Some(id) {
            // Its primary goes last.
            there.retain(|node| {
                !topology.has_slots(id) && (*node != shard.primary.node || shard.replicas.len() == 1)
            });
            let leaves =
                |node| SpareReplica { must_leave: true, may_lead: true, copies: 0, clashes: 0, node };
            spares.extend(there.into_iter().map(leaves));
            continue;
        }
        if !there.is_empty() || (keeps_shards && live(shard.primary.node)) {
            poorest = poorest.into_iter().chain([(there.len(), id)]).min();
        }
        there.retain(|node| is_in_sync(topology, shard, *node) || !rules.hold(SafetyRule::KeepCopies));
        let is_free = |node| !draining.nodes.is_empty() || !topology.pins.replicas.contains(&node);
        spares.extend(surplus(topology, shard, &there, wanted, is_free));
    }
    let first = spares.iter().copied().max()?;
    let leaders = spares.iter().filter(|spare| spare.may_lead).count();
    match poorest {
        Some((copies, shard)) if copies < wanted || first.must_leave => Some((first.node, shard)),
        _ if !draining.nodes.is_empty() || leaders < wanted.min(2) => None,
        _ => (spares.len() >= wanted).then(|| (first.node, topology.next_shard())),
    }
}

/// Returns a shard without slots that has too few copies to get any, while the cluster has too few nodes to complete it. Its nodes are spares.
fn stranded_shard(topology: &Topology, live: impl Fn(NodeId) -> bool, wanted: usize) -> Option<ShardId> {
    let copies = |shard: &Shard| shard.replicas.iter().filter(|node| live(**node)).count();
    let (full, empty): (Vec<_>, Vec<_>) =
        topology.shards.iter().partition(|(id, _)| topology.has_slots(**id));
    let usual = full.iter().map(|(_, shard)| copies(shard)).max()?.min(wanted);
    let lacks_nodes = topology.shards.values().map(copies).sum::<usize>() < wanted * (full.len() + 1);
    let is_stranded = |shard: &Shard| {
        let are_free =
            shard.replicas.iter().all(|node| live(*node) && !topology.pins.replicas.contains(node));
        lacks_nodes && are_free && (1..usual).contains(&shard.replicas.len())
    };
    empty.into_iter().find(|(_, shard)| is_stranded(shard)).map(|(id, _)| *id)
}

fn is_in_sync(topology: &Topology, shard: &Shard, node: NodeId) -> bool {
    topology.current_in_sync(shard).any(|process| process.node == node)
}

/// Returns those of a shard's `copies` without which it still has `wanted`, as many with persistence, and a successor if it has
/// one now.
pub(crate) fn surplus(
    topology: &Topology,
    shard: &Shard,
    copies: &[NodeId],
    wanted: usize,
    is_free: impl Fn(NodeId) -> bool,
) -> Vec<SpareReplica> {
    let spare = |node: NodeId| SpareReplica {
        must_leave: false,
        may_lead: topology.may_lead(node),
        copies: copies.len(),
        clashes: clashes(topology, copies, node, node),
        node,
    };
    let free = copies.iter().copied().filter(|node| *node != shard.primary.node && is_free(*node));
    let mut free = Vec::from_iter(free.map(spare));
    free.sort_unstable_by_key(|spare| Reverse(*spare));
    let leaders = copies.iter().filter(|node| topology.may_lead(**node)).count();
    let stores = |node: NodeId| !topology.caches.contains(&node);
    let mut spare_leaders = leaders.saturating_sub(wanted.min(2));
    let mut spare_disks = copies.iter().filter(|node| stores(**node)).count().saturating_sub(wanted);
    free.retain(|spare| {
        let left = spare_leaders.checked_sub(spare.may_lead.into());
        let left = left.zip(spare_disks.checked_sub(stores(spare.node).into()));
        left.inspect(|left| (spare_leaders, spare_disks) = *left).is_some()
    });
    free.truncate(copies.len().saturating_sub(wanted));
    free
}

/// In a manually managed cluster, chooses a replica for a primary that has lost its own. It comes from the shard with
/// most replicas in sync, if that has more than `barrier`. As in Redis, a primary that never had one gets none.
#[must_use]
pub fn replica_for_orphan(
    topology: &Topology,
    live: impl Fn(NodeId) -> bool,
    barrier: usize,
) -> Option<(NodeId, ShardId)> {
    let has_replica =
        |shard: &Shard| shard.replicas.iter().any(|node| *node != shard.primary.node && live(*node));
    // The version counts from 1, and moves with each replica that comes.
    let is_orphan = |(id, shard): &(&ShardId, &Shard)| {
        topology.has_slots(**id)
            && shard.version > SetVersion(1)
            && live(shard.primary.node)
            && !has_replica(shard)
    };
    let (orphan, _) = topology.shards.iter().find(is_orphan)?;
    let spares = topology.shards.values().flat_map(|shard| {
        let copies = topology.current_in_sync(shard).map(|process| process.node).filter(|node| live(*node));
        surplus(topology, shard, &Vec::from_iter(copies), barrier + 1, |_| true)
    });
    spares.max_by_key(|spare| (spare.copies, Reverse(spare.node))).map(|spare| (spare.node, *orphan))
}
