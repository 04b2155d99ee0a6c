//! Decides which nodes may talk to this one, beyond their password or key: none of another deployment, and no copy of a running node.

use crate::ids::NodeId;
use crate::record::record;
use crate::time::{Time, TimeSpan};
use std::collections::BTreeMap;

/// The deployment that a node's settings mean.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeploymentName {
    /// `ha-name`.
    pub name: String,
    /// `ha-identity`; empty if there is none.
    pub identity: String,
}

record!(DeploymentName { required: 1 name, 2 identity; optional: });

impl DeploymentName {
    /// True if two nodes may connect. A rolling restart can change the name of `members`, and give a deployment its first identity.
    #[must_use]
    pub fn admits(&self, other: &DeploymentName, members: bool) -> bool {
        let is_unknown = self.identity.is_empty() || other.identity.is_empty();
        (members || self.name == other.name) && (is_unknown || self.identity == other.identity)
    }
}

/// The address from which each node was last heard. Copies of one folder have the same id and key, so only their addresses differ.
#[derive(Debug)]
pub struct NodePlaces {
    /// Silence after which a node may have moved.
    limit: TimeSpan,
    places: BTreeMap<NodeId, (String, Time)>,
}

impl NodePlaces {
    /// Creates the state of the node `me`, whose own place is taken for good.
    #[must_use]
    pub fn new(me: NodeId, address: &str, limit: TimeSpan) -> NodePlaces {
        NodePlaces { limit, places: [(me, (address.to_owned(), Time::NEVER))].into() }
    }

    /// Returns the other address at which this node runs, if there is one.
    #[must_use]
    pub fn rival(&self, now: Time, node: NodeId, address: &str) -> Option<&str> {
        let (known, at) = self.places.get(&node)?;
        (known != address && now.since(*at) < self.limit).then_some(known)
    }

    /// Records that the process which was last heard of this node has moved.
    pub fn move_to(&mut self, node: NodeId, address: &str) {
        if let Some((known, _)) = self.places.get_mut(&node) {
            address.clone_into(known);
        }
    }

    /// Records a message of a node. Returns false, and records nothing, if it has a rival.
    pub fn hear(&mut self, now: Time, node: NodeId, address: &str) -> bool {
        if self.rival(now, node, address).is_some() {
            return false;
        }
        if !self.places.contains_key(&node) {
            self.places.retain(|_, (_, at)| now.since(*at) < self.limit);
        }
        let (known, at) = self.places.entry(node).or_default();
        address.clone_into(known);
        *at = now.max(*at);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_moves_only_after_it_was_silent() {
        let mut places = NodePlaces::new(NodeId(1), "me", TimeSpan(10));
        let steps = [
            (0, 2, "a", true),
            (9, 2, "b", false),
            (9, 2, "a", true),
            (19, 2, "b", true),
            (20, 2, "a", false),
            (20, 1, "me", true),
            (99, 1, "b", false),
        ];
        for (now, node, address, is_heard) in steps {
            assert_eq!(places.hear(Time(now), NodeId(node), address), is_heard, "{address} at {now}");
        }
    }
}
