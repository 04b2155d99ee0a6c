//! History for the charts of the status page: a few minutes of samples.

use crate::state::Shared;
use redoubt_locks::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Between two samples.
const EVERY: Duration = Duration::from_secs(2);
/// Samples that are kept: ten minutes.
const SAMPLES: usize = 300;
/// Longest commit latency that is still measured.
const COMMIT_MAX: Duration = Duration::from_secs(1);

/// Memory use and command rate at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ChartSample {
    pub(super) memory: u64,
    pub(super) commands: f64,
}

/// Measurements that the HTTP thread keeps between requests: recent chart samples, the last sampled
/// commit latency, and the number of scrapes.
#[derive(Default)]
pub(super) struct StatusHistory {
    samples: Mutex<VecDeque<ChartSample>>,

    /// Commit latency of the last sampled write, microseconds; 0: none was sampled.
    commit_micros: AtomicU64,
    scrapes: AtomicU64,
}

impl StatusHistory {
    /// Takes samples for ever.
    pub(super) async fn watch(&self, shared: &Shared) {
        let mut end = shared.log.end();
        loop {
            self.note(shared);
            let before = std::mem::replace(&mut end, shared.log.end());
            if before != end && shared.ha.is_some() {
                self.measure_commit(shared).await;
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    fn note(&self, shared: &Shared) {
        let mut samples = self.samples.lock();
        if samples.len() == SAMPLES {
            samples.pop_front();
        }
        let commands = shared.rates.per_second().commands;
        samples.push_back(ChartSample { memory: shared.memory.measured(), commands });
    }

    /// Waits, up to a limit, until everything written so far is on all in-sync nodes, and stores that time as the commit
    /// latency.
    async fn measure_commit(&self, shared: &Shared) {
        let (begun, held) = (Instant::now(), shared.log.held(shared.log.end()));
        while !shared.log.released().frees(held) {
            match begun.elapsed() {
                waited if waited > COMMIT_MAX => break,
                // A timer is too coarse at first.
                waited if waited < Duration::from_millis(1) => tokio::task::yield_now().await,
                _ => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        }
        // 0 stands for no measurement.
        self.commit_micros.store((begun.elapsed().as_micros() as u64).max(1), Relaxed);
    }

    pub(super) fn samples(&self) -> Vec<ChartSample> {
        self.samples.lock().iter().copied().collect()
    }

    /// Returns the commit latency of the last sampled write, seconds.
    pub(super) fn commit_latency(&self) -> Option<f64> {
        let micros = self.commit_micros.load(Relaxed);
        (micros > 0).then_some(micros as f64 / 1e6)
    }

    /// Counts a scrape and returns the new total.
    pub(super) fn scraped(&self) -> u64 {
        self.scrapes.fetch_add(1, Relaxed) + 1
    }
}
