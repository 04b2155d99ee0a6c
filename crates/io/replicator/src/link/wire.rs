//! The socket to the primary, and why a session on it ends.

use super::PrimaryLinkState;
use crate::apply::{ApplyError, ApplyErrorKind};
use redoubt_clock::steady_ms;
use redoubt_config::Values;
use redoubt_durability::loader::LoadError;
use redoubt_os::tls::{ClientConfig, PeerSocket};
use redoubt_persistence::ErrorKind;
use redoubt_replication::SyncError;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Bytes asked for in one read.
const READ_BYTES: usize = 256 * 1024;

/// Bytes that come before the primary is told so, while they cannot be acknowledged.
const TOLD_EVERY_BYTES: u64 = 1 << 20;

/// A read may wait this much longer or shorter than asked, which saves a system call for most reads.
const TIMEOUT_SLACK: Duration = Duration::from_millis(5);

/// Reason why a session with the primary ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Handshake(#[from] SyncError),
    #[error("{0}")]
    Stream(#[from] ApplyError),
    #[error("a full sync is needed")]
    ResyncNeeded,
    #[error("a command of the primary has failed here")]
    Diverged,
    #[error("its data differ from those of the other copies")]
    Outvoted,
    #[error("the snapshot: {0}")]
    Snapshot(#[from] redoubt_persistence::Error),
    #[error("the snapshot cannot be stored: {0}")]
    NotStored(io::Error),
    #[error(
        "the source {0}, so it may have been rebuilt. This deployment keeps its data and has stopped following. Repeat REPLICAOF or \
         CONFIG SET ha-follow to copy the source anyway, or send REPLICAOF NO ONE"
    )]
    SourceRebuilt(String),
    #[error("the primary has more databases")]
    Databases,
    #[error(
        "its files had {keys} keys that are not those of the deployment, whose primary is {primary}. CLUSTER RESET, sent to this \
         node, gives them up for the deployment's; to keep them, start them as a deployment of their own"
    )]
    OwnData { keys: u64, primary: String },
    #[error("{0}")]
    Other(String),
}

impl From<LoadError> for SessionError {
    fn from(error: LoadError) -> SessionError {
        match error {
            LoadError::File { error, .. } => SessionError::Snapshot(error),
            LoadError::Database { .. } => SessionError::Databases,
            other => SessionError::Other(other.to_string()),
        }
    }
}

impl SessionError {
    /// True if a retry would fail the same way unless the data changes.
    pub(crate) fn is_lasting(&self) -> bool {
        let passes = |kind: &ErrorKind| matches!(kind, ErrorKind::Io(_) | ErrorKind::Truncated);
        self.is_refusal()
            || matches!(self, SessionError::NotStored(_))
            || matches!(self, SessionError::Snapshot(error) if !passes(&error.kind))
    }

    /// True if this server cannot apply the primary's data or commands, so that a retry would fail too.
    pub(crate) fn is_refusal(&self) -> bool {
        let refused = |error: &ApplyError| matches!(error.kind, ApplyErrorKind::Refused(_));
        matches!(self, SessionError::Databases | SessionError::OwnData { .. })
            || matches!(self, SessionError::Stream(error) if refused(error))
    }
}

/// The socket to the primary, with its read buffer.
pub(crate) struct PrimarySocket {
    pub(crate) stream: PeerSocket,
    pub(crate) input: Vec<u8>,
    pub(crate) scratch: Box<[u8]>,
    pub(crate) timeout: Duration,
    /// The timeout that the socket has now.
    pub(crate) read_timeout: Duration,
    pub(crate) heard: Instant,
    /// True while reading is paused until the disk has caught up.
    pub(crate) waits_for_disk: bool,
    pub(crate) bytes_read: u64,
    /// The part of these bytes that was reported to the primary.
    pub(crate) told_bytes: u64,
    /// Bytes that have come over all links.
    pub(crate) traffic: Arc<AtomicU64>,
}

impl PrimarySocket {
    pub(crate) fn new(
        (stream, tls): (TcpStream, Option<Arc<ClientConfig>>),
        state: &PrimaryLinkState,
        values: &Values,
        traffic: Arc<AtomicU64>,
    ) -> io::Result<PrimarySocket> {
        stream.set_write_timeout(Some(values.replication.repl_timeout))?;
        // A handshake reads before anybody asks for something.
        stream.set_read_timeout(Some(values.replication.repl_timeout))?;
        redoubt_os::socket::tune(&stream, values.tcp_keepalive);
        state.heard_ms.store(steady_ms(), Relaxed);
        let (input, scratch) = (Vec::new(), vec![0; READ_BYTES].into_boxed_slice());
        let stream = PeerSocket::new(stream, tls)?;
        Ok(PrimarySocket {
            stream,
            input,
            scratch,
            timeout: values.replication.repl_timeout,
            read_timeout: Duration::MAX,
            heard: Instant::now(),
            waits_for_disk: false,
            bytes_read: 0,
            told_bytes: 0,
            traffic,
        })
    }

    /// Makes room for all of a long command, so that it is not copied again and again while it comes.
    pub(crate) fn reserve(&mut self, wanted: Option<usize>) {
        let more = wanted.unwrap_or(0).saturating_sub(self.input.len());
        self.input.reserve_exact(more);
    }

    /// Reports to the primary that more of a command or a transaction has come, which cannot be acknowledged before all of it is
    /// there. To earlier
    /// versions a blank line means nothing.
    pub(crate) fn report_receiving(&mut self) -> io::Result<()> {
        if self.bytes_read - self.told_bytes < TOLD_EVERY_BYTES {
            return Ok(());
        }
        self.told_bytes = self.bytes_read;
        self.stream.write_all(b"\n")
    }

    pub(crate) fn count_read(&mut self, state: &PrimaryLinkState, count: usize) {
        self.heard = Instant::now();
        self.bytes_read += count as u64;
        self.traffic.fetch_add(count as u64, Relaxed);
        state.heard_ms.store(steady_ms(), Relaxed);
    }

    /// Reads what there is, waiting for it no longer than `wait`. False if nothing came.
    ///
    /// # Errors
    /// Also when the primary was silent for `repl-timeout`.
    pub(crate) fn fill(&mut self, state: &PrimaryLinkState, wait: Duration) -> io::Result<bool> {
        if self.read_timeout.abs_diff(wait) > TIMEOUT_SLACK {
            self.read_timeout = wait.max(Duration::from_millis(1));
            self.stream.socket().set_read_timeout(Some(self.read_timeout))?;
        }
        match self.stream.read(&mut self.scratch) {
            Ok(0) => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the primary closed the connection")),
            Ok(count) => {
                self.input.extend_from_slice(&self.scratch[..count]);
                self.count_read(state, count);
                Ok(true)
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                if self.heard.elapsed() > self.timeout {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, "the primary is silent"));
                }
                Ok(false)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(false),
            Err(error) => Err(error),
        }
    }
}
