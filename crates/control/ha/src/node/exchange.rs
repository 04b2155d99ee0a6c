//! The inputs and actions of a node in types that can grow. The released [`NodeInput`] and [`NodeEffect`] cannot.

use super::{HaNode, MessageSender, NodeEffect, NodeInput};
use crate::deployment::{DeploymentEntry, DeploymentFacts};
use crate::ids::{NodeId, Process};
use crate::message::ControlMessage;
use crate::report::{NodeMessage, NodeReport, ReportedHeartbeat};
use crate::time::Time;
use std::sync::Arc;

/// An input to [`HaNode::handle`].
#[derive(Debug)]
#[non_exhaustive]
pub enum HaInput {
    /// One of the inputs of [`HaNode::step`].
    Node(NodeInput),
    /// The agreed facts after a Raft entry or snapshot was applied.
    Applied(Arc<DeploymentFacts>),
    /// A message from another node.
    Message(MessageSender, NodeMessage),
}

impl From<NodeInput> for HaInput {
    fn from(input: NodeInput) -> HaInput {
        HaInput::Node(input)
    }
}

/// The actions for which [`NodeEffect`] has no variant. A driver carries them out after the effects of the same step.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct NodeOutbox {
    /// To Raft: append these, if this node leads the group.
    pub proposals: Vec<DeploymentEntry>,
    /// To the control threads of these nodes.
    pub messages: Vec<(Vec<NodeId>, NodeMessage)>,
}

impl HaNode {
    /// Processes one input and appends the resulting actions to `effects`. [`HaNode::take_outbox`] has the others.
    pub fn handle(&mut self, now: Time, input: HaInput, effects: &mut Vec<NodeEffect>) {
        match input {
            HaInput::Node(input) => self.step(now, input, effects),
            HaInput::Applied(facts) => {
                let topology = Arc::clone(&facts.topology);
                self.controller.set_facts(facts);
                self.step(now, NodeInput::Applied(topology), effects);
            }
            HaInput::Message(from, message) => self.receive(now, from, message, effects),
        }
    }

    fn receive(
        &mut self,
        now: Time,
        from: MessageSender,
        message: NodeMessage,
        effects: &mut Vec<NodeEffect>,
    ) {
        match message {
            NodeMessage::Heartbeat(ReportedHeartbeat { heartbeat, report }) => {
                if self.is_fellow(&from) && heartbeat.from.node == from.node {
                    self.controller.note_report(&heartbeat, report);
                }
                self.step(now, NodeInput::Message(from, ControlMessage::Heartbeat(heartbeat)), effects);
            }
            NodeMessage::Control(message) => self.step(now, NodeInput::Message(from, message), effects),
        }
    }

    /// True if the sender is another node of this deployment.
    pub(super) fn is_fellow(&self, from: &MessageSender) -> bool {
        from.node != self.me().node && from.deployment.is_some() && from.deployment == self.status.deployment
    }

    /// Takes the actions that the last steps have asked for beside their effects.
    pub fn take_outbox(&mut self) -> NodeOutbox {
        self.outbox.proposals.append(&mut self.controller.proposals);
        std::mem::take(&mut self.outbox)
    }

    /// Returns the message of an effect in the form in which it is sent: a heartbeat gets this node's report.
    #[must_use]
    pub fn outgoing(&self, message: ControlMessage) -> NodeMessage {
        match message {
            ControlMessage::Heartbeat(heartbeat) => {
                NodeMessage::Heartbeat(ReportedHeartbeat::new(heartbeat, self.report.clone()))
            }
            other => NodeMessage::Control(other),
        }
    }

    /// Changes the facts that this node tells of itself.
    pub fn update_report(&mut self, update: impl FnOnce(&mut NodeReport)) {
        let start = self.report.epoch_start;
        update(&mut self.report);
        // Clients wait for the lease, and the lease waits for this heartbeat.
        let is_awaited =
            |(id, shard): (_, &crate::topology::Shard)| self.facts().awaits_start(id, shard.epoch);
        if self.report.epoch_start != start && self.topology.shard_of(self.me().node).is_some_and(is_awaited)
        {
            self.agent.hurry_heartbeat();
        }
    }

    /// Returns the report of the last heartbeat of this process, if one was heard.
    #[must_use]
    pub fn report_of(&self, process: Process) -> Option<&NodeReport> {
        self.controller.report_of(process)
    }

    /// Returns the agreed facts, as far as this node has applied them.
    #[must_use]
    pub fn facts(&self) -> &Arc<DeploymentFacts> {
        &self.controller.facts
    }
}
