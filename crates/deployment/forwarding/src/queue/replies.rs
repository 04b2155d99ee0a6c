//! Matches the replies of a session to the requests in the queue, and decides which of them the client gets.

use super::requests::ForwardedRequest;
use super::{ABORTED, ForwardQueue};
use redoubt_engine::admission::errors::refusal_padding;
use redoubt_engine::client::output::Output;
use redoubt_resp::{BrokenReply, Reply};

/// The answer to the requests that were under way when a script among them did not end.
const ENDLESS: &str =
    "ERR the primary was lost during a script that did not end: the outcome of this command is unknown";

/// A reply that is larger goes to the client as it comes; smaller ones in one piece, bytes. A reply that went in part
/// cannot be replaced by an error: if the primary is lost then, the client's connection ends.
pub(super) const WHOLE_BYTES_MAX: usize = 256 * 1024;

/// Result of processing bytes from the primary.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReceiveStatus {
    /// They were replies.
    Fine,
    /// The node does not lead: everything in the queue is for another.
    NotPrimary,
    /// They make no sense: the connection is of no further use.
    Broken,
}

/// The treatment of one reply from the primary: pass it to the client, drop it, or stop reading with a status.
enum ReplyDisposition {
    Pass,
    /// Pass it without the blank that tells it from a refusal.
    Unpad,
    Swallow,
    Stop(ReceiveStatus),
}

impl ForwardQueue {
    /// Processes bytes from the primary: moves replies to `out` and leaves an incomplete rest in `buffer`. Returns whether the
    /// exchange can continue.
    pub(crate) fn received(&mut self, buffer: &mut Vec<u8>, out: &mut Output) -> ReceiveStatus {
        // Replies are copied in runs. The bytes before this offset have been dealt with.
        let mut from = 0;
        let outcome = loop {
            let reply = match self.cursor.next(buffer) {
                Ok(Some(reply)) => reply,
                Ok(None) => break ReceiveStatus::Fine,
                Err(BrokenReply) => break ReceiveStatus::Broken,
            };
            match self.take_reply(&buffer[reply.clone()], out) {
                ReplyDisposition::Pass => {}
                ReplyDisposition::Swallow => {
                    out.buffer.extend_from_slice(&buffer[from..reply.start]);
                    from = reply.end;
                }
                ReplyDisposition::Unpad => {
                    out.buffer.extend_from_slice(&buffer[from..reply.end - b" \r\n".len()]);
                    out.buffer.extend_from_slice(b"\r\n");
                    from = reply.end;
                }
                ReplyDisposition::Stop(why) => break why,
            }
            self.cursor.advance(&reply);
            if self.requests.oldest().is_some_and(ForwardedRequest::has_failed) {
                out.buffer.extend_from_slice(&buffer[from..reply.end]);
                from = reply.end;
                self.answer_failed(out);
            }
        };
        self.stream_if_large(buffer, out);
        self.cursor.pass_on(buffer, from, out);
        outcome
    }

    /// Lets an incomplete reply go to the client, if it is too large to wait for its end.
    #[inline]
    fn stream_if_large(&mut self, buffer: &[u8], out: &mut Output) {
        let rest = self.cursor.rest(buffer);
        if rest.len() < WHOLE_BYTES_MAX
            || self.cursor.is_streaming()
            || !self.is_ready()
            || matches!(rest[0], b'-' | b'>')
        {
            return;
        }
        let is_wanted = |request: &&ForwardedRequest| {
            !request.has_failed()
                && !request.traits().muted
                && self.counts.skipped() == request.traits().skips
        };
        if let Some(request) = self.requests.oldest().filter(is_wanted) {
            request.confirm_skipped(out);
            self.cursor.stream();
        }
    }

    /// Decides whether a complete reply is passed on, dropped, or ends the exchange.
    #[inline]
    fn take_reply(&mut self, reply: &[u8], out: &mut Output) -> ReplyDisposition {
        // The client has the start of a reply that is streamed, so its first byte here says nothing.
        let kind = (!self.cursor.is_streaming()).then_some(reply[0]);
        if kind == Some(b'>') {
            self.note_push(reply);
            return ReplyDisposition::Swallow;
        }
        let Some(request) = self.requests.oldest() else {
            return ReplyDisposition::Stop(ReceiveStatus::Broken);
        };
        let (traits, skipped) = (request.traits(), self.counts.skipped());
        // The primary answers the first commands of a large transaction while the rest is still being sent.
        let is_sent = if skipped < traits.skips { self.is_in_flight() } else { self.awaits_reply() };
        if !is_sent {
            return ReplyDisposition::Stop(ReceiveStatus::Broken);
        }
        let padding = if kind == Some(b'-') { refusal_padding(reply) } else { None };
        if padding == Some(0) {
            return ReplyDisposition::Stop(ReceiveStatus::NotPrimary);
        }
        if skipped < traits.skips {
            self.counts.skip(reply);
            return ReplyDisposition::Swallow;
        }
        if kind.is_some() {
            // Earlier replies are in `out`, because skipped ones came after them.
            request.confirm_skipped(out);
        }
        self.counts
            .note_answer(kind.is_none_or(|kind| matches!(kind, b'*' | b'+') && !reply.starts_with(b"*-1")));
        self.history.forgive();
        self.pop();
        let is_aborted = skipped > 0 && kind.is_some() && reply.starts_with(b"-EXECABORT");
        if is_aborted
            && !traits.muted
            && let Some(cause) = self.counts.take_skipped_error()
        {
            // The client was told QUEUED, so only this reply can name the cause.
            let cause = cause.strip_prefix("ERR ").unwrap_or(&cause);
            Reply::new(&mut out.buffer, false).error(&format!("{ABORTED}{cause}"));
            return ReplyDisposition::Swallow;
        }
        match padding {
            _ if traits.muted => ReplyDisposition::Swallow,
            Some(_) => ReplyDisposition::Unpad,
            None => ReplyDisposition::Pass,
        }
    }

    /// Takes a push of the session: its offset, the ids for which its call waits, or a status for a script that does not end.
    /// Subscriptions and tracking stay on the client's node.
    #[cold]
    fn note_push(&mut self, push: &[u8]) {
        let offset = push
            .strip_prefix(b">1\r\n:")
            .and_then(|digits| str::from_utf8(digits).ok()?.trim_end().parse().ok());
        if push == b">1\r\n+endless\r\n" {
            self.history.note_fatal(ENDLESS);
        } else if let Some(offset) = offset {
            self.counts.note_offset(offset);
            if self.is_blocked() {
                self.history.forgive();
            }
        } else {
            self.blocked.set_resolved(self.is_blocked().then(|| [b"*", &push[1..]].concat()));
        }
    }

    /// True if the last reply was a status or an array, as it is for a WATCH or a transaction that ran.
    #[inline]
    pub(crate) fn has_succeeded(&self) -> bool {
        self.counts.has_succeeded()
    }

    /// True if the client has got part of a reply, so that no other output may be inserted.
    #[inline]
    pub(crate) fn is_within_reply(&self) -> bool {
        self.cursor.is_streaming()
    }

    /// Returns the replies that have answered requests since the last call, and the last offset that the session has named, or 0.
    #[inline]
    pub(crate) fn take_progress(&mut self) -> (u64, u64) {
        self.counts.take_progress()
    }
}
