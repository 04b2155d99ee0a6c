//! Walks over a stream's entries, from either end.

use super::block::{Fields, StreamBlock};
use super::{Stream, StreamId};

/// A borrowed entry of a stream: its id, and an iterator over its fields and values.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    /// Its id.
    pub id: StreamId,
    /// Its fields and values.
    pub fields: Fields<'a>,
}

impl<'a> Entry<'a> {
    pub(super) fn at(block: &'a StreamBlock, position: usize) -> Entry<'a> {
        let (id, fields) = block.entry(position);
        Entry { id, fields }
    }

    /// Returns the entries of a block, oldest first.
    pub(super) fn all_of(block: &'a StreamBlock) -> impl Iterator<Item = Entry<'a>> {
        let is_entry = |position: &usize| *position < block.end_place();
        let next = move |position: &usize| Some(block.next_live(*position)).filter(is_entry);
        std::iter::successors(Some(block.first_place()).filter(is_entry), next).map(|at| Entry::at(block, at))
    }
}

/// Iterator over the stream entries between two IDs, oldest first.
#[derive(Clone)]
pub struct Range<'a> {
    stream: &'a Stream,
    block: Option<&'a StreamBlock>,
    position: usize,
    to: StreamId,
}

impl<'a> Range<'a> {
    pub(super) fn new(stream: &'a Stream, from: StreamId, to: StreamId) -> Range<'a> {
        let block = stream.block_of(from).or_else(|| stream.first_block());
        let position = block.map_or(0, |block| block.seek(from));
        Range { stream, block, position, to }
    }
}

impl<'a> Iterator for Range<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let mut block = self.block?;
        if self.position >= block.end_place() {
            self.block = self.stream.block_after(block.base());
            block = self.block?;
            self.position = block.first_place();
        }
        let entry = Entry::at(block, self.position);
        if entry.id > self.to {
            self.block = None;
            return None;
        }
        self.position = block.next_live(self.position);
        Some(entry)
    }
}

/// Iterator over the stream entries between two IDs, newest first.
#[derive(Clone)]
pub struct RevRange<'a> {
    stream: &'a Stream,
    block: Option<&'a StreamBlock>,
    /// Entries of the block before this place are still to come.
    position: usize,
    from: StreamId,
}

impl<'a> RevRange<'a> {
    pub(super) fn new(stream: &'a Stream, from: StreamId, to: StreamId) -> RevRange<'a> {
        let block = stream.block_of(to);
        let position = match (block, to.next()) {
            (Some(block), Some(above)) => block.seek(above),
            (Some(block), None) => block.end_place(),
            (None, _) => 0,
        };
        RevRange { stream, block, position, from }
    }
}

impl<'a> Iterator for RevRange<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        loop {
            let block = self.block?;
            let Some(position) = block.live_before(self.position) else {
                self.block = self.stream.block_before(block.base());
                self.position = self.block.map_or(0, |block| block.end_place());
                continue;
            };
            let entry = Entry::at(block, position);
            if entry.id < self.from {
                self.block = None;
                return None;
            }
            self.position = position;
            return Some(entry);
        }
    }
}
