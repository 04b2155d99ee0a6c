//! The replication log: effects of every transaction in commit order, one byte offset for all.
//!
//! Consumers (append-only file, replicas) read it through `Consumer`. Whoever must have the bytes before a reply may leave
//! has a `ReleaseGate` (`release`); replies wait for all of them.

mod outcomes;
mod release;

pub use redoubt_ha::release::Released;
#[cfg(test)]
pub(crate) use release::sample;
pub use release::{ReleaseGate, ReplyWait};

use crate::client::Client;
use bytes::Bytes;
use outcomes::{LoggedOutcomes, OutcomeFigures};
use redoubt_ha::release::ReleaseSource;
use redoubt_locks::{Condvar, Mutex, MutexGuard};
use redoubt_replication::{CallRecorder, PositionTrail, StreamEffect, StreamPosition, stream_commands};
use redoubt_store::Effects;
use release::ReleaseGates;
use std::sync::atomic::{
    AtomicBool, AtomicU64, Ordering::AcqRel, Ordering::Acquire, Ordering::Relaxed, Ordering::Release,
};
use std::sync::{Arc, OnceLock};

/// Most bytes of a command that is copied, so that it is appended together with the bytes before it.
const COPIED_BYTES_MAX: usize = 1024;

/// Whole commands that were appended to the log, with the positions before and after them.
#[derive(Clone, Copy)]
pub struct LogPiece<'f> {
    /// The commands.
    pub frames: &'f [u8],
    /// The same bytes, if a consumer may keep them instead of a copy.
    pub shared: Option<&'f Bytes>,
    /// The position before them.
    pub start: StreamPosition,
    /// The position after them.
    pub end: StreamPosition,
    /// True if any of them is `StreamEffect::Transient`.
    pub has_transient: bool,
}

/// Receives the bytes appended to the replication log, in order, as the append-only file and the replication backlog
/// do. Called under the log's lock: it must only queue.
pub trait Consumer: Send + Sync {
    /// Receives `frames` (RESP arrays, with SELECT where the database changes) that were appended to the log at byte
    /// `offset`.
    fn append(&self, offset: u64, frames: &[u8]);

    /// Like `append`, for a consumer that needs whole positions. The log calls only this.
    fn append_piece(&self, piece: &LogPiece<'_>) {
        self.append(piece.start.offset, piece.frames);
    }

    /// Receives `frames` that select the database of the frames that follow. Called for a consumer that begins to read
    /// the stream of another server, into which no SELECT can be put, because that would change its offsets.
    fn begin(&self, _frames: &[u8]) {}

    /// Notifies the consumer that it will get everything from `offset` on, in run `run` of the log.
    fn attached(&self, _run: u64, _offset: u64) {}

    /// Notifies the consumer that the log has restarted at another offset and with other data. What the consumer
    /// releases from now on belongs to run `run`.
    fn restarted(&self, _run: u64) {}

    /// True if the consumer wants this server's local changes while the log is another server's replication stream.
    fn takes_asides(&self) -> bool {
        false
    }

    /// Receives local changes as `frames`. They are not part of the replication stream, whose offset is `offset`, and
    /// they begin and end in the database that the stream has selected.
    fn aside(&self, _offset: u64, _frames: &[u8]) {}
}

/// A hook that the log wakes after it has grown, so that the new bytes are passed on, for example to replicas.
pub trait Reader: Send + Sync {
    /// Wakes the reader. Called after a batch that may have written to the log.
    fn wake(&self);
}

/// The state behind the lock of the `Log`: its consumers, its position, and whether it is a primary's stream.
#[derive(Default)]
struct LogAppendState {
    attached: Vec<Arc<dyn Consumer>>,
    trail: PositionTrail,
    outcomes: LoggedOutcomes,
    /// A consumer begins to read here, so the next frame must select its database.
    fresh: bool,
    /// The log is the stream of the primary that this server follows.
    foreign: bool,
    /// True while `Log::while_frozen` runs.
    is_frozen: bool,
    /// The same flag as in `Log`.
    hands_copies: Arc<AtomicBool>,
    scratch: Vec<u8>,
}

