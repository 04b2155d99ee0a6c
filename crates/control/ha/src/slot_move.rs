//! Slot migration between shards: the Raft entry that commits it, and its outcome.

use crate::entry::{TopologyEntry, VoidReason};
use crate::ids::{Epoch, ShardId};
use crate::rules::SafetyRules;
use crate::steps::AutomaticStep;
use crate::topology::{ControlFormat, Topology};

pub use crate::steps::SlotMove;

/// The outcome of a slot migration: undecided, moved or void.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveOutcome {
    /// Its entry may still count: nobody may use the slots.
    Open,
    /// The slots are the other shard's.
    Moved,
    /// The entry can no longer take effect, for this reason.
    Void(&'static str),
}

impl SlotMove {
    /// The entry that moves the slots. It may be proposed again: only one can count.
    #[must_use]
    pub fn entry(&self) -> TopologyEntry {
        TopologyEntry::MoveSlots {
            ranges: vec![self.slots],
            from: Some(self.from.0),
            to: Some(self.to.0),
            epochs: vec![self.from, self.to],
        }
    }

    /// Returns the outcome of the move according to `topology`.
    #[must_use]
    pub fn verdict(&self, topology: &Topology) -> MoveOutcome {
        let is_owner =
            |id: ShardId| (self.slots.0..=self.slots.1).all(|slot| topology.owner_of(slot) == Some(id));
        let stands = |(id, epoch): (ShardId, Epoch)| {
            topology.shards.get(&id).is_some_and(|shard| shard.epoch == epoch && !shard.replicas.is_empty())
        };
        if is_owner(self.to.0) {
            return MoveOutcome::Moved;
        }
        // In the order of the log: if it had counted before the epoch changed, it would show.
        if !stands(self.from) || !stands(self.to) || !topology.keeps_imports(self.to.0) {
            return MoveOutcome::Void("one of the two shards has another primary");
        }
        if !is_owner(self.from.0) {
            return MoveOutcome::Void("some of the slots were taken away meanwhile");
        }
        MoveOutcome::Open
    }
}

impl Topology {
    /// False once the primary that has got moving keys has restarted or was forgotten. Its shard may go on without them. Earlier formats
    /// do not test this.
    pub(crate) fn keeps_imports(&self, target: ShardId) -> bool {
        self.format < ControlFormat::V3
            || self.shards.get(&target).is_some_and(|shard| self.is_current(shard.primary))
    }
}

/// The reason for a move, which decides on its entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveCause {
    /// An operator has asked for it, and nothing would move the slots back.
    Operator,
    /// An operator has asked for it in a cluster that evens its slots out.
    Pinned,
    /// The cluster evens its slots out, or drains nodes. A shard should have this many copies.
    Automatic(usize),
}

/// A move with the entry that commits it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveProposal {
    plan: SlotMove,
    /// The entry. It may be proposed again: only one can count.
    pub entry: TopologyEntry,
}

impl MoveProposal {
    /// Returns the proposal of a move whose keys the present in-sync set of its target stores.
    ///
    /// # Errors
    /// When an automatic move would be void.
    pub fn new(
        plan: SlotMove,
        cause: MoveCause,
        topology: &Topology,
        rules: SafetyRules,
    ) -> Result<MoveProposal, VoidReason> {
        let entry = match cause {
            MoveCause::Operator => plan.entry(),
            MoveCause::Pinned => TopologyEntry::PinnedMove(plan),
            MoveCause::Automatic(_)
                if [plan.from.0, plan.to.0].iter().any(|id| !topology.shards.contains_key(id)) =>
            {
                return Err(VoidReason::Unknown);
            }
            MoveCause::Automatic(wanted) => {
                topology.check_target(plan.from.0, plan.to.0, wanted)?;
                topology.entry_for(
                    AutomaticStep::MoveSlots(plan, topology.versions_of(&plan)),
                    wanted,
                    rules,
                )?
            }
        };
        Ok(MoveProposal { plan, entry })
    }

    /// Returns the outcome of the move according to `topology`.
    #[must_use]
    pub fn verdict(&self, topology: &Topology) -> MoveOutcome {
        match (self.plan.verdict(topology), &self.entry) {
            (
                MoveOutcome::Open,
                TopologyEntry::Automatic { step: AutomaticStep::MoveSlots(plan, versions), .. },
            ) if topology.versions_of(plan) != *versions => {
                MoveOutcome::Void("the copies of one of the two shards have changed")
            }
            (outcome, _) => outcome,
        }
    }
}
