//! The progress of writing a large key one part at a time.

use redoubt_store::datatype::text_part::TextProgress;
use redoubt_store::{ExtensionProgress, ValueCursor, ValueRef};

/// The position at which the next part of a big key begins. The default is the start.
#[derive(Debug, Default)]
pub struct PartPlace {
    /// The cursor that reads the value, unless the caller has one of its own.
    cursor: Option<ValueCursor>,
    /// A part was written.
    pub(crate) begun: bool,
    /// Bytes of a string that were written as a command.
    pub(crate) at: usize,
    pub(crate) text: TextProgress,
    pub(crate) extension: ExtensionProgress,
}

impl PartPlace {
    /// Calls `write` with this place and its own cursor of the value.
    pub(crate) fn with_cursor<R>(
        &mut self,
        value: ValueRef<'_>,
        write: impl FnOnce(&mut ValueCursor, &mut PartPlace) -> R,
    ) -> R {
        let mut cursor = self.cursor.take().unwrap_or_else(|| ValueCursor::new(value));
        let result = write(&mut cursor, self);
        self.cursor = Some(cursor);
        result
    }
}
