//! The ways in which a call to a server fails. The texts of error replies are told apart only here.

use crate::error::ToolError;
use std::io;

/// The meaning of an error reply, as far as a tool decides by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalKind {
    /// The login is missing or wrong.
    Login,
    /// The user lacks a right.
    Forbidden,
    /// A script is running.
    Busy,
    Loading,
    /// The server works, although its link to its primary or its disk does not.
    Impaired,
    OutOfMemory,
    /// The server is a replica, or has too few, as under the fence of a migration.
    NoWrites,
    /// Another node has the key, or is about to.
    Redirected,
    /// The keys of the call are in several slots of a cluster.
    CrossSlot,
    KeyExists,
    NoSuchKey,
    /// The server cannot read a value, usually because it lacks its type.
    UnknownFormat,
    /// A value has a later format than the server reads.
    LaterFormat,
    UnknownCommand,
    /// A snapshot or a rewrite is under way.
    Saving,
    /// A Sentinel does not watch this name.
    UnknownMaster,
    Other,
}

impl RefusalKind {
    pub(crate) fn of(reply: &str) -> RefusalKind {
        match reply.split(' ').next().unwrap_or_default() {
            "NOAUTH" | "WRONGPASS" => RefusalKind::Login,
            "NOPERM" => RefusalKind::Forbidden,
            "BUSY" => RefusalKind::Busy,
            "LOADING" => RefusalKind::Loading,
            "MASTERDOWN" | "MISCONF" => RefusalKind::Impaired,
            "READONLY" | "NOREPLICAS" => RefusalKind::NoWrites,
            "OOM" => RefusalKind::OutOfMemory,
            "MOVED" | "ASK" | "TRYAGAIN" => RefusalKind::Redirected,
            "CROSSSLOT" => RefusalKind::CrossSlot,
            "BUSYKEY" => RefusalKind::KeyExists,
            // These share the code ERR.
            _ if ["unknown command", "nknown subcommand", "unknown version or verb"]
                .iter()
                .any(|words| reply.contains(words)) =>
            {
                RefusalKind::UnknownCommand
            }
            _ if reply.contains("no such key") => RefusalKind::NoSuchKey,
            _ if reply.contains("Bad data format") => RefusalKind::UnknownFormat,
            _ if reply.contains("DUMP payload version") => RefusalKind::LaterFormat,
            _ if reply.contains("in progress") || reply.contains("is active") => RefusalKind::Saving,
            _ if reply.contains("No such master") => RefusalKind::UnknownMaster,
            _ => RefusalKind::Other,
        }
    }
}

/// The reason why a call has no result. Each variant has the server's address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RemoteError {
    /// No connection was made, so nothing has run.
    #[error("{0} does not answer: {1}")]
    Unreachable(String, #[source] io::Error),
    /// The connection has broken, or the reply has not come in time. The call may have run.
    #[error("{0} does not answer: {1}")]
    NoReply(String, #[source] io::Error),
    /// The server has answered with an error.
    #[error("{address} refuses {command}: {reply}")]
    Refused { address: String, command: String, reply: String },
}

impl RemoteError {
    /// Returns the meaning of the error reply, if there was one.
    pub(crate) fn refusal(&self) -> Option<RefusalKind> {
        match self {
            RemoteError::Refused { reply, .. } => Some(RefusalKind::of(reply)),
            _ => None,
        }
    }

    /// True if the server has taken the connection, and has not answered in time.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, RemoteError::NoReply(_, error) if matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock))
    }
}

impl From<RemoteError> for ToolError {
    fn from(error: RemoteError) -> ToolError {
        match error {
            RemoteError::Unreachable(address, error) | RemoteError::NoReply(address, error) => {
                ToolError::Connection(address, error)
            }
            RemoteError::Refused { address, command, reply } if command == "AUTH" => {
                ToolError::Connection(address, io::Error::new(io::ErrorKind::PermissionDenied, reply))
            }
            RemoteError::Refused { address, reply, .. } => ToolError::Reply(address, reply),
        }
    }
}

/// For the steps of a transfer, whose errors only the operator reads.
impl From<RemoteError> for String {
    fn from(error: RemoteError) -> String {
        error.to_string()
    }
}
