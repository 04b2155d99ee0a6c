//! Statistics of the append-only file, for INFO.

use redoubt_clock::steady_ms;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// Live statistics of the append-only file, for INFO: sizes, sync progress and rewrites. Sizes are bytes, times seconds.
#[derive(Debug)]
pub struct Figures {
    /// Files before the one that is written.
    pub(super) older_bytes: AtomicU64,
    /// The file that is written.
    pub(super) last_bytes: AtomicU64,
    /// All files when the last rewrite ended, or at the start.
    pub(super) base_bytes: AtomicU64,
    /// Bytes that the writer has taken from the queue and not yet finished.
    pub(super) pending_bytes: AtomicU64,
    /// Start of the write that replies are waiting for, with `appendfsync always`.
    pub(super) writing: Mutex<Option<Instant>>,
    /// The start of the sync that runs beside the writes.
    pub(super) sync_began: Arc<Mutex<Option<Instant>>>,
    /// Run and offset of the log up to which everything is safe.
    pub(super) synced: Mutex<(u64, u64)>,
    /// Counts the files that were written to.
    pub(super) files: AtomicU64,
    /// The last of them of which a sync has failed: what the system could not write it may have dropped, and later syncs do
    /// not tell. 0: none, or a rewrite has taken the place of that file.
    pub(super) doubted: AtomicU64,
    /// A sync runs beside the writer.
    pub(super) syncing: AtomicBool,
    /// Syncs that were put off because the one before took too long.
    pub(super) delayed_syncs: AtomicU64,
    /// Rewrites that were begun.
    pub(super) rewrites: AtomicU64,
    /// Rewrites that failed since the last success.
    pub(super) failures: AtomicU64,
    /// True if the last rewrite failed.
    pub(super) last_rewrite_failed: AtomicBool,
    /// Duration of the last rewrite; -1: there was none.
    pub(super) last_rewrite_seconds: AtomicI64,
    /// Start of the running rewrite, by `steady_ms`; 0: none runs.
    pub(super) rewrite_started_ms: AtomicI64,
}

impl Default for Figures {
    fn default() -> Figures {
        Figures {
            older_bytes: AtomicU64::new(0),
            last_bytes: AtomicU64::new(0),
            base_bytes: AtomicU64::new(0),
            pending_bytes: AtomicU64::new(0),
            writing: Mutex::default(),
            sync_began: Arc::default(),
            synced: Mutex::default(),
            files: AtomicU64::new(0),
            doubted: AtomicU64::new(0),
            syncing: AtomicBool::new(false),
            delayed_syncs: AtomicU64::new(0),
            rewrites: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            last_rewrite_failed: AtomicBool::new(false),
            last_rewrite_seconds: AtomicI64::new(-1),
            rewrite_started_ms: AtomicI64::new(0),
        }
    }
}

/// A plain copy of the statistics of the append-only file at one moment: sizes, syncs and rewrites.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the fields of `Figures` say it")]
pub struct AofStatus {
    pub bytes: u64,
    pub base_bytes: u64,
    pub syncing: bool,
    pub delayed_syncs: u64,
    pub rewrites: u64,
    pub failures: u64,
    pub last_rewrite_failed: bool,
    pub last_rewrite_seconds: i64,
    /// Since the running rewrite began; -1: none runs.
    pub rewrite_seconds: i64,
}

impl Figures {
    /// Returns the total size of the current files, bytes.
    pub fn size(&self) -> u64 {
        self.older_bytes.load(Relaxed) + self.last_bytes.load(Relaxed)
    }

    /// Offset of this run of the log up to which everything is safe.
    pub fn synced_offset(&self, run: u64) -> u64 {
        let (of_run, offset) = *self.synced.lock();
        if of_run == run { offset } else { 0 }
    }

    /// Clears the record of a failed sync after a rewrite, if it concerned a file before the current one. The current
    /// file was begun with the rewrite, so the earlier ones are no longer needed.
    pub(super) fn rewritten(&self) {
        if self.doubted.load(Relaxed) < self.files.load(Relaxed) {
            self.doubted.store(0, Relaxed);
        }
    }

    /// Returns a snapshot of the statistics.
    pub fn state(&self) -> AofStatus {
        let started = self.rewrite_started_ms.load(Relaxed);
        AofStatus {
            bytes: self.size(),
            base_bytes: self.base_bytes.load(Relaxed),
            syncing: self.syncing.load(Relaxed),
            delayed_syncs: self.delayed_syncs.load(Relaxed),
            rewrites: self.rewrites.load(Relaxed),
            failures: self.failures.load(Relaxed),
            last_rewrite_failed: self.last_rewrite_failed.load(Relaxed),
            last_rewrite_seconds: self.last_rewrite_seconds.load(Relaxed),
            rewrite_seconds: if started == 0 { -1 } else { (steady_ms() - started) / 1000 },
        }
    }
}
