//! Operator requests and planned failovers. Before a handover, new writes are held and admitted ones finish. The log
//! then no longer grows, and every executed write is acknowledged before this node stops serving.

use super::{DataOrder, HaNode, NodeEffect};
use crate::agent;
use crate::controller;
use crate::event::HaEvent;
use crate::ids::{Epoch, NodeId, Process};
use crate::message::{ControlMessage, HandoverRequest};
use crate::time::Time;
use crate::topology::Topology;
use std::collections::BTreeSet;

/// A request to the control plane from an operator or from the process itself: fail over, announce or cancel a stop,
/// forget a node, or go on without a lost majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperatorRequest {
    /// Another primary, as planned.
    FailOver {
        /// The successor; `None` for the first replica that catches up.
        to: Option<NodeId>,
        /// True if this node is about to stop.
        leaving: bool,
    },
    /// This node, a replica, is about to stop: it leaves the in-sync set first.
    Leave,
    /// This node is about to stop, so the slow replicas of its shard are needed.
    Recall,
    /// Cancels an announced stop.
    Stay,
    /// The node is gone for good.
    Forget(NodeId),
    /// A majority of the voters is gone for good: the others go on under this name.
    Refound(u128),
}

/// A pending handover that waits for every worker thread to finish its current batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct WriteDrain {
    number: u64,
    to: Option<NodeId>,
    leaving: bool,
    since: Time,
}

/// A failover of one epoch that was requested on this node and is retried until a deadline.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlannedFailover {
    epoch: Epoch,
    to: Option<NodeId>,
    leaving: bool,
    until: Time,
}

/// The state from which a node judges whether a planned failover is possible.
#[derive(Debug, Clone, Copy)]
pub struct FailoverCheck<'a> {
    /// The node that is asked.
    pub me: NodeId,
    /// The topology.
    pub topology: &'a Topology,
    /// True while this node cannot reach a majority.
    pub is_cut_off: bool,
    /// In-sync members that do not get what the primary writes.
    pub cannot_follow: &'a BTreeSet<NodeId>,
    /// Replicas that return to the in-sync set for a handover to them.
    pub slow: &'a BTreeSet<NodeId>,
}

impl FailoverCheck<'_> {
    /// Checks that a failover is possible, to the node `to` if given.
    ///
    /// # Errors
    /// Returns why it cannot.
    pub fn may_fail_over(&self, to: Option<NodeId>) -> Result<(), &'static str> {
        let topology = self.topology;
        let Some(shard) = topology.shard_for(self.me) else {
            return Err("there is no primary yet");
        };
        if to == Some(shard.primary.node) {
            return Err("this node is the primary already");
        }
        let mut in_sync = topology.current_in_sync(shard).filter(|process| *process != shard.primary);
        let returns = |node| self.slow.contains(&node) && shard.replicas.contains(&node);
        if to.is_some_and(|node| !returns(node) && !in_sync.any(|process| process.node == node)) {
            return Err("this node is not in sync");
        }
        let mut others =
            topology.current_in_sync(shard).filter(|process| *process != shard.primary).peekable();
        if others.peek().is_none() {
            return Err("no replica is in sync");
        }
        if self.is_cut_off {
            return Err("a majority of the deployment's nodes cannot be reached");
        }
        let fails = |node: &NodeId| self.cannot_follow.contains(node);
        if to.as_ref().is_some_and(fails) {
            return Err("the primary's writes do not reach this node");
        }
        if others.all(|process| fails(&process.node)) {
            return Err("the primary's writes reach no replica");
        }
        Ok(())
    }
}

