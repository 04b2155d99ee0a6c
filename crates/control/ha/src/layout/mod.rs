//! The final layout of a cluster, and the steps towards it (docs/decisions/0061-layout-plan.md).
//!
//! A [`LayoutPlan`] is a function of its [`LayoutInputs`]. Each node derives it again when they have changed, and only its first step is
//! taken. The Raft leader moves the replicas, and each primary its own slots and role.
//!
//! In the examples each word is a shard that is to have two copies, and each letter is the zone of a node. The first node is the primary, and
//! a capital letter is a node that leaves.
//!
//! | Step | Example | Reason |
//! |---|---|---|
//! | a placement | `a b` and a new `b` become `ab b` | A new node goes where it adds most protection. |
//! | `Move`, for copies | `aba a` becomes `aa ab` | The second shard has lost its replica, and the first has a spare. |
//! | `Move`, for zones | `aab bb` becomes `ab bba` | The second shard is in one zone. |
//! | `Move`, to a new shard | `abb aab` becomes `ab ab ba` | Two spares fill a shard. The slots are evened out when it is complete. |
//! | `HandOver` | in `bac aa` the second node takes over | Its primary is the node that the other shard needs, and only a replica can move. |
//! | `Empty` | `ab aB` becomes `aba` | Three nodes fill only one shard. The second gives its slots away, and then its node moves. |
//!
//! A shard with slots ends only in a drain. One that has lost a node takes a spare, or waits for one.

mod cost;
mod draft;
mod invariants;
mod moves;
mod orphans;
mod protection;
mod search;
mod shards;
mod slots;
#[cfg(test)]
mod tests;
mod text;

pub use crate::agreed_layout::{AgreedLayout, LayoutInputs, LayoutSettings};
pub(crate) use orphans::replica_for_orphan;

use crate::ids::{NodeId, ShardId};
use crate::topology::Topology;
use draft::{DraftShard, LayoutDraft};
use shards::DrainObstacle;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The purpose of a step, from the least urgent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MoveAim {
    /// Shards of equal size, or equally many primaries in each zone.
    Evenness,
    /// Copies of a shard in more zones.
    Zones,
    /// Copies that a shard lacks, or a shard for a node that has none.
    Copies,
}

/// A step towards the final layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LayoutStep {
    /// A replica goes to another shard, or begins one.
    Move { node: NodeId, to: ShardId, aim: MoveAim },
    /// A shard gets another primary.
    HandOver { shard: ShardId, to: NodeId, aim: MoveAim },
    /// A shard gives all its slots to those that stay.
    Empty(ShardId),
}

/// The final layout of a cluster with the steps that lead to it, or the reason why there is none.
#[derive(Debug)]
pub struct LayoutPlan {
    inputs: LayoutInputs,
    leaving: BTreeSet<NodeId>,
    start: LayoutDraft,
    end: LayoutDraft,
    obstacle: Option<DrainObstacle>,
}

impl From<LayoutInputs> for LayoutPlan {
    fn from(inputs: LayoutInputs) -> LayoutPlan {
        let LayoutInputs { topology, settings, absent, .. } = &inputs;
        let (leaving, drain) = (topology.draining(), inputs.drain());
        let copies =
            if drain.as_ref().is_some_and(|drain| !drain.has_replicas) { 1 } else { settings.copies };
        let mut start = LayoutDraft::new(topology, &leaving, copies, &|node| !absent.contains(&node));
        let has_formed = (1..=topology.shards.len() as u64).contains(&topology.shard_count());
        let (end, obstacle) = if let Some(drain) = drain {
            start.agreed_shards = drain.kept;
            start.drained(topology.kept_shards as usize)
        } else if has_formed {
            (start.balanced(*settings), None)
        } else {
            (start.clone(), None)
        };
        let plan = LayoutPlan { inputs, leaving, start, end, obstacle };
        // Debug builds only: every node derives the same plan, so all of them would end.
        debug_assert_eq!(plan.violation(), None, "in {plan:?}");
        plan
    }
}

impl LayoutPlan {
    /// Plans the layout from one node's settings, and from the nodes that it hears.
    #[must_use]
    pub fn new(
        topology: &Arc<Topology>,
        settings: LayoutSettings,
        is_live: impl Fn(NodeId) -> bool,
    ) -> LayoutPlan {
        LayoutInputs::observed(topology, settings, is_live).into()
    }

    /// Returns all that the plan was derived from.
    #[must_use]
    pub fn inputs(&self) -> &LayoutInputs {
        &self.inputs
    }

    /// Returns the plan that would hold if this node were drained too, with at least so many shards. Nothing changes by that.
    #[must_use]
    pub fn with_drain_of(&self, node: NodeId, shards_min: usize) -> LayoutPlan {
        self.inputs.with_drain_of(node, shards_min).into()
    }

    /// Returns the settings that hold for all nodes.
    #[must_use]
    pub fn settings(&self) -> LayoutSettings {
        self.inputs.settings
    }

    /// Returns the topology from which the plan begins.
    pub(crate) fn topology(&self) -> &Topology {
        &self.start.topology
    }

    /// True if a member counts as a copy.
    pub(crate) fn counts(&self, node: NodeId) -> bool {
        !self.inputs.absent.contains(&node)
    }

