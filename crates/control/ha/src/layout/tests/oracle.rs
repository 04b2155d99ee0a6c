//! The promises of docs/cluster.md, checked on the states that a run has passed through. Nothing here uses the planner.

use super::cases::{ClusterCase, NodeCase};
use super::survival::{COPIES, STORED, SURVIVES_ZONE, Survival, SurvivalOracle, WRITES, common, covers};
use std::collections::{BTreeMap, BTreeSet};

/// A shard at one moment. Its nodes are numbers in the order of the case.
#[derive(Debug, Clone, Default)]
pub(super) struct ShardState {
    pub(super) primary: usize,
    pub(super) members: BTreeSet<usize>,
    pub(super) in_sync: BTreeSet<usize>,
}

/// The cluster at one moment.
#[derive(Debug, Clone)]
pub(super) struct ClusterState {
    pub(super) shards: BTreeMap<u64, ShardState>,
    /// The shard of each slot.
    pub(super) owners: Vec<u64>,
}

impl ClusterState {
    fn full_shards(&self) -> BTreeSet<u64> {
        self.owners.iter().copied().collect()
    }

    fn slots_of(&self, shard: u64) -> usize {
        self.owners.iter().filter(|owner| **owner == shard).count()
    }

    fn home_of(&self, node: usize) -> Option<u64> {
        self.shards.iter().find(|(_, shard)| shard.members.contains(&node)).map(|(id, _)| *id)
    }
}

/// A run from its last interruption until no node does anything more.
pub(super) struct RunRecord<'r> {
    /// The settings, as they are now.
    pub(super) case: &'r ClusterCase,
    /// The nodes, with those that have died or are drained now. Those that were forgotten earlier are in no shard.
    pub(super) nodes: &'r [NodeCase],
    pub(super) states: &'r [ClusterState],
    /// The state in which the drain has begun, or has last chosen its shards because nodes or settings had changed.
    pub(super) drain_start: &'r ClusterState,
    /// True if the run was interrupted, so that it may begin in the middle of a change.
    pub(super) was_interrupted: bool,
    /// True if it begins with the crash of a node in a cluster that was at rest.
    pub(super) has_failed_at_rest: bool,
    /// True if `remove-node` has accepted the drain without `--force`.
    pub(super) was_accepted: bool,
    /// True if the targets of a drain have lacked memory to the end.
    pub(super) lacks_memory: bool,
    /// True if INFO shows a shortfall in the end, and if it shows an obstacle or a wait.
    pub(super) shows_shortfall: bool,
    pub(super) shows_wait: bool,
}

type Verdict = Result<(), String>;

fn demand(holds: bool, broken: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(broken()) }
}

