//! The part of a session that says why the next request of its client does not run yet.

use super::{RunStatus, Session};
use crate::admission::situation::Situation;
use crate::client::flag;
use crate::client::job::BackgroundJob;
use redoubt_clock::steady_ms;
use redoubt_commands::CommandError;
use redoubt_commands::spec::Flags;
use redoubt_commands::table::Command;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The deadline and next retry time of a command that waits until it is clear which node has to run it.
#[derive(Clone, Copy, Debug)]
struct PostponedCall {
    /// Deadline after which the command is refused, by `steady_ms`.
    until_ms: i64,
    /// Time of the next retry.
    again_ms: i64,
}

/// Everything but keys that a client may be waiting for. Times are those of `steady_ms`.
#[derive(Default)]
pub(super) struct SessionWaits {
    /// The client is shown as blocked, for a pause, a job or a long call.
    is_held: bool,
    /// True while that counts in `blocked_clients`.
    is_counted: bool,
    /// End of the pause that delays the client.
    paused_until: Option<i64>,
    /// A write waits for the end of a handover.
    handover: bool,
    /// Work that another thread does for the client.
    job: Option<Arc<BackgroundJob>>,
    /// The client waits for an event that the server will report: until when, if it has a limit.
    told: Option<Option<i64>>,
    /// True if CLIENT REPLY has asked for no reply to the call that began the last such wait.
    is_muted: bool,
    postponed: Option<PostponedCall>,
    /// True if the client has closed its side while its calls waited for a route or a handover.
    has_left: bool,
}

impl SessionWaits {
    /// True if the client waits for something that ends without a request of its own.
    pub(super) fn any(&self) -> bool {
        let works = self.job.as_ref().is_some_and(|job| job.outcome().is_none());
        let is_postponed = self.postponed.is_some_and(|it| it.again_ms > steady_ms());
        is_postponed || self.handover || self.told.is_some() || self.paused_until.is_some() || works
    }

    /// Returns the time of the next timeout or retry.
    pub(super) fn wakes_at(&self) -> Option<i64> {
        let postponed = self.postponed.map(|it| it.again_ms);
        self.told.unwrap_or_else(|| self.paused_until.into_iter().chain(postponed).min())
    }

    /// Makes the next command wait for the end of a handover.
    pub(super) fn await_handover(&mut self) {
        self.handover = true;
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

    /// Forgets the postponed command, because it has run or goes to another node.
    #[inline]
    pub(super) fn end_postponement(&mut self) {
        self.postponed = None;
    }
}

impl Session {
    /// True if the next request must wait, for example for a parked call or the end of a pause.
    pub fn is_waiting(&mut self) -> bool {
        if self.waits.paused_until.is_some_and(|until| Some(until) != self.pause_end()) {
            self.pause(None);
        }
        if self.waits.handover {
            self.waits.handover = self.core.situation.any(Situation::HANDOVER)
                || self.core.gate.as_ref().is_some_and(|gate| gate.holds_writes());
        }
        self.is_parked() || self.waits.any()
    }

    /// True if the client waits for other clients or for the end of a pause, which it gives up by closing its side of
    /// the connection, as in Redis. `Some(false)` if it waits only for the server, and `None` if it does not wait.
    pub fn is_blocked(&mut self) -> Option<bool> {
        self.is_waiting()
            .then(|| self.is_parked() || self.awaits_notification() || self.waits.paused_until.is_some())
    }

    /// Notes that the client has closed its side.
    #[doc(hidden)]
    pub fn note_half_closed(&mut self) {
        self.waits.has_left |= self.waits.handover || self.waits.postponed.is_some();
    }

    /// True for a blocking call that was held up until after its client had left. The call could take an element that came later.
    #[doc(hidden)]
    #[inline]
    pub fn has_abandoned(&self, command: &Command) -> bool {
        self.waits.has_left && command.spec.flags.has(Flags::BLOCKING) && self.multi().is_none()
    }

    /// Returns the time by `steady_ms` at which a paused client is admitted anew; `None` without a pause.
    pub(super) fn pause_end(&self) -> Option<i64> {
        /// Later than any `WriteHold` ends, and no overflow for a timer.
        const NEVER_MS: i64 = 1 << 40;
        match self.core.pause.is_on() {
            true => Some(self.core.pause.until_ms.load(Relaxed)),
            false => self.core.is_paused().then_some(NEVER_MS),
        }
    }

