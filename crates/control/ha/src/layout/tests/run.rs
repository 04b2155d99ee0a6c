//! One cluster follows its plan to the end, as the Raft leader, the primaries and `remove-node` would have it.

use super::cases::{ClusterCase, NodeCase};
use super::oracle::{STORED, SURVIVES_ZONE, Survival, SurvivalOracle, common};
use crate::automatic::AutomaticStep;
use crate::draining::DRAIN;
use crate::entry::{ShardChange, TopologyEntry};
use crate::event::{FailoverCause, LeaveReason};
use crate::fact::Fact;
use crate::ids::{NodeId, Process, ShardId};
use crate::layout::shards::DrainObstacle;
use crate::layout::{LayoutPlan, LayoutSettings, LayoutStep};
use crate::pins::OperatorPins;
use crate::rules::SafetyRules;
use crate::slot_move::{MoveCause, MoveProposal, SlotMove};
use crate::topology::{Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An event that the plan has not foreseen.
#[derive(Debug, Clone, Copy)]
pub(super) enum Interruption {
    Crash(usize),
    Cancel,
}

pub(super) struct ClusterRun<'c> {
    case: &'c ClusterCase,
    nodes: Vec<NodeCase>,
    topology: Arc<Topology>,
    /// The entries so far, for the message of a failure.
    history: Vec<String>,
    /// For the start and each step since the last interruption, the shard of each slot with its live nodes.
    holders: Vec<Vec<(ShardId, Vec<NodeCase>)>>,
    lacks_memory: bool,
    /// True if a plan has said that slots are less protected on their way or after a drain, for which `remove-node` needs `--force`.
    was_forced: bool,
    /// The fewest copies that a plan has kept. A cluster that is made by hand may run without replicas.
    copies_min: usize,
}

