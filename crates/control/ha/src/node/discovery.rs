//! Peer discovery through the addresses in `ha-peers`, before and after a deployment exists (rule 8).

use super::{HaNode, MessageSender, NodeEffect, NodeSetup};
use crate::bootstrap::{Bootstrap, BootstrapAttempt, BootstrapDecision, Hello};
use crate::ids::{NodeId, Process};
use crate::message::ControlMessage;
use crate::time::{Time, TimeSpan};
use crate::topology::FANOUT;
use std::collections::BTreeMap;

/// Nodes look for each other once in so many ticks.
const ROUND: u64 = 16;
/// Ticks between discovery rounds while the node belongs to no deployment.
const ROUND_ALONE: u64 = 4;

/// Hellos of a process before this version were counted by a clock; these come after all of them.
const AFTER_CLOCKS: u64 = 1 << 52;
/// More hellos than a process says before the number of its life is that of the next: lives are counted in milliseconds.
const LIFE: u32 = 20;

/// A node's peer discovery state: known addresses, received hellos and the bootstrap.
#[derive(Debug)]
pub(super) struct Discovery {
    /// While this node belongs to no deployment.
    bootstrap: Option<Bootstrap>,
    /// True if this node never begins a deployment.
    pub(super) only_joins: bool,
    /// The address that this node offers to other nodes.
    own: String,
    /// True while this node must not be announced, and so sends no heartbeats.
    pub(super) stays_out: bool,
    /// Time and sender of the last hello from each address.
    hellos: BTreeMap<String, (Time, NodeId)>,
    /// The addresses that the peers' names currently resolve to.
    pub(super) addresses: Vec<String>,
    ticks: u64,
    said: u64,
    /// The position in `addresses` at which the next round begins, if a round does not reach all.
    cursor: usize,
    /// Number of addresses in the last round of a bootstrap among many nodes.
    reach: usize,
    told: Option<BootstrapDecision>,
}

impl Discovery {
    pub(super) fn new(setup: &NodeSetup) -> Discovery {
        let (expect, (tries, promised)) =
            (if setup.joins { usize::MAX } else { setup.expect }, setup.promised);
        Discovery {
            bootstrap: (!setup.initialised)
                .then(|| Bootstrap::new(setup.me.node, expect, tries, promised, setup.rules)),
            only_joins: setup.joins,
            own: setup.announcement.peers.clone(),
            stays_out: false,
            hellos: BTreeMap::new(),
            addresses: Vec::new(),
            ticks: 0,
            said: 0,
            reach: 0,
            cursor: setup.me.node.0 as usize,
            told: None,
        }
    }