impl LogAppendState {
    /// Moves the position past whole commands, and passes them to the consumers. Every byte of the log goes through here.
    fn hand_on(&mut self, frames: &[u8], shared: Option<&Bytes>) {
        debug_assert!(shared.is_none_or(|shared| std::ptr::eq(&**shared, frames)), "both are the same bytes");
        let (start, mut has_transient) = (self.trail.end(), false);
        for (command, effect) in stream_commands(frames) {
            self.trail.pass(command, effect);
            self.outcomes.table.pass(command, effect, || self.trail.end());
            has_transient |= effect == StreamEffect::Transient;
        }
        self.outcomes.report();
        let shared = shared.filter(|_| !self.hands_copies.load(Relaxed));
        let piece = LogPiece { frames, shared, start, end: self.trail.end(), has_transient };
        self.attached.iter().for_each(|consumer| consumer.append_piece(&piece));
    }

    /// Returns the database that the next command need not select.
    #[inline]
    fn selected(&self) -> Option<usize> {
        self.trail.end().db.filter(|_| !self.fresh)
    }

    /// Appends commands that need SELECT, MULTI and EXEC around them, or the record of their call before them.
    fn compose_and_append(&mut self, effects: &Effects, recorder: Option<&mut CallRecorder>) {
        let (mut frames, selected) = (std::mem::take(&mut self.scratch), self.selected());
        recorder.into_iter().for_each(|recorder| recorder.record(&mut frames));
        match (effects.len(), effects.frames().next()) {
            (1, Some((db, frame))) if frame.len() > COPIED_BYTES_MAX => {
                if selected != Some(db) {
                    select(&mut frames, db);
                }
                if !frames.is_empty() {
                    self.hand_on(&frames, None);
                }
                self.hand_on(frame, effects.shared());
            }
            _ => {
                compose(&mut frames, selected, effects);
                self.hand_on(&frames, None);
            }
        }
        self.fresh &= effects.is_empty();
        crate::client::output::empty(&mut frames);
        self.scratch = frames;
    }

    /// Passes a change that this server made by itself to the consumers that want it, although the log is the stream of
    /// another server.
    #[cold]
    fn pass_local_change(&mut self, offset: u64, effects: &Effects) {
        let (mut frames, db) = (Vec::new(), self.trail.end().db);
        let at = compose(&mut frames, self.selected(), effects);
        // Whoever is told the database with the next command need not be told it now.
        if !self.fresh && at != db {
            select(&mut frames, db.unwrap_or(0));
        }
        self.attached.iter().for_each(|consumer| consumer.aside(offset, &frames));
    }
}

/// The replication log: gives every change a byte offset in commit order, and passes it to the consumers. It stores no
/// changes itself, and has the gates that hold replies back.
#[derive(Default)]
pub struct Log {
    active: AtomicBool,
    /// Offset after the last byte appended.
    end: AtomicU64,
    /// The last epoch that began.
    epoch: AtomicU64,
    /// Sequence lock for `end` and `epoch`: odd while both are being reset.
    moves: AtomicU64,
    /// End offset of the log when the reader was last woken.
    woken_at: AtomicU64,
    inner: Mutex<LogAppendState>,
    thawed: Condvar,
    outcome_figures: Arc<OutcomeFigures>,
    holds: Arc<ReleaseGates>,
    reader: OnceLock<Arc<dyn Reader>>,
    /// The reader wants to be woken, and also wants commands that change no data (PUBLISH).
    is_read: AtomicBool,
    /// True if consumers get no bytes that a key has too.
    hands_copies: Arc<AtomicBool>,
}

impl Log {
    /// Makes consumers copy long commands, or lets them share their bytes with keys. Shared bytes would be in two accounts of `Memory`.
    pub(crate) fn hand_copies(&self, on: bool) {
        self.hands_copies.store(on, Relaxed);
    }

    /// Sets the reader. It is woken once `set_read` has switched that on.
    pub fn set_reader(&self, reader: Arc<dyn Reader>) {
        let _ = self.reader.set(reader);
    }

    /// Switches the waking of the reader on or off.
    pub fn set_read(&self, on: bool) {
        self.is_read.store(on, Release);
    }

    /// True if the reader is switched on, so that commands that change no data (PUBLISH) are logged too.
    #[inline]
    pub fn is_read(&self) -> bool {
        self.is_read.load(Relaxed)
    }

