//! Measures the round trip to each node, and learns how long its disk takes. An answer also shows that a connection works
//! while its requests wait for that disk.

use super::RaftTransport;
use redoubt_ha::{Latency, NodeId, TimeSpan};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A node that has left this many pings unanswered is not measured any more.
const MISSED_MAX: u32 = 3;

/// The answers of one node to its last pings.
#[derive(Debug, Clone, Copy)]
pub(super) struct PeerTimes {
    /// The last two round trips. The shorter counts, because a busy process lengthens single ones.
    round_trips: [Duration; 2],
    sync: Duration,
    answered_at: Instant,
}

impl PeerTimes {
    fn round_trip(&self) -> Duration {
        self.round_trips[0].min(self.round_trips[1])
    }
}

impl RaftTransport {
    /// Records the answer to a ping that was sent at this time since `self.began`.
    pub(super) fn take_pong(&self, node: u64, sent: Duration, sync: Duration) {
        if node == self.me.lock().node {
            return;
        }
        let (round_trip, mut all) = (self.began.elapsed().saturating_sub(sent), self.peer_times.lock());
        all.retain(|_, times| self.is_recent(times));
        let before = all.get(&node).map_or(round_trip, |times| times.round_trips[1]);
        all.insert(node, PeerTimes { round_trips: [before, round_trip], sync, answered_at: Instant::now() });
    }

    fn is_recent(&self, times: &PeerTimes) -> bool {
        times.answered_at.elapsed() < self.times.ping * MISSED_MAX
    }

    /// Returns the round trip to each node that answers pings.
    pub(crate) fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        let all = self.peer_times.lock();
        let recent = all.iter().filter(|(_, times)| self.is_recent(times));
        recent.map(|(node, times)| (NodeId(*node), times.round_trip())).collect()
    }

    /// Returns the longest round trip, and the time of a sync on the slowest disk that a majority needs.
    pub(crate) fn latency(&self) -> Latency {
        let all = self.peer_times.lock();
        let recent = || all.values().filter(|times| self.is_recent(times));
        let mut syncs: Vec<Duration> =
            recent().map(|times| times.sync).chain([self.disk.sync_time()]).collect();
        syncs.sort_unstable();
        let round_trip = recent().map(PeerTimes::round_trip).max().unwrap_or_default();
        Latency { sync: TimeSpan::from(syncs[syncs.len() / 2]), round_trip: round_trip.into() }
    }
}
