//! Queue of output from other connections to one client: push messages, MONITOR lines and the reply of a blocked call.
//! They stay in order until the client's task takes them all at once.

use crate::client::output::Output;
use bytes::Bytes;
use redoubt_ha::release::ReplyWait;
use redoubt_locks::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Acquire, Ordering::Release};

/// Messages of up to this size are copied to each receiver, which is quicker than sharing them; bytes.
const COPIED_BYTES_MAX: usize = 512;
/// Memory for the first message, and hopefully some more, bytes.
const FIRST_BYTES: usize = 1024;
/// Memory an empty inbox keeps, bytes.
const KEPT_BYTES: usize = 16 * 1024;

/// A pub/sub message or other push to clients, encoded once in RESP2 for all receivers. RESP3 differs in the first byte
/// only, and only when the message is an array.
#[derive(Default)]
pub struct Message {
    frame: Vec<u8>,
    /// Large messages: copies made once per protocol version and shared by the receivers.
    shared: [Option<Bytes>; 2],
}

impl Message {
    /// Encodes another message in the same memory.
    pub fn encode(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        self.frame.clear();
        self.shared = [None, None];
        write(&mut self.frame);
        debug_assert!(!self.frame.is_empty());
    }

    /// Returns the size of the encoded message, in bytes.
    pub fn len(&self) -> usize {
        self.frame.len()
    }

    /// True if nothing has been encoded yet.
    pub fn is_empty(&self) -> bool {
        self.frame.is_empty()
    }

    fn first(&self, resp3: bool) -> u8 {
        match self.frame[0] {
            b'*' if resp3 => b'>',
            other => other,
        }
    }

    fn append_to(&self, out: &mut Vec<u8>, resp3: bool) {
        if out.capacity() == 0 {
            out.reserve(FIRST_BYTES.max(self.frame.len()));
        }
        let at = out.len();
        out.extend_from_slice(&self.frame);
        out[at] = self.first(resp3);
    }

    fn shared(&mut self, resp3: bool) -> Bytes {
        let first = self.first(resp3);
        let frame = &self.frame;
        let made = self.shared[usize::from(resp3)].get_or_insert_with(|| {
            let mut copy = frame.clone();
            copy[0] = first;
            Bytes::from(copy)
        });
        Bytes::clone(made)
    }
}

/// The state behind the lock of an `Inbox`: the encoded messages, what they wait for, and flags for the receiver.
#[derive(Default)]
struct InboxState {
    frames: Vec<u8>,
    /// Large messages, and the positions in `frames` they stand before.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
    /// The receiver speaks RESP3.
    resp3: bool,
    /// Condition that must be met before any of the frames may be sent.
    hold: ReplyWait,
    /// The reply of the parked call is among it.
    served: bool,
    /// More came than the output limit allows: the connection must go.
    overflown: bool,
    /// The client is being closed for a gap, and must get no message from behind that.
    is_sealed: bool,
}

/// Output that other connections have left for one client, in the order in which it was sent: push messages, MONITOR
/// lines and the reply of a blocked call.
#[derive(Default)]
pub struct Inbox {
    /// True if the inbox is not empty and a sender has taken on waking the client's task.
    filled: AtomicBool,
    inner: Mutex<InboxState>,
}

/// The result of draining an `Inbox`: whether it held the reply of the blocked call, and whether it exceeded the output
/// limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// The reply of the parked call is among the frames.
    pub served: bool,
    /// The limit was exceeded: close the connection.
    pub overflown: bool,
}

