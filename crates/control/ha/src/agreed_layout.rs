//! The inputs of a cluster's plan, and the part of them that the nodes agree on beside the topology.
//!
//! Two primaries that plan from different inputs can send their slots to the same shard. So the Raft leader decides which nodes count and
//! which settings hold, and commits that with the final owner of each slot that has to move. Until the first such entry,
//! each node goes by its own settings and by the nodes that it hears.

use crate::ids::{NodeId, ShardId};
use crate::pins::{REBALANCE, REPLICA_MIGRATION};
use crate::record::record;
use crate::topology::{Departure, SlotAssignment, Topology};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The setting with the number of replicas that each shard is to have.
const REPLICAS: &str = "cluster-replicas-per-shard";

/// The settings of a layout that the topology does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LayoutSettings {
    /// `cluster-replicas-per-shard`, and the primary.
    pub copies: usize,
    /// `cluster-auto-rebalance`.
    pub rebalances: bool,
    /// `cluster-allow-replica-migration`.
    pub moves_replicas: bool,
}

impl LayoutSettings {
    /// Returns the settings, in the order of their fields.
    #[must_use]
    pub fn new(copies: usize, rebalances: bool, moves_replicas: bool) -> LayoutSettings {
        LayoutSettings { copies, rebalances, moves_replicas }
    }

    /// Returns the settings that hold. A value of CONFIG SET comes first, then that of most members, and last this node's own.
    pub(crate) fn resolved(self, topology: &Topology, agreed: Option<&AgreedLayout>) -> LayoutSettings {
        let value = |name: &str| topology.settings.get(name).map(String::as_str);
        let is_on = |name, otherwise| match value(name) {
            Some("auto") => topology.shard_count() > 0,
            Some(word) => word == "yes",
            None => otherwise,
        };
        let replicas = value(REPLICAS).and_then(|count| count.parse::<usize>().ok());
        LayoutSettings {
            copies: replicas.map_or(self.copies, |count| count.saturating_add(1)),
            rebalances: is_on(REBALANCE, agreed.map_or(self.rebalances, |agreed| agreed.rebalances)),
            moves_replicas: is_on(
                REPLICA_MIGRATION,
                agreed.map_or(self.moves_replicas, |agreed| agreed.moves_replicas),
            ),
        }
    }
}

/// The Raft leader's decisions about the layout of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgreedLayout {
    /// `cluster-auto-rebalance` and `cluster-allow-replica-migration`, as most members have them.
    pub(crate) rebalances: bool,
    pub(crate) moves_replicas: bool,
    /// The members that are silent or unfit.
    pub(crate) absent: BTreeSet<NodeId>,
    /// The replicas that run, but have been outside of their in-sync set for too long.
    pub(crate) unsynced: BTreeSet<NodeId>,
    /// The final owners of the slots that have to move, in the order of the slots. Some may have arrived.
    pub(crate) final_owners: Vec<SlotAssignment>,
    /// The drain for which those owners were chosen.
    pub(crate) drain: Option<AgreedDrain>,
}

/// The choices of a drain. It keeps to them while the same members are to stay with the same number of copies, because slots would otherwise move twice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AgreedDrain {
    pub(crate) staying: BTreeSet<NodeId>,
    pub(crate) copies: usize,
    /// False if the cluster ran without replicas when the drain began.
    pub(crate) has_replicas: bool,
    /// The shards that keep slots; empty until they are chosen.
    pub(crate) kept: BTreeSet<ShardId>,
}

record!(AgreedLayout { required: 1 rebalances, 2 moves_replicas, 3 absent, 4 unsynced, 5 final_owners, 6 drain; optional: });

impl AgreedLayout {
    /// True if all these slots are to end in this shard.
    pub(crate) fn assigns(&self, (first, last): (u16, u16), shard: ShardId) -> bool {
        let own = self.final_owners.iter().filter(|range| range.shard == shard);
        (first..=last).all(|slot| own.clone().any(|range| (range.first..=range.last).contains(&slot)))
    }

