//! Reads a value in parts of a bounded size, as it was when the reading began (docs/decisions/0064-cursors.md).
//!
//! A snapshot unlocks the partition between two parts, so commands may change the value meanwhile. For the large encodings of the core
//! types that needs no copy of the value. While a transaction changes such a value, it lends the cursor to it, and the value's
//! methods tell the cursor what they are about to change. The cursor keeps the former state of those elements that it has not read.
//!
//! Any other value must stay as it is until the cursor has read it, or the cursor must go on in a copy.

use crate::entry::{Collection, Str};
use crate::packed::{Packed, PackedValue};
use crate::types::cursor_slot::PartRoom;
use crate::types::hash::{HashCursor, TimedField};
use crate::types::list::ListCursor;
use crate::types::set::SetCursor;
use crate::types::sorted_set::SortedSetCursor;
use crate::types::stream::{Stream, StreamCursor, StreamItem};
use crate::types::text_cursor::TextCursor;
use crate::value::ValueRef;
use std::borrow::Cow;
use std::ops::Range;

/// One step of reading a collection.
pub enum ValueItem<'a> {
    /// A node of a list.
    Node(&'a Packed),
    /// A member of a set, with its expiry.
    Member(PackedValue<'a>, Option<i64>),
    /// A field of a hash.
    Field(TimedField<'a>),
    /// A member of a sorted set, with its score.
    Scored(PackedValue<'a>, f64),
    /// A step of a stream.
    Stream(StreamItem<'a>),
}

/// The cursor of one type.
pub(crate) enum TypedCursor {
    Text(Box<TextCursor>),
    List(Box<ListCursor>),
    Set(Box<SetCursor>),
    Hash(Box<HashCursor>),
    SortedSet(Box<SortedSetCursor>),
    Stream(Box<StreamCursor>),
    /// The types beyond Redis's core write their parts themselves.
    Extension,
}

/// The progress of reading a value in parts.
pub struct ValueCursor {
    pub(crate) typed: TypedCursor,
    pub(crate) follows_changes: bool,
}

impl ValueCursor {
    /// Begins to read a value.
    pub fn new(value: ValueRef<'_>) -> ValueCursor {
        let typed = match value {
            ValueRef::Str(text) => TypedCursor::Text(Box::new(TextCursor::new(text.len()))),
            ValueRef::List(list) => TypedCursor::List(Box::new(ListCursor::new(list))),
            ValueRef::Set(set) => TypedCursor::Set(Box::new(SetCursor::new(set))),
            ValueRef::Hash(hash) => TypedCursor::Hash(Box::new(HashCursor::new(hash))),
            ValueRef::SortedSet(zset) => TypedCursor::SortedSet(Box::new(SortedSetCursor::new(zset))),
            ValueRef::Stream(stream) => TypedCursor::Stream(Box::new(StreamCursor::new(stream))),
            ValueRef::Extension(_) => TypedCursor::Extension,
        };
        ValueCursor { typed, follows_changes: ValueCursor::can_follow(value) }
    }

    /// True if a cursor of this value can follow its changes.
    pub(crate) fn can_follow(value: ValueRef<'_>) -> bool {
        match value {
            ValueRef::Str(text) => matches!(text, Str::Bytes(_)),
            ValueRef::List(list) => list.as_packed().is_none(),
            // A file has all expiries of members in one field before the set.
            ValueRef::Set(set) => set.is_table() && set.next_expiry().is_none(),
            ValueRef::Hash(hash) => !hash.is_compact(),
            ValueRef::SortedSet(zset) => zset.as_packed().is_none(),
            ValueRef::Stream(_) => true,
            ValueRef::Extension(_) => false,
        }
    }

    /// True if the value may have changed since the beginning, when it had the large encoding of its type. The caller must then take
    /// nothing but the type from the value itself.
    pub fn follows_changes(&self) -> bool {
        self.follows_changes
    }

    /// Returns the number of bytes of a string, of nodes of a list, of blocks of a stream, or of members or fields.
    pub fn count(&self) -> usize {
        match &self.typed {
            TypedCursor::Text(cursor) => cursor.len,
            TypedCursor::List(cursor) => cursor.count,
            TypedCursor::Set(cursor) => cursor.count,
            TypedCursor::Hash(cursor) => cursor.count,
            TypedCursor::SortedSet(cursor) => cursor.count,
            TypedCursor::Stream(cursor) => cursor.count,
            TypedCursor::Extension => 0,
        }
    }

    /// Returns the soonest expiry of a field, if the value is a hash that had one.
    pub fn soonest_expiry(&self) -> Option<i64> {
        if let TypedCursor::Hash(cursor) = &self.typed { cursor.soonest_expiry } else { None }
    }

    /// Returns the stream as it was, without its entries and pending entries, if the value is a stream.
    pub fn stream_outline(&self) -> Option<&Stream> {
        if let TypedCursor::Stream(cursor) = &self.typed { Some(&cursor.outline) } else { None }
    }

    /// Returns the bytes that the cursor keeps.
    pub(crate) fn memory(&self) -> usize {
        match &self.typed {
            TypedCursor::Text(cursor) => cursor.memory(),
            TypedCursor::List(cursor) => cursor.memory(),
            TypedCursor::Set(cursor) => cursor.memory(),
            TypedCursor::Hash(cursor) => cursor.memory(),
            TypedCursor::SortedSet(cursor) => cursor.memory(),
            TypedCursor::Stream(cursor) => cursor.memory(),
            TypedCursor::Extension => 0,
        }
    }

    /// Visits the next items of a collection: about 64 kB or 1,024 elements, but at least one. Returns true if more follow.
    ///
    /// # Panics
    /// If the value is no collection of Redis's core, or not the cursor's.
    pub fn read(&mut self, value: ValueRef<'_>, mut visit: impl FnMut(ValueItem<'_>)) -> bool {
        let has_expiries = !self.follows_changes;
        match (&mut self.typed, value) {
            (TypedCursor::List(cursor), ValueRef::List(list)) => {
                cursor.read(list, |node| visit(ValueItem::Node(node)))
            }
            (TypedCursor::Set(cursor), ValueRef::Set(set)) => cursor.read(set, |member| {
                let expiry =
                    has_expiries.then(|| set.member_expiry(member.as_bytes(&mut itoa::Buffer::new())));
                visit(ValueItem::Member(member, expiry.flatten()))
            }),
            (TypedCursor::Hash(cursor), ValueRef::Hash(hash)) => {
                cursor.read(hash, |field| visit(ValueItem::Field(field)))
            }
            (TypedCursor::SortedSet(cursor), ValueRef::SortedSet(zset)) => {
                cursor.read(zset, |member, score| visit(ValueItem::Scored(member, score)))
            }
            (TypedCursor::Stream(cursor), ValueRef::Stream(stream)) => {
                cursor.read(stream, |item| visit(ValueItem::Stream(item)))
            }
            _ => panic!("the cursor reads no {}", value.type_name()),
        }
    }

    /// Visits all groups of a stream ahead of its entries. `read` then leaves them out.
    ///
    /// # Panics
    /// If the cursor is not that of a stream.
    pub fn read_groups(&mut self, stream: &Stream, mut visit: impl FnMut(StreamItem<'_>)) {
        let TypedCursor::Stream(cursor) = &mut self.typed else { panic!("the cursor reads no stream") };
        while cursor.read_groups(stream, &mut PartRoom::new(), &mut visit) {}
    }

    /// Returns these bytes of a string. With `is_last`, the caller reads nothing before their end again.
    ///
    /// # Panics
    /// If the cursor is not that of a string, or the range is not within the string.
    pub fn read_text<'t>(&mut self, text: &'t [u8], range: Range<usize>, is_last: bool) -> Cow<'t, [u8]> {
        let TypedCursor::Text(cursor) = &mut self.typed else { panic!("the cursor reads no string") };
        cursor.read(text, range, is_last)
    }
}

impl std::fmt::Debug for ValueCursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ValueCursor").field("count", &self.count()).finish_non_exhaustive()
    }
}

