//! Timing of the steps of a long command, reported as each begins and at the end.

use crate::process::show;
use anyhow::{Context, Result, ensure};
use std::process::Command;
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

    /// Runs a program as a part. It writes where this one does.
    ///
    /// # Errors
    /// When it cannot be started, or fails.
    pub(crate) fn run(&self, part: &str, command: &mut Command) -> Result<()> {
        let status =
            self.take(part, || command.status()).with_context(|| format!("starting {}", show(command)))?;
        ensure!(status.success(), "{part}: {}: {status}", show(command));
        Ok(())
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
