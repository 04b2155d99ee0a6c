//! How connections come in: each is counted, and goes to the worker that has the fewest.

use redoubt_clock::unix_ms;
use redoubt_deployment::Shared;
use redoubt_engine::client::{Client, flag};
use redoubt_system::socket::Accepted;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::mpsc::UnboundedSender;

/// Connections beyond `maxclients` that are given a moment to prove that they are those of other nodes.
const SURPLUS_MAX: usize = 32;

/// A connection on its way to a worker.
pub(crate) struct Arrival {
    pub(crate) socket: Accepted,
    pub(crate) client: Arc<Client>,
}

/// The way to one worker.
#[derive(Clone)]
pub(crate) struct Door {
    pub(crate) arrivals: UnboundedSender<Arrival>,
    /// Connections that the worker serves.
    pub(crate) load: Arc<AtomicUsize>,
}

/// The way to all workers.
#[derive(Clone)]
pub(crate) struct Entrance {
    shared: Arc<Shared>,
    doors: Arc<[Door]>,
}

/// Where a connection comes from, for CLIENT LIST.
pub(crate) struct Origin {
    pub(crate) addr: String,
    pub(crate) laddr: String,
    /// Its file descriptor; -1 if it has none.
    pub(crate) fd: i32,
    /// What it is: `flag`.
    pub(crate) flags: u32,
}

impl Entrance {
    pub(crate) fn new(shared: Arc<Shared>, doors: impl IntoIterator<Item = Door>) -> Entrance {
        Entrance { shared, doors: doors.into_iter().collect() }
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Has a worker serve the connection. Gives it back if there are too many.
    pub(crate) fn admit(&self, socket: Accepted, origin: Origin) -> Result<(), Accepted> {
        let (shared, Origin { addr, laddr, fd, flags }) = (&self.shared, origin);
        let has_room = shared.ha.is_none() || redoubt_system::process::is_for_clients(fd);
        let (count, most) = (shared.connected.fetch_add(1, Relaxed), shared.values().maxclients);
        let is_full = count >= most || !has_room;
        // Other nodes get in all the same, and nobody knows yet who this is.
        let may_be_node = shared.ha.is_some() && flags & (flag::EMBEDDING | flag::SENTINEL) == 0;
        if is_full && !(may_be_node && count < most + SURPLUS_MAX) {
            shared.connected.fetch_sub(1, Relaxed);
            shared.stats.rejected_connection();
            return Err(socket);
        }
        let client = Arc::new(Client::new(shared.next_client_id(), addr, laddr, fd, unix_ms()));
        client.set(flags | if is_full { flag::SURPLUS } else { 0 }, true);
        shared.stats.connection();
        shared.clients.insert(client.id, Arc::clone(&client));
        let door = self.doors.iter().min_by_key(|door| door.load.load(Relaxed)).expect("there is a worker");
        door.load.fetch_add(1, Relaxed);
        // A worker that is gone means that the server stops: the connection is dropped with it.
        let _ = door.arrivals.send(Arrival { socket, client });
        Ok(())
    }
}
