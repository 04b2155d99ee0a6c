//! State of a primary during one epoch: acknowledged offsets, the replicas it waits for, and its lease.

use super::WriteAdmission;
use crate::handover::HandoverState;
use crate::ids::{Epoch, Incarnation, NodeId, Process, SetVersion, ShardId, ShardPosition};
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
    /// Replicas about to be offered to the in-sync set, and since when. Under constant writes they always lack the last
    /// one, so the commit offset waits briefly for them.
    awaited: BTreeMap<Process, Time>,
    /// Acknowledgements given in this epoch. Those of older ones tell nothing of this history (rule 5).
    acks: BTreeMap<NodeId, (Incarnation, u64)>,
    /// Lag of the shard's replicas, whether in sync or not.
    lag: BTreeMap<Process, Lag>,
    /// Time of the last lag check.
    watched: Time,
    began: Time,
    /// True if this process leads only to hand its data to one that may lead (`replica-priority 0`).
    pub(super) stands_in: bool,
    pub(super) commit: Option<u64>,
    /// The commit offset the data threads know.
    pub(super) announced: Option<u64>,
    pub(super) lease_until: Time,
    /// Leases that answer older heartbeats do not count.
    pub(super) lease_from: Time,
    /// True if replies may be sent: the lease is valid and no handover has taken place.
    pub(super) serving: bool,
    /// True if the lease has expired and replies wait for the next one.
    pub(super) lapsed: bool,
    pub(super) handover: Option<HandoverState>,
    pub(super) told_writes: Option<WriteAdmission>,
}

impl Leadership {
    pub(super) fn new(shard: ShardId, epoch: Epoch, version: SetVersion, now: Time) -> Leadership {
        Leadership {
            shard,
            epoch,
            version,
            offers: BTreeSet::new(),
            awaited: BTreeMap::new(),
            acks: BTreeMap::new(),
            lag: BTreeMap::new(),
            watched: now,
            began: now,
            stands_in: false,
            commit: None,
            announced: None,
            lease_until: Time(0),
            lease_from: now,
            serving: false,
            lapsed: false,
            handover: None,
            told_writes: None,
        }
    }

    pub(super) fn acked(&mut self, from: Process, epoch: Epoch, offset: u64, rules: SafetyRules) {
        if epoch != self.epoch && rules.hold(SafetyRule::OldStreams) {
            return;
        }
        let ack = self.acks.entry(from.node).or_insert((from.incarnation, 0));
        if ack.0 < from.incarnation {
            *ack = (from.incarnation, offset);
        } else if ack.0 == from.incarnation {
            ack.1 = ack.1.max(offset);
        }
    }

    /// Records that a replica has received more of a large command that it cannot acknowledge yet, so that it does not
    /// count as lagging. A replica that has acknowledged nothing is still in its full resync.
    pub(super) fn receives(&mut self, now: Time, from: Process, epoch: Epoch) {
        let follows = epoch == self.epoch && self.ack_of(from).is_some();
        if let Some(lag) = self.lag.get_mut(&from).filter(|_| follows) {
            lag.since = now;
        }
    }

