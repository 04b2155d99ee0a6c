//! Snapshots while the server goes on: a thread walks a cut (`redoubt_store::CutWalk`) and hands what it saves to one or
//! more targets: a file, the base of an append-only file, replicas.

mod file;
mod kept;
mod run;
mod saves;
pub(crate) mod shard_queue;
mod shutdown_state;
mod sink;
mod staging;
mod stall;

pub(crate) use kept::{FOLDER as KEPT_FOLDER, KeptSnapshots};
pub use redoubt_engine::client::job::BackgroundJob as Errand;
pub(crate) use run::any_field_expires;
pub use saves::emptied;
pub use saves::{Saves, save, save_in_background};

pub use super::replication_metadata::Aux;
use crate::Storage;
use redoubt_clock::steady_ms;
use redoubt_locks::{Condvar, Mutex};
use redoubt_persistence::rdb;
use shutdown_state::ShutdownState;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Output format of a snapshot.
#[derive(Clone, Copy, Debug)]
pub enum Format {
    /// An RDB file, whole.
    Rdb(rdb::Options),
    /// An RDB file that old versions read too, if nothing in the data needs a newer one: version 12 if fields of hashes
    /// expire, else 10.
    Portable,
    /// As `Portable` for Valkey 9, which has a version of its own for expiries of fields and reads no other.
    ForValkey,
    /// The commands that make the data.
    Commands,
}

/// Purpose of a snapshot, as distinguished by INFO and the commands that start one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A file that was asked for: BGSAVE, SAVE, `save` rules, SHUTDOWN.
    Save,
    /// The base of an append-only file.
    Rewrite,
    /// A replica's first copy, or anything else.
    Copy,
}

/// Reason why a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The snapshot was cancelled.
    #[error("cancelled")]
    Cancelled,
    /// The target could not be written.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// A key does not fit the format.
    #[error("{0}")]
    Format(String),
}

/// Error: another snapshot is already running. Holds the purpose of that snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Busy(pub Purpose);

/// Receives the bytes of a snapshot. All calls except those of `Snapshots::start` come from the snapshot's thread.
pub trait Target: Send {
    /// Returns the purpose of the snapshot.
    fn purpose(&self) -> Purpose {
        Purpose::Copy
    }

    /// Notifies the target of the snapshot's point in time: it has all effects before `offset` of the log, and none
    /// after. Called while all partitions are held, so it must only take note.
    fn cut(&mut self, offset: u64);

    /// Returns the names of the keys to save, in any database, for a target that wants nothing else and is the only one. Called after
    /// `cut`.
    fn only_keys(&self) -> Option<Box<dyn Iterator<Item = &[u8]> + '_>> {
        None
    }

    /// Writes the next bytes of the snapshot to the target. May block. After an error only `end` is called.
    ///
    /// # Errors
    /// When it cannot take them.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Called once when the snapshot is complete or has failed.
    fn end(self: Box<Self>, outcome: Result<(), SnapshotError>);
}

/// The serial number of one snapshot of this process, for waiting until it has made its cut or has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(u64);

/// Purpose and progress of the snapshot that is being written.
#[derive(Clone, Copy, Debug)]
pub struct RunningSnapshot {
    /// Purpose of the snapshot.
    pub purpose: Purpose,
    /// Start of the snapshot.
    pub started: Instant,
    /// Keys that are saved, and keys there were.
    pub keys: (u64, u64),
    /// Bytes that the snapshot keeps in memory, now and at most.
    pub staged: (u64, u64),
}

/// The purpose and start of the running snapshot, and the numbers of the last snapshots that began, made their cut and
/// ended.
#[derive(Default)]
struct SnapshotsState {
    running: Option<(Purpose, Instant)>,
    begun: u64,
    cut: u64,
    ended: u64,
}

/// Format, auxiliary fields and targets of a requested snapshot.
struct SnapshotJob {
    format: Format,
    aux: Box<dyn FnOnce(u64) -> Aux + Send>,
    targets: Vec<Box<dyn Target>>,
}

