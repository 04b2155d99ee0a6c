//! The controller's conclusions from what nodes report about their contact with each other.

use super::Controller;
use crate::ids::NodeId;
use crate::rules::SafetyRule;
use crate::time::Time;

impl Controller {
    /// True if most voters' heartbeats arrive. Otherwise the silence of a node may be this one's fault, although Raft, which
    /// runs on the leader's own connections, still commits.
    pub(super) fn hears_majority(&self, now: Time) -> bool {
        let is_silent = |node: &&NodeId| {
            let silence =
                self.leaving.get(node).map_or_else(|| self.silent_for(now, **node), |at| now.since(*at));
            **node != self.me.node && silence > self.timing.reachable
        };
        2 * self.voters.iter().filter(is_silent).count() < self.voters.len().max(1)
            || !self.rules.hold(SafetyRule::Contact)
    }

    /// True if the node `from` reports that it gets no connection to the client port of the node `to`.
    pub(super) fn is_blocked(&self, now: Time, from: NodeId, to: NodeId) -> bool {
        self.seen.get(&from).is_some_and(|seen| {
            seen.heartbeat.contacts.blocked.contains(&to) && now.since(seen.heard) < self.timing.reachable
        })
    }

    /// Returns the number of nodes that get no connection to this node's client port.
    pub(super) fn blocked_for(&self, now: Time, node: NodeId) -> usize {
        self.seen.keys().filter(|from| self.is_blocked(now, **from, node)).count()
    }
}
