//! Replication state of one client: as a replica, or while it waits for replicas.

use super::feed::Feed;
use crate::Replicated;
use redoubt_replication::ReplconfState;
use std::sync::Arc;

/// Condition that WAIT or WAITAOF waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitCondition {
    /// This many replicas (WAIT).
    Replicas(usize),
    /// Our own append-only file, if so, and those of this many replicas (WAITAOF).
    OnDisk(bool, usize),
}

/// A blocked call of WAIT or WAITAOF: the offset and the acknowledgements that it waits for, and its deadline.
pub struct PendingWait {
    /// Replication offset that must be acknowledged.
    pub offset: u64,
    /// The acknowledgements that end the wait.
    pub wanted: WaitCondition,
    /// Deadline of the call, by `steady_ms`.
    pub deadline_ms: Option<i64>,
}

/// Replication state of one client: its REPLCONF options, its feed if it is a replica, and its pending WAIT or WAITAOF.
#[derive(Default)]
pub struct ReplicaState {
    /// Options that the client has sent with REPLCONF.
    pub peer: Box<ReplconfState>,
    /// Set if the client is a replica of this server.
    pub feed: Option<Arc<Feed>>,
    /// The call of WAIT or WAITAOF that the client waits in.
    pub(crate) waiting: Option<Box<PendingWait>>,
}

impl ReplicaState {
    /// The connection ends: nobody is fed on it any more.
    pub fn leave(&mut self, shared: &Replicated) {
        if let Some(feed) = self.feed.take() {
            shared.replication.leave(&feed);
        }
    }
}
