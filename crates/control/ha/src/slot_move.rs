//! Slot migration between shards: the Raft entry that commits it, and its outcome.

use crate::entry::TopologyEntry;
use crate::ids::{Epoch, ShardId};
use crate::topology::Topology;

/// Transfer of a slot range from one shard to another, decided by the source's primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotMove {
    /// First and last slot.
    pub slots: (u16, u16),
    /// The shard that has them, and the epoch of the primary that copies them.
    pub from: (ShardId, Epoch),
    /// The shard that gets them, and the epoch of the primary that has the copy.
    pub to: (ShardId, Epoch),
}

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
        if !stands(self.from) || !stands(self.to) {
            return MoveOutcome::Void("one of the two shards has another primary");
        }
        if !is_owner(self.from.0) {
            return MoveOutcome::Void("some of the slots were taken away meanwhile");
        }
        MoveOutcome::Open
    }
}
