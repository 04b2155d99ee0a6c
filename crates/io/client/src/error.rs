//! The ways in which a call to another server fails.

use redoubt_engine::admission::errors::TOO_MANY;
use redoubt_replication::error_text;
use std::io;

/// The reason why a call to another server has no result.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The connection has failed. The call may have run.
    #[error(transparent)]
    Io(io::Error),
    /// The server has not answered. The call may still run.
    #[error("no answer in time")]
    TimedOut,
    /// The server refuses this connection or its login.
    #[error("{0}")]
    Login(String),
    /// The server has answered the call with another error.
    #[error("{0}")]
    Reply(String),
}

impl PeerError {
    /// Classifies an error reply. Arguments that it quotes are left out, because one may be a password.
    pub fn from_reply(reply: &[u8]) -> PeerError {
        let text = error_text(reply);
        let is_login = ["NOAUTH", "WRONGPASS", "NOPERM"].iter().any(|code| text.starts_with(code));
        if is_login || text == TOO_MANY.to_string() { PeerError::Login(text) } else { PeerError::Reply(text) }
    }
}

impl From<io::Error> for PeerError {
    fn from(error: io::Error) -> PeerError {
        if error.kind() == io::ErrorKind::TimedOut { PeerError::TimedOut } else { PeerError::Io(error) }
    }
}

impl From<PeerError> for io::Error {
    fn from(error: PeerError) -> io::Error {
        match error {
            PeerError::Io(error) => error,
            PeerError::TimedOut => io::Error::new(io::ErrorKind::TimedOut, error),
            PeerError::Login(_) => io::Error::new(io::ErrorKind::PermissionDenied, error),
            PeerError::Reply(_) => io::Error::other(error),
        }
    }
}
