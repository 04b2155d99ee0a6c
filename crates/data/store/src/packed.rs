//! Flat sequence of byte strings and integers in one buffer: what small collections and list nodes are made of.
//!
//! An entry is `[head][payload][back length]`, laid out as in Redis's listpack so that snapshots can copy entries as
//! they are (format: <https://github.com/antirez/listpack/blob/master/listpack.md>). A text that is a canonical
//! decimal 64-bit integer is stored as a number and reads back as the same text.
//!
//! Hashes and sets are never walked from the back, and save the back lengths: a tenth of their bytes.
//!
//! The buffer may have a gap before the first entry, so that pushes and pops at the front move nothing.

mod bulk;
mod format;

use crate::buffer::Buffer;
pub(crate) use format::{EncodedEntry, decode};
pub use format::{Needle, PackedValue, Pos};
use format::{entry_at, entry_before};
use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::mover::Mover;

/// A sequence of strings and integers in one buffer. With `BACK` its entries have back lengths.
#[derive(Clone, Default)]
pub struct PackedSequence<const BACK: bool> {
    inner: PackedInner,
}

/// A sequence of strings and integers in one buffer that can be walked from both ends, like Redis's listpack.
pub type Packed = PackedSequence<true>;

/// A sequence of strings and integers in one buffer that can be walked only from the front.
pub type ForwardPacked = PackedSequence<false>;

/// The storage of a `PackedSequence`: its buffer, the offset of the first entry, and the number of entries.
#[derive(Default)]
struct PackedInner {
    /// `start` unused bytes, then the entries.
    buf: Buffer,
    start: u32,
    count: u32,
}

impl Clone for PackedInner {
    fn clone(&self) -> PackedInner {
        PackedInner { buf: Buffer::Own(self.entries().to_vec()), start: 0, count: self.count }
    }
}

impl PackedInner {
    #[inline]
    fn entries(&self) -> &[u8] {
        &self.buf[self.start as usize..]
    }

    /// Makes room for `extra` bytes at the back.
    #[inline]
    fn reserve_back(&mut self, extra: usize) {
        if self.buf.capacity() - self.buf.len() < extra {
            self.grow_back(extra);
        }
    }

    #[cold]
    fn grow_back(&mut self, extra: usize) {
        let start = self.start as usize;
        let len = self.buf.len() - start;
        // Sliding into the gap is worth its copy when it gains a share of what it moves.
        if start >= extra && start >= len / 16 {
            let buf = self.buf.to_mut();
            buf.copy_within(start.., 0);
            buf.truncate(len);
            self.start = 0;
            return;
        }
        self.rebuild(start, alloc_size(self.buf.len() + extra));
    }

    /// Makes room for `extra` bytes before the first entry.
    #[inline]
    fn reserve_front(&mut self, extra: usize) {
        if (self.start as usize) < extra {
            self.grow_front(extra);
        }
    }

    #[cold]
    fn grow_front(&mut self, extra: usize) {
        let start = self.start as usize;
        let len = self.buf.len() - start;
        let slack = self.buf.capacity() - len;
        let capacity = if slack >= 2 * extra && slack >= len / 16 {
            // Share the room there is with the back.
            let gap = start + (self.buf.capacity() - self.buf.len()).div_ceil(2).max(extra - start);
            return self.slide_up(gap.min(slack));
        } else {
            alloc_size(len + extra)
        };
        self.rebuild(capacity - len, capacity);
    }

    fn slide_up(&mut self, gap: usize) {
        let start = self.start as usize;
        let end = self.buf.len();
        let buf = self.buf.to_mut();
        buf.resize(end + gap - start, 0);
        buf.copy_within(start..end, gap);
        self.start = gap as u32;
    }

    /// Moves the entries to a buffer of `capacity` bytes, `gap` of them before the first.
    fn rebuild(&mut self, gap: usize, capacity: usize) {
        if gap == self.start as usize && capacity >= self.buf.capacity() {
            let len = self.buf.len();
            self.buf.to_mut().reserve_exact(capacity - len);
            return;
        }
        let mut buf = Vec::with_capacity(capacity);
        buf.resize(gap, 0);
        buf.extend_from_slice(self.entries());
        self.buf = Buffer::Own(buf);
        self.start = gap as u32;
    }