    /// True if nodes are to leave.
    #[must_use]
    pub fn drains(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// True if this member is to leave.
    #[must_use]
    pub fn leaves(&self, node: NodeId) -> bool {
        self.leaving.contains(&node)
    }

    /// Returns the copies that a shard must keep in each step.
    #[must_use]
    pub fn copies(&self) -> usize {
        self.end.copies_min
    }

    /// Returns the shard for each live node that has none. These come before all other steps.
    pub(crate) fn placements(&self) -> Vec<(ShardId, NodeId)> {
        let nodes = self.end.kept().flat_map(|shard| self.end.live(shard).map(|node| (shard.id, node)));
        nodes.filter(|(_, node)| node.is_new).map(|(shard, node)| (shard, node.id)).collect()
    }

    /// Returns the steps in their order.
    pub(crate) fn steps(&self) -> &[LayoutStep] {
        if self.start.unplaced.is_empty() { &self.end.steps } else { &[] }
    }

    /// Returns a node that has to be in sync before the first step.
    pub(crate) fn awaited(&self) -> Option<NodeId> {
        match *self.steps().first()? {
            LayoutStep::Move { node, .. } => self.awaited_for_move(node),
            LayoutStep::HandOver { to, .. } => (!self.start.is_in_sync(to)).then_some(to),
            LayoutStep::Empty(_) => None,
        }
    }

    /// A node stays until the others of its shard are in sync. One that has just moved also waits for its own sync, so that a chain cannot
    /// outrun its syncs.
    fn awaited_for_move(&self, node: NodeId) -> Option<NodeId> {
        let draft = &self.start;
        let shard = draft.shard(self.topology().shard_of(node)?.0).filter(|shard| shard.slots > 0)?;
        let others = draft.measure(shard, |other| other.id != node);
        let others_in_sync = draft.measure(shard, |other| other.id != node && other.is_in_sync);
        let may_go = others_in_sync.covers(others) && (self.drains() || draft.is_in_sync(node));
        if may_go { None } else { self.lagging(shard) }
    }

    /// Returns a live node of a shard that is not in sync.
    fn lagging(&self, shard: &DraftShard) -> Option<NodeId> {
        self.start.live(shard).find(|node| !node.is_in_sync).map(|node| node.id)
    }

    /// Returns the nodes that a shard's primary should hand over to now because nodes leave, the best first.
    #[must_use]
    pub fn successors(&self, id: ShardId) -> Vec<NodeId> {
        let Some(shard) = self.start.shard(id).filter(|_| self.drains()) else { return Vec::new() };
        if let Some(&LayoutStep::HandOver { shard, to, .. }) = self.steps().first()
            && shard == id
        {
            return Vec::from_iter(self.awaited().is_none().then_some(to));
        }
        let leaves = shard.primary.is_some_and(|primary| !self.start.nodes[primary].kind.stays);
        let Some(end) = self.end.shard(id).filter(|end| leaves && !end.ends) else { return Vec::new() };
        let remains = |id| self.end.live(end).any(|node| node.id == id);
        let successors =
            self.start.successors(shard, |node| node.kind.stays && node.is_in_sync && remains(node.id));
        successors.into_iter().map(|node| self.start.nodes[node].id).collect()
    }

    /// Returns the number of shards with which a drain that lacks memory could go on, if it can keep one more.
    #[must_use]
    pub fn one_more_shard(&self) -> Option<usize> {
        let count = self.end.kept().count() + 1;
        let is_possible = self.end.steps.iter().any(|step| matches!(step, LayoutStep::Empty(_)))
            && self.start.drained(count).1.is_none();
        is_possible.then_some(count)
    }

    /// Returns the number of leaving nodes that cannot be stopped yet.
    #[must_use]
    pub fn needed(&self) -> usize {
        self.leaving.iter().filter(|node| self.needs(**node)).count()
    }

    /// True if a leaving node cannot be stopped yet. All are needed for as long as steps are left, since the drain ends with them.
    pub(crate) fn needs(&self, node: NodeId) -> bool {
        !self.end.steps.is_empty() || !self.start.unplaced.is_empty() || self.is_needed_by_its_shard(node)
    }

    /// True if a leaving node leads its shard, or if the nodes that stay there have yet to catch up.
    fn is_needed_by_its_shard(&self, node: NodeId) -> bool {
        let Some((id, shard)) = self.topology().shard_of(node) else { return false };
        let (Some(start), Some(end)) =
            (self.start.shard(id).filter(|start| start.slots > 0), self.end.shard(id))
        else {
            return false;
        };
        let present = self.start.present(start);
        let left = self.start.measure(start, |other| other.is_in_sync && other.kind.stays);
        shard.primary.node == node
            || start.primary.is_none()
            || !left.covers(present.common(self.end.lasting(end)))
            || left.copies < present.copies.min(self.copies())
            || (present.takes_writes && !left.takes_writes)
    }
}

/// Chooses a shard for each of these new members, unless it comes with the shard that it belongs in.
pub(crate) fn place(
    topology: &Topology,
    settings: LayoutSettings,
    arrivals: &[(NodeId, Option<ShardId>)],
    is_live: impl Fn(NodeId) -> bool,
) -> Vec<(ShardId, NodeId)> {
    if arrivals.is_empty() {
        // As nearly always, and the controller asks at every step.
        return Vec::new();
    }
    let exists = |id: &ShardId| {
        topology.shards.get(id).is_some_and(|shard| !shard.replicas.is_empty() || topology.has_slots(*id))
    };
    let mut placed =
        Vec::from_iter(arrivals.iter().filter_map(|(node, home)| Some((home.filter(exists)?, *node))));
    let mut ahead = topology.clone();
    placed.iter().for_each(|(id, node)| _ = ahead.shard_mut(*id).replicas.insert(*node));
    let has_arrived = |node| arrivals.iter().any(|(new, _)| *new == node);
    let counts = |node| has_arrived(node) || (is_live(node) && topology.shard_of(node).is_some());
    placed.extend(LayoutPlan::new(&Arc::new(ahead), settings, counts).placements());
    placed
}
