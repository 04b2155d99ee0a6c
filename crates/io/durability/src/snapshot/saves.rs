//! Saving to the file `dbfilename`: what INFO says of it, `save` rules, what its failure means for writes.

use super::file::{FileTarget, SaveTrigger};
use super::shard_queue::QueuedSnapshot;
use super::{Busy, Format, Purpose, SnapshotError, Ticket};
use crate::Storage;
use crate::{AppendPosition, BASE_FIELD, BESIDE_FIELD};
use redoubt_clock::{steady_ms, unix_ms};
use redoubt_config::Values;
use redoubt_locks::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};

/// Seconds before a save that failed is tried again.
const RETRY_SECONDS: i64 = 5;

/// The two conditions under which saves stop writes. The refusal changes under their lock, so a client who is told of a
/// failure also meets the refusal.
#[derive(Debug, Default)]
struct SaveFailure {
    /// The last save failed.
    failed: bool,
    /// There are `save` rules, and `stop-writes-on-bgsave-error` is on.
    stops_writes: bool,
}

/// The state of saves to the file `dbfilename`: times, counts and outcome of past saves, and whether one is scheduled.
#[derive(Debug)]
pub struct Saves {
    /// Unix time of the last save that succeeded, seconds; at first, of the start.
    last: AtomicI64,
    failure: Mutex<SaveFailure>,
    /// Seconds the last background save took; -1: there was none.
    took: AtomicI64,
    /// Saves that were begun, and that succeeded.
    count: AtomicU64,
    successes: AtomicU64,
    /// Changes the last save has in it, of those counted since the start.
    saved_changes: AtomicU64,
    /// The run and the offset of the log at the last save.
    saved_at: Mutex<(u64, u64)>,
    /// End of the last successful save (at first, the server's start) and start of the last attempt, by `steady_ms`.
    last_ms: AtomicI64,
    tried_ms: AtomicI64,
    /// A save is to begin when it can.
    scheduled: AtomicBool,
}

impl Default for Saves {
    fn default() -> Saves {
        Saves {
            last: AtomicI64::new(unix_ms() / 1000),
            failure: Mutex::default(),
            took: AtomicI64::new(-1),
            count: AtomicU64::new(0),
            successes: AtomicU64::new(0),
            saved_changes: AtomicU64::new(0),
            saved_at: Mutex::default(),
            last_ms: AtomicI64::new(steady_ms()),
            tried_ms: AtomicI64::new(0),
            scheduled: AtomicBool::new(false),
        }
    }
}

impl Saves {
    /// Unix time of the last save that succeeded, seconds; at first, of the start.
    pub fn last(&self) -> i64 {
        self.last.load(Relaxed)
    }

    /// True if the last save failed.
    pub fn has_failed(&self) -> bool {
        self.failure.lock().failed
    }

    /// Seconds that the last background save took; -1: there was none.
    pub fn took_seconds(&self) -> i64 {
        self.took.load(Relaxed)
    }

    /// Saves that were begun.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    pub(crate) fn saved_offset(&self) -> u64 {
        self.saved_at.lock().1
    }

    /// True if the last save has the present run of the log up to this offset.
    pub(crate) fn reaches(&self, shared: &Storage, offset: u64) -> bool {
        let (run, saved) = *self.saved_at.lock();
        run == shared.log.run() && saved >= offset
    }

    pub(super) fn succeeded(&self) -> u64 {
        self.successes.load(Relaxed)
    }

    /// Returns the number of changes to the data since the last save.
    pub fn changes(&self, shared: &Storage) -> u64 {
        shared.stats.dirty().saturating_sub(self.saved_changes.load(Relaxed))
    }

    /// Schedules a save, which begins as soon as no other snapshot runs.
    pub fn schedule(&self) {
        self.scheduled.store(true, Relaxed);
    }

    /// Cancels a scheduled save. Returns true if one was scheduled.
    pub fn unschedule(&self) -> bool {
        self.scheduled.swap(false, Relaxed)
    }

    pub(super) fn ended(
        &self,
        shared: &Storage,
        trigger: SaveTrigger,
        (dirty, offset): (u64, u64),
        seconds: u64,
        outcome: &Result<(), SnapshotError>,
    ) {
        let background = trigger == SaveTrigger::Background;
        if background {
            self.took.store(seconds as i64, Relaxed);
        }
        match outcome {
            Ok(()) => {
                self.change_failure(shared, |failure| failure.failed = false);
                self.last.store(unix_ms() / 1000, Relaxed);
                self.last_ms.store(steady_ms(), Relaxed);
                self.saved_changes.store(dirty, Relaxed);
                *self.saved_at.lock() = (shared.log.run(), offset);
                self.successes.fetch_add(1, Relaxed);
                if background {
                    tracing::info!("Background saving terminated with success");
                }
            }
            // Who cancels it knows.
            Err(SnapshotError::Cancelled) => {}
            Err(_) if background => {
                self.change_failure(shared, |failure| failure.failed = true);
                tracing::warn!("Background saving error");
            }
            Err(_) => {}
        }
    }

    /// Starts or stops refusing writes: they are refused if the last save failed, there are `save` rules, and
    /// `stop-writes-on-bgsave-error` is on.
    pub(crate) fn update_write_refusal(&self, shared: &Storage, values: &Values) {
        let refuses = values.snapshot.stop_writes_on_bgsave_error && !values.snapshot.save.is_empty();
        self.change_failure(shared, |failure| failure.stops_writes = refuses);
    }

    fn change_failure(&self, shared: &Storage, change: impl FnOnce(&mut SaveFailure)) {
        let mut failure = self.failure.lock();
        change(&mut failure);
        shared.refusal.set_snapshot(failure.failed && failure.stops_writes);
    }

    /// Starts a background save if a `save` rule is due, a save was scheduled, or the last one has failed. Gives up a snapshot of any
    /// purpose that has stalled while writes wait for it.
    pub fn look(&self, shared: &Arc<Storage>, values: &Values) {
        shared.snapshots.look_for_stall(shared);
        // What is half loaded must not take the place of the file it comes from.
        let unready = !shared.lineage.is_whole(shared) || shared.snapshots.is_ending();
        if unready || shared.snapshots.running().is_some() {
            return;
        }
        let seconds_since = |moment: &AtomicI64| (steady_ms() - moment.load(Relaxed)) / 1000;
        if self.has_failed() && seconds_since(&self.tried_ms) <= RETRY_SECONDS {
            return;
        }
        let changes = self.changes(shared);
        let since = seconds_since(&self.last_ms);
        let due = values.snapshot.save.iter().find(|(seconds, least)| changes >= *least && since > *seconds);
        let due = due.filter(|_| shared.snapshots.shard_queue.may_begin(QueuedSnapshot::Save, steady_ms()));
        if let Some((seconds, least)) = due {
            tracing::info!("{least} changes in {seconds} seconds. Saving...");
        }
        // With `save` rules, writes may be refused until a failed save has been repeated.
        let repeats = self.has_failed() && !values.snapshot.save.is_empty();
        if (due.is_some() || repeats || self.scheduled.load(Relaxed)) && save_in_background(shared).is_ok() {
            self.scheduled.store(false, Relaxed);
        }
    }
}