    /// Makes the bytes `at..at + old` be `new` bytes long. The content of the opened part is unspecified.
    fn resize_range(&mut self, at: usize, old: usize, new: usize) {
        let end = self.buf.len();
        if new > old {
            let extra = new - old;
            let before = self.start as usize;
            self.reserve_back(extra);
            let at = at - (before - self.start as usize);
            let end = end - (before - self.start as usize);
            let buf = self.buf.to_mut();
            buf.resize(end + extra, 0);
            buf.copy_within(at + old..end, at + new);
        } else if old > new {
            let buf = self.buf.to_mut();
            buf.copy_within(at + old..end, at + new);
            buf.truncate(end - (old - new));
        }
    }
}

impl<const BACK: bool> PackedSequence<BACK> {
    /// An empty sequence.
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.inner.count as usize
    }

    /// True if there are no entries.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.inner.count == 0
    }

    /// Bytes of all entries, overhead of each included.
    #[inline]
    pub fn byte_len(&self) -> usize {
        self.inner.buf.len() - self.inner.start as usize
    }

    /// The encoded entries. With back lengths they are the body of a listpack (no header, no end mark).
    pub fn as_encoded(&self) -> &[u8] {
        self.inner.entries()
    }

    /// Builds a sequence from a buffer of `count` encoded entries, as `as_encoded` returns them.
    pub(crate) fn from_parts(buf: Buffer, count: usize) -> Self {
        Self { inner: PackedInner { buf, start: 0, count: count as u32 } }
    }

    /// Consumes the sequence and returns its underlying buffer.
    pub(crate) fn into_vec(self) -> Vec<u8> {
        self.inner.buf.into_vec()
    }

    /// Bytes on the heap.
    pub fn mem_usage(&self) -> usize {
        alloc_size(self.inner.buf.capacity())
    }

    #[inline]
    fn encode(text: &[u8]) -> EncodedEntry<'_> {
        EncodedEntry::new(text).with_back_if(BACK)
    }

    /// Gives back memory that is not used.
    pub fn shrink(&mut self) {
        if self.inner.start > 0 {
            self.inner.rebuild(0, self.byte_len());
        } else {
            self.inner.buf.to_mut().shrink_to_fit();
        }
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.inner = PackedInner::default();
    }

    /// Adds an entry at the end.
    #[inline]
    pub fn push_back(&mut self, text: &[u8]) {
        let entry = Self::encode(text);
        self.inner.reserve_back(entry.len());
        entry.append(self.inner.buf.to_mut());
        self.inner.count += 1;
    }

    /// Adds an entry at the beginning.
    #[inline]
    pub fn push_front(&mut self, text: &[u8]) {
        let entry = Self::encode(text);
        let size = entry.len();
        self.inner.reserve_front(size);
        let start = self.inner.start as usize;
        entry.write(&mut self.inner.buf.to_mut()[start - size..start]);
        self.inner.start -= size as u32;
        self.inner.count += 1;
    }

    // Places.

    /// Place of the first entry, or the end.
    #[inline]
    pub fn first(&self) -> Pos {
        Pos(0)
    }

    /// The place after the last entry.
    #[inline]
    pub fn end(&self) -> Pos {
        Pos(self.byte_len())
    }

    /// The entry at `pos`, and the place after it.
    #[inline]
    pub fn at(&self, pos: Pos) -> Option<(PackedValue<'_>, Pos)> {
        entry_at::<BACK>(self.inner.entries(), pos)
    }

    /// The place after the entry at `pos`; the end stays the end.
    #[inline]
    pub fn after(&self, pos: Pos) -> Pos {
        self.at(pos).map_or(pos, |(_, next)| next)
    }

    /// Place of the entry at `index` (negative: from the end, -1 is the last).
    #[inline]
    pub fn seek(&self, index: isize) -> Option<Pos> {
        let count = self.len();
        let index = if index < 0 { count.checked_sub(index.unsigned_abs())? } else { index as usize };
        if index >= count {
            return None;
        }
        if !BACK || index <= count / 2 {
            Some((0..index).fold(self.first(), |pos, _| self.after(pos)))
        } else {
            (index..count).try_fold(self.end(), |pos, _| entry_before(self.inner.entries(), pos))
        }
    }

    /// Returns the position of the first entry at or after `from` that equals `text`, skipping `stride` entries after
    /// each one compared.
    #[inline]
    pub fn find_from(&self, from: Pos, text: &[u8], stride: usize) -> Option<Pos> {
        let needle = Needle::new(text);
        let mut pos = from;
        while let Some((value, next)) = self.at(pos) {
            if needle.matches(value) {
                return Some(pos);
            }
            pos = (0..stride).fold(next, |pos, _| self.after(pos));
        }
        None
    }

    /// First place whose entry equals `text`, skipping `stride` entries after each one compared (1 for pairs).
    #[inline]
    pub fn find(&self, text: &[u8], stride: usize) -> Option<Pos> {
        self.find_from(self.first(), text, stride)
    }

    /// Inserts an entry before `pos`.
    pub fn insert_at(&mut self, pos: Pos, text: &[u8]) {
        if pos.0 == 0 {
            return self.push_front_compact(text);
        }
        if pos >= self.end() {
            return self.push_back(text);
        }
        self.put(pos, 0, &Self::encode(text));
        self.inner.count += 1;
    }

    /// Inserts an entry at the beginning without reserving a gap for more, since small maps do not grow at the front.
    fn push_front_compact(&mut self, text: &[u8]) {
        let entry = Self::encode(text);
        if self.inner.start as usize >= entry.len() {
            return self.push_front(text);
        }
        self.put(Pos(0), 0, &entry);
        self.inner.count += 1;
    }

    /// Replaces the entry at `pos`; at the end it does nothing.
    pub fn replace_at(&mut self, pos: Pos, text: &[u8]) {
        if let Some((_, next)) = self.at(pos) {
            self.put(pos, next.0 - pos.0, &Self::encode(text));
        }
    }

    /// Removes up to `count` entries from `pos` on.
    pub fn remove_at(&mut self, pos: Pos, count: usize) {
        let mut end = pos;
        let mut removed = 0;
        while removed < count
            && let Some((_, next)) = self.at(end)
        {
            end = next;
            removed += 1;
        }
        if removed == 0 {
            return;
        }
        self.inner.count -= removed as u32;
        let start = self.inner.start as usize;
        let gap = start + end.0;
        if self.inner.count == 0 {
            self.inner.buf.to_mut().clear();
            self.inner.start = 0;
        } else if pos.0 == 0 && u32::try_from(gap).is_ok() {
            self.inner.start = gap as u32;
        } else {
            self.inner.resize_range(start + pos.0, end.0 - pos.0, 0);
        }
        self.give_back();
    }

    /// Moves the entries from `from` up to `end` before the one at `to`, which is none of them. Returns where they
    /// begin then.
    pub fn move_before(&mut self, from: Pos, end: Pos, to: Pos) -> Pos {
        let start = self.inner.start as usize;
        let size = end.0 - from.0;
        if to > end {
            self.inner.buf.to_mut()[start + from.0..start + to.0].rotate_left(size);
            Pos(to.0 - size)
        } else if to < from {
            self.inner.buf.to_mut()[start + to.0..start + end.0].rotate_right(size);
            to
        } else {
            from
        }
    }

    /// Keeps the entries for which `keep` says so, asked in order.
    pub fn retain(&mut self, mut keep: impl FnMut(PackedValue<'_>) -> bool) {
        let start = self.inner.start as usize;
        let (mut read, mut write, mut kept) = (Pos(0), start, 0);
        while let Some((value, next)) = self.at(read) {
            if keep(value) {
                self.inner.buf.to_mut().copy_within(start + read.0..start + next.0, write);
                write += next.0 - read.0;
                kept += 1;
            }
            read = next;
        }
        self.inner.buf.to_mut().truncate(write);
        self.inner.count = kept;
        self.give_back();
    }

    /// Shrinks a buffer that has become too large.
    #[inline]
    fn give_back(&mut self) {
        if self.inner.buf.is_too_large_for(self.byte_len()) {
            self.inner.rebuild(0, alloc_size(self.byte_len()));
        }
    }

    fn put(&mut self, pos: Pos, old: usize, entry: &EncodedEntry<'_>) {
        let size = entry.len();
        self.inner.resize_range(self.inner.start as usize + pos.0, old, size);
        let at = self.inner.start as usize + pos.0;
        entry.write(&mut self.inner.buf.to_mut()[at..at + size]);
    }

    // By index.

    /// The entry at `index` (negative: from the end).
    #[inline]
    pub fn get(&self, index: isize) -> Option<PackedValue<'_>> {
        self.at(self.seek(index)?).map(|(value, _)| value)
    }

    /// Inserts before the entry at `index`; at or past the length it appends.
    pub fn insert(&mut self, index: usize, text: &[u8]) {
        let pos = isize::try_from(index).ok().and_then(|index| self.seek(index));
        self.insert_at(pos.unwrap_or(self.end()), text);
    }

    /// Replaces the entry at `index` (negative: from the end). False if there is none.
    pub fn replace(&mut self, index: isize, text: &[u8]) -> bool {
        let pos = self.seek(index);
        if let Some(pos) = pos {
            self.replace_at(pos, text);
        }
        pos.is_some()
    }

    /// Removes up to `count` entries from `index` on.
    pub fn remove(&mut self, index: usize, count: usize) {
        if let Some(pos) = isize::try_from(index).ok().and_then(|index| self.seek(index)) {
            self.remove_at(pos, count);
        }
    }

    /// Splits off the entries from `index` on.
    pub fn split_off(&mut self, index: usize) -> Self {
        let mut tail = Self::new();
        let Some(pos) = isize::try_from(index).ok().and_then(|index| self.seek(index)) else {
            return tail;
        };
        tail.inner.buf = Buffer::Own(self.inner.entries()[pos.0..].to_vec());
        tail.inner.count = self.inner.count - index as u32;
        self.remove_at(pos, usize::MAX);
        tail
    }

    /// Appends all entries of `other`.
    pub fn append(&mut self, other: &Self) {
        self.inner.reserve_back(other.byte_len());
        self.inner.buf.to_mut().extend_from_slice(other.as_encoded());
        self.inner.count += other.inner.count;
    }

    /// All entries.
    #[inline]
    pub fn iter(&self) -> Iter<'_, BACK> {
        Iter { data: self.as_encoded(), front: self.first(), back: self.end(), left: self.len() }
    }

    /// The `count` entries from index `from` on, or as many as there are.
    pub fn range(&self, from: usize, count: usize) -> Iter<'_, BACK> {
        let left = count.min(self.len().saturating_sub(from));
        let seek = |index: usize| isize::try_from(index).ok().and_then(|index| self.seek(index));
        let front = seek(from).unwrap_or(self.end());
        // The back end of a part is sought only when the iteration is taken from that side.
        let back = if from + left >= self.len() { self.end() } else { UNSOUGHT };
        Iter { data: self.as_encoded(), front, back, left }
    }

    /// Moves the allocation where that defragments memory.
    pub(crate) fn defragment(&mut self, mover: &mut Mover) {
        self.inner.buf.defragment(mover);
    }
}

