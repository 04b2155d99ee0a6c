//! Identifiers of nodes, processes, shards, epochs and positions. Each kind of number has its own type.

use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl $name {
            /// Returns the next higher number.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Identifies a node for as long as it has its data directory. Never reused: a node that loses its disk gets a new
    /// id.
    NodeId
}
number! {
    /// Generation number of the data in a node's memory. Grows at every process start and before every full resync
    /// (rule 6).
    Incarnation
}
number! {
    /// A shard: one set of copies with one primary. A deployment in HA mode has one, number 0.
    ShardId
}
number! {
    /// Counts the primaries of a shard. A fencing token: a node that has seen a newer epoch refuses everything from an
    /// older one.
    Epoch
}
number! {
    /// Counts the changes of a shard's in-sync set, so that an offer to enter it ends with the next change.
    SetVersion
}
number! {
    /// Counts controllers. Two Raft leaders may share a term; two controllers never share a mandate.
    Mandate
}

/// One incarnation of a node: the unit that holds data, leads, and belongs to an in-sync set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Process {
    /// The node.
    pub node: NodeId,
    /// The node's incarnation.
    pub incarnation: Incarnation,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.node, self.incarnation)
    }
}

/// A position in a shard's replication stream: everything up to `offset`, the last of it written in `epoch`.
///
/// The epoch is that of the last record held, not of the stream that is followed: a follower that has just turned to a
/// new primary but lacks older records must not outrank who has them. So, of two positions, the higher one holds
/// everything acknowledged that the lower one holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct ShardPosition {
    /// The epoch whose primary wrote the last record held; 0 when there is none.
    pub epoch: Epoch,
    /// Bytes of the replication stream held.
    pub offset: u64,
}

impl fmt::Display for ShardPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.offset, self.epoch)
    }
}