/// The snapshot state of a server: the progress and cancellation of the one snapshot that may run at a time, and the
/// state of RDB saves, periodic snapshots and shutdown.
#[derive(Default)]
pub struct Snapshots {
    state: Mutex<SnapshotsState>,
    changed: Condvar,
    cancelled: AtomicBool,
    /// True if urgent work waits for the end of the running snapshot.
    is_turn_wanted: AtomicBool,
    keys_saved: AtomicU64,
    keys_total: AtomicU64,
    staged: AtomicU64,
    staged_peak: AtomicU64,
    stall: stall::StallWatch,
    /// State of saves to the file `dbfilename`.
    pub saves: Saves,
    /// State of the periodic snapshots kept beside that file.
    pub kept: KeptSnapshots,
    /// The end of the server, if it has begun.
    pub ending: ShutdownState,
    pub(crate) shard_queue: shard_queue::ShardSnapshotQueue,
}

impl Snapshots {
    /// Takes the places of the shard's other nodes in the queue for automatic snapshots, and returns this node's; 0 is none. Each comes
    /// with true if its node wins a tie. `settle`: the time in which the nodes learn of each other's places.
    pub fn exchange_places(&self, others: Vec<(u64, bool)>, settle: Duration) -> u64 {
        self.shard_queue.exchange(steady_ms(), self.running().is_some(), others, settle.as_millis() as i64)
    }

    /// Begins a snapshot for these targets. `aux` is asked at the cut, with the log's offset there; for commands it is
    /// not used. Nothing of the targets was called if one is running.
    ///
    /// # Errors
    /// While another snapshot runs.
    pub fn start(
        &self,
        shared: &Arc<Storage>,
        format: Format,
        aux: impl FnOnce(u64) -> Aux + Send + 'static,
        targets: Vec<Box<dyn Target>>,
    ) -> Result<Ticket, Busy> {
        let turn = self.try_turn(targets.first().map_or(Purpose::Copy, |target| target.purpose()))?;
        Ok(turn.start(shared, format, aux, targets))
    }

    /// Returns the right to begin a snapshot, unless one runs.
    pub(crate) fn try_turn(&self, purpose: Purpose) -> Result<SnapshotTurn<'_>, Busy> {
        let mut state = self.state.lock();
        match state.running {
            Some((running, _)) => Err(Busy(running)),
            None => Ok(self.begin_turn(&mut state, purpose)),
        }
    }

    /// Waits at most `within` until no snapshot runs, and returns the right to begin the next one, whose purpose is `Copy`.
    pub fn take_turn(&self, within: Duration) -> Option<SnapshotTurn<'_>> {
        let mut state = self.state.lock();
        self.want_turn();
        self.changed.wait_while_for(&mut state, |state| state.running.is_some(), within);
        state.running.is_none().then(|| self.begin_turn(&mut state, Purpose::Copy))
    }

    fn begin_turn(&self, state: &mut SnapshotsState, purpose: Purpose) -> SnapshotTurn<'_> {
        state.running = Some((purpose, Instant::now()));
        state.begun += 1;
        self.cancelled.store(false, Relaxed);
        self.is_turn_wanted.store(false, Relaxed);
        self.staged_peak.store(0, Relaxed);
        SnapshotTurn { guard: SnapshotGuard(self), ticket: Ticket(state.begun) }
    }

    /// Returns the purpose, start time and progress of the running snapshot, or `None` if none runs.
    pub fn running(&self) -> Option<RunningSnapshot> {
        let (purpose, started) = self.state.lock().running?;
        let keys = (self.keys_saved.load(Relaxed), self.keys_total.load(Relaxed));
        let staged = (self.staged.load(Relaxed), self.staged_peak.load(Relaxed));
        Some(RunningSnapshot { purpose, started, keys, staged })
    }

    /// Ends the running snapshot early; its targets get `Cancelled`.
    pub fn cancel(&self) {
        self.cancelled.store(true, Relaxed);
    }

    /// Notes that work which keeps the data safe waits for the running snapshot. A backup then ends, since its client sets its pace.
    pub fn want_turn(&self) {
        self.is_turn_wanted.store(true, Relaxed);
    }

    /// True if the running snapshot is cancelled, or `want_turn` was called since it began.
    pub fn is_turn_wanted(&self) -> bool {
        self.is_turn_wanted.load(Relaxed) || self.is_cancelled()
    }

    /// Ends a running save early; other snapshots go on. Returns whether there was one.
    pub fn cancel_save(&self) -> bool {
        let state = self.state.lock();
        let saves = state.running.is_some_and(|(purpose, _)| purpose == Purpose::Save);
        if saves {
            self.cancelled.store(true, Relaxed);
        }
        saves
    }

    /// Waits until none runs, and keeps others from beginning while the result lives.
    pub fn reserve(&self) -> impl Drop + '_ {
        let mut state = self.state.lock();
        self.want_turn();
        self.changed.wait_while(&mut state, |state| state.running.is_some());
        state.running = Some((Purpose::Copy, Instant::now()));
        state.begun += 1;
        SnapshotGuard(self)
    }

    /// Waits until the cut of this snapshot is made: what is committed from then on is not in it. The caller must not
    /// hold a partition.
    pub fn wait_for_cut(&self, ticket: Ticket) {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.cut < ticket.0 && state.ended < ticket.0);
    }

    /// Waits until this snapshot is over and another may begin.
    pub fn wait(&self, ticket: Ticket) {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.ended < ticket.0);
    }

    /// Most bytes that the last snapshot has kept in memory.
    pub fn staged_peak(&self) -> u64 {
        self.staged_peak.load(Relaxed)
    }

    /// Waits until no snapshot runs, for at most `within`. Returns false on timeout.
    pub fn wait_until_idle(&self, within: Duration) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| state.running.is_some(), within);
        state.running.is_none()
    }

    /// Waits until what runs now is over.
    pub fn wait_for_running(&self) {
        let begun = Ticket(self.state.lock().begun);
        self.want_turn();
        self.wait(begun);
    }

    /// True while the server is shutting down.
    fn is_ending(&self) -> bool {
        self.ending.is_running()
    }

    /// Returns the milliseconds that a shutdown will still wait for replicas; `None` if it is not waiting.
    pub fn shutdown_in_ms(&self) -> Option<i64> {
        Some((self.ending.waits_until_ms()? - steady_ms()).max(0))
    }

    fn is_cancelled(&self) -> bool {
        // SHUTDOWN ABORT may come just before the last save begins, which clears `cancelled`.
        self.cancelled.load(Relaxed) || (self.ending.is_running() && self.ending.is_aborted())
    }

    fn note_cut(&self, keys: u64) {
        self.keys_total.store(keys, Relaxed);
        let mut state = self.state.lock();
        state.cut = state.begun;
        self.changed.notify_all();
    }

    fn note_progress(&self, saved: u64, staged: usize) {
        self.keys_saved.store(saved, Relaxed);
        self.staged.store(staged as u64, Relaxed);
        self.staged_peak.fetch_max(staged as u64, Relaxed);
    }
}