impl ClusterRun<'_> {
    /// Runs a case and checks its steps and its end. Returns the number of steps.
    pub(super) fn check(case: &ClusterCase, interruption: Option<(usize, Interruption)>) -> usize {
        let (nodes, topology) = (Vec::from_iter(case.nodes()), Arc::new(case.topology()));
        let mut run = ClusterRun {
            case,
            nodes,
            topology,
            history: Vec::new(),
            holders: Vec::new(),
            lacks_memory: false,
            was_forced: false,
            copies_min: usize::MAX,
        };
        for count in 0..100 + 40 * run.nodes.len() {
            match interruption.filter(|(after, _)| *after == count) {
                Some((_, Interruption::Crash(node))) => run.nodes[node].is_dead = true,
                Some((_, Interruption::Cancel)) => {
                    run.apply(TopologyEntry::Set { name: DRAIN.into(), value: None })
                }
                None => run.note_holders(),
            }
            if let Some((_, event)) = interruption.filter(|(after, _)| *after == count) {
                run.history.push(format!("{event:?}"));
                run.holders.clear();
                run.note_holders();
            }
            run.lose_dead_nodes();
            let Some(entry) = run.next_entry().or_else(|| run.next_sync()) else {
                run.check_end();
                return count;
            };
            run.apply(entry);
        }
        panic!("{}", run.failure("the steps do not end"));
    }

    fn failure(&self, what: &str) -> String {
        format!("{what}: {:?}\n{}\n{:?}", self.case, self.history.join("\n"), self.plan().summary())
    }

    fn is_live(&self, node: NodeId) -> bool {
        !self.nodes[node.0 as usize].is_dead
    }

    fn plan(&self) -> LayoutPlan {
        LayoutPlan::new(&self.topology, LayoutSettings::new(self.case.copies, true, true), |node| {
            self.is_live(node)
        })
    }

    fn process(&self, node: NodeId) -> Process {
        Process { node, incarnation: self.topology.members[&node].incarnation }
    }

    fn change(&self, shard: ShardId, change: ShardChange) -> TopologyEntry {
        TopologyEntry::Change {
            mandate: self.topology.mandate,
            shard,
            epoch: self.topology.shards[&shard].epoch,
            change,
        }
    }

    fn promotion(&self, shard: ShardId, to: NodeId) -> TopologyEntry {
        self.change(
            shard,
            ShardChange::Promote {
                candidate: self.process(to),
                old_leaves: false,
                cause: FailoverCause::Planned,
            },
        )
    }

    fn apply(&mut self, entry: TopologyEntry) {
        let outcome = Arc::make_mut(&mut self.topology).apply(&entry, SafetyRules::default());
        let shard = |(id, shard): (&ShardId, &Shard)| {
            let slots = self
                .topology
                .slots
                .iter()
                .filter(|range| range.shard == *id)
                .map(|range| range.last + 1 - range.first);
            let node = |node: &NodeId| {
                let mark = if *node == shard.primary.node {
                    "*"
                } else if shard.in_sync.contains_key(node) {
                    ""
                } else {
                    "?"
                };
                format!("{}{mark} ", node.0)
            };
            format!("({}/{}) ", String::from_iter(shard.replicas.iter().map(node)), slots.sum::<u16>())
        };
        self.history.push(self.topology.shards.iter().map(shard).collect());
        assert!(outcome.is_ok(), "{}", self.failure(&format!("{entry:?} is void: {outcome:?}")));
    }

    fn holders_of(&self, shard: &Shard) -> Vec<NodeCase> {
        let leaving = self.topology.draining();
        let case = |node: NodeId| NodeCase { leaves: leaving.contains(&node), ..self.nodes[node.0 as usize] };
        let in_sync = self.topology.current_in_sync(shard).map(|process| case(process.node));
        in_sync.filter(|node| !node.is_dead).collect()
    }

    fn note_holders(&mut self) {
        let owners =
            self.topology.slots.iter().flat_map(|range| (range.first..=range.last).map(|_| range.shard));
        self.holders.push(owners.map(|id| (id, self.holders_of(&self.topology.shards[&id]))).collect());
    }

    /// Fails dead primaries over, and takes dead replicas out of the in-sync sets, as far as the rules allow.
    fn lose_dead_nodes(&mut self) {
        for (id, shard) in self.topology.shards.clone() {
            let in_sync = Vec::from_iter(self.topology.current_in_sync(&shard));
            let successor =
                in_sync.iter().find(|one| self.is_live(one.node) && self.topology.may_lead(one.node));
            if let Some(successor) = successor.filter(|_| !self.is_live(shard.primary.node)) {
                self.apply(self.promotion(id, successor.node));
            }
            for member in in_sync.into_iter().filter(|one| self.nodes[one.node.0 as usize].is_dead) {
                let version = self.topology.shards[&id].version;
                let entry =
                    self.change(id, ShardChange::Shrink { version, member, why: LeaveReason::Silent });
                let _ = Arc::make_mut(&mut self.topology).apply(&entry, SafetyRules::default());
            }
        }
    }

    /// Returns the entry of a replica that has caught up. Syncs end as late as they can, so that every wait for one is needed.
    fn next_sync(&self) -> Option<TopologyEntry> {
        self.topology.shards.iter().filter(|(_, shard)| self.is_live(shard.primary.node)).find_map(
            |(id, shard)| {
                let node = shard
                    .replicas
                    .iter()
                    .find(|node| self.is_live(**node) && !shard.in_sync.contains_key(node))?;
                Some(
                    self.change(
                        *id,
                        ShardChange::Grow { version: shard.version, member: self.process(*node) },
                    ),
                )
            },
        )
    }

    fn next_entry(&mut self) -> Option<TopologyEntry> {
        let (topology, plan) = (&self.topology, self.plan());
        for step in plan.steps().iter().filter(|_| !plan.drains()) {
            let moves_pinned = match step {
                LayoutStep::Move { node, .. } => topology.pins.replicas.contains(node),
                _ => false,
            };
            assert!(!moves_pinned, "{}", self.failure("a pinned node moves"));
        }
        self.was_forced |= plan.has_weak_phase() || (plan.drains() && plan.shortfall().is_some());
        self.copies_min = self.copies_min.min(plan.copies());
        if let Some((shard, node)) = plan.placements().pop() {
            return Some(self.change(shard, ShardChange::AddReplica(node)));
        }
        let step = plan.steps().first().filter(|_| plan.awaited().is_none()).and_then(|step| match *step {
            LayoutStep::Move { node, to, .. } => topology
                .entry_for(
                    AutomaticStep::Resettle(self.process(node), to),
                    plan.copies(),
                    SafetyRules::default(),
                )
                .ok(),
            LayoutStep::HandOver { shard, to, .. } if !plan.drains() => Some(self.promotion(shard, to)),
            _ => None,
        });
        let handover = || {
            topology.shards.keys().find_map(|id| Some(self.promotion(*id, *plan.successors(*id).first()?)))
        };
        if let Some(entry) = handover().or(step) {
            return Some(entry);
        }
        if plan.drains() && plan.needed() == 0 {
            let node = *plan
                .leaving
                .iter()
                .min_by_key(|node| topology.shard_of(**node).map(|(_, own)| own.primary.node == **node))?;
            // Without a live node in its shard, an operator has to forget the others first.
            let own = topology.shard_of(node).filter(|(_, own)| own.primary.node == node);
            let node = own
                .and_then(|(_, own)| {
                    own.in_sync.keys().copied().find(|other| *other != node && !self.is_live(*other))
                })
                .unwrap_or(node);
            return Some(TopologyEntry::Forget {
                mandate: topology.mandate,
                process: self.process(node),
                spares_copies: false,
            });
        }
        let (ranges, from, to) = topology.shards.keys().find_map(|id| plan.transfers_from(*id).pop())?;
        if plan.drains() && plan.end.kept().count() < self.case.shards_min {
            let more = plan.one_more_shard();
            self.lacks_memory = more.is_none();
            return Some(TopologyEntry::Fact(Fact::KeptShards(more? as u64)));
        }
        let (first, last) = ranges[0];
        let [from, to] = [from, to].map(|id| (id, topology.shards[&id].epoch));
        let slots = SlotMove { slots: (first, last.min(first + 4)), from, to };
        let proposal =
            MoveProposal::new(slots, MoveCause::Automatic(plan.copies()), topology, SafetyRules::default());
        Some(
            proposal
                .unwrap_or_else(|why| panic!("{}", self.failure(&format!("{slots:?} is void: {why}"))))
                .entry,
        )
    }

    fn check_end(&self) {
        let (case, plan) = (self.case, self.plan());
        let stays = |node: &NodeId| !plan.leaving.contains(node);
        let staying = Vec::from_iter(
            self.topology
                .members
                .keys()
                .copied()
                .filter(stays)
                .map(|node| NodeCase { leaves: false, ..self.nodes[node.0 as usize] }),
        );
        let zones = BTreeSet::from_iter(staying.iter().map(|node| node.zone)).len();
        let needed = case.min_replicas.unwrap_or(0) + 1;
        let oracle =
            SurvivalOracle { copies: case.copies.max(needed), min_replicas: case.min_replicas, zones };
        let has_dead = self.topology.members.keys().any(|node| !self.is_live(*node));
        if plan.drains() {
            let is_true = match plan.obstacle {
                _ if self.lacks_memory => true,
                Some(DrainObstacle::TooFewNodes(_)) => staying.len() < needed,
                Some(DrainObstacle::NoLeader) => staying.iter().all(|node| node.never_leads),
                Some(DrainObstacle::NodeDown(node)) => !self.is_live(node),
                Some(DrainObstacle::Memory(shards)) => shards <= case.shards_min,
                Some(DrainObstacle::NoPrimary(shard)) => {
                    !self.is_live(self.topology.shards[&shard].primary.node)
                }
                Some(DrainObstacle::NoSafeSteps) => {
                    self.holders[0].iter().any(|(_, nodes)| oracle.of(nodes)[0] == 0)
                        || self.nodes.iter().any(|node| node.is_cache != self.nodes[0].is_cache)
                }
                None => false,
            };
            assert!(is_true, "{}", self.failure(&format!("the drain waits for {:?}", plan.obstacle)));
            assert!(
                self.lacks_memory || plan.obstacle().is_some(),
                "{}",
                self.failure("the drain waits in silence")
            );
            return;
        }
        let is_at_rest = plan.summary().is_none_or(|text| text.contains("Waiting until"));
        assert!(is_at_rest && (has_dead || plan.steps().is_empty()), "{}", self.failure("steps are left"));
        self.check_steps(&oracle);
        self.check_protection(&oracle, staying, has_dead);
    }

    /// Checks that the end is as good as the best layout of the same nodes, or else named and as good as safe moves can make it.
    fn check_protection(&self, oracle: &SurvivalOracle, staying: Vec<NodeCase>, has_dead: bool) {
        let (case, plan) = (self.case, self.plan());
        let shards = BTreeSet::from_iter(self.topology.slots.iter().map(|range| range.shard));
        let shards = Vec::from_iter(shards.iter().map(|id| &self.topology.shards[id]));
        let live = Vec::from_iter(staying.into_iter().filter(|node| !node.is_dead));
        // The planner respects pins and manual layouts, so those are not compared with the best layout.
        let is_free = !case.is_manual && self.topology.pins == OperatorPins::default();
        // The check of an entry may refuse a step while a node is dead, and the plan says so.
        if !is_free
            || !plan.steps().is_empty()
            || live.len() > 9
            || shards.iter().any(|shard| !self.is_live(shard.primary.node))
        {
            return;
        }
        let layout = Vec::from_iter(shards.iter().map(|shard| self.holders_of(shard)));
        let end = layout.iter().map(|nodes| oracle.of(nodes)).reduce(common).unwrap();
        if end[..STORED] < oracle.best(&live, &mut Vec::new(), shards.len())[..STORED] {
            let best = oracle.reachable(&layout, plan.copies());
            // If the members are too few, no shard gives up a copy for the sake of zones.
            let compared = if plan.copies() < oracle.copies { 2 } else { STORED };
            let (end, best) = (&end[..compared], &best[..compared]);
            assert!(
                end >= best,
                "{}",
                self.failure(&format!("a better end is in reach: {best:?}, not {end:?}"))
            );
            assert!(has_dead || plan.shortfall().is_some(), "{}", self.failure("a poor end is not named"));
        }
    }

    /// Checks that no step has left a slot worse off than both the start and the end.
    fn check_steps(&self, oracle: &SurvivalOracle) {
        let (first, last) = (&self.holders[0], self.holders.last().unwrap());
        // Members that are too few for all copies are shared out, and it may change which shard is short.
        let copies = if self.case.is_manual { self.copies_min } else { self.plan().copies() };
        let oracle = SurvivalOracle { copies: copies.min(oracle.copies), ..*oracle };
        let lasting = |(_, nodes): &(ShardId, Vec<NodeCase>)| {
            oracle.of(&Vec::from_iter(nodes.iter().copied().filter(|node| !node.leaves)))
        };
        let [weakest_first, weakest_last] =
            [first, last].map(|all| all.iter().map(lasting).reduce(common).unwrap());
        // For a while a shard may give up its writes after a zone's loss, if the cluster as a whole lacks as much.
        let may_lend = weakest_first[SURVIVES_ZONE] == 0
            || weakest_first[..SURVIVES_ZONE] < weakest_last[..SURVIVES_ZONE];
        let ends = BTreeMap::from_iter(last.iter().map(|(id, nodes)| (id, oracle.of(nodes))));
        for (slot, ((_, first), (_, last))) in first.iter().zip(last).enumerate() {
            let mut least: Survival = common(oracle.of(first), oracle.of(last));
            least[SURVIVES_ZONE] = if may_lend { 0 } else { least[SURVIVES_ZONE] };
            least[2..].iter_mut().filter(|_| self.was_forced).for_each(|measure| *measure = 0);
            for (step, holders) in self.holders.iter().enumerate() {
                let (shard, nodes) = &holders[slot];
                // Rebalancing may later move the slot to a better protected shard. So require no more than its present shard has in the end.
                let (mut has, least) =
                    (oracle.of(nodes), ends.get(shard).map_or(least, |end| common(least, *end)));
                // With `auto` a third copy raises the minimum. No shard gets from two to four in another way, and syncs end in any order.
                let staying = nodes.iter().filter(|node| !node.leaves).count();
                if oracle.min_replicas.is_none()
                    && (staying == 3 || (staying > 3 && !self.case.joining.is_empty()))
                {
                    has[SURVIVES_ZONE] = 1;
                }
                assert!(
                    common(has, least) == least && has[0] >= oracle.of(first)[0],
                    "{}",
                    self.failure(&format!(
                        "a step leaves a slot worse off: {slot} has {has:?} after {step}, not {least:?}"
                    ))
                );
            }
        }
    }
}
