//! The spread of copies and primaries over zones: whether it is good enough, and the next handover towards a better one. Copies are
//! spread by `layout`, and votes by `membership`.

use crate::ids::{NodeId, ShardId};
use crate::topology::{Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the zones of the members. Those without a zone count as one.
#[must_use]
pub fn zones(topology: &Topology) -> BTreeSet<&str> {
    topology.members.keys().map(|node| topology.zone_of(*node)).collect()
}

fn shards_with_slots(topology: &Topology) -> Vec<(ShardId, &Shard)> {
    let ids = BTreeSet::from_iter(topology.slots.iter().map(|range| range.shard));
    ids.into_iter().filter_map(|id| Some((id, topology.shards.get(&id)?))).collect()
}

/// True if all shards would take writes after the loss of any one zone.
#[must_use]
pub fn survives_zone_loss(
    topology: &Topology,
    voters: &BTreeSet<NodeId>,
    is_live: impl Fn(NodeId) -> bool,
) -> bool {
    let shards = shards_with_slots(topology);
    !shards.is_empty()
        && zones(topology).into_iter().all(|lost| {
            takes_writes(topology, &shards, voters, |node| topology.zone_of(*node) != lost && is_live(*node))
        })
}

/// True if all shards would take writes after the loss of any one node.
#[must_use]
pub fn survives_node_loss(
    topology: &Topology,
    voters: &BTreeSet<NodeId>,
    is_live: impl Fn(NodeId) -> bool,
) -> bool {
    let shards = shards_with_slots(topology);
    !shards.is_empty()
        && topology
            .members
            .keys()
            .all(|lost| takes_writes(topology, &shards, voters, |node| node != lost && is_live(*node)))
}

/// True if the nodes that stay have a majority, and for each shard enough copies and one that may lead.
fn takes_writes(
    topology: &Topology,
    shards: &[(ShardId, &Shard)],
    voters: &BTreeSet<NodeId>,
    stays: impl Fn(&NodeId) -> bool,
) -> bool {
    voters.iter().copied().filter(&stays).count() > voters.len() / 2
        && shards.iter().all(|(_, shard)| {
            let left = || topology.current_in_sync(shard).map(|process| process.node).filter(&stays);
            left().count() > topology.min_replicas(shard)
                && left().any(|node| topology.members[&node].announcement.priority != 0)
        })
}

/// Returns a replica that should become its shard's primary, so that the zones have equally many. `replica-priority` counts more,
/// and so does an operator's choice.
#[must_use]
pub fn primary_move(topology: &Topology, may_lead: impl Fn(NodeId) -> bool) -> Option<(NodeId, ShardId)> {
    let (mut counts, mut handovers) = (BTreeMap::<&str, usize>::new(), BTreeMap::new());
    let priority =
        |node: &NodeId| topology.members.get(node).map_or(0, |member| member.announcement.priority);
    for (id, shard) in shards_with_slots(topology) {
        let from = topology.zone_of(shard.primary.node);
        *counts.entry(from).or_default() += 1;
        if topology.pins.primaries.contains(&shard.primary.node) {
            continue;
        }
        let able = shard
            .replicas
            .iter()
            .filter(|node| may_lead(**node) && (1..=priority(&shard.primary.node)).contains(&priority(node)));
        handovers.extend(able.map(|node| ((from, topology.zone_of(*node)), (*node, id))));
    }
    // A primary may have to pass through other zones. `most` is the highest count among the zones from which each is reached in as
    // many handovers as the loop has run, so the last one of the shortest chain is found.
    let count = |counts: &BTreeMap<&str, usize>, zone: &str| counts.get(zone).copied().unwrap_or(0);
    let mut most = counts.clone();
    loop {
        let before = most.clone();
        for ((from, to), handover) in &handovers {
            if from != to && count(&before, from) >= count(&counts, to) + 2 {
                return Some(*handover);
            }
            most.insert(to, count(&most, to).max(count(&before, from)));
        }
        if most == before {
            return None;
        }
    }
}
