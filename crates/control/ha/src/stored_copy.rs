//! The facts that a restarted node reads from its folder, and that let a recovery go on without a missing member
//! (docs/decisions/0042-copies.md).

use crate::event::FailoverCause;
use crate::ids::{Epoch, Incarnation, NodeId, Process, ShardId, ShardPosition};
use crate::topology::Shard;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The deployment that has written a node's data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DataWriter {
    /// The node's own deployment.
    #[default]
    Own,
    /// The files do not say: they come from a single server or an earlier version.
    Unknown,
    /// Another deployment.
    Other,
}

/// The facts that earlier processes of a node have stored about its files. The default proves nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCopy {
    /// The incarnations whose acknowledged writes are all in the files.
    pub complete: BTreeSet<Incarnation>,
    /// The bounds that the node stored when it was last a primary.
    pub absent: AbsentBounds,
}

/// The report of a member whose files cannot be loaded. It has no position until a full sync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostCopy {
    /// The last incarnation whose acknowledged writes were all in the files.
    pub incarnation: Option<Incarnation>,
    /// A position that those writes are taken to reach.
    pub at_least: ShardPosition,
    /// A position beyond which it had no write, if it has stopped cleanly.
    pub at_most: Option<ShardPosition>,
}

/// The way in which a node's settings have it store its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PersistenceKind {
    /// No persistence.
    Off,
    /// Snapshots, which may be of any age.
    Snapshots,
    /// The append-only file.
    AppendOnly,
}

/// The data that a node has, as far as they matter for its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HeldData {
    /// No data.
    Nothing,
    /// Data of this shard.
    Shard(ShardId),
    /// Data that name no shard.
    Other,
}

/// The part of a heartbeat that says what a node stores and holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageReport {
    /// Its persistence.
    pub persistence: PersistenceKind,
    /// True if its orchestrator says that the disk of a node ends with that node.
    pub is_ephemeral: bool,
    /// Its data; `None` while they load.
    pub holds: Option<HeldData>,
}

/// Upper bounds on the data of the replicas that are away. A primary sends such a replica nothing until it has removed the
/// bound from its disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsentBounds {
    /// The incarnation and the epoch of that primary.
    pub tenure: (Incarnation, Epoch),
    /// For each replica, a position beyond which it was sent nothing.
    pub positions: BTreeMap<NodeId, ShardPosition>,
}

impl AbsentBounds {
    /// Returns the bounds for exactly these replicas. One that has none in this tenure gets `end`, the end of the log.
    #[must_use]
    pub fn updated(
        &self,
        tenure: (Incarnation, Epoch),
        nodes: impl IntoIterator<Item = NodeId>,
        end: ShardPosition,
    ) -> AbsentBounds {
        let bound = |node| (node, self.of(tenure, node).unwrap_or(end));
        AbsentBounds { tenure, positions: nodes.into_iter().map(bound).collect() }
    }

    /// Returns the bound of a replica in this tenure.
    #[must_use]
    pub fn of(&self, tenure: (Incarnation, Epoch), node: NodeId) -> Option<ShardPosition> {
        self.positions.get(&node).copied().filter(|_| self.tenure == tenure)
    }
}

impl StoredCopy {
    /// Returns the process of `owner` that is listed in the in-sync set, if the files have all that it acknowledged.
    pub(crate) fn covered_member(&self, owner: NodeId, shard: &Shard) -> Option<Process> {
        let incarnation = *shard.in_sync.get(&owner)?;
        self.complete.contains(&incarnation).then_some(Process { node: owner, incarnation })
    }

    /// Returns the most that an absent replica can have, if `owner` was the last primary that has run.
    pub(crate) fn bound_of(&self, absent: NodeId, owner: NodeId, shard: &Shard) -> Option<ShardPosition> {
        // The epoch that only ends a silent primary's has no running primary.
        let is_placeholder = shard.cause == FailoverCause::AllRestarted && shard.primary.node != owner;
        let epoch = Epoch(shard.epoch.0 - u64::from(is_placeholder));
        self.absent.of((*shard.in_sync.get(&owner)?, epoch), absent)
    }

    /// True if these facts bear on the recovery of the shard.
    pub(crate) fn applies_to(&self, owner: NodeId, shard: &Shard) -> bool {
        self.covered_member(owner, shard).is_some()
            || shard.replicas.iter().any(|node| self.bound_of(*node, owner, shard).is_some())
    }
}
