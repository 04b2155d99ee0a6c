//! One step of a simulated process: it passes inputs to its node (`redoubt_ha::node`) and carries out the effects, as
//! the server does.
//!
//! Between the control thread and the data threads go orders in one direction and news in the other. Neither waits for the
//! other, so both may come late; what guards replies (lease, fence, hold) counts at once.

use crate::data::{DataMessage, DataOutbox, SimReply, SimRequest};
use crate::files::SimFiles;
use crate::process::{Recipient, RunningNode, SimDisk, SimMessage, SimSetup, StepResult};
use crate::raft::{PayloadKind, RaftEffect};
use fastrand::Rng;
use redoubt_ha::group;
use redoubt_ha::node::{
    DataOrder, DataReport, LocalStatus, MessageSender, NodeEffect, NodeInput, OperatorRequest,
};
use redoubt_ha::stored_copy::DataWriter;
use redoubt_ha::topology::Topology;
use redoubt_ha::{Process, SafetyRule, ShardId, Time, TimeSpan, message};
use std::sync::Arc;

/// An idle node gets one in so many ticks of its machine.
const TICKS_PER_IDLE_HEARTBEAT: u64 = 8;

/// Entries before a snapshot that are kept all the same.
const KEPT: usize = 3;

/// A simulated node with its disk and clock, borrowed for one step of the simulation.
pub(crate) struct ActiveProcess<'a> {
    pub(crate) running: &'a mut RunningNode,
    pub(crate) disk: &'a mut SimDisk,
    pub(crate) setup: &'a SimSetup,
    pub(crate) now: u64,
    pub(crate) local: Time,
    pub(crate) hung: bool,
    /// True if a write never ends, so that no drain does.
    pub(crate) has_hung_disk: bool,
    pub(crate) rng: &'a mut Rng,
    pub(crate) step: &'a mut StepResult,
}

