//! The limits of a search, and the memory and time that it takes for the values that it loads and computes.

use crate::datum::Datum;
use crate::error::{Result, SearchError, refusal};
use redoubt_budget::{CallBudget, Exceeded};
use std::cell::Cell;
use std::cmp::Ordering;

/// Estimated work between two looks at the clock, nanoseconds.
const LOOK_EVERY_NS: u64 = 50_000;
/// Estimated time for one comparison of a sort, nanoseconds.
const COMPARE_NS: u64 = 30;

/// The limits that the server gives a search: the time and hidden slots that decide which documents are visible, a
/// clock, the work budget and the number of threads.
#[derive(Clone, Copy)]
pub struct SearchScope<'a> {
    /// Unix ms. Documents that have expired by then are not found.
    pub now_ms: i64,
    /// Tells if a hash slot belongs to another server. Documents in such slots are not found.
    pub is_hidden: &'a (dyn Fn(u16) -> bool + Sync),
    /// Returns the milliseconds since the command began.
    pub elapsed_ms: &'a (dyn Fn() -> f64 + Sync),
    /// Tells if nobody waits for the result any more. The search then ends with `SearchError::OverBudget`.
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
    /// Bytes that the values of the search may take (`maxmemory-per-call`).
    pub bytes_max: usize,
    /// Estimated work, in nanoseconds, beyond which the search ends with `SearchError::OverBudget`.
    pub budget_ns: u64,
    /// Threads that may share a long scan.
    pub threads: usize,
    /// True if the search has left its worker and holds no keys, so that workers may have its core between slices.
    pub yields: bool,
}

impl SearchScope<'_> {
    pub(crate) fn check_memory(&self, bytes: usize) -> Result<()> {
        if bytes > self.bytes_max { Err(refusal!("ERR {}", Exceeded::Memory)) } else { Ok(()) }
    }

    pub(crate) fn check_timeout(&self, timeout_ms: u64) -> Result<()> {
        if (self.is_cancelled)() {
            Err(SearchError::OverBudget)
        } else if timeout_ms > 0 && (self.elapsed_ms)() > timeout_ms as f64 {
            Err(refusal!("Timeout limit was reached"))
        } else {
            Ok(())
        }
    }
}

/// Counts the bytes and the work of one thread of a search, and ends the search at the limits of its scope.
pub(crate) struct ResultMeter<'a> {
    scope: &'a SearchScope<'a>,
    timeout_ms: u64,
    bytes: Cell<usize>,
    spent_ns: Cell<u64>,
    /// The work at the last look that found all limits kept. So after one error all later calls fail.
    looked_ns: Cell<u64>,
}

impl<'a> ResultMeter<'a> {
    pub(crate) fn new(scope: &'a SearchScope<'a>, timeout_ms: u64) -> ResultMeter<'a> {
        ResultMeter {
            scope,
            timeout_ms,
            bytes: Cell::new(0),
            spent_ns: Cell::new(0),
            looked_ns: Cell::new(0),
        }
    }

    /// Accounts for work that is about to be done.
    #[inline]
    pub(crate) fn spend(&self, nanoseconds: u64) -> Result<()> {
        let spent_ns = self.spent_ns.get().saturating_add(nanoseconds);
        self.spent_ns.set(spent_ns);
        if spent_ns - self.looked_ns.get() < LOOK_EVERY_NS {
            return Ok(());
        }
        if spent_ns > self.scope.budget_ns {
            return Err(SearchError::OverBudget);
        }
        self.scope.check_timeout(self.timeout_ms).map(|()| self.looked_ns.set(spent_ns))
    }

    /// Accounts for a pass over so many bytes.
    #[inline]
    pub(crate) fn pass(&self, bytes: usize) -> Result<()> {
        self.spend(10 + bytes as u64 / 4)
    }

    /// Accounts for bytes that are built and kept.
    #[inline]
    pub(crate) fn take(&self, bytes: usize) -> Result<()> {
        self.bytes.set(self.bytes.get() + bytes);
        self.scope.check_memory(self.bytes.get()).and_then(|()| self.pass(bytes))
    }

    /// Returns bytes that `take` has counted, once they are freed.
    pub(crate) fn give_back(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() - bytes);
    }

    /// Returns the budget for a JSON path: the memory that is left, and on a worker thread a call's time.
    pub(crate) fn for_path(&self) -> CallBudget {
        CallBudget::new(
            self.scope.budget_ns != u64::MAX,
            self.scope.bytes_max.saturating_sub(self.bytes.get()),
            None,
        )
    }

    /// Accounts for a value that is kept, and returns it.
    pub(crate) fn count(&self, value: Datum) -> Result<Datum> {
        self.take(value.size()).map(|()| value)
    }

    /// Sorts stably, in pieces between which the search can end. Longer pieces consist of two sorted halves.
    pub(crate) fn sort<T>(&self, items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) -> Result<()> {
        let (mut len, mut comparisons) = (1024, 8);
        loop {
            for piece in items.chunks_mut(len) {
                self.spend(COMPARE_NS * comparisons * piece.len() as u64)?;
                piece.sort_by(&compare);
            }
            if len >= items.len() {
                return Ok(());
            }
            (len, comparisons) = (2 * len, 2);
        }
    }
}
