//! Rule 8: Raft is initialised once. A node that was never initialised tells all it reaches so, and whom it has promised to
//! be initialised by. Whoever holds the promises of `ha-bootstrap-expect` nodes, its own among them, may do it. A node
//! promises one at a time and keeps the promise on its disk, so two that need a common node cannot both succeed;
//! `ha-bootstrap-expect` must be more than half of the deployment.

use crate::ids::NodeId;
use crate::rules::{SafetyRule, SafetyRules};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One node's attempt to initialise the Raft group. Its number is persisted and never reused by that node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BootstrapAttempt {
    /// The node that makes the attempt.
    pub by: NodeId,
    /// Its count of tries.
    pub number: u64,
}

impl BootstrapAttempt {
    /// The promise of a node that only joins. No attempt has the number 0.
    pub(crate) const NEVER: BootstrapAttempt = BootstrapAttempt { by: NodeId(0), number: 0 };
}

/// The discovery message that a node keeps sending to all others until it belongs to a Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The sender.
    pub node: NodeId,
    /// Grows with every hello of the node, over restarts too; an older one than the last is ignored.
    pub seq: u64,
    /// True if the sender's Raft log was ever initialised.
    pub initialised: bool,
    /// The sender's own attempt to bootstrap, while it makes one.
    pub attempt: Option<u64>,
    /// The attempt that the sender has promised to take part in.
    pub promised: Option<BootstrapAttempt>,
}

/// The next step of a bootstrap: wait, initialise Raft, or join a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootstrapDecision {
    /// Nothing yet: this many of the expected nodes were heard.
    Wait(usize),
    /// Initialise Raft with these voters.
    Initialise(BTreeSet<NodeId>),
    /// There is a deployment: join it as new, through this node.
    Join(NodeId),
}

/// The state machine by which a node that was never initialised decides to initialise Raft or to join a deployment.
/// Holds its own attempt, its promise and the hellos of its peers.
#[derive(Debug)]
pub struct Bootstrap {
    me: NodeId,
    expect: usize,
    rules: SafetyRules,
    tries: u64,
    attempt: Option<u64>,
    promised: Option<BootstrapAttempt>,
    peers: BTreeMap<NodeId, Hello>,
    gone: BTreeSet<NodeId>,
    /// True among so many nodes that only the one with the lowest id hears all. The others promise without counting.
    pub(crate) has_hub: bool,
}

impl Bootstrap {
    /// Creates the bootstrap state. `tries` and `promised` are the persisted values of [`Bootstrap::to_keep`].
    #[must_use]
    pub fn new(
        me: NodeId,
        expect: usize,
        tries: u64,
        promised: Option<BootstrapAttempt>,
        rules: SafetyRules,
    ) -> Bootstrap {
        // A try of a former process is over: it did not get as far as initialising.
        let promised = promised.filter(|promise| promise.by != me);
        let (peers, gone) = (BTreeMap::new(), BTreeSet::new());
        Bootstrap { me, expect, rules, tries, attempt: None, promised, peers, gone, has_hub: false }
    }

    /// Sets the number of promises that initialising takes.
    pub(crate) fn expect(&mut self, count: usize) {
        self.expect = count;
    }

    /// Returns the state that must be persisted before the next hello is sent.
    #[must_use]
    pub fn to_keep(&self) -> (u64, Option<BootstrapAttempt>) {
        (self.tries, self.promised)
    }

    /// Returns the hello to send, with sequence number `seq`.
    #[must_use]
    pub fn hello(&self, seq: u64) -> Hello {
        Hello { node: self.me, seq, initialised: false, attempt: self.attempt, promised: self.promised }
    }

    /// Records a hello from another node.
    pub fn heard(&mut self, hello: Hello) {
        let is_old = self.peers.get(&hello.node).is_some_and(|last| last.seq >= hello.seq);
        if !is_old && hello.node != self.me {
            self.gone.remove(&hello.node);
            self.peers.insert(hello.node, hello);
        }
    }

    /// Marks a silent node as unreachable. Its promise remains valid.
    pub fn silent(&mut self, node: NodeId) {
        self.gone.insert(node);
    }

    /// Records that another node has taken this node's address: the old one has lost its disk and will not return.
    pub fn replaced(&mut self, node: NodeId) {
        self.peers.remove(&node);
        if self.promised.is_some_and(|promise| promise.by == node) {
            self.promised = None;
        }
    }