impl Inbox {
    /// Adds a message. True if the caller must wake the connection's task, once it has nothing more for it.
    /// `unsent` bytes wait in the connection's output already; beyond `limit` bytes (0: none) in all, everything is
    /// thrown away and the connection will be closed. `hold`: what it must wait for.
    #[inline]
    pub fn push(&self, message: &mut Message, unsent: usize, limit: usize, hold: ReplyWait) -> bool {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if inner.overflown || inner.is_sealed {
            return false;
        }
        let size = message.len();
        if limit != 0 && unsent + inner.frames.len() + inner.shared_bytes + size > limit {
            *inner = InboxState {
                overflown: true,
                resp3: inner.resp3,
                served: inner.served,
                ..InboxState::default()
            };
        } else if size <= COPIED_BYTES_MAX {
            message.append_to(&mut inner.frames, inner.resp3);
        } else {
            inner.shared.push((inner.frames.len(), message.shared(inner.resp3)));
            inner.shared_bytes += size;
        }
        inner.hold = inner.hold.and(hold);
        !self.filled.swap(true, Release)
    }

    /// Queues the reply of the client's blocked call, which must wait for `hold`. Returns true if the caller must wake
    /// the connection's task.
    pub fn serve(&self, frames: &[u8], hold: ReplyWait) -> bool {
        let mut inner = self.inner.lock();
        inner.frames.extend_from_slice(frames);
        inner.served = true;
        inner.hold = inner.hold.and(hold);
        !self.filled.swap(true, Release)
    }

    /// Refuses all further messages. The reply of a blocked call still comes.
    pub(crate) fn seal(&self) {
        self.inner.lock().is_sealed = true;
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.inner.lock().is_sealed
    }

    /// True if the inbox is not empty.
    #[inline]
    pub fn is_filled(&self) -> bool {
        self.filled.load(Acquire)
    }

    /// Returns the number of queued bytes.
    pub fn waiting_bytes(&self) -> usize {
        let inner = self.inner.lock();
        inner.frames.len() + inner.shared_bytes
    }

    /// Returns the memory used by the inbox, bytes.
    pub fn memory(&self) -> usize {
        let inner = self.inner.lock();
        inner.frames.capacity() + inner.shared_bytes
    }

    /// Moves everything to the output. Shared messages stay shared; they end what `Output::buffer` holds.
    pub fn take(&self, output: &mut Output) -> Taken {
        self.drain(output, |output, bytes| output.append_shared(bytes))
    }

    /// Moves all queued messages to the output, copying shared messages into `Output::buffer`. Unlike `take`, this
    /// leaves the bytes that are already in that buffer in place, so it can be called in the middle of a batch.
    pub fn copy(&self, output: &mut Output) -> Taken {
        self.drain(output, |output, bytes| output.buffer.extend_from_slice(&bytes))
    }

    /// Moves all queued messages to the output like `copy`, and sets the protocol version for later messages.
    pub fn switch(&self, output: &mut Output, resp3: bool) {
        let mut inner = self.inner.lock();
        Self::drain_inner(&mut inner, output, |output, bytes| output.buffer.extend_from_slice(&bytes));
        inner.resp3 = resp3;
    }

    fn drain(&self, output: &mut Output, shared: impl FnMut(&mut Output, Bytes)) -> Taken {
        let mut inner = self.inner.lock();
        self.filled.store(false, Release);
        Self::drain_inner(&mut inner, output, shared);
        Taken { served: std::mem::take(&mut inner.served), overflown: inner.overflown }
    }

