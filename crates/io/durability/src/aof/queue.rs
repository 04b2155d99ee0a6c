//! Queue between the log and the writer of the append-only file. A commit only copies its bytes into it, or shares them.
//!
//! It has no limit: whoever commits holds partitions and must not wait for a disk. If the disk is too slow,
//! `aof_buffer_length` of INFO shows what has gathered. A primary refuses writes while its disk does; a replica's link stops
//! reading while too much has gathered.

use crate::aof::ticket::RotationTicket;
use bytes::Bytes;
use redoubt_clock::unix_ms;
use redoubt_engine::data::memory::Buffers;
use redoubt_engine::log::{Consumer, LogPiece};
use redoubt_locks::{Condvar, Mutex};
use redoubt_persistence::aof::{
    annotate_batch, annotate_follows, annotate_place, annotate_position, annotate_time,
};
use redoubt_replication::{NOT_DATA, ReplId, StreamEffect, StreamPosition, stream_commands};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The file of a node follows a stream of messages in steps of this size.
const WAYPOINT_BYTES: u64 = 256 * 1024;
/// A step is left out if a write has ended within so many bytes before it.
const WAYPOINT_GAP_BYTES: u64 = 1024;

/// Whole commands to be written to the append-only file in one go, with the log offset at which they end.
#[derive(Default)]
pub(super) struct AofBatch {
    pub(super) bytes: Vec<u8>,
    /// Long commands that were not copied, each with its position in `bytes`, and the sum of their lengths.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
    /// Run of the log they end in, and its offset after them.
    pub(super) run: u64,
    pub(super) end: u64,
    /// The offset after the last of these commands, without the transient ones that follow it; 0 if there is none.
    pub(super) data_end: u64,
    /// The log has got further, by what is not written.
    pub(super) passed: bool,
    /// Set if the commands after this batch go to the next file.
    pub(super) then: Option<Arc<RotationTicket>>,
}

impl AofBatch {
    fn is_empty(&self) -> bool {
        self.size() == 0 && self.then.is_none() && !self.passed
    }

    /// Returns the number of bytes to write.
    pub(super) fn size(&self) -> usize {
        self.bytes.len() + self.shared_bytes
    }

    /// Returns the bytes to write, in order.
    pub(super) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let (mut from, rest) = (0, self.shared.last().map_or(0, |(at, _)| *at));
        let parts = self
            .shared
            .iter()
            .flat_map(move |(at, shared)| [&self.bytes[std::mem::replace(&mut from, *at)..*at], &shared[..]]);
        parts.chain([&self.bytes[rest..]]).filter(|part| !part.is_empty())
    }

    /// Writes the batch in one system call, or in one for each `step` bytes, and calls `before_step` before each.
    pub(super) fn write_to(
        &self,
        file: &mut dyn Write,
        step: usize,
        mut before_step: impl FnMut(),
    ) -> io::Result<()> {
        if self.shared.is_empty() && self.bytes.len() <= step {
            return file.write_all(&self.bytes);
        }
        let (mut slices, mut room) = (Vec::new(), step);
        for mut part in self.parts() {
            while part.len() > room {
                let (first, rest) = part.split_at(room.max(1));
                slices.push(IoSlice::new(first));
                before_step();
                write_slices(file, &mut slices)?;
                (part, room) = (rest, step);
            }
            slices.push(IoSlice::new(part));
            room -= part.len();
        }
        before_step();
        write_slices(file, &mut slices)
    }

    /// Copies the shared commands into `bytes`, and returns that.
    pub(super) fn joined(&mut self) -> &mut Vec<u8> {
        if !self.shared.is_empty() {
            self.bytes = Vec::from_iter(self.parts()).concat();
            (self.shared, self.shared_bytes) = (Vec::new(), 0);
        }
        &mut self.bytes
    }
}

