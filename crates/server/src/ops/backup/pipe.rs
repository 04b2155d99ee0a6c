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
/// Time in all for which writes may wait for the memory of a snapshot that itself waits for its client.
const WRITES_HELD_MAX: Duration = Duration::from_millis(300);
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

/// The snapshot's end of a `BackupPipe`.
pub(super) struct BackupTarget {
    shared: Arc<Shared>,
    pipe: Arc<BackupPipe>,
    /// The time for which the client has held up writes.
    writes_held: Duration,
}

impl BackupTarget {
    pub(super) fn new(shared: &Arc<Shared>, pipe: &Arc<BackupPipe>) -> BackupTarget {
        BackupTarget { shared: Arc::clone(shared), pipe: Arc::clone(pipe), writes_held: Duration::ZERO }
    }

    /// Queues a part, when there is room for it.
    fn push(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        let part = self.shared.memory.booked_copy(bytes);
        let (mut state, began) = (self.pipe.state.lock(), Instant::now());
        loop {
            if state.is_closed {
                return Err("its client has gone");
            } else if self.shared.snapshots.is_turn_wanted() || self.writes_held > WRITES_HELD_MAX {
                return Err("this node needs its snapshot or its memory for more urgent work");
            } else if state.parts.len() < PARTS_AHEAD {
                state.parts.push_back(part);
                state.wake_reader();
                return Ok(());
            } else if began.elapsed() > IDLE_MAX {
                return Err("its client has read nothing for ten minutes");
            }
            let waited = Instant::now();
            self.pipe.room.wait_for(&mut state, LOOK);
            if self.shared.memory.is_snapshot_awaited() {
                self.writes_held += waited.elapsed();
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
