//! The part of a forwarded session that numbers its requests and notes their replies, so that a commit can record them
//! (docs/decisions/0053-exactly-once.md).

use super::{RunStatus, Session};
use crate::client::output::SharedStrings;
use crate::commit::recorded::RecordedCall;
use bytes::Bytes;
use redoubt_commands::Context;
use redoubt_replication::ForwardedSessionId;

impl Session {
    /// Has the outcomes of this new session's calls recorded. They run only while this node leads that epoch.
    pub fn record_outcomes(&mut self, id: ForwardedSessionId, epoch: u64) {
        self.recorded.get_or_insert_with(|| RecordedCall::first(id, epoch, &self.core));
    }

    /// True after `record_outcomes`.
    #[inline]
    pub fn records_outcomes(&self) -> bool {
        self.recorded.is_some()
    }

    /// Notes that the forwarding node has this many further replies.
    #[inline]
    pub fn confirm_replies(&self, count: u64) {
        self.recorded.iter().for_each(|call| call.recorder().confirm(count));
    }

    /// Notes the reply of the call that has waited. Does nothing for an empty one.
    pub fn note_late_reply(&self, reply: &[u8]) {
        self.recorded.iter().for_each(|call| drop(call.note(reply)));
    }

    /// Notes a reply that begins at a position of the buffer and leaves out these strings. The commit would note it without them.
    #[cold]
    pub(super) fn note_split_reply(&self, (buffer, mut from): (&[u8], usize), strings: &SharedStrings) {
        let Some(call) = &self.recorded else { return };
        let mut parts = Vec::with_capacity(2 * strings.len() + 1);
        for (at, string) in strings {
            parts.extend([
                Bytes::copy_from_slice(&buffer[std::mem::replace(&mut from, *at)..*at]),
                string.clone(),
            ]);
        }
        parts.push(Bytes::copy_from_slice(&buffer[from..]));
        call.note_parts(parts);
    }

    /// Returns an offset before which no call has run whose reply is not in the output yet. `None` while a parked call is being served.
    pub fn unanswered_since(&self) -> Option<u64> {
        // First: a call that still waits afterwards is recorded behind this offset.
        let end = self.core.log.end();
        self.open.parked().is_none_or(|call| call.state.is_waiting()).then_some(end)
    }

    /// Gives the next request its number. One that had to wait keeps it.
    #[inline]
    pub(super) fn begin_recorded(&mut self) {
        if let Some(call) = &mut self.recorded
            && std::mem::take(&mut self.is_recorded_done)
        {
            call.advance();
        }
    }

    /// Notes the result of a request. One without a reply has no number: the forwarder has sent it to unblock a call.
    #[inline]
    pub(super) fn end_recorded(&mut self, status: RunStatus, reply: &[u8]) {
        let has_reply = status == RunStatus::Done && !reply.is_empty();
        // A commit with effects has noted the reply.
        if has_reply && !self.is_recorded_done {
            self.note_late_reply(reply);
        }
        self.is_recorded_done = has_reply || status == RunStatus::Parked;
    }

    /// Gives a call an effect if it has none left for its commit, because a record counts only with one.
    #[cold]
    pub(super) fn force_record(&mut self, ctx: &mut Context<'_>) {
        self.needs_record = false;
        if ctx.txn.effects.is_empty() {
            ctx.txn.effect(&[b"PING"]);
        }
    }

    /// True if the session's calls must not run any more.
    #[inline]
    pub(super) fn is_outdated(&self) -> bool {
        self.recorded.as_ref().is_some_and(|call| call.is_outdated(&self.core))
    }

    pub(super) fn recorder_memory(&self) -> usize {
        self.recorded.as_ref().map_or(0, |call| call.recorder().memory())
    }
}
