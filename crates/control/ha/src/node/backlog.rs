//! The backlog that a node keeps for the other nodes of its shard. Any node may become the primary that a member returns to, or may
//! have to name its own writes that the others lack.

use super::{HaNode, NodeEffect};
use crate::ids::{NodeId, Process, ShardPosition};
use crate::time::{Time, TimeSpan};
use crate::topology::Shard;
use std::collections::BTreeMap;

/// A member may lose the writes of this time in a crash, with `appendfsync everysec`. They are kept up to so many bytes.
const UNSYNCED: (TimeSpan, u64) = (TimeSpan::millis(2000), 16 << 20);

/// The part of this node's stream that another member is known to have.
#[derive(Debug)]
struct SharedPrefix {
    /// The offset that it will still have after a crash.
    stored: u64,
    /// The next value of `stored`, and the time at which it was reported.
    next: (u64, Time),
    reported: u64,
}

impl SharedPrefix {
    fn advance(&mut self, offset: u64, at: Time) {
        if at.since(self.next.1) >= UNSYNCED.0 {
            (self.stored, self.next) = (self.next.0, (offset, at));
        }
        self.reported = offset;
    }
}

/// The offsets that the shard's other nodes have, and the last instructions to replication.
#[derive(Debug, Default)]
pub(super) struct BacklogNeeds {
    prefixes: BTreeMap<NodeId, SharedPrefix>,
    needed: Option<Option<u64>>,
    in_sync: Option<Vec<Process>>,
}

impl HaNode {
    /// Tells replication which part of the backlog other nodes may still need, if that has changed.
    pub(super) fn keep_stream(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let topology = self.topology.clone();
        let shard = topology.shard_of(self.me().node).map(|(_, shard)| shard);
        // A restarted node keeps the stream of its files until it knows its shard.
        if let Some(own) = self.reported.filter(|_| shard.is_some() || topology.is_current(self.me())) {
            self.others.prefixes.retain(|node, _| shard.is_some_and(|shard| shard.replicas.contains(node)));
            let needed = shard.and_then(|shard| {
                shard.replicas.iter().filter_map(|node| self.needed_by(now, *node, shard, own)).min()
            });
            if self.others.needed.replace(needed) != Some(needed) {
                effects.push(NodeEffect::RetainBacklog(needed));
            }
        }
        let in_sync = || shard.into_iter().flat_map(|shard| topology.current_in_sync(shard));
        if self.others.in_sync.as_ref().is_none_or(|known| in_sync().ne(known.iter().copied())) {
            effects.push(NodeEffect::SetInSync(self.others.in_sync.insert(in_sync().collect()).clone()));
        }
    }

    /// Returns the offset from which the stream is kept for a member; `None` if it lacks so much that it will copy everything.
    fn needed_by(&mut self, now: Time, node: NodeId, shard: &Shard, own: ShardPosition) -> Option<u64> {
        if node == self.me().node {
            return None;
        }
        let (heard, budget) = (self.heard.get(&node), self.status.backlog_max);
        let prefix = self.others.prefixes.entry(node).or_insert(SharedPrefix {
            stored: 0,
            next: (0, now),
            reported: own.offset,
        });
        match heard.and_then(|heard| Some((heard.position?, heard.at))) {
            Some((theirs, at)) if theirs.epoch == own.epoch => {
                prefix.advance(theirs.offset.min(own.offset), at)
            }
            // The streams of two epochs may have branched at any offset.
            Some((theirs, _)) => prefix.reported = prefix.reported.min(theirs.offset),
            None => {}
        }
        let (reported, oldest) = (prefix.reported.min(own.offset), own.offset.saturating_sub(budget));
        let wanted = prefix.stored.clamp(reported.saturating_sub(UNSYNCED.1), reported).max(oldest);
        match heard.filter(|heard| shard.is_in_sync(heard.process)) {
            // The offset of a silent node is out of date, while it may go on following the primary.
            Some(heard) if now.since(heard.at) > self.timing.lease || heard.position.is_none() => {
                Some(wanted)
            }
            Some(_) => Some(wanted.min(reported)),
            None => (reported >= oldest).then_some(wanted),
        }
    }
}
