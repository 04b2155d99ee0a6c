//! The append-only file: every change, in the log's order, on the disk.
//!
//! A commit copies its bytes into a queue (`queue`). Replies wait in the log until their bytes are in the file, so that the
//! end of the process loses nothing that was acknowledged: workers write for themselves, at the end of their turn
//! (`write_through`), and a thread writes what is left over and syncs (`writer`). Where failover is built in the other
//! copies outlive the process, and replies wait only while there is none.
//! With `appendfsync always` replies wait until the bytes are safe, and the
//! thread does all of it; one sync serves everything that has gathered. A rewrite is a cut of the keyspace, written as the
//! next base file, while the next incremental file begins at the cut's offset (`rewrite`).

mod base;
mod disk_room;
mod figures;
mod outcome;
mod queue;
pub mod rewrite;
mod start;
mod ticket;
mod writer;

pub use figures::Figures;
pub use start::start;
pub use start::start_anew;

use crate::Storage;
use queue::AofQueue;
use redoubt_config::Values;
use redoubt_engine::log::{Consumer, ReleaseGate};
use redoubt_locks::Mutex;
use redoubt_persistence::aof::{Directory, Mark};
use redoubt_persistence::disk::Folder;
use redoubt_replication::ReplId;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64};
use std::thread::JoinHandle;
use std::time::Duration;
use writer::AofWriter;

/// Bytes that may wait for the disk on a primary whose replies do not.
const WAITING_BYTES_MAX: u64 = 256 << 20;
/// Longest time that a worker waits for the lock that guards the appender.
const PATIENCE: Duration = Duration::from_micros(50);

/// Value of `appendfsync`: when the append-only file is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Replies wait until their writes are safe.
    Always,
    /// A sync each second.
    Everysec,
    /// The operating system decides when to sync.
    No,
}

impl Policy {
    fn of(values: &Values) -> Policy {
        match values.appendfsync {
            "always" => Policy::Always,
            "no" => Policy::No,
            _ => Policy::Everysec,
        }
    }

    /// True if replies wait for the file, since written data survives the process even without a sync. In a deployment
    /// replicas ensure that while there are any in sync.
    fn holds(self, shared: &Storage) -> bool {
        self == Policy::Always || shared.gate.is_none() || shared.aof.is_only_copy.load(SeqCst)
    }
}

/// The queue, writer thread and release gate that append commits to the file.
struct Appender {
    queue: Arc<AofQueue>,
    consumer: Arc<dyn Consumer>,
    /// Replies wait for it.
    hold: Arc<ReleaseGate>,
    writer: Arc<Mutex<AofWriter>>,
    thread: JoinHandle<()>,
}

impl Appender {
    /// Applies the settings. `Aof::running` must be locked, so that older settings cannot come last.
    fn configure(&self, shared: &Storage, values: &Values, awaits_base: bool) {
        self.queue.timestamps.store(values.aof_timestamp_enabled, Relaxed);
        // Without a base file nothing is safe that is synced.
        shared.log.switch(&self.hold, Policy::of(values).holds(shared) && !awaits_base);
        self.queue.nudge();
    }

    /// Stops the appender after writing and syncing its queue. If the disk fails, the affected writes are never
    /// acknowledged.
    fn end(self, shared: &Storage) {
        // First: whoever waits for the file tells of what the file is still given.
        shared.log.switch(&self.hold, false);
        shared.log.detach(&self.consumer);
        self.queue.close();
        // A panic in it has been logged.
        let _ = self.thread.join();
        shared.log.retire(&self.hold);
    }
}

/// The directory and the appender of an append-only file that is switched on, and whether it still lacks a base file.
struct ActiveAof {
    directory: Arc<Mutex<Directory>>,
    /// None while it waits for its first rewrite to begin.
    appender: Option<Appender>,
    /// True from switching on until there is a matching base file. Until then the files in the folder are older.
    awaits_base: bool,
}

