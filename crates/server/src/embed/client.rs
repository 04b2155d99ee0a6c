//! A client inside the server's process: commands and replies pass through memory.

use super::value::Value;
use crate::net::workers::{ConnectionOrigin, Workers};
use redis_protocol::resp2::decode::decode;
use redoubt_engine::admission::errors::TOO_MANY;
use redoubt_engine::client::{Client, Mail, flag};
use redoubt_os::socket::UnregisteredSocket;
use redoubt_os::wait::block_on;
use redoubt_resp::{Reply, ReplyScanner};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};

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
    reader: ReadHalf<DuplexStream>,
    writer: WriteHalf<DuplexStream>,
    connection: Arc<Client>,
    input: Vec<u8>,
    scanner: ReplyScanner,
    /// Requests, and the number of their bytes that the server has.
    output: (Vec<u8>, usize),
    /// The number of requests whose replies have not been read.
    unanswered: usize,
}

/// Guard of a call. If the call is cancelled, it makes the server end the blocking commands that are unanswered.
struct CancelGuard<'c>(&'c mut LocalClient);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if self.0.unanswered > 0 {
            self.0.connection.set(flag::CANCELLED, true);
            self.0.connection.interrupt(Mail::Unblock { with_error: false });
        }
    }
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
        let connection = admitted.map_err(|_| CallError::Refused(TOO_MANY.to_string()))?;
        let (reader, writer) = tokio::io::split(stream);
        Ok(LocalClient {
            reader,
            writer,
            connection,
            input: Vec::new(),
            scanner: ReplyScanner::default(),
            output: Default::default(),
            unanswered: 0,
        })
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

    /// Runs a command and returns its reply. The future works in any async runtime.
    ///
    /// If the future is dropped, the client stays usable. The command may still run, before the next one, and its reply is
    /// discarded. A blocking command such as BLPOP stops waiting.
    ///
    /// # Errors
    /// As of `execute`.
    pub async fn call<W: AsRef<[u8]>>(
        &mut self,
        words: impl IntoIterator<Item = W>,
    ) -> Result<Value, CallError> {
        match self.call_pipeline([words]).await?.swap_remove(0) {
            Value::Error(text) => Err(CallError::Refused(text)),
            reply => Ok(reply),
        }
    }

    /// Sends several commands at once, and blocks until it can return their replies in order. An error reply is a
    /// [`Value::Error`], and does not stop the commands behind it.
    ///
    /// ```
    /// # use redoubt_server::{Config, Server};
    /// # let server = Server::builder().config(Config::new().with("port", "0")?.with("save", "")?).start()?;
    /// let replies = server.client()?.execute_pipeline([vec!["SET", "visits", "1"], vec!["INCR", "visits"]])?;
    /// assert_eq!(replies[1], 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the server has ended, or if a command has no single reply. In the second case none of the commands runs.
    pub fn execute_pipeline<W: AsRef<[u8]>>(
        &mut self,
        commands: impl IntoIterator<Item = impl IntoIterator<Item = W>>,
    ) -> Result<Vec<Value>, CallError> {
        block_on(self.call_pipeline(commands))
    }

    /// The async form of [`execute_pipeline`](Self::execute_pipeline). Dropping the future has the effect that it has with [`call`](Self::call).
    ///
    /// # Errors
    /// As of `execute_pipeline`.
    pub fn call_pipeline<W: AsRef<[u8]>>(
        &mut self,
        commands: impl IntoIterator<Item = impl IntoIterator<Item = W>>,
    ) -> impl Future<Output = Result<Vec<Value>, CallError>> + Send {
        let mut requests = Vec::new();
        let count = commands.into_iter().try_fold(0, |count, words| {
            let words = Vec::from_iter(words);
            Reply::new(&mut requests, false).bulk_array(&words);
            check(&words).map(|()| count + 1)
        });
        async move {
            let count = count?;
            // These replies belong to a cancelled call.
            self.replies().await?;
            self.connection.set(flag::CANCELLED, false);
            (self.output, self.unanswered) = ((requests, 0), count);
            CancelGuard(self).0.replies().await
        }
    }

    async fn replies(&mut self) -> Result<Vec<Value>, CallError> {
        let mut replies = Vec::with_capacity(self.unanswered);
        while self.unanswered > 0 {
            replies.push(self.receive().await?);
            self.unanswered -= 1;
        }
        self.output = Default::default();
        Ok(replies)
    }

    /// Adds a request, which `receive` sends.
    pub(super) fn queue<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        Reply::new(&mut self.output.0, false).bulk_array(words);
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
            // The server stops reading while its replies pile up, so both directions have to move together.
            let (requests, sent) = &mut self.output;
            let moved = tokio::select! {
                biased;
                read = self.reader.read_buf(&mut self.input) => read,
                written = self.writer.write(&requests[*sent..]), if *sent < requests.len() => written.inspect(|bytes| *sent += bytes),
            };
            moved.ok().filter(|bytes| *bytes > 0).ok_or(CallError::Closed)?;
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
