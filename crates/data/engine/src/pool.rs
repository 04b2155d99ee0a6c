//! The bounded pool of threads for calls that leave their worker, because they take long or wait for one that does.

use redoubt_locks::{Condvar, Mutex, MutexGuard};
use redoubt_store::{CallKind, CallQueue, PartitionSet};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::time::Duration;

/// Threads that stay while there is no work, so that a call goes on even if the system has no more to give.
const THREADS_KEPT: usize = 2;
/// Time without work after which any other thread ends.
const IDLE: Duration = Duration::from_secs(5);

/// A function that runs a call for a while, and returns true if it has to be called again.
pub type PoolJob = Box<dyn FnMut() -> bool + Send>;

/// The state behind the lock of a `CallPool`.
struct PoolState {
    queue: CallQueue<PoolJob>,
    threads: usize,
    is_closed: bool,
    /// By call, the flags that end the reads which have begun.
    reads: BTreeMap<u64, Arc<AtomicBool>>,
}

/// The calls that are not on a worker, and the threads that run them.
pub struct CallPool {
    state: Mutex<PoolState>,
    has_work: Condvar,
    /// True if any partition is claimed. Every call looks at this.
    has_claims: AtomicBool,
    /// Counts the calls of `cancel_reads`, for transactions, which run on their workers.
    cancellations: AtomicU64,
    /// The same for `interrupt_reads`.
    interruptions: AtomicU64,
}

/// A call's place in the pool's queue, which it leaves when this is dropped.
pub struct PoolTicket {
    pool: Arc<CallPool>,
    id: u64,
}

impl PoolTicket {
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Lets `Core::end_long_reads` set this flag.
    pub(crate) fn note_read(&self, cancelled: &Arc<AtomicBool>) {
        self.pool.state.lock().reads.insert(self.id, Arc::clone(cancelled));
    }
}

impl Drop for PoolTicket {
    fn drop(&mut self) {
        self.pool.state.lock().reads.remove(&self.id);
        self.pool.update(|queue| queue.leave(self.id));
    }
}

impl CallPool {
    /// Creates the pool of a server with this many workers. It has no threads yet.
    pub(crate) fn new(workers: usize) -> Arc<CallPool> {
        let state = PoolState {
            queue: CallQueue::new(workers.max(4)),
            threads: 0,
            is_closed: false,
            reads: BTreeMap::new(),
        };
        Arc::new(CallPool {
            state: Mutex::new(state),
            has_work: Condvar::new(),
            has_claims: false.into(),
            cancellations: 0.into(),
            interruptions: 0.into(),
        })
    }

    /// Starts the threads that stay until `Core::request_stop`.
    ///
    /// # Errors
    /// When the system has no thread to give.
    pub fn start(self: &Arc<Self>) -> std::io::Result<()> {
        (0..THREADS_KEPT).try_for_each(|_| self.spawn(&mut self.state.lock()))
    }

    /// Lets the threads end once they have no work.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
        self.has_work.notify_all();
    }

    pub(crate) fn cancellations(&self) -> u64 {
        self.cancellations.load(Relaxed)
    }

    pub(crate) fn interruptions(&self) -> u64 {
        self.interruptions.load(Relaxed)
    }

    /// Ends the long reads with an error.
    pub(crate) fn cancel_reads(&self) {
        self.end_reads(&self.cancellations);
    }

    /// Ends the long reads so that they begin again (`session/restart.rs`).
    pub(crate) fn interrupt_reads(&self) {
        self.end_reads(&self.interruptions);
    }

    fn end_reads(&self, count: &AtomicU64) {
        count.fetch_add(1, SeqCst);
        self.state.lock().reads.values().for_each(|cancelled| cancelled.store(true, SeqCst));
    }

    /// True if a call that cannot begin again has held its partitions since before `tick`. The others may only be waiting for a read.
    pub(crate) fn has_admitted_writes(&self, tick: u64) -> bool {
        let state = self.state.lock();
        state.queue.holders_before(tick).any(|id| !state.reads.contains_key(&id))
    }

    /// Adds a call to the queue.
    pub(crate) fn enter(self: &Arc<Self>, kind: CallKind, partitions: PartitionSet) -> PoolTicket {
        PoolTicket { pool: Arc::clone(self), id: self.update(|queue| queue.enter(kind, partitions)) }
    }

    /// Has the job of the call with this id (`Session::long_call`) run when its turn comes.
    pub fn submit(self: &Arc<Self>, id: u64, job: PoolJob) {
        self.update(|queue| queue.put(id, job));
    }

    /// False if no call has to queue up, whatever its partitions are.
    #[inline]
    pub fn has_claims(&self) -> bool {
        self.has_claims.load(Relaxed)
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&CallQueue<PoolJob>) -> T) -> T {
        read(&self.state.lock().queue)
    }

    /// Changes the queue, and finds a thread for a job that can run afterwards.
    pub(crate) fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut CallQueue<PoolJob>) -> T) -> T {
        let mut state = self.state.lock();
        let outcome = change(&mut state.queue);
        self.has_claims.store(!state.queue.claimed(false).is_empty(), Relaxed);
        self.wake(&mut state);
        outcome
    }

    fn wake(self: &Arc<Self>, state: &mut PoolState) {
        if state.queue.next(usize::MAX).is_none() {
            return;
        }
        self.has_work.notify_one();
        if state.threads < state.queue.running() + THREADS_KEPT
            && let Err(error) = self.spawn(state)
        {
            tracing::debug!("long calls wait for each other, because no thread could be started: {error}");
        }
    }

    fn spawn(self: &Arc<Self>, state: &mut PoolState) -> std::io::Result<()> {
        let pool = Arc::clone(self);
        redoubt_threads::spawn("long-call", move || pool.serve())?;
        state.threads += 1;
        Ok(())
    }

    fn serve(self: Arc<Self>) {
        let mut state = self.state.lock();
        loop {
            let threads = state.threads;
            if let Some((id, kind, mut job)) = state.queue.take(threads) {
                self.wake(&mut state);
                // A job that has ended or panicked is dropped without the lock, which its ticket takes.
                let run = move || catch_unwind(AssertUnwindSafe(&mut job)).unwrap_or(false).then_some(job);
                let unfinished = MutexGuard::unlocked(&mut state, run);
                state.queue.end_run(kind);
                unfinished.into_iter().for_each(|job| state.queue.put(id, job));
            } else if (state.is_closed && state.queue.next(usize::MAX).is_none())
                || (self.has_work.wait_for(&mut state, IDLE).timed_out()
                    && state.threads > state.queue.running() + THREADS_KEPT)
            {
                state.threads -= 1;
                return;
            }
        }
    }
}
