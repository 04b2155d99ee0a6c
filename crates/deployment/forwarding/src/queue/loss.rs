//! Decides which requests are sent again after the loss of a primary, and answers the others.

use super::{ForwardQueue, OVERTAKEN, ReceiveStatus, RequestTraits, UNKNOWN, UpstreamPhase};
use redoubt_engine::client::output::Output;
use redoubt_replication::recorded_replies;
use redoubt_resp::{Reply, ReplyScanner};

/// The answer to the requests that were under way when one of them crashed or hung the primary.
const FATAL: &str =
    "ERR the primary crashed or hung in a call of this client: the outcome of this command is unknown";
/// The answer to a command that may have been waiting, and whose outcome nobody knows.
pub(super) const UNKNOWN_BLOCKED: &str =
    "UNBLOCKED the primary was lost while this command waited: whether it was served is unknown";
/// The answer to a read that was sent again and again.
pub(super) const UNANSWERED: &str =
    "ERR the primary was lost before it answered this read, several times: send it again";
/// The answer to the requests that were under way when a script among them did not end.
pub(super) const ENDLESS: &str =
    "ERR the primary was lost during a script that did not end: the outcome of this command is unknown";
/// Most repeats of requests without any reply. A request that ends its connection would otherwise be repeated for ever.
pub(super) const REPEATS_MAX: u32 = 3;

impl ForwardQueue {
    /// Notes that a request in flight has crashed or hung the primary.
    pub(crate) fn note_fatal(&mut self) {
        if self.awaits_reply() {
            self.fatal.get_or_insert(FATAL);
        }
    }

    /// True if the loss of the connection would answer a blocking request with an error.
    pub(crate) fn would_fail_blocked(&self) -> bool {
        self.sent_requests().any(|entry| {
            entry.traits.blocks && (!entry.traits.reads || self.losses >= REPEATS_MAX || self.fatal.is_some())
        })
    }

    /// Returns the number of writes whose outcome an inquiry could tell, if the connection were lost now.
    pub(crate) fn in_doubt(&self) -> usize {
        let writes = self.sent_requests().filter(|entry| !entry.traits.reads && entry.error.is_none());
        if self.passing { 0 } else { writes.count() }
    }

    /// Answers requests with the recorded replies that an inquiry has brought. Returns the number of those that were too large to be
    /// recorded. `None` if the other requests count as lost: the replies do not fit them, or that of a blocking call is missing.
    pub(crate) fn recover(&mut self, recorded: &[u8], out: &mut Output) -> Option<usize> {
        let (mut frame, mut omitted) = (Vec::new(), 0);
        (self.scanner, self.frame, self.skipped) = (ReplyScanner::default(), 0, 0);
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
        (self.skipped == 0).then_some(omitted)
    }

    /// True if all requests can be sent again, once an inquiry has shown that the stream has no effects of them.
    pub(crate) fn may_repeat_unrecorded(&self) -> bool {
        self.losses < REPEATS_MAX
            && self.fatal.is_none()
            && !self.sent_requests().any(|entry| entry.traits.acts_outside)
    }

    /// True if no request has been repeated since the last reply, and all may be.
    #[cfg(debug_assertions)]
    pub(crate) fn is_first_attempt(&self) -> bool {
        self.losses == 0 && self.may_repeat_unrecorded()
    }

    /// Marks all requests as unsent after the loss of the connection, because none of them has run.
    pub(crate) fn repeat_all(&mut self) {
        self.losses += u32::from(self.is_in_flight());
        self.refused();
    }

    /// Handles the loss of the connection: answers requests whose outcome is unknown with an error, and keeps the others.
    /// Returns how many got an error, or `None` if the client's connection must end because it has part of a reply.
    pub(crate) fn lost(&mut self, out: &mut Output) -> Option<usize> {
        self.phase = UpstreamPhase::Away;
        self.setup = Vec::new();
        self.setup_sent = 0;
        if self.passing {
            return None;
        }
        self.losses += u32::from(self.is_in_flight());
        let repeats = self.losses <= REPEATS_MAX && self.fatal.is_none();
        let mut unknown = 0;
        let mut kept = Vec::new();
        let mut at = self.front;
        let last_write = self.last_sent_write();
        for (number, entry) in self.entries.iter_mut().enumerate() {
            let end = at + entry.len;
            // A read that ran again now would show what was written after it.
            let is_overtaken = last_write.is_some_and(|last| number < last);
            let is_repeated = entry.traits.reads && repeats && !is_overtaken;
            if end <= self.sent && !is_repeated && entry.error.is_none() {
                entry.error = Some(match entry.traits {
                    RequestTraits { blocks: false, .. } if let Some(error) = self.fatal => error,
                    RequestTraits { reads: true, .. } if is_overtaken => OVERTAKEN,
                    RequestTraits { reads: true, .. } => UNANSWERED,
                    RequestTraits { blocks: true, .. } => UNKNOWN_BLOCKED,
                    _ => UNKNOWN,
                });
                entry.len = 0;
                unknown += 1;
            } else {
                kept.extend_from_slice(&self.queue[at..end]);
            }
            at = end;
        }
        self.queue = kept;
        self.rewind(0);
        self.answer_failed(out);
        Some(unknown)
    }

    /// Returns the queue index of the last write request that was fully sent, and so may have been executed.
    fn last_sent_write(&self) -> Option<usize> {
        let writes = self
            .sent_requests()
            .enumerate()
            .filter(|(_, entry)| !entry.traits.reads && entry.error.is_none());
        writes.map(|(number, _)| number).last()
    }
}
