//! A snapshot as a file: written under a temporary name, synced, renamed.

use super::{Purpose, SnapshotError, Target};
use crate::Storage;
use redoubt_persistence::disk::{File, Folder};
use std::io;
use std::sync::Arc;
use std::time::Instant;

/// Bytes between two syncs of a file that is synced as it is written (`rdb-save-incremental-fsync`).
const SYNC_BYTES: usize = 4 * 1024 * 1024;

/// The kind of command or rule that started a save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SaveTrigger {
    /// BGSAVE and `save` rules.
    Background,
    /// SAVE and SHUTDOWN: somebody waits.
    Foreground,
    /// FLUSHALL: the same, but it is not counted as a save.
    Flush,
}

/// Snapshot target that writes the RDB file of SAVE, BGSAVE and similar.
pub(super) struct FileTarget {
    shared: Arc<Storage>,
    trigger: SaveTrigger,
    folder: Arc<dyn Folder>,
    name: String,
    temporary: String,
    file: Option<Box<dyn File>>,
    /// Tells servers that start in this folder that the temporary file is no leftover.
    lock: Option<Box<dyn Send + Sync>>,
    /// True if the file is synced as it grows. The next field counts the bytes since the last sync.
    incremental: bool,
    unsynced: usize,
    bytes: u64,
    started: Instant,
    /// Changes counted before the cut, and the offset of the log there.
    cut: (u64, u64),
}

impl FileTarget {
    pub(super) fn new(shared: &Arc<Storage>, trigger: SaveTrigger) -> FileTarget {
        let values = shared.values();
        FileTarget {
            shared: Arc::clone(shared),
            trigger,
            folder: shared.folder(),
            name: values.snapshot.dbfilename.clone(),
            temporary: format!("temp-{}.rdb", std::process::id()),
            file: None,
            lock: None,
            incremental: values.snapshot.rdb_save_incremental_fsync,
            unsynced: 0,
            bytes: 0,
            started: Instant::now(),
            cut: (0, 0),
        }
    }

    fn finish(&mut self) -> io::Result<()> {
        if let Some(mut file) = self.file.take() {
            file.flush()?;
            file.sync()?;
        }
        self.folder.rename(&self.temporary, &self.name)?;
        self.folder.sync()
    }
}

impl Target for FileTarget {
    fn purpose(&self) -> Purpose {
        Purpose::Save
    }

    fn cut(&mut self, offset: u64) {
        self.cut = (self.shared.stats.dirty(), offset);
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                self.lock = self.folder.lock(&self.temporary).ok();
                none.insert(self.folder.create(&self.temporary)?)
            }
        };
        file.write_all(bytes)?;
        self.bytes += bytes.len() as u64;
        self.unsynced += bytes.len();
        if self.incremental && self.unsynced >= SYNC_BYTES {
            self.unsynced = 0;
            file.sync()?;
        }
        Ok(())
    }

    fn end(mut self: Box<Self>, outcome: Result<(), SnapshotError>) {
        let outcome = outcome.and_then(|()| Ok(self.finish()?));
        if let Err(error) = &outcome {
            drop(self.file.take());
            // Nothing was made if it could not be created.
            let started = Instant::now();
            let _ = self.folder.remove(&self.temporary);
            self.shared.note_latency("rdb-unlink-temp-file", started);
            match error {
                SnapshotError::Cancelled => tracing::warn!("Saving to {} was cancelled", self.name),
                error => tracing::error!("Saving to {} failed: {error}", self.name),
            }
        } else {
            let seconds = self.started.elapsed().as_secs_f64();
            tracing::info!("DB saved on disk: {} bytes in {seconds:.3} s", self.bytes);
        }
        let seconds = self.started.elapsed().as_secs();
        self.shared.snapshots.saves.ended(&self.shared, self.trigger, self.cut, seconds, &outcome);
    }
}
