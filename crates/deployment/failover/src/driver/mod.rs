//! The driver: tells the node (`redoubt_ha::node`) what happens, and carries out what it wants. One task on the control
//! thread; nothing in it waits for data threads.

mod applied;
mod barrier;
mod contacts;
mod databases;
mod endless_script;
mod fitness;
mod follow_address;
mod founding;
mod manual_cluster;
mod measures;
mod proposals;
mod publish_view;
mod requests;
mod self_test;
mod watchdog;

pub(crate) use databases::tell_databases;

use crate::FailoverContext;
use crate::admission::key;
use crate::admission::logins::NodeLogins;
use crate::agreement::agreed_state;
use crate::agreement::settings;
use crate::copies::data::{DataPlaneEvents, OrderQueue, OrderTask};
use crate::network::address::is_own;
use crate::network::own_address::{AddressFollower, NodePort};
use crate::network::peers;
use crate::network::peers::HaRaftGroup;
use crate::network::port_probes::PortProbes;
use crate::network::seeking::PeerSearch;
use crate::reports::outage::{LoggedOutage, MissingMembers};
use crate::reports::published::LastPublished;
use redoubt_consensus::{self, Inbox, Peer, Standing};
use redoubt_engine::admission::situation::Situation;
use redoubt_engine::client::Mail;
use redoubt_ha::group::GroupStep;
use redoubt_ha::message::ControlMessage;
use redoubt_ha::node::{DataOrder, HaNode, LocalStatus, MessageSender, NodeEffect, NodeInput, NodeSetup};
use redoubt_ha::quorum_loss::Survivors;
use redoubt_ha::topology::SlotAssignment;
use redoubt_ha::{DeploymentFacts, Incarnation, NodeId, SafetyRules, TimeSpan, Timing};
use redoubt_node::Ha;
use redoubt_node::Invitation;
use redoubt_node::view::is_covered;
use std::sync::Arc;
use std::sync::atomic::{Ordering::Acquire, Ordering::Release};
use tokio::task::JoinHandle;
use watchdog::Watchdog;

/// The failover driver: feeds Raft's output, messages and data plane reports into this node's `HaNode` state machine,
/// and carries out its effects. Owns the state machine and the handle to Raft.
pub(crate) struct HaDriver {
    pub(super) context: Arc<FailoverContext>,
    pub(super) group: HaRaftGroup,
    pub(super) node: HaNode,
    pub(super) shown: LastPublished,
    pub(super) timing: Timing,
    orders: OrderQueue,
    barrier: barrier::RoleBarrier,
    data_events: Arc<DataPlaneEvents>,
    watchdog: Watchdog,
    self_test: self_test::SelfTest,
    /// A step of the system clock that this node has not taken, in milliseconds, and the time since which nobody has doubted it.
    clock_step: Option<(i64, redoubt_ha::Time)>,
    _clock_guard: redoubt_clock::steps::StepGuard,
    probes: PortProbes,
    promise: peers::StoredPromise,
    pub(super) search: PeerSearch,
    pub(super) outage: LoggedOutage,
    pub(super) missing: MissingMembers,
    /// A step of a change of the group.
    regrouping: Option<JoinHandle<()>>,
    /// Another led the shard when this node was last part of one.
    was_replica: bool,
    /// This node has no place in its deployment any more: it begins anew.
    departure: Option<ResetReason>,
    /// The invitation with which this node joined the deployment.
    pub(super) invitation: Invitation,
    /// Addresses at which to look for other nodes, besides `ha-peers`.
    pub(super) named_addresses: Vec<String>,
    /// The number of the last order that changes settings.
    settings_order: u64,
    /// Slots that nobody serves and this node is to have, and when it last asked for them.
    pub(super) claims: Vec<(u16, u16)>,
    /// Number of requests for slots.
    pub(super) asked_for_slots: u64,
    pub(super) claimed: Option<std::time::Instant>,
    /// Time at which this node began to listen to the others.
    pub(super) began: redoubt_ha::Time,
    logins: NodeLogins,
    /// The last proposal of a change of keys.
    fact_proposal: Option<JoinHandle<()>>,
    databases: databases::OfferedDatabases,
    pub(super) address: AddressFollower,
    /// The slots of this node's shard, in a cluster, as the data threads know them.
    slots: Vec<SlotAssignment>,
    /// The slots of the other shards, which the keyspace hides.
    foreign_slots: Vec<SlotAssignment>,
    /// True if the data threads serve these slots.
    is_up: bool,
    /// Ticks since the last housekeeping.
    ticks: u32,
    pub(super) has_overdue_script: bool,
    /// The deployment that this folder belonged to before its Raft file was deleted.
    former_deployment: Option<u128>,
    /// Time at which replicas last made progress on writes that clients wait for.
    last_progress: redoubt_ha::Time,
}

