//! The search for the best improvement of a draft.
//!
//! An improvement is a chain: a node that its shard can spare goes to another shard, which may then spare one of its own, and so on.

use super::MoveAim;
use super::cost::LayoutCost;
use super::draft::LayoutDraft;
use super::moves::{DraftMove, SearchLimits};
use super::protection::{MEASURES, Protection};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Chains of one length that are followed among those that can end alike. That keeps a search linear in the number of shards.
const ALIKE_MAX: usize = 3;
/// Chains of one length times shards that are tried at most, and the chains that are tried in any case.
const TRIES_MAX: usize = 600;
const WIDTH_MIN: usize = 12;
/// Most moves in a chain. The enumeration of small clusters finds no use for more.
pub(super) const CHAIN_MAX: usize = 4;

/// A chain whose last node has left its shard and has no other yet.
#[derive(Debug, Clone)]
struct OpenChain {
    moves: Vec<DraftMove>,
    node: usize,
    from: Option<usize>,
    change: LayoutCost,
    /// A digest of the kinds of nodes in the first shard that the chain has made worse, and so may have to return to.
    debtor: Option<u64>,
}

/// The rank of a complete chain; the least is the best. Among equal results it has the fewest syncs and handovers, needs no wait and no
/// pinned node, and moves the newest nodes.
type ChainRank = (LayoutCost, usize, usize, Reverse<usize>);

impl LayoutDraft {
    /// True if a node needs another shard.
    pub(super) fn is_homeless(&self, node: usize, from: Option<usize>) -> bool {
        from.map(|from| &self.shards[from])
            .is_none_or(|shard| shard.ends && shard.slots == 0 && self.nodes[node].kind.stays)
    }

    /// Returns the chains that have only taken one node out of its shard.
    fn beginnings(&mut self, limits: SearchLimits, moves_slots: bool) -> Vec<OpenChain> {
        let change = LayoutCost { homeless: -1, ..LayoutCost::default() };
        let unplaced =
            |node: &usize| OpenChain { moves: Vec::new(), node: *node, from: None, change, debtor: None };
        let mut chains = Vec::from_iter(self.unplaced.iter().rev().map(unplaced));
        let has_work = chains.is_empty() && self.has_work(limits, moves_slots);
        for from in 0..self.shards.len() {
            for node in self.shards[from].live.clone() {
                let is_homeless = self.is_homeless(node, Some(from));
                if is_homeless || has_work {
                    let change = if is_homeless { change } else { LayoutCost::default() };
                    let start = OpenChain { moves: Vec::new(), node, from: None, change, debtor: None };
                    chains.extend(self.take_out(&start, (node, from), limits, moves_slots));
                }
            }
        }
        if chains.iter().any(|chain| chain.change.homeless < 0) {
            chains.retain(|chain| chain.change.homeless < 0);
        }
        chains
    }

    /// False if no move of a node that has its shard is wanted.
    fn has_work(&self, limits: SearchLimits, moves_slots: bool) -> bool {
        if moves_slots {
            // The nodes of the shards that end will fill the others, which only have to be ready for the slots.
            let offered = self.kept().map(|to| self.offered(to)).fold(self.scale.full, Protection::common);
            return !offered.takes_writes || self.sources().any(|from| !offered.covers(self.present(from)));
        }
        let stores = self.staying().any(|node| node.kind.stores);
        let full = Protection { stored: if stores { self.scale.full.stored } else { 0 }, ..self.scale.full };
        let sizes = self.kept().map(|shard| shard.live.len());
        let is_uneven = sizes.clone().max() > sizes.min().map(|least| least + 1)
            || (full.zones > 1 && self.kept().any(|shard| self.cost_of(shard, false).unevenness[1] > 0));
        (is_uneven && limits.aim == Some(MoveAim::Evenness))
            || self.kept().any(|shard| !self.lasting(shard).covers(full))
    }

    /// Returns the number of reasons to prefer another node's move.
    fn trouble(&self, node: usize, from: Option<usize>) -> usize {
        let own = self.nodes[node];
        let Some(shard) = from.filter(|_| !own.is_new).map(|from| &self.shards[from]) else { return 0 };
        let waits = shard.live.iter().any(|other| !self.nodes[*other].is_in_sync);
        [true, shard.primary == Some(node), own.is_pinned, !own.kind.stays, waits]
            .into_iter()
            .filter(|is| *is)
            .count()
    }