impl Packed {
    /// Place of the last entry.
    pub fn last(&self) -> Option<Pos> {
        self.before(self.end())
    }

    /// Place of the entry before `pos`.
    #[inline]
    pub fn before(&self, pos: Pos) -> Option<Pos> {
        entry_before(self.inner.entries(), pos)
    }
}

impl<const BACK: bool> std::fmt::Debug for PackedSequence<BACK> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// Stands for a back end that is not known yet.
const UNSOUGHT: Pos = Pos(usize::MAX);

/// Iterator over the entries of a `PackedSequence`; from both ends if they have back lengths.
#[derive(Clone, Default)]
pub struct Iter<'a, const BACK: bool = true> {
    data: &'a [u8],
    front: Pos,
    back: Pos,
    left: usize,
}

impl<'a, const BACK: bool> Iterator for Iter<'a, BACK> {
    type Item = PackedValue<'a>;

    #[inline]
    fn next(&mut self) -> Option<PackedValue<'a>> {
        self.left = self.left.checked_sub(1)?;
        let (value, next) = entry_at::<BACK>(self.data, self.front)?;
        self.front = next;
        Some(value)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<'a> DoubleEndedIterator for Iter<'a> {
    #[inline]
    fn next_back(&mut self) -> Option<PackedValue<'a>> {
        let left = self.left.checked_sub(1)?;
        if self.back == UNSOUGHT {
            self.back = (0..self.left)
                .fold(self.front, |pos, _| entry_at::<true>(self.data, pos).map_or(pos, |(_, next)| next));
        }
        self.left = left;
        self.back = entry_before(self.data, self.back)?;
        entry_at::<true>(self.data, self.back).map(|(value, _)| value)
    }
}

impl<const BACK: bool> ExactSizeIterator for Iter<'_, BACK> {}

#[cfg(test)]
#[path = "packed_tests.rs"]
mod tests;
