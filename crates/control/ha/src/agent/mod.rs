//! The agent: the state machine that decides this node's role. It runs on every node's control thread and receives
//! every applied entry.

mod leadership;
mod slow_replicas;
#[cfg(test)]
mod tests;

use crate::commit::{CommitProgress, CommitRule};
use crate::event::{FenceReason, HaEvent};
use crate::fitness::Verdict;
use crate::handover::HandoverState;
use crate::ids::{Epoch, Incarnation, NodeId, Process, ShardId, ShardPosition};
use crate::lease;
use crate::message::{Heartbeat, Lease};
use crate::rules::{SafetyRule, SafetyRules};
use crate::time::{Time, TimeSpan, Timing};
use crate::topology::{Announcement, Topology};
use leadership::Leadership;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An input to the agent's state machine, such as a tick, a new topology, a lease or a report from replication.
#[derive(Debug, Clone)]
pub enum AgentInput {
    /// By the driver, at least every half of a heartbeat.
    Tick,
    /// By the driver, after each applied entry that changed something, in order; and at start, what the disk says.
    Topology(Arc<Topology>),
    /// By the controller in office, in answer to a heartbeat.
    Lease(Lease),
    /// From replication: the local position. On a primary it is the end of the log; `None` while the data loads.
    Position(Option<ShardPosition>),
    /// By the data threads, on a primary: the acknowledgements and the commit offset.
    Progress(CommitProgress),
    /// By replication, on a primary: a follower of `epoch` has got more of a command that is too long to be acknowledged yet.
    Receives {
        /// The follower.
        from: Process,
        /// The epoch it follows.
        epoch: Epoch,
    },
    /// By the data threads, on a primary: this replica holds the others up.
    Slow(Process),
    /// By a node of the shard that is about to stop: slow replicas are needed.
    Recall,
    /// By the data threads' watchdog.
    Health {
        /// Rule 10: time for which the data threads have made no progress.
        stalled_for: TimeSpan,
        /// True if this node can accept writes.
        writable: bool,
    },
    /// A handover request from an operator, SIGTERM or the controller.
    HandOver {
        /// The successor; `None` for the first replica that catches up.
        to: Option<NodeId>,
        /// True if this node is about to stop.
        leaving: bool,
    },
    /// From replication, on a replica: the primary cannot serve a partial resync from the local position.
    ResyncNeeded,
    /// By the driver, on a replica that is about to stop: it leaves the in-sync set first, so that no write waits for it.
    Leaving,
}

/// An action that the agent requests, such as to send a heartbeat, to lead or to follow. Actions must be carried out in
/// order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentEffect {
    /// To the driver: send this to every node, this one's controller included.
    Heartbeat(Box<Heartbeat>),
    /// To replication: this process is the primary of the epoch. It acknowledges nothing before `Serve`.
    Lead {
        /// The shard.
        shard: ShardId,
        /// The epoch.
        epoch: Epoch,
    },
    /// To replication: follow this primary; refuse and close every stream of an older epoch (rule 5).
    Follow {
        /// The shard.
        shard: ShardId,
        /// The primary.
        primary: Process,
        /// Its epoch.
        epoch: Epoch,
    },
    /// To replication: there is nobody to follow.
    Rest,
    /// To the data threads: replies may leave until then, by this node's clock, as far as they are committed. They compare
    /// the clock after executing a command and before writing its reply.
    Serve {
        /// The epoch.
        epoch: Epoch,
        /// The end of the lease.
        until: Time,
    },
    /// To the data threads, at once: the lease is over. Nothing is executed before `Serve`, and what was executed waits for it.
    ExpireLease,
    /// To the data threads, at once: no reply leaves any more; clients are closed or routed on.
    Fence,
    /// To the data threads: allow, hold or refuse new writes.
    AdmitWrites(WriteAdmission),
    /// To the driver and replication: persist this new incarnation before anything else. Until `Discard` or the next
    /// `Follow` nothing is acknowledged and no stream is requested: an acknowledgement of the old data would count for
    /// the new.
    PersistIncarnation(Incarnation),
    /// To replication: a full resync from the present primary may replace the data.
    Discard,
    /// To the data threads: drop all data, regardless of its shard.
    Empty,
    /// To the log and INFO.
    LogEvent(HaEvent),
}

