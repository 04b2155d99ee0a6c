//! The control plane of one node: its agent, its controller, and their coordination with Raft, the data and other
//! nodes. The server and the simulator carry out its effects.

mod backlog;
mod contacts;
mod copies;
mod discovery;
mod fitness;
mod liveness;
mod office;
mod plans;
mod quorum_recovery;
mod serving;
mod slow;
#[cfg(test)]
mod tests;
mod votes;

pub use plans::{FailoverCheck, OperatorRequest};

use crate::agent::{self, Agent, WriteAdmission};
use crate::bootstrap::{BootstrapAttempt, BootstrapDecision, Hello};
use crate::commit::{CommitProgress, CommitRule};
use crate::contact::Contacts;
use crate::controller::{self, Controller};
use crate::deployment::{DeploymentEntry, DeploymentFacts};
use crate::event::HaEvent;
use crate::fitness::{FitnessJudge, HealthSigns};
use crate::group::{GroupChanges, GroupStep, Standing};
use crate::ids::{Epoch, Incarnation, NodeId, Process, ShardId, ShardPosition};
use crate::message::ControlMessage;
use crate::quorum_loss::Survivors;
use crate::rules::SafetyRules;
use crate::stored_copy::{DataWriter, LostCopy, StorageReport, StoredCopy};
use crate::time::{Latency, Time, TimeSpan, Timing};
use crate::topology::{Announcement, Topology};
use backlog::BacklogNeeds;
use copies::{DataGuard, MissingCopies};
use discovery::Discovery;
use office::OfficeGate;
use plans::{PlannedFailover, WriteDrain};
use quorum_recovery::QuorumRecovery;
use serving::{PrimaryEpoch, ServingState};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// An input to the `HaNode` state machine: a tick, or news from Raft, another node, the data plane or name resolution.
/// Each has a timestamp, which several inputs may share.
#[derive(Debug)]
pub enum NodeInput {
    /// At least every half of a heartbeat, unless [`HaNode::is_idle`].
    Tick(LocalStatus),
    /// The agreed facts after a Raft entry or snapshot was applied.
    Applied(Arc<DeploymentFacts>),
    /// This node's place in the Raft group has changed.
    Standing(Standing),
    /// A message from another node.
    Message(MessageSender, ControlMessage),
    /// A report from the data plane.
    DataReport(DataReport),
    /// The names of `ha-peers` have these addresses now.
    Addresses(Vec<String>),
}

/// Health and settings of the local process, sampled by the driver at each tick.
#[derive(Debug, Clone, Default)]
pub struct LocalStatus {
    /// Rule 10: how long the data threads have made no progress.
    pub stalled_for: TimeSpan,
    /// True if this node can accept writes.
    pub writable: bool,
    /// True if the disk has no space for the Raft log.
    pub lacks_space: bool,
    /// `replica-priority`.
    pub priority: u32,
    /// `host:port` where clients reach it; empty: where they did before.
    pub clients: String,
    /// True if the Raft log was ever initialised.
    pub initialised: bool,
    /// The deployment's id, once there is one.
    pub deployment: Option<u128>,
    /// Time since a Raft leader was last heard; 0 on the leader.
    pub leader_heard: Option<TimeSpan>,
    /// True while a step of a Raft membership change is in progress.
    pub regrouping: bool,
    /// The most bytes of the stream that are kept for a member that is away.
    pub backlog_max: u64,
}

/// The identity of the node that a control message came from: its id, address and deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageSender {
    /// The node.
    pub node: NodeId,
    /// The sender's listening address.
    pub address: String,
    /// The deployment it belonged to when it connected.
    pub deployment: Option<u128>,
}

