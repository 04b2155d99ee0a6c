//! The writer of the append-only file: writes queued commands in batches and syncs as `appendfsync` says. It has its
//! own thread, but workers write directly if no sync is needed (`write_through`). After a disk error nothing is lost
//! and the server keeps running: writes are refused, and the thread retries until it succeeds.

use crate::Storage;
use crate::aof::Policy;
use crate::aof::queue::{AofBatch, AofQueue};
use crate::aof::ticket::RotationTicket;
use redoubt_config::os_reason;
use redoubt_engine::core::vital::VitalThread;
use redoubt_engine::log::ReleaseGate;
use redoubt_locks::Mutex;
use redoubt_persistence::aof::{Directory, RunningChecksum};
use redoubt_persistence::disk::{File, Syncer};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

/// Time for which the writer's thread gathers commands that no worker writes directly.
const GATHER: Duration = Duration::from_millis(2);
/// Time between attempts while the disk refuses.
const RETRY: Duration = Duration::from_millis(200);
/// `everysec`.
const SYNC_EVERY: Duration = Duration::from_secs(1);
/// Memory kept for the next batch, bytes.
const SPARE_BYTES: usize = 4 << 20;
/// Most bytes in one write, so that a slow disk can be told from one that hangs.
const PROGRESS_BYTES: usize = 1 << 20;

/// An fsync of the append-only file that is running on the sync thread. The fsync began at `started` and makes the
/// first `upto` bytes of the file durable.
struct RunningSync {
    started: Instant,
    upto: u64,
    /// Run and offset of the log there.
    end: (u64, u64),
    outcome: Receiver<io::Result<()>>,
}

/// A request to the AOF sync thread: the file to fsync, and a channel for the result.
struct FsyncJob {
    file: Box<dyn Syncer>,
    done: Sender<io::Result<()>>,
}

/// Writes and syncs the append-only file, on a thread of its own.
pub(super) struct AofWriter {
    shared: Arc<Storage>,
    queue: Arc<AofQueue>,
    directory: Arc<Mutex<Directory>>,
    file: Box<dyn File>,
    /// Bytes of the file that are whole commands.
    size: u64,
    /// Bytes of it that are safe.
    synced: u64,
    /// Run and offset of the log after what was written last.
    end: (u64, u64),
    hold: Arc<ReleaseGate>,
    last_sync: Instant,
    running: Option<RunningSync>,
    /// Hands files to the thread that syncs.
    syncs: Sender<FsyncJob>,
    /// The batch that is not done with: not written, or with `always` not synced.
    pending: Option<AofBatch>,
    written: bool,
    /// True if the file holds more bytes than `size`.
    torn: bool,
    /// Error of the last attempt, kept so that it is logged only once.
    failing: Option<String>,
    /// The error that `doubt_file` has recorded, until a sync beside the writer succeeds.
    sync_failed: Option<String>,
    spare: Vec<u8>,
    /// The checksum of what this writer has added to the file, and of the pending batch.
    checksum: Option<RunningChecksum>,
}

