//! A client of an application: one connection of redis-rs, which goes where it is sent, and to another node when one fails.

use super::world::{AppContext, RoundPhase};
use crate::outcome;
use fastrand::Rng;
use redis::{Cmd, Connection, FromRedisValue, RedisError, RedisResult, Value};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const CONNECT: Duration = Duration::from_secs(2);
/// Time after which a server without an answer counts as hanging.
const PATIENCE: Duration = Duration::from_secs(15);
/// Number of redirections that a call follows.
const MOVES: usize = 5;

/// After a call that has failed, before the next.
const RETRY: Duration = Duration::from_millis(10);

static NEXT: AtomicU64 = AtomicU64::new(1);

/// A call that was not answered, or with an error.
#[derive(Clone, Debug)]
pub struct AppCallError {
    /// True if the error promises that nothing was done.
    pub is_refusal: bool,
    /// The error.
    pub text: String,
}

impl AppCallError {
    pub(super) fn new(error: &RedisError) -> AppCallError {
        let code = error.code().unwrap_or_default();
        let is_refusal = outcome::is_refusal(code) || code == "EXECABORT";
        AppCallError { is_refusal, text: error.to_string() }
    }

    /// True if the error has this code.
    pub fn says(&self, word: &str) -> bool {
        self.text.contains(word)
    }
}

/// An application's client, which follows redirects and switches nodes on failure.
pub struct AppClient {
    /// No other client has it.
    pub id: u64,
    /// State that all clients share.
    pub world: Arc<AppContext>,
    /// Source of the client's random choices.
    pub rng: Rng,
    to: SocketAddr,
    connection: Option<Connection>,
}

impl AppClient {
    /// Creates a client that starts at any node.
    pub fn new(world: &Arc<AppContext>) -> AppClient {
        let mut rng = Rng::new();
        let to = world.addresses[rng.usize(0..world.addresses.len())];
        AppClient { id: NEXT.fetch_add(1, Relaxed), world: Arc::clone(world), rng, to, connection: None }
    }

    /// Runs a command.
    ///
    /// # Errors
    /// As `run`.
    pub fn call<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T, AppCallError> {
        self.run(|connection| command.query(connection))
    }

    /// Runs commands as a transaction, sent at once.
    ///
    /// # Errors
    /// As `run`.
    pub fn transaction<T: FromRedisValue>(&mut self, commands: &[Cmd]) -> Result<T, AppCallError> {
        let mut pipe = redis::pipe();
        pipe.cmd("MULTI");
        for command in commands {
            pipe.add_command(command.clone());
        }
        pipe.cmd("EXEC").ignore_errors();
        self.run(|connection| {
            let mut replies: Vec<RedisResult<Value>> = pipe.query(connection)?;
            // One that was not queued says more than EXEC.
            let refused = replies.iter().position(Result::is_err).unwrap_or(replies.len() - 1);
            let done = replies.swap_remove(refused)?;
            Ok(redis::from_redis_value(done)?)
        })
    }

    /// Asks the server something; follows it to where the keys are.
    ///
    /// # Errors
    /// When it does not answer, or with an error. The next call goes to another node if this one cannot be used.
    pub fn run<T>(&mut self, ask: impl Fn(&mut Connection) -> RedisResult<T>) -> Result<T, AppCallError> {
        for _ in 0..MOVES {
            let error = match ask(self.connection()?) {
                Ok(answer) => {
                    self.world.calls.fetch_add(1, Relaxed);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let moved = error.redirect_node().and_then(|(node, _)| node.parse().ok());
            let Some(node) = moved else { return Err(self.failed(&error)) };
            self.hang_up();
            self.to = node;
        }
        Err(AppCallError { is_refusal: true, text: "sent from node to node".into() })
    }

    /// Closes the connection, whatever it waits for.
    pub fn hang_up(&mut self) {
        self.connection = None;
    }

    /// Goes on at any node.
    pub fn go_elsewhere(&mut self) {
        self.hang_up();
        self.to = self.world.addresses[self.rng.usize(0..self.world.addresses.len())];
    }

    /// A further connection to the same node.
    ///
    /// # Errors
    /// When the node does not accept it.
    pub fn another(&mut self) -> Result<Connection, AppCallError> {
        connect(&self.world, self.to).map_err(|error| self.failed(&error))
    }

    /// Works on something for a moment.
    pub fn work(&mut self, most_ms: u64) {
        std::thread::sleep(Duration::from_micros(self.rng.u64(500..=most_ms * 1000)));
    }

    fn connection(&mut self) -> Result<&mut Connection, AppCallError> {
        if self.connection.is_none() {
            match connect(&self.world, self.to) {
                Ok(connection) => self.connection = Some(connection),
                Err(error) => {
                    let failure = AppCallError { is_refusal: true, ..self.failed(&error) };
                    return Err(failure);
                }
            }
        }
        Ok(self.connection.as_mut().expect("it was made"))
    }

    fn failed(&mut self, error: &RedisError) -> AppCallError {
        self.world.failures.fetch_add(1, Relaxed);
        let failure = AppCallError::new(error);
        // Who is refused tries elsewhere sooner or later: the node may know of no primary.
        if error.code().is_none() || (failure.is_refusal && self.rng.u8(0..8) == 0) {
            self.go_elsewhere();
        }
        failure
    }
}

impl AppContext {
    /// Starts clients that repeat this work until `last` is over, each with a connection of its own. A failure is followed by a short
    /// pause, as in all libraries.
    pub fn start<W>(self: &Arc<AppContext>, count: usize, last: RoundPhase, work: W)
    where
        W: Fn(&mut AppClient) -> Result<(), AppCallError> + Clone + Send + 'static,
    {
        for _ in 0..count {
            let (world, work) = (Arc::clone(self), work.clone());
            let client = std::thread::spawn(move || {
                let mut client = AppClient::new(&world);
                while world.is_in(last) {
                    if work(&mut client).is_err() {
                        std::thread::sleep(RETRY);
                    }
                }
            });
            self.keep(last, client);
        }
    }
}

/// Connects and logs in.
fn connect(world: &AppContext, to: SocketAddr) -> RedisResult<Connection> {
    let login = world.login();
    let client = redis::Client::open(format!("redis://{}:{}@{to}", login.user, login.password))?;
    let connection = client.get_connection_with_timeout(CONNECT)?;
    connection.set_read_timeout(Some(PATIENCE))?;
    connection.set_write_timeout(Some(PATIENCE))?;
    Ok(connection)
}
