//! State machine for a forwarded client's unanswered requests: which bytes go to the primary, which replies go to the
//! client, and what happens to requests when the primary is lost. No sockets, no clock.
//!
//! A request is in the queue until it is answered. Requests behind one another in the queue were all meant for the same
//! state of the connection (database, protocol): whatever changes that waits until the queue is empty. So the queue can
//! be sent again, from its front, to whoever leads next.
//!
//! A write that may have run is never sent again. When the primary is lost, an inquiry brings the
//! recorded replies, and shows that the other requests have not run. Without it they are answered with an error. What was not sent
//! to its end was not executed; reads are repeated; and a node that answers `NOT_PRIMARY` has executed neither that request nor any
//! after it.
//!
//! In a cluster, slots may have moved by the time that requests are sent again. Then only those at the front that are for
//! one shard are sent, and the next when these are answered.
//!
//! `ForwardQueue` has one small type for each part of that state. This file sends requests, `replies` takes their replies, and `loss`
//! handles the end of a session.

mod blocking_deadline;
mod loss;
mod loss_history;
mod own_commands;
mod replies;
mod reply_cursor;
mod requests;
#[cfg(test)]
mod tests;

pub(crate) use replies::ReceiveStatus;
pub(crate) use requests::RequestTraits;

use blocking_deadline::BlockingDeadline;
use loss_history::LossHistory;
use reply_cursor::{ReplyCounts, ReplyCursor};
use requests::{ForwardedRequest, UnansweredRequests};
use tokio::time::Instant;

/// The start of the answer to an EXEC that is refused. The cause follows.
pub(crate) const ABORTED: &str = "EXECABORT Transaction discarded because of: ";

/// The state machine that forwards one client's requests, without I/O: buffers those that have no reply yet, tracks how
/// much was sent, and matches the primary's replies to them.
#[derive(Default)]
pub(crate) struct ForwardQueue {
    requests: UnansweredRequests,
    /// True while there is a session, which takes requests.
    is_attached: bool,
    blocked: BlockingDeadline,
    cursor: ReplyCursor,
    counts: ReplyCounts,
    history: LossHistory,
}

/// The source of the next bytes for the session.
#[derive(Clone, Copy)]
enum NextBytes {
    Interruption,
    Requests,
}

impl ForwardQueue {
    /// True if all requests are answered.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of unanswered requests.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Bytes of requests that are not answered.
    #[inline]
    pub(crate) fn unanswered(&self) -> usize {
        self.requests.byte_count()
    }

    /// Returns the memory used by the queue, bytes.
    pub(crate) fn memory(&self) -> usize {
        self.requests.memory()
    }

