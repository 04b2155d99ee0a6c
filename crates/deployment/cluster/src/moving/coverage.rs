//! Tracks which keys of migrating slots the target already has. No I/O.
//!
//! A walk copies the slots while clients go on. A change of keys that were copied follows them; one of keys that were not need not.
//! Where a change is of both (RENAME, LMOVE), the other side cannot repeat it: what it has of them is sent again.

use redoubt_engine::admission::slots::SlotBounds;
use redoubt_store::Key;
use std::collections::HashSet;

/// Database number and name of a key in a migrating slot.
pub(super) type MigratingKey = (usize, Box<[u8]>);

/// A key that a logged command reads or writes during a slot migration.
#[derive(Clone, Copy)]
pub(super) struct AffectedKey<'a> {
    pub(super) db: usize,
    pub(super) key: Key<'a>,
    /// True if the change may modify the key.
    pub(super) is_written: bool,
}

/// The position of a walk over some slots in all databases.
pub(super) struct SlotWalk {
    slots: SlotBounds,
    databases: usize,
    /// The walk goes on there: database, slot, and place in the slot.
    next: (usize, u16, u64),
}

impl SlotWalk {
    pub(super) fn new(slots: SlotBounds, databases: usize) -> SlotWalk {
        SlotWalk { slots, databases, next: (0, slots.0, 0) }
    }

    /// Returns the database, slot and cursor at which the walk continues; `None` once it has ended.
    pub(super) fn next(&self) -> Option<(usize, u16, u64)> {
        (self.next.0 < self.databases).then_some(self.next)
    }

    /// Records the scan cursor that the walk has reached in its slot; 0 at the slot's end.
    pub(super) fn advance(&mut self, cursor: u64) {
        let (db, slot, _) = self.next;
        self.next = match cursor {
            0 if slot == self.slots.1 => (db + 1, self.slots.0, 0),
            0 => (db, slot + 1, 0),
            _ => (db, slot, cursor),
        };
    }

    fn covers(&self, slot: u16) -> bool {
        (self.slots.0..=self.slots.1).contains(&slot)
    }
}

/// Tracks which keys of migrating slots the target has as they are here, apart from changes not yet read from the log:
/// the position of the scan, and the keys that still have to be copied.
pub(super) struct CopyCoverage {
    walk: SlotWalk,
    /// Keys that were changed since `take_changed`; none are collected before its first call.
    changed: Option<HashSet<MigratingKey>>,
    /// Keys before that which the other side lacks, or has in an earlier state.
    lacking: HashSet<MigratingKey>,
    /// Keys whose values are long. They are copied one by one, after all others: then few changes are of them and of what is not copied.
    long: HashSet<MigratingKey>,
    /// One of these has to be copied again, because another one had not been: now they go together.
    is_interdependent: bool,
}

impl CopyCoverage {
    pub(super) fn new(slots: SlotBounds, databases: usize) -> CopyCoverage {
        CopyCoverage {
            walk: SlotWalk::new(slots, databases),
            changed: None,
            lacking: HashSet::new(),
            long: HashSet::new(),
            is_interdependent: false,
        }
    }

    /// As `SlotWalk::next`.
    pub(super) fn next(&self) -> Option<(usize, u16, u64)> {
        self.walk.next()
    }

    /// As `SlotWalk::advance`.
    pub(super) fn advance(&mut self, cursor: u64) {
        self.walk.advance(cursor);
    }

    /// Returns the keys that were changed since the last call.
    pub(super) fn take_changed(&mut self) -> impl Iterator<Item = MigratingKey> + use<> {
        self.changed.replace(HashSet::new()).into_iter().flatten()
    }

    /// Marks a long key that the scan has met, so that its value is copied later.
    pub(super) fn put_off(&mut self, db: usize, key: &[u8]) {
        self.lacking.insert((db, key.into()));
        self.long.insert((db, key.into()));
    }

    /// True if the target has all keys.
    pub(super) fn is_complete(&self) -> bool {
        self.next().is_none() && self.lacking.is_empty()
    }

    /// Removes and returns the keys that must be copied now apart from the scan, all as of one moment. They count as copied
    /// afterwards.
    pub(super) fn take_lacking(&mut self) -> Vec<MigratingKey> {
        let is_walked = self.next().is_none();
        let (mut wait, mut due): (HashSet<MigratingKey>, Vec<MigratingKey>) = (HashSet::new(), Vec::new());
        let mut may_be_long = is_walked;
        for name in std::mem::take(&mut self.lacking) {
            if !self.long.contains(&name)
                || std::mem::replace(&mut may_be_long, is_walked && self.is_interdependent)
            {
                due.push(name);
            } else {
                wait.insert(name);
            }
        }
        self.lacking = wait;
        due
    }