    /// Wakes the reader if the log has grown. Called after each batch.
    #[inline]
    pub fn wake_reader(&self) {
        // Who only reads wakes nobody: in a deployment that costs as much as the read.
        let (end, woken_at) = (self.end(), self.woken_at.load(Acquire));
        if woken_at != end
            && let Some(reader) = self.reader.get()
        {
            reader.wake();
            // After that: whoever finds it need not wake the reader for what came before. If it has changed, somebody else has
            // woken the reader for more, or the log has begun anew.
            let _ = self.woken_at.compare_exchange(woken_at, end, AcqRel, Relaxed);
        }
    }

    /// True if any consumer wants this server's own changes. If not, they are not recorded.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.active.load(Acquire)
    }

    /// True if replies wait for the disk or for replicas.
    #[inline]
    pub fn holds_replies(&self) -> bool {
        self.holds.any()
    }

    /// Adds a consumer. It sees what is appended from now on, which begins at the offset returned. `hold`, if given,
    /// begins there too.
    pub fn attach(&self, consumer: Arc<dyn Consumer>, hold: Option<&ReleaseGate>) -> u64 {
        let mut inner = self.inner.lock();
        consumer.attached(self.holds.run(), self.end());
        inner.attached.push(consumer);
        inner.fresh = true;
        if let Some(hold) = hold {
            // What came before is not this consumer's.
            hold.release_of(self.holds.run(), self.end());
            self.holds.switch(hold, true);
        }
        self.note_listeners(&inner);
        self.end()
    }

    /// Updates the flags that depend on who reads the log.
    fn note_listeners(&self, inner: &LogAppendState) {
        let listens = |consumer: &Arc<dyn Consumer>| !inner.foreign || consumer.takes_asides();
        self.active.store(inner.attached.iter().any(listens), Release);
    }

    /// Sets whether the log is the replication stream of another server. All partitions must be locked, so that each
    /// change is recorded for the right readers.
    pub fn set_foreign(&self, foreign: bool) {
        let mut inner = self.inner.lock();
        inner.foreign = foreign;
        inner.fresh = true;
        self.note_listeners(&inner);
    }

    /// True if the log is the replication stream of another server.
    pub fn is_foreign(&self) -> bool {
        self.inner.lock().foreign
    }

    /// Removes a consumer. Its release gate stays.
    pub fn detach(&self, consumer: &Arc<dyn Consumer>) {
        let mut inner = self.inner.lock();
        inner.attached.retain(|attached| !Arc::ptr_eq(attached, consumer));
        self.note_listeners(&inner);
    }

    /// Creates and switches on the gate of the replicas: replies, also those of reads, wait until it has released the
    /// changes that they show. Dropping the gate closes the connections that wait.
    pub fn hold(&self) -> ReleaseGate {
        let hold = self.copies_hold();
        self.holds.switch(&hold, true);
        hold
    }

    /// Adds the gate that holds replies until the in-sync replicas have the change. It starts switched off.
    pub fn copies_hold(&self) -> ReleaseGate {
        self.holds.add(ReleaseSource::Copies)
    }

    /// Creates the gate of the local disk, switched off at first. Reads do not wait for it while writes are refused
    /// because of the disk.
    pub fn local_hold(&self) -> ReleaseGate {
        self.holds.add(ReleaseSource::Disk)
    }

    /// Switches a gate on or off for replies that are written from now on. Replies that wait already go on waiting.
    pub fn switch(&self, hold: &ReleaseGate, on: bool) {
        let was_on = self.holds.switch(hold, on);
        if was_on && !on {
            self.holds.owes(hold, self.end());
        }
    }

    /// Retires a gate that is switched off: nothing more is released through it, so replies that still wait for it are
    /// never sent.
    pub fn retire(&self, hold: &ReleaseGate) {
        self.holds.retire(hold);
    }

    /// Closes the connections whose replies wait now.
    pub fn void(&self) {
        self.holds.void();
    }

    /// Makes the next frame begin with SELECT, because a consumer begins to read there.
    pub fn reselect(&self) {
        self.inner.lock().fresh = true;
    }

    /// Appends the effects of one commit, wrapped in MULTI/EXEC when they belong together, and returns the offset after
    /// them. If the log is another server's stream, passes them to `Consumer::aside` instead. The caller holds the
    /// partitions they touch, which makes per-key order equal log order.
    pub fn append(&self, effects: &Effects) -> u64 {
        self.append_call(effects, None)
    }

    /// Like `append`. The record of a forwarded call's `recorder` goes in front of the effects.
    #[inline]
    pub(crate) fn append_call(&self, effects: &Effects, recorder: Option<&mut CallRecorder>) -> u64 {
        let mut inner = self.lock_to_append();
        match (effects.len(), effects.frames().next()) {
            _ if inner.foreign => inner.pass_local_change(self.end(), effects),
            (1, Some((db, frame))) if inner.selected() == Some(db) && recorder.is_none() => {
                inner.hand_on(frame, effects.shared())
            }
            _ => inner.compose_and_append(effects, recorder),
        }
        self.publish_end(&inner)
    }

    #[inline]
    fn lock_to_append(&self) -> MutexGuard<'_, LogAppendState> {
        let mut inner = self.inner.lock();
        while inner.is_frozen {
            self.thawed.wait(&mut inner);
        }
        inner
    }

    /// Shows the end of the log to those who take no lock, and returns it.
    #[inline]
    fn publish_end(&self, inner: &LogAppendState) -> u64 {
        let StreamPosition { epoch, offset, .. } = inner.trail.end();
        self.end.store(offset, Release);
        self.epoch.store(epoch, Release);
        offset
    }

    /// Runs `work` while nothing is appended. All partitions must be held; this stops the commands that need none, such as SELECT
    /// and the record of an epoch on a replica.
    pub fn while_frozen<T>(&self, work: impl FnOnce() -> T) -> T {
        /// Lets appends go on, also after a panic.
        struct FrozenLog<'l>(&'l Log);
        impl Drop for FrozenLog<'_> {
            fn drop(&mut self) {
                self.0.inner.lock().is_frozen = false;
                self.0.thawed.notify_all();
            }
        }
        self.lock_to_append().is_frozen = true;
        let _frozen = FrozenLog(self);
        work()
    }

    /// Appends frames as they are: a command that belongs to no database (PING), or bytes of the stream that this server
    /// follows. `db` is `Some` for frames that may rely on the selected database. Returns the offset after them.
    pub fn append_frames(&self, frames: &[u8], db: Option<usize>) -> u64 {
        self.append_shared_frames(frames, None, db)
    }

    /// Like `append_frames`. `shared`: the same bytes, which consumers may keep.
    pub fn append_shared_frames(&self, frames: &[u8], shared: Option<&Bytes>, db: Option<usize>) -> u64 {
        let mut inner = self.lock_to_append();
        if db.is_some() && std::mem::take(&mut inner.fresh) {
            let mut frames = Vec::new();
            select(&mut frames, inner.trail.end().db.unwrap_or(0));
            inner.attached.iter().for_each(|consumer| consumer.begin(&frames));
        }
        inner.hand_on(frames, shared);
        self.publish_end(&inner)
    }

    /// Appends frames that a primary addresses to its replicas. Does nothing if the log is the stream of another server.
    pub fn append_word(&self, frames: &[u8]) {
        let mut inner = self.lock_to_append();
        if !inner.foreign {
            inner.hand_on(frames, None);
            self.publish_end(&inner);
        }
    }

    /// Returns the position after the last byte.
    pub fn end_position(&self) -> StreamPosition {
        self.inner.lock().trail.end()
    }

    /// Returns the offset after the last command that files have.
    pub fn data_end(&self) -> u64 {
        self.inner.lock().trail.data_end()
    }

    /// Returns a position at or shortly before this offset, from which `redoubt_replication::position_at` finds the exact one.
    pub fn mark_before(&self, offset: u64) -> Option<StreamPosition> {
        self.inner.lock().trail.mark_before(offset)
    }

    /// Returns the last epoch begun in the log (0: none) and the end offset. Takes no lock: appending a large value is
    /// slow, and a node reports its position all the time.
    pub fn position(&self) -> (u64, u64) {
        loop {
            let moves = self.moves.load(Acquire);
            let position = (self.epoch.load(Acquire), self.end());
            if moves.is_multiple_of(2) && self.moves.load(Acquire) == moves {
                return position;
            }
            std::hint::spin_loop();
        }
    }

    /// Returns the epoch that a recent offset of the log belongs to, or 0 if none is known.
    pub fn epoch_at(&self, offset: u64) -> u64 {
        self.mark_before(offset).map_or(0, |mark| mark.epoch)
    }

    /// Restarts the log at `offset` in `epoch`, after the data was replaced by another server's. Replies held for the
    /// old data are never sent, and bytes given to consumers earlier release nothing any more. All partitions must be
    /// locked.
    pub fn restart(&self, offset: u64, epoch: u64) {
        let mut trail = PositionTrail::default();
        trail.go_on(StreamPosition { epoch, offset, ..StreamPosition::default() }, None);
        self.restart_at(trail);
    }

    /// Like `restart`, at the end of a trail.
    pub fn restart_at(&self, trail: PositionTrail) {
        let mut inner = self.inner.lock();
        inner.outcomes.table.restart(trail.end());
        inner.outcomes.report();
        (inner.trail, inner.fresh) = (trail, true);
        self.moves.fetch_add(1, AcqRel);
        let offset = self.publish_end(&inner);
        self.moves.fetch_add(1, AcqRel);
        self.woken_at.store(u64::MAX, Release);
        let run = self.holds.restart(offset);
        inner.attached.iter().for_each(|consumer| consumer.restarted(run));
    }

    /// Returns a number that changes with each restart. Unlike `run`, it takes no lock.
    #[inline]
    pub(crate) fn restarts(&self) -> u64 {
        self.moves.load(Acquire)
    }

    /// Returns the number of the current run: how often the log was restarted.
    pub fn run(&self) -> u64 {
        self.holds.run()
    }

    /// Returns the end offset of the log, and the database that is selected there, if any.
    pub fn place(&self) -> (u64, Option<usize>) {
        let position = self.end_position();
        (position.offset, position.db)
    }

    /// Offset after the last byte.
    pub fn end(&self) -> u64 {
        self.end.load(Acquire)
    }

    /// Returns the offsets up to which the log has been released.
    #[inline]
    pub fn released(&self) -> Released {
        self.holds.released()
    }

    /// Returns the wait condition for a reply that shows changes up to `offset`. The partitions of those changes must
    /// be locked.
    pub fn held(&self, offset: u64) -> ReplyWait {
        self.holds.held(offset)
    }

    /// Returns the generation of held replies, which changes whenever they are voided.
    #[inline]
    pub fn life(&self) -> u64 {
        self.holds.life()
    }

    /// Releases the replies that wait for the lease with this number (`Gate::leases`), which was just granted.
    pub fn leased(&self, number: u64) {
        self.holds.leased(number);
    }

    /// Wakes the client once its reply may leave, or never will; at once if that is decided.
    pub fn wake_at(&self, held: ReplyWait, client: &Arc<Client>) {
        self.holds.wake_at(held, client);
    }

    /// Tells the clients whose replies have waited for the replicas for longer than `limit_ms` to give up waiting.
    pub fn give_up_after(&self, limit_ms: i64) {
        self.holds.give_up_after(limit_ms);
    }
}

