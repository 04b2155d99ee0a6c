//! The shares of slots, and the first primaries of a cluster.

use crate::ids::{NodeId, ShardId};
use crate::topology::Topology;
use std::collections::{BTreeMap, BTreeSet};

/// Hash slots.
const SLOTS: u64 = 16384;
/// A shard may have so much more or less than its share before slots move by themselves.
const UNEVEN_PERCENT: u64 = 2;

/// First and last slot of one of so many shards that share all of them, as `redis-cli --cluster create` deals them.
#[must_use]
pub fn slots(shard: ShardId, shards: u64) -> (u16, u16) {
    let begin = |number: u64| (2 * number * SLOTS + shards) / (2 * shards);
    (begin(shard.0) as u16, (begin(shard.0 + 1) - 1) as u16)
}

/// A planned move of slots: inclusive ranges, source shard and target shard.
pub type SlotTransfer = (Vec<(u16, u16)>, ShardId, ShardId);

/// Returns the moves that give all shards equally many slots, and the `leaving` ones none. Small differences are left
/// alone, because moves are costly. A slot that an operator has moved stays, and counts for the shard that it came from.
#[must_use]
pub fn even_out(topology: &Topology, leaving: &BTreeSet<ShardId>) -> Vec<SlotTransfer> {
    share_out(topology, leaving, ShareRules { is_exact: false, heeds_pins: true })
}

/// The choices of [`share_out`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShareRules {
    /// True if small differences cause moves too.
    pub(crate) is_exact: bool,
    /// True if a pinned slot counts for the shard that it came from. Where nothing evens the slots out, it counts where it is.
    pub(crate) heeds_pins: bool,
}

/// Like [`even_out`], by these rules.
///
/// Whichever of these moves have been made, the next call returns exactly the rest. So sources that move at the same time agree on the
/// final owner of each slot. That holds because sources and targets are paired in the order of their ids, which no move changes, and
/// each source gives its last slots away.
pub(crate) fn share_out(
    topology: &Topology,
    leaving: &BTreeSet<ShardId>,
    rules: ShareRules,
) -> Vec<SlotTransfer> {
    // The last node of a shard may have gone to another.
    let shards = topology.shards.iter().filter(|(_, shard)| !shard.replicas.is_empty());
    let mut counts: BTreeMap<ShardId, u64> = shards.map(|(id, _)| (*id, 0)).collect();
    for range in &topology.slots {
        *counts.entry(range.shard).or_default() += u64::from(range.last - range.first) + 1;
    }
    let all = counts.values().sum::<u64>();
    let given_up: Vec<(ShardId, u64)> = counts.extract_if(.., |id, _| leaving.contains(id)).collect();
    for (slot, origin) in topology.pins.slots.iter().filter(|_| rules.heeds_pins) {
        let owner = topology.owner_of(*slot).filter(|_| counts.contains_key(origin));
        if let Some(count) = owner.and_then(|owner| counts.get_mut(&owner)) {
            *count -= 1;
            counts.entry(*origin).and_modify(|count| *count += 1);
        }
    }
    let shards = counts.len() as u64;
    let Some(share) = all.checked_div(shards) else { return Vec::new() };
    let is_even = |count: &u64| count.abs_diff(share) <= (share * UNEVEN_PERCENT / 100).max(1);
    if !rules.is_exact && given_up.iter().all(|(_, count)| *count == 0) && counts.values().all(is_even) {
        return Vec::new();
    }
    // Shards that are above their share keep what cannot be shared.
    let mut by_count: Vec<(ShardId, u64)> = counts.into_iter().collect();
    by_count.sort_by_key(|(id, count)| (*count <= share, *id));
    let aim = |rank: usize| share + u64::from((rank as u64) < all % shards);
    let aims = by_count.iter().enumerate().map(|(rank, (id, count))| (*id, *count, aim(rank)));
    let aims = BTreeSet::from_iter(aims.chain(given_up.into_iter().map(|(id, count)| (id, count, 0))));
    let (mut rich, poor): (Vec<_>, Vec<_>) = aims.into_iter().partition(|(_, count, aim)| count > aim);
    // A drain moves only the slots of these, so they must not depend on the others.
    rich.sort_by_key(|(id, ..)| !leaving.contains(id));
    let mut wanted = poor.into_iter().map(|(id, count, aim)| (id, aim - count)).filter(|(_, lack)| *lack > 0);
    let (mut transfers, mut next) = (Vec::new(), wanted.next());
    for (from, count, aim) in rich {
        let own = topology
            .slots
            .iter()
            .filter(|range| range.shard == from)
            .flat_map(|range| range.first..=range.last);
        let free = Vec::from_iter(
            own.filter(|slot| leaving.contains(&from) || !topology.pins.slots.contains_key(slot)),
        );
        let (mut surplus, mut own) = ((count - aim).min(free.len() as u64), crate::claims::ranges(free));
        while let Some((to, lack)) = next.filter(|_| surplus > 0) {
            let moved = surplus.min(lack);
            transfers.push((take_last(&mut own, moved), from, to));
            surplus -= moved;
            next = if lack > moved { Some((to, lack - moved)) } else { wanted.next() };
        }
    }
    transfers
}

