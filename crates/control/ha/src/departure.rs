//! A node that leaves for good while it still runs: it hands over, gives up its vote, leaves the in-sync set and is forgotten, in
//! this order. Each entry is void if the node is needed by the time it is applied, so any node may propose it.

use crate::draining::{DRAIN, named};
use crate::entry::{ShardChange, TopologyEntry};
use crate::event::LeaveReason;
use crate::fact::Fact;
use crate::ids::{NodeId, Process, ShardId};
use crate::layout::{LayoutPlan, LayoutSettings};
pub use crate::topology::Departure;
use crate::topology::{Shard, Topology};
use std::collections::BTreeSet;

/// The next step of a node that leaves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DepartureStep {
    /// The node is a primary: one of these is to take over. Empty while no node that stays is in sync.
    HandOver(Vec<NodeId>),
    /// The node's data or vote is still needed.
    Wait,
    /// Commit this entry.
    Propose(TopologyEntry),
}

/// Returns the entry that marks a node as leaving, or with `None` as staying.
#[must_use]
pub fn mark(node: NodeId, departure: Option<Departure>) -> TopologyEntry {
    TopologyEntry::Fact(Fact::Departure(node, departure))
}

impl LayoutPlan {
    /// Returns the next step of a marked member, as [`Topology::departure_step`] does, by this plan.
    #[must_use]
    pub fn departure_step(
        &self,
        node: NodeId,
        voters: &BTreeSet<NodeId>,
        is_live: impl Fn(NodeId) -> bool,
    ) -> DepartureStep {
        self.topology().step_of(node, voters, || self.needs(node), is_live)
    }
}

impl Topology {
    /// Returns the nodes that are marked as leaving, members or not.
    pub fn departures(&self) -> impl Iterator<Item = (NodeId, Departure)> {
        self.departures.iter().map(|(node, departure)| (*node, *departure))
    }

    /// Returns the reason why a node leaves, if it is marked.
    #[must_use]
    pub fn departure_of(&self, node: NodeId) -> Option<Departure> {
        self.departures.get(&node).copied()
    }

    /// Returns the members that the deployment is to do without: those that `cluster-drain` names, and those marked as removed.
    pub(crate) fn draining(&self) -> BTreeSet<NodeId> {
        let named = self.settings.get(DRAIN).and_then(|value| named(value)).unwrap_or_default();
        let removed = self.departures().filter(|(_, departure)| *departure == Departure::Removed);
        let all = named.into_iter().chain(removed.map(|(node, _)| node));
        all.filter(|node| self.members.contains_key(node)).collect()
    }

    /// Returns the members that are to have no vote, because they leave. A primary keeps its vote until it has handed over its role
    /// or its slots, so that one is left if all nodes stop together.
    #[must_use]
    pub fn without_vote(&self) -> BTreeSet<NodeId> {
        let mut nodes = self.draining();
        nodes.extend(self.departures().map(|(node, _)| node));
        for (_, shard) in self.shards.iter().filter(|(id, _)| self.has_slots(**id) || self.slots.is_empty()) {
            if shard.replicas.contains(&shard.primary.node) {
                nodes.remove(&shard.primary.node);
            }
        }
        nodes
    }

    /// Returns the entries that mark exactly the members for which `is_surplus` holds as removed, and end the marks of former members.
    #[must_use]
    pub fn marks_for(&self, is_surplus: impl Fn(&str) -> bool) -> Vec<TopologyEntry> {
        let former = self.departures().filter(|(node, _)| !self.members.contains_key(node));
        let changed = self.members.iter().filter_map(|(&node, member)| {
            let is_surplus = is_surplus(&member.announcement.peers);
            let is_marked = self.departure_of(node) == Some(Departure::Removed);
            (is_surplus != is_marked).then(|| mark(node, is_surplus.then_some(Departure::Removed)))
        });
        changed.chain(former.map(|(node, _)| mark(node, None))).collect()
    }

    /// Returns the next step of a marked member. `copies` is the number that each shard is to have.
    #[must_use]
    pub fn departure_step(
        &self,
        node: NodeId,
        voters: &BTreeSet<NodeId>,
        copies: usize,
        is_live: impl Fn(NodeId) -> bool,
    ) -> DepartureStep {
        // The other settings do not matter while nodes leave.
        let plan =
            || LayoutPlan::new(&self.clone().into(), LayoutSettings::new(copies, false, false), &is_live);
        self.step_of(node, voters, || plan().needs(node), &is_live)
    }

    fn step_of(
        &self,
        node: NodeId,
        voters: &BTreeSet<NodeId>,
        is_needed: impl FnOnce() -> bool,
        is_live: impl Fn(NodeId) -> bool,
    ) -> DepartureStep {
        let (Some(departure), Some(member)) = (self.departure_of(node), self.members.get(&node)) else {
            return DepartureStep::Wait;
        };
        let (process, mandate) = (Process { node, incarnation: member.incarnation }, self.mandate);
        let own = self.shard_of(node);
        let is_needed = departure == Departure::Removed && is_needed();
        if let Some(step) = own.and_then(|own| self.step_in_shard(process, departure, own, is_needed)) {
            return step;
        }
        if voters.contains(&node) {
            return DepartureStep::Wait;
        }
        match own.and_then(|(id, shard)| Some((id, shard, *shard.in_sync.get(&node)?))) {
            // Without a primary this copy may be the only one with all writes.
            Some((_, shard, _)) if !self.is_current(shard.primary) || !is_live(shard.primary.node) => {
                DepartureStep::Wait
            }
            Some((id, shard, incarnation)) => {
                let member = Process { node, incarnation };
                let change = ShardChange::Shrink { version: shard.version, member, why: LeaveReason::Silent };
                DepartureStep::Propose(TopologyEntry::Change {
                    mandate,
                    shard: id,
                    epoch: shard.epoch,
                    change,
                })
            }
            None => DepartureStep::Propose(TopologyEntry::Forget { mandate, process, spares_copies: true }),
        }
    }

