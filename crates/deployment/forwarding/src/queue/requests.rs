//! The bytes of a client's unanswered requests, and how many of them have been sent.

use redoubt_engine::client::output::Output;
use redoubt_resp::Reply;
use std::collections::VecDeque;

/// Answered requests up to this size may stay in front of the buffer, bytes.
const ANSWERED_BYTES_KEPT: usize = 64 * 1024;
/// Empty buffers up to this size are kept for the next request, bytes.
const IDLE_BYTES_KEPT: usize = 512;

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
    pub(super) fn is_plain_write(self) -> bool {
        !self.reads && !self.blocks
    }
}

/// One unanswered request in a `ForwardQueue`: its length in bytes, its traits, and the error that is to answer it, if any.
pub(super) struct ForwardedRequest {
    len: usize,
    traits: RequestTraits,
    /// Error that answers the request when its turn comes. Its bytes are already dropped.
    error: Option<&'static str>,
}

impl ForwardedRequest {
    #[inline]
    pub(super) fn traits(&self) -> RequestTraits {
        self.traits
    }

    /// True if an error answers the request, so that it is not sent again.
    #[inline]
    pub(super) fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    /// Writes the replies that the client gets before the one that answers this request.
    #[inline]
    pub(super) fn confirm_skipped(&self, out: &mut Output) {
        if self.traits.confirms_skipped {
            let mut reply = Reply::new(&mut out.buffer, false);
            reply.ok();
            (1..self.traits.skips).for_each(|_| reply.simple("QUEUED"));
        }
    }

    /// Answers the request with its own error, or else with this one.
    pub(super) fn fail(&self, text: &str, out: &mut Output) {
        if !self.traits.muted {
            self.confirm_skipped(out);
            Reply::new(&mut out.buffer, false).error(self.error.unwrap_or(text));
        }
    }
}

/// The unanswered requests, oldest first. `front <= sent <= withheld_from <= bytes.len()` holds at all times.
#[derive(Default)]
pub(super) struct UnansweredRequests {
    bytes: Vec<u8>,
    /// The offset of the oldest request.
    front: usize,
    /// The offset up to which bytes were written to the present session.
    sent: usize,
    /// The offset from which requests are for another shard than those before.
    withheld_from: Option<usize>,
    entries: VecDeque<ForwardedRequest>,
}

impl UnansweredRequests {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the length of all requests together.
    #[inline]
    pub(super) fn byte_count(&self) -> usize {
        self.bytes.len() - self.front
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes.capacity() + self.entries.capacity() * size_of::<ForwardedRequest>()
    }

    #[inline]
    pub(super) fn oldest(&self) -> Option<&ForwardedRequest> {
        self.entries.front()
    }

    #[inline]
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &ForwardedRequest> + ExactSizeIterator {
        self.entries.iter()
    }

    /// True if any byte has been sent.
    #[inline]
    pub(super) fn is_in_flight(&self) -> bool {
        self.sent > self.front
    }

    /// Returns the oldest request, if it was sent to its end.
    #[inline]
    pub(super) fn oldest_sent(&self) -> Option<&ForwardedRequest> {
        self.oldest().filter(|entry| self.front + entry.len <= self.sent)
    }

    /// Returns the requests that were sent to their end.
    pub(super) fn sent(&self) -> impl Iterator<Item = &ForwardedRequest> {
        let mut end = self.front;
        self.entries.iter().take_while(move |entry| {
            end += entry.len;
            end <= self.sent
        })
    }

    /// Moves whole requests here from the front of `input`; `requests` has the length and traits of each. Copies nothing if there are no
    /// others, and they are long and all of `input`.
    #[inline]
    pub(super) fn push_run(&mut self, input: &mut Vec<u8>, requests: &[(usize, RequestTraits)]) {
        let end = requests.iter().map(|(len, _)| len).sum();
        if self.bytes.is_empty() && end == input.len() && end > IDLE_BYTES_KEPT {
            std::mem::swap(&mut self.bytes, input);
        } else {
            self.bytes.extend_from_slice(&input[..end]);
            input.drain(..end);
        }
        self.entries.extend(requests.iter().map(|&(len, traits)| ForwardedRequest {
            len,
            traits,
            error: None,
        }));
    }