/// Treatment of new writes on a primary: executed, held or refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteAdmission {
    /// They are executed.
    Allowed,
    /// They wait for the end of a handover, or for the copies of a shard that begins.
    Held,
    /// `-NOREPLICAS`: rule 7, too few copies.
    Refused,
}

/// The role that the agent has given this node: none, replica of a primary in an epoch, or primary with its leadership
/// state.
#[derive(Debug)]
enum AgentRole {
    /// Rule 1: how every process starts.
    Nobody,
    Replica {
        primary: Process,
        epoch: Epoch,
    },
    Primary(Box<Leadership>),
}

/// The state machine that decides whether this node is primary or replica, and which writes it may acknowledge.
#[derive(Debug)]
pub struct Agent {
    me: Process,
    announcement: Announcement,
    timing: Timing,
    round_trip: TimeSpan,
    rules: SafetyRules,
    topology: Arc<Topology>,
    role: AgentRole,
    position: Option<ShardPosition>,
    stalled_for: TimeSpan,
    writable: bool,
    /// True while a full resync waits for the new incarnation to appear in the topology.
    resync: bool,
    seq: u64,
    /// The number of the latest commit rule of any epoch.
    last_rule: u64,
    last_heartbeat: Option<Time>,
    defers_heartbeats: bool,
    /// True if the next step is to send a heartbeat, due or not.
    has_news: bool,
}

impl Agent {
    /// An agent of a process that has just started, with an incarnation that is already on its disk.
    #[must_use]
    pub fn new(me: Process, announcement: Announcement, timing: Timing, rules: SafetyRules) -> Agent {
        Agent {
            me,
            announcement,
            timing,
            round_trip: TimeSpan(0),
            rules,
            topology: Arc::default(),
            role: AgentRole::Nobody,
            position: None,
            stalled_for: TimeSpan(0),
            writable: true,
            resync: false,
            seq: 0,
            last_rule: 0,
            last_heartbeat: None,
            defers_heartbeats: false,
            has_news: false,
        }
    }

    /// Returns this process with its current incarnation.
    #[must_use]
    pub fn me(&self) -> Process {
        self.me
    }

    /// Address and properties of this node.
    #[must_use]
    pub fn announcement(&self) -> &Announcement {
        &self.announcement
    }

    /// Sets the priority (`replica-priority`) and the client address announced from the next heartbeat on.
    pub fn announce(&mut self, priority: u32, clients: &str) {
        if !self.announcement.is_witness() {
            self.announcement.priority = priority;
        }
        if !clients.is_empty() && clients != self.announcement.clients {
            clients.clone_into(&mut self.announcement.clients);
        }
        if let AgentRole::Primary(leadership) = &mut self.role {
            leadership.stands_in &= priority == 0;
        }
    }

    /// Sets the addresses that are announced from the next heartbeat on.
    pub(crate) fn move_to(&mut self, clients: &str, peers: &str) {
        clients.clone_into(&mut self.announcement.clients);
        peers.clone_into(&mut self.announcement.peers);
    }

    /// True if this process is primary although its priority forbids it: it takes no writes and hands its data to a
    /// node that may lead.
    #[must_use]
    pub fn stands_in(&self) -> bool {
        matches!(&self.role, AgentRole::Primary(leadership) if leadership.stands_in)
    }

    /// True from the end of the drain until the handover has succeeded or is given up.
    pub(crate) fn hands_over(&self) -> bool {
        matches!(&self.role, AgentRole::Primary(leadership) if leadership.handover.is_some())
    }

    /// The epoch this process leads in, if it does.
    #[must_use]
    pub fn leads(&self) -> Option<Epoch> {
        match &self.role {
            AgentRole::Primary(leadership) => Some(leadership.epoch),
            _ => None,
        }
    }

    /// The primary this process follows and its epoch.
    #[must_use]
    pub fn follows(&self) -> Option<(Process, Epoch)> {
        match &self.role {
            AgentRole::Replica { primary, epoch } => Some((*primary, *epoch)),
            _ => None,
        }
    }

