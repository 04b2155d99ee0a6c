//! The controller: chooses each shard's primary and in-sync set, and the Raft voters. It runs and receives heartbeats
//! on every node, but acts only on the Raft leader.

mod balance;
mod contacts;
mod epochs;
mod fitness;
mod layout_inputs;
mod members;
mod recovery;
mod shards;
#[cfg(test)]
mod tests;

pub use balance::{SparePolicy, SpreadPolicy};

use crate::automatic::AutomaticStep;
use crate::clocks::NodeClocks;
use crate::deployment::{DeploymentEntry, DeploymentFacts};
use crate::entry::TopologyEntry;
use crate::event::HaEvent;
use crate::ids::{Epoch, Incarnation, NodeId, Process, ShardId};
use crate::lease;
use crate::membership;
use crate::message::{HandoverRequest, Heartbeat, Lease};
use crate::rules::{SafetyRule, SafetyRules};
use crate::stored_copy::StoredCopy;
use crate::time::{Time, TimeSpan, Timing};
use crate::topology::FANOUT;
use crate::topology::{MandateHolder, Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An input to the controller's state machine, such as a tick, a new topology, a heartbeat or a change of Raft leadership.
#[derive(Debug, Clone)]
pub enum ControllerInput {
    /// By the driver, at least every half of a heartbeat.
    Tick,
    /// By the driver, after each applied entry that changed something, in order; and at start, what the disk says.
    Facts(Arc<DeploymentFacts>),
    /// By an agent, this node's included.
    Heartbeat(Box<Heartbeat>),
    /// By a restarted node: the facts in its folder.
    Stored(Process, StoredCopy),
    /// By Raft: this node leads the group.
    Elected {
        /// True if the previous leader transferred leadership, so its leases may still be valid.
        by_transfer: bool,
    },
    /// By Raft: this node leads the group no more, as far as it knows.
    Deposed,
    /// By Raft, while leading: the last heartbeat of this leader that a quorum answered was sent then.
    Quorum {
        /// By this node's clock.
        sent: Time,
    },
    /// From Raft: the current voters.
    Voters(BTreeSet<NodeId>),
    /// By an operator, through whichever node: `CLUSTER FORGET`.
    Forget(NodeId),
}

/// An action that the controller requests: propose an entry, grant a lease, ask for a handover, change the voters or
/// log an event. Actions must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerEffect {
    /// To Raft: append this, if this node still leads.
    Propose(DeploymentEntry),
    /// To an agent.
    Lease(Lease),
    /// To an agent.
    HandOver(HandoverRequest),
    /// To Raft: these are to vote. One change at a time.
    Voters(BTreeSet<NodeId>),
    /// To the log and INFO.
    Event(HaEvent),
}

/// The last heartbeat received from a node, with its timestamps.
#[derive(Debug)]
struct LastHeartbeat {
    heartbeat: Box<Heartbeat>,
    /// Time of arrival.
    heard: Time,
    /// Time at which this incarnation's first heartbeat arrived.
    first_heard: Time,
    /// From when on silence is counted: later than that if this controller was stopped in between.
    at: Time,
    /// Time at which the node first reported its current position.
    moved: Time,
}

/// The two times that a controller keeps while its node is the Raft leader: the earliest time for a failover of a
/// silent node, and the send time of the last heartbeat that a quorum answered, which limits the leases that it grants.
#[derive(Debug)]
struct LeaderState {
    /// Before this time no silent node is failed over, because a former leader's leases may still be valid.
    quiet_until: Time,
    quorum_sent: Time,
}

