//! Permanent removal of nodes from a cluster (`cluster-drain`), and the slots and replicas that must move first.

use crate::ids::{NodeId, ShardId};
use crate::topology::{Shard, Topology};
use std::collections::BTreeSet;

/// Name of the setting that lists the nodes to drain, by their CLUSTER NODES ids.
pub const DRAIN: &str = "cluster-drain";

/// The nodes that a value of the setting names; nothing if a word of it is no id.
#[must_use]
pub fn named(value: &str) -> Option<BTreeSet<NodeId>> {
    // The first 16 digits are the node's number; the log shows only these.
    let id = |word: &str| {
        let is_id = matches!(word.len(), 16 | 40) && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(word.get(..16).filter(|_| is_id)?, 16).ok().map(NodeId)
    };
    value.split([' ', ',']).filter(|word| !word.is_empty()).map(id).collect()
}

/// The nodes and shards that `cluster-drain` removes from the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainPlan {
    /// Members that are to leave.
    pub nodes: BTreeSet<NodeId>,
    /// Shards that give away their slots, because too few nodes are left for all.
    pub shards: BTreeSet<ShardId>,
    /// Copies that each of the others can have then.
    pub(crate) copies: usize,
    /// The number of shards that stay.
    pub kept: usize,
}

impl DrainPlan {
    /// Derives the plan from the topology. `wanted` is the desired number of copies per shard.
    #[must_use]
    pub fn new(topology: &Topology, wanted: usize) -> DrainPlan {
        let nodes = topology.draining();
        let slots = |id: ShardId| -> u64 {
            let own = topology.slots.iter().filter(|range| range.shard == id);
            own.map(|range| u64::from(range.last - range.first) + 1).sum()
        };
        let stay = |shard: &Shard| shard.replicas.difference(&nodes).count();
        let (mut full, empty): (Vec<_>, Vec<_>) = topology
            .shards
            .iter()
            .map(|(&id, shard)| (stay(shard), slots(id), id))
            .partition(|one| one.1 > 0);
        if nodes.is_empty() || full.is_empty() {
            return DrainPlan::default();
        }
        let left = topology.members.len() - nodes.len();
        // Counting drained nodes would raise the copies per shard after each emptied shard, and the plan would empty another.
        let is_drained = |node: &&NodeId| topology.shard_of(**node).is_some_and(|(id, _)| slots(id) == 0);
        let usable = topology.members.len() - nodes.iter().filter(is_drained).count();
        let copies = wanted.min(usable / full.len()).clamp(1, left.max(1));
        // Those with fewest copies first, and then those that have given away most.
        full.sort_unstable();
        let surplus = full.len().saturating_sub((left / copies).max(1));
        let lost = full.iter().filter(|(staying, ..)| *staying == 0).count();
        let least = (topology.kept_shards as usize).min(left).clamp(1, full.len());
        let kept = (full.len() - surplus.max(lost)).max(least);
        let going = full.iter().take(full.len() - kept);
        let shards = going.chain(&empty).map(|(_, _, id)| *id).collect();
        DrainPlan { nodes, shards, copies: copies.min(left / kept).max(1), kept }
    }

    /// Returns the number of copies that a shard should have: `wanted`, unless this drain keeps more shards for lack of memory.
    pub(crate) fn copies_to_keep(&self, topology: &Topology, wanted: usize) -> usize {
        if topology.kept_shards > 0 && !self.nodes.is_empty() { self.copies } else { wanted }
    }

    /// Returns the number of copies that slots keep when they leave a shard. Only those that the drain moves may have fewer than `wanted`.
    pub(crate) fn copies_after_move(&self, topology: &Topology, from: ShardId, wanted: usize) -> usize {
        if self.shards.contains(&from) { self.copies_to_keep(topology, wanted) } else { wanted }
    }

    /// Returns the nodes that a shard's primary should hand over to. A leaving primary hands over to a staying node. In
    /// a shard that has given up its slots it is the reverse, so that the staying node can join another shard.
    #[must_use]
    pub fn successors(&self, topology: &Topology, id: ShardId) -> Vec<NodeId> {
        let Some(shard) = topology.shards.get(&id) else { return Vec::new() };
        let is_empty = topology.slots.iter().all(|range| range.shard != id);
        let leaves = |node: &NodeId| self.nodes.contains(node);
        if self.nodes.is_empty() || leaves(&shard.primary.node) == is_empty {
            return Vec::new();
        }
        let others = topology.current_in_sync(shard).map(|process| process.node);
        others.filter(|node| leaves(node) == is_empty && topology.may_lead(*node)).collect()
    }

