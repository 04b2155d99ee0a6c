//! The hash slots that this server answers for, in a cluster. Looked at for every command that names keys.

use redoubt_locks::Mutex;
use redoubt_store::{SlotSet, SlotSnapshot};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// An inclusive range of hash slots: first and last.
pub type SlotBounds = (u16, u16);

/// The hash slots that this server's shard serves in a cluster, and apart from them those on their way to another
/// shard, on which commands wait.
#[derive(Debug, Default)]
pub struct OwnedSlots {
    open: SlotSet,
    /// Slots whose owner may be about to change. Commands on them wait.
    held: SlotSet,
    ranges: Mutex<OwnedRanges>,
    /// On a replica: the Raft index as of which its primary has last removed the keys of slots that had left.
    removed_as_of: AtomicU64,
}

/// The hash slot ranges that this server's shard owns, and those on which commands wait for a migration. `OwnedSlots`
/// rebuilds its slot sets from them.
#[derive(Debug, Default)]
struct OwnedRanges {
    owned: Vec<SlotBounds>,
    held: Vec<SlotBounds>,
}

fn each(ranges: &[SlotBounds]) -> impl Iterator<Item = u16> + '_ {
    ranges.iter().flat_map(|(first, last)| *first..=*last)
}

impl OwnedSlots {
    /// True if commands on keys of the slot run here.
    #[inline]
    pub fn has(&self, slot: u16) -> bool {
        self.open.has(slot)
    }

    /// Returns the slots whose commands run here now.
    pub fn snapshot(&self) -> SlotSnapshot {
        self.open.snapshot()
    }

    /// True if commands on the slot wait for the end of its migration.
    pub fn is_held(&self, slot: u16) -> bool {
        self.held.has(slot)
    }

    /// True while commands on any slot wait for the end of its migration.
    pub fn holds_any(&self) -> bool {
        !self.held.is_empty()
    }

    /// True if commands on no slot run here.
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Notes that the replication stream goes on to remove the keys of slots that have left up to this index of the Raft log.
    pub fn note_removal(&self, index: u64) {
        self.removed_as_of.store(index, SeqCst);
    }

    /// True if a replica that has applied the Raft log up to `index` knows of all slots whose keys it has removed.
    pub fn knows_removals_at(&self, index: u64) -> bool {
        self.removed_as_of.load(SeqCst) <= index
    }

    /// Replaces the slots that this server owns.
    pub fn set(&self, owned: Vec<SlotBounds>) {
        if owned.is_empty() {
            // Resets the Raft index of the last key removal: a node without slots may join another cluster, with another Raft log.
            self.note_removal(0);
        }
        self.change(|ranges| ranges.owned = owned);
    }

    /// Makes commands on these slots wait. What was admitted before goes on.
    pub fn hold(&self, held: Vec<SlotBounds>) {
        self.change(|ranges| ranges.held = held);
    }

    /// Releases all held slots, so that commands on them no longer wait.
    pub fn release(&self) {
        self.hold(Vec::new());
    }

    fn change(&self, change: impl FnOnce(&mut OwnedRanges)) {
        let mut ranges = self.ranges.lock();
        change(&mut ranges);
        let OwnedRanges { owned, held } = &*ranges;
        // First: whoever finds a slot closed asks why.
        self.held.set(each(held));
        self.open.set(each(owned).filter(|slot| !self.held.has(*slot)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_held_is_closed_until_it_is_released() {
        let slots = OwnedSlots::default();
        slots.set(vec![(0, 9)]);
        slots.hold(vec![(5, 6)]);
        assert!(slots.snapshot().has(4) && !slots.snapshot().has(5));
        assert!(slots.has(4) && !slots.has(5) && slots.is_held(5) && !slots.is_held(4));
        slots.set(vec![(0, 9), (20, 20)]);
        assert!(!slots.has(6) && slots.has(20), "who owns them is another question");
        slots.set(vec![(0, 5)]);
        slots.release();
        assert!(slots.has(5) && !slots.has(6) && !slots.is_held(5));
    }
}
