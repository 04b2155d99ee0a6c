//! Rebuilds the end of the replication stream from an append-only file, so that a restarted node has a backlog.

use crate::history::{ReplId, ReplIdHistory};
use std::collections::VecDeque;

/// The commands with which a primary shows that it is there, and asks for acknowledgements.
pub const NOT_DATA: [&[u8]; 2] =
    [b"*1\r\n$4\r\nPING\r\n", b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n"];
const KEPT_BYTES: usize = 16 << 20;
/// Length from which the buffer takes its final size at once. Each doubling would leave pages behind that stay resident for seconds.
const DOUBLED_BYTES: usize = 256 << 10;

/// The last bytes of the stream that the loaded files have, and their replication ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentStream {
    bytes: VecDeque<u8>,
    history: Option<ReplIdHistory>,
    /// The most bytes to keep, if the machine has no room for `KEPT_BYTES`.
    limit: Option<usize>,
}

impl RecentStream {
    /// Keeps no more than `limit` bytes.
    pub(crate) fn keep_at_most(&mut self, limit: usize) {
        self.limit = Some(limit.min(KEPT_BYTES));
    }

    /// Adds commands of the file.
    pub fn append(&mut self, commands: &[u8]) {
        let limit = self.limit.unwrap_or(KEPT_BYTES);
        let commands = &commands[commands.len().saturating_sub(limit)..];
        self.bytes.drain(..(self.bytes.len() + commands.len()).saturating_sub(limit));
        if self.bytes.len() + commands.len() > DOUBLED_BYTES {
            self.bytes.reserve_exact(limit - self.bytes.len());
        }
        self.bytes.extend(commands);
    }

    /// Removes the last bytes, which have turned out to be no part of the stream.
    pub fn take_back(&mut self, count: u64) {
        self.bytes.truncate(self.bytes.len().saturating_sub(count as usize));
    }

    /// Goes on at a place that the file names, after its commands have led to `reached`. `follows` is the offset at which the stream's
    /// last command before the place ended; 0 if the file does not say.
    pub fn enter(&mut self, reached: Option<(ReplId, u64)>, follows: u64, (id, offset): (ReplId, u64)) {
        let Some((former, end)) = reached.filter(|(_, end)| (1..=offset.min(*end)).contains(&follows)) else {
            return *self = RecentStream { limit: self.limit, ..RecentStream::default() };
        };
        let history = self.history.get_or_insert(ReplIdHistory::new(former));
        if id != former {
            history.branch(id, offset);
        }
        self.take_back(end - follows);
        match filler(offset - follows) {
            Some(commands) => self.append(&commands),
            None => self.bytes.clear(),
        }
    }

    /// Returns the bytes in two parts, and the history, if the files have ended in the stream of `id`.
    pub fn of(&self, id: ReplId) -> ([&[u8]; 2], ReplIdHistory) {
        (
            self.bytes.as_slices().into(),
            self.history.filter(|history| *history.id() == id).unwrap_or(ReplIdHistory::new(id)),
        )
    }
}

/// Returns transient commands that have this length, in place of those that the file has left out: pings and requests for
/// acknowledgements if they fit, and otherwise a ping with a message of blanks.
fn filler(length: u64) -> Option<Vec<u8>> {
    let (length, [ping, getack]) =
        (usize::try_from(length).ok().filter(|length| *length <= KEPT_BYTES)?, NOT_DATA);
    let fits = |count: &usize| (length - count * getack.len()).is_multiple_of(ping.len());
    if let Some(getacks) = (0..=length / getack.len()).find(fits) {
        return Some(
            [getack.repeat(getacks), ping.repeat((length - getacks * getack.len()) / ping.len())].concat(),
        );
    }
    // No such ping has a length that lies between those with 9 and 10 blanks, 99 and 100, and so on.
    [&[][..], ping].into_iter().find_map(|before| {
        let room = length.checked_sub(before.len() + "*2\r\n$4\r\nPING\r\n$\r\n\r\n".len())?;
        let blanks =
            (room.saturating_sub(9)..room).find(|blanks| blanks + blanks.to_string().len() == room)?;
        let mut out = before.to_vec();
        redoubt_resp::write_request(&mut out, &[b"PING", &vec![b' '; blanks]]);
        Some(out)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_gap_that_a_message_leaves_is_filled_with_transient_commands() {
        for length in (31..1200).chain(100_020..100_030) {
            let commands = filler(length).unwrap_or_else(|| panic!("{length}"));
            assert_eq!(commands.len() as u64, length);
            assert!(
                crate::stream_commands(&commands).all(|(_, effect)| effect == crate::StreamEffect::Transient)
            );
        }
    }

    #[test]
    fn the_buffer_never_outgrows_its_limit() {
        let (mut recent, limit, id) = (RecentStream::default(), 3_000_000, ReplId::from_digits(|| 1));
        recent.keep_at_most(limit);
        recent.enter(None, 0, (id, 0));
        let stream: Vec<u8> = (0..10_000_000u32).map(|at| (at % 251) as u8).collect();
        for commands in stream.chunks(70_001) {
            recent.append(commands);
            assert!(recent.bytes.capacity() <= limit);
        }
        assert!(recent.of(id).0.concat() == stream[stream.len() - limit..]);
    }

    #[test]
    fn pings_are_put_back_and_bytes_of_the_file_alone_are_removed() {
        let [old, new] = [1, 2].map(|digit| ReplId::from_digits(|| digit));
        let mut recent = RecentStream::default();
        recent.append(b"writeSELECT");
        recent.enter(Some((old, 111)), 105, (new, 105 + 37 + 28));
        let (bytes, history) = recent.of(new);
        assert_eq!(bytes.concat(), [b"write", NOT_DATA[1], NOT_DATA[0], NOT_DATA[0]].concat());
        assert_eq!((history.second_id(), history.second_offset()), (old.as_str(), 171));
        for (follows, offset) in [(0, 170), (171, 171), (170, 0), (170, 171)] {
            let mut broken = recent.clone();
            broken.enter(Some((new, 170)), follows, (new, offset));
            assert_eq!(broken.of(new).0.concat(), b"", "{follows} {offset}");
        }
    }
}
