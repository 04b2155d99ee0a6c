//! The controller's use of the members' verdicts on themselves ([`crate::fitness`]).

use super::{Controller, ControllerEffect};
use crate::fitness::{Grade, Verdict};
use crate::ids::{NodeId, Process, ShardId};
use crate::message::HandoverRequest;
use crate::ranking::{FailoverCandidate, best};
use crate::time::{Time, TimeSpan};
use crate::topology::Shard;
use std::collections::BTreeSet;

impl Controller {
    /// Returns the last verdict of a node, or `Fit` if none has arrived lately: silence is judged by other rules.
    pub(crate) fn verdict_of(&self, now: Time, node: NodeId) -> Verdict {
        let Some(seen) = self.seen.get(&node).filter(|seen| now.since(seen.heard) < self.timing.retry) else {
            return Verdict::Fit;
        };
        let verdict = seen.heartbeat.verdict.unwrap_or_default();
        // A node learns of its wrong clock only after the Raft leader.
        let wrong_clocks = if self.in_office() { &self.wrong_clocks } else { &self.topology.wrong_clocks };
        if verdict == Verdict::Fit && wrong_clocks.contains(&node) { Verdict::ClockWrong } else { verdict }
    }

    pub(crate) fn grade_of(&self, now: Time, node: NodeId) -> Grade {
        self.verdict_of(now, node).grade()
    }

    /// True if a node is unfit, and a better member of its shard's in-sync set answers. A node without a shard is compared with all
    /// members.
    pub(crate) fn is_stood_down(&self, now: Time, node: NodeId) -> bool {
        let is_better =
            |other: Process| self.is_heard(now, other) && self.grade_of(now, other.node) < Grade::Unfit;
        self.grade_of(now, node) == Grade::Unfit
            && match self.topology.shard_of(node) {
                Some((_, shard)) => self.topology.current_in_sync(shard).any(is_better),
                None => self.topology.members.keys().map(|other| self.process_of(*other)).any(is_better),
            }
    }

    /// Returns the members of the in-sync set that are silent or unfit.
    pub(crate) fn unreliable_members(&self, now: Time, shard: &Shard) -> BTreeSet<NodeId> {
        let is_unreliable = |node: &NodeId| {
            self.silent_for(now, *node) > self.timing.reachable || self.grade_of(now, *node) == Grade::Unfit
        };
        self.topology.current_in_sync(shard).map(|process| process.node).filter(is_unreliable).collect()
    }

    /// Returns the `chosen` candidate, unless one of the `others` may lead and has a better verdict.
    pub(super) fn prefer_fitter(
        &self,
        now: Time,
        chosen: FailoverCandidate,
        others: impl Iterator<Item = FailoverCandidate>,
    ) -> FailoverCandidate {
        let grade = |one: &FailoverCandidate| self.grade_of(now, one.process.node);
        let fitter = Vec::from_iter(others.filter(|other| other.may_lead() && grade(other) < grade(&chosen)));
        let fittest = fitter.iter().map(grade).min();
        best(fitter.into_iter().filter(|other| Some(grade(other)) == fittest), false).unwrap_or(chosen)
    }

    /// True if a majority of the voters answers, and has a disk that does not hang.
    ///
    /// A primary or a Raft leader gives up its role before the next one is agreed. Without such a majority nobody would have the role
    /// until the disks return, although both go on serving beside a disk that hangs.
    pub(crate) fn can_commit(&self, now: Time) -> bool {
        let cannot_store = |node: &&NodeId| {
            let is_silent = **node != self.me.node && self.silent_for(now, **node) > self.timing.reachable;
            is_silent || self.verdict_of(now, **node) == Verdict::DiskHangs
        };
        2 * self.voters.iter().filter(cannot_store).count() < self.voters.len().max(1)
    }

