//! Chooses the worker that serves the connections of the deployment's replicas. On the worker that writes, a write reaches
//! the replicas, and their acknowledgements reach the waiting replies, without waking another thread.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Batches of other workers in a row after which the connections move. A move costs about as much as one batch.
const BATCHES_BEFORE_MOVE: usize = 64;

/// The index of the worker that feeds the replicas, and the number of batches since it last wrote one itself.
#[derive(Default)]
pub(crate) struct FeedingWorker {
    index: AtomicUsize,
    foreign_batches: AtomicUsize,
}

impl FeedingWorker {
    pub(crate) fn index(&self) -> usize {
        self.index.load(Relaxed)
    }

    /// Records that this worker has written a batch for the replicas.
    pub(crate) fn note_batch(&self, worker: usize) {
        if worker == self.index() || self.foreign_batches.fetch_add(1, Relaxed) >= BATCHES_BEFORE_MOVE {
            self.index.store(worker, Relaxed);
            self.foreign_batches.store(0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_connections_move_only_from_a_worker_that_has_stopped_writing() {
        let feeding = FeedingWorker::default();
        (0..1000).for_each(|batch| feeding.note_batch(batch % 8));
        assert_eq!(feeding.index(), 0);
        (0..=BATCHES_BEFORE_MOVE).for_each(|_| feeding.note_batch(5));
        assert_eq!(feeding.index(), 5);
    }
}
