//! The events of a simulation, and their order.

use crate::data::SimReply;
use crate::faults::{FirewallStage, PlannedFault, SimFault};
use crate::process::SimMessage;
use redoubt_ha::{Epoch, NodeId, ShardId};

/// The moments at which a history with a sickness acts or is checked.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SicknessStage {
    Begins,
    /// A machine gets this cause, or recovers.
    Changes(usize, Option<PlannedFault>),
    /// Has the sum of the shards' epochs at the beginning.
    Settled(u64),
    HandedOver,
}

/// An event in the simulator's queue, such as the delivery of a message, a tick, the start of a machine or a fault.
#[derive(Debug)]
pub(crate) enum SimEvent {
    Deliver {
        to: usize,
        from: usize,
        node: Option<NodeId>,
        message: SimMessage,
    },
    Tick {
        machine: usize,
        life: u32,
    },
    Wake {
        machine: usize,
        life: u32,
    },
    Start {
        machine: usize,
    },
    /// Looks whether a process that was asked to stop may.
    Leaving {
        machine: usize,
        life: u32,
    },
    /// A machine that was forgotten is set up anew.
    Readmit {
        machine: usize,
    },
    /// Settings get their defaults again.
    Reset,
    /// An operator looks whether a drained node may go.
    Draining,
    Resume {
        machine: usize,
    },
    Fault,
    /// All machines lose power, and a minority stays off.
    Outage,
    Firewall(FirewallStage),
    Sickness(SicknessStage),
    /// Each of these shards must have acknowledged a write in a later epoch.
    ExpectWrites(Vec<(ShardId, Epoch)>),
    /// A key is to move to another shard.
    MoveKey,
    /// A node has asked how far the group's log is agreed on.
    SettleFills {
        machine: usize,
    },
    /// A part of a fault that takes time.
    Inflict(SimFault),
    Invoke {
        client: usize,
    },
    Reply {
        client: usize,
        op: u64,
        reply: SimReply,
    },
    GiveUp {
        client: usize,
        op: u64,
    },
}

/// An entry of the simulator's queue: an event, its virtual time, and a sequence number that breaks ties.
#[derive(Debug)]
pub(super) struct Scheduled {
    pub(super) at: u64,
    pub(super) order: u64,
    /// Apart, since the queue moves its entries about.
    pub(super) event: Box<SimEvent>,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.order) == (other.at, other.order)
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.order).cmp(&(other.at, other.order))
    }
}
