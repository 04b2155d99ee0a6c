//! Decides from the digests of one pass over a shard which copy is to be replaced.

use crate::ids::Process;
use std::collections::BTreeSet;

/// The differences that one pass has found.
#[derive(Debug, Default)]
pub struct CopyDifferences {
    slots: BTreeSet<u16>,
    /// The copies that were not in a majority in some slot.
    outvoted: BTreeSet<Process>,
}

/// The copy to replace, and one that was in the majority everywhere.
#[derive(Debug, PartialEq, Eq)]
pub struct CopyRepair {
    /// The copy to replace.
    pub wrong: Process,
    /// The copy that is to lead meanwhile.
    pub source: Process,
}

impl CopyDifferences {
    /// Adds the digests that all copies have for one part of a slot. Returns true if the slot differs for the first time.
    pub fn add(&mut self, slot: u16, digests: &[(Process, u64)]) -> bool {
        let is_outvoted =
            |own: u64| digests.iter().filter(|(_, other)| *other == own).count() * 2 <= digests.len();
        self.outvoted
            .extend(digests.iter().filter(|(_, digest)| is_outvoted(*digest)).map(|(copy, _)| *copy));
        digests.iter().any(|(_, digest)| is_outvoted(*digest)) && self.slots.insert(slot)
    }

    /// Returns the slots that differ.
    #[must_use]
    pub fn slots(&self) -> &BTreeSet<u16> {
        &self.slots
    }

    /// Returns the next repair after a whole pass, if some copy is right everywhere. `copies` begin with the primary, which goes
    /// first: a replica that copied from it would give its data the majority.
    #[must_use]
    pub fn repair(&self, copies: &[Process]) -> Option<CopyRepair> {
        let first = |is_wrong| copies.iter().copied().find(|copy| self.outvoted.contains(copy) == is_wrong);
        Some(CopyRepair { wrong: first(true)?, source: first(false)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Incarnation, NodeId};

    /// Each word has the digests of one slot, a letter for each copy.
    fn repair(slots: &str) -> Option<(u64, u64)> {
        let (mut found, mut copies) = (CopyDifferences::default(), Vec::new());
        for (slot, word) in (0..).zip(slots.split(' ')) {
            copies = (0..word.len() as u64)
                .map(|node| Process { node: NodeId(node), incarnation: Incarnation(1) })
                .collect();
            found.add(slot, &Vec::from_iter(copies.iter().copied().zip(word.bytes().map(u64::from))));
        }
        found.repair(&copies).map(|repair| (repair.wrong.node.0, repair.source.node.0))
    }

    #[test]
    fn a_copy_is_replaced_only_by_one_that_is_in_the_majority_everywhere() {
        assert_eq!(repair("aaa aab"), Some((2, 0)));
        assert_eq!(repair("aba baa"), Some((0, 2)));
        for undecided in ["aaa", "ab", "abc", "aabb", "aab abc", "aab aba baa"] {
            assert_eq!(repair(undecided), None, "{undecided}");
        }
    }
}
