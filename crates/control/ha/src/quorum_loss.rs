//! Permanent loss of quorum: the data that may be lost, and the topology with which the surviving nodes continue.

use crate::ids::{Incarnation, NodeId, Process, ShardId};
use crate::topology::{Shard, Topology};
use std::collections::BTreeMap;

/// The surviving nodes and their current incarnations.
pub type Survivors = BTreeMap<NodeId, Incarnation>;

/// The extent of a shard's possible data loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossExtent {
    /// No node that is left has a copy.
    Everything,
    /// No node that is left is known to have every acknowledged write.
    LastWrites,
}

/// A shard that may lose data, and its slots as inclusive ranges.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardLoss {
    /// The shard.
    pub shard: ShardId,
    /// Its slots.
    pub slots: Vec<(u16, u16)>,
    /// The extent of the loss.
    pub missing: LossExtent,
}

impl Topology {
    /// Returns the shards that may lose data if only these nodes survive.
    #[must_use]
    pub fn losses(&self, left: &Survivors) -> Vec<ShardLoss> {
        let missing = |shard: &Shard| {
            if !shard.replicas.iter().any(|node| left.contains_key(node)) {
                return Some(LossExtent::Everything);
            }
            let mut processes = left.iter().map(|(&node, &incarnation)| Process { node, incarnation });
            (!processes.any(|process| shard.is_in_sync(process))).then_some(LossExtent::LastWrites)
        };
        let slots = |id: ShardId| {
            let own = self.slots.iter().filter(|range| range.shard == id);
            own.map(|range| (range.first, range.last)).collect::<Vec<_>>()
        };
        let all = self.shards.iter().filter_map(|(&shard, facts)| {
            Some(ShardLoss { shard, slots: slots(shard), missing: missing(facts)? })
        });
        all.filter(|loss| !loss.slots.is_empty()).collect()
    }

    /// Forgets all nodes but these. Slots of which nobody has a copy any more go to the shards that have fewest.
    pub fn keep_only(&mut self, left: &Survivors) {
        let lost: Vec<NodeId> =
            self.members.keys().copied().filter(|node| !left.contains_key(node)).collect();
        lost.into_iter().for_each(|node| self.remove_member(node));
        let mut counts: BTreeMap<ShardId, usize> = BTreeMap::new();
        for (id, _) in self.shards.iter().filter(|(_, shard)| !shard.replicas.is_empty()) {
            let own = self.slots.iter().filter(|range| range.shard == *id);
            counts.insert(*id, own.map(|range| usize::from(range.last - range.first) + 1).sum());
        }
        for range in &mut self.slots {
            if counts.contains_key(&range.shard) {
                continue;
            }
            let Some((successor, count)) = counts.iter_mut().min_by_key(|(id, count)| (**count, **id)) else {
                return;
            };
            range.shard = *successor;
            *count += usize::from(range.last - range.first) + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::TopologyEntry;
    use crate::ids::Mandate;
    use crate::rules::SafetyRules;
    use crate::topology::{Announcement, MandateHolder, ONLY_SHARD, SHARDS};

    /// Three shards of two nodes each: 1 and 4, 2 and 5, 3 and 6. The first of each leads; 4 and 5 are in sync.
    fn deployment() -> Topology {
        let mut topology = Topology::default();
        let process = |node| Process { node: NodeId(node), incarnation: Incarnation(1) };
        let mut entries = vec![
            TopologyEntry::Mandate { holder: MandateHolder { process: process(1), tenure: 1 } },
            TopologyEntry::Set { name: SHARDS.into(), value: Some("3".into()) },
        ];
        entries.extend((1..=6).map(|node| TopologyEntry::Announce {
            process: process(node),
            announcement: Announcement {
                clients: format!("n{node}:1"),
                peers: format!("n{node}:2"),
                zone: String::new(),
                priority: 100,
                witness: false,
            },
        }));
        entries.extend((0..3).map(|shard| TopologyEntry::CreateShard {
            mandate: Mandate(1),
            shard: ShardId(shard),
            primary: process(shard + 1),
            replicas: [NodeId(shard + 1), NodeId(shard + 4)].into(),
            slots: vec![crate::placement::slots(ShardId(shard), 3)],
        }));
        for entry in &entries {
            topology.apply(entry, SafetyRules::default()).unwrap();
        }
        for shard in 0..2 {
            let shard = topology.shards.get_mut(&ShardId(shard)).unwrap();
            shard.in_sync.insert(NodeId(shard.primary.node.0 + 3), Incarnation(1));
        }
        topology
    }

    fn left(nodes: &[(u64, u64)]) -> Survivors {
        nodes.iter().map(|(node, life)| (NodeId(*node), Incarnation(*life))).collect()
    }

    #[test]
    fn what_may_be_missing_is_known() {
        let missing = |nodes: &[(u64, u64)]| {
            let losses = deployment().losses(&left(nodes));
            losses.into_iter().map(|loss| (loss.shard.0, loss.missing)).collect::<Vec<_>>()
        };
        assert_eq!(missing(&[(4, 1), (5, 1), (3, 1)]), []);
        assert_eq!(
            missing(&[(4, 1), (5, 2), (6, 1)]),
            [(1, LossExtent::LastWrites), (2, LossExtent::LastWrites)]
        );
        assert_eq!(missing(&[(4, 1)]), [(1, LossExtent::Everything), (2, LossExtent::Everything)]);
    }

    #[test]
    fn who_is_left_answers_for_all_slots() {
        let mut topology = deployment();
        topology.keep_only(&left(&[(4, 1), (5, 1)]));
        assert_eq!(topology.members.len(), 2);
        let owners: Vec<_> = [0, 8000, 16383].map(|slot| topology.owner_of(slot).unwrap().0).into();
        assert_eq!(owners, [0, 1, 0]);
        assert!(topology.shards[&ONLY_SHARD].replicas.iter().eq([&NodeId(4)]));
        assert!(topology.forgotten.contains(&NodeId(1)), "it comes back as another");
    }
}