/// The right to begin a snapshot. No other begins until this is dropped, or its snapshot has ended.
pub struct SnapshotTurn<'s> {
    guard: SnapshotGuard<'s>,
    ticket: Ticket,
}

impl SnapshotTurn<'_> {
    /// Begins the snapshot, as `Snapshots::start` does. If no thread can be started, the caller's thread ends the targets, so it must hold
    /// no lock that they take.
    pub fn start(
        self,
        shared: &Arc<Storage>,
        format: Format,
        aux: impl FnOnce(u64) -> Aux + Send + 'static,
        targets: Vec<Box<dyn Target>>,
    ) -> Ticket {
        let job = Arc::new(Mutex::new(Some(SnapshotJob { format, aux: Box::new(aux), targets })));
        let (theirs, of_thread) = (Arc::clone(shared), Arc::clone(&job));
        let spawned = redoubt_threads::spawn("snapshot", move || {
            let _over = SnapshotGuard(&theirs.snapshots);
            if let Some(job) = of_thread.lock().take() {
                run::run(&theirs, job);
            }
        });
        match spawned {
            // The thread has its own guard.
            Ok(_) => std::mem::forget(self.guard),
            Err(error) => {
                tracing::error!("could not start a thread for a snapshot: {error}");
                let targets = job.lock().take().map_or_else(Vec::new, |job| job.targets);
                targets.into_iter().for_each(|target| target.end(Err(io::Error::from(error.kind()).into())));
            }
        }
        self.ticket
    }
}

/// Guard that marks the snapshot as ended when dropped, even after a panic.
struct SnapshotGuard<'s>(&'s Snapshots);

impl Drop for SnapshotGuard<'_> {
    fn drop(&mut self) {
        let snapshots = self.0;
        snapshots.note_progress(0, 0);
        snapshots.keys_total.store(0, Relaxed);
        let mut state = snapshots.state.lock();
        state.running = None;
        state.ended = state.begun;
        snapshots.changed.notify_all();
    }
}