impl RunRecord<'_> {
    /// Returns the first promise that the run has broken.
    pub(super) fn judge(&self) -> Verdict {
        for (step, pair) in self.states.windows(2).enumerate() {
            let outcome = self
                .shards_keep_protection(&pair[0], &pair[1])
                .and(self.moved_slots_are_protected(&pair[0], &pair[1]));
            outcome.map_err(|why| format!("{why}, in step {}", step + 1))?;
        }
        self.slots_move_only_for_a_reason()?;
        if self.members(self.last()).any(|node| node.leaves) {
            return self.unfinished_drain_has_a_cause();
        }
        self.accepted_drain_costs_nothing()?;
        self.fewest_slots_move()?;
        self.few_copies_move()?;
        self.spares_are_used()
    }

    fn first(&self) -> &ClusterState {
        &self.states[0]
    }

    fn last(&self) -> &ClusterState {
        self.states.last().unwrap()
    }

    fn members<'s>(&'s self, state: &'s ClusterState) -> impl Iterator<Item = NodeCase> + Clone + 's {
        state.shards.values().flat_map(|shard| &shard.members).map(|node| self.nodes[*node])
    }

    fn drains(&self) -> bool {
        self.members(self.first()).any(|node| node.leaves)
    }

    /// True if all nodes work, and nothing but their zones and whether they leave tells them apart.
    fn is_plain(&self) -> bool {
        let is_plain = |node: &NodeCase| {
            *node == NodeCase { zone: node.zone, leaves: node.leaves, ..NodeCase::default() }
        };
        self.nodes.iter().all(is_plain) && !self.case.is_manual && self.case.shards_min == 1
    }

    /// True for a plain cluster with the default minimum, whose shards have their copies and equally many spares, and which runs undisturbed.
    fn is_regular(&self) -> bool {
        let sizes = self.case.shards.iter().map(Vec::len);
        let (least, most) = (sizes.clone().min().unwrap(), sizes.max().unwrap());
        self.is_plain()
            && least >= self.case.copies
            && most <= least + 1
            && !self.was_interrupted
            && self.case.min_replicas.is_none()
    }

    fn has_one_zone(&self) -> bool {
        self.nodes.iter().all(|node| node.zone == self.nodes[0].zone)
    }

    /// Returns the measure for the zones of the nodes that stay, or of all.
    fn oracle(&self, with_leaving: bool) -> SurvivalOracle {
        let nodes = self
            .states
            .iter()
            .flat_map(|state| self.members(state))
            .filter(|node| with_leaving || !node.leaves);
        let zones = BTreeSet::from_iter(nodes.map(|node| node.zone)).len();
        // The drain of a cluster that runs without replicas does not make any.
        let staying = |shard: &ShardState| {
            shard.members.iter().filter(|node| !(self.case.is_manual && self.nodes[**node].leaves)).count()
        };
        let (start, full) = (self.drain_start, self.drain_start.full_shards());
        let shards = start.shards.iter().filter(|(id, _)| !self.case.is_manual || full.contains(id));
        let sizes = Vec::from_iter(shards.map(|(_, shard)| staying(shard)).filter(|size| *size > 0));
        let pairs = sizes.iter().filter(|size| **size > 1).count();
        let has_replicas =
            !self.drains() || if self.case.is_manual { 3 * pairs >= sizes.len() } else { pairs > 0 };
        let copies = if has_replicas { self.case.copies } else { 1 };
        SurvivalOracle {
            copies: copies.max(self.case.min_replicas.unwrap_or(0) + 1),
            min_replicas: self.case.min_replicas,
            zones,
        }
    }

    fn working(&self, nodes: &BTreeSet<usize>) -> Vec<NodeCase> {
        nodes.iter().map(|node| self.nodes[*node]).filter(|node| !node.is_dead).collect()
    }

    /// Returns the nodes that have a shard's data.
    fn holders(&self, state: &ClusterState, shard: u64) -> Vec<NodeCase> {
        self.working(&state.shards[&shard].in_sync)
    }

    /// Returns the copies that each shard keeps: those that it should have, or its share of the nodes if these are too few.
    fn copies_due(&self, state: &ClusterState) -> usize {
        let shards = if self.drains() { self.first().full_shards().len() } else { state.full_shards().len() };
        let staying = self.members(state).filter(|node| !node.leaves).count();
        (staying / shards).clamp(1, self.oracle(false).copies)
    }

    /// No step stops a shard's writes, or takes a copy that it should have. It gives up anything else only to a shard that lacks more.
    fn shards_keep_protection(&self, before: &ClusterState, after: &ClusterState) -> Verdict {
        let oracle = self.oracle(false);
        for id in after.full_shards().intersection(&before.full_shards()).copied() {
            let gone =
                Vec::from_iter(before.shards[&id].members.difference(&after.shards[&id].members).copied());
            let Some(to) = gone.first().and_then(|node| after.home_of(*node)) else { continue };
            let [had, has] = [before, after].map(|state| oracle.of(&self.holders(state, id)));
            let due = self.copies_due(before);
            let keeps = |measure: usize| has[measure] >= had[measure].min(due);
            demand(keeps(WRITES) && keeps(COPIES) && keeps(STORED), || {
                format!("shard {id} falls from {had:?} to {has:?}")
            })?;
            let Some(lost) = (0..had.len()).find(|measure| has[*measure] < had[*measure]) else { continue };
            // A leaving node that is lent helps only until it goes, as do the other leaving nodes of that shard.
            let is_lent = self.nodes[gone[0]].leaves;
            let lasting = |state: &ClusterState| {
                let mut nodes =
                    state.shards.get(&to).map_or(Vec::new(), |shard| self.working(&shard.members));
                nodes.retain(|node| (is_lent || !node.leaves) && !node.never_syncs);
                oracle.of(&nodes)
            };
            let (lacked, gets) = (lasting(before), lasting(after));
            let is_needier = (0..=lost).any(|measure| gets[measure] > lacked[measure]);
            demand(is_needier, || {
                format!(
                    "shard {id} falls from {had:?} to {has:?} for one that rises from {lacked:?} to {gets:?}"
                )
            })?;
        }
        Ok(())
    }

    /// Slots go only to a shard that takes writes and has their copies. A new shard is as well protected as the weakest other one.
    fn moved_slots_are_protected(&self, before: &ClusterState, after: &ClusterState) -> Verdict {
        let Some((from, to)) = before.owners.iter().zip(&after.owners).find(|(from, to)| from != to) else {
            return Ok(());
        };
        let (oracle, due) = (self.oracle(false), self.copies_due(before));
        let mut staying = self.holders(before, *from);
        let (had, has) = (oracle.of(&staying), oracle.of(&self.holders(after, *to)));
        staying.retain(|node| !node.leaves);
        let is_stored = has[STORED] >= oracle.of(&staying)[STORED].min(due);
        let is_safe = has[WRITES] == 1 && has[COPIES] >= had[COPIES].min(due) && is_stored;
        demand(is_safe, || format!("slots go from {had:?} to {has:?}"))?;
        let weakest = before
            .full_shards()
            .into_iter()
            .map(|id| oracle.of(&self.holders(before, id)))
            .reduce(common)
            .unwrap();
        demand(before.slots_of(*to) > 0 || covers(has, weakest), || {
            format!("a new shard has {has:?}, and the weakest {weakest:?}")
        })
    }

    /// Only a drain ends a shard, only spare nodes begin one, and otherwise the slots stay.
    fn slots_move_only_for_a_reason(&self) -> Verdict {
        let (first, last) = (self.first().full_shards(), self.last().full_shards());
        let drains_running_node =
            self.members(self.first()).any(|node| node.leaves && (!node.is_dead || self.was_interrupted));
        demand(drains_running_node || first.is_subset(&last), || {
            "a shard has ended without the drain of a running node".into()
        })?;
        let working = self.members(self.last()).filter(|node| !node.is_dead).count();
        let may_grow =
            self.case.rebalances && !self.case.is_manual && working >= last.len() * self.oracle(false).copies;
        demand(may_grow || last.is_subset(&first), || "a shard has begun without spares".into())?;
        let may_move = first != last
            || self.drains()
            || (self.was_interrupted && self.case.rebalances && !self.case.is_manual);
        let is_due = !self.has_failed_at_rest || self.has_overdue_growth();
        demand((may_move && is_due) || self.first().owners == self.last().owners, || {
            "slots have moved for no reason".into()
        })
    }

    /// True if spares of several kinds have begun a shard that they could have begun before the failure: without the failed node, all shards are
    /// as well protected as the weakest was with it.
    fn has_overdue_growth(&self) -> bool {
        let (first, last, oracle) = (self.first(), self.last(), self.oracle(false));
        let before_failure =
            |id| oracle.of(&Vec::from_iter(first.shards[&id].members.iter().map(|node| self.nodes[*node])));
        let weakest = first.full_shards().into_iter().map(before_failure).reduce(common).unwrap();
        self.nodes.iter().any(|node| node.never_leads || node.is_cache || node.is_pinned)
            && last.full_shards().len() > first.full_shards().len()
            && last.full_shards().into_iter().all(|id| covers(oracle.of(&self.holders(last, id)), weakest))
    }

    /// A drain ends unless the page names a cause, and INFO then says that it waits.
    fn unfinished_drain_has_a_cause(&self) -> Verdict {
        let (last, oracle) = (self.last(), self.oracle(false));
        let staying = Vec::from_iter(self.members(last).filter(|node| !node.leaves));
        let leaders = staying.iter().filter(|node| !node.never_leads).count();
        let cannot_write = |id: &u64| {
            self.nodes[last.shards[id].primary].is_dead || oracle.of(&self.holders(last, *id))[WRITES] == 0
        };
        // The data need more shards than the nodes that stay can fill, and the node that was to stand in has gone.
        let needs_stand_in =
            self.was_interrupted && self.case.shards_min > (staying.len() / oracle.copies).max(1);
        let has_cause = self.lacks_memory
            || needs_stand_in
            || staying.len() <= self.case.min_replicas.unwrap_or(0)
            || leaders == 0
            || self.nodes.iter().any(|node| node.is_dead && !node.leaves)
            || self.members(last).any(|node| node.never_syncs)
            || last.full_shards().iter().any(cannot_write)
            || self.nodes.iter().any(|node| node.is_cache != self.nodes[0].is_cache);
        demand(has_cause, || "the drain does not end".into())?;
        demand(self.lacks_memory || self.shows_wait, || "the drain waits in silence".into())
    }

    /// Without `--force`, no slot is less protected than it was, in any respect and at any time.
    fn accepted_drain_costs_nothing(&self) -> Verdict {
        let (oracle, first) = (self.oracle(true), self.first());
        // Spares that a cluster had before may begin a shard afterwards.
        let is_synced =
            |state: &ClusterState| state.shards.values().all(|shard| shard.members == shard.in_sync);
        let is_over = |state: &ClusterState| {
            let has_grown = state.shards.keys().any(|id| !first.shards.contains_key(id));
            (is_synced(state) || has_grown) && self.members(state).all(|node| !node.leaves)
        };
        let end = self.states.iter().position(is_over).unwrap_or(self.states.len() - 1);
        for (step, state) in self.states[..=end].iter().enumerate().filter(|_| self.was_accepted) {
            for (from, to) in BTreeSet::from_iter(first.owners.iter().zip(&state.owners)) {
                let holders = self.holders(state, *to);
                let (had, mut has) =
                    (oracle.really_of(&self.holders(first, *from)), oracle.really_of(&holders));
                // A shard may pass through three copies, which raises `min-replicas-to-write auto`.
                if step < end || !is_synced(state) {
                    has[SURVIVES_ZONE] = oracle.with_auto(&holders, 0)[SURVIVES_ZONE];
                }
                demand(covers(has, had), || {
                    format!("an accepted drain takes slots from {had:?} to {has:?} in step {step}")
                })?;
            }
        }
        Ok(())
    }

    /// No slot moves twice, and only those that a shard has too many.
    fn fewest_slots_move(&self) -> Verdict {
        let (first, last) = (self.first(), self.last());
        let moved = |pair: &[ClusterState]| {
            pair[0].owners.iter().zip(&pair[1].owners).filter(|(from, to)| from != to).count()
        };
        let moves: usize = self.states.windows(2).map(moved).sum();
        let too_many = |id| first.slots_of(id).saturating_sub(last.slots_of(id));
        let least: usize = first.full_shards().into_iter().map(too_many).sum();
        // Shards that lack copies can take no slots, so a drain may have to end more of them than it has planned.
        let has_disks = self.nodes.iter().any(|node| !node.is_cache);
        let measure = if has_disks { STORED } else { COPIES };
        let lacks_copies =
            |id| self.oracle(false).of(&self.holders(first, id))[measure] < self.oracle(false).copies;
        let is_short = self.drains() && first.full_shards().into_iter().any(lacks_copies);
        // A replica that turns out never to sync is a change of the nodes.
        let has_changed = self.nodes.iter().any(|node| node.never_syncs);
        let may_choose_again = is_short || has_changed;
        demand(moves == least || may_choose_again, || {
            format!("{moves} slots have moved, where {least} would do")
        })?;
        let counts = Vec::from_iter(last.full_shards().into_iter().map(|id| last.slots_of(id)));
        let is_even = counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 2;
        demand(moves == 0 || is_even || !self.is_plain() || !self.case.rebalances || self.shows_wait, || {
            format!("the slots end as {counts:?}")
        })
    }

    /// Among nodes that are all alike, no more copy their data than the final sizes of the shards need. Otherwise a chain may take up to four.
    fn few_copies_move(&self) -> Verdict {
        let last = self.last();
        let first_home = |node: usize| self.states.iter().find_map(|state| state.home_of(node));
        let moved = |pair: &[ClusterState]| {
            let has_moved = |node: &usize| {
                pair[0].home_of(*node).zip(pair[1].home_of(*node)).is_some_and(|(from, to)| from != to)
            };
            (0..self.nodes.len()).filter(has_moved).count()
        };
        let moves: usize = self.states.windows(2).map(moved).sum();
        let mut least = 0;
        for (id, shard) in &last.shards {
            let mut own = Vec::from_iter((0..self.nodes.len()).filter(|node| first_home(*node) == Some(*id)));
            for node in &shard.members {
                let is_alike = |other: &usize| self.nodes[*other] == self.nodes[*node];
                match own.iter().position(is_alike) {
                    Some(at) => drop(own.swap_remove(at)),
                    None => least += 1,
                }
            }
        }
        // A shard that lacks writes or copies during a drain borrows leaving nodes.
        let leaving = self.nodes.iter().filter(|node| node.leaves).count();
        // A new shard may end again because of those.
        let surprises =
            usize::from(self.was_interrupted) + self.nodes.iter().filter(|node| node.never_syncs).count();
        let most = if self.is_regular() && self.has_one_zone() {
            least
        } else {
            4 * least + leaving + 2 * self.oracle(false).copies.max(2) * surprises
        };
        demand(moves <= most, || format!("{moves} copies have moved, where {least} would do"))
    }

    /// No moves of spares lead to a better layout, a lack is named, and spares that fill a shard begin one.
    fn spares_are_used(&self) -> Verdict {
        let (last, copies) = (self.last(), self.case.copies.max(self.case.min_replicas.unwrap_or(0) + 1));
        let zones = BTreeSet::from_iter(self.members(last).map(|node| node.zone)).len();
        let oracle = SurvivalOracle { copies, zones, min_replicas: self.case.min_replicas };
        let shards = last.full_shards();
        let is_lost = |id: &u64| self.nodes[last.shards[id].primary].is_dead;
        if self.case.is_manual
            || self.nodes.iter().any(|node| node.is_pinned)
            || shards.iter().any(is_lost)
            || self.case.shards.len() < 2
        {
            return Ok(());
        }
        let layout = Vec::from_iter(shards.iter().map(|id| self.holders(last, *id)));
        let (nodes, is_whole) =
            (layout.concat(), self.members(last).all(|node| !node.is_dead && !node.never_syncs));
        let is_uniform =
            self.has_one_zone() && self.nodes.iter().all(|node| !node.never_leads && !node.is_cache);
        let working = self.members(last).filter(|node| !node.is_dead && !node.never_syncs).count();
        // With `min-replicas-to-write auto`, a primary whose shard would keep three members needs its last working replica, even for one copy.
        let needs_its_spare = |id: &&u64| {
            let is_raised = self.case.min_replicas.is_none() && last.shards[*id].members.len() > 3;
            is_raised && oracle.copies == 1 && self.holders(last, **id).len() == 2
        };
        let free = working - shards.iter().filter(needs_its_spare).count();
        let must_grow = is_uniform && self.case.rebalances && free >= (shards.len() + 1) * oracle.copies;
        demand(!must_grow, || "spares fill a shard, but none begins".into())?;
        let end: Survival = layout.iter().map(|nodes| oracle.of(nodes)).reduce(common).unwrap();
        if nodes.len() > 9 || end >= oracle.best(&nodes, &mut Vec::new(), shards.len()) {
            return Ok(());
        }
        demand(!is_whole || self.shows_shortfall, || "a poor end is not named".into())?;
        // A primary moves only with `cluster-auto-rebalance`, and the check of an entry may wait for a dead node.
        let may_be_held = !self.case.rebalances || (!is_whole && self.shows_wait);
        let best = oracle.reachable(&layout);
        demand(may_be_held || end >= best, || format!("moves of spares lead to {best:?}, not {end:?}"))
    }
}
