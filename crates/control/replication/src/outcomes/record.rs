//! The record of a call's outcome, and the primary's state for writing those of one session.
//!
//! A record is `PING <message>`. The message has `OUTCOME_MARK`, the session's link (8 bytes) and number (4), the number of the first
//! reply (8), the count of earlier replies that are not confirmed (4), and the replies. Numbers are little-endian.

use super::replies::{REPLY_BYTES_MAX, ReplyRun};
use super::take;
use crate::commands::OUTCOME_MARK;
use bytes::Bytes;
use redoubt_resp::Reply;
use std::collections::VecDeque;

const HEADER_BYTES: usize = OUTCOME_MARK.len() + 24;
/// Most bytes of replies that wait for a record, but for small ones. Flow control keeps them below that while the forwarder reads.
const UNRECORDED_BYTES_MAX: usize = 4 << 20;
/// Most replies that are kept in parts. Short ones take more memory so.
const SPLIT_MAX: usize = 128;
const SMALL_REPLY_BYTES: usize = 32;
const PING: &[u8] = b"*2\r\n$4\r\nPING\r\n";

/// Identifies a forwarded session among all that any node ever serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ForwardedSessionId {
    /// The random id that the primary has given the session's link.
    pub link: u64,
    /// The number of the session on that link.
    pub number: u32,
}

/// A record as a node reads it from the stream.
pub(super) struct OutcomeRecord<'r> {
    pub(super) session: ForwardedSessionId,
    /// The forwarder has the replies before this number.
    pub(super) confirmed: u64,
    pub(super) first: u64,
    pub(super) replies: &'r [u8],
}

impl OutcomeRecord<'_> {
    /// Parses a whole command of the stream.
    #[inline]
    pub(super) fn parse(command: &[u8]) -> Option<OutcomeRecord<'_>> {
        let bulk = command.strip_prefix(PING)?.strip_suffix(b"\r\n")?;
        let mut rest = bulk[bulk.iter().position(|byte| *byte == b'\n')? + 1..].strip_prefix(OUTCOME_MARK)?;
        let (link, number) = (u64::from_le_bytes(take(&mut rest)?), u32::from_le_bytes(take(&mut rest)?));
        let first = u64::try_from(i64::from_le_bytes(take(&mut rest)?)).ok()?;
        let confirmed = first.checked_sub(u32::from_le_bytes(take(&mut rest)?).into())?;
        Some(OutcomeRecord { session: ForwardedSessionId { link, number }, confirmed, first, replies: rest })
    }
}

/// The replies of a session on the primary that the forwarder has not confirmed and the stream does not have yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CallRecorder {
    session: ForwardedSessionId,
    confirmed: u64,
    unrecorded: ReplyRun,
    /// The replies behind those, from the first one that shares a string with its key, each in its parts. One without parts is a gap.
    /// Most are confirmed before a record needs them, and so are never copied.
    split: VecDeque<Vec<Bytes>>,
    split_bytes: usize,
}

impl CallRecorder {
    /// Begins a session, whose first request has the number 0.
    pub fn new(session: ForwardedSessionId) -> CallRecorder {
        CallRecorder {
            session,
            confirmed: 0,
            unrecorded: ReplyRun::default(),
            split: VecDeque::new(),
            split_bytes: 0,
        }
    }

    /// Notes the reply to a request, unless it has been noted. Earlier requests whose replies were never noted get a gap.
    #[inline]
    pub fn note(&mut self, number: u64, reply: &[u8]) {
        if !self.split.is_empty() {
            return self.note_parts(number, vec![Bytes::copy_from_slice(reply)]);
        }
        let fits = self.has_room(reply.len());
        while self.unrecorded.end <= number {
            self.unrecorded.push((self.unrecorded.end == number && fits).then_some(reply));
        }
    }

