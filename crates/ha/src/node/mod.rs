//! One node of a deployment: its agent, its controller, and everything else that has to be decided between them, the Raft
//! group, the data and the other nodes. The server carries out what it wants, and so does the simulator.

mod backlog;
mod liveness;
mod meeting;
mod plans;
mod refounding;
mod serving;
#[cfg(test)]
mod tests;

pub use plans::{Outlook, Request};

use crate::agent::{self, Agent, Writes};
use crate::bootstrap::{Attempt, Decision, Hello};
use crate::controller::{self, Controller};
use crate::entry::Entry;
use crate::event::Event;
use crate::group::{Changes, GroupStep, Standing};
use crate::ids::{Epoch, Incarnation, NodeId, Position, Process, ShardId};
use crate::message::Message;
use crate::quorum_loss::Survivors;
use crate::rules::Rules;
use crate::time::{Span, Time, Timing};
use crate::topology::{Announcement, Topology};
use backlog::KnownOfOthers;
use meeting::Meeting;
use plans::{Drain, Plan};
use refounding::Refounding;
use serving::{KnownToDataThreads, Leading};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// What a node is told. Each is one moment: several inputs may share it.
#[derive(Debug)]
pub enum Input {
    /// At least every half of a heartbeat, unless [`Node::is_idle`].
    Tick(Surroundings),
    /// An entry of the Raft log, or a snapshot of it, was applied: the facts now.
    Applied(Arc<Topology>),
    /// This node's place in the Raft group has changed.
    Standing(Standing),
    /// Another node says something.
    Message(Sender, Message),
    /// The data plane has something to tell.
    News(News),
    /// The names of `ha-peers` have these addresses now.
    Addresses(Vec<String>),
}

/// What the driver sees of the process and its machine.
#[derive(Debug, Clone, Default)]
pub struct Surroundings {
    /// Rule 10: how long the data threads have made no progress.
    pub stalled_for: Span,
    /// Whether writes can be taken.
    pub writable: bool,
    /// Whether the disk has no room for the Raft log.
    pub lacks_space: bool,
    /// `replica-priority`.
    pub priority: u32,
    /// `host:port` where clients reach it; empty: where they did before.
    pub clients: String,
    /// Whether the Raft log was ever initialised.
    pub initialised: bool,
    /// The deployment's id, once there is one.
    pub cluster: Option<u128>,
    /// How long ago a leader of the group was heard; 0 on the leader.
    pub leader_heard: Option<Span>,
    /// Whether a step of a change of the group is under way.
    pub regrouping: bool,
}

/// Who says something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sender {
    /// The node.
    pub node: NodeId,
    /// Where it listens.
    pub address: String,
    /// The deployment it belonged to when it connected.
    pub cluster: Option<u128>,
}

/// What the data plane tells.
#[derive(Debug, Clone, Default)]
pub struct News {
    /// The last order that was carried out, and with it all before.
    pub done: u64,
    /// The last drain that is over.
    pub drained: u64,
    /// The primary of this epoch cannot go on from what is held here.
    pub resync: Option<Epoch>,
    /// What is held, looked at after `drained` and before `acks`; nothing while the data loads.
    pub position: Option<Position>,
    /// Whose data that is, as far as is known: a file may be older than the node's place in a shard.
    pub shard: Option<ShardId>,
    /// True if what was held is given up, and nothing has taken its place yet.
    pub is_void: bool,
    /// Who has acknowledged what, in which epoch.
    pub acks: Vec<(Process, Epoch, u64)>,
    /// Replicas that have received more of a command that is not complete there yet, each with its epoch.
    pub receiving: Vec<(Process, Epoch)>,
}

/// What a node's data is to become.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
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
    /// The process has a new life. Nothing is acknowledged, and no stream asked for, before `Discard` or the next `Follow`.
    NewLife(Process),
    /// The data may be thrown away now, for a full resync.
    Discard,
    /// The data are given up, and there are none instead.
    Empty,
    /// These settings of the deployment hold.
    Settings(BTreeMap<String, String>),
}

