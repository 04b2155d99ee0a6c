//! The log's table of the outcomes of forwarded calls (docs/decisions/0053-exactly-once.md).

use super::Log;
use crate::data::memory::Buffers;
use redoubt_replication::{OutcomeInquiry, OutcomeTable};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The table, and the counter that keeps its memory out of `maxmemory`.
#[derive(Default)]
pub(super) struct LoggedOutcomes {
    pub(super) table: OutcomeTable,
    buffers: Arc<Buffers>,
    reported: usize,
}

impl LoggedOutcomes {
    #[inline]
    pub(super) fn report_memory(&mut self) {
        let bytes = self.table.memory();
        if bytes != self.reported {
            // The sum wraps to a subtraction if the table has shrunk.
            self.buffers.copies.fetch_add(bytes.wrapping_sub(self.reported), Relaxed);
            self.reported = bytes;
        }
    }
}

impl Log {
    /// Creates an empty log that reports its memory to these counters.
    pub(crate) fn reporting_to(buffers: &Arc<Buffers>) -> Log {
        let log = Log::default();
        log.inner.lock().outcomes.buffers = Arc::clone(buffers);
        log
    }

    /// Returns the table's answer to an inquiry. The answer holds once the log is committed up to its present end.
    #[doc(hidden)]
    pub fn outcomes(&self, inquiry: &OutcomeInquiry) -> Option<Vec<u8>> {
        self.inner.lock().outcomes.table.answer(inquiry)
    }

    /// Returns a number that changes with each turn of the table, and the bytes of its replies.
    #[doc(hidden)]
    pub fn outcome_figures(&self) -> (u64, usize) {
        let table = &self.inner.lock().outcomes.table;
        (table.turns(), table.memory())
    }

    /// Ends a turn of the table, so that it forgets the sessions that have long been quiet.
    #[doc(hidden)]
    pub fn age_outcomes(&self) {
        let forgotten = self.inner.lock().outcomes.table.end_turn();
        drop(forgotten);
        self.inner.lock().outcomes.report_memory();
    }
}