    /// True if the target has these keys as they were before a change, and so can replay it. If not, the written keys
    /// that it had are marked for copying again.
    pub(super) fn repeats(&mut self, keys: &[AffectedKey<'_>]) -> bool {
        let slot = keys.first().map(|touched| touched.key.slot);
        let repeats = keys.iter().all(|touched| self.has(touched) && Some(touched.key.slot) == slot);
        match repeats {
            true => self.note_changed(keys),
            false => self.copy_again(keys),
        }
        repeats
    }

    /// Marks the written keys that the target has for copying again.
    pub(super) fn copy_again(&mut self, keys: &[AffectedKey<'_>]) {
        self.note_changed(keys);
        for touched in keys.iter().filter(|touched| touched.is_written) {
            if self.has(touched) {
                let name = (touched.db, touched.key.bytes.into());
                self.is_interdependent |= self.long.contains(&name);
                self.lacking.insert(name);
            }
        }
    }

    fn note_changed(&mut self, keys: &[AffectedKey<'_>]) {
        if let Some(changed) = &mut self.changed {
            let written =
                keys.iter().filter(|touched| touched.is_written && self.walk.covers(touched.key.slot));
            changed.extend(written.map(|touched| (touched.db, touched.key.bytes.into())));
        }
    }

    fn has(&self, touched: &AffectedKey<'_>) -> bool {
        let AffectedKey { db, key, .. } = touched;
        self.walk.covers(key.slot)
            && (*db, key.slot, key.place()) < self.walk.next
            && (self.lacking.is_empty() || !self.lacking.contains(&(*db, key.bytes.into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key in slot 5 that stands at this place.
    fn at(cursor: u64, bytes: &[u8]) -> Key<'_> {
        Key { bytes, hash: cursor << 32, slot: 5 }
    }

    fn write(key: Key<'_>) -> AffectedKey<'_> {
        AffectedKey { db: 0, key, is_written: true }
    }

    fn read(key: Key<'_>) -> AffectedKey<'_> {
        AffectedKey { db: 0, key, is_written: false }
    }

    fn names(mut taken: Vec<MigratingKey>) -> Vec<Box<[u8]>> {
        taken.sort();
        taken.into_iter().map(|(_, name)| name).collect()
    }

    #[test]
    fn a_walk_passes_all_slots_of_all_databases() {
        let mut coverage = CopyCoverage::new((5, 6), 2);
        let mut cursors = Vec::new();
        while let Some(next) = coverage.next() {
            cursors.push(next);
            coverage.advance(if next.2 == 0 && next.1 == 5 { 7 } else { 0 });
        }
        assert_eq!(cursors, [(0, 5, 0), (0, 5, 7), (0, 6, 0), (1, 5, 0), (1, 5, 7), (1, 6, 0)]);
        assert!(coverage.is_complete());
    }

    #[test]
    fn a_change_follows_what_was_copied() {
        let (mut coverage, before, behind) =
            (CopyCoverage::new((5, 5), 1), at(3, b"before"), at(8, b"behind"));
        coverage.advance(7);
        assert!(coverage.repeats(&[write(before)]));
        assert!(!coverage.repeats(&[write(behind)]));
        assert!(coverage.repeats(&[write(before), read(before)]));
        // What is written and was not copied is copied later, whatever it was made from.
        assert!(!coverage.repeats(&[write(behind), read(before)]));
        assert!(coverage.take_lacking().is_empty());
        // What was copied is another one now, and the other side cannot know which.
        assert!(!coverage.repeats(&[write(before), write(behind)]));
        assert!(!coverage.repeats(&[write(before)]), "it is sent again, with this");
        assert_eq!(names(coverage.take_lacking()), [Box::from(&b"before"[..])]);
        assert!(coverage.repeats(&[write(before)]));
        // Nor does it have keys of other slots.
        let other = Key { slot: 9, ..before };
        assert!(!coverage.repeats(&[write(other)]) && !coverage.repeats(&[write(before), read(other)]));
    }

    /// Elements that go from one long list to another and back must not have both sent for ever.
    #[test]
    fn long_values_come_last_and_end() {
        let (mut coverage, keys) = (CopyCoverage::new((5, 5), 1), [at(1, b"a"), at(2, b"b"), at(3, b"c")]);
        keys.iter().for_each(|key| coverage.put_off(0, key.bytes));
        coverage.advance(7);
        assert!(coverage.take_lacking().is_empty(), "the walk goes on");
        coverage.advance(0);
        let first = coverage.take_lacking();
        assert!(first.len() == 1 && !coverage.is_complete());
        assert!(!coverage.repeats(&keys.map(write)));
        assert_eq!(coverage.take_lacking().len(), 3);
        assert!(coverage.is_complete() && coverage.repeats(&keys.map(write)));
    }
}
