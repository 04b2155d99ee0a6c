//! The choice of the shards that a cluster keeps. Shards with slots end only while nodes leave, and others begin only if no slot is
//! worse off for it.

use super::draft::{DraftShard, LayoutDraft};
use super::moves::SearchLimits;
use super::protection::Protection;
use super::{LayoutSettings, LayoutStep, MoveAim};
use crate::ids::{NodeId, ShardId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Most shards that begin at a time. It bounds the time that a plan takes on the Raft leader's control thread.
const BEGUN_MAX: usize = 8;

/// The reason why the leaving nodes cannot go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DrainObstacle {
    /// Fewer nodes stay than this, which writes need.
    TooFewNodes(usize),
    /// No node that stays may lead.
    NoLeader,
    /// This member stays, and is needed.
    NodeDown(NodeId),
    /// This shard has no primary, and the drain needs it.
    NoPrimary(ShardId),
    /// The data need so many shards, and the nodes that stay cannot form them.
    Memory(usize),
    /// No safe order of steps was found.
    NoSafeSteps,
}

impl LayoutDraft {
    /// Returns the final layout of a cluster that keeps all its nodes.
    pub(super) fn grown(&self, settings: LayoutSettings) -> LayoutDraft {
        let aim = if self.nodes.iter().all(|node| node.is_live) { MoveAim::Evenness } else { MoveAim::Zones };
        let aim = settings.moves_replicas.then_some(aim);
        let limits = SearchLimits { aim, hands_over: settings.rebalances, keeps_pins: true };
        let (full, copies) =
            (self.shards.iter().filter(|shard| shard.slots > 0).count(), self.scale.full.copies);
        let may_begin = settings.rebalances && settings.moves_replicas && self.unplaced.is_empty();
        let possible = (self.nodes.iter().filter(|node| node.is_live).count() / copies).saturating_sub(full);
        let most = possible.min((self.shards.len() - full).max(if may_begin { BEGUN_MAX } else { 0 }));
        if most == 0 {
            return self.with_further_shards(0, limits);
        }
        // Spares mend the present shards before they begin another.
        let mending = SearchLimits { aim: aim.and(Some(MoveAim::Zones)), ..limits };
        let base = if self.shards.len() == full { &self.with_further_shards(0, mending) } else { self };
        let needed = Protection { takes_writes: true, copies, ..base.weakest() };
        let had = |shard: &DraftShard| {
            base.shard(shard.id).filter(|own| own.slots > 0).map(|own| base.present(own)).unwrap_or_default()
        };
        let attempt = |further: usize| {
            let draft = base.with_further_shards(further, limits);
            // A shard can gain by giving a spare away. The next plan compares with that, and would end the new shard again.
            let next = Protection { takes_writes: true, copies, ..draft.weakest() };
            let is_good = |shard: &DraftShard| match shard.primary {
                Some(_) => {
                    [needed, next, had(shard)].into_iter().all(|least| draft.lasting(shard).covers(least))
                }
                None => shard.slots > 0,
            };
            let are_good = draft.kept().all(is_good);
            are_good.then_some(draft)
        };
        let fewer = || {
            let counts = Vec::from_iter(1..most);
            counts[..counts.partition_point(|count| attempt(*count).is_some())]
                .last()
                .copied()
                .and_then(attempt)
        };
        attempt(most).or_else(fewer).unwrap_or_else(|| base.with_further_shards(0, limits))
    }

    /// Returns the best layout with so many shards beside those that have slots. The most complete ones without slots come first.
    fn with_further_shards(&self, count: usize, limits: SearchLimits) -> LayoutDraft {
        let mut draft = LayoutDraft { long_tries: 0, ..self.clone() };
        let shards = count + self.shards.iter().filter(|shard| shard.slots > 0).count();
        // If the members are too few for all copies, no shard keeps more than its share beside one that has a single copy.
        draft.copies_min = (self.nodes.len() / shards.max(1)).max(2).min(self.scale.full.copies);
        let mut empty = Vec::from_iter(draft.shards.iter_mut().filter(|shard| shard.slots == 0));
        empty.sort_by_key(|shard| (Reverse(self.present(shard)), shard.id));
        empty.iter_mut().skip(count).for_each(|shard| shard.ends = true);
        let (ids, missing) = (self.topology.next_shard().0.., count.saturating_sub(empty.len()));
        let begun = |id| DraftShard { id: ShardId(id), is_new: true, ..DraftShard::default() };
        draft.shards.extend(ids.take(missing).map(begun));
        draft.improve(limits);
        draft
    }

