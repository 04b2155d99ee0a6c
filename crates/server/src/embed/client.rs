//! A client inside the server's process, which outlasts its connections.

use super::client_state::{LocalClientState, StateChange};
use super::connection::LocalConnection;
use super::convert::FromValue;
use super::error::{CallError, QueryError};
use super::term::PrimaryTerm;
use super::value::Value;
use crate::net::workers::{WeakWorkers, Workers};
use redoubt_engine::client::{Client, Mail, flag};
use redoubt_os::wait::block_on;
use redoubt_resp::Reply;
use std::collections::VecDeque;

/// A client of the server in this process. It has a state of its own, as every connection has: a selected database, an open
/// MULTI, watched keys. It is the program itself, so it needs no password.
///
/// The client lasts as long as its server. Where a socket would be closed, the call that is under way gets [`QueryError::UnknownOutcome`], or the
/// next EXEC gets [`QueryError::TransactionLost`]. The client keeps its database, its user and its other settings.
///
/// ```
/// # use redoubt_server::{Config, Server, words};
/// # let config = Config::new().with("port", "0")?.with("save", "")?;
/// let server = Server::builder().config(config).start()?;
/// let mut client = server.client()?;
/// let visits: u64 = client.query(words!["INCRBY", "visits", 5])?;
/// assert_eq!(visits, 5);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct LocalClient {
    server: WeakWorkers,
    flags: u32,
    /// The term outside of which none of its commands runs.
    term: Option<PrimaryTerm>,
    /// `None` from the loss of a connection until the next call.
    connection: Option<LocalConnection>,
    state: LocalClientState,
    /// The effects of the requests whose replies have not been read.
    unanswered: VecDeque<StateChange>,
}

/// Guard of a call. If the call is cancelled, it makes the server end the blocking commands that are unanswered.
struct CancelGuard<'c>(&'c mut LocalClient);

impl Drop for CancelGuard<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.0.connection.as_ref().filter(|_| !self.0.unanswered.is_empty()) {
            connection.client().set(flag::CANCELLED, true);
            connection.client().interrupt(Mail::Unblock { with_error: false });
        }
    }
}

/// Encoded commands, each with its effect on the connection and the end of its bytes.
#[derive(Default)]
struct EncodedPipeline {
    bytes: Vec<u8>,
    commands: Vec<(StateChange, usize)>,
}

impl EncodedPipeline {
    fn new<W: AsRef<[u8]>>(
        commands: impl IntoIterator<Item = impl IntoIterator<Item = W>>,
    ) -> Result<EncodedPipeline, QueryError> {
        let mut pipeline = EncodedPipeline::default();
        for words in commands {
            let (words, start) = (Vec::from_iter(words), pipeline.bytes.len());
            check(&words)?;
            Reply::new(&mut pipeline.bytes, false).bulk_array(&words);
            pipeline.commands.push((StateChange::of(&words, &pipeline.bytes[start..]), pipeline.bytes.len()));
        }
        Ok(pipeline)
    }

    /// Turns the EXEC of a lost transaction into DISCARD.
    fn discard_lost_transaction(&mut self, state: &LocalClientState) {
        let Some(place) = state.find_lost_exec(self.commands.iter().map(|(change, _)| change)) else {
            return;
        };
        let start = place.checked_sub(1).map_or(0, |before| self.commands[before].1);
        let (change, end) = &mut self.commands[place];
        self.bytes.splice(start..*end, *b"*1\r\n$7\r\nDISCARD\r\n");
        *change = StateChange::LostExec;
    }
}

impl LocalClient {
    /// Connects a client of the program. The calls of a server that has ended fail, and not this.
    pub(crate) fn connect(server: &WeakWorkers) -> Result<LocalClient, CallError> {
        let mut client = LocalClient::new(server.clone(), flag::EMBEDDING, None);
        match client.open() {
            Err(QueryError::ServerEnded) => {}
            opened => client.connection = Some(opened.map_err(QueryError::into_call_error)?),
        }
        Ok(client)
    }

    /// Creates an internal client for the server's own use.
    pub(crate) fn observe(workers: &Workers) -> LocalClient {
        LocalClient::new(workers.downgrade(), flag::EMBEDDING | flag::INTERNAL, None)
    }

    /// Creates a client that connects at its first call.
    pub(crate) fn new(server: WeakWorkers, flags: u32, term: Option<PrimaryTerm>) -> LocalClient {
        let (state, unanswered) = Default::default();
        LocalClient { server, flags, term, connection: None, state, unanswered }
    }