    /// Number of draining nodes that cannot be stopped yet without losing keys or copies.
    #[must_use]
    pub fn needed(&self, topology: &Topology) -> usize {
        self.nodes.iter().filter(|node| self.needs(topology, **node)).count()
    }

    /// True if a draining node cannot be stopped yet.
    pub(crate) fn needs(&self, topology: &Topology, node: NodeId) -> bool {
        let Some((id, shard)) = topology.shard_of(node) else { return false };
        let has_slots = topology.slots.iter().any(|range| range.shard == id);
        let others = topology.current_in_sync(shard).filter(|one| !self.nodes.contains(&one.node)).count();
        has_slots && (shard.primary.node == node || others < self.copies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{ShardChange, TopologyEntry};
    use crate::event::FailoverCause;
    use crate::ids::{Epoch, Incarnation, Mandate, Process, SetVersion};
    use crate::placement::{even_out, slots, use_spare};
    use crate::rules::SafetyRules;
    use crate::topology::Announcement;

    /// So many shards with a replica each: shard 0 has nodes 1 and 2, and so on.
    fn deployment(shards: u64) -> Topology {
        deployment_of(shards, 2)
    }

    fn deployment_of(shards: u64, copies: u64) -> Topology {
        let mut topology = Topology::default();
        let process = |node| Process { node: NodeId(node), incarnation: Incarnation(1) };
        let mut apply = |entry: TopologyEntry| topology.apply(&entry, SafetyRules::default()).unwrap();
        for node in 1..=copies * shards {
            let (clients, peers, zone) = (String::new(), format!("p{node}"), String::new());
            let announcement = Announcement { clients, peers, zone, priority: 100, witness: false };
            apply(TopologyEntry::Announce { process: process(node), announcement });
        }
        for number in 0..shards {
            let (shard, first) = (ShardId(number), copies * number + 1);
            apply(TopologyEntry::CreateShard {
                mandate: Mandate(0),
                shard,
                primary: process(first),
                replicas: [NodeId(first)].into(),
                slots: vec![slots(shard, shards)],
            });
            for replica in 1..copies {
                let change = ShardChange::AddReplica(NodeId(first + replica));
                apply(TopologyEntry::Change { mandate: Mandate(0), shard, epoch: Epoch(1), change });
                let change =
                    ShardChange::Grow { version: SetVersion(replica), member: process(first + replica) };
                apply(TopologyEntry::Change { mandate: Mandate(0), shard, epoch: Epoch(1), change });
            }
        }
        topology
    }

    fn drain(topology: &mut Topology, nodes: &[u64]) {
        let ids: Vec<String> = nodes.iter().map(|node| format!("{node:016x}")).collect();
        let entry = TopologyEntry::Set { name: DRAIN.into(), value: Some(ids.join(" ")) };
        topology.apply(&entry, SafetyRules::default()).unwrap();
    }

    /// Applies placement decisions until there are no more.
    fn settle(topology: &mut Topology, wanted: usize) {
        for _ in 0..100 {
            let draining = DrainPlan::new(topology, wanted);
            let before = topology.clone();
            for (ranges, from, to) in even_out(topology, &draining.shards) {
                assert!(!draining.shards.contains(&to));
                let entry =
                    TopologyEntry::MoveSlots { ranges, from: Some(from), to: Some(to), epochs: Vec::new() };
                topology.apply(&entry, SafetyRules::default()).unwrap();
            }
            for (id, shard) in &before.shards {
                if let Some(next) = draining.successors(&before, *id).first() {
                    let candidate = Process { node: *next, incarnation: Incarnation(1) };
                    let change =
                        ShardChange::Promote { candidate, old_leaves: false, cause: FailoverCause::Planned };
                    let entry =
                        TopologyEntry::Change { mandate: Mandate(0), shard: *id, epoch: shard.epoch, change };
                    topology.apply(&entry, SafetyRules::default()).unwrap();
                }
            }
            if let Some((node, shard)) = use_spare(topology, |_| true, wanted, &draining) {
                let process = Process { node, incarnation: topology.members[&node].incarnation };
                topology.apply(&TopologyEntry::Resettle { process, shard }, SafetyRules::default()).unwrap();
            }
            if *topology == before {
                return;
            }
        }
        panic!("it goes on for ever: {topology:?}");
    }

    /// Copies on nodes that stay, of each shard that has slots.
    fn copies(topology: &Topology, gone: &[u64]) -> Vec<usize> {
        let has_slots = |id: &ShardId| topology.slots.iter().any(|range| range.shard == *id);
        let shards = topology.shards.iter().filter(|(id, _)| has_slots(id));
        shards.map(|(_, one)| one.replicas.iter().filter(|node| !gone.contains(&node.0)).count()).collect()
    }

    #[test]
    fn as_many_shards_stay_as_the_nodes_are_enough_for() {
        for (shards, gone, expected) in [
            (3, &[5, 6][..], &[2, 2][..]),
            (3, &[1, 2], &[2, 2]),
            (3, &[4, 6], &[2, 2]),
            (3, &[1, 3], &[2, 2]),
            (3, &[2, 3, 4, 5, 6], &[1]),
            (4, &[1, 3, 5, 7], &[2, 2]),
            (2, &[4], &[3]),
        ] {
            let mut topology = deployment(shards);
            drain(&mut topology, gone);
            settle(&mut topology, 2);
            assert_eq!(copies(&topology, gone), expected, "{shards} shards without {gone:?}");
            let all: usize = topology.slots.iter().map(|one| usize::from(one.last - one.first) + 1).sum();
            assert_eq!(all, 16384);
        }
    }

    #[test]
    fn each_drain_keeps_the_shards_that_it_has_planned_and_frees_the_votes() {
        for (shards, copies_before) in [(3, 1), (4, 1), (7, 1), (3, 2), (4, 2), (3, 3)] {
            let (count, wanted) = (shards * copies_before, copies_before.max(2) as usize);
            for choice in 1..(1u64 << count) - 1 {
                let gone = Vec::from_iter((1..=count).filter(|node| choice >> (node - 1) & 1 == 1));
                let mut topology = deployment_of(shards, copies_before);
                drain(&mut topology, &gone);
                let plan = DrainPlan::new(&topology, wanted);
                settle(&mut topology, wanted);
                let case = format!("{shards} shards of {copies_before} without {gone:?}");
                assert_eq!(copies(&topology, &gone).len(), plan.kept, "{case}");
                assert_eq!(topology.without_vote(), plan.nodes, "{case}");
            }
        }
    }

    #[test]
    fn a_node_that_a_drain_has_left_without_slots_becomes_a_replica() {
        let mut topology = deployment(3);
        let ranges = vec![slots(ShardId(0), 3)];
        let moved = TopologyEntry::MoveSlots {
            ranges,
            from: Some(ShardId(0)),
            to: Some(ShardId(1)),
            epochs: Vec::new(),
        };
        topology.apply(&moved, SafetyRules::default()).unwrap();
        let spare = |topology: &Topology| use_spare(topology, |_| true, 2, &DrainPlan::default());
        assert_eq!(spare(&topology), None, "a complete shard gets slots again");
        let process = Process { node: NodeId(2), incarnation: Incarnation(1) };
        let forget = TopologyEntry::Forget { mandate: Mandate(0), process, spares_copies: false };
        topology.apply(&forget, SafetyRules::default()).unwrap();
        assert_eq!(spare(&topology), Some((NodeId(1), ShardId(1))));
    }

    #[test]
    fn a_shard_that_a_drain_keeps_with_one_copy_gets_no_slots_that_have_two() {
        let mut topology = deployment(3);
        let moved = TopologyEntry::MoveSlots {
            ranges: vec![(0, 4000)],
            from: Some(ShardId(0)),
            to: Some(ShardId(1)),
            epochs: Vec::new(),
        };
        topology.apply(&moved, SafetyRules::default()).unwrap();
        drain(&mut topology, &[2]);
        topology.kept_shards = 3;
        topology.shards.get_mut(&ShardId(0)).unwrap().in_sync.remove(&NodeId(2));
        assert_eq!(crate::placement::transfers_from(&topology, ShardId(1), 2, true), []);
    }

    #[test]
    fn without_replicas_a_shard_goes_with_its_node() {
        let mut topology = deployment(2);
        drain(&mut topology, &[1]);
        assert_eq!(DrainPlan::new(&topology, 1).shards, [].into(), "its replica stays");
        assert_eq!(DrainPlan::new(&topology, 1).needed(&topology), 1, "it leads");
        drain(&mut topology, &[1, 2]);
        assert_eq!(DrainPlan::new(&topology, 1).shards, [ShardId(0)].into());
        drain(&mut topology, &[]);
        assert_eq!(DrainPlan::new(&topology, 1), DrainPlan::default());
    }

    #[test]
    fn ids_are_told_from_other_words() {
        assert_eq!(named(""), Some([].into()));
        assert_eq!(named("00000000000000ff, 0000000000000001"), Some([NodeId(1), NodeId(255)].into()));
        assert_eq!(named(&"A".repeat(40)), Some([NodeId(0xaaaa_aaaa_aaaa_aaaa)].into()));
        for bad in ["redis-1:6379", "ff", "é000000000000000", "+000000000000001"] {
            assert_eq!(named(bad), None, "{bad}");
        }
    }
}
