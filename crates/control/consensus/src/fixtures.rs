//! Fixtures for tests of storage and whole nodes: a state machine that adds numbers, and a failing disk.

use super::Facts;
use redb::backends::InMemoryBackend;
use redb::{BackendError, StorageBackend};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A disk that cannot be written.
pub(super) const EIO: i32 = 5;

/// A state machine that adds numbers. The outcome of an entry is the previous sum.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sum(pub(super) u64);

impl Facts for Sum {
    type Entry = u64;
    type Outcome = u64;

    fn apply(&mut self, entry: &u64) -> u64 {
        let before = self.0;
        self.0 += entry;
        before
    }
}

/// A disk that works until it is told not to.
#[derive(Debug)]
pub(super) struct FailingDisk {
    memory: InMemoryBackend,
    fails: Arc<AtomicBool>,
    error: i32,
}

impl FailingDisk {
    /// Returns a disk that fails with `error`, and the flag that makes it fail.
    pub(super) fn new(error: i32) -> (FailingDisk, Arc<AtomicBool>) {
        let fails = Arc::new(AtomicBool::new(false));
        (FailingDisk { memory: InMemoryBackend::new(), fails: Arc::clone(&fails), error }, fails)
    }

    fn check(&self) -> Result<(), BackendError> {
        if self.fails.load(Relaxed) { Err(io::Error::from_raw_os_error(self.error).into()) } else { Ok(()) }
    }
}

impl StorageBackend for FailingDisk {
    fn len(&self) -> Result<u64, BackendError> {
        self.memory.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.memory.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check().and_then(|()| self.memory.set_len(len))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.check().and_then(|()| self.memory.sync_data())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check().and_then(|()| self.memory.write(offset, data))
    }
}
