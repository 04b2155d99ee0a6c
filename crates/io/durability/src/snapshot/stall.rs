//! Gives up a snapshot that has used up its memory and makes no progress.
//!
//! When work in progress has no room left, writes wait for the snapshot to free some (`Memory::snapshot_room`). That must not last if
//! its replica has frozen or its disk hangs. The snapshot's thread is blocked in a write then, so the periodic job ends the snapshot.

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
/// The same for a file. A busy disk can take seconds for one sync, and without rewrites the disk would fill.
const FILE_STALL_MS: i64 = 5000;

/// The means to end the running snapshot from another thread.
struct WatchedSnapshot {
    stall_ms: i64,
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
        let stall_ms = if purpose == Purpose::Copy { TRANSFER_STALL_MS } else { FILE_STALL_MS };
        *self.watched.lock() = Some(WatchedSnapshot { stall_ms, sink, cancel });
    }

    pub(super) fn note_progress(&self) {
        self.progress_ms.store(steady_ms(), Relaxed);
    }

    pub(super) fn end(&self) {
        self.watched.lock().take();
    }
}

impl Snapshots {
    /// Gives the running snapshot up if writes wait for it and it has stalled.
    pub(crate) fn look_for_stall(&self, shared: &Arc<Storage>) {
        if !shared.memory.is_snapshot_awaited() {
            return;
        }
        let stalled_ms = steady_ms() - self.stall.progress_ms.load(Relaxed);
        let Some(WatchedSnapshot { sink, cancel, .. }) =
            self.stall.watched.lock().take_if(|watched| stalled_ms >= watched.stall_ms)
        else {
            return;
        };
        tracing::warn!(
            "A snapshot is given up: it has made no progress for {stalled_ms} ms, and writes wait for the memory that it keeps"
        );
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
