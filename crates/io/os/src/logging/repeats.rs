//! Limits how often the same line is logged, so that a fault in a loop neither fills the disk nor buries the other lines.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The time for which repetitions are counted together.
const WINDOW: Duration = Duration::from_secs(10);
/// The most copies of one warning in a window. Notices, such as that of a finished save, repeat for good reasons and may come more often.
const WARNINGS_MAX: u64 = 5;
const NOTICES_MAX: u64 = 200;
/// The most different lines that a window counts, and the most bytes of each that are compared.
const TEXTS_MAX: usize = 1000;
const COMPARED_BYTES: usize = 1000;

/// The counts of the lines in the present window.
#[derive(Default)]
pub(super) struct RepeatedLines {
    began: Option<Instant>,
    /// For each text, the copies that were logged and those that were left out.
    counts: HashMap<String, (u64, u64)>,
    /// The lines that earlier windows have left out, and their numbers.
    unreported: Vec<(String, u64)>,
}

impl RepeatedLines {
    /// Counts a line. Returns false if it is to be left out.
    pub(super) fn admit(&mut self, now: Instant, mut text: String, is_warning: bool) -> bool {
        self.end_window_if_over(now);
        self.began.get_or_insert(now);
        text.truncate(text.floor_char_boundary(COMPARED_BYTES));
        if self.counts.len() >= TEXTS_MAX && !self.counts.contains_key(&text) {
            return true;
        }
        let (logged, left_out) = self.counts.entry(text).or_default();
        let is_admitted = *logged < if is_warning { WARNINGS_MAX } else { NOTICES_MAX };
        *(if is_admitted { logged } else { left_out }) += 1;
        is_admitted
    }

    fn end_window_if_over(&mut self, now: Instant) {
        if self.began.take_if(|began| now.duration_since(*began) >= WINDOW).is_some() {
            let repeated =
                std::mem::take(&mut self.counts).into_iter().filter(|(_, (_, left_out))| *left_out > 0);
            let room = TEXTS_MAX.saturating_sub(self.unreported.len());
            self.unreported.extend(repeated.map(|(text, (_, left_out))| (text, left_out)).take(room));
        }
    }

    /// Returns the lines that windows which are over have left out, with their numbers, and the time until the present one ends.
    pub(super) fn take_report(&mut self, now: Instant) -> (Vec<(String, u64)>, Option<Duration>) {
        self.end_window_if_over(now);
        (std::mem::take(&mut self.unreported), self.began.map(|began| (began + WINDOW).duration_since(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_warning_is_counted_and_hides_no_other() {
        let (mut lines, start) = (RepeatedLines::default(), Instant::now());
        assert_eq!((0..500).filter(|_| lines.admit(start, "again".into(), true)).count(), 5);
        assert!(lines.admit(start, "another".into(), true));
        assert_eq!(lines.take_report(start), (Vec::new(), Some(WINDOW)));
        assert!(lines.admit(start + WINDOW, "again".into(), true));
        assert_eq!(lines.take_report(start + 2 * WINDOW), (vec![("again".into(), 495)], None));
    }
}