/// Inputs for creating the failover driver, besides its state on disk: the server, its Raft node and its port.
pub(crate) struct NodeResources {
    pub(crate) context: Arc<FailoverContext>,
    pub(crate) group: HaRaftGroup,
    pub(crate) node_port: NodePort,
}

/// Reason why a node leaves its deployment and starts over.
#[derive(Clone, Debug)]
pub(crate) enum ResetReason {
    /// The deployment has removed it: nobody will ever listen to it again.
    Forgotten {
        /// True if the node was a replica.
        was_replica: bool,
    },
    /// A copy of its folder has run in its place. It opens its Raft file again, as after a restart from an older folder.
    Displaced,
    /// Its Raft file was deleted, and the deployment of its backup still runs.
    Restores,
    /// The node joins another deployment.
    Invited(Invitation),
    /// A majority is gone for good: it begins the deployment anew, under this name, for the nodes that are left.
    Refounds(u128, Survivors),
}

/// The channels to the data plane and the number of the last order, which a failover driver passes to its successor
/// when the node starts over in the same process.
pub(crate) struct PreviousNode {
    orders: OrderQueue,
    data_events: Arc<DataPlaneEvents>,
    asked: u64,
}

impl PreviousNode {
    /// Returns a future that is ready once the data threads have carried out all orders of this node.
    pub(crate) fn settled(&self) -> impl Future<Output = ()> + use<> {
        let (data_events, asked) = (Arc::clone(&self.data_events), self.asked);
        async move {
            while data_events.last_done() < asked {
                data_events.arrival().await;
            }
        }
    }
}

impl HaDriver {
    /// Creates the driver of a node that has just started, or starts over.
    pub(crate) async fn new(opened: NodeResources, former: Option<PreviousNode>) -> HaDriver {
        let NodeResources { context, group, node_port } = opened;
        let (values, initialised) = (context.server.values(), group.is_initialised().await.unwrap_or(false));
        let promise = peers::StoredPromise::read(&group).await;
        *context.ha.connections.lock() = group.connections();
        context.ha.peers.dialer().use_addresses(group.addresses());
        let PreviousNode { orders, data_events, asked } = former.unwrap_or_else(|| {
            let data_events = Arc::new(DataPlaneEvents::new(&context.server));
            context.server.replication.watch(Arc::clone(&data_events) as _);
            PreviousNode { orders: OrderQueue::new(Arc::clone(&data_events)), data_events, asked: 0 }
        });
        orders.give_own(asked, DataOrder::SetIncarnation(group.me()));
        let invitation = peers::read_invitation(&group).await;
        let setup = NodeSetup {
            me: group.me(),
            announcement: node_port.announcement(&values, context.server.port.load(Acquire) as u16, None),
            timing: values.ha.timing.clone(),
            expect: values.ha.bootstrap_expect,
            shards: if values.ha.cluster.enabled { values.ha.cluster.shards } else { 1 },
            joins: peers::only_joins(&group).await
                || values.ha.joining.iter().any(|peer| is_own(&values, peer)),
            promised: promise.kept(),
            initialised,
            asked,
            rules: SafetyRules::default(),
        };
        HaDriver {
            node: HaNode::new(redoubt_consensus::now(), setup),
            shown: LastPublished::default(),
            timing: values.ha.timing.clone(),
            orders,
            data_events,
            barrier: Default::default(),
            watchdog: Watchdog::default(),
            self_test: self_test::SelfTest::new(),
            clock_step: None,
            _clock_guard: redoubt_clock::steps::StepGuard::default(),
            probes: PortProbes::default(),
            promise,
            search: PeerSearch::new(&values.ha, Arc::clone(group.addresses().lookups())),
            outage: None,
            missing: MissingMembers::default(),
            regrouping: None,
            was_replica: false,
            departure: None,
            invitation,
            named_addresses: Vec::new(),
            settings_order: 0,
            claims: Vec::new(),
            asked_for_slots: context.ha.claims.0.load(Acquire),
            claimed: None,
            began: redoubt_consensus::now(),
            logins: NodeLogins::default(),
            fact_proposal: None,
            databases: Default::default(),
            address: AddressFollower::new(node_port),
            slots: Vec::new(),
            foreign_slots: Vec::new(),
            is_up: false,
            ticks: u32::MAX,
            has_overdue_script: false,
            former_deployment: (!initialised)
                .then(|| crate::copies::damage::former_deployment(&values))
                .flatten(),
            last_progress: redoubt_consensus::now(),
            group,
            context,
        }
    }

