//! Statistics of the workers for INFO: wake-ups, reads, writes and busy time.

use crate::process::{CpuSeconds, cpu_seconds_of, thread_id};
use redoubt_locks::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::runtime::RuntimeMetrics;

/// I/O counters and runtime metrics of one worker thread, which alone writes them.
pub struct WorkerActivity {
    reads: AtomicU64,
    writes: AtomicU64,
    /// Buffers of replies that a quiet connection gave back, and that one needed again.
    buffers: [AtomicU64; 2],
    metrics: RuntimeMetrics,
    /// The thread's number in the system, where it has one.
    thread: Option<i32>,
}

/// The I/O, buffer and busy-time counters of all workers, summed up since the start, for INFO.
#[derive(Clone, Copy, Debug, Default)]
pub struct ActivityTotals {
    /// Reads from sockets.
    pub reads: u64,
    /// Writes to sockets.
    pub writes: u64,
    /// Buffers that connections have released.
    pub buffers_given_back: u64,
    /// Buffers that connections have acquired.
    pub buffers_taken: u64,
    /// Number of times that a worker became idle and waited.
    pub cycles: u64,
    /// Time between those waits, microseconds.
    pub busy_micros: u64,
}

/// The activity counters of all workers.
#[derive(Default)]
pub struct Activities(RwLock<Vec<Arc<WorkerActivity>>>);

/// Increments a counter that has a single writer.
fn count(counter: &AtomicU64) {
    counter.store(counter.load(Relaxed) + 1, Relaxed);
}

impl WorkerActivity {
    /// Creates the counters of the calling worker thread, which has this runtime.
    pub fn new(metrics: RuntimeMetrics) -> WorkerActivity {
        let thread = thread_id();
        WorkerActivity {
            reads: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            buffers: Default::default(),
            metrics,
            thread,
        }
    }

    /// Processor time that the worker has used, where the system tells.
    pub fn cpu(&self) -> Option<CpuSeconds> {
        cpu_seconds_of(self.thread?)
    }

    /// Counts a read from a socket.
    #[inline]
    pub fn has_read(&self) {
        count(&self.reads);
    }

    /// Counts a write to a socket.
    #[inline]
    pub fn has_written(&self) {
        count(&self.writes);
    }

    /// Counts a buffer that a connection has released.
    #[inline]
    pub fn gave_buffer_back(&self) {
        count(&self.buffers[0]);
    }

    /// Counts a buffer that a connection has acquired.
    #[inline]
    pub fn took_buffer(&self) {
        count(&self.buffers[1]);
    }
}

impl Activities {
    /// Registers the counters of a worker.
    pub fn add(&self, worker: Arc<WorkerActivity>) {
        self.0.write().push(worker);
    }

    /// Returns the counters of the first worker, which stands for Redis's main thread.
    #[inline]
    pub fn first(&self) -> Option<Arc<WorkerActivity>> {
        self.0.read().first().cloned()
    }

    /// Sums the counters of all workers, or of all but the first.
    pub fn totals(&self, but_first: bool) -> ActivityTotals {
        let workers = self.0.read();
        workers.iter().skip(usize::from(but_first)).fold(ActivityTotals::default(), |totals, worker| {
            let busy = worker.metrics.worker_total_busy_duration(0).as_micros();
            ActivityTotals {
                reads: totals.reads + worker.reads.load(Relaxed),
                writes: totals.writes + worker.writes.load(Relaxed),
                buffers_given_back: totals.buffers_given_back + worker.buffers[0].load(Relaxed),
                buffers_taken: totals.buffers_taken + worker.buffers[1].load(Relaxed),
                cycles: totals.cycles + worker.metrics.worker_park_count(0),
                busy_micros: totals.busy_micros + u64::try_from(busy).unwrap_or(u64::MAX),
            }
        })
    }
}