/// Removes and returns the last `count` slots of `ranges`.
fn take_last(ranges: &mut Vec<(u16, u16)>, mut count: u64) -> Vec<(u16, u16)> {
    let mut taken = Vec::new();
    while count > 0 {
        let Some((first, last)) = ranges.pop() else { break };
        let here = (u64::from(last - first) + 1).min(count);
        let begin = last - (here - 1) as u16;
        if begin > first {
            ranges.push((first, begin - 1));
        }
        taken.push((begin, last));
        count -= here;
    }
    taken.reverse();
    taken
}

/// Chooses a primary for each new shard from the unassigned `nodes`, alternating between zones.
#[must_use]
pub fn primaries(topology: &Topology, nodes: &[NodeId], shards: &[ShardId]) -> Vec<(ShardId, NodeId)> {
    let mut free = nodes.to_vec();
    let mut led: BTreeMap<&str, usize> = BTreeMap::new();
    for shard in topology.shards.values() {
        *led.entry(topology.zone_of(shard.primary.node)).or_default() += 1;
    }
    let mut chosen = Vec::new();
    for &shard in shards {
        let load = |node: &NodeId| {
            (!topology.may_lead(*node), led.get(topology.zone_of(*node)).copied().unwrap_or(0), *node)
        };
        let Some(node) = free.iter().copied().min_by_key(load) else { break };
        free.retain(|other| *other != node);
        *led.entry(topology.zone_of(node)).or_default() += 1;
        chosen.push((shard, node));
    }
    chosen
}

/// Returns the members that are to hold a copy, and have no shard.
pub(crate) fn unplaced(topology: &Topology) -> impl Iterator<Item = NodeId> {
    topology
        .members
        .keys()
        .copied()
        .filter(|node| topology.shard_of(*node).is_none() && !topology.is_witness(*node))
}

