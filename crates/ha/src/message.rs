//! What agents and controllers say to each other. The driver carries it between control threads, over links that may lose,
//! delay, double and reorder.

use crate::bootstrap::Hello;
use crate::ids::{Epoch, NodeId, Position, Process, SetVersion, ShardId};
use crate::time::{Span, Time};
use crate::topology::Announcement;
use serde::{Deserialize, Serialize};

/// Sent by every agent to every node, or in a large cluster to the voters and its own shard, every
/// [`heartbeat`](crate::Timing::heartbeat). All controllers that may take office listen, so that a new one knows at once who has been
/// silent; only the one in office answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Who.
    pub from: Process,
    /// Counts the heartbeats of this process; older ones than the last seen are ignored. The highest byte is
    /// [`Heartbeat::protocol`].
    pub seq: u64,
    /// When it was sent, on the sender's clock. The answer repeats it.
    pub sent: Time,
    /// Where the node is.
    pub announcement: Announcement,
    /// What it holds; nothing while it loads or resyncs.
    pub position: Option<Position>,
    /// Rule 10: how long its data threads have made no progress.
    pub stalled_for: Span,
    /// Whether it can take writes (its disk is not full, and it does not load its files, for two).
    pub writable: bool,
    /// What it says as the primary of an epoch.
    pub leading: Option<Leading>,
}

impl Heartbeat {
    /// Highest version of the commands between nodes (`REPLCONF redoubt`) that this program understands.
    pub const PROTOCOL: u8 = 1;
    /// Start of `seq`. The version travels there because released nodes refuse a heartbeat with another field.
    pub(crate) const FIRST_SEQ: u64 = (Heartbeat::PROTOCOL as u64) << 56;

    /// Returns the highest version of the commands between nodes that the sender understands.
    #[must_use]
    pub fn protocol(&self) -> u8 {
        self.seq.to_be_bytes()[0]
    }
}

/// The part of a heartbeat that only a primary has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leading {
    /// The shard.
    pub shard: ShardId,
    /// The epoch in which the sender leads; a lease is asked for it.
    pub epoch: Epoch,
    /// The version of the in-sync set it has applied.
    pub version: SetVersion,
    /// Rule 4: followers that have caught up. The primary waits for them as for members from this moment on.
    pub offers: Vec<Process>,
    /// Members of the set that have not acknowledged for a while.
    pub lagging: Vec<(Process, Span)>,
    /// Rule 9: the sender acknowledges nothing any more and asks for this process to be promoted.
    pub surrender: Option<Surrender>,
}

/// A primary that hands over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Surrender {
    /// Who has everything.
    pub to: Process,
    /// Whether the old primary is about to stop and must not be waited for.
    pub leaving: bool,
}

/// The answer of the controller in office to a primary's heartbeat: a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// Whom it is for.
    pub to: Process,
    /// The shard.
    pub shard: ShardId,
    /// The epoch it is for.
    pub epoch: Epoch,
    /// When the answered heartbeat was sent, on the holder's clock.
    pub sent: Time,
    /// How long it lasts from then.
    pub left: Span,
}

/// The controller in office asks a primary to hand over: an operator wants it, or it cannot take writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// Whom it is for.
    pub primary: Process,
    /// The epoch it is for.
    pub epoch: Epoch,
    /// Who is to lead; nobody: whoever has most.
    pub to: Option<NodeId>,
}

/// Everything that nodes say to each other beside Raft.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// To every member: who is alive, and what it holds.
    Heartbeat(Box<Heartbeat>),
    /// To a primary.
    Lease(Lease),
    /// To a primary.
    HandOver(HandOver),
    /// To whoever is at the addresses of `ha-peers`.
    Hello(Hello),
    /// To members: let this node in, which is there. The leader of the group does it, others pass it on.
    Join(Process, String),
    /// To members: this node is gone for good. The controller does it.
    Forget(NodeId),
    /// To a node that was forgotten, and is not gone: it may come back as another. Says by which deployment, as the
    /// connection may be older than that.
    Forgotten(NodeId, u128),
    /// To nodes that do not hear all others: the controller in office hears these members no more, and all others. A
    /// Raft leader without a majority sends it to all nodes.
    Silent(Vec<NodeId>),
    /// To the nodes that are left of a deployment whose majority is gone for good: it goes on under this name, and begins at
    /// this address.
    Refounded(u128, String),
}

impl Message {
    /// Whether it may come from a node that belonged to no deployment when it connected.
    #[must_use]
    pub fn is_for_strangers(&self) -> bool {
        matches!(self, Message::Hello(_) | Message::Join(..) | Message::Forgotten(..))
    }
}