/// The state of the append-only file, part of `Storage`: its open files if it is on, sync policy, rewrite schedule and
/// statistics.
#[derive(Default)]
pub struct Aof {
    running: Mutex<Option<ActiveAof>>,
    policy: AtomicU8,
    spare_sync_on_rewrite: AtomicBool,
    /// A rewrite is to begin when it can.
    scheduled: AtomicBool,
    /// Rewrites that are no longer scheduled, and do not count as running yet.
    beginning: AtomicU8,
    /// Before that none begins by itself, by `steady_ms`.
    not_before_ms: AtomicI64,
    /// Time at which to restart the append-only file after a full sync stopped it, by `steady_ms`; 0: not needed.
    resume_at_ms: AtomicI64,
    /// Time of the next check that the files still exist, by `steady_ms`.
    look_at_ms: AtomicI64,
    /// The free bytes of the disk at the last of those looks, and the size of the files then; `None` if that is not known.
    free_space: Mutex<Option<(u64, u64)>>,
    /// The free bytes when the last rewrite began.
    free_at_start: AtomicU64,
    resuming: Mutex<()>,
    /// Each snapshot that is arriving on the disk has a clone of this.
    pub(crate) arrivals: Arc<()>,
    /// True on a primary of a deployment without replicas in sync.
    is_only_copy: AtomicBool,
    /// The `dir` in which this server has locked the files, and the lock.
    locked: Mutex<Option<(PathBuf, Box<dyn Send + Sync>)>>,
    /// The reason why the file could not be completed when the server ended.
    end_failure: std::sync::OnceLock<String>,
    /// For INFO.
    pub figures: Figures,
}

impl Aof {
    /// Returns the reason why the file could not be completed when the server ended.
    pub fn end_failure(&self) -> Option<&str> {
        self.end_failure.get().map(String::as_str)
    }

    /// `appendfsync` as it is now.
    pub fn policy(&self) -> Policy {
        [Policy::Always, Policy::Everysec, Policy::No][usize::from(self.policy.load(Relaxed))]
    }

