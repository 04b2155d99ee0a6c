//! The large keys that a running cut has come to, or that commands have touched, and that it has yet to finish.
//!
//! Such a key has a `LargeKey` record with its name, expiry and cursor as they were when the cut began. Its entry stays pending until
//! the walk has saved the last part, so that every command that touches the entry finds the record.

use super::owned_entry::OwnedEntry;
use crate::value_cursor::ValueCursor;
use redoubt_locks::Mutex;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

/// The place of a value in the keyspace: its database, by the number that this had when the cut began, and its present key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyPlace {
    pub(crate) db: usize,
    pub(crate) name: Arc<[u8]>,
}

/// The value that the cursor of a large key reads.
pub(crate) enum ValueSource {
    /// The value is in the keyspace. RENAME and MOVE change the place.
    Keyspace(KeyPlace),
    /// The value has left the keyspace, or this is a copy of it. The number estimates its bytes.
    Owned(OwnedEntry, usize),
    /// The key is saved, or a cancelled cut has freed the value.
    Gone,
}

/// A key whose value is saved in parts.
pub(crate) struct LargeKey {
    /// The database and name under which it is saved.
    pub(crate) saved_as: KeyPlace,
    pub(crate) expire_ms: Option<i64>,
    pub(crate) access: u32,
    pub(crate) is_blessed: bool,
    pub(crate) source: ValueSource,
    /// `None` while a transaction changes the value, once the source is gone, and in a cancelled cut.
    pub(crate) cursor: Option<ValueCursor>,
    /// The bytes that a change would have to copy, because the cursor cannot follow it; otherwise 0.
    pub(crate) copy_bytes: usize,
    /// True once the sink has the first part.
    pub(crate) is_begun: bool,
    /// The bytes that the sink has been told of.
    pub(crate) booked: usize,
}

/// A shared handle of a `LargeKey`. A partition is locked before it, and `RunningCut::large` is not locked with it.
pub(crate) type LargeKeyHandle = Arc<Mutex<LargeKey>>;

impl LargeKey {
    /// Returns the bytes that only the cut needs.
    pub(crate) fn memory(&self) -> usize {
        /// The record, its cursor, and their places in `LargeKeys`.
        const RECORD_BYTES: usize = 512;
        let owned = match self.source {
            ValueSource::Keyspace(_) => 0,
            ValueSource::Owned(_, bytes) => bytes,
            ValueSource::Gone => return 0,
        };
        RECORD_BYTES + self.saved_as.name.len() + owned + self.cursor.as_ref().map_or(0, ValueCursor::memory)
    }
}

/// The records of the large keys of a cut.
#[derive(Default)]
pub(crate) struct LargeKeys {
    /// The records whose values are in the keyspace, by their places.
    by_place: BTreeMap<usize, HashMap<Arc<[u8]>, LargeKeyHandle, foldhash::quality::RandomState>>,
    /// The order in which the walk saves them. A record that a client waits for stands here twice.
    queue: VecDeque<LargeKeyHandle>,
    /// The record that the walk has taken from the queue. The parts of a key must follow each other.
    current: Option<LargeKeyHandle>,
}

impl LargeKeys {
    pub(crate) fn find(&self, db: usize, name: &[u8]) -> Option<LargeKeyHandle> {
        self.by_place.get(&db)?.get(name).cloned()
    }

    /// Adds a new record, to be saved after all others.
    pub(crate) fn enqueue(&mut self, key: &LargeKeyHandle) {
        self.queue.push_back(Arc::clone(key));
    }

    pub(crate) fn set_place(&mut self, place: KeyPlace, key: &LargeKeyHandle) {
        self.by_place.entry(place.db).or_default().insert(place.name, Arc::clone(key));
    }

    pub(crate) fn clear_place(&mut self, db: usize, name: &[u8]) {
        self.by_place.get_mut(&db).and_then(|keys| keys.remove(name));
    }

    /// Returns the records whose values are in a database, with their present keys.
    pub(crate) fn keys_in(&self, db: usize) -> Vec<(Arc<[u8]>, LargeKeyHandle)> {
        let keys = self.by_place.get(&db).into_iter().flatten();
        keys.map(|(name, key)| (Arc::clone(name), Arc::clone(key))).collect()
    }

    /// Returns all records that the walk has not ended.
    pub(crate) fn all(&self) -> Vec<LargeKeyHandle> {
        self.current.iter().chain(&self.queue).cloned().collect()
    }

    /// Has the walk save this key next.
    pub(crate) fn hurry(&mut self, key: &LargeKeyHandle) {
        /// Clients ask again and again, and may wait for different keys.
        const LOOKED_AT: usize = 64;
        if !self.queue.iter().take(LOOKED_AT).any(|other| Arc::ptr_eq(other, key)) {
            self.queue.push_front(Arc::clone(key));
        }
    }

    /// Returns the record that is being saved. That is the same one until `end`.
    pub(crate) fn current(&mut self) -> Option<LargeKeyHandle> {
        self.current = self.current.take().or_else(|| self.queue.pop_front());
        self.current.clone()
    }

    /// Makes way for the next record, if this is the current one.
    pub(crate) fn end(&mut self, key: &LargeKeyHandle) {
        self.current.take_if(|current| Arc::ptr_eq(current, key));
    }
}
