//! The steps that a deployment takes by itself, and their one rule: **an automatic step never leaves a slot with fewer stored copies
//! than it should have, and never stops its writes.** It also leaves alone what an operator has placed.
//!
//! The rule is checked when the entry is applied, by comparing the topologies before and after it
//! (docs/decisions/0049-automatic-steps.md).

use crate::entry::{TopologyChange, TopologyEntry, VoidReason};
use crate::ids::{NodeId, SetVersion, ShardId};
use crate::rules::{SafetyRule, SafetyRules};
use crate::steps::SlotMove;
use crate::topology::{ControlFormat, Shard, Topology};

pub use crate::steps::{AutomaticStep, GiveUpReason};

impl AutomaticStep {
    /// Returns the entry that makes the same change unchecked.
    fn unchecked(&self) -> TopologyEntry {
        match *self {
            AutomaticStep::Resettle(process, shard) => TopologyEntry::Resettle { process, shard },
            AutomaticStep::MoveSlots(plan, _) => plan.entry(),
            AutomaticStep::Forget(mandate, process) | AutomaticStep::GiveUp(mandate, process, _) => {
                TopologyEntry::Forget { mandate, process, spares_copies: false }
            }
        }
    }
}

impl Topology {
    /// Returns the entry for a step. `copies` is the number that a shard should have.
    ///
    /// # Errors
    /// When the step would be void now.
    pub(crate) fn entry_for(
        &self,
        step: AutomaticStep,
        copies: usize,
        rules: SafetyRules,
    ) -> Result<TopologyEntry, VoidReason> {
        self.after(&step, copies, rules)?;
        Ok(TopologyEntry::Automatic { step, copies })
    }

    /// Applies a step if the rule allows it.
    pub(crate) fn take_step(
        &mut self,
        step: &AutomaticStep,
        copies: usize,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        match (self.after(step, copies, rules), step) {
            (Ok((after, change)), _) => {
                *self = after;
                Ok(change)
            }
            (
                Err(VoidReason::CostsCopy | VoidReason::StopsWrites | VoidReason::Pinned),
                AutomaticStep::MoveSlots(plan, versions),
            ) => self.refuse_move(plan, *versions),
            (Err(why), _) => Err(why),
        }
    }

    /// Refuses a move of slots for good. Its source holds its clients until no repetition of the entry can count, and with another version
    /// of the in-sync set none can.
    pub(crate) fn refuse_move(
        &mut self,
        plan: &SlotMove,
        versions: [SetVersion; 2],
    ) -> Result<TopologyChange, VoidReason> {
        let is_current = self.versions_of(plan) == versions;
        let source =
            self.shards.get_mut(&plan.from.0).filter(|_| is_current).ok_or(VoidReason::OldVersion)?;
        source.version = source.version.next();
        Ok(TopologyChange::Set(plan.from.0))
    }

    /// Returns the versions of the in-sync sets of a move's source and target.
    pub(crate) fn versions_of(&self, plan: &SlotMove) -> [SetVersion; 2] {
        [plan.from.0, plan.to.0].map(|id| self.shards.get(&id).map(|shard| shard.version).unwrap_or_default())
    }

    /// Returns the topology after a step.
    fn after(
        &self,
        step: &AutomaticStep,
        copies: usize,
        rules: SafetyRules,
    ) -> Result<(Topology, TopologyChange), VoidReason> {
        if matches!(step, AutomaticStep::MoveSlots(plan, versions) if self.versions_of(plan) != *versions) {
            return Err(VoidReason::OldVersion);
        }
        let mut after = self.clone();
        let change = after.resolve(&step.unchecked(), rules)?;
        if let AutomaticStep::Resettle(process, _) = step {
            after.pins.release_node(process.node);
        }
        if rules.hold(SafetyRule::KeepCopies) {
            self.check_step(&after, step, copies)?;
        }
        Ok((after, change))
    }

