//! Beginning and ending rewrites: on BGREWRITEAOF, when the files have grown, when the log is switched on.

use super::base::{AofBaseFile, IncrementalPlan};
use super::disk_room::DiskUse;
use super::outcome::{FAILURES_LIMIT, abandon, failed};
use super::queue::AofQueue;
use super::ticket::RotationTicket;
use super::writer::AofWriter;
use super::{ActiveAof, Appender};
use crate::Storage;
use crate::snapshot::shard_queue::QueuedSnapshot;
use crate::snapshot::{self, Format, Purpose};
use redoubt_clock::steady_ms;
use redoubt_config::os_reason;
use redoubt_engine::log::Consumer;
use redoubt_locks::Mutex;
use redoubt_persistence::aof::Directory;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

/// Growth that a file may have while its rewrite waits for a turn, however small it is.
const WAIT_BYTES_MIN: u128 = 1 << 20;
/// Between two attempts to begin the log again.
const RESUME_MS: i64 = 1000;
/// Between two looks whether the files are there.
const LOOK_MS: i64 = 1000;

/// Reason why a rewrite did not start.
pub enum RewriteStartError {
    /// Another snapshot runs.
    Busy(Purpose),
    /// Starting failed; the reason is logged.
    Failed,
}

/// Begins a rewrite.
///
/// # Errors
/// When another snapshot runs, or when the folder cannot be used.
pub fn begin(shared: &Arc<Storage>) -> Result<snapshot::Ticket, RewriteStartError> {
    // Until it has ended, the folder may change.
    if let Some(running) = shared.snapshots.running() {
        return Err(RewriteStartError::Busy(running.purpose));
    }
    // Scripts wait until INFO shows neither a scheduled nor a running rewrite, so there must be no gap between the two.
    shared.aof.beginning.fetch_add(1, SeqCst);
    shared.aof.scheduled.store(false, SeqCst);
    shared.aof.free_at_start.store(disk_use(shared).map_or(u64::MAX, |disk| disk.free), Relaxed);
    let begun = start_snapshot(shared);
    shared.aof.beginning.fetch_sub(1, SeqCst);
    begun
}

fn start_snapshot(shared: &Arc<Storage>) -> Result<snapshot::Ticket, RewriteStartError> {
    let values = shared.values();
    let mut state = shared.aof.running.lock();
    let (directory, plan) = match prepare(shared, &mut state) {
        Ok(begun) => begun,
        Err(reason) => {
            tracing::error!("Can't begin to rewrite the append-only file: {reason}");
            abandon(shared, &mut state);
            failed(shared);
            return Err(RewriteStartError::Failed);
        }
    };
    let rdb = values.aof_use_rdb_preamble;
    let base = AofBaseFile {
        shared: Arc::clone(shared),
        directory,
        file: None,
        plan,
        rdb,
        sync_often: values.aof_rewrite_incremental_fsync,
        unsynced: 0,
        checksum: None,
    };
    let format = if rdb { Format::Rdb(values.snapshot.options()) } else { Format::Commands };
    let of_cut = Arc::clone(shared);
    let appender =
        state.as_ref().filter(|active| !active.awaits_base).and_then(|active| active.appender.as_ref());
    let queue = appender.map(|appender| Arc::clone(&appender.queue));
    let aux = move |offset| {
        let mut aux = vec![("aof-base".to_owned(), "1".to_owned())];
        // The files of the other nodes end with the last write too, and could not resume from a base that is ahead by a message.
        let end = queue.as_ref().map(|queue| queue.data_end()).filter(|end| (1..offset).contains(end));
        aux.extend(of_cut.lineage.describe_base(&of_cut, end.unwrap_or(offset)));
        aux
    };
    shared.aof.figures.rewrite_started_ms.store(steady_ms(), Relaxed);
    match shared.snapshots.try_turn(Purpose::Rewrite) {
        Ok(turn) => {
            // The end of the rewrite takes this lock, and without a thread it comes at once.
            drop(state);
            tracing::info!("Background append only file rewriting started");
            Ok(turn.start(shared, format, aux, vec![Box::new(base)]))
        }
        Err(busy) => {
            shared.aof.figures.rewrite_started_ms.store(0, Relaxed);
            abandon(shared, &mut state);
            Err(RewriteStartError::Busy(busy.0))
        }
    }
}

/// Writes the data as the base file of a log that is about to begin, and returns when that is done.
///
/// # Errors
/// When it cannot be written; the folder is as before then. The log says why.
pub(super) fn write_base(shared: &Arc<Storage>) -> io::Result<()> {
    let failed = || io::Error::other("its base file could not be written");
    let ticket = begin(shared).map_err(|_| failed())?;
    shared.snapshots.wait(ticket);
    if shared.aof.figures.last_rewrite_failed.load(Relaxed) { Err(failed()) } else { Ok(()) }
}

