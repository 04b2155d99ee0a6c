//! State machine for a forwarded client's unanswered requests: which bytes go to the primary, which replies go to the
//! client, and what happens to requests when the primary is lost. No sockets, no clock.
//!
//! A request is in the queue until it is answered. Requests behind one another in the queue were all meant for the same
//! state of the connection (database, protocol): whatever changes that waits until the queue is empty. So the queue can
//! be sent again, from its front, to whoever leads next.
//!
//! No request is sent twice that could have been executed and changes anything. When the primary is lost, an inquiry brings the
//! recorded replies, and shows that the other requests have not run. Without it they are answered with an error. What was not sent
//! to its end was not executed; reads are repeated; and a node that answers `NOT_PRIMARY` has executed neither that request nor any
//! after it.
//!
//! In a cluster, slots may have moved by the time that requests are sent again. Then only those at the front that are for
//! one shard are sent, and the next when these are answered.

mod loss;
#[cfg(test)]
mod tests;

use redoubt_engine::admission::errors::refusal_padding;
use redoubt_engine::client::output::{self, Output};
use redoubt_replication::error_text;
use redoubt_resp::Reply;
use redoubt_resp::{BrokenReply, ReplyScanner};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// The answer to a request whose outcome nobody knows.
const UNKNOWN: &str = "ERR the primary was lost before it answered: the outcome of this command is unknown";
/// The answer to a read that nobody has answered, although a later command of the same client may have run.
const OVERTAKEN: &str =
    "ERR the primary was lost before it answered this read, and later commands may have run: send it again";
/// The start of the answer to an EXEC that is refused. The cause follows.
pub(crate) const ABORTED: &str = "EXECABORT Transaction discarded because of: ";
/// A reply that is larger goes to the client as it comes; smaller ones in one piece, bytes. A reply that went in part
/// cannot be replaced by an error: if the primary is lost then, the client's connection ends.
const WHOLE_BYTES_MAX: usize = 256 * 1024;
/// Answered requests up to this size may stay in front of the queue, bytes.
const ANSWERED_BYTES_KEPT: usize = 64 * 1024;

/// Properties of a request that matter for forwarding: which of its replies are dropped, and whether it only reads or
/// may block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestTraits {
    /// Replies that come before the one that answers it, and go to nobody.
    pub skips: usize,
    /// True for a transaction whose MULTI and queued commands are unanswered too. The client gets their usual replies just before
    /// that of EXEC, so until then the whole can be sent again.
    pub confirms_skipped: bool,
    /// The client wants no reply.
    pub muted: bool,
    /// True if the request is read-only, and so safe to retry.
    pub reads: bool,
    /// True if the request may block on a key.
    pub blocks: bool,
    /// True if the request has effects that no record shows.
    pub(crate) acts_outside: bool,
    /// In a cluster: the hash slot of its keys. A request without one goes where those around it go.
    pub slot: Option<u16>,
}

impl RequestTraits {
    /// True for a request that a client must not send again by itself, as libraries do when their connection closes.
    fn is_plain_write(self) -> bool {
        !self.reads && !self.blocks
    }
}

/// One unanswered request in a `ForwardQueue`: its length in bytes, its traits, and the error that is to answer it, if any.
struct ForwardedRequest {
    len: usize,
    traits: RequestTraits,
    /// Error that answers the request when its turn comes. Its bytes are already dropped.
    error: Option<&'static str>,
}

impl ForwardedRequest {
    /// Writes the replies that the client gets before the one that answers this request.
    #[inline]
    fn confirm_skipped(&self, out: &mut Output) {
        if self.traits.confirms_skipped {
            let mut reply = Reply::new(&mut out.buffer, false);
            reply.ok();
            (1..self.traits.skips).for_each(|_| reply.simple("QUEUED"));
        }
    }

    /// Answers the request with its own error, or else with this one.
    fn fail(&self, text: &str, out: &mut Output) {
        if !self.traits.muted {
            self.confirm_skipped(out);
            Reply::new(&mut out.buffer, false).error(self.error.unwrap_or(text));
        }
    }
}

/// Result of processing bytes from the primary.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReceiveStatus {
    /// They were replies.
    Fine,
    /// The node does not lead: everything in the queue is for another.
    NotPrimary,
    /// The node did not accept what the connection begins with, and said this.
    Refused(String),
    /// They make no sense: the connection is of no further use.
    Broken,
}

