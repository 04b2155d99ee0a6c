//! Read access to keys.
#![allow(unsafe_code)]

use super::{Access, Txn};
use crate::entry::Str;
use crate::events::Class;
use crate::key::Key;
use crate::prefetch::{SOON, prefetch};
use crate::value::ValueRef;
use bytes::Bytes;
use redoubt_datatype::alloc_size::SAMPLES;

// SAFETY note for the whole file: as in `txn`.
impl Txn<'_> {
    /// Returns the value for reading, or `None` if the key is missing or has expired. Counts a hit or a miss, and
    /// updates the access clock.
    #[inline]
    pub fn get(&mut self, key: &Key<'_>) -> Option<ValueRef<'_>> {
        match self.find(key) {
            Some(location) => {
                self.counters.hits += 1;
                self.read_access(&location);
                let entry = location.entry();
                if let Some(string) = entry.as_str() {
                    return Some(ValueRef::Str(string));
                }
                // SAFETY: see the note above `impl`: nothing else refers to the value yet.
                if let Some(collection) = unsafe { entry.collection_mut() }
                    && !self.is_pending(entry)
                {
                    collection.settle();
                }
                Some(self.view_of(&location))
            }
            None => {
                self.counters.misses += 1;
                self.event(key, Class::KeyMiss, "keymiss");
                None
            }
        }
    }

    /// Asks the processor for the memory that finding these elements of the value at `key` takes.
    pub fn prefetch_elements(&self, key: &Key<'_>, elements: &[&[u8]]) {
        match self.view(key) {
            Some(ValueRef::Hash(hash)) => hash.look_ahead(elements),
            Some(ValueRef::Set(set)) => set.look_ahead(elements),
            Some(ValueRef::SortedSet(zset)) => zset.look_ahead(elements),
            Some(ValueRef::Extension(value)) => value.prefetch(elements, |byte| prefetch::<SOON>(byte)),
            Some(ValueRef::Str(_) | ValueRef::List(_) | ValueRef::Stream(_)) | None => {}
        }
    }

    /// The value without counting an access (TYPE, OBJECT, TTL).
    pub fn peek(&mut self, key: &Key<'_>) -> Option<ValueRef<'_>> {
        self.find(key).map(|location| self.view_of(&location))
    }

    /// Returns the value of a key that this call has already looked up, without counting an access. Takes `&self`, so
    /// that several values can be held at once.
    pub fn view(&self, key: &Key<'_>) -> Option<ValueRef<'_>> {
        let location = self.find_raw(key)?;
        let live = location.entry().expire_ms().is_none_or(|at| at > self.judged_ms);
        live.then(|| self.view_of(&location))
    }

    /// Returns the bytes of the string at a key that this call has already looked up. They stay as they are when the key changes.
    ///
    /// # Errors
    /// The string itself, if it cannot be shared because it is short or was changed in place.
    pub fn shared_string(&self, key: &Key<'_>) -> Result<Bytes, Option<Str<'_>>> {
        let entry = self.find_raw(key).ok_or(None)?.entry();
        entry.shared().ok_or_else(|| entry.as_str())
    }

    /// Returns the number of elements of the key's value, or 0 if the key is missing. A long string counts in
    /// proportion to its length. No access is counted.
    pub fn elements(&self, key: &Key<'_>) -> usize {
        let location = self.database(key.slot).and_then(|all| all.find(key));
        location.map_or(0, |location| location.entry().elements())
    }

    /// True if the key exists. Does not count as an access.
    pub fn contains(&mut self, key: &Key<'_>) -> bool {
        self.find(key).is_some()
    }

    /// The expiry of an existing key, Unix ms: `None` without key, `Some(None)` without expiry.
    pub fn expire_at(&mut self, key: &Key<'_>) -> Option<Option<i64>> {
        self.find(key).map(|location| location.entry().expire_ms())
    }

    /// Returns a key's idle time, LFU counter and protection from eviction, or `None` if the key is missing.
    pub fn access_of(&mut self, key: &Key<'_>) -> Option<Access> {
        let entry = self.find(key)?.entry();
        let bits = entry.clock();
        Some(Access {
            idle_seconds: self.clock.idle_seconds(bits),
            frequency: self.clock.frequency(bits),
            is_blessed: entry.is_blessed(),
        })
    }

    /// Sets when an existing key was last used, or how often it is, whichever the policy looks at.
    pub fn set_access(&mut self, key: &Key<'_>, idle_seconds: Option<u64>, frequency: Option<u8>) {
        if let Some(bits) = self.clock.known(idle_seconds, frequency)
            && let Some(location) = self.find(key)
        {
            location.entry().set_clock(bits);
        }
    }

    /// Notes an access to an existing key (TOUCH).
    pub fn touch(&mut self, key: &Key<'_>) -> bool {
        let location = self.find(key);
        if let Some(location) = &location {
            self.read_access(location);
        }
        location.is_some()
    }

    /// Name that OBJECT ENCODING answers.
    pub fn encoding(&mut self, key: &Key<'_>) -> Option<&'static str> {
        let entry = self.find(key)?.entry();
        Some(entry.encoding())
    }

    /// Bytes the key and its value take, for MEMORY USAGE.
    pub fn memory_usage(&mut self, key: &Key<'_>) -> Option<usize> {
        let entry = self.find(key)?.entry();
        // The bucket's share: a pointer and a tag at the usual load.
        Some(entry.memory_usage() + 16)
    }

    /// Returns the bytes that a key and its value take, like `memory_usage`, but samples at least `samples` parts of a
    /// large list, set or sorted set. Returns `None` if the key is missing.
    pub fn memory_estimate(&mut self, key: &Key<'_>, samples: usize) -> Option<usize> {
        let usual = self.memory_usage(key)?;
        if samples <= SAMPLES {
            return Some(usual);
        }
        let entry = self.database(key.slot)?.find(key)?.entry();
        Some(usual - entry.memory_usage() + entry.memory_estimate(samples))
    }
}
