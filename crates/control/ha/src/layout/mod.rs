//! The final layout of a cluster, and the steps towards it (docs/decisions/0061-layout-plan.md).
//!
//! [`LayoutPlan::new`] is a function of the topology, three settings and the live nodes. Each node derives it again
//! when one of them has changed. The Raft leader moves the replicas, and each primary its own slots and role.

mod cost;
mod draft;
mod improve;
mod moves;
mod orphans;
mod protection;
mod search;
mod shards;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use orphans::replica_for_orphan;

use crate::ids::{NodeId, ShardId};
use crate::placement::{SlotTransfer, even_out};
use crate::spread::primary_move;
use crate::topology::Topology;
use draft::{DraftShard, LayoutDraft};
use shards::DrainObstacle;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The settings of a layout that the topology does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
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
}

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
    settings: LayoutSettings,
    leaving: BTreeSet<NodeId>,
    start: LayoutDraft,
    end: LayoutDraft,
    obstacle: Option<DrainObstacle>,
}

impl LayoutPlan {
    /// Plans the layout.
    #[must_use]
    pub fn new(
        topology: &Arc<Topology>,
        settings: LayoutSettings,
        is_live: impl Fn(NodeId) -> bool,
    ) -> LayoutPlan {
        let (leaving, is_automatic) = (topology.draining(), topology.shard_count() > 0);
        let drains = !leaving.is_empty() && !topology.slots.is_empty();
        let copies = if drains && !has_replicas(topology, &leaving) { 1 } else { settings.copies };
        let start = LayoutDraft::new(topology, &leaving, copies, &is_live);
        let (end, obstacle) = if drains {
            let aim = if is_automatic { MoveAim::Zones } else { MoveAim::Copies };
            match start.drained(topology.kept_shards as usize, aim) {
                Ok(end) => (end, None),
                Err((obstacle, end)) => (*end, Some(obstacle)),
            }
        } else if is_automatic && topology.shards.len() as u64 >= topology.shard_count() {
            let rebalances = settings.rebalances && topology.shard_count() > 1;
            let mut end = start.grown(LayoutSettings { rebalances, ..settings });
            if rebalances && end.steps.is_empty() && end.nodes.iter().all(|node| node.is_live) {
                let handover = primary_move(topology, |node| !topology.wrong_clocks.contains(&node));
                end.steps.extend(handover.map(|(to, shard)| LayoutStep::HandOver {
                    shard,
                    to,
                    aim: MoveAim::Evenness,
                }));
            }
            (end, None)
        } else {
            (start.clone(), None)
        };
        LayoutPlan { settings, leaving, start, end, obstacle }
    }

    /// True if [`LayoutPlan::new`] would return this plan again.
    pub fn is_for(
        &self,
        topology: &Arc<Topology>,
        settings: LayoutSettings,
        is_live: impl Fn(NodeId) -> bool,
    ) -> bool {
        Arc::ptr_eq(topology, &self.start.topology)
            && settings == self.settings
            && self.start.nodes.iter().all(|node| node.is_live == is_live(node.id))
    }

    /// True if some slots are for a while less protected than both now and in the end.
    fn has_weak_phase(&self) -> bool {
        self.end.has_weak_targets || self.start.lends_on_the_way_to(&self.end)
    }

    /// Returns the topology from which the plan begins.
    pub(crate) fn topology(&self) -> &Topology {
        &self.start.topology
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
        let nodes =
            self.end.kept().flat_map(|shard| shard.live.iter().map(|node| (shard.id, self.end.nodes[*node])));
        nodes.filter(|(_, node)| node.is_new).map(|(shard, node)| (shard, node.id)).collect()
    }

    /// Returns the steps in their order.
    pub(crate) fn steps(&self) -> &[LayoutStep] {
        if self.start.unplaced.is_empty() { &self.end.steps } else { &[] }
    }

    /// Returns a node that has to be in sync before the first step.
    pub(crate) fn awaited(&self) -> Option<NodeId> {
        let draft = &self.start;
        match *self.steps().first()? {
            LayoutStep::Move { node, .. } => {
                let is_home = |shard: &&DraftShard| shard.live.iter().any(|own| draft.nodes[*own].id == node);
                let shard = draft.shards.iter().find(is_home).filter(|shard| shard.slots > 0)?;
                // A node that has just moved goes on only with its data, so that a chain cannot outrun its syncs.
                self.lagging(shard).filter(|_| {
                    let in_sync = draft.measure(shard, |other| other.is_in_sync && other.id != node);
                    !in_sync.covers(draft.measure(shard, |other| other.id != node))
                        || draft.nodes.iter().any(|own| own.id == node && !own.is_in_sync && !self.drains())
                })
            }
            LayoutStep::HandOver { to, .. } => {
                draft.nodes.iter().any(|node| node.id == to && !node.is_in_sync).then_some(to)
            }
            LayoutStep::Empty(_) => None,
        }
    }