    /// Returns the replica to which a primary should hand over, because its verdict is better.
    ///
    /// A primary that could not follow its successor leaves the in-sync set with the handover, so the other members must be enough
    /// without it. Only other shards, which would miss its messages, are worth the second last copy.
    fn fitter_successor(&self, now: Time, shard: &Shard) -> Option<NodeId> {
        let verdict = self.verdict_of(now, shard.primary.node);
        if verdict == Verdict::Fit || !self.can_commit(now) {
            return None;
        }
        let is_fitter =
            |other: &FailoverCandidate| verdict.yields_to(self.verdict_of(now, other.process.node));
        let fitter = || self.successors(now, shard).filter(is_fitter);
        let replicas = self.topology.min_replicas(shard).max(usize::from(self.topology.shards.len() == 1));
        if !verdict.can_follow() && fitter().count() <= replicas {
            return None;
        }
        let chosen = best(fitter().filter(FailoverCandidate::may_lead), false)?;
        Some(self.prefer_fitter(now, chosen, fitter()).process.node)
    }

    /// Notes since when a shard has had a better node than its primary.
    pub(super) fn compare_with_primary(&mut self, now: Time, id: ShardId, shard: &Shard) {
        if self.fitter_successor(now, shard).is_none() {
            self.outranked.remove(&id);
        } else if self.outranked.get(&id).is_none_or(|(epoch, _)| *epoch != shard.epoch) {
            self.outranked.insert(id, (shard.epoch, now));
        }
    }

    /// Goes on comparing while another node is the Raft leader, so that a change of the leader does not make an unfit primary's time
    /// begin anew. In a large cluster this node does not hear enough for that.
    pub(super) fn watch_primaries(&mut self, now: Time) {
        if self.topology.is_large() {
            return self.outranked.clear();
        }
        let topology = self.topology.clone();
        topology.shards.iter().for_each(|(id, shard)| self.compare_with_primary(now, *id, shard));
    }

    /// Returns the time by which the handover of a shard's primary to a better node is due, if it is.
    fn handover_due_for(&self, now: Time, shard: &Shard) -> Option<TimeSpan> {
        let (id, _) = self.topology.shard_of(shard.primary.node)?;
        let (_, since) = self.outranked.get(&id).filter(|(epoch, _)| *epoch == shard.epoch)?;
        let verdict = self.verdict_of(now, shard.primary.node);
        // A lack of descriptors can make the node refuse writes too. That is urgent, but a verdict names only the first cause.
        let is_urgent =
            verdict == Verdict::NoDescriptors && !self.seen.get(&shard.primary.node)?.heartbeat.writable;
        let due = if is_urgent { *since } else { since.plus(verdict.patience(&self.timing)) };
        (now >= due).then(|| now.since(due))
    }

    /// Asks a primary to hand over, once a better node has been there for long enough. A new controller first waits for the leases of
    /// the former one. It could promote nobody before they end, and the primary would hold its writes for all that time.
    pub(super) fn hand_over_if_outranked(
        &mut self,
        now: Time,
        shard: &Shard,
        effects: &mut Vec<ControllerEffect>,
    ) {
        if self.outranked.is_empty()
            || self.former_leases_may_run(now)
            || self.handover_due_for(now, shard).is_none()
        {
            return;
        }
        if let Some(successor) = self.fitter_successor(now, shard) {
            let order = HandoverRequest { primary: shard.primary, epoch: shard.epoch, to: Some(successor) };
            self.once(now, ControllerEffect::HandOver(order), effects);
        }
    }

    /// Returns the time for which an unfit primary has failed to hand over, if it has to be replaced without its help. With
    /// `ha-acks local` that would lose writes, so it is left to the rule on stalled threads.
    pub(super) fn fails_to_hand_over(&self, now: Time, shard: &Shard) -> Option<TimeSpan> {
        if self.outranked.is_empty() || self.topology.acks_local() {
            return None;
        }
        let limit = TimeSpan(self.timing.handover.0 + self.timing.retry.0);
        let is_unfit = self.grade_of(now, shard.primary.node) == Grade::Unfit;
        self.handover_due_for(now, shard).filter(|late| is_unfit && *late > limit)
    }
}
