//! A small Raft for the simulator: pre-vote, votes, log, snapshots, joint changes of the group, transfer of leadership. It is
//! correct and gives the control plane what a real one may: late commits, leaders that do not know they were deposed, logs
//! applied late, a snapshot in place of entries, changes of the group that a new leader finds half done. It keeps the
//! promises of design rule 2: voters do not vote while leases may be live.

mod group;
mod log;
mod replicate;

pub(crate) use group::SimMembership;
pub(crate) use log::{PayloadKind, SimLogEntry, SimSnapshot};

use fastrand::Rng;
use log::SimRaftLog;
use redoubt_ha::group::Standing;
use redoubt_ha::{NodeId, SafetyRule, SafetyRules, Time, Timing};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The payload of a simulated Raft message: a vote request, an append, a snapshot, an answer to these, or a leadership
/// transfer.
#[derive(Debug, Clone)]
pub(crate) enum Body {
    Vote { pre: bool, transfer: bool, last: (u64, usize) },
    Voted { pre: bool, granted: bool },
    Append { prev: (u64, usize), entries: Vec<Rc<SimLogEntry>>, commit: usize, sent: Time },
    Install { snapshot: Rc<SimSnapshot>, sent: Time },
    Appended { matched: Option<usize>, sent: Time },
    TimeoutNow,
}

/// A message between simulated Raft nodes: the group, term and sender, and the payload.
#[derive(Debug, Clone)]
pub(crate) struct RaftMessage {
    /// Two groups never mix.
    pub(crate) group: u64,
    pub(crate) term: u64,
    pub(crate) from: NodeId,
    pub(crate) body: Body,
}

/// The role of a simulated Raft node: follower, pre-candidate, candidate or leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SimRaftRole {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
}

/// An output of the simulated Raft model for its node: a message to send, or a notice that its Raft status has changed.
#[derive(Debug)]
pub(crate) enum RaftEffect {
    Send(NodeId, RaftMessage),
    /// The node's Raft status has changed.
    Stands,
}

/// One node of the simulator's own small Raft: its persistent term, vote, log and snapshot, and its state in memory.
#[derive(Debug)]
pub(crate) struct Raft {
    pub(crate) me: NodeId,
    // On the disk.
    pub(crate) group: Option<u64>,
    pub(crate) term: u64,
    voted: Option<NodeId>,
    pub(crate) log: SimRaftLog,
    pub(crate) snapshot: Option<Rc<SimSnapshot>>,
    // In memory.
    /// The newest group in the log, and where it stands.
    newest_group: (Rc<SimMembership>, usize),
    pub(crate) role: SimRaftRole,
    pub(crate) leader: Option<NodeId>,
    pub(crate) commit: usize,
    /// No vote before this: a leader was heard, or this process has forgotten whom it heard.
    promised_until: Time,
    election_at: Time,
    votes: BTreeSet<NodeId>,
    by_transfer: bool,
    next: BTreeMap<NodeId, usize>,
    matched: BTreeMap<NodeId, usize>,
    acked: BTreeMap<NodeId, Time>,
    quorum_sent: Time,
    /// While it leads: when the last heartbeat that a quorum answered was sent.
    confirmed: Option<Time>,
    /// Time at which a leader was last heard.
    heard: Option<Time>,
    heartbeat_at: Time,
    timing: Timing,
    rules: SafetyRules,
}

impl Raft {
    pub(crate) fn new(me: NodeId, timing: Timing, rules: SafetyRules) -> Raft {
        Raft {
            me,
            group: None,
            term: 0,
            voted: None,
            log: SimRaftLog::default(),
            snapshot: None,
            newest_group: Default::default(),
            role: SimRaftRole::Follower,
            leader: None,
            commit: 0,
            promised_until: Time(0),
            election_at: Time(0),
            votes: BTreeSet::new(),
            by_transfer: false,
            next: BTreeMap::new(),
            matched: BTreeMap::new(),
            acked: BTreeMap::new(),
            quorum_sent: Time(0),
            confirmed: None,
            heard: None,
            heartbeat_at: Time(0),
            timing,
            rules,
        }
    }