    fn drain_inner(inner: &mut InboxState, output: &mut Output, mut shared: impl FnMut(&mut Output, Bytes)) {
        if !inner.hold.is_nothing() {
            output.hold(output.buffer.len(), std::mem::take(&mut inner.hold));
        }
        if inner.shared.is_empty() {
            output.append(&mut inner.frames);
        } else {
            let mut from = 0;
            for (at, bytes) in inner.shared.drain(..) {
                output.buffer.extend_from_slice(&inner.frames[from..at]);
                shared(output, bytes);
                from = at;
            }
            output.buffer.extend_from_slice(&inner.frames[from..]);
            inner.shared_bytes = 0;
        }
        inner.frames.clear();
        inner.frames.shrink_to(KEPT_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> Message {
        let mut message = Message::default();
        message.encode(|frame| frame.extend_from_slice(text.as_bytes()));
        message
    }

    fn sent(output: &mut Output) -> String {
        let mut all = Vec::new();
        loop {
            let part = output.sendable(crate::log::sample::released(u64::MAX)).to_vec();
            if part.is_empty() {
                return String::from_utf8(all).expect("tests write text");
            }
            output.advance(part.len());
            all.extend_from_slice(&part);
        }
    }

    #[test]
    fn only_the_first_asks_for_a_wake_up() {
        let (inbox, mut output) = (Inbox::default(), Output::default());
        assert!(inbox.push(&mut message("*1\r\n"), 0, 0, ReplyWait::default()));
        assert!(!inbox.push(&mut message("*2\r\n"), 0, 0, ReplyWait::default()));
        assert!(!inbox.serve(b":1\r\n", ReplyWait::default()));
        assert_eq!(inbox.take(&mut output), Taken { served: true, overflown: false });
        assert_eq!(sent(&mut output), "*1\r\n*2\r\n:1\r\n");
        assert!(inbox.push(&mut message("*3\r\n"), 0, 0, ReplyWait::default()));
    }

    #[test]
    fn arrays_become_pushes_and_lines_stay_lines() {
        let (inbox, mut output) = (Inbox::default(), Output::default());
        inbox.push(&mut message("*1\r\n"), 0, 0, ReplyWait::default());
        inbox.switch(&mut output, true);
        inbox.push(&mut message("*2\r\n"), 0, 0, ReplyWait::default());
        inbox.push(&mut message("+line\r\n"), 0, 0, ReplyWait::default());
        inbox.take(&mut output);
        assert_eq!(sent(&mut output), "*1\r\n>2\r\n+line\r\n");
    }

    #[test]
    fn large_messages_are_shared_and_keep_their_places() {
        let large = format!("*{}", "x".repeat(COPIED_BYTES_MAX));
        for in_batch in [false, true] {
            let (inbox, mut output) = (Inbox::default(), Output::default());
            output.buffer.extend_from_slice(b"before|");
            let mut big = message(&large);
            inbox.push(&mut message("a|"), 0, 0, ReplyWait::default());
            inbox.push(&mut big, 0, 0, ReplyWait::default());
            inbox.push(&mut message("b|"), 0, 0, ReplyWait::default());
            inbox.push(&mut big, 0, 0, ReplyWait::default());
            assert_eq!(inbox.waiting_bytes(), 2 * large.len() + 4);
            if in_batch {
                inbox.copy(&mut output)
            } else {
                inbox.take(&mut output)
            };
            output.buffer.extend_from_slice(b"after");
            assert_eq!(output.pending(), 2 * large.len() + 16);
            assert_eq!(sent(&mut output), format!("before|a|{large}b|{large}after"));
            assert_eq!(output.pending(), 0);
        }
    }

    #[test]
    fn beyond_the_limit_everything_goes() {
        let (inbox, mut output) = (Inbox::default(), Output::default());
        assert!(inbox.push(&mut message("12345"), 0, 10, ReplyWait::default()));
        assert!(!inbox.push(&mut message("1234"), 1, 10, ReplyWait::default()));
        assert!(!inbox.push(&mut message("1"), 1, 10, ReplyWait::default()));
        assert_eq!(inbox.waiting_bytes(), 0);
        assert!(inbox.take(&mut output).overflown);
        assert_eq!(output.pending(), 0);
    }

    #[test]
    fn what_waits_for_the_log_is_held() {
        let (inbox, mut output) = (Inbox::default(), Output::default());
        output.buffer.extend_from_slice(b"free|");
        inbox.push(&mut message("held"), 0, 0, crate::log::sample::held(7));
        inbox.take(&mut output);
        assert_eq!(output.sendable(crate::log::sample::released(6)), b"free|");
        assert_eq!(output.sendable(crate::log::sample::released(7)), b"free|held");
    }
}