/// Phase of a forwarded client's connection to the primary: absent, awaiting the replies to its setup commands, or ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpstreamPhase {
    /// There is none.
    Away,
    /// This many replies to what it begins with are awaited.
    Setup(usize),
    Ready,
}

/// The treatment of one reply from the primary: pass it to the client, drop it, or stop reading with a status.
enum ReplyDisposition {
    Pass,
    /// Pass it without the blank that tells it from a refusal.
    Unpad,
    Swallow,
    Stop(ReceiveStatus),
}

/// The state machine that forwards one client's requests, without I/O: buffers those that have no reply yet, tracks how
/// much was sent, and matches the primary's replies to them.
pub(crate) struct ForwardQueue {
    /// Requests, from `front` on.
    queue: Vec<u8>,
    front: usize,
    /// Offset in `queue` up to which bytes were written to the connection.
    sent: usize,
    /// Offset in `queue` from which requests are for another shard than those before.
    withheld_from: Option<usize>,
    entries: VecDeque<ForwardedRequest>,
    phase: UpstreamPhase,
    /// Handshake or state-changing commands, sent before the queue.
    setup: Vec<u8>,
    setup_sent: usize,
    /// Command that is sent behind the queue to interrupt a blocked request. It gets no reply.
    interruption: Vec<u8>,
    interruption_sent: usize,
    /// Set once the oldest request is to stop waiting: true for an error, and false for the reply of a timeout. It outlasts a session.
    unblocks: Option<bool>,
    /// True if the present session has been given the interruption.
    is_interrupted: bool,
    scanner: ReplyScanner,
    /// Offset in the buffer of the reply being read.
    frame: usize,
    /// Replies skipped for the first request.
    skipped: usize,
    /// The first error among those: why the primary has refused to queue a command of a transaction.
    skipped_error: Option<String>,
    /// Part of the reply being read has gone to the client.
    passing: bool,
    /// The last reply was a status or an array.
    has_succeeded: bool,
    /// Number of connections lost with requests in flight since the last reply.
    losses: u32,
    /// Set if the primary has said that a request in flight would harm the next one too: the error that all get after a loss.
    fatal: Option<&'static str>,
    /// The time from which the timeout of the oldest request counts, if that may block.
    blocked_since: Option<Instant>,
    /// That request with the ids for which it waits, as the primary has told them.
    resolved: Option<Vec<u8>>,
    /// A write of the client's present pipeline may have run.
    has_written: bool,
    /// Replies to the requests that were answered since `take_progress`, and the last offset that the session has named, or 0.
    progress: (u64, u64),
}

impl Default for ForwardQueue {
    fn default() -> ForwardQueue {
        ForwardQueue {
            queue: Vec::new(),
            front: 0,
            sent: 0,
            withheld_from: None,
            entries: VecDeque::new(),
            phase: UpstreamPhase::Away,
            setup: Vec::new(),
            setup_sent: 0,
            interruption: Vec::new(),
            interruption_sent: 0,
            unblocks: None,
            is_interrupted: false,
            scanner: ReplyScanner::default(),
            frame: 0,
            skipped: 0,
            skipped_error: None,
            passing: false,
            has_succeeded: false,
            losses: 0,
            fatal: None,
            blocked_since: None,
            resolved: None,
            has_written: false,
            progress: (0, 0),
        }
    }
}

impl ForwardQueue {
    /// True if all requests are answered.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the number of unanswered requests.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Bytes of requests that are not answered.
    #[inline]
    pub(crate) fn unanswered(&self) -> usize {
        self.queue.len() - self.front
    }

    /// True if the last reply was a status or an array, as it is for a WATCH or a transaction that ran.
    #[inline]
    pub(crate) fn has_succeeded(&self) -> bool {
        self.has_succeeded
    }

    /// True if an unanswered request may block on a key.
    #[inline]
    pub(crate) fn may_block(&self) -> bool {
        self.entries.iter().any(|entry| entry.traits.blocks)
    }

    /// True if the oldest request was fully sent and may block on a key.
    #[inline]
    pub(crate) fn is_blocked(&self) -> bool {
        self.entries.front().is_some_and(|entry| entry.traits.blocks && self.front + entry.len <= self.sent)
    }

    /// Has the oldest request stop waiting, if it is blocked, in this session or a later one.
    pub(crate) fn unblock(&mut self, with_error: bool) {
        if self.is_blocked() {
            (self.unblocks, self.is_interrupted) = (Some(with_error), false);
        }
    }