    pub(super) fn push(&mut self, request: &[u8], traits: RequestTraits) {
        self.bytes.extend_from_slice(request);
        self.entries.push_back(ForwardedRequest { len: request.len(), traits, error: None });
    }

    /// Withholds the first request whose slot `is_on_other_node`, and all behind it.
    pub(super) fn withhold(&mut self, is_on_other_node: impl Fn(u16) -> bool) {
        assert!(!self.is_in_flight(), "a request that was sent cannot be withheld");
        let mut end = self.front;
        self.withheld_from = self.entries.iter().find_map(|entry| {
            end += entry.len;
            (!entry.has_failed() && entry.traits.slot.is_some_and(&is_on_other_node))
                .then_some(end - entry.len)
        });
    }

    #[inline]
    pub(super) fn withholds(&self) -> bool {
        self.withheld_from.is_some()
    }

    /// Returns the bytes that are neither sent nor withheld.
    #[inline]
    pub(super) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..self.withheld_from.unwrap_or(self.bytes.len())]
    }

    #[inline]
    pub(super) fn note_sent(&mut self, count: usize) {
        debug_assert!(count <= self.unsent().len(), "only unsent bytes are sent");
        self.sent += count;
    }

    /// Marks all requests as unsent, because their session has ended.
    pub(super) fn rewind(&mut self) {
        (self.sent, self.withheld_from) = (self.front, None);
    }

    /// Removes the oldest request.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<ForwardedRequest> {
        let entry = self.entries.pop_front()?;
        debug_assert!(
            !self.is_in_flight() || self.front + entry.len <= self.sent,
            "a session has half of it"
        );
        self.front += entry.len;
        self.sent = self.sent.max(self.front);
        if self.front == self.bytes.len() {
            self.bytes.clear();
            self.give_back();
        } else if self.front >= ANSWERED_BYTES_KEPT && self.front * 2 >= self.bytes.len() {
            self.bytes.drain(..self.front);
        } else {
            return Some(entry);
        }
        let front = std::mem::take(&mut self.front);
        self.sent -= front;
        self.withheld_from.iter_mut().for_each(|from| *from -= front);
        Some(entry)
    }

    /// Frees the empty buffers unless they are small, because the client may stay idle for long.
    #[inline]
    fn give_back(&mut self) {
        if self.bytes.capacity() > IDLE_BYTES_KEPT {
            self.bytes = Vec::new();
        }
        self.entries.shrink_to(IDLE_BYTES_KEPT / size_of::<ForwardedRequest>());
    }

    /// Replaces the oldest request by what `change` makes of its bytes.
    pub(super) fn change_oldest(&mut self, change: impl FnOnce(&[u8]) -> Vec<u8>) {
        assert!(!self.is_in_flight(), "a request that was sent cannot change");
        let old = self.front..self.front + self.entries[0].len;
        let request = change(&self.bytes[old.clone()]);
        if let Some(from) = self.withheld_from.as_mut().filter(|from| **from >= old.end) {
            *from = *from - old.len() + request.len();
        }
        self.entries[0].len = request.len();
        self.bytes.splice(old, request);
    }

    /// Gives each request that was sent to its end the error that `error_of` returns for its index and traits. The others stay, as
    /// unsent. Returns the number of errors.
    pub(super) fn fail_sent(
        &mut self,
        error_of: impl Fn(usize, RequestTraits) -> Option<&'static str>,
    ) -> usize {
        let (mut kept, mut end, mut failed) = (Vec::new(), self.front, 0);
        for (index, entry) in self.entries.iter_mut().enumerate() {
            end += entry.len;
            match error_of(index, entry.traits).filter(|_| end <= self.sent && !entry.has_failed()) {
                None => kept.extend_from_slice(&self.bytes[end - entry.len..end]),
                error => (entry.error, entry.len, failed) = (error, 0, failed + 1),
            }
        }
        (self.bytes, self.front) = (kept, 0);
        self.rewind();
        failed
    }

    /// Removes all requests, and returns their bytes.
    pub(super) fn take(&mut self) -> Vec<u8> {
        assert!(!self.is_in_flight(), "a request that was sent cannot be taken back");
        let UnansweredRequests { mut bytes, front, .. } = std::mem::take(self);
        bytes.drain(..front);
        bytes
    }
}