    /// Returns the remaining lease time, if this process is a serving primary.
    #[must_use]
    pub fn lease_left(&self, now: Time) -> Option<TimeSpan> {
        match &self.role {
            AgentRole::Primary(leadership) if leadership.serving => Some(leadership.lease_until.since(now)),
            _ => None,
        }
    }

    /// Returns the conditions under which the commit offset may advance now.
    #[must_use]
    pub fn commit_rule(&self, now: Time) -> CommitRule {
        match &self.role {
            AgentRole::Primary(leadership) => {
                leadership.commit_rule(now, &self.topology, &self.timing, self.rules)
            }
            _ => CommitRule::default(),
        }
    }

    /// True if this process is primary and acknowledges a write as soon as it is executed (`ha-acks local`). Otherwise
    /// nothing past the commit offset is acknowledged, even with no replica in sync, because offers to the in-sync set
    /// are judged by that offset.
    #[must_use]
    pub fn acknowledges_at_once(&self) -> bool {
        match &self.role {
            AgentRole::Primary(leadership) => {
                self.topology.acks_local() || leadership.leaves_alone(&self.topology, self.rules)
            }
            _ => false,
        }
    }

    pub(crate) fn set_timing(&mut self, timing: &Timing, round_trip: TimeSpan) {
        (self.timing, self.round_trip) = (timing.clone(), round_trip);
    }

    /// Sets the verdicts of the shard's nodes that are not fit, and the nodes that cannot make up for a slow replica.
    pub(crate) fn set_verdicts(&mut self, ailing: BTreeMap<NodeId, Verdict>, unreliable: BTreeSet<NodeId>) {
        if let AgentRole::Primary(leadership) = &mut self.role {
            leadership.slow.unfit = unreliable;
            leadership.slow.ailing = ailing;
        }
    }

    /// Holds periodic heartbeats back, or lets them go again.
    pub(crate) fn defer_heartbeats(&mut self, on: bool) {
        self.defers_heartbeats = on;
    }

    /// Makes the next step send a heartbeat.
    pub(crate) fn hurry_heartbeat(&mut self) {
        self.has_news = true;
    }

    /// Processes one input and appends the resulting actions to `effects`.
    pub fn step(&mut self, now: Time, input: AgentInput, effects: &mut Vec<AgentEffect>) {
        if !matches!(input, AgentInput::Lease(_)) {
            // First: nothing that comes of the input counts once the lease is over.
            self.end_lease_if_over(now, effects);
        }
        match input {
            AgentInput::Tick => {}
            AgentInput::Topology(topology) => self.on_topology(now, topology, effects),
            AgentInput::Lease(lease) => self.on_lease(now, lease, effects),
            AgentInput::Position(position) => {
                // A recovery may be waiting for it.
                self.last_heartbeat
                    .take_if(|_| self.position.is_none() && matches!(self.role, AgentRole::Nobody));
                self.position = position;
            }
            AgentInput::Progress(progress) => {
                if let AgentRole::Primary(leadership) = &mut self.role {
                    leadership.take_progress(progress);
                }
            }
            AgentInput::Receives { from, epoch } => {
                if let AgentRole::Primary(leadership) = &mut self.role {
                    leadership.receives(now, from, epoch);
                }
            }
            AgentInput::Slow(process) => {
                if let AgentRole::Primary(leadership) = &mut self.role {
                    leadership.slow.note(
                        now,
                        process,
                        &self.topology.shards[&leadership.shard],
                        &self.timing,
                    );
                }
            }
            AgentInput::Recall => {
                if let AgentRole::Primary(leadership) = &mut self.role {
                    leadership.slow.recalled_until = now.plus(self.timing.handover.times(2));
                }
            }
            AgentInput::Health { stalled_for, writable } => {
                (self.stalled_for, self.writable) = (stalled_for, writable);
            }
            AgentInput::HandOver { to, leaving } => self.hand_over(now, to, leaving, effects),
            AgentInput::ResyncNeeded => self.new_incarnation(now, effects),
            AgentInput::Leaving => self.leave_set(now, effects),
        }
        self.tick(now, effects);
    }

