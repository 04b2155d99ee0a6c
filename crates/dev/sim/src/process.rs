//! The state of a simulated process, its disk, and the output of one step.

use crate::data::{DataMessage, DataPlane, SimHeldReply, SimReply, SimRequest, shard_of};
use crate::faults::ChangePlan;
use crate::files::{Fsync, SimFiles};
use crate::moves::{KeyMoves, MoveMessage, slot_of};
use crate::raft::{Raft, RaftMessage, SimMembership};
use redoubt_ha::bootstrap::BootstrapAttempt;
use redoubt_ha::commit::CommitTracker;
use redoubt_ha::node::{DataOrder, HaNode, MessageSender, NodeInput};
use redoubt_ha::stored_copy::StoredCopy;
use redoubt_ha::{Epoch, NodeId, SafetyRule, SafetyRules, ShardId, Timing};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

/// A message on the simulated network.
#[derive(Debug, Clone)]
pub(crate) enum SimMessage {
    Raft(RaftMessage),
    Node(MessageSender, redoubt_ha::message::ControlMessage),
    Data(DataMessage),
    Request {
        client: usize,
        op: u64,
        ask: SimRequest,
    },
    /// For whoever leads the group.
    Propose(redoubt_ha::DeploymentEntry),
    /// About a key that moves to another shard.
    Move(MoveMessage),
}

/// The destination of a simulated message: a node by its id, or whichever node runs on the machine at an address.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Recipient {
    Node(NodeId),
    Machine(usize),
}

impl Recipient {
    /// Returns the machine at this address.
    pub(crate) fn at(address: &str) -> Recipient {
        let name = address.split(':').next().unwrap_or_default();
        Recipient::Machine(name.trim_start_matches('m').parse().expect("addresses are those of machines"))
    }
}

/// The output of one step of a machine: messages, replies and notifications.
#[derive(Debug, Default)]
pub(crate) struct StepResult {
    /// Length of the log up to which keys of another shard were acknowledged to their source.
    pub(crate) imported: Option<usize>,
    pub(crate) out: Vec<(Recipient, SimMessage, u64)>,
    /// Replies that leave, with the epoch they are acknowledged in, and whether at once: then nothing is promised.
    pub(crate) acknowledged: Vec<(SimHeldReply, Epoch, bool)>,
    pub(crate) replies: Vec<(usize, u64, SimReply)>,
    pub(crate) led: Option<(ShardId, Epoch)>,
    pub(crate) discarded: bool,
    /// A snapshot was taken over.
    pub(crate) restored: bool,
    /// True if the node asks for the Raft group's commit index.
    pub(crate) settles: bool,
    /// The node was forgotten, and knows it.
    pub(crate) starts_over: bool,
    /// Times at which the machine wants to be woken.
    pub(crate) wakes: Vec<u64>,
    pub(crate) notes: Vec<String>,
}

/// Settings common to all machines of a run.
#[derive(Debug, Clone)]
pub(crate) struct SimSetup {
    pub(crate) timing: Timing,
    pub(crate) rules: SafetyRules,
    pub(crate) fsync: Option<Fsync>,
    pub(crate) load_time: u64,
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
    /// True if keys migrate between shards.
    pub(crate) moves: bool,
    /// Number of machines that may not lead.
    pub(crate) readers: usize,
    /// Number of machines, the last ones, that vote and hold no data.
    pub(crate) witnesses: usize,
    pub(crate) changes: Option<ChangePlan>,
}

impl SimSetup {
    /// `replica-priority`.
    pub(crate) fn priority(&self, machine: usize) -> u32 {
        match machine {
            _ if machine >= self.servers() => 0,
            _ if machine < self.readers || self.changes.is_some_and(|plan| plan.reader == Some(machine)) => 0,
            _ => 100,
        }
    }

    /// Returns the number of machines that hold data.
    pub(crate) fn servers(&self) -> usize {
        self.machines - self.witnesses
    }

    /// Returns the peer address of this number. Unless addresses are dealt, a machine's is its index.
    pub(crate) fn address(&self, number: usize) -> String {
        format!("m{number}:16379")
    }
}

/// The state of a simulated machine that survives a crash.
#[derive(Debug, Default)]
pub(crate) struct SimDisk {
    pub(crate) id: Option<NodeId>,
    pub(crate) incarnation: u64,
    pub(crate) raft: Option<Raft>,
    pub(crate) files: SimFiles,
    /// The files that cannot be loaded, as an operator could repair them.
    pub(crate) damaged: Option<SimFiles>,
    pub(crate) tries: u64,
    pub(crate) promised: Option<BootstrapAttempt>,
    pub(crate) sessions: u64,
    /// Its node never begins a deployment.
    pub(crate) joins: bool,
}

/// In-memory state of a simulated node while its process runs.
#[derive(Debug)]
pub(crate) struct RunningNode {
    pub(crate) machine: usize,
    pub(crate) address: usize,
    pub(crate) node: HaNode,
    /// Queued inputs for the node.
    pub(crate) inputs: VecDeque<NodeInput>,
    pub(crate) raft: Raft,
    pub(crate) data: DataPlane,
    pub(crate) facts: Arc<redoubt_ha::DeploymentFacts>,
    pub(crate) applied: usize,
    pub(crate) apply_at: u64,
    /// The group the node knows.
    pub(crate) told_group: Rc<SimMembership>,
    pub(crate) ticks: u64,
    /// Time at which the files are loaded.
    pub(crate) loaded_at: u64,
    /// The facts that the disk had at the start.
    pub(crate) stored: Arc<StoredCopy>,
    pub(crate) orders: VecDeque<(u64, DataOrder)>,
    pub(crate) orders_done: u64,
    pub(crate) orders_at: Option<u64>,
    /// The last drain that was asked for, and the last that is over.
    pub(crate) drain: u64,
    pub(crate) drained: u64,
    pub(crate) commit: CommitTracker,
    pub(crate) holdups: redoubt_ha::holdups::HoldupWatch,
    /// The number of copies required when the commit offset last advanced.
    pub(crate) required_copies: usize,
    pub(crate) resync: Option<Epoch>,
    pub(crate) news_at: Option<u64>,
    pub(crate) moves: KeyMoves,
}

impl RunningNode {
    /// True if the key belongs to this node's shard and clients may use it.
    pub(crate) fn has_key(&self, key: u8, setup: &SimSetup) -> bool {
        if !setup.moves {
            return shard_of(key) == self.data.shard;
        }
        let is_held = self.moves.hold(key) && setup.rules.hold(SafetyRule::MoveHolds);
        self.facts.topology.owner_of(slot_of(key, setup.shards)) == Some(self.data.shard) && !is_held
    }
}
