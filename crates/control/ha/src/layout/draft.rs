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
    /// The least protection with which a move has left it.
    pub(super) lowest: Option<Protection>,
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
    pub(super) steps: Vec<LayoutStep>,
    /// True if slots have to pass through a shard that is less spread than both their first and their last one.
    pub(super) has_weak_targets: bool,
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
        let staying = nodes.iter().filter(|node| node.kind.stays);
        let zones = BTreeSet::from_iter(staying.map(|node| node.kind.zone)).len();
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
            steps: Vec::new(),
            has_weak_targets: false,
            long_tries: 0,
        }
    }

    pub(super) fn shard(&self, id: ShardId) -> Option<&DraftShard> {
        self.shards.iter().find(|shard| shard.id == id)
    }

    /// Returns the slots that count for a shard. One that an operator has moved counts for the shard that it came from.
    pub(super) fn share(&self, id: ShardId) -> usize {
        let pins = self.topology.pins.slots.iter();
        let pins = pins.filter(|(_, origin)| self.shard(**origin).is_some());
        let received = pins.clone().filter(|(slot, _)| self.topology.owner_of(**slot) == Some(id)).count();
        self.shard(id).map_or(0, |shard| shard.slots) + pins.filter(|(_, origin)| **origin == id).count()
            - received
    }

    /// Returns the shards of the final layout.
    pub(super) fn kept(&self) -> impl Iterator<Item = &DraftShard> + Clone {
        self.shards.iter().filter(|shard| !shard.ends)
    }

    /// Returns the shards that have yet to give their slots away.
    pub(super) fn sources(&self) -> impl Iterator<Item = &DraftShard> {
        self.shards.iter().filter(|shard| shard.ends && shard.slots > 0)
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
        let nodes = shard.live.iter().map(|node| &self.nodes[*node]);
        self.scale.measure(nodes.filter(move |node| is_chosen(node)).map(|node| node.kind))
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
        let stays = shard.live.iter().any(|node| self.nodes[*node].kind.stays);
        if stays && shard.primary.is_some() { self.present(shard) } else { Protection::default() }
    }

    /// Returns the protection that all shards with slots have while the leaving nodes still run.
    pub(super) fn weakest(&self) -> Protection {
        let full = self.shards.iter().filter(|shard| shard.slots > 0);
        full.map(|shard| self.present(shard)).fold(self.scale.full, Protection::common)
    }

    /// True if a shard gives up something for another's greater need, and gets it back later on the way to `end`. Whether writes
    /// survive a zone is left out, since they cannot while a shard passes through three copies.
    pub(super) fn lends_on_the_way_to(&self, end: &LayoutDraft) -> bool {
        end.kept().filter(|shard| shard.slots > 0).any(|last| {
            let first = self.shard(last.id).map(|first| self.present(first)).unwrap_or_default();
            let due = Protection { survives_zone: false, ..first.common(end.lasting(last)) };
            last.lowest.is_some_and(|lowest| !lowest.covers(due))
        })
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
