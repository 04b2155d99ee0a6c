//! Follows the position of data through the files that a start loads, and compares it with what the files state.

use crate::commands::{StreamEffect, stream_commands};
use crate::history::ReplId;
use crate::position::{PositionTrail, StreamPosition};
use crate::recent::RecentStream;

/// The position of the data that were loaded so far, and the end of their stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PositionTrace {
    id: Option<ReplId>,
    /// False until the files have named an offset.
    is_placed: bool,
    trail: PositionTrail,
    /// The last position that the files have stated and the commands have led to, while they state positions.
    stated: Option<StreamPosition>,
    /// The position before the last commands, while they have changed nothing: a SELECT, a transaction that has not ended, or
    /// PFCOUNT in files without positions. A replica of bfea3006 has put its own clients' PFCOUNT there.
    before_idle: Option<StreamPosition>,
    is_in_multi: bool,
    /// True if the commands since `before_idle` have changed data.
    has_changes: bool,
    recent: RecentStream,
}

fn is_pfcount(command: &[u8]) -> bool {
    command.split(|byte| *byte == b'\n').nth(2).is_some_and(|name| name.eq_ignore_ascii_case(b"PFCOUNT\r"))
}

impl PositionTrace {
    /// Takes note of a field of a snapshot, if it is a part of the position.
    pub fn note_field(&mut self, name: &[u8], value: &[u8]) {
        let (number, mut position) =
            (std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()), self.position());
        match name {
            b"repl-id" => self.id = ReplId::parse(value),
            b"repl-offset" => (self.is_placed, position.offset) = (number.is_some(), number.unwrap_or(0)),
            b"repl-stream-db" => position.db = number.map(|db| db as usize),
            b"redoubt-epoch" => position.epoch = number.unwrap_or(0),
            _ if name == StreamPosition::NAME.as_bytes() => {
                self.stated = StreamPosition::parse(value).filter(|stated| stated.offset == position.offset);
                position = self.stated.unwrap_or(position);
            }
            _ => return,
        }
        self.trail.go_on(position, None);
    }

    /// Goes on at this offset of a stream, with the whole position if that is `stated`. `follows` is the offset at which the stream's
    /// last command before it ended; 0 if that is not known.
    pub fn go_on(&mut self, id: Option<ReplId>, offset: u64, stated: Option<StreamPosition>, follows: u64) {
        let reached = self.stream();
        self.stated = stated.filter(|stated| stated.offset == offset && stated.checksum.is_some());
        let position = self.stated.unwrap_or(StreamPosition { offset, checksum: None, ..self.position() });
        self.trail
            .go_on(position, reached.is_some_and(|(_, end)| (1..=end).contains(&follows)).then_some(follows));
        (self.id, self.is_placed) = (id, true);
        // A transaction has a place where the file has left out a message.
        self.before_idle.take_if(|_| !self.is_in_multi);
        id.into_iter().for_each(|id| self.recent.enter(reached, follows, (id, offset)));
    }

    /// Moves past commands of the files.
    pub fn advance(&mut self, commands: &[u8]) {
        for (command, effect) in stream_commands(commands) {
            match effect {
                StreamEffect::Multi => self.is_in_multi = true,
                StreamEffect::Exec => self.is_in_multi = false,
                _ => {}
            }
            let is_unchecked = self.position().checksum.is_none();
            let changes = match effect {
                StreamEffect::Select(_) => self.stated.is_none() && !is_unchecked,
                StreamEffect::Multi | StreamEffect::Exec => !is_unchecked,
                _ => !(is_unchecked && is_pfcount(command)),
            };
            self.has_changes = changes || (self.has_changes && self.before_idle.is_some());
            let is_idle = self.is_in_multi || !self.has_changes;
            self.before_idle = is_idle.then(|| self.before_idle.unwrap_or(self.position()));
            self.trail.pass(command, effect);
        }
        if self.is_placed {
            self.recent.append(commands);
        }
    }

    /// Compares the position with one that the files state for this place.
    ///
    /// # Errors
    /// Returns the last position that was right, if they differ.
    pub fn confirm(&mut self, stated: StreamPosition) -> Result<(), StreamPosition> {
        if self.position().contradicts(&stated) {
            return Err(self.stated.unwrap_or_default());
        }
        self.stated = Some(self.position()).filter(|position| position.checksum.is_some());
        self.before_idle.take_if(|_| !self.is_in_multi);
        Ok(())
    }

    /// Takes back a transaction that never ends, and last commands that change nothing and may be the file's own.
    /// Returns the last stated position if writes follow it.
    pub fn finish(&mut self) -> Option<StreamPosition> {
        self.is_in_multi = false;
        if let Some(before) = self.before_idle.take() {
            self.recent.take_back(self.position().offset.saturating_sub(before.offset));
            self.trail.go_on(before, Some(before.offset));
        }
        self.stated.filter(|stated| stated.offset < self.position().offset)
    }

    /// Changes the epoch or the database of the position.
    pub fn correct(&mut self, change: impl FnOnce(&mut StreamPosition)) {
        let mut position = self.position();
        change(&mut position);
        self.trail.go_on(position, Some(position.offset));
    }

    /// Returns the position. Its offset means nothing until the files have named one.
    pub fn position(&self) -> StreamPosition {
        self.trail.end()
    }

    /// Returns the offset, once the files have named one.
    pub fn offset(&self) -> Option<u64> {
        self.is_placed.then(|| self.position().offset)
    }

    /// Returns the replication id and the offset.
    pub fn stream(&self) -> Option<(ReplId, u64)> {
        self.id.zip(self.offset())
    }

    /// Returns the marks of the stream that the files have.
    pub fn trail(&self) -> &PositionTrail {
        &self.trail
    }

    /// Keeps no more than so many of the last bytes of the stream.
    pub fn keep_at_most(&mut self, bytes: usize) {
        self.recent.keep_at_most(bytes);
    }

    /// Returns the last bytes of that stream.
    pub fn recent(&self) -> &RecentStream {
        &self.recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_resp::write_request;

    #[test]
    fn a_last_select_counts_only_if_a_position_follows_it() {
        let start = StreamPosition { epoch: 1, offset: 100, db: Some(2), checksum: Some(7) };
        let after = |calls: &[&str], is_stated: bool| {
            let (mut trace, mut bytes) = (PositionTrace::default(), Vec::new());
            trace.go_on(Some(ReplId::from_digits(|| 7)), start.offset, Some(start), 0);
            for call in calls {
                write_request(&mut bytes, &Vec::from_iter(call.split(' ').map(str::as_bytes)));
            }
            trace.advance(&bytes);
            if is_stated {
                trace.confirm(trace.position()).unwrap();
            }
            (trace.finish(), trace.position())
        };
        assert_eq!(after(&["SELECT 0"], false), (None, start));
        assert_eq!(after(&["SELECT 0", "MULTI", "SET k v"], false), (None, start));
        assert_eq!(after(&["SELECT 0"], true).1.db, Some(0));
        let (unstated, end) = after(&["SELECT 0", "SET k v"], false);
        assert_eq!((unstated, end.db), (Some(start), Some(0)));
    }

    #[test]
    fn a_last_pfcount_does_not_count_in_files_without_positions() {
        let offset_after = |calls: &str| {
            let (mut trace, mut bytes) = (PositionTrace::default(), Vec::new());
            trace.go_on(Some(ReplId::from_digits(|| 7)), 100, None, 0);
            for call in calls.split("; ") {
                write_request(&mut bytes, &Vec::from_iter(call.split(' ').map(str::as_bytes)));
            }
            trace.advance(&bytes);
            assert_eq!(trace.finish(), None);
            (trace.position().offset, 100 + bytes.len() as u64)
        };
        for stream in [
            "SET k v",
            "PFCOUNT h; SET k v",
            "MULTI; SET k v; PFCOUNT h; EXEC",
            "MULTI; PFCOUNT h; DEL k; EXEC",
        ] {
            let (offset, end) = offset_after(stream);
            assert_eq!(offset, end, "{stream}");
            for own in
                ["pfcount h", "SELECT 3; PFCOUNT h; SELECT 0", "MULTI; PFCOUNT h; PFCOUNT i; EXEC; PFCOUNT j"]
            {
                assert_eq!(offset_after(&format!("{stream}; {own}")).0, end, "{stream}; {own}");
            }
        }
    }

    #[test]
    fn a_torn_transaction_is_taken_back_whole_although_it_has_a_place() {
        let (start, id) = (
            StreamPosition { epoch: 1, offset: 100, db: Some(0), checksum: Some(7) },
            ReplId::from_digits(|| 7),
        );
        let mut trace = PositionTrace::default();
        trace.go_on(Some(id), start.offset, Some(start), 0);
        trace.advance(b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\nx\r\n");
        let reached = trace.position();
        let place = StreamPosition { offset: reached.offset + 50, ..reached };
        trace.confirm(reached).unwrap();
        trace.go_on(Some(id), place.offset, Some(place), reached.offset);
        trace.advance(b"*2\r\n$4\r\nINCR\r\n$1\r\ny\r\n");
        assert_eq!((trace.finish(), trace.position()), (None, start));
        assert!(trace.recent().of(id).0.concat().is_empty());
    }
}
