//! The controller's decisions for one shard: failure detection, choice of a successor, and changes to the in-sync set.

use super::{Controller, ControllerEffect, LastHeartbeat};
use crate::entry::{ShardChange, TopologyEntry};
use crate::event::{FailoverBlocker, FailoverCause, HaEvent, LeaveReason};
use crate::fitness::{Grade, Verdict};
use crate::ids::{NodeId, Process, ShardId};
use crate::message::{PrimaryReport, PromotionRequest};
use crate::placement;
use crate::ranking::{FailoverCandidate, best};
use crate::rules::SafetyRule;
use crate::time::{Time, TimeSpan};
use crate::topology::{ONLY_SHARD, SHARDS, Shard, Topology};
use std::collections::BTreeSet;

/// The reason why a primary must be replaced, and the conditions for replacing it.
#[derive(Debug)]
struct PrimaryFailure {
    cause: FailoverCause,
    /// True if the primary's leases must expire first. False if its process is gone or it has stopped serving by
    /// itself.
    waits_for_lease: bool,
    /// Rule 9: the successor it named.
    surrender: Option<PromotionRequest>,
}

impl PrimaryFailure {
    fn new(cause: FailoverCause, waits_for_lease: bool) -> PrimaryFailure {
        PrimaryFailure { cause, waits_for_lease, surrender: None }
    }
}

impl Controller {
    pub(super) fn decide_shard(
        &mut self,
        now: Time,
        id: ShardId,
        shard: &Shard,
        effects: &mut Vec<ControllerEffect>,
    ) {
        if self.moving.contains_key(&id) || !self.hears_majority(now) {
            return;
        }
        self.compare_with_primary(now, id, shard);
        if let Some(failing) = self.failing(now, shard) {
            return self.replace_primary(now, id, shard, &failing, effects);
        }
        self.hand_over_if_outranked(now, shard, effects);
        if let Some(change) = self.set_change(now, shard) {
            self.change(now, id, shard, change, effects);
        }
    }

    pub(super) fn change(
        &mut self,
        now: Time,
        id: ShardId,
        shard: &Shard,
        change: ShardChange,
        effects: &mut Vec<ControllerEffect>,
    ) -> bool {
        let entry =
            TopologyEntry::Change { mandate: self.topology.mandate, shard: id, epoch: shard.epoch, change };
        self.propose(now, entry, effects)
    }

    /// Returns the last report of the shard's primary, if it is for the current epoch.
    fn report(&self, shard: &Shard) -> Option<&PrimaryReport> {
        let seen = self.seen.get(&shard.primary.node)?;
        let leading = seen.heartbeat.leading.as_ref()?;
        (seen.heartbeat.from == shard.primary && leading.epoch == shard.epoch).then_some(leading)
    }

    fn failing(&self, now: Time, shard: &Shard) -> Option<PrimaryFailure> {
        let primary = shard.primary;
        let silent_for = self.silent_for(now, primary.node);
        match self.topology.members.get(&primary.node) {
            None => return Some(PrimaryFailure::new(FailoverCause::Forgotten, true)),
            // Rule 6: the old process is gone, and its lease with it.
            Some(member) if member.incarnation != primary.incarnation => {
                return Some(PrimaryFailure::new(FailoverCause::Restarted, false));
            }
            Some(_) if silent_for > self.timing.lease => {
                return Some(PrimaryFailure::new(FailoverCause::Silent(silent_for), true));
            }
            Some(_) => {}
        }
        let seen = self.seen.get(&primary.node)?;
        // A primary that hangs before it has learned of its role sends no report.
        let report = self.report(shard);
        if let Some(surrender) = report.and_then(|report| report.surrender) {
            // The verdict also names a disk that has refused another file, before any write of a client has failed.
            let can_write =
                seen.heartbeat.writable && self.verdict_of(now, primary.node) != Verdict::DiskRefuses;
            let cause = if can_write { FailoverCause::Planned } else { FailoverCause::Unwritable };
            // The primary may have withdrawn this request, and got a new lease from the previous controller.
            let may_be_withdrawn = self.former_leases_may_run(now) && primary.node != self.me.node;
            let mut planned = PrimaryFailure::new(cause, may_be_withdrawn);
            planned.surrender = Some(surrender);
            return Some(planned);
        }
        // Rule 10: its control thread lives, its data threads do not.
        let stalled_for = seen.heartbeat.stalled_for;
        if stalled_for > self.timing.stall_timeout && self.rules.hold(SafetyRule::Stall) {
            return Some(PrimaryFailure::new(FailoverCause::Stalled(stalled_for), true));
        }
        if let Some(late) = self.fails_to_hand_over(now, shard) {
            return Some(PrimaryFailure::new(FailoverCause::Stalled(late), true));
        }
        self.blocked(now, shard, report?).or_else(|| self.unreachable(now, shard))
    }

