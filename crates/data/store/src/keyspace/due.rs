//! Index, by time, of hashes with expiring fields and sets with expiring members.

use crate::key::Key;
use std::collections::BTreeMap;

/// The hashes and sets of one partition that have expiring fields or members, by time.
#[derive(Default)]
pub(crate) struct FieldExpiryIndex {
    pub(crate) hashes: DueKeys,
    pub(crate) sets: DueKeys,
}

impl FieldExpiryIndex {
    pub(crate) fn len(&self) -> usize {
        self.hashes.len + self.sets.len
    }

    /// Removes from the index and returns the key of a hash or set that is registered as due at or before `now_ms`.
    pub(crate) fn pop_due(&mut self, now_ms: i64) -> Option<Box<[u8]>> {
        self.hashes.pop_due(now_ms).or_else(|| self.sets.pop_due(now_ms))
    }
}

/// The names of hashes or sets, ordered by the time at which their fields or members are due to expire. Indexed by
/// (time, hash of the key), with nearly always one key each.
#[derive(Default)]
pub(crate) struct DueKeys {
    by_time: BTreeMap<(i64, u64), Vec<Box<[u8]>>>,
    len: usize,
}

impl DueKeys {
    pub(crate) fn add(&mut self, at: i64, key: &Key<'_>) {
        self.by_time.entry((at, key.hash)).or_default().push(key.bytes.into());
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, at: i64, key: &Key<'_>) {
        let Some(keys) = self.by_time.get_mut(&(at, key.hash)) else { return };
        let before = keys.len();
        keys.retain(|other| **other != *key.bytes);
        self.len -= before - keys.len();
        if keys.is_empty() {
            self.by_time.remove(&(at, key.hash));
        }
    }

    /// The key whose time comes first.
    pub(crate) fn first(&self) -> Option<Box<[u8]>> {
        self.by_time.first_key_value().and_then(|(_, keys)| keys.first().cloned())
    }

    /// Removes and returns the key with the earliest time, if that is not after `now_ms`.
    fn pop_due(&mut self, now_ms: i64) -> Option<Box<[u8]>> {
        let mut first = self.by_time.first_entry().filter(|first| first.key().0 <= now_ms)?;
        let key = first.get_mut().pop();
        if first.get().is_empty() {
            first.remove();
        }
        self.len -= usize::from(key.is_some());
        key
    }
}
