//! State of a shutdown in progress, which `shutdown` carries out. No automatic snapshot starts meanwhile.

use super::Snapshots;
use redoubt_locks::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

/// The flags, lock and deadline that coordinate a shutdown: whether it runs, was aborted or failed to save, and how
/// long it waits for replicas.
#[derive(Debug, Default)]
pub struct ShutdownState {
    /// One attempt at a time.
    pub turn: Mutex<()>,
    pub running: AtomicBool,
    pub aborted: AtomicBool,
    /// The data are safe and the connections are closing: the shutdown can no longer be aborted.
    pub is_final: AtomicBool,
    /// Replicas are not waited for any longer.
    pub hurried: AtomicBool,
    /// The last attempt ended because the data could not be saved.
    pub save_failed: AtomicBool,
    /// Deadline of the wait for replicas, by `steady_ms`; 0 if there is no such wait.
    pub waits_until_ms: AtomicI64,
}

impl ShutdownState {
    pub(super) fn is_running(&self) -> bool {
        self.running.load(Relaxed)
    }

    pub(super) fn waits_until_ms(&self) -> Option<i64> {
        Some(self.waits_until_ms.load(Relaxed)).filter(|until| *until != 0)
    }

    pub fn is_aborted(&self) -> bool {
        self.aborted.load(Relaxed)
    }
}

impl Snapshots {
    /// Tells a shutdown in progress to stop waiting for replicas. It still saves what it would.
    pub fn hurry_shutdown(&self) {
        self.ending.hurried.store(true, Relaxed);
    }

    /// True if the last shutdown was aborted because the data could not be saved.
    pub fn has_shutdown_failed_to_save(&self) -> bool {
        self.ending.save_failed.load(Relaxed)
    }
}
