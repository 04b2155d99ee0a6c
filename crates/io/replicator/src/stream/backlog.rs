//! The backlog as a consumer of the log.

use bytes::Bytes;
use redoubt_config::Values;
use redoubt_engine::admission::situation::{SharedSituation, Situation};
use redoubt_engine::client::output::Output;
use redoubt_engine::core::Core;
use redoubt_engine::data::memory::Buffers;
use redoubt_engine::log::{Consumer, LogPiece};
use redoubt_ha::release::ReleaseSource;
use redoubt_locks::Mutex;
use redoubt_replication::{BacklogCursor, BacklogRing, Overrun, PositionTrail};
use std::sync::Arc;
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The replication backlog as a consumer of the log: the ring that replicas are fed from, while there is one, the
/// offset from which it must be kept, and the offset at which writes wait.
///
/// Its lock is taken under the log's: whoever holds it must not append.
pub(crate) struct Backlog {
    ring: Mutex<Option<BacklogRing>>,
    /// Nodes that are not connected here may ask for what comes from this offset on; `u64::MAX`: nobody. Whoever says so does
    /// not wait for the ring, which is locked while large values are copied into it.
    needed: AtomicU64,
    /// Writes wait once there is more than up to here, until it is raised; `u64::MAX`: they do not.
    ceiling: AtomicU64,
    situation: Arc<SharedSituation>,
    core: Weak<Core>,
}

impl Consumer for Backlog {
    fn append(&self, offset: u64, frames: &[u8]) {
        self.add(offset, frames, None);
    }

    fn append_piece(&self, piece: &LogPiece<'_>) {
        self.add(piece.start.offset, piece.frames, piece.shared);
    }
}

impl Backlog {
    fn add(&self, offset: u64, frames: &[u8], shared: Option<&Bytes>) {
        if offset + frames.len() as u64 > self.ceiling.load(Relaxed) {
            self.situation.set(Situation::HANDOVER, true);
        }
        self.change(|ring| {
            // What is appended between attaching and opening is kept from here on.
            let ring = ring.get_or_insert_with(|| BacklogRing::new(offset, u64::MAX));
            if ring.end() != offset {
                ring.restart(offset);
            }
            match shared {
                Some(shared) => ring.append_shared(shared.clone()),
                None => ring.append(frames),
            }
        });
    }

    pub(crate) fn new(core: &Arc<Core>) -> Backlog {
        Backlog {
            ring: Mutex::default(),
            needed: AtomicU64::new(u64::MAX),
            ceiling: AtomicU64::new(u64::MAX),
            situation: Arc::clone(&core.situation),
            core: Arc::downgrade(core),
        }
    }

    /// Makes writes wait once the log, now at `end`, passes `ceiling`; `None`: no limit. Returns true if waiting writes
    /// may resume.
    pub(crate) fn limit(&self, ceiling: Option<u64>, end: u64) -> bool {
        let ceiling = ceiling.unwrap_or(u64::MAX);
        self.ceiling.store(ceiling, Relaxed);
        let goes_on = end <= ceiling && self.situation.any(Situation::HANDOVER);
        if goes_on {
            self.situation.set(Situation::HANDOVER, false);
        }
        goes_on
    }

    /// Makes the backlog keep all bytes from this offset on, even with no replica connected; `None` cancels that.
    pub(crate) fn need(&self, from: Option<u64>) {
        // The position there is computed from the mark before it.
        self.needed
            .store(from.map_or(u64::MAX, |from| from.saturating_sub(PositionTrail::MARK_BYTES)), Relaxed);
    }

    /// Calls `change` with the ring locked.
    #[inline]
    fn change<T>(&self, change: impl FnOnce(&mut Option<BacklogRing>) -> T) -> T {
        let mut ring = self.ring.lock();
        let (before, needed) = (ring.as_ref().map(BacklogRing::memory), self.needed.load(Relaxed));
        if let Some(ring) = ring.as_mut().filter(|ring| ring.needed() != needed) {
            self.report();
            ring.need(needed);
        }
        let result = change(&mut ring);
        if ring.as_ref().map(BacklogRing::memory) != before {
            self.account(ring.as_ref());
        }
        result
    }

    /// Reports this thread's memory before a step that may free much, because a thread's first report counts nothing.
    fn report(&self) {
        self.core.upgrade().inspect(|core| core.memory.report_if_limited());
    }

