//! Index, by time, of hashes with expiring fields and sets with expiring members.

use crate::key::Key;
use std::collections::BTreeSet;

/// The hashes and sets of one partition that have expiring fields or members, by time.
#[derive(Default)]
pub(crate) struct FieldExpiryIndex {
    pub(crate) hashes: DueKeys,
    pub(crate) sets: DueKeys,
}

impl FieldExpiryIndex {
    pub(crate) fn len(&self) -> usize {
        self.hashes.0.len() + self.sets.0.len()
    }

    /// Removes from the index and returns the key of a hash or set that is registered as due at or before `now_ms`.
    pub(crate) fn pop_due(&mut self, now_ms: i64) -> Option<Box<[u8]>> {
        self.hashes.pop_due(now_ms).or_else(|| self.sets.pop_due(now_ms))
    }
}

/// The names of hashes or sets, ordered by the time at which their fields or members are due to expire.
#[derive(Default)]
pub(crate) struct DueKeys(BTreeSet<(i64, Box<[u8]>)>);

impl DueKeys {
    pub(crate) fn add(&mut self, at: i64, key: &Key<'_>) {
        self.0.insert((at, key.bytes.into()));
    }

    pub(crate) fn remove(&mut self, at: i64, key: &Key<'_>) {
        self.0.remove(&(at, key.bytes.into()));
    }

    /// The key whose time comes first.
    pub(crate) fn first(&self) -> Option<Box<[u8]>> {
        self.0.first().map(|(_, key)| key.clone())
    }

    /// Removes and returns the key with the earliest time, if that is not after `now_ms`.
    fn pop_due(&mut self, now_ms: i64) -> Option<Box<[u8]>> {
        self.0.first().filter(|(at, _)| *at <= now_ms)?;
        self.0.pop_first().map(|(_, key)| key)
    }
}
