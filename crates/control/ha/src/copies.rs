//! Which members count as copies of their shard, and which member a new node replaces (docs/decisions/0049-automatic-steps.md).
//! Entries of control formats 1 and 2 leave these facts empty, so each replica from that time counts.

use crate::ids::{NodeId, ShardId};
use crate::rules::{SafetyRule, SafetyRules};
use crate::topology::{ControlFormat, Shard, Topology};

impl Topology {
    /// Returns the nodes of the shard that count as copies.
    pub(crate) fn counted<'t>(&'t self, shard: &'t Shard) -> impl Iterator<Item = NodeId> {
        shard.replicas.iter().copied().filter(|node| !self.uncounted.contains(node))
    }

    /// Makes a node a replica of the shard. It counts as a copy once it is in sync.
    pub(crate) fn add_replica(&mut self, id: ShardId, node: NodeId, rules: SafetyRules) {
        self.shard_mut(id).replicas.insert(node);
        if self.format >= ControlFormat::V3 && rules.hold(SafetyRule::CountInSync) {
            self.uncounted.insert(node);
        }
    }

    /// Counts a node that has entered the in-sync set. It takes the place of a copy that is outside of the set, if there is one: a
    /// dead node must not raise the minimum of rule 7, or the next failure would stop the writes.
    pub(crate) fn count_as_copy(&mut self, id: ShardId, node: NodeId) {
        if !self.uncounted.remove(&node) {
            return;
        }
        let shard = &self.shards[&id];
        let replaced = self.counted(shard).find(|other| self.replacements.get(other) == Some(&node));
        let displaced =
            replaced.or_else(|| self.counted(shard).find(|other| !shard.in_sync.contains_key(other)));
        self.uncounted.extend(displaced);
    }

    /// Takes a node out of its shard, if it has one.
    pub(crate) fn remove_replica(&mut self, node: NodeId) {
        self.uncounted.remove(&node);
        self.pins.release_node(node);
        for shard in self.shards.values_mut() {
            shard.replicas.remove(&node);
            if shard.in_sync.remove(&node).is_some() {
                shard.version = shard.version.next();
            }
        }
    }

    /// Forgets a member.
    pub(crate) fn remove_member(&mut self, node: NodeId) {
        self.remove_replica(node);
        self.members.remove(&node);
        self.caches.remove(&node);
        self.replacements.retain(|old, new| *old != node && *new != node);
        self.forgotten.insert(node);
    }

    /// Notes the address with which a node is about to be announced. Only a node that is new can replace the members there.
    pub(crate) fn note_address(&mut self, node: NodeId, address: &str) {
        if self.format < ControlFormat::V3 {
            return;
        }
        match self.members.get(&node) {
            Some(known) => {
                let has_moved = known.announcement.peers != address;
                self.replacements.retain(|old, new| *old != node && !(*new == node && has_moved));
            }
            None => {
                let there = self.members.iter().filter(|(_, member)| member.announcement.peers == address);
                self.replacements.extend(there.map(|(old, _)| (*old, node)));
            }
        }
    }

    /// Returns the members that a node replaces, if they stay silent.
    pub fn replaced_by(&self, new: NodeId) -> impl Iterator<Item = NodeId> {
        self.replacements.iter().filter(move |(_, by)| **by == new).map(|(old, _)| *old)
    }
}
