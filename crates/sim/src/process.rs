//! What a process is made of, what its machine keeps for it, and what one step of it brings about.

use crate::data::{Ask, Data, DataMessage, Fsync, Pending, Record, Reply, shard_of};
use crate::moves::{MoveMessage, Moves, slot_of};
use crate::raft::{Group, Raft, RaftMessage};
use redoubt_ha::bootstrap::Attempt;
use redoubt_ha::entry::Entry;
use redoubt_ha::node::{Input, Node, Order, Sender};
use redoubt_ha::topology::Topology;
use redoubt_ha::{Epoch, NodeId, Process, Rule, Rules, ShardId, Timing, message};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

/// Everything that travels.
#[derive(Debug, Clone)]
pub(crate) enum Message {
    Raft(RaftMessage),
    Node(Sender, message::Message),
    Data(DataMessage),
    Request {
        client: usize,
        op: u64,
        ask: Ask,
    },
    /// For whoever leads the group.
    Propose(Entry),
    /// About a key that moves to another shard.
    Move(MoveMessage),
}

/// Where a message goes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum To {
    Node(NodeId),
    Machine(usize),
}

impl To {
    /// Whichever node lives there.
    pub(crate) fn at(address: &str) -> To {
        let name = address.split(':').next().unwrap_or_default();
        To::Machine(name.trim_start_matches('m').parse().expect("addresses are those of machines"))
    }
}

/// What a machine does in one step, beside changing itself.
#[derive(Debug, Default)]
pub(crate) struct StepResult {
    /// Length of the log up to which keys of another shard were acknowledged to their source.
    pub(crate) imported: Option<usize>,
    pub(crate) out: Vec<(To, Message, u64)>,
    /// Replies that leave, with the epoch they are acknowledged in, and whether at once: then nothing is promised.
    pub(crate) acknowledged: Vec<(Pending, Epoch, bool)>,
    pub(crate) replies: Vec<(usize, u64, Reply)>,
    pub(crate) led: Option<(ShardId, Epoch)>,
    pub(crate) discarded: bool,
    /// A snapshot was taken over.
    pub(crate) restored: bool,
    /// It wants to know how far the group's log is agreed on.
    pub(crate) settles: bool,
    /// The node was forgotten, and knows it.
    pub(crate) starts_over: bool,
    /// When the machine wants to go on by itself.
    pub(crate) wakes: Vec<u64>,
    pub(crate) notes: Vec<String>,
}

/// What is the same for all machines of a run.
#[derive(Debug, Clone)]
pub(crate) struct Setup {
    pub(crate) timing: Timing,
    pub(crate) rules: Rules,
    pub(crate) fsync: Fsync,
    pub(crate) expect: usize,
    pub(crate) shards: u64,
    /// Longest time a committed entry waits to be applied.
    pub(crate) apply_lag: u64,
    /// Longest time that news of the data threads, and orders to them, wait.
    pub(crate) thread_lag: u64,
    /// After how many entries a snapshot takes the place of the log; 0: never.
    pub(crate) compact: usize,
    pub(crate) tracing: bool,
    pub(crate) machines: usize,
    /// Whether keys move from one shard to another.
    pub(crate) moves: bool,
    /// Number of machines that may not lead.
    pub(crate) readers: usize,
}

impl Setup {
    /// `replica-priority`.
    pub(crate) fn priority(&self, machine: usize) -> u32 {
        if machine < self.readers { 0 } else { 100 }
    }

    /// Where nodes find the node of a machine.
    pub(crate) fn address(&self, machine: usize) -> String {
        format!("m{machine}:16379")
    }
}

/// What survives a crash.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) id: Option<NodeId>,
    pub(crate) incarnation: u64,
    pub(crate) raft: Option<Raft>,
    pub(crate) data: Vec<Record>,
    /// Whose data that is.
    pub(crate) shard: Option<ShardId>,
    pub(crate) tries: u64,
    pub(crate) promised: Option<Attempt>,
    pub(crate) sessions: u64,
    /// Its node never begins a deployment.
    pub(crate) joins: bool,
}

/// A running process.
#[derive(Debug)]
pub(crate) struct RunningNode {
    pub(crate) machine: usize,
    pub(crate) node: Node,
    /// What the node is to be told.
    pub(crate) inputs: VecDeque<Input>,
    pub(crate) raft: Raft,
    pub(crate) data: Data,
    pub(crate) topology: Arc<Topology>,
    pub(crate) applied: usize,
    pub(crate) apply_at: u64,
    /// The group the node knows.
    pub(crate) told_group: Rc<Group>,
    pub(crate) ticks: u64,
    pub(crate) orders: VecDeque<(u64, Order)>,
    pub(crate) orders_done: u64,
    pub(crate) orders_at: Option<u64>,
    /// The last drain that was asked for, and the last that is over.
    pub(crate) drain: u64,
    pub(crate) drained: u64,
    /// What is committed, and how many copies were asked for then.
    pub(crate) committed: (usize, usize),
    /// What the data plane has told since it was last looked at, and when that will be.
    pub(crate) acks: Vec<(Process, Epoch, usize)>,
    pub(crate) resync: Option<Epoch>,
    pub(crate) news_at: Option<u64>,
    /// Every write is news.
    pub(crate) watches_end: bool,
    pub(crate) moves: Moves,
}

impl RunningNode {
    /// Whether the key is this node's shard's, and clients may use it.
    pub(crate) fn has_key(&self, key: u8, setup: &Setup) -> bool {
        if !setup.moves {
            return shard_of(key) == self.data.shard;
        }
        let is_held = self.moves.hold(key) && setup.rules.hold(Rule::MoveHolds);
        self.topology.owner_of(slot_of(key, setup.shards)) == Some(self.data.shard) && !is_held
    }
}
