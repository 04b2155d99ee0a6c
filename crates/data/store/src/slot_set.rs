//! A set of hash slots that one thread changes while others look at it.

use crate::key::SLOTS;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::atomic::{Ordering::Acquire, Ordering::Release};

/// A set of hash slots as an atomic bitmap.
#[derive(Debug)]
pub struct SlotSet {
    words: [AtomicU64; SLOTS / 64],
    filled: AtomicBool,
}

impl Default for SlotSet {
    fn default() -> SlotSet {
        SlotSet { words: [const { AtomicU64::new(0) }; SLOTS / 64], filled: AtomicBool::new(false) }
    }
}

/// A plain bitmap of hash slots: a copy of a `SlotSet` at one moment.
#[derive(Clone, Debug)]
pub struct SlotSnapshot([u64; SLOTS / 64]);

impl SlotSnapshot {
    /// True if the slot was in the set.
    #[inline]
    pub fn has(&self, slot: u16) -> bool {
        self.0[usize::from(slot) / 64] & (1 << (slot % 64)) != 0
    }
}

impl SlotSet {
    /// Returns a copy of the present set.
    pub fn snapshot(&self) -> SlotSnapshot {
        SlotSnapshot(std::array::from_fn(|word| self.words[word].load(Acquire)))
    }

    /// True if the slot is in the set.
    #[inline]
    pub fn has(&self, slot: u16) -> bool {
        self.words[usize::from(slot) / 64].load(Acquire) & (1 << (slot % 64)) != 0
    }

    /// True if the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.filled.load(Acquire)
    }

    /// Replaces the contents of the set with `slots`.
    pub fn set(&self, slots: impl Iterator<Item = u16>) {
        let mut words = [0u64; SLOTS / 64];
        for slot in slots {
            words[usize::from(slot) / 64] |= 1 << (slot % 64);
        }
        let is_filled = words.iter().any(|word| *word != 0);
        // Whoever finds it filled looks at the words, which are right before and after.
        if is_filled {
            self.filled.store(true, Release);
        }
        self.words.iter().zip(words).for_each(|(word, bits)| word.store(bits, Release));
        self.filled.store(is_filled, Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_that_were_set_last() {
        let set = SlotSet::default();
        assert!(set.is_empty() && !set.has(0));
        set.set((0..64).chain([100, 16383]));
        let count = || (0..SLOTS as u16).filter(|slot| set.has(*slot)).count();
        let before = set.snapshot();
        assert!(set.has(0) && set.has(63) && !set.has(64) && set.has(16383) && !set.is_empty());
        assert_eq!(count(), 66);
        set.set([64].into_iter());
        assert!(set.has(64) && count() == 1);
        assert!(before.has(63) && !before.has(64) && before.has(16383));
        set.set(std::iter::empty());
        assert!(set.is_empty() && count() == 0);
    }
}
