//! A forwarded client's session on one primary.

use super::event::UpstreamEvent;
use crate::ForwardingContext;
use crate::link::frames::LinkSession;
use crate::link::session_state::{UpstreamState, unblock_request};
use crate::queue::ForwardQueue;
use crate::recovery::sent_calls::SentCalls;
use redoubt_node::{Endpoint, View};
use redoubt_replication::{ForwardedSessionId, OutcomeInquiry};
use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;
use tokio::time::Instant;

/// A session, with the state that it has on the other node.
pub(super) struct UpstreamSession {
    endpoint: Endpoint,
    link: LinkSession,
    is_encrypted: bool,
    /// `None` until the link is up.
    state: Option<UpstreamState>,
    /// Set if the other node records the outcomes of its calls.
    calls: Option<SentCalls>,
    /// True if the client has closed its side behind a blocking call, which must not go to another session.
    is_last: Cell<bool>,
}

impl UpstreamSession {
    pub(super) fn new(endpoint: Endpoint, link: LinkSession, is_encrypted: bool) -> UpstreamSession {
        UpstreamSession { endpoint, link, is_encrypted, state: None, calls: None, is_last: false.into() }
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(super) fn id(&self) -> Option<ForwardedSessionId> {
        self.link.id()
    }

    /// Returns the last time at which anything came over its link.
    pub(super) fn heard_at(&self) -> Option<Instant> {
        self.link.heard_at()
    }

    /// True if a session that was left idle can take requests again.
    pub(super) fn is_reusable(&self) -> bool {
        self.link.is_open() && !self.link.has_unread()
    }

    /// True if a new session would differ in whether it `encrypts`, or `records` outcomes.
    pub(super) fn is_outdated(&self, encrypts: bool, records: bool) -> bool {
        self.is_encrypted != encrypts || (self.state.is_some() && self.calls.is_some() != records)
    }

    /// True if the other node has closed the session for a limit of clients.
    pub(super) fn is_over_limit(&self) -> bool {
        self.link.is_over_limit()
    }

    /// Notes that the link is up.
    pub(super) fn begin(&mut self, view: &View) {
        assert!(self.state.is_none(), "a session begins once");
        self.calls = SentCalls::begin(&self.link, self.endpoint.node, view);
    }

    /// Returns the inquiry that the loss of this session would lead to.
    pub(super) fn inquiry(&self) -> Option<OutcomeInquiry> {
        self.calls.as_ref().map(SentCalls::inquiry)
    }

    /// Gives the session the client's state, unless it has that.
    pub(super) fn mirror(&mut self, mut wanted: UpstreamState) {
        wanted.watches &= self.watches();
        wanted.recorded_in = self.inquiry().map(|inquiry| (inquiry.shard, inquiry.epoch));
        if self.state.as_ref() == Some(&wanted) {
            return;
        }
        self.link.send_state(&wanted.encode());
        self.state = Some(wanted);
    }

    /// True if keys are watched in this session. Another would not detect their changes.
    pub(super) fn watches(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.watches)
    }

    /// Records that keys are watched. False if the session has not begun.
    pub(super) fn note_watch(&mut self) -> bool {
        self.state.as_mut().map(|state| state.watches = true).is_some()
    }

    /// Records that a transaction has run: no keys are watched. If it `selects`, the database is no longer known.
    pub(super) fn note_transaction(&mut self, selects: bool) {
        if let Some(state) = &mut self.state {
            (state.watches, state.db) = (false, if selects { usize::MAX } else { state.db });
        }
    }

    /// Notes what the queue has made of this many bytes of replies.
    #[inline]
    pub(super) fn note_replies(&mut self, progress: (u64, u64), bytes: usize) {
        if let Some(calls) = &mut self.calls {
            calls.note_replies(&self.link, progress, bytes);
        }
    }

    /// Ends the session behind a blocking call, once that has been sent. False if nothing is on its way.
    pub(super) fn half_close(&self, queue: &ForwardQueue) -> bool {
        let is_sending = queue.is_in_flight();
        if is_sending && queue.has_sent_blocking() {
            self.link.half_close();
        }
        self.is_last.set(self.link.is_half_closed() || self.state.is_none());
        is_sending || self.is_last.get()
    }

    /// Tells the other node that the client has closed its side behind a write, so that the write does not wait at a barrier and run
    /// later. If the session is lost, the outcome is still asked for.
    pub(super) fn pass_close_on(&self, queue: &ForwardQueue) {
        if !self.link.is_half_closed() && queue.has_sent_last_write() {
            self.link.half_close();
        }
    }

    #[inline]
    pub(super) fn is_half_closed(&self) -> bool {
        self.link.is_half_closed()
    }

    /// True if the unanswered requests end with this session, after `half_close`.
    pub(super) fn is_ending(&self, queue: &ForwardQueue) -> bool {
        self.is_last.get() && (queue.is_in_flight() || self.state.is_none())
    }

    /// Waits until the link is up, and then for replies. Reads only if there is `room` for them.
    #[inline]
    pub(super) fn poll(
        &self,
        cx: &mut Context<'_>,
        room: bool,
        replies: &mut Vec<u8>,
    ) -> Poll<UpstreamEvent> {
        let (has_succeeded, event) = match room {
            _ if self.state.is_none() => (ready!(self.link.poll_up(cx)), UpstreamEvent::Connected),
            true => (ready!(self.link.poll_take(cx, replies)), UpstreamEvent::Read),
            false => return self.link.poll_over_limit(cx).map(|_| UpstreamEvent::Lost),
        };
        Poll::Ready(if has_succeeded { event } else { UpstreamEvent::Lost })
    }

    /// Writes as much of the queue as the link takes. Begins no further request unless `may_send`. True if that was anything.
    #[inline]
    pub(super) fn write(
        &mut self,
        cx: &mut Context<'_>,
        queue: &mut ForwardQueue,
        may_send: bool,
        context: &ForwardingContext,
    ) -> bool {
        // Requests written to a closed session would count as sent, and fail with an unknown outcome.
        if self.state.is_none() || !self.link.is_open() || self.link.is_half_closed() {
            return false;
        }
        let mut wrote = false;
        loop {
            queue.interrupt(|with_error| unblock_request(with_error, context.core.renamed.as_ref()));
            // A former primary refuses a request only when it has all of it.
            let bytes @ [_, ..] = queue.unsent(may_send || queue.is_within_request()) else { return wrote };
            if let Some(calls) = &mut self.calls {
                calls.note_sending(&self.link, !queue.is_in_flight());
            }
            let Poll::Ready(Ok(count)) = Pin::new(&mut self.link).poll_write(cx, bytes) else { return wrote };
            queue.wrote(count);
            wrote = true;
        }
    }
}
