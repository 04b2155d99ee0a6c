//! The record of a client's call that has no reply yet (docs/decisions/0059-open-calls.md).
//!
//! A session has at most one such call, and it waits for one thing. No other request runs meanwhile, so the session's state, its
//! CLIENT REPLY mode too, is that of the call until `end_call`.

use super::{RunStatus, Session};
use crate::admission::situation::Situation;
use crate::client::job::BackgroundJob;
use crate::client::output::Output;
use crate::client::{Blocked, flag};
use crate::commit::parked::ParkedCall;
use redoubt_clock::steady_ms;
use redoubt_commands::CommandError;
use redoubt_commands::spec::Flags;
use redoubt_commands::table::Command;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A parked call, with the part that only its own session needs.
pub(super) struct BlockedCall {
    pub(super) call: Arc<ParkedCall>,
    /// Time at which the call runs again, because its keys could not be locked, or something comes with time.
    pub(super) recheck_at: Option<i64>,
    /// Execution time of the call before it was parked, in ticks of the workers' clock.
    pub(super) spent: u64,
}

/// The thing that a call waits for. Times are those of `steady_ms`.
pub(super) enum CallWait {
    /// A write to one of its keys.
    Keys(BlockedCall),
    /// An event that the server reports, such as the acknowledgements for WAIT, until a deadline if it has one.
    Notification(Option<i64>),
    /// The end of the pause that lasts until then.
    Pause(i64),
    /// The end of a handover.
    Handover,
    /// The time of its next try.
    Retry(i64),
    /// Its work on another thread. The call was admitted, and comes again only for its reply.
    Job(Arc<BackgroundJob>),
    /// The search for its scripts on other nodes. The call is admitted anew afterwards.
    Scripts(Arc<BackgroundJob>),
}

/// The way in which CLIENT LIST and INFO show a client.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct ShownWait {
    is_blocked: bool,
    is_held: bool,
    is_counted: bool,
}

/// A client's call that has no reply yet; the default if it has none.
#[derive(Default)]
pub(super) struct OpenCall {
    wait: Option<CallWait>,
    /// The time at which a call that has been postponed is refused.
    refused_at: Option<i64>,
    /// True if the call has waited for a primary, and not only for this server.
    has_awaited_primary: bool,
    /// True once the client has closed its side behind such a call. That holds for the rest of the connection.
    has_client_given_up: bool,
    shown: ShownWait,
}

impl OpenCall {
    #[inline]
    pub(super) fn has_client_given_up(&self) -> bool {
        self.has_client_given_up
    }

    /// True if a call has waited and has not ended.
    #[inline]
    pub(super) fn exists(&self) -> bool {
        self.wait.is_some() || self.refused_at.is_some() || self.has_awaited_primary
    }

    #[inline]
    pub(super) fn wait(&self) -> Option<&CallWait> {
        self.wait.as_ref()
    }

    #[inline]
    pub(super) fn parked(&self) -> Option<&Arc<ParkedCall>> {
        if let Some(CallWait::Keys(blocked)) = &self.wait { Some(&blocked.call) } else { None }
    }

    pub(super) fn blocked_mut(&mut self) -> Option<&mut BlockedCall> {
        if let Some(CallWait::Keys(blocked)) = &mut self.wait { Some(blocked) } else { None }
    }
}

impl Session {
    /// Has the call wait for this, and no longer for what it has waited for before it ran again.
    pub(super) fn begin_wait(&mut self, wait: CallWait) {
        assert!(!self.is_parked() && !self.awaits_notification(), "no request runs behind a blocked call");
        if let CallWait::Keys(BlockedCall { call, .. }) = &wait {
            self.client.argv_bytes.store(call.words.iter().map(|word| word.len()).sum(), Relaxed);
            *self.client.parked.lock() = Some(Arc::clone(call) as Arc<dyn Blocked>);
            self.open.has_awaited_primary = false;
        }
        self.open.wait = Some(wait);
        self.show_wait();
    }

    /// Ends the wait, but not the call, and returns what it was for.
    fn end_wait(&mut self) -> Option<CallWait> {
        let wait = self.open.wait.take()?;
        if let CallWait::Keys(_) = wait {
            *self.client.parked.lock() = None;
            self.client.argv_bytes.store(0, Relaxed);
        }
        self.show_wait();
        Some(wait)
    }