    /// Stops serving if the lease has expired. An epoch has one primary, so replies held under one lease may be sent
    /// under the next. Clients wait as long as it may take to elect a new controller, which grants the leases.
    fn end_lease_if_over(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        let AgentRole::Primary(leadership) = &mut self.role else { return };
        if leadership.serving && now >= leadership.lease_until {
            (leadership.serving, leadership.is_expired) = (false, true);
            effects.push(AgentEffect::ExpireLease);
        }
        if leadership.is_expired && now.since(leadership.lease_until) > self.timing.retry {
            leadership.is_expired = false;
            effects
                .extend([AgentEffect::Fence, AgentEffect::LogEvent(HaEvent::Fenced(FenceReason::LeaseLost))]);
        }
    }

    fn tick(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        self.end_lease_if_over(now, effects);
        let mut has_news = std::mem::take(&mut self.has_news);
        if let AgentRole::Primary(leadership) = &mut self.role {
            let hangs = self.stalled_for > self.timing.heartbeat;
            leadership.watch_lag(now, &self.topology, self.position, hangs);
            has_news |= leadership.judge_slow(now, &self.topology, &self.timing);
            leadership.offer(now, &self.topology, self.position, (&self.timing, self.round_trip));
            self.last_rule = leadership.last_rule;
            // A successor that has left the in-sync set stands still, so holding the writes does not help it to catch up.
            let has_lost_successor = matches!(leadership.handover, Some(HandoverState::Draining { .. }))
                && leadership.named_successor.is_some_and(|node| !is_in_sync_set(&self.topology, node));
            if has_lost_successor
                || leadership.handover.is_some_and(|handover| handover.is_overdue(now, &self.timing))
            {
                leadership.handover = None;
                // What was granted for heartbeats before this one may be shared with a successor.
                leadership.lease_from = now;
                effects.push(AgentEffect::LogEvent(HaEvent::HandoverFailed));
            }
        }
        self.lead(now, effects);
        // A tick that comes a little early is not to put it off until the next.
        let due = self.timing.heartbeat.part(9, 10);
        if has_news
            || (!self.defers_heartbeats && self.last_heartbeat.is_none_or(|last| now.since(last) >= due))
        {
            self.heartbeat(now, effects);
        }
    }

    fn heartbeat(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        self.seq += 1;
        self.last_heartbeat = Some(now);
        let (leading, slow) = match &self.role {
            AgentRole::Primary(leadership) => {
                (Some(leadership.report(now, &self.timing)), leadership.reported_slow.clone())
            }
            _ => (None, Vec::new()),
        };
        let is_in_sync =
            self.topology.shard_of(self.me.node).is_some_and(|(_, shard)| shard.is_in_sync(self.me));
        effects.push(AgentEffect::Heartbeat(Box::new(Heartbeat {
            seq: self.seq,
            sent: now,
            position: self.position.filter(|_| !self.announcement.is_witness()),
            stalled_for: self.stalled_for,
            // A recovery passes over a writable node without a position.
            writable: self.writable && (self.position.is_some() || is_in_sync),
            leading,
            slow,
            ..Heartbeat::new(self.me, self.announcement.clone())
        })));
    }

    /// Rule 1: derives this process's role from the newest applied entry alone.
    fn on_topology(&mut self, now: Time, topology: Arc<Topology>, effects: &mut Vec<AgentEffect>) {
        assert_eq!(topology.regression(&self.topology), None, "entries are applied in order");
        self.topology = topology;
        let topology = self.topology.clone();
        let Some((id, shard)) = topology.shard_of(self.me.node).filter(|_| !self.announcement.is_witness())
        else {
            return self.become_nobody(effects);
        };
        self.resettle(effects);
        let by_node_only = !self.rules.hold(SafetyRule::StartAsNobody);
        let names_me = shard.primary == self.me || (by_node_only && shard.primary.node == self.me.node);
        if names_me {
            match &mut self.role {
                AgentRole::Primary(leadership) if leadership.epoch == shard.epoch => {
                    leadership.set_changed(shard, &topology);
                }
                _ => self.become_primary(now, id, shard.epoch, effects),
            }
        } else if shard.primary.node == self.me.node {
            self.become_nobody(effects);
        } else if self.follows() != Some((shard.primary, shard.epoch)) {
            self.fence_if_serving(effects);
            self.role = AgentRole::Replica { primary: shard.primary, epoch: shard.epoch };
            // What the last primary could not go on from, this one may.
            self.resync = false;
            effects.push(AgentEffect::Follow { shard: id, primary: shard.primary, epoch: shard.epoch });
            effects.push(AgentEffect::LogEvent(HaEvent::Following {
                primary: shard.primary,
                epoch: shard.epoch,
            }));
        }
        self.discard_if_known(effects);
    }

