//! The primary's side of a rewind (docs/decisions/0046-rewind.md). The patch has the commands since the branch point that the member
//! can replay, and then a snapshot of the other keys. Clients go on writing meanwhile.

use crate::stream::stale_keys::StaleKeys;
use crate::{Feed, LogCursor, Replicated};
use redoubt_durability::snapshot::{Format, SnapshotError, Target};
use redoubt_engine::core::uncounted::UncountedMemory;
use redoubt_engine::log::frame;
use redoubt_persistence::aof;
use redoubt_replication::{NOT_DATA, ReplId, StreamEffect, stream_commands};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Bytes of the log that are read at once, and that may be left to read at the cut.
const STEP_BYTES: usize = 128 * 1024;
/// Time between two reads of the log while another snapshot runs.
const PAUSE: Duration = Duration::from_millis(5);

/// Begins to send a member its patch. `cursor` is at the branch point.
pub(super) fn start(shared: &Arc<Replicated>, feed: &Arc<Feed>, cursor: LogCursor, stale: StaleKeys) {
    let (id, mark) = (*shared.replication.history.lock().id(), crate::new_id());
    // From here on the limits for a lagging replica apply.
    feed.cut(shared.log.end(), false);
    let writer = PatchWriter {
        shared: Arc::clone(shared),
        feed: Arc::clone(feed),
        ids: (id, mark),
        cursor,
        stale,
        out: format!("+REWIND\r\n$EOF:{mark}\r\n").into_bytes(),
        at_cut: None,
        memory: UncountedMemory::new(shared),
    };
    let mut outcome = shared.in_background("rewind", move || writer.run());
    if outcome.try_recv() == Err(tokio::sync::oneshot::error::TryRecvError::Closed) {
        // There is no thread. The member asks again, maybe another primary.
        feed.finish(false);
    }
}

/// Makes the patch for one member. After the bytes so far, the member has the data at `cursor`, except for the `stale` keys.
struct PatchWriter {
    shared: Arc<Replicated>,
    feed: Arc<Feed>,
    /// The replication id at the start, and the mark that ends the patch.
    ids: (ReplId, ReplId),
    cursor: LogCursor,
    stale: StaleKeys,
    out: Vec<u8>,
    /// The result of reading the log up to the cut, until the first bytes of the snapshot come.
    at_cut: Option<io::Result<()>>,
    memory: UncountedMemory,
}

impl PatchWriter {
    /// Sends the log until little of it is left and a snapshot can begin, whose thread then goes on.
    fn run(self) {
        let (shared, mut target) = (Arc::clone(&self.shared), Box::new(self));
        loop {
            if let Err(error) = target.replay(STEP_BYTES as u64).and_then(|()| target.send()) {
                return target.end(Err(error.into()));
            }
            if target.cursor.lag() <= STEP_BYTES as u64
                && let Some(turn) = shared.snapshots.take_turn(PAUSE)
            {
                let of_cut = Arc::clone(&shared);
                turn.start(
                    &shared,
                    Format::Commands,
                    move |_| of_cut.replication.describe(&of_cut),
                    vec![target],
                );
                return;
            }
        }
    }

    fn replay(&mut self, most: u64) -> io::Result<()> {
        if *self.shared.replication.history.lock().id() != self.ids.0 {
            return Err(io::Error::other("the data of this node are being replaced"));
        }
        let outcome = self.cursor.read(most, |logged| {
            // Only the whole patch may raise the member's epoch, and its files get no messages. Pings show it that this node is there.
            let is_needed = NOT_DATA.contains(&logged.bytes)
                || stream_commands(logged.bytes)
                    .all(|(_, effect)| !matches!(effect, StreamEffect::Epoch(_) | StreamEffect::Transient));
            if self.stale.can_replay(&self.shared.keyspace, &logged)? && is_needed {
                self.out.extend_from_slice(logged.bytes);
            }
            Ok(())
        });
        self.memory.set(self.stale.memory() + self.cursor.memory() + self.out.len());
        outcome.map_err(io::Error::other)
    }

    /// Removes the stale keys from the member, because the snapshot has only those that exist here.
    fn remove_stale(&mut self) -> io::Result<()> {
        for db in self.stale.databases() {
            aof::write_select(&mut self.out, db);
            for name in self.stale.names() {
                frame(&mut self.out, &[b"UNLINK", name]);
                if self.out.len() >= STEP_BYTES {
                    push(&self.shared, &self.feed, &std::mem::take(&mut self.out))?;
                }
            }
        }
        self.send()
    }

    fn send(&mut self) -> io::Result<()> {
        push(&self.shared, &self.feed, &std::mem::take(&mut self.out))
    }
}

/// Queues bytes for the member, in pieces, so that a large command does not wait there at once.
fn push(shared: &Replicated, feed: &Feed, bytes: &[u8]) -> io::Result<()> {
    let is_taken =
        feed.is_fed() && bytes.chunks(STEP_BYTES).all(|piece| feed.push(shared.memory.booked_copy(piece)));
    if is_taken { Ok(()) } else { Err(io::Error::other("it has disconnected")) }
}

impl Target for PatchWriter {
    fn cut(&mut self, offset: u64) {
        self.at_cut = Some(self.replay(u64::MAX));
        self.feed.cut(offset, false);
        if !self.shared.follows() {
            self.shared.log.reselect();
        }
    }

    fn only_keys(&self) -> Option<Box<dyn Iterator<Item = &[u8]> + '_>> {
        Some(Box::new(self.stale.names()))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(replayed) = self.at_cut.take() {
            replayed.and_then(|()| self.remove_stale())?;
        }
        push(&self.shared, &self.feed, bytes)
    }

    fn end(self: Box<Self>, outcome: Result<(), SnapshotError>) {
        if let Err(why) = outcome {
            tracing::warn!("Replica {} cannot be rewound: {why}", self.feed.name());
            return self.feed.finish(false);
        }
        self.shared.replication.primary.rewinds.fetch_add(1, Relaxed);
        self.feed.finish_with(self.ids.1.to_string().into());
    }
}
