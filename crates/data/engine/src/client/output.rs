//! Output of one connection: one buffer, sent in one write, whose tail may have to wait for the log.
//!
//! Long stored strings, and large messages that many connections receive, are not copied: they stand in front of the buffer, shared.

use bytes::Bytes;
use redoubt_ha::release::{Released, ReplyWait};
use std::collections::VecDeque;
use std::io::IoSlice;

/// Output that is worth a write although more requests are at hand, bytes.
pub const FLUSH_BYTES: usize = 64 * 1024;
/// Buffers up to this size are kept between uses, bytes.
const KEPT_BYTES: usize = 64 * 1024;
/// Larger ones are kept up to this, bytes, as long as they are filled to a quarter each time.
const KEPT_BUSY_BYTES: usize = 1024 * 1024;

/// Clears a buffer, and shrinks a large one unless its connection keeps filling it: growing it anew each time costs
/// more than using it.
#[inline]
pub fn empty<T>(buffer: &mut Vec<T>) {
    let busy = buffer.len() >= buffer.capacity() / 4 && buffer.capacity() <= KEPT_BUSY_BYTES / size_of::<T>();
    buffer.clear();
    if !busy {
        buffer.shrink_to(KEPT_BYTES / size_of::<T>());
    }
}

/// Stored strings that a reply leaves out, each with its position in the buffer.
pub(crate) type SharedStrings = Vec<(usize, Bytes)>;

/// The bytes that one connection has yet to send.
#[derive(Default)]
pub struct Output {
    /// Chunks that are sent before `buffer`. Usually empty.
    front: VecDeque<Bytes>,
    /// Unsent bytes, from `sent` on.
    pub buffer: Vec<u8>,
    /// Bytes of `buffer` already written to the socket; 0 while there is a `front`.
    sent: usize,
    /// Place of the next byte to be sent in all that the connection ever sends.
    next: u64,
    /// Bytes of `front`.
    front_bytes: usize,
    /// Places from which on bytes wait for the log.
    holds: VecDeque<(u64, ReplyWait)>,
}

impl Output {
    /// Returns the number of bytes that have not been sent yet, including replies that wait for the log.
    pub fn pending(&self) -> usize {
        self.front_bytes + self.buffer.len() - self.sent
    }

    /// Returns the memory used by the output, bytes.
    pub fn memory(&self) -> usize {
        self.front_bytes + self.buffer.capacity()
    }

    /// Holds back the bytes from `position` of `buffer` on until the log has released `held`. If the client wants no reply, the hold
    /// passes to the next one, which is all that confirms such writes.
    pub fn hold(&mut self, position: usize, held: ReplyWait) {
        debug_assert!(
            (self.sent..=self.buffer.len()).contains(&position),
            "a held reply has a position in unsent output"
        );
        let offset = self.next + (self.front_bytes + position - self.sent) as u64;
        if !self.holds.back().is_some_and(|(_, last)| last.covers(held)) {
            while self.holds.pop_back_if(|(at, last)| *at == offset && held.covers(*last)).is_some() {}
            self.holds.push_back((offset, held));
        }
    }

    /// Makes the bytes written after position `end` also wait for `held`.
    pub fn hold_since(&mut self, end: u64, held: ReplyWait) {
        if self.end() > end {
            debug_assert!(end >= self.next, "a reply is held before any of it is sent");
            let before = self.holds.partition_point(|(offset, _)| *offset < end);
            self.holds.insert(before, (end, held));
        }
    }

    /// Returns the position after the last byte, counted over everything the connection has sent.
    pub fn end(&self) -> u64 {
        self.next + self.pending() as u64
    }

    /// Discards the bytes written after position `end`. False if some may already have been sent.
    pub fn revoke(&mut self, end: u64) -> bool {
        if end < self.next {
            return false;
        }
        let mut extra = (self.end() - end) as usize;
        let of_buffer = extra.min(self.buffer.len() - self.sent);
        self.buffer.truncate(self.buffer.len() - of_buffer);
        extra -= of_buffer;
        self.front_bytes -= extra;
        while let Some(last) = self.front.pop_back_if(|last| last.len() <= extra) {
            extra -= last.len();
        }
        if let Some(last) = self.front.back_mut() {
            last.truncate(last.len() - extra);
        }
        while self.holds.pop_back_if(|(offset, _)| *offset >= end).is_some() {}
        true
    }

