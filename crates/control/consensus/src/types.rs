//! The type configuration for openraft: node ids are numbers, entries and outcomes are encoded bytes. Only [`Facts`]
//! interprets them.

use super::codec::{self, CodecError, RecordKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::fmt;

/// State replicated by Raft. It changes only through log entries, identically on every node.
pub trait Facts: Clone + Default + fmt::Debug + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The command that an entry of the Raft log carries.
    type Entry: fmt::Debug + Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The result of applying an entry: the change made, or the reason why there was none.
    type Outcome: fmt::Debug + Clone + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// Applies a committed entry. The outcome depends on the facts and the entry alone.
    fn apply(&mut self, entry: &Self::Entry) -> Self::Outcome;

    /// Returns an entry that changes nothing. Without one, a node that runs from an older copy of its file never votes again.
    #[must_use]
    fn nothing() -> Option<Self::Entry> {
        None
    }

    /// True if the [`Inbox`](crate::Inbox) may skip the state after an entry with this outcome, because a later one follows at once.
    /// Each state that it gets is a copy. `is_replayed`: a start applies the entry again.
    #[must_use]
    fn may_fold(_outcome: &Self::Outcome, _is_replayed: bool) -> bool {
        false
    }

    /// Encodes the facts for a snapshot.
    fn to_snapshot(&self) -> Result<Vec<u8>, CodecError> {
        codec::encode(RecordKind::Facts, self)
    }

    /// Decodes a snapshot of any format.
    fn from_snapshot(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode(RecordKind::Facts, bytes)
    }

    /// Encodes an entry.
    fn encode_entry(entry: &Self::Entry) -> Result<Vec<u8>, CodecError> {
        codec::encode(RecordKind::Proposal, entry)
    }

    /// Decodes an entry of any format.
    fn decode_entry(bytes: &[u8]) -> Result<Self::Entry, CodecError> {
        codec::decode(RecordKind::Proposal, bytes)
    }
}

/// The address that a Raft member had when it joined. It may have moved since; the handshake establishes identity.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberAddress {
    /// `host:port` of its Raft port.
    pub(super) address: String,
}

/// The encoded payload of a Raft entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposal(pub(super) Vec<u8>);

#[cfg(test)]
impl Proposal {
    pub(super) fn new<E: Serialize>(entry: &E) -> Result<Proposal, CodecError> {
        codec::encode(RecordKind::Proposal, entry).map(Proposal)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The encoded outcome of a Raft entry; `None` for openraft's own entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EncodedOutcome(Option<Vec<u8>>);

impl EncodedOutcome {
    pub(super) const NONE: EncodedOutcome = EncodedOutcome(None);

    pub(super) fn new<O: Serialize>(outcome: &O) -> Result<EncodedOutcome, CodecError> {
        codec::encode(RecordKind::Outcome, outcome).map(|bytes| EncodedOutcome(Some(bytes)))
    }

    pub(super) fn outcome<O: DeserializeOwned>(&self) -> Result<Option<O>, CodecError> {
        self.0.as_deref().map(|bytes| codec::decode(RecordKind::Outcome, bytes)).transpose()
    }
}

openraft::declare_raft_types!(
    /// The type configuration for openraft: the types of proposals, outcomes, node ids and addresses.
    pub(super) Types: D = Proposal, R = EncodedOutcome, NodeId = u64, Node = MemberAddress
);

/// The id of a Raft log entry: the leader that wrote it, with its term, and the index.
pub(super) type LogId = openraft::type_config::alias::LogIdOf<Types>;
/// A node's Raft vote: the term and the candidate that it voted for.
pub(super) type Vote = openraft::type_config::alias::VoteOf<Types>;
/// An entry of the Raft log: its id, and a proposal, a membership or nothing as its payload.
pub(super) type RaftLogEntry = openraft::type_config::alias::EntryOf<Types>;
/// The voters and learners of the Raft group, with the id of the log entry that set them.
pub(super) type RaftMembers = openraft::type_config::alias::StoredMembershipOf<Types>;
/// The metadata of a Raft snapshot, with the id of its last entry and the membership at that point.
pub(super) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;
/// The data of a Raft snapshot: the encoded state of the state machine.
pub(super) type SnapshotBytes = std::sync::Arc<Vec<u8>>;
/// A whole Raft snapshot: its metadata and the encoded state.
pub(super) type RaftSnapshot = openraft::type_config::alias::SnapshotOf<Types, SnapshotBytes>;