    /// Starts a new incarnation if this node was assigned to another shard, where its data is useless.
    fn resettle(&mut self, effects: &mut Vec<AgentEffect>) {
        let next = Process { incarnation: self.me.incarnation.next(), ..self.me };
        // Only that entry gives a process that runs another number.
        if !self.topology.is_current(next) {
            return;
        }
        self.fence_if_serving(effects);
        (self.role, self.me, self.resync) = (AgentRole::Nobody, next, false);
        let begins = self.topology.shard_of(next.node).is_some_and(|(_, shard)| shard.primary == next);
        effects.extend([AgentEffect::PersistIncarnation(next.incarnation), AgentEffect::Rest]);
        // Nobody has data for a shard that begins.
        effects.extend(begins.then_some(AgentEffect::Empty));
    }

    fn become_nobody(&mut self, effects: &mut Vec<AgentEffect>) {
        if matches!(self.role, AgentRole::Nobody) {
            return;
        }
        self.fence_if_serving(effects);
        self.role = AgentRole::Nobody;
        effects.push(AgentEffect::Rest);
    }

    fn become_primary(&mut self, now: Time, id: ShardId, epoch: Epoch, effects: &mut Vec<AgentEffect>) {
        self.fence_if_serving(effects);
        let shard = &self.topology.shards[&id];
        assert!(shard.in_sync.contains_key(&self.me.node), "rule 5: the in-sync set has the primary");
        self.last_rule += 1;
        let mut leadership = Leadership::new(id, epoch, shard.version, self.last_rule, now);
        leadership.stands_in = self.announcement.priority == 0;
        effects.push(AgentEffect::Lead { shard: id, epoch });
        effects.push(AgentEffect::LogEvent(HaEvent::Leading { epoch }));
        if !self.rules.hold(SafetyRule::StartAsNobody) {
            leadership.serving = true;
            leadership.lease_until = now.plus(self.timing.lease);
            effects.push(AgentEffect::Serve { epoch, until: leadership.lease_until });
        }
        self.role = AgentRole::Primary(Box::new(leadership));
        self.resync = false;
        // The lease is asked for at once: nothing is acknowledged before it is there.
        self.heartbeat(now, effects);
    }

    fn fence_if_serving(&mut self, effects: &mut Vec<AgentEffect>) {
        if let AgentRole::Primary(leadership) = &mut self.role
            && (leadership.serving || leadership.is_expired)
        {
            (leadership.serving, leadership.is_expired) = (false, false);
            effects
                .extend([AgentEffect::Fence, AgentEffect::LogEvent(HaEvent::Fenced(FenceReason::Deposed))]);
        }
    }

    /// Handles a lease granted by the controller (rule 2).
    fn on_lease(&mut self, now: Time, lease: Lease, effects: &mut Vec<AgentEffect>) {
        let AgentRole::Primary(leadership) = &mut self.role else { return };
        let is_ours = lease.to == self.me && lease.epoch == leadership.epoch;
        let surrendered = leadership.handover.is_some_and(|handover| handover.surrender().is_some());
        if !is_ours || lease.sent < leadership.lease_from || surrendered {
            return;
        }
        let end = lease::end(lease.sent, lease.left);
        let end = if self.rules.hold(SafetyRule::Lease) { end } else { Time::NEVER };
        if end > now && end > leadership.lease_until {
            leadership.lease_until = end;
            effects.push(AgentEffect::Serve { epoch: leadership.epoch, until: end });
            if !leadership.serving {
                (leadership.serving, leadership.is_expired) = (true, false);
                leadership.told_writes = None;
            }
        }
    }

