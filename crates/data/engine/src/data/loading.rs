//! State, progress and result of loading data.

use crate::scripting::functions::Functions;
use redoubt_clock::unix_ms;
use redoubt_locks::Mutex;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU64,
    Ordering::{Acquire, Relaxed, Release},
};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Interval between progress messages in the server log.
const TOLD_EVERY: Duration = Duration::from_secs(5);

/// Keys that the log names of those that are left out.
const UNKNOWN_NAMED: u64 = 100;

/// Summary of a loaded file: key counts, auxiliary fields and functions.
#[derive(Debug, Default)]
pub struct Loaded {
    /// Keys that are there now.
    pub keys: u64,
    /// Keys that had expired.
    pub expired: u64,
    /// Keys whose collections had no elements; they were left out.
    pub empty: u64,
    /// Keys that were left out because their types are not known.
    pub unknown: u64,
    /// Fields that describe the file.
    pub aux: Vec<(Vec<u8>, Vec<u8>)>,
    /// Libraries of functions.
    pub functions: Vec<Vec<u8>>,
    /// Bytes that were read of it.
    pub bytes: u64,
    /// Bytes that were read beyond its end.
    pub rest: Vec<u8>,
}

impl Loaded {
    /// Logs how many keys were left out because their types are not known.
    pub fn tell_unknown(&self) {
        if self.unknown > 0 {
            tracing::warn!("{} keys were left out, whose types this server does not know", self.unknown);
        }
    }

    /// Logs that a key is left out because its type is not known. Counts it.
    pub fn leave_out(&mut self, db: u64, key: &[u8], what: &str) {
        self.unknown += 1;
        if self.unknown <= UNKNOWN_NAMED {
            tracing::warn!(
                "The key '{}' of database {db} is left out: this server does not know {what}",
                key.escape_ascii()
            );
        }
    }

    /// Logs what was loaded.
    pub fn tell(&self) {
        if self.empty > 0 {
            tracing::info!(
                "Done loading RDB, keys loaded: {}, keys expired: {}, empty keys skipped: {}.",
                self.keys,
                self.expired,
                self.empty
            );
        } else {
            tracing::info!("Done loading RDB, keys loaded: {}, keys expired: {}.", self.keys, self.expired);
        }
        self.tell_unknown();
    }
}

/// Logs the defect of a key's value, if it was repaired while it was read.
#[inline]
pub fn tell_repaired(db: u64, key: &[u8], defect: Option<&str>) {
    if let Some(defect) = defect {
        tracing::warn!("The key '{}' of database {db} was repaired: {defect}", key.escape_ascii());
    }
}

/// The server's state of loading data from a file or a primary: a flag that is set meanwhile, progress counters, and
/// the last file's auxiliary fields. Every command checks the flag, with a single atomic load.
/// Also holds the server's function libraries.
#[derive(Debug, Default)]
pub struct Loading {
    on: AtomicBool,
    /// Copy of `on` that tasks can await.
    told_on: watch::Sender<bool>,
    /// Unix seconds.
    started: AtomicI64,
    total: AtomicU64,
    loaded: AtomicU64,
    /// Memory use of the data as recorded in the file, bytes.
    used_mem: AtomicU64,
    keys_loaded: AtomicU64,
    keys_expired: AtomicU64,
    told: Mutex<Option<Instant>>,
    aux: Mutex<Vec<(Vec<u8>, Vec<u8>)>>,
    functions: Functions,
}

/// Progress of loading data, for INFO.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// Unix seconds.
    pub started: i64,
    /// Bytes of the files.
    pub total: u64,
    /// Bytes that were read.
    pub loaded: u64,
    /// Bytes that the data took in memory when the file was written, if it says.
    pub used_mem: u64,
    /// Share of the bytes read, percent.
    pub percent: f64,
    /// Seconds that are left, as it seems.
    pub eta: i64,
}

impl Loading {
    /// True while data is being loaded, so that data commands cannot run.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.on.load(Acquire)
    }

    /// Marks the start of loading `total` bytes.
    pub fn begin(&self, total: u64) {
        self.started.store(unix_ms() / 1000, Relaxed);
        self.total.store(total, Relaxed);
        self.loaded.store(0, Relaxed);
        self.used_mem.store(0, Relaxed);
        *self.told.lock() = Some(Instant::now());
        self.on.store(true, Release);
        self.told_on.send_replace(true);
    }

    /// Returns a receiver that is notified when loading starts and ends.
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.told_on.subscribe()
    }

    /// Marks the end of loading.
    pub fn end(&self) {
        self.on.store(false, Release);
        self.told_on.send_replace(false);
    }

    /// Records the number of bytes read so far.
    pub fn advance(&self, loaded: u64) {
        self.loaded.store(loaded, Relaxed);
        let mut told = self.told.lock();
        if told.is_some_and(|told| told.elapsed() >= TOLD_EVERY) {
            *told = Some(Instant::now());
            let Progress { total, percent, eta, .. } = self.progress();
            tracing::info!("Loading: {percent:.2}% ({loaded} of {total} bytes), about {eta} seconds left");
        }
    }

    /// Records the memory use of the data at the time the file was written.
    pub fn set_used_mem(&self, bytes: u64) {
        self.used_mem.store(bytes, Relaxed);
    }

    /// Returns the progress of loading.
    pub fn progress(&self) -> Progress {
        let (total, loaded) = (self.total.load(Relaxed), self.loaded.load(Relaxed));
        let started = self.started.load(Relaxed);
        let elapsed = (unix_ms() / 1000 - started).max(0);
        let left = total.saturating_sub(loaded) as f64;
        let eta = if elapsed == 0 { 1 } else { (elapsed as f64 * left / loaded.max(1) as f64) as i64 };
        Progress {
            started,
            total,
            loaded,
            used_mem: self.used_mem.load(Relaxed),
            percent: loaded as f64 / total.max(1) as f64 * 100.0,
            eta,
        }
    }

    /// Stores the key counts and metadata of a loaded file.
    pub fn keep(&self, loaded: Loaded) {
        self.keys_loaded.store(loaded.keys, Relaxed);
        self.keys_expired.store(loaded.expired, Relaxed);
        *self.aux.lock() = loaded.aux;
        self.functions.set(loaded.functions);
    }

    /// Returns the number of keys that the last load read in, and the number that it found expired.
    pub fn keys(&self) -> (u64, u64) {
        (self.keys_loaded.load(Relaxed), self.keys_expired.load(Relaxed))
    }

    /// Returns the server's function libraries, which files and snapshots store beside the keys.
    pub fn functions(&self) -> &Functions {
        &self.functions
    }

    /// Returns the value of this auxiliary field of the snapshot loaded last, if it had one.
    pub fn aux(&self, name: &str) -> Option<Vec<u8>> {
        let aux = self.aux.lock();
        aux.iter().find(|(found, _)| found == name.as_bytes()).map(|(_, value)| value.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_told_by_bytes() {
        let loading = Loading::default();
        assert!(!loading.is_on());
        loading.begin(1000);
        loading.started.store(unix_ms() / 1000 - 10, Relaxed);
        loading.advance(250);
        let progress = loading.progress();
        assert!(loading.is_on());
        assert_eq!((progress.loaded, progress.percent), (250, 25.0));
        assert!((30..=40).contains(&progress.eta), "{progress:?}");
        loading.end();
        assert!(!loading.is_on());
    }

    #[test]
    fn nothing_is_divided_by_zero() {
        let loading = Loading::default();
        loading.begin(0);
        let progress = loading.progress();
        assert_eq!((progress.percent, progress.eta), (0.0, 1));
    }
}
