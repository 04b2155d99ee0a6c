//! State of a primary during one epoch: acknowledged offsets, the replicas it waits for, and its lease.

use super::WriteAdmission;
use super::slow_replicas::SlowReplicas;
use crate::commit::{CommitProgress, CommitRule};
use crate::fitness::Grade;
use crate::handover::HandoverState;
use crate::ids::{Epoch, NodeId, Process, SetVersion, ShardId, ShardPosition};
use crate::message::PrimaryReport;
use crate::rules::{SafetyRule, SafetyRules};
use crate::time::{Time, TimeSpan, Timing};
use crate::topology::{Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};

/// Lag of a replica that has not acknowledged everything: the end offset of the log when it fell behind, and the time
/// it took to reach the previous such offset.
#[derive(Debug, Clone, Copy)]
struct Lag {
    target: u64,
    since: Time,
    took: Option<TimeSpan>,
}

/// State of a primary during one epoch: lease, acknowledgements and commit offset.
#[derive(Debug)]
pub(super) struct Leadership {
    pub(super) shard: ShardId,
    pub(super) epoch: Epoch,
    /// The version of the in-sync set that the offers are for.
    version: SetVersion,
    /// Rule 4: offered to the set, and waited for like a member until the version moves.
    offers: BTreeSet<Process>,
    /// Replicas about to be offered to the in-sync set, and since when. The commit offset waits for them first, because
    /// the data threads advance it at any time.
    awaited: BTreeMap<Process, Time>,
    /// The number of acknowledgements of each replica when it was last in the set. Without writes, a dead one would look complete.
    left_after: BTreeMap<NodeId, (Process, u64)>,
    /// The numbers of this epoch's first and latest commit rule.
    first_rule: u64,
    pub(super) last_rule: u64,
    /// The acknowledgements and the commit offset that the data threads last reported.
    progress: CommitProgress,
    /// Lag of the shard's replicas, whether in sync or not.
    lag: BTreeMap<Process, Lag>,
    pub(super) slow: SlowReplicas,
    /// The slow replicas that are to be outside of the set.
    spared: Vec<Process>,
    /// The slow replicas that heartbeats name.
    pub(super) reported_slow: Vec<Process>,
    /// The last time at which enough copies were in sync.
    had_enough: Time,
    /// Time of the last lag check.
    watched: Time,
    began: Time,
    /// True if this process leads only to hand its data to one that may lead (`replica-priority 0`).
    pub(super) stands_in: bool,
    pub(super) lease_until: Time,
    /// Leases that answer older heartbeats do not count.
    pub(super) lease_from: Time,
    /// True if replies may be sent: the lease is valid and no handover has taken place.
    pub(super) serving: bool,
    /// True if the lease has expired and replies wait for the next one.
    pub(super) is_expired: bool,
    pub(super) handover: Option<HandoverState>,
    /// The named successor of the last handover, if it was in the in-sync set when that began.
    pub(super) named_successor: Option<NodeId>,
    pub(super) told_writes: Option<WriteAdmission>,
}

impl Leadership {
    pub(super) fn new(shard: ShardId, epoch: Epoch, version: SetVersion, rule: u64, now: Time) -> Leadership {
        Leadership {
            shard,
            epoch,
            version,
            offers: BTreeSet::new(),
            awaited: BTreeMap::new(),
            left_after: BTreeMap::new(),
            first_rule: rule,
            last_rule: rule,
            progress: CommitProgress::default(),
            lag: BTreeMap::new(),
            slow: SlowReplicas::default(),
            spared: Vec::new(),
            reported_slow: Vec::new(),
            had_enough: now,
            watched: now,
            began: now,
            stands_in: false,
            lease_until: Time(0),
            lease_from: now,
            serving: false,
            is_expired: false,
            handover: None,
            named_successor: None,
            told_writes: None,
        }
    }

    /// Takes a report of the data threads, unless it is from before this epoch.
    pub(super) fn take_progress(&mut self, progress: CommitProgress) {
        if progress.rule >= self.first_rule {
            self.progress = progress;
        }
    }

    /// Returns the commit offset that was last reported. The true one may be higher.
    pub(super) fn committed(&self) -> Option<u64> {
        self.progress.committed
    }

