//! Values that a thread in the background drops, so that no client waits for it.

use crate::data::memory::Memory;
use redoubt_store::Garbage;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::Release};
use std::sync::mpsc::Sender;

/// Counters of the lazy-free thread: the objects and databases that wait to be freed, and the objects that it has freed.
#[derive(Debug, Default)]
pub struct LazyFreed {
    /// Objects waiting for it.
    pub pending: AtomicU64,
    /// Objects it has dropped.
    pub done: AtomicU64,
    /// Flushed databases waiting for it.
    pub databases: AtomicU64,
}

impl LazyFreed {
    /// Drops the garbage and updates the counters.
    pub fn free(&self, garbage: Garbage) {
        self.free_by(garbage, drop);
    }

    /// Frees garbage on a thread that does not report its memory use, and credits the freed bytes to `memory` before
    /// the `databases` counter goes down.
    pub fn free_counted(&self, garbage: Garbage, memory: &Memory) {
        self.free_by(garbage, |garbage| memory.credit_freed(|| drop(garbage)));
    }

    fn free_by(&self, garbage: Garbage, free: impl FnOnce(Garbage)) {
        let (objects, databases) = (garbage.objects(), databases_in(&garbage));
        free(garbage);
        self.databases.fetch_sub(databases, Release);
        self.pending.fetch_sub(objects, Relaxed);
        self.done.fetch_add(objects, Relaxed);
    }
}

fn databases_in(garbage: &Garbage) -> u64 {
    u64::from(matches!(garbage, Garbage::Tables(_)))
}

/// Queue of values for the lazy-free thread to drop.
#[derive(Debug)]
pub(crate) struct LazyFreeQueue {
    thread: Sender<Garbage>,
    freed: Arc<LazyFreed>,
}

impl LazyFreeQueue {
    pub(crate) fn new(thread: Sender<Garbage>) -> LazyFreeQueue {
        LazyFreeQueue { thread, freed: Arc::default() }
    }

    /// Returns the counters of the lazy-free thread, for INFO.
    pub(crate) fn freed(&self) -> &Arc<LazyFreed> {
        &self.freed
    }

    pub(crate) fn add(&self, garbage: Garbage) {
        self.freed.pending.fetch_add(garbage.objects(), Relaxed);
        self.freed.databases.fetch_add(databases_in(&garbage), Relaxed);
        if let Err(rejected) = self.thread.send(garbage) {
            // Without the background thread (the server stops) it is dropped here.
            self.freed.free(rejected.0);
        }
    }
}