impl Collection {
    /// Takes the cursor that follows this collection, until `take_cursor`.
    pub(crate) fn put_cursor(&mut self, cursor: TypedCursor) {
        match (self, cursor) {
            (Collection::List(list), TypedCursor::List(cursor)) => list.cursor.put(cursor),
            (Collection::Set(set), TypedCursor::Set(cursor)) => {
                set.cursor_slot().expect("the set is a table").put(cursor)
            }
            (Collection::Hash(hash), TypedCursor::Hash(cursor)) => hash.cursor.put(cursor),
            (Collection::SortedSet(zset), TypedCursor::SortedSet(cursor)) => zset.cursor.put(cursor),
            (Collection::Stream(stream), TypedCursor::Stream(cursor)) => stream.cursor.put(cursor),
            _ => unreachable!("a value keeps its type while a cursor follows it"),
        }
    }

    /// Returns the cursor of `put_cursor`. It is gone if somebody has assigned another value to this one.
    pub(crate) fn take_cursor(&mut self) -> Option<TypedCursor> {
        match self {
            Collection::List(list) => list.cursor.take().map(TypedCursor::List),
            Collection::Set(set) => set.cursor_slot()?.take().map(TypedCursor::Set),
            Collection::Hash(hash) => hash.cursor.take().map(TypedCursor::Hash),
            Collection::SortedSet(zset) => zset.cursor.take().map(TypedCursor::SortedSet),
            Collection::Stream(stream) => stream.take_cursor().map(TypedCursor::Stream),
            Collection::Extension(_) => None,
        }
    }
}

#[cfg(test)]
mod tests;