    /// Ends the wait of the parked call, if there is one, and returns that call.
    pub(super) fn end_parked(&mut self) -> Option<BlockedCall> {
        self.open.parked()?;
        self.open.refused_at = None;
        if let CallWait::Keys(blocked) = self.end_wait()? { Some(blocked) } else { None }
    }

    /// Forgets the call, because it has been answered, goes to another node, or has lost its client.
    #[inline]
    pub(super) fn forget_call(&mut self) {
        if self.open.exists() {
            (self.open.refused_at, self.open.has_awaited_primary) = (None, false);
            self.end_wait();
        }
    }

    /// Ends the call whose reply begins at `position`, and takes that back if the client wants none.
    #[inline]
    pub(super) fn end_call(&mut self, output: &mut Output, position: usize) {
        self.forget_call();
        if self.reply_mode.step() {
            output.buffer.truncate(position);
        }
    }

    /// Brings the client's flags and the count of blocked clients in line with its call.
    pub(super) fn show_wait(&mut self) {
        let is_blocked = self.is_parked() || self.awaits_notification();
        let is_held_up = matches!(self.open.wait, Some(CallWait::Pause(_))) || self.long.is_some();
        let has_job = matches!(self.open.wait, Some(CallWait::Job(_) | CallWait::Scripts(_)));
        // An INFO that waits for the other nodes would count itself.
        let is_counted = is_blocked || is_held_up || (has_job && !self.client.has(flag::ONE_SERVER));
        let now = ShownWait { is_blocked, is_held: is_held_up || has_job, is_counted };
        let before = std::mem::replace(&mut self.open.shown, now);
        if now.is_blocked != before.is_blocked {
            self.client.set(flag::BLOCKED, now.is_blocked);
        }
        if now.is_held != before.is_held {
            self.client.set(flag::HELD, now.is_held);
        }
        if now.is_counted != before.is_counted {
            self.core.stats.parked(if now.is_counted { 1 } else { -1 });
        }
    }

    /// True if the next request must wait, for example for a parked call or the end of a pause.
    pub fn is_waiting(&mut self) -> bool {
        let goes_on = match &self.open.wait {
            None => return false,
            Some(CallWait::Keys(_) | CallWait::Notification(_)) => return true,
            Some(CallWait::Retry(at)) => return *at > steady_ms(),
            Some(CallWait::Job(job) | CallWait::Scripts(job)) => return job.outcome().is_none(),
            Some(CallWait::Pause(until)) => Some(*until) == self.pause_end(),
            Some(CallWait::Handover) => {
                self.core.situation.any(Situation::HANDOVER)
                    || self.core.gate.as_ref().is_some_and(|gate| gate.holds_writes() || gate.is_barred())
            }
        };
        if !goes_on {
            self.end_wait();
        }
        goes_on
    }

    /// True if the client waits for other clients or for the end of a pause, which it gives up by closing its side of
    /// the connection, as in Redis. `Some(false)` if it waits only for the server, and `None` if it does not wait.
    pub fn is_blocked(&mut self) -> Option<bool> {
        use CallWait::{Keys, Notification, Pause};
        self.is_waiting().then_some(matches!(self.open.wait, Some(Keys(_) | Notification(_) | Pause(_))))
    }

    /// Notes that the client has closed its side. It has left if its call waits for longer than a job takes, since an element may come
    /// meanwhile. Otherwise its pipeline runs to the end, as on a server that reads that end afterwards.
    pub fn note_half_closed(&mut self) {
        if self.open.exists() && !matches!(self.open.wait, Some(CallWait::Job(_) | CallWait::Scripts(_))) {
            self.client.note_left();
        }
        let is_unsent = matches!(self.open.wait, Some(CallWait::Handover | CallWait::Retry(_)));
        let is_of_client = self.client.has(flag::FORWARDED) || !self.client.has(flag::NODE);
        if is_unsent && self.open.has_awaited_primary && is_of_client {
            self.refuse_further_calls();
        }
    }

    /// Refuses all further calls on data, because the client has closed its side while a request waited for a primary. It has
    /// probably timed out, and goes on through a new connection. The old request could then overwrite a later one.
    pub fn refuse_further_calls(&mut self) {
        self.open.has_client_given_up = true;
        self.cut_off();
    }

    /// Like `postpone`, for a call that waits until its primary is known.
    pub fn await_primary(&mut self, limit_ms: i64, again_ms: i64) -> bool {
        self.open.has_awaited_primary = true;
        self.postpone(limit_ms, again_ms)
    }