/// The data plane's report to the control plane: completed orders, position and acknowledgements.
#[derive(Debug, Clone, Default)]
pub struct DataReport {
    /// The last order that was carried out, and with it all before.
    pub done: u64,
    /// The last drain that is over.
    pub drained: u64,
    /// The primary of this epoch cannot go on from what is held here.
    pub resync: Option<Epoch>,
    /// The local position, read after `drained` and `progress`; `None` while the data loads.
    pub position: Option<ShardPosition>,
    /// The shard that the data belongs to, if known: a file may predate the node's assignment to its shard.
    pub shard: Option<ShardId>,
    /// The deployment that has written the data.
    pub writer: DataWriter,
    /// The facts that earlier processes have stored about the loaded files, unless they are in doubt.
    pub stored: Option<Arc<StoredCopy>>,
    /// The acknowledgements and the commit offset.
    pub progress: CommitProgress,
    /// Replicas that have received more of a command that is not complete there yet, each with its epoch.
    pub receiving: Vec<(Process, Epoch)>,
    /// Replicas that hold the others up.
    pub slow: Vec<Process>,
    /// The last epoch in which this node has taken over as primary, and its position at that moment.
    pub epoch_start: Option<(Epoch, ShardPosition)>,
    /// The memory limit that holds on this node since then, in bytes; 0 if it has none.
    pub memory_limit: Option<u64>,
}

/// An instruction to the data plane, such as to lead, follow or discard the data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataOrder {
    /// This process is the primary of the epoch.
    Lead {
        /// This process.
        me: Process,
        /// The shard.
        shard: ShardId,
        /// The epoch.
        epoch: Epoch,
    },
    /// Follow this primary; refuse and close every stream of an older epoch (rule 5).
    Follow {
        /// This process.
        me: Process,
        /// The shard.
        shard: ShardId,
        /// The primary.
        primary: Process,
        /// Its epoch.
        epoch: Epoch,
    },
    /// There is nobody to follow.
    Rest,
    /// The process has a new incarnation. Nothing is acknowledged, and no stream asked for, before `Discard` or the next `Follow`.
    SetIncarnation(Process),
    /// Sets whether this primary is the only copy, so that replies wait for its append-only file.
    OnlyCopy(bool),
    /// These replicas are away: store bounds for them and for no others ([`crate::stored_copy::AbsentBounds`]).
    BoundAbsent(BTreeSet<NodeId>),
    /// A full resync from the present primary may replace the data.
    Discard,
    /// Sets whether the files are set aside when their data are replaced or given up.
    SetAside(bool),
    /// The data are given up, and there are none instead.
    Empty,
    /// The settings and search indexes of this topology hold.
    Settings(Arc<Topology>),
}

/// An action that `HaNode` asks its driver for, such as to send a message or to propose a Raft entry. Actions must be
/// carried out in order, because later ones may depend on earlier ones.
#[derive(Debug, Clone, PartialEq)]
pub enum NodeEffect {
    /// To the control threads of these nodes.
    Send(Vec<NodeId>, ControlMessage),
    /// Send the message to this address.
    SendToAddress(String, ControlMessage),
    /// Send the hello to these addresses, once the promise is persisted.
    SendHello(Vec<String>, Hello, Option<(u64, Option<BootstrapAttempt>)>),
    /// To Raft: append this, if this node leads the group.
    Propose(DeploymentEntry),
    /// To the Raft leader, whichever node that is: append [`DeploymentEntry::SWITCH`].
    SwitchFormat,
    /// To Raft: one step of a change of the group.
    ChangeMembership(GroupStep),
    /// To Raft: another is to lead the group.
    TransferLeadership(NodeId),
    /// To Raft: begin a group of these nodes, which are there.
    InitialiseRaft(BTreeMap<NodeId, String>),
    /// This process has a new incarnation: on the disk before anything else happens.
    PersistIncarnation(Incarnation),
    /// To the thread that carries out orders, one after the other. Its number comes back in [`DataReport::done`].
    Order(u64, DataOrder),
    /// Sets whether replies written from now on wait for the commit offset (`release::ReleaseSource::Copies`).
    HoldReplies(bool),
    /// To the data threads: advance the commit offset by this rule from now on.
    SetCommitRule(CommitRule),
    /// To replication: keep the backlog from this offset on, as other nodes may ask the next primary for it; `None` if
    /// none will.
    RetainBacklog(Option<u64>),
    /// To replication: these are in the in-sync set of this node's shard.
    SetInSync(Vec<Process>),
    /// To the data threads: allow, hold or refuse new writes.
    AdmitWrites(WriteAdmission),
    /// To the data threads: replies may leave until then.
    Serve(Time),
    /// To the data threads, at once: nothing is served before `Serve`, and what was executed waits for it.
    ExpireLease,
    /// To the data threads, at once: what waits is void, and nothing is served any more.
    Fence,
    /// Tell, in [`DataReport::drained`], when every write that was admitted before this has ended.
    Drain(u64),
    /// To the log and INFO.
    LogEvent(HaEvent),
    /// To the log: how far this node has come in finding the others.
    LogBootstrap(BootstrapDecision),
    /// The deployment has forgotten this node: it may begin anew, as another.
    StartOver,
    /// To the network: this process, a member, is there now.
    SetAddress(Process, String),
    /// This node alone begins the deployment anew, under this name, with the facts that it knows and the nodes that are left.
    Refound(u128, Survivors),
    /// This node leaves the group for the one of this name, which begins at this address, and keeps its id and its data.
    Rejoin(u128, String),
}