    /// Returns `chain` with a node taken out of a shard, if it may leave.
    fn take_out(
        &mut self,
        chain: &OpenChain,
        (node, from): (usize, usize),
        limits: SearchLimits,
        moves_slots: bool,
    ) -> Option<OpenChain> {
        if !self.may_leave(node, &self.shards[from], limits) {
            return None;
        }
        let old = self.cost_of(&self.shards[from], moves_slots);
        self.shards[from].live.retain(|other| *other != node);
        let change = chain.change.changed(old, self.cost_of(&self.shards[from], moves_slots));
        let is_worse = change.protects_less(LayoutCost::default());
        let digest =
            |node: &usize| BuildHasherDefault::<DefaultHasher>::new().hash_one(self.nodes[*node].kind);
        let debtor = chain.debtor.or_else(|| {
            is_worse.then(|| self.shards[from].live.iter().map(digest).fold(0, u64::wrapping_add))
        });
        self.shards[from].live.push(node);
        Some(OpenChain { moves: chain.moves.clone(), node, from: Some(from), change, debtor })
    }

    /// Returns the best chain of up to `length_max` moves that begins with none of the `barred` ones, and its change of the cost.
    pub(super) fn best_chain(
        &mut self,
        limits: SearchLimits,
        length_max: usize,
        barred: &[DraftMove],
    ) -> Option<(LayoutCost, Vec<DraftMove>)> {
        let moves_slots = self.sources().next().is_some();
        let (mut open, mut best) =
            (self.beginnings(limits, moves_slots), None::<(ChainRank, Vec<DraftMove>)>);
        for length in 1..=length_max {
            self.narrow(&mut open);
            let mut arrived = Vec::new();
            for chain in &open {
                let arrivals = self.arrivals(chain, moves_slots).into_iter();
                for (change, last) in arrivals.filter(|(_, last)| length > 1 || !barred.contains(last)) {
                    let is_wanted = match change.aim() {
                        _ if change.homeless < 0 => true,
                        _ if moves_slots => change.present < [0; MEASURES],
                        aim => aim.is_some_and(|aim| Some(aim) >= limits.aim),
                    };
                    arrived.push((chain, change, last));
                    if is_wanted && best.as_ref().is_none_or(|(best, _)| change <= best.0) {
                        let moves = [&chain.moves[..], &[last]].concat();
                        let trouble = moves.iter().map(|one| self.trouble(one.node, one.from)).sum();
                        let rank = (change, length, trouble, Reverse(moves[0].node));
                        if best.as_ref().is_none_or(|(best, _)| rank < *best)
                            && self.keeps_protection(&moves, change)
                        {
                            best = Some((rank, moves));
                        }
                    }
                }
            }
            self.long_tries += if length > 1 { arrived.len() } else { 0 };
            let is_settled =
                |(_, moves): &(ChainRank, Vec<DraftMove>)| length == 1 && self.is_plain_gain(moves[0]);
            if length == length_max || best.as_ref().is_some_and(is_settled) {
                break;
            }
            let longer = arrived.into_iter().flat_map(|(chain, change, last)| {
                let moves = [&chain.moves[..], &[last]].concat();
                self.continuations(&OpenChain { moves, change, ..*chain }, limits, moves_slots)
            });
            open = longer.collect();
        }
        best.map(|((change, ..), moves)| (change, moves))
    }

