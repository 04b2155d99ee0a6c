//! Keys that a replica's own clients have given an expiry (`replica-read-only no`): they expire here, by this server's
//! clock, whereas what the primary wrote stays until the primary says otherwise.

use redoubt_locks::Mutex;
use redoubt_store::GivenExpiry;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// A database number and the name of a key in a `LocalExpiryQueue`.
type LocalExpiryKey = (usize, Arc<[u8]>);

/// The keys that a writable replica's own clients gave an expiry, ordered by the time at which each is due to be
/// checked.
#[derive(Default)]
struct LocalExpiryQueue {
    /// Unix ms at which each is looked at: its expiry may have moved since.
    times: HashMap<LocalExpiryKey, i64>,
    queue: BTreeSet<(i64, LocalExpiryKey)>,
}

/// The names of the keys whose expiry was set by a writable replica's own clients, so that the replica expires them
/// itself. Other changes to such a key are found out when its time comes.
#[derive(Default)]
pub struct LocalExpiries {
    inner: Mutex<LocalExpiryQueue>,
}

impl LocalExpiries {
    /// Starts tracking these keys with their expiry times, by calling `add` for each.
    pub fn note(&self, keys: Vec<GivenExpiry>) {
        for GivenExpiry { db, key, at_ms } in keys {
            self.add(db, key.into(), at_ms);
        }
    }

    /// Adds a key that expires at this Unix time, milliseconds, in place of what was known of it.
    pub fn add(&self, db: usize, name: Arc<[u8]>, at: i64) {
        let mut inner = self.inner.lock();
        let name = (db, name);
        if let Some(before) = inner.times.insert(name.clone(), at) {
            inner.queue.remove(&(before, name.clone()));
        }
        inner.queue.insert((at, name));
    }

    /// Removes and returns the key with the earliest recorded expiry, if that is not after `now_ms`. Its real expiry
    /// may differ.
    pub fn take_due(&self, now_ms: i64) -> Option<LocalExpiryKey> {
        let mut inner = self.inner.lock();
        if inner.queue.first()?.0 > now_ms {
            return None;
        }
        let (_, name) = inner.queue.pop_first()?;
        inner.times.remove(&name);
        Some(name)
    }

    /// Removes all keys.
    pub fn clear(&self) {
        *self.inner.lock() = LocalExpiryQueue::default();
    }

    /// True if no key is tracked.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of tracked keys.
    pub fn len(&self) -> usize {
        self.inner.lock().times.len()
    }
}

#[cfg(test)]
mod tests {
    use super::LocalExpiries;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn each_key_is_due_once_at_its_last_time(
            steps in proptest::collection::vec((0usize..2, 0u8..6, 0i64..40, prop::bool::weighted(0.3)), 0..80),
        ) {
            let (keys, mut model) = (LocalExpiries::default(), BTreeMap::new());
            for (db, name, at, takes) in steps {
                if takes {
                    let due: Vec<_> = std::iter::from_fn(|| keys.take_due(at)).collect();
                    let mut found: Vec<(usize, u8)> = due.iter().map(|(db, name)| (*db, name[0])).collect();
                    found.sort_unstable();
                    let expected: Vec<(usize, u8)> =
                        model.iter().filter(|(_, when)| **when <= at).map(|(key, _)| *key).collect();
                    model.retain(|_, when| *when > at);
                    prop_assert_eq!(found, expected);
                } else {
                    keys.add(db, [name].as_slice().into(), at);
                    model.insert((db, name), at);
                }
                prop_assert_eq!(keys.len(), model.len());
            }
            keys.clear();
            prop_assert!(keys.is_empty() && keys.take_due(i64::MAX).is_none());
        }
    }
}
