//! The handle through which a program uses and ends its server.

use crate::embed::{
    self, CallError, FromValue, LocalClient, NodeRole, PrimaryTerm, QueryError, RoleChanges, RoleWatch,
    Subscription, Value,
};
use crate::net::workers::{WeakWorkers, Workers};
use crate::shutdown::{self, Shutdown};
use crate::state::Shared;
use redoubt_config::ConfigError;
use redoubt_engine::client::flag;
use redoubt_locks::Mutex;
use redoubt_node::settings;
use redoubt_os::wait::block_on;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

/// Reason why a server could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A socket could not be opened; the text names it.
    #[error("{0}")]
    Listen(std::io::Error),
    /// The data could not be loaded.
    #[error(transparent)]
    Load(#[from] crate::load::LoadError),
    /// Failover is switched on, and cannot begin.
    #[error("{0}")]
    Ha(String),
    /// A thread or its runtime could not be made.
    #[error("could not start a thread: {0}")]
    Thread(std::io::Error),
}

/// Reason why [`Handle::close`] could not make the data safe. The log has the details.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CloseError {
    /// The data could not be saved, or a client has sent SHUTDOWN ABORT. The server is still running, so that the program can make room on
    /// the disk and call `close` again. Dropping the handle gives up the data that are only in memory.
    #[error("the data could not be saved, so the server is still running")]
    NotSaved,
    /// The server has ended after this failure, and its files may lack writes.
    #[error("the server has ended after a failure: {0}")]
    Failed(String),
}

/// The handle of a running server. Several threads can share it in an `Arc`.
///
/// End the server with [`close`](Self::close). Dropping the handle instead stops it without a last snapshot and without a handover, which
/// suits a test.
pub struct Handle {
    server: WeakWorkers,
    addresses: Vec<SocketAddr>,
    /// `None` once the server has ended and its threads have been joined.
    running: Mutex<Option<RunningServer>>,
    outcome: OnceLock<Result<(), CloseError>>,
    /// The reference that `shared` lends.
    lent: OnceLock<Arc<Shared>>,
}

/// The owner of a server's state, and the thread that ends last.
struct RunningServer {
    shared: Arc<Shared>,
    control: JoinHandle<()>,
}

impl Handle {
    pub(crate) fn new(workers: Workers, control: JoinHandle<()>, addresses: Vec<SocketAddr>) -> Handle {
        let running = RunningServer { shared: Arc::clone(workers.shared()), control };
        let (outcome, lent) = Default::default();
        Handle { server: workers.downgrade(), addresses, running: Mutex::new(Some(running)), outcome, lent }
    }

    /// Loads the data, then follows the primary that the configuration names. Once, after `Builder::open`.
    ///
    /// # Errors
    /// When it cannot be loaded, or the server is told to end meanwhile.
    pub fn load(&self) -> Result<(), StartError> {
        let shared = self.server.shared().ok_or(crate::load::LoadError::Stopped)?;
        shared.run_inside(|| load(&shared))
    }

