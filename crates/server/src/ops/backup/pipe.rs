//! Passes the bytes of a backup from the snapshot's thread to the client's connection, at the pace at which the client asks for them.

use super::freshness::LogPlace;
use crate::state::Shared;
use bytes::Bytes;
use redoubt_durability::snapshot::{SnapshotError, Target};
use redoubt_engine::client::Client;
use redoubt_engine::client::job::BackgroundJob;
use redoubt_locks::{Condvar, Mutex};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Most bytes of one reply.
const PART_BYTES: usize = 256 * 1024;
/// Parts that wait for the client before the snapshot does.
const PARTS_AHEAD: usize = 16;
/// Time between two looks whether a snapshot that waits for its client has to give way.
const LOOK: Duration = Duration::from_millis(50);
/// Bytes per second that a client must read while writes wait for the memory of its snapshot.
const READ_RATE_MIN: f64 = 40e6;
/// Time by which such a client may fall behind that rate.
const LAG_MAX: Duration = Duration::from_millis(400);
/// Time for which a client may ask for nothing. Meanwhile the server can save no other snapshot.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The answer to a client that asks for more of its backup.
pub(super) enum NextPart {
    Bytes(Bytes),
    /// The client has the whole snapshot.
    End,
    Failed(String),
    /// The client asks again when this job is finished.
    Later(Arc<BackgroundJob>),
}

/// The locked part of a `BackupPipe`.
#[derive(Default)]
struct PipeState {
    cut: Option<LogPlace>,
    parts: VecDeque<Bytes>,
    outcome: Option<Result<(), String>>,
    /// The wait of a client that has asked while there was no part.
    reader: Option<Arc<BackgroundJob>>,
    is_closed: bool,
}

impl PipeState {
    fn wake_reader(&mut self) {
        self.reader.take().inspect(|job| job.finish(Ok(())));
    }
}

/// The parts of a snapshot that its client has not asked for yet.
#[derive(Default)]
pub(super) struct BackupPipe {
    state: Mutex<PipeState>,
    room: Condvar,
}

impl BackupPipe {
    /// Returns the place in the log at which the snapshot has begun.
    pub(super) fn cut(&self) -> Option<LogPlace> {
        self.state.lock().cut
    }

    pub(super) fn next(&self, client: &Arc<Client>) -> NextPart {
        let mut state = self.state.lock();
        self.room.notify_one();
        match (state.parts.pop_front(), state.outcome.clone()) {
            (Some(part), _) => NextPart::Bytes(part),
            (None, Some(Ok(()))) => NextPart::End,
            (None, Some(Err(why))) => NextPart::Failed(why),
            (None, None) => NextPart::Later(Arc::clone(state.reader.insert(BackgroundJob::new(client)))),
        }
    }

    /// Makes the snapshot end, because nobody reads it any more.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        (state.is_closed, state.reader) = (true, None);
        self.room.notify_one();
    }
}

/// The time for which a client has held up writes, less the time that its bytes would have taken at `READ_RATE_MIN`.
///
/// On a node that is nearly full, writes wait for the snapshot, and the snapshot waits for its client. Even a quick client holds up
/// writes for a moment with each part, so the sum of those moments says only that the backup is large. A client that reads
/// 50 MB a second never lags here. One that reads 20 MB a second is too slow after 0.8 s.
#[derive(Default)]
struct ReaderLag(Duration);

impl ReaderLag {
    fn note_writes_held(&mut self, time: Duration) {
        self.0 += time;
    }

    fn note_read(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(Duration::from_secs_f64(bytes as f64 / READ_RATE_MIN));
    }

    fn is_too_slow(&self) -> bool {
        self.0 > LAG_MAX
    }
}

/// The snapshot's end of a `BackupPipe`.
pub(super) struct BackupTarget {
    shared: Arc<Shared>,
    pipe: Arc<BackupPipe>,
    lag: ReaderLag,
}

impl BackupTarget {
    pub(super) fn new(shared: &Arc<Shared>, pipe: &Arc<BackupPipe>) -> BackupTarget {
        BackupTarget { shared: Arc::clone(shared), pipe: Arc::clone(pipe), lag: ReaderLag::default() }
    }

    /// Queues a part, when there is room for it.
    fn push(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        let part = self.shared.memory.booked_copy(bytes);
        let (mut state, began) = (self.pipe.state.lock(), Instant::now());
        loop {
            if state.is_closed {
                return Err("its client has gone");
            } else if self.shared.snapshots.is_turn_wanted() {
                return Err("this node needs its snapshot or its memory for more urgent work");
            } else if self.lag.is_too_slow() {
                return Err("writes wait for its memory, and its client reads less than 40 MB a second");
            } else if state.parts.len() < PARTS_AHEAD {
                self.lag.note_read(bytes.len());
                state.parts.push_back(part);
                state.wake_reader();
                return Ok(());
            } else if began.elapsed() > IDLE_MAX {
                return Err("its client has read nothing for ten minutes");
            }
            let waited = Instant::now();
            self.pipe.room.wait_for(&mut state, LOOK);
            if self.shared.memory.is_snapshot_awaited() {
                self.lag.note_writes_held(waited.elapsed());
            }
        }
    }
}

impl Target for BackupTarget {
    fn cut(&mut self, _offset: u64) {
        self.pipe.state.lock().cut = Some(LogPlace::end_of(&self.shared));
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        bytes.chunks(PART_BYTES).try_for_each(|part| self.push(part)).map_err(io::Error::other)
    }

    fn end(self: Box<Self>, outcome: Result<(), SnapshotError>) {
        let outcome = outcome.map_err(|error| match error {
            SnapshotError::Cancelled => "this node has cancelled its snapshot".to_owned(),
            error => error.to_string(),
        });
        if let Err(why) = &outcome {
            tracing::info!("A backup has ended early: {why}");
        }
        let mut state = self.pipe.state.lock();
        if outcome.is_err() {
            state.parts.clear();
        }
        state.outcome = Some(outcome);
        state.wake_reader();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of parts after which a client that holds up writes for `millis` with each is too slow.
    fn parts_until_too_slow(millis: u64) -> Option<usize> {
        let mut lag = ReaderLag::default();
        (1..100_000).find(|_| {
            lag.note_read(PART_BYTES);
            lag.note_writes_held(Duration::from_millis(millis));
            lag.is_too_slow()
        })
    }

    #[test]
    fn a_quick_client_may_read_a_backup_of_any_size_and_a_slow_one_gives_way() {
        assert_eq!(parts_until_too_slow(5), None);
        assert_eq!(parts_until_too_slow(13), Some(62));
    }
}
