//! The names of the fields or members that a cursor must skip, because they are new or have changed since it began.

use crate::member_table::MemberTable;
use crate::thin::ThinBytes;

/// Bytes of the table for each name, at most: a bucket of 64 bytes has three names just after the table has doubled.
const SLOT_BYTES: usize = 24;

/// A set of names that knows its memory.
#[derive(Default)]
pub(super) struct ChangedNames {
    names: MemberTable<ThinBytes>,
    bytes: usize,
}

impl ChangedNames {
    /// Adds a name. Returns true if it is new.
    pub(super) fn insert(&mut self, name: &[u8]) -> bool {
        self.names.insert_with(name, || {
            let name = ThinBytes::new(name);
            self.bytes += name.mem_usage() + SLOT_BYTES;
            name
        })
    }

    /// Removes a name. Returns true if it was there.
    #[inline]
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        !self.names.is_empty()
            && self.names.remove(name).inspect(|name| self.bytes -= name.mem_usage() + SLOT_BYTES).is_some()
    }

    pub(super) fn contains(&self, name: &[u8]) -> bool {
        self.names.contains(name)
    }

    /// Returns the bytes on the heap.
    pub(super) fn memory(&self) -> usize {
        self.bytes
    }
}