    /// Runs a command as a new client would, and blocks until it can return the reply as a `T`.
    ///
    /// ```
    /// # use redoubt_server::{Config, Server, words};
    /// # let config = Config::new().with("port", "0")?.with("save", "")?;
    /// let server = Server::builder().config(config).start()?;
    /// server.query::<()>(words!["SET", "visits", 41])?;
    /// let visits: u64 = server.query(["INCR", "visits"])?;
    /// let name: Option<String> = server.query(["GET", "name"])?;
    /// assert_eq!((visits, name), (42, None));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// See [`QueryError`].
    pub fn query<T: FromValue>(&self, words: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<T, QueryError> {
        block_on(self.query_async(words))
    }

    /// The async form of [`query`](Self::query).
    ///
    /// # Errors
    /// See [`QueryError`].
    pub async fn query_async<T: FromValue>(
        &self,
        words: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<T, QueryError> {
        LocalClient::new(self.server.clone(), flag::EMBEDDING, None).query_async(words).await
    }

    /// Runs a command as a new client would, and waits for the reply.
    ///
    /// ```
    /// # use redoubt_server::{Config, Server};
    /// # let config = Config::new().with("port", "0")?.with("save", "")?;
    /// let server = Server::builder().config(config).start()?;
    /// server.execute(["SET", "greeting", "hello"])?;
    /// assert_eq!(server.execute(["GET", "greeting"])?, "hello");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The error that the server answers with, or that the call has got no reply.
    pub fn execute<W: AsRef<[u8]>>(&self, words: impl IntoIterator<Item = W>) -> Result<Value, CallError> {
        self.client()?.execute(words)
    }

    /// The async form of [`execute`](Self::execute).
    ///
    /// # Errors
    /// As of `execute`.
    pub async fn call<W: AsRef<[u8]>>(&self, words: impl IntoIterator<Item = W>) -> Result<Value, CallError> {
        self.client()?.call(words).await
    }

    /// Returns a new in-process client, for many commands, transactions and async programs.
    ///
    /// # Errors
    /// When there are as many clients as `maxclients` allows.
    pub fn client(&self) -> Result<LocalClient, CallError> {
        LocalClient::connect(&self.server)
    }

    /// Listens to these channels, until the server ends. On a node that is still catching up, this waits for up to 4 seconds, and the
    /// subscription then begins with a gap.
    ///
    /// ```
    /// # use redoubt_server::{Config, Server};
    /// # let config = Config::new().with("port", "0")?.with("save", "")?;
    /// let server = Server::builder().config(config).start()?;
    /// let mut news = server.subscribe(["news"])?;
    /// server.execute(["PUBLISH", "news", "it works"])?;
    /// assert_eq!(news.next().map(|message| message.payload), Some(b"it works".to_vec()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As of `client`.
    pub fn subscribe<N: Into<Vec<u8>>>(
        &self,
        channels: impl IntoIterator<Item = N>,
    ) -> Result<Subscription, CallError> {
        let names = channels.into_iter().map(Into::into).collect();
        Subscription::begin(&self.server, "SUBSCRIBE", names)
    }

    /// Listens to all channels whose names match one of these patterns (`news.*`).
    ///
    /// # Errors
    /// As of `client`.
    pub fn subscribe_to_patterns<N: Into<Vec<u8>>>(
        &self,
        patterns: impl IntoIterator<Item = N>,
    ) -> Result<Subscription, CallError> {
        let names = patterns.into_iter().map(Into::into).collect();
        Subscription::begin(&self.server, "PSUBSCRIBE", names)
    }

    /// Returns the server's current role.
    pub fn role(&self) -> NodeRole {
        self.server.shared().map_or(NodeRole::Undecided, |shared| embed::role(&shared))
    }

    /// Returns the present term, if the server is the primary.
    pub fn term(&self) -> Option<PrimaryTerm> {
        RoleWatch::new(&self.server).term()
    }

    /// Blocks until the server is the primary, and returns its term. `None` if the server ends first.
    pub fn wait_for_term(&self) -> Option<PrimaryTerm> {
        block_on(self.next_term())
    }

    /// The async form of [`wait_for_term`](Self::wait_for_term).
    pub async fn next_term(&self) -> Option<PrimaryTerm> {
        RoleWatch::new(&self.server).next_term().await
    }

    /// The roles that the server takes from now on, beginning with the one it has.
    ///
    /// ```
    /// # use redoubt_server::{Config, NodeRole, Server};
    /// # let config = Config::new().with("port", "0")?.with("save", "")?;
    /// let server = Server::builder().config(config).start()?;
    /// let mut roles = server.role_changes();
    /// assert_eq!(roles.next(), Some(NodeRole::Primary));
    /// server.execute(["REPLICAOF", "127.0.0.1", "1"])?;
    /// assert_eq!(roles.next(), Some(NodeRole::Replica));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn role_changes(&self) -> RoleChanges {
        RoleChanges::new(&self.server)
    }

    /// Waits until reads and writes are answered through this server: its data are loaded, and its deployment, if it is part of
    /// one, has a primary with enough replicas. False if that takes longer than `limit`.
    pub fn wait_until_ready(&self, limit: Duration) -> bool {
        redoubt_os::wait::within(Some(limit), self.ready()) == Some(true)
    }

    /// The async form of [`wait_until_ready`](Self::wait_until_ready), without a limit. False if the server ends first.
    pub async fn ready(&self) -> bool {
        let Some(shared) = self.server.shared() else { return false };
        embed::ready(&shared).await
    }

    /// Changes a setting, as CONFIG SET does. Settings of a whole deployment hold on all its nodes.
    ///
    /// ```
    /// # use redoubt_server::{Config, Server};
    /// # let config = Config::new().with("port", "0")?.with("save", "")?;
    /// let server = Server::builder().config(config).start()?;
    /// server.configure("maxmemory", "100mb")?;
    /// assert_eq!(server.setting("maxmemory").as_deref(), Some("104857600"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// Returns why it has not changed.
    pub fn configure(&self, name: &str, value: &str) -> Result<(), ConfigError> {
        let shared =
            self.server.shared().ok_or_else(|| ConfigError::refused(name, "the server has ended"))?;
        let pairs = [(name, value)];
        if let Some(node) = &shared.node {
            let agreed = shared.config.read().of_deployment(&pairs, true)?;
            if !agreed.is_empty() {
                return redoubt_failover::agreed_settings::agree(&node.failover, agreed)
                    .map_err(|reason| ConfigError::refused(name, reason));
            }
        }
        shared.run_inside(|| settings::change(&shared, &shared.control, &pairs, true))
    }

    /// The value of a setting, as CONFIG GET has it.
    pub fn setting(&self, name: &str) -> Option<String> {
        let found = self.server.shared()?.config.read().get(&[name]);
        found.into_iter().find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// TCP addresses it listened on at the start; the port is the real one where 0 was asked for.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The state all threads share: the replication log and its consumers, statistics, memory. It then stays until the handle is dropped.
    ///
    /// # Panics
    /// When its first call comes after `close`.
    #[doc(hidden)]
    pub fn shared(&self) -> &Arc<Shared> {
        self.lent.get_or_init(|| self.server.shared().expect("the server has not been closed"))
    }

    /// Ends the server as SHUTDOWN does, and returns when it has ended.
    ///
    /// A node of a deployment first hands over its roles, and replicas get what they lack. Once writes have stopped, the append-only
    /// file is synced, and a snapshot is saved if there are `save` rules. Then the server frees its data,
    /// threads and files, even while the program still has this handle, clients or subscriptions.
    ///
    /// Any thread may call this. Further calls return the same result, also if a client has ended the server.
    ///
    /// # Errors
    /// See [`CloseError`].
    pub fn close(&self) -> Result<(), CloseError> {
        if let Some(shared) = self.server.shared() {
            let end = || {
                shutdown::await_base(&shared);
                shutdown::shut_down(&shared, Shutdown::default())
            };
            shared.run_inside(end).map_err(|()| CloseError::NotSaved)?;
        }
        self.join()
    }

    /// Blocks until a client has ended the server by SHUTDOWN, or it has failed.
    pub fn wait(self) {
        let _ = self.join();
    }

    pub(crate) fn stop_at_once(&self) {
        self.server.shared().iter().for_each(|shared| shared.request_stop());
    }

    /// Waits for the end of the server's threads, lets go of its state, and returns the result of its run.
    fn join(&self) -> Result<(), CloseError> {
        let join = || {
            let Some(RunningServer { shared, control }) = self.running.lock().take() else { return Ok(()) };
            // The control thread panics only after a worker has, and that panic is in the log.
            let _ = control.join();
            shared.values().unixsocket.iter().for_each(|path| _ = std::fs::remove_file(path));
            shared
                .failure()
                .or(shared.aof.end_failure())
                .map_or(Ok(()), |why| Err(CloseError::Failed(why.into())))
        };
        self.outcome.get_or_init(join).clone()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.stop_at_once();
        let _ = self.join();
    }
}

fn load(shared: &Arc<Shared>) -> Result<(), StartError> {
    let is_member =
        shared.ha.as_ref().is_some_and(|ha| ha.had_record.load(Relaxed) && !shared.values().ha.is_witness);
    crate::load::at_start(shared, is_member)?;
    if let Some(ha) = &shared.ha {
        if let Err(why) = ha.accept_data(shared) {
            shared.fail(&why);
            return Ok(());
        }
        ha.loaded();
    }
    follow_configured(shared).map_err(StartError::Thread)
}

/// Starts following the primary that the `replicaof` setting names, if any.
fn follow_configured(shared: &Arc<Shared>) -> std::io::Result<()> {
    let values = shared.values();
    if let Some((host, port)) = values.replication.replicaof.split_once(' ')
        && let Ok(port) = port.parse()
    {
        shared.replication.follow(shared, host, port)?;
    }
    Ok(())
}