    /// True if the append-only file is switched on.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.running.lock().is_some()
    }

    /// True if the append-only file has no base file yet, so that the data cannot be restored from it.
    pub fn awaits_base(&self) -> bool {
        self.running.lock().as_ref().is_some_and(|running| running.awaits_base)
    }

    /// Returns the offset up to which this run of the log is synced to the append-only file, or `None` if that is
    /// switched off. Returns 0 while the file has no base yet or waits to be resumed.
    pub(crate) fn synced_offset(&self, run: u64) -> Option<u64> {
        match &*self.running.lock() {
            None => (self.resume_at_ms.load(Relaxed) != 0).then_some(0),
            Some(running) if running.awaits_base => Some(0),
            Some(_) => Some(self.figures.synced_offset(run)),
        }
    }

    /// Returns the end position of the files in the folder, and the fingerprint of their base; `None` if there are no readable ones.
    pub(crate) fn mark(&self, shared: &Storage) -> Option<(Mark, Option<String>)> {
        let values = shared.values();
        let directory =
            Directory::open(shared.folder(), &values.appendfilename, &values.appenddirname).ok()?;
        directory.state().ok()?.map(|(mark, _)| (mark, directory.base_fingerprint()))
    }

    /// Opens the folder in order to change it, and keeps other servers from doing so.
    ///
    /// # Errors
    /// When another server writes these files, or the folder cannot be used.
    pub fn open_locked(&self, shared: &Storage) -> io::Result<Directory> {
        self.lock(shared)?;
        let values = shared.values();
        Directory::open(shared.folder(), &values.appendfilename, &values.appenddirname)
            .map_err(io::Error::other)
    }

    /// Like `open_locked`, without reading the manifest.
    pub fn lock(&self, shared: &Storage) -> io::Result<Arc<dyn Folder>> {
        let values = shared.values();
        let mut locked = self.locked.lock();
        let is_there =
            || shared.folder().subfolder(&values.appenddirname)?.exists(&lock_name(&values.appendfilename));
        if !(locked.as_ref().is_some_and(|(dir, _)| *dir == values.dir) && is_there().unwrap_or(false)) {
            *locked = None;
            *locked = Some((values.dir.clone(), lock_files(&*shared.folder(), &values)?));
        }
        shared.folder().subfolder(&values.appenddirname)
    }

    /// Lets other servers write the files.
    pub(crate) fn unlock(&self) {
        *self.locked.lock() = None;
    }

    /// Returns the offset of the log after the last command that was queued for the file, while it is written.
    pub(crate) fn data_end(&self) -> Option<u64> {
        let running = self.running.lock();
        Some(running.as_ref().filter(|running| !running.awaits_base)?.appender.as_ref()?.queue.data_end())
    }

    /// Sets whether this node is the only copy of its shard, whose replies wait for the file. If so, returns when the earlier
    /// writes are in the file too, or the disk has refused them.
    pub fn set_only_copy(&self, shared: &Storage, on: bool) {
        self.is_only_copy.store(on, SeqCst);
        let running = self.running.lock();
        let Some(ActiveAof { appender: Some(appender), awaits_base: false, .. }) = &*running else { return };
        shared.log.switch(&appender.hold, self.policy().holds(shared));
        let writer = Arc::clone(&appender.writer);
        drop(running);
        if on && self.policy() != Policy::Always {
            writer.lock().write_queued();
        }
    }

    /// Writes and syncs all that the log has. Returns false if the file may lack any of it.
    pub(crate) fn sync_now(&self) -> bool {
        let running = self.running.lock();
        let Some(ActiveAof { appender: Some(appender), awaits_base: false, .. }) = &*running else {
            return false;
        };
        let writer = Arc::clone(&appender.writer);
        drop(running);
        writer.lock().sync_queued()
    }

    /// Bytes that are not in the file yet.
    pub fn waiting_bytes(&self) -> u64 {
        let running = self.running.lock();
        let appender = running.as_ref().and_then(|running| running.appender.as_ref());
        let queued = appender.map_or(0, |appender| appender.queue.len());
        queued as u64 + self.figures.pending_bytes.load(Relaxed)
    }

    /// Returns the number of bytes not yet written to the file, minus the longest command among them: a single large
    /// value takes its time, which says nothing about the disk.
    pub fn gathered_bytes(&self) -> u64 {
        let running = self.running.lock();
        let appender = running.as_ref().and_then(|running| running.appender.as_ref());
        let (queued, longest) =
            appender.map_or((0, 0), |appender| (appender.queue.len(), appender.queue.longest()));
        let waiting = queued as u64 + self.figures.pending_bytes.load(Relaxed);
        waiting.saturating_sub(longest as u64)
    }

    /// Starts refusing writes if too many bytes wait for the disk, on a deployment's primary whose replies do not wait
    /// for it, so that another node that can write may lead. The writer lifts the refusal when it has written.
    pub fn bound(&self, shared: &Storage) {
        if shared.gate.is_none() || self.policy() == Policy::Always || shared.follows() {
            return;
        }
        let waiting = self.gathered_bytes();
        // The queue shares the room for work in progress, and may take its part of it in any case.
        let most = if shared.memory.room().is_some() {
            WAITING_BYTES_MAX
        } else {
            shared.memory.buffer_max(WAITING_BYTES_MAX)
        };
        if waiting > most
            && let Some(ActiveAof { appender: Some(appender), .. }) = &*self.running.lock()
        {
            let reason = format!("{waiting} bytes wait for the disk");
            if !shared.refusal.append_fails() {
                tracing::error!("Writes are refused: {reason}");
            }
            shared.refusal.set_append(Some(&reason));
            // The writer may have finished since the bytes were counted, and no write would wake it now.
            appender.queue.nudge();
        }
    }

    /// Returns how long the current write and sync have been pending, with `always`.
    pub fn hung_for(&self) -> Duration {
        if self.policy() == Policy::Always { self.busy_for() } else { Duration::ZERO }
    }

    /// Returns how long the current write has been pending, with any policy. A sync beside the writes counts after four
    /// seconds, because it can wait behind a whole snapshot.
    pub fn busy_for(&self) -> Duration {
        let age = |since: Option<std::time::Instant>| since.map(|since| since.elapsed()).unwrap_or_default();
        let sync = age(*self.figures.sync_began.lock()).saturating_sub(Duration::from_secs(4));
        age(*self.figures.writing.lock()).max(sync)
    }

    /// Writes the queued commands on the calling worker, whose replies wait for that, if it can be done at once.
    /// Otherwise the writer's thread does it: without delay, or after its usual one if the file is just being opened or
    /// closed. Does nothing with `appendfsync always`, or if replies do not wait.
    pub fn write_through(&self, shared: &Storage) {
        if self.policy() == Policy::Always || !self.policy().holds(shared) {
            return;
        }
        // Held for longer only while files are opened or closed.
        let Some(running) = self.running.try_lock_for(PATIENCE) else { return };
        let Some(ActiveAof { appender: Some(appender), .. }) = &*running else { return };
        let (queue, writer) = (Arc::clone(&appender.queue), Arc::clone(&appender.writer));
        drop(running);
        if !writer.try_lock().is_some_and(|mut writer| writer.write_through()) {
            queue.hurry();
        }
    }

    /// True if a rewrite is scheduled to begin as soon as it can.
    pub fn is_rewrite_scheduled(&self) -> bool {
        self.scheduled.load(SeqCst) || self.beginning.load(SeqCst) > 0
    }

    /// Schedules a rewrite, which begins as soon as it can.
    pub(crate) fn schedule_rewrite(&self) {
        self.scheduled.store(true, Relaxed);
    }

    /// Schedules a rewrite without the delay that follows failed ones.
    pub fn schedule_rewrite_at_once(&self) {
        self.figures.failures.store(0, Relaxed);
        self.schedule_rewrite();
    }

    /// True if syncs are skipped because a snapshot keeps the disk busy (`no-appendfsync-on-rewrite`).
    pub fn spares_sync(&self, shared: &Storage) -> bool {
        self.spare_sync_on_rewrite.load(Relaxed) && shared.snapshots.running().is_some()
    }

    /// Takes over changed settings.
    pub(crate) fn configure(&self, shared: &Storage, values: &Values) {
        self.policy.store(Policy::of(values) as u8, Relaxed);
        self.spare_sync_on_rewrite.store(values.no_appendfsync_on_rewrite, Relaxed);
        if let Some(ActiveAof { appender: Some(appender), awaits_base, .. }) = &*self.running.lock() {
            appender.configure(shared, values, *awaits_base);
        }
    }

    /// Sets the replication id that the file records for the commands appended from now on.
    pub fn set_stream(&self, stream: ReplId) {
        if let Some(ActiveAof { appender: Some(appender), .. }) = &*self.running.lock() {
            appender.queue.set_stream(stream);
        }
    }

    /// Ends the writing: what was committed is written and synced when this returns, if the disk takes it.
    pub fn stop(&self, shared: &Storage) {
        let Some(ActiveAof { directory, appender: Some(appender), awaits_base }) = self.running.lock().take()
        else {
            return;
        };
        appender.end(shared);
        if awaits_base {
            // It fits no base file. What cannot be removed now is removed at the next start.
            let _ = directory.lock().remove_apart();
        }
    }
}

