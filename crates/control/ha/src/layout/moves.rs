//! The moves of replicas that are allowed in a draft, and the steps that each takes.

use super::draft::{DraftNode, DraftShard, LayoutDraft};
use super::protection::Protection;
use super::{LayoutStep, MoveAim};

/// The moves that a search may make.
#[derive(Debug, Clone, Copy)]
pub(super) struct SearchLimits {
    /// The least aim for which a node moves. With `None` only those without a shard do.
    pub(super) aim: Option<MoveAim>,
    /// True if a primary may hand over in order to move.
    pub(super) hands_over: bool,
    /// True if what an operator has placed stays.
    pub(super) keeps_pins: bool,
}

/// The move of a node between two shards, all by their indexes. A node without a shard comes from `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DraftMove {
    pub(super) node: usize,
    pub(super) from: Option<usize>,
    pub(super) to: usize,
}

impl LayoutDraft {
    /// True if the check of automatic steps lets a node leave its shard, and the limits do.
    pub(super) fn may_leave(&self, node: usize, shard: &DraftShard, limits: SearchLimits) -> bool {
        let DraftNode { id, is_new, is_pinned, .. } = self.nodes[node];
        if is_new {
            return shard.primary != Some(node);
        }
        if limits.aim.is_none() || (is_pinned && limits.keeps_pins) {
            return false;
        }
        if shard.ends && shard.slots == 0 {
            // The others need their primary until they have gone.
            let is_free =
                |other: &usize| *other == node || !(self.nodes[*other].kind.stays || limits.keeps_pins);
            let is_pinned = |other: &usize| limits.keeps_pins && self.nodes[*other].is_pinned;
            return shard.primary != Some(node)
                || (shard.live.iter().all(is_free) && !shard.dead.iter().any(is_pinned));
        }
        if shard.live.len() <= self.copies_min || shard.primary.is_none() || self.needs_last_replica(shard) {
            return false;
        }
        let may_hand_over = || {
            let is_chosen = limits.keeps_pins && self.topology.pins.primaries.contains(&id);
            limits.hands_over
                && !is_chosen
                && !self.successors(shard, |other| self.may_take_over(shard, other)).is_empty()
        };
        let (before, after) = (self.present(shard), self.measure(shard, |other| other.id != id));
        let least = self.copies_min;
        // While slots have yet to move, any shard may still turn out to be one that ends.
        let needed = match self.moves_slots() {
            true => before,
            false => before.common(Protection {
                copies: least,
                leaders: least,
                stored: least,
                takes_writes: true,
                ..Protection::default()
            }),
        };
        after.covers(needed) && (shard.primary != Some(node) || may_hand_over())
    }

    /// True if a shard has one live replica, and would refuse writes without it. Dead members count for `min-replicas-to-write auto`. For
    /// example, a primary with two dead replicas needs its third, even if shards are to have only one copy.
    fn needs_last_replica(&self, shard: &DraftShard) -> bool {
        let counted = self.members(shard).filter(|node| !self.topology.uncounted.contains(&node.id));
        shard.slots > 0 && shard.live.len() == 2 && self.scale.min_replicas.is_none() && counted.count() > 3
    }

    /// True if a shard is as well protected without a node. One that has no slots has nothing to protect.
    pub(super) fn can_spare(&self, node: usize, shard: &DraftShard) -> bool {
        let id = self.nodes[node].id;
        shard.slots == 0 || self.measure(shard, |other| other.id != id).covers(self.present(shard))
    }

    /// True if a node can become the primary so that the present one can move.
    fn may_take_over(&self, shard: &DraftShard, node: &DraftNode) -> bool {
        (node.kind.stays || shard.slots == 0) && !self.topology.wrong_clocks.contains(&node.id)
    }

    /// True if a node may go to a shard.
    pub(super) fn may_enter(&self, node: usize, shard: &DraftShard) -> bool {
        let DraftNode { kind, is_new, .. } = self.nodes[node];
        let has_primary =
            shard.primary.is_some() || (shard.is_new && (kind.may_lead || !shard.live.is_empty()));
        // Only a newcomer goes to a shard whose primary is dead, because an operator may give that one up.
        !shard.ends && (has_primary || (is_new && shard.slots > 0))
    }

    /// Changes a node's shard, and nothing else.
    pub(super) fn shift(&mut self, node: usize, from: Option<usize>, to: Option<usize>) {
        from.map_or(&mut self.unplaced, |from| &mut self.shards[from].live).retain(|other| *other != node);
        to.map_or(&mut self.unplaced, |to| &mut self.shards[to].live).push(node);
    }

    /// Makes a move, and records the steps that it takes.
    pub(super) fn carry_out(&mut self, DraftMove { node, from, to }: DraftMove, aim: MoveAim) {
        self.has_sacrifice |=
            !self.nodes[node].is_new && from.is_some_and(|from| !self.can_spare(node, &self.shards[from]));
        if let Some(from) = from.filter(|from| self.shards[*from].primary == Some(node)) {
            self.replace_primary(from, aim);
        }
        self.shift(node, from, Some(to));
        if self.shards[to].is_new {
            self.shards[to].primary.get_or_insert(node);
        }
        if !self.nodes[node].is_new {
            self.steps.push(LayoutStep::Move { node: self.nodes[node].id, to: self.shards[to].id, aim });
        }
    }

    /// Frees a primary that is to move. Another node takes over if one can, and otherwise all others go first.
    fn replace_primary(&mut self, at: usize, aim: MoveAim) {
        let shard = &self.shards[at];
        if let Some(&next) = self.successors(shard, |node| self.may_take_over(shard, node)).first() {
            self.steps.push(LayoutStep::HandOver { shard: shard.id, to: self.nodes[next].id, aim });
            self.shards[at].primary = Some(next);
            return;
        }
        let primary = self.shards[at].primary.take();
        let others = [&self.shards[at].live[..], &self.shards[at].dead[..]].concat();
        others
            .into_iter()
            .filter(|node| Some(*node) != primary)
            .for_each(|node| self.clear_out(node, at, aim));
    }

    /// Moves a node that counts for nothing out of a shard that ends, to the shard where it does least harm.
    pub(super) fn clear_out(&mut self, node: usize, from: usize, aim: MoveAim) {
        let targets =
            self.shards.iter().enumerate().filter(|(_, shard)| !shard.ends && !shard.live.is_empty());
        let harms = |shard: &DraftShard| {
            self.scale.has_harmful_spare(self.kinds(shard).chain([self.nodes[node].kind]))
        };
        let rank = |shard: &DraftShard| (shard.primary.is_none(), harms(shard), self.members(shard).count());
        let Some((to, _)) = targets.min_by_key(|(_, shard)| rank(shard)) else { return };
        if self.nodes[node].is_live {
            self.shift(node, Some(from), Some(to));
        } else {
            self.shards[from].dead.retain(|other| *other != node);
            self.shards[to].dead.push(node);
        }
        self.steps.push(LayoutStep::Move { node: self.nodes[node].id, to: self.shards[to].id, aim });
    }
}
