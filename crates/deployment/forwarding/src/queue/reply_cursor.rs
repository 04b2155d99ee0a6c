//! The position in the bytes that a session has brought, and the counts of the replies before it.

use redoubt_engine::client::output::Output;
use redoubt_replication::error_text;
use redoubt_resp::{BrokenReply, ReplyScanner};
use std::ops::Range;

/// Finds the replies in a buffer, and moves them to the client's output.
#[derive(Default)]
pub(super) struct ReplyCursor {
    scanner: ReplyScanner,
    /// The offset of the reply that is being read.
    start: usize,
    /// True if a part of that reply has gone to the client.
    is_streaming: bool,
}

impl ReplyCursor {
    /// Returns the place of the next reply, or of its rest, once that is complete.
    #[inline]
    pub(super) fn next(&mut self, buffer: &[u8]) -> Result<Option<Range<usize>>, BrokenReply> {
        Ok(self.scanner.next(buffer)?.map(|end| self.start..end))
    }

    /// Goes on behind a reply that has been dealt with.
    #[inline]
    pub(super) fn advance(&mut self, reply: &Range<usize>) {
        debug_assert_eq!(reply.start, self.start, "replies are taken in their order");
        (self.start, self.is_streaming) = (reply.end, false);
    }

    /// Returns the bytes behind the last complete reply.
    #[inline]
    pub(super) fn rest<'b>(&self, buffer: &'b [u8]) -> &'b [u8] {
        &buffer[self.start..]
    }

    #[inline]
    pub(super) fn is_streaming(&self) -> bool {
        self.is_streaming
    }

    /// Lets the present reply go to the client as it arrives.
    pub(super) fn stream(&mut self) {
        assert!(!std::mem::replace(&mut self.is_streaming, true), "a reply begins once");
    }

    /// Moves what the client may have to `out`, from the offset `from` on, and removes it from the buffer with all before.
    #[inline]
    pub(super) fn pass_on(&mut self, buffer: &mut Vec<u8>, from: usize, out: &mut Output) {
        let end = if self.is_streaming { self.scanner.at() } else { self.start };
        if from == 0 && end == buffer.len() {
            out.append(buffer);
            buffer.clear();
        } else {
            out.buffer.extend_from_slice(&buffer[from..end]);
            buffer.drain(..end);
        }
        self.scanner.rebase(end);
        self.start = 0;
    }

    /// Begins with the bytes of another session.
    pub(super) fn reset(&mut self) {
        debug_assert!(!self.is_streaming, "no other session can complete a reply");
        *self = ReplyCursor::default();
    }
}

/// The replies that the oldest request has had before its last one, and the progress of the session.
#[derive(Default)]
pub(super) struct ReplyCounts {
    /// The replies to MULTI and the queued commands of the oldest request, which go to nobody.
    skipped: usize,
    /// The first error among those: why the primary has refused to queue a command.
    skipped_error: Option<String>,
    /// True if the last request was answered with a status or an array.
    has_succeeded: bool,
    /// The replies to the requests that were answered since `take_progress`.
    answered: u64,
    /// The last offset that the session has named since then, or 0.
    offset: u64,
}

impl ReplyCounts {
    #[inline]
    pub(super) fn skipped(&self) -> usize {
        self.skipped
    }

    pub(super) fn skip(&mut self, reply: &[u8]) {
        if self.skipped == 0 || self.skipped_error.is_none() {
            self.skipped_error = reply.strip_prefix(b"-").map(error_text);
        }
        self.skipped += 1;
    }

    /// Counts the last reply of a request.
    #[inline]
    pub(super) fn note_answer(&mut self, has_succeeded: bool) {
        self.answered += 1 + std::mem::take(&mut self.skipped) as u64;
        self.has_succeeded = has_succeeded;
    }

    /// Returns the first error among the replies that were skipped last.
    pub(super) fn take_skipped_error(&mut self) -> Option<String> {
        self.skipped_error.take()
    }

    #[inline]
    pub(super) fn has_succeeded(&self) -> bool {
        self.has_succeeded
    }

    pub(super) fn note_offset(&mut self, offset: u64) {
        self.offset = offset;
    }

    /// Returns the number of replies and the last offset since the previous call.
    #[inline]
    pub(super) fn take_progress(&mut self) -> (u64, u64) {
        (std::mem::take(&mut self.answered), std::mem::take(&mut self.offset))
    }

    /// Notes that the oldest request gets all its replies again, from another session.
    pub(super) fn rewind(&mut self) {
        self.skipped = 0;
    }
}
