//! A position in a replication stream, which any node can compute from the stream alone (docs/decisions/0051-positions.md).

use crate::commands::{StreamEffect, stream_commands};
use std::collections::VecDeque;
use std::fmt;

/// Commands up to this length are hashed with XXH3, and longer ones with CRC-32C, which is quicker for them.
const SHORT_BYTES: usize = 1024;
/// The most marks that a trail keeps. They span at least a gigabyte.
const MARKS_MAX: usize = 32 * 1024;
/// Bytes in which the kind of a command can be told.
const HEAD_BYTES: u64 = 32;

/// A place in the stream of a replication id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamPosition {
    /// The epoch of the last record; 0: none.
    pub epoch: u64,
    /// The number of bytes before the place.
    pub offset: u64,
    /// The database of the last SELECT. Each epoch begins without one.
    pub db: Option<usize>,
    /// The checksum of the epoch's commands and their offsets. `None` outside of a deployment, and for data whose files had none,
    /// until the next epoch.
    pub checksum: Option<u64>,
}

impl StreamPosition {
    /// The name of the field in a snapshot, and with a colon the prefix in handshakes and append-only files.
    pub const NAME: &str = "redoubt-position";

    /// Moves past one command.
    #[inline]
    pub fn pass(&mut self, command: &[u8], effect: StreamEffect) {
        match effect {
            StreamEffect::Select(db) => self.db = Some(db),
            StreamEffect::Epoch(epoch) => (self.epoch, self.db, self.checksum) = (epoch, None, Some(0)),
            _ => {}
        }
        if let Some(sum) = self.checksum.as_mut().filter(|_| effect != StreamEffect::Transient) {
            let digest = match command.len() {
                ..=SHORT_BYTES => xxhash_rust::xxh3::xxh3_64(command),
                _ => crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, command),
            };
            *sum =
                (sum.rotate_left(5) ^ digest).wrapping_add(self.offset).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        }
        self.offset += command.len() as u64;
    }

    /// True if both have a checksum, and they are not the same place of the same stream.
    pub fn contradicts(&self, other: &StreamPosition) -> bool {
        self.checksum.is_some() && other.checksum.is_some() && self != other
    }

    /// Parses the text that `Display` writes.
    pub fn parse(text: &[u8]) -> Option<StreamPosition> {
        let mut fields = std::str::from_utf8(text).ok()?.split(':');
        let [epoch, offset, db, checksum] = [fields.next()?, fields.next()?, fields.next()?, fields.next()?];
        Some(StreamPosition {
            epoch: epoch.parse().ok()?,
            offset: offset.parse().ok()?,
            db: (db != "-").then(|| db.parse()).transpose().ok()?,
            checksum: (checksum != "-").then(|| u64::from_str_radix(checksum, 16)).transpose().ok()?,
        })
    }

    /// Parses the text behind [`Self::NAME`] and a colon.
    pub fn parse_named(word: &[u8]) -> Option<StreamPosition> {
        StreamPosition::parse(word.strip_prefix(Self::NAME.as_bytes())?.strip_prefix(b":")?)
    }
}

impl fmt::Display for StreamPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:", self.epoch, self.offset)?;
        match self.db {
            Some(db) => write!(f, "{db}:")?,
            None => f.write_str("-:")?,
        }
        match self.checksum {
            Some(checksum) => write!(f, "{checksum:x}"),
            None => f.write_str("-"),
        }
    }
}

/// The position at the end of a stream, and marks from which earlier ones can be computed with the stream's bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PositionTrail {
    end: StreamPosition,
    /// The offset after the last command that is not transient.
    data_end: u64,
    marks: VecDeque<StreamPosition>,
}

impl PositionTrail {
    /// No command begins more than so many bytes after a mark.
    pub const MARK_BYTES: u64 = 64 * 1024;

    /// Returns the position after the last command.
    #[inline]
    pub fn end(&self) -> StreamPosition {
        self.end
    }

    /// Returns the offset after the last command that files have.
    pub fn data_end(&self) -> u64 {
        self.data_end
    }

    /// Moves past one command.
    #[inline]
    pub fn pass(&mut self, command: &[u8], effect: StreamEffect) {
        self.end.pass(command, effect);
        if effect != StreamEffect::Transient {
            self.data_end = self.end.offset;
        }
        let is_far = self.marks.back().is_none_or(|mark| self.end.offset - mark.offset > Self::MARK_BYTES);
        if is_far || matches!(effect, StreamEffect::Epoch(_)) {
            self.mark();
        }
    }

    #[cold]
    fn mark(&mut self) {
        // Without checksums there is nothing to compare, so one mark is enough.
        if self.marks.len() == MARKS_MAX || self.marks.front().is_some_and(|mark| mark.checksum.is_none()) {
            self.marks.pop_front();
        }
        self.marks.push_back(self.end);
    }