    /// Returns the time of the session's next timeout or retry, by `steady_ms`.
    pub fn wakes_at(&self) -> Option<i64> {
        if self.is_parked() { self.blocked.wakes_at() } else { self.waits.wakes_at() }
    }

    /// True if the client is in a blocking call that waits for keys.
    pub fn is_parked(&self) -> bool {
        self.blocked.call().is_some()
    }

    /// Makes the next command wait and tries it again after `again_ms`, for at most `limit_ms` in all. False if that time
    /// is over.
    pub fn postpone(&mut self, limit_ms: i64, again_ms: i64) -> bool {
        self.waits.postpone(limit_ms, again_ms)
    }

    /// Tries a postponed command again, because something has changed.
    pub fn look_again(&mut self) {
        self.waits.postponed.iter_mut().for_each(|it| it.again_ms = 0);
    }

    /// Makes the client wait for an event that the server will report, until `deadline_ms` if it is given. The client
    /// counts as blocked.
    pub fn await_notification(&mut self, deadline_ms: Option<i64>) {
        (self.waits.told, self.waits.is_muted) = (Some(deadline_ms), self.mutes());
        self.client.set(flag::BLOCKED, true);
        self.core.stats.parked(1);
    }

    /// True during a wait begun by `await_notification`.
    pub fn awaits_notification(&self) -> bool {
        self.waits.told.is_some()
    }

    /// True if the call that has last used `await_notification` gets no reply.
    #[doc(hidden)]
    pub fn mutes_notification(&self) -> bool {
        self.waits.is_muted
    }

    /// Ends a wait begun by `await_notification`. False if the client was not waiting.
    pub fn end_word(&mut self) -> bool {
        let waited = self.waits.told.take().is_some();
        if waited {
            self.client.set(flag::BLOCKED, false);
            self.core.stats.parked(-1);
        }
        waited
    }

    /// Sets or clears the time until which CLIENT PAUSE holds this client up. Meanwhile it counts as blocked, as in
    /// Redis, but CLIENT UNBLOCK does nothing for it.
    pub(super) fn pause(&mut self, until: Option<i64>) {
        self.waits.paused_until = until;
        self.show_held();
    }

    /// Marks the client as blocked, or not, for CLIENT LIST.
    pub(super) fn show_held(&mut self) {
        let is_held_up = self.waits.paused_until.is_some() || self.long.is_some();
        let is = is_held_up || self.waits.job.is_some();
        if std::mem::replace(&mut self.waits.is_held, is) != is {
            self.client.set(flag::HELD, is);
        }
        // An INFO that waits for the other nodes would count itself.
        let counts = is && (is_held_up || !self.client.has(flag::ONE_SERVER));
        if std::mem::replace(&mut self.waits.is_counted, counts) != counts {
            self.core.stats.parked(if counts { 1 } else { -1 });
        }
    }

    /// Has the client wait for a job of the pool: its command runs again when that is done.
    pub fn wait_for(
        &mut self,
        kind: &'static str,
        work: impl FnOnce() -> Result<(), CommandError> + Send + 'static,
    ) -> RunStatus {
        let job = BackgroundJob::new(&self.client);
        let theirs = Arc::clone(&job);
        let work = move || {
            theirs.finish(catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(CommandError::PANICKED)))
        };
        if let Err(error) = self.core.background.run(kind, work) {
            tracing::error!("could not start a thread: {error}");
            job.finish(Err(CommandError::text("ERR the server cannot start a thread for this command")));
        }
        self.wait_for_job(job)
    }

    /// Has the client wait until somebody finishes the job: its command runs again then.
    pub fn wait_for_job(&mut self, job: Arc<BackgroundJob>) -> RunStatus {
        self.set_job(Some(job));
        // The call is counted when it has its answer.
        self.ran = None;
        RunStatus::NotYet
    }

    /// True while the next call waits for a job, or comes for its result.
    pub fn awaits_job(&self) -> bool {
        self.waits.job.is_some()
    }

    /// Takes the result of the background job that this command waited for, if any.
    pub fn job_done(&mut self) -> Option<Result<(), CommandError>> {
        let outcome = self.waits.job.as_ref()?.outcome().cloned();
        self.set_job(None);
        outcome
    }

    /// Sets or clears the background job that the client waits for. The client counts as blocked while there is one.
    pub(super) fn set_job(&mut self, job: Option<Arc<BackgroundJob>>) {
        self.waits.job = job;
        self.show_held();
    }
}