    pub(super) fn is_alone(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// A number that grows with every hello of the node, over restarts too, whatever its clock does.
    fn next_seq(&mut self, me: Process) -> u64 {
        self.said += 1;
        AFTER_CLOCKS + (me.incarnation.0 << LIFE) + self.said
    }

    /// Returns the addresses for one round: all, or the next `most`.
    fn next_addresses(&mut self, most: usize) -> Vec<String> {
        let others = self.addresses.iter().filter(|address| **address != self.own);
        let count = others.clone().count();
        if count <= most {
            return others.cloned().collect();
        }
        self.cursor = (self.cursor % count + most) % count;
        others.cycle().skip(self.cursor).take(most).cloned().collect()
    }

    /// Returns the addresses for one round of the bootstrap. Among many nodes, each tries more and more of them until it hears one that
    /// goes before it, so in the end only one talks to all.
    fn bootstrap_addresses(&mut self) -> Vec<String> {
        let has_hub = self.addresses.len() > FANOUT;
        self.bootstrap.iter_mut().for_each(|bootstrap| bootstrap.has_hub = has_hub);
        let Some(bootstrap) = self.bootstrap.as_ref().filter(|_| has_hub) else {
            return self.next_addresses(FANOUT);
        };
        if let Some(contacts) = bootstrap.contacts(self.only_joins) {
            self.reach = 0;
            return self
                .hellos
                .iter()
                .filter(|(_, (_, node))| contacts.contains(node))
                .map(|(address, _)| address.clone())
                .collect();
        }
        self.reach = (self.reach * 3 / 2 + 1).min(self.addresses.len());
        let next = self.addresses.iter().cycle().skip(self.cursor % self.addresses.len()).take(self.reach);
        next.filter(|address| **address != self.own).cloned().collect()
    }

    fn silence(&mut self, now: Time, reachable: TimeSpan) {
        let Some(bootstrap) = &mut self.bootstrap else { return };
        for &(at, node) in self.hellos.values() {
            if now.since(at) > reachable {
                bootstrap.silent(node);
            }
        }
    }

    fn heard(&mut self, now: Time, from: &MessageSender, hello: Hello) {
        // The silence of an address that the node has left says nothing about it.
        self.hellos.retain(|address, (_, node)| *node != hello.node || *address == from.address);
        let former = self.hellos.insert(from.address.clone(), (now, hello.node));
        let Some(bootstrap) = &mut self.bootstrap else { return };
        if let Some((_, node)) = former.filter(|(_, node)| *node != hello.node) {
            bootstrap.replaced(node);
        }
        bootstrap.heard(hello);
    }

    /// Returns the addresses of these nodes; `None` unless all are known.
    fn addresses_of(
        &self,
        me: NodeId,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> Option<BTreeMap<NodeId, String>> {
        let address_of = |node: NodeId| {
            let said_it = self.hellos.iter().find(|(_, (_, other))| *other == node);
            let address = if node == me { Some(&self.own) } else { said_it.map(|(address, _)| address) };
            Some((node, address?.clone()))
        };
        nodes.into_iter().map(address_of).collect()
    }
}

impl HaNode {
    /// Replaces the number of nodes that begin the deployment. With `None` this node takes no part in beginning one for now,
    /// because a node that it has not heard may have the data. There are at most as many shards as can have `copies` each.
    pub fn expect_founders(&mut self, count: Option<usize>, copies: usize) {
        if let Some(bootstrap) = &mut self.discovery.bootstrap {
            bootstrap.expect(count.filter(|_| !self.discovery.only_joins).unwrap_or(usize::MAX));
        }
        if let Some(count) = count {
            self.controller.expect_founders(count, copies);
        }
    }

    /// Sets the address that this node offers to other nodes, and those that it announces for clients and for nodes. Without these
    /// it stays out: it sends no heartbeats, so it becomes no member and gets no role.
    pub fn set_addresses(&mut self, offered: &str, announced: Option<(&str, &str)>) {
        offered.clone_into(&mut self.discovery.own);
        self.discovery.stays_out = announced.is_none();
        if let Some((clients, peers)) = announced {
            self.agent.move_to(clients, peers);
        }
    }

    /// Sends hellos while discovery is needed.
    pub(super) fn meet(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let has_begun = self.discovery.is_alone() && self.status.initialised;
        if has_begun {
            self.discovery.bootstrap = None;
        }
        self.discovery.ticks += 1;
        // Who has begun a deployment says so at once: the others wait for it.
        let round = match self.discovery.is_alone() {
            // Among many nodes the ticks come four times as slowly.
            true if self.exceeds_fanout() => ROUND_ALONE / 2,
            true => ROUND_ALONE,
            false => ROUND,
        };
        if !self.discovery.ticks.is_multiple_of(round) && !has_begun {
            return;
        }
        if self.discovery.is_alone() {
            self.bootstrap(now, effects);
        } else if has_begun || self.is_lonely() || self.misses_members(now) {
            // Nodes may be where nobody looks for them: by the names, and the addresses that people give, they find each other again.
            let most = match self.exceeds_fanout() && !self.standing.leads {
                true => usize::from(self.is_lonely()),
                false => FANOUT,
            };
            let addresses = self.discovery.next_addresses(most);
            if most > 0 {
                self.send_hello(addresses.clone(), effects);
                self.ask_to_join(addresses, effects);
            }
        }
    }

    /// True while a member is silent: it may have come back at another address, and know nobody there.
    fn misses_members(&self, now: Time) -> bool {
        let is_silent = |node: &NodeId| {
            self.heard.get(node).is_none_or(|heard| now.since(heard.at) > self.timing.lease.times(2))
        };
        let me = self.me().node;
        self.topology.members.keys().any(|node| *node != me && is_silent(node))
    }

    fn bootstrap(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        self.discovery.silence(now, self.timing.retry);
        let addresses = self.discovery.bootstrap_addresses();
        let Some(bootstrap) = &mut self.discovery.bootstrap else { return };
        let decision = bootstrap.decide();
        if self.discovery.told.as_ref() != Some(&decision) {
            self.discovery.told = Some(decision.clone());
            effects.push(NodeEffect::LogBootstrap(decision.clone()));
        }
        match decision {
            BootstrapDecision::Wait(_) => {}
            BootstrapDecision::Initialise(mut voters) => {
                // So many voters would never finish an election. The others join, and no shard begins before they have.
                if voters.len() > FANOUT {
                    voters = [self.me().node].into();
                }
                effects.extend(
                    self.discovery.addresses_of(self.me().node, voters).map(NodeEffect::InitialiseRaft),
                );
            }
            BootstrapDecision::Join(_) => self.ask_to_join(addresses.clone(), effects),
        }
        self.send_hello(addresses, effects);
    }

    fn send_hello(&mut self, to: Vec<String>, effects: &mut Vec<NodeEffect>) {
        let me = self.me();
        let seq = self.discovery.next_seq(me);
        effects.push(match &self.discovery.bootstrap {
            Some(bootstrap) if self.discovery.only_joins => NodeEffect::SendHello(
                to,
                Hello { promised: Some(BootstrapAttempt::NEVER), ..bootstrap.hello(seq) },
                None,
            ),
            Some(bootstrap) => NodeEffect::SendHello(to, bootstrap.hello(seq), Some(bootstrap.to_keep())),
            None => {
                let hello = Hello { node: me.node, seq, initialised: true, attempt: None, promised: None };
                NodeEffect::SendHello(to, hello, None)
            }
        });
    }

    /// Handles a hello. A member of a deployment replies that it is one.
    pub(super) fn on_hello(
        &mut self,
        now: Time,
        from: &MessageSender,
        hello: Hello,
        effects: &mut Vec<NodeEffect>,
    ) {
        if hello.node != from.node {
            return;
        }
        self.discovery.heard(now, from, hello);
        if !self.discovery.is_alone() && !hello.initialised {
            self.send_hello(vec![from.address.clone()], effects);
        }
    }

    /// Sends join requests, also to members, which tell the leader this node's current address.
    fn ask_to_join(&self, addresses: Vec<String>, effects: &mut Vec<NodeEffect>) {
        let join = || ControlMessage::Join(self.me(), self.discovery.own.clone());
        effects.extend(self.pass_join_on(join()));
        effects.extend(addresses.into_iter().map(|address| NodeEffect::SendToAddress(address, join())));
    }

    pub(super) fn tell_members(&self, message: ControlMessage) -> Option<NodeEffect> {
        let others = self.topology.members.keys().copied().filter(|node| *node != self.me().node);
        let others: Vec<NodeId> = others.collect();
        (!others.is_empty()).then_some(NodeEffect::Send(others, message))
    }

    fn pass_join_on(&self, join: ControlMessage) -> Option<NodeEffect> {
        match self.exceeds_fanout() {
            true => Some(NodeEffect::Send(
                self.standing.voters.iter().copied().filter(|node| *node != self.me().node).collect(),
                join,
            )),
            false => self.tell_members(join),
        }
    }

    /// Handles a join request, direct or forwarded.
    pub(super) fn on_join(
        &mut self,
        from: NodeId,
        process: Process,
        address: String,
        effects: &mut Vec<NodeEffect>,
    ) {
        if process.node == self.me().node || self.discovery.is_alone() {
            return;
        }
        if self.topology.forgotten.contains(&process.node) {
            let message =
                self.status.deployment.map(|deployment| ControlMessage::Forgotten(process.node, deployment));
            effects.extend(message.map(|message| NodeEffect::SendToAddress(address, message)));
            return;
        }
        // It may be a member that has moved.
        effects.push(NodeEffect::SetAddress(process, address.clone()));
        if self.standing.leads {
            return self.changes.let_in(process, address);
        }
        // What came from somebody else goes no further, or it might go in a circle.
        let message = (from == process.node).then_some(ControlMessage::Join(process, address));
        match self.standing.leader.filter(|_| !self.is_lonely()) {
            Some(leader) => effects.extend(message.map(|message| HaNode::tell(leader, message))),
            // Voters that find each other choose one.
            None => effects.extend(message.and_then(|message| self.pass_join_on(message))),
        }
    }
}