/// The state machine that grants leases and decides failovers, in-sync sets and voters. Acts only on the Raft leader.
#[derive(Debug)]
pub struct Controller {
    me: Process,
    /// `ha-bootstrap-expect`.
    expect: usize,
    /// `cluster-shards`, if this node is to begin the deployment.
    shards: u64,
    /// The number of shards that the founders are enough for.
    shards_max: u64,
    timing: Timing,
    rules: SafetyRules,
    topology: Arc<Topology>,
    /// The facts that `topology` is a part of.
    facts: Arc<DeploymentFacts>,
    voters: BTreeSet<NodeId>,
    leadership: Option<LeaderState>,
    tenure: u64,
    seen: BTreeMap<NodeId, LastHeartbeat>,
    /// The primaries whose lease has waited for the start of their epoch, before the last entry.
    awaiting_lease: Vec<NodeId>,
    /// Time of the last heartbeat of each removed member. Such nodes vote until they are replaced.
    leaving: BTreeMap<NodeId, Time>,
    /// The facts that restarted nodes have reported, each with the incarnation that did.
    stored: BTreeMap<NodeId, (Incarnation, StoredCopy)>,
    /// The members of in-sync sets that were listed while `ha-acks` was `local`.
    not_awaited: BTreeSet<Process>,
    /// From when on silence is counted for a node that was never heard.
    began: Time,
    last_step: Time,
    /// The end of the last lease granted to the primary of an epoch, by this node's clock.
    granted: BTreeMap<ShardId, (Epoch, Time)>,
    /// Shards for which another primary is proposed. No lease is granted for their epoch any more.
    moving: BTreeMap<ShardId, (Epoch, Time)>,
    /// Time since which a successor has been available for the failing primary of an epoch.
    settling: BTreeMap<ShardId, (Epoch, Time)>,
    /// Time since which a replica has had a better verdict than the primary of an epoch.
    outranked: BTreeMap<ShardId, (Epoch, Time)>,
    /// Recent proposals and their times.
    proposed: Vec<(ControllerEffect, Time)>,
    pub(crate) clocks: NodeClocks,
    /// This controller's verdict on the clocks, which the topology gets a moment later.
    wrong_clocks: BTreeSet<NodeId>,
    pub(crate) policy: SpreadPolicy,
    spreading: balance::SpreadTimer,
    /// `None` outside of a cluster.
    pub(crate) spare_policy: Option<SparePolicy>,
    planned: balance::PlannedSteps,
    syncing: layout_inputs::SyncingSince,
}

impl Controller {
    /// A controller of a process that has just started.
    #[must_use]
    pub fn new(
        me: Process,
        (expect, shards): (usize, u64),
        timing: Timing,
        rules: SafetyRules,
        now: Time,
    ) -> Controller {
        Controller {
            me,
            expect,
            shards,
            shards_max: u64::MAX,
            timing,
            rules,
            topology: Arc::default(),
            facts: Arc::default(),
            voters: BTreeSet::new(),
            leadership: None,
            tenure: 0,
            seen: BTreeMap::new(),
            awaiting_lease: Vec::new(),
            leaving: BTreeMap::new(),
            stored: BTreeMap::new(),
            not_awaited: BTreeSet::new(),
            began: now,
            last_step: now,
            granted: BTreeMap::new(),
            moving: BTreeMap::new(),
            settling: BTreeMap::new(),
            outranked: BTreeMap::new(),
            proposed: Vec::new(),
            clocks: NodeClocks::default(),
            wrong_clocks: BTreeSet::new(),
            policy: SpreadPolicy::default(),
            spreading: Default::default(),
            spare_policy: None,
            planned: Default::default(),
            syncing: BTreeMap::new(),
        }
    }

    pub(crate) fn set_timing(&mut self, timing: &Timing) {
        self.timing.clone_from(timing);
    }

    /// Sets the number of nodes that must be there before the first shards are created.
    pub(crate) fn expect_founders(&mut self, count: usize, copies: usize) {
        (self.expect, self.shards_max) = (count, (count / copies.max(1)).max(1) as u64);
    }