/// Time, incarnation and position of a node when it was last heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The time, on this node's lease clock.
    pub at: Time,
    /// The node and its incarnation at that time.
    pub process: Process,
    /// The node's position; `None` while it loads or resyncs.
    pub position: Option<ShardPosition>,
}

/// The settings and persisted state that a node starts with.
#[derive(Debug, Clone)]
pub struct NodeSetup {
    /// This process, with an incarnation that is already on its disk.
    pub me: Process,
    /// The node's addresses, zone and priority.
    pub announcement: Announcement,
    /// The durations.
    pub timing: Timing,
    /// `ha-bootstrap-expect`.
    pub expect: usize,
    /// `cluster-shards`; 1 in HA mode. With more, a node that was never in the deployment, or begins anew, has no data.
    pub shards: u64,
    /// True if the node may only join a deployment, never found one. Required for a node that starts over: several of
    /// them, cut off from the deployment that forgot them, would found a second one.
    pub joins: bool,
    /// The persisted bootstrap promise; see [`NodeEffect::SendHello`].
    pub promised: (u64, Option<BootstrapAttempt>),
    /// True if the Raft log was ever initialised.
    pub initialised: bool,
    /// The last number that orders and drains of this process have had, by a node before this one.
    pub asked: u64,
    /// The rules.
    pub rules: SafetyRules,
}

/// A queued input for the agent or the controller.
#[derive(Debug)]
enum QueuedInput {
    Agent(agent::AgentInput),
    Controller(controller::ControllerInput),
}

