//! The choice of the shards that a cluster keeps. Shards with slots end only while nodes leave, and others begin only if no slot is
//! worse off for it.

use super::draft::{DraftShard, LayoutDraft};
use super::moves::SearchLimits;
use super::protection::Protection;
use super::{LayoutSettings, LayoutStep, MoveAim};
use crate::ids::ShardId;
use crate::spread::primary_move;
use std::cmp::Reverse;

/// Most shards that one plan begins. It bounds the time that a plan takes on the Raft leader's control thread.
const BEGUN_MAX: usize = 8;

/// The reason why the leaving nodes cannot go.
#[derive(Debug, thiserror::Error)]
pub(super) enum DrainObstacle {
    #[error("no node would be left")]
    NoNode,
    #[error("min-replicas-to-write needs {0} nodes, and fewer would be left")]
    TooFewNodes(usize),
    #[error("no node with a replica-priority above 0 would be left")]
    NoLeader,
    #[error("{0} is down and is needed. Start it, or remove it too")]
    NodeDown(String),
    #[error("shard {0} has no primary")]
    NoPrimary(ShardId),
    #[error("fewer than {0} shards lack memory, and the remaining nodes cannot form so many")]
    Memory(usize),
    #[error(
        "slots would have to go to a shard with too few copies, or too few with persistence. Add a node first"
    )]
    NoSafeSteps,
}

impl LayoutDraft {
    /// Returns the final layout of a cluster that keeps all its nodes. The primaries are spread over the zones last.
    pub(super) fn balanced(&self, settings: LayoutSettings) -> LayoutDraft {
        let rebalances = settings.rebalances && self.topology.shard_count() > 1;
        let is_whole = self.nodes.iter().all(|node| node.is_live);
        let aim =
            settings.moves_replicas.then_some(if is_whole { MoveAim::Evenness } else { MoveAim::Zones });
        let mut end = self.grown(SearchLimits { aim, hands_over: rebalances, keeps_pins: true });
        if rebalances && is_whole && end.steps.is_empty() {
            let step = |(to, shard)| LayoutStep::HandOver { shard, to, aim: MoveAim::Evenness };
            let has_right_clock = |node| !self.topology.wrong_clocks.contains(&node);
            end.steps.extend(primary_move(&self.topology, has_right_clock).map(step));
        }
        end
    }

    /// Returns the best layout with as many further shards as the spares fill.
    fn grown(&self, limits: SearchLimits) -> LayoutDraft {
        let live = self.nodes.iter().filter(|node| node.is_live).count();
        let begun = self.shards.iter().filter(|shard| shard.is_being_built()).count();
        let may_begin = limits.hands_over && limits.aim.is_some() && self.unplaced.is_empty();
        let fillable = (live / self.scale.full.copies).saturating_sub(self.full_count());
        let most = fillable.min(if may_begin { begun + BEGUN_MAX } else { begun });
        if most == 0 {
            return self.with_further_shards(0, limits);
        }
        // Spares mend the present shards before they begin another.
        let mending = SearchLimits { aim: limits.aim.and(Some(MoveAim::Zones)), ..limits };
        let base = if begun == 0 { &self.with_further_shards(0, mending) } else { self };
        let attempt = |further| {
            Some(base.with_further_shards(further, limits)).filter(|end| end.is_no_worse_than(base))
        };
        if let Some(end) = attempt(most) {
            return end;
        }
        let fewer = Vec::from_iter(1..most).partition_point(|further| attempt(*further).is_some());
        attempt(fewer).unwrap_or_else(|| base.with_further_shards(0, limits))
    }

    /// True if no shard has lost protection since `before`, and each new one is as well protected as the weakest with slots.
    fn is_no_worse_than(&self, before: &LayoutDraft) -> bool {
        // A shard can gain meanwhile. The next plan compares with that, and would end the new shard again.
        let copies = self.scale.full.copies;
        let least = [before, self].map(|draft| Protection {
            takes_writes: true,
            copies,
            ..draft.due_to_new_shards()
        });
        self.kept().all(|shard| {
            let had = before.shard(shard.id).filter(|own| own.slots > 0).map(|own| before.present(own));
            match shard.primary {
                Some(_) => least.into_iter().chain(had).all(|due| self.lasting(shard).covers(due)),
                None => shard.slots > 0,
            }
        })
    }

