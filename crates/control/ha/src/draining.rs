//! The nodes that leave a cluster for good (`cluster-drain`), and the shards to which no slot may move meanwhile. The steps of a drain
//! come from `layout`.

use crate::ids::{NodeId, ShardId};
use crate::topology::{Shard, Topology};
use std::collections::BTreeSet;

/// Name of the setting that lists the nodes to drain, by their CLUSTER NODES ids.
pub const DRAIN: &str = "cluster-drain";

/// The nodes that a value of the setting names; nothing if a word of it is no id.
#[must_use]
pub fn named(value: &str) -> Option<BTreeSet<NodeId>> {
    // The first 16 digits are the node's number; the log shows only these.
    let id = |word: &str| {
        let is_id = matches!(word.len(), 16 | 40) && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(word.get(..16).filter(|_| is_id)?, 16).ok().map(NodeId)
    };
    value.split([' ', ',']).filter(|word| !word.is_empty()).map(id).collect()
}

/// The nodes and shards that `cluster-drain` removes at least. The check of an entry uses it, so all versions must derive it alike.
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_told_from_other_words() {
        assert_eq!(named(""), Some([].into()));
        assert_eq!(named("00000000000000ff, 0000000000000001"), Some([NodeId(1), NodeId(255)].into()));
        assert_eq!(named(&"A".repeat(40)), Some([NodeId(0xaaaa_aaaa_aaaa_aaaa)].into()));
        for bad in ["redis-1:6379", "ff", "é000000000000000", "+000000000000001"] {
            assert_eq!(named(bad), None, "{bad}");
        }
    }
}
