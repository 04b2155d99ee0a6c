//! One cluster follows its plan until no node does anything more. The Raft leader, the primaries and `remove-node` act in a drawn order, and
//! each entry is applied with its real check.

use super::cases::{ClusterCase, NodeCase};
use super::oracle::{ClusterState, RunRecord, ShardState};
use crate::automatic::AutomaticStep;
use crate::draining::DRAIN;
use crate::entry::{ShardChange, TopologyChange, TopologyEntry};
use crate::event::{FailoverCause, LeaveReason};
use crate::fact::Fact;
use crate::ids::{NodeId, Process, ShardId};
use crate::layout::{AgreedLayout, LayoutInputs, LayoutPlan, LayoutSettings, LayoutStep};
use crate::placement::SlotTransfer;
use crate::rules::SafetyRules;
use crate::slot_move::{MoveCause, MoveProposal, SlotMove};
use crate::topology::{Shard, Topology};
use crate::{DeploymentEntry, DeploymentFacts};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most slots in one entry.
const GROUP: u16 = 3;
/// In place of the number of a step: the interruption comes when no step is left.
pub(super) const AT_REST: usize = usize::MAX;

/// An event that the plan has not foreseen.
#[derive(Debug, Clone, Copy)]
pub(super) enum Interruption {
    Crash(usize),
    /// The nodes that were to leave stay.
    Cancel,
    /// An operator forgets a replica that has died.
    Forget(usize),
    Copies(usize),
    Rebalance(bool),
}

pub(super) struct ClusterRun {
    case: ClusterCase,
    nodes: Vec<NodeCase>,
    facts: DeploymentFacts,
    rng: Rng,
    /// The moves that each primary has begun, and has yet to finish.
    tasks: BTreeMap<ShardId, Vec<SlotTransfer>>,
    /// The replicas that the Raft leader has stopped waiting for.
    unsynced: BTreeSet<NodeId>,
    /// The layouts so far, for the message of a failure.
    history: Vec<String>,
    /// The start and each state since the last interruption.
    states: Vec<ClusterState>,
    /// The first state since the members that stay, or their number of copies, have changed.
    drain_start: Option<ClusterState>,
    was_interrupted: bool,
    was_at_rest: bool,
    was_accepted: bool,
    lacks_memory: bool,
}

impl ClusterRun {
    /// Runs a case and has the oracle judge it. Returns the number of steps.
    pub(super) fn check(case: &ClusterCase, interruption: Option<(usize, Interruption)>) -> usize {
        let mut run = ClusterRun::begin(case);
        run.ask_for_drain();
        for count in 0..200 + 100 * run.nodes.len() {
            if let Some((_, event)) = interruption.filter(|(after, _)| *after == count) {
                run.interrupt(event);
            }
            run.lose_dead_nodes();
            run.note_state();
            if run.take_step() {
                continue;
            } else if let Some((AT_REST, event)) = interruption.filter(|_| !run.was_interrupted) {
                run.was_at_rest = run.topology().draining().is_empty();
                run.interrupt(event);
            } else {
                run.judge();
                return count;
            }
        }
        panic!("{}", run.failure("the steps do not end"));
    }

    fn begin(case: &ClusterCase) -> ClusterRun {
        let mut facts = DeploymentFacts::default();
        facts.topology = Arc::new(case.topology());
        let mut run = ClusterRun {
            case: case.clone(),
            nodes: case.nodes().collect(),
            facts,
            rng: Rng::with_seed(case.seed),
            tasks: BTreeMap::new(),
            unsynced: BTreeSet::new(),
            history: vec![format!("{case:?}")],
            states: Vec::new(),
            drain_start: None,
            was_interrupted: false,
            was_at_rest: false,
            was_accepted: false,
            lacks_memory: false,
        };
        run.lose_dead_nodes();
        run
    }

    /// Asks as `remove-node` does, which drains one node of a healthy cluster. Whatever the answer is, the drain then begins, as with `--force`.
    fn ask_for_drain(&mut self) {
        let leaving = Vec::from_iter(self.topology().draining());
        let is_healthy = self.nodes.iter().all(|node| !node.is_dead && !node.never_syncs);
        if let [node] = leaving[..]
            && is_healthy
            && self.case.joining.is_empty()
        {
            let mut before = Topology::clone(self.topology());
            before.settings.remove(DRAIN);
            let plan = LayoutPlan::new(&before.into(), self.settings(), |_| true);
            let asked = plan.with_drain_of(node, self.case.shards_min);
            self.was_accepted = asked.obstacle().is_none() && asked.shortfall().is_none();
            self.history.push(format!("accepted: {}", self.was_accepted));
        }
    }

