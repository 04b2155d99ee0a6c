//! Recovery after the operator declares a majority of the voters permanently lost. The node that was asked founds the
//! deployment anew from its topology, and the other survivors join with their data. The deployment gets a new id, so
//! that a returning node is not taken for a member.

use super::{HaNode, NodeEffect};
use crate::message::ControlMessage;
use crate::quorum_loss::Survivors;
use crate::time::Time;

/// A pending restart of the deployment under a new id, after a permanent loss of quorum.
#[derive(Debug)]
pub(super) struct QuorumRecovery {
    cluster: u128,
    left: Survivors,
    since: Time,
}

impl HaNode {
    /// The nodes that were heard a moment ago, this one included.
    #[must_use]
    pub fn survivors(&self, now: Time) -> Survivors {
        let heard = self.heard.iter().filter(|(_, heard)| now.since(heard.at) < self.timing.lease);
        let mut left: Survivors = heard.map(|(node, heard)| (*node, heard.process.incarnation)).collect();
        left.retain(|node, _| self.topology.members.contains_key(node));
        left.insert(self.me().node, self.me().incarnation);
        left
    }

    pub(super) fn refound(&mut self, now: Time, cluster: u128) -> Result<(), &'static str> {
        if !self.is_lonely() {
            return Err("a majority of the nodes can be reached");
        }
        if self.quorum_recovery.is_none() {
            self.quorum_recovery = Some(QuorumRecovery { cluster, left: self.survivors(now), since: now });
        }
        Ok(())
    }

    /// Keeps notifying the other survivors until they fall silent, which means that they have left for the new group.
    pub(super) fn continue_quorum_recovery(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let Some(QuorumRecovery { cluster, left, since }) = &self.quorum_recovery else { return };
        let there = self.survivors(now);
        let others: Vec<_> =
            left.keys().copied().filter(|node| *node != self.me().node && there.contains_key(node)).collect();
        if others.is_empty() || now.since(*since) > self.timing.handover {
            effects.push(NodeEffect::Refound(*cluster, left.clone()));
            self.quorum_recovery = None;
        } else {
            let address = self.agent().announcement().peers.clone();
            effects.push(NodeEffect::Tell(others, ControlMessage::Refounded(*cluster, address)));
        }
    }
}
