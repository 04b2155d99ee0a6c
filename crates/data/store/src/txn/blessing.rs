//! Keys that are never evicted.

use super::{ChangedPart, Txn};
use crate::key::Key;

impl Txn<'_> {
    /// Returns true if the key exists and is never evicted.
    pub fn is_blessed(&mut self, key: &Key<'_>) -> bool {
        self.find(key).is_some_and(|location| location.entry().is_blessed())
    }

    /// Protects an existing key from eviction, or ends that. The protection stays when another value takes the place of the key's, and goes
    /// with the key. Returns whether that is a change.
    pub fn bless(&mut self, key: &Key<'_>, on: bool) -> bool {
        let entry = self.find(key).map(|location| location.entry()).filter(|entry| entry.is_blessed() != on);
        if let Some(entry) = entry {
            self.preserve(entry);
            self.touch_part(key, ChangedPart::Expiry);
            entry.set_blessed(on);
        }
        entry.is_some()
    }
}
