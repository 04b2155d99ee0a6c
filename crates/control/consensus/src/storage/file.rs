//! The database's file. Space is preallocated, so that a disk filled by others does not keep a node from voting. If
//! space runs out anyway, writes wait for it.

use redb::backends::FileBackend;
use redb::{BackendError, StorageBackend};
use redoubt_locks::Mutex;
use std::fs::File;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The file owns this much from the start: many times what a small deployment's log and snapshot take.
const RESERVE_BYTES: u64 = 2 << 20;
/// Between two attempts while there is no space.
const RETRY: Duration = Duration::from_millis(100);

/// Shared flags: the disk is full, and writes may wait for space.
#[derive(Debug, Default)]
pub(crate) struct DiskSpace {
    /// True if writes may wait for space. False while the node starts and once it stops.
    waits: AtomicBool,
    lacking: AtomicBool,
}

impl DiskSpace {
    /// Sets whether writes wait for disk space.
    pub(crate) fn wait(&self, on: bool) {
        self.waits.store(on, Relaxed);
    }

    /// True while a write waits for disk space.
    pub(crate) fn is_lacking(&self) -> bool {
        self.lacking.load(Relaxed)
    }

    fn write(&self, write: impl Fn() -> io::Result<()>) -> io::Result<()> {
        loop {
            match write() {
                Err(error) if lacks_space(&error) && self.waits.load(Relaxed) => {
                    if !self.lacking.swap(true, Relaxed) {
                        tracing::error!(
                            "The disk is full: raft.redb cannot be written. This node has no vote until there is space: {error}"
                        );
                    }
                    std::thread::sleep(RETRY);
                }
                outcome => {
                    if self.lacking.swap(false, Relaxed) && outcome.is_ok() {
                        tracing::warn!("raft.redb can be written again: this node votes");
                    }
                    return outcome;
                }
            }
        }
    }
}

/// True if the disk or quota is full: the write had no effect and may succeed later.
fn lacks_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A database file that waits for space on a full disk instead of failing.
#[derive(Debug)]
pub(super) struct RetryingBackend<B> {
    inner: B,
    /// The file in which space is preallocated, if the backend has one.
    file: Option<Mutex<File>>,
    space: Arc<DiskSpace>,
}

impl RetryingBackend<FileBackend> {
    /// Opens an existing file.
    pub(super) fn open(path: &Path, space: &Arc<DiskSpace>) -> io::Result<RetryingBackend<FileBackend>> {
        let file = File::options().read(true).write(true).open(path)?;
        let len = file.metadata()?.len();
        if len == 0 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the file is empty"));
        }
        let second = file.try_clone()?;
        let inner = FileBackend::new(file);
        let patient = RetryingBackend { inner, file: Some(Mutex::new(second)), space: Arc::clone(space) };
        if let Err(error) = patient.reserve(len) {
            tracing::warn!(
                "No space could be reserved for {}: {error}. Without it a full disk takes this node its vote",
                path.display()
            );
        }
        Ok(patient)
    }
}

#[cfg(test)]
impl<B: StorageBackend> RetryingBackend<B> {
    /// Wraps a backend that is not a file.
    pub(super) fn on(inner: B, space: &Arc<DiskSpace>) -> RetryingBackend<B> {
        RetryingBackend { inner, file: None, space: Arc::clone(space) }
    }
}

impl<B: StorageBackend> RetryingBackend<B> {
    /// Preallocates space for a file of `len` bytes, plus a margin.
    fn reserve(&self, len: u64) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        match set_aside(&file.lock(), len.max(RESERVE_BYTES)) {
            Err(error) if !lacks_space(&error) => Ok(()),
            outcome => outcome,
        }
    }
}

#[cfg(target_os = "linux")]
fn set_aside(file: &File, len: u64) -> io::Result<()> {
    // The length stays what the database has set.
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, len).map_err(io::Error::from)
}

#[cfg(not(target_os = "linux"))]
fn set_aside(_: &File, _: u64) -> io::Result<()> {
    Ok(())
}

impl<B: StorageBackend> StorageBackend for RetryingBackend<B> {
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        if len < self.inner.len()? {
            self.inner.set_len(len)?;
            // What was given back may be another's by now: then it is waited for when it is needed.
            let _ = self.reserve(len);
            return Ok(());
        }
        Ok(self.space.write(|| self.reserve(len).and_then(|()| Ok(self.inner.set_len(len)?)))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.inner.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.space.write(|| Ok(self.inner.write(offset, data)?))?)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.inner.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.query_lock_range(start, end)
    }
}

/// Converts a redb error to an I/O error, keeping its kind if it has one.
pub(super) fn io_error<E: Into<redb::Error>>(error: E) -> io::Error {
    match error.into() {
        redb::Error::Io(error) => error,
        error @ redb::Error::DatabaseAlreadyOpen => io::Error::new(io::ErrorKind::ResourceBusy, error),
        error => io::Error::other(error),
    }
}
