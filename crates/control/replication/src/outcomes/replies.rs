//! Replies to consecutive requests of one session, in the form that records and answers have.

use super::take;

/// Most bytes of a reply that is recorded.
pub(super) const REPLY_BYTES_MAX: usize = 256 * 1024;
/// Stands for the length of a reply that was left out.
const OMITTED: u32 = u32::MAX;
/// Memory that an empty run keeps, bytes.
const KEPT_BYTES: usize = 1024;

/// Takes one reply off the front of `rest`. The inner `None` is a reply that was left out.
#[inline]
fn take_reply<'b>(rest: &mut &'b [u8]) -> Option<Option<&'b [u8]>> {
    match u32::from_le_bytes(take(rest)?) {
        OMITTED => Some(None),
        length => rest.split_off(..length as usize).map(Some),
    }
}

/// Returns the replies of a record or an answer; `None` for one that was too large to be recorded.
#[inline]
pub fn recorded_replies(mut bytes: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || take_reply(&mut bytes))
}

/// The replies to the requests with the numbers from `first` up to `end`, each behind its length.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ReplyRun {
    pub(super) first: u64,
    pub(super) end: u64,
    pub(super) bytes: Vec<u8>,
}

impl ReplyRun {
    /// Adds the next reply, or a gap in its place.
    #[inline]
    pub(super) fn push(&mut self, reply: Option<&[u8]>) {
        let reply = reply.filter(|reply| reply.len() <= REPLY_BYTES_MAX);
        self.bytes.extend_from_slice(&reply.map_or(OMITTED, |reply| reply.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(reply.unwrap_or_default());
        self.end += 1;
    }

    /// Returns the replies from this number on.
    pub(super) fn starting_at(&self, number: u64) -> &[u8] {
        let mut rest = &self.bytes[..];
        for _ in self.first..number.min(self.end) {
            take_reply(&mut rest);
        }
        rest
    }

    /// Drops the replies before this number.
    #[inline]
    pub(super) fn drop_before(&mut self, number: u64) {
        if number >= self.end {
            self.bytes.clear();
            self.bytes.shrink_to(KEPT_BYTES);
            (self.first, self.end) = (number, number);
        } else if number > self.first {
            self.bytes.drain(..self.bytes.len() - self.starting_at(number).len());
            self.first = number;
        }
    }
}