    pub(crate) fn ha(&self) -> &Ha {
        &self.context.ha
    }

    /// Runs until the server stops or this node leaves its deployment. In the second case, returns the state and the
    /// reason for starting over. `stored` is the last state of the log on the disk.
    pub(crate) async fn run(
        mut self,
        mut inbox: Inbox<DeploymentFacts>,
        stored: Option<redoubt_consensus::Applied<DeploymentFacts>>,
        requests: &mut tokio::sync::mpsc::UnboundedReceiver<redoubt_node::Request>,
    ) -> Option<(PreviousNode, ResetReason)> {
        let [half, idle] = [self.timing.heartbeat.part(1, 2), self.timing.idle_heartbeat()]
            .map(|span| std::time::Duration::from_micros(span.0));
        let mut ticks = redoubt_consensus::AlignedTimer::new(idle);
        let mut stop = self.context.server.stop.subscribe();
        let data_events = Arc::clone(&self.data_events);
        let mut stopped = std::pin::pin!(stopped(&mut stop));
        let holdups = tokio::spawn(Arc::clone(&data_events).time_holdups());
        let configuring = agreed_state::start_following(&self.context, &self.group);
        let mut contact = crate::agreement::leader_contact::LeaderContact::default();
        if let Some(stored) = stored {
            self.on_applied(stored).await;
        }
        self.follow_logins().await;
        // A step that the stop has interrupted has ended Raft, so no other step may follow it.
        while self.departure.is_none() && !*self.context.server.stop.borrow() {
            let period = if self.is_idle() { idle } else { half };
            tokio::select! {
                () = &mut stopped => break,
                Some(first) = inbox.applied.recv() => self.apply_waiting(first, &mut inbox).await,
                () = data_events.arrival() => self.report_data_events().await,
                Some((from, bytes)) = inbox.control.recv() => self.on_message(from, &bytes).await,
                Ok(()) = inbox.standing.changed() => {
                    let standing = inbox.standing.borrow_and_update().clone();
                    self.on_standing(standing).await;
                }
                Some(request) = requests.recv() => self.on_request(request).await,
                () = ticks.tick(period) => self.tick().await,
            }
            self.group.set_idle(self.is_idle());
            self.publish_at_barrier();
            let index = self.ha().received();
            self.ha().applied.store(index, Release);
            if self.data_events.last_done() >= self.settings_order {
                self.ha().in_effect.store(index, Release);
            }
            contact.offer_state(
                &self.context.agreed,
                (&self.node, &self.group, &self.timing),
                index,
                inbox.applied.is_empty(),
            );
            self.ha().changed.notify();
        }
        holdups.abort();
        configuring.abort();
        if self.ha().gate.leads() {
            // Once: what was released before a fence may still be on its way to clients, and a second one stops it.
            self.fence();
        }
        self.lower_barrier();
        self.give_up_leadership(&mut inbox).await;
        self.group.stop().await;
        self.ha().changed.notify();
        self.departure.map(|departure| {
            let asked = self.node.asked() + 1;
            self.orders.give_own(asked - 1, DataOrder::OnlyCopy(false));
            self.orders.give_own(asked - 1, DataOrder::SetAside(false));
            self.orders.give_own(asked, DataOrder::Rest);
            (PreviousNode { orders: self.orders, data_events: self.data_events, asked }, departure)
        })
    }

    /// Transfers Raft leadership to another voter before this node stops, so that nobody has to wait for its lease to end.
    async fn give_up_leadership(&mut self, inbox: &mut Inbox<DeploymentFacts>) {
        let Some(to) = self.node.heir(redoubt_consensus::now()) else { return };
        if self.group.transfer_leader(to).await.is_ok() {
            let limit = self.timing.with_slack(self.timing.election_max).into();
            // Whoever does not take it in time is elected the slow way.
            let _ = tokio::time::timeout(limit, inbox.standing.wait_for(|standing| !standing.leads)).await;
        }
    }

