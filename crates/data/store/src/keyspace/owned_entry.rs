//! An entry that is in no table, and belongs to a cut.
#![allow(unsafe_code)]

use crate::entry::KeyEntry;

/// Owns an entry that is in no table, and frees it on drop.
pub(crate) struct OwnedEntry(KeyEntry);

// SAFETY: nothing else refers to the entry, and values are Send.
unsafe impl Send for OwnedEntry {}

impl OwnedEntry {
    /// Takes an entry over.
    ///
    /// # Safety
    /// The entry is in no table, and nothing else refers to it.
    pub(crate) unsafe fn new(entry: KeyEntry) -> OwnedEntry {
        OwnedEntry(entry)
    }

    /// Makes a copy of an entry.
    pub(crate) fn copy_of(entry: KeyEntry) -> OwnedEntry {
        OwnedEntry(entry.copy())
    }

    /// Returns the entry, for use while this lives.
    pub(crate) fn entry(&self) -> KeyEntry {
        self.0
    }
}

impl Drop for OwnedEntry {
    fn drop(&mut self) {
        // SAFETY: the entry is in no table, and whoever looked at it borrowed this.
        unsafe { self.0.free() };
    }
}
