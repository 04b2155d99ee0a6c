//! Cursors for writing big keys one part at a time.

use redoubt_store::StreamId;
use redoubt_store::json::Printer;

/// Elements of a part, and bytes after which it ends before.
pub(crate) const ELEMENTS: usize = 1024;
pub(crate) const BYTES: u64 = 64 * 1024;

/// The position at which the next part of a big key begins. The default is the start.
#[derive(Debug, Default)]
pub struct PartPlace {
    /// A part was written.
    pub(crate) begun: bool,
    /// Element, node, byte or cursor, by type.
    pub(crate) at: u64,
    pub(crate) stream: StreamCursor,
    pub(crate) text: TextCursor,
    /// Number of the field of a sketch.
    pub(crate) field: usize,
    pub(crate) json: JsonCursor,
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

/// Progress of writing a long string in parts.
#[derive(Debug)]
pub(crate) enum TextCursor {
    /// The compressed bytes so far. Nothing is written yet, because their length comes first.
    Compress(Vec<u8>),
    /// This much of what is compressed is written.
    Compressed(Vec<u8>, usize),
    /// As it is.
    Plain,
}

impl Default for TextCursor {
    fn default() -> TextCursor {
        TextCursor::Compress(Vec::new())
    }
}

/// Progress of saving a long document in parts. Its text is never in memory as a whole.
#[derive(Debug)]
pub(crate) enum JsonCursor {
    /// First pass: computes the length, which stands before the text. `pieces` collects the compressed text as long as compression pays.
    Measure { printer: Printer, len: u64, pieces: Option<Vec<u8>> },
    /// This much of what is compressed is written.
    Compressed(Vec<u8>, usize),
    /// As it is, from here on.
    Plain(Printer),
}

impl Default for JsonCursor {
    fn default() -> JsonCursor {
        JsonCursor::Measure { printer: Printer::default(), len: 0, pieces: Some(Vec::new()) }
    }
}

impl PartPlace {
    /// Advances to `next`, or to the end if that is 0. Returns true if there is more.
    pub(crate) fn go(&mut self, next: u64) -> bool {
        self.at = next;
        next != 0
    }
}