    /// Records that a replica has received more of a large command that it cannot acknowledge yet, so that it does not
    /// count as lagging. A replica that has acknowledged nothing is still in its full resync.
    pub(super) fn receives(&mut self, now: Time, from: Process, epoch: Epoch) {
        let follows = epoch == self.epoch && self.progress.ack_of(from).is_some();
        if let Some(lag) = self.lag.get_mut(&from).filter(|_| follows) {
            lag.since = now;
        }
    }

    /// Updates the offers after a topology change: a new set version settles all of them, and an offered process that
    /// has restarted can never join.
    pub(super) fn set_changed(&mut self, shard: &Shard, topology: &Topology) {
        assert!(
            shard.epoch == self.epoch && shard.version >= self.version,
            "rule 4: the set is of this epoch"
        );
        if shard.version != self.version {
            self.version = shard.version;
            self.offers.clear();
            self.awaited.clear();
        }
        self.slow.retain_current(topology);
        self.offers.retain(|process| topology.is_current(*process));
        self.awaited.retain(|process, _| topology.is_current(*process));
        self.last_rule += 1;
    }

    /// Returns the other processes that must have a write before it is acknowledged.
    fn required<'a>(&'a self, topology: &'a Topology) -> impl Iterator<Item = Process> + 'a {
        let shard = &topology.shards[&self.shard];
        debug_assert_eq!(
            (shard.epoch, shard.version),
            (self.epoch, self.version),
            "rule 3: the latest set counts"
        );
        let members = shard.in_sync.iter().map(|(&node, &incarnation)| Process { node, incarnation });
        let others = members.filter(|process| process.node != shard.primary.node);
        others.chain(self.offers.iter().chain(self.awaited.keys()).copied())
    }

    /// Returns the rule for the commit offset: all required replicas must have a write (rule 3), and there must be enough
    /// of them (rule 7). It holds with `ha-acks local` too: when that is switched off, earlier writes count only once all
    /// have them.
    pub(super) fn commit_rule(
        &self,
        now: Time,
        topology: &Topology,
        timing: &Timing,
        rules: SafetyRules,
    ) -> CommitRule {
        let counts = |process: &Process| {
            let is_late =
                self.lag.get(process).is_some_and(|lag| now.since(lag.since) > timing.replica_timeout);
            rules.hold(SafetyRule::InSyncAcks)
                && (rules.hold(SafetyRule::OfferCounts) || !self.offers.contains(process))
                && (rules.hold(SafetyRule::SetByEntry) || !is_late)
        };
        CommitRule {
            epoch: Some(self.epoch),
            number: self.last_rule,
            required: (!self.has_too_few(topology, rules)
                || topology.is_only_fenced(&topology.shards[&self.shard]))
            .then(|| self.required(topology).filter(counts).collect()),
            lease_until: if self.serving { self.lease_until } else { Time(0) },
            holdup: timing.holdup.filter(|_| !topology.acks_local()),
            spared: self
                .spared
                .iter()
                .copied()
                .filter(|process| self.reported_slow.contains(process))
                .collect(),
        }
    }

    /// True if no other process must have a write before it is acknowledged.
    fn is_alone(&self, topology: &Topology) -> bool {
        self.required(topology).next().is_none()
    }

    /// True if rule 4 is disabled for a test and this primary, being alone, acknowledges writes without telling the
    /// agent.
    pub(super) fn leaves_alone(&self, topology: &Topology, rules: SafetyRules) -> bool {
        !rules.hold(SafetyRule::HoldAlone) && self.is_alone(topology) && !self.has_too_few(topology, rules)
    }

    /// True if too few replicas are in sync to acknowledge writes (rule 7).
    fn has_too_few(&self, topology: &Topology, rules: SafetyRules) -> bool {
        !topology.has_enough_copies(&topology.shards[&self.shard]) && rules.hold(SafetyRule::MinReplicas)
    }