    /// Returns the facts for which a drain chooses its shards.
    fn drain_terms(&self) -> (usize, usize) {
        let members = self.topology().members.keys();
        (members.filter(|node| !self.nodes[node.0 as usize].leaves).count(), self.case.copies)
    }

    fn interrupt(&mut self, event: Interruption) {
        let terms = self.drain_terms();
        match event {
            Interruption::Crash(node) => self.nodes[node].is_dead = true,
            Interruption::Cancel => {
                self.apply(TopologyEntry::Set { name: DRAIN.into(), value: None });
                self.nodes.iter_mut().for_each(|node| node.leaves = false);
            }
            Interruption::Forget(node) => {
                self.nodes[node].is_dead = true;
                self.lose_dead_nodes();
                let node = NodeId(node as u64);
                if self.topology().shard_of(node).is_some_and(|(_, shard)| shard.primary.node != node) {
                    self.apply(self.removal(node));
                }
            }
            Interruption::Copies(copies) => self.case.copies = copies,
            Interruption::Rebalance(is_on) => self.case.rebalances = is_on,
        }
        if self.drain_terms() != terms {
            self.drain_start = None;
        }
        self.history.push(format!("{event:?}"));
        (self.states, self.was_interrupted, self.was_accepted) = (Vec::new(), true, false);
    }

    fn judge(&self) {
        let plan = self.plan();
        let record = RunRecord {
            case: &self.case,
            nodes: &self.nodes,
            states: &self.states,
            drain_start: self.drain_start.as_ref().expect("a run has a state"),
            was_interrupted: self.was_interrupted,
            has_failed_at_rest: self.was_at_rest,
            was_accepted: self.was_accepted,
            lacks_memory: self.lacks_memory,
            shows_shortfall: plan.shortfall().is_some(),
            shows_wait: plan.obstacle().is_some()
                || plan.summary().is_some_and(|text| text.contains("Waiting until")),
        };
        record.judge().unwrap_or_else(|why| panic!("{}", self.failure(&why)));
    }

    fn failure(&self, what: &str) -> String {
        format!("{what}: {}\n{:?}", self.history.join("\n"), self.plan().summary())
    }

    fn topology(&self) -> &Arc<Topology> {
        &self.facts.topology
    }

    fn is_live(&self, node: NodeId) -> bool {
        !self.nodes[node.0 as usize].is_dead
    }

    fn settings(&self) -> LayoutSettings {
        LayoutSettings::new(self.case.copies, self.case.rebalances && !self.case.is_manual, true)
    }

    fn plan(&self) -> LayoutPlan {
        self.facts.layout_inputs(self.topology(), self.settings(), |node| self.is_live(node)).into()
    }

    /// Commits the inputs of the plan, as the Raft leader does.
    fn agree(&mut self) {
        let layout = AgreedLayout {
            rebalances: self.settings().rebalances,
            moves_replicas: true,
            absent: self.topology().members.keys().copied().filter(|node| !self.is_live(*node)).collect(),
            unsynced: self.unsynced.clone(),
            ..self.facts.layout.as_deref().cloned().unwrap_or_default()
        };
        let inputs = LayoutInputs::agreed(self.topology(), &Arc::new(layout.clone()), self.settings());
        let layout = LayoutPlan::from(inputs).with_final_owners(layout);
        self.facts.apply(&DeploymentEntry::Layout(layout), SafetyRules::default()).unwrap();
    }

    fn process(&self, node: NodeId) -> Process {
        Process { node, incarnation: self.topology().members[&node].incarnation }
    }

    fn change(&self, shard: ShardId, change: ShardChange) -> TopologyEntry {
        let topology = self.topology();
        TopologyEntry::Change {
            mandate: topology.mandate,
            shard,
            epoch: topology.shards[&shard].epoch,
            change,
        }
    }

    fn promotion(&self, shard: ShardId, to: NodeId) -> TopologyEntry {
        let (candidate, cause) = (self.process(to), FailoverCause::Planned);
        self.change(shard, ShardChange::Promote { candidate, old_leaves: false, cause })
    }

    fn removal(&self, node: NodeId) -> TopologyEntry {
        TopologyEntry::Forget {
            mandate: self.topology().mandate,
            process: self.process(node),
            spares_copies: false,
        }
    }