    /// Returns the number of shards that have slots.
    fn full_count(&self) -> usize {
        self.shards.iter().filter(|shard| shard.slots > 0).count()
    }

    /// Returns the best layout with so many shards beside those that have slots. The most complete ones without slots come first.
    fn with_further_shards(&self, count: usize, limits: SearchLimits) -> LayoutDraft {
        let mut draft = LayoutDraft { long_tries: 0, ..self.clone() };
        let shards = count + self.full_count();
        // If the members are too few for all copies, no shard keeps more than its share beside one that has a single copy.
        draft.copies_min = (self.nodes.len() / shards.max(1)).max(2).min(self.scale.full.copies);
        draft.shards.iter_mut().for_each(|shard| shard.ends = shard.slots == 0);
        let mut built = Vec::from_iter(draft.shards.iter_mut().filter(|shard| shard.is_being_built()));
        built.sort_by_key(|shard| (Reverse(self.present(shard)), shard.id));
        built.iter_mut().take(count).for_each(|shard| shard.ends = false);
        let (ids, missing) = (self.topology.next_shard().0.., count.saturating_sub(built.len()));
        let begun = |id| DraftShard { id: ShardId(id), is_new: true, ..DraftShard::default() };
        draft.shards.extend(ids.take(missing).map(begun));
        draft.improve(limits);
        draft
    }

    /// Returns the final layout of a cluster that nodes leave, with as many shards as the others can fill, and `least` for its data. If there
    /// is none, returns the reason, and a layout with the steps that can be taken meanwhile.
    pub(super) fn drained(&self, least: usize) -> (LayoutDraft, Option<DrainObstacle>) {
        // An operator who has placed each node has also chosen its zone.
        let aim = if self.topology.shard_count() > 0 { MoveAim::Zones } else { MoveAim::Copies };
        let limits = SearchLimits { aim: Some(aim), hands_over: true, keeps_pins: false };
        let least = least.clamp(1, self.full_count().max(1));
        let lack = self.lack_of_nodes(least);
        let mut count = self.fillable_shards().max(least);
        while lack.is_none() {
            let (draft, is_safe) = self.with_shards(count, limits);
            // A node that restarts must not cost a shard, so no smaller number is tried then.
            let obstacle = self.failure_in_the_way(&draft, is_safe);
            if is_safe || obstacle.is_some() {
                return (draft, obstacle);
            } else if count == least {
                break;
            }
            // A large cluster does not try each number.
            count = (count * 3 / 4).max(least);
        }
        let mut draft = self.clone();
        draft.improve(SearchLimits { aim: None, ..limits });
        let otherwise = if least > 1 { DrainObstacle::Memory(least) } else { DrainObstacle::NoSafeSteps };
        (draft, lack.or(Some(otherwise)))
    }

    /// Returns the reason why the nodes that stay cannot form so many shards that take writes.
    fn lack_of_nodes(&self, shards: usize) -> Option<DrainObstacle> {
        let (staying, needed) = (self.staying().count(), self.scale.min_replicas.unwrap_or(0) + 1);
        if staying < needed {
            Some(if needed == 1 { DrainObstacle::NoNode } else { DrainObstacle::TooFewNodes(needed) })
        } else if !self.staying().any(|node| node.kind.may_lead) {
            Some(DrainObstacle::NoLeader)
        } else {
            (staying < shards * needed).then_some(DrainObstacle::Memory(shards))
        }
    }

    /// Returns the number of the present shards that the nodes which stay can fill.
    fn fillable_shards(&self) -> usize {
        let mut count = self.staying().count() / self.scale.full.copies;
        if !self.agreed_shards.is_empty() {
            count = self.agreed_shards.len();
        } else if self.nodes.iter().all(|node| node.kind.stays || !node.is_live) {
            // Nodes that are dead anyway cost no shard. Theirs take spares, or wait for new nodes.
            count = self.full_count();
        } else if self.topology.shard_count() == 0 {
            // An operator's own shards are not merged for the sake of copies, beyond those that nodes leave.
            let is_untouched =
                |shard: &&DraftShard| shard.slots > 0 && self.members(shard).all(|node| node.kind.stays);
            count = count.max(self.shards.iter().filter(is_untouched).count());
        }
        count.min(self.full_count()).min(self.staying().filter(|node| node.kind.may_lead).count())
    }

