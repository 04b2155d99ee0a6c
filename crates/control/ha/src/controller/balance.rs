//! The controller's improvements of a deployment that works: primaries with right clocks, spare replicas where they are needed,
//! and an even spread over the zones.

use super::{Controller, ControllerEffect};
use crate::automatic::AutomaticStep;
use crate::draining::DrainPlan;
use crate::entry::TopologyEntry;
use crate::event::HaEvent;
use crate::fact::Fact;
use crate::ids::{NodeId, Process, ShardId};
use crate::message::HandoverRequest;
use crate::ranking::{FailoverCandidate, best};
use crate::time::{Time, TimeSpan};
use crate::topology::ControlFormat;
use crate::{placement, spares, spread};

/// The moves between zones that the settings allow.
#[derive(Debug, Clone, Copy, Default)]
pub struct SpreadPolicy {
    /// `cluster-allow-replica-migration`.
    pub moves_replicas: bool,
    /// `cluster-auto-rebalance`.
    pub moves_primaries: bool,
    /// Has no effect: no move leaves a shard with fewer copies than it should have.
    pub may_leave_one: bool,
}

/// The settings by which a cluster uses its spare replicas.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct SparePolicy {
    /// `cluster-replicas-per-shard`, and the primary.
    pub copies: usize,
    /// `cluster-migration-barrier`.
    pub barrier: usize,
    /// `cluster-auto-rebalance`.
    pub begins_shards: bool,
    /// `cluster-node-timeout`: a spare moves when that has been best for so long, so nodes that only restart are waited for.
    pub patience: TimeSpan,
}

/// The move of a spare replica that the controller is about to make.
#[derive(Debug, Default)]
pub(super) struct SpareTimer {
    next_look: Time,
    /// The best move, and the time since which it has been that.
    intent: Option<((NodeId, ShardId), Time)>,
}

/// The pace of moves between zones.
#[derive(Debug, Default)]
pub(super) struct SpreadTimer {
    next: Time,
    /// True from one move until no other is needed. Only the first waits for a long calm.
    is_moving: bool,
}

impl Controller {
    /// Judges the members' clocks, and proposes the verdict so that all nodes know it.
    pub(super) fn decide_clocks(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        self.wrong_clocks =
            self.clocks.wrong(&self.topology, self.timing.node_timeout.max(TimeSpan::millis(2000)));
        if self.wrong_clocks != self.topology.wrong_clocks && self.topology.format > ControlFormat::V1 {
            let entry = TopologyEntry::Fact(Fact::WrongClocks(self.wrong_clocks.clone()));
            self.once(now, ControllerEffect::Propose(entry), effects);
        }
    }

    /// Returns the `chosen` candidate, unless its clock is wrong and one of the `others` can take writes.
    pub(super) fn prefer_right_clock(
        &self,
        chosen: FailoverCandidate,
        others: impl Iterator<Item = FailoverCandidate>,
    ) -> FailoverCandidate {
        let is_wrong = |one: &FailoverCandidate| self.wrong_clocks.contains(&one.process.node);
        best(
            others
                .filter(|other| is_wrong(&chosen) && !is_wrong(other) && other.writable && other.may_lead()),
            false,
        )
        .unwrap_or(chosen)
    }

    /// Moves a spare replica to a shard that needs one, or lets it begin a shard.
    pub(super) fn decide_spares(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let Some(policy) = self.spare_policy.filter(|_| now >= self.spares.next_look) else { return };
        // A gap means that this node has not been the controller all the time.
        let last = self.spares.intent.take().filter(|_| now.since(self.spares.next_look) < self.timing.retry);
        self.spares.next_look = now.plus(self.timing.heartbeat.times(2));
        let draining = DrainPlan::new(&self.topology, policy.copies);
        let Some((choice @ (node, shard), copies)) = self.best_spare(now, &policy, &draining) else { return };
        let since = last.filter(|(before, _)| *before == choice).map_or(now, |(_, since)| since);
        if draining.nodes.is_empty() && now.since(since) < policy.patience {
            self.spares.intent = Some((choice, since));
        } else if self.take_step(now, AutomaticStep::Resettle(self.process_of(node), shard), copies, effects)
        {
            effects.push(ControllerEffect::Event(HaEvent::UsingSpare(node, shard)));
        }
    }

    /// Returns a spare replica with the shard that it should move to, and the copies that its own shard is to keep.
    fn best_spare(
        &self,
        now: Time,
        policy: &SparePolicy,
        draining: &DrainPlan,
    ) -> Option<((NodeId, ShardId), usize)> {
        let (topology, drains) = (&*self.topology, !draining.nodes.is_empty());
        let is_live = |node: NodeId| self.silent_for(now, node) <= self.timing.lease;
        if !drains && (!self.policy.moves_replicas || topology.shard_count() == 1) {
            return None;
        }
        if !drains && topology.shard_count() == 0 {
            return Some((
                spares::replica_for_orphan(topology, is_live, policy.barrier)?,
                policy.barrier + 1,
            ));
        }
        // Newcomers are given a place first.
        if placement::unplaced(topology).any(is_live) {
            return None;
        }
        let choice = spares::spare_move(topology, is_live, policy.copies, draining, self.rules)?;
        let is_allowed = policy.begins_shards || choice.1 != topology.next_shard();
        is_allowed.then(|| (choice, draining.copies_to_keep(topology, policy.copies)))
    }

    /// Puts the next move off, because the topology has changed.
    pub(super) fn delay_spreading(&mut self, now: Time) {
        self.spreading.next =
            now.plus(if self.spreading.is_moving { self.timing.retry } else { self.timing.replace });
    }

    /// Takes one step towards a better spread, while all members are healthy and in sync.
    pub(super) fn decide_spread(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let (topology, policy) = (self.topology.clone(), self.policy);
        if now < self.spreading.next || topology.shard_count() < 2 {
            return;
        }
        self.spreading.next = now.plus(self.timing.retry);
        let is_well = |process: Process| {
            self.is_fit(now, process)
                && self.is_writable(process)
                && self.blocked_for(now, process.node) == 0
                && topology.shard_of(process.node).is_some_and(|(_, shard)| shard.is_in_sync(process))
        };
        if !topology.members.keys().map(|node| self.process_of(*node)).all(is_well)
            || !topology.departures.is_empty()
            || !topology.draining().is_empty()
        {
            return;
        }
        let copies = self.spare_policy.map_or(2, |policy| policy.copies);
        let replica = policy.moves_replicas.then(|| spread::better_place(&topology, copies)).flatten();
        let primary = || {
            policy
                .moves_primaries
                .then(|| spread::primary_move(&topology, |node| !self.wrong_clocks.contains(&node)))?
        };
        let step = replica.or_else(primary);
        // A handover that fails has held writes, so it is not repeated soon.
        self.spreading =
            SpreadTimer { next: now.plus(self.timing.replace.times(3)), is_moving: step.is_some() };
        let Some((node, shard)) = step else { return };
        let (primary, epoch) = (topology.shards[&shard].primary, topology.shards[&shard].epoch);
        effects.push(ControllerEffect::Event(HaEvent::Spreading(node, shard)));
        match replica {
            Some(_) => {
                _ = self.take_step(
                    now,
                    AutomaticStep::Resettle(self.process_of(node), shard),
                    copies,
                    effects,
                )
            }
            None => {
                effects.push(ControllerEffect::HandOver(HandoverRequest { primary, epoch, to: Some(node) }))
            }
        }
    }
}