    /// Goes on at another position. The stream up to `kept` leads there by transient commands; `None`: it is another stream.
    pub fn go_on(&mut self, position: StreamPosition, kept: Option<u64>) {
        let kept = kept.filter(|kept| *kept <= position.offset);
        self.marks.truncate(self.marks.partition_point(|mark| Some(mark.offset) <= kept));
        (self.end, self.data_end) = (position, kept.unwrap_or(position.offset));
        if self.marks.back().is_none_or(|mark| position.offset - mark.offset > Self::MARK_BYTES) {
            self.mark();
        }
    }

    /// Returns the last mark at or before this offset.
    pub fn mark_before(&self, offset: u64) -> Option<StreamPosition> {
        let marks = self.marks.partition_point(|mark| mark.offset <= offset);
        if offset == self.end.offset {
            Some(self.end)
        } else {
            self.marks.get(marks.checked_sub(1)?).copied()
        }
    }
}

/// Returns the position at `offset`, computed from the `mark` before it; `None` if `read` lacks the bytes. `read` returns up to a
/// number of bytes from an offset on. An offset inside a write gives a position that no copy can have.
pub fn position_at(
    mark: StreamPosition,
    offset: u64,
    read: impl FnOnce(u64, usize) -> Option<Vec<u8>>,
) -> Option<StreamPosition> {
    let distance =
        offset.checked_sub(mark.offset).filter(|distance| *distance <= PositionTrail::MARK_BYTES)?;
    let (bytes, mut position) = (read(mark.offset, (distance + HEAD_BYTES) as usize)?, mark);
    for (command, effect) in stream_commands(&bytes) {
        if position.offset >= offset {
            break;
        }
        position.pass(command, effect);
        // A backlog that was rebuilt from files has other transient commands than the stream had.
        if effect == StreamEffect::Transient {
            position.offset = position.offset.min(offset);
        }
    }
    (position.offset >= offset).then_some(position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use redoubt_resp::write_request;

    fn command() -> impl Strategy<Value = Vec<u8>> {
        (0..6, 0..4u8, prop::sample::select(vec![0, 9, 2000, 30_000, 90_000])).prop_map(
            |(kind, number, len)| {
                let (mut out, digit, text) = (Vec::new(), [b'0' + number], vec![number; len]);
                match kind {
                    0 => crate::epoch_record(&mut out, number.into()),
                    1 => write_request(&mut out, &[b"SELECT", &digit]),
                    2 => write_request(&mut out, &[b"PUBLISH", &digit, &text]),
                    _ => write_request(&mut out, &[b"SET", &digit, &text]),
                }
                out
            },
        )
    }

    /// Returns the trail of an epoch with these commands, its bytes, and the position after each command.
    fn run(commands: &[Vec<u8>]) -> (PositionTrail, Vec<u8>, Vec<StreamPosition>) {
        let (mut trail, mut bytes, mut positions) = (PositionTrail::default(), Vec::new(), Vec::new());
        crate::epoch_record(&mut bytes, 9);
        bytes.extend(commands.concat());
        for (command, effect) in stream_commands(&bytes) {
            trail.pass(command, effect);
            positions.push(trail.end());
        }
        (trail, bytes, positions)
    }

    fn look_up(trail: &PositionTrail, bytes: &[u8], offset: u64) -> Option<StreamPosition> {
        let read = |from, len| Some(bytes[from as usize..].iter().copied().take(len).collect());
        position_at(trail.mark_before(offset)?, offset, read)
    }

    proptest! {
        #[test]
        fn each_earlier_position_is_found_again(commands in prop::collection::vec(command(), 0..20)) {
            let (trail, bytes, positions) = run(&commands);
            for position in positions {
                prop_assert_eq!(look_up(&trail, &bytes, position.offset), Some(position));
                prop_assert_eq!(StreamPosition::parse(position.to_string().as_bytes()), Some(position));
            }
        }
    }

    #[test]
    fn another_write_or_database_is_a_contradiction_and_another_message_is_none() {
        let end = |calls: &[&str]| {
            let encode = |call: &&str| {
                let mut out = Vec::new();
                write_request(&mut out, &Vec::from_iter(call.split(' ').map(str::as_bytes)));
                out
            };
            run(&Vec::from_iter(calls.iter().map(encode))).0.end()
        };
        let position = end(&["SELECT 1", "SET k v", "PUBLISH c a", "INCR n"]);
        assert!(!position.contradicts(&end(&["SELECT 1", "SET k v", "PUBLISH c b", "INCR n"])));
        assert!(position.contradicts(&end(&["SELECT 1", "SET k w", "PUBLISH c a", "INCR n"])));
        assert!(position.contradicts(&end(&["SELECT 1", "PUBLISH c a", "SET k v", "INCR n"])));
        assert!(position.contradicts(&StreamPosition { db: Some(0), ..position }));
        assert!(!position.contradicts(&StreamPosition { db: Some(0), checksum: None, ..position }));
    }
}