    /// Returns a live node of a shard that is not in sync.
    fn lagging(&self, shard: &DraftShard) -> Option<NodeId> {
        shard
            .live
            .iter()
            .map(|node| self.start.nodes[*node])
            .find(|node| !node.is_in_sync)
            .map(|node| node.id)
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
        let remains = |id| end.live.iter().any(|node| self.end.nodes[*node].id == id);
        let successors =
            self.start.successors(shard, |node| node.kind.stays && node.is_in_sync && remains(node.id));
        successors.into_iter().map(|node| self.start.nodes[node].id).collect()
    }

    /// Returns all moves of slots that are due, also those whose targets are not ready.
    #[must_use]
    pub fn transfers(&self) -> Vec<SlotTransfer> {
        let ending =
            BTreeSet::from_iter(self.end.shards.iter().filter(|shard| shard.ends).map(|shard| shard.id));
        if !self.drains() && !self.settings.rebalances {
            return Vec::new();
        }
        let mut all = even_out(&self.start.topology, &ending);
        all.retain(|(_, from, _)| !self.drains() || ending.contains(from));
        all
    }

    /// True if slots that are due to go from one shard to another may do so now.
    fn is_ready_for(&self, from: ShardId, to: ShardId) -> bool {
        let (Some(source), Some(target), Some(end)) =
            (self.start.shard(from), self.start.shard(to), self.end.shard(to))
        else {
            return false;
        };
        let in_sync = self.start.measure(target, |node| node.is_in_sync);
        let (offered, due) =
            (self.start.offered(target), self.start.present(source).common(self.end.lasting(end)));
        let is_next = matches!(self.steps().first(), Some(&LayoutStep::Empty(shard)) if shard == from);
        let may_be_weak =
            self.end.has_weak_targets && is_next && offered.copies >= due.copies.min(self.copies());
        source.primary.is_some()
            && in_sync.takes_writes
            && offered.takes_writes
            && in_sync.covers(self.start.present(source).common(offered))
            && (may_be_weak || in_sync.covers(due))
            && (self.drains() || in_sync.copies >= self.start.present(source).copies)
            && self.start.topology.check_target(from, to, self.copies()).is_ok()
    }

    /// True if a move of slots that has begun is still wanted, and its target still ready. One that evens the slots out may go on below
    /// the difference at which it would begin.
    #[must_use]
    pub fn goes_on(&self, from: ShardId, to: ShardId) -> bool {
        let (Some(source), Some(target)) = (self.end.shard(from), self.end.shard(to)) else { return false };
        let is_wanted = match self.drains() {
            true => source.ends,
            false => self.settings.rebalances && self.start.share(from) > self.start.share(to),
        };
        is_wanted && !target.ends && self.is_ready_for(from, to)
    }

    /// Returns the moves out of a shard whose targets are ready.
    #[must_use]
    pub fn transfers_from(&self, from: ShardId) -> Vec<SlotTransfer> {
        let mut own = self.transfers();
        own.retain(|(_, source, to)| *source == from && self.is_ready_for(from, *to));
        own
    }

    /// Returns the number of shards with which a drain that lacks memory could go on, if it can keep one more.
    #[must_use]
    pub fn one_more_shard(&self) -> Option<usize> {
        let count = self.end.kept().count() + 1;
        let is_possible = self.end.steps.iter().any(|step| matches!(step, LayoutStep::Empty(_)))
            && self.start.drained(count, MoveAim::Copies).is_ok();
        is_possible.then_some(count)
    }

    /// Returns the number of leaving nodes that cannot be stopped yet.
    #[must_use]
    pub fn needed(&self) -> usize {
        self.leaving.iter().filter(|node| self.needs(**node)).count()
    }

    /// True if a leaving node cannot be stopped yet. All are needed for as long as steps are left, since the drain ends with them.
    pub(crate) fn needs(&self, node: NodeId) -> bool {
        let home = self.start.topology.shard_of(node);
        let is_own_work_left = home.and_then(|(id, shard)| {
            let (start, end) = (self.start.shard(id).filter(|start| start.slots > 0)?, self.end.shard(id)?);
            let in_sync = self.start.measure(start, |other| other.is_in_sync && other.kind.stays);
            let present = self.start.present(start);
            Some(
                shard.primary.node == node
                    || start.primary.is_none()
                    || !in_sync.covers(present.common(self.end.lasting(end)))
                    || in_sync.copies < present.copies.min(self.copies())
                    || (present.takes_writes && !in_sync.takes_writes),
            )
        });
        !self.end.steps.is_empty() || !self.start.unplaced.is_empty() || is_own_work_left == Some(true)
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
