//! Expiry of single hash fields and set members: tracks the values that have them, and removes expired ones. "Field"
//! includes set members here.
//!
//! Each partition keeps, per database, such values by the time of the soonest expiry in them, so that active expiry visits
//! only values that have something due. A time may be too early (the field was set anew since), never too late.
#![allow(unsafe_code)]

use crate::entry::{Collection, KeyEntry};
use crate::events::Class;
use crate::key::Key;
use crate::keyspace::{DueKeys, FieldExpiryIndex};
use crate::txn::{ChangedPart, Txn};
use crate::types::hash::Hash;
use crate::types::set::Set;

/// A hash or set whose fields or members may expire.
enum ExpiringValue<'a> {
    Hash(&'a mut Hash),
    Set(&'a mut Set),
}

impl ExpiringValue<'_> {
    #[inline]
    fn registered(&self) -> Option<i64> {
        match self {
            ExpiringValue::Hash(hash) => hash.registered(),
            ExpiringValue::Set(set) => set.registered(),
        }
    }

    #[inline]
    fn set_registered(&mut self, at: Option<i64>) {
        match self {
            ExpiringValue::Hash(hash) => hash.set_registered(at),
            ExpiringValue::Set(set) => set.set_registered(at),
        }
    }

    #[inline]
    fn next_expiry(&self) -> Option<i64> {
        match self {
            ExpiringValue::Hash(hash) => hash.next_expiry(),
            ExpiringValue::Set(set) => set.next_expiry(),
        }
    }

    fn pop_due(&mut self, now_ms: i64) -> Option<Vec<u8>> {
        match self {
            ExpiringValue::Hash(hash) => hash.pop_due(now_ms),
            ExpiringValue::Set(set) => set.pop_due(now_ms),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            ExpiringValue::Hash(hash) => hash.is_empty(),
            ExpiringValue::Set(set) => set.is_empty(),
        }
    }

    /// Returns the index of keys of this type that have expiring parts.
    fn register<'d>(&self, due: &'d mut FieldExpiryIndex) -> &'d mut DueKeys {
        match self {
            ExpiringValue::Hash(_) => &mut due.hashes,
            ExpiringValue::Set(_) => &mut due.sets,
        }
    }

    /// Returns the command and the event that tell of expired parts.
    fn names(&self) -> FieldExpiryNames {
        match self {
            ExpiringValue::Hash(_) => {
                FieldExpiryNames { command: b"HDEL", class: Class::Hash, event: "hexpired" }
            }
            ExpiringValue::Set(_) => {
                FieldExpiryNames { command: b"SREM", class: Class::Set, event: "sexpired" }
            }
        }
    }
}

/// The command name that replicates the removal of expired hash fields or set members, and the class and name of its
/// keyspace event.
struct FieldExpiryNames {
    command: &'static [u8],
    class: Class,
    event: &'static str,
}

