//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::draining::DrainPlan;
use crate::group::GroupStep;
use crate::ids::{NodeId, ShardId};
use crate::layout::{self, LayoutPlan, LayoutSettings, LayoutStep, MoveAim};
use crate::placement::{SlotTransfer, shard_at_address, unplaced};
use crate::release::ReplyWait;
use crate::topology::{SHARDS, SlotAssignment, Topology};

/// The name of [`GroupStep`] in earlier versions.
#[deprecated(note = "it is called `GroupStep` now")]
pub type Step = GroupStep;

/// The name of [`ReplyWait`] in earlier versions.
#[deprecated(note = "it is called `ReplyWait` now")]
pub type Held = ReplyWait;

/// Returns the first step of a plan if it is the move of a replica that can begin now.
fn first_move(plan: &LayoutPlan) -> Option<(NodeId, ShardId, MoveAim)> {
    let LayoutStep::Move { node, to, aim } = *plan.steps().first()? else { return None };
    plan.awaited().is_none().then_some((node, to, aim))
}

/// Returns a replica and the shard that it should move to, so that fewer copies of one shard share a zone.
#[must_use]
#[deprecated(note = "the controller moves a replica only if its shard keeps the copies that it should have")]
pub fn replica_move(topology: &Topology, _may_leave_one: bool) -> Option<(NodeId, ShardId)> {
    let plan = LayoutPlan::new(&topology.clone().into(), LayoutSettings::new(2, false, true), |_| true);
    first_move(&plan).map(|(node, to, _)| (node, to))
}

/// Chooses a spare replica, and a shard that lacks one or that it begins.
#[must_use]
#[deprecated(note = "the controller takes its steps from one plan of the layout")]
pub fn use_spare(
    topology: &Topology,
    live: impl Fn(NodeId) -> bool,
    wanted: usize,
    _draining: &DrainPlan,
) -> Option<(NodeId, ShardId)> {
    // The result has never depended on `cluster-shards`, nor on whether slots are dealt out yet.
    let mut cluster = topology.clone();
    cluster.settings.insert(SHARDS.into(), cluster.shards.len().min(2).to_string());
    if cluster.slots.is_empty() {
        let founded = cluster.shards.iter().filter(|(_, shard)| !shard.replicas.is_empty());
        cluster.slots = (0..)
            .zip(founded)
            .map(|(slot, (id, _))| SlotAssignment { first: slot, last: slot, shard: *id })
            .collect();
    }
    let plan = LayoutPlan::new(&cluster.into(), LayoutSettings::new(wanted, true, true), |node| {
        live(node) && topology.shard_of(node).is_some()
    });
    first_move(&plan).filter(|(.., aim)| *aim == MoveAim::Copies).map(|(node, to, _)| (node, to))
}

/// In a manually managed cluster, chooses a replica for a primary that has lost its own.
#[must_use]
#[deprecated(note = "the controller takes its steps from one plan of the layout")]
pub fn replica_for_orphan(
    topology: &Topology,
    live: impl Fn(NodeId) -> bool,
    barrier: usize,
) -> Option<(NodeId, ShardId)> {
    layout::replica_for_orphan(&topology.clone().into(), &live, barrier)
}

/// Chooses a shard for each unassigned member. A member with the address of another node gets that node's shard.
#[must_use]
#[deprecated(note = "the controller takes its steps from one plan of the layout")]
pub fn newcomers(topology: &Topology, live: impl Fn(NodeId) -> bool) -> Vec<(ShardId, NodeId)> {
    let arrivals = Vec::from_iter(unplaced(topology).map(|node| (node, shard_at_address(topology, node))));
    layout::place(topology, LayoutSettings::new(2, false, false), &arrivals, live)
}

/// Returns the automatic moves out of a shard whose targets are ready for them.
#[doc(hidden)]
#[must_use]
#[deprecated(note = "use `LayoutPlan::transfers_from`")]
pub fn transfers_from(
    topology: &Topology,
    from: ShardId,
    wanted: usize,
    rebalances: bool,
) -> Vec<SlotTransfer> {
    LayoutPlan::new(&topology.clone().into(), LayoutSettings::new(wanted, rebalances, true), |_| true)
        .transfers_from(from)
}

impl DrainPlan {
    fn layout(&self, topology: &Topology) -> Option<LayoutPlan> {
        let settings = LayoutSettings::new(self.copies, false, true);
        (!self.nodes.is_empty()).then(|| LayoutPlan::new(&topology.clone().into(), settings, |_| true))
    }

    /// Returns the nodes that a shard's primary should hand over to.
    #[must_use]
    #[deprecated(note = "a drain takes its steps from one plan of the layout")]
    pub fn successors(&self, topology: &Topology, id: ShardId) -> Vec<NodeId> {
        self.layout(topology).map(|plan| plan.successors(id)).unwrap_or_default()
    }

    /// Number of draining nodes that cannot be stopped yet without losing keys or copies.
    #[must_use]
    #[deprecated(note = "a drain takes its steps from one plan of the layout")]
    pub fn needed(&self, topology: &Topology) -> usize {
        self.layout(topology).map_or(0, |plan| plan.needed())
    }
}
