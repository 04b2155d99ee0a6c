//! The improvement of a draft, chain by chain.
//!
//! The nodes take only the first step of a plan, and then derive it again. The middle of a chain may be worse than its beginning, and
//! the plan from there may choose another chain, even the way back. So a chain counts only if those later plans lead to a better layout
//! too. The cost falls with each such chain, which is why the steps end.

use super::MoveAim;
use super::cost::LayoutCost;
use super::draft::LayoutDraft;
use super::moves::{DraftMove, SearchLimits};
use super::search::CHAIN_MAX;

/// Tries of longer chains in one draft, after which only single moves are tried. The first steps, which are the ones that are taken, get
/// the whole search. A plan runs on the Raft leader's control thread.
const LONG_TRIES_MAX: usize = 6000;
/// Most first moves that are tried and lead nowhere.
const BARRED_MAX: usize = 6;

impl LayoutDraft {
    /// Applies the best chain until there is none. Those that only even things out are slow to find and are taken one by one.
    pub(super) fn improve(&mut self, limits: SearchLimits) {
        loop {
            let count = self.steps.len();
            match self.take_chain(limits) {
                Some(MoveAim::Evenness) if self.steps.len() > count => return,
                Some(_) => {}
                None => return,
            }
        }
    }

    /// Applies the best chain that the nodes would finish, and returns its aim.
    fn take_chain(&mut self, limits: SearchLimits) -> Option<MoveAim> {
        let length_max = if self.long_tries > LONG_TRIES_MAX { 1 } else { CHAIN_MAX };
        let mut barred = Vec::new();
        while barred.len() < BARRED_MAX {
            let (change, moves) = self.best_chain(limits, length_max, &barred)?;
            let (aim, first) = (change.aim().expect("only improvements are kept"), moves[0]);
            // The first move is a gain by itself then, and nodes that are new get their shards all at once.
            let is_sure = change.homeless < 0
                || moves.iter().all(|one| self.nodes[one.node].is_new)
                || (moves.len() == 1 && (length_max == 1 || self.handover_for(first).is_none()));
            if is_sure {
                moves.into_iter().for_each(|one| self.carry_out(one, aim));
                return Some(aim);
            }
            if let Some(end) = self.followed((change, moves), limits).filter(|end| end.cost() < self.cost()) {
                *self = end;
                return Some(aim);
            }
            barred.push(first);
        }
        None
    }

    /// Returns the layout that the nodes reach if they begin a chain and plan again after each step, unless they go on for too long.
    fn followed(&self, mut chain: (LayoutCost, Vec<DraftMove>), limits: SearchLimits) -> Option<Self> {
        let mut draft = self.clone();
        // Each move may need a handover.
        for _ in 0..2 * CHAIN_MAX {
            let (aim, first) = (chain.0.aim().expect("only improvements are kept"), chain.1[0]);
            if let Some(shard) = draft.handover_for(first) {
                draft.replace_primary(shard, aim);
            } else {
                draft.carry_out(first, aim);
                if chain.1.len() == 1 {
                    return Some(draft);
                }
            }
            let Some(next) = draft.best_chain(limits, CHAIN_MAX, &[]) else { return Some(draft) };
            chain = next;
        }
        None
    }

    /// Returns the shard that needs another primary before this move, unless that shard ends.
    fn handover_for(&self, DraftMove { node, from, .. }: DraftMove) -> Option<usize> {
        from.filter(|from| self.shards[*from].primary == Some(node) && !self.shards[*from].ends)
    }

    /// Returns the cost of the whole layout.
    fn cost(&self) -> LayoutCost {
        let placed = self
            .shards
            .iter()
            .enumerate()
            .flat_map(|(at, shard)| shard.live.iter().map(move |node| (*node, at)));
        let homeless =
            self.unplaced.len() + placed.filter(|(node, at)| self.is_homeless(*node, Some(*at))).count();
        let (none, moves_slots) = (LayoutCost::default(), self.sources().next().is_some());
        self.shards.iter().fold(LayoutCost { homeless: homeless as i64, ..none }, |sum, shard| {
            sum.changed(none, self.cost_of(shard, moves_slots))
        })
    }
}
