//! A machine's state of key migrations between shards. Each key stands for a slot.

use crate::data::{KEYS, shard_of};
use redoubt_ha::release::ReplyWait;
use redoubt_ha::slot_move::{MoveProposal, SlotMove};
use redoubt_ha::{NodeId, Time, placement};
use std::collections::BTreeSet;

/// A message between the two primaries of a migration. Duplicates are ignored, as on a connection.
#[derive(Debug, Clone)]
pub(crate) enum MoveMessage {
    /// The source fills the key from now on.
    Begin { source: NodeId, token: u64, key: u8, plan: SlotMove },
    /// The value that the key has there.
    Value { token: u64, number: u32, value: u32 },
    /// The source knows whether the key has moved.
    End { token: u64, moved: bool },
    /// A node of the target is to have its log in its files.
    Store { source: NodeId, token: u64, number: u32 },
    /// That node has done so.
    Stored { node: NodeId, token: u64, number: u32 },
    /// All copies have what was sent, or it was refused.
    Answer { token: u64, number: u32, done: bool },
}

/// The phase of a migration on its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyMoveStage {
    /// Clients go on.
    Copying,
    /// Nobody is served any more, and the last value is on its way.
    Last,
    /// The entry may count at any moment.
    Agreeing,
}

/// Source-side state of a simulated key migration.
#[derive(Debug)]
pub(crate) struct KeyExport {
    pub(crate) key: u8,
    pub(crate) token: u64,
    pub(crate) target: NodeId,
    pub(crate) plan: SlotMove,
    pub(crate) proposal: MoveProposal,
    pub(crate) stage: KeyMoveStage,
    /// The value that was sent first.
    pub(crate) copied: u32,
    /// The last message whose value the target was asked to store, and its nodes that have not done so yet.
    pub(crate) storing: (u32, BTreeSet<NodeId>),
    /// Sequence number of the last message.
    pub(crate) number: u32,
    /// Time of the last request.
    pub(crate) asked: Time,
}

/// Target-side state of a simulated key migration.
#[derive(Debug)]
pub(crate) struct KeyImport {
    pub(crate) source: NodeId,
    pub(crate) token: u64,
    pub(crate) key: u8,
    pub(crate) plan: SlotMove,
    pub(crate) number: u32,
    pub(crate) heard: Time,
    /// Time at which the source went away.
    pub(crate) left: Option<Time>,
    /// Number of Raft entries that this node must apply before it may judge the outcome.
    pub(crate) until: Option<usize>,
}

/// A node's outgoing and incoming key migrations.
#[derive(Debug, Default)]
pub(crate) struct KeyMoves {
    pub(crate) leaving: Option<KeyExport>,
    pub(crate) fills: Vec<KeyImport>,
    /// Answers that wait until all copies have what they tell of.
    pub(crate) answers: Vec<(ReplyWait, usize, NodeId, MoveMessage)>,
}

impl KeyMoves {
    /// True if no outgoing migration is in progress.
    pub(crate) fn are_over(&self) -> bool {
        self.leaving.is_none()
    }

    /// True if the key is blocked because its owner is about to change.
    pub(crate) fn hold(&self, key: u8) -> bool {
        self.leaving
            .as_ref()
            .is_some_and(|leaving| leaving.key == key && leaving.stage != KeyMoveStage::Copying)
    }
}

/// The slot that a key stands for. The keys of a shard are spread over its slots, so that any share of these has some.
pub(crate) fn slot_of(key: u8, shards: u64) -> u16 {
    let (first, last) = placement::slots(shard_of(key), shards);
    last - (last - first) / KEYS as u16 * (u16::from(key) % KEYS as u16)
}