    /// Derives the admission of writes and the next handover step from acknowledgements, in-sync set
    /// and lease.
    fn lead(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        let AgentRole::Primary(leadership) = &mut self.role else { return };
        if !leadership.serving {
            return;
        }
        debug_assert!(now < leadership.lease_until, "rule 2: nothing is served without a lease");
        let writes = leadership.writes(now, &self.topology, &self.timing, self.rules);
        if leadership.told_writes != Some(writes) {
            leadership.told_writes = Some(writes);
            effects.push(AgentEffect::AdmitWrites(writes));
        }
        self.request_promotion_when_drained(now, effects);
    }

    fn hand_over(&mut self, now: Time, to: Option<NodeId>, leaving: bool, effects: &mut Vec<AgentEffect>) {
        let AgentRole::Primary(leadership) = &mut self.role else { return };
        // Requests are repeated. One for a successor that has dropped out of its handover waits until that is in sync again.
        let in_sync = to.filter(|node| is_in_sync_set(&self.topology, *node));
        let has_dropped_out = to.is_some() && in_sync.is_none() && to == leadership.named_successor;
        if leadership.serving && leadership.handover.is_none() && !has_dropped_out {
            leadership.named_successor = in_sync;
            leadership.handover = Some(HandoverState::Draining { to, leaving, since: now });
            self.lead(now, effects);
        }
    }

    /// Asks for the successor's promotion once it has caught up. From that heartbeat on nothing is acknowledged here
    /// (rule 9).
    fn request_promotion_when_drained(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        let AgentRole::Primary(leadership) = &mut self.role else { return };
        let Some(handover) = leadership.handover else { return };
        let end = self.position.map_or(0, |position| position.offset);
        let holds = self.rules.hold(SafetyRule::HoldOnHandover);
        let all_committed =
            self.topology.acks_local() || leadership.committed().is_some_and(|commit| commit >= end);
        let needed = if holds { end } else { 0 };
        let complete = leadership.complete(&self.topology, self.me, needed);
        let Some(next) = handover.surrender_to(complete, all_committed || !holds) else { return };
        leadership.handover = Some(next);
        if holds {
            leadership.serving = false;
            leadership.lease_until = Time(0);
            effects.extend([
                AgentEffect::Fence,
                AgentEffect::LogEvent(HaEvent::Fenced(FenceReason::HandedOver)),
            ]);
        }
        self.heartbeat(now, effects);
    }

    /// Starts a new incarnation before a full resync. Discarding data is like a restart, so all nodes must know of it
    /// first and stop relying on the old data (rule 6).
    fn new_incarnation(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        if self.resync || !matches!(self.role, AgentRole::Replica { .. }) {
            return;
        }
        if !self.rules.hold(SafetyRule::DiscardByEntry) {
            effects.push(AgentEffect::Discard);
            return;
        }
        self.resync = true;
        self.me.incarnation = self.me.incarnation.next();
        effects.push(AgentEffect::PersistIncarnation(self.me.incarnation));
        self.heartbeat(now, effects);
    }

    /// Takes a stopping replica out of the in-sync set in advance, by announcing it as restarted.
    fn leave_set(&mut self, now: Time, effects: &mut Vec<AgentEffect>) {
        if self.resync || !matches!(self.role, AgentRole::Replica { .. }) {
            return;
        }
        self.me.incarnation = self.me.incarnation.next();
        effects.push(AgentEffect::PersistIncarnation(self.me.incarnation));
        self.heartbeat(now, effects);
    }

    /// Allows the full resync once no node relies on the old data, unless the primary is known to be gone.
    fn discard_if_known(&mut self, effects: &mut Vec<AgentEffect>) {
        let Some((_, shard)) = self.topology.shard_of(self.me.node) else { return };
        let counted_on = shard.in_sync.contains_key(&self.me.node);
        if self.resync
            && self.topology.is_current(shard.primary)
            && self.topology.is_current(self.me)
            && !counted_on
        {
            self.resync = false;
            effects.push(AgentEffect::Discard);
        }
    }
}

/// True if a node is in the in-sync set of its shard.
fn is_in_sync_set(topology: &Topology, node: NodeId) -> bool {
    topology.shard_of(node).is_some_and(|(_, shard)| shard.in_sync.contains_key(&node))
}