    /// True if the node is idle and its in-sync set is at one position. No position moves while a large value is on its
    /// way either, and then a thread that stalls must be noticed at once.
    fn is_idle(&self) -> bool {
        let me = self.node.me().node;
        let position = |node: &NodeId| self.node.heard().get(node).map(|heard| heard.position);
        let mut copies =
            self.node.topology().shard_of(me).into_iter().flat_map(|(_, shard)| shard.in_sync.keys());
        self.node.is_idle() && copies.all(|node| position(node) == position(&me))
    }

    async fn tick(&mut self) {
        if let Err(error) = self.orders.start(&self.context) {
            return self.context.server.fail(&format!("could not start a thread: {error}"));
        }
        if self.node.topology().shards.is_empty() {
            let founders = self.founders();
            self.node.expect_founders(founders, self.context.server.values().ha.cluster.copies());
        }
        self.ticks = self.ticks.saturating_add(1);
        if self.is_idle() {
            self.shown.may_differ();
        }
        if self.ticks >= if self.node.exceeds_fanout() { 5 } else { 2 - u32::from(self.is_idle()) } {
            self.ticks = 0;
            self.housekeeping().await;
        }
        // Before the position: a replica that has just finished a long command must not look idle at its old position.
        let applies_for = self.context.server.replication.applies_for();
        // Whoever gets nothing of the stream any more says nothing either: the end of the log is looked at all the same.
        self.report_data_events().await;
        // A failover could have helped meanwhile.
        let timeout = self.timing.replica_timeout.0 + self.timing.handover.0;
        let now = redoubt_consensus::now();
        if self.context.server.replication.is_confirming() || self.node.awaits_work(now) {
            self.last_progress = now;
        } else if now.since(self.last_progress) > self.timing.replica_timeout {
            self.context.server.log.give_up_after((timeout / 1000) as i64);
        }
        let applies_for = applies_for.max(self.watch_scripts(now));
        self.context.server.replication.set_needed(self.node.lacks_copies(now));
        crate::copies::damage::report(&self.context.server, &mut self.node);
        self.sample_health();
        let waits_for_disk = watchdog::waits_for_disk(&self.context, &self.group, &self.timing);
        let lacks_space = self.group.lacks_space();
        let heard = self.group.leader_heard();
        let watch_every = if self.is_idle() { self.timing.node_timeout } else { self.timing.heartbeat };
        let status = LocalStatus {
            stalled_for: self
                .watchdog
                .stalled_for(&self.context, watch_every)
                .max(waits_for_disk)
                .max(applies_for),
            writable: !self.context.server.refusal.is_on()
                && !lacks_space
                && self.ha().is_loaded.load(Acquire),
            lacks_space,
            priority: self.context.server.values().replication.replica_priority,
            clients: String::new(),
            backlog_max: self.context.server.backlog_max(),
            initialised: !self.node.is_alone() || self.group.is_initialised().await.unwrap_or(false),
            deployment: self.group.cluster(),
            leader_heard: heard.map(|heard| TimeSpan(u64::try_from(heard.as_micros()).unwrap_or(u64::MAX))),
            regrouping: self.regrouping.as_ref().is_some_and(|step| !step.is_finished()),
        };
        let blocked = self.probes.follow(&self.context.ha, &Vec::from_iter(self.node.probed_members()));
        self.node.set_blocked_ports(blocked);
        let (snapshots, settle) = (&self.context.server.snapshots, self.timing.idle_heartbeat().times(3));
        self.node.exchange_snapshot_turns(|others| snapshots.exchange_places(others, settle.into()));
        self.step(NodeInput::Tick(status)).await;
        self.follow_contacts();
        self.publish_fitness();
    }

    /// Does periodic housekeeping.
    async fn housekeeping(&mut self) {
        self.shown.may_differ();
        self.follow_measures();
        self.follow_settings();
        let is_seeking = self.node.is_alone() || self.node.is_lonely();
        if self.search.is_due() {
            self.search.follow(
                &self.context,
                is_seeking.then_some(|address: &str| {
                    self.group.is_trying(address).then(|| self.group.answer_at(address))
                }),
            );
            let met = self.invitation.peers.iter().chain(&self.named_addresses).cloned();
            if let Some(addresses) = self.search.changed_addresses(met.chain(self.group.addresses().names()))
            {
                self.address.expect_other_peers();
                self.step(NodeInput::Addresses(addresses)).await;
            }
        }
        self.follow_network().await;
        self.follow_logins().await;
        self.follow_databases();
        self.tune_links();
        self.update_owned_slots();
        self.claim_slots().await;
    }

