//! Reads a long string as it was when the reading began, while commands such as SETBIT and APPEND go on changing it.
//!
//! Before a command changes bytes that are still needed, the cursor keeps a copy of their page.

use super::cursor_slot::tree_item_bytes;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

const PAGE_BYTES: usize = 4096;

/// The progress of reading a string, with the pages that commands have changed.
pub(crate) struct TextCursor {
    /// Bytes of the string at the beginning.
    pub(crate) len: usize,
    /// The bytes before this offset are not read again.
    needed_from: usize,
    /// By the number of the page.
    kept: BTreeMap<usize, Box<[u8]>>,
}

fn pages(bytes: &Range<usize>) -> Range<usize> {
    if bytes.is_empty() { 0..0 } else { bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES) }
}

impl TextCursor {
    pub(crate) fn new(len: usize) -> TextCursor {
        TextCursor { len, needed_from: 0, kept: BTreeMap::new() }
    }

    /// Returns the bytes that the cursor has on the heap.
    pub(crate) fn memory(&self) -> usize {
        self.kept.len() * (PAGE_BYTES + tree_item_bytes::<(usize, Box<[u8]>)>())
    }

    /// Returns these bytes as they were at the beginning. With `is_last`, the caller reads nothing before their end again.
    pub(crate) fn read<'t>(&mut self, text: &'t [u8], range: Range<usize>, is_last: bool) -> Cow<'t, [u8]> {
        assert!(self.needed_from <= range.start && range.end <= self.len, "the cursor has these bytes");
        let bytes = match self.kept.range(pages(&range)).next() {
            None => Cow::Borrowed(&text[range.clone()]),
            Some(_) => Cow::Owned(self.put_together(text, &range)),
        };
        if is_last {
            self.needed_from = range.end;
            self.kept = self.kept.split_off(&(range.end / PAGE_BYTES));
        }
        bytes
    }

    fn put_together(&self, text: &[u8], range: &Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        for number in pages(range) {
            let start = number * PAGE_BYTES;
            let page = self.kept.get(&number).map_or_else(|| &text[start..], |page| &page[..]);
            bytes.extend_from_slice(
                &page[range.start.max(start) - start..(range.end - start).min(PAGE_BYTES)],
            );
        }
        bytes
    }

    /// Notes that these bytes of the string are about to change or to go.
    #[cold]
    pub(crate) fn before_change(&mut self, text: &[u8], range: Range<usize>) {
        for number in pages(&(range.start.max(self.needed_from)..range.end.min(self.len))) {
            let start = number * PAGE_BYTES;
            self.kept.entry(number).or_insert_with(|| text[start..self.len.min(start + PAGE_BYTES)].into());
        }
    }
}