/// Prepares a rewrite. Returns the AOF directory, and the plan for the incremental file that is to follow the new base file.
fn prepare(
    shared: &Arc<Storage>,
    state: &mut Option<ActiveAof>,
) -> Result<(Arc<Mutex<Directory>>, IncrementalPlan), String> {
    if let Some(ActiveAof { directory, appender: Some(appender), .. }) = state {
        let queue = Arc::clone(&appender.queue);
        return Ok((
            Arc::clone(directory),
            IncrementalPlan::Next { queue, ticket: Arc::new(RotationTicket::default()) },
        ));
    }
    let values = shared.values();
    let directory = shared.aof.open_locked(shared).map_err(|error| error.to_string())?;
    let directory = Arc::new(Mutex::new(directory));
    let Some(running) = state else { return Ok((directory, IncrementalPlan::Alone)) };
    let file = directory.lock().begin_apart().map_err(|error| os_reason(&error))?;
    let queue = Arc::new(AofQueue::new(&shared.memory.buffers));
    queue.timestamps.store(values.aof_timestamp_enabled, Relaxed);
    shared.lineage.stream_for_files().into_iter().for_each(|stream| queue.set_stream(stream));
    let hold = Arc::new(shared.log.local_hold());
    let writer = AofWriter::new(shared, &queue, &directory, &hold, file, 0).and_then(AofWriter::spawn);
    let (writer, thread) = writer.map_err(|error| os_reason(&error))?;
    let consumer: Arc<dyn Consumer> = Arc::clone(&queue) as _;
    let plan = IncrementalPlan::First(Arc::clone(&consumer));
    running.directory = Arc::clone(&directory);
    running.appender = Some(Appender { queue, consumer, hold, writer, thread });
    Ok((directory, plan))
}

/// Starts a scheduled or automatic rewrite if one is due. Called about ten times a second.
pub fn look(shared: &Arc<Storage>) {
    let aof = &shared.aof;
    resume_if_due(shared);
    look_at_disk(shared);
    let disk = disk_use(shared);
    // The files go on growing while a rewrite waits, and would take the space that has been freed for it.
    let free_then = aof.free_at_start.load(Relaxed);
    let cannot_wait =
        disk.is_some_and(|disk| disk.has_gained_room(free_then) || disk.is_running_out(free_then));
    let limited = aof.figures.failures.load(Relaxed) >= FAILURES_LIMIT
        && steady_ms() < aof.not_before_ms.load(Relaxed)
        && !cannot_wait;
    if limited || shared.is_loading() {
        return;
    }
    if shared.snapshots.running().is_some() {
        if aof.is_on() && (aof.awaits_base() || shared.is_rewrite_urgent()) {
            shared.snapshots.want_turn();
        }
        return;
    }
    if aof.scheduled.load(Relaxed) {
        // It says in the log why it does not.
        let _ = begin(shared);
        return;
    }
    let values = shared.values();
    let size = aof.figures.size();
    // The snapshot of a full sync is about to replace these files, and a rewrite would take the space that it needs.
    let is_receiving = Arc::strong_count(&aof.arrivals) > 1;
    if values.auto_aof_rewrite_percentage == 0 || !aof.is_on() || is_receiving {
        return;
    }
    if let Some(DiskUse { free, .. }) = disk.filter(DiskUse::is_tight) {
        tracing::info!("Starting automatic rewriting of AOF, because its disk has only {free} bytes free");
        let _ = begin(shared);
        return;
    }
    if size <= values.auto_aof_rewrite_min_size {
        return;
    }
    let base = aof.figures.base_bytes.load(Relaxed).max(1);
    let growth = (u128::from(size) * 100 / u128::from(base)).saturating_sub(100);
    let percentage = u128::from(values.auto_aof_rewrite_percentage);
    // Another node's turn may hang, and this disk must not fill meanwhile.
    let due_at = (u128::from(base) * (100 + percentage) / 100).max(values.auto_aof_rewrite_min_size.into());
    let is_overdue = u128::from(size) > due_at + (due_at / 4).max(WAIT_BYTES_MIN);
    if growth >= percentage
        && (shared.snapshots.shard_queue.may_begin(QueuedSnapshot::Rewrite, steady_ms()) || is_overdue)
    {
        tracing::info!("Starting automatic rewriting of AOF on {growth}% growth");
        let _ = begin(shared);
    }
}

impl Storage {
    /// True if the disk is so full that an automatic rewrite cannot wait. It never blocks on the disk.
    pub fn is_rewrite_urgent(&self) -> bool {
        self.values().auto_aof_rewrite_percentage != 0 && disk_use(self).is_some_and(|disk| disk.is_tight())
    }
}