impl HaNode {
    /// Carries out or starts an operator's request.
    ///
    /// # Errors
    /// Returns why it does not.
    pub fn request(
        &mut self,
        now: Time,
        request: OperatorRequest,
        effects: &mut Vec<NodeEffect>,
    ) -> Result<(), &'static str> {
        self.last_activity = now;
        match request {
            OperatorRequest::FailOver { leaving: true, .. } | OperatorRequest::Leave => {
                self.leaves_until = Some(now.plus(self.timing.handover.times(2)));
            }
            OperatorRequest::Stay => self.leaves_until = None,
            OperatorRequest::FailOver { .. }
            | OperatorRequest::Forget(_)
            | OperatorRequest::Refound(_)
            | OperatorRequest::Recall => {}
        }
        match request {
            OperatorRequest::FailOver { to, leaving } => self.fail_over(now, to, leaving, effects)?,
            OperatorRequest::Leave => self.agent_input(agent::AgentInput::Leaving),
            OperatorRequest::Stay => self.stay(effects),
            OperatorRequest::Recall => self.recall(effects),
            OperatorRequest::Forget(node) if self.topology.members.contains_key(&node) => {
                self.forget(node, effects)
            }
            OperatorRequest::Forget(_) => return Err("unknown node"),
            OperatorRequest::Refound(deployment) => self.refound(now, deployment)?,
        }
        self.settle(now, effects);
        Ok(())
    }

    fn fail_over(
        &mut self,
        now: Time,
        to: Option<NodeId>,
        leaving: bool,
        effects: &mut Vec<NodeEffect>,
    ) -> Result<(), &'static str> {
        let check = FailoverCheck {
            me: self.me().node,
            topology: &self.topology,
            is_cut_off: self.is_lonely(),
            cannot_follow: &self.controller.cannot_follow(now),
            slow: &self.slow_replicas(),
        };
        check.may_fail_over(to)?;
        let Some(shard) = self.topology.shard_for(self.me().node) else { return Ok(()) };
        let until = now.plus(self.timing.handover);
        self.plan = Some(PlannedFailover { epoch: shard.epoch, to, leaving, until });
        self.repeat_handover_request(now, effects);
        Ok(())
    }

    /// Repeats the handover request until the epoch changes, because messages may be lost, and a primary may be without its lease for
    /// a moment.
    pub(super) fn repeat_handover_request(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let Some(PlannedFailover { epoch, to, leaving, until }) = self.plan else { return };
        match self.topology.shard_for(self.me().node).filter(|shard| shard.epoch == epoch && now < until) {
            Some(shard) if shard.primary == self.me() => self.begin_handover(now, to, leaving, effects),
            Some(shard) => {
                let order = HandoverRequest { primary: shard.primary, epoch, to };
                effects.push(HaNode::tell(shard.primary.node, ControlMessage::HandOver(order)));
            }
            None => {
                self.plan = None;
                effects.extend((now >= until).then_some(NodeEffect::LogEvent(HaEvent::FailoverTimedOut)));
            }
        }
    }

    /// Tells the primary of this node's shard to give up a script that holds up the failover which was just requested.
    pub fn force_failover(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let Some(shard) = self.topology.shard_for(self.me().node) else { return };
        self.plan.iter_mut().for_each(|plan| plan.until = now.plus(self.timing.handover.times(2)));
        match shard.primary == self.me() {
            true => self.on_force(now, shard.epoch),
            false => effects.push(HaNode::tell(shard.primary.node, ControlMessage::Force(shard.epoch))),
        }
    }

    pub(super) fn on_force(&mut self, now: Time, epoch: Epoch) {
        if self.agent.leads() == Some(epoch) {
            self.forced_until = now.plus(self.timing.handover.times(3));
        }
    }

    /// True for a while after a failover of this primary was forced.
    #[must_use]
    pub fn is_forced(&self, now: Time) -> bool {
        now < self.forced_until
    }

    pub(super) fn on_hand_over(&mut self, now: Time, order: HandoverRequest, effects: &mut Vec<NodeEffect>) {
        if order.primary == self.me() && self.agent.leads() == Some(order.epoch) {
            // No write may wait for a former primary that cannot follow.
            self.begin_handover(now, order.to, !self.verdict().can_follow(), effects);
        }
    }

    /// True while this primary hands over, from the start of its drain on.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        self.drain.is_some() || self.agent.hands_over()
    }

    /// Begins a handover, unless one has begun.
    pub(super) fn begin_handover(
        &mut self,
        now: Time,
        to: Option<NodeId>,
        leaving: bool,
        effects: &mut Vec<NodeEffect>,
    ) {
        if self.drain.is_some() || !self.is_serving() {
            return;
        }
        self.asked += 1;
        let number = self.asked;
        self.drain = Some(WriteDrain { number, to, leaving, since: now });
        // Writes are held before it is asked whether those before have ended.
        self.instruct_data_threads(now, effects);
        effects.push(NodeEffect::Drain(number));
    }

    /// Hands over as soon as one that may lead has everything, if this node only stands in for it.
    pub(super) fn hand_data_on(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let topology = &self.topology;
        let may_lead = |process: Process| topology.may_lead(process.node);
        let shard = topology.shard_of(self.me().node).map(|(_, shard)| shard);
        let has_successor = shard.is_some_and(|shard| topology.current_in_sync(shard).any(may_lead));
        if has_successor && self.agent.stands_in() {
            self.begin_handover(now, None, false, effects);
        }
    }

    /// Starts the agent's handover once no write is running, so that the end of the log is final.
    pub(super) fn hand_over_if_drained(&mut self, drained: u64) {
        let Some(drain) = &mut self.drain else { return };
        if drain.number <= drained {
            // Not again. Writes are held until the agent says so itself.
            drain.number = u64::MAX;
            let (to, leaving) = (drain.to, drain.leaving);
            self.agent_input(agent::AgentInput::HandOver { to, leaving });
        }
    }

    /// Cancels the drain if a command runs too long for held writes to wait.
    pub(super) fn give_up_drain(&mut self, now: Time) {
        let limit = self.timing.handover;
        self.drain.take_if(|drain| now.since(drain.since) > limit);
    }

    fn stay(&mut self, effects: &mut Vec<NodeEffect>) {
        self.plan.take_if(|plan| plan.leaving);
        let shard = self.topology.shard_of(self.me().node).map(|(id, _)| id);
        if let (Some((primary, epoch)), Some(shard)) = (self.agent.follows(), shard) {
            self.order(DataOrder::Follow { me: self.me(), shard, primary, epoch }, effects);
        }
    }

    /// Asks the controller to remove a node. A node that is not the leader forwards the request.
    pub(super) fn forget(&mut self, node: NodeId, effects: &mut Vec<NodeEffect>) {
        if self.standing.leads {
            self.controller_input(controller::ControllerInput::Forget(node));
        } else if let Some(leader) = self.standing.leader {
            effects.push(HaNode::tell(leader, ControlMessage::Forget(node)));
        }
    }
}
