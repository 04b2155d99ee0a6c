//! Requests to the failover driver.

use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::{DeploymentEntry, NodeId};
use tokio::sync::oneshot;

/// An operator's request to the failover driver. The answer gives its result, or the reason for refusing it.
#[derive(Debug)]
pub enum Request {
    /// Another primary, as planned; nobody named: whoever has everything first. Answered when the deployment has accepted
    /// it, not when it is done: the view tells that.
    Failover {
        /// The node that is to become primary.
        to: Option<NodeId>,
        /// True if this node is about to stop.
        leaving: bool,
        /// The answer.
        done: Done,
    },
    /// The primary is to give up a script that holds up the failover which was just requested.
    Force {
        /// The answer.
        done: Done,
    },
    /// All nodes are to send this one their heartbeats for a while, before a `Refound`.
    RollCall {
        /// The answer.
        done: Done,
    },
    /// The slow replicas of this node's shard are to return to the in-sync set.
    Recall {
        /// The answer.
        done: Done,
    },
    /// This node, a replica, is about to stop: it leaves the in-sync set, or comes back since it does not stop after all.
    Leave {
        /// True if the node stops; false if its shutdown was cancelled.
        stops: bool,
        /// The answer.
        done: Done,
    },
    /// The node is gone for good.
    Forget {
        /// The node to remove.
        node: NodeId,
        /// The answer.
        done: Done,
    },
    /// A majority of the voters is gone for good: the nodes that are left go on as another deployment.
    Refound {
        /// Its name.
        cluster: u128,
        /// The answer, when they begin to.
        done: Done,
    },
    /// A node of this deployment is at another address now.
    Find {
        /// The node's peer address.
        address: String,
        /// The answer, once that is known.
        done: Done,
    },
    /// This node is to have these slots, as far as nobody serves them.
    Claim {
        /// First and last of each range.
        slots: Vec<(u16, u16)>,
        /// The answer, before anybody has agreed on it.
        done: Done,
    },
    /// All nodes are to agree on this.
    Decide {
        /// The entry to commit.
        entry: TopologyEntry,
        /// The answer, once they do or it is void.
        done: Done,
    },
    /// An entry is to go through the log.
    Settle {
        /// The entry to append.
        entry: DeploymentEntry,
        /// Its index.
        done: oneshot::Sender<Result<u64, String>>,
    },
    /// This node was forgotten, and need not find that out by itself.
    BeginAnew {
        /// The answer, when it begins to.
        done: Done,
    },
    /// This node leaves its deployment, which is itself alone, and joins another.
    Join {
        /// The deployment to join.
        invitation: Invitation,
        /// The answer, when it begins to.
        done: Done,
    },
    /// A setting of the whole deployment; no value: its default.
    Set {
        /// Its name.
        name: String,
        /// Its value.
        value: Option<String>,
        /// The answer, once it is agreed on.
        done: Done,
    },
}

/// The channel on which the failover driver answers a `Request` with success or an error text.
pub type Done = oneshot::Sender<Result<(), String>>;

/// State that a node takes along when it leaves its deployment to join another: that deployment's peers and name, the
/// node's former slots, and whether it keeps its data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Invitation {
    /// Peer addresses of nodes of the other deployment.
    pub peers: Vec<String>,
    /// The slots that it had, first and last of each range.
    pub slots: Vec<(u16, u16)>,
    /// The name of the other deployment, where it is to join no other.
    pub cluster: Option<u128>,
    /// True if the node keeps its data.
    pub keeps_data: bool,
}