fn lock_name(file_name: &str) -> String {
    format!(".{file_name}.lock")
}

/// Locks the append-only files to which the file `name` belongs, if a server has ever locked them.
///
/// # Errors
/// `WouldBlock` while a server writes them.
pub fn lock_for_repair(folder: &dyn Folder, name: &str) -> io::Result<Option<Box<dyn Send + Sync>>> {
    // NAME.1.incr.aof, or NAME itself after an upgrade.
    let lock = lock_name(name.rsplitn(4, '.').nth(3).unwrap_or(name));
    folder.exists(&lock)?.then(|| folder.lock(&lock)).transpose()
}

/// Locks the append-only files below `root` until the result is dropped. Creates their folder if it is missing.
///
/// # Errors
/// When another server writes these files, or the folder cannot be used.
pub fn lock_files(root: &dyn Folder, values: &Values) -> io::Result<Box<dyn Send + Sync>> {
    let folder = &values.appenddirname;
    root.make_subfolder(folder).and_then(|folder| folder.lock(&lock_name(&values.appendfilename))).map_err(
        |error| match error.kind() {
            io::ErrorKind::WouldBlock => io::Error::other(format!(
                "another server is writing {folder}/{}. Give each server a 'dir' of its own",
                values.appendfilename
            )),
            kind => io::Error::new(kind, format!("{folder}: {}", redoubt_config::os_reason(&error))),
        },
    )
}

/// Removes the files that the last rewrites have replaced. What cannot be removed now is tried again after the next one.
pub(crate) fn remove_history(directory: &mut Directory) {
    match directory.remove_history() {
        Ok(names) => {
            for name in names {
                tracing::info!("Removed the history file {name}");
            }
        }
        Err(error) => tracing::warn!("history files of the append-only file could not be removed: {error}"),
    }
}
