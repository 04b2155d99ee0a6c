//! A client inside the server's process: commands and replies pass through memory.

use super::value::Value;
use super::wait::block_on;
use crate::net::workers::{ConnectionOrigin, Workers};
use redis_protocol::resp2::decode::decode;
use redoubt_engine::admission::errors::TOO_MANY;
use redoubt_engine::client::flag;
use redoubt_os::socket::UnregisteredSocket;
use redoubt_resp::{Reply, ReplyScanner};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

/// Bytes that may be on their way in each direction.
const PIPE_BYTES: usize = 64 * 1024;

/// Error of a command run through an embedded client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The server answered with this error, which begins with its code ("WRONGTYPE ...").
    #[error("{0}")]
    Refused(String),
    /// The server has ended, or has closed this client. Whether the command ran is unknown.
    #[error("the server has closed the connection")]
    Closed,
}

/// A client of the server in this process. It has a state of its own, as every connection has: a selected database, an open
/// MULTI, watched keys. It is the program itself: it need not say a password.
///
/// ```
/// # use redoubt_server::{Server, config::Config};
/// # let config = Config::new().with("port", "0")?.with("save", "")?;
/// let server = Server::builder().config(config).start()?;
/// let mut client = server.client()?;
/// client.execute(["MULTI"])?;
/// client.execute(["INCR", "visits"])?;
/// assert_eq!(client.execute(["EXEC"])?.as_array().map(<[_]>::len), Some(1));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct LocalClient {
    stream: DuplexStream,
    input: Vec<u8>,
    scanner: ReplyScanner,
    /// The reply to a command is still to come, and nobody waits for it any more.
    is_behind: bool,
}

impl LocalClient {
    pub(crate) fn connect(workers: &Workers) -> Result<LocalClient, CallError> {
        LocalClient::connect_as(workers, flag::EMBEDDING)
    }

    /// Connects an internal client for the server's own use.
    pub(crate) fn observe(workers: &Workers) -> Result<LocalClient, CallError> {
        LocalClient::connect_as(workers, flag::EMBEDDING | flag::INTERNAL)
    }

    fn connect_as(workers: &Workers, flags: u32) -> Result<LocalClient, CallError> {
        let (stream, theirs) = tokio::io::duplex(PIPE_BYTES);
        let addr = "embedded:0".to_owned();
        let origin = ConnectionOrigin { laddr: addr.clone(), addr, fd: -1, flags };
        let admitted = workers.admit(UnregisteredSocket::Memory(theirs), origin);
        admitted.map_err(|_| CallError::Refused(TOO_MANY.to_string()))?;
        Ok(LocalClient { stream, input: Vec::new(), scanner: ReplyScanner::default(), is_behind: false })
    }

    /// Runs a command and blocks until it can return the reply. Use `call` on threads that must not block.
    ///
    /// # Errors
    /// The error that the server answers with, or that it has ended.
    pub fn execute<W: AsRef<[u8]>>(
        &mut self,
        words: impl IntoIterator<Item = W>,
    ) -> Result<Value, CallError> {
        block_on(self.call(words))
    }

    /// Runs a command and returns its reply. If the future is dropped before it is ready, the client cannot be used again.
    ///
    /// # Errors
    /// As of `execute`.
    pub async fn call<W: AsRef<[u8]>>(
        &mut self,
        words: impl IntoIterator<Item = W>,
    ) -> Result<Value, CallError> {
        let words: Vec<W> = words.into_iter().collect();
        check(&words)?;
        self.send(&words).await?;
        let reply = self.receive().await?;
        self.is_behind = false;
        match reply {
            Value::Error(text) => Err(CallError::Refused(text)),
            reply => Ok(reply),
        }
    }

    pub(super) async fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<(), CallError> {
        if self.is_behind {
            return Err(CallError::Closed);
        }
        let mut request = Vec::new();
        Reply::new(&mut request, false).bulk_array(words);
        self.is_behind = true;
        self.stream.write_all(&request).await.map_err(|_| CallError::Closed)
    }

    /// The next reply or message. Nothing is lost if the future is dropped.
    pub(super) async fn receive(&mut self) -> Result<Value, CallError> {
        loop {
            if let Some(end) = self.scanner.next(&self.input).map_err(|_| CallError::Closed)? {
                let decoded = decode(&self.input[..end]).ok().flatten();
                self.input.drain(..end);
                self.scanner.rebase(end);
                return decoded.map(|(frame, _)| Value::of(frame)).ok_or(CallError::Closed);
            }
            let read = self.stream.read_buf(&mut self.input).await;
            if read.is_ok_and(|bytes| bytes > 0) {
                continue;
            }
            return Err(CallError::Closed);
        }
    }
}

/// Rejects commands that do not have exactly one reply, since the caller would wait forever.
fn check<W: AsRef<[u8]>>(words: &[W]) -> Result<(), CallError> {
    let is = |at: usize, name: &str| {
        words.get(at).is_some_and(|word| word.as_ref().eq_ignore_ascii_case(name.as_bytes()))
    };
    let refused = |text: &str| Err(CallError::Refused(text.into()));
    const STREAMS: [&str; 9] = [
        "subscribe",
        "unsubscribe",
        "psubscribe",
        "punsubscribe",
        "ssubscribe",
        "sunsubscribe",
        "monitor",
        "psync",
        "sync",
    ];
    if words.is_empty() {
        refused("ERR a command has at least one word")
    } else if STREAMS.iter().any(|name| is(0, name)) {
        refused("ERR this command has more than one reply: for messages there is `Handle::subscribe`")
    } else if (is(0, "client") && is(1, "reply")) || (is(0, "hello") && is(1, "3")) {
        refused("ERR a client in the server's process is always answered, and in RESP2")
    } else {
        Ok(())
    }
}
