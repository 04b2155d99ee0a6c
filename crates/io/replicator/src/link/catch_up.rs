//! The progress of a node on its way into the in-sync set, for INFO.

use crate::Replicated;
use redoubt_locks::Mutex;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// The work of a replica's link.
#[derive(Clone, Copy)]
pub(crate) enum CatchUpPhase {
    Copying,
    Rewinding,
    Streaming,
}

/// The present phase with its start and its range of keys or bytes, and the point in that range.
#[derive(Default)]
pub(crate) struct CatchUpMeter {
    phase: Mutex<Option<(CatchUpPhase, Instant, Range<u64>)>>,
    reached: AtomicU64,
}

impl CatchUpMeter {
    pub(crate) fn begin(&self, phase: CatchUpPhase, range: Range<u64>) {
        self.advance(range.start);
        *self.phase.lock() = Some((phase, Instant::now(), range));
    }

    pub(crate) fn advance(&self, reached: u64) {
        self.reached.store(reached, Relaxed);
    }

    pub(crate) fn end(&self) {
        *self.phase.lock() = None;
    }
}

/// One step of a node that catches up.
#[derive(Clone, Copy, Debug)]
pub struct CatchUpStatus {
    /// `loading`, `copying`, `rewinding` or `streaming`.
    pub step: &'static str,
    /// The share of this step that is done.
    pub percent: f64,
    /// The estimated rest of this step; -1 if that is not known yet.
    pub seconds_left: i64,
}

impl Replicated {
    /// Returns the present step of a node that is not in sync, and whose primary is at this offset.
    pub fn catch_up_status(&self, primary_offset: u64) -> Option<CatchUpStatus> {
        if self.loading.is_on() {
            let progress = self.loading.progress();
            return Some(CatchUpStatus {
                step: "loading",
                percent: progress.percent.min(100.0),
                seconds_left: progress.eta,
            });
        }
        let meter = &self.replication.replica.catch_up;
        let (phase, began, range) = meter.phase.lock().clone()?;
        let (step, reached, end) = match phase {
            CatchUpPhase::Copying => ("copying", meter.reached.load(Relaxed), range.end),
            CatchUpPhase::Rewinding => ("rewinding", meter.reached.load(Relaxed), range.end),
            CatchUpPhase::Streaming => ("streaming", self.log.end(), primary_offset),
        };
        let (done, left) = (reached.saturating_sub(range.start) as f64, end.saturating_sub(reached) as f64);
        let seconds_left =
            if done > 0.0 { (began.elapsed().as_secs_f64() * left / done).ceil() as i64 } else { -1 };
        Some(CatchUpStatus { step, percent: 100.0 * done / (done + left).max(1.0), seconds_left })
    }
}