/// What a node wants done, in this order: what comes later may count on what was before.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// To the control threads of these nodes.
    Tell(Vec<NodeId>, Message),
    /// To whoever listens there.
    TellAt(String, Message),
    /// To whoever listens there, once what was promised is on the disk.
    Hello(Vec<String>, Hello, Option<(u64, Option<Attempt>)>),
    /// To Raft: append this, if this node leads the group.
    Propose(Entry),
    /// To Raft: one step of a change of the group.
    Regroup(GroupStep),
    /// To Raft: another is to lead the group.
    Transfer(NodeId),
    /// To Raft: begin a group of these nodes, which are there.
    Initialise(BTreeMap<NodeId, String>),
    /// This process has a new incarnation: on the disk before anything else happens.
    NewLife(Incarnation),
    /// To the thread that carries out orders, one after the other. Its number comes back in [`News::done`].
    Order(u64, Order),
    /// Whether replies that are written from now on wait for [`Effect::Release`] (`release::Keeper::Copies`).
    Hold(bool),
    /// The in-sync set has everything up to here.
    Release(u64),
    /// Whether every write is news.
    WatchEnd(bool),
    /// To replication: other nodes of the shard may ask for the stream from this offset on, whoever leads next; nothing:
    /// nobody.
    Keep(Option<u64>),
    /// To replication: these are in the in-sync set of this node's shard.
    InSync(Vec<Process>),
    /// To the data threads: what becomes of new writes.
    Writes(Writes),
    /// To the data threads: replies may leave until then.
    Serve(Time),
    /// To the data threads, at once: nothing is served before `Serve`, and what was executed waits for it.
    Lapse,
    /// To the data threads, at once: what waits is void, and nothing is served any more.
    Fence,
    /// Tell, in [`News::drained`], when every write that was admitted before this has ended.
    Drain(u64),
    /// To the log and INFO.
    Event(Event),
    /// To the log: how far this node has come in finding the others.
    Meeting(Decision),
    /// The deployment has forgotten this node: it may begin anew, as another.
    StartOver,
    /// To the network: this process, a member, is there now.
    Learn(Process, String),
    /// This node alone begins the deployment anew, under this name, with the facts that it knows and the nodes that are left.
    Refound(u128, Survivors),
    /// This node leaves the group for the one of this name, which begins at this address, and keeps its id and its data.
    Rejoin(u128, String),
}

/// The last that was heard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    /// When, on this node's clock of leases.
    pub at: Time,
    /// In this life of it.
    pub process: Process,
    /// What it held; nothing while it loads or resyncs.
    pub position: Option<Position>,
}

/// What a node is started with.
#[derive(Debug, Clone)]
pub struct Beginning {
    /// This process, with an incarnation that is already on its disk.
    pub me: Process,
    /// Where and what it is.
    pub announcement: Announcement,
    /// The durations.
    pub timing: Timing,
    /// `ha-bootstrap-expect`.
    pub expect: usize,
    /// `cluster-shards`; 1 in HA mode. With more, a node that was never in the deployment, or begins anew, has no data.
    pub shards: u64,
    /// Whether it never begins a deployment, but joins one: so must a node that starts over, or several of them that do not
    /// reach the deployment which has forgotten them would make another.
    pub joins: bool,
    /// What the disk has of what was promised before there was a deployment: see [`Effect::Hello`].
    pub promised: (u64, Option<Attempt>),
    /// Whether the Raft log was ever initialised.
    pub initialised: bool,
    /// The last number that orders and drains of this process have had, by a node before this one.
    pub asked: u64,
    /// The rules.
    pub rules: Rules,
}

/// Something for one of the machines.
#[derive(Debug)]
enum Work {
    Agent(agent::Input),
    Controller(controller::Input),
}

