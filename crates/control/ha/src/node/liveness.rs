//! Heartbeats between nodes: their receivers, and the conclusions from silence.

use super::{HaNode, Heard, NodeEffect, NodeInput};
use crate::controller;
use crate::ids::{Epoch, NodeId, Process, ShardPosition};
use crate::message::{ControlMessage, Heartbeat};
use crate::stored_copy::StorageReport;
use crate::time::{Time, TimeSpan};
use crate::topology::FANOUT;
use std::collections::BTreeSet;
use std::sync::Arc;

impl HaNode {
    /// True if nothing was written or decided for a moment and all members are healthy. An idle node needs a tick only
    /// every [`Timing::idle_heartbeat`](crate::Timing::idle_heartbeat), and sends its heartbeats then. Silence ends this
    /// state long before a lease does, so a failover is no slower.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        // Among many nodes some always have news, and more messages would only delay them.
        (self.exceeds_fanout() && self.plan.is_none() && self.drain.is_none())
            || self.ticked.since(self.last_activity) > self.timing.heartbeat.times(3)
    }

    /// True if a tick may have something to do.
    pub(super) fn needs_attention(&self, now: Time) -> bool {
        let limit = self.timing.heartbeat.times(3);
        let is_healthy =
            |node: &NodeId| self.heard.get(node).is_some_and(|heard| now.since(heard.at) <= limit);
        let mut shards = self.topology.shards.values();
        let is_settled = self.status.leader_heard.is_some_and(|heard| heard <= limit)
            && self.status.writable
            && self.status.stalled_for == TimeSpan(0)
            && (self.is_serving() || self.agent.follows().is_some() || self.agent.announcement().is_witness())
            // Over far links a lease leaves no time for fewer heartbeats.
            && self.round_trip < self.timing.heartbeat
            && self.topology.members.keys().all(is_healthy)
            && shards.all(|shard| self.topology.current_in_sync(shard).count() == shard.replicas.len());
        !is_settled
            || self.plan.is_some()
            || self.drain.is_some()
            || self.topology.departures().next().is_some()
            || self.leaves_until.is_some_and(|until| now < until)
    }

    /// True for any input but the periodic ones that report no change.
    pub(super) fn is_activity(&self, input: &NodeInput) -> bool {
        match input {
            NodeInput::Tick(_)
            | NodeInput::Addresses(_)
            | NodeInput::Message(_, ControlMessage::Lease(_) | ControlMessage::Silent(_)) => false,
            NodeInput::Message(_, ControlMessage::Heartbeat(heartbeat)) => {
                let before =
                    self.heard.get(&heartbeat.from.node).map(|heard| (heard.process, heard.position));
                before != Some((heartbeat.from, heartbeat.position))
            }
            NodeInput::DataReport(news) => news.position != self.reported,
            NodeInput::Standing(standing) => !standing.is_like(&self.standing),
            NodeInput::Applied(_) | NodeInput::Message(..) => true,
        }
    }

    /// Sets the number of databases that this node's heartbeats report to have keys.
    pub fn set_used_databases(&mut self, count: Option<usize>) {
        self.used_databases = count;
    }

    /// Takes the start of the last epoch that this node has led.
    pub(super) fn note_epoch_start(&mut self, start: Option<(Epoch, ShardPosition)>) {
        let own = self.topology.shard_of(self.me().node);
        let is_awaited = own.is_some_and(|(id, shard)| self.facts.awaits_start(id, shard.epoch));
        // Clients wait for the lease, and the lease waits for this heartbeat.
        if std::mem::replace(&mut self.epoch_start, start) != start && is_awaited {
            self.agent.hurry_heartbeat();
        }
    }

    /// Returns the last heartbeat of this process, if one was heard.
    #[must_use]
    pub fn heartbeat_of(&self, process: Process) -> Option<&Heartbeat> {
        self.controller.heartbeat_of(process)
    }

    /// True if the Raft leader has just reported that it hears no majority, and this node has heard none for `limit`.
    /// Such a leader goes on sending heartbeats.
    pub(super) fn leader_lacks_majority(&self, limit: TimeSpan) -> bool {
        let is_silent = |node: &NodeId| {
            let heard = self.heard.get(node).map(|heard| heard.at).unwrap_or_default();
            self.ticked.since(heard.max(self.awake_since)) > limit
        };
        self.minority_reported.is_some_and(|at| self.ticked.since(at) <= limit)
            && !self.has_majority_without(is_silent)
    }

    /// True if an election is under way, and this node hears enough voters for it to succeed.
    pub(super) fn is_electing(&self) -> bool {
        let is_silent = |node: &NodeId| {
            self.heard.get(node).is_none_or(|heard| self.ticked.since(heard.at) > self.timing.lease)
        };
        // The winner is known before the status says that it was heard, or that a quorum has confirmed it.
        let has_just_ended = self.ticked.since(self.leader_changed) <= self.timing.lease;
        (self.standing.leader.is_none() || has_just_ended) && self.has_majority_without(is_silent)
    }

    pub(super) fn has_majority_without(&self, is_silent: impl Fn(&NodeId) -> bool) -> bool {
        let voters = &self.standing.voters;
        voters.iter().filter(|node| !is_silent(node)).count() > voters.len() / 2
    }

    pub(super) fn on_heartbeat(&mut self, now: Time, heartbeat: Box<Heartbeat>) {
        let (process, position) = (heartbeat.from, heartbeat.position);
        self.heard.insert(process.node, Heard { at: now, process, position });
        self.contacts.take_report(now, (process.node, self.me().node), &heartbeat.contacts);
        self.snapshot_turns.insert(process.node, heartbeat.snapshot_turn);
        self.reported_slow.extend(heartbeat.slow.iter().map(|slow| (*slow, now)));
        self.controller_input(controller::ControllerInput::Heartbeat(heartbeat));
    }

    /// Sends a heartbeat to all its recipients, including the local controller.
    pub(super) fn send_heartbeat(
        &mut self,
        now: Time,
        mut heartbeat: Box<Heartbeat>,
        effects: &mut Vec<NodeEffect>,
    ) {
        if self.discovery.stays_out {
            return;
        }
        (heartbeat.epoch_start, heartbeat.memory_limit) = (self.epoch_start, self.memory_limit);
        (heartbeat.used_databases, heartbeat.lost) = (self.used_databases, self.lost);
        heartbeat.verdict = Some(self.verdict());
        heartbeat.allowed_moves = Some(self.controller.allowed_moves());
        heartbeat.storage = self.storage.map(|storage| StorageReport { holds: self.held_data(), ..storage });
        heartbeat.snapshot_turn = self.snapshot_turns.get(&self.me().node).copied().unwrap_or(0);
        heartbeat.contacts.clone_from(&self.contacts.report);
        heartbeat.unix_ms = self.clock_origin.map(|origin| origin + (now.0 / 1000) as i64);
        if self.roll_calls.contains_key(&self.me().node) {
            effects.extend(self.tell_members(ControlMessage::RollCall));
        }
        let (direct, mut told) = self.listeners();
        let lacks_majority = self.standing.leads && self.is_lonely();
        if lacks_majority {
            told = self.topology.members.keys().copied().filter(|node| *node != self.me().node).collect();
        }
        if let Some(stored) = self.stored_for_recovery() {
            effects.push(NodeEffect::Send(direct.clone(), ControlMessage::Stored(self.me(), stored.clone())));
            self.controller_input(controller::ControllerInput::Stored(self.me(), stored));
        }
        effects.push(NodeEffect::Send(direct, ControlMessage::Heartbeat(heartbeat.clone())));
        if (self.controller.in_office() || lacks_majority) && !told.is_empty() {
            effects.push(NodeEffect::Send(told, ControlMessage::Silent(self.silent(now))));
        }
        self.on_heartbeat(now, heartbeat);
    }

    /// Returns the recipients of this node's heartbeats, and the nodes that do not hear all members and need the list
    /// of silent ones.
    pub(super) fn listeners(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let (me, voters) = (self.me().node, &self.standing.voters);
        if self.exceeds_fanout() {
            let shard = self.topology.shard_of(me).into_iter().flat_map(|(_, shard)| &shard.replicas);
            let direct =
                BTreeSet::from_iter(shard.chain(&self.standing.leader).chain(self.roll_calls.keys()));
            let told = voters.iter().chain(&self.standing.learners).take_while(|_| self.standing.leads);
            let is_other = |node: &NodeId| *node != me;
            return (
                direct.into_iter().copied().filter(is_other).collect(),
                told.copied().filter(is_other).collect(),
            );
        }
        let group = voters.iter().chain(&self.standing.learners);
        let mut all: BTreeSet<NodeId> = self.topology.members.keys().chain(group).copied().collect();
        all.remove(&me);
        if !self.topology.is_large() || self.is_headless {
            return (all.into_iter().collect(), Vec::new());
        }
        let shard = self.topology.shard_of(me).map(|(_, shard)| &shard.replicas);
        let hears = |node: &&NodeId| voters.contains(node) || shard.is_some_and(|shard| shard.contains(node));
        let told = all.iter().filter(|node| !voters.contains(node));
        (all.iter().filter(hears).copied().collect(), told.copied().collect())
    }

    /// True if there are too many nodes for all to contact all, even while they have no leader.
    #[must_use]
    pub fn exceeds_fanout(&self) -> bool {
        // A node that has yet to get the log knows the size only from its settings.
        let named = if self.topology.shards.is_empty() { self.discovery.addresses.len() } else { 0 };
        self.topology.members.len().max(self.standing.voters.len() + self.standing.learners.len()).max(named)
            > FANOUT
    }

    /// True if all members send their heartbeats to this node, whether it leads or not.
    pub(super) fn hears_all(&self) -> bool {
        !self.topology.is_large()
            || (self.standing.voters.contains(&self.me().node) && !self.exceeds_fanout())
    }

    /// Asks all members for their heartbeats, for long enough to go on without a lost majority.
    pub fn call_roll(&mut self, now: Time) {
        if self.exceeds_fanout() {
            self.roll_calls.insert(self.me().node, now.plus(self.timing.replace.times(2)));
        }
    }

    /// Members that were not heard for a while.
    fn silent(&self, now: Time) -> Vec<NodeId> {
        let is_heard = |node: &NodeId| {
            self.heard.get(node).is_some_and(|heard| now.since(heard.at) < self.timing.reachable)
        };
        self.topology.members.keys().copied().filter(|node| !is_heard(node)).collect()
    }

    /// Handles the active controller's list of silent members; all others count as alive. Heartbeats received directly
    /// take precedence.
    pub(super) fn on_silent(&mut self, now: Time, silent: &[NodeId]) {
        self.minority_reported = (!self.has_majority_without(|node| silent.contains(node))).then_some(now);
        self.silent_listed = Some(now);
        if self.is_headless || self.hears_all() {
            return;
        }
        let topology = Arc::clone(&self.topology);
        let own_shard = topology.shard_of(self.me().node).map(|(_, shard)| &shard.replicas);
        for (&node, member) in &topology.members {
            if silent.contains(&node) || own_shard.is_some_and(|own_shard| own_shard.contains(&node)) {
                continue;
            }
            let process = Process { node, incarnation: member.incarnation };
            let heard = self.heard.entry(node).or_insert(Heard { at: now, process, position: None });
            *heard =
                Heard { at: now, process, position: heard.position.filter(|_| heard.process == process) };
        }
    }
}