    /// Detects a primary whose client port is blocked for all its successors, and for more nodes than that of the best one. The
    /// report of a single node may be that node's fault.
    fn unreachable(&self, now: Time, shard: &Shard) -> Option<PrimaryFailure> {
        let primary = shard.primary.node;
        if !self.successors(now, shard).all(|one| self.is_blocked(now, one.process.node, primary)) {
            return None;
        }
        let successor = self.successor(now, shard).filter(FailoverCandidate::may_lead)?.process.node;
        (self.blocked_for(now, primary) > self.blocked_for(now, successor).max(1))
            .then(|| PrimaryFailure::new(FailoverCause::Blocked(self.timing.node_timeout), true))
    }

    /// Detects a primary whose writes reach too few members while an unreached member is healthy and can take over. A
    /// merely slow member may leave the set instead, if enough remain.
    fn blocked(&self, now: Time, shard: &Shard, report: &PrimaryReport) -> Option<PrimaryFailure> {
        let limit = self.timing.replica_timeout;
        let late = report.lagging.iter().filter(|(process, behind)| {
            *behind > limit && *process != shard.primary && shard.is_in_sync(*process)
        });
        if shard.in_sync.len() > late.count() + self.topology.min_replicas(shard) {
            return None;
        }
        let behind = self.unreached(now, shard, limit).map(|(_, behind)| behind).max()?;
        Some(PrimaryFailure::new(FailoverCause::Blocked(behind), true))
    }