/// Returns the use of the disk, from the last look at it and what has been appended since.
fn disk_use(shared: &Storage) -> Option<DiskUse> {
    let ((free, size_then), figures) = ((*shared.aof.free_space.lock())?, &shared.aof.figures);
    let (size, memory) = (figures.size(), &shared.memory);
    Some(DiskUse {
        size,
        rewritten_size: figures.base_bytes.load(Relaxed),
        data: memory.used().saturating_sub(memory.not_counted()),
        free: free.saturating_add(size_then).saturating_sub(size),
    })
}

/// Notes the free space of the disk, once a second. Rewrites the append-only file if somebody has removed it: what is appended to a file
/// without a name is lost with the process.
fn look_at_disk(shared: &Storage) {
    let (aof, now) = (&shared.aof, steady_ms());
    if now < aof.look_at_ms.load(Relaxed) || shared.snapshots.running().is_some() {
        return;
    }
    aof.look_at_ms.store(now + LOOK_MS, Relaxed);
    // While the disk is slow, its writer has it.
    let directory = aof.running.lock().as_ref().map(|running| Arc::clone(&running.directory));
    let Some(directory) = directory.as_ref().and_then(|directory| directory.try_lock()) else { return };
    let free = directory.folder().and_then(|folder| folder.free_bytes()).ok();
    *aof.free_space.lock() = free.map(|free| (free, aof.figures.size()));
    let is_gone = !aof.is_rewrite_scheduled() && directory.is_gone();
    drop(directory);
    if is_gone {
        tracing::error!("The files of the append-only file are gone: all data are written again");
        aof.schedule_rewrite_at_once();
    }
}

/// Switches the log on (CONFIG SET appendonly yes): a rewrite begins, from whose cut on changes are written. If another
/// snapshot runs, the rewrite begins after it.
///
/// # Errors
/// When it cannot begin; everything is as before then.
#[expect(clippy::result_unit_err, reason = "the reason is logged")]
pub fn enable(shared: &Arc<Storage>) -> Result<(), ()> {
    // Replies do not wait for a file without a base.
    shared.recovery.revoke().map_err(|error| tracing::error!("Can't begin the append-only file: {error}"))?;
    let directory = shared
        .aof
        .open_locked(shared)
        .map_err(|error| tracing::error!("Can't open the append-only file: {error}"))?;
    let directory = Arc::new(Mutex::new(directory));
    *shared.aof.running.lock() = Some(ActiveAof { directory, appender: None, awaits_base: true });
    match begin(shared) {
        Ok(_) => Ok(()),
        Err(RewriteStartError::Busy(_)) => {
            tracing::info!(
                "AOF was enabled but there is already another background operation. The rewrite begins after it"
            );
            shared.aof.schedule_rewrite();
            Ok(())
        }
        Err(RewriteStartError::Failed) => {
            *shared.aof.running.lock() = None;
            shared.aof.scheduled.store(false, Relaxed);
            Err(())
        }
    }
}

/// Switches the log on again where a full sync had to switch it off. That is tried until it succeeds: meanwhile nothing counts
/// as safe.
pub fn resume(shared: &Arc<Storage>) {
    let aof = &shared.aof;
    let is_wanted = shared.values().appendonly && !aof.is_on();
    let due = if is_wanted && enable(shared).is_err() { steady_ms() + RESUME_MS } else { 0 };
    if due != 0 && aof.resume_at_ms.load(Relaxed) == 0 {
        tracing::error!("The append-only file could not be begun again; it is tried every second");
    }
    aof.resume_at_ms.store(due, Relaxed);
}

fn resume_if_due(shared: &Arc<Storage>) {
    let aof = &shared.aof;
    if aof.resume_at_ms.load(Relaxed) != 0 {
        // Another full sync ends this first, or finds the log on and switches it off.
        let _resuming = aof.resuming.lock();
        let due = aof.resume_at_ms.load(Relaxed);
        if due != 0 && steady_ms() >= due {
            resume(shared);
        }
    }
}

/// Switches the log off. What was committed is in the file when this returns.
pub fn disable(shared: &Storage) {
    let _resuming = shared.aof.resuming.lock();
    shared.aof.stop(shared);
    shared.aof.scheduled.store(false, Relaxed);
    shared.aof.resume_at_ms.store(0, Relaxed);
    if shared.snapshots.running().is_some_and(|running| running.purpose == Purpose::Rewrite) {
        shared.snapshots.cancel();
    }
    // Whoever waits for this file waits in vain.
    shared.lineage.synced();
}

/// Like `disable`. Returns true if the files were being written and have all data, so that commands can be added to them.
pub fn suspend(shared: &Storage) -> bool {
    let aof = &shared.aof;
    let was_whole = aof.is_on() && !aof.awaits_base() && !aof.is_rewrite_scheduled();
    disable(shared);
    was_whole && aof.figures.doubted.load(Relaxed) == 0
}