    /// Like `note`, for a reply in parts, which are kept instead of a copy.
    pub fn note_parts(&mut self, number: u64, parts: Vec<Bytes>) {
        let Some(index) = number.checked_sub(self.unrecorded.end).map(|index| index as usize) else { return };
        if index >= self.split.len() {
            let bytes = length(&parts);
            let fits = bytes <= REPLY_BYTES_MAX && self.has_room(bytes);
            self.split.resize(index, Vec::new());
            self.split.push_back(if fits { parts } else { Vec::new() });
            self.split_bytes += if fits { bytes } else { 0 };
        }
        if self.split.len() >= SPLIT_MAX {
            self.join();
        }
    }

    /// Copies the replies that are kept in parts behind the others.
    #[inline]
    fn join(&mut self) {
        while let Some(parts) = self.split.pop_front() {
            self.split_bytes -= length(&parts);
            self.unrecorded.push((!parts.is_empty()).then(|| parts.concat()).as_deref());
        }
    }

    #[inline]
    fn has_room(&self, bytes: usize) -> bool {
        bytes <= SMALL_REPLY_BYTES
            || self.unrecorded.bytes.len() + self.split_bytes + bytes <= UNRECORDED_BYTES_MAX
    }

    /// Notes that the forwarder has this many further replies.
    #[inline]
    pub fn confirm(&mut self, count: u64) {
        self.confirmed += count;
        if !self.split.is_empty() {
            let confirmed = self.split.len().min(self.confirmed.saturating_sub(self.unrecorded.end) as usize);
            self.split_bytes -= self.split.drain(..confirmed).map(|parts| length(&parts)).sum::<usize>();
        }
        self.unrecorded.drop_before(self.confirmed);
    }

    /// Appends the record of the noted replies, if there are any. The effects of the last call must follow it at once.
    #[inline]
    pub fn record(&mut self, out: &mut Vec<u8>) {
        self.join();
        let ReplyRun { first, end, bytes } = &self.unrecorded;
        if bytes.is_empty() {
            return;
        }
        let unconfirmed = u32::try_from(first - self.confirmed).unwrap_or(u32::MAX);
        out.extend_from_slice(PING);
        // The header of a bulk string is that of an array, but for its first byte.
        let at = out.len();
        Reply::new(out, false).array(HEADER_BYTES + bytes.len());
        out[at] = b'$';
        out.extend_from_slice(OUTCOME_MARK);
        out.extend_from_slice(&self.session.link.to_le_bytes());
        out.extend_from_slice(&self.session.number.to_le_bytes());
        out.extend_from_slice(&first.to_le_bytes());
        out.extend_from_slice(&unconfirmed.to_le_bytes());
        out.extend_from_slice(bytes);
        out.extend_from_slice(b"\r\n");
        self.unrecorded.drop_before(*end);
    }

    /// Returns the memory of the replies without the strings that they share, bytes.
    pub fn memory(&self) -> usize {
        self.unrecorded.bytes.capacity() + self.split.capacity() * size_of::<Vec<Bytes>>()
    }
}

fn length(parts: &[Bytes]) -> usize {
    parts.iter().map(Bytes::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn replies_in_parts_give_the_same_records(steps in prop::collection::vec((0..6u8, 0..3u64, 1..300_000usize), 1..60)) {
            let mut whole = CallRecorder::new(ForwardedSessionId::default());
            let (mut split, mut next, mut confirmed) = (whole.clone(), 0, 0);
            for (step, count, bytes) in steps.into_iter().chain([(0, 0, 1)]) {
                let reply = Bytes::from(vec![bytes as u8; if step == 2 { 5 } else { bytes }]);
                match step {
                    0 => {
                        let (mut expected, mut record) = (Vec::new(), Vec::new());
                        whole.record(&mut expected);
                        split.record(&mut record);
                        prop_assert!(record == expected);
                    }
                    1 => {
                        let count = count.min(next - confirmed);
                        [&mut whole, &mut split].into_iter().for_each(|recorder| recorder.confirm(count));
                        confirmed += count;
                    }
                    _ => {
                        // The same request again, the next one, or one behind a gap.
                        let number = (next + count).saturating_sub(1);
                        whole.note(number, &reply);
                        match step {
                            2 | 3 => split.note(number, &reply),
                            _ => split.note_parts(number, vec![reply.slice(..1), reply.slice(1..)]),
                        }
                        next = next.max(number + 1);
                    }
                }
            }
        }
    }
}