/// Writes all of these slices, and empties the list.
fn write_slices(file: &mut dyn Write, slices: &mut Vec<IoSlice<'_>>) -> io::Result<()> {
    slices.retain(|slice| !slice.is_empty());
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match file.write_vectored(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(count) => IoSlice::advance_slices(&mut rest, count),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    slices.clear();
    Ok(())
}

/// The state behind the lock of an `AofQueue`: the waiting batches, signals to the writer, and the state of annotations.
#[derive(Default)]
struct AofQueueState {
    current: AofBatch,
    /// Batches before it that end a file.
    sealed: VecDeque<AofBatch>,
    /// Memory of the batch that the writer is at, and of its spare buffer, bytes.
    taken: usize,
    /// Length of the longest piece that has come since the writer last had nothing to do, bytes.
    longest: usize,
    closed: bool,
    /// The writer's thread owes a round. Only that thread clears this, and not a worker that takes the commands: the thread must still
    /// sync what the worker has written, or retry what it could not write.
    needs_round: bool,
    /// Replies wait for what is there.
    hurried: bool,
    /// Second of the last annotation.
    annotated: i64,
    /// The stream that the log is part of, if the file is to say so.
    stream: Option<ReplId>,
    /// Replication offset of the next command, if it follows from the file's contents.
    expected: Option<u64>,
    /// The offset after the last command that was queued, or at which the queue began.
    data_end: u64,
    /// The position after the last command that was queued, until a line in the file says so.
    unstated: Option<StreamPosition>,
    /// The position after the last piece of the log.
    end: StreamPosition,
    /// The SELECT that goes before the next command of another server's stream.
    select: Vec<u8>,
}

/// Commands that wait for the writer of the append-only file.
pub(super) struct AofQueue {
    inner: Mutex<AofQueueState>,
    /// Counters to which the queue reports its memory use.
    buffers: Arc<Buffers>,
    filled: Condvar,
    hurry: Condvar,
    /// `aof-timestamp-enabled`.
    pub(super) timestamps: AtomicBool,
}

impl Consumer for AofQueue {
    fn append(&self, offset: u64, frames: &[u8]) {
        let at = |offset| StreamPosition { offset, ..StreamPosition::default() };
        let (start, end) = (at(offset), at(offset + frames.len() as u64));
        self.append_piece(&LogPiece { frames, shared: None, start, end, has_transient: true });
    }

    fn append_piece(&self, piece: &LogPiece<'_>) {
        let (mut inner, mut timestamps) = (self.inner.lock(), self.timestamps.load(Relaxed));
        if piece.has_transient {
            let mut position = piece.start;
            for (command, effect) in stream_commands(piece.frames) {
                let start = position;
                position.pass(command, effect);
                if effect != StreamEffect::Transient {
                    // A file may be cut at a timestamp, so none stands inside a transaction.
                    inner.add((command, None), (start, position), std::mem::take(&mut timestamps));
                } else if start.offset / WAYPOINT_BYTES < position.offset / WAYPOINT_BYTES {
                    inner.add_waypoint(position);
                }
            }
            inner.current.passed = true;
        } else {
            inner.add((piece.frames, piece.shared), (piece.start, piece.end), timestamps);
        }
        (inner.current.end, inner.end) = (piece.end.offset, piece.end);
        self.note_memory(&inner);
        self.request_round(&mut inner);
    }

    fn begin(&self, frames: &[u8]) {
        frames.clone_into(&mut self.inner.lock().select);
    }

    /// Records the starting offset. Earlier data is in the files and durable after the next sync, which a client may
    /// wait for.
    fn attached(&self, run: u64, offset: u64) {
        let mut inner = self.inner.lock();
        (inner.current.run, inner.current.end, inner.current.passed) = (run, offset, true);
        inner.data_end = offset;
        self.request_round(&mut inner);
    }

    fn takes_asides(&self) -> bool {
        true
    }

    fn aside(&self, offset: u64, frames: &[u8]) {
        let mut inner = self.inner.lock();
        if self.timestamps.load(Relaxed) {
            inner.annotate();
        }
        inner.add_foreign(frames);
        // At once, or a start would take these bytes for a part of the stream.
        let known = Some(inner.end).filter(|end| end.offset == offset);
        inner.annotate_place(known.unwrap_or(StreamPosition { offset, ..StreamPosition::default() }));
        inner.current.end = offset;
        self.note_memory(&inner);
        self.request_round(&mut inner);
    }

    fn restarted(&self, run: u64) {
        let mut inner = self.inner.lock();
        inner.state_position();
        (inner.current.run, inner.current.end, inner.data_end) = (run, 0, 0);
        (inner.expected, inner.end) = (None, StreamPosition::default());
    }
}

impl AofQueueState {
    /// Writes a timestamp annotation before the next command if a new second has begun.
    #[cold]
    fn annotate(&mut self) {
        let second = unix_ms() / 1000;
        if second != self.annotated {
            self.annotated = second;
            annotate_time(&mut self.current.bytes, second);
        }
    }
}

impl AofQueueState {
    fn take_current(&mut self, spare: &mut Vec<u8>) -> Option<AofBatch> {
        if self.current.is_empty() {
            return None;
        }
        self.state_position();
        let mut bytes = std::mem::take(spare);
        bytes.clear();
        let next = AofBatch { bytes, run: self.current.run, ..AofBatch::default() };
        Some(std::mem::replace(&mut self.current, next))
    }

    /// Queues commands of the stream, which lie between these positions. `shared`: the same bytes, if they may be kept.
    #[inline]
    fn add(
        &mut self,
        (frames, shared): (&[u8], Option<&Bytes>),
        (start, end): (StreamPosition, StreamPosition),
        timestamps: bool,
    ) {
        if timestamps {
            self.annotate();
        }
        if !self.select.is_empty() {
            self.add_foreign(&[]);
        }
        // Not all of the log is written, and not all that is written is of the log.
        if self.expected != Some(start.offset) {
            self.annotate_place(start);
        }
        if self.unstated.is_none() && self.states(&end) {
            annotate_batch(&mut self.current.bytes);
        }
        self.longest = self.longest.max(frames.len());
        let batch = &mut self.current;
        match shared {
            Some(shared) => {
                batch.shared.push((batch.bytes.len(), shared.clone()));
                batch.shared_bytes += shared.len();
            }
            None => batch.bytes.extend_from_slice(frames),
        }
        (self.expected, self.unstated) = (Some(end.offset), Some(end));
        (self.current.data_end, self.data_end) = (end.offset, end.offset);
    }

    /// Queues a ping in place of the last bytes of a long run of messages. A start would otherwise go back to the last write, which the
    /// backlog of the primary may no longer have. All nodes choose the same places.
    #[cold]
    fn add_waypoint(&mut self, end: StreamPosition) {
        let ping = NOT_DATA[0];
        if self.stream.is_some() && end.offset > self.data_end + WAYPOINT_GAP_BYTES {
            self.add(
                (ping, None),
                (StreamPosition { offset: end.offset - ping.len() as u64, ..end }, end),
                false,
            );
        }
    }

    /// Queues the pending SELECT and further commands that are no part of the stream. A place must follow them.
    fn add_foreign(&mut self, frames: &[u8]) {
        self.state_position();
        self.current.bytes.append(&mut self.select);
        self.current.bytes.extend_from_slice(frames);
        self.expected = None;
    }

    /// Writes the position of the next command, in the file of a node.
    fn annotate_place(&mut self, position: StreamPosition) {
        let Some(stream) = &self.stream else { return };
        annotate_follows(&mut self.current.bytes, self.data_end);
        annotate_place(&mut self.current.bytes, stream.as_str(), position.offset);
        self.unstated = Some(position);
        self.state_position();
    }

    /// Writes the position that the queued commands lead to, so that a start can check what it computes from them.
    fn state_position(&mut self) {
        let position = self.unstated.take().filter(|position| self.states(position));
        position.iter().for_each(|position| annotate_position(&mut self.current.bytes, position));
    }

    /// True if the file gets a line for this position.
    fn states(&self, position: &StreamPosition) -> bool {
        position.checksum.is_some() && self.stream.is_some()
    }
}

impl AofQueue {
    /// Creates an empty queue that reports its memory use to `buffers`.
    pub(super) fn new(buffers: &Arc<Buffers>) -> AofQueue {
        AofQueue {
            inner: Mutex::default(),
            buffers: Arc::clone(buffers),
            filled: Condvar::new(),
            hurry: Condvar::new(),
            timestamps: AtomicBool::new(false),
        }
    }

    /// Costs nothing unless the writer's thread sleeps.
    #[inline]
    fn request_round(&self, inner: &mut AofQueueState) {
        inner.needs_round = true;
        self.filled.notify_one();
    }

    #[inline]
    fn note_memory(&self, inner: &AofQueueState) {
        let sealed: usize = inner.sealed.iter().map(|batch| batch.bytes.capacity()).sum();
        Buffers::note(&self.buffers.append_only, inner.current.bytes.capacity() + sealed + inner.taken);
    }

    /// Updates the memory accounting when the writer has finished its previous batch and takes `batch`.
    fn note_taken(&self, inner: &mut AofQueueState, batch: Option<&AofBatch>, spare: &Vec<u8>) {
        inner.taken = batch.map_or(0, |batch| batch.bytes.capacity()) + spare.capacity();
        if batch.is_none() {
            inner.longest = 0;
        }
        self.note_memory(inner);
    }

    /// Sets the replication id of the commands appended from now on.
    pub(super) fn set_stream(&self, stream: ReplId) {
        let mut inner = self.inner.lock();
        inner.expected = inner.expected.filter(|_| inner.stream == Some(stream));
        inner.stream = Some(stream);
    }

    /// Ends the current file: later commands go to the next. All partitions must be locked, so that nothing is appended
    /// meanwhile.
    pub(super) fn seal(&self, end: u64, ticket: Arc<RotationTicket>) {
        let mut inner = self.inner.lock();
        inner.state_position();
        let next = AofBatch { run: inner.current.run, ..AofBatch::default() };
        let mut batch = std::mem::replace(&mut inner.current, next);
        batch.end = end;
        batch.then = Some(ticket);
        inner.sealed.push_back(batch);
        (inner.annotated, inner.expected) = (0, None);
        self.request_round(&mut inner);
    }

    /// Closes the queue: nothing will be appended any more.
    pub(super) fn close(&self) {
        self.inner.lock().closed = true;
        self.filled.notify_one();
        self.hurry.notify_one();
    }

    /// Makes the writer's thread write what is queued without waiting for more.
    pub(super) fn hurry(&self) {
        self.inner.lock().hurried = true;
        self.hurry.notify_one();
    }

    /// Waits up to `time` for more commands to gather, or until `hurry` is called or the queue closes. Appends
    /// meanwhile wake nobody.
    pub(super) fn gather(&self, time: Duration) {
        let mut inner = self.inner.lock();
        let until = Instant::now() + time;
        while !inner.hurried && !inner.closed && !self.hurry.wait_until(&mut inner, until).timed_out() {}
        inner.hurried = false;
    }

    /// Makes the writer's thread take a round although nothing was appended, as after a change of the `appendfsync` policy.
    pub(super) fn nudge(&self) {
        self.request_round(&mut self.inner.lock());
    }

    /// True if the queue is closed.
    pub(super) fn is_closed(&self) -> bool {
        self.inner.lock().closed
    }

    /// Waits until the queue has been appended to or nudged since the last wait, or it is closed, or `until` has come.
    pub(super) fn wait(&self, until: Option<Instant>) {
        let mut inner = self.inner.lock();
        while !inner.needs_round && !inner.closed {
            match until {
                None => self.filled.wait(&mut inner),
                Some(until) if self.filled.wait_until(&mut inner, until).timed_out() => break,
                Some(_) => {}
            }
        }
        inner.needs_round = false;
    }

    /// Waits until `until`, or until it is closed.
    pub(super) fn pause(&self, until: Instant) {
        let mut inner = self.inner.lock();
        while !inner.closed && !self.filled.wait_until(&mut inner, until).timed_out() {}
    }

    /// Removes and returns the next batch to write, if there is one. `spare` is emptied and becomes the buffer for new
    /// commands.
    pub(super) fn take(&self, spare: &mut Vec<u8>) -> Option<AofBatch> {
        let mut inner = self.inner.lock();
        let batch = inner.sealed.pop_front().or_else(|| inner.take_current(spare));
        self.note_taken(&mut inner, batch.as_ref(), spare);
        batch
    }

    /// Like `take`, but returns `Err` and takes nothing if the writer must first switch to the next file.
    pub(super) fn take_open(&self, spare: &mut Vec<u8>) -> Result<Option<AofBatch>, ()> {
        let mut inner = self.inner.lock();
        if !inner.sealed.is_empty() {
            return Err(());
        }
        let batch = inner.take_current(spare);
        self.note_taken(&mut inner, batch.as_ref(), spare);
        Ok(batch)
    }

    /// Returns the length in bytes of the longest appended piece that may still be unwritten.
    pub(super) fn longest(&self) -> usize {
        self.inner.lock().longest
    }

    pub(super) fn data_end(&self) -> u64 {
        self.inner.lock().data_end
    }

    /// Bytes that wait.
    pub(super) fn len(&self) -> usize {
        let inner = self.inner.lock();
        inner.current.size() + inner.sealed.iter().map(AofBatch::size).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file that takes at most `most` bytes in a call, with its length after each.
    struct CountingFile {
        bytes: Vec<u8>,
        ends: Vec<usize>,
        most: usize,
    }

    impl Write for CountingFile {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.write_vectored(&[IoSlice::new(bytes)])
        }

        fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
            let before = self.bytes.len();
            self.bytes.extend(slices.iter().flat_map(|slice| slice.iter()).take(self.most));
            self.ends.push(self.bytes.len());
            Ok(self.bytes.len() - before)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn no_write_of_a_batch_ends_behind_a_long_command() {
        let shared = Vec::from_iter([0, 0, 10].map(|at| (at, Bytes::from(vec![b'a' + at as u8; 20]))));
        let batch = AofBatch { bytes: (0..20).collect(), shared, shared_bytes: 60, ..AofBatch::default() };
        for (step, most) in (2..100).flat_map(|step| [(step, usize::MAX), (step, 7)]) {
            let mut file = CountingFile { bytes: Vec::new(), ends: Vec::new(), most };
            batch.write_to(&mut file, step, || {}).unwrap();
            assert_eq!(file.bytes, Vec::from_iter(batch.parts()).concat(), "{step} {most}");
            if most == usize::MAX {
                assert!(file.ends.len() <= batch.size().div_ceil(step), "{step}: {:?}", file.ends);
                assert!(
                    file.ends.iter().all(|end| ![20, 40, 50, 70].contains(end)),
                    "{step}: {:?}",
                    file.ends
                );
            }
        }
    }
}
