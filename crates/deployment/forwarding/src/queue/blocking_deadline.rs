//! The state of the oldest request while it may be waiting for a key. Most of it outlasts a session, since the call moves to the next primary.

use super::own_commands::OwnCommands;
use std::time::Duration;
use tokio::time::Instant;

/// A CLIENT UNBLOCK for the call.
#[derive(Clone, Copy)]
struct Unblock {
    /// True for an error, and false for the reply of a timeout.
    with_error: bool,
    /// True once the present session has been given the interruption.
    is_queued: bool,
}

/// The timeout of a blocking call, and the request to end it early. The default if the oldest request is no such call.
#[derive(Default)]
pub(super) struct BlockingDeadline {
    /// The time from which its timeout counts.
    since: Option<Instant>,
    /// The request with the ids for which it waits, as the primary has told them.
    resolved: Option<Vec<u8>>,
    unblock: Option<Unblock>,
    /// The command that is sent behind all requests to end the call. It gets no reply.
    interruption: OwnCommands,
}

impl BlockingDeadline {
    #[inline]
    pub(super) fn start_timeout(&mut self, now: impl FnOnce() -> Instant) {
        self.since.get_or_insert_with(now);
    }

    pub(super) fn set_resolved(&mut self, request: Option<Vec<u8>>) {
        self.resolved = request;
    }

    /// Returns the milliseconds that the call has waited since the last time, and its resolved request if there is one. `None` unless
    /// its timeout has started.
    pub(super) fn take_waited(&mut self, now: Instant) -> Option<(i64, Option<Vec<u8>>)> {
        let since = self.since.as_mut()?;
        let waited = (now - *since).as_millis() as u64;
        *since += Duration::from_millis(waited);
        Some((waited as i64, self.resolved.take()))
    }

    /// Has the call stop waiting, in this session or a later one.
    pub(super) fn unblock(&mut self, with_error: bool) {
        self.unblock = Some(Unblock { with_error, is_queued: false });
    }

    /// Returns the argument of `unblock`.
    #[inline]
    pub(super) fn unblocks(&self) -> Option<bool> {
        self.unblock.map(|unblock| unblock.with_error)
    }

    /// Queues the interruption that `request` makes, unless the present session has one.
    pub(super) fn queue_interruption(&mut self, request: impl FnOnce(bool) -> Vec<u8>) {
        let is_free = self.interruption.unsent().is_empty();
        if let Some(unblock) = self.unblock.as_mut().filter(|unblock| !unblock.is_queued && is_free) {
            (self.interruption, unblock.is_queued) = (OwnCommands::new(request(unblock.with_error)), true);
        }
    }

    #[inline]
    pub(super) fn interruption(&self) -> &OwnCommands {
        &self.interruption
    }

    pub(super) fn note_sent(&mut self, count: usize) {
        self.interruption.note_sent(count);
    }

    /// Notes that the session has ended, so that the next one needs an interruption of its own.
    pub(super) fn end_session(&mut self) {
        self.interruption = OwnCommands::default();
        self.unblock.iter_mut().for_each(|unblock| unblock.is_queued = false);
    }

    /// Notes that the call goes back to its client's node, which takes the timeout over.
    pub(super) fn hand_back(&mut self) {
        (self.since, self.resolved) = (None, None);
    }

    /// Notes that the call is answered. An interruption that has been sent in part is still completed.
    pub(super) fn end(&mut self) {
        let interruption = Some(std::mem::take(&mut self.interruption)).filter(OwnCommands::has_begun);
        *self = BlockingDeadline {
            interruption: interruption.unwrap_or_default(),
            ..BlockingDeadline::default()
        };
    }
}
