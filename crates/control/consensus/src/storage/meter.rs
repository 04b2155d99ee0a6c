//! Counts and times the writes to the Raft file.

use redoubt_locks::Mutex;
use std::time::{Duration, Instant};

/// The number of writes that the Raft file has taken in all its life, and how long they take.
#[derive(Debug, Default)]
pub(crate) struct DiskMeter(Mutex<DiskReadings>);

/// The locked contents of a `DiskMeter`.
#[derive(Debug, Default)]
struct DiskReadings {
    /// The count that is on the disk.
    writes: u64,
    /// The next write counts on from here at least.
    floor: u64,
    took: Duration,
    running_since: Option<Instant>,
    /// Set while the backup is written, which later writes wait for.
    backup_since: Option<Instant>,
}

impl DiskMeter {
    pub(super) fn new(writes: u64, took: Duration) -> DiskMeter {
        DiskMeter(Mutex::new(DiskReadings { writes, took, ..DiskReadings::default() }))
    }

    pub(crate) fn writes(&self) -> u64 {
        self.0.lock().writes
    }

    /// Lets the count go on from `writes`, which a later copy of the file had reached.
    pub(crate) fn count_from(&self, writes: u64) {
        self.0.lock().floor = writes;
    }

    /// Returns the duration of the last write, or of the running one if that is longer.
    pub(crate) fn sync_time(&self) -> Duration {
        let readings = self.0.lock();
        readings.running_since.map_or(readings.took, |since| since.elapsed().max(readings.took))
    }

    /// Returns the time for which the present write of the file or of its backup has been running.
    pub(crate) fn busy_for(&self) -> Duration {
        let readings = self.0.lock();
        readings.running_since.or(readings.backup_since).map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(super) fn measure_backup<T>(&self, write: impl FnOnce() -> T) -> T {
        self.0.lock().backup_since = Some(Instant::now());
        let outcome = write();
        self.0.lock().backup_since = None;
        outcome
    }

    /// Times a write, which gets the count that it has to store.
    pub(super) fn measure<E>(&self, write: impl FnOnce(u64) -> Result<(), E>) -> Result<(), E> {
        let (began, mut readings) = (Instant::now(), self.0.lock());
        let count = readings.writes.max(readings.floor) + 1;
        readings.running_since = Some(began);
        drop(readings);
        write(count)?;
        let mut readings = self.0.lock();
        (readings.writes, readings.took, readings.running_since) = (count, began.elapsed(), None);
        Ok(())
    }
}
