//! Messages between agents and controllers. The driver carries them between control threads, over links that may lose,
//! delay, duplicate and reorder.

use crate::bootstrap::Hello;
use crate::contact::ContactReport;
use crate::fitness::Verdict;
use crate::ids::{Epoch, NodeId, Process, SetVersion, ShardId, ShardPosition};
use crate::record::record;
use crate::stored_copy::{LostCopy, StorageReport, StoredCopy};
use crate::time::{Time, TimeSpan};
use crate::topology::{Announcement, ControlFormat};
use serde::{Deserialize, Serialize};

/// A node's periodic report of its liveness, addresses, replication position and health. Sent by every agent to every node,
/// or in a large cluster to the voters and its own shard, every [`heartbeat`](crate::Timing::heartbeat). All controllers
/// that may take office listen, so that a new one knows at once who has been silent; only the one in office answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender.
    pub from: Process,
    /// Counts the heartbeats of this process; older ones than the last seen are ignored.
    pub seq: u64,
    /// Send time on the sender's clock. The answer repeats it.
    pub sent: Time,
    /// The sender's addresses, zone and priority.
    pub announcement: Announcement,
    /// The sender's replication position; `None` while it loads or resyncs.
    pub position: Option<ShardPosition>,
    /// Rule 10: how long its data threads have made no progress.
    pub stalled_for: TimeSpan,
    /// True if the sender can accept writes: for example, its disk is not full and it is not loading.
    pub writable: bool,
    /// The sender's report, if it is a primary.
    pub leading: Option<PrimaryReport>,
    /// The newest control format that the sender reads. A Raft leader of 93318ed2 waits for it in a new deployment.
    pub max_format: ControlFormat,
    /// The sender's time of day, Unix ms.
    pub unix_ms: Option<i64>,
    /// Set while the sender has no copy because its files are damaged.
    pub lost: Option<LostCopy>,
    /// From a primary: its slow replicas. Those in the in-sync set are to leave it, and the others could return at once.
    pub slow: Vec<Process>,
    /// The sender's persistence and data.
    pub storage: Option<StorageReport>,
    /// The nodes that the sender misses.
    pub contacts: ContactReport,
    /// The sender's place in its shard's queue for automatic snapshots; 0 if it has none.
    pub snapshot_turn: u64,
    /// The last epoch in which the sender has taken over as primary, and its position at that moment.
    pub epoch_start: Option<(Epoch, ShardPosition)>,
    /// The memory limit that holds on the sender, in bytes; 0 if it has none.
    pub memory_limit: Option<u64>,
    /// The number of databases up to the last one that has keys, if the sender is in sync.
    pub used_databases: Option<usize>,
    /// The sender's verdict on its own fitness.
    pub verdict: Option<Verdict>,
    /// The sender's own `cluster-auto-rebalance` and `cluster-allow-replica-migration`.
    pub allowed_moves: Option<(bool, bool)>,
}

impl Heartbeat {
    /// Returns a heartbeat that tells nothing but its sender.
    #[must_use]
    pub fn new(from: Process, announcement: Announcement) -> Heartbeat {
        Heartbeat {
            from,
            seq: 0,
            sent: Time(0),
            announcement,
            position: None,
            stalled_for: TimeSpan(0),
            writable: true,
            leading: None,
            max_format: ControlFormat::NEWEST,
            unix_ms: None,
            lost: None,
            slow: Vec::new(),
            storage: None,
            contacts: ContactReport::default(),
            snapshot_turn: 0,
            epoch_start: None,
            memory_limit: None,
            used_databases: None,
            verdict: None,
            allowed_moves: None,
        }
    }
}

record!(Heartbeat {
    required: 1 from, 2 seq, 3 sent, 4 announcement, 5 position, 6 stalled_for, 7 writable, 8 leading;
    optional: 9 max_format, 10 unix_ms, 11 lost, 12 slow, 13 storage, 14 contacts, 15 snapshot_turn,
        16 epoch_start, 17 memory_limit, 18 used_databases, 19 verdict, 20 allowed_moves
});

/// The part of a heartbeat that only a primary sends: its shard and epoch, replicas that have caught up or lag, and its
/// request to promote a successor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryReport {
    /// The shard.
    pub shard: ShardId,
    /// The epoch in which the sender leads; a lease is asked for it.
    pub epoch: Epoch,
    /// The version of the in-sync set it has applied.
    pub version: SetVersion,
    /// Rule 4: followers that have caught up. The primary waits for them as for members from this moment on.
    pub offers: Vec<Process>,
    /// Members of the set that have not acknowledged for a while.
    pub lagging: Vec<(Process, TimeSpan)>,
    /// Rule 9: the sender acknowledges nothing any more and asks for this process to be promoted.
    pub surrender: Option<PromotionRequest>,
}

/// A primary's request to promote its successor, at the end of a handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromotionRequest {
    /// The successor, which has all writes.
    pub to: Process,
    /// True if the old primary is about to stop and must not be waited for.
    pub leaving: bool,
}

/// A time-limited permission for a primary to serve its shard in one epoch. The controller in office sends it in answer
/// to the primary's heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The primary that gets the lease.
    pub to: Process,
    /// The shard.
    pub shard: ShardId,
    /// The epoch it is for.
    pub epoch: Epoch,
    /// Send time of the answered heartbeat, on the holder's clock.
    pub sent: Time,
    /// Duration of the lease, counted from `sent`.
    pub left: TimeSpan,
}

/// The request of the controller in office that a primary hand over to a successor, because an operator wants it or the
/// primary cannot take writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverRequest {
    /// The primary that is to hand over.
    pub primary: Process,
    /// The epoch it is for.
    pub epoch: Epoch,
    /// The successor; `None` for the replica with most data.
    pub to: Option<NodeId>,
}

/// A control plane message between nodes, outside of Raft. The position of a variant is its number, so new ones go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlMessage {
    /// To every member: the sender's liveness and position.
    Heartbeat(Box<Heartbeat>),
    /// To a primary.
    Lease(Lease),
    /// To a primary.
    HandOver(HandoverRequest),
    /// To the addresses in `ha-peers`.
    Hello(Hello),
    /// To members: add this node, at this address. The Raft leader does so; others forward the message.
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
    /// With each heartbeat of a restarted node, while a recovery can use it.
    Stored(Process, StoredCopy),
    /// To the primary of this epoch: a script that holds up its handover is to be given up.
    Force(Epoch),
    /// To all members of a cluster that is too large for all to hear each other: send this node your heartbeats for a while.
    RollCall,
    /// To a primary: take the slow replicas back into the in-sync set, because the sender is about to stop.
    Recall,
}

impl ControlMessage {
    /// True if the message may come from a node that belonged to no deployment when it connected.
    #[must_use]
    pub fn is_for_strangers(&self) -> bool {
        matches!(self, ControlMessage::Hello(_) | ControlMessage::Join(..) | ControlMessage::Forgotten(..))
    }
}