    /// Returns the healthy members that have received nothing from the primary for longer than `limit`, and for how
    /// long. A member with a long command or a full disk counts as slow, not unreached.
    fn unreached(
        &self,
        now: Time,
        shard: &Shard,
        limit: TimeSpan,
    ) -> impl Iterator<Item = (Process, TimeSpan)> + use<'_> {
        let shard = shard.clone();
        let lagging = self.report(&shard).into_iter().flat_map(|report| report.lagging.iter().copied());
        lagging.filter(move |(process, behind)| {
            let stands = |seen: &LastHeartbeat| {
                let is_idle = seen.heartbeat.stalled_for <= self.timing.heartbeat.times(2);
                let holds = seen.heartbeat.position.is_some();
                let is_usable = self.grade_of(now, process.node) < Grade::Unfit;
                is_idle && holds && is_usable && now.since(seen.moved) > limit.part(1, 2)
            };
            *behind > limit
                && shard.is_in_sync(*process)
                && self.is_heard(now, *process)
                && self.seen.get(&process.node).is_some_and(stands)
        })
    }

    /// Returns the healthy in-sync members that receive nothing from their primary, so that a planned failover would wait
    /// for them in vain, or which that primary could not follow.
    #[must_use]
    pub fn cannot_follow(&self, now: Time) -> BTreeSet<NodeId> {
        let limit = self.timing.reachable;
        let reports = self.seen.values().filter_map(|seen| seen.heartbeat.leading.as_ref());
        let shards = reports
            .filter(|report| !report.lagging.is_empty())
            .filter_map(|report| self.topology.shards.get(&report.shard));
        let unreached =
            shards.flat_map(|shard| self.unreached(now, shard, limit)).map(|(process, _)| process.node);
        let blocked = self.topology.shard_for(self.me.node).into_iter().flat_map(|shard| {
            shard.in_sync.keys().copied().filter(|node| self.is_blocked(now, shard.primary.node, *node))
        });
        unreached.chain(blocked).collect()
    }

    /// True while a member of the in-sync set of this node's shard works on what it was sent: it will acknowledge that, as long as
    /// it does not count as hung.
    #[must_use]
    pub fn awaits_work(&self, now: Time) -> bool {
        let Some((_, shard)) = self.topology.shard_of(self.me.node) else { return false };
        let works = |seen: &LastHeartbeat| {
            let since = seen.heartbeat.stalled_for;
            since > self.timing.heartbeat.times(2) && since <= self.timing.stall_timeout
        };
        self.topology.current_in_sync(shard).any(|process| {
            process.node != self.me.node
                && self.is_heard(now, process)
                && self.seen.get(&process.node).is_some_and(works)
        })
    }

    /// True if this incarnation of the node was heard recently, and hears this one.
    pub(super) fn is_heard(&self, now: Time, process: Process) -> bool {
        self.seen.get(&process.node).is_some_and(|LastHeartbeat { heartbeat, heard, .. }| {
            heartbeat.from == process
                && now.since(*heard) < self.timing.reachable
                && !heartbeat.contacts.misses_leader(self.me.node)
        })
    }

    /// True if this incarnation of the node was heard recently and is not stalled.
    pub(super) fn is_responsive(&self, now: Time, process: Process) -> bool {
        let hangs = |seen: &LastHeartbeat| seen.heartbeat.stalled_for >= self.timing.replica_timeout;
        self.is_heard(now, process) && !self.seen.get(&process.node).is_some_and(hangs)
    }

    pub(super) fn candidate(&self, process: Process) -> Option<FailoverCandidate> {
        let heartbeat = &self.seen.get(&process.node)?.heartbeat;
        let priority = heartbeat.announcement.priority;
        Some(FailoverCandidate {
            process,
            position: heartbeat.position,
            writable: heartbeat.writable,
            priority,
        })
    }

    /// The members of the set that could take over.
    pub(super) fn successors(&self, now: Time, shard: &Shard) -> impl Iterator<Item = FailoverCandidate> {
        let members = self.topology.current_in_sync(shard);
        let others =
            members.filter(move |process| *process != shard.primary && self.is_responsive(now, *process));
        others.filter_map(|process| self.candidate(process))
    }

    /// Returns the replica to promote to primary: the best-ranked in-sync replica that is reachable and not stalled
    /// (Rule 5). Returns `None` if no replica qualifies.
    fn successor(&self, now: Time, shard: &Shard) -> Option<FailoverCandidate> {
        if !self.rules.hold(SafetyRule::PromoteInSync) {
            let anyone =
                |process: &Process| process.node != shard.primary.node && self.is_responsive(now, *process);
            return self.replicas(&self.topology, shard).find(anyone).and_then(|one| self.candidate(one));
        }
        let chosen = best(self.successors(now, shard), self.has_successor(now, shard))?;
        // Each member has all acknowledged writes, unless the primary did not wait for them. One that is passed over although it has
        // more must be rewound, which a full disk prevents. Such a node leads for a moment instead, and hands its data over.
        let needs_all =
            self.topology.acks_local() || self.verdict_of(now, chosen.process.node) == Verdict::DiskRefuses;
        let has_all = |other: &FailoverCandidate| !needs_all || other.position >= chosen.position;
        let chosen = self.prefer_fitter(now, chosen, self.successors(now, shard).filter(has_all));
        let blocked = self.blocked_for(now, chosen.process.node);
        let is_better = |other: &FailoverCandidate| {
            blocked > 0
                && has_all(other)
                && self.grade_of(now, other.process.node) <= self.grade_of(now, chosen.process.node)
                && other.may_lead()
                && self.blocked_for(now, other.process.node) < blocked
        };
        best(self.successors(now, shard).filter(is_better), false).or(Some(chosen))
    }

    /// True if a replica with a priority above 0 is alive. Until it has the data, a node with priority 0 can stand in for it.
    pub(super) fn has_successor(&self, now: Time, shard: &Shard) -> bool {
        self.replicas(&self.topology, shard).any(|process| {
            let may_lead = self.candidate(process).is_some_and(|candidate| candidate.may_lead());
            process != shard.primary && self.is_heard(now, process) && may_lead
        })
    }

    /// True, for a short time only, if an in-sync member's position has just changed. Data from a dead primary may
    /// still be in flight, and a successor chosen too early could force the others into a full resync.
    fn is_unsettled(&mut self, now: Time, id: ShardId, shard: &Shard) -> bool {
        let moment = self.timing.heartbeat.times(2);
        let moves = self.successors(now, shard).any(|candidate| {
            let seen = self.seen.get(&candidate.process.node);
            seen.is_some_and(|seen| now.since(seen.moved) < moment)
        });
        let (epoch, since) = self.settling.get(&id).copied().unwrap_or_default();
        let since = if epoch == shard.epoch { since } else { now };
        self.settling.insert(id, (shard.epoch, since));
        moves && now.since(since) < moment.times(2)
    }

    /// Returns the current process of each node of the shard.
    pub(super) fn replicas<'a>(
        &self,
        topology: &'a Topology,
        shard: &'a Shard,
    ) -> impl Iterator<Item = Process> + use<'a> {
        shard.replicas.iter().filter_map(|&node| {
            let member = topology.members.get(&node)?;
            Some(Process { node, incarnation: member.incarnation })
        })
    }

    /// True if the primary gets no more leases, because it is failing and a successor is available.
    pub(super) fn withholds(&self, now: Time, shard: &Shard) -> bool {
        self.failing(now, shard).is_some() && self.successor(now, shard).is_some()
    }

    fn replace_primary(
        &mut self,
        now: Time,
        id: ShardId,
        shard: &Shard,
        failing: &PrimaryFailure,
        effects: &mut Vec<ControllerEffect>,
    ) {
        let named = failing.surrender.map(|surrender| surrender.to);
        let Some(candidate) = named.or_else(|| self.successor(now, shard).map(|best| best.process)) else {
            return self.recover(now, id, shard, effects);
        };
        if failing.waits_for_lease && !self.leases_are_over(now, id, shard) {
            return;
        }
        if failing.surrender.is_none() && self.is_unsettled(now, id, shard) {
            return;
        }
        let old_leaves = failing.surrender.is_none_or(|surrender| surrender.leaving);
        let change = ShardChange::Promote { candidate, old_leaves, cause: failing.cause };
        if self.change(now, id, shard, change, effects) {
            self.moving.insert(id, (shard.epoch, now));
            let took = self.silent_for(now, shard.primary.node);
            let event = HaEvent::FailingOver { shard: id, to: candidate, cause: failing.cause, took };
            effects.push(ControllerEffect::Event(event));
        }
    }

    fn has_position(&self, process: Process) -> bool {
        self.candidate(process).is_some_and(|candidate| candidate.position.is_some())
    }

    /// Returns the next change of the in-sync set, if any: adding an offered replica, or removing a silent or lagging one
    /// (Rule 4).
    fn set_change(&self, now: Time, shard: &Shard) -> Option<ShardChange> {
        let report = self.report(shard).filter(|report| report.version == shard.version);
        let offer =
            report.and_then(|report| report.offers.iter().copied().find(|one| !shard.is_in_sync(*one)));
        if let Some(member) = offer {
            return Some(ShardChange::Grow { version: shard.version, member });
        }
        if shard.in_sync.len() <= 1 + self.topology.min_replicas(shard)
            && self.rules.hold(SafetyRule::MinReplicas)
        {
            return None;
        }
        // A primary that has died with its replica must not be left as the only member.
        if !self.is_heard(now, shard.primary) {
            return None;
        }
        let others = self.topology.current_in_sync(shard).filter(|process| *process != shard.primary);
        let lag_of = |member: Process| -> Option<TimeSpan> {
            let mut lagging = report?.lagging.iter();
            lagging.find(|(process, _)| *process == member).map(|(_, behind)| *behind)
        };
        let is_slow =
            |member| report.is_some() && self.seen[&shard.primary.node].heartbeat.slow.contains(&member);
        let late = others.filter_map(|member| {
            let silent = self.silent_for(now, member.node);
            let lagging = lag_of(member).unwrap_or_default();
            let worst = silent.max(lagging);
            let why = if silent >= lagging { LeaveReason::Silent } else { LeaveReason::Lagging };
            let is_late = silent > self.timing.silence()
                || lagging > self.patience_with(now, member)
                || is_slow(member);
            is_late.then_some((worst, member, why))
        });
        let (_, member, why) = late.max_by_key(|(worst, member, _)| (*worst, *member))?;
        Some(ShardChange::Shrink { version: shard.version, member, why })
    }

    /// Returns the lag allowed to a reachable member. It is short for one that is stood down, which may acknowledge nothing until its
    /// machine is repaired.
    fn patience_with(&self, now: Time, member: Process) -> TimeSpan {
        match self.is_stood_down(now, member.node) {
            true => self.timing.heartbeat.times(2),
            false => self.timing.replica_timeout,
        }
    }

    /// Creates the initial shards once the founding members have met.
    pub(super) fn create_shards(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let topology = self.topology.clone();
        if topology.shard_count() > 1 {
            return self.create_missing_shards(now, effects);
        }
        let shards = self.shards.min(self.shards_max);
        if shards != 1 {
            let (name, value) = (SHARDS.into(), Some(shards.to_string()));
            self.propose(now, TopologyEntry::Set { name, value }, effects);
            return;
        }
        self.create_only_shard(now, effects);
    }

    /// In a manually managed cluster, creates a shard without slots for each new node. Shard numbers are never reused.
    pub(super) fn create_own_shards(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let topology = self.topology.clone();
        let free = topology.next_shard().0;
        let process = |(&node, member): (&_, &crate::topology::TopologyMember)| Process {
            node,
            incarnation: member.incarnation,
        };
        let new = topology.members.iter().map(process).filter(|process| {
            let is_ready = self.is_responsive(now, *process) && self.has_position(*process);
            topology.shard_of(process.node).is_none() && is_ready
        });
        for (shard, primary) in (free..).map(ShardId).zip(new.collect::<Vec<_>>()) {
            let entry = TopologyEntry::CreateShard {
                mandate: topology.mandate,
                shard,
                primary,
                replicas: [primary.node].into(),
                slots: Vec::new(),
            };
            self.propose(now, entry, effects);
        }
    }

    /// Creates the shards that an earlier controller has not created, each with one node. The other nodes are assigned
    /// once all shards exist.
    fn create_missing_shards(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let topology = self.topology.clone();
        let count = topology.shard_count();
        let missing: Vec<ShardId> =
            (0..count).map(ShardId).filter(|id| !topology.shards.contains_key(id)).collect();
        let process = |node: NodeId| Process { node, incarnation: topology.members[&node].incarnation };
        let is_ready = |node: &NodeId| {
            let process = process(*node);
            topology.shard_of(*node).is_none()
                && self.is_responsive(now, process)
                && self.has_position(process)
        };
        let ready: Vec<NodeId> = topology.members.keys().copied().filter(is_ready).collect();
        let enough = if topology.shards.is_empty() { self.expect.max(missing.len()) } else { missing.len() };
        if ready.len() < enough {
            let event = HaEvent::NoCandidate { shard: missing[0], why: FailoverBlocker::ForFounders };
            return self.note(now, event, effects);
        }
        for (shard, node) in placement::primaries(&topology, &ready, &missing) {
            let entry = TopologyEntry::CreateShard {
                mandate: topology.mandate,
                shard,
                primary: process(node),
                replicas: [node].into(),
                slots: vec![placement::slots(shard, count)],
            };
            self.propose(now, entry, effects);
        }
    }

    /// Creates the single shard of HA mode. The node with most data leads first, so a former standalone server keeps
    /// its data.
    fn create_only_shard(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let process = |(&node, member): (&_, &crate::topology::TopologyMember)| Process {
            node,
            incarnation: member.incarnation,
        };
        let members: Vec<Process> = self.topology.members.iter().map(process).collect();
        let is_witness = |member: &Process| self.topology.is_witness(member.node);
        let ready = |member: &&Process| {
            self.is_heard(now, **member) && (self.has_position(**member) || is_witness(member))
        };
        let there: Vec<Process> = members.iter().filter(ready).copied().collect();
        let fit = there.iter().filter(|process| self.is_responsive(now, **process));
        let candidate = best(fit.filter_map(|process| self.candidate(*process)), false);
        let Some(candidate) = candidate.filter(|_| there.len() >= self.expect) else {
            let event = HaEvent::NoCandidate { shard: ONLY_SHARD, why: FailoverBlocker::ForFounders };
            return self.note(now, event, effects);
        };
        let replicas: BTreeSet<_> =
            members.iter().filter(|member| !is_witness(member)).map(|process| process.node).collect();
        let entry = TopologyEntry::CreateShard {
            mandate: self.topology.mandate,
            shard: ONLY_SHARD,
            primary: candidate.process,
            replicas,
            slots: vec![placement::slots(ONLY_SHARD, 1)],
        };
        self.propose(now, entry, effects);
    }

    /// Emits an event, at most once per retry interval.
    pub(super) fn note(&mut self, now: Time, event: HaEvent, effects: &mut Vec<ControllerEffect>) {
        self.once(now, ControllerEffect::Event(event), effects);
    }
}
