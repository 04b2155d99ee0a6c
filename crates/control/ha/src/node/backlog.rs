//! The backlog that a node keeps for the other nodes of its shard. The next primary must be able to serve each a
//! partial resync; otherwise writes would wait for a full one.

use super::{HaNode, NodeEffect};
use crate::ids::{NodeId, Process};
use crate::time::Time;
use crate::topology::Shard;

/// A node that is silent or outside of the in-sync set, and lacks more than this many bytes, is not waited for: it copies everything.
const NEAR_BYTES: u64 = 32 << 20;

/// The offset that the shard's other nodes need, and the in-sync set, as last reported to replication.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BacklogNeeds {
    /// The lowest offset that another node may still ask for.
    needed: Option<u64>,
    in_sync: Vec<Process>,
}

impl HaNode {
    /// Tells replication which part of the backlog other nodes may still need, if that has changed.
    pub(super) fn keep_stream(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let shard = self.topology.shard_of(self.me().node).map(|(_, shard)| shard);
        let needed = shard.and_then(|shard| self.needed_of(now, shard));
        let in_sync = || shard.into_iter().flat_map(|shard| self.topology.current_in_sync(shard));
        let known = self.others.as_ref();
        if known.is_none_or(|known| known.needed != needed) {
            effects.push(NodeEffect::RetainBacklog(needed));
        }
        if known.is_some_and(|known| in_sync().eq(known.in_sync.iter().copied())) {
            self.others.iter_mut().for_each(|known| known.needed = needed);
            return;
        }
        let in_sync: Vec<Process> = in_sync().collect();
        effects.push(NodeEffect::SetInSync(in_sync.clone()));
        self.others = Some(BacklogNeeds { needed, in_sync });
    }

    /// Returns the lowest offset from which another node may resume. Nodes have at least the offset they last reported.
    fn needed_of(&self, now: Time, shard: &Shard) -> Option<u64> {
        let end = self.position.map_or(0, |position| position.offset);
        let offset_of = |node: &NodeId| {
            let heard = self.heard.get(node)?;
            let offset = heard.position?.offset;
            let is_there = now.since(heard.at) < self.timing.reachable;
            let is_near = is_there && end.saturating_sub(offset) <= NEAR_BYTES;
            // The offset of a silent node is out of date, while it may go on following the primary.
            let is_silent = now.since(heard.at) > self.timing.lease;
            let offset = if is_silent { offset.max(end.saturating_sub(NEAR_BYTES)) } else { offset };
            (is_near || shard.is_in_sync(heard.process)).then_some(offset)
        };
        shard.replicas.iter().filter(|node| **node != self.me().node).filter_map(offset_of).min()
    }
}