    /// Returns true if this controller is the active one: its node is the Raft leader, and it has applied the log entry
    /// that names it as the controller.
    #[must_use]
    pub fn in_office(&self) -> bool {
        let holder = MandateHolder { process: self.me, tenure: self.tenure };
        let has_mandate = self.topology.controller == Some(holder) || !self.rules.hold(SafetyRule::Mandate);
        self.leadership.is_some() && has_mandate
    }

    pub(crate) fn voters(&self) -> &BTreeSet<NodeId> {
        &self.voters
    }

    /// Returns the time since the node was last heard.
    #[must_use]
    pub fn silent_for(&self, now: Time, node: NodeId) -> TimeSpan {
        now.since(self.seen.get(&node).map_or(self.began, |seen| seen.at))
    }

    /// Returns the last heartbeat of this process, if one was heard.
    pub(crate) fn heartbeat_of(&self, process: Process) -> Option<&Heartbeat> {
        Some(&*self.seen.get(&process.node)?.heartbeat).filter(|heartbeat| heartbeat.from == process)
    }

    /// Processes one input and appends the resulting actions to `effects`.
    pub fn step(&mut self, now: Time, input: ControllerInput, effects: &mut Vec<ControllerEffect>) {
        self.discount_own_pause(now);
        let mut answer = None;
        let heard = match &input {
            ControllerInput::Quorum { .. } if self.topology.members.len() > FANOUT => Some(self.me.node),
            ControllerInput::Heartbeat(heartbeat)
                if self.topology.is_large() || self.is_routine(heartbeat) =>
            {
                Some(heartbeat.from.node)
            }
            _ => None,
        };
        match input {
            ControllerInput::Tick => {}
            ControllerInput::Facts(facts) => {
                self.delay_spreading(now);
                self.on_facts(facts);
            }
            ControllerInput::Stored(from, stored) => {
                return drop(self.stored.insert(from.node, (from.incarnation, stored)));
            }
            ControllerInput::Heartbeat(heartbeat) => answer = self.on_heartbeat(now, heartbeat),
            ControllerInput::Elected { by_transfer } => self.become_leader(now, by_transfer, effects),
            ControllerInput::Deposed => self.leadership = None,
            ControllerInput::Quorum { sent } => {
                if let Some(leadership) = &mut self.leadership {
                    leadership.quorum_sent = leadership.quorum_sent.max(sent);
                }
            }
            ControllerInput::Voters(voters) => {
                let is_new = voters.contains(&self.me.node) && !self.voters.contains(&self.me.node);
                if is_new && self.topology.is_large() {
                    self.listen_anew(now);
                }
                self.voters = voters;
            }
            ControllerInput::Forget(node) if self.in_office() => self.forget(now, node, false, effects),
            ControllerInput::Forget(_) => {}
        }
        if !self.in_office() {
            self.watch_primaries(now);
            self.renew_mandate(now, effects);
            return;
        }
        match heard {
            // The rest is decided with the next tick: looking at all nodes for each heartbeat costs too much.
            Some(node) => self.decide_shard_of(now, node, effects),
            None => self.decide(now, effects),
        }
        for node in std::mem::take(&mut self.awaiting_lease).into_iter().chain(answer) {
            self.grant(now, node, effects);
        }
    }

    /// True if a heartbeat concerns its own shard only: its sender is known as it is, and has a place.
    fn is_routine(&self, heartbeat: &Heartbeat) -> bool {
        let member = self.topology.members.get(&heartbeat.from.node);
        member.is_some_and(|member| member.announcement == heartbeat.announcement)
            && self.topology.is_current(heartbeat.from)
            && self.topology.shard_of(heartbeat.from.node).is_some()
    }

    /// Excludes a pause of this process from the time that other nodes count as silent.
    fn discount_own_pause(&mut self, now: Time) {
        let gap = now.since(self.last_step);
        if gap > self.timing.heartbeat.times(3) {
            for seen in self.seen.values_mut() {
                seen.at = seen.at.plus(gap).min(now);
                seen.moved = seen.moved.plus(gap).min(now);
            }
            self.began = self.began.plus(gap).min(now);
        }
        self.last_step = now;
    }

