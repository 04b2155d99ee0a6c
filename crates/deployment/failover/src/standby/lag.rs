//! The lag of a standby, from samples of its source's replication offset. No I/O.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Most samples that are kept. Beyond it the lag is overestimated.
const SAMPLES_MAX: usize = 3600;

/// The offsets of the source that this node has not reached, with the times at which the source had them.
pub(super) struct LagMeter {
    ahead: VecDeque<(Instant, u64)>,
    /// This node has all that the source had at this time.
    complete_at: Option<Instant>,
    began: Instant,
}

impl LagMeter {
    pub(super) fn new(now: Instant) -> LagMeter {
        LagMeter { ahead: VecDeque::new(), complete_at: None, began: now }
    }

    /// Notes the source's offset at a time, and this node's present offset in the same stream.
    pub(super) fn sample(&mut self, at: Instant, source: u64, own: u64) {
        // The offsets of a source that has restarted may be lower.
        self.ahead.retain(|(_, offset)| *offset <= source);
        self.ahead.truncate(SAMPLES_MAX);
        self.ahead.push_back((at, source));
        while let Some((at, _)) = self.ahead.pop_front_if(|(_, offset)| *offset <= own) {
            self.complete_at = Some(at);
        }
    }

    /// Returns the time for which writes may be missing here. It grows while the source is silent.
    pub(super) fn lag(&self, now: Instant) -> Duration {
        now - self.complete_at.unwrap_or(self.began)
    }

    /// False until an offset was reached. The lag is only a lower bound until then.
    pub(super) fn is_known(&self) -> bool {
        self.complete_at.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_the_age_of_the_last_offset_that_was_reached() {
        let start = Instant::now();
        let (at, mut meter) = (|second| start + Duration::from_secs(second), LagMeter::new(start));
        for (second, source, own, lag) in
            [(1, 10, 10, 0), (2, 20, 10, 1), (3, 30, 15, 2), (4, 40, 30, 1), (5, 7, 7, 0)]
        {
            meter.sample(at(second), source, own);
            assert_eq!(meter.lag(at(second)).as_secs(), lag, "at {second}");
        }
        assert_eq!(meter.lag(at(65)).as_secs(), 60);
    }
}