fn begin(shared: &Arc<Storage>, trigger: SaveTrigger) -> Result<Ticket, Busy> {
    let values = shared.values();
    let options = values.snapshot.options();
    let target = Box::new(FileTarget::new(shared, trigger));
    let of_cut = Arc::clone(shared);
    // The file only grows, so this is true at the cut too.
    let mark = shared.aof.mark(shared);
    let aux = move |offset| {
        let mut aux = of_cut.lineage.describe_saved(&of_cut, offset);
        aux.push(("aof-base".to_owned(), "0".to_owned()));
        if let Some((mark, base)) = mark {
            aux.extend(base.map(|base| (BASE_FIELD.to_owned(), base)));
            // Without a base file it is no data yet, and what is in the folder is older.
            let is_written = of_cut.aof.is_on() && !of_cut.aof.awaits_base();
            let beside = if is_written { AppendPosition::Written(mark) } else { AppendPosition::Idle(mark) };
            aux.push((BESIDE_FIELD.to_owned(), beside.to_string()));
        }
        aux
    };
    let ticket = shared.snapshots.start(shared, Format::Rdb(options), aux, vec![target])?;
    let saves = &shared.snapshots.saves;
    saves.count.fetch_add(u64::from(trigger != SaveTrigger::Flush), Relaxed);
    saves.tried_ms.store(steady_ms(), Relaxed);
    Ok(ticket)
}

/// Begins to save to the file.
///
/// # Errors
/// While another snapshot runs.
pub fn save_in_background(shared: &Arc<Storage>) -> Result<Ticket, Busy> {
    let ticket = begin(shared, SaveTrigger::Background)?;
    tracing::info!("Background saving started");
    Ok(ticket)
}

/// Brings the snapshot file in line after FLUSHALL. Cancels a running save, which would bring the data back. If there
/// are `save` rules, saves the empty data before returning, or schedules that if another snapshot runs. Must not be
/// called while partitions are held.
pub fn emptied(shared: &Arc<Storage>) {
    let snapshots = &shared.snapshots;
    // What is half loaded must not take the place of the file it comes from.
    if !shared.lineage.is_whole(shared) {
        return;
    }
    snapshots.cancel_save();
    while !shared.values().snapshot.save.is_empty() {
        match begin(shared, SaveTrigger::Flush) {
            Ok(ticket) => return snapshots.wait(ticket),
            Err(Busy(Purpose::Save)) => {
                snapshots.cancel_save();
                snapshots.wait_for_running();
            }
            Err(_) => return snapshots.saves.schedule(),
        }
    }
}

/// Saves to the file and returns when that is done. A snapshot for something else is waited for. The caller must not
/// hold a partition.
///
/// # Errors
/// While a save is running already, and when it failed, which has been logged.
pub fn save(shared: &Arc<Storage>) -> Result<(), Option<Busy>> {
    loop {
        let before = shared.snapshots.saves.succeeded();
        match begin(shared, SaveTrigger::Foreground) {
            Ok(ticket) => {
                shared.snapshots.wait(ticket);
                let saved = shared.snapshots.saves.succeeded() != before;
                return if saved { Ok(()) } else { Err(None) };
            }
            Err(Busy(Purpose::Save)) => return Err(Some(Busy(Purpose::Save))),
            Err(_) => shared.snapshots.wait_for_running(),
        }
    }
}
