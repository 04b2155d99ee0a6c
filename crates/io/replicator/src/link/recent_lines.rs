//! Keeps quick attempts to reach the primary from flooding the log.

use std::time::{Duration, Instant};

/// Attempts that go alike are logged once in this time.
const INTERVAL: Duration = Duration::from_secs(1);

/// The subjects of the lines that attempts have logged lately.
#[derive(Default)]
pub(crate) struct RecentLines(Vec<(String, Instant)>);

impl RecentLines {
    /// True if a line about this subject is due, which then counts as logged.
    pub(super) fn is_new(&mut self, subject: String, now: Instant) -> bool {
        self.0.retain(|(_, logged)| now - *logged < INTERVAL);
        let is_new = self.0.iter().all(|(known, _)| *known != subject);
        self.0.extend(is_new.then_some((subject, now)));
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_that_go_alike_are_logged_once_a_second() {
        let (mut lines, start) = (RecentLines::default(), Instant::now());
        let attempts = [(0, "a"), (20, "a"), (60, "b"), (999, "a"), (1000, "a"), (1020, "b")];
        let logged =
            attempts.map(|(ms, subject)| lines.is_new(subject.into(), start + Duration::from_millis(ms)));
        assert_eq!(logged, [true, false, true, false, true, false]);
    }
}
