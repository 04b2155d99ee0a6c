//! The terms in which an embedded server is the primary.

use super::error::QueryError;
use super::role::{NodeRole, role};
use super::value::Value;
use crate::net::workers::WeakWorkers;
use crate::state::Shared;
use redoubt_engine::admission::gate::Tenure;
use redoubt_engine::client::Client;
use redoubt_node::View;
use redoubt_os::wait::within;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::watch;

/// The signals after which a server may have another role.
#[derive(Clone)]
pub(crate) struct RoleWatch {
    server: WeakWorkers,
    /// The changes of REPLICAOF.
    alone: watch::Receiver<()>,
    deployment: Option<watch::Receiver<Arc<View>>>,
    stop: watch::Receiver<bool>,
}

impl RoleWatch {
    pub(crate) fn new(server: &WeakWorkers) -> RoleWatch {
        let (alone, deployment, stop) = match server.shared() {
            Some(shared) => (
                shared.replication.changes(),
                shared.ha.as_ref().map(|ha| ha.watch()),
                shared.stop.subscribe(),
            ),
            None => (watch::channel(()).1, None, watch::channel(true).1),
        };
        RoleWatch { server: server.clone(), alone, deployment, stop }
    }

    /// Returns the server, unless it has ended.
    pub(super) fn server(&self) -> Option<Arc<Shared>> {
        self.server.shared().filter(|_| !*self.stop.borrow())
    }

    /// Waits for the next signal.
    pub(super) async fn changed(&mut self) {
        let deployment = async {
            match &mut self.deployment {
                Some(views) => _ = views.changed().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = deployment => {}
            _ = self.alone.changed() => {}
            _ = self.stop.changed() => {}
        }
    }

    /// Returns the term that the server has now.
    pub(crate) fn term(&self) -> Option<PrimaryTerm> {
        let (watch, shared) = (RoleWatch::new(&self.server), self.server()?);
        let tenure = shared.ha.as_ref().map(|ha| ha.gate.tenure());
        // In this order: a primary that serves has its epoch in the log, and the last check shows that it still is that epoch.
        let is_primary = role(&shared) == NodeRole::Primary;
        let epoch = if tenure.is_some() { shared.log.position().0 } else { 0 };
        let term = PrimaryTerm { watch, tenure, epoch, is_over: Arc::default() };
        (is_primary && !term.has_ended()).then_some(term)
    }

    /// Waits until the server has a term; `None` if it ends first.
    pub(crate) async fn next_term(mut self) -> Option<PrimaryTerm> {
        loop {
            self.server()?;
            if let Some(term) = self.term() {
                return Some(term);
            }
            self.changed().await;
        }
    }
}

/// A time in which the embedded server is the primary without a break. Of the programs of one deployment, at most one has a term at any
/// moment. In a cluster, that holds for each shard.
///
/// A term ends when the server hands over, loses its lease or ends, and it never goes on afterwards. The program can be paused at any
/// point, so [`has_ended`](Self::has_ended) may be out of date as soon as it returns. Write through [`client`](Self::client), and give
/// other systems the [`epoch`](Self::epoch) as a fencing token.
///
/// ```
/// # use redoubt_server::{Config, QueryError, Server};
/// # let config = Config::new().with("port", "0")?.with("save", "")?;
/// let server = Server::builder().config(config).start()?;
/// let term = server.wait_for_term().expect("the server runs");
/// let mut client = term.client();
/// client.query::<()>(["SET", "report", "done"])?;
/// server.execute(["REPLICAOF", "127.0.0.1", "1"])?;
/// assert_eq!(client.query::<()>(["SET", "report", "stale"]), Err(QueryError::TermEnded));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct PrimaryTerm {
    watch: RoleWatch,
    /// `None` without built-in failover.
    tenure: Option<Tenure>,
    epoch: u64,
    /// Set once any clone has seen the end. The server may get its lease back, but the program has been told to stop by then.
    is_over: Arc<AtomicBool>,
}

impl PrimaryTerm {
    /// Returns the epoch of the shard. It is greater than that of every earlier term of another program. Without `ha-enabled` it is 0.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// True once the term has ended. It compares the lease with the clock, so it is also right just after a pause of the process.
    pub fn has_ended(&self) -> bool {
        let holds = self.watch.server().is_some_and(|shared| {
            let is_unbroken = match shared.ha.as_ref().zip(self.tenure) {
                Some((ha, tenure)) => ha.gate.is_sound(tenure),
                None => self.watch.alone.has_changed().is_ok_and(|has_changed| !has_changed),
            };
            is_unbroken && role(&shared) == NodeRole::Primary
        });
        self.is_over.fetch_or(!holds, SeqCst) || !holds
    }

    /// Waits until the term has ended. The future works in any async runtime.
    pub async fn ended(&self) {
        let mut watch = self.watch.clone();
        while !self.has_ended() {
            watch.changed().await;
        }
    }

    /// Blocks until the term has ended, or for `limit`. Returns true if it has ended. A job can use this for its pauses.
    pub fn ends_within(&self, limit: Duration) -> bool {
        within(Some(limit), self.ended()).is_some() || self.has_ended()
    }

    pub(super) fn server(&self) -> &WeakWorkers {
        &self.watch.server
    }

    /// Makes the server refuse the commands of this connection once the term has ended. Without failover, it closes the connection.
    pub(super) fn bind(&self, client: &Client) {
        self.tenure.unwrap_or_default().bind(client);
    }

    /// Ends the term if the server has refused a command for that reason.
    pub(super) fn note_reply(&self, reply: &Value) {
        if matches!(reply, Value::Error(text) if QueryError::of_reply(text.clone()) == QueryError::TermEnded)
        {
            self.is_over.store(true, SeqCst);
        }
    }
}

impl fmt::Debug for PrimaryTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrimaryTerm").field("epoch", &self.epoch).finish_non_exhaustive()
    }
}
