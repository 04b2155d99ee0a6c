//! The order of layouts, from better to worse.

use super::MoveAim;
use super::draft::{DraftShard, LayoutDraft};
use super::protection::{COPY_MEASURES, MEASURES, Protection, SUCCESSOR};

/// The faults of a layout, or their change. The order of the fields is that of their importance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LayoutCost {
    /// Nodes that need a shard.
    pub(super) homeless: i64,
    /// Deficits with the leaving nodes. They count while slots have yet to move, whose targets must be ready.
    pub(super) present: [i64; MEASURES],
    /// Deficits without the leaving nodes.
    pub(super) lasting: [i64; MEASURES],
    /// The squares of the shards' sizes, and the pairs of copies in one zone.
    pub(super) unevenness: [i64; 2],
}

impl LayoutCost {
    /// Adds the change from `old` to `new`.
    pub(super) fn changed(self, old: LayoutCost, new: LayoutCost) -> LayoutCost {
        fn each<const N: usize>([own, old, new]: [[i64; N]; 3]) -> [i64; N] {
            std::array::from_fn(|at| own[at] - old[at] + new[at])
        }
        let all = [self, old, new];
        LayoutCost {
            homeless: self.homeless - old.homeless + new.homeless,
            present: each(all.map(|cost| cost.present)),
            lasting: each(all.map(|cost| cost.lasting)),
            unevenness: each(all.map(|cost| cost.unevenness)),
        }
    }

    /// True if it has more deficits than `other`.
    pub(super) fn protects_less(self, other: LayoutCost) -> bool {
        (self.present, self.lasting) > (other.present, other.lasting)
    }

    /// Returns the most important measure of protection that a change affects.
    fn first_measure(self) -> Option<usize> {
        let first = |deficits: [i64; MEASURES]| deficits.iter().position(|deficit| *deficit != 0);
        first(self.present).or(first(self.lasting))
    }

    /// Returns the part of a shard's protection that it keeps in the middle of a chain with this gain. It may lend a node that its writes
    /// would need after the loss of a zone, to a shard that lacks as much.
    pub(super) fn kept_meanwhile(self, own: Protection) -> Protection {
        let is_major = self.first_measure().is_some_and(|measure| measure < MEASURES - 1);
        Protection { survives_zone: own.survives_zone && !is_major, ..own }
    }

    /// Returns the part of a shard's protection that this gain is not worth.
    pub(super) fn untouchable(self, own: Protection) -> Protection {
        let Protection { takes_writes, copies, .. } = own;
        match self.first_measure() {
            Some(..SUCCESSOR) => Protection::default(),
            Some(SUCCESSOR) => Protection { takes_writes, copies, ..Protection::default() },
            // A node without a shard has to go somewhere, also where it is a third copy.
            gain if self.homeless < 0 || gain.is_some_and(|measure| measure < MEASURES - 1) => {
                Protection { survives_zone: false, zones: own.zones.min(2), ..own }
            }
            _ => own,
        }
    }

    /// Returns what a change achieves, unless it makes the layout no better.
    pub(super) fn aim(self) -> Option<MoveAim> {
        let is_about_copies = self.homeless != 0
            || self.present != [0; MEASURES]
            || self.lasting[..COPY_MEASURES] != [0; COPY_MEASURES];
        (self < LayoutCost::default()).then_some(match () {
            () if is_about_copies => MoveAim::Copies,
            () if self.lasting != [0; MEASURES] => MoveAim::Zones,
            () => MoveAim::Evenness,
        })
    }
}

impl LayoutDraft {
    /// Returns a shard's part of the cost.
    pub(super) fn cost_of(&self, shard: &DraftShard, moves_slots: bool) -> LayoutCost {
        if shard.ends {
            return LayoutCost::default();
        }
        let zones = shard.live.iter().map(|node| self.nodes[*node].kind).filter(|kind| kind.stays);
        let zones = zones.map(|kind| kind.zone);
        let pairs = zones
            .clone()
            .enumerate()
            .map(|(at, zone)| zones.clone().take(at).filter(|one| *one == zone).count());
        LayoutCost {
            homeless: 0,
            present: if moves_slots { self.offered(shard).deficits(self.scale.full) } else { [0; MEASURES] },
            lasting: self.lasting(shard).deficits(self.scale.full),
            unevenness: [zones.clone().count().pow(2), pairs.sum()].map(|count| count as i64),
        }
    }
}