/// The control plane state machine of one node. Combines agent, controller and peer discovery.
#[derive(Debug)]
pub struct HaNode {
    agent: Agent,
    controller: Controller,
    work: VecDeque<QueuedInput>,
    rules: SafetyRules,
    timing: Timing,
    round_trip: TimeSpan,
    topology: Arc<Topology>,
    standing: Standing,
    status: LocalStatus,
    facts: Arc<DeploymentFacts>,
    office: OfficeGate,
    /// The values for the fields of a heartbeat that have these names.
    epoch_start: Option<(Epoch, ShardPosition)>,
    memory_limit: Option<u64>,
    used_databases: Option<usize>,
    signs: HealthSigns,
    judge: FitnessJudge,
    /// Time since which this Raft leader has been unfit, and a better voter has been there.
    outranked_since: Option<Time>,
    heard: BTreeMap<NodeId, Heard>,
    contacts: Contacts,
    /// Time of the Raft leader's last list of silent members.
    silent_listed: Option<Time>,
    /// The last time at which each replica was in `Heartbeat::slow`.
    reported_slow: BTreeMap<Process, Time>,
    discovery: Discovery,
    changes: GroupChanges,
    position: Option<ShardPosition>,
    /// The position that the data threads last reported, and its shard if known.
    reported: Option<ShardPosition>,
    held: Option<ShardId>,
    writer: DataWriter,
    stored: Option<Arc<StoredCopy>>,
    lost: Option<LostCopy>,
    missing: MissingCopies,
    guard: DataGuard,
    storage: Option<StorageReport>,
    /// The places of the nodes, this one included, in their queues for automatic snapshots.
    snapshot_turns: BTreeMap<NodeId, u64>,
    /// The last number of an order or a drain.
    asked: u64,
    done: u64,
    /// The number of an order to empty the data, until it is carried out.
    emptying: Option<u64>,
    leading: Option<PrimaryEpoch>,
    told: ServingState,
    others: BacklogNeeds,
    drain: Option<WriteDrain>,
    plan: Option<PlannedFailover>,
    quorum_recovery: Option<QuorumRecovery>,
    /// Time since which no leader of the group was heard, and whether that is so long that its voters may be gone for
    /// good: then
    /// all nodes hear all others, however many they are.
    leaderless_since: Option<Time>,
    is_headless: bool,
    /// The time of day at the origin of the lease clock, Unix ms.
    clock_origin: Option<i64>,
    /// The nodes that want to hear all others, this one included, and until when.
    roll_calls: BTreeMap<NodeId, Time>,
    /// The end of the time in which a failover of this primary is forced.
    forced_until: Time,
    /// Time of the Raft leader's last report that it hears no majority of the voters.
    minority_reported: Option<Time>,
    /// Time at which this node last transferred Raft leadership because it cannot write or is about to stop.
    transferred_at: Option<Time>,
    /// Set when the node is about to stop. If it still runs at this time, the stop counts as cancelled.
    leaves_until: Option<Time>,
    /// The last tick, and the one since which they have come without a long pause: a process that was suspended has heard nobody.
    ticked: Time,
    awake_since: Time,
    /// Time at which this node last learned of another Raft leader, or lost its leader.
    leader_changed: Time,
    /// Time of the last write, decision or fault that this node knows of.
    last_activity: Time,
}

impl HaNode {
    /// A node that has just started.
    #[must_use]
    pub fn new(now: Time, setup: NodeSetup) -> HaNode {
        let discovery = Discovery::new(&setup);
        let NodeSetup { me, announcement, timing, expect, shards, asked, rules, .. } = setup;
        HaNode {
            discovery,
            agent: Agent::new(me, announcement, timing.clone(), rules),
            controller: Controller::new(me, (expect, shards), timing.clone(), rules, now),
            work: VecDeque::new(),
            rules,
            timing,
            round_trip: TimeSpan(0),
            topology: Arc::default(),
            standing: Standing::default(),
            status: LocalStatus::default(),
            facts: Arc::default(),
            office: OfficeGate::default(),
            epoch_start: None,
            memory_limit: None,
            used_databases: None,
            signs: HealthSigns::default(),
            judge: FitnessJudge::default(),
            outranked_since: None,
            heard: BTreeMap::new(),
            reported_slow: BTreeMap::new(),
            changes: GroupChanges::default(),
            position: None,
            reported: None,
            held: None,
            asked,
            done: 0,
            emptying: None,
            leading: None,
            told: ServingState::default(),
            others: BacklogNeeds::default(),
            drain: None,
            plan: None,
            quorum_recovery: None,
            leaderless_since: None,
            is_headless: false,
            clock_origin: None,
            roll_calls: BTreeMap::new(),
            forced_until: Time(0),
            minority_reported: None,
            writer: DataWriter::Own,
            stored: None,
            lost: None,
            missing: MissingCopies::default(),
            guard: DataGuard::default(),
            storage: None,
            snapshot_turns: BTreeMap::new(),
            contacts: Contacts::default(),
            silent_listed: None,
            transferred_at: None,
            leaves_until: None,
            ticked: now,
            awake_since: now,
            leader_changed: now,
            last_activity: now,
        }
    }

    /// Returns this process with its current incarnation.
    #[must_use]
    pub fn me(&self) -> Process {
        self.agent.me()
    }

    /// Lets the waits for decisions follow the measured times of disks and links.
    pub fn set_latency(&mut self, latency: Latency) {
        (self.timing, self.round_trip) = (self.timing.allowing_for(latency), latency.round_trip);
        self.agent.set_timing(&self.timing, latency.round_trip);
        self.controller.set_timing(&self.timing);
    }

