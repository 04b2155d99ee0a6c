//! The thread that writes. A slow disk must not hold up heartbeats, which share the control thread with Raft, so every
//! write goes to this thread and is answered when it is on the disk. What has queued up meanwhile is written as one
//! transaction.

use super::super::types::Types;
use super::backup;
use super::file::{DiskSpace, io_error};
use super::meter::DiskMeter;
use super::tables::{LOG, META};
use openraft::storage::IOFlushed;
use redb::{Database, Durability, WriteTransaction};
use redoubt_locks::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SendError, Sender, channel};
use std::time::Duration;
use tokio::sync::oneshot;

pub(super) const VOTE: &str = "vote";
pub(super) const COMMITTED: &str = "committed";
pub(super) const PURGED: &str = "purged";
pub(super) const SNAPSHOT_META: &str = "snapshot-meta";
pub(super) const SNAPSHOT: &str = "snapshot";
pub(super) const IDENTITY: &str = "identity";
/// The count of `DiskMeter`, in little-endian order.
pub(super) const WRITES: &str = "writes";

/// Maximum number of writes in one transaction.
const BATCH_MAX: usize = 256;

/// Time for which a lazy write stays in memory, or that of so many syncs: a write that comes meanwhile would wait for it.
const LAZY: Duration = Duration::from_millis(50);
const LAZY_SYNCS: u32 = 4;
/// Time without writes after which the backup is brought up to date.
const BACKUP_AFTER: Duration = Duration::from_secs(1);

