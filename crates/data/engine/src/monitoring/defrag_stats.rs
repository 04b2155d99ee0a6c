//! The figures of active defragmentation.

use redoubt_locks::Mutex;
use redoubt_store::DefragCounts;
use std::time::{Duration, Instant};

/// The figures of defragmentation for INFO.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragFigures {
    /// Allocations and keys that were moved or left.
    pub counts: DefragCounts,
    /// Percentage of a core that the running pass takes; 0: none runs.
    pub effort: u64,
    /// Start of the running pass.
    pub since: Option<Instant>,
    /// Length of the passes that have ended.
    pub total: Duration,
}

/// The shared figures of defragmentation.
#[derive(Debug, Default)]
pub struct DefragStats(pub(crate) Mutex<DefragFigures>);

impl DefragStats {
    /// Returns the present figures.
    pub fn get(&self) -> DefragFigures {
        *self.0.lock()
    }

    /// Resets the counters (CONFIG RESETSTAT).
    pub fn reset(&self) {
        let mut figures = self.0.lock();
        (figures.counts, figures.total) = Default::default();
    }
}
