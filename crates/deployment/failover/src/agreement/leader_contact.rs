//! Decides which states of the deployment this node acts on, and which of them it may have learned late.

use crate::agreement::agreed_state::AgreedState;
use crate::network::peers::HaRaftGroup;
use redoubt_ha::Timing;
use redoubt_ha::node::HaNode;
use std::time::{Duration, Instant};

/// Tells whether the states that a driver offers may be late, because it has stood still or has not heard the leader.
#[derive(Default)]
pub(crate) struct LeaderContact {
    looked: Option<Instant>,
    late_until: Option<Instant>,
}

impl LeaderContact {
    /// Offers the node's state, which has this index, unless it is known to be outdated. `has_all`: no applied entry waits for the driver.
    pub(crate) fn offer_state(
        &mut self,
        agreed: &AgreedState,
        (node, group, timing): (&HaNode, &HaRaftGroup, &Timing),
        index: u64,
        has_all: bool,
    ) {
        // Raft's own entries do not come through the inbox.
        let reached = if has_all { node.standing().applied.max(index) } else { index };
        let is_behind = reached < group.leader_commit();
        if self.is_late(Instant::now(), (group.leader_heard(), is_behind), timing) {
            agreed.note_late(index);
        }
        if !is_behind {
            agreed.offer(index, node.facts(), node.topology().is_current(node.me()));
        }
    }

    /// True from a stall or a loss of the Raft leader until one lease after catching up. `is_behind`: committed entries are known to be missing.
    fn is_late(
        &mut self,
        now: Instant,
        (heard, is_behind): (Option<Duration>, bool),
        timing: &Timing,
    ) -> bool {
        let stood = self.looked.replace(now).map(|last| now - last);
        let is_late = self.late_until.is_some_and(|until| now < until);
        // The others stop waiting for this node after a lease.
        let has_gap = stood.max(heard) > Some(Duration::from(timing.lease) - timing.heartbeat.into());
        if has_gap || (is_late && is_behind) {
            // Raft messages that were queued during the gap may have an old commit index.
            self.late_until = Some(now + timing.lease.into());
        }
        has_gap || is_late
    }
}
