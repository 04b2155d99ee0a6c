//! The shards that a drain ends, as control format 3 has derived them. Stored entries of that format are checked by this, so the
//! result must never change. No plan uses it.

use crate::ids::{NodeId, ShardId};
use crate::topology::{Shard, Topology};

/// True if a drain empties this shard. `wanted` is the desired number of copies per shard.
pub(crate) fn ends(topology: &Topology, shard: ShardId, wanted: usize) -> bool {
    let nodes = topology.draining();
    let slots = |id: ShardId| -> u64 {
        let own = topology.slots.iter().filter(|range| range.shard == id);
        own.map(|range| u64::from(range.last - range.first) + 1).sum()
    };
    let stay = |shard: &Shard| shard.replicas.difference(&nodes).count();
    let (mut full, empty): (Vec<_>, Vec<_>) =
        topology.shards.iter().map(|(&id, shard)| (stay(shard), slots(id), id)).partition(|one| one.1 > 0);
    if nodes.is_empty() || full.is_empty() {
        return false;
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
    going.chain(&empty).any(|(_, _, id)| *id == shard)
}