    /// Returns the argument of `unblock`, while the request that it was called for has no reply.
    pub(crate) fn unblocks(&self) -> Option<bool> {
        self.unblocks
    }

    /// Queues the request that unblocks the oldest one, if that is due.
    #[inline]
    pub(crate) fn interrupt(&mut self, request: impl FnOnce(bool) -> Vec<u8>) {
        let is_due = |_: &bool| !self.is_interrupted && self.is_blocked() && self.interruption.is_empty();
        if let Some(with_error) = self.unblocks.filter(is_due) {
            (self.interruption, self.is_interrupted) = (request(with_error), true);
        }
    }

    /// Returns the memory used by the queue, bytes.
    pub(crate) fn memory(&self) -> usize {
        self.queue.capacity() + self.entries.capacity() * size_of::<ForwardedRequest>()
    }

    /// True if any byte of an unanswered request has been sent.
    pub(crate) fn is_in_flight(&self) -> bool {
        self.sent > self.front
    }

    /// True if the connection's handshake is complete.
    pub(crate) fn is_ready(&self) -> bool {
        self.phase == UpstreamPhase::Ready
    }

    /// True if the client has got part of a reply, so that no other output may be inserted.
    #[inline]
    pub(crate) fn is_within_reply(&self) -> bool {
        self.passing
    }

    /// Moves whole requests from the front of `input` into the queue; `requests` has the length and traits of each. Copies
    /// nothing if the queue is empty and they are all of `input`.
    #[inline]
    pub(crate) fn push_run(&mut self, input: &mut Vec<u8>, requests: &[(usize, RequestTraits)]) {
        let end = requests.iter().map(|(len, _)| len).sum();
        if self.queue.is_empty() && end == input.len() {
            std::mem::swap(&mut self.queue, input);
        } else {
            self.queue.extend_from_slice(&input[..end]);
            input.drain(..end);
        }
        let entry = |(len, traits): &(usize, RequestTraits)| ForwardedRequest {
            len: *len,
            traits: *traits,
            error: None,
        };
        self.entries.extend(requests.iter().map(entry));
    }

    /// Notes input from a client that has none left over. If all was answered, it begins a new pipeline.
    #[inline]
    pub(crate) fn note_input(&mut self) {
        self.has_written &= !self.is_idle();
    }

    /// Appends one request to the queue.
    pub(crate) fn push(&mut self, request: &[u8], traits: RequestTraits) {
        self.queue.extend_from_slice(request);
        self.entries.push_back(ForwardedRequest { len: request.len(), traits, error: None });
    }

    /// Begins to use a new upstream connection. `setup` is sent first, and gets `replies` replies.
    pub(crate) fn attach(&mut self, setup: Vec<u8>, replies: usize) {
        debug_assert!(!self.is_in_flight(), "there was another connection");
        self.phase = UpstreamPhase::Ready;
        self.scanner = ReplyScanner::default();
        self.frame = 0;
        self.begin(setup, replies);
    }

    /// Queues `setup` commands, which change the connection's state and get `replies` replies, ahead of all requests. No
    /// request may be in flight.
    pub(crate) fn begin(&mut self, setup: Vec<u8>, replies: usize) {
        debug_assert!(self.phase == UpstreamPhase::Ready && !self.is_in_flight());
        self.setup = setup;
        self.setup_sent = 0;
        if replies > 0 {
            self.phase = UpstreamPhase::Setup(replies);
        }
    }

    /// Returns the slot of the oldest unanswered request that has one.
    pub(crate) fn first_slot(&self) -> Option<u16> {
        self.entries.iter().find_map(|entry| entry.traits.slot.filter(|_| entry.error.is_none()))
    }

    /// Withholds the first request whose slot `is_on_other_node`, and all behind it. No request may be in flight.
    pub(crate) fn withhold(&mut self, is_on_other_node: impl Fn(u16) -> bool) {
        debug_assert!(!self.is_in_flight());
        let mut end = self.front;
        self.withheld_from = self.entries.iter().find_map(|entry| {
            end += entry.len;
            (entry.error.is_none() && entry.traits.slot.is_some_and(&is_on_other_node))
                .then_some(end - entry.len)
        });
    }

    /// True if requests wait because they are for another shard.
    #[inline]
    pub(crate) fn withholds(&self) -> bool {
        self.withheld_from.is_some()
    }

