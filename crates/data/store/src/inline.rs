//! Small collections are stored inline with their key, and become collection objects only while they are read or
//! changed.

use crate::buffer::{Buffer, INLINED_BYTES, SPARE_BYTES};
use crate::entry::{Collection, EntryKind, InitialPayload, InlineCollection, KeyEntry};
use crate::extension::Extension;
use crate::inspect::ViewCell;
use crate::packed::{ForwardPacked, Packed, PackedSequence};
use crate::table::EntryLocation;
use crate::types::intset::IntSet;
use crate::types::{hash::Hash, list::List, set::Set, sorted_set::SortedSet};
use crate::value::ValueRef;
use redoubt_datatype::BYTES_EACH;
use std::cell::Cell;
use std::mem::take;

/// Most bytes of the elements of a small collection. Each change copies them twice.
const BYTES_MAX: usize = 512;

impl InlineCollection<'_> {
    /// Number of elements.
    pub(crate) fn elements(&self) -> usize {
        match self.kind {
            EntryKind::SmallHash | EntryKind::SmallSortedSet => usize::from(self.count) / 2,
            EntryKind::SmallExtension => self.bytes.len() / BYTES_EACH,
            _ => usize::from(self.count),
        }
    }

    /// Builds a `Collection` of this kind and count over `buffer`, which holds its bytes. Only for the core types.
    #[inline]
    pub(crate) fn with(&self, buffer: Buffer) -> Collection {
        let count = usize::from(self.count);
        match self.kind {
            EntryKind::SmallList => Collection::List(List::from_packed(Packed::from_parts(buffer, count))),
            EntryKind::SmallHash => {
                Collection::Hash(Hash::from_packed(ForwardPacked::from_parts(buffer, count)))
            }
            EntryKind::SmallSet => {
                Collection::Set(Set::from_packed(ForwardPacked::from_parts(buffer, count)))
            }
            EntryKind::SmallInts => Collection::Set(Set::from_ints(IntSet::from_bytes(buffer, count))),
            _ => Collection::SortedSet(SortedSet::from_packed(Packed::from_parts(buffer, count))),
        }
    }

    /// Copies the inline collection into a `Collection` that owns its memory.
    pub(crate) fn to_collection(self) -> Collection {
        if self.kind == EntryKind::SmallExtension {
            return self.take_out(Vec::new());
        }
        self.with(Buffer::Own(self.bytes.to_vec()))
    }

    /// Copies the collection into `buffer`, with room for another element or two.
    pub(crate) fn take_out(self, mut buffer: Vec<u8>) -> Collection {
        const ROOM: usize = 64;
        buffer.clear();
        buffer.reserve(self.bytes.len() + ROOM);
        if self.kind == EntryKind::SmallExtension {
            buffer.push(self.count);
            buffer.extend_from_slice(self.bytes);
            return Collection::Extension(Extension::from_inline(buffer));
        }
        buffer.extend_from_slice(self.bytes);
        self.with(Buffer::Own(buffer))
    }
}

impl<'a> ValueRef<'a> {
    /// Returns the value in the inline form that an entry stores, or `None` unless it is a small collection.
    #[inline]
    pub(crate) fn as_small(self) -> Option<InlineCollection<'a>> {
        match self {
            ValueRef::List(list) => small_packed(EntryKind::SmallList, list.as_packed()?),
            ValueRef::Hash(hash) => small_packed(EntryKind::SmallHash, hash.as_packed()?),
            ValueRef::SortedSet(zset) => small_packed(EntryKind::SmallSortedSet, zset.as_packed()?),
            ValueRef::Set(set) => match set.as_ints() {
                Some(ints) => small(EntryKind::SmallInts, ints.len(), ints.as_bytes()),
                None => small_packed(EntryKind::SmallSet, set.as_packed()?),
            },
            ValueRef::Extension(value) => {
                let (first, rest) = value.as_inline()?.split_first().expect("a value has a byte");
                small(EntryKind::SmallExtension, usize::from(*first), rest)
            }
            ValueRef::Str(_) | ValueRef::Stream(_) => None,
        }
    }
}