    /// Tells the connections to other nodes whether any reply waits for acknowledgements.
    fn tune_links(&self) {
        let (replication, topology) = (&self.context.server.replication, self.node.topology());
        let shard = topology.shard_of(self.node.me().node);
        let is_complete = shard.is_some_and(|(_, shard)| shard.in_sync.len() == shard.replicas.len());
        replication.defer_acks(is_complete && topology.acks_local());
    }

    /// Tells the ports which nodes to admit, and proposes the next change of keys.
    async fn follow_logins(&mut self) {
        self.logins.follow(&self.context, &self.group, &self.node).await;
        if self.fact_proposal.as_ref().is_none_or(JoinHandle::is_finished) {
            let own = (self.node.me().node, self.group.public_key());
            let fact = key::next_fact(self.node.topology(), self.node.standing(), own);
            self.fact_proposal = fact.map(|fact| self.propose_anywhere(fact));
        }
    }

    /// Tells the data threads which slots they answer for: those of this node's shard, as long as the cluster is up.
    fn update_owned_slots(&mut self) {
        let Some(slots) = &self.context.server.slots else { return };
        let topology = self.node.topology();
        let shard = topology.shard_of(self.node.me().node).map(|(id, _)| id);
        let cluster = &self.context.server.values().ha.cluster;
        let (heard, now) = (self.node.heard(), redoubt_consensus::now());
        let silent = |node: NodeId| now.since(heard.get(&node).map_or(self.began, |heard| heard.at));
        let is_up = !cluster.require_full_coverage || is_covered(topology, silent, cluster.node_timeout);
        // First, and whether the cluster is up or not: keys in hidden slots are removed.
        let foreign = topology.slots.iter().filter(|range| Some(range.shard) != shard);
        if !foreign.clone().eq(&self.foreign_slots) {
            self.foreign_slots = foreign.clone().copied().collect();
            self.context.server.keyspace.hidden().set(foreign.flat_map(|range| range.first..=range.last));
        }
        let own = topology.slots.iter().filter(|range| Some(range.shard) == shard);
        if !own.clone().eq(&self.slots) || is_up != self.is_up {
            let has_lost_slots = self
                .slots
                .iter()
                .flat_map(|range| range.first..=range.last)
                .any(|slot| self.context.server.keyspace.hidden().has(slot));
            (self.slots, self.is_up) = (own.copied().collect(), is_up);
            let open = self.slots.iter().filter(|_| is_up);
            slots.set(open.map(|range| (range.first, range.last)).collect());
            if has_lost_slots {
                // Their new owner does not know who has read their keys.
                self.context.server.invalidate_caches();
            }
            // Some may listen to channels of slots that have gone.
            self.context.server.clients.iter().for_each(|client| client.mailbox.post(Mail::SlotsMoved));
        }
    }

    async fn report_data_events(&mut self) {
        let report = self.data_events.report(&self.context, &self.group);
        self.step(NodeInput::DataReport(report)).await;
    }

    /// Returns a node's name for log messages: its usual name, or its Raft address while it is not a member yet.
    pub(crate) fn name(&self, node: NodeId) -> String {
        let topology = self.node.topology();
        let other = self.group.address_of(node).filter(|_| !topology.members.contains_key(&node));
        other.unwrap_or_else(|| crate::reports::events::name(topology, node))
    }

    async fn on_standing(&mut self, standing: Standing) {
        self.shown.may_differ();
        if standing.leader != self.node.standing().leader && standing.failed.is_none() {
            match standing.leader {
                // It says so itself, once it may.
                Some(leader) if leader == self.node.me().node => {}
                Some(leader) => tracing::info!("{} is the Raft leader", self.name(leader)),
                None => tracing::info!("No Raft leader: an election is under way"),
            }
        }
        if let Some(why) = &standing.failed {
            self.fence();
            self.context
                .server
                .fail(&format!("this node cannot take part in its deployment any more: {why}"));
            return;
        }
        self.step(NodeInput::Standing(standing)).await;
    }

