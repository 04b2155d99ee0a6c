//! The part of a session that says why the next request of its client does not run yet.

use crate::job::BackgroundJob;
use crate::parked::ParkedCall;
use redoubt_clock::steady_ms;
use std::sync::Arc;

/// The deadline and next retry time of a command that waits until it is clear which node has to run it.
#[derive(Clone, Copy, Debug)]
struct PostponedCall {
    /// Deadline after which the command is refused, by `steady_ms`.
    until_ms: i64,
    /// Time of the next retry.
    again_ms: i64,
}

/// Everything that a client may be waiting for. Times are those of `steady_ms`.
#[derive(Default)]
pub(super) struct SessionWaits {
    /// A blocking call.
    pub(super) parked: Option<Arc<ParkedCall>>,
    /// Time at which the parked call runs again, because its keys could not be locked, or something comes with time.
    pub(super) recheck_at: Option<i64>,
    /// Execution time of the call before it was parked, in ticks of the workers' clock.
    pub(super) spent: u64,
    /// End of the pause that delays the client.
    pub(super) paused_until: Option<i64>,
    /// A write waits for the end of a handover.
    pub(super) handover: bool,
    /// Work that another thread does for the client.
    pub(super) job: Option<Arc<BackgroundJob>>,
    /// The client waits for an event that the server will report: until when, if it has a limit.
    told: Option<Option<i64>>,
    postponed: Option<PostponedCall>,
}

impl SessionWaits {
    /// True if the client waits for something that ends without a request of its own.
    pub(super) fn any(&self) -> bool {
        let works = self.job.as_ref().is_some_and(|job| job.outcome().is_none());
        let is_postponed = self.postponed.is_some_and(|it| it.again_ms > steady_ms());
        is_postponed
            || self.handover
            || self.parked.is_some()
            || self.told.is_some()
            || self.paused_until.is_some()
            || works
    }

    /// Returns the time of the next timeout or retry.
    pub(super) fn wakes_at(&self) -> Option<i64> {
        match (&self.parked, self.told) {
            (Some(call), _) => call.deadline_ms.into_iter().chain(self.recheck_at).min(),
            (None, Some(deadline_ms)) => deadline_ms,
            (None, None) => {
                let postponed = self.postponed.map(|it| it.again_ms);
                self.paused_until.into_iter().chain(postponed).min()
            }
        }
    }

    /// Schedules the next command to be tried again in `again_ms`. Returns false instead once `limit_ms` have passed
    /// since it was first postponed.
    pub(super) fn postpone(&mut self, limit_ms: i64, again_ms: i64) -> bool {
        let now = steady_ms();
        let it = self.postponed.get_or_insert(PostponedCall { until_ms: now + limit_ms, again_ms: 0 });
        if now >= it.until_ms {
            self.postponed = None;
            return false;
        }
        it.again_ms = now + again_ms;
        true
    }

    /// Forgets the postponed command, because it has run.
    #[inline]
    pub(super) fn end_postponement(&mut self) {
        self.postponed = None;
    }

    /// Makes a postponed command due for another attempt.
    pub(super) fn look_again(&mut self) {
        if let Some(it) = &mut self.postponed {
            it.again_ms = 0;
        }
    }

    /// True if the client waits for an event that the server will report.
    pub(super) fn waits_for_word(&self) -> bool {
        self.told.is_some()
    }

    /// Makes the client wait for an event that the server will report, up to the deadline if there is one.
    pub(super) fn wait_for_word(&mut self, deadline_ms: Option<i64>) {
        self.told = Some(deadline_ms);
    }

    /// Ends a wait begun by `wait_for_word`. False if the client was not waiting.
    pub(super) fn end_word(&mut self) -> bool {
        self.told.take().is_some()
    }
}