#[inline]
fn small_packed<const BACK: bool>(
    kind: EntryKind,
    packed: &PackedSequence<BACK>,
) -> Option<InlineCollection<'_>> {
    small(kind, packed.len(), packed.as_encoded())
}

#[inline]
fn small(kind: EntryKind, count: usize, bytes: &[u8]) -> Option<InlineCollection<'_>> {
    let count = u8::try_from(count).ok()?;
    (bytes.len() <= BYTES_MAX).then_some(InlineCollection { kind, count, bytes })
}

impl Collection {
    /// The collection for reading.
    #[inline]
    pub(crate) fn as_ref(&self) -> ValueRef<'_> {
        match self {
            Collection::List(list) => ValueRef::List(list),
            Collection::Hash(hash) => ValueRef::Hash(hash),
            Collection::Set(set) => ValueRef::Set(set),
            Collection::SortedSet(zset) => ValueRef::SortedSet(zset),
            Collection::Stream(stream) => ValueRef::Stream(stream),
            Collection::Extension(value) => ValueRef::Extension(value.view()),
        }
    }

    /// Consumes a packed collection and returns its buffer, or `None` if it has another encoding.
    pub(crate) fn into_vec(self) -> Option<Vec<u8>> {
        match self {
            Collection::List(mut list) => Some(take(list.packed_mut()?).into_vec()),
            Collection::Hash(mut hash) => Some(take(hash.packed_mut()?).into_vec()),
            Collection::Set(mut set) => set.take_ints().or_else(|| Some(take(set.packed_mut()?).into_vec())),
            Collection::SortedSet(mut zset) => Some(take(zset.packed_mut()?).into_vec()),
            Collection::Extension(value) => value.into_inline(),
            Collection::Stream(_) => None,
        }
    }

    /// Releases the buffer's spare capacity.
    pub(crate) fn shrink(&mut self) {
        match self {
            Collection::List(list) => list.packed_mut().into_iter().for_each(Packed::shrink),
            Collection::Hash(hash) => hash.packed_mut().into_iter().for_each(ForwardPacked::shrink),
            Collection::Set(set) => set.shrink(),
            Collection::SortedSet(zset) => zset.packed_mut().into_iter().for_each(Packed::shrink),
            Collection::Extension(value) => value.shrink_to_fit(),
            Collection::Stream(stream) => stream.shrink(),
        }
    }
}

/// A collection that a transaction is changing: the location of its entry and, if it was stored inline, its working
/// copy. Closing it stores the result, inline if it is small.
pub(crate) struct OpenedCollection {
    pub(crate) location: EntryLocation,
    /// Nothing for one that changes where it is.
    pub(crate) taken: Option<Collection>,
}

impl OpenedCollection {
    /// Finishes the change. Returns the replacement for the entry at `location`, unless it could be updated in place.
    /// `spare` receives the temporary buffer.
    pub(crate) fn close(self, spare: &Cell<Vec<u8>>) -> Option<KeyEntry> {
        let old = self.location.entry();
        let replace =
            |payload: InitialPayload<'_>| KeyEntry::new(old.key(), payload, old.expire_ms(), old.stamp());
        let Some(mut taken) = self.taken else {
            let holder = ViewCell::new();
            let small = old.view(&holder).as_small().filter(|small| small.bytes.len() <= INLINED_BYTES);
            return small.map(|small| replace(InitialPayload::Small(small)));
        };
        let Some(small) = taken.as_ref().as_small() else {
            taken.shrink();
            return Some(replace(InitialPayload::Collection(taken)));
        };
        let payload = InitialPayload::Small(small);
        let new = (!old.overwrite(&payload)).then(|| replace(payload));
        if let Some(buffer) = taken.into_vec()
            && buffer.capacity() <= SPARE_BYTES
        {
            spare.set(buffer);
        }
        new
    }
}
