//! Rule 9: a planned change of primary, as the old primary sees it. It holds new writes, waits until the successor has its
//! last offset and nothing is left unacknowledged, stops acknowledging, and only then asks for the promotion.

use crate::ids::{NodeId, Process};
use crate::message::PromotionRequest;
use crate::time::{Time, Timing};

/// The phase of a planned handover on the old primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandoverState {
    /// Writes are held; the successor is catching up.
    Draining {
        /// The successor; `None` for the first replica that catches up.
        to: Option<NodeId>,
        /// True if this node is about to stop.
        leaving: bool,
        /// Start time of the handover.
        since: Time,
    },
    /// Nothing is acknowledged any more; every heartbeat asks for the promotion.
    Surrendered {
        /// The promotion request that heartbeats carry.
        surrender: PromotionRequest,
        /// Time since which writes are held.
        since: Time,
    },
}

impl HandoverState {
    /// Returns the promotion request for the heartbeat, once there is one.
    #[must_use]
    pub fn surrender(&self) -> Option<PromotionRequest> {
        match self {
            HandoverState::Draining { .. } => None,
            HandoverState::Surrendered { surrender, .. } => Some(*surrender),
        }
    }

    /// Returns the successor, if it is named.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        match self {
            HandoverState::Draining { to, .. } => *to,
            HandoverState::Surrendered { surrender, .. } => Some(surrender.to.node),
        }
    }

    /// True if writes were held too long. The primary then resumes under a newly requested lease.
    #[must_use]
    pub fn is_overdue(&self, now: Time, timing: &Timing) -> bool {
        let (HandoverState::Draining { since, .. } | HandoverState::Surrendered { since, .. }) = self;
        now.since(*since) > timing.handover
    }

    /// Returns the `Surrendered` state that follows draining, once all writes are committed and one of `complete` (in-sync
    /// members that have everything) is an acceptable successor; `None` until then.
    #[must_use]
    pub fn surrender_to(
        &self,
        complete: impl IntoIterator<Item = Process>,
        all_committed: bool,
    ) -> Option<HandoverState> {
        let HandoverState::Draining { to, leaving, since } = *self else { return None };
        if !all_committed {
            return None;
        }
        let successor = complete.into_iter().find(|process| to.is_none_or(|node| node == process.node))?;
        Some(HandoverState::Surrendered { surrender: PromotionRequest { to: successor, leaving }, since })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;
    use crate::time::TimeSpan;

    #[test]
    fn it_waits_for_the_successor_and_for_the_last_acknowledgement() {
        let process = |node| Process { node: NodeId(node), incarnation: Incarnation(1) };
        let draining = HandoverState::Draining { to: Some(NodeId(2)), leaving: true, since: Time(0) };
        assert_eq!(draining.surrender_to([process(3)], true), None);
        assert_eq!(draining.surrender_to([process(3), process(2)], false), None);
        let next = draining.surrender_to([process(3), process(2)], true).unwrap();
        assert_eq!(next.surrender(), Some(PromotionRequest { to: process(2), leaving: true }));
        assert_eq!(next.surrender_to([process(2)], true), None);
        let timing = Timing::default();
        assert!(!next.is_overdue(Time(0).plus(timing.handover), &timing));
        assert!(next.is_overdue(Time(0).plus(timing.handover).plus(TimeSpan(1)), &timing));
    }
}
