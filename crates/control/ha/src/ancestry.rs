//! The ancestry of a shard's epochs: the position from which each of them has begun (docs/decisions/0065-ancestry-of-epochs.md).
//!
//! Positions are ordered by their epoch first, which is wrong for an epoch that a later primary has passed over. For example, the
//! primary of epoch 2 begins at offset 90 of epoch 1, and writes up to 95 without an acknowledgement. The primary of epoch 3 never got
//! those writes. It begins at offset 100 of epoch 1, and acknowledges all up to there. If all nodes stop now, a copy at `95@2` lacks
//! acknowledged writes that one at `100@1` has. So a recovery counts it as `90@1`.

use crate::event::FailoverCause;
use crate::ids::{Epoch, ShardPosition};
use crate::record::record;
use std::collections::{BTreeMap, BTreeSet};

/// The number of epochs whose start is kept. A copy of an earlier epoch ranks below all copies of those.
const EPOCHS_KEPT: usize = 32;

/// The starts of a shard's last epochs. An epoch without one continues the epoch before it, as after a handover.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EpochAncestry {
    /// For each epoch, the position of its primary when that took over.
    starts: BTreeMap<Epoch, ShardPosition>,
    /// The present epoch, until its start is known. Its primary gets no lease meanwhile.
    awaited: Option<Epoch>,
    /// True from a CLUSTER FAILOVER TAKEOVER until the shard has a primary that runs.
    is_taken_over: bool,
    /// The epochs that such a command has begun.
    takeovers: BTreeSet<Epoch>,
}

record!(EpochAncestry { required: 1 starts, 2 awaited, 3 is_taken_over, 4 takeovers; optional: });

impl EpochAncestry {
    /// Notes that an epoch has got a primary. One that has been handed the role has all of the epoch before.
    pub(crate) fn begin(&mut self, epoch: Epoch, cause: FailoverCause) {
        let continues =
            matches!(cause, FailoverCause::First | FailoverCause::Planned | FailoverCause::Unwritable);
        self.awaited = (!continues).then_some(epoch);
        self.is_taken_over &= !continues;
        if self.is_taken_over {
            self.takeovers.insert(epoch);
        }
        if self.takeovers.len() > EPOCHS_KEPT {
            self.takeovers.pop_first();
        }
    }

    /// Notes that an operator has made the deployment go on without its majority.
    pub(crate) fn take_over(&mut self) {
        self.is_taken_over = true;
    }

    pub(crate) fn is_takeover(&self, epoch: Epoch) -> bool {
        self.takeovers.contains(&epoch)
    }

    /// True if the primary of this epoch has yet to tell its start.
    pub(crate) fn awaits(&self, epoch: Epoch) -> bool {
        self.awaited == Some(epoch)
    }

    /// Stores the start of the awaited epoch.
    pub(crate) fn store_start(&mut self, epoch: Epoch, start: ShardPosition) {
        assert!(self.awaits(epoch), "an epoch has one start");
        // Data from outside of the deployment may name any epoch.
        self.starts.insert(epoch, ShardPosition { epoch: start.epoch.min(previous(epoch)), ..start });
        if self.starts.len() > EPOCHS_KEPT {
            self.starts.pop_first();
        }
        (self.awaited, self.is_taken_over) = (None, false);
    }

    /// Returns the position in an earlier epoch up to which a copy at `position` reaches.
    fn parent(&self, position: ShardPosition) -> ShardPosition {
        let continued = ShardPosition { epoch: previous(position.epoch), ..position };
        self.starts.get(&position.epoch).copied().unwrap_or(continued)
    }

    /// Returns the position that a copy counts for in the history of the epoch `present`. A copy of an abandoned epoch counts up to
    /// the point where its history and the present one part.
    pub(crate) fn counted(&self, present: Epoch, position: ShardPosition) -> ShardPosition {
        if position.epoch > present || self.starts.is_empty() {
            return position;
        }
        let (mut copy, mut history) = (position, ShardPosition { epoch: present, offset: u64::MAX });
        while copy.epoch != history.epoch {
            let later = if copy.epoch > history.epoch { &mut copy } else { &mut history };
            *later = self.parent(*later);
        }
        // Any data of this deployment rank above none, and above those of another.
        let least = ShardPosition { epoch: Epoch(1), offset: 0 };
        if copy == position { position } else { copy.min(history).max(least) }
    }
}

fn previous(epoch: Epoch) -> Epoch {
    Epoch(epoch.0.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A log, as the epoch of each record.
    type Log = Vec<u64>;

    fn position(log: &[u64]) -> ShardPosition {
        ShardPosition { epoch: Epoch(log.last().copied().unwrap_or(0)), offset: log.len() as u64 }
    }

    proptest! {
        /// Each primary takes over with any part of an earlier one's log, or is handed all of the last one's.
        #[test]
        fn a_copy_that_has_more_of_the_present_history_ranks_higher(
            epochs in prop::collection::vec((any::<bool>(), any::<[prop::sample::Index; 2]>(), 0..4usize), 1..7)
        ) {
            let (mut ancestry, mut logs) = (EpochAncestry::default(), vec![vec![1, 1, 1]]);
            for (number, (is_handover, [parent, length], writes)) in (2..).zip(epochs) {
                let mut log: Log = if is_handover { logs.last().unwrap() } else { parent.get(&logs) }.clone();
                ancestry.begin(Epoch(number), if is_handover { FailoverCause::Planned } else { FailoverCause::Restarted });
                if !is_handover {
                    log.truncate(1 + length.index(log.len()));
                    ancestry.store_start(Epoch(number), position(&log));
                }
                log.extend(vec![number; writes]);
                logs.push(log);
            }
            let shared = |copy: &[u64]| copy.iter().zip(logs.last().unwrap()).take_while(|(one, other)| one == other).count();
            let rank = |copy: &[u64]| ancestry.counted(Epoch(logs.len() as u64), position(copy));
            let copies = Vec::from_iter(logs.iter().flat_map(|log| (0..=log.len()).map(|length| &log[..length])));
            for (one, other) in copies.iter().flat_map(|one| copies.iter().map(move |other| (one, other))) {
                prop_assert!(shared(one) <= shared(other) || rank(one) > rank(other), "{one:?} and {other:?} of {logs:?}");
            }
        }
    }

    #[test]
    fn the_ancestry_does_not_grow_with_the_epochs() {
        let mut ancestry = EpochAncestry::default();
        for epoch in (2..1000).map(Epoch) {
            ancestry.take_over();
            ancestry.begin(epoch, FailoverCause::AllRestarted);
            ancestry.store_start(epoch, ShardPosition::default());
        }
        assert_eq!((ancestry.starts.len(), ancestry.takeovers.len()), (EPOCHS_KEPT, EPOCHS_KEPT));
    }
}
