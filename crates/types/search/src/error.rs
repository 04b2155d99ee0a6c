//! Errors of the search commands.

use redoubt_budget::Exceeded;
use redoubt_json::PathFailure;

/// Reason why a search command has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SearchError {
    /// An error reply for the client. As in Redis, it has no code such as `ERR`.
    #[error("{0}")]
    Refused(String),
    /// The error reply to a change that is in effect already: the index exists as it was asked for, or is gone.
    #[error("{0}")]
    Redundant(String),
    /// The error reply to a change whose name is in use for something else.
    #[error("{0}")]
    Taken(String),
    /// The search needs more work than `SearchScope::budget_ns` allows.
    #[error("The search takes too long for this thread")]
    OverBudget,
}

impl From<PathFailure> for SearchError {
    fn from(failure: PathFailure) -> SearchError {
        match failure {
            PathFailure::Exceeded(Exceeded::Time) => SearchError::OverBudget,
            other => SearchError::Refused(other.to_string()),
        }
    }
}

/// Result with a `SearchError` on failure.
pub(crate) type Result<T> = std::result::Result<T, SearchError>;

/// Formats a `SearchError::Refused`.
macro_rules! refusal {
    ($($text:tt)*) => {
        $crate::error::SearchError::Refused(format!($($text)*))
    };
}
pub(crate) use refusal;

/// Returns the error for a feature of Redis that is missing here.
pub(crate) fn unsupported(name: &str) -> SearchError {
    refusal!("{name} is not supported by Redoubt")
}

/// Returns the error of a build without the feature `indexes`. The compiler generates no code for what follows such a return.
pub(crate) fn left_out() -> SearchError {
    refusal!("this server was built without the cargo feature 'search'")
}
