//! The losses that a shard survives, found by trying each, and the best that any layout achieves, found by trying all.

use super::cases::NodeCase;
use std::collections::BTreeSet;

/// In the order of docs/cluster.md: writes work, copies, a node that may lead survives the loss of any other, copies on disk, the data survive the
/// loss of a zone, writes survive it, and zones.
pub(super) type Survival = [usize; 7];
pub(super) const WRITES: usize = 0;
pub(super) const COPIES: usize = 1;
pub(super) const STORED: usize = 3;
pub(super) const SURVIVES_ZONE: usize = 5;

/// The settings that say which losses a shard should survive.
#[derive(Debug, Clone, Copy)]
pub(super) struct SurvivalOracle {
    pub(super) copies: usize,
    pub(super) min_replicas: Option<usize>,
    pub(super) zones: usize,
}

/// Returns the survival that both have.
pub(super) fn common(one: Survival, other: Survival) -> Survival {
    std::array::from_fn(|at| one[at].min(other[at]))
}

pub(super) fn covers(one: Survival, other: Survival) -> bool {
    common(one, other) == other
}

impl SurvivalOracle {
    /// Returns the survival of these nodes, with `min-replicas-to-write auto` as in a shard that has its copies and no spare.
    pub(super) fn of(&self, nodes: &[NodeCase]) -> Survival {
        self.with_auto(nodes, usize::from(self.copies >= 3))
    }

    /// Returns it with `auto` as it is for so many nodes.
    pub(super) fn really_of(&self, nodes: &[NodeCase]) -> Survival {
        self.with_auto(nodes, usize::from(nodes.len() >= 3))
    }

    /// Returns it with so many replicas for `auto`.
    pub(super) fn with_auto(&self, nodes: &[NodeCase], auto: usize) -> Survival {
        let writes = |min_replicas: usize, is_lost: &dyn Fn(usize) -> bool| {
            let left = || (0..nodes.len()).filter(|node| !is_lost(*node));
            left().count() > min_replicas && left().any(|node| !nodes[node].never_leads)
        };
        let zones = BTreeSet::from_iter(nodes.iter().map(|node| node.zone));
        let has_successor = !nodes.is_empty() && (0..nodes.len()).all(|lost| writes(0, &|node| node == lost));
        // With two zones, the loss of one can end the majority of the voters.
        let should_survive =
            self.zones >= 3 && self.copies > self.min_replicas.unwrap_or(0) + 1 && !nodes.is_empty();
        let min_replicas = self.min_replicas.unwrap_or(auto);
        let survives_zone = should_survive
            && zones.iter().all(|lost| writes(min_replicas, &|node| nodes[node].zone == *lost));
        let zones = zones.len().min(self.copies).min(self.zones.max(1));
        [
            writes(self.min_replicas.unwrap_or(0), &|_| false).into(),
            nodes.len().min(self.copies),
            (has_successor && self.copies > 1).into(),
            nodes.iter().filter(|node| !node.is_cache).count().min(self.copies),
            (zones > 1).into(),
            survives_zone.into(),
            zones,
        ]
    }

    /// Returns the best survival that all shards have after any moves of spares. A spare is a node without which its shard survives as much.
    pub(super) fn reachable(&self, start: &[Vec<NodeCase>]) -> Survival {
        let (mut open, mut seen, mut best) = (vec![start.to_vec()], BTreeSet::new(), Survival::default());
        while let Some(layout) = open.pop() {
            best = best.max(layout.iter().map(|shard| self.of(shard)).reduce(common).unwrap());
            for (from, at) in
                (0..layout.len()).flat_map(|from| (0..layout[from].len()).map(move |at| (from, at)))
            {
                let mut rest = layout.clone();
                let node = rest[from].remove(at);
                for to in (0..layout.len()).filter(|_| self.of(&rest[from]) == self.of(&layout[from])) {
                    let mut next = rest.clone();
                    next[to].push(node);
                    next[to].sort();
                    next.sort();
                    open.extend(seen.insert(next.clone()).then_some(next));
                }
            }
        }
        best
    }

    /// Returns the best survival that all shards have in any division of the nodes into so many.
    pub(super) fn best(&self, nodes: &[NodeCase], shards: &mut Vec<Vec<NodeCase>>, count: usize) -> Survival {
        let Some((node, rest)) = nodes.split_first().filter(|_| shards.len() + nodes.len() >= count) else {
            let all = shards.iter().map(|shard| self.of(shard)).reduce(common);
            return all.filter(|_| shards.len() == count).unwrap_or_default();
        };
        let mut best = Survival::default();
        for shard in 0..(shards.len() + 1).min(count) {
            shards.resize(shards.len().max(shard + 1), Vec::new());
            shards[shard].push(*node);
            best = best.max(self.best(rest, shards, count));
            shards[shard].pop();
            shards.retain(|shard| !shard.is_empty());
        }
        best
    }
}
