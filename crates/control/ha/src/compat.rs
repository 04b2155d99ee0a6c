//! Deprecated names and wrappers, which keep programs compiling that were written against earlier versions.

use crate::group::GroupStep;
use crate::ids::{NodeId, ShardId};
use crate::layout::{self, LayoutInputs, LayoutPlan, LayoutSettings, LayoutStep, MoveAim};
use crate::placement::{SlotTransfer, shard_at_address, unplaced};
use crate::release::ReplyWait;
use crate::topology::{SHARDS, Shard, SlotAssignment, Topology};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The name of [`GroupStep`] in earlier versions.
#[deprecated(note = "it is called `GroupStep` now")]
pub type Step = GroupStep;

/// The name of [`ReplyWait`] in earlier versions.
#[deprecated(note = "it is called `ReplyWait` now")]
pub type Held = ReplyWait;

impl LayoutPlan {
    /// True if [`LayoutPlan::new`] would return this plan again.
    #[deprecated(note = "compare `LayoutPlan::inputs`")]
    pub fn is_for(
        &self,
        topology: &Arc<Topology>,
        settings: LayoutSettings,
        is_live: impl Fn(NodeId) -> bool,
    ) -> bool {
        LayoutInputs::observed(topology, settings, is_live) == *self.inputs()
    }
}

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

/// True if the check of an entry in control format 3 takes a shard for one that a drain ends.
pub(crate) fn ends_in_format_3(topology: &Topology, id: ShardId, copies: usize) -> bool {
    DrainPlan::new(topology, copies).shards.contains(&id)
}

/// The nodes and shards that `cluster-drain` removes at least. No plan uses it. Entries of control format 3 are checked by
/// it, so all versions must derive it alike.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainPlan {
    /// Members that are to leave.
    pub nodes: BTreeSet<NodeId>,
    /// Shards that give away their slots, because too few nodes are left for all.
    pub shards: BTreeSet<ShardId>,
    /// Copies that each of the others can have then.
    pub(crate) copies: usize,
    /// The number of shards that stay.
    pub kept: usize,
}

impl DrainPlan {
    /// Derives the plan from the topology. `wanted` is the desired number of copies per shard.
    #[must_use]
    pub fn new(topology: &Topology, wanted: usize) -> DrainPlan {
        let nodes = topology.draining();
        let slots = |id: ShardId| -> u64 {
            let own = topology.slots.iter().filter(|range| range.shard == id);
            own.map(|range| u64::from(range.last - range.first) + 1).sum()
        };
        let stay = |shard: &Shard| shard.replicas.difference(&nodes).count();
        let (mut full, empty): (Vec<_>, Vec<_>) = topology
            .shards
            .iter()
            .map(|(&id, shard)| (stay(shard), slots(id), id))
            .partition(|one| one.1 > 0);
        if nodes.is_empty() || full.is_empty() {
            return DrainPlan::default();
        }
        let left = topology.members.len() - nodes.len();
        // Counting drained nodes would raise the copies per shard after each emptied shard, and the plan would empty another.
        let is_drained = |node: &&NodeId| topology.shard_of(**node).is_some_and(|(id, _)| slots(id) == 0);
        let usable = topology.members.len() - nodes.iter().filter(is_drained).count();
        let copies = wanted.min(usable / full.len()).clamp(1, left.max(1));
        // Those with fewest copies first, and then those that have given away most.
        full.sort_unstable();
        let surplus = full.len().saturating_sub((left / copies).max(1));
        let lost = full.iter().filter(|(staying, ..)| *staying == 0).count();
        let least = (topology.kept_shards as usize).min(left).clamp(1, full.len());
        let kept = (full.len() - surplus.max(lost)).max(least);
        let going = full.iter().take(full.len() - kept);
        let shards = going.chain(&empty).map(|(_, _, id)| *id).collect();
        DrainPlan { nodes, shards, copies: copies.min(left / kept).max(1), kept }
    }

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
