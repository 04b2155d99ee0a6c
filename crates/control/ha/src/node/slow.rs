//! The slow replicas that primaries report, as all nodes know them.

use super::{HaNode, NodeEffect};
use crate::agent::AgentInput;
use crate::ids::{NodeId, Process};
use crate::message::ControlMessage;
use crate::time::Time;
use std::collections::BTreeSet;

impl HaNode {
    /// Returns the replicas that are outside of their in-sync set only because they are slow, and return when they are needed.
    #[must_use]
    pub fn slow_replicas(&self) -> BTreeSet<NodeId> {
        let is_outside = |process: &&Process| {
            self.topology.is_current(**process)
                && self.topology.shard_of(process.node).is_some_and(|(_, shard)| !shard.is_in_sync(**process))
        };
        self.reported_slow.keys().filter(is_outside).map(|process| process.node).collect()
    }

    /// True if this node's shard needs every copy that it can get.
    #[must_use]
    pub fn lacks_copies(&self, now: Time) -> bool {
        self.topology.shard_of(self.me().node).is_some_and(|(_, shard)| {
            let sound = self.topology.current_in_sync(shard).count()
                - self.controller.unreliable_members(now, shard).len();
            sound <= self.topology.min_replicas(shard).max(1)
        })
    }

    /// Forgets old reports. They outlast a failover, and the moment in which only the primary knows of a return.
    pub(super) fn review_slow_replicas(&mut self, now: Time) {
        self.reported_slow.retain(|_, at| now.since(*at) < self.timing.retry);
    }

    /// Asks the primary of this node's shard to take its slow replicas back.
    pub(super) fn recall(&mut self, effects: &mut Vec<NodeEffect>) {
        match self.agent.follows() {
            Some((primary, _)) => effects.push(HaNode::tell(primary.node, ControlMessage::Recall)),
            None => self.agent_input(AgentInput::Recall),
        }
    }
}
