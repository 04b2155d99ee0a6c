//! The controller's improvements of a deployment that works: the verdict on the members' clocks, and the pace of the steps towards the
//! planned layout.

use super::{Controller, ControllerEffect};
use crate::automatic::AutomaticStep;
use crate::entry::TopologyEntry;
use crate::event::HaEvent;
use crate::fact::Fact;
use crate::fitness::Grade;
use crate::ids::{NodeId, Process, ShardId};
use crate::layout::{LayoutSettings, LayoutStep, MoveAim, replica_for_orphan};
use crate::message::HandoverRequest;
use crate::rules::SafetyRule;
use crate::time::{Time, TimeSpan};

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

/// The steps of the last plan.
#[derive(Debug, Default)]
pub(super) struct PlannedSteps {
    next_look: Time,
    /// For the node and the shard of each step, the time since which every plan has had it.
    since: Vec<((NodeId, ShardId), Time)>,
}

/// The pace of handovers, and of the moves that only even things out.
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
        if self.wrong_clocks != self.topology.wrong_clocks {
            let entry = TopologyEntry::Fact(Fact::WrongClocks(self.wrong_clocks.clone()));
            self.propose(now, entry, effects);
        }
    }

    /// Returns the settings by which spares are used. Without any, the cluster only spreads its nodes.
    pub(super) fn spare_settings(&self) -> SparePolicy {
        let begins_shards = self.policy.moves_primaries;
        self.spare_policy.unwrap_or(SparePolicy {
            copies: 2,
            barrier: 1,
            begins_shards,
            patience: self.timing.replace,
        })
    }

    /// Returns this node's own `cluster-auto-rebalance` and `cluster-allow-replica-migration`.
    pub(crate) fn allowed_moves(&self) -> (bool, bool) {
        (self.spare_settings().begins_shards, self.policy.moves_replicas)
    }

    pub(super) fn layout_settings(&self) -> LayoutSettings {
        let SparePolicy { copies, begins_shards, .. } = self.spare_settings();
        let own = LayoutSettings::new(copies, begins_shards, self.policy.moves_replicas);
        own.resolved(&self.topology, self.facts.layout.as_deref())
    }

    /// Takes the next step towards the planned layout, when it is due.
    pub(super) fn decide_layout(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        if now < self.planned.next_look || self.topology.shards.len() < 2 {
            return;
        }
        let (topology, policy) = (self.topology.clone(), self.spare_settings());
        let Some(plan) = self.agreed_plan(now, effects) else {
            return self.planned.next_look = now.plus(self.timing.heartbeat);
        };
        let (steps, copies) = if topology.shard_count() == 0
            && !plan.drains()
            && plan.settings().moves_replicas
        {
            let choice = replica_for_orphan(&topology, &|node| plan.counts(node), policy.barrier);
            (
                Vec::from_iter(choice.map(|(node, to)| LayoutStep::Move { node, to, aim: MoveAim::Copies })),
                policy.barrier + 1,
            )
        } else {
            (plan.steps().to_vec(), plan.copies())
        };
        self.note_planned(now, &steps);
        if plan.awaited().is_some() && self.rules.hold(SafetyRule::KeepCopies) {
            return;
        }
        // The driver does that while clients may still have old addresses.
        let are_handovers_put_off = policy.begins_shards && !self.policy.moves_primaries;
        let (node, shard, aim, is_handover) = match steps.first() {
            Some(&LayoutStep::Move { node, to, aim }) => (node, to, aim, false),
            // In a drain the primary hands over by itself.
            Some(&LayoutStep::HandOver { shard, to, aim }) if !plan.drains() && !are_handovers_put_off => {
                (to, shard, aim, true)
            }
            _ => return self.spreading.is_moving = false,
        };
        let (is_paced, since) = (is_handover || aim == MoveAim::Evenness, self.planned.since[0].1);
        let is_due = plan.drains()
            || ((!is_paced || now >= self.spreading.next)
                && if aim == MoveAim::Evenness {
                    self.is_all_well(now)
                } else {
                    now.since(since) >= policy.patience
                });
        if !is_due {
            return;
        }
        if is_paced {
            // A handover that fails has held writes, so it is not repeated soon.
            self.spreading = SpreadTimer { next: now.plus(self.timing.replace.times(3)), is_moving: true };
        }
        if is_handover {
            let (primary, epoch) = (topology.shards[&shard].primary, topology.shards[&shard].epoch);
            effects.push(ControllerEffect::HandOver(HandoverRequest { primary, epoch, to: Some(node) }));
        } else if !self.take_step(now, AutomaticStep::Resettle(self.process_of(node), shard), copies, effects)
        {
            return;
        }
        let is_spare = aim == MoveAim::Copies && !is_handover;
        effects.push(ControllerEffect::Event(if is_spare {
            HaEvent::UsingSpare(node, shard)
        } else {
            HaEvent::Spreading(node, shard)
        }));
    }

    /// Notes since when each step has been planned.
    fn note_planned(&mut self, now: Time, steps: &[LayoutStep]) {
        let mut known = std::mem::take(&mut self.planned.since);
        // A gap means that this node has not been the controller all the time.
        known.retain(|_| now.since(self.planned.next_look) < self.timing.retry);
        let subjects = steps.iter().filter_map(|step| match *step {
            LayoutStep::Move { node, to: shard, .. } | LayoutStep::HandOver { shard, to: node, .. } => {
                Some((node, shard))
            }
            LayoutStep::Empty(_) => None,
        });
        let since =
            |subject| known.iter().find(|(other, _)| *other == subject).map_or(now, |(_, since)| *since);
        let since = subjects.map(|subject| (subject, since(subject))).collect();
        self.planned = PlannedSteps { next_look: now.plus(self.timing.heartbeat.times(2)), since };
    }

    /// Puts the next paced step off, because the topology has changed.
    pub(super) fn delay_spreading(&mut self, now: Time) {
        self.spreading.next =
            now.plus(if self.spreading.is_moving { self.timing.retry } else { self.timing.replace });
    }

    /// True if all members are healthy and in sync, and none is leaving.
    fn is_all_well(&self, now: Time) -> bool {
        let is_well = |process: Process| {
            self.is_responsive(now, process)
                && self.grade_of(now, process.node) < Grade::Unfit
                && self.blocked_for(now, process.node) == 0
                && self.topology.shard_of(process.node).is_some_and(|(_, shard)| shard.is_in_sync(process))
        };
        self.topology.departures.is_empty()
            && self.topology.members.keys().map(|node| self.process_of(*node)).all(is_well)
    }
}
