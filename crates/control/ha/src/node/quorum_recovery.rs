//! Recovery after the operator declares a majority of the voters permanently lost. The node that was asked founds the
//! deployment anew from its topology, and the other survivors join with their data. The deployment gets a new id, so
//! that a returning node is not taken for a member.

use super::{HaNode, NodeEffect};
use crate::ids::{NodeId, Process};
use crate::message::ControlMessage;
use crate::quorum_loss::Survivors;
use crate::time::Time;

/// A pending restart of the deployment under a new id, after a permanent loss of quorum.
#[derive(Debug)]
pub(super) struct QuorumRecovery {
    deployment: u128,
    left: Survivors,
    since: Time,
}

impl HaNode {
    /// The nodes that were heard a moment ago, this one included.
    #[must_use]
    pub fn survivors(&self, now: Time) -> Survivors {
        let mut left: Survivors =
            self.heard_lately(now).map(|process| (process.node, process.incarnation)).collect();
        left.retain(|node, _| self.topology.members.contains_key(node));
        left.insert(self.me().node, self.me().incarnation);
        left
    }

    fn heard_lately(&self, now: Time) -> impl Iterator<Item = Process> {
        let heard = self.heard.values().filter(move |heard| now.since(heard.at) < self.timing.lease);
        heard.map(|heard| heard.process)
    }

    /// True if this node follows a node that refounds the deployment. A learner may still hear the old leader.
    pub(super) fn may_rejoin(&self) -> bool {
        let me = self.me().node;
        self.is_lonely() || !(self.topology.members.contains_key(&me) || self.standing.voters.contains(&me))
    }

    pub(super) fn refound(&mut self, now: Time, deployment: u128) -> Result<(), &'static str> {
        if !self.is_lonely() {
            return Err("a majority of the nodes can be reached");
        }
        if self.quorum_recovery.is_none() {
            self.quorum_recovery = Some(QuorumRecovery { deployment, left: self.survivors(now), since: now });
        }
        Ok(())
    }

    /// Keeps notifying the other nodes until they fall silent, which means that they have left for the new group. This
    /// includes learners that have not become members: they have the old id too.
    pub(super) fn continue_quorum_recovery(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let Some(QuorumRecovery { deployment, left, since }) = &self.quorum_recovery else { return };
        let is_invited = |node: &NodeId| left.contains_key(node) || !self.topology.members.contains_key(node);
        let heard = self.heard_lately(now).map(|process| process.node);
        let others: Vec<_> = heard.filter(|node| *node != self.me().node && is_invited(node)).collect();
        if others.is_empty() || now.since(*since) > self.timing.handover {
            effects.push(NodeEffect::Refound(*deployment, left.clone()));
            self.quorum_recovery = None;
        } else {
            let address = self.agent().announcement().peers.clone();
            effects.push(NodeEffect::Send(others, ControlMessage::Refounded(*deployment, address)));
        }
    }
}