    /// Decides whether new writes are allowed, wait or are refused. In a new shard they wait a moment for the replicas, which come
    /// after the primary, and on a node that must not lead, for one that may.
    pub(super) fn writes(
        &self,
        now: Time,
        topology: &Topology,
        timing: &Timing,
        rules: SafetyRules,
    ) -> WriteAdmission {
        match self.handover {
            Some(_) if rules.hold(SafetyRule::HoldOnHandover) => WriteAdmission::Held,
            _ if !self.has_too_few(topology, rules) && !self.stands_in => WriteAdmission::Allowed,
            _ if now.since(self.began) <= timing.with_slack(timing.replica_timeout) => WriteAdmission::Held,
            // A slow replica is about to return.
            _ if !self.stands_in
                && !self.reported_slow.is_empty()
                && now.since(self.had_enough) <= timing.handover =>
            {
                WriteAdmission::Held
            }
            _ => WriteAdmission::Refused,
        }
    }

    /// Rule 4: offers to the in-sync set the replicas that have all committed data and keep up; others would leave
    /// again at once. Until this epoch has a commit offset, all local data counts as possibly committed.
    ///
    /// A replica is required first, and offered after a report under that rule shows that it has all committed data: from
    /// then on, the commit offset cannot pass it. Reports under older rules say nothing. Their commit offset may be too low
    /// because a replica was not required yet, or because one that has died still was.
    pub(super) fn offer(
        &mut self,
        now: Time,
        topology: &Topology,
        position: Option<ShardPosition>,
        (timing, round_trip): (&Timing, TimeSpan),
    ) {
        let shard = &topology.shards[&self.shard];
        let moment = TimeSpan(timing.heartbeat.0 + round_trip.min(timing.lease).0 * 2);
        if shard.epoch != self.epoch || shard.version != self.version {
            return;
        }
        self.end_waiting(now, moment.times(2));
        self.left_after.extend(
            topology
                .current_in_sync(shard)
                .map(|member| (member.node, (member, self.progress.ack_count(member.node)))),
        );
        if self.progress.rule != self.last_rule {
            return;
        }
        // The first commit offset of an epoch may be that of an awaited replica, and so below the last epoch's.
        let committed = self.committed().unwrap_or(position.map_or(0, |position| position.offset));
        let needed = committed.max(self.progress.inherited.unwrap_or(0));
        let limit = timing.replica_timeout.part(1, 2);
        for &node in &shard.replicas {
            let Some(member) = topology.members.get(&node) else { continue };
            let process = Process { node, incarnation: member.incarnation };
            let lag = self.lag.get(&process);
            let keeps_up = lag.is_none_or(|lag| now.since(lag.since) <= limit);
            let Some(acked) = self.progress.ack_of(process).filter(|_| keeps_up) else { continue };
            if node == shard.primary.node
                || shard.in_sync.contains_key(&node)
                || self.offers.contains(&process)
                || self.spared.contains(&process)
                || self.left_after.get(&node) == Some(&(process, self.progress.ack_count(node)))
            {
                continue;
            }
            let is_quick =
                lag.is_some_and(|lag| lag.took.is_some_and(|took| took.max(now.since(lag.since)) <= moment));
            if acked >= needed && self.awaited.remove(&process).is_some() {
                self.offers.insert(process);
            } else if (acked >= needed || is_quick) && !self.awaited.contains_key(&process) {
                self.awaited.insert(process, now);
                self.last_rule += 1;
            }
        }
    }

    /// Decides which slow replicas stay out of the set. Returns true if the controller should learn of a change at once.
    pub(super) fn judge_slow(&mut self, now: Time, topology: &Topology, timing: &Timing) -> bool {
        let shard = &topology.shards[&self.shard];
        if topology.has_enough_copies(shard) {
            self.had_enough = now;
        }
        self.spared = self.slow.spared(now, topology, shard);
        self.spared.retain(|process| {
            self.handover.is_none_or(|handover| handover.successor() != Some(process.node))
        });
        let is_close =
            |lag: &Lag| now.since(lag.since).max(lag.took.unwrap_or_default()) <= timing.replica_timeout;
        let is_reported = |process: &Process| match shard.is_in_sync(*process) {
            true => self.spared.contains(process),
            false => self.lag.get(process).is_none_or(is_close),
        };
        let reported = self.slow.known().filter(is_reported).collect();
        std::mem::replace(&mut self.reported_slow, reported) != self.reported_slow
    }