    async fn on_message(&mut self, from: Peer, bytes: &[u8]) {
        if from.cluster.is_some() && from.cluster == self.former_deployment && self.node.is_alone() {
            self.departure = Some(ResetReason::Restores);
            return;
        }
        let sender =
            MessageSender { node: NodeId(from.node), address: from.address, deployment: from.cluster };
        match redoubt_consensus::decode_message(bytes) {
            Ok(message) => {
                self.step(NodeInput::Message(sender, message)).await;
                self.follow_primary_limit(NodeId(from.node));
            }
            Err(error) => {
                let why = "sent a message that this version does not understand";
                tracing::warn!("{} {why}: {error}", self.name(NodeId(from.node)));
            }
        }
    }

    /// Takes the memory limit of a node that has just sent a message, if this one follows it.
    fn follow_primary_limit(&self, sender: NodeId) {
        let primary = self.node.agent().follows().filter(|(primary, _)| primary.node == sender);
        if let Some(limit) = primary.and_then(|(primary, _)| self.node.heartbeat_of(primary)?.memory_limit) {
            self.context.server.memory.note_primary_limit(limit);
        }
    }

    async fn step(&mut self, input: NodeInput) {
        self.follow_address();
        let mut effects = Vec::new();
        self.node.step(redoubt_consensus::now(), input, &mut effects);
        self.carry_out(effects).await;
    }

    async fn carry_out(&mut self, effects: Vec<NodeEffect>) {
        // Before the entry of the failover, so that no log has that without the record.
        crate::reports::losses::record(&effects, self.node.topology())
            .into_iter()
            .for_each(|entry| self.propose(entry.into()));
        for effect in effects {
            match effect {
                NodeEffect::PersistIncarnation(incarnation) => {
                    if !self.persist_incarnation(incarnation).await {
                        // Nothing may leave any more: the number is not this process's.
                        return self.group.stop().await;
                    }
                }
                NodeEffect::SendHello(addresses, hello, promised) => {
                    if self.promise.keep(&self.group, promised).await {
                        addresses
                            .iter()
                            .for_each(|address| self.send_to(address, &ControlMessage::Hello(hello)));
                    }
                }
                NodeEffect::InitialiseRaft(addresses) => {
                    if peers::initialise(&self.group, addresses).await {
                        settings::begin(&self.context, &self.group);
                    }
                }
                effect => self.carry_out_at_once(effect),
            }
        }
    }

    fn carry_out_at_once(&mut self, effect: NodeEffect) {
        match effect {
            NodeEffect::Send(nodes, message) => self.send(&nodes, &message),
            NodeEffect::SendToAddress(address, message) => self.send_to(&address, &message),
            NodeEffect::Propose(entry) => self.propose(entry),
            NodeEffect::SwitchFormat => self.switch_format(),
            NodeEffect::ChangeMembership(step) => self.change_membership(step),
            NodeEffect::TransferLeadership(to) => self.transfer(to),
            NodeEffect::Order(number, order) => self.order(number, order),
            NodeEffect::HoldReplies(on) => {
                self.data_events.commit().hold_replies(&self.context.server.log, on)
            }
            NodeEffect::SetCommitRule(rule) => {
                let mut spared = rule.spared.clone();
                spared.retain(|process| {
                    rule.required.as_ref().is_some_and(|required| !required.contains(process))
                });
                self.data_events.commit().set_rule(&self.context.server.log, rule);
                self.context.server.replication.set_spared(&spared);
            }
            NodeEffect::RetainBacklog(from) => self.context.server.replication.keep_for_others(from),
            NodeEffect::SetInSync(members) => self.context.server.replication.set_in_sync(members),
            NodeEffect::AdmitWrites(writes) => {
                self.ha().gate.set_writes(writes);
                self.refresh_gate();
            }
            NodeEffect::Serve(until) => {
                let served = self.ha().gate.serve(until);
                self.context.server.log.leased(self.ha().gate.leases());
                if !served {
                    self.refresh_gate();
                }
            }
            NodeEffect::ExpireLease => self.expire_lease(),
            NodeEffect::Fence => self.fence(),
            NodeEffect::Drain(number) => self.begin_drain(number),
            NodeEffect::LogEvent(event) => crate::reports::events::tell(&event, &self.ha().view()),
            NodeEffect::LogBootstrap(decision) => {
                let founders = *self.ha().founders.lock();
                crate::reports::events::log_bootstrap(&decision, &self.context.server.values().ha, founders);
            }
            NodeEffect::StartOver if self.ha().leaves_for_good.load(Acquire) => {}
            NodeEffect::StartOver => self.leave(),
            NodeEffect::SetAddress(process, address) => self.group.learn(process, &address),
            NodeEffect::Refound(cluster, left) => self.departure = Some(ResetReason::Refounds(cluster, left)),
            NodeEffect::Rejoin(cluster, address) => {
                let invitation = Invitation {
                    peers: vec![address],
                    cluster: Some(cluster),
                    keeps_data: true,
                    ..Invitation::default()
                };
                self.departure = Some(ResetReason::Invited(invitation));
            }
            NodeEffect::PersistIncarnation(_) | NodeEffect::SendHello(..) | NodeEffect::InitialiseRaft(_) => {
                unreachable!("what waits for the disk is carried out by the caller")
            }
        }
    }

