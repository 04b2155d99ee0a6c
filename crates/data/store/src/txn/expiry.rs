//! Removal of expired and evicted keys.

use super::Txn;
use crate::events::Class;
use crate::garbage::Lazy;
use crate::key::Key;
use crate::keyspace::{DatabasePart, ExpiryRanges};
use crate::table::EntryLocation;
use std::ops::{ControlFlow, Range};

/// Most keys of a slot that is walked as a whole when one of them is due.
const WALKED_KEYS_MAX: usize = 1024;

impl Txn<'_> {
    pub(super) fn expire(&mut self, key: &Key<'_>, location: EntryLocation) {
        self.detach(key, location, self.lazy.expire);
        self.counters.expired += 1;
        self.effects.push(self.db, &[Lazy::removal(self.lazy.expire), key.bytes]);
        self.notify(key, Class::Expired, "expired");
    }

    /// Removes expired keys of a slot in which some may be due; of a large slot, those of one range. Returns the numbers of keys
    /// that it has removed, and that it has looked at.
    pub(crate) fn expire_in_slot(&mut self, part: &DatabasePart, slot: u16) -> (usize, usize) {
        let (table, bound) = part.slot(slot);
        let (mut due, mut seen) = (Vec::<Box<[u8]>>::new(), 0);
        let mut next_expiry = |places: Range<u64>| {
            let mut next = i64::MAX;
            table.visit_places(places, &mut |entry| {
                seen += 1;
                match entry.expire_ms() {
                    Some(at) if at <= self.judged_ms => due.push(entry.key().into()),
                    Some(at) => next = next.min(at),
                    None => {}
                }
                ControlFlow::Continue(())
            });
            next
        };
        let mut all = part.expiry_ranges.borrow_mut();
        if table.len() <= WALKED_KEYS_MAX {
            all.remove(&slot);
            bound.set(next_expiry(0..1 << 32));
        } else {
            let ranges = all.remove(&slot).filter(|ranges| ranges.suits(table.len()));
            let mut ranges = ranges.unwrap_or_else(|| ExpiryRanges::new(table.len(), bound.get()));
            ranges.renew_earliest(next_expiry);
            bound.set(ranges.earliest());
            all.insert(slot, ranges);
        }
        drop(all);
        for bytes in &due {
            self.contains(&self.space.key(bytes));
        }
        (due.len(), seen)
    }

    /// Removes a key chosen for eviction; true if it was still there.
    pub fn evict(&mut self, bytes: &[u8]) -> bool {
        let key = self.space.key(bytes);
        let Some(location) = self.find(&key) else { return false };
        self.detach(&key, location, self.lazy.evict);
        self.effects.push(self.db, &[Lazy::removal(self.lazy.evict), bytes]);
        self.notify(&key, Class::Evicted, "evicted");
        true
    }
}