    fn apply(&mut self, entry: TopologyEntry) {
        let outcome = self.facts.apply(&entry.clone().into(), SafetyRules::default());
        self.history
            .push(self.topology().shards.iter().map(|(id, shard)| self.describe(*id, shard)).collect());
        let is_move = matches!(entry, TopologyEntry::Automatic { step: AutomaticStep::MoveSlots(..), .. });
        let has_counted = outcome.is_ok() && (!is_move || outcome == Ok(TopologyChange::Slots));
        assert!(has_counted, "{}", self.failure(&format!("{entry:?} is void: {outcome:?}")));
    }

    /// Returns a shard's nodes and its number of slots. `*` marks the primary, and `?` a node that is not in sync.
    fn describe(&self, id: ShardId, shard: &Shard) -> String {
        let ranges = self.topology().slots.iter().filter(|range| range.shard == id);
        let slots: u16 = ranges.map(|range| range.last + 1 - range.first).sum();
        let mark = |node: &NodeId| match shard.in_sync.contains_key(node) {
            true if *node == shard.primary.node => "*",
            true => "",
            false => "?",
        };
        let nodes = String::from_iter(shard.replicas.iter().map(|node| format!("{}{} ", node.0, mark(node))));
        format!("({nodes}/{slots}) ")
    }

    fn note_state(&mut self) {
        let (topology, number) = (self.topology(), |node: &NodeId| node.0 as usize);
        let state_of = |shard: &Shard| ShardState {
            primary: number(&shard.primary.node),
            members: shard.replicas.iter().map(number).collect(),
            in_sync: topology.current_in_sync(shard).map(|process| number(&process.node)).collect(),
        };
        let state = ClusterState {
            shards: topology.shards.iter().map(|(id, shard)| (id.0, state_of(shard))).collect(),
            owners: topology
                .slots
                .iter()
                .flat_map(|range| (range.first..=range.last).map(|_| range.shard.0))
                .collect(),
        };
        self.drain_start.get_or_insert_with(|| state.clone());
        self.states.push(state);
    }

    /// Fails dead primaries over, and takes dead replicas out of the in-sync sets, as far as the rules allow.
    fn lose_dead_nodes(&mut self) {
        for (id, shard) in self.topology().shards.clone() {
            let in_sync = Vec::from_iter(self.topology().current_in_sync(&shard));
            let successor =
                in_sync.iter().find(|one| self.is_live(one.node) && self.topology().may_lead(one.node));
            if let Some(successor) = successor.filter(|_| !self.is_live(shard.primary.node)) {
                self.apply(self.promotion(id, successor.node));
            }
            for member in in_sync.into_iter().filter(|one| self.nodes[one.node.0 as usize].is_dead) {
                let version = self.topology().shards[&id].version;
                let entry =
                    self.change(id, ShardChange::Shrink { version, member, why: LeaveReason::Silent });
                let _ = self.facts.apply(&entry.into(), SafetyRules::default());
            }
        }
    }

    /// Applies one of the entries that the nodes would propose now. Returns false if there is none.
    fn take_step(&mut self) -> bool {
        // The Raft leader takes no step until its next decision would change nothing.
        let mut former = None;
        for _ in 0..4 {
            former = self.facts.layout.clone();
            self.agree();
            if former == self.facts.layout {
                break;
            }
        }
        assert_eq!(former, self.facts.layout, "{}", self.failure("the inputs do not settle"));
        let plan = self.plan();
        if let Some((shard, node)) = plan.placements().pop() {
            // The Raft leader places all new nodes at once.
            plan.placements()
                .into_iter()
                .rev()
                .skip(1)
                .for_each(|(to, node)| self.apply(self.change(to, ShardChange::AddReplica(node))));
            self.apply(self.change(shard, ShardChange::AddReplica(node)));
            return true;
        }
        let mut entries = Vec::from_iter(self.next_of_leader(&plan));
        let shards = Vec::from_iter(self.topology().shards.keys().copied());
        entries
            .extend(shards.iter().filter_map(|id| Some(self.promotion(*id, *plan.successors(*id).first()?))));
        entries.extend(self.next_of_operator(&plan));
        entries.extend(shards.iter().filter_map(|id| self.next_move_of_slots(&plan, *id)));
        // Mostly a sync ends as late as it can, so that every wait for one is needed.
        if entries.is_empty() || self.rng.u8(..5) == 0 {
            entries.extend(self.next_sync());
        }
        if entries.is_empty() {
            return self.stop_waiting_for_syncs();
        }
        let entry = entries.swap_remove(self.rng.usize(..entries.len()));
        self.apply(entry);
        true
    }

