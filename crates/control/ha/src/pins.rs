//! The slots, replicas and primaries that operators have placed, which no automatic step moves.

use crate::ids::{NodeId, ShardId};
use crate::record::record;
use std::collections::{BTreeMap, BTreeSet};

/// The setting that lets slots and primaries move by themselves.
pub const REBALANCE: &str = "cluster-auto-rebalance";
/// The setting that lets replicas move by themselves.
pub const REPLICA_MIGRATION: &str = "cluster-allow-replica-migration";

/// The placements that operators have made in a cluster that places things by itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OperatorPins {
    /// Each slot that was moved by hand, with the shard that it came from. It counts for that shard's share.
    pub slots: BTreeMap<u16, ShardId>,
    /// The nodes that CLUSTER REPLICATE has moved.
    pub replicas: BTreeSet<NodeId>,
    /// The nodes that CLUSTER FAILOVER was sent to, until another node of their shard is promoted.
    pub primaries: BTreeSet<NodeId>,
}

record!(OperatorPins { required: 1 slots, 2 replicas, 3 primaries; optional: });

impl OperatorPins {
    /// Pins slots that an operator has moved. One that is back in its first shard is free again.
    pub(crate) fn pin_slots(&mut self, (first, last): (u16, u16), from: ShardId, to: ShardId) {
        for slot in first..=last {
            if *self.slots.entry(slot).or_insert(from) == to {
                self.slots.remove(&slot);
            }
        }
    }

    pub(crate) fn release_slots(&mut self, (first, last): (u16, u16)) {
        self.slots.retain(|slot, _| !(first..=last).contains(slot));
    }

    pub(crate) fn release_node(&mut self, node: NodeId) {
        self.replicas.remove(&node);
        self.primaries.remove(&node);
    }

    /// Releases the pins that a setting is about, because an operator has switched it on.
    pub(crate) fn release_for(&mut self, setting: &str) {
        match setting {
            REBALANCE => (self.slots, self.primaries) = Default::default(),
            REPLICA_MIGRATION => self.replicas.clear(),
            _ => {}
        }
    }
}