    /// Restarts from the persisted state. Rule 2: the node stays out of elections for one lease.
    pub(crate) fn reboot(self, now: Time, rng: &mut Rng) -> Raft {
        let mut raft = Raft::new(self.me, self.timing, self.rules);
        (raft.group, raft.term, raft.voted) = (self.group, self.term, self.voted);
        (raft.log, raft.snapshot) = (self.log, self.snapshot);
        raft.commit = raft.snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
        raft.find_group();
        if raft.rules.hold(SafetyRule::LateVoter) {
            raft.promised_until = now.plus(raft.timing.lease);
        }
        raft.schedule_election(now, true, rng);
        raft
    }

    /// Begins a group.
    pub(crate) fn initialise(&mut self, group: u64, voters: BTreeSet<NodeId>, now: Time) {
        self.group = Some(group);
        self.log.push(SimLogEntry { term: 0, kind: PayloadKind::Group(SimMembership::of(voters)) });
        self.find_group();
        self.election_at = now;
    }

    pub(crate) fn members(&self) -> Rc<SimMembership> {
        self.newest_group.0.clone()
    }

    /// Sets the current membership from the newest one in the log or the snapshot. It counts as soon as it is in the log.
    fn find_group(&mut self) {
        let of_snapshot = || self.snapshot.as_ref().map(|snapshot| (snapshot.group.clone(), 0));
        self.newest_group = self.log.group_before(self.log.len()).or_else(of_snapshot).unwrap_or_default();
    }

    fn members_committed(&self) -> bool {
        self.newest_group.1 < self.commit
    }

    /// True for a voter, also for one whose removal is not committed yet: it may be the only one with the whole log. The server has the same
    /// rule in `consensus/src/elections.rs`.
    fn may_stand(&self) -> bool {
        let of_snapshot = || self.snapshot.as_ref().map(|snapshot| snapshot.group.clone());
        let committed = self.log.group_before(self.commit).map(|(group, _)| group).or_else(of_snapshot);
        self.members().has_voter(self.me) || committed.is_some_and(|group| group.has_voter(self.me))
    }

    fn last(&self) -> (u64, usize) {
        (self.log.last_term(), self.log.len())
    }

    /// Sets a random election timeout, extended by Raft's leader lease if a leader was just heard.
    fn schedule_election(&mut self, now: Time, heard: bool, rng: &mut Rng) {
        let random = rng.u64(self.timing.election_min.0..=self.timing.election_max.0);
        let lease = if heard { self.timing.election_max.0 } else { 0 };
        self.election_at = Time(now.0 + lease + random);
    }

    fn message(&self, body: Body) -> RaftMessage {
        RaftMessage { group: self.group.unwrap_or(0), term: self.term, from: self.me, body }
    }

    pub(crate) fn tick(&mut self, now: Time, rng: &mut Rng, effects: &mut Vec<RaftEffect>) {
        if self.group.is_none() {
            return;
        }
        if self.role == SimRaftRole::Leader {
            if now >= self.heartbeat_at {
                self.heartbeat_at = now.plus(self.timing.heartbeat);
                self.replicate(now, effects);
            }
            self.change_on(now, effects);
            // A leader that no quorum answers gives up in the end; one that votes no more, as soon as all know.
            let is_out = self.members_committed() && !self.members().has_voter(self.me);
            if is_out || now.since(self.quorum_sent) > self.timing.lease.times(3) {
                self.step_down(now, rng, effects);
            }
            return;
        }
        if now >= self.election_at {
            self.schedule_election(now, false, rng);
            // Rule 2: who must not vote must not stand either.
            if now >= self.promised_until && self.may_stand() {
                self.stand(now, true, false, rng, effects);
            }
        }
    }

    fn stand(&mut self, now: Time, pre: bool, transfer: bool, rng: &mut Rng, effects: &mut Vec<RaftEffect>) {
        self.role = if pre { SimRaftRole::PreCandidate } else { SimRaftRole::Candidate };
        self.leader = None;
        self.by_transfer = transfer;
        if !pre {
            self.term += 1;
            self.voted = Some(self.me);
        }
        self.votes = [self.me].into();
        for to in self.members().voters() {
            if to != self.me {
                let vote = self.message(Body::Vote { pre, transfer, last: self.last() });
                effects.push(RaftEffect::Send(to, vote));
            }
        }
        self.count_votes(now, rng, effects);
    }