    fn reachable(&self) -> impl Iterator<Item = &Hello> {
        let may_found = |hello: &Hello| hello.promised != Some(BootstrapAttempt::NEVER);
        self.peers.values().filter(move |hello| !self.gone.contains(&hello.node) && may_found(hello))
    }

    /// Returns the only nodes that need this one's hellos, if it has heard a member or a node that goes before it: that one, and those
    /// to which a promise ties it.
    pub(crate) fn contacts(&self, only_joins: bool) -> Option<BTreeSet<NodeId>> {
        let hubs = self.reachable().filter(|hello| only_joins || hello.initialised || hello.node < self.me);
        let hub = hubs.min_by_key(|hello| (!hello.initialised, hello.node))?.node;
        let bound = self.peers.values().filter(|hello| hello.promised.is_some_and(|to| to.by == self.me));
        Some(bound.map(|hello| hello.node).chain(self.promised.map(|to| to.by)).chain([hub]).collect())
    }

    /// Decides the next step. May change the content of the next hello.
    pub fn decide(&mut self) -> BootstrapDecision {
        if !self.rules.hold(SafetyRule::BootstrapOnce) {
            return self.decide_without_rule_8();
        }
        if let Some(hello) = self.reachable().find(|hello| hello.initialised) {
            return BootstrapDecision::Join(hello.node);
        }
        self.release();
        let heard = 1 + self.reachable().count();
        if heard < self.expect && !(self.has_hub && self.reachable().any(|hello| hello.node < self.me)) {
            return BootstrapDecision::Wait(heard);
        }
        let lowest = self.reachable().map(|hello| hello.node).chain([self.me]).min();
        if lowest == Some(self.me) {
            if self.promised.is_none() {
                self.tries += 1;
                self.attempt = Some(self.tries);
                self.promised = Some(BootstrapAttempt { by: self.me, number: self.tries });
            }
        } else if self.promised.is_none() {
            let others = self.reachable().find(|hello| Some(hello.node) == lowest);
            let attempt = others.and_then(|hello| Some((hello.node, hello.attempt?)));
            self.promised = attempt.map(|(by, number)| BootstrapAttempt { by, number });
        }
        self.initialise_if_promised(heard)
    }

    fn initialise_if_promised(&self, heard: usize) -> BootstrapDecision {
        let Some(mine) = self.attempt.map(|number| BootstrapAttempt { by: self.me, number }) else {
            return BootstrapDecision::Wait(heard);
        };
        let promised = self.peers.values().filter(|hello| hello.promised == Some(mine));
        let voters: BTreeSet<NodeId> = promised.map(|hello| hello.node).chain([self.me]).collect();
        if voters.len() < self.expect {
            return BootstrapDecision::Wait(heard);
        }
        BootstrapDecision::Initialise(voters)
    }

    /// Releases obsolete promises: to an attempt that has ended, and to this node's own attempt when a lower id makes
    /// one.
    fn release(&mut self) {
        let Some(promise) = self.promised else { return };
        if promise.by == self.me {
            let lower_tries = self.reachable().any(|hello| hello.node < self.me && hello.attempt.is_some());
            if lower_tries {
                (self.promised, self.attempt) = (None, None);
            }
            return;
        }
        let maker = self.peers.get(&promise.by);
        let is_over = maker.is_some_and(|hello| !hello.initialised && hello.attempt != Some(promise.number));
        if is_over {
            self.promised = None;
        }
    }