    /// Ends the wait for a replica that has not joined in time. It has to show again that it keeps up.
    fn end_waiting(&mut self, now: Time, limit: TimeSpan) {
        for (process, _) in self.awaited.extract_if(.., |_, since| now.since(*since) > limit) {
            self.lag.entry(process).and_modify(|lag| lag.took = None);
            self.last_rule += 1;
        }
    }

    /// Records since when each replica has lagged. Time in which the local data threads hang does not count, because
    /// they read no acknowledgements then.
    pub(super) fn watch_lag(
        &mut self,
        now: Time,
        topology: &Topology,
        position: Option<ShardPosition>,
        hangs: bool,
    ) {
        let passed = if hangs { now.since(self.watched) } else { TimeSpan(0) };
        self.watched = now;
        let end = position.map_or(0, |position| position.offset);
        let shard = &topology.shards[&self.shard];
        let current = |node: &NodeId| {
            let incarnation = topology.members.get(node)?.incarnation;
            Some(Process { node: *node, incarnation })
        };
        let mut watched: BTreeSet<Process> = shard.replicas.iter().filter_map(current).collect();
        watched.extend(self.required(topology));
        watched.retain(|process| process.node != shard.primary.node);
        self.lag.retain(|process, _| watched.contains(process));
        for process in watched {
            let acked = self.progress.ack_of(process);
            if acked.is_some_and(|acked| acked >= end) {
                self.lag.remove(&process);
                continue;
            }
            // A replica that had everything at the last look took no time to catch up.
            let (first, took) = if acked.is_none() { (self.began, None) } else { (now, Some(TimeSpan(0))) };
            let lag = self.lag.entry(process).or_insert(Lag { target: end, since: first, took });
            lag.since = lag.since.plus(passed).min(now);
            if acked.is_some_and(|acked| acked >= lag.target) {
                *lag = Lag { target: end, since: now, took: Some(now.since(lag.since)) };
            }
        }
    }

    /// Returns the in-sync replicas other than `me` that have acknowledged the log up to `end`, lowest
    /// `replica-priority` first. Replicas with priority 0 are left out. Unless the handover names its successor, so are those
    /// with a worse verdict than another replica, even while that one has yet to catch up.
    pub(super) fn complete<'a>(
        &'a self,
        topology: &'a Topology,
        me: Process,
        end: u64,
    ) -> impl Iterator<Item = Process> + 'a {
        let shard = &topology.shards[&self.shard];
        let priority = |process: &Process| topology.members[&process.node].announcement.priority;
        let grade = |process: &Process| match self.slow.unfit.contains(&process.node) {
            true => Grade::Unfit,
            false => self.slow.ailing.get(&process.node).map_or(Grade::Fit, |verdict| verdict.grade()),
        };
        let others = || {
            topology
                .current_in_sync(shard)
                .filter(|process| process.node != me.node && priority(process) != 0)
        };
        let is_named = self.handover.is_some_and(|handover| handover.successor().is_some());
        let fittest = others().map(|process| grade(&process)).min();
        let mut found: Vec<(u32, Process)> = others()
            .filter(|process| is_named || Some(grade(process)) == fittest)
            .filter(|process| self.progress.ack_of(*process).is_some_and(|offset| offset >= end))
            .map(|process| (priority(&process), process))
            .collect();
        found.sort_unstable();
        found.into_iter().map(|(_, process)| process)
    }

    /// Returns the primary's part of the heartbeat.
    pub(super) fn report(&self, now: Time, timing: &Timing) -> PrimaryReport {
        let lagging = |(&process, lag): (&Process, &Lag)| {
            let behind = now.since(lag.since);
            (behind > timing.heartbeat).then_some((process, behind))
        };
        PrimaryReport {
            shard: self.shard,
            epoch: self.epoch,
            version: self.version,
            offers: self.offers.iter().copied().collect(),
            lagging: self.lag.iter().filter_map(lagging).collect(),
            surrender: self.handover.and_then(|handover| handover.surrender()),
        }
    }
}
