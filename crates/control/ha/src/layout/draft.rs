//! A layout while it is planned: the live nodes of each shard, as if every sync had completed.

use super::LayoutStep;
use super::protection::{NodeKind, Protection, ProtectionScale};
use crate::ids::{NodeId, ShardId};
use crate::topology::{MIN_REPLICAS, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member that holds a copy, or is to.
#[derive(Debug, Clone, Copy)]
pub(super) struct DraftNode {
    pub(super) id: NodeId,
    pub(super) kind: NodeKind,
    pub(super) is_live: bool,
    pub(super) is_in_sync: bool,
    /// True if it has no shard yet, so that it costs nothing to choose another.
    pub(super) is_new: bool,
    /// True if an operator has chosen its shard.
    pub(super) is_pinned: bool,
}

/// A shard. Its nodes are indexes into `LayoutDraft::nodes`.
#[derive(Debug, Clone, Default)]
pub(super) struct DraftShard {
    pub(super) id: ShardId,
    pub(super) live: Vec<usize>,
    pub(super) dead: Vec<usize>,
    /// `None` unless the primary is live.
    pub(super) primary: Option<usize>,
    pub(super) slots: usize,
    /// True if it is not part of the final layout.
    pub(super) ends: bool,
    /// True if the plan begins it.
    pub(super) is_new: bool,
}

/// Returns the number of zones of the members, without those that leave. That of a witness counts, because its vote outlasts the loss of another.
pub(super) fn count_zones(topology: &Topology, leaving: &BTreeSet<NodeId>) -> usize {
    let staying = topology.members.keys().filter(|node| !leaving.contains(node));
    BTreeSet::from_iter(staying.map(|node| topology.zone_of(*node))).len()
}

impl DraftShard {
    /// True if it has no slots yet, and can get some. One without a primary has only dead nodes or their replicas.
    pub(super) fn is_being_built(&self) -> bool {
        self.slots == 0 && self.primary.is_some()
    }
}

/// A layout, with the steps that have led to it from the topology.
#[derive(Debug, Clone)]
pub(super) struct LayoutDraft {
    pub(super) topology: Arc<Topology>,
    pub(super) scale: ProtectionScale,
    pub(super) nodes: Vec<DraftNode>,
    pub(super) shards: Vec<DraftShard>,
    /// The live nodes without a shard.
    pub(super) unplaced: Vec<usize>,
    /// The copies that a shard keeps when a replica leaves it.
    pub(super) copies_min: usize,
    /// The shards that a drain has agreed to keep; empty until they are chosen.
    pub(super) agreed_shards: BTreeSet<ShardId>,
    pub(super) steps: Vec<LayoutStep>,
    /// True if slots have to pass through a shard that is less spread than both their first and their last one.
    pub(super) has_weak_targets: bool,
    /// True if a shard with slots has given up protection for the greater need of another.
    pub(super) has_sacrifice: bool,
    /// The work that searches have spent on chains of several moves.
    pub(super) long_tries: usize,
}

impl LayoutDraft {
    /// Returns the present layout. A shard is to have `copies`, or as many as `min-replicas-to-write` needs.
    pub(super) fn new(
        topology: &Arc<Topology>,
        leaving: &BTreeSet<NodeId>,
        copies: usize,
        is_live: &dyn Fn(NodeId) -> bool,
    ) -> LayoutDraft {
        let (mut shards, mut homes) = (BTreeMap::new(), BTreeMap::new());
        for (&id, shard) in &topology.shards {
            shards.insert(id, DraftShard { id, ..DraftShard::default() });
            homes.extend(shard.replicas.iter().map(|node| (*node, id)));
        }
        for range in &topology.slots {
            shards.entry(range.shard).or_default().slots += usize::from(range.last - range.first) + 1;
        }
        let (mut nodes, mut unplaced, mut zones) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (&id, member) in topology.members.iter().filter(|(_, member)| !member.announcement.witness) {
            let (index, next_zone, is_live) = (nodes.len(), zones.len(), is_live(id));
            let kind = NodeKind {
                zone: *zones.entry(&member.announcement.zone).or_insert(next_zone),
                may_lead: topology.may_lead(id),
                stores: !topology.caches.contains(&id),
                stays: !leaving.contains(&id),
            };
            let home = homes.get(&id).map(|home| &topology.shards[home]);
            let is_in_sync = home.is_some_and(|home| home.in_sync.get(&id) == Some(&member.incarnation));
            let is_pinned = topology.pins.replicas.contains(&id);
            nodes.push(DraftNode { id, kind, is_live, is_in_sync, is_new: home.is_none(), is_pinned });
            let Some(shard) = homes.get(&id).and_then(|home| shards.get_mut(home)) else {
                unplaced.extend(is_live.then_some(index));
                continue;
            };
            if is_live { &mut shard.live } else { &mut shard.dead }.push(index);
            if is_live && is_in_sync && home.is_some_and(|home| home.primary.node == id) {
                shard.primary = Some(index);
            }
        }
        let min_replicas: Option<usize> =
            topology.settings.get(MIN_REPLICAS).and_then(|value| value.parse().ok());
        let copies = copies.max(min_replicas.unwrap_or(0) + 1);
        let zones = count_zones(topology, leaving);
        // A shard that has lost its slots and its last node has ended.
        let exists = |shard: &DraftShard| shard.slots + shard.live.len() + shard.dead.len() > 0;
        let (scale, shards) = (
            ProtectionScale::new(copies, min_replicas, zones),
            shards.into_values().filter(exists).collect(),
        );
        LayoutDraft {
            topology: Arc::clone(topology),
            scale,
            nodes,
            shards,
            unplaced,
            copies_min: copies,
            agreed_shards: BTreeSet::new(),
            steps: Vec::new(),
            has_weak_targets: false,
            has_sacrifice: false,
            long_tries: 0,
        }
    }

    pub(super) fn shard(&self, id: ShardId) -> Option<&DraftShard> {
        self.shards.iter().find(|shard| shard.id == id)
    }

    /// Returns the address by which operators know a member.
    pub(super) fn name(&self, id: NodeId) -> String {
        self.topology.members[&id].announcement.clients.clone()
    }

    pub(super) fn is_in_sync(&self, id: NodeId) -> bool {
        self.nodes.iter().any(|node| node.id == id && node.is_in_sync)
    }

    /// Returns the live nodes of a shard.
    pub(super) fn live<'d>(&'d self, shard: &'d DraftShard) -> impl Iterator<Item = &'d DraftNode> + Clone {
        shard.live.iter().map(|node| &self.nodes[*node])
    }

    /// Returns the nodes of a shard, dead ones too.
    pub(super) fn members<'d>(
        &'d self,
        shard: &'d DraftShard,
    ) -> impl Iterator<Item = &'d DraftNode> + Clone {
        shard.live.iter().chain(&shard.dead).map(|node| &self.nodes[*node])
    }

    pub(super) fn kinds<'d>(&'d self, shard: &'d DraftShard) -> impl Iterator<Item = NodeKind> + Clone {
        self.live(shard).map(|node| node.kind)
    }

    /// Returns the shards of the final layout.
    pub(super) fn kept(&self) -> impl Iterator<Item = &DraftShard> + Clone {
        self.shards.iter().filter(|shard| !shard.ends)
    }

    /// Returns the shards that have yet to give their slots away.
    pub(super) fn sources(&self) -> impl Iterator<Item = &DraftShard> {
        self.shards.iter().filter(|shard| shard.ends && shard.slots > 0)
    }

    pub(super) fn moves_slots(&self) -> bool {
        self.sources().next().is_some()
    }

    /// Returns the members that stay, dead ones too.
    pub(super) fn staying(&self) -> impl Iterator<Item = &DraftNode> + Clone {
        self.nodes.iter().filter(|node| node.kind.stays)
    }

    /// Returns the protection that the chosen live nodes of a shard give.
    pub(super) fn measure(
        &self,
        shard: &DraftShard,
        is_chosen: impl Fn(&DraftNode) -> bool + Copy,
    ) -> Protection {
        self.scale.measure(self.live(shard).filter(move |node| is_chosen(node)).map(|node| node.kind))
    }

    /// Returns a shard's protection while the leaving nodes still run.
    pub(super) fn present(&self, shard: &DraftShard) -> Protection {
        self.measure(shard, |_| true)
    }

    /// Returns a shard's protection once the leaving nodes have gone.
    pub(super) fn lasting(&self, shard: &DraftShard) -> Protection {
        self.measure(shard, |node| node.kind.stays)
    }

    /// Returns the protection that a shard offers to slots. The check of an entry lets none go to a shard that all nodes leave.
    pub(super) fn offered(&self, shard: &DraftShard) -> Protection {
        let stays = self.kinds(shard).any(|kind| kind.stays);
        if stays && shard.primary.is_some() { self.present(shard) } else { Protection::default() }
    }

    /// Returns the protection that a new shard needs, which is that of the weakest one with slots. A failure must not lower it, so while a
    /// node is dead it is the best that the members could give.
    pub(super) fn due_to_new_shards(&self) -> Protection {
        let full = self.shards.iter().filter(|shard| shard.slots > 0);
        if full.clone().any(|shard| !shard.dead.is_empty()) {
            return self.scale.measure(self.nodes.iter().map(|node| node.kind));
        }
        full.map(|shard| self.present(shard)).fold(self.scale.full, Protection::common)
    }

    /// Returns the nodes that a shard's primary can hand over to, the best first.
    pub(super) fn successors(&self, shard: &DraftShard, is_fit: impl Fn(&DraftNode) -> bool) -> Vec<usize> {
        let may_follow = |node: &usize| {
            Some(*node) != shard.primary && self.nodes[*node].kind.may_lead && is_fit(&self.nodes[*node])
        };
        let mut successors = Vec::from_iter(shard.live.iter().copied().filter(may_follow));
        successors.sort_by_key(|node| {
            let DraftNode { id, is_in_sync, .. } = &self.nodes[*node];
            (!is_in_sync, self.topology.members[id].announcement.priority, *id)
        });
        successors
    }
}