    fn check_step(&self, after: &Topology, step: &AutomaticStep, copies: usize) -> Result<(), VoidReason> {
        // A drain is the operator's later command.
        if self.moves_pinned(step) && self.draining().is_empty() {
            return Err(VoidReason::Pinned);
        }
        match step {
            AutomaticStep::Resettle(process, shard) => {
                let source = self.shard_of(process.node).map(|(id, _)| id);
                source.into_iter().chain([*shard]).try_for_each(|id| self.check_shard(after, id, copies))
            }
            AutomaticStep::Forget(_, process) => {
                self.shard_of(process.node).map_or(Ok(()), |(id, _)| self.check_shard(after, id, copies))
            }
            // The move may have begun before the drain, and its target's nodes may have been told that they can stop.
            AutomaticStep::MoveSlots(plan, _) if self.is_given_up(plan.to.0, copies) => {
                Err(VoidReason::CostsCopy)
            }
            AutomaticStep::MoveSlots(plan, _) => self.check_target(plan.from.0, plan.to.0, copies),
            AutomaticStep::GiveUp(_, process, reason) => {
                let lists = |node| {
                    after.shard_of(node).is_some_and(|(id, shard)| {
                        shard.in_sync.contains_key(&node) && self.shards[&id].replicas.contains(&process.node)
                    })
                };
                let is_proved = match *reason {
                    GiveUpReason::StoredBy(node) => lists(node),
                    GiveUpReason::NothingStored => self.caches.contains(&process.node),
                    GiveUpReason::DiskIsGone => true,
                    GiveUpReason::NoSlots => {
                        self.shard_of(process.node).is_some_and(|(id, _)| !self.has_slots(id))
                    }
                };
                is_proved.then_some(()).ok_or(VoidReason::CostsCopy)
            }
        }
    }

    /// True for a shard that a drain does without: it has no slots, or no node that stays.
    fn is_given_up(&self, id: ShardId, copies: usize) -> bool {
        if self.format < ControlFormat::V4 {
            return crate::drain_of_format_3::ends(self, id, copies);
        }
        let leaving = self.draining();
        !leaving.is_empty() && (!self.has_slots(id) || self.shards[&id].replicas.is_subset(&leaving))
    }

    fn moves_pinned(&self, step: &AutomaticStep) -> bool {
        match step {
            AutomaticStep::Resettle(process, _) => self.pins.replicas.contains(&process.node),
            AutomaticStep::MoveSlots(plan, _) => {
                self.pins.slots.range(plan.slots.0..=plan.slots.1).next().is_some()
            }
            AutomaticStep::Forget(..) | AutomaticStep::GiveUp(..) => false,
        }
    }

    /// Checks a shard that a step has given a replica, or taken one from.
    fn check_shard(&self, after: &Topology, id: ShardId, copies: usize) -> Result<(), VoidReason> {
        if !self.has_slots(id) {
            return Ok(());
        }
        let (old, new) = (&self.shards[&id], &after.shards[&id]);
        let is_copy = |node: &NodeId| !self.uncounted.contains(node) || old.in_sync.contains_key(node);
        let loses_copy = old.replicas.difference(&new.replicas).any(is_copy);
        let loses_disk = after.stored_copies(new) < self.stored_copies(old).min(copies);
        if loses_disk || (loses_copy && after.current_in_sync(new).count() < copies) {
            return Err(VoidReason::CostsCopy);
        }
        // Without a second node that may lead, the next failure stops the writes.
        let loses_successor = after.leaders(new) < self.leaders(old).min(copies).min(2);
        if loses_successor || (self.takes_writes(old) && !after.takes_writes(new)) {
            return Err(VoidReason::StopsWrites);
        }
        Ok(())
    }

    /// Checks that slots would be as safe in the shard `to` as they are in the shard `from`, without the nodes that leave.
    pub(crate) fn check_target(&self, from: ShardId, to: ShardId, copies: usize) -> Result<(), VoidReason> {
        let (leaving, target) = (self.draining(), &self.shards[&to]);
        let staying = |is: &dyn Fn(NodeId) -> bool| {
            self.counted(&self.shards[&from])
                .filter(|node| !leaving.contains(node) && is(*node))
                .count()
                .min(copies)
        };
        if self.current_in_sync(target).count() < staying(&|_| true)
            || self.stored_copies(target) < staying(&|node| !self.caches.contains(&node))
        {
            return Err(VoidReason::CostsCopy);
        }
        // A drain has to make do with the shards that there are.
        let loses_successor =
            leaving.is_empty() && self.leaders(target) < staying(&|node| self.may_lead(node)).min(2);
        (self.takes_writes(target) && !loses_successor).then_some(()).ok_or(VoidReason::StopsWrites)
    }

    /// Returns the number of nodes that are in sync and have persistence.
    fn stored_copies(&self, shard: &Shard) -> usize {
        self.current_in_sync(shard).filter(|process| !self.caches.contains(&process.node)).count()
    }

    /// Returns the number of nodes that are in sync and may lead.
    pub(crate) fn leaders(&self, shard: &Shard) -> usize {
        self.current_in_sync(shard).filter(|process| self.may_lead(process.node)).count()
    }

    fn takes_writes(&self, shard: &Shard) -> bool {
        self.is_current(shard.primary) && self.may_lead(shard.primary.node) && self.has_enough_copies(shard)
    }
}

#[cfg(test)]
mod tests;