    /// Returns the dead node or the shard without a primary that keeps the cluster from reaching `end`.
    fn failure_in_the_way(&self, end: &LayoutDraft, is_safe: bool) -> Option<DrainObstacle> {
        let moves_slots = end.steps.iter().any(|step| matches!(step, LayoutStep::Empty(_)));
        let is_needed = |shard: &&DraftShard| {
            let is_left = self.members(shard).any(|node| !node.kind.stays);
            shard.slots > 0 && shard.primary.is_none() && (moves_slots || is_left)
        };
        let dead = self.staying().find(|node| !node.is_live && !is_safe);
        let dead = dead.map(|node| DrainObstacle::NodeDown(self.name(node.id)));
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
            let nodes = self.members(shard);
            let staying = nodes.clone().filter(|node| node.kind.stays).count();
            let kinds = nodes.filter(|node| node.is_live || node.kind.stays).map(|node| node.kind);
            let protection = self.scale.measure(kinds);
            // The check of an entry insists on these, and not on a successor.
            let required = (staying > 0, protection.takes_writes, protection.copies, protection.stored);
            let is_agreed = self.agreed_shards.contains(&shard.id);
            Reverse((shard.slots > 0, is_agreed, required, protection, staying, shard.slots, shard.id))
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
        let counted = Vec::from_iter(sources.iter().map(|(_, id)| draft.counted_protection(*id)));
        // For each source, the protection that each target offers when that source's turn comes.
        let mut offers = Vec::new();
        for (_, id) in &sources {
            offers.push(Vec::from_iter(draft.kept().map(|shard| draft.offered(shard))));
            draft.shards.iter_mut().filter(|shard| shard.id == *id).for_each(|shard| shard.slots = 0);
            draft.steps.push(LayoutStep::Empty(*id));
            draft.improve(limits);
        }
        draft.clear_out_ended_shards();
        let least = Protection { takes_writes: true, copies: draft.copies_min, ..Protection::default() };
        let (mut is_safe, mut has_weak_targets) = (true, false);
        for (at, shard) in draft.kept().enumerate() {
            let (lasting, had) = (draft.lasting(shard), self.shard(shard.id).map(|own| self.present(own)));
            is_safe &= lasting.covers(had.unwrap_or_default().common(least));
            for (((source, _), counted), offers) in sources.iter().zip(&counted).zip(&offers) {
                is_safe &= offers[at].copies >= counted.copies.min(draft.copies_min);
                is_safe &= offers[at].stored >= counted.stored.min(draft.copies_min);
                is_safe &= offers[at].takes_writes && offers[at].common(lasting).covers(source.common(least));
                has_weak_targets |= !offers[at].covers(source.common(lasting));
            }
        }
        (LayoutDraft { has_weak_targets, ..draft }, is_safe)
    }

    /// Returns the protection that the check of an entry demands for a shard's slots: a copy for each node that stays, also a dead one.
    fn counted_protection(&self, id: ShardId) -> Protection {
        let nodes = self.shard(id).into_iter().flat_map(|shard| self.members(shard));
        let counted = nodes.filter(|node| node.kind.stays && !self.topology.uncounted.contains(&node.id));
        self.scale.measure(counted.map(|node| node.kind))
    }

    /// Moves the replicas that stay out of the shards that end. A leaving primary cannot be forgotten beside one.
    fn clear_out_ended_shards(&mut self) {
        for at in 0..self.shards.len() {
            let DraftShard { ends: true, live, dead, primary: Some(primary), .. } = self.shards[at].clone()
            else {
                continue;
            };
            for node in [live, dead].concat() {
                if node != primary && self.nodes[node].kind.stays {
                    self.clear_out(node, at, MoveAim::Copies);
                }
            }
        }
    }
}