impl Txn<'_> {
    fn with_due<R>(&self, key: &Key<'_>, work: impl FnOnce(&mut FieldExpiryIndex) -> R) -> Option<R> {
        let cell = &self.database(key.slot)?.part_of(key.slot)?.field_expiries;
        let mut due = cell.take();
        let result = work(&mut due);
        cell.set(due);
        Some(result)
    }

    /// Returns mutable access to the hash or set of an entry that is in a table, or `None` for other values.
    fn parts_of<'a>(&self, entry: KeyEntry) -> Option<ExpiringValue<'a>> {
        // SAFETY: the entry's partition is held, and callers in this file let go of the value before they look again.
        match unsafe { entry.collection_mut() } {
            Some(Collection::Hash(hash)) => Some(ExpiringValue::Hash(hash)),
            Some(Collection::Set(set)) => Some(ExpiringValue::Set(set)),
            _ => None,
        }
    }

    /// Changes the hash or set of an entry, and tells a running snapshot. Returns the result of `change`, true if the value is empty
    /// afterwards, and the names for its type.
    fn change_parts<R>(
        &self,
        entry: KeyEntry,
        change: impl FnOnce(&mut ExpiringValue<'_>) -> R,
    ) -> Option<(R, bool, FieldExpiryNames)> {
        self.parts_of(entry)?;
        let loan = self.lend_cursor(entry);
        let changed =
            self.parts_of(entry).map(|mut parts| (change(&mut parts), parts.is_empty(), parts.names()));
        if let Some(loan) = loan {
            self.end_loan(*loan, entry, || entry);
        }
        changed
    }

    /// Removes a key from the index of expiring fields and members, because its entry leaves its table.
    #[inline]
    pub(crate) fn forget_fields(&mut self, key: &Key<'_>, entry: KeyEntry) {
        if let Some(mut parts) = self.parts_of(entry)
            && let Some(at) = parts.registered()
        {
            self.with_due(key, |due| parts.register(due).remove(at, key));
            parts.set_registered(None);
        }
    }

    /// Registers the field expiries of a newly inserted entry, regardless of any earlier registration of its value.
    #[inline]
    pub(crate) fn adopt_fields(&mut self, key: &Key<'_>, entry: KeyEntry) {
        if let Some(mut parts) = self.parts_of(entry) {
            parts.set_registered(None);
            self.register_fields(key, parts);
        }
    }

    fn register_fields(&self, key: &Key<'_>, mut parts: ExpiringValue<'_>) {
        let (before, next) = (parts.registered(), parts.next_expiry());
        // Too early does no harm, and costs less than keeping up with every change.
        let Some(next) = next.filter(|next| before.is_none_or(|before| *next < before)) else { return };
        self.with_due(key, |due| {
            let due = parts.register(due);
            if let Some(before) = before {
                due.remove(before, key);
            }
            due.add(next, key);
        });
        parts.set_registered(Some(next));
    }

    /// Updates the key's place in the index of expiring fields and members. Call it when one of them may now expire
    /// sooner than any did before.
    pub fn fields_expire(&mut self, key: &Key<'_>) {
        if let Some(entry) = self.find_entry(key)
            && let Some(parts) = self.parts_of(entry)
        {
            self.register_fields(key, parts);
        }
    }

    /// Removes the expired ones among `fields`, and the key with its last field. Does nothing while expired data is
    /// kept.
    #[cold]
    pub fn expire_fields(&mut self, key: &Key<'_>, fields: &[&[u8]]) {
        if self.keep_expired {
            return;
        }
        let Some(entry) = self.find_entry(key) else { return };
        let now_ms = self.judged_ms();
        let removed = self.change_parts(entry, |parts| match parts {
            ExpiringValue::Hash(hash) => {
                Vec::from_iter(fields.iter().copied().filter(|field| hash.remove_due(field, now_ms)))
            }
            ExpiringValue::Set(_) => Vec::new(),
        });
        let Some((gone, empty, names)) = removed else { return };
        self.expired_fields(key, &gone, empty, &names);
    }

    /// Removes up to `count` expired fields, and the key with its last field. Returns the number removed: 0 while
    /// expired data is kept.
    #[cold]
    pub fn expire_due_fields(&mut self, key: &Key<'_>, count: usize) -> usize {
        if self.keep_expired {
            return 0;
        }
        let found = self.find_whole(key);
        found.map_or(0, |location| self.expire_due_parts(key, location.entry(), count))
    }

    fn expire_due_parts(&mut self, key: &Key<'_>, entry: KeyEntry, count: usize) -> usize {
        let now_ms = self.judged_ms();
        let pop = |parts: &mut ExpiringValue<'_>| {
            Vec::from_iter(std::iter::from_fn(|| parts.pop_due(now_ms)).take(count))
        };
        let Some((gone, empty, names)) = self.change_parts(entry, pop) else { return 0 };
        let gone: Vec<&[u8]> = gone.iter().map(Vec::as_slice).collect();
        self.expired_fields(key, &gone, empty, &names);
        gone.len()
    }

    /// True if a hash in the locked partitions of the current database has a field with an expiry. Unregisters hashes
    /// that no longer have one.
    pub fn any_field_expires(&mut self) -> bool {
        let Some(database) = self.database_of(self.db) else { return false };
        for part in self.held().iter().filter_map(|partition| database.part(partition)) {
            loop {
                let due = part.field_expiries.take();
                let first = due.hashes.first();
                part.field_expiries.set(due);
                let Some(bytes) = first else { break };
                let key = self.space.key(&bytes);
                let Some(entry) = self.find_entry(&key) else { break };
                if self.parts_of(entry).is_some_and(|parts| parts.next_expiry().is_some()) {
                    return true;
                }
                self.forget_fields(&key, entry);
            }
        }
        false
    }

    /// Records the consequences of expired fields: log commands and keyspace events.
    fn expired_fields(&mut self, key: &Key<'_>, gone: &[&[u8]], empty: bool, names: &FieldExpiryNames) {
        if gone.is_empty() {
            return;
        }
        self.touched = true;
        self.note_recent_write(key);
        self.note_for_indexes(key, ChangedPart::Value);
        self.counters.expired_fields += gone.len() as u64;
        if self.effects.is_enabled() {
            let mut words: Vec<&[u8]> = vec![names.command, key.bytes];
            words.extend(gone);
            self.effects.push(self.db, &words);
        }
        self.notify(key, names.class, names.event);
        if empty {
            self.remove(key);
            self.event(key, Class::Generic, "del");
        }
    }

    /// True if the entry is a set that has expired members.
    #[inline]
    pub(crate) fn has_due_members(&self, entry: KeyEntry) -> bool {
        // SAFETY: read under the partition's lock; the reference ends here.
        match unsafe { entry.collection() } {
            Some(Collection::Set(set)) => set.next_expiry().is_some_and(|at| at <= self.judged_ms()),
            _ => false,
        }
    }

    /// Removes the members of a set that are due, before anybody sees them. Returns whether the key went with them.
    ///
    /// Where what has expired stays, as on a replica, they are seen until the primary says that they went.
    #[cold]
    pub(crate) fn drop_due_members(&mut self, key: &Key<'_>, entry: KeyEntry) -> bool {
        if !self.keep_expired {
            self.expire_due_parts(key, entry, usize::MAX);
        }
        self.find_raw(key).is_none()
    }

    /// Removes up to `removals_max` expired hash fields and set members from a held partition of the current database.
    /// Returns the number removed.
    pub(crate) fn expire_fields_of(&mut self, partition: usize, removals_max: usize) -> usize {
        let Some(part) = self.part_of(self.db, partition) else { return 0 };
        let cell = &part.field_expiries;
        let (mut removed, mut hidden) = (0, Vec::new());
        while removed < removals_max {
            let mut due = cell.take();
            let key = due.pop_due(self.judged_ms());
            cell.set(due);
            let Some(bytes) = key else { break };
            let key = self.space.key(&bytes);
            if self.space.hidden().has(key.slot) {
                hidden.push(bytes);
                continue;
            }
            removed += self.expire_due_fields(&key, removals_max - removed);
            // What is left of the value is looked after under its true time.
            if let Some(entry) = self.find_entry(&key) {
                self.adopt_fields(&key, entry);
            }
        }
        // What is another server's expires when that says so.
        for bytes in hidden {
            let key = self.space.key(&bytes);
            if let Some(location) = self.find_raw(&key) {
                self.adopt_fields(&key, location.entry());
            }
        }
        removed
    }
}

#[cfg(test)]
#[path = "field_expiry_tests.rs"]
mod tests;
