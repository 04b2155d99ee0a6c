//! Decides when the target has caught up far enough for the handover, during which clients wait for one more round. No I/O.

use std::time::Duration;

/// A round that takes no longer than this is followed by the handover.
const SHORT_ROUND: Duration = Duration::from_millis(10);
/// Rounds in a row without progress after which more would not help.
const STALLED_ROUNDS: usize = 2;
/// The same for rounds that take longer than clients can wait.
const HOPELESS_ROUNDS: usize = 20;

/// The step after a round of sending changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CatchUpStep {
    Again,
    HandOver,
    /// Clients write faster than the target applies it.
    GiveUp,
}

/// The progress of the rounds in which a target gets the changes of the round before.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    shortest: Option<Duration>,
    /// Rounds since one was clearly shorter than all before.
    stalled: usize,
}

impl CatchUp {
    /// Returns the step after a round that has taken this long. `limit`: the longest time that clients can wait.
    pub(super) fn after(&mut self, round: Duration, limit: Duration) -> CatchUpStep {
        if self.shortest.is_none_or(|shortest| round < shortest * 9 / 10) {
            *self = CatchUp { shortest: Some(round), stalled: 0 };
        } else {
            self.stalled += 1;
        }
        if round < SHORT_ROUND || (round <= limit && self.stalled >= STALLED_ROUNDS) {
            CatchUpStep::HandOver
        } else if self.stalled >= HOPELESS_ROUNDS {
            CatchUpStep::GiveUp
        } else {
            CatchUpStep::Again
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of rounds of these lengths, in milliseconds, after which they end, and how.
    fn end(rounds: impl IntoIterator<Item = u64>) -> Option<(usize, CatchUpStep)> {
        let mut catch_up = CatchUp::default();
        let steps =
            rounds.into_iter().map(|ms| catch_up.after(Duration::from_millis(ms), Duration::from_secs(1)));
        (1..).zip(steps).find(|(_, step)| *step != CatchUpStep::Again)
    }

    #[test]
    fn rounds_go_on_while_they_get_shorter() {
        assert_eq!(end([3]), Some((1, CatchUpStep::HandOver)));
        assert_eq!(end([4000, 900, 950, 300, 40, 9, 1]), Some((6, CatchUpStep::HandOver)));
        assert_eq!(end([30; 50]), Some((3, CatchUpStep::HandOver)));
        assert_eq!(end([1500; 50]), Some((21, CatchUpStep::GiveUp)));
    }
}
