//! Cursors for writing big keys one part at a time.

use redoubt_store::datatype::text_part::TextProgress;
use redoubt_store::{ExtensionProgress, StreamId};

pub(crate) use redoubt_store::datatype::{PART_BYTES as BYTES, PART_ELEMENTS as ELEMENTS};

/// The position at which the next part of a big key begins. The default is the start.
#[derive(Debug, Default)]
pub struct PartPlace {
    /// A part was written.
    pub(crate) begun: bool,
    /// Element, node, byte or cursor, by type.
    pub(crate) at: u64,
    pub(crate) stream: StreamCursor,
    pub(crate) text: TextProgress,
    pub(crate) extension: ExtensionProgress,
}

/// Progress of writing a big stream in parts: entries first, then for each group its pending entries and its consumers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StreamCursor {
    /// From this id on.
    Entries(StreamId),
    /// The metadata between the entries and the groups.
    Summary,
    /// Everything of the group of this number.
    Group(usize),
    /// The group's pending entries from this id on.
    Pending(usize, StreamId),
    /// The group's consumer of this number.
    Consumer(usize, usize),
    /// The consumer's entries from this id on.
    Owned(usize, usize, StreamId),
    End,
}

impl Default for StreamCursor {
    fn default() -> StreamCursor {
        StreamCursor::Entries(StreamId::MIN)
    }
}

impl PartPlace {
    /// Advances to `next`, or to the end if that is 0. Returns true if there is more.
    pub(crate) fn go(&mut self, next: u64) -> bool {
        self.at = next;
        next != 0
    }
}
