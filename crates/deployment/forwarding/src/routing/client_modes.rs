//! The state of a client that decides where its calls run, and that of a connection from another node.

use crate::figures::Figures;
use crate::link::served::ServedSession;
use redoubt_commands::CommandError;
use redoubt_config::{Routing, Values};
use redoubt_engine::admission::errors::{DEMOTED, NOT_PRIMARY};
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::client::{Client, flag};
use redoubt_engine::session::Session;
use redoubt_locks::Mutex;
use redoubt_node::View;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A kind of news that one node sends another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeNews {
    /// The lines of MONITOR, from every node.
    Calls,
    /// Keyspace events and sharded channels, from whichever node is the primary of each other shard.
    Messages,
    /// The invalidations of CLIENT TRACKING, from the primary of each other shard.
    Keys,
}

/// The per-client state that forwarding needs: the client's READONLY mode and remotely watched slot, and flags that mark
/// a connection from another node. The forwarding connection is not kept here.
#[derive(Default)]
pub struct ForwardingState {
    /// The connection has logged in as a node, and does not act for a user.
    pub is_node: bool,
    /// Number of users removed by the ACL DELUSER in progress.
    pub removed_users: Option<usize>,
    /// The client has sent READONLY: this node answers its reads.
    pub reads_here: bool,
    /// Another node forwards its own clients on this connection.
    pub is_forwarded: bool,
    /// Counts its socket in `Figures::sockets`. The sessions of a link share it.
    #[allow(clippy::redundant_allocation, reason = "each level counts something else")]
    pub socket: Option<Arc<Arc<()>>>,
    /// Set for a session of a link. An inquiry waits until this is dropped.
    pub served: Option<ServedSession>,
    /// Another node of the cluster tells of messages that were published there.
    pub tells_messages: bool,
    /// The rest of the connection is a link of another node.
    pub is_link: bool,
    /// The clients of this node to which the other redirects invalidations, each with the number of tracking clients.
    pub redirect_targets: BTreeMap<u64, usize>,
    /// The client's subscriptions have changed, and the other nodes may not know yet.
    pub has_unreported: bool,
    /// The client's last command is confirmed only once this node gets such news from the others.
    pub awaited_news: Vec<NodeNews>,
    /// The running command is this node's part of a call that concerns all nodes.
    pub is_part: bool,
    /// The answers of the other nodes to the CLIENT command in progress.
    pub answers: Option<Arc<Mutex<Vec<Vec<u8>>>>>,
    /// A slot whose keys are watched on another node.
    pub watched: Option<u16>,
    /// Another node of the cluster fills these slots, which are about to be this one's.
    pub filled: Option<SlotBounds>,
    /// `Keyspace::flushes` at the time when the filling began.
    pub flushes_before: usize,
}

/// Returns what this node does with the client's calls for other nodes. On the service port it claims to be the primary, so it
/// always forwards them.
pub(crate) fn routing_of(client: &Client, values: &Values) -> Routing {
    if client.has(flag::SERVICE) { Routing::Forward } else { values.ha.route }
}

impl ForwardingState {
    /// True if a replica may answer the client's reads. After a WATCH on the primary, EXEC would accept a value that was old when it was read.
    pub(crate) fn reads_replica(&self, session: &Session, view: &View) -> bool {
        self.reads_here && !view.awaits_first_sync && !session.transaction().has_remote_watches()
    }

    /// Handles RESET. A connection on which another node forwards clients stays one.
    pub fn reset(&mut self) {
        let (is_forwarded, socket, served) = (self.is_forwarded, self.socket.take(), self.served.take());
        *self = ForwardingState {
            is_forwarded,
            socket,
            served,
            has_unreported: true,
            ..ForwardingState::default()
        };
    }

    /// True if this client's calls for other nodes are forwarded instead of redirected.
    pub fn forwards(&self, client: &Client, values: &Values) -> bool {
        routing_of(client, values) == Routing::Forward && !self.is_forwarded
    }

    /// Marks this connection as one on which another node forwards a client, and counts it.
    pub fn begin_forwarded(&mut self, client: &Client, figures: &Figures) {
        client.set(flag::FORWARDED, true);
        self.socket.get_or_insert_with(|| Arc::new(Arc::clone(&figures.sockets)));
        if !std::mem::replace(&mut self.is_forwarded, true) {
            figures.serves.fetch_add(1, Relaxed);
        }
    }

    /// Removes a closing connection from the count of forwarded clients, if it was one.
    pub fn leave(&self, figures: &Figures) {
        if self.is_forwarded {
            figures.serves.fetch_sub(1, Relaxed);
        }
    }

    /// Returns the error for a client that waits for something only a primary can do, after this server has become a
    /// replica. A forwarded client is also cut off, and the forwarding node asks the next primary.
    #[inline]
    pub fn demoted(&self, session: &mut Session) -> CommandError {
        if self.is_forwarded {
            session.cut_off();
            CommandError::text(NOT_PRIMARY)
        } else {
            DEMOTED
        }
    }
}