    /// Restarts all silence timers, because a new voter or leader has not received every node's heartbeats before.
    fn listen_anew(&mut self, now: Time) {
        self.seen.values_mut().for_each(|seen| (seen.at, seen.moved) = (now, now));
        self.began = now;
    }

    /// Starts acting as Raft leader by proposing a mandate. Once that is applied, all decisions of earlier controllers
    /// are applied or void, and leases may be granted (rule 2).
    fn become_leader(&mut self, now: Time, by_transfer: bool, effects: &mut Vec<ControllerEffect>) {
        if self.topology.members.len() > FANOUT {
            self.listen_anew(now);
        }
        let waits = by_transfer && self.rules.hold(SafetyRule::TransferWait);
        let quiet_until = if waits { now.plus(self.timing.lease) } else { now };
        self.leadership = Some(LeaderState { quiet_until, quorum_sent: Time(0) });
        self.new_tenure(now, effects);
        effects.push(ControllerEffect::Event(HaEvent::TookOffice));
    }

    fn new_tenure(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        self.tenure += 1;
        self.moving.clear();
        self.syncing.clear();
        self.proposed.clear();
        self.propose_mandate(now, effects);
    }

    fn propose_mandate(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let holder = MandateHolder { process: self.me, tenure: self.tenure };
        self.propose(now, TopologyEntry::Mandate { holder }, effects);
    }

    fn renew_mandate(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        if self.leadership.is_some() {
            self.propose_mandate(now, effects);
        }
    }

    fn on_facts(&mut self, facts: Arc<DeploymentFacts>) {
        let waited =
            facts.topology.shards.iter().filter(|(id, shard)| self.facts.awaits_start(**id, shard.epoch));
        self.awaiting_lease = waited.map(|(_, shard)| shard.primary.node).collect();
        (self.topology, self.facts) = (Arc::clone(&facts.topology), facts);
        self.note_local_acks();
        let topology = &self.topology;
        let epoch_of = |shard: &ShardId| topology.shards.get(shard).map(|shard| shard.epoch);
        self.moving.retain(|shard, (epoch, _)| epoch_of(shard) == Some(*epoch));
        self.seen.retain(|node, _| !topology.forgotten.contains(node));
        self.stored.retain(|node, _| topology.counts_as_copy(*node));
    }

    /// Records a heartbeat. Returns its sender if the heartbeat is new and comes from a primary, which may then get a lease.
    fn on_heartbeat(&mut self, now: Time, heartbeat: Box<Heartbeat>) -> Option<NodeId> {
        let from = heartbeat.from;
        if self.topology.forgotten.contains(&from.node) {
            self.leaving.insert(from.node, now);
            return None;
        }
        // A node that gets neither leases nor entries is as good as silent.
        if self.leadership.is_some() && heartbeat.contacts.misses_leader(self.me.node) {
            return None;
        }
        let order = |heartbeat: &Heartbeat| (heartbeat.from.incarnation, heartbeat.seq);
        let last = self.seen.get(&from.node);
        if last.is_some_and(|seen| order(&seen.heartbeat) >= order(&heartbeat)) {
            return None;
        }
        let same =
            last.filter(|seen| seen.heartbeat.from == from && seen.heartbeat.position == heartbeat.position);
        let moved = same.map_or(now, |seen| seen.moved);
        let first_heard =
            last.filter(|seen| seen.heartbeat.from == from).map_or(now, |seen| seen.first_heard);
        heartbeat.unix_ms.into_iter().for_each(|unix_ms| self.clocks.hear(now, from, unix_ms));
        let asks = heartbeat.leading.is_some();
        self.seen.insert(from.node, LastHeartbeat { heartbeat, heard: now, first_heard, at: now, moved });
        asks.then_some(from.node)
    }