    /// Returns the offset in `queue` up to which requests may be sent.
    #[inline]
    fn sendable_end(&self) -> usize {
        self.withheld_from.unwrap_or(self.queue.len())
    }

    /// Returns the bytes to write next. Requests are included only if `may_send`.
    #[inline]
    pub(crate) fn unsent(&self, may_send: bool) -> &[u8] {
        if self.setup_sent < self.setup.len() {
            &self.setup[self.setup_sent..]
        } else if !self.interruption.is_empty() && self.may_interrupt() {
            &self.interruption[self.interruption_sent..]
        } else if self.phase == UpstreamPhase::Ready && may_send {
            &self.queue[self.sent..self.sendable_end()]
        } else {
            &[]
        }
    }

    /// True if `interruption` may be written now without splitting a request.
    fn may_interrupt(&self) -> bool {
        self.phase == UpstreamPhase::Ready && (self.interruption_sent > 0 || self.sent == self.sendable_end())
    }

    /// Marks the first `n` unsent bytes as written.
    #[inline]
    pub(crate) fn wrote(&mut self, n: usize) {
        if self.setup_sent < self.setup.len() {
            self.setup_sent += n;
            if self.setup_sent == self.setup.len() {
                // It may hold a password.
                self.setup = Vec::new();
                self.setup_sent = 0;
            }
        } else if !self.interruption.is_empty() && self.may_interrupt() {
            self.interruption_sent += n;
            if self.interruption_sent == self.interruption.len() {
                self.clear_interruption();
            }
        } else {
            self.sent += n;
        }
    }

    /// Starts the timeout of the oldest request, if that may block.
    #[inline]
    pub(crate) fn note_time(&mut self, now: impl FnOnce() -> Instant) {
        if self.entries.front().is_some_and(|entry| entry.traits.blocks) {
            self.blocked_since.get_or_insert_with(now);
        }
    }

    /// Prepares an unsent blocking request to go on where it has waited so far. `shorten` takes milliseconds off its timeout.
    pub(crate) fn resume_blocked(&mut self, now: Instant, shorten: impl FnOnce(Vec<u8>, i64) -> Vec<u8>) {
        let Some(since) = self.blocked_since.filter(|_| !self.is_in_flight()) else { return };
        let (waited, old) = ((now - since).as_millis() as u64, self.front..self.front + self.entries[0].len);
        let request =
            shorten(self.resolved.take().unwrap_or_else(|| self.queue[old.clone()].to_vec()), waited as i64);
        self.blocked_since = Some(since + Duration::from_millis(waited));
        self.withheld_from
            .iter_mut()
            .filter(|from| **from >= old.end)
            .for_each(|from| *from = *from - old.len() + request.len());
        self.entries[0].len = request.len();
        self.queue.splice(old, request);
    }

    /// True if a library that sends the client's last requests again would run no write twice, other than a blocking one.
    pub(crate) fn is_repeatable(&self) -> bool {
        !self.has_written && !self.sent_requests().any(|entry| entry.traits.is_plain_write())
    }

    /// True if the oldest request was sent in part.
    pub(crate) fn is_within_request(&self) -> bool {
        self.is_in_flight() && !self.awaits_reply()
    }

    /// True if a request was sent to its end.
    pub(crate) fn awaits_reply(&self) -> bool {
        self.sent_requests().next().is_some()
    }

    /// True if a request that may block was sent to its end.
    pub(crate) fn has_sent_blocking(&self) -> bool {
        self.sent_requests().any(|entry| entry.traits.blocks)
    }

    /// Returns the requests that were sent to their end.
    fn sent_requests(&self) -> impl Iterator<Item = &ForwardedRequest> {
        let mut end = self.front;
        self.entries.iter().take_while(move |entry| {
            end += entry.len;
            end <= self.sent
        })
    }

    /// Removes the oldest request.
    #[inline]
    fn pop(&mut self) -> Option<ForwardedRequest> {
        let entry = self.entries.pop_front()?;
        self.has_written |= entry.traits.is_plain_write();
        self.fatal = None;
        if entry.traits.blocks {
            (self.blocked_since, self.resolved, self.unblocks) = (None, None, None);
        }
        Some(entry)
    }