impl ActiveProcess<'_> {
    pub(crate) fn note(&mut self, text: impl FnOnce() -> String) {
        if self.setup.tracing {
            self.step.notes.push(text());
        }
    }

    pub(crate) fn send(&mut self, to: Recipient, message: SimMessage) {
        self.step.out.push((to, message, 0));
    }

    pub(crate) fn send_data(&mut self, out: DataOutbox) {
        for (to, message, delay) in out {
            self.step.out.push((Recipient::Node(to), SimMessage::Data(message), delay));
        }
    }

    pub(crate) fn tick(&mut self, stalled_for: TimeSpan) {
        self.running.ticks += 1;
        self.wake();
        let mut effects = Vec::new();
        self.running.raft.tick(self.local, self.rng, &mut effects);
        self.raft_effects(effects);
        self.compact();
        self.apply();
        if self.running.ticks == 1 || self.setup.rules.hold(SafetyRule::HoldAlone) {
            // What nobody acknowledges is noticed all the same.
            self.news();
        }
        self.running.node.set_lost(self.disk.damaged.as_ref().map(SimFiles::as_lost));
        let raft = &self.running.raft;
        let is_due =
            !self.running.node.is_idle() || self.running.ticks.is_multiple_of(TICKS_PER_IDLE_HEARTBEAT);
        self.running.inputs.extend(is_due.then(|| {
            NodeInput::Tick(LocalStatus {
                stalled_for,
                writable: true,
                priority: self.setup.priority(self.running.machine),
                initialised: raft.group.is_some(),
                deployment: raft.group.map(u128::from),
                leader_heard: raft.leader_heard(self.local),
                // Some machines keep few records, so that members return by full syncs too.
                backlog_max: [1000, 20][self.running.machine % 2],
                ..LocalStatus::default()
            })
        }));
        self.settle();
        if !self.hung {
            let mut out = Vec::new();
            if self.running.ticks.is_multiple_of(4) {
                self.finish_rewind();
            }
            self.running.data.tick(self.local, &mut out);
            self.send_data(out);
            if self.setup.moves {
                self.tick_moves();
            }
            if self.running.ticks.is_multiple_of(self.running.data.fsync.period()) {
                self.running.data.sync();
            }
        }
    }

    pub(crate) fn receive(&mut self, message: SimMessage) {
        match message {
            SimMessage::Raft(message) => {
                let mut effects = Vec::new();
                self.running.raft.receive(self.local, message, self.rng, &mut effects);
                self.raft_effects(effects);
                if self.rng.u8(0..4) != 0 {
                    self.apply();
                }
            }
            SimMessage::Node(from, message) => {
                self.running.inputs.push_back(NodeInput::Message(from, message))
            }
            SimMessage::Data(message) => self.on_data(message),
            SimMessage::Propose(entry) => self.propose(PayloadKind::Entry(entry)),
            SimMessage::Move(message) => self.on_move(message),
            SimMessage::Request { client, op, ask } => {
                let mut out = Vec::new();
                let (SimRequest::Read(key) | SimRequest::Write(key, _)) = ask;
                let is_here = self.running.has_key(key, self.setup);
                if is_here && self.running.data.request(self.local, client, op, ask, &mut out) {
                    self.send_data(out);
                    self.after_request();
                } else {
                    let reply = if is_here { SimReply::Refused } else { self.redirect(key) };
                    self.step.replies.push((client, op, reply));
                }
            }
        }
    }

    /// Passes queued inputs to the node until none are left.
    pub(crate) fn settle(&mut self) {
        while let Some(input) = self.running.inputs.pop_front() {
            let mut effects = Vec::new();
            self.running.node.step(self.local, input, &mut effects);
            self.carry_out(effects);
        }
    }

    pub(crate) fn request(&mut self, request: OperatorRequest) -> bool {
        let mut effects = Vec::new();
        let outcome = self.running.node.request(self.local, request, &mut effects);
        self.carry_out(effects);
        outcome.is_ok()
    }

    fn carry_out(&mut self, effects: Vec<NodeEffect>) {
        for effect in effects {
            self.carry_out_one(effect);
            // Data threads look at what is released whenever they like.
            self.release();
        }
    }

    fn carry_out_one(&mut self, effect: NodeEffect) {
        match effect {
            NodeEffect::Send(nodes, message) => {
                for node in nodes {
                    self.tell(Recipient::Node(node), message.clone());
                }
            }
            NodeEffect::SendToAddress(address, message) => self.tell(Recipient::at(&address), message),
            NodeEffect::SendHello(addresses, hello, promised) => {
                if let Some(promised) = promised {
                    (self.disk.tries, self.disk.promised) = promised;
                }
                for address in addresses {
                    self.tell(Recipient::at(&address), message::ControlMessage::Hello(hello));
                }
            }
            NodeEffect::Propose(entry) => {
                self.note(|| format!("proposes {entry:?}"));
                self.propose(PayloadKind::Entry(entry));
            }
            NodeEffect::SwitchFormat => self.propose_anywhere(redoubt_ha::DeploymentEntry::SWITCH),
            NodeEffect::ChangeMembership(step) => self.change_membership(step),
            NodeEffect::TransferLeadership(to) => self.transfer(to),
            NodeEffect::InitialiseRaft(places) => {
                self.note(|| format!("initialises the group with {places:?}"));
                let group = self.rng.u64(1..);
                self.running.raft.initialise(group, places.into_keys().collect(), self.local);
            }
            NodeEffect::PersistIncarnation(incarnation) => {
                self.disk.incarnation = incarnation.0;
                self.note(|| format!("takes a new incarnation, {incarnation}"));
            }
            NodeEffect::Order(number, order) => self.order(number, order),
            NodeEffect::HoldReplies(on) => self.running.data.hold(on),
            NodeEffect::SetCommitRule(rule) => {
                self.running.holdups.watch(rule.epoch.zip(rule.holdup));
                self.running.commit.set_rule(rule);
                self.advance_commit();
            }
            NodeEffect::RetainBacklog(from) => self.running.data.keep(from),
            // No machine is slow for long here.
            NodeEffect::SetInSync(_) => {}
            NodeEffect::AdmitWrites(writes) => {
                self.running.data.set_writes(writes);
                self.note(|| format!("writes are {writes:?}"));
            }
            NodeEffect::Serve(until) => self.running.data.serve(until),
            NodeEffect::ExpireLease => {
                self.running.data.expire_lease();
                self.note(|| "waits for its next lease".into());
            }
            NodeEffect::Fence => {
                self.running.data.fence();
                self.note(|| "fenced".into());
            }
            NodeEffect::Drain(_) if self.has_hung_disk => {}
            NodeEffect::Drain(number) => {
                self.running.drain = number;
                self.news();
            }
            NodeEffect::LogEvent(event) => self.note(|| format!("{event:?}")),
            NodeEffect::LogBootstrap(decision) => self.note(|| format!("{decision:?}")),
            NodeEffect::StartOver => self.step.starts_over = true,
            // Nodes are found by their ids here, and nobody gives up a majority.
            NodeEffect::SetAddress(..) | NodeEffect::Refound(..) | NodeEffect::Rejoin(..) => {}
        }
    }

    /// Proposes an entry through the Raft leader, if one is known.
    pub(crate) fn propose_anywhere(&mut self, entry: redoubt_ha::DeploymentEntry) {
        match self.running.raft.leader {
            Some(leader) if leader == self.running.raft.me => self.propose(PayloadKind::Entry(entry)),
            Some(leader) => self.send(Recipient::Node(leader), SimMessage::Propose(entry)),
            None => {}
        }
    }

    fn tell(&mut self, to: Recipient, message: message::ControlMessage) {
        let Process { node, .. } = self.running.node.me();
        let deployment = self.running.raft.group.map(u128::from);
        let from = MessageSender { node, address: self.setup.address(self.running.address), deployment };
        self.send(to, SimMessage::Node(from, message));
    }

    /// Advances the commit offset, and releases the replies up to it. Records how many copies that advance requires.
    fn advance_commit(&mut self) {
        let running = &mut *self.running;
        let before = running.commit.progress().committed;
        let released = running.commit.advance(self.local, running.data.log.len() as u64);
        if running.commit.progress().committed > before {
            running.required_copies = copies(running.node.topology(), running.data.shard);
        }
        if let Some(offset) = released {
            running.data.commit(offset, running.required_copies);
        }
    }

    /// Sends the replies that are free after a request. A primary without replicas commits its writes itself.
    pub(crate) fn after_request(&mut self) {
        if self.running.commit.is_alone() && self.setup.rules.hold(SafetyRule::HoldAlone) {
            self.advance_commit();
        }
        self.release();
    }

    /// Sends released replies and closes the void ones.
    pub(crate) fn release(&mut self) {
        let (freed, void) = self.running.data.release();
        if !freed.is_empty() {
            let Some(epoch) = self.running.data.leads() else { return };
            let (local, copies) = (
                self.running.facts.topology.acks_local(),
                copies(self.running.node.topology(), self.running.data.shard),
            );
            for pending in freed {
                let at_once = pending.held.is_nothing();
                if at_once {
                    // What is not held back is judged by what is asked for now.
                    self.running.data.copies = copies;
                }
                self.step.acknowledged.push((pending, epoch, at_once && local));
            }
        }
        self.step
            .replies
            .extend(void.into_iter().map(|pending| (pending.client, pending.op, SimReply::Closed)));
        self.answer_fills();
    }

    pub(crate) fn propose(&mut self, kind: PayloadKind) {
        let mut effects = Vec::new();
        self.running.raft.propose(kind, self.local, &mut effects);
        self.raft_effects(effects);
    }

    pub(crate) fn transfer(&mut self, to: redoubt_ha::NodeId) {
        let mut effects = Vec::new();
        self.running.raft.transfer(to, &mut effects);
        self.raft_effects(effects);
    }

    fn raft_effects(&mut self, effects: Vec<RaftEffect>) {
        let group = self.running.raft.members();
        let mut is_news = !std::rc::Rc::ptr_eq(&group, &self.running.told_group);
        if is_news && group != self.running.told_group {
            self.note(|| format!("the group is {group:?}"));
        }
        self.running.told_group = group;
        for effect in effects {
            match effect {
                RaftEffect::Send(to, message) => self.send(Recipient::Node(to), SimMessage::Raft(message)),
                RaftEffect::Stands => is_news = true,
            }
        }
        if is_news {
            let standing = self.running.raft.standing();
            self.running.inputs.push_back(NodeInput::Standing(standing));
        }
    }

    fn finish_rewind(&mut self) {
        if self.running.data.finish_rewind() {
            self.note(|| "is rewound".into());
            self.step.discarded = true;
        }
    }

    /// Applies what is committed, not always at once.
    fn apply(&mut self) {
        let commit = self.running.raft.commit;
        if self.running.applied >= commit {
            self.running.apply_at = self.now + self.rng.u64(0..=self.setup.apply_lag);
            return;
        }
        if self.now < self.running.apply_at {
            return;
        }
        self.restore();
        let mut has_changed = false;
        while self.running.applied < commit {
            let Some(logged) = self.running.raft.log.get(self.running.applied).cloned() else { break };
            self.running.applied += 1;
            if let PayloadKind::Entry(entry) = &logged.kind {
                has_changed |= Arc::make_mut(&mut self.running.facts).apply(entry, self.setup.rules).is_ok();
            }
            // As in the server, a node of a large cluster gets only the sum of the entries.
            if (self.running.applied == commit || !self.running.node.exceeds_fanout())
                && std::mem::take(&mut has_changed)
            {
                self.running.inputs.push_back(NodeInput::Applied(self.running.facts.clone()));
            }
        }
    }

    /// Applies a Raft snapshot that is ahead of the applied entries.
    fn restore(&mut self) {
        let Some(snapshot) = self.running.raft.snapshot.clone() else { return };
        if snapshot.index > self.running.applied {
            self.note(|| format!("takes over a snapshot of {} entries", snapshot.index));
            self.running.applied = snapshot.index;
            self.running.facts = snapshot.facts.clone();
            self.step.restored = true;
            self.running.inputs.push_back(NodeInput::Applied(self.running.facts.clone()));
        }
    }

    /// Replaces the applied part of the Raft log with a snapshot, once enough entries have been applied since the last one.
    fn compact(&mut self) {
        let applied = self.running.applied;
        let every = self.setup.compact;
        let before = self.running.raft.snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
        if every > 0 && applied >= before + every {
            self.running.raft.compact(applied, &self.running.facts, KEPT);
        }
    }

    /// Carries out one step of a membership change. The Raft model completes half-done changes by itself.
    fn change_membership(&mut self, step: group::GroupStep) {
        let group = self.running.raft.members();
        let next = match step {
            group::GroupStep::End => return,
            group::GroupStep::Vote(voters) => group.change(voters),
            group::GroupStep::LearnAll(all) => {
                all.iter().fold((*group).clone(), |group, (process, _)| group.with_learner(process.node))
            }
            group::GroupStep::Learn(process, _) => group.with_learner(process.node),
            group::GroupStep::Remove(node) => group.without(&[node].into()),
        };
        self.propose(PayloadKind::Group(next));
    }

    /// Gives an order to the thread that carries them out one after the other.
    fn order(&mut self, number: u64, order: DataOrder) {
        self.running.orders.push_back((number, order));
        if self.setup.thread_lag == 0 && !self.hung {
            self.run_orders();
        } else if self.running.orders_at.is_none() {
            let at = self.now + self.rng.u64(1..=self.setup.thread_lag.max(1));
            self.running.orders_at = Some(at);
            self.step.wakes.push(at);
        }
    }

    /// Carries out queued orders, unless the data threads hang.
    fn run_orders(&mut self) {
        if self.now < self.running.loaded_at {
            self.running.orders_at = Some(self.running.loaded_at);
            return;
        }
        // An order waits for the link, which completes a stored patch.
        self.finish_rewind();
        self.running.orders_at = None;
        while let Some((number, order)) = self.running.orders.pop_front() {
            self.note(|| format!("{order:?}"));
            let data = &mut self.running.data;
            match order {
                DataOrder::Lead { me, shard, epoch } => {
                    data.lead(me, shard, epoch);
                    self.step.led = Some((shard, epoch));
                }
                DataOrder::Follow { me, shard, primary, epoch } => data.follow(me, shard, primary, epoch),
                DataOrder::Rest => data.rest(),
                DataOrder::SetIncarnation(me) => data.new_incarnation(me),
                DataOrder::Discard => {
                    data.allow_replacement();
                    self.step.discarded = true;
                }
                DataOrder::Empty => {
                    data.begin_empty();
                    data.sync();
                    self.step.discarded = true;
                }
                DataOrder::SetAside(on) => data.sets_aside = on,
                DataOrder::BoundAbsent(nodes) => data.bound_absent(nodes),
                // Every crash here is one of the machine, which unsynced writes do not survive.
                DataOrder::OnlyCopy(_) | DataOrder::Settings(_) => {}
            }
            self.running.orders_done = number;
        }
        self.news();
    }

    /// Reports the data plane's events to the node, at once or after a simulated thread delay.
    pub(crate) fn news(&mut self) {
        if self.setup.thread_lag == 0 {
            self.report_data_events();
        } else if self.running.news_at.is_none() {
            let at = self.now + self.rng.u64(1..=self.setup.thread_lag);
            self.running.news_at = Some(at);
            self.step.wakes.push(at);
        }
    }

    pub(crate) fn wake(&mut self) {
        if self.running.orders_at.is_some_and(|at| at <= self.now) && !self.hung {
            self.run_orders();
        }
        if self.running.news_at.is_some_and(|at| at <= self.now) {
            self.report_data_events();
        }
    }

    fn report_data_events(&mut self) {
        self.running.news_at = None;
        self.advance_commit();
        self.release();
        let running = &mut *self.running;
        if !self.hung {
            // Every request is over by then.
            running.drained = running.drain;
            running.holdups.look(self.local);
        }
        running.inputs.push_back(NodeInput::DataReport(DataReport {
            done: running.orders_done,
            drained: running.drained,
            resync: running.resync.take(),
            position: (self.now >= running.loaded_at && running.data.copy.has_position())
                .then(|| running.data.position()),
            shard: running.data.holds,
            writer: DataWriter::Own,
            stored: Some(Arc::clone(&running.stored)),
            progress: running.commit.progress().clone(),
            receiving: Vec::new(),
            slow: running.holdups.slow().collect(),
            epoch_start: running.data.epoch_start(),
            memory_limit: None,
        }));
    }

    fn on_data(&mut self, message: DataMessage) {
        match message {
            DataMessage::Sync { .. } => {
                let mut out = Vec::new();
                self.running.data.on_sync(self.local, message, &mut out, self.rng);
                self.send_data(out);
            }
            DataMessage::NeedFull { session, branch } => {
                if let Some(epoch) = self.running.data.needs_full(session, branch) {
                    self.running.resync = Some(epoch);
                    self.news();
                }
            }
            DataMessage::Ack { from, epoch, offset } => {
                self.running.data.on_ack(self.local, from, offset);
                self.running.commit.acknowledge(from, epoch, offset as u64);
                self.running.holdups.acknowledge(self.local, from, epoch, offset as u64, TimeSpan(0));
                self.advance_commit();
                self.release();
                if !self.running.commit.requires(from) || !self.running.data.is_open() {
                    self.news();
                }
            }
            DataMessage::Patch { session, patch } => {
                self.running.data.on_patch(self.local, session, patch);
                self.news();
            }
            DataMessage::Snapshot { .. } | DataMessage::Records { .. } => {
                if let Some((primary, epoch)) = self.running.data.on_stream(self.local, message) {
                    self.acknowledge(primary, epoch);
                    self.news();
                }
            }
        }
    }

    fn acknowledge(&mut self, primary: Process, epoch: redoubt_ha::Epoch) {
        let (from, offset) = (self.running.data.me, self.running.data.log.len());
        self.send(Recipient::Node(primary.node), SimMessage::Data(DataMessage::Ack { from, epoch, offset }));
    }
}

/// Number of machines that must have a write according to `topology`.
fn copies(topology: &Topology, shard: ShardId) -> usize {
    topology.shards.get(&shard).map_or(1, |shard| 1 + topology.min_replicas(shard))
}