/// One node of a deployment, with everything that it decides.
#[derive(Debug)]
pub struct Node {
    agent: Agent,
    controller: Controller,
    work: VecDeque<Work>,
    rules: Rules,
    timing: Timing,
    topology: Arc<Topology>,
    standing: Standing,
    around: Surroundings,
    heard: BTreeMap<NodeId, Heard>,
    meeting: Meeting,
    changes: Changes,
    position: Option<Position>,
    /// What the data threads have said last, and whose data that is, as far as it is known.
    reported: Option<Position>,
    held: Option<ShardId>,
    is_void: bool,
    /// The last number of an order or a drain.
    asked: u64,
    done: u64,
    /// The number of the last order to throw the data away.
    discard: u64,
    /// There are to be no data after that order, instead of those of others.
    empties: bool,
    leading: Option<Leading>,
    told: KnownToDataThreads,
    /// Nothing: replication was told nothing by this node yet.
    others: Option<KnownOfOthers>,
    drain: Option<Drain>,
    plan: Option<Plan>,
    refounding: Option<Refounding>,
    /// Since when no leader of the group was heard, and whether that is so long that its voters may be gone for good: then
    /// all nodes hear all others, however many they are.
    lonely_since: Option<Time>,
    is_headless: bool,
    /// Time of the Raft leader's last report that it hears no majority of the voters.
    minority_reported: Option<Time>,
    /// When this node last had another lead the group, since it cannot write itself or is about to stop.
    stepped_aside: Option<Time>,
    /// It is about to stop; if it is still there then, it has not.
    leaves_until: Option<Time>,
    /// The last tick, and the one since which they have come without a long pause: a process that was suspended has heard nobody.
    ticked: Time,
    awake_since: Time,
    /// Time of the last write, decision or fault that this node knows of.
    last_activity: Time,
}

impl Node {
    /// A node that has just started.
    #[must_use]
    pub fn new(now: Time, beginning: Beginning) -> Node {
        let Beginning {
            me,
            announcement,
            timing,
            expect,
            shards,
            joins,
            promised,
            initialised,
            asked,
            rules,
        } = beginning;
        let founders = if joins { usize::MAX } else { expect };
        Node {
            meeting: Meeting::new(
                me.node,
                announcement.peers.clone(),
                founders,
                promised,
                initialised,
                rules,
            ),
            agent: Agent::new(me, announcement, timing.clone(), rules),
            controller: Controller::new(me, (expect, shards), timing.clone(), rules, now),
            work: VecDeque::new(),
            rules,
            timing,
            topology: Arc::default(),
            standing: Standing::default(),
            around: Surroundings::default(),
            heard: BTreeMap::new(),
            changes: Changes::default(),
            position: None,
            reported: None,
            held: None,
            asked,
            done: 0,
            discard: 0,
            empties: false,
            leading: None,
            told: KnownToDataThreads::default(),
            others: None,
            drain: None,
            plan: None,
            refounding: None,
            lonely_since: None,
            is_headless: false,
            minority_reported: None,
            is_void: false,
            stepped_aside: None,
            leaves_until: None,
            ticked: now,
            awake_since: now,
            last_activity: now,
        }
    }

    /// This process, in its present life.
    #[must_use]
    pub fn me(&self) -> Process {
        self.agent.me()
    }

    /// What decides what this node is.
    #[must_use]
    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// The facts all agree on, as far as this node has applied them.
    #[must_use]
    pub fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// What it is in the Raft group.
    #[must_use]
    pub fn standing(&self) -> &Standing {
        &self.standing
    }

    /// The last that was heard of each node, this one included.
    #[must_use]
    pub fn heard(&self) -> &BTreeMap<NodeId, Heard> {
        &self.heard
    }

    /// In-sync members that do not get what the primary writes, as far as this node has heard.
    #[must_use]
    pub fn cannot_follow(&self, now: Time) -> BTreeSet<NodeId> {
        self.controller.cannot_follow(now)
    }

    /// True while an in-sync member works on what the primary has sent, as far as this node has heard.
    #[must_use]
    pub fn awaits_work(&self, now: Time) -> bool {
        self.controller.awaits_work(now)
    }