    /// Sets the time of day, which heartbeats carry.
    pub fn set_clock(&mut self, now: Time, unix_ms: i64) {
        self.clock_origin = Some(unix_ms - (now.0 / 1000) as i64);
    }

    /// True if the heartbeats of a majority show the time that `set_clock` has got last.
    #[must_use]
    pub fn is_clock_confirmed(&self) -> bool {
        self.clock_origin
            .is_some_and(|origin| self.controller.clocks.confirm(&self.topology, self.me().node, origin))
    }

    /// Returns the milliseconds by which a node's time of day is ahead of this one's.
    #[must_use]
    pub fn clock_offset(&self, node: NodeId) -> Option<i64> {
        self.controller.clocks.offset(node, self.me().node)
    }

    /// Sets the moves that this node makes as the Raft leader.
    pub fn set_spread_policy(&mut self, policy: controller::SpreadPolicy) {
        self.controller.policy = policy;
    }

    /// Sets how this node, as the Raft leader of a cluster, uses spare replicas.
    pub fn set_spare_policy(&mut self, policy: Option<controller::SparePolicy>) {
        self.controller.spare_policy = policy;
    }

    /// Returns the durations, as `set_latency` has left them.
    #[must_use]
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Returns the agent, which decides this node's role.
    #[must_use]
    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Returns the topology, as far as this node has applied it.
    #[must_use]
    pub fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// Returns the agreed facts, as far as this node has applied them.
    #[must_use]
    pub fn facts(&self) -> &Arc<DeploymentFacts> {
        &self.facts
    }

    /// Returns this node's Raft status.
    #[must_use]
    pub fn standing(&self) -> &Standing {
        &self.standing
    }

    /// Returns the last that was heard from each node, this one included.
    #[must_use]
    pub fn heard(&self) -> &BTreeMap<NodeId, Heard> {
        &self.heard
    }

    /// Returns the in-sync members that do not receive the primary's writes, as far as this node has heard.
    #[must_use]
    pub fn cannot_follow(&self, now: Time) -> BTreeSet<NodeId> {
        self.controller.cannot_follow(now)
    }

    /// True while an in-sync member works on what the primary has sent, as far as this node has heard.
    #[must_use]
    pub fn awaits_work(&self, now: Time) -> bool {
        self.controller.awaits_work(now)
    }

    /// Returns the number of the latest order or drain given to the data threads.
    #[must_use]
    pub fn asked(&self) -> u64 {
        self.asked
    }

