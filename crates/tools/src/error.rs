//! The ways in which a command fails.

use std::io;
use std::path::PathBuf;

/// The reason why a command has not done all of its work. Its text is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum ToolError {
    /// The arguments or the environment are wrong.
    #[error("{0}")]
    Usage(String),
    /// The connection to this address, or its login, has failed.
    #[error("{0}: {1}")]
    Connection(String, #[source] io::Error),
    /// The server at this address has answered with an error.
    #[error("{0}: {1}")]
    Reply(String, String),
    /// A probe has found a fault, or a fault has stopped a change.
    #[error("{0}")]
    Unhealthy(String),
    /// The change would risk data or availability, and was not begun.
    #[error("{0}. Nothing was changed")]
    Unsafe(String),
    /// A change was begun, and this condition has not come true in time.
    #[error(
        "timed out waiting until {0}. The change may still happen: see 'redoubt-server status', and repeat the command"
    )]
    TimedOut(String),
    /// A local file cannot be used.
    #[error("{path}: {1}", path = .0.display())]
    File(PathBuf, #[source] io::Error),
    /// A backup, a restore or a migration has failed. The text says what was changed, and how to go on.
    #[error("{0}")]
    Transfer(String),
    /// The demo's nodes cannot run.
    #[error("{0}")]
    Demo(String),
}
