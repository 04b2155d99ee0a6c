//! The queue between the threads that log and the one thread that writes the lines. A full pipe or a hung disk holds up only that one.

use redoubt_locks::{Condvar, Mutex};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// The most bytes that the queue keeps. Beyond that it drops its oldest lines, because the last ones explain a crash.
const CAPACITY_BYTES: usize = 1 << 20;

/// The time that a thread leaves to the writer after it has queued a line, while the log keeps up. A line is then written before its
/// thread goes on, as in Redis, and survives even a SIGKILL that follows.
const HEAD_START: Duration = Duration::from_millis(5);
/// A write that takes this long shows a slow log. No thread gives a head start for the time of `DISTRUST` then.
const SLOW_WRITE: Duration = Duration::from_millis(20);
const DISTRUST: Duration = Duration::from_secs(60);

/// The lines that wait for the writer, and what is known of its speed.
#[derive(Default)]
struct QueueState {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The numbers of lines that have been queued, and of those that have been written or dropped.
    queued: u64,
    done: u64,
    dropped: u64,
    /// The start of the write that is under way.
    writing_since: Option<Instant>,
    /// The end of the last write that was slow.
    slow_at: Option<Instant>,
}

impl QueueState {
    fn keeps_up(&self) -> bool {
        self.writing_since.is_none_or(|since| since.elapsed() < HEAD_START)
            && self.slow_at.is_none_or(|at| at.elapsed() > DISTRUST)
    }
}

/// A bounded queue of log lines, which counts those that it drops.
#[derive(Default)]
pub(super) struct LineQueue {
    state: Mutex<QueueState>,
    has_lines: Condvar,
    has_progress: Condvar,
}

impl LineQueue {
    pub(super) fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        state.lines.push_back(line.to_vec());
        state.bytes += line.len();
        state.queued += 1;
        while state.bytes > CAPACITY_BYTES && state.lines.len() > 1 {
            state.bytes -= state.lines.pop_front().map_or(0, |oldest| oldest.len());
            state.dropped += 1;
            state.done += 1;
        }
        self.has_lines.notify_one();
        if state.keeps_up() {
            let own = state.queued;
            self.has_progress.wait_while_for(&mut state, |state| state.done < own, HEAD_START);
        }
    }

    /// Waits until all queued lines are written, or for `limit`. Returns false in the second case.
    pub(super) fn flush(&self, limit: Duration) -> bool {
        let mut state = self.state.lock();
        let last = state.queued;
        self.has_progress.wait_while_for(&mut state, |state| state.done < last, limit);
        state.done >= last
    }

    /// Returns the number of lines that found no room, or could not be written.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    /// Writes the next line, for which it waits at most `within`, or else without a limit. Returns true if that has succeeded and no
    /// other line waits.
    pub(super) fn write_next(&self, target: &mut impl Write, within: Option<Duration>) -> bool {
        let mut state = self.state.lock();
        match within {
            Some(within) => {
                _ = self.has_lines.wait_while_for(&mut state, |state| state.lines.is_empty(), within)
            }
            None => self.has_lines.wait_while(&mut state, |state| state.lines.is_empty()),
        }
        let Some(line) = state.lines.pop_front() else { return false };
        let began = Instant::now();
        (state.bytes, state.writing_since) = (state.bytes - line.len(), Some(began));
        drop(state);
        let outcome = target.write_all(&line);
        let is_slow = began.elapsed() > SLOW_WRITE;
        let mut state = self.state.lock();
        state.writing_since = None;
        state.slow_at = is_slow.then(Instant::now).or(state.slow_at);
        state.dropped += u64::from(outcome.is_err());
        state.done += 1;
        self.has_progress.notify_all();
        outcome.is_ok() && state.lines.is_empty()
    }
}

/// The formatter writes each line with one call.
impl Write for &LineQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_nobody_writes_keeps_its_last_lines_and_counts_the_others() {
        let (queue, line) = (LineQueue::default(), |number: usize| format!("{number:0999}\n"));
        queue.state.lock().slow_at = Some(Instant::now());
        (0..5000).for_each(|number| queue.push(line(number).as_bytes()));
        let (kept, mut written) = (CAPACITY_BYTES / 1000, Vec::new());
        assert_eq!(queue.dropped(), (5000 - kept) as u64);
        while !queue.write_next(&mut written, None) {}
        assert!(written == (5000 - kept..5000).map(line).collect::<String>().into_bytes());
        assert!(queue.flush(Duration::ZERO), "a dropped line counts as done");
    }

    #[test]
    fn a_line_that_the_target_refuses_counts_as_dropped() {
        let queue = LineQueue::default();
        queue.push(b"too long\n");
        assert!(!queue.write_next(&mut &mut [0_u8; 4][..], None));
        assert_eq!(queue.dropped(), 1);
    }
}
