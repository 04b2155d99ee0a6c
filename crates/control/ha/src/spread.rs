//! The spread of copies and primaries over zones: whether it is good enough, and the next step towards a better one. Votes are
//! spread by `membership`.

#[allow(deprecated)]
pub use crate::compat::replica_move;
use crate::ids::{NodeId, ShardId};
use crate::placement::clashes;
use crate::spares::surplus;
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

/// Returns a spare replica and the shard that it should move to, so that fewer copies of one shard share a zone, or the shards
/// are of more equal size. Each shard keeps `wanted` copies, so without a spare nothing moves.
pub(crate) fn better_place(topology: &Topology, wanted: usize) -> Option<(NodeId, ShardId)> {
    if zones(topology).len() < 2 {
        return None;
    }
    let shards = shards_with_slots(topology);
    let beside = |node: NodeId, shard: &Shard| {
        clashes(topology, &Vec::from_iter(shard.replicas.clone()), node, node) as i64
    };
    let spares = |shard: &Shard| {
        let copies = Vec::from_iter(shard.replicas.iter().copied());
        // One at a time may go, whichever it is.
        let may_go =
            |node: &NodeId| !surplus(topology, shard, &copies, wanted, |other| other == *node).is_empty();
        let keeps_enough = copies.len() > 1 + topology.min_replicas_among(copies.len().saturating_sub(1));
        Vec::from_iter(
            copies
                .iter()
                .copied()
                .filter(|node| keeps_enough && !topology.pins.replicas.contains(node))
                .filter(may_go),
        )
    };
    // Each with its urgency, and the pairs of copies in one zone that it adds.
    let (mut moves, mut neutral) = (Vec::new(), Vec::new());
    for (from, node) in
        shards.iter().flat_map(|(_, from)| spares(from).into_iter().map(move |node| (*from, node)))
    {
        let (size, crowd) = (from.replicas.len(), beside(node, from));
        for (id, to) in shards
            .iter()
            .filter(|(_, to)| (1..=size).contains(&to.replicas.len()) && !to.replicas.contains(&node))
        {
            let added = beside(node, to) - crowd;
            match size - to.replicas.len() {
                2.. => moves.push((0, added, node, *id)),
                1 if added < 0 => moves.push((1, added, node, *id)),
                _ => neutral.push((added, node, *id)),
            }
        }
    }
    // A shard with two copies in one zone takes a spare first, and then passes one of the two on.
    let after_detour = |(added, node, id): (i64, NodeId, ShardId)| {
        let mut crowded = topology.shards[&id].clone();
        let passed =
            Vec::from_iter(crowded.replicas.iter().copied().filter(|own| beside(*own, &crowded) > 0));
        crowded.replicas.insert(node);
        let onward = |own: NodeId| {
            let others = shards.iter().filter(|(other, to)| {
                *other != id
                    && to.replicas.len() - usize::from(to.replicas.contains(&node)) < crowded.replicas.len()
            });
            let pairs =
                |to: &Shard| clashes(topology, &Vec::from_iter(to.replicas.clone()), own, node) as i64;
            Some(others.map(|(_, to)| pairs(to)).min()? - beside(own, &crowded))
        };
        let may_go = if passed.is_empty() { Vec::new() } else { spares(&crowded) };
        let second = passed.into_iter().filter(|own| may_go.contains(own)).filter_map(onward).min()?;
        (added + second < 0).then_some((2, added + second, node, id))
    };
    let best = moves.into_iter().min().or_else(|| neutral.into_iter().filter_map(after_detour).min());
    best.map(|(_, _, node, to)| (node, to))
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
        for seed in redoubt_effort::seeds(500) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let shards = rng.u64(3..9);
            let nodes = rng.u64(2 * shards + 1..=3 * shards + 1);
            let (mut topology, wanted) = (dealt(shards, nodes, &mut rng), ((nodes - 1) / shards) as usize);
            let has_ended = (0..100).any(|_| {
                if let Some((node, to)) = better_place(&topology, wanted) {
                    topology.shards.values_mut().for_each(|shard| _ = shard.replicas.remove(&node));
                    topology.shards.get_mut(&to).unwrap().replicas.insert(node);
                    assert!(
                        topology.shards.values().all(|shard| shard.replicas.len() >= wanted),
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
    fn without_a_spare_no_replica_moves() {
        for (seed, copies) in (0..100).zip([2, 3].into_iter().cycle()) {
            let topology = dealt(6, 6 * copies, &mut fastrand::Rng::with_seed(seed));
            assert_eq!(better_place(&topology, copies as usize), None);
        }
    }
}