    /// Decides with rule 8 disabled: the lowest id among the reachable nodes initialises.
    fn decide_without_rule_8(&self) -> BootstrapDecision {
        let lowest = self.reachable().map(|hello| hello.node).chain([self.me]).min();
        if lowest == Some(self.me) {
            return BootstrapDecision::Initialise(
                self.reachable().map(|hello| hello.node).chain([self.me]).collect(),
            );
        }
        match self.reachable().find(|hello| hello.initialised) {
            Some(hello) => BootstrapDecision::Join(hello.node),
            None => BootstrapDecision::Wait(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u64, expect: usize) -> Vec<Bootstrap> {
        let new = |id| Bootstrap::new(NodeId(id), expect, 0, None, SafetyRules::default());
        (1..=count).map(new).collect()
    }

    /// Exchanges hellos between the nodes that `reaches` connects, and returns each node's decision.
    fn round(
        nodes: &mut [Bootstrap],
        seq: u64,
        reaches: impl Fn(u64, u64) -> bool,
    ) -> Vec<BootstrapDecision> {
        let hellos: Vec<Hello> = nodes.iter().map(|node| node.hello(seq)).collect();
        for node in nodes.iter_mut() {
            let me = node.me.0;
            for hello in hellos.iter().filter(|hello| reaches(hello.node.0, me)) {
                node.heard(*hello);
            }
        }
        nodes.iter_mut().map(Bootstrap::decide).collect()
    }

    fn initialisers(nodes: &mut [Bootstrap], reaches: impl Fn(u64, u64) -> bool + Copy) -> Vec<u64> {
        let mut found = BTreeSet::new();
        for seq in 1..20 {
            for (index, decision) in round(nodes, seq, reaches).into_iter().enumerate() {
                if matches!(decision, BootstrapDecision::Initialise(_)) {
                    found.insert(index as u64 + 1);
                }
            }
        }
        found.into_iter().collect()
    }

    #[test]
    fn the_lowest_of_the_expected_does_it() {
        assert_eq!(initialisers(&mut nodes(3, 3), |_, _| true), [1]);
        assert_eq!(initialisers(&mut nodes(1, 1), |_, _| true), [1]);
        assert!(initialisers(&mut nodes(2, 3), |_, _| true).is_empty());
    }

    #[test]
    fn two_groups_with_a_common_node_cannot_both_begin() {
        // 1 and 5 do not reach each other, nor 2 and 5; all others do. Three of five are expected.
        let cut = |a: u64, b: u64| !matches!((a.min(b), a.max(b)), (1 | 2, 4 | 5));
        assert!(initialisers(&mut nodes(5, 3), cut).len() <= 1);
    }

    #[test]
    fn who_sees_a_deployment_joins_it() {
        let mut node = nodes(1, 3).remove(0);
        let hello = Hello { node: NodeId(9), seq: 1, initialised: true, attempt: None, promised: None };
        node.heard(hello);
        assert_eq!(node.decide(), BootstrapDecision::Join(NodeId(9)));
        node.silent(NodeId(9));
        assert_eq!(node.decide(), BootstrapDecision::Wait(1));
    }

    #[test]
    fn a_node_that_only_joins_is_not_waited_for_although_its_id_is_the_lowest() {
        let mut node = Bootstrap::new(NodeId(5), 1, 0, None, SafetyRules::default());
        let promised = Some(BootstrapAttempt::NEVER);
        node.heard(Hello { node: NodeId(1), seq: 1, initialised: false, attempt: None, promised });
        assert_eq!(node.decide(), BootstrapDecision::Initialise([NodeId(5)].into()));
    }

    #[test]
    fn a_higher_try_yields_and_an_ended_try_binds_nobody() {
        let mut all = nodes(3, 2);
        // 2 and 3 meet first: 2 tries and 3 promises.
        let without_1 = |a: u64, b: u64| a != 1 && b != 1;
        round(&mut all, 1, without_1);
        round(&mut all, 2, without_1);
        assert_eq!(all[2].promised, Some(BootstrapAttempt { by: NodeId(2), number: 1 }));
        // 2 is gone: 3 keeps its promise, and nobody can do without it.
        for seq in 3..6 {
            let decisions = round(&mut all, seq, |a, b| a != 2 && b != 2);
            assert!(!decisions.iter().any(|decision| matches!(decision, BootstrapDecision::Initialise(_))));
        }
        // 2 is back and has ended its try: 3 is free again, and the lowest does it.
        all[1] = Bootstrap::new(NodeId(2), 2, 1, all[1].promised, SafetyRules::default());
        let mut found = Vec::new();
        for seq in 6..10 {
            found.extend(round(&mut all, seq, |_, _| true));
        }
        let everybody = |decision: &BootstrapDecision| matches!(decision, BootstrapDecision::Initialise(voters) if voters.contains(&NodeId(1)));
        assert!(found.iter().any(everybody));
    }

    #[test]
    fn an_old_hello_does_not_end_a_promise() {
        let mut all = nodes(2, 2);
        let old = all[0].hello(1);
        round(&mut all, 2, |_, _| true);
        round(&mut all, 3, |_, _| true);
        assert!(all[1].promised.is_some());
        all[1].heard(old);
        all[1].decide();
        assert!(all[1].promised.is_some());
    }
}