    fn count_votes(&mut self, now: Time, rng: &mut Rng, effects: &mut Vec<RaftEffect>) {
        if !self.newest_group.0.has_quorum(|node| self.votes.contains(&node)) {
            return;
        }
        if self.role == SimRaftRole::PreCandidate {
            return self.stand(now, false, false, rng, effects);
        }
        self.role = SimRaftRole::Leader;
        self.leader = Some(self.me);
        self.next.clear();
        self.matched.clear();
        self.acked.clear();
        self.quorum_sent = now;
        self.confirmed = None;
        self.heartbeat_at = now.plus(self.timing.heartbeat);
        self.log.push(SimLogEntry { term: self.term, kind: PayloadKind::Noop });
        effects.push(RaftEffect::Stands);
        self.replicate(now, effects);
        self.advance_commit(now, effects);
    }

    fn step_down(&mut self, now: Time, rng: &mut Rng, effects: &mut Vec<RaftEffect>) {
        if self.role == SimRaftRole::Leader {
            effects.push(RaftEffect::Stands);
            // The leases it granted outlive its office: it is bound like any voter that answered.
            self.promised_until = self.promised_until.max(self.own_promise());
        }
        self.role = SimRaftRole::Follower;
        self.leader = None;
        self.schedule_election(now, false, rng);
    }

    fn promise_length(&self) -> redoubt_ha::TimeSpan {
        let kept = self.rules.hold(SafetyRule::VoterPromise);
        if kept { self.timing.lease } else { self.timing.election_max }
    }

    fn own_promise(&self) -> Time {
        self.quorum_sent.plus(self.promise_length())
    }

    /// Returns the time since a leader was last heard.
    pub(crate) fn leader_heard(&self, now: Time) -> Option<redoubt_ha::TimeSpan> {
        if self.role == SimRaftRole::Leader {
            Some(redoubt_ha::TimeSpan(0))
        } else {
            self.heard.map(|at| now.since(at))
        }
    }

    /// Returns this node's Raft status for the control plane.
    pub(crate) fn standing(&self) -> Standing {
        let group = self.members();
        let leads = self.role == SimRaftRole::Leader;
        let matched = self.matched.iter().map(|(node, at)| (*node, *at as u64));
        Standing {
            leader: self.leader,
            term: self.term,
            leads,
            by_transfer: leads && self.by_transfer,
            quorum: self.confirmed.filter(|_| leads),
            voters: group.voters().collect(),
            learners: group.learners.clone(),
            settled: leads && self.may_regroup() && group.changed().is_none(),
            half_changed: false,
            matched: matched.filter(|_| leads).collect(),
            answered: if leads { self.acked.clone() } else { BTreeMap::new() },
            last: self.log.len() as u64,
            applied: self.commit as u64,
            failed: None,
        }
    }

    pub(crate) fn transfer(&mut self, to: NodeId, effects: &mut Vec<RaftEffect>) {
        let caught_up = self.matched.get(&to) == Some(&self.log.len());
        if self.role == SimRaftRole::Leader && to != self.me && caught_up && self.members().has_voter(to) {
            let message = self.message(Body::TimeoutNow);
            effects.push(RaftEffect::Send(to, message));
        }
    }

    pub(crate) fn receive(
        &mut self,
        now: Time,
        message: RaftMessage,
        rng: &mut Rng,
        effects: &mut Vec<RaftEffect>,
    ) {
        if self.group.is_none() && self.accepts_group(&message) {
            self.group = Some(message.group);
            self.schedule_election(now, true, rng);
        }
        if self.group != Some(message.group) {
            return;
        }
        let from = message.from;
        if let Body::Vote { pre, transfer, last } = message.body {
            return self.on_vote(now, from, message.term, (pre, transfer, last), rng, effects);
        }
        if message.term > self.term {
            self.term = message.term;
            self.voted = None;
            self.step_down(now, rng, effects);
        }
        match message.body {
            Body::Voted { pre, granted } => {
                let waits = self.role == if pre { SimRaftRole::PreCandidate } else { SimRaftRole::Candidate };
                if waits && granted && message.term == self.term {
                    self.votes.insert(from);
                    self.count_votes(now, rng, effects);
                }
            }
            Body::Append { prev, entries, commit, sent } if message.term == self.term => {
                self.follow(now, from, rng, effects);
                let matched = self.append(prev, entries, commit);
                effects.push(RaftEffect::Send(from, self.message(Body::Appended { matched, sent })));
            }
            Body::Install { snapshot, sent } if message.term == self.term => {
                self.follow(now, from, rng, effects);
                let matched = Some(self.install(snapshot));
                effects.push(RaftEffect::Send(from, self.message(Body::Appended { matched, sent })));
            }
            Body::Append { sent, .. } | Body::Install { sent, .. } => {
                effects.push(RaftEffect::Send(from, self.message(Body::Appended { matched: None, sent })));
            }
            Body::Appended { matched, sent }
                if message.term == self.term && self.role == SimRaftRole::Leader =>
            {
                self.on_appended(now, from, matched, sent, effects);
            }
            Body::TimeoutNow if message.term == self.term => self.stand(now, false, true, rng, effects),
            _ => {}
        }
    }