    /// Grants a lease (rule 2): only to the primary of the newest epoch once its start is stored, while nothing else is decided for
    /// the shard, and for as long as a quorum confirms this leader.
    fn grant(&mut self, now: Time, node: NodeId, effects: &mut Vec<ControllerEffect>) {
        let Some(LastHeartbeat { heartbeat, .. }) = self.seen.get(&node) else { return };
        let Some(leading) = &heartbeat.leading else { return };
        let Some(shard) = self.topology.shards.get(&leading.shard) else { return };
        let Some(leadership) = &self.leadership else { return };
        let leads = shard.primary == heartbeat.from && shard.epoch == leading.epoch;
        let holds = leading.surrender.is_none() || !self.rules.hold(SafetyRule::HoldOnHandover);
        let may = leads && holds && self.topology.is_current(heartbeat.from);
        if !may || self.moving.contains_key(&leading.shard) || self.withholds(now, shard) {
            return;
        }
        if self.facts.awaits_start(leading.shard, leading.epoch) {
            return self.propose_start(now, leading.shard, effects);
        }
        let Some((left, end)) = lease::grant(now, leadership.quorum_sent, &self.timing) else { return };
        let lease = Lease {
            to: heartbeat.from,
            shard: leading.shard,
            epoch: leading.epoch,
            sent: heartbeat.sent,
            left,
        };
        assert!(self.in_office(), "rule 2: leases are granted under a mandate");
        let granted = self.granted.entry(leading.shard).or_insert((leading.epoch, end));
        assert!(granted.0 <= leading.epoch, "rule 2: no lease follows one of a later epoch");
        *granted =
            if granted.0 == leading.epoch { (granted.0, granted.1.max(end)) } else { (leading.epoch, end) };
        effects.push(ControllerEffect::Lease(lease));
    }

    /// True if every lease of the shard's epoch has certainly expired.
    fn leases_are_over(&self, now: Time, id: ShardId, shard: &Shard) -> bool {
        let granted = self.granted.get(&id).filter(|(epoch, _)| *epoch == shard.epoch);
        !self.former_leases_may_run(now) && granted.is_none_or(|(_, end)| now >= *end)
    }

    /// True while a lease of another controller may still be valid.
    fn former_leases_may_run(&self, now: Time) -> bool {
        self.leadership.as_ref().is_none_or(|leadership| now < leadership.quiet_until)
    }

    /// Makes all decisions that follow from the current heartbeats and topology.
    fn decide(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        if self.moving.values().any(|(_, since)| now.since(*since) > self.timing.retry) {
            // A proposal is lost or void, which of the two is not known: under a new mandate it can no longer be applied.
            self.new_tenure(now, effects);
            return;
        }
        self.announce_members(now, effects);
        self.decide_clocks(now, effects);
        self.decide_caches(now, effects);
        if (self.topology.shards.len() as u64) < self.topology.shard_count() {
            self.create_shards(now, effects);
        } else if self.topology.shard_count() == 0 {
            self.create_own_shards(now, effects);
        } else {
            self.place_newcomers(now, effects);
        }
        let topology = self.topology.clone();
        // Nobody holds a copy of a shard whose last node has gone to another.
        for (&id, shard) in topology.shards.iter().filter(|(_, shard)| !shard.replicas.is_empty()) {
            self.decide_shard(now, id, shard, effects);
        }
        self.forget_members(now, effects);
        self.decide_voters(now, effects);
        self.decide_layout(now, effects);
    }

    fn decide_shard_of(&mut self, now: Time, node: NodeId, effects: &mut Vec<ControllerEffect>) {
        let topology = self.topology.clone();
        if let Some((id, shard)) = topology.shard_of(node) {
            self.decide_shard(now, id, shard, effects);
        }
    }