    /// The last number that an order or a drain has had.
    #[must_use]
    pub fn asked(&self) -> u64 {
        self.asked
    }

    /// Whether this node belongs to no deployment, as far as it knows.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.meeting.is_alone()
    }

    /// True if no leader with a majority was heard for so long that nothing can be agreed on: this node may have been removed, or be where
    /// nobody looks for it.
    #[must_use]
    pub fn is_lonely(&self) -> bool {
        let limit = self.timing.lease.times(2);
        let listened = self.ticked.since(self.awake_since);
        self.around.leader_heard.is_none_or(|heard| heard.min(listened) > limit)
            || self.leader_lacks_majority(limit)
    }

    /// Takes one input; what is to be done is appended to `effects`.
    pub fn step(&mut self, now: Time, input: Input, effects: &mut Vec<Effect>) {
        if self.is_activity(&input) {
            self.last_activity = now;
        }
        self.agent.defer_heartbeats(self.is_idle() && !matches!(input, Input::Tick(_)));
        match input {
            Input::Tick(around) => self.tick(now, around, effects),
            Input::Applied(topology) => self.on_applied(topology, effects),
            Input::Standing(standing) => self.on_standing(standing),
            Input::Message(from, message) => self.on_message(now, &from, message, effects),
            Input::News(news) => self.on_news(news, effects),
            Input::Addresses(addresses) => self.meeting.addresses = addresses,
        }
        self.settle(now, effects);
    }

    /// Has the machines work until there is nothing left to do.
    fn settle(&mut self, now: Time, effects: &mut Vec<Effect>) {
        while let Some(work) = self.work.pop_front() {
            match work {
                Work::Agent(input) => self.step_agent(now, input, effects),
                Work::Controller(input) => self.step_controller(now, input, effects),
            }
        }
        self.tell_data(effects);
    }

    fn tick(&mut self, now: Time, around: Surroundings, effects: &mut Vec<Effect>) {
        self.around = around;
        if now.since(self.ticked) > self.timing.lease {
            self.awake_since = now;
        }
        self.ticked = now;
        if self.needs_attention(now) {
            self.last_activity = now;
        }
        self.lonely_since = self.is_lonely().then(|| self.lonely_since.unwrap_or(now));
        self.is_headless = self.lonely_since.is_some_and(|since| now.since(since) > self.timing.replace);
        self.step_aside(now, effects);
        // Of what a node announces, what may change while it runs.
        self.agent.announce(self.around.priority, &self.around.clients);
        let (stalled_for, writable) = (self.around.stalled_for, self.around.writable);
        self.agent_input(agent::Input::Health { stalled_for, writable });
        self.controller_input(controller::Input::Tick);
        self.regroup(now, effects);
        self.pursue_plan(now, effects);
        self.pursue_refounding(now, effects);
        self.give_up_drain(now);
        self.hand_data_on(now, effects);
        self.keep_stream(now, effects);
        self.meet(now, effects);
    }

    /// A leader of the group that cannot write has another lead: the group would get stuck with it sooner or later.
    fn step_aside(&mut self, now: Time, effects: &mut Vec<Effect>) {
        let is_due = self.stepped_aside.is_none_or(|at| now.since(at) > self.timing.retry);
        if self.around.lacks_space && is_due {
            self.stepped_aside = Some(now);
            effects.extend(self.standing.heir(self.me().node).map(Effect::Transfer));
        }
    }

    /// Begins the next step, on the leader, when the last one is over.
    fn regroup(&mut self, now: Time, effects: &mut Vec<Effect>) {
        let may = self.standing.leads && (self.standing.settled || self.standing.half_changed);
        if !may || self.around.regrouping {
            return;
        }
        let since = Time(now.0.saturating_sub(self.timing.reachable.0));
        if self.standing.voters.len() <= 2 && self.leaves_until.is_some_and(|until| now < until) {
            return effects.extend(self.pass_vote_on(now));
        }
        effects.extend(self.changes.next(&self.standing, &self.topology, since).map(Effect::Regroup));
    }

    /// Who is about to stop and has the only vote gives it to another, or nobody could lead any more: first both vote, then
    /// the other leads the group, and has this one go.
    fn pass_vote_on(&mut self, now: Time) -> Option<Effect> {
        // Both are needed from then on: it must be there, not only have been.
        let since = Time(now.0.saturating_sub(self.timing.heartbeat.times(2).0));
        let (me, standing) = (self.me().node, &self.standing);
        if standing.voters.len() == 1 {
            let is_heir =
                |node: &&NodeId| !self.topology.forgotten.contains(node) && standing.may_vote(**node, since);
            let heir = standing.learners.iter().find(is_heir)?;
            return Some(Effect::Regroup(GroupStep::Vote([me, *heir].into())));
        }
        let is_due = self.stepped_aside.is_none_or(|at| now.since(at) > self.timing.election_max);
        let heir = standing.heir(me).filter(|_| standing.voters.len() == 2 && is_due)?;
        self.stepped_aside = Some(now);
        Some(Effect::Transfer(heir))
    }

    fn agent_input(&mut self, input: agent::Input) {
        self.work.push_back(Work::Agent(input));
    }

    fn controller_input(&mut self, input: controller::Input) {
        self.work.push_back(Work::Controller(input));
    }

    fn order(&mut self, order: Order, effects: &mut Vec<Effect>) -> u64 {
        self.asked += 1;
        effects.push(Effect::Order(self.asked, order));
        self.asked
    }

    fn on_applied(&mut self, topology: Arc<Topology>, effects: &mut Vec<Effect>) {
        let before = std::mem::replace(&mut self.topology, Arc::clone(&topology));
        // This node may be elsewhere than it was when its data were looked at.
        self.look_at_data(effects);
        self.agent_input(agent::Input::Topology(Arc::clone(&topology)));
        self.controller_input(controller::Input::Topology(topology));
        if self.topology.settings != before.settings {
            self.order(Order::Settings(self.topology.settings.clone()), effects);
        }
    }

    fn on_standing(&mut self, standing: Standing) {
        let before = std::mem::replace(&mut self.standing, standing);
        let was = before.leads.then_some(before.term);
        let is = self.standing.leads.then_some(self.standing.term);
        if was != is {
            if was.is_some() {
                self.controller_input(controller::Input::Deposed);
            }
            if is.is_some() {
                let by_transfer = self.standing.by_transfer;
                self.controller_input(controller::Input::Elected { by_transfer });
            }
        }
        if before.voters != self.standing.voters || was != is {
            self.controller_input(controller::Input::Voters(self.standing.voters.clone()));
        }
        if let Some(sent) = self.standing.quorum {
            self.controller_input(controller::Input::Quorum { sent });
        }
    }

    fn on_news(&mut self, news: News, effects: &mut Vec<Effect>) {
        self.done = self.done.max(news.done);
        if news.resync.is_some() && news.resync == self.agent.follows().map(|(_, epoch)| epoch) {
            self.agent_input(agent::Input::ResyncNeeded);
        }
        (self.reported, self.held, self.is_void) = (news.position, news.shard, news.is_void);
        // Before the acknowledgements: nobody acknowledges what is not there, or is about to go.
        self.look_at_data(effects);
        for (from, epoch, offset) in news.acks {
            self.agent_input(agent::Input::Acked { from, epoch, offset });
        }
        for (from, epoch) in news.receiving {
            self.agent_input(agent::Input::Receives { from, epoch });
        }
        self.hand_over_if_drained(news.drained);
    }

    /// What the data say counts if they are to stay, and are of the shard where this node is. With several shards a process knows its place
    /// once it knows that it is a member: until then it may have been given a copy of another.
    fn look_at_data(&mut self, effects: &mut Vec<Effect>) {
        let (me, settled) = (self.me(), self.done >= self.discard);
        if settled && self.empties {
            self.empties = false;
            self.told.log_has_begun();
        }
        let is_placed = self.topology.shard_count() == 1 || self.topology.is_current(me);
        let is_foreign = self.is_foreign(self.held);
        let position = self.reported.filter(|_| settled && is_placed && !is_foreign);
        if position != self.position {
            self.position = position;
            self.agent_input(agent::Input::Holds(position));
        }
        // Others may wait to hear what is here of their shard: it is nothing.
        let home = self.topology.shard_of(me.node).map(|(_, shard)| shard);
        let is_alone = home.is_some_and(|shard| shard.in_sync.keys().eq([&me.node]));
        if self.is_void && is_alone && is_placed && settled {
            // Whoever had data of this shard is gone for good.
            self.empty(effects);
        } else if is_foreign && is_placed && home.is_some() && settled && self.reported.is_some() {
            // It is empty also if nobody else has ever had any.
            if is_alone {
                self.empty(effects);
            } else {
                self.discard = self.order(Order::Discard, effects);
            }
        }
    }

    /// Has the data threads begin with nothing.
    fn empty(&mut self, effects: &mut Vec<Effect>) {
        (self.discard, self.empties) = (self.order(Order::Empty, effects), true);
    }

    /// Whether data of this shard say nothing where this node is now. One without a place could get any, if there are several.
    fn is_foreign(&self, shard: Option<ShardId>) -> bool {
        let Some(shard) = shard else { return false };
        match self.topology.shard_of(self.me().node) {
            Some((home, _)) => home != shard,
            None => self.topology.shard_count() != 1,
        }
    }

    fn on_message(&mut self, now: Time, from: &Sender, message: Message, effects: &mut Vec<Effect>) {
        let is_ours = from.cluster.is_some() && from.cluster == self.around.cluster;
        if from.node == self.me().node || (!is_ours && !message.is_for_strangers()) {
            return;
        }
        match message {
            Message::Heartbeat(heartbeat) if heartbeat.from.node == from.node => {
                self.on_heartbeat(now, heartbeat);
            }
            Message::Heartbeat(_) => {}
            Message::Silent(silent) => self.on_silent(now, &silent),
            Message::Lease(lease) => self.agent_input(agent::Input::Lease(lease)),
            Message::HandOver(order) => self.on_hand_over(now, order, effects),
            Message::Hello(hello) => self.on_hello(now, from, hello, effects),
            Message::Join(process, address) => self.on_join(from.node, process, address, effects),
            Message::Forget(node) => self.forget(node, effects),
            Message::Forgotten(node, cluster) => {
                let is_us = node == self.me().node && Some(cluster) == self.around.cluster;
                if is_us && self.is_lonely() {
                    effects.push(Effect::StartOver);
                }
            }
            Message::Refounded(cluster, address) if self.is_lonely() => {
                effects.push(Effect::Rejoin(cluster, address));
            }
            Message::Refounded(..) => {}
        }
    }

    fn step_controller(&mut self, now: Time, input: controller::Input, effects: &mut Vec<Effect>) {
        let mut wanted = Vec::new();
        self.controller.step(now, input, &mut wanted);
        let me = self.me().node;
        for effect in wanted {
            match effect {
                controller::Effect::Propose(entry) => effects.push(Effect::Propose(entry)),
                controller::Effect::Lease(lease) if lease.to.node == me => {
                    self.agent_input(agent::Input::Lease(lease));
                }
                controller::Effect::Lease(lease) => {
                    effects.push(Effect::Tell(vec![lease.to.node], Message::Lease(lease)));
                }
                controller::Effect::HandOver(order) if order.primary.node == me => {
                    self.on_hand_over(now, order, effects);
                }
                controller::Effect::HandOver(order) => {
                    effects.push(Effect::Tell(vec![order.primary.node], Message::HandOver(order)));
                }
                controller::Effect::Voters(voters) => self.changes.want_voters(now, voters),
                controller::Effect::Event(event) => effects.push(Effect::Event(event)),
            }
        }
    }
}
