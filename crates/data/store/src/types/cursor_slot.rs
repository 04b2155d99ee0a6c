//! The parts that the cursors of all types have in common (see `value_cursor`).

use redoubt_datatype::{PART_BYTES, PART_ELEMENTS};

/// The place in a collection for the cursor of a snapshot. It is filled only while a transaction changes the collection, and each
/// method that changes an element then tells the cursor. A clone is empty, because the snapshot does not read the clone.
pub(crate) struct CursorSlot<C>(Option<Box<C>>);

impl<C> CursorSlot<C> {
    /// Returns the cursor that must hear of changes, if there is one.
    #[inline]
    pub(crate) fn get(&mut self) -> Option<&mut C> {
        self.0.as_deref_mut()
    }

    pub(crate) fn put(&mut self, cursor: Box<C>) {
        assert!(self.0.replace(cursor).is_none(), "one snapshot runs at a time");
    }

    pub(crate) fn take(&mut self) -> Option<Box<C>> {
        self.0.take()
    }
}

impl<C> Default for CursorSlot<C> {
    #[inline]
    fn default() -> CursorSlot<C> {
        CursorSlot(None)
    }
}

impl<C> Clone for CursorSlot<C> {
    fn clone(&self) -> CursorSlot<C> {
        CursorSlot(None)
    }
}

impl<C> std::fmt::Debug for CursorSlot<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CursorSlot")
    }
}

/// The number of elements and bytes that still fit into the part that a cursor reads.
pub(crate) struct PartRoom {
    elements: usize,
    bytes: usize,
}

impl PartRoom {
    pub(crate) fn new() -> PartRoom {
        PartRoom { elements: PART_ELEMENTS, bytes: PART_BYTES as usize }
    }

    /// Counts one element. A cursor also counts those that it skips, so that a part takes a bounded time.
    pub(crate) fn take(&mut self, bytes: usize) {
        self.elements = self.elements.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// True if the part may take another element, however long that is.
    pub(crate) fn is_left(&self) -> bool {
        self.elements > 0 && self.bytes > 0
    }
}

/// Returns the bytes that an item of type `T` takes in a B-tree, whose nodes are half full when keys arrive in order.
pub(crate) const fn tree_item_bytes<T>() -> usize {
    2 * size_of::<T>() + 8
}