    /// True if the session takes requests.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        self.is_attached
    }

    /// True if any byte of an unanswered request has been sent.
    #[inline]
    pub(crate) fn is_in_flight(&self) -> bool {
        self.requests.is_in_flight()
    }

    /// True if a request was sent to its end.
    #[inline]
    pub(crate) fn awaits_reply(&self) -> bool {
        self.requests.oldest_sent().is_some()
    }

    /// True if the oldest request was sent in part.
    pub(crate) fn is_within_request(&self) -> bool {
        self.is_in_flight() && !self.awaits_reply()
    }

    /// True if an unanswered request may block on a key.
    #[inline]
    pub(crate) fn may_block(&self) -> bool {
        self.requests.iter().any(|request| request.traits().blocks)
    }

    /// True if a request that may block was sent to its end.
    pub(crate) fn has_sent_blocking(&self) -> bool {
        self.requests.sent().any(|request| request.traits().blocks)
    }

    /// True if all requests were sent to their end, and a write is among them.
    pub(crate) fn has_sent_last_write(&self) -> bool {
        self.requests.sent().count() == self.len()
            && self.requests.sent().any(|request| request.traits().is_plain_write())
    }

    /// True if the oldest request was sent to its end, and may block on a key.
    #[inline]
    pub(crate) fn is_blocked(&self) -> bool {
        self.requests.oldest_sent().is_some_and(|request| request.traits().blocks)
    }

    /// Moves whole requests from the front of `input` into the queue; `requests` has the length and traits of each.
    #[inline]
    pub(crate) fn push_run(&mut self, input: &mut Vec<u8>, requests: &[(usize, RequestTraits)]) {
        self.requests.push_run(input, requests);
    }

    /// Appends one request to the queue.
    pub(crate) fn push(&mut self, request: &[u8], traits: RequestTraits) {
        self.requests.push(request, traits);
    }

    /// Notes input from a client that has none left over. If all was answered, it begins a new pipeline.
    #[inline]
    pub(crate) fn note_input(&mut self) {
        if self.is_idle() {
            self.history.begin_pipeline();
        }
    }

    /// Begins to use a new session.
    pub(crate) fn attach(&mut self) {
        assert!(!self.is_in_flight(), "another session has requests");
        self.cursor.reset();
        self.is_attached = true;
    }

    /// Ends the session, which has run none of the unanswered requests. They go to another one.
    pub(crate) fn refused(&mut self) {
        self.is_attached = false;
        self.requests.rewind();
        self.blocked.end_session();
        self.counts.rewind();
    }

    /// Returns the slot of the oldest unanswered request that has one.
    pub(crate) fn first_slot(&self) -> Option<u16> {
        self.requests.iter().filter(|request| !request.has_failed()).find_map(|request| request.traits().slot)
    }

    /// Withholds the first request whose slot `is_on_other_node`, and all behind it. No request may be in flight.
    pub(crate) fn withhold(&mut self, is_on_other_node: impl Fn(u16) -> bool) {
        self.requests.withhold(is_on_other_node);
    }

    /// True if requests wait because they are for another shard.
    #[inline]
    pub(crate) fn withholds(&self) -> bool {
        self.requests.withholds()
    }

    #[inline]
    fn next_bytes(&self) -> NextBytes {
        let interruption = self.blocked.interruption();
        if !interruption.unsent().is_empty()
            && (interruption.has_begun() || self.requests.unsent().is_empty())
        {
            // An interruption is sent only between two requests.
            NextBytes::Interruption
        } else {
            NextBytes::Requests
        }
    }

    /// Returns the bytes to write next. Requests are included only if `may_send`.
    #[inline]
    pub(crate) fn unsent(&self, may_send: bool) -> &[u8] {
        match self.next_bytes() {
            NextBytes::Interruption if self.is_ready() => self.blocked.interruption().unsent(),
            NextBytes::Requests if self.is_ready() && may_send => self.requests.unsent(),
            NextBytes::Interruption | NextBytes::Requests => &[],
        }
    }

    /// Marks the first `count` unsent bytes as written.
    #[inline]
    pub(crate) fn wrote(&mut self, count: usize) {
        match self.next_bytes() {
            NextBytes::Interruption => self.blocked.note_sent(count),
            NextBytes::Requests => self.requests.note_sent(count),
        }
    }

    /// Has the oldest request stop waiting, if it is blocked, in this session or a later one.
    pub(crate) fn unblock(&mut self, with_error: bool) {
        if self.is_blocked() {
            self.blocked.unblock(with_error);
        }
    }

    /// Returns the argument of `unblock`, while the request that it was called for has no reply.
    pub(crate) fn unblocks(&self) -> Option<bool> {
        self.blocked.unblocks()
    }

    /// Queues the request that unblocks the oldest one, if that is due.
    #[inline]
    pub(crate) fn interrupt(&mut self, request: impl FnOnce(bool) -> Vec<u8>) {
        if self.blocked.unblocks().is_some() && self.is_blocked() {
            self.blocked.queue_interruption(request);
        }
    }

    /// Starts the timeout of the oldest request, if that may block.
    #[inline]
    pub(crate) fn note_time(&mut self, now: impl FnOnce() -> Instant) {
        if self.requests.oldest().is_some_and(|request| request.traits().blocks) {
            self.blocked.start_timeout(now);
        }
    }

    /// Prepares an unsent blocking request to go on where it has waited so far. `shorten` takes milliseconds off its timeout.
    pub(crate) fn resume_blocked(&mut self, now: Instant, shorten: impl FnOnce(Vec<u8>, i64) -> Vec<u8>) {
        if !self.is_in_flight()
            && let Some((waited, resolved)) = self.blocked.take_waited(now)
        {
            self.requests
                .change_oldest(|request| shorten(resolved.unwrap_or_else(|| request.to_vec()), waited));
        }
    }

    /// Removes the oldest request.
    #[inline]
    fn pop(&mut self) -> Option<ForwardedRequest> {
        let request = self.requests.pop()?;
        self.history.note_end(request.traits());
        if request.traits().blocks {
            self.blocked.end();
        }
        Some(request)
    }
}
