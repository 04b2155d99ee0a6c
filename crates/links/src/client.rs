//! What replication knows of one client: that it is a replica, or waits for replicas.

use super::feed::Feed;
use crate::Replicated;
use redoubt_replication::Peer;
use std::sync::Arc;

/// What WAIT or WAITAOF waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// This many replicas (WAIT).
    Replicas(usize),
    /// Our own append-only file, if so, and those of this many replicas (WAITAOF).
    OnDisk(bool, usize),
}

/// A running call of WAIT or WAITAOF.
pub struct Waiting {
    /// Replication offset that must be acknowledged.
    pub offset: u64,
    /// The acknowledgements that end the wait.
    pub wanted: Wanted,
    /// When the call is answered in any case, by `steady_ms`.
    pub deadline_ms: Option<i64>,
}

/// What replication knows about one client.
#[derive(Default)]
pub struct ReplicaState {
    /// What the client said with REPLCONF.
    pub peer: Box<Peer>,
    /// Set if the client is a replica of this server.
    pub feed: Option<Arc<Feed>>,
    /// The call of WAIT or WAITAOF that the client waits in.
    pub(crate) waiting: Option<Waiting>,
}

impl ReplicaState {
    /// The connection ends: nobody is fed on it any more.
    pub fn leave(&mut self, shared: &Replicated) {
        if let Some(feed) = self.feed.take() {
            shared.replication.leave(shared, &feed);
        }
    }
}
