//! The search for the next move of a replica.
//!
//! An improvement is a chain: a node that its shard can spare goes to another shard, which can then spare one of its own, and so on. For
//! example, take shards of two copies whose nodes are in the zones `aab`, `bc` and `aa`. The spare `a` is of no use to `aa`. So it goes
//! to `bc`, which then gives its `b` to `aa`.
//!
//! Only the first move of the best chain is made, and then the search begins again, exactly as the nodes do it. The rest of that chain
//! is still possible then. So each search finds a better end than the one before, or the same end by a shorter chain, and the moves end.

use super::MoveAim;
use super::cost::{Deficits, LayoutCost};
use super::draft::LayoutDraft;
use super::moves::{DraftMove, SearchLimits};
use super::protection::{COPY_MEASURES, MEASURES, NodeKind, Protection};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Most moves in a chain. The enumeration of small clusters finds no use for more.
const CHAIN_MAX: usize = 4;
/// Most shards from which a search takes nodes that are alike. That keeps it linear in the number of shards.
const ALIKE_MAX: usize = 3;
/// Tries of longer chains in one draft, after which only single moves are tried. The first steps, which are the ones that are taken, get
/// the whole search. A plan runs on the Raft leader's control thread.
const LONG_TRIES_MAX: usize = 20_000;

/// Moves, and their change of the cost.
#[derive(Debug, Clone, Default)]
struct Chain {
    moves: Vec<DraftMove>,
    change: LayoutCost,
}

/// A chain whose last node has left its shard and has no other yet.
#[derive(Debug)]
struct OpenChain {
    chain: Chain,
    node: usize,
    from: Option<usize>,
    /// True if its shard loses protection. It does that only if the shard that gets the node gains something as important, and more.
    is_sacrifice: bool,
}

/// For each kind of node and each change of the deficits, the shards from which a search has taken such a node.
type TakenNodes = BTreeMap<(NodeKind, Deficits, bool), Vec<Option<usize>>>;

impl LayoutDraft {
    /// Makes moves until none improves the layout. Those that only even things out are taken one by one, after a long calm.
    pub(super) fn improve(&mut self, limits: SearchLimits) {
        for _ in 0..CHAIN_MAX * self.nodes.len() {
            let Some(Chain { moves, change }) = self.best_chain(limits) else { return };
            let (aim, steps) = (change.aim().expect("only improvements are kept"), self.steps.len());
            self.carry_out(moves[0], aim);
            if aim == MoveAim::Evenness && self.steps.len() > steps {
                return;
            }
        }
    }

    /// Returns the chain that leaves the fewest deficits. Among equal ones it is the shortest, takes a node that its shard can spare, has the
    /// fewest handovers and waits, and moves the newest node.
    fn best_chain(&mut self, limits: SearchLimits) -> Option<Chain> {
        let (mut open, mut taken) = (self.beginnings(limits), TakenNodes::new());
        let mut best: Option<Chain> = None;
        for length in 1..=CHAIN_MAX {
            self.drop_alike(&mut open, &mut taken);
            let arrived = Vec::from_iter(open.iter().flat_map(|chain| self.arrivals(chain)));
            let wanted = arrived.iter().filter(|chain| self.is_wanted(chain, limits));
            best = best.iter().chain(wanted).min_by_key(|chain| self.rank(chain)).cloned();
            self.long_tries += if length > 1 { arrived.len() } else { 0 };
            if self.long_tries > LONG_TRIES_MAX || best.as_ref().is_some_and(|best| self.is_plain_gain(best))
            {
                break;
            }
            open = arrived.iter().flat_map(|chain| self.continuations(chain, limits)).collect();
        }
        best
    }

    fn rank(&self, Chain { moves, change }: &Chain) -> impl Ord + use<> {
        let trouble: usize = moves.iter().map(|one| self.trouble(one.node, one.from)).sum();
        let is_sacrifice =
            moves[0].from.is_some_and(|from| !self.can_spare(moves[0].node, &self.shards[from]));
        (change.deficits, moves.len(), *change, is_sacrifice, trouble, Reverse(moves[0].node))
    }

