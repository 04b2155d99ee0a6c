//! What operators want, and planned changes of primary: before a handover begins, writes are held, and those that were
//! admitted before have ended. So the end of the log is the end, and every write that was executed here is acknowledged
//! before this node stops serving.

use super::{Effect, Node, Order};
use crate::agent;
use crate::controller;
use crate::ids::{Epoch, NodeId, Process};
use crate::message::{HandOver, Message};
use crate::time::Time;
use crate::topology::Topology;
use std::collections::BTreeSet;

/// What an operator, or the process itself, may want.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Another primary, as planned.
    FailOver {
        /// Who is to lead; nobody: whoever has everything first.
        to: Option<NodeId>,
        /// Whether this node is about to stop.
        leaving: bool,
    },
    /// This node, a replica, is about to stop: it leaves the in-sync set first.
    Leave,
    /// It does not stop after all.
    Stay,
    /// The node is gone for good.
    Forget(NodeId),
    /// A majority of the voters is gone for good: the others go on under this name.
    Refound(u128),
}

/// A handover that begins when every thread that serves clients has been between two batches.
#[derive(Debug, Clone, Copy)]
pub(super) struct Drain {
    number: u64,
    to: Option<NodeId>,
    leaving: bool,
    since: Time,
}

/// A planned change of primary that was asked for here, of this epoch, until it is given up.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    epoch: Epoch,
    to: Option<NodeId>,
    until: Time,
}

/// What a planned change of primary depends on, as one node sees it.
#[derive(Debug, Clone, Copy)]
pub struct Outlook<'a> {
    /// The node that is asked.
    pub me: NodeId,
    /// The facts.
    pub topology: &'a Topology,
    /// Whether nothing can be agreed on.
    pub is_cut_off: bool,
    /// In-sync members that do not get what the primary writes.
    pub cannot_follow: &'a BTreeSet<NodeId>,
}

