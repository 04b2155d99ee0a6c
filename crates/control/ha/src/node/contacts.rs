//! Gathers the evidence for the verdicts on other members.

use super::HaNode;
use crate::contact::{Contact, ContactEvidence, ContactFault, LivenessSource, silence_limit};
use crate::ids::NodeId;
use crate::rules::SafetyRule;
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};

impl HaNode {
    /// Returns the verdicts that have a fault.
    #[must_use]
    pub fn faulty_contacts(&self) -> &BTreeMap<NodeId, Contact> {
        &self.contacts.faulty
    }

    /// Returns the verdict on a node.
    #[must_use]
    pub fn contact(&self, node: NodeId) -> Contact {
        self.contacts.faulty.get(&node).copied().unwrap_or_default()
    }

    /// Returns the members whose client ports the driver is to probe: all that are heard. In a large cluster these are
    /// the nodes of its shard, and for a voter the primaries.
    pub fn probed_members(&self) -> impl Iterator<Item = NodeId> {
        let shard = self.topology.shard_for(self.me().node);
        let votes = self.standing.voters.contains(&self.me().node);
        let leads = |node: NodeId| self.topology.shards.values().any(|shard| shard.primary.node == node);
        self.topology.members.keys().copied().filter(move |node| {
            *node != self.me().node
                && (!self.topology.is_large()
                    || shard.is_some_and(|shard| shard.replicas.contains(node))
                    || (votes && leads(*node)))
                && self.contact(*node).fault != Some(ContactFault::Silent)
        })
    }

    /// Sets the members whose client ports take no connection.
    pub fn set_blocked_ports(&mut self, nodes: BTreeSet<NodeId>) {
        if self.rules.hold(SafetyRule::Contact) {
            self.contacts.report.blocked = nodes;
        }
    }

    pub(super) fn review_contacts(&mut self, now: Time) {
        if !self.rules.hold(SafetyRule::Contact) {
            return;
        }
        let (me, limit) = (self.me().node, silence_limit(&self.timing));
        let hears_all = self.hears_all() || self.standing.leads;
        let shard = self.topology.shard_of(me).map(|(_, shard)| &shard.replicas);
        let has_list = self.silent_listed.is_some_and(|at| now.since(at) < self.timing.reachable);
        let members = self.topology.members.keys().filter(|node| **node != me).map(|&node| ContactEvidence {
            node,
            heard: self.heard.get(&node).map(|heard| (heard.process, heard.at)),
            source: match hears_all || shard.is_some_and(|shard| shard.contains(&node)) {
                true => LivenessSource::Heartbeats,
                false if has_list => LivenessSource::Leader,
                false => LivenessSource::Unavailable,
            },
        });
        self.contacts.review(now, &self.timing, members);
        self.contacts.report.lacks_leader =
            !hears_all && self.status.leader_heard.is_some_and(|heard| heard > limit);
    }
}