    /// Returns the step of a node that its shard cannot do without yet.
    fn step_in_shard(
        &self,
        process: Process,
        departure: Departure,
        (id, shard): (ShardId, &Shard),
        is_needed: bool,
    ) -> Option<DepartureStep> {
        let stays = |node: &NodeId| self.departure_of(*node).is_none();
        let has_slots = self.slots.iter().any(|range| range.shard == id);
        let leads = shard.primary.node == process.node;
        if leads && !has_slots && shard.replicas.len() == 1 && !is_needed {
            // Unlike a removal, this entry is void if slots have arrived meanwhile.
            let shard = self.slots.first()?.shard;
            return Some(DepartureStep::Propose(TopologyEntry::Resettle { process, shard }));
        }
        if leads && (has_slots || departure == Departure::Replaced) {
            let in_sync = self.current_in_sync(shard).map(|process| process.node);
            return Some(DepartureStep::HandOver(in_sync.filter(stays).collect()));
        }
        (leads || is_needed).then_some(DepartureStep::Wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::FailoverCause;
    use crate::ids::{Incarnation, Mandate};
    use crate::rules::SafetyRules;
    use crate::topology::{Announcement, ONLY_SHARD};

    fn process(node: u64) -> Process {
        Process { node: NodeId(node), incarnation: Incarnation(1) }
    }

    fn apply(topology: &mut Topology, entry: &TopologyEntry) -> bool {
        topology.apply(entry, SafetyRules::default()).is_ok()
    }

    fn change(topology: &mut Topology, change: ShardChange) -> bool {
        let epoch = topology.shards[&ONLY_SHARD].epoch;
        apply(topology, &TopologyEntry::Change { mandate: Mandate(0), shard: ONLY_SHARD, epoch, change })
    }

    /// One shard, whose nodes are all in sync. The last is its primary.
    fn deployment(nodes: u64) -> Topology {
        let mut topology = Topology::default();
        for node in 1..=nodes {
            let (clients, peers, zone) = (String::new(), node.to_string(), String::new());
            let announcement = Announcement { clients, peers, zone, priority: 100, witness: false };
            apply(&mut topology, &TopologyEntry::Announce { process: process(node), announcement });
        }
        let (replicas, slots) = ((1..=nodes).map(NodeId).collect(), vec![(0, 16383)]);
        let (mandate, shard, primary) = (Mandate(0), ONLY_SHARD, process(nodes));
        apply(&mut topology, &TopologyEntry::CreateShard { mandate, shard, primary, replicas, slots });
        for node in 1..nodes {
            let version = topology.shards[&ONLY_SHARD].version;
            change(&mut topology, ShardChange::Grow { version, member: process(node) });
        }
        topology
    }

    /// Has the marked nodes leave, with their entries applied late and in any order. Returns the members that are left.
    fn leave(mut topology: Topology, seed: u64) -> Vec<u64> {
        let (mut rng, mut late) = (fastrand::Rng::with_seed(seed), Vec::new());
        for _ in 0..1000 {
            let node = NodeId(rng.u64(1..=5));
            match topology.departure_step(node, &BTreeSet::new(), 2, |_| true) {
                DepartureStep::HandOver(successors) if !successors.is_empty() => {
                    let (candidate, cause) = (process(successors[0].0), FailoverCause::Planned);
                    change(&mut topology, ShardChange::Promote { candidate, old_leaves: false, cause });
                }
                DepartureStep::Propose(entry) => late.push(entry),
                _ => {}
            }
            if !late.is_empty() && rng.bool() {
                apply(&mut topology, &late.swap_remove(rng.usize(..late.len())));
            }
            let shard = &topology.shards[&ONLY_SHARD];
            assert!(topology.is_current(shard.primary) && topology.has_enough_copies(shard), "seed {seed}");
        }
        topology.members.keys().map(|node| node.0).collect()
    }

    #[test]
    fn writes_go_on_while_nodes_leave_together() {
        for (nodes, stay, seed) in (0..50).flat_map(|seed| [(5, 3, seed), (5, 1, seed), (3, 1, seed)]) {
            let mut topology = deployment(nodes);
            for entry in topology.marks_for(|peers| peers.parse::<u64>().unwrap() > stay) {
                apply(&mut topology, &entry);
            }
            assert_eq!(leave(topology, seed), (1..=stay).collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_primary_stays_and_votes_when_all_nodes_lose_their_disks() {
        let mut topology = deployment(3);
        for node in 1..=3 {
            apply(&mut topology, &mark(NodeId(node), Some(Departure::Replaced)));
        }
        assert_eq!(topology.without_vote(), [NodeId(1), NodeId(2)].into());
        assert_eq!(leave(topology, 0), [3]);
    }

    #[test]
    fn a_replica_waits_while_it_votes_or_its_primary_is_silent() {
        let mut topology = deployment(3);
        apply(&mut topology, &mark(NodeId(1), Some(Departure::Removed)));
        let step = |voters: &[NodeId], is_live| {
            topology.departure_step(NodeId(1), &voters.iter().copied().collect(), 2, |_| is_live)
        };
        assert_eq!([step(&[NodeId(1)], true), step(&[], false)], [DepartureStep::Wait, DepartureStep::Wait]);
        assert!(matches!(step(&[], true), DepartureStep::Propose(TopologyEntry::Change { .. })));
        assert_eq!(topology.marks_for(|_| false), [mark(NodeId(1), None)], "the scale-down was taken back");
    }
}
