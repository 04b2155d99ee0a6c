//! The losses that a shard survives, found by trying each, and the best that any layout achieves, found by trying all.

use super::cases::NodeCase;
use std::collections::BTreeSet;

/// True or a number for each of: writes work, copies, writes survive a node, data survive a zone, writes survive a zone, zones, copies on disk.
pub(super) type Survival = [usize; 7];
/// The index of "writes survive a zone".
pub(super) const SURVIVES_ZONE: usize = 4;
/// The index of the copies on disk. No step may lose them, but they do not make one layout better than another.
pub(super) const STORED: usize = 6;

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

impl SurvivalOracle {
    pub(super) fn of(&self, nodes: &[NodeCase]) -> Survival {
        let min_replicas =
            self.min_replicas.unwrap_or(usize::from(nodes.iter().filter(|node| !node.leaves).count() >= 3));
        let writes = |is_lost: &dyn Fn(usize) -> bool| {
            let left = || (0..nodes.len()).filter(|node| !is_lost(*node));
            left().count() > min_replicas && left().any(|node| !nodes[node].never_leads)
        };
        let zones = BTreeSet::from_iter(nodes.iter().map(|node| node.zone));
        let should_survive = writes(&|_| false) && self.copies > self.min_replicas.unwrap_or(0) + 1;
        let survives_node = should_survive && (0..nodes.len()).all(|lost| writes(&|node| node == lost));
        let survives_zone = should_survive
            && self.zones >= 3
            && zones.iter().all(|lost| writes(&|node| nodes[node].zone == *lost));
        [
            writes(&|_| false).into(),
            nodes.len().min(self.copies),
            survives_node.into(),
            (zones.len().min(self.copies).min(self.zones) > 1).into(),
            survives_zone.into(),
            zones.len().min(self.copies).min(self.zones),
            nodes.iter().filter(|node| !node.is_cache).count().min(self.copies),
        ]
    }

    /// Returns the best survival that all shards have in any roughly even layout to which replicas can move one by one. A shard keeps `least` copies,
    /// also on disk, and its successor, and on the way no shard gets worse than it is in both layouts.
    pub(super) fn reachable(&self, start: &[Vec<NodeCase>], least: usize) -> Survival {
        let each = |layout: &[Vec<NodeCase>]| Vec::from_iter(layout.iter().map(|shard| self.of(shard)));
        let leaders =
            |shard: &[NodeCase]| shard.iter().filter(|node| !node.never_leads).count().min(least).min(2);
        let stored = |shard: &[NodeCase]| shard.iter().filter(|node| !node.is_cache).count().min(least);
        let (first, mut best) = (each(start), Survival::default());
        let (mut open, mut seen) = (vec![(start.to_vec(), first.clone())], BTreeSet::new());
        while let Some((layout, lowest)) = open.pop() {
            let now = each(&layout);
            let sizes = layout.iter().map(Vec::len);
            let is_even = sizes.clone().max() <= sizes.min().map(|least| least + 2);
            if is_even && (0..now.len()).all(|at| common(first[at], now[at]) == lowest[at]) {
                best = best.max(now.into_iter().reduce(common).unwrap());
            }
            let nodes = (0..layout.len())
                .flat_map(|from| (0..layout[from].len()).map(move |at| (from, at)))
                .collect::<Vec<_>>();
            for ((from, at), to) in
                nodes.into_iter().flat_map(|node| (0..layout.len()).map(move |to| (node, to)))
            {
                let mut next = layout.clone();
                let node = next[from].remove(at);
                let keeps_writes = self.of(&next[from])[0] >= self.of(&layout[from])[0];
                let keeps_roles = leaders(&next[from]) == leaders(&layout[from])
                    && stored(&next[from]) == stored(&layout[from]);
                if next[from].len() >= least && keeps_roles && keeps_writes {
                    next[to].push(node);
                    next[to].sort();
                    let lowest = Vec::from_iter(
                        each(&next).into_iter().zip(&lowest).map(|(now, low)| common(now, *low)),
                    );
                    open.extend(seen.insert((next.clone(), lowest.clone())).then_some((next, lowest)));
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