    /// Returns each slot that has not reached its final owner, with that owner.
    pub(crate) fn pending(&self, topology: &Topology) -> Vec<(u16, ShardId)> {
        let slots = self
            .final_owners
            .iter()
            .flat_map(|range| (range.first..=range.last).map(|slot| (slot, range.shard)));
        slots.filter(|(slot, shard)| topology.owner_of(*slot) != Some(*shard)).collect()
    }
}

/// All that a [`LayoutPlan`](crate::layout::LayoutPlan) is derived from.
#[derive(Debug, Clone)]
pub struct LayoutInputs {
    pub(crate) topology: Arc<Topology>,
    pub(crate) settings: LayoutSettings,
    /// The members that count as no copy.
    pub(crate) absent: BTreeSet<NodeId>,
    pub(crate) agreed: Option<Arc<AgreedLayout>>,
}

impl PartialEq for LayoutInputs {
    /// Topologies are compared by their addresses, because each entry makes a new one.
    fn eq(&self, other: &LayoutInputs) -> bool {
        let LayoutInputs { topology, settings, absent, agreed } = other;
        Arc::ptr_eq(topology, &self.topology)
            && (settings, absent, agreed) == (&self.settings, &self.absent, &self.agreed)
    }
}

impl LayoutInputs {
    pub(crate) fn agreed(
        topology: &Arc<Topology>,
        agreed: &Arc<AgreedLayout>,
        own: LayoutSettings,
    ) -> LayoutInputs {
        // A drain waits for the sync of each node that stays, however long that takes.
        let leaving = topology.draining();
        let is_awaited = |node| !leaving.is_empty() && !leaving.contains(&node);
        let is_live =
            |node| !agreed.absent.contains(&node) && (is_awaited(node) || !agreed.unsynced.contains(&node));
        let observed = LayoutInputs::observed(topology, own.resolved(topology, Some(agreed)), is_live);
        LayoutInputs { agreed: Some(Arc::clone(agreed)), ..observed }
    }

    pub(crate) fn observed(
        topology: &Arc<Topology>,
        settings: LayoutSettings,
        is_live: impl Fn(NodeId) -> bool,
    ) -> LayoutInputs {
        let absent = topology.members.keys().copied().filter(|node| !is_live(*node)).collect();
        LayoutInputs { topology: Arc::clone(topology), settings, absent, agreed: None }
    }

    /// Returns the choices of the drain so far, if there is one.
    pub(crate) fn drain(&self) -> Option<AgreedDrain> {
        let (topology, leaving, copies) = (&self.topology, self.topology.draining(), self.settings.copies);
        if leaving.is_empty() || topology.slots.is_empty() {
            return None;
        }
        let staying =
            BTreeSet::from_iter(topology.members.keys().copied().filter(|node| !leaving.contains(node)));
        let agreed = self.agreed.as_ref().and_then(|agreed| agreed.drain.clone());
        let first = || AgreedDrain {
            staying: staying.clone(),
            copies,
            has_replicas: has_replicas(topology, &leaving),
            kept: BTreeSet::new(),
        };
        Some(agreed.filter(|drain| drain.staying == staying && drain.copies == copies).unwrap_or_else(first))
    }

    /// Returns the inputs that would hold if this node were drained too, and the drain kept at least so many shards.
    pub(crate) fn with_drain_of(&self, node: NodeId, shards_min: usize) -> LayoutInputs {
        let mut topology = Topology::clone(&self.topology);
        topology.departures.insert(node, Departure::Removed);
        topology.kept_shards = topology.kept_shards.max(shards_min as u64);
        LayoutInputs { topology: Arc::new(topology), ..self.clone() }
    }
}

/// False if a drain is not to merge shards for the sake of replicas, because the cluster runs without. In one that is made by hand a
/// shard may have a second node only to replace the first. So a third of the shards need two that stay.
fn has_replicas(topology: &Topology, leaving: &BTreeSet<NodeId>) -> bool {
    if topology.shard_count() > 0 {
        return topology.shards.values().any(|shard| topology.counted(shard).count() > 1);
    }
    let full = topology.shards.iter().filter(|(id, _)| topology.has_slots(**id));
    let counts = full.map(|(_, shard)| shard.replicas.difference(leaving).count()).filter(|count| *count > 0);
    3 * counts.clone().filter(|count| *count > 1).count() >= counts.count()
}