    /// True if a chain achieves something for which the limits let nodes move. Only a lack of protection is worth several moves.
    fn is_wanted(&self, Chain { moves, change }: &Chain, limits: SearchLimits) -> bool {
        if change.deficits.homeless < 0 {
            true
        } else if self.moves_slots() {
            change.deficits.present < [0; MEASURES]
        } else {
            change.aim().is_some_and(|aim| Some(aim) >= limits.aim)
                && (moves.len() == 1 || change.deficits < Deficits::default())
        }
    }

    /// Returns the chains that have only taken one node out of its shard. Nodes without a shard come before all others.
    fn beginnings(&mut self, limits: SearchLimits) -> Vec<OpenChain> {
        let mut housing = Chain::default();
        housing.change.deficits.homeless = -1;
        let mut open = Vec::new();
        for &node in &self.unplaced {
            open.push(OpenChain { chain: housing.clone(), node, from: None, is_sacrifice: false });
        }
        open.extend(self.take_each_out(&housing, true, limits));
        if open.is_empty() && self.has_work(limits) {
            return self.take_each_out(&Chain::default(), false, limits);
        }
        open
    }

    /// Returns `chain` with each node taken out that stays in a shard which has ended, or with each of the others.
    fn take_each_out(&mut self, chain: &Chain, are_homeless: bool, limits: SearchLimits) -> Vec<OpenChain> {
        let mut open = Vec::new();
        for from in 0..self.shards.len() {
            let has_ended = self.shards[from].ends && self.shards[from].slots == 0;
            for node in self.shards[from].live.clone() {
                if (has_ended && self.nodes[node].kind.stays) == are_homeless {
                    open.extend(self.take_out(chain, (node, from), limits));
                }
            }
        }
        open
    }

    /// False if no move of a node that has its shard is wanted.
    fn has_work(&self, limits: SearchLimits) -> bool {
        if self.moves_slots() {
            // The nodes of the shards that end will fill the others, which only have to be ready for the slots.
            let offered = self.kept().map(|to| self.offered(to)).fold(self.scale.full, Protection::common);
            return !offered.takes_writes || self.sources().any(|from| !offered.covers(self.present(from)));
        }
        let (costs, sizes) =
            (self.kept().map(|shard| self.cost_of(shard, false)), self.kept().map(|shard| shard.live.len()));
        let is_uneven = sizes.clone().max() > sizes.min().map(|least| least + 1)
            || (self.scale.full.zones > 1 && costs.clone().any(|cost| cost.unevenness[1] > 0));
        (is_uneven && limits.aim == Some(MoveAim::Evenness))
            || costs.clone().any(|cost| cost.first_measure() < MEASURES || cost.harmful_spares > 0)
    }

    /// Returns the number of reasons to prefer another node's move.
    fn trouble(&self, node: usize, from: Option<usize>) -> usize {
        let own = self.nodes[node];
        let Some(shard) = from.filter(|_| !own.is_new).map(|from| &self.shards[from]) else { return 0 };
        let waits = shard.live.iter().any(|other| !self.nodes[*other].is_in_sync);
        let reasons = [shard.primary == Some(node), own.is_pinned, !own.kind.stays, waits];
        1 + reasons.into_iter().filter(|holds| *holds).count()
    }

    /// Returns `chain` with a node taken out of a shard, if it may leave. The draft has the moves of the chain.
    fn take_out(&mut self, chain: &Chain, place: (usize, usize), limits: SearchLimits) -> Option<OpenChain> {
        let (node, from) = place;
        if !self.may_leave(node, &self.shards[from], limits) {
            return None;
        }
        let (is_sacrifice, moves_slots) = (!self.can_spare(node, &self.shards[from]), self.moves_slots());
        let old = self.cost_of(&self.shards[from], moves_slots);
        self.shards[from].live.retain(|other| *other != node);
        let change = chain.change.changed(old, self.cost_of(&self.shards[from], moves_slots));
        self.shards[from].live.push(node);
        let (is_first, chain) = (chain.moves.is_empty(), Chain { moves: chain.moves.clone(), change });
        (is_first || !is_sacrifice).then_some(OpenChain { chain, node, from: Some(from), is_sacrifice })
    }

