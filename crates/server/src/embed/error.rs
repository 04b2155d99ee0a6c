//! The errors of calls that a program makes on its embedded server.

/// Error of [`execute`](crate::LocalClient::execute) and the other calls that return a plain [`Value`](crate::Value).
/// [`QueryError`] tells more cases apart.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The server answered with this error, which begins with its code ("WRONGTYPE ...").
    #[error("{0}")]
    Refused(String),
    /// The call has got no reply, so whether it ran is unknown. Unless the server has ended, the client stays usable.
    #[error("the server has closed the connection")]
    Closed,
}

/// Error of [`query`](crate::LocalClient::query), and of the conversion of a reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The server answered with this error, which begins with its code ("WRONGTYPE ...").
    #[error("{0}")]
    Refused(String),
    /// The command may have run or not, for example because its primary lost the majority before the write was committed.
    /// The client stays usable.
    #[error("the outcome of this command is unknown")]
    UnknownOutcome,
    /// The server has dropped the client's queued commands or watched keys, so nothing of its transaction has run.
    #[error("EXECABORT Transaction discarded because its queued commands or watched keys were lost")]
    TransactionLost,
    /// The client belongs to a [term](crate::PrimaryTerm) that has ended. The command has not run.
    #[error("{}", redoubt_engine::admission::errors::TERM_ENDED)]
    TermEnded,
    /// The server has ended, or is about to. The command has not run.
    #[error("the server has ended")]
    ServerEnded,
    /// The command has run, and its reply does not fit the type that the program asked for.
    #[error("the reply is {found}, which does not convert to {expected}")]
    #[non_exhaustive]
    Conversion {
        /// The name of the type.
        expected: &'static str,
        /// The kind of the reply, such as "nil".
        found: &'static str,
    },
}

impl QueryError {
    /// Returns the error that a reply with this text stands for.
    pub(super) fn of_reply(text: String) -> QueryError {
        // EXEC puts its own code in front.
        let is = |error: &QueryError| text.ends_with(&error.to_string());
        let is_unknown =
            text.starts_with("UNBLOCKED the primary was lost") || is(&QueryError::UnknownOutcome);
        let known = [QueryError::TermEnded, QueryError::TransactionLost].into_iter().find(is);
        if is_unknown { QueryError::UnknownOutcome } else { known.unwrap_or(QueryError::Refused(text)) }
    }

    pub(super) fn into_call_error(self) -> CallError {
        match self {
            QueryError::UnknownOutcome | QueryError::ServerEnded => CallError::Closed,
            other => CallError::Refused(other.to_string()),
        }
    }
}
