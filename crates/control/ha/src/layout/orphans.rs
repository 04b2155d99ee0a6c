//! The one move that a cluster which is made by hand makes by itself, as Redis does: a replica for a primary that has lost its own.

use super::MoveAim;
use super::draft::{DraftShard, LayoutDraft};
use super::moves::SearchLimits;
use crate::ids::{NodeId, SetVersion, ShardId};
use crate::topology::Topology;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Chooses a replica and its new shard. It comes from the shard with most replicas in sync, if that has more than `barrier`. A primary
/// that never had one gets none.
pub(crate) fn replica_for_orphan(
    topology: &Arc<Topology>,
    is_live: &dyn Fn(NodeId) -> bool,
    barrier: usize,
) -> Option<(NodeId, ShardId)> {
    let mut draft = LayoutDraft::new(topology, &BTreeSet::new(), barrier + 1, is_live);
    // The version counts from 1, and moves with each replica that comes.
    let is_orphan = |shard: &&DraftShard| {
        shard.slots > 0
            && shard.primary.is_some()
            && shard.live.len() == 1
            && topology.shards[&shard.id].version > SetVersion(1)
    };
    let orphan = draft.shards.iter().find(is_orphan)?.id;
    draft.shards.iter_mut().for_each(|shard| shard.live.retain(|node| draft.nodes[*node].is_in_sync));
    let limits = SearchLimits { aim: Some(MoveAim::Copies), hands_over: false, keeps_pins: false };
    let copies = draft.shards.iter().flat_map(|shard| shard.live.iter().map(move |node| (shard, *node)));
    let spares = copies.filter(|(shard, node)| shard.id != orphan && draft.may_leave(*node, shard, limits));
    let rank = |(shard, node): &(&DraftShard, usize)| {
        (shard.live.len(), draft.measure(shard, |other| other.id != draft.nodes[*node].id), *node)
    };
    spares.max_by_key(rank).map(|(_, node)| (draft.nodes[node].id, orphan))
}
