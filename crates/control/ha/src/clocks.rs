//! Compares the nodes' times of day. Leases do not depend on them, but the expiry of keys does.

use crate::ids::{NodeId, Process};
use crate::time::{Time, TimeSpan};
use crate::topology::Topology;
use std::collections::{BTreeMap, BTreeSet};

/// The time over which the heartbeat with the shortest delay is taken.
const WINDOW: TimeSpan = TimeSpan::millis(1000);

/// One process's time of day at the origin of this node's lease clock, in milliseconds. Delays only lower it.
#[derive(Debug)]
struct ClockSamples {
    process: Process,
    /// The highest of the last window and of the present one.
    highest: [i64; 2],
    window_began: Time,
}

/// The clocks of the nodes that this one has heard, its own included.
#[derive(Debug, Default)]
pub(crate) struct NodeClocks(BTreeMap<NodeId, ClockSamples>);

impl NodeClocks {
    pub(crate) fn hear(&mut self, now: Time, process: Process, unix_ms: i64) {
        let origin = unix_ms.saturating_sub((now.0 / 1000) as i64);
        match self.0.get_mut(&process.node).filter(|known| known.process == process) {
            Some(known) if now.since(known.window_began) < WINDOW => {
                known.highest[1] = known.highest[1].max(origin)
            }
            Some(known) => (known.highest, known.window_began) = ([known.highest[1], origin], now),
            None => {
                _ = self
                    .0
                    .insert(process.node, ClockSamples { process, highest: [origin; 2], window_began: now })
            }
        }
    }

    fn origin(&self, node: NodeId) -> Option<i64> {
        self.0.get(&node).map(|known| known.highest[0].max(known.highest[1]))
    }

    /// Returns the milliseconds by which the clock of `node` is ahead of that of `other`.
    pub(crate) fn offset(&self, node: NodeId, other: NodeId) -> Option<i64> {
        Some(self.origin(node)?.saturating_sub(self.origin(other)?))
    }

    /// True if this origin, together with those of the other members that are within a second of it, is that of a majority.
    pub(crate) fn confirm(&self, topology: &Topology, me: NodeId, origin: i64) -> bool {
        let agrees = |node: &&NodeId| {
            **node == me || self.origin(**node).is_some_and(|own| own.abs_diff(origin) <= 1000)
        };
        topology.members.keys().filter(agrees).count() > topology.members.len() / 2
    }

    /// Returns the members whose clocks are more than `limit` from those of a majority. Without such a majority, and for a member
    /// that was never heard, the verdict in the topology stands.
    pub(crate) fn wrong(&self, topology: &Topology, limit: TimeSpan) -> BTreeSet<NodeId> {
        let (members, limit) = (topology.members.keys().copied(), limit.0 / 1000);
        let mut origins = Vec::from_iter(members.clone().filter_map(|node| self.origin(node)));
        origins.sort_unstable();
        let mut majorities = origins.windows(members.len() / 2 + 1);
        let has_majority = majorities.any(|all| all[0].abs_diff(all[all.len() - 1]) <= limit);
        let is_wrong = |node: &NodeId| {
            let was_wrong = topology.wrong_clocks.contains(node);
            // A clock near the limit must not change its verdict all the time.
            let limit = if was_wrong { limit / 2 } else { limit };
            self.origin(*node)
                .filter(|_| has_majority)
                .map_or(was_wrong, |origin| origin.abs_diff(origins[origins.len() / 2]) > limit)
        };
        members.filter(is_wrong).collect()
    }
}