    /// Keeps the best few of the chains that can end alike.
    fn drop_alike(&self, open: &mut Vec<OpenChain>, taken: &mut TakenNodes) {
        open.sort_by_cached_key(|one| {
            (one.chain.change, self.trouble(one.node, one.from), Reverse(one.node))
        });
        open.retain(|one| {
            let class = (self.nodes[one.node].kind, one.chain.change.deficits, one.is_sacrifice);
            let shards = taken.entry(class).or_default();
            let is_kept = shards.len() < ALIKE_MAX && !shards.contains(&one.from);
            shards.extend(is_kept.then_some(one.from));
            is_kept
        });
    }

    /// True if a chain is one move that gives a shard all that one more node can, so that no longer chain is worth a look.
    fn is_plain_gain(&self, Chain { moves, change }: &Chain) -> bool {
        let [DraftMove { node, to, .. }] = moves[..] else { return false };
        let kinds = self.kinds(&self.shards[to]).chain([self.nodes[node].kind]);
        let (after, full) = (self.scale.measure(kinds.filter(|kind| kind.stays)), self.scale.full);
        let suits = after.zones == after.copies.min(full.zones)
            && after.leaders == after.copies.min(full.leaders)
            && (after.survives_zone == full.survives_zone || after.copies < full.copies);
        // In a drain, a gain may be the way back from the middle of a chain.
        let is_sure = change.deficits.homeless < 0 || self.nodes.iter().all(|node| node.kind.stays);
        suits && is_sure && change.first_measure() < MEASURES
    }

    /// Returns the chains in which the last node of an open one has reached a shard.
    fn arrivals(&mut self, OpenChain { chain, node, from, is_sacrifice }: &OpenChain) -> Vec<Chain> {
        let (moves_slots, mut arrivals) = (self.moves_slots(), Vec::new());
        self.advance(&chain.moves);
        for to in 0..self.shards.len() {
            if Some(to) == *from || !self.may_enter(*node, &self.shards[to]) {
                continue;
            }
            let old = self.cost_of(&self.shards[to], moves_slots);
            self.shards[to].live.push(*node);
            let new = self.cost_of(&self.shards[to], moves_slots);
            self.shards[to].live.pop();
            let (gain, change) = (LayoutCost::default().changed(old, new), chain.change.changed(old, new));
            // A lack of copies is not passed from one shard to another for the sake of something less important, such as zones.
            let loss = chain.change.first_measure();
            let weighed = if loss < COPY_MEASURES { change } else { gain };
            let is_worth_it = change.deficits < Deficits::default() && weighed.first_measure() <= loss;
            if !is_sacrifice || is_worth_it {
                let moves = [&chain.moves[..], &[DraftMove { node: *node, from: *from, to }]].concat();
                arrivals.push(Chain { moves, change });
            }
        }
        self.take_back(&chain.moves);
        arrivals
    }

    /// Returns the chains in which the shard that a node has just reached gives up a node of another kind.
    fn continuations(&mut self, chain: &Chain, limits: SearchLimits) -> Vec<OpenChain> {
        let DraftMove { node, to, .. } = *chain.moves.last().expect("the node has arrived");
        self.advance(&chain.moves);
        let mut others = self.shards[to].live.clone();
        // If the chain has moved this shard's primary, any of the others may have taken over, and could then not leave.
        if self.shards[to].primary.is_some_and(|primary| !others.contains(&primary)) {
            others.clear();
        }
        others.retain(|other| self.nodes[*other].kind != self.nodes[node].kind);
        others.retain(|other| chain.moves.iter().all(|one| one.node != *other));
        let open = others.into_iter().filter_map(|other| self.take_out(chain, (other, to), limits)).collect();
        self.take_back(&chain.moves);
        open
    }

    fn advance(&mut self, moves: &[DraftMove]) {
        moves.iter().for_each(|one| self.shift(one.node, one.from, Some(one.to)));
    }

    fn take_back(&mut self, moves: &[DraftMove]) {
        moves.iter().rev().for_each(|one| self.shift(one.node, Some(one.to), one.from));
    }
}