impl AofWriter {
    /// A writer at the end of `file`, of which `size` bytes are there.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(super) fn new(
        shared: &Arc<Storage>,
        queue: &Arc<AofQueue>,
        directory: &Arc<Mutex<Directory>>,
        hold: &Arc<ReleaseGate>,
        file: Box<dyn File>,
        size: u64,
    ) -> io::Result<AofWriter> {
        let (syncs, jobs) = channel::<FsyncJob>();
        let began = Arc::clone(&shared.aof.figures.sync_began);
        redoubt_threads::spawn("aof-sync", move || {
            for job in jobs {
                *began.lock() = Some(Instant::now());
                let outcome = job.file.sync();
                *began.lock() = None;
                // The writer may have gone.
                let _ = job.done.send(outcome);
            }
        })?;
        shared.aof.figures.files.fetch_add(1, Relaxed);
        Ok(AofWriter {
            shared: Arc::clone(shared),
            queue: Arc::clone(queue),
            directory: Arc::clone(directory),
            file,
            size,
            // What an earlier process wrote is not known to be safe.
            synced: 0,
            end: (0, 0),
            hold: Arc::clone(hold),
            last_sync: Instant::now(),
            running: None,
            syncs,
            pending: None,
            written: false,
            torn: false,
            failing: None,
            sync_failed: None,
            spare: Vec::new(),
            checksum: None,
        })
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(super) fn spawn(self) -> io::Result<(Arc<Mutex<AofWriter>>, std::thread::JoinHandle<()>)> {
        let queue = Arc::clone(&self.queue);
        let vital = VitalThread::new(&self.shared, "the thread that writes the append-only file");
        let writer = Arc::new(Mutex::new(self));
        let shared = Arc::clone(&writer);
        let thread = redoubt_threads::spawn("aof", move || {
            let _vital = vital;
            while !turn(&shared, &queue) {}
            shared.lock().end();
        })?;
        Ok((writer, thread))
    }

    /// Makes the file safe, if the disk does not refuse. The queue is closed and empty then.
    fn end(&mut self) {
        let drained = self.drain();
        self.collect_sync(true);
        let ended = drained.and_then(|()| self.file.sync());
        if let Err(error) = ended {
            let figures = &self.shared.aof.figures;
            figures.doubted.store(figures.files.load(Relaxed), Relaxed);
            let lost = self.queue.len() + self.pending.as_ref().map_or(0, AofBatch::size);
            let reason = os_reason(&error);
            tracing::error!("the append-only file was not completed, {lost} bytes are lost: {reason}");
            if *self.shared.stop.borrow() {
                self.shared
                    .aof
                    .end_failure
                    .get_or_init(|| format!("the append-only file was not completed: {reason}"));
            }
        }
        self.shared.refusal.set_append(None);
        self.shared.aof.figures.pending_bytes.store(0, Relaxed);
    }

    /// Writes the queued commands for a worker whose replies wait for them, and returns true. Returns false if the
    /// writer's thread must do it: it takes a sync or another file, or the disk is busy with a sync or has refused.
    pub(super) fn write_through(&mut self) -> bool {
        let is_quick = self.policy() != Policy::Always && self.running.is_none();
        if !is_quick || self.failing.is_some() || self.pending.is_some() {
            return false;
        }
        let Ok(batch) = self.queue.take_open(&mut self.spare) else { return false };
        let outcome = batch.map_or(Ok(()), |batch| self.timed(|writer| writer.begin(batch)));
        self.report(&outcome);
        outcome.is_ok()
    }

    /// Writes everything that is queued, on the calling thread. Returns false if the disk refuses.
    pub(super) fn write_queued(&mut self) -> bool {
        let outcome = self.drain();
        self.report(&outcome);
        outcome.is_ok()
    }

    fn policy(&self) -> Policy {
        self.shared.aof.policy()
    }

    /// Returns the time of the next sync or retry that is due without new data.
    fn due(&self) -> Option<Instant> {
        match self.policy() {
            _ if self.running.is_some() => Some(Instant::now() + Duration::from_millis(100)),
            _ if self.syncs_beside() && self.has_unsynced() => {
                Some((self.last_sync + SYNC_EVERY).max(Instant::now() + Duration::from_millis(10)))
            }
            // What was written while syncs were spared.
            Policy::Always if self.size > self.synced => Some(Instant::now() + RETRY),
            _ => None,
        }
    }

    /// Writes what has gathered, batch by batch. Commands that arrive meanwhile are left to the thread's next round: under
    /// steady load the queue is never empty, and others wait for the writer's lock.
    fn drain(&mut self) -> io::Result<()> {
        self.timed(Self::write_pending)?;
        while self.timed(Self::write_next)? {}
        // With any policy, because it may have changed since the sync began.
        self.collect_sync(false);
        if self.running.is_none() && self.syncs_beside() {
            self.sync_beside()?;
        }
        Ok(())
    }

    /// Writes the next batch, if there is one. Returns false when this round is over.
    fn write_next(&mut self) -> io::Result<bool> {
        // Count the batch as pending before it leaves the queue, so that `Aof::gathered_bytes` never misses it.
        self.shared.aof.figures.pending_bytes.store(self.queue.len() as u64, Relaxed);
        let Some(batch) = self.queue.take(&mut self.spare) else { return Ok(false) };
        let is_newest = batch.then.is_none();
        self.begin(batch)?;
        Ok(!is_newest || self.queue.len() == 0)
    }

    fn begin(&mut self, mut batch: AofBatch) -> io::Result<()> {
        if batch.size() > 0 {
            if let Some(checksum) = &mut self.checksum {
                batch.parts().for_each(|part| checksum.cover(part));
            }
            self.checksum
                .get_or_insert_with(|| RunningChecksum::start(batch.joined()))
                .seal(&mut batch.bytes);
        }
        self.shared.aof.figures.pending_bytes.store(batch.size() as u64, Relaxed);
        self.pending = Some(batch);
        self.written = false;
        self.write_pending()
    }

    /// Publishes the start of the work on a batch, so that a hung disk is noticed and a busy replica does not look idle. Copying
    /// and checksumming a large batch can take as long as writing it.
    fn timed<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        *self.shared.aof.figures.writing.lock() = Some(Instant::now());
        let outcome = work(self);
        *self.shared.aof.figures.writing.lock() = None;
        outcome
    }

    /// Writes the pending batch. After an error the whole batch is redone from the last known good position in the
    /// file.
    fn write_pending(&mut self) -> io::Result<()> {
        let always = self.policy() == Policy::Always;
        let is_left = always && self.size > self.synced && self.pending.is_none();
        if is_left && !self.shared.aof.spares_sync(&self.shared) {
            // `always` begins with what other policies left.
            self.sync(self.size)?;
            self.hold.release_of(self.end.0, self.end.1);
            self.note_synced(self.end);
        }
        let Some(batch) = self.pending.take() else { return Ok(()) };
        let outcome = self.finish(&batch, always);
        if outcome.is_err() {
            self.pending = Some(batch);
            return outcome;
        }
        self.shared.aof.figures.pending_bytes.store(0, Relaxed);
        self.end = (batch.run, batch.end);
        if always {
            self.shared.recovery.note_synced(batch.data_end);
        }
        self.hold.release_of(batch.run, batch.end);
        if always && self.size == self.synced {
            self.note_synced(self.end);
        }
        if let Some(ticket) = &batch.then {
            self.rotate(ticket);
        }
        if batch.bytes.capacity() <= SPARE_BYTES && self.spare.capacity() == 0 {
            self.spare = batch.bytes;
        } else {
            // The bytes leave the memory in use before they leave the queue's account, or keys would be evicted for them.
            self.shared.memory.report_if_limited();
            drop(batch);
            self.shared.memory.report_if_limited();
        }
        Ok(())
    }

    fn finish(&mut self, batch: &AofBatch, always: bool) -> io::Result<()> {
        if self.torn {
            self.file.truncate(self.size)?;
            self.torn = false;
        }
        if !self.written {
            self.write(batch)?;
            self.written = true;
        }
        if always && self.size > self.synced && !self.shared.aof.spares_sync(&self.shared) {
            let before = self.size - batch.size() as u64;
            let started = Instant::now();
            let synced = self.sync(before);
            self.shared.note_latency("aof-fsync-always", started);
            if let Err(error) = synced {
                // Nobody knows what became of the bytes: they are written again.
                self.size = before;
                self.torn = true;
                self.written = false;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Publishes that the log is durable up to this run and offset, unless a sync of this file has failed before.
    fn note_synced(&self, end: (u64, u64)) {
        let figures = &self.shared.aof.figures;
        if figures.doubted.load(Relaxed) == 0 {
            *figures.synced.lock() = end;
            self.shared.lineage.synced();
        }
    }

    fn write(&mut self, batch: &AofBatch) -> io::Result<()> {
        let started = Instant::now();
        // A disk that makes progress does not hang, unless replies wait for the whole batch.
        let shows_progress = batch.size() > PROGRESS_BYTES && self.policy() != Policy::Always;
        let written = batch.write_to(&mut self.file, PROGRESS_BYTES, || {
            if shows_progress {
                *self.shared.aof.figures.writing.lock() = Some(Instant::now());
            }
        });
        let shared = &self.shared;
        shared.note_latency("aof-write", started);
        let meanwhile = if self.running.is_some() {
            "aof-write-pending-fsync"
        } else if shared.snapshots.running().is_some() {
            "aof-write-active-child"
        } else {
            "aof-write-alone"
        };
        shared.note_latency(meanwhile, started);
        if let Err(error) = written {
            // No half command stays at the end, even if this process ends now.
            self.torn = self.file.truncate(self.size).is_err();
            return Err(error);
        }
        self.size += batch.size() as u64;
        self.shared.aof.figures.last_bytes.store(self.size, Relaxed);
        Ok(())
    }

    /// Syncs the file on this thread. After a failure the caller writes the bytes from `rewritten_from` on again.
    fn sync(&mut self, rewritten_from: u64) -> io::Result<()> {
        // The system reports a failure only once, so this sync says nothing about the bytes of a running one.
        self.collect_sync(true);
        if let Err(error) = self.file.sync() {
            if self.synced < rewritten_from {
                self.doubt_file(&error);
            }
            return Err(error);
        }
        self.directory.lock().settle()?;
        self.synced = self.size;
        self.last_sync = Instant::now();
        Ok(())
    }

    /// Records a failed sync of bytes that are not written again. Nothing counts as synced until a rewrite has replaced the file.
    fn doubt_file(&mut self, error: &io::Error) {
        let figures = &self.shared.aof.figures;
        figures.doubted.store(figures.files.load(Relaxed), Relaxed);
        self.sync_failed = Some(os_reason(error));
    }

    /// Writes and syncs everything that is queued, whatever the policy. Returns false if the file may lack any of it.
    pub(super) fn sync_queued(&mut self) -> bool {
        let outcome = self.drain().and_then(|()| {
            self.collect_sync(true);
            if self.has_unsynced() {
                self.start_sync()?;
            }
            self.collect_sync(true);
            Ok(())
        });
        self.report(&outcome);
        // Its thread has to try again after a failure.
        self.queue.nudge();
        outcome.is_ok() && !self.has_unsynced() && self.shared.aof.figures.doubted.load(Relaxed) == 0
    }

    fn has_unsynced(&self) -> bool {
        self.size > self.synced || self.sync_failed.is_some()
    }

    /// True if syncs run beside the writer: with `appendfsync everysec`, and with any policy until a failed one is made up for.
    fn syncs_beside(&self) -> bool {
        self.policy() == Policy::Everysec || self.sync_failed.is_some()
    }

    /// Starts the next background sync when it is due.
    fn sync_beside(&mut self) -> io::Result<()> {
        if !self.has_unsynced() && *self.shared.aof.figures.synced.lock() < self.end {
            // What the last file had was synced when this one began; and not all of the log is in a file.
            self.note_synced(self.end);
        }
        let is_due = self.last_sync.elapsed() >= SYNC_EVERY && !self.shared.aof.spares_sync(&self.shared);
        if self.has_unsynced() && is_due { self.start_sync() } else { Ok(()) }
    }

    /// Takes the result of the background sync if it has ended, or with `waits` when it ends.
    fn collect_sync(&mut self, waits: bool) {
        let (Some(running), figures) = (&self.running, &self.shared.aof.figures) else { return };
        match if waits { running.outcome.recv().ok() } else { running.outcome.try_recv().ok() } {
            Some(Ok(())) => {
                self.synced = self.synced.max(running.upto);
                self.note_synced(running.end);
                if self.sync_failed.take().is_some() {
                    // The system may have dropped what it could not write; a rewrite does not need it.
                    self.shared.aof.schedule_rewrite();
                }
            }
            Some(Err(error)) => self.doubt_file(&error),
            None => {
                if running.started.elapsed() > 2 * SYNC_EVERY && self.last_sync.elapsed() > SYNC_EVERY {
                    figures.delayed_syncs.fetch_add(1, Relaxed);
                    self.last_sync = Instant::now();
                }
                return;
            }
        }
        self.running = None;
        self.shared.aof.figures.syncing.store(false, Relaxed);
    }

    fn start_sync(&mut self) -> io::Result<()> {
        self.directory.lock().settle()?;
        let (done, outcome) = channel();
        if self.syncs.send(FsyncJob { file: self.file.syncer()?, done }).is_ok() {
            self.last_sync = Instant::now();
            self.shared.aof.figures.syncing.store(true, Relaxed);
            self.running =
                Some(RunningSync { started: self.last_sync, upto: self.size, end: self.end, outcome });
        }
        Ok(())
    }

    /// Switches to the next incremental file, unless the rewrite that asked for it has ended.
    fn rotate(&mut self, ticket: &RotationTicket) {
        let rotated = ticket.settle(|| {
            // The file before must not lack its end when this one is there.
            self.sync(self.size)?;
            self.directory.lock().begin_incremental()
        });
        let Some(file) = rotated else { return };
        let figures = &self.shared.aof.figures;
        figures.older_bytes.fetch_add(self.size, Relaxed);
        figures.last_bytes.store(0, Relaxed);
        figures.files.fetch_add(1, Relaxed);
        (self.file, self.checksum) = (file, None);
        self.size = 0;
        self.synced = 0;
    }

    /// Starts or stops refusing writes according to the outcome of a disk write, and logs each change once.
    fn report(&mut self, outcome: &io::Result<()>) {
        let reason = outcome.as_ref().err().map(os_reason);
        match (&reason, &self.failing) {
            (Some(reason), before) if before.as_ref() != Some(reason) => {
                tracing::error!("Error writing to the AOF file: {reason}");
                // Reads do not wait for the file now. No write is acknowledged unsynced, even if the promise stays.
                let _ = self.shared.recovery.revoke();
            }
            (None, Some(_)) => tracing::warn!("AOF write error looks solved, the server can write again."),
            _ => {}
        }
        self.failing = reason;
        let reason = self.failing.as_ref().or(self.sync_failed.as_ref());
        if reason.is_some() || self.shared.refusal.append_fails() {
            self.shared.refusal.set_append(reason.map(String::as_str));
        }
    }
}

/// Runs one round of the writer's thread: waits for commands, writes and syncs them. Returns true if the thread is to
/// end: the queue is closed, and it is empty or writing failed.
fn turn(writer: &Mutex<AofWriter>, queue: &AofQueue) -> bool {
    let (failing, due, always) = {
        let writer = writer.lock();
        (writer.failing.is_some(), writer.due(), writer.policy() == Policy::Always)
    };
    if failing {
        queue.pause(Instant::now() + RETRY);
    } else {
        queue.wait(due);
    }
    if !always {
        queue.gather(GATHER);
    }
    let closed = queue.is_closed();
    let is_written = writer.lock().write_queued();
    closed && (!is_written || queue.len() == 0)
}

#[cfg(test)]
mod tests;
