//! The backlog: the last bytes of the stream in blocks, shared by all replicas, each with a place of its own in it.

use bytes::Bytes;
use std::collections::VecDeque;

/// Size of a block of copied bytes. What is dropped is dropped in blocks.
const BLOCK_BYTES: usize = 64 * 1024;

/// Handle of one replica's read position in the backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BacklogCursor(usize);

/// Error: the bytes at a cursor have been dropped from the backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the replica is behind the beginning of the backlog")]
pub struct Overrun;

/// The last bytes of the replication stream, from which replicas are fed.
///
/// It keeps at least the last `size` bytes, and besides whatever a cursor has not read yet, or somebody may ask for who is
/// not connected: a slow replica is bounded by its output limit, not by the size of the backlog.
#[derive(Debug)]
pub struct BacklogRing {
    /// The complete blocks, which replicas are sent without a copy, each with the offset after it.
    blocks: VecDeque<(Bytes, u64)>,
    /// The bytes after them.
    last: Vec<u8>,
    /// Offset of the first byte of the first block.
    first: u64,
    /// Offset after the last byte.
    end: u64,
    /// `repl-backlog-size`, bytes.
    size: u64,
    /// Replicas that are not connected may ask for the bytes from here on; `u64::MAX`: none.
    needed: u64,
    /// Offset after the last block that was appended without a copy.
    shared_end: u64,
    /// By cursor; none: not in use.
    cursors: Vec<Option<u64>>,
}

impl BacklogRing {
    /// An empty ring whose first byte will be the one at offset `start`.
    pub fn new(start: u64, size: u64) -> BacklogRing {
        BacklogRing {
            blocks: VecDeque::new(),
            last: Vec::new(),
            first: start,
            end: start,
            size,
            needed: u64::MAX,
            shared_end: start,
            cursors: Vec::new(),
        }
    }

    /// Offset of the oldest byte it still has.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// Offset after the newest byte.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Number of bytes in the backlog.
    pub fn len(&self) -> u64 {
        self.end - self.first
    }

    /// True if the backlog is empty.
    pub fn is_empty(&self) -> bool {
        self.first == self.end
    }

    /// `repl-backlog-size`, bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Changes `repl-backlog-size`.
    pub fn resize(&mut self, size: u64) {
        self.size = size;
        self.trim();
    }

    /// Keeps the bytes from this offset on, even with no replica connected; `u64::MAX` cancels that.
    pub fn need(&mut self, from: u64) {
        if self.needed != from {
            self.needed = from;
            self.trim();
        }
    }

    /// Returns the last argument of `need`.
    pub fn needed(&self) -> u64 {
        self.needed
    }

    /// Returns the backlog's memory use, in bytes.
    pub fn memory(&self) -> usize {
        self.len() as usize - self.last.len() + self.last.capacity()
    }

    /// Returns the memory used beyond `size` for data that a replica has yet to read, in bytes.
    pub fn excess(&self) -> usize {
        // The last bytes of `size` may begin within a block.
        let own = usize::try_from(self.size).unwrap_or(usize::MAX).saturating_add(2 * BLOCK_BYTES);
        self.memory().saturating_sub(own)
    }

