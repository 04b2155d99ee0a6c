//! The rules that every plan keeps.

use super::{LayoutPlan, LayoutStep};

impl LayoutPlan {
    /// Returns a rule that this plan breaks.
    pub(super) fn violation(&self) -> Option<&'static str> {
        let (start, end, pins) = (&self.start, &self.end, &self.topology().pins);
        for (at, _) in end.nodes.iter().enumerate().filter(|(_, node)| node.is_live) {
            let places = end.shards.iter().flat_map(|shard| &shard.live).chain(&end.unplaced);
            if places.filter(|node| **node == at).count() != 1 {
                return Some("each live node has one place");
            }
        }
        for step in end.steps.iter().filter(|_| !self.drains()) {
            match step {
                LayoutStep::Empty(_) => return Some("only a drain takes all slots from a shard"),
                LayoutStep::Move { node, .. } if pins.replicas.contains(node) => {
                    return Some("only a drain moves a pinned replica");
                }
                LayoutStep::Move { .. } if !self.inputs.settings.moves_replicas => {
                    return Some("replicas move only if they may");
                }
                LayoutStep::Move { .. } | LayoutStep::HandOver { .. } => {}
            }
        }
        // No step is taken before the new nodes have their shards.
        for last in end.kept().filter(|shard| shard.slots > 0 && start.unplaced.is_empty()) {
            let (had, has) = (start.present(start.shard(last.id)?), end.present(last));
            if has.copies < had.copies.min(self.copies()) || (had.takes_writes && !has.takes_writes) {
                return Some("a shard with slots keeps its copies and its writes");
            }
        }
        None
    }
}