    /// Appends `frames` to the output. If the output is empty the two buffers are swapped; `frames` keeps memory for
    /// reuse either way.
    pub fn append(&mut self, frames: &mut Vec<u8>) {
        if self.buffer.is_empty() {
            std::mem::swap(&mut self.buffer, frames);
        } else {
            self.buffer.extend_from_slice(frames);
        }
    }

    /// Forgets everything, keeping some memory.
    pub fn discard(&mut self) {
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        buffer.shrink_to(KEPT_BYTES);
        *self = Output { buffer, ..Output::default() };
    }

    /// Frees the buffer if it is empty; later output allocates anew. Returns true if memory was freed.
    pub fn give_back(&mut self) -> bool {
        let gives = self.buffer.is_empty() && self.buffer.capacity() > 0;
        if gives {
            self.buffer = Vec::new();
        }
        gives
    }

    /// Appends without copying. Positions in `buffer` noted before are void.
    pub fn append_shared(&mut self, bytes: Bytes) {
        if self.buffer.len() > self.sent {
            let mut before = Bytes::from(std::mem::take(&mut self.buffer));
            let before = before.split_off(self.sent);
            self.front_bytes += before.len();
            self.front.push_back(before);
        }
        self.buffer.clear();
        self.sent = 0;
        self.front_bytes += bytes.len();
        self.front.push_back(bytes);
    }

    /// Inserts strings without copying them, each at its position of `buffer`, and returns their bytes. Positions noted before are
    /// void. No hold may begin behind the first string.
    #[cold]
    pub(crate) fn insert_shared(&mut self, strings: &mut SharedStrings) -> usize {
        let (mut from, before) = (std::mem::take(&mut self.sent), self.front_bytes);
        let start = from;
        for (at, string) in strings.drain(..) {
            self.front_bytes += at - from + string.len();
            self.front.extend([Bytes::copy_from_slice(&self.buffer[from..at]), string]);
            from = at;
        }
        self.buffer.drain(..from);
        self.front_bytes - before - (from - start)
    }

    /// True if the pending bytes are in several chunks. `parts` then returns all, `sendable` only the first.
    #[inline]
    pub fn is_split(&self) -> bool {
        !self.front.is_empty()
    }

    /// Bytes that may be sent now.
    pub fn sendable(&mut self, released: Released) -> &[u8] {
        let free = self.free(released);
        let first: &[u8] = match self.front.front() {
            Some(bytes) => bytes,
            None => &self.buffer[self.sent..],
        };
        &first[..free.min(first.len())]
    }

    /// Like `sendable`, if these bytes can be kept without a copy.
    pub fn sendable_shared(&mut self, released: Released) -> Option<Bytes> {
        let (free, first) = (self.free(released), self.front.front()?);
        Some(first.slice(..free.min(first.len()))).filter(|bytes| !bytes.is_empty())
    }

    /// Fills `parts` with what may be sent now, in order; returns how many it filled.
    pub fn parts<'p>(&'p mut self, released: Released, parts: &mut [IoSlice<'p>]) -> usize {
        let mut free = self.free(released);
        let all = self.front.iter().map(|bytes| &**bytes).chain([&self.buffer[self.sent..]]);
        let mut filled = 0;
        for (bytes, part) in all.zip(parts) {
            let size = free.min(bytes.len());
            if size == 0 {
                break;
            }
            *part = IoSlice::new(&bytes[..size]);
            free -= size;
            filled += 1;
        }
        filled
    }

    /// Returns how many of the next bytes the log does not hold back.
    fn free(&mut self, released: Released) -> usize {
        while self.holds.front().is_some_and(|(_, held)| released.frees(*held)) {
            self.holds.pop_front();
        }
        self.holds.front().map_or(usize::MAX, |(offset, _)| {
            usize::try_from(offset.saturating_sub(self.next)).unwrap_or(usize::MAX)
        })
    }