    /// Processes bytes from the primary: moves replies to `out` and leaves an incomplete rest in `buf`. Returns whether the
    /// exchange can continue.
    pub(crate) fn received(&mut self, buf: &mut Vec<u8>, out: &mut Output) -> ReceiveStatus {
        // What stands before has been dealt with.
        let mut from = 0;
        let outcome = loop {
            let end = match self.scanner.next(buf) {
                Ok(Some(end)) => end,
                Ok(None) => break ReceiveStatus::Fine,
                Err(BrokenReply) => break ReceiveStatus::Broken,
            };
            match self.answer(&buf[self.frame..end], out) {
                ReplyDisposition::Pass => {}
                ReplyDisposition::Swallow => {
                    out.buffer.extend_from_slice(&buf[from..self.frame]);
                    from = end;
                }
                ReplyDisposition::Unpad => {
                    out.buffer.extend_from_slice(&buf[from..end - b" \r\n".len()]);
                    out.buffer.extend_from_slice(b"\r\n");
                    from = end;
                }
                ReplyDisposition::Stop(why) => break why,
            }
            self.frame = end;
            self.passing = false;
            if self.entries.front().is_some_and(|entry| entry.error.is_some()) {
                out.buffer.extend_from_slice(&buf[from..end]);
                from = end;
                self.answer_failed(out);
            }
        };
        self.pass(buf, from, out);
        outcome
    }

    /// Moves the complete replies in `buf`, starting at `from`, to `out`, and also the start of a reply that is too large to
    /// buffer.
    fn pass(&mut self, buf: &mut Vec<u8>, from: usize, out: &mut Output) {
        let large = buf.len() - self.frame >= WHOLE_BYTES_MAX && self.may_pass(buf[self.frame]);
        if large && !self.passing {
            self.entries[0].confirm_skipped(out);
        }
        self.passing |= large;
        let upto = if self.passing { self.scanner.at() } else { self.frame };
        if from == 0 && upto == buf.len() {
            out.append(buf);
            buf.clear();
        } else {
            out.buffer.extend_from_slice(&buf[from..upto]);
            buf.drain(..upto);
        }
        self.scanner.rebase(upto);
        self.frame = 0;
    }

    /// True if the reply that begins with this byte may be streamed to the client before it is complete.
    fn may_pass(&self, first: u8) -> bool {
        let wanted = |entry: &ForwardedRequest| {
            entry.error.is_none() && !entry.traits.muted && self.skipped == entry.traits.skips
        };
        self.phase == UpstreamPhase::Ready
            && !matches!(first, b'-' | b'>')
            && self.entries.front().is_some_and(wanted)
    }

    /// Decides whether a complete reply is passed on, dropped, or ends the exchange.
    #[inline]
    fn answer(&mut self, frame: &[u8], out: &mut Output) -> ReplyDisposition {
        if !self.passing && frame[0] == b'>' {
            self.note_push(frame);
            return ReplyDisposition::Swallow;
        }
        if let UpstreamPhase::Setup(left) = self.phase {
            if frame[0] == b'-' {
                return ReplyDisposition::Stop(ReceiveStatus::Refused(error_text(&frame[1..])));
            }
            self.phase = if left > 1 { UpstreamPhase::Setup(left - 1) } else { UpstreamPhase::Ready };
            return ReplyDisposition::Swallow;
        }
        let Some(first) = self.entries.front() else { return ReplyDisposition::Stop(ReceiveStatus::Broken) };
        // The primary answers the first commands of a large transaction while the rest is still being sent.
        let needed = if self.skipped < first.traits.skips { 1 } else { first.len };
        if self.front + needed > self.sent {
            return ReplyDisposition::Stop(ReceiveStatus::Broken);
        }
        let padding = if !self.passing && frame[0] == b'-' { refusal_padding(frame) } else { None };
        if padding == Some(0) {
            return ReplyDisposition::Stop(ReceiveStatus::NotPrimary);
        }
        if self.skipped < first.traits.skips {
            if self.skipped == 0 || self.skipped_error.is_none() {
                self.skipped_error = frame.strip_prefix(b"-").map(error_text);
            }
            self.skipped += 1;
            return ReplyDisposition::Swallow;
        }
        if !self.passing {
            // Earlier replies are in `out`, because skipped ones came after them.
            first.confirm_skipped(out);
        }
        let muted = first.traits.muted;
        self.has_succeeded = self.passing || (matches!(frame[0], b'*' | b'+') && !frame.starts_with(b"*-1"));
        let is_aborted = self.skipped > 0 && !self.passing && frame.starts_with(b"-EXECABORT");
        self.answered();
        if is_aborted
            && !muted
            && let Some(cause) = self.skipped_error.take()
        {
            // The client was told QUEUED, so only this reply can name the cause.
            let cause = cause.strip_prefix("ERR ").unwrap_or(&cause);
            Reply::new(&mut out.buffer, false).error(&format!("{ABORTED}{cause}"));
            return ReplyDisposition::Swallow;
        }
        match padding {
            _ if muted => ReplyDisposition::Swallow,
            Some(_) => ReplyDisposition::Unpad,
            None => ReplyDisposition::Pass,
        }
    }

