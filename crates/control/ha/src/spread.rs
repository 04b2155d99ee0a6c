//! The spread of copies and primaries over zones: whether it is good enough, and the next step towards a better one. Votes are
//! spread by `membership`.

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

/// Returns a replica and the shard that it should move to, so that fewer copies of one shard share a zone.
///
/// Two shards exchange replicas in two such moves, between which one has a copy less. It is left with a single copy only if
/// `may_leave_one`, and only to mend a shard that has all its copies in one zone.
#[must_use]
pub fn replica_move(topology: &Topology, may_leave_one: bool) -> Option<(NodeId, ShardId)> {
    if zones(topology).len() < 2 {
        return None;
    }
    let shards = shards_with_slots(topology);
    let beside = |node: NodeId, shard: &Shard| {
        let is_beside =
            |other: &&NodeId| **other != node && topology.zone_of(**other) == topology.zone_of(node);
        shard.replicas.iter().filter(is_beside).count() as i64
    };
    let replicas = |shard: &Shard| {
        Vec::from_iter(shard.replicas.iter().copied().filter(|node| *node != shard.primary.node))
    };
    let fewest = shards.iter().map(|(_, shard)| shard.replicas.len()).min()?;
    // Each with its urgency, and the pairs of copies in one zone that it adds.
    let mut moves = Vec::new();
    for (from, node) in
        shards.iter().flat_map(|(_, from)| replicas(from).into_iter().map(move |node| (*from, node)))
    {
        let (size, crowd) = (from.replicas.len(), beside(node, from));
        let keeps_enough = size > 1 + topology.min_replicas_among(size - 1) && (size > 2 || may_leave_one);
        if !keeps_enough || (crowd == 0 && size < fewest + 2) {
            continue;
        }
        for (id, to) in shards
            .iter()
            .filter(|(_, to)| (1..=size).contains(&to.replicas.len()) && to.primary != from.primary)
        {
            let added = beside(node, to) - crowd;
            let others =
                replicas(to).into_iter().filter(|other| topology.zone_of(*other) != topology.zone_of(node));
            let exchanged =
                others.map(|other| added + beside(other, from) - beside(other, to)).min().unwrap_or(0);
            match size - to.replicas.len() {
                2.. => moves.push((0, added, node, *id)),
                1 if added < 0 && size > 2 => moves.push((1, added, node, *id)),
                0 if exchanged < 0 => moves.push((2, exchanged, node, *id)),
                _ => {}
            }
        }
    }
    // A shard that no exchange can mend takes a replica from a larger one, and then passes its own on.
    let gift = || {
        let (id, to) = shards.iter().find(|(_, to)| {
            to.replicas.len() > 1 && beside(to.primary.node, to) as usize == to.replicas.len() - 1
        })?;
        let larger = shards.iter().filter(|(_, from)| {
            from.replicas.len() > to.replicas.len() && beside(from.primary.node, from) == 0
        });
        let spare = larger.filter(|(_, from)| {
            from.replicas.len() > 1 + topology.min_replicas_among(from.replicas.len() - 1)
        });
        spare.flat_map(|(_, from)| replicas(from)).find(|node| beside(*node, to) == 0).map(|node| (node, *id))
    };
    moves.into_iter().min().map(|(_, _, node, to)| (node, to)).or_else(gift)
}

/// Returns a replica that should become its shard's primary, so that the zones have equally many. `replica-priority` counts more.
#[must_use]
pub fn primary_move(topology: &Topology, may_lead: impl Fn(NodeId) -> bool) -> Option<(NodeId, ShardId)> {
    let (mut counts, mut handovers) = (BTreeMap::<&str, usize>::new(), BTreeMap::new());
    let priority =
        |node: &NodeId| topology.members.get(node).map_or(0, |member| member.announcement.priority);
    for (id, shard) in shards_with_slots(topology) {
        let from = topology.zone_of(shard.primary.node);
        *counts.entry(from).or_default() += 1;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::TopologyEntry;
    use crate::topology::Announcement;
    use crate::{Incarnation, Process, SafetyRules, placement};

    /// Returns shards of equal size but for one, whose nodes are dealt at random from three zones of equal size.
    fn dealt(shards: u64, nodes: u64, rng: &mut fastrand::Rng) -> Topology {
        let (mut topology, mut order) = (Topology::default(), Vec::from_iter((0..nodes).map(NodeId)));
        rng.shuffle(&mut order);
        let process = |node| Process { node, incarnation: Incarnation(1) };
        for node in &order {
            let announcement =
                Announcement { zone: (node.0 % 3).to_string(), priority: 100, ..Announcement::default() };
            topology
                .apply(
                    &TopologyEntry::Announce { process: process(*node), announcement },
                    SafetyRules::default(),
                )
                .unwrap();
        }
        for (at, shard) in (0..shards).map(ShardId).enumerate() {
            let (replicas, slots) = (
                order[at..].iter().copied().step_by(shards as usize).collect(),
                vec![placement::slots(shard, shards)],
            );
            let entry = TopologyEntry::CreateShard {
                mandate: topology.mandate,
                shard,
                primary: process(order[at]),
                replicas,
                slots,
            };
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        topology
    }

    #[test]
    fn moves_end_with_every_shard_in_several_zones_and_the_primaries_spread() {
        for seed in redoubt_effort::seeds(3000) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let shards = rng.u64(3..9);
            let mut topology = dealt(shards, rng.u64(2 * shards..=3 * shards), &mut rng);
            let has_ended = (0..100).any(|_| {
                if let Some((node, to)) = replica_move(&topology, true) {
                    topology.shards.values_mut().for_each(|shard| _ = shard.replicas.remove(&node));
                    topology.shards.get_mut(&to).unwrap().replicas.insert(node);
                    assert!(
                        topology.shards.values().filter(|shard| shard.replicas.len() < 2).count() <= 1,
                        "seed {seed}"
                    );
                    return false;
                }
                primary_move(&topology, |_| true)
                    .map(|(node, id)| topology.shards.get_mut(&id).unwrap().primary.node = node)
                    .is_none()
            });
            assert!(has_ended, "seed {seed}");
            let mut led = [0; 3];
            for shard in topology.shards.values() {
                let zones = BTreeSet::from_iter(shard.replicas.iter().map(|node| node.0 % 3));
                assert!(zones.len() >= 2, "seed {seed}: {:?}", topology.shards);
                led[shard.primary.node.0 as usize % 3] += 1;
            }
            assert!(led.iter().max().unwrap() - led.iter().min().unwrap() <= 1, "seed {seed}: {led:?}");
        }
    }

    #[test]
    fn no_shard_is_left_with_one_copy_unless_that_is_allowed() {
        for seed in 0..100 {
            assert_eq!(replica_move(&dealt(6, 12, &mut fastrand::Rng::with_seed(seed)), false), None);
        }
    }
}