    /// Rule 6: processes the topology does not know yet are announced before anything else is decided about them.
    fn announce_members(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let mut entries = Vec::new();
        for seen @ LastHeartbeat { heartbeat, .. } in self.seen.values() {
            let known = self.topology.members.get(&heartbeat.from.node);
            let has_changed = known.is_none_or(|member| {
                let is_newer = member.incarnation < heartbeat.from.incarnation;
                let has_moved = member.incarnation == heartbeat.from.incarnation
                    && member.announcement != heartbeat.announcement;
                is_newer || has_moved
            });
            if has_changed && !self.defers_announcement(now, seen) {
                let announcement = heartbeat.announcement.clone();
                entries.push(TopologyEntry::Announce { process: heartbeat.from, announcement });
            }
        }
        for entry in entries {
            self.propose(now, entry, effects);
        }
    }

    fn decide_voters(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let members = &self.topology.members;
        // A leader that leaves transfers its leadership, and the next one takes its vote.
        let mut without_vote = self.topology.without_vote();
        without_vote.remove(&self.me.node);
        let is_gone = |node: &NodeId| {
            self.topology.forgotten.contains(node)
                || without_vote.contains(node)
                || self.replacement(now, *node).is_some()
        };
        let is_heard = |node: &NodeId| {
            self.seen.get(node).is_some_and(|seen| now.since(seen.heard) < self.timing.reachable)
        };
        let is_live = |node: &NodeId| is_heard(node) && !is_gone(node);
        let is_leaving = |node: &NodeId| {
            self.leaving.get(node).is_some_and(|heard| now.since(*heard) < self.timing.reachable)
                || (without_vote.contains(node) && is_heard(node))
        };
        let is_dead = |node: &NodeId| self.silent_for(now, *node) > self.timing.replace;
        // A founder that has not announced itself yet votes all the same.
        let zone =
            |node: NodeId| members.get(&node).map_or(String::new(), |one| one.announcement.zone.clone());
        let known: BTreeSet<NodeId> =
            members.keys().chain(&self.voters).copied().filter(|node| !is_gone(node)).collect();
        let view = membership::MembershipView {
            voters: self.voters.clone(),
            live: members.keys().copied().filter(is_live).collect(),
            leaving: self.voters.iter().copied().filter(is_leaving).collect(),
            // A founder that lost its disk before it announced itself will never be heard, and nobody tells its address.
            dead: known.iter().copied().filter(is_dead).collect(),
            members: known.into_iter().map(|node| (node, zone(node))).collect(),
            me: self.me.node,
        };
        if let Some(voters) = view.next_voters() {
            self.once(now, ControllerEffect::Voters(voters), effects);
        }
    }

    /// Returns the latest process of a member.
    fn process_of(&self, node: NodeId) -> Process {
        Process { node, incarnation: self.topology.members[&node].incarnation }
    }

    /// Proposes an automatic step, unless it would be void or is under way. Returns true if it did.
    fn take_step(
        &mut self,
        now: Time,
        step: AutomaticStep,
        copies: usize,
        effects: &mut Vec<ControllerEffect>,
    ) -> bool {
        let entry = self.topology.entry_for(step, copies, self.rules);
        entry.is_ok_and(|entry| self.propose(now, entry, effects))
    }

    /// Proposes an entry, unless it was proposed lately and may still be under way. Returns true if it did.
    fn propose(
        &mut self,
        now: Time,
        entry: impl Into<DeploymentEntry>,
        effects: &mut Vec<ControllerEffect>,
    ) -> bool {
        self.once(now, ControllerEffect::Propose(entry.into()), effects)
    }

    /// Emits the effect unless it was emitted lately and may still be under way; says whether it did.
    fn once(&mut self, now: Time, effect: ControllerEffect, effects: &mut Vec<ControllerEffect>) -> bool {
        self.proposed.retain(|(_, at)| now.since(*at) < self.timing.retry);
        if self.proposed.iter().any(|(other, _)| *other == effect) {
            return false;
        }
        self.proposed.push((effect.clone(), now));
        effects.push(effect);
        true
    }
}