    /// Appends another output of which nothing was sent, with its holds.
    pub fn extend(&mut self, mut other: Output) {
        let end = self.end();
        self.holds.extend(other.holds.into_iter().map(|(offset, held)| (end + offset, held)));
        other.front.into_iter().for_each(|bytes| self.append_shared(bytes));
        self.append(&mut other.buffer);
    }

    /// Returns the wait condition of the first held byte.
    #[inline]
    pub fn waits_for(&self) -> Option<ReplyWait> {
        self.holds.front().map(|(_, held)| *held)
    }

    /// Notes that `n` more bytes went out.
    pub fn advance(&mut self, n: usize) {
        debug_assert!(n <= self.pending(), "only output that exists is sent");
        self.next += n as u64;
        let is_released = n == 0 || self.holds.front().is_none_or(|(offset, _)| self.next <= *offset);
        assert!(is_released, "no byte of a held reply is sent");
        self.sent += self.advance_front(n);
        if self.sent == self.buffer.len() {
            empty(&mut self.buffer);
        } else if self.sent >= KEPT_BYTES && self.sent * 2 >= self.buffer.len() {
            self.buffer.drain(..self.sent);
        } else {
            return;
        }
        self.sent = 0;
    }
}

impl Output {
    /// Drops what was sent of `front`; the rest of the `n` bytes belongs to `buffer`.
    fn advance_front(&mut self, mut n: usize) -> usize {
        while let Some(first) = self.front.front_mut() {
            let step = n.min(first.len());
            self.front_bytes -= step;
            n -= step;
            if step < first.len() {
                let _ = first.split_to(step);
                break;
            }
            self.front.pop_front();
            if self.front.is_empty() {
                // Few replies have chunks, and the client may stay idle for long.
                self.front = VecDeque::new();
            }
        }
        n
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8]) -> &str {
        std::str::from_utf8(bytes).expect("tests write text")
    }

    fn held(offset: u64) -> ReplyWait {
        crate::log::sample::held(offset)
    }

    fn released(offset: u64) -> Released {
        crate::log::sample::released(offset)
    }

    #[test]
    fn a_large_buffer_is_kept_while_it_is_filled() {
        let mut buffer = vec![0u8; 300 * 1024];
        empty(&mut buffer);
        assert!(buffer.capacity() >= 300 * 1024);
        buffer.extend_from_slice(&[0; 100 * 1024]);
        empty(&mut buffer);
        assert!(buffer.capacity() >= 300 * 1024);
        buffer.push(0);
        empty(&mut buffer);
        assert!(buffer.capacity() <= KEPT_BYTES);
        let mut huge = vec![0u8; KEPT_BUSY_BYTES + 1];
        empty(&mut huge);
        assert!(huge.capacity() <= KEPT_BYTES);
    }

    #[test]
    fn replies_that_are_taken_back_leave_one_hold_for_the_next() {
        let mut output = Output::default();
        for offset in 1..=100 {
            output.buffer.extend_from_slice(b"muted");
            output.hold(0, held(offset));
            output.buffer.clear();
        }
        output.buffer.extend_from_slice(b"next");
        assert_eq!(output.holds.len(), 1);
        assert_eq!(text(output.sendable(released(99))), "");
        assert_eq!(text(output.sendable(released(100))), "next");
    }

    #[test]
    fn held_replies_leave_in_order_when_the_log_gets_there() {
        let mut output = Output::default();
        output.buffer.extend_from_slice(b"free|");
        output.hold(5, held(10));
        output.buffer.extend_from_slice(b"ten|");
        output.hold(9, held(10));
        output.buffer.extend_from_slice(b"also ten|");
        output.hold(18, held(30));
        output.buffer.extend_from_slice(b"thirty");
        assert_eq!(text(output.sendable(released(9))), "free|");
        output.advance(5);
        assert_eq!(text(output.sendable(released(9))), "");
        assert_eq!(output.waits_for(), Some(held(10)));
        assert_eq!(text(output.sendable(released(10))), "ten|also ten|");
        output.advance(4);
        assert_eq!(text(output.sendable(released(29))), "also ten|");
        output.advance(9);
        assert_eq!(text(output.sendable(released(30))), "thirty");
        output.advance(6);
        assert_eq!(output.pending(), 0);
        assert_eq!(output.waits_for(), None);
    }

    #[test]
    fn what_was_just_written_can_be_taken_back() {
        let mut output = Output::default();
        output.buffer.extend_from_slice(b"one|");
        output.advance(2);
        output.hold(2, crate::log::sample::held(10));
        let end = output.end();
        output.buffer.extend_from_slice(b"two|");
        output.hold(4, crate::log::sample::held(20));
        output.buffer.extend_from_slice(b"three|");
        assert!(output.revoke(end));
        assert_eq!(text(output.sendable(released(10))), "e|");
        assert!(output.revoke(output.end()) && output.waits_for().is_none());
        assert!(!output.revoke(0));
    }

    #[test]
    fn shared_strings_count_as_pending_and_can_be_revoked_at_any_byte() {
        let all = "ne|<first>,<second>|";
        for end in 1..=all.len() + 1 {
            let mut output = Output::default();
            output.buffer.extend_from_slice(b"one|<>,<>|");
            output.advance(1);
            assert_eq!(output.insert_shared(&mut vec![(5, "first".into()), (8, "second".into())]), 11);
            assert_eq!(output.pending(), all.len());
            assert!(output.revoke(end as u64));
            let mut sent = String::new();
            while output.pending() > 0 {
                sent += text(&output.sendable(released(0))[..1]);
                output.advance(1);
            }
            assert_eq!(sent, all[..end - 1]);
        }
    }

    #[test]
    fn shared_parts_keep_their_places_and_the_holds() {
        let mut output = Output::default();
        output.buffer.extend_from_slice(b"first|");
        output.advance(2);
        output.hold(6, held(10));
        output.append_shared(Bytes::from_static(b"shared|"));
        output.buffer.extend_from_slice(b"tail");
        output.hold(4, held(20));
        output.buffer.extend_from_slice(b"|end");
        assert_eq!(output.pending(), 19);
        assert_eq!(text(output.sendable(released(0))), "rst|");
        output.advance(4);
        assert_eq!(text(output.sendable(released(9))), "");
        assert_eq!(text(output.sendable(released(10))), "shared|");
        output.advance(3);
        assert_eq!(text(output.sendable(released(10))), "red|");
        output.advance(4);
        assert_eq!(text(output.sendable(released(10))), "tail");
        output.advance(4);
        assert_eq!(text(output.sendable(released(19))), "");
        assert_eq!(text(output.sendable(released(20))), "|end");
        output.advance(4);
        assert_eq!(output.pending(), 0);
    }

    #[test]
    fn parts_are_sent_together_as_far_as_they_may() {
        let mut output = Output::default();
        output.buffer.extend_from_slice(b"a");
        output.append_shared(Bytes::from_static(b"bb"));
        output.append_shared(Bytes::from_static(b"ccc"));
        output.buffer.extend_from_slice(b"dddd");
        output.hold(1, held(10));
        let sent = |output: &mut Output, offset: u64, most: usize| {
            let mut parts = [IoSlice::new(&[]); 8];
            let filled = output.parts(released(offset), &mut parts[..most]);
            parts[..filled].iter().map(|part| text(part).to_owned()).collect::<Vec<_>>()
        };
        assert!(output.is_split());
        assert_eq!(sent(&mut output, 0, 8), ["a", "bb", "ccc", "d"]);
        assert_eq!(sent(&mut output, 0, 2), ["a", "bb"]);
        assert_eq!(sent(&mut output, 10, 8), ["a", "bb", "ccc", "dddd"]);
        output.advance(5);
        assert_eq!(sent(&mut output, 10, 8), ["c", "dddd"]);
        output.advance(3);
        assert!(!output.is_split());
        assert_eq!(text(output.sendable(released(10))), "dd");
        output.advance(2);
        assert_eq!(output.pending(), 0);
    }
}
