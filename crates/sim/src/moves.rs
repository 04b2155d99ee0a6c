//! What a machine knows of keys that move to another shard; each key stands for a slot.

use crate::data::{KEYS, shard_of};
use redoubt_ha::release::ReplyWait;
use redoubt_ha::slot_move::SlotMove;
use redoubt_ha::{NodeId, Time, placement};

/// What travels between the two primaries. A message that arrives twice is heard once, as on a connection.
#[derive(Debug, Clone)]
pub(crate) enum MoveMessage {
    /// The source fills the key from now on.
    Begin { source: NodeId, token: u64, key: u8, plan: SlotMove },
    /// The value that the key has there.
    Value { token: u64, number: u32, value: u32 },
    /// The source knows whether the key has moved.
    End { token: u64, moved: bool },
    /// All copies have what was sent, or it was refused.
    Answer { token: u64, number: u32, done: bool },
}

/// How far the source is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Clients go on.
    Copying,
    /// Nobody is served any more, and the last value is on its way.
    Last,
    /// The entry may count at any moment.
    Agreeing,
}

/// A key that leaves this node.
#[derive(Debug)]
pub(crate) struct Leaving {
    pub(crate) key: u8,
    pub(crate) token: u64,
    pub(crate) target: NodeId,
    pub(crate) plan: SlotMove,
    pub(crate) stage: Stage,
    /// Of the last message.
    pub(crate) number: u32,
    /// When something was last asked for.
    pub(crate) asked: Time,
}

/// A key that another node fills here, or did.
#[derive(Debug)]
pub(crate) struct Fill {
    pub(crate) source: NodeId,
    pub(crate) token: u64,
    pub(crate) key: u8,
    pub(crate) plan: SlotMove,
    pub(crate) number: u32,
    pub(crate) heard: Time,
    /// When the source has gone.
    pub(crate) left: Option<Time>,
    /// What this node has to know before it may conclude anything from what it knows.
    pub(crate) until: Option<usize>,
}

/// What moves from here and to here.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    pub(crate) leaving: Option<Leaving>,
    pub(crate) fills: Vec<Fill>,
    /// Answers that wait until all copies have what they tell of.
    pub(crate) answers: Vec<(ReplyWait, usize, NodeId, MoveMessage)>,
}

impl Moves {
    /// Whether nothing is under way.
    pub(crate) fn are_over(&self) -> bool {
        self.leaving.is_none()
    }

    /// Whether the key is about to change hands.
    pub(crate) fn hold(&self, key: u8) -> bool {
        self.leaving.as_ref().is_some_and(|leaving| leaving.key == key && leaving.stage != Stage::Copying)
    }
}

/// The slot that a key stands for.
pub(crate) fn slot_of(key: u8, shards: u64) -> u16 {
    placement::slots(shard_of(key), shards).0 + u16::from(key) % KEYS as u16
}