    /// Returns the final layout of a cluster that nodes leave, with as many shards as the others can fill, and `least` for its data.
    ///
    /// # Errors
    /// When there is none. The layout has the steps that can be taken meanwhile.
    pub(super) fn drained(
        &self,
        least: usize,
        aim: MoveAim,
    ) -> Result<LayoutDraft, (DrainObstacle, Box<LayoutDraft>)> {
        let limits = SearchLimits { aim: Some(aim), hands_over: true, keeps_pins: false };
        let (staying, full) =
            (self.staying().count(), self.shards.iter().filter(|shard| shard.slots > 0).count());
        let (needed, least) = (self.scale.min_replicas.unwrap_or(0) + 1, least.clamp(1, full.max(1)));
        let leaders = self.staying().filter(|node| node.kind.may_lead).count();
        let is_untouched = |shard: &&DraftShard| {
            shard.slots > 0 && shard.live.iter().chain(&shard.dead).all(|node| self.nodes[*node].kind.stays)
        };
        // An operator's own shards are not merged for the sake of copies, beyond those that nodes leave.
        let untouched = self.shards.iter().filter(is_untouched).filter(|_| self.topology.shard_count() == 0);
        let most =
            (staying / self.scale.full.copies).max(untouched.count()).min(full).min(leaders).max(least);
        // A large cluster does not try each number.
        let counts =
            std::iter::successors(Some(most), |count| (*count > least).then(|| (count * 3 / 4).max(least)));
        let obstacle = match () {
            () if staying < needed => DrainObstacle::TooFewNodes(needed),
            () if leaders == 0 => DrainObstacle::NoLeader,
            () if staying < least * needed => DrainObstacle::Memory(least),
            () => {
                for count in counts {
                    let (draft, is_safe) = self.with_shards(count, limits);
                    // A node that restarts must not cost a shard, so no smaller number is tried.
                    if let Some(obstacle) = self.failure_in_the_way(&draft, is_safe) {
                        return Err((obstacle, Box::new(draft)));
                    } else if is_safe {
                        return Ok(draft);
                    }
                }
                if least > 1 { DrainObstacle::Memory(least) } else { DrainObstacle::NoSafeSteps }
            }
        };
        let mut draft = self.clone();
        draft.improve(SearchLimits { aim: None, ..limits });
        Err((obstacle, Box::new(draft)))
    }

    /// Returns the dead node or the shard without a primary that keeps the cluster from reaching `end`.
    fn failure_in_the_way(&self, end: &LayoutDraft, is_safe: bool) -> Option<DrainObstacle> {
        let moves_slots = end.steps.iter().any(|step| matches!(step, LayoutStep::Empty(_)));
        let is_needed = |shard: &&DraftShard| {
            let is_left = shard.live.iter().chain(&shard.dead).any(|node| !self.nodes[*node].kind.stays);
            shard.slots > 0 && shard.primary.is_none() && (moves_slots || is_left)
        };
        let dead = self
            .staying()
            .find(|node| !node.is_live && !is_safe)
            .map(|node| DrainObstacle::NodeDown(node.id));
        self.shards.iter().find(is_needed).map(|shard| DrainObstacle::NoPrimary(shard.id)).or(dead)
    }