/// Returns the shard of another member that has the same peer address as `node`, if any.
pub(crate) fn shard_at_address(topology: &Topology, node: NodeId) -> Option<ShardId> {
    let address = |node: &NodeId| &topology.members[node].announcement.peers;
    let mut others =
        topology.members.keys().filter(|other| **other != node && address(other) == address(&node));
    others.find_map(|old| topology.shard_of(*old)).map(|(id, _)| id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{ShardChange, TopologyEntry};
    use crate::ids::{Epoch, Incarnation, Mandate, Process, SetVersion};
    use crate::layout::{self, LayoutPlan, LayoutSettings, LayoutStep, MoveAim};
    use crate::rules::SafetyRules;
    use crate::topology::{Announcement, SHARDS, SlotAssignment};

    fn process(node: u64) -> Process {
        Process { node: NodeId(node), incarnation: Incarnation(1) }
    }

    /// Members by their zones, numbered from 1.
    fn members(zones: &[&str]) -> Topology {
        let mut topology = Topology::default();
        for (node, zone) in (1..).zip(zones) {
            let announcement = Announcement {
                clients: String::new(),
                peers: format!("p{node}"),
                zone: (*zone).into(),
                priority: 100,
                witness: false,
            };
            topology
                .apply(
                    &TopologyEntry::Announce { process: process(node), announcement },
                    SafetyRules::default(),
                )
                .unwrap();
        }
        topology
    }

    fn create(topology: &mut Topology, shard: ShardId, node: NodeId) {
        let (primary, replicas) = (process(node.0), [node].into());
        let entry =
            TopologyEntry::CreateShard { mandate: Mandate(0), shard, primary, replicas, slots: Vec::new() };
        topology.apply(&entry, SafetyRules::default()).unwrap();
    }

    /// Chooses a shard for each member that has none.
    fn newcomers(topology: &Topology, is_live: impl Fn(NodeId) -> bool) -> Vec<(ShardId, NodeId)> {
        let arrivals = Vec::from_iter(unplaced(topology).map(|node| (node, None)));
        layout::place(topology, LayoutSettings::new(2, false, false), &arrivals, is_live)
    }

    /// Returns the spare that the plan moves next for a copy, and its shard.
    fn next_spare(topology: &Topology, dead: u64) -> Option<(NodeId, ShardId)> {
        let is_live = |node: NodeId| node.0 != dead && topology.shard_of(node).is_some();
        let plan = LayoutPlan::new(&topology.clone().into(), LayoutSettings::new(2, true, true), is_live);
        let LayoutStep::Move { node, to, aim: MoveAim::Copies } = *plan.steps().first()? else { return None };
        plan.awaited().is_none().then_some((node, to))
    }

    /// Puts every replica into its in-sync set.
    fn sync_all(topology: &mut Topology) {
        for shard in topology.shards.values_mut() {
            shard.in_sync =
                shard.replicas.iter().map(|node| (*node, topology.members[node].incarnation)).collect();
        }
    }

    #[test]
    fn slots_are_dealt_as_redis_cli_does() {
        let all = |shards| (0..shards).map(|shard| slots(ShardId(shard), shards)).collect::<Vec<_>>();
        assert_eq!(all(1), [(0, 16383)]);
        assert_eq!(all(3), [(0, 5460), (5461, 10922), (10923, 16383)]);
        assert_eq!(all(5)[1], (3277, 6553));
        for shards in 1..200 {
            let all = all(shards);
            assert_eq!((all[0].0, all.last().unwrap().1), (0, 16383));
            assert!(all.windows(2).all(|pair| pair[0].1 + 1 == pair[1].0 && pair[1].0 <= pair[1].1));
        }
    }

    /// Nodes 1 to 3 lead; 4 to 6 follow the first.
    #[test]
    fn a_primary_that_has_lost_its_replicas_gets_one() {
        let mut topology = members(&[""; 6]);
        for (shard, nodes) in (0..).zip([&[1, 4, 5, 6][..], &[2], &[3]]) {
            let entry = TopologyEntry::CreateShard {
                mandate: Mandate(0),
                shard: ShardId(shard),
                primary: process(shard + 1),
                replicas: nodes.iter().copied().map(NodeId).collect(),
                slots: vec![slots(ShardId(shard), 3)],
            };
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        let moves = |topology: &Topology, dead, barrier| {
            layout::replica_for_orphan(&topology.clone().into(), &|node| node != NodeId(dead), barrier)
                .map(|(node, id)| (node.0, id.0))
        };
        assert_eq!(moves(&topology, 0, 1), None, "none has ever had one");
        topology.shards.get_mut(&ShardId(1)).unwrap().version = SetVersion(3);
        assert_eq!(moves(&topology, 0, 1), None, "none is in sync");
        sync_all(&mut topology);
        assert_eq!(moves(&topology, 0, 1), Some((6, 1)));
        assert_eq!(moves(&topology, 6, 1), Some((5, 1)));
        assert_eq!(moves(&topology, 2, 1), None, "nobody follows the dead");
        assert_eq!(moves(&topology, 0, 3), None);
    }

    #[test]
    fn slots_are_evened_out() {
        let mut topology = members(&["", "", "", ""]);
        for shard in 0..3 {
            let entry = TopologyEntry::CreateShard {
                mandate: Mandate(0),
                shard: ShardId(shard),
                primary: process(shard + 1),
                replicas: [NodeId(shard + 1)].into(),
                slots: vec![slots(ShardId(shard), 3)],
            };
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        assert_eq!(even_out(&topology, &BTreeSet::new()), []);
        create(&mut topology, ShardId(3), NodeId(4));
        let transfers = even_out(&topology, &BTreeSet::new());
        assert_eq!(transfers[1], (vec![(9557, 10922)], ShardId(1), ShardId(3)));
        for (ranges, from, to) in &transfers {
            let entry = TopologyEntry::MoveSlots {
                ranges: ranges.clone(),
                from: Some(*from),
                to: Some(*to),
                epochs: Vec::new(),
            };
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        let count = |id: u64| -> u32 {
            let own = topology.slots.iter().filter(|range| range.shard == ShardId(id));
            own.map(|range| u32::from(range.last - range.first) + 1).sum()
        };
        assert_eq!((0..4).map(count).collect::<Vec<_>>(), [4096; 4]);
        assert_eq!(even_out(&topology, &BTreeSet::new()), []);
    }

    #[test]
    fn copies_are_spread() {
        let mut topology = members(&["a", "a", "b", "b", "c", "c"]);
        let nodes: Vec<NodeId> = (1..=6).map(NodeId).collect();
        let shards = [ShardId(0), ShardId(1), ShardId(2)];
        let chosen = primaries(&topology, &nodes, &shards);
        assert_eq!(chosen.iter().map(|(_, node)| node.0).collect::<Vec<_>>(), [1, 3, 5], "a zone each");
        chosen.iter().for_each(|&(shard, node)| create(&mut topology, shard, node));
        let replicas = newcomers(&topology, |_| true);
        for (shard, node) in &replicas {
            let primary = topology.shards[shard].primary.node;
            assert_ne!(topology.zone_of(*node), topology.zone_of(primary));
        }
        let served: std::collections::BTreeSet<_> = replicas.iter().map(|(shard, _)| *shard).collect();
        assert_eq!(served.len(), 3, "{replicas:?}");
    }

    #[test]
    fn spare_copies_go_where_they_are_missing_or_begin_a_shard() {
        let mut topology = members(&["", "", "", "", "", ""]);
        create(&mut topology, ShardId(0), NodeId(1));
        create(&mut topology, ShardId(1), NodeId(2));
        for (node, shard) in [(3, 0), (4, 1), (5, 0)] {
            let change = ShardChange::AddReplica(NodeId(node));
            let entry =
                TopologyEntry::Change { mandate: Mandate(0), shard: ShardId(shard), epoch: Epoch(1), change };
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        topology.settings.insert(SHARDS.into(), "2".into());
        topology.slots =
            [0, 1].map(|slot| SlotAssignment { first: slot, last: slot, shard: ShardId(slot.into()) }).into();
        assert_eq!(next_spare(&topology, 4), None, "none is in sync");
        sync_all(&mut topology);
        assert_eq!(next_spare(&topology, 0), None, "one is not enough for a shard");
        assert_eq!(next_spare(&topology, 4), Some((NodeId(5), ShardId(1))));
        assert_eq!(next_spare(&topology, 3), None, "the dead one was the spare");
        let change = ShardChange::AddReplica(NodeId(6));
        let entry = TopologyEntry::Change { mandate: Mandate(0), shard: ShardId(1), epoch: Epoch(1), change };
        topology.apply(&entry, SafetyRules::default()).unwrap();
        sync_all(&mut topology);
        let mut moved = Vec::new();
        while let Some((node, shard)) = next_spare(&topology, 0) {
            moved.push((node.0, shard.0));
            let process = Process { node, incarnation: topology.members[&node].incarnation };
            topology.apply(&TopologyEntry::Resettle { process, shard }, SafetyRules::default()).unwrap();
        }
        assert_eq!(moved, [(6, 2), (5, 2)]);
        assert_eq!(
            topology.shards[&ShardId(2)].primary,
            Process { incarnation: Incarnation(2), ..process(6) }
        );
    }

    #[test]
    fn who_replaces_a_node_holds_what_it_held() {
        let mut topology = members(&["", "", "", ""]);
        create(&mut topology, ShardId(0), NodeId(1));
        create(&mut topology, ShardId(1), NodeId(2));
        let change = ShardChange::AddReplica(NodeId(3));
        let epoch = topology.shards[&ShardId(1)].epoch;
        let entry = TopologyEntry::Change { mandate: Mandate(0), shard: ShardId(1), epoch, change };
        topology.apply(&entry, SafetyRules::default()).unwrap();
        assert_eq!(newcomers(&topology, |_| true), [(ShardId(0), NodeId(4))]);
        assert_eq!(
            newcomers(&topology, |node| node == NodeId(1)),
            [(ShardId(0), NodeId(4))],
            "a dead shard without slots gets none"
        );
        let entry = TopologyEntry::MoveSlots {
            ranges: vec![(0, 0)],
            from: None,
            to: Some(ShardId(1)),
            epochs: Vec::new(),
        };
        topology.apply(&entry, SafetyRules::default()).unwrap();
        // A copy on a dead node is none.
        assert_eq!(newcomers(&topology, |node| node == NodeId(1)), [(ShardId(1), NodeId(4))]);
        let entry = TopologyEntry::Change {
            mandate: Mandate(0),
            shard: ShardId(0),
            epoch,
            change: ShardChange::AddReplica(NodeId(3)),
        };
        assert!(topology.apply(&entry, SafetyRules::default()).is_err(), "a node holds one copy");
    }
}
