//! Control plane events and their causes, for the server log, INFO and Sentinel events.

use crate::ids::{Epoch, NodeId, Process, ShardId, ShardPosition};
use crate::time::TimeSpan;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The reason why a shard got a new primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailoverCause {
    /// The deployment's first primary.
    First,
    /// The primary was not heard for this long.
    Silent(TimeSpan),
    /// The primary's process restarted: what it held in memory is gone.
    Restarted,
    /// The primary's node is no longer a member.
    Forgotten,
    /// Its data threads made no progress for this long.
    Stalled(TimeSpan),
    /// The primary's writes went unacknowledged for this long while other nodes were reachable.
    Blocked(TimeSpan),
    /// The primary handed over on SIGTERM or FAILOVER.
    Planned,
    /// Every member of the in-sync set restarted; the best recovered copy leads.
    AllRestarted,
    /// The primary handed over because its disk is full and it could take no writes.
    Unwritable,
}

impl fmt::Display for FailoverCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FailoverCause::First => write!(f, "first primary"),
            FailoverCause::Silent(span) => write!(f, "silent for {span}"),
            FailoverCause::Restarted => write!(f, "restarted"),
            FailoverCause::Forgotten => write!(f, "no longer a member"),
            FailoverCause::Stalled(span) => write!(f, "data threads hung for {span}"),
            FailoverCause::Blocked(span) => write!(f, "could not replicate for {span}"),
            FailoverCause::Planned => write!(f, "planned handover"),
            FailoverCause::AllRestarted => write!(f, "all in-sync members restarted"),
            FailoverCause::Unwritable => write!(f, "could not write to its disk"),
        }
    }
}

/// The reason why a member left the in-sync set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaveReason {
    /// The controller did not hear it for [`silence`](crate::Timing::silence).
    Silent,
    /// The primary waited for its acknowledgement that long.
    Lagging,
}

/// A control plane event for the server log, such as a failover. The agent and the controller emit these beside their
/// effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HaEvent {
    /// Controller: this node is the controller from now on.
    TookOffice,
    /// Controller: a failover is proposed. `took` is the time from the last sign of the old primary.
    FailingOver {
        /// The shard.
        shard: ShardId,
        /// The next primary.
        to: Process,
        /// The reason for the failover.
        cause: FailoverCause,
        /// Since the last sign of life of the old primary.
        took: TimeSpan,
    },
    /// Controller: the shard has no primary and there is nobody to promote.
    NoCandidate {
        /// The shard.
        shard: ShardId,
        /// The condition that blocks the failover.
        why: FailoverBlocker,
    },
    /// Controller: the shard starts again from what was recovered; acknowledged writes may be missing.
    PossibleLoss {
        /// The shard.
        shard: ShardId,
        /// The position from which the shard continues.
        from: ShardPosition,
    },
    /// Agent: this process leads.
    Leading {
        /// In this epoch.
        epoch: Epoch,
    },
    /// Agent: this process follows another.
    Following {
        /// The primary.
        primary: Process,
        /// In this epoch.
        epoch: Epoch,
    },
    /// Agent: nothing is acknowledged any more.
    Fenced(FenceReason),
    /// Agent: the handover was given up; this process goes on as primary.
    HandoverFailed,
    /// A failover that was requested on this node has not happened in time.
    FailoverTimedOut,
    /// A node is asked to move to this shard, or to lead it, for a better spread over the zones.
    Spreading(NodeId, ShardId),
    /// A spare replica is asked to move to this shard, or to begin it.
    UsingSpare(NodeId, ShardId),
}

/// The condition that keeps a shard from getting a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverBlocker {
    /// This member may have acknowledged writes that the others lack, and is away, hangs or loads its data.
    ForMember(NodeId),
    /// Members of the in-sync set can be reached, but none can lead (hung, loading), or no node may (priority 0).
    ForCandidate,
    /// The deployment's founding members have not all announced themselves.
    ForFounders,
}

/// The reason why a primary stopped acknowledging writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FenceReason {
    /// Its lease ended.
    LeaseLost,
    /// Another process leads.
    Deposed,
    /// The primary handed over to a successor.
    HandedOver,
}
