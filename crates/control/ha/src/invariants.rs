//! Invariants of the topology. They are checked where it is written (`Topology::apply`) and where a node acts on it.

use crate::topology::Topology;

impl Topology {
    /// Returns the first invariant that this topology violates.
    pub(crate) fn violation(&self) -> Option<&'static str> {
        for (id, shard) in &self.shards {
            let is_here = |node| self.shard_of(node).is_some_and(|(home, _)| home == *id);
            if self.is_current(shard.primary) && !shard.is_in_sync(shard.primary) {
                return Some("the in-sync set lacks the primary");
            }
            if !shard.in_sync.keys().all(|node| shard.replicas.contains(node)) {
                return Some("a node is in the in-sync set of a shard that it does not belong to");
            }
            if !shard.replicas.iter().all(|node| self.members.contains_key(node) && is_here(*node)) {
                return Some("a replica is no member, or belongs to two shards");
            }
        }
        if self.members.keys().any(|node| self.forgotten.contains(node)) {
            return Some("a forgotten node is a member");
        }
        if !self.uncounted.iter().all(|node| self.shard_of(*node).is_some()) {
            return Some("a node without a shard is listed as not counting in it");
        }
        if !self.slots.is_sorted_by(|range, next| range.last < next.first) {
            return Some("slot ranges overlap or are out of order");
        }
        let is_owned = self.slots.iter().all(|range| self.shards.contains_key(&range.shard));
        (!is_owned).then_some("slots belong to a shard that does not exist")
    }

    /// Returns the reason why this topology cannot be a successor of `before`, if there is one.
    pub(crate) fn regression(&self, before: &Topology) -> Option<&'static str> {
        for (id, old) in &before.shards {
            let Some(new) = self.shards.get(id) else { return Some("a shard has vanished") };
            if new.epoch < old.epoch || new.version < old.version {
                return Some("an epoch or the version of an in-sync set goes back");
            }
            if new.epoch == old.epoch && new.primary.node != old.primary.node {
                return Some("an epoch has two primaries");
            }
            if new.version == old.version && !new.in_sync.keys().eq(old.in_sync.keys()) {
                return Some("an in-sync set has changed under the same version");
            }
        }
        let mut members =
            self.members.iter().filter_map(|(node, new)| Some((before.members.get(node)?, new)));
        let goes_back =
            self.mandate < before.mandate || members.any(|(old, new)| new.incarnation < old.incarnation);
        goes_back.then_some("the mandate or an incarnation goes back")
    }
}

#[cfg(test)]
mod tests {
    use crate::entry::TopologyEntry;
    use crate::ids::{Epoch, Incarnation, Mandate, NodeId, Process};
    use crate::rules::SafetyRules;
    use crate::topology::{Announcement, ONLY_SHARD, Shard, Topology};

    /// Returns a topology with one node and one shard, after `change`.
    fn changed(change: fn(&mut Shard)) -> Topology {
        let process = Process { node: NodeId(1), incarnation: Incarnation(1) };
        let announcement = Announcement {
            clients: "a:1".into(),
            peers: "a:2".into(),
            zone: String::new(),
            priority: 1,
            witness: false,
        };
        let (mandate, slots) = (Mandate(0), vec![(0, 9)]);
        let create = TopologyEntry::CreateShard {
            mandate,
            shard: ONLY_SHARD,
            primary: process,
            replicas: [].into(),
            slots,
        };
        let mut topology = Topology::default();
        for entry in [TopologyEntry::Announce { process, announcement }, create] {
            topology.apply(&entry, SafetyRules::default()).unwrap();
        }
        topology.shards.values_mut().for_each(change);
        topology
    }

    #[test]
    fn impossible_topologies_are_noticed() {
        let mut sound = changed(|_| {});
        assert_eq!((sound.violation(), sound.regression(&sound)), (None, None));
        assert!(changed(|shard| shard.in_sync.clear()).violation().is_some());
        assert!(changed(|shard| shard.replicas.clear()).violation().is_some());
        assert!(changed(|shard| shard.replicas.extend([NodeId(2)])).violation().is_some());
        assert!(changed(|shard| shard.epoch = Epoch(0)).regression(&sound).is_some());
        assert!(changed(|shard| shard.primary.node = NodeId(2)).regression(&sound).is_some());
        assert!(changed(|shard| shard.in_sync.clear()).regression(&sound).is_some());
        sound.slots.push(sound.slots[0]);
        assert!(sound.violation().is_some());
    }
}
