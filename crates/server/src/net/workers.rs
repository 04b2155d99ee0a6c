//! Counts new connections and hands each to the worker that has the fewest.

use super::connection::MovingConnection;
use super::worker_state::ConnectionGuard;
use crate::state::Shared;
use redoubt_clock::unix_ms;
use redoubt_engine::client::{Client, flag};
use redoubt_os::socket::UnregisteredSocket;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// Connections beyond `maxclients` that are given a moment to prove that they are those of other nodes.
const SURPLUS_MAX: usize = 32;

/// A connection or a task on its way to the worker thread that will serve it.
pub(crate) enum WorkerArrival {
    /// An accepted socket, its client record, and `ConnectionOrigin::on_end`.
    New(UnregisteredSocket, Arc<Client>, Option<watch::Sender<()>>),
    /// A connection that another worker has served so far.
    Moved(Box<MovingConnection>, ConnectionGuard),
    /// A task that runs until it ends or the server stops.
    Task(Pin<Box<dyn Future<Output = ()> + Send>>),
}

/// Handle for giving connections to one worker thread.
#[derive(Clone)]
pub(crate) struct WorkerHandle {
    pub(crate) arrivals: UnboundedSender<WorkerArrival>,
    /// Connections that the worker serves.
    pub(crate) load: Arc<AtomicUsize>,
}

/// The handles of all worker threads. Gives each new connection to the worker that has the fewest.
#[derive(Clone)]
pub(crate) struct Workers {
    shared: Arc<Shared>,
    handles: Arc<[WorkerHandle]>,
}

/// Addresses, descriptor and flags of a new connection, for CLIENT LIST.
pub(crate) struct ConnectionOrigin {
    pub(crate) addr: String,
    pub(crate) laddr: String,
    /// Its file descriptor; -1 if it has none.
    pub(crate) fd: i32,
    /// Initial client flags; see `flag`.
    pub(crate) flags: u32,
    /// A sender that is dropped when the connection has ended.
    pub(crate) on_end: Option<watch::Sender<()>>,
}

/// A reference to a server's workers that does not keep the server.
#[derive(Clone)]
pub(crate) struct WeakWorkers {
    shared: Weak<Shared>,
    handles: Arc<[WorkerHandle]>,
}

impl WeakWorkers {
    /// Returns the state of the server, unless that has been freed.
    pub(crate) fn shared(&self) -> Option<Arc<Shared>> {
        self.shared.upgrade()
    }

    /// Returns the workers, unless the server has stopped or is closing its last clients.
    pub(crate) fn running(&self) -> Option<Workers> {
        let is_ending =
            |shared: &Shared| *shared.stop.borrow() || shared.snapshots.ending.is_final.load(Relaxed);
        Some(Workers::new(self.shared().filter(|shared| !is_ending(shared))?, Arc::clone(&self.handles)))
    }
}

impl Workers {
    pub(crate) fn new(shared: Arc<Shared>, handles: Arc<[WorkerHandle]>) -> Workers {
        Workers { shared, handles }
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) fn downgrade(&self) -> WeakWorkers {
        WeakWorkers { shared: Arc::downgrade(&self.shared), handles: Arc::clone(&self.handles) }
    }

    /// Has a worker run a task.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // A worker that is gone means that the server stops.
        let _ = self.handles[0].arrivals.send(WorkerArrival::Task(Box::pin(task)));
    }

    /// Has a worker serve the connection. Gives it back if there are too many.
    pub(crate) fn admit(
        &self,
        socket: UnregisteredSocket,
        origin: ConnectionOrigin,
    ) -> Result<Arc<Client>, UnregisteredSocket> {
        let (shared, ConnectionOrigin { addr, laddr, fd, flags, on_end }) = (&self.shared, origin);
        let has_room = shared.ha.is_none() || redoubt_os::process::is_for_clients(fd);
        let (count, most) = (shared.connected.fetch_add(1, Relaxed), shared.values().maxclients);
        let is_full = count >= most || !has_room;
        // Other nodes get in all the same, and nobody knows yet who this is.
        let may_be_node =
            shared.ha.is_some() && flags & (flag::EMBEDDING | flag::SENTINEL | flag::SERVICE) == 0;
        if is_full && !(may_be_node && count < most + SURPLUS_MAX) {
            shared.connected.fetch_sub(1, Relaxed);
            shared.stats.rejected_connection();
            return Err(socket);
        }
        let client = Arc::new(Client::new(shared.next_client_id(), addr, laddr, fd, unix_ms()));
        client.set(flags | if is_full { flag::SURPLUS } else { 0 }, true);
        shared.stats.connection();
        shared.clients.insert(client.id, Arc::clone(&client));
        let handle =
            self.handles.iter().min_by_key(|handle| handle.load.load(Relaxed)).expect("there is a worker");
        handle.load.fetch_add(1, Relaxed);
        // A worker that is gone means that the server stops: the connection is dropped with it.
        let _ = handle.arrivals.send(WorkerArrival::New(socket, Arc::clone(&client), on_end));
        Ok(client)
    }
}