    /// Has the call wait until the barrier is down and writes are no longer held.
    pub(super) fn await_handover(&mut self) {
        self.open.has_awaited_primary |= self.core.gate.as_ref().is_some_and(|gate| gate.is_barred());
        self.begin_wait(CallWait::Handover);
    }

    /// True for a blocking write that has not run by the time that its client has left. The element that it took would be lost.
    #[inline]
    pub fn has_abandoned(&self, command: &Command) -> bool {
        command.spec.flags.has(Flags::BLOCKING.with(Flags::WRITE))
            && self.client.has_left()
            && self.multi().is_none()
            && !self.has_begun()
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
        match self.open.wait.as_ref()? {
            CallWait::Keys(blocked) => blocked.call.deadline_ms.into_iter().chain(blocked.recheck_at).min(),
            CallWait::Notification(deadline) => *deadline,
            CallWait::Pause(at) | CallWait::Retry(at) => Some(*at),
            CallWait::Handover | CallWait::Job(_) | CallWait::Scripts(_) => None,
        }
    }

    /// True if the client is in a blocking call that waits for keys.
    pub fn is_parked(&self) -> bool {
        self.open.parked().is_some()
    }

    /// Makes the next command wait and tries it again after `again_ms`, for at most `limit_ms` in all. False if that time
    /// is over.
    pub fn postpone(&mut self, limit_ms: i64, again_ms: i64) -> bool {
        let now = steady_ms();
        let has_time = now < *self.open.refused_at.get_or_insert(now + limit_ms);
        match has_time {
            true => self.begin_wait(CallWait::Retry(now + again_ms)),
            false => self.forget_call(),
        }
        has_time
    }

    /// Tries a postponed command again, because something has changed.
    pub fn look_again(&mut self) {
        if let Some(CallWait::Retry(at)) = &mut self.open.wait {
            *at = 0;
        }
    }

    /// Makes the client wait for an event that the server will report, until `deadline_ms` if it is given. The client
    /// counts as blocked.
    pub fn await_notification(&mut self, deadline_ms: Option<i64>) {
        self.begin_wait(CallWait::Notification(deadline_ms));
    }

    /// True during a wait begun by `await_notification`.
    pub fn awaits_notification(&self) -> bool {
        matches!(self.open.wait, Some(CallWait::Notification(_)))
    }

    /// Ends a wait begun by `await_notification`. False if the client was not waiting.
    pub fn end_word(&mut self) -> bool {
        let waited = self.awaits_notification();
        if waited {
            self.forget_call();
        }
        waited
    }

    /// Has the client wait for a job of the pool: its command runs again when that is done.
    pub fn wait_for(
        &mut self,
        kind: &'static str,
        work: impl FnOnce() -> Result<(), CommandError> + Send + 'static,
    ) -> RunStatus {
        let job = self.start_job(kind, work);
        self.wait_for_job(job)
    }

    pub(super) fn start_job(
        &self,
        kind: &'static str,
        work: impl FnOnce() -> Result<(), CommandError> + Send + 'static,
    ) -> Arc<BackgroundJob> {
        let job = BackgroundJob::new(&self.client);
        let theirs = Arc::clone(&job);
        let work = move || {
            theirs.finish(catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(CommandError::PANICKED)))
        };
        if let Err(error) = self.core.background.run(kind, work) {
            tracing::error!("could not start a thread: {error}");
            job.finish(Err(CommandError::text("ERR the server cannot start a thread for this command")));
        }
        job
    }

    /// Has the client wait until somebody finishes the job: its command runs again then.
    pub fn wait_for_job(&mut self, job: Arc<BackgroundJob>) -> RunStatus {
        self.begin_wait(CallWait::Job(job));
        // The call is counted when it has its answer.
        self.ran = None;
        RunStatus::NotYet
    }

    /// True while the next call waits for a job, or comes for its result.
    pub fn awaits_job(&self) -> bool {
        matches!(self.open.wait, Some(CallWait::Job(_)))
    }

    /// Takes the result of the background job that this command waited for, if any.
    pub fn job_done(&mut self) -> Option<Result<(), CommandError>> {
        let Some(CallWait::Job(job)) = &self.open.wait else { return None };
        let outcome = job.outcome().cloned();
        self.end_wait();
        outcome
    }
}
