//! The budget of a call on documents. A short path can visit and find the same values any number of times.

use redoubt_budget::{CallBudget, Exceeded, PatternError};
use std::cell::Cell;

/// Values that a call may visit in small documents, and for each byte of larger ones.
const VISITS: u64 = 1 << 26;
/// The same for a search or an index, which follow their paths in any number of documents.
const VISITS_OF_SEARCH: u64 = 1 << 20;
const VISITS_PER_BYTE: u64 = 16;
/// Estimated time for a visit, nanoseconds.
const VISIT_NS: u64 = 10;
/// Bytes that are compared or passed over in that time.
const BYTES_PER_VISIT: usize = 16;
/// Memory for a path that no client has sent, such as that of a search index. It is the same on all nodes.
const BYTES_WITHOUT_CALL: usize = 128 << 20;

/// The reason why a path has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathFailure {
    /// The path visits far more values than the document has.
    #[error("the path visits too many values")]
    Endless,
    /// Its selectors would overflow the stack.
    #[error("the path has too many wildcards, filters and descents in a row")]
    TooDeep,
    /// The path is too long or too deeply nested to be parsed.
    #[error("the path is too long or too deeply nested")]
    TooComplex,
    /// One of its regular expressions cannot be used.
    #[error("{0}")]
    Pattern(String),
    /// The call has no time or memory left.
    #[error(transparent)]
    Exceeded(#[from] Exceeded),
}

impl From<PatternError> for PathFailure {
    fn from(error: PatternError) -> PathFailure {
        match error {
            PatternError::Exceeded(exceeded) => exceeded.into(),
            invalid => PathFailure::Pattern(invalid.to_string()),
        }
    }
}

/// A call's budget, and the number of values that it may still visit.
#[derive(Debug)]
pub struct JsonBudget {
    call: CallBudget,
    visits: Cell<u64>,
}

impl Default for JsonBudget {
    fn default() -> JsonBudget {
        JsonBudget::new(CallBudget::new(false, BYTES_WITHOUT_CALL, None))
    }
}

impl JsonBudget {
    /// Creates the budget of a call that has visited nothing yet.
    #[inline]
    pub fn new(call: CallBudget) -> JsonBudget {
        JsonBudget { call, visits: Cell::new(VISITS) }
    }

    /// Lowers the number of visits to that of a search in one document.
    #[must_use]
    pub fn for_search(self) -> JsonBudget {
        self.visits.set(VISITS_OF_SEARCH);
        self
    }

    /// Returns the budget of time and memory.
    #[inline]
    pub fn call(&self) -> &CallBudget {
        &self.call
    }

    /// Allows more visits, for a document of this size.
    #[inline]
    pub(crate) fn allow_for(&self, bytes: usize) {
        self.visits.set(self.visits.get() + VISITS_PER_BYTE * bytes as u64);
    }

    /// Charges visits of `count` values.
    #[inline]
    pub(crate) fn visit(&self, count: usize) -> Result<(), PathFailure> {
        self.visits.set(self.visits.get().checked_sub(count as u64).ok_or(PathFailure::Endless)?);
        Ok(self.call.spend(count, VISIT_NS)?)
    }

    /// Charges a pass over a value of this size.
    #[inline]
    pub fn scan(&self, bytes: usize) -> Result<(), PathFailure> {
        self.visit(1 + bytes / BYTES_PER_VISIT)
    }

    /// Charges the memory and the time for new bytes.
    #[inline]
    pub fn build(&self, bytes: usize) -> Result<(), PathFailure> {
        self.call.take(bytes)?;
        Ok(self.call.spend(bytes, 1)?)
    }
}
