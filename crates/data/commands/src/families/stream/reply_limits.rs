//! Limits on the reply of XREAD and XREADGROUP: COUNT for each stream, MAXCOUNT and MAXSIZE for all of them.

use crate::budget::CallBudget;
use crate::error::HandlerResult;
use redoubt_store::packed::PackedValue;
use redoubt_store::types::stream::Entry;

/// Limits on the entries and bytes that the reply to a stream read may still hold.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    /// Entries of the stream at hand, and of all streams together.
    of_stream: usize,
    of_all: usize,
    /// Bytes of names and values of all entries; `None`: no limit.
    bytes: Option<usize>,
    /// The first entry comes however large it is.
    is_first: bool,
}

impl Budget {
    /// Creates the budget of a read's reply from its MAXCOUNT (`entries`) and MAXSIZE (`bytes`) options.
    pub(super) fn new(entries: Option<usize>, bytes: Option<usize>) -> Budget {
        Budget { of_stream: 0, of_all: entries.unwrap_or(usize::MAX), bytes, is_first: true }
    }

    /// Starts the next stream, with a limit of `count` entries; 0 is no limit.
    pub(super) fn begin_stream(&mut self, count: u64) {
        self.of_stream = if count == 0 { usize::MAX } else { usize::try_from(count).unwrap_or(usize::MAX) };
    }

    /// Returns the number of entries that the reply may still take from the current stream, not considering MAXSIZE.
    pub(super) fn entries(&self) -> usize {
        self.of_stream.min(self.of_all)
    }

    /// True if MAXSIZE is given.
    pub(super) fn counts_bytes(&self) -> bool {
        self.bytes.is_some()
    }

    /// Deducts a number of entries from the count limits. The size limit stays as it is.
    pub(super) fn take(&mut self, entries: usize) {
        self.of_stream = self.of_stream.saturating_sub(entries);
        self.of_all = self.of_all.saturating_sub(entries);
        self.is_first &= entries == 0;
    }

    /// Deducts an entry from the limits and returns true, or returns false if it does not fit. The first one may exceed
    /// MAXSIZE.
    pub(super) fn admits(&mut self, entry: &Entry<'_>) -> bool {
        if self.entries() == 0 {
            return false;
        }
        if let Some(bytes) = &mut self.bytes {
            let size = size_of_entry(entry);
            if size > *bytes && !self.is_first {
                // What follows is not answered either, so that nothing is left out in between.
                (*bytes, self.of_all) = (0, 0);
                return false;
            }
            *bytes = bytes.saturating_sub(size);
        }
        self.take(1);
        true
    }
}

/// Returns the bytes of an entry's names and values.
pub(super) fn size_of_entry(entry: &Entry<'_>) -> usize {
    let mut digits = itoa::Buffer::new();
    let mut len = |text: PackedValue<'_>| text.as_bytes(&mut digits).len();
    entry.fields.clone().map(|(name, value)| len(name) + len(value)).sum()
}

/// Charges the budget for entries that a write may answer once more. The reply of a write is never cut off.
pub(super) fn charge_repeats<'e>(
    budget: &CallBudget,
    mut entries: impl Iterator<Item = Entry<'e>>,
) -> HandlerResult {
    /// Bytes of RESP around each text.
    const FRAME: usize = 12;
    let bytes = |entry: Entry<'_>| size_of_entry(&entry) + 2 * FRAME * (2 + entry.fields.count());
    Ok(entries.try_for_each(|entry| budget.take(bytes(entry)))?)
}
