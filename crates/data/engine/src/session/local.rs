//! Per-thread state that is kept between batches of requests.

use crate::core::Core;
use bytes::Bytes;
use redoubt_commands::Args;
use redoubt_commands::table::Command;
use redoubt_config::Values;
use redoubt_store::Key;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Requests parsed ahead, so that their memory can be fetched while others run.
pub const BATCH: usize = 32;

/// A request of a batch, with its command and key looked up before the batch runs.
pub struct PlannedRequest<'a> {
    pub(crate) args: Args<'a>,
    pub(crate) command: Option<&'static Command>,
    /// The key of a single-key command.
    pub(crate) key: Option<Key<'a>>,
}

/// State that the sessions of one worker thread share without locks: cached settings, random generator, clock and buffers.
pub struct WorkerLocal {
    /// Number of the worker.
    pub index: usize,
    /// Settings as of `generation`.
    pub values: Arc<Values>,
    /// Value of `Core::generation` at the last refresh; see `Core::renew`.
    pub(crate) generation: u64,
    pub(crate) rng: fastrand::Rng,
    /// Memory of the argument vector, kept between batches; always empty here.
    pub words: Vec<&'static [u8]>,
    /// The request that is about to run, if it is a long one: the value of a string may stay in its buffer.
    pub request: Option<Bytes>,
    /// The same for the plans of a batch.
    pub(crate) plans: Vec<PlannedRequest<'static>>,
    /// Reads the processor's time stamp counter where it can.
    pub clock: quanta::Clock,
    /// Its ticks in a millisecond.
    pub(crate) millisecond: u64,
}

impl WorkerLocal {
    /// Creates the state for the worker, or other thread that runs requests, with this index.
    pub fn new(index: usize, core: &Core) -> WorkerLocal {
        #[cfg(debug_assertions)]
        crate::commit::stages::yield_if_asked();
        let clock = quanta::Clock::new();
        let ticks = 1 << 40;
        let millisecond = u128::from(ticks) * 1_000_000 / u128::from(clock.delta_as_nanos(0, ticks).max(1));
        WorkerLocal {
            index,
            values: core.values(),
            generation: core.generation.load(Relaxed),
            rng: fastrand::Rng::new(),
            words: Vec::new(),
            request: None,
            plans: Vec::new(),
            clock,
            millisecond: millisecond as u64,
        }
    }

    /// Takes over settings changed since the last batch.
    #[inline]
    pub fn refresh(&mut self, core: &Core) {
        let generation = core.generation.load(Relaxed);
        if generation != self.generation {
            self.generation = generation;
            self.values = core.values();
        }
    }
}

/// Clears a vector and reuses its allocation for elements of the same size with another lifetime.
pub fn recycled<A, B>(mut vec: Vec<A>) -> Vec<B> {
    vec.clear();
    vec.into_iter().map(|_| unreachable!("it was cleared")).collect()
}