    /// Keeps the best few of the chains that can end alike.
    fn narrow(&self, chains: &mut Vec<OpenChain>) {
        chains.sort_by_cached_key(|chain| {
            (chain.change, self.trouble(chain.node, chain.from), Reverse(chain.node))
        });
        let (mut counts, mut ranked) = (BTreeMap::new(), Vec::new());
        for chain in chains.drain(..) {
            let count = counts.entry((self.nodes[chain.node].kind, chain.debtor)).or_insert(0);
            *count += 1;
            ranked.extend((*count <= ALIKE_MAX).then_some((*count, chain)));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        chains.extend(
            ranked
                .into_iter()
                .take((TRIES_MAX / self.shards.len().max(1)).max(WIDTH_MIN))
                .map(|(_, chain)| chain),
        );
    }

    /// True if a move costs its source nothing and uses up no spare that a longer chain could put to better use.
    fn is_plain_gain(&self, DraftMove { node, from, to }: DraftMove) -> bool {
        let target = &self.shards[to];
        let nodes = target.live.iter().chain([&node]).map(|node| self.nodes[*node].kind);
        let (before, full) = (self.lasting(target), self.scale.full);
        let after = self.scale.measure(nodes.filter(|kind| kind.stays));
        let suits = after.zones == after.copies.min(full.zones)
            && after.leaders == after.copies.min(full.leaders)
            && (after.survives_zone == full.survives_zone || after.copies < full.copies);
        // In a drain this may be the way back from the middle of a chain.
        let is_free = self.is_homeless(node, from)
            || from.map(|from| &self.shards[from]).is_some_and(|source| {
                let left = self.measure(source, |other| other.id != self.nodes[node].id);
                after != before
                    && left.covers(self.present(source))
                    && self.nodes.iter().all(|node| node.kind.stays)
            });
        is_free && after.covers(before) && (suits || before.copies == full.copies)
    }

    /// Returns each move that the last node of a chain can make, with the change of the whole chain.
    fn arrivals(&mut self, chain: &OpenChain, moves_slots: bool) -> Vec<(LayoutCost, DraftMove)> {
        let (node, from, mut arrivals) = (chain.node, chain.from, Vec::new());
        self.advance(&chain.moves);
        for to in (0..self.shards.len()).filter(|to| Some(*to) != from) {
            if self.may_enter(node, &self.shards[to]) {
                let old = self.cost_of(&self.shards[to], moves_slots);
                self.shards[to].live.push(node);
                let change = chain.change.changed(old, self.cost_of(&self.shards[to], moves_slots));
                self.shards[to].live.pop();
                arrivals.push((change, DraftMove { node, from, to }));
            }
        }
        self.take_back(&chain.moves);
        arrivals
    }

    /// Returns the chains in which the shard that a node has just reached gives up another.
    fn continuations(
        &mut self,
        chain: &OpenChain,
        limits: SearchLimits,
        moves_slots: bool,
    ) -> Vec<OpenChain> {
        let DraftMove { node, to, .. } = *chain.moves.last().expect("the node has arrived");
        self.advance(&chain.moves);
        let mut others = self.shards[to].live.clone();
        others.retain(|other| {
            self.nodes[*other].kind != self.nodes[node].kind
                && chain.moves.iter().all(|one| one.node != *other)
        });
        let longer = others
            .into_iter()
            .filter_map(|other| self.take_out(chain, (other, to), limits, moves_slots))
            .collect();
        self.take_back(&chain.moves);
        longer
    }

    fn advance(&mut self, moves: &[DraftMove]) {
        moves.iter().for_each(|one| self.shift(one.node, one.from, Some(one.to)));
    }

    fn take_back(&mut self, moves: &[DraftMove]) {
        moves.iter().rev().for_each(|one| self.shift(one.node, Some(one.to), one.from));
    }

    /// True if no move of a chain leaves a shard worse off than both before the chain and after it. A shard gives up only what matters less than
    /// the gain of another.
    fn keeps_protection(&mut self, moves: &[DraftMove], change: LayoutCost) -> bool {
        let touched = Vec::from_iter(moves.iter().flat_map(|one| one.from.into_iter().chain([one.to])));
        let measure =
            |draft: &Self| Vec::from_iter(touched.iter().map(|at| draft.present(&draft.shards[*at])));
        let before = measure(self);
        let mut lowest = before.clone();
        let lasting = Vec::from_iter(touched.iter().map(|at| self.lasting(&self.shards[*at])));
        for one in moves {
            self.shift(one.node, one.from, Some(one.to));
            // Nodes without a shard go straight to their last one.
            if !self.nodes[one.node].is_new {
                lowest.iter_mut().zip(measure(self)).for_each(|(lowest, now)| *lowest = lowest.common(now));
            }
        }
        let keeps =
            touched.iter().zip(before).zip(lowest).zip(lasting).all(|(((at, before), lowest), lasting)| {
                let (after, has_slots) = (self.lasting(&self.shards[*at]), self.shards[*at].slots > 0);
                !has_slots
                    || (lowest.covers(change.kept_meanwhile(before.common(after)))
                        && lowest.copies >= change.untouchable(before).copies
                        && after.covers(change.untouchable(lasting)))
            });
        self.take_back(moves);
        keeps
    }
}