impl Outlook<'_> {
    /// Whether another primary can be had, this one if it is named.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn may_fail_over(&self, to: Option<NodeId>) -> Result<(), &'static str> {
        let topology = self.topology;
        // Who holds no copy yet speaks of the only shard, if there is one.
        let first = || {
            topology
                .shards
                .first_key_value()
                .filter(|_| topology.shards.len() == 1)
                .map(|(id, shard)| (*id, shard))
        };
        let Some((_, shard)) = topology.shard_of(self.me).or_else(first) else {
            return Err("there is no primary yet");
        };
        if to == Some(shard.primary.node) {
            return Err("this node is the primary already");
        }
        let mut in_sync = topology.current_in_sync(shard).filter(|process| *process != shard.primary);
        if to.is_some_and(|node| !in_sync.any(|process| process.node == node)) {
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

impl Node {
    /// Does what an operator wants, or begins to.
    ///
    /// # Errors
    /// Why it does not.
    pub fn request(
        &mut self,
        now: Time,
        request: Request,
        effects: &mut Vec<Effect>,
    ) -> Result<(), &'static str> {
        self.last_activity = now;
        match request {
            Request::FailOver { leaving: true, .. } | Request::Leave => {
                self.leaves_until = Some(now.plus(self.timing.handover.times(2)));
            }
            Request::Stay => self.leaves_until = None,
            Request::FailOver { .. } | Request::Forget(_) | Request::Refound(_) => {}
        }
        match request {
            Request::FailOver { to, leaving } => self.fail_over(now, to, leaving, effects)?,
            Request::Leave => self.agent_input(agent::Input::Leaving),
            Request::Stay => self.stay(effects),
            Request::Forget(node) if self.topology.members.contains_key(&node) => self.forget(node, effects),
            Request::Forget(_) => return Err("unknown node"),
            Request::Refound(cluster) => self.refound(now, cluster)?,
        }
        self.settle(now, effects);
        Ok(())
    }

    fn fail_over(
        &mut self,
        now: Time,
        to: Option<NodeId>,
        leaving: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), &'static str> {
        let outlook = Outlook {
            me: self.me().node,
            topology: &self.topology,
            is_cut_off: self.is_lonely(),
            cannot_follow: &self.controller.cannot_follow(now),
        };
        outlook.may_fail_over(to)?;
        let Some((_, shard)) = self.topology.shard_of(self.me().node) else { return Ok(()) };
        if shard.primary == self.me() {
            self.begin_handover(now, to, leaving, effects);
        } else {
            self.plan = Some(Plan { epoch: shard.epoch, to, until: now.plus(self.timing.handover) });
            self.pursue_plan(now, effects);
        }
        Ok(())
    }

    /// The order may get lost: it is given until the epoch changes.
    pub(super) fn pursue_plan(&mut self, now: Time, effects: &mut Vec<Effect>) {
        let Some(Plan { epoch, to, until }) = self.plan else { return };
        let shard = self.topology.shard_of(self.me().node).map(|(_, shard)| shard);
        match shard.filter(|shard| shard.epoch == epoch && now < until) {
            Some(shard) => {
                let order = HandOver { primary: shard.primary, epoch, to };
                effects.push(Node::tell(shard.primary.node, Message::HandOver(order)));
            }
            None => self.plan = None,
        }
    }

    pub(super) fn on_hand_over(&mut self, now: Time, order: HandOver, effects: &mut Vec<Effect>) {
        if order.primary == self.me() && self.agent.leads() == Some(order.epoch) {
            self.begin_handover(now, order.to, false, effects);
        }
    }

    /// Begins a handover, unless one has begun.
    fn begin_handover(&mut self, now: Time, to: Option<NodeId>, leaving: bool, effects: &mut Vec<Effect>) {
        if self.drain.is_some() || !self.is_serving() {
            return;
        }
        self.asked += 1;
        let number = self.asked;
        self.drain = Some(Drain { number, to, leaving, since: now });
        // Writes are held before it is asked whether those before have ended.
        self.tell_data(effects);
        effects.push(Effect::Drain(number));
    }

    /// Hands over as soon as one that may lead has everything, if this node only stands in for it.
    pub(super) fn hand_data_on(&mut self, now: Time, effects: &mut Vec<Effect>) {
        let topology = &self.topology;
        let may_lead = |process: Process| {
            topology.members.get(&process.node).is_some_and(|member| member.announcement.priority != 0)
        };
        let shard = topology.shard_of(self.me().node).map(|(_, shard)| shard);
        let has_heir = shard.is_some_and(|shard| topology.current_in_sync(shard).any(may_lead));
        if has_heir && self.agent.stands_in() {
            self.begin_handover(now, None, false, effects);
        }
    }

    /// No write is running: the agent may begin, knowing the end of the log.
    pub(super) fn hand_over_if_drained(&mut self, drained: u64) {
        let Some(drain) = &mut self.drain else { return };
        if drain.number <= drained {
            // Not again. Writes are held until the agent says so itself.
            drain.number = u64::MAX;
            let (to, leaving) = (drain.to, drain.leaving);
            self.agent_input(agent::Input::HandOver { to, leaving });
        }
    }

    /// Some command runs for so long that writes cannot wait for it.
    pub(super) fn give_up_drain(&mut self, now: Time) {
        let limit = self.timing.handover;
        self.drain.take_if(|drain| now.since(drain.since) > limit);
    }

    fn stay(&mut self, effects: &mut Vec<Effect>) {
        let shard = self.topology.shard_of(self.me().node).map(|(id, _)| id);
        if let (Some((primary, epoch)), Some(shard)) = (self.agent.follows(), shard) {
            self.order(Order::Follow { me: self.me(), shard, primary, epoch }, effects);
        }
    }

    /// The controller does it; who is not the leader passes it on.
    pub(super) fn forget(&mut self, node: NodeId, effects: &mut Vec<Effect>) {
        if self.standing.leads {
            self.controller_input(controller::Input::Request(controller::Request::Forget(node)));
        } else if let Some(leader) = self.standing.leader {
            effects.push(Node::tell(leader, Message::Forget(node)));
        }
    }
}
