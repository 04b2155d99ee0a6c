//! Group commit towards a replica that acknowledges every batch: writes gather while one batch is under way.
//!
//! A batch costs both ends several system calls and a wake-up, whatever its size. Waiting for the acknowledgement adds at
//! most one round trip to a write, so it is done only while round trips are short.

use std::time::Duration;

/// The longest round trip for which writes are gathered.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(1);

/// The batch that a replica has yet to acknowledge, and whether it was quick with the last one. Times count from any
/// fixed origin.
#[derive(Clone, Copy, Debug, Default)]
pub struct SendWindow {
    /// The end offset of the oldest such batch, and the time at which it was sent.
    unacknowledged: Option<(u64, Duration)>,
    is_quick: bool,
}

impl SendWindow {
    /// True if new writes should wait for the next acknowledgement.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_quick && self.unacknowledged.is_some()
    }

    /// Records that the stream was sent up to `end`, where a command ends.
    pub fn sent(&mut self, end: u64, now: Duration) {
        self.unacknowledged.get_or_insert((end, now));
    }

    /// Records that the stream was sent up to a place that may be within a command. The replica cannot acknowledge that.
    pub fn sent_part(&mut self) {
        self.unacknowledged = None;
    }

    /// Records an acknowledgement. A late one opens the window even if it is for less than was sent.
    pub fn acknowledged(&mut self, offset: u64, now: Duration) {
        let Some((end, sent)) = self.unacknowledged else { return };
        let is_quick = now.saturating_sub(sent) <= ROUND_TRIP_MAX;
        if offset >= end {
            (self.unacknowledged, self.is_quick) = (None, is_quick);
        } else {
            self.is_quick &= is_quick;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(micros: u64) -> Duration {
        Duration::from_micros(micros)
    }

    /// Returns the window of a quick replica to which the stream was sent up to 20.
    fn full() -> SendWindow {
        let mut window = SendWindow::default();
        window.sent(10, at(0));
        assert!(!window.is_full(), "no round trip is known yet");
        window.acknowledged(10, at(100));
        window.sent(20, at(200));
        assert!(window.is_full());
        window
    }

    #[test]
    fn writes_wait_until_the_batch_is_acknowledged() {
        let mut window = full();
        window.acknowledged(15, at(250));
        assert!(window.is_full());
        window.acknowledged(20, at(300));
        assert!(!window.is_full());
    }

    #[test]
    fn writes_do_not_wait_for_a_distant_replica() {
        let mut window = full();
        for round in 1..5 {
            window.acknowledged(10 + 10 * round, at(5000 * round));
            window.sent(20 + 10 * round, at(5000 * round));
            assert!(!window.is_full());
        }
    }

    #[test]
    fn the_rest_of_a_command_is_never_held_back_for_good() {
        let (mut cut, mut late) = (full(), full());
        cut.sent_part();
        late.acknowledged(10, at(1_000_000));
        assert!(!cut.is_full() && !late.is_full());
    }
}
