//! The time and the memory that one call may take. A handler announces both before it changes anything.
//!
//! If the time is too much for a worker thread, the handler is called on a thread of the pool, with the locks and the permit that
//! the call has. If the memory is too much, the call is refused (docs/decisions/0037-limits.md).
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod pattern;

pub use pattern::{Pattern, PatternError};

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Time that a call may take on its worker, nanoseconds: estimated for commands and searches, measured for scripts.
pub const WORKER_BUDGET_NS: u64 = 1_000_000;

/// The part of its budget that a call has used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    /// The call is too long for a worker thread, or its client has left.
    #[error("the call takes too long for this thread")]
    Time,
    /// The call builds too much.
    #[error("the call needs more memory than 'maxmemory-per-call' allows")]
    Memory,
}

/// The estimated work that one call has announced, and the memory that it may still build.
#[derive(Debug)]
pub struct CallBudget {
    limit_ns: u64,
    spent_ns: Cell<u64>,
    bytes_left: Cell<usize>,
    /// Set when the client of a read has left.
    cancelled: Option<Arc<AtomicBool>>,
}

impl CallBudget {
    /// Creates the budget of a call that may build `bytes`. One that cannot move to the pool has no limit of time.
    #[inline]
    pub fn new(may_move: bool, bytes: usize, cancelled: Option<Arc<AtomicBool>>) -> CallBudget {
        let limit_ns = if may_move { WORKER_BUDGET_NS } else { u64::MAX };
        CallBudget { limit_ns, spent_ns: Cell::new(0), bytes_left: Cell::new(bytes), cancelled }
    }

    /// Creates a budget for work that was announced already.
    pub fn unlimited() -> CallBudget {
        CallBudget::new(false, usize::MAX, None)
    }

    /// Charges the budget for work on `count` elements at `each_ns` each.
    ///
    /// # Errors
    /// As `check`.
    #[inline]
    pub fn spend(&self, count: usize, each_ns: u64) -> Result<(), Exceeded> {
        self.spent_ns.set(self.spent_ns.get().saturating_add((count as u64).saturating_mul(each_ns)));
        self.check()
    }

    /// Returns the work that was charged so far, nanoseconds.
    pub fn spent_ns(&self) -> u64 {
        self.spent_ns.get()
    }

    /// True if work on `count` elements alone would stay within the limit.
    pub fn covers(&self, count: usize, each_ns: u64) -> bool {
        (count as u64).saturating_mul(each_ns) <= self.limit_ns
    }

    /// Returns an iterator that charges the budget for each element, for loops of unknown length. It ends early once
    /// the budget is spent, so the caller must `check` the budget afterwards.
    #[inline]
    pub fn meter<T>(&self, elements: impl Iterator<Item = T>, each_ns: u64) -> impl Iterator<Item = T> {
        elements.take_while(move |_| self.spend(1, each_ns).is_ok())
    }

    /// Checks the work that was charged so far.
    ///
    /// # Errors
    /// `Time` if it exceeds the limit, or if the call is cancelled.
    #[inline]
    pub fn check(&self) -> Result<(), Exceeded> {
        let is_cancelled = self.cancelled.as_ref().is_some_and(|cancelled| cancelled.load(Relaxed));
        if self.spent_ns.get() > self.limit_ns || is_cancelled { Err(Exceeded::Time) } else { Ok(()) }
    }

    /// Charges the budget for memory.
    ///
    /// # Errors
    /// `Memory` if less is left.
    #[inline]
    pub fn take(&self, bytes: usize) -> Result<(), Exceeded> {
        self.bytes_left.set(self.bytes_left.get().checked_sub(bytes).ok_or(Exceeded::Memory)?);
        Ok(())
    }

    /// Returns memory that `take` has charged, once it is freed.
    #[inline]
    pub fn give_back(&self, bytes: usize) {
        self.bytes_left.set(self.bytes_left.get() + bytes);
    }
}