    /// Takes a push of the session: its offset, the ids for which its call waits, or a status for a script that does not end.
    /// Subscriptions and tracking stay on the client's node.
    #[cold]
    fn note_push(&mut self, frame: &[u8]) {
        if frame == b">1\r\n+endless\r\n" {
            self.fatal = Some(loss::ENDLESS);
            return;
        }
        match frame
            .strip_prefix(b">1\r\n:")
            .and_then(|digits| str::from_utf8(digits).ok()?.trim_end().parse().ok())
        {
            // A call that is still blocked has done its session no harm.
            Some(offset) => {
                (self.progress.1, self.losses) = (offset, if self.is_blocked() { 0 } else { self.losses })
            }
            None => self.resolved = self.is_blocked().then(|| [b"*", &frame[1..]].concat()),
        }
    }

    /// Returns the replies that have answered requests since the last call, and the last offset that the session has named, or 0.
    #[inline]
    pub(crate) fn take_progress(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.progress)
    }

    /// Removes the oldest request from the queue, after its reply has arrived.
    #[inline]
    fn answered(&mut self) {
        let Some(entry) = self.pop() else { return };
        if self.interruption_sent == 0 && !self.interruption.is_empty() {
            // It was about this request.
            self.clear_interruption();
        }
        self.front += entry.len;
        self.progress.0 += 1 + self.skipped as u64;
        self.skipped = 0;
        self.losses = 0;
        if self.front == self.queue.len() {
            output::empty(&mut self.queue);
        } else if self.front >= ANSWERED_BYTES_KEPT && self.front * 2 >= self.queue.len() {
            self.queue.drain(..self.front);
        } else {
            return;
        }
        self.sent -= self.front;
        self.withheld_from.iter_mut().for_each(|from| *from -= self.front);
        self.front = 0;
    }

    /// Marks all queued requests as unsent after the node has refused them, so that they go to another node.
    #[inline]
    pub(crate) fn refused(&mut self) {
        self.phase = UpstreamPhase::Away;
        self.rewind(self.front);
    }

    fn clear_interruption(&mut self) {
        self.interruption = Vec::new();
        self.interruption_sent = 0;
    }

    fn rewind(&mut self, front: usize) {
        self.clear_interruption();
        self.is_interrupted = false;
        self.front = front;
        self.sent = front;
        self.withheld_from = None;
        self.skipped = 0;
    }

    /// Answers the requests at the front of the queue that are marked with an error.
    fn answer_failed(&mut self, out: &mut Output) {
        while self.entries.front().is_some_and(|entry| entry.error.is_some()) {
            self.pop().inspect(|entry| entry.fail(UNKNOWN, out));
        }
    }

    /// Answers all queued requests with an error and empties the queue. There must be no connection.
    #[inline]
    pub(crate) fn fail(&mut self, text: &str, out: &mut Output) {
        std::iter::from_fn(|| self.pop()).for_each(|entry| entry.fail(text, out));
        output::empty(&mut self.queue);
        self.rewind(0);
    }

    /// Empties the queue and returns the unanswered requests, to run on this node. Those that have failed are answered in
    /// `out` instead. There must be no connection.
    pub(crate) fn take_back(&mut self, out: &mut Output) -> Vec<u8> {
        // Reads that are to be repeated before an error go with it: their answers could not come in order.
        let failed = self.entries.iter().rposition(|entry| entry.error.is_some()).map_or(0, |last| last + 1);
        for entry in self.entries.drain(..failed) {
            self.front += entry.len;
            entry.fail(if entry.traits.reads { OVERTAKEN } else { UNKNOWN }, out);
        }
        self.entries.clear();
        (self.blocked_since, self.resolved) = (None, None);
        self.unblocks.take_if(|_| failed > 0);
        let mut requests = std::mem::take(&mut self.queue);
        requests.drain(..self.front);
        self.rewind(0);
        requests
    }
}
