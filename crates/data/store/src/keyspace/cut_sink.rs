//! The receiver of the keys that a cut (a point-in-time snapshot) saves.

use crate::value::ValueRef;
use crate::value_cursor::ValueCursor;

/// A key with its value and metadata as they were when the snapshot began, as passed to a `CutSink`.
#[derive(Clone, Copy, Debug)]
pub struct CutKey<'a> {
    /// Its database.
    pub db: usize,
    /// Its name.
    pub key: &'a [u8],
    /// Its value.
    pub value: ValueRef<'a>,
    /// Expiry time, Unix milliseconds.
    pub expire_ms: Option<i64>,
    /// The LRU or LFU value, for `AccessClock::idle_seconds` or `frequency`. May include accesses since the snapshot
    /// began.
    pub access: u32,
    /// True if it is never evicted.
    pub is_blessed: bool,
}

/// Receives the keys that a snapshot saves.
pub trait CutSink: Send + Sync {
    /// Saves one key and returns the number of bytes produced. Each key comes once, in any order. Called on the
    /// scanning thread and on writing threads, mostly under the partition's lock, so it must be quick and never block.
    fn save(&self, key: &CutKey<'_>) -> usize;

    /// Returns the number of elements at or above which a collection is saved in parts with `save_part`. The default,
    /// `usize::MAX`, means that no collection is saved in parts.
    fn parts_from(&self) -> usize {
        usize::MAX
    }

    /// Takes the first or the next part of a key that is saved in parts. Returns whether there is more. The key stays as
    /// it is from the first part to the last, though it may be another copy of it. Others may be saved between two parts,
    /// but not in parts.
    fn save_part(&self, key: &CutKey<'_>, first: bool) -> bool {
        debug_assert!(first, "no part was left");
        self.save(key);
        false
    }

    /// True if the sink implements `save_from`. Every value of more than one part then goes there, whatever `parts_from` says, and a
    /// write to it does not copy it.
    fn reads_cursors(&self) -> bool {
        false
    }

    /// Like `save_part`, but the value may have changed since the snapshot began, and must be read through the cursor.
    fn save_from(&self, key: &CutKey<'_>, _cursor: &mut ValueCursor, first: bool) -> bool {
        self.save_part(key, first)
    }

    /// Notes that the snapshot cannot have the key with this name as it was. The cut is cancelled.
    fn note_lost(&self, _key: &[u8]) {}

    /// Notes the estimated bytes of data that only the snapshot still needs.
    fn note_kept(&self, _bytes: usize) {}

    /// Notes that such data were freed.
    fn note_freed(&self, _bytes: usize) {}
}
