//! The parts of entries that describe a move of slots or an automatic step.

use crate::ids::{Epoch, Mandate, NodeId, Process, SetVersion, ShardId};
use serde::{Deserialize, Serialize};

/// Transfer of a slot range from one shard to another, decided by the source's primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotMove {
    /// First and last slot.
    pub slots: (u16, u16),
    /// The shard that has them, and the epoch of the primary that copies them.
    pub from: (ShardId, Epoch),
    /// The shard that gets them, and the epoch of the primary that has the copy.
    pub to: (ShardId, Epoch),
}

/// A change of the topology that no operator has asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutomaticStep {
    /// A replica goes to another shard, or begins one.
    Resettle(Process, ShardId),
    /// Slots move. Void unless the in-sync sets of source and target still have these versions.
    MoveSlots(SlotMove, [SetVersion; 2]),
    /// A member is forgotten, because a new node has taken its place.
    Forget(Mandate, Process),
    /// A member that a recovery waits for is forgotten, because a new node has its address.
    GiveUp(Mandate, Process, GiveUpReason),
}

/// The reason why a shard without a primary may go on without a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GiveUpReason {
    /// This other member of the in-sync set has come back with its append-only file.
    StoredBy(NodeId),
    /// The member had no persistence.
    NothingStored,
    /// The orchestrator says that a new node comes only when the old one's disk is gone.
    DiskIsGone,
    /// The member's shard has no slots.
    NoSlots,
}
