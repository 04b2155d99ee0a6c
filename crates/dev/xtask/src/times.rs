//! Timing of the steps of a long command, reported as each begins and at the end.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The durations of a command's steps, by name, in order of completion.
pub(crate) struct StepTimer {
    began: Instant,
    parts: Mutex<Vec<(String, Duration)>>,
}

impl StepTimer {
    pub(crate) fn new() -> StepTimer {
        StepTimer { began: Instant::now(), parts: Mutex::default() }
    }

    /// Does a part, and remembers how long it took.
    pub(crate) fn take<T>(&self, part: &str, work: impl FnOnce() -> T) -> T {
        eprintln!("[{} s] {part}", self.began.elapsed().as_secs());
        let began = Instant::now();
        let outcome = work();
        let mut parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        parts.push((part.to_owned(), began.elapsed()));
        outcome
    }

    /// Prints the parts that took a second and more.
    pub(crate) fn print(&self) {
        let parts = self.parts.lock().unwrap_or_else(PoisonError::into_inner);
        eprintln!("\nSeconds that each part took. Some ran side by side.");
        for (part, time) in parts.iter().filter(|(_, time)| time.as_secs() > 0) {
            eprintln!("{:6}  {part}", time.as_secs());
        }
        eprintln!("{:6}  all", self.began.elapsed().as_secs());
    }
}
