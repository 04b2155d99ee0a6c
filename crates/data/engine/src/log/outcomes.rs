//! The log's table of the outcomes of forwarded calls (docs/decisions/0053-exactly-once.md).

use super::Log;
use crate::data::memory::Buffers;
use redoubt_replication::{OutcomeInquiry, OutcomeTable};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

/// The turns and the memory of the table, for readers that must not wait while a large value is appended.
#[derive(Default)]
pub(super) struct OutcomeFigures {
    turns: AtomicU64,
    bytes: AtomicUsize,
}

/// The table, and the counter that keeps its memory out of `maxmemory`.
#[derive(Default)]
pub(super) struct LoggedOutcomes {
    pub(super) table: OutcomeTable,
    buffers: Arc<Buffers>,
    figures: Arc<OutcomeFigures>,
}

impl LoggedOutcomes {
    /// Publishes the table's figures, if they have changed.
    #[inline]
    pub(super) fn report(&self) {
        let (bytes, figures) = (self.table.memory(), &self.figures);
        if (bytes, self.table.turns()) != (figures.bytes.load(Relaxed), figures.turns.load(Relaxed)) {
            figures.turns.store(self.table.turns(), Relaxed);
            // The sum wraps to a subtraction if the table has shrunk.
            self.buffers.copies.fetch_add(bytes.wrapping_sub(figures.bytes.swap(bytes, Relaxed)), Relaxed);
        }
    }
}

impl Log {
    /// Creates an empty log that reports its memory to these counters.
    pub(crate) fn reporting_to(buffers: &Arc<Buffers>) -> Log {
        let log = Log::default();
        let (buffers, figures) = (Arc::clone(buffers), Arc::clone(&log.outcome_figures));
        let mut inner = log.inner.lock();
        inner.outcomes = LoggedOutcomes { table: OutcomeTable::default(), buffers, figures };
        inner.hands_copies = Arc::clone(&log.hands_copies);
        drop(inner);
        log
    }

    /// Returns the table's answer to an inquiry. The answer holds once the log is committed up to its present end.
    pub fn outcomes(&self, inquiry: &OutcomeInquiry) -> Option<Vec<u8>> {
        self.inner.lock().outcomes.table.answer(inquiry)
    }

    /// Returns a number that changes with each turn of the table, and the bytes of its replies.
    pub fn outcome_figures(&self) -> (u64, usize) {
        (self.outcome_figures.turns.load(Relaxed), self.outcome_figures.bytes.load(Relaxed))
    }

    /// Ends a turn of the table, so that it forgets the sessions that have long been quiet.
    pub fn age_outcomes(&self) {
        let forgotten = self.inner.lock().outcomes.table.end_turn();
        drop(forgotten);
        self.inner.lock().outcomes.report();
    }
}