    /// Runs a command, and blocks until it can return the reply as a `T`. [`words!`](crate::words) makes a command of text, numbers and bytes.
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn query<T: FromValue>(
        &mut self,
        words: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<T, QueryError> {
        block_on(self.query_async(words))
    }

    /// The async form of [`query`](Self::query). Dropping the future has the effect that it has with [`call`](Self::call).
    ///
    /// # Errors
    /// See [`QueryError`].
    pub async fn query_async<T: FromValue>(
        &mut self,
        words: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<T, QueryError> {
        let (reply,) = self.query_pipeline_async([words]).await?;
        Ok(reply)
    }

    /// Sends several commands at once, and blocks until it can return their replies as a tuple or a `Vec`.
    ///
    /// ```
    /// # use redoubt_server::{Config, Server, words};
    /// # let server = Server::builder().config(Config::new().with("port", "0")?.with("save", "")?).start()?;
    /// let commands = [words!["SET", "visits", 1], words!["INCR", "visits"]];
    /// let ((), visits): ((), u64) = server.client()?.query_pipeline(commands)?;
    /// assert_eq!(visits, 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The first error among the replies. It has not stopped the commands behind it.
    pub fn query_pipeline<T: FromValue>(
        &mut self,
        commands: impl IntoIterator<Item: IntoIterator<Item: AsRef<[u8]>>>,
    ) -> Result<T, QueryError> {
        block_on(self.query_pipeline_async(commands))
    }

    /// The async form of [`query_pipeline`](Self::query_pipeline).
    ///
    /// # Errors
    /// As of `query_pipeline`.
    pub fn query_pipeline_async<T: FromValue>(
        &mut self,
        commands: impl IntoIterator<Item: IntoIterator<Item: AsRef<[u8]>>>,
    ) -> impl Future<Output = Result<T, QueryError>> + Send {
        let pipeline = EncodedPipeline::new(commands);
        async move { Value::Array(self.run(pipeline?).await?).convert() }
    }

    /// Runs a command and blocks until it can return the reply. Use `call` on threads that must not block.
    ///
    /// # Errors
    /// The error that the server answers with, or that the call has got no reply.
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
    /// If a reply is missing, or if a command has no single reply. In the second case none of the commands runs.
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
        let pipeline = EncodedPipeline::new(commands);
        async move {
            let pipeline = pipeline.map_err(QueryError::into_call_error)?;
            self.run(pipeline).await.map_err(QueryError::into_call_error)
        }
    }

    async fn run(&mut self, mut pipeline: EncodedPipeline) -> Result<Vec<Value>, QueryError> {
        let Some((first, _)) = pipeline.commands.first() else { return Ok(Vec::new()) };
        // These replies belong to a cancelled call, and so does the error.
        let _ = self.replies().await;
        self.check_term()?;
        // Nothing was under way then. A client that was killed or has lost its tracked keys is told so, by the failure of this call.
        let is_told = |client: &Client| client.is_killed() || client.has(flag::TRACKING);
        if self.connection.as_ref().is_some_and(|own| own.is_closed() && !is_told(own.client())) {
            self.note_loss();
        }
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.reconnect(first).await?,
        };
        pipeline.discard_lost_transaction(&self.state);
        connection.client().set(flag::CANCELLED, false);
        connection.send(pipeline.bytes);
        self.connection = Some(connection);
        self.unanswered.extend(pipeline.commands.into_iter().map(|(change, _)| change));
        CancelGuard(self).0.replies().await
    }

    fn open(&self) -> Result<LocalConnection, QueryError> {
        let connection = LocalConnection::open(&self.server, self.flags)?;
        self.term.iter().for_each(|term| term.bind(connection.client()));
        // After that, because REPLICAOF closes only the clients that are bound by then.
        self.check_term().map(|()| connection)
    }

    fn check_term(&self) -> Result<(), QueryError> {
        if self.term.as_ref().is_some_and(PrimaryTerm::has_ended) {
            Err(QueryError::TermEnded)
        } else {
            Ok(())
        }
    }

    /// Opens a connection with the state of the last one. `next` is the effect of the program's next command.
    async fn reconnect(&mut self, next: &StateChange) -> Result<LocalConnection, QueryError> {
        let mut connection = self.open()?;
        let (requests, count) = self.state.restoration(next)?;
        connection.send(requests);
        for _ in 0..count {
            if let Value::Error(text) = connection.receive().await.ok_or(QueryError::UnknownOutcome)? {
                return Err(QueryError::of_reply(text));
            }
        }
        Ok(connection)
    }

    async fn replies(&mut self) -> Result<Vec<Value>, QueryError> {
        let mut replies = Vec::with_capacity(self.unanswered.len());
        while let Some(connection) = self.connection.as_mut().filter(|_| !self.unanswered.is_empty()) {
            let Some(reply) = connection.receive().await else {
                self.note_loss();
                return Err(QueryError::UnknownOutcome);
            };
            self.term.iter().for_each(|term| term.note_reply(&reply));
            replies.extend(self.unanswered.pop_front().map(|change| self.state.note_reply(change, reply)));
        }
        Ok(replies)
    }

    fn note_loss(&mut self) {
        self.connection = None;
        self.state.note_loss(self.unanswered.drain(..));
    }
}

impl PrimaryTerm {
    /// Returns a client whose commands run only in this term, and only on this node. Afterwards they get [`QueryError::TermEnded`].
    ///
    /// The server checks that when it runs the command. So a write of this client never takes effect after a write of a later term,
    /// however long the program was paused.
    pub fn client(&self) -> LocalClient {
        LocalClient::new(self.server().clone(), flag::EMBEDDING, Some(self.clone()))
    }
}

/// Rejects commands that do not have exactly one reply, since the caller would wait forever.
fn check<W: AsRef<[u8]>>(words: &[W]) -> Result<(), QueryError> {
    let is = |at: usize, name: &str| {
        words.get(at).is_some_and(|word| word.as_ref().eq_ignore_ascii_case(name.as_bytes()))
    };
    let refused = |text: &str| Err(QueryError::Refused(text.into()));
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
    } else if is(0, "replconf") && (is(1, "ack") || is(1, "getack")) {
        refused("ERR this command has no reply, and only a replication link sends it")
    } else if (is(0, "client") && is(1, "reply")) || (is(0, "hello") && is(1, "3")) {
        refused("ERR a client in the server's process is always answered, and in RESP2")
    } else {
        Ok(())
    }
}
