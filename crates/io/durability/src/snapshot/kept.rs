//! Snapshots that are made from time to time and kept beside the file `dbfilename`, so many of them (`snapshot-every`,
//! `snapshot-keep`).

use super::shard_queue::QueuedSnapshot;
use crate::Storage;
use redoubt_clock::{steady_ms, unix_ms};
use redoubt_config::Values;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

/// Folder of the periodic snapshots, below `dir`.
pub(crate) const FOLDER: &str = "snapshots";
const NOBODY: u64 = u64::MAX;
/// Longest wait after a snapshot could not be kept, seconds.
const RETRY_SECONDS: i64 = 300;

/// The scheduler of periodic snapshots (`snapshot-every`). It requests a save, and keeps the file afterwards.
#[derive(Debug)]
pub struct KeptSnapshots {
    /// Number of successful saves when the snapshot was requested.
    before: AtomicU64,
    /// After a snapshot could not be kept: the earliest time of the next one, by `steady_ms`. Otherwise 0.
    retry_at_ms: AtomicI64,
}

impl Default for KeptSnapshots {
    fn default() -> KeptSnapshots {
        KeptSnapshots { before: AtomicU64::new(NOBODY), retry_at_ms: AtomicI64::new(0) }
    }
}

impl KeptSnapshots {
    /// True if the last periodic snapshot could not be kept.
    pub fn has_failed(&self) -> bool {
        self.retry_at_ms.load(Relaxed) != 0
    }

    /// Requests a periodic snapshot when one is due, and keeps it once it is saved.
    pub fn look(&self, shared: &Storage, values: &Values) {
        let (every, saves) = (values.snapshot.every_s, &shared.snapshots.saves);
        if every == 0 || steady_ms() < self.retry_at_ms.load(Relaxed) {
            return;
        }
        let dir = shared.place();
        let folder = dir.join(FOLDER);
        let (before, is_idle) = (self.before.load(Relaxed), shared.snapshots.running().is_none());
        if before == NOBODY {
            let newest = kept(&folder).pop().filter(|(at, _)| !is_future(*at)).map_or(0, |(at, _)| at);
            if unix_ms() / 1000 - newest >= every
                && shared.snapshots.shard_queue.may_begin(QueuedSnapshot::Kept, steady_ms())
            {
                self.before.store(saves.succeeded(), Relaxed);
                saves.schedule();
            }
        } else if saves.succeeded() > before {
            self.before.store(NOBODY, Relaxed);
            let kept = keep(&folder, &dir.join(&values.snapshot.dbfilename), values.snapshot.keep);
            if let Err(error) = kept {
                let wait = every.min(RETRY_SECONDS);
                self.retry_at_ms.store(steady_ms() + wait * 1000, Relaxed);
                tracing::warn!(
                    "The snapshot could not be kept in {}: {error}. The next attempt is in {wait} s",
                    folder.display()
                );
            } else {
                self.retry_at_ms.store(0, Relaxed);
            }
        } else if is_idle {
            // The save may have failed, or FLUSHALL or a sync may have cancelled it.
            saves.schedule();
        }
    }
}

/// Lists the `dump-<time>.rdb` files in the folder, oldest first, as Unix time and path.
fn kept(folder: &Path) -> Vec<(i64, PathBuf)> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut all: Vec<(i64, PathBuf)> = entries
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let at = name.strip_prefix("dump-")?.strip_suffix(".rdb")?.parse().ok()?;
            Some((at, entry.path()))
        })
        .collect();
    all.sort_by_key(|(at, _)| (!is_future(*at), *at));
    all
}

/// True for the time of a clock that was ahead. Such a snapshot counts as older than all others.
fn is_future(at: i64) -> bool {
    at > unix_ms() / 1000
}

fn sync(path: &Path) -> io::Result<()> {
    if path.is_dir() { redoubt_fsync::sync_folder(path) } else { fs::File::open(path)?.sync_all() }
}

fn keep(folder: &Path, file: &Path, count: usize) -> io::Result<()> {
    redoubt_fsync::private_folder().recursive(true).create(folder)?;
    let path = folder.join(format!("dump-{}.rdb", unix_ms() / 1000));
    // The file is replaced by the next save, never changed. Not every file system has links.
    if fs::hard_link(file, &path).is_err() {
        let part = path.with_extension("part");
        fs::copy(file, &part)?;
        sync(&part)?;
        fs::rename(&part, &path)?;
    }
    // Older ones go only when this one would survive a power cut, and so would the folder, which may be new.
    sync(folder)?;
    sync(&folder.join(".."))?;
    tracing::info!("A snapshot is kept in {}", path.display());
    let all = kept(folder);
    all[..all.len().saturating_sub(count)].iter().try_for_each(|(_, old)| fs::remove_file(old))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_are_kept() {
        let folder = std::env::temp_dir().join(format!("redoubt-kept-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        for name in ["dump-5.rdb", "dump-40.rdb", "dump-3.rdb", "dump-99999999999.rdb", "other", "dump-x.rdb"]
        {
            fs::write(folder.join(name), name).unwrap();
        }
        let file = folder.join("dump.rdb");
        fs::write(&file, "new").unwrap();
        keep(&folder, &file, 2).unwrap();
        let left: Vec<String> =
            kept(&folder).iter().map(|(_, path)| fs::read_to_string(path).unwrap()).collect();
        assert_eq!(left, ["dump-40.rdb", "new"]);
        assert!(folder.join("other").exists());
        fs::remove_dir_all(folder).unwrap();
    }
}