    /// Appends to the stream.
    pub fn append(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            if self.last.len() == BLOCK_BYTES {
                self.blocks.push_back((std::mem::take(&mut self.last).into(), self.end));
                self.trim();
            }
            let room = BLOCK_BYTES - self.last.len();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.last.reserve_exact(room);
            self.last.extend_from_slice(now);
            self.end += now.len() as u64;
            bytes = later;
        }
    }

    /// Appends to the stream without a copy. The bytes become one block.
    pub fn append_shared(&mut self, bytes: Bytes) {
        if !self.last.is_empty() {
            self.blocks.push_back((Bytes::copy_from_slice(&self.last), self.end));
            self.last.clear();
        }
        self.end += bytes.len() as u64;
        self.shared_end = self.end;
        self.blocks.push_back((bytes, self.end));
        self.trim();
    }

    /// Replaces what `append_shared` has added by copies.
    pub fn unshare(&mut self) {
        if self.shared_end > self.first {
            let (blocks, last) = (std::mem::take(&mut self.blocks), std::mem::take(&mut self.last));
            self.restart(self.first);
            blocks.into_iter().for_each(|(block, _)| self.append(&block));
            self.append(&last);
        }
    }

    /// Returns the index of the block that has an offset of the ring, and the number of bytes before it there. For `last` that is the
    /// number of blocks.
    fn find(&self, offset: u64) -> (usize, usize) {
        let last_start = self.end - self.last.len() as u64;
        if offset >= last_start {
            return (self.blocks.len(), (offset - last_start) as usize);
        }
        let index = self.blocks.partition_point(|(_, after)| *after <= offset);
        let (block, after) = &self.blocks[index];
        (index, block.len() - (after - offset) as usize)
    }

    /// Forgets everything; the next byte is the one at offset `start`. Cursors are behind or ahead of it then.
    pub fn restart(&mut self, start: u64) {
        self.blocks.clear();
        self.last = Vec::new();
        (self.first, self.end, self.shared_end) = (start, start, start);
    }

    /// A new cursor at an offset.
    pub fn open(&mut self, offset: u64) -> BacklogCursor {
        let free = self.cursors.iter().position(Option::is_none);
        let index = free.unwrap_or_else(|| {
            self.cursors.push(None);
            self.cursors.len() - 1
        });
        self.cursors[index] = Some(offset);
        BacklogCursor(index)
    }

    /// Gives a cursor up.
    pub fn close(&mut self, cursor: BacklogCursor) {
        self.cursors[cursor.0] = None;
        self.trim();
    }

    /// The offset a cursor stands at.
    pub fn place(&self, cursor: BacklogCursor) -> u64 {
        self.cursors[cursor.0].unwrap_or(self.end)
    }

    /// Bytes between a cursor and the end.
    pub fn lag(&self, cursor: BacklogCursor) -> u64 {
        self.end.saturating_sub(self.place(cursor))
    }

    /// Copies up to `most` bytes after the cursor to `out` and moves it there. Returns how many.
    ///
    /// # Errors
    /// When the next byte is not in the ring any more.
    pub fn read(&mut self, cursor: BacklogCursor, out: &mut Vec<u8>, most: usize) -> Result<usize, Overrun> {
        let from = self.place(cursor);
        let count = self.copy(from, out, most)?;
        self.cursors[cursor.0] = Some(from + count as u64);
        self.trim();
        Ok(count)
    }

    /// Returns the bytes from the cursor to the end of their block, and moves it there; `None` unless that block is complete.
    pub fn share(&mut self, cursor: BacklogCursor) -> Option<Bytes> {
        let (index, skip) = self.find(Some(self.place(cursor)).filter(|place| *place >= self.first)?);
        let part = self.blocks.get(index)?.0.slice(skip..);
        self.cursors[cursor.0] = Some(self.place(cursor) + part.len() as u64);
        Some(part)
    }

    /// Like `read`, from an offset.
    ///
    /// # Errors
    /// When that offset is not in the ring.
    pub fn copy(&self, from: u64, out: &mut Vec<u8>, most: usize) -> Result<usize, Overrun> {
        if from < self.first || from > self.end {
            return Err(Overrun);
        }
        let wanted = most.min((self.end - from) as usize);
        let mut left = wanted;
        let (index, mut skip) = self.find(from);
        for block in self.blocks.range(index..).map(|(block, _)| &block[..]).chain([&self.last[..]]) {
            let part = &block[skip..block.len().min(skip + left)];
            out.extend_from_slice(part);
            left -= part.len();
            skip = 0;
            if left == 0 {
                break;
            }
        }
        Ok(wanted)
    }

    /// Drops the blocks that exceed the backlog size and that no replica needs.
    fn trim(&mut self) {
        while let Some(&(_, after)) = self.blocks.front() {
            let mut places = self.cursors.iter().flatten().chain([&self.needed]);
            if self.end.saturating_sub(after) < self.size || places.any(|place| *place < after) {
                break;
            }
            self.blocks.pop_front();
            self.first = after;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// One random operation on a `BacklogRing` in the property test.
    #[derive(Clone, Debug)]
    enum BacklogOp {
        /// Bytes, and true if they are shared.
        Append(usize, bool),
        Share(usize),
        Open(usize),
        Close(usize),
        Read(usize, usize),
        Resize(u64),
        Unshare,
    }

    fn steps() -> impl Strategy<Value = Vec<BacklogOp>> {
        let step = prop_oneof![
            4 => (0..200_000usize, any::<bool>()).prop_map(|(count, shared)| BacklogOp::Append(count, shared)),
            2 => (0..4usize).prop_map(BacklogOp::Share),
            1 => (0..300_000usize).prop_map(BacklogOp::Open),
            1 => (0..4usize).prop_map(BacklogOp::Close),
            4 => (0..4usize, 0..150_000usize).prop_map(|(cursor, most)| BacklogOp::Read(cursor, most)),
            1 => (1..200_000u64).prop_map(BacklogOp::Resize),
            1 => Just(BacklogOp::Unshare),
        ];
        proptest::collection::vec(step, 1..40)
    }

    proptest! {
        #[test]
        fn it_agrees_with_the_whole_stream(start in 0..1000u64, size in 1..200_000u64, steps in steps()) {
            let mut ring = BacklogRing::new(start, size);
            let mut stream: Vec<u8> = Vec::new();
            let mut open: Vec<(BacklogCursor, u64)> = Vec::new();
            let mut assured = 0;
            for step in steps {
                match step {
                    BacklogOp::Append(count, shared) => {
                        let bytes: Vec<u8> = (0..count).map(|at| (stream.len() + at) as u8 ^ ((stream.len() + at) >> 8) as u8).collect();
                        if shared && count > 0 { ring.append_shared(bytes.clone().into()) } else { ring.append(&bytes) }
                        stream.extend(bytes);
                        assured = ring.size().min(assured + count as u64);
                    }
                    BacklogOp::Open(back) => {
                        let offset = ring.end().saturating_sub(back as u64).max(ring.first());
                        open.push((ring.open(offset), offset));
                    }
                    BacklogOp::Close(which) if which < open.len() => ring.close(open.remove(which).0),
                    BacklogOp::Read(which, most) if which < open.len() => {
                        let (cursor, place) = &mut open[which];
                        let mut out = Vec::new();
                        let read = ring.read(*cursor, &mut out, most);
                        let from = (*place - start) as usize;
                        let expected = &stream[from..stream.len().min(from + most)];
                        prop_assert_eq!(read, Ok(expected.len()));
                        prop_assert!(out == expected);
                        *place += expected.len() as u64;
                        prop_assert_eq!(ring.place(*cursor), *place);
                    }
                    BacklogOp::Share(which) if which < open.len() => {
                        let (cursor, place) = &mut open[which];
                        let part = ring.share(*cursor).unwrap_or_default();
                        prop_assert!(stream[(*place - start) as usize..].starts_with(&part));
                        *place += part.len() as u64;
                        prop_assert_eq!(ring.read(*cursor, &mut Vec::new(), 0), Ok(0));
                        prop_assert_eq!(ring.place(*cursor), *place);
                    }
                    BacklogOp::Resize(size) => {
                        ring.resize(size);
                        assured = assured.min(size);
                    }
                    BacklogOp::Unshare => {
                        ring.unshare();
                        prop_assert!(ring.blocks.iter().all(|(block, _)| block.len() <= BLOCK_BYTES));
                    }
                    BacklogOp::Close(_) | BacklogOp::Read(..) | BacklogOp::Share(_) => {}
                }
                prop_assert_eq!(ring.end(), start + stream.len() as u64);
                let kept = open.iter().map(|(_, place)| *place).min().unwrap_or(ring.end());
                prop_assert!(ring.first() <= kept);
                prop_assert!(ring.len() >= assured);
                let needed = ring.size().max(ring.end() - kept);
                prop_assert!(ring.memory() as u64 <= needed + 3 * BLOCK_BYTES as u64 + 200_000);
            }
        }
    }

    #[test]
    fn a_cursor_from_before_a_restart_is_overrun() {
        let mut ring = BacklogRing::new(0, 100);
        ring.append(b"abcdef");
        let cursor = ring.open(2);
        ring.restart(1000);
        assert_eq!(ring.read(cursor, &mut Vec::new(), 10), Err(Overrun));
        ring.restart(1);
        assert_eq!(ring.read(cursor, &mut Vec::new(), 10), Err(Overrun));
        ring.append(b"xyz");
        let mut out = Vec::new();
        assert_eq!(ring.read(cursor, &mut out, 10), Ok(2));
        assert_eq!(out, b"yz");
    }

    #[test]
    fn what_somebody_may_ask_for_is_kept_until_nobody_may() {
        let mut ring = BacklogRing::new(0, 1);
        let block = BLOCK_BYTES as u64;
        ring.need(3 * block);
        ring.append(&vec![7; 10 * BLOCK_BYTES]);
        assert_eq!(ring.first(), 3 * block);
        ring.need(5 * block + 1);
        assert_eq!(ring.first(), 5 * block);
        ring.need(u64::MAX);
        assert_eq!(ring.first(), 9 * block);
    }

    #[test]
    fn a_cursor_that_was_closed_keeps_nothing() {
        let mut ring = BacklogRing::new(0, 1);
        let cursor = ring.open(0);
        ring.append(&vec![7; 10 * BLOCK_BYTES]);
        assert_eq!((ring.first(), ring.lag(cursor)), (0, 10 * BLOCK_BYTES as u64));
        assert_eq!(ring.excess(), 8 * BLOCK_BYTES - 1);
        ring.close(cursor);
        assert_eq!((ring.len(), ring.excess()), (BLOCK_BYTES as u64, 0));
        assert_eq!(ring.open(ring.end()), cursor);
    }
}
