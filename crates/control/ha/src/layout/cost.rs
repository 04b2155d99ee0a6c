//! The order of layouts, from better to worse.

use super::MoveAim;
use super::draft::{DraftShard, LayoutDraft};
use super::protection::{COPY_MEASURES, MEASURES};

/// The lack of protection in a layout, or its change. The order of the fields is that of their importance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deficits {
    /// Nodes that need a shard.
    pub(super) homeless: i64,
    /// Deficits with the leaving nodes. They count while slots have yet to move, whose targets must be ready.
    pub(super) present: [i64; MEASURES],
    /// Deficits without the leaving nodes.
    pub(super) lasting: [i64; MEASURES],
}

/// The faults of a layout, or their change. A lower cost is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LayoutCost {
    pub(super) deficits: Deficits,
    /// The shards whose spare node lets the loss of a zone stop their writes.
    pub(super) harmful_spares: i64,
    /// The squares of the shards' sizes, and the pairs of copies in one zone.
    pub(super) unevenness: [i64; 2],
}

impl LayoutCost {
    /// Adds the change of one shard's cost from `old` to `new`.
    pub(super) fn changed(self, old: LayoutCost, new: LayoutCost) -> LayoutCost {
        fn each<const N: usize>([own, old, new]: [[i64; N]; 3]) -> [i64; N] {
            std::array::from_fn(|at| own[at] - old[at] + new[at])
        }
        let all = [self, old, new];
        let [present, lasting] =
            [each(all.map(|cost| cost.deficits.present)), each(all.map(|cost| cost.deficits.lasting))];
        LayoutCost {
            deficits: Deficits { homeless: self.deficits.homeless, present, lasting },
            harmful_spares: self.harmful_spares - old.harmful_spares + new.harmful_spares,
            unevenness: each(all.map(|cost| cost.unevenness)),
        }
    }

    /// Returns the most important measure of lasting protection that a change affects, or `MEASURES` if it affects none.
    pub(super) fn first_measure(self) -> usize {
        self.deficits.lasting.iter().take_while(|deficit| **deficit == 0).count()
    }

    /// Returns what a change achieves, unless it makes the layout no better.
    pub(super) fn aim(self) -> Option<MoveAim> {
        let Deficits { homeless, present, .. } = self.deficits;
        if self >= LayoutCost::default() {
            None
        } else if homeless != 0 || present != [0; MEASURES] || self.first_measure() < COPY_MEASURES {
            Some(MoveAim::Copies)
        } else if self.first_measure() < MEASURES || self.harmful_spares != 0 {
            Some(MoveAim::Zones)
        } else {
            Some(MoveAim::Evenness)
        }
    }
}

impl LayoutDraft {
    /// Returns a shard's part of the cost.
    pub(super) fn cost_of(&self, shard: &DraftShard, moves_slots: bool) -> LayoutCost {
        if shard.ends {
            return LayoutCost::default();
        }
        let staying = self.kinds(shard).filter(|kind| kind.stays);
        let mut pairs = 0;
        for (at, kind) in staying.clone().enumerate() {
            pairs += staying.clone().take(at).filter(|earlier| earlier.zone == kind.zone).count();
        }
        let (present, lasting) = (moves_slots.then(|| self.offered(shard)), self.lasting(shard));
        LayoutCost {
            deficits: Deficits {
                homeless: 0,
                present: present.map_or([0; MEASURES], |present| present.deficits(self.scale.full)),
                lasting: lasting.deficits(self.scale.full),
            },
            harmful_spares: (lasting.survives_zone && self.scale.has_harmful_spare(staying.clone())).into(),
            unevenness: [staying.count().pow(2) as i64, pairs as i64],
        }
    }
}
