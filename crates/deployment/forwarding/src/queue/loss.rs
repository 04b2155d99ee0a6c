//! Decides which requests are sent again after the loss of a primary, and answers the others.

use super::requests::ForwardedRequest;
use super::{ForwardQueue, ReceiveStatus, RequestTraits};
use redoubt_engine::client::output::Output;
use redoubt_replication::recorded_replies;
use redoubt_resp::Reply;

/// The answer to a request whose outcome nobody knows.
pub(super) const UNKNOWN: &str =
    "ERR the primary was lost before it answered: the outcome of this command is unknown";
/// The answer to a read that nobody has answered, although a later command of the same client may have run.
pub(super) const OVERTAKEN: &str =
    "ERR the primary was lost before it answered this read, and later commands may have run: send it again";
/// The answer to the requests that were under way when one of them crashed or hung the primary.
const FATAL: &str =
    "ERR the primary crashed or hung in a call of this client: the outcome of this command is unknown";
/// The answer to a command that may have been waiting, and whose outcome nobody knows.
pub(super) const UNKNOWN_BLOCKED: &str =
    "UNBLOCKED the primary was lost while this command waited: whether it was served is unknown";
/// The answer to a read that was sent again and again.
pub(super) const UNANSWERED: &str =
    "ERR the primary was lost before it answered this read, several times: send it again";

impl ForwardQueue {
    /// Notes that a request in flight has crashed or hung the primary.
    pub(crate) fn note_fatal(&mut self) {
        if self.awaits_reply() {
            self.history.note_fatal(FATAL);
        }
    }

    /// True if a library that sends the client's last requests again would run no write twice, other than a blocking one.
    pub(crate) fn is_repeatable(&self) -> bool {
        !self.history.has_written() && !self.requests.sent().any(|request| request.traits().is_plain_write())
    }

    /// True if the loss of the session would answer a blocking request with an error.
    pub(crate) fn would_fail_blocked(&self) -> bool {
        let mut sent = self.requests.sent().map(ForwardedRequest::traits);
        sent.any(|traits| traits.blocks && !(traits.reads && self.history.allows_repeat()))
    }

    /// Returns the number of writes whose outcome an inquiry could tell, if the session were lost now.
    pub(crate) fn in_doubt(&self) -> usize {
        if self.is_within_reply() { 0 } else { self.sent_writes().count() }
    }

    /// Returns the indexes of the writes that were sent to their end, and so may have run.
    fn sent_writes(&self) -> impl Iterator<Item = usize> {
        let sent = self.requests.sent().enumerate();
        sent.filter(|(_, request)| !request.traits().reads && !request.has_failed()).map(|(index, _)| index)
    }

    /// Answers requests with the recorded replies that an inquiry has brought. Returns the number of those that were too large to be
    /// recorded. `None` if the other requests count as lost: the replies do not fit them, or that of a blocking call is missing.
    pub(crate) fn recover(&mut self, recorded: &[u8], out: &mut Output) -> Option<usize> {
        let (mut frame, mut omitted) = (Vec::new(), 0);
        self.cursor.reset();
        self.counts.rewind();
        for reply in recorded_replies(recorded) {
            match reply {
                Some(reply) => frame.extend_from_slice(reply),
                None if self.is_blocked() => return None,
                None => Reply::new(&mut frame, false).error(UNKNOWN),
            }
            omitted += usize::from(reply.is_none());
            let status = self.received(&mut frame, out);
            self.take_progress();
            (status == ReceiveStatus::Fine && frame.is_empty()).then_some(())?;
        }
        (self.counts.skipped() == 0).then_some(omitted)
    }

    /// True if all requests can be sent again, once an inquiry has shown that the stream has no effects of them.
    pub(crate) fn may_repeat_unrecorded(&self) -> bool {
        self.history.allows_repeat() && !self.requests.sent().any(|request| request.traits().acts_outside)
    }

    /// True if no request has been repeated since the last reply, and all may be.
    #[cfg(debug_assertions)]
    pub(crate) fn is_first_attempt(&self) -> bool {
        !self.history.has_losses() && self.may_repeat_unrecorded()
    }

    /// Marks all requests as unsent after the loss of the session, because none of them has run.
    pub(crate) fn repeat_all(&mut self) {
        if self.is_in_flight() {
            self.history.note_loss();
        }
        self.refused();
    }

    /// Handles the loss of the session: answers requests whose outcome is unknown with an error, and keeps the others.
    /// Returns how many got an error, or `None` if the client's connection must end because it has part of a reply.
    pub(crate) fn lost(&mut self, out: &mut Output) -> Option<usize> {
        if self.is_within_reply() {
            return None;
        }
        let (repeats, fatal) = (self.history.allows_repeat(), self.history.fatal());
        let last_write = self.sent_writes().last();
        if self.is_in_flight() {
            self.history.note_loss();
        }
        let unknown = self.requests.fail_sent(|index, traits| {
            // A read that ran again now would show what was written after it.
            let is_overtaken = last_write.is_some_and(|last| index < last);
            Some(match traits {
                RequestTraits { reads: true, .. } if repeats && !is_overtaken => return None,
                RequestTraits { blocks: false, .. } if let Some(error) = fatal => error,
                RequestTraits { reads: true, .. } if is_overtaken => OVERTAKEN,
                RequestTraits { reads: true, .. } => UNANSWERED,
                RequestTraits { blocks: true, .. } => UNKNOWN_BLOCKED,
                _ => UNKNOWN,
            })
        });
        self.refused();
        self.answer_failed(out);
        Some(unknown)
    }

    /// Answers the requests at the front of the queue that are marked with an error.
    pub(super) fn answer_failed(&mut self, out: &mut Output) {
        while self.requests.oldest().is_some_and(ForwardedRequest::has_failed) {
            self.pop().inspect(|request| request.fail(UNKNOWN, out));
        }
    }

    /// Answers all requests with an error. None may be in flight.
    pub(crate) fn fail(&mut self, text: &str, out: &mut Output) {
        debug_assert!(!self.is_in_flight(), "a request that was sent may have run");
        self.requests.rewind();
        std::iter::from_fn(|| self.pop()).for_each(|request| request.fail(text, out));
    }

    /// Empties the queue and returns the requests, to run on this node. Those that have failed are answered in `out` instead. There
    /// must be no session.
    pub(crate) fn take_back(&mut self, out: &mut Output) -> Vec<u8> {
        self.refused();
        // Reads that are to be repeated before an error go with it: their answers could not come in order.
        let failed = self.requests.iter().rposition(ForwardedRequest::has_failed).map_or(0, |last| last + 1);
        for request in std::iter::from_fn(|| self.pop()).take(failed) {
            request.fail(if request.traits().reads { OVERTAKEN } else { UNKNOWN }, out);
        }
        self.blocked.hand_back();
        self.requests.take()
    }
}
