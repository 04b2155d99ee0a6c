//! Rule 10: whether the threads that serve clients make progress. Each is asked now and then, and answers between two
//! batches of requests.

use crate::FailoverContext;
use redoubt_ha::{Time, TimeSpan};
use tokio::sync::oneshot;

/// Detects a hung worker thread by probing the workers periodically; holds the probes that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct Watchdog {
    asked: Vec<(Time, oneshot::Receiver<()>)>,
    last: Option<Time>,
}

impl Watchdog {
    /// Returns how long the slowest worker has left a probe unanswered. Once all have answered, probes them again every
    /// `period`.
    pub(super) fn stalled_for(&mut self, context: &FailoverContext, period: TimeSpan) -> TimeSpan {
        let now = redoubt_consensus::now();
        self.asked.retain_mut(|(_, answer)| answer.try_recv() == Err(oneshot::error::TryRecvError::Empty));
        if self.asked.is_empty() {
            if self.last.is_some_and(|last| now.since(last) < period) {
                return TimeSpan(0);
            }
            self.last = Some(now);
            self.asked = context.server.ask_workers().into_iter().map(|answer| (now, answer)).collect();
            return TimeSpan(0);
        }
        self.asked.iter().map(|(at, _)| now.since(*at)).max().unwrap_or_default()
    }
}
