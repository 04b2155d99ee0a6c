//! The time that a call may take on a worker thread. A handler announces its work before it changes anything. If that is too much, the
//! handler is called on a thread of the pool, with the locks and the permit that the call has, and the worker goes on serving other clients.

use crate::error::{CommandError, HandlerResult};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Estimated time for an element that is looked up, added, removed or sorted, nanoseconds.
pub(crate) const LOOK_UP_NS: u64 = 100;
/// Estimated time for an element that is read in order and replied, nanoseconds.
pub(crate) const READ_NS: u64 = 25;
/// Estimated time for an element that is only compared, nanoseconds.
pub(crate) const COMPARE_NS: u64 = 10;
/// Bytes of a string that take as long to count or combine as one look-up.
pub(crate) const BYTES_PER_LOOK_UP: usize = 128;

/// Time that a call may take on its worker, nanoseconds: estimated for commands and searches, measured for scripts.
pub const WORKER_BUDGET_NS: u64 = 1_000_000;

/// The estimated work that one call has announced, and the limit for it on a worker thread, both in nanoseconds.
pub(crate) struct WorkBudget {
    limit_ns: u64,
    spent_ns: Cell<u64>,
    /// See `Context::cancelled`.
    cancelled: Option<Arc<AtomicBool>>,
}

impl WorkBudget {
    /// Creates the budget of a call. One that cannot move has no limit.
    #[inline]
    pub(crate) fn new(may_move: bool, cancelled: Option<Arc<AtomicBool>>) -> WorkBudget {
        let limit_ns = if may_move { WORKER_BUDGET_NS } else { u64::MAX };
        WorkBudget { limit_ns, spent_ns: Cell::new(0), cancelled }
    }

    /// Charges the budget for work on `count` elements at `each_ns` each, then checks it against the limit.
    ///
    /// # Errors
    /// As `check`.
    #[inline]
    pub(crate) fn spend(&self, count: usize, each_ns: u64) -> HandlerResult {
        self.spent_ns.set(self.spent_ns.get().saturating_add((count as u64).saturating_mul(each_ns)));
        self.check()
    }

    /// True if work on `count` elements alone would stay within the limit.
    pub(crate) fn covers(&self, count: usize, each_ns: u64) -> bool {
        (count as u64).saturating_mul(each_ns) <= self.limit_ns
    }

    /// Returns an iterator that charges the budget for each element, for loops of unknown length. It ends early once
    /// the budget is spent, so the caller must `check` the budget afterwards.
    #[inline]
    pub(crate) fn meter<T>(
        &self,
        elements: impl Iterator<Item = T>,
        each_ns: u64,
    ) -> impl Iterator<Item = T> {
        elements.take_while(move |_| self.spend(1, each_ns).is_ok())
    }

    /// Fails if the work charged so far exceeds the limit, or if the call is cancelled.
    ///
    /// # Errors
    /// `OverBudget`, which the handler returns.
    #[inline]
    pub(crate) fn check(&self) -> HandlerResult {
        let is_cancelled = self.cancelled.as_ref().is_some_and(|cancelled| cancelled.load(Relaxed));
        if self.spent_ns.get() > self.limit_ns || is_cancelled {
            Err(CommandError::OverBudget)
        } else {
            Ok(())
        }
    }
}
