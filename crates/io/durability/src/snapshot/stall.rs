//! Gives up a snapshot that writes must not wait for any longer.
//!
//! When work in progress has no room left, writes wait for the snapshot to free some (`Memory::snapshot_room`). That must not last if
//! its replica has frozen or its disk hangs, or if the node has to stop or to take over. The snapshot's thread may be blocked in a write,
//! so another thread ends the snapshot.

use super::sink::Sink;
use super::{Purpose, Snapshots};
use crate::Storage;
use redoubt_clock::steady_ms;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// Time without progress after which a transfer is given up if writes wait for it, milliseconds. The pacing of writes gives up on a
/// replica after the same time.
const TRANSFER_STALL_MS: i64 = 1000;
/// The same for a file, unless memory is running out. A busy disk can take seconds for one sync, and without rewrites the disk would fill.
const FILE_STALL_MS: i64 = 5000;
/// Time without any write after which a transfer is given up although it makes progress, milliseconds. A snapshot can free the keys that
/// wait behind a large value only at the end of that value, which a slow reader may take minutes for. Clients time out after 5 s.
const TRANSFER_STOP_MS: u64 = 3000;

/// The means to end the running snapshot from another thread.
struct WatchedSnapshot {
    purpose: Purpose,
    sink: Arc<Sink>,
    cancel: Arc<dyn Fn() + Send + Sync>,
}

/// The running snapshot, and the time of its last progress.
#[derive(Default)]
pub(super) struct StallWatch {
    watched: Mutex<Option<WatchedSnapshot>>,
    /// By `steady_ms`.
    progress_ms: AtomicI64,
}

impl StallWatch {
    /// Watches a snapshot until `end`. `cancel` cancels its cut.
    pub(super) fn begin(&self, purpose: Purpose, sink: Arc<Sink>, cancel: Arc<dyn Fn() + Send + Sync>) {
        self.note_progress();
        *self.watched.lock() = Some(WatchedSnapshot { purpose, sink, cancel });
    }

    pub(super) fn note_progress(&self) {
        self.progress_ms.store(steady_ms(), Relaxed);
    }

    pub(super) fn end(&self) {
        self.watched.lock().take();
    }
}

impl Snapshots {
    /// Gives the running snapshot up if writes wait for it, and it has stalled or the server stops.
    pub(crate) fn look_for_stall(&self, shared: &Arc<Storage>) {
        let stalled_ms = steady_ms() - self.stall.progress_ms.load(Relaxed);
        let stopped_ms = shared.memory.writes_stopped_ms();
        self.give_up_if(shared, |purpose| match purpose {
            _ if self.is_ending() && purpose != Purpose::Save => Some("the server stops".into()),
            Purpose::Copy if stopped_ms >= TRANSFER_STOP_MS => {
                Some(format!("no write has run for {stopped_ms} ms"))
            }
            _ if stalled_ms < TRANSFER_STALL_MS => None,
            Purpose::Save | Purpose::Rewrite
                if stalled_ms < FILE_STALL_MS && !shared.memory.is_running_out() =>
            {
                None
            }
            _ => Some(format!("it has made no progress for {stalled_ms} ms")),
        });
    }

    /// Gives the running snapshot up if writes wait for it, and the node is about to change its role for this `reason`.
    pub fn make_way(&self, shared: &Arc<Storage>, reason: &str) {
        self.give_up_if(shared, |purpose| {
            let is_last_save = self.is_ending() && purpose == Purpose::Save;
            (!is_last_save).then(|| reason.into())
        });
    }

    /// Gives the running snapshot up if writes wait for it, and `reason` has one for a snapshot of its purpose.
    fn give_up_if(&self, shared: &Arc<Storage>, reason: impl FnOnce(Purpose) -> Option<String>) {
        if !shared.memory.is_snapshot_awaited() {
            return;
        }
        let mut watched = self.stall.watched.lock();
        let reason = watched.as_ref().and_then(|watched| reason(watched.purpose));
        let Some((WatchedSnapshot { sink, cancel, .. }, reason)) =
            watched.take_if(|_| reason.is_some()).zip(reason)
        else {
            return;
        };
        drop(watched);
        self.want_turn();
        tracing::warn!("A snapshot is given up: writes wait for the memory that it keeps, and {reason}");
        let theirs = Arc::clone(shared);
        let give_up = move || {
            theirs.memory.report_if_limited();
            // The sink first: the snapshot's thread must not take a cancelled cut for a complete one.
            sink.give_up();
            cancel();
            sink.settle_freed(&theirs.memory);
        };
        // Freeing a large value takes long.
        if shared.background.run("snapshot", give_up.clone()).is_err() {
            give_up();
        }
    }
}