    fn ack_of(&self, process: Process) -> Option<u64> {
        self.acks
            .get(&process.node)
            .filter(|(incarnation, _)| *incarnation == process.incarnation)
            .map(|ack| ack.1)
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
        self.offers.retain(|process| topology.is_current(*process));
        self.awaited.retain(|process, _| topology.is_current(*process));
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

    /// Advances the commit offset to the offset that all required replicas have (rule 3), unless there are too few of
    /// them (rule 7).
    pub(super) fn advance(
        &mut self,
        now: Time,
        topology: &Topology,
        position: Option<ShardPosition>,
        timing: &Timing,
        rules: SafetyRules,
    ) {
        let end = position.map_or(0, |position| position.offset);
        // With `ha-acks local` too: when it is switched off, what was acknowledged under it counts only once all have it.
        if !rules.hold(SafetyRule::InSyncAcks) {
            self.commit = Some(end);
            return;
        }
        if self.has_too_few(topology, rules) {
            return;
        }
        let counts = |process: &Process| {
            if !rules.hold(SafetyRule::OfferCounts) && self.offers.contains(process) {
                return false;
            }
            let is_late =
                self.lag.get(process).is_some_and(|lag| now.since(lag.since) > timing.replica_timeout);
            rules.hold(SafetyRule::SetByEntry) || !is_late
        };
        let mut lowest = Some(end);
        for process in self.required(topology).filter(counts) {
            lowest = lowest.min(self.ack_of(process));
        }
        self.commit = self.commit.max(lowest);
    }

    /// True if no other process must have a write before it is acknowledged.
    pub(super) fn is_alone(&self, topology: &Topology) -> bool {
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
            _ => WriteAdmission::Refused,
        }
    }

    /// Rule 4: offers to the in-sync set the replicas that have all committed data and keep up; others would leave
    /// again at once. Until this epoch has a commit offset, all local data counts as possibly committed.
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
        let needed = self.commit.unwrap_or(position.map_or(0, |position| position.offset));
        let limit = timing.replica_timeout.part(1, 2);
        for &node in &shard.replicas {
            let Some(member) = topology.members.get(&node) else { continue };
            let process = Process { node, incarnation: member.incarnation };
            let lag = self.lag.get(&process);
            let keeps_up = lag.is_none_or(|lag| now.since(lag.since) <= limit);
            let Some(acked) = self.ack_of(process).filter(|_| keeps_up) else { continue };
            if node == shard.primary.node || shard.in_sync.contains_key(&node) {
                continue;
            }
            if acked >= needed {
                self.offers.insert(process);
            } else if lag.and_then(|lag| lag.took).is_some_and(|took| took <= moment) {
                self.awaited.entry(process).or_insert(now);
            }
        }
        self.end_waiting(now, moment.times(2));
    }

    /// Ends the wait for a replica that has not joined in time. It has to show again that it keeps up.
    fn end_waiting(&mut self, now: Time, limit: TimeSpan) {
        let (offers, lag) = (&self.offers, &mut self.lag);
        self.awaited.retain(|process, since| {
            let is_late = now.since(*since) > limit;
            if let Some(lag) = lag.get_mut(process).filter(|_| is_late) {
                lag.took = None;
            }
            !is_late && !offers.contains(process)
        });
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
            let acked = self.ack_of(process);
            if acked.is_some_and(|acked| acked >= end) {
                self.lag.remove(&process);
                continue;
            }
            // Who had everything a moment ago took no time for it.
            let (first, took) = if acked.is_none() { (self.began, None) } else { (now, Some(TimeSpan(0))) };
            let lag = self.lag.entry(process).or_insert(Lag { target: end, since: first, took });
            lag.since = lag.since.plus(passed).min(now);
            if acked.is_some_and(|acked| acked >= lag.target) {
                *lag = Lag { target: end, since: now, took: Some(now.since(lag.since)) };
            }
        }
    }

    /// Returns the in-sync replicas other than `me` that have acknowledged the log up to `end`, lowest
    /// `replica-priority` first. Replicas with priority 0 are left out.
    pub(super) fn complete<'a>(
        &'a self,
        topology: &'a Topology,
        me: Process,
        end: u64,
    ) -> impl Iterator<Item = Process> + 'a {
        let shard = &topology.shards[&self.shard];
        let mut found: Vec<(u32, Process)> = topology
            .current_in_sync(shard)
            .filter(|process| process.node != me.node)
            .filter(|process| self.ack_of(*process).is_some_and(|offset| offset >= end))
            .filter_map(|process| Some((topology.members.get(&process.node)?.announcement.priority, process)))
            .filter(|(priority, _)| *priority != 0)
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