    /// Returns the present layout, in which all but so many of the shards that have slots are to end.
    fn keeping(&self, count: usize) -> LayoutDraft {
        let mut draft = self.clone();
        draft.copies_min = (self.staying().count() / count).clamp(1, self.scale.full.copies);
        let mut ranked = Vec::from_iter(draft.shards.iter_mut());
        // Slots may only go to shards that are as safe. Once a shard has given some away it stays the first to end, also while a node
        // that stays restarts.
        ranked.sort_by_cached_key(|shard| {
            let nodes = shard.live.iter().chain(&shard.dead).map(|node| self.nodes[*node]);
            let staying = nodes.clone().filter(|node| node.kind.stays).count();
            let kinds = nodes.filter(|node| node.is_live || node.kind.stays).map(|node| node.kind);
            let protection = self.scale.measure(kinds);
            // The check of an entry insists on these, and not on a successor.
            let required = (staying > 0, protection.takes_writes, protection.copies, protection.stored);
            Reverse((shard.slots > 0, required, protection, staying, shard.slots, shard.id))
        });
        for (rank, shard) in ranked.into_iter().enumerate() {
            shard.ends = rank >= count || shard.slots == 0;
        }
        draft
    }

    /// Returns the best layout with so many of the shards that have slots, and true if it is safe to reach and to keep.
    fn with_shards(&self, count: usize, limits: SearchLimits) -> (LayoutDraft, bool) {
        let mut draft = self.keeping(count);
        // Shards that are short of copies have no node to lend for the sake of zones.
        let is_short = draft.copies_min < self.scale.full.copies;
        let limits =
            SearchLimits { aim: if is_short { Some(MoveAim::Copies) } else { limits.aim }, ..limits };
        draft.improve(limits);
        let mut sources = Vec::from_iter(draft.sources().map(|shard| (draft.present(shard), shard.id)));
        // The nodes of the weakest sources may be needed to make the targets ready for the others.
        sources.sort_unstable();
        // The check of an entry wants a copy at the target for each node of the source that stays, also a dead one.
        let staying = |shard: &DraftShard| {
            let nodes = shard.live.iter().chain(&shard.dead).map(|node| self.nodes[*node]);
            let counted = nodes.filter(|node| node.kind.stays && !self.topology.uncounted.contains(&node.id));
            self.scale.measure(counted.map(|node| node.kind))
        };
        let counted = BTreeMap::from_iter(draft.sources().map(|shard| (shard.id, staying(shard))));
        let mut offers = Vec::new();
        for (_, id) in &sources {
            offers.push(Vec::from_iter(draft.kept().map(|shard| draft.offered(shard))));
            draft.shards.iter_mut().filter(|shard| shard.id == *id).for_each(|shard| shard.slots = 0);
            draft.steps.push(LayoutStep::Empty(*id));
            draft.improve(limits);
        }
        // A leaving primary cannot be forgotten beside a replica that stays.
        for at in 0..draft.shards.len() {
            let DraftShard { ends, live, dead, primary, .. } = draft.shards[at].clone();
            let replicas =
                live.into_iter().chain(dead).filter(|node| primary.is_some_and(|own| own != *node));
            let left = replicas.filter(|node| ends && self.nodes[*node].kind.stays);
            left.for_each(|node| draft.clear_out(node, at, MoveAim::Copies));
        }
        let least = Protection { takes_writes: true, copies: draft.copies_min, ..Protection::default() };
        let (mut is_safe, mut has_weak_targets) = (true, false);
        for (at, shard) in draft.kept().enumerate() {
            let (lasting, had) = (draft.lasting(shard), self.shard(shard.id).map(|own| self.present(own)));
            is_safe &= lasting.covers(had.unwrap_or_default().common(least));
            for ((source, id), offers) in sources.iter().zip(&offers) {
                is_safe &= offers[at].copies >= counted[id].copies.min(draft.copies_min);
                is_safe &= offers[at].stored >= counted[id].stored.min(draft.copies_min);
                is_safe &= offers[at].takes_writes && offers[at].common(lasting).covers(source.common(least));
                has_weak_targets |= !offers[at].covers(source.common(lasting));
            }
        }
        (LayoutDraft { has_weak_targets, ..draft }, is_safe)
    }
}