    /// Becomes or stays a follower of `leader`, renews the promise not to vote, and restarts the election timeout.
    fn follow(&mut self, now: Time, leader: NodeId, rng: &mut Rng, effects: &mut Vec<RaftEffect>) {
        self.promised_until = self.promised_until.max(now.plus(self.promise_length()));
        if self.role != SimRaftRole::Follower {
            self.step_down(now, rng, effects);
        }
        if self.leader != Some(leader) {
            self.leader = Some(leader);
            effects.push(RaftEffect::Stands);
        }
        self.heard = Some(now);
        self.schedule_election(now, true, rng);
    }

    /// True if the message is an append, a snapshot or a vote request, which makes a node without a group join the sender's.
    fn accepts_group(&self, message: &RaftMessage) -> bool {
        matches!(message.body, Body::Append { .. } | Body::Install { .. } | Body::Vote { .. })
    }

    fn on_vote(
        &mut self,
        now: Time,
        from: NodeId,
        term: u64,
        (pre, transfer, last): (bool, bool, (u64, usize)),
        rng: &mut Rng,
        effects: &mut Vec<RaftEffect>,
    ) {
        let bound = if self.role == SimRaftRole::Leader { self.own_promise() } else { self.promised_until };
        let is_bound = now < bound && !transfer;
        if term < self.term {
            // It must learn of the newer term, or it asks for ever.
            let refusal = self.message(Body::Voted { pre, granted: false });
            return effects.push(RaftEffect::Send(from, refusal));
        }
        if is_bound {
            return;
        }
        if !pre && term > self.term {
            self.term = term;
            self.voted = None;
            self.step_down(now, rng, effects);
        }
        let free = pre || self.voted.is_none() || self.voted == Some(from);
        let granted = last >= self.last() && free;
        if granted && !pre {
            self.voted = Some(from);
            self.schedule_election(now, true, rng);
        }
        let mut reply = self.message(Body::Voted { pre, granted });
        reply.term = term;
        effects.push(RaftEffect::Send(from, reply));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns true if a voter that restarted at time 0 grants a vote at this time.
    fn votes(rules: SafetyRules, after: Time) -> bool {
        let (timing, mut rng) = (Timing::default(), Rng::with_seed(1));
        let mut raft = Raft::new(NodeId(1), timing, rules);
        raft.initialise(7, [1, 2, 3].map(NodeId).into(), Time(0));
        let mut raft = raft.reboot(Time(0), &mut rng);
        let body = Body::Vote { pre: false, transfer: false, last: raft.last() };
        let mut effects = Vec::new();
        raft.receive(after, RaftMessage { group: 7, term: 1, from: NodeId(2), body }, &mut rng, &mut effects);
        let granted = |effect: &RaftEffect| {
            matches!(effect, RaftEffect::Send(_, RaftMessage { body: Body::Voted { granted: true, .. }, .. }))
        };
        effects.iter().any(granted)
    }

    /// A restarted voter may have promised a lease to the former leader. Histories in which that alone makes two primaries are rare.
    #[test]
    fn a_restarted_voter_comes_late() {
        let lease = Timing::default().lease;
        assert!(!votes(SafetyRules::default(), Time(lease.0 - 1)));
        assert!(votes(SafetyRules::default(), Time(lease.0)));
        assert!(votes(SafetyRules::without(SafetyRule::LateVoter), Time(0)));
    }
}