/// One write to the Raft storage, queued for the disk thread.
#[derive(Debug)]
pub(super) enum Write {
    /// Sets values of [`META`].
    Put(Vec<(&'static str, Vec<u8>)>),
    /// The same, but nobody depends on it: it may be written a little later.
    PutLazily(&'static str, Vec<u8>),
    /// Adds entries at the end of the log.
    Append(Vec<(u64, Vec<u8>)>),
    /// Removes the entries from this index on.
    TruncateFrom(u64),
    /// Removes the entries up to this index, included, and notes the last one's id.
    PurgeTo(u64, Vec<u8>),
}

/// The callback to notify when a write is on the disk or has failed.
pub(super) enum WriteCallback {
    /// For writes that only later ones depend on.
    Nobody,
    Caller(oneshot::Sender<io::Result<()>>),
    Flushed(IOFlushed<Types>),
}

impl WriteCallback {
    fn tell(self, result: io::Result<()>) {
        match self {
            WriteCallback::Nobody => {}
            // Whoever gave up waiting does not need to know.
            WriteCallback::Caller(caller) => drop(caller.send(result)),
            WriteCallback::Flushed(flushed) => flushed.io_completed(result),
        }
    }
}

/// A message to the Raft disk thread: a write with its callback, or the order to stop.
pub(super) enum DiskJob {
    Write(Write, WriteCallback),
    /// Writes what came before, closes the file and ends.
    Stop,
}

/// Handle that queues writes for the disk thread. Dropping the last clone stops the thread.
#[derive(Debug, Clone)]
pub(super) struct DiskWriter {
    jobs: Sender<DiskJob>,
}

impl DiskWriter {
    pub(super) fn start(
        database: Database,
        space: Arc<DiskSpace>,
        meter: Arc<DiskMeter>,
        directory: Option<PathBuf>,
    ) -> io::Result<(DiskWriter, DiskThread)> {
        let (jobs, queue) = channel();
        space.wait(true);
        let (closes, closed) = oneshot::channel();
        redoubt_threads::spawn("raft-disk", move || {
            run(&database, &queue, &meter, directory.as_deref());
            drop((database, closes));
        })?;
        let end = DiskThread { jobs: jobs.clone(), closed: Mutex::new(Some(closed)), space };
        Ok((DiskWriter { jobs }, end))
    }

    /// Queues a write. Writes are done in the order of these calls.
    pub(super) fn queue(&self, write: Write, done: WriteCallback) {
        if let Err(SendError(DiskJob::Write(_, done))) = self.jobs.send(DiskJob::Write(write, done)) {
            done.tell(Err(ended()));
        }
    }

    /// Queues a write and waits until it is on the disk.
    pub(super) async fn write(&self, write: Write) -> io::Result<()> {
        let (done, outcome) = oneshot::channel();
        self.queue(write, WriteCallback::Caller(done));
        outcome.await.map_err(|_| ended())?
    }
}

fn ended() -> io::Error {
    io::Error::other("the thread that writes has ended")
}

/// The owner's handle for stopping and joining the disk thread.
#[derive(Debug)]
pub(crate) struct DiskThread {
    pub(super) jobs: Sender<DiskJob>,
    /// Its sender is dropped after the file.
    closed: Mutex<Option<oneshot::Receiver<()>>>,
    space: Arc<DiskSpace>,
}

impl DiskThread {
    /// True while writes wait for disk space.
    pub(crate) fn lacks_space(&self) -> bool {
        self.space.is_lacking()
    }

    /// Makes writes fail from now on instead of waiting for disk space.
    pub(crate) fn give_up(&self) {
        self.space.wait(false);
    }

    /// Returns when everything queued is written and the file is closed.
    pub(crate) async fn stop(&self) {
        self.give_up();
        // It may have ended.
        let _ = self.jobs.send(DiskJob::Stop);
        let closed = self.closed.lock().take();
        if let Some(closed) = closed {
            let _ = closed.await;
        }
    }
}

fn run(database: &Database, queue: &Receiver<DiskJob>, meter: &DiskMeter, directory: Option<&Path>) {
    let (mut commits, mut backed_up) = (0_u64, None);
    let mut writes: Vec<Write> = Vec::new();
    // After an error nothing is written any more: what the disk holds is not known.
    let mut failure: Option<(io::ErrorKind, String)> = None;
    loop {
        // What is left over here is lazy.
        let first = match writes.is_empty() {
            true if backed_up != Some(commits) => queue.recv_timeout(BACKUP_AFTER),
            true => queue.recv().map_err(|_| RecvTimeoutError::Disconnected),
            false => queue.recv_timeout(LAZY.max(meter.sync_time() * LAZY_SYNCS)),
        };
        let mut ended = matches!(first, Err(RecvTimeoutError::Disconnected));
        let is_time = first.is_err();
        let mut waiting = Vec::new();
        for job in first.into_iter().chain(queue.try_iter().take(BATCH_MAX)) {
            match job {
                DiskJob::Write(write, done) if !ended => {
                    writes.push(write);
                    waiting.push(done);
                }
                DiskJob::Write(_, done) => done.tell(Err(self::ended())),
                DiskJob::Stop => ended = true,
            }
        }
        let is_lazy = writes.iter().all(|write| matches!(write, Write::PutLazily(..)));
        if is_lazy && !is_time && !ended && writes.len() < BATCH_MAX {
            continue;
        }
        if failure.is_none() && !writes.is_empty() {
            failure = meter
                .measure(|count| commit(database, &writes, count))
                .err()
                .map(|error| (error.kind(), error.to_string()));
            if let Some((_, text)) = &failure {
                tracing::error!("The Raft state could not be written to raft.redb: {text}");
            }
        }
        let is_quiet = writes.is_empty();
        commits += u64::from(!is_quiet);
        writes.clear();
        for done in waiting {
            done.tell(match &failure {
                None => Ok(()),
                Some((kind, text)) => Err(io::Error::new(*kind, text.clone())),
            });
        }
        // A new member gets its first backups without a pause.
        if is_quiet || ended || commits.is_power_of_two() {
            backed_up = Some(commits);
            if let Some(Err(error)) = directory
                .filter(|_| failure.is_none())
                .map(|directory| meter.measure_backup(|| backup::write(database, directory)))
            {
                tracing::warn!("The backup of the Raft file is not up to date: {error}");
            }
        }
        if ended {
            return;
        }
    }
}

/// Commits with one sync. After a crash redb finds a torn commit by its checksums, and returns to the one before.
fn commit(database: &Database, writes: &[Write], count: u64) -> io::Result<()> {
    let mut transaction = database.begin_write().map_err(io_error)?;
    transaction.set_durability(Durability::Immediate).map_err(io_error)?;
    for write in writes.iter().chain([&Write::PutLazily(WRITES, count.to_le_bytes().into())]) {
        perform(&transaction, write).map_err(io_error)?;
    }
    transaction.commit().map_err(io_error)
}

fn perform(transaction: &WriteTransaction, write: &Write) -> Result<(), redb::Error> {
    match write {
        Write::Put(values) => {
            let mut meta = transaction.open_table(META)?;
            for (name, value) in values {
                meta.insert(name, value.as_slice())?;
            }
        }
        Write::PutLazily(name, value) => {
            transaction.open_table(META)?.insert(name, value.as_slice())?;
        }
        Write::Append(entries) => {
            let mut log = transaction.open_table(LOG)?;
            for (index, entry) in entries {
                log.insert(index, entry.as_slice())?;
            }
        }
        Write::TruncateFrom(index) => {
            transaction.open_table(LOG)?.retain_in(*index.., |_, _| false)?;
        }
        Write::PurgeTo(index, id) => {
            transaction.open_table(LOG)?.retain_in(..=*index, |_, _| false)?;
            transaction.open_table(META)?.insert(PURGED, id.as_slice())?;
        }
    }
    Ok(())
}