    /// Persists a new incarnation before it is announced. The driver does nothing else meanwhile; if that takes long,
    /// another node may become Raft leader. Returns true if the incarnation is this process's.
    async fn persist_incarnation(&mut self, incarnation: Incarnation) -> bool {
        let group = self.group.clone();
        let mut written = std::pin::pin!(group.new_life(incarnation));
        let mut stop = self.context.server.stop.subscribe();
        let limit = std::time::Duration::from_micros(self.timing.lease.0);
        let outcome = loop {
            tokio::select! {
                outcome = &mut written => break outcome,
                () = stopped(&mut stop) => return false,
                () = tokio::time::sleep(limit) => {
                    if let Some(to) = self.node.standing().heir(self.node.me().node) {
                        self.transfer(to);
                    }
                }
            }
        };
        if let Err(error) = &outcome {
            self.context.server.fail(&format!("the disk does not take a new incarnation: {error}"));
        }
        outcome.is_ok()
    }

    fn send(&self, nodes: &[NodeId], message: &ControlMessage) {
        match redoubt_consensus::encode_message(message) {
            Ok(bytes) => nodes.iter().for_each(|node| self.group.control(*node, bytes.clone())),
            Err(error) => tracing::error!("A message to other nodes could not be written: {error}"),
        }
    }

    fn send_to(&self, address: &str, message: &ControlMessage) {
        match redoubt_consensus::encode_message(message) {
            Ok(bytes) => self.group.control_to(address, bytes),
            Err(error) => tracing::error!("A message to other nodes could not be written: {error}"),
        }
    }

    fn transfer(&self, to: NodeId) {
        let group = self.group.clone();
        // Whether it was taken is told by the standing.
        tokio::spawn(async move { drop(group.transfer_leader(to).await) });
    }

    fn change_membership(&mut self, step: GroupStep) {
        if let GroupStep::Learn(process, address) = &step {
            self.group.learn(*process, address);
        }
        let done = crate::reports::events::regrouped(&step, |node| self.name(node));
        self.regrouping = Some(tokio::spawn(peers::change_membership(self.group.clone(), step, done)));
    }

    fn order(&mut self, number: u64, order: DataOrder) {
        self.prepare_order(number, &order);
        if matches!(order, DataOrder::Settings(_)) {
            self.settings_order = number;
        }
        let address = match &order {
            DataOrder::Follow { primary, .. } => self.node.topology().members.get(&primary.node),
            _ => None,
        };
        let address = address.map(|member| member.announcement.clients.clone());
        let deployment = self.group.cluster().unwrap_or_default();
        self.orders.give(OrderTask { number, order, deployment, address });
    }

    /// Closes the gate after the lease has expired, so that commands on data and their replies wait for the next lease.
    fn expire_lease(&self) {
        // First, as in `fence`.
        self.context.server.situation.set(Situation::GATED, true);
        self.ha().gate.lapse();
        self.refresh_gate();
    }

    /// Stops serving commands on data, and voids all replies that have not been released.
    fn fence(&self) {
        // First: a batch that begins after the fence is to see that it has to look more closely.
        self.context.server.situation.set(Situation::GATED, true);
        self.ha().gate.fence();
        self.context.server.log.void();
        self.refresh_gate();
    }

    /// Sets `GATED` unless the gate is fully open, and wakes all clients so that waiting ones check again.
    fn refresh_gate(&self) {
        self.context.server.situation.set(Situation::GATED, !self.ha().gate.is_open());
        self.context.server.wake_clients();
    }
}

async fn stopped(stop: &mut tokio::sync::watch::Receiver<bool>) {
    // The sender lives as long as the server.
    let _ = stop.wait_for(|stop| *stop).await;
}