    /// True if this node belongs to no deployment, as far as it knows.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.discovery.is_alone()
    }

    /// True if no leader with a majority was heard for so long that nothing can be agreed on: this node may have been removed, or be where
    /// nobody looks for it.
    #[must_use]
    pub fn is_lonely(&self) -> bool {
        let limit = self.timing.cut_off_after();
        let listened = self.ticked.since(self.awake_since);
        // A stalled leader that wakes up during an election renews the voters' promises, so a second election follows a lease later.
        let patience = if self.is_electing() { limit.times(2) } else { limit };
        self.status.leader_heard.is_none_or(|heard| heard.min(listened) > patience)
            || self.leader_lacks_majority(limit)
    }

    /// Processes one input and appends the resulting actions to `effects`.
    pub fn step(&mut self, now: Time, input: NodeInput, effects: &mut Vec<NodeEffect>) {
        if self.is_activity(&input) {
            self.last_activity = now;
        }
        self.agent.defer_heartbeats(self.is_idle() && !matches!(input, NodeInput::Tick(_)));
        match input {
            NodeInput::Tick(status) => self.tick(now, status, effects),
            NodeInput::Applied(facts) => self.on_applied(facts, effects),
            NodeInput::Standing(standing) => self.on_standing(standing),
            NodeInput::Message(from, message) => self.on_message(now, &from, message, effects),
            NodeInput::DataReport(report) => self.on_data_report(report, effects),
            NodeInput::Addresses(addresses) => self.discovery.addresses = addresses,
        }
        self.follow_leadership(now, effects);
        self.settle(now, effects);
    }

    /// Runs the agent and the controller until no input is queued.
    fn settle(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        while let Some(work) = self.work.pop_front() {
            match work {
                QueuedInput::Agent(input) => self.step_agent(now, input, effects),
                QueuedInput::Controller(input) => self.step_controller(now, input, effects),
            }
        }
        self.instruct_data_threads(now, effects);
    }

    fn tick(&mut self, now: Time, status: LocalStatus, effects: &mut Vec<NodeEffect>) {
        self.status = status;
        if now.since(self.ticked) > self.timing.lease {
            self.awake_since = now;
        }
        self.ticked = now;
        if !self.exceeds_fanout() && self.needs_attention(now) {
            self.last_activity = now;
        }
        self.leaderless_since = self.is_lonely().then(|| self.leaderless_since.unwrap_or(now));
        self.is_headless = self.leaderless_since.is_some_and(|since| now.since(since) > self.timing.replace);
        self.review_contacts(now);
        self.review_fitness(now);
        self.review_slow_replicas(now);
        self.transfer_leadership_if_outranked(now, effects);
        // Of what a node announces, what may change while it runs.
        self.agent.announce(self.status.priority, &self.status.clients);
        let (stalled_for, writable) = (self.status.stalled_for, self.status.writable);
        self.agent_input(agent::AgentInput::Health { stalled_for, writable });
        self.controller_input(controller::ControllerInput::Tick);
        self.roll_calls.retain(|_, until| now < *until);
        self.change_membership(now, effects);
        self.repeat_handover_request(now, effects);
        self.continue_quorum_recovery(now, effects);
        self.give_up_drain(now);
        self.hand_data_on(now, effects);
        self.keep_stream(now, effects);
        self.bound_absent_replicas(now, effects);
        self.meet(now, effects);
    }

    fn agent_input(&mut self, input: agent::AgentInput) {
        self.work.push_back(QueuedInput::Agent(input));
    }

    fn controller_input(&mut self, input: controller::ControllerInput) {
        self.work.push_back(QueuedInput::Controller(input));
    }

    fn order(&mut self, order: DataOrder, effects: &mut Vec<NodeEffect>) -> u64 {
        self.asked += 1;
        effects.push(NodeEffect::Order(self.asked, order));
        self.asked
    }

    fn on_applied(&mut self, facts: Arc<DeploymentFacts>, effects: &mut Vec<NodeEffect>) {
        let topology = Arc::clone(&facts.topology);
        self.facts = Arc::clone(&facts);
        let before = std::mem::replace(&mut self.topology, Arc::clone(&topology));
        self.snapshot_turns.retain(|node, _| topology.members.contains_key(node));
        self.contacts.retain(|node| topology.members.contains_key(node));
        self.note_new_slots(&before);
        // This node may be elsewhere than it was when its data were looked at.
        self.accept_data_position(effects);
        self.agent_input(agent::AgentInput::Topology(topology));
        self.controller_input(controller::ControllerInput::Facts(facts));
        if self.topology.settings != before.settings
            || self.topology.search_indexes.version != before.search_indexes.version
            || self.topology.follow_repeated != before.follow_repeated
        {
            self.order(DataOrder::Settings(Arc::clone(&self.topology)), effects);
        }
    }

    fn on_standing(&mut self, standing: Standing) {
        let before = std::mem::replace(&mut self.standing, standing);
        if before.leader != self.standing.leader {
            self.leader_changed = self.ticked;
        }
        self.office.note_standing();
    }

    fn on_data_report(&mut self, report: DataReport, effects: &mut Vec<NodeEffect>) {
        // A full sync may have restarted the log between this node's promotion and the change of its role.
        if self.leading.is_some_and(|leading| self.done < leading.order && leading.order <= report.done) {
            self.told.log_has_begun();
        }
        self.done = self.done.max(report.done);
        if report.resync.is_some() && report.resync == self.agent.follows().map(|(_, epoch)| epoch) {
            self.agent_input(agent::AgentInput::ResyncNeeded);
        }
        (self.reported, self.held, self.stored) = (report.position, report.shard, report.stored);
        self.writer = report.writer;
        self.memory_limit = report.memory_limit;
        self.note_epoch_start(report.epoch_start);
        // Before the acknowledgements: nobody acknowledges what is not there, or is about to go.
        self.accept_data_position(effects);
        self.agent_input(agent::AgentInput::Progress(report.progress));
        for (from, epoch) in report.receiving {
            self.agent_input(agent::AgentInput::Receives { from, epoch });
        }
        report.slow.into_iter().for_each(|process| self.agent_input(agent::AgentInput::Slow(process)));
        self.hand_over_if_drained(report.drained);
    }

    fn on_message(
        &mut self,
        now: Time,
        from: &MessageSender,
        message: ControlMessage,
        effects: &mut Vec<NodeEffect>,
    ) {
        let is_fellow = from.deployment.is_some() && from.deployment == self.status.deployment;
        if from.node == self.me().node || !(is_fellow || message.is_for_strangers()) {
            return;
        }
        match message {
            ControlMessage::Heartbeat(heartbeat) if heartbeat.from.node == from.node => {
                self.on_heartbeat(now, heartbeat);
            }
            ControlMessage::Stored(process, stored) if process.node == from.node => {
                self.controller_input(controller::ControllerInput::Stored(process, stored));
            }
            ControlMessage::Heartbeat(_) | ControlMessage::Stored(..) => {}
            ControlMessage::Silent(silent) => self.on_silent(now, &silent),
            // A Raft leader of 93318ed2 takes office before the switch.
            ControlMessage::Lease(_) if self.facts.awaits_switch() => {}
            ControlMessage::Lease(lease) => self.agent_input(agent::AgentInput::Lease(lease)),
            ControlMessage::HandOver(order) => self.on_hand_over(now, order, effects),
            ControlMessage::Hello(hello) => self.on_hello(now, from, hello, effects),
            ControlMessage::Join(process, address) => self.on_join(from.node, process, address, effects),
            ControlMessage::Forget(node) => self.forget(node, effects),
            ControlMessage::Forgotten(node, deployment) => {
                let is_us = node == self.me().node && Some(deployment) == self.status.deployment;
                if is_us && self.is_lonely() {
                    effects.push(NodeEffect::StartOver);
                }
            }
            ControlMessage::Refounded(deployment, address) if self.may_rejoin() => {
                effects.push(NodeEffect::Rejoin(deployment, address));
            }
            ControlMessage::Refounded(..) => {}
            ControlMessage::RollCall => _ = self.roll_calls.insert(from.node, now.plus(self.timing.handover)),
            ControlMessage::Recall => self.agent_input(agent::AgentInput::Recall),
            ControlMessage::Force(epoch) => self.on_force(now, epoch),
        }
    }

    fn step_controller(
        &mut self,
        now: Time,
        input: controller::ControllerInput,
        effects: &mut Vec<NodeEffect>,
    ) {
        let mut wanted = Vec::new();
        self.controller.step(now, input, &mut wanted);
        let me = self.me().node;
        for effect in wanted {
            match effect {
                controller::ControllerEffect::Propose(entry) => effects.push(NodeEffect::Propose(entry)),
                controller::ControllerEffect::Lease(lease) if lease.to.node == me => {
                    self.agent_input(agent::AgentInput::Lease(lease));
                }
                controller::ControllerEffect::Lease(lease) => {
                    effects.push(NodeEffect::Send(vec![lease.to.node], ControlMessage::Lease(lease)));
                }
                controller::ControllerEffect::HandOver(order) if order.primary.node == me => {
                    self.on_hand_over(now, order, effects);
                }
                controller::ControllerEffect::HandOver(order) => {
                    effects.push(NodeEffect::Send(vec![order.primary.node], ControlMessage::HandOver(order)));
                }
                controller::ControllerEffect::Voters(voters) => self.changes.want_voters(now, voters),
                controller::ControllerEffect::Event(event) => effects.push(NodeEffect::LogEvent(event)),
            }
        }
    }
}