/// Appends the effects of a commit to a stream that has `selected` this database. Returns the database after them.
fn compose(out: &mut Vec<u8>, mut selected: Option<usize>, effects: &Effects) -> Option<usize> {
    if effects.is_whole() {
        frame(out, &[b"MULTI"]);
    }
    for (db, command) in effects.frames() {
        if selected.replace(db) != Some(db) {
            select(out, db);
        }
        out.extend_from_slice(command);
    }
    if effects.is_whole() {
        frame(out, &[b"EXEC"]);
    }
    selected
}

fn select(out: &mut Vec<u8>, db: usize) {
    frame(out, &[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
}

/// Appends a command as a RESP array.
pub fn frame(out: &mut Vec<u8>, words: &[&[u8]]) {
    redoubt_resp::write_request(out, words);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct WakeCounter(AtomicU64);

    impl Reader for WakeCounter {
        fn wake(&self) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    #[test]
    fn who_has_written_nothing_wakes_nobody() {
        let (log, reader) = (Log::default(), Arc::new(WakeCounter::default()));
        log.set_reader(Arc::clone(&reader) as _);
        let mut woken = Vec::new();
        for writes in [false, true, false, true] {
            if writes {
                log.append_frames(b"*1\r\n$4\r\nPING\r\n", None);
            }
            log.wake_reader();
            woken.push(reader.0.load(Relaxed));
        }
        log.restart(log.end(), 1);
        log.wake_reader();
        woken.push(reader.0.load(Relaxed));
        assert_eq!(woken, [0, 1, 1, 2, 3]);
    }
}