    /// Books the ring to the stream's account. What it keeps for `repl-backlog-size` is there only as far as the machine has room
    /// beside `maxmemory`.
    fn account(&self, ring: Option<&BacklogRing>) {
        let Some(core) = self.core.upgrade() else { return };
        let (all, excess) = ring.map_or((0, 0), |ring| (ring.memory(), ring.excess()));
        let bytes = excess + core.memory.buffer_max((all - excess) as u64) as usize;
        // Bytes are in the account for as long as they count as used, or keys would be evicted for them.
        if bytes <= core.memory.buffers.replicas.load(Relaxed) {
            core.memory.report_if_limited();
        }
        Buffers::note(&core.memory.buffers.replicas, bytes);
    }

    /// Creates the backlog at offset `start`. If it exists already, only sets its size.
    pub(crate) fn open(&self, start: u64, size: u64) {
        self.change(|ring| ring.get_or_insert_with(|| BacklogRing::new(start, size)).resize(size));
    }

    /// Frees the bytes that are no longer needed, also if nothing is written.
    pub(crate) fn trim(&self) {
        self.change(|_| ());
    }

    /// Returns up to `most` bytes from an offset on, if the backlog has that.
    pub(crate) fn copy(&self, from: u64, most: usize) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        self.ring.lock().as_ref()?.copy(from, &mut bytes, most).ok().map(|_| bytes)
    }

    /// True if the backlog has this offset, and a command begins there. One that was rebuilt from files has other transient commands.
    pub(crate) fn can_resume(&self, offset: u64) -> bool {
        matches!(self.copy(offset, 2).as_deref(), Some([] | [b'*', b'0'..=b'9']))
    }

    /// Returns the offset up to which all in-sync replicas have the stream.
    pub(crate) fn committed(&self) -> u64 {
        self.core.upgrade().map_or(0, |core| core.log.released().upto[ReleaseSource::Copies as usize])
    }

    /// Drops the backlog.
    pub(crate) fn close(&self) {
        self.report();
        self.change(|ring| *ring = None);
    }

    /// Empties the backlog and continues at offset `start`. Replicas that were reading from it notice that.
    pub(crate) fn restart(&self, start: u64) {
        self.report();
        self.change(|ring| ring.iter_mut().for_each(|ring| ring.restart(start)));
    }

    /// Follows `repl-backlog-size` and `maxmemory`.
    pub(crate) fn configure(&self, values: &Values) {
        self.report();
        if let Some(ring) = &mut *self.ring.lock() {
            ring.resize(values.replication.repl_backlog_size);
            if values.maxmemory != 0 {
                ring.unshare();
            }
            self.account(Some(ring));
        }
    }

    /// Offsets of the first byte and after the last one.
    pub(crate) fn range(&self) -> Option<(u64, u64)> {
        self.ring.lock().as_ref().map(|ring| (ring.first(), ring.end()))
    }

    /// Returns the memory used by the backlog, bytes.
    pub(crate) fn memory(&self) -> usize {
        self.ring.lock().as_ref().map_or(0, BacklogRing::memory)
    }

    /// A cursor at an offset, if the bytes after it are there.
    pub(crate) fn cursor(&self, offset: u64) -> Option<BacklogCursor> {
        let mut ring = self.ring.lock();
        let ring = ring.as_mut().filter(|ring| (ring.first()..=ring.end()).contains(&offset))?;
        Some(ring.open(offset))
    }

    /// Gives a cursor up.
    pub(crate) fn release(&self, cursor: BacklogCursor) {
        self.report();
        self.change(|ring| ring.iter_mut().for_each(|ring| ring.close(cursor)));
    }

    /// Appends up to `most` bytes after the cursor to `out`, advances the cursor, and returns their number. See
    /// `BacklogRing::read`.
    pub(crate) fn read(
        &self,
        cursor: BacklogCursor,
        out: &mut Vec<u8>,
        most: usize,
    ) -> Result<usize, Overrun> {
        self.change(|ring| ring.as_mut().ok_or(Overrun)?.read(cursor, out, most))
    }

    /// Like `read`, with full blocks shared instead of copied. Returns less than `enough` only at the end of the stream.
    pub(crate) fn send(
        &self,
        cursor: BacklogCursor,
        out: &mut Output,
        enough: usize,
    ) -> Result<usize, Overrun> {
        self.change(|ring| {
            let (ring, mut shared) = (ring.as_mut().ok_or(Overrun)?, 0);
            while shared < enough
                && let Some(part) = ring.share(cursor)
            {
                shared += part.len();
                out.append_shared(part);
            }
            Ok(shared + ring.read(cursor, &mut out.buffer, enough.saturating_sub(shared))?)
        })
    }

    /// Does something while the ring is locked, as it is while a large value is copied into it.
    pub(crate) fn while_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        let _ring = self.ring.lock();
        work()
    }

    /// Bytes between a cursor and the end.
    pub(crate) fn lag(&self, cursor: BacklogCursor) -> u64 {
        self.ring.lock().as_ref().map_or(0, |ring| ring.lag(cursor))
    }
}
