//! The slots that have to move, and the conditions under which they may.

use super::{AgreedLayout, LayoutPlan, LayoutStep};
use crate::agreed_layout::AgreedDrain;
use crate::ids::ShardId;
use crate::placement::{ShareRules, SlotTransfer, share_out};
use crate::topology::SlotAssignment;
use std::collections::BTreeSet;

impl LayoutPlan {
    /// Returns all moves of slots that are due, also those whose targets are not ready.
    #[must_use]
    pub fn transfers(&self) -> Vec<SlotTransfer> {
        let has_begun =
            self.inputs.agreed.as_ref().is_some_and(|agreed| !agreed.pending(self.topology()).is_empty());
        self.transfers_with(has_begun)
    }

    /// Returns the moves that are due. Small differences between shards cause none, unless the moves `have_begun`.
    fn transfers_with(&self, have_begun: bool) -> Vec<SlotTransfer> {
        if !self.drains() && !self.inputs.settings.rebalances {
            return Vec::new();
        }
        let ending =
            BTreeSet::from_iter(self.end.shards.iter().filter(|shard| shard.ends).map(|shard| shard.id));
        let mut all = share_out(
            self.topology(),
            &ending,
            ShareRules { is_exact: have_begun, heeds_pins: self.inputs.settings.rebalances },
        );
        all.retain(|(_, from, _)| !self.drains() || ending.contains(from));
        all
    }

    /// Returns `inputs` with the final owners of the slots that may move now. There are none while shards without slots gain or lose
    /// nodes, because the share of each shard depends on their number.
    pub(crate) fn with_final_owners(&self, inputs: AgreedLayout) -> AgreedLayout {
        let mut owners = Vec::new();
        for (ranges, _, shard) in self.transfers().into_iter().filter(|_| !self.builds_shards()) {
            owners.extend(ranges.into_iter().map(|(first, last)| SlotAssignment { first, last, shard }));
        }
        owners.sort_by_key(|range| range.first);
        // A drain that cannot begin chooses again when it can.
        let has_chosen = self.obstacle.is_none() || !owners.is_empty();
        let kept = self.end.kept().filter(|_| has_chosen).map(|shard| shard.id).collect();
        let drain = self.inputs.drain().map(|drain| AgreedDrain { kept, ..drain });
        AgreedLayout { final_owners: owners, drain, ..inputs }
    }

    fn builds_shards(&self) -> bool {
        let is_empty = |id: ShardId| !self.topology().has_slots(id);
        let builds = |step: &LayoutStep| match *step {
            LayoutStep::Move { node, to, .. } => {
                is_empty(to) || self.topology().shard_of(node).is_some_and(|(from, _)| is_empty(from))
            }
            LayoutStep::HandOver { .. } | LayoutStep::Empty(_) => false,
        };
        !self.drains() && (!self.start.unplaced.is_empty() || self.end.steps.iter().any(builds))
    }

    /// Returns the moves out of a shard that are agreed, and whose targets are ready.
    #[must_use]
    pub fn transfers_from(&self, from: ShardId) -> Vec<SlotTransfer> {
        let mut own = self.transfers();
        own.retain(|transfer| transfer.1 == from && self.may_begin(transfer));
        own
    }

    /// True if a move of slots that has begun is still wanted, and its target still ready.
    #[must_use]
    pub fn goes_on(&self, from: ShardId, to: ShardId) -> bool {
        let all = self.transfers_with(true);
        all.iter().any(|transfer| (transfer.1, transfer.2) == (from, to) && self.may_begin(transfer))
    }

    fn may_begin(&self, (ranges, from, to): &SlotTransfer) -> bool {
        let agreed = self.inputs.agreed.as_ref();
        let is_agreed = agreed.is_none_or(|agreed| ranges.iter().all(|range| agreed.assigns(*range, *to)));
        is_agreed && !self.builds_shards() && self.is_ready_for(*from, *to)
    }

    /// True if a shard has the copies in sync that the slots of another need.
    pub(super) fn is_ready_for(&self, from: ShardId, to: ShardId) -> bool {
        let shards = (self.start.shard(from), self.start.shard(to), self.end.shard(to));
        let (Some(source), Some(target), Some(end)) = shards else { return false };
        let (had, offered) = (self.start.present(source), self.start.offered(target));
        let (in_sync, due) =
            (self.start.measure(target, |node| node.is_in_sync), had.common(self.end.lasting(end)));
        // The target gets the rest of its protection from the nodes of the source, which are free only when that is empty.
        let is_next = self.steps().first() == Some(&LayoutStep::Empty(from));
        let cannot_wait =
            self.end.has_weak_targets && is_next && offered.copies >= due.copies.min(self.copies());
        // The check of an entry counts the disk of a dead node too, as long as that is in the in-sync set.
        let stored = self.start.measure(source, |node| node.is_in_sync && node.kind.stays).stored;
        // A dead member of the target is no reason to make do with fewer copies. It returns or is removed, or a leaving node stands in.
        let members = self.end.members(end).filter(|node| node.kind.stays).count();
        source.primary.is_some()
            && in_sync.copies >= had.copies.min(members).min(self.copies())
            && in_sync.stored >= stored.min(self.copies())
            && in_sync.takes_writes
            && offered.takes_writes
            && in_sync.covers(had.common(offered))
            && (cannot_wait || in_sync.covers(due))
            && (self.drains() || in_sync.copies >= had.copies)
            && self.topology().check_target(from, to, self.copies()).is_ok()
    }
}
