//! Assignment of slots that no shard serves.

use crate::entry::TopologyEntry;
use crate::ids::ShardId;
use crate::topology::{Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};

impl Topology {
    /// Returns the shard that serves a slot; `None` if all nodes of its owner were forgotten.
    #[must_use]
    pub fn server_of(&self, slot: u16) -> Option<ShardId> {
        self.owner_of(slot).filter(|id| self.shards.get(id).is_some_and(|shard| !shard.replicas.is_empty()))
    }
}

/// Slots in ascending order as ranges, first and last of each.
#[must_use]
pub fn ranges(slots: impl IntoIterator<Item = u16>) -> Vec<(u16, u16)> {
    let mut ranges: Vec<(u16, u16)> = Vec::new();
    for slot in slots {
        match ranges.last_mut() {
            Some((_, last)) if last.checked_add(1) == Some(slot) => *last = slot,
            _ => ranges.push((slot, slot)),
        }
    }
    ranges
}

/// Returns the entries that assign the free ones among `slots` to `to`, or unassign them. A slot is free if it has no
/// owner, or its owner has no nodes or `is_lost`.
#[must_use]
pub fn claims(
    topology: &Topology,
    slots: impl IntoIterator<Item = u16>,
    to: Option<ShardId>,
    is_lost: impl Fn(&Shard) -> bool,
) -> Vec<TopologyEntry> {
    let mut free: BTreeMap<Option<ShardId>, BTreeSet<u16>> = BTreeMap::new();
    for slot in slots {
        let owner = topology.owner_of(slot);
        let serves = topology.server_of(slot).and_then(|id| topology.shards.get(&id));
        if owner == to || serves.is_some_and(|shard| !is_lost(shard)) {
            continue;
        }
        free.entry(owner).or_default().insert(slot);
    }
    let entry = |(from, slots): (Option<ShardId>, _)| {
        // Who is lost may have come back until it is agreed on, with another primary.
        let lost = from.filter(|id| !topology.shards[id].replicas.is_empty());
        let epochs = lost.map(|id| (id, topology.shards[&id].epoch)).into_iter().collect();
        TopologyEntry::MoveSlots { ranges: ranges(slots), from, to, epochs }
    };
    free.into_iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::FailoverCause;
    use crate::ids::{Epoch, Incarnation, NodeId, Process, SetVersion};
    use crate::rules::SafetyRules;
    use crate::topology::{Announcement, SlotAssignment, TopologyMember};

    fn shard(nodes: &[u64]) -> Shard {
        Shard {
            epoch: Epoch(4),
            version: SetVersion(1),
            primary: Process { node: NodeId(9), incarnation: Incarnation(1) },
            in_sync: BTreeMap::new(),
            replicas: nodes.iter().copied().map(NodeId).collect(),
            cause: FailoverCause::First,
            recoveries: 0,
        }
    }

    #[test]
    fn only_what_nobody_serves_is_taken() {
        let slots = [(0, 9, 0), (10, 19, 1), (20, 29, 2), (40, 49, 3)];
        let mut topology = Topology {
            shards: [(0, &[1][..]), (1, &[]), (2, &[2]), (3, &[3])]
                .map(|(id, nodes)| (ShardId(id), shard(nodes)))
                .into(),
            slots: slots.map(|(first, last, id)| SlotAssignment { first, last, shard: ShardId(id) }).into(),
            ..Topology::default()
        };
        let announcement = Announcement {
            clients: "a:1".into(),
            peers: "a:2".into(),
            zone: String::new(),
            priority: 1,
            witness: false,
        };
        let member = TopologyMember { incarnation: Incarnation(1), announcement };
        topology.members = [1, 2, 3].map(|node| (NodeId(node), member.clone())).into();
        assert_eq!(
            [5, 15, 25, 35].map(|slot| topology.server_of(slot).map(|id| id.0)),
            [Some(0), None, Some(2), None]
        );
        let is_lost = |shard: &Shard| shard.replicas.contains(&NodeId(2));
        let entries = claims(&topology, 8..42, Some(ShardId(0)), is_lost);
        let moves = |from, first, last, epochs: &[u64]| TopologyEntry::MoveSlots {
            ranges: vec![(first, last)],
            from,
            to: Some(ShardId(0)),
            epochs: epochs.iter().map(|epoch| (ShardId(2), Epoch(*epoch))).collect(),
        };
        let (gone, lost) = (Some(ShardId(1)), Some(ShardId(2)));
        assert_eq!(entries, [moves(None, 30, 39, &[]), moves(gone, 10, 19, &[]), moves(lost, 20, 29, &[4])]);
        entries.iter().for_each(|entry| drop(topology.apply(entry, SafetyRules::default()).unwrap()));
        assert_eq!(topology.owner_of(39), Some(ShardId(0)));
        assert!(claims(&topology, 8..42, Some(ShardId(0)), is_lost).is_empty());
    }
}