    fn next_of_leader(&self, plan: &LayoutPlan) -> Option<TopologyEntry> {
        match *plan.steps().first().filter(|_| plan.awaited().is_none())? {
            LayoutStep::Move { node, to, .. } => {
                let step = AutomaticStep::Resettle(self.process(node), to);
                self.topology().entry_for(step, plan.copies(), SafetyRules::default()).ok()
            }
            LayoutStep::HandOver { shard, to, .. } if !plan.drains() => Some(self.promotion(shard, to)),
            _ => None,
        }
    }

    /// Forgets the leaving nodes once none is needed. They stop together, so the plans in between do not count.
    fn next_of_operator(&mut self, plan: &LayoutPlan) -> Option<TopologyEntry> {
        let topology = Arc::clone(self.topology());
        let leads =
            |node: &NodeId| topology.shard_of(*node).is_some_and(|(_, own)| own.primary.node == *node);
        let node = topology.draining().into_iter().min_by_key(leads).filter(|_| plan.needed() == 0)?;
        // Without a live node in its shard, an operator has to forget the others first.
        let own = topology.shard_of(node).filter(|_| leads(&node));
        let dead = own.and_then(|(_, own)| {
            own.in_sync.keys().copied().find(|other| *other != node && !self.is_live(*other))
        });
        Some(self.removal(dead.unwrap_or(node)))
    }

    /// Returns the entry for a primary's next group of slots. A primary keeps to the moves that it has begun, as long as the plan lets them go on.
    fn next_move_of_slots(&mut self, plan: &LayoutPlan, from: ShardId) -> Option<TopologyEntry> {
        let topology = Arc::clone(self.topology());
        let is_left = |slot: &u16| topology.owner_of(*slot) == Some(from);
        let next_slot =
            |ranges: &[(u16, u16)]| ranges.iter().flat_map(|(first, last)| *first..=*last).find(is_left);
        let agreed = self.facts.layout.clone();
        let tasks = self.tasks.entry(from).or_default();
        // The entry would be void for a slot with another final owner, and that ends the task.
        let is_assigned = |slot, to| agreed.as_ref().is_none_or(|agreed| agreed.assigns((slot, slot), to));
        tasks.retain(|(ranges, _, to)| {
            next_slot(ranges).is_some_and(|slot| is_assigned(slot, *to)) && plan.goes_on(from, *to)
        });
        if tasks.is_empty() {
            *tasks = plan.transfers_from(from);
        }
        let (ranges, _, to) = tasks.first()?.clone();
        if plan.drains() && plan.end.kept().count() < self.case.shards_min {
            let more = plan.one_more_shard();
            self.lacks_memory = more.is_none();
            return Some(TopologyEntry::Fact(Fact::KeptShards(more? as u64)));
        }
        let first = next_slot(&ranges)?;
        let is_due = |slot: &u16| {
            is_left(slot)
                && is_assigned(*slot, to)
                && ranges.iter().any(|(first, last)| (*first..=*last).contains(slot))
        };
        let last = (first..first + GROUP).take_while(is_due).last()?;
        let [from, to] = [from, to].map(|id| (id, topology.shards[&id].epoch));
        let slots = SlotMove { slots: (first, last), from, to };
        let proposal =
            MoveProposal::new(slots, MoveCause::Automatic(plan.copies()), &topology, SafetyRules::default());
        Some(
            proposal
                .unwrap_or_else(|why| panic!("{}", self.failure(&format!("{slots:?} is void: {why}"))))
                .entry,
        )
    }

    /// Returns the live replicas that are not in sync, in shards whose primary lives.
    fn syncing(&self) -> Vec<(ShardId, NodeId)> {
        let shards = self.topology().shards.iter().filter(|(_, shard)| self.is_live(shard.primary.node));
        let behind = shards.flat_map(|(id, shard)| {
            shard.replicas.iter().filter(|node| !shard.in_sync.contains_key(node)).map(|node| (*id, *node))
        });
        behind.filter(|(_, node)| self.is_live(*node)).collect()
    }

    fn next_sync(&mut self) -> Option<TopologyEntry> {
        let mut syncing = self.syncing();
        syncing.retain(|(_, node)| !self.nodes[node.0 as usize].never_syncs);
        let (id, node) = self.rng.choice(syncing)?;
        Some(self.change(
            id,
            ShardChange::Grow { version: self.topology().shards[&id].version, member: self.process(node) },
        ))
    }

    /// Lets the time pass after which the Raft leader counts a replica as no copy. Returns false if there is no further one.
    fn stop_waiting_for_syncs(&mut self) -> bool {
        let known = self.unsynced.len();
        self.unsynced.extend(self.syncing().into_iter().map(|(_, node)| node));
        self.unsynced.len() > known
    }
}
