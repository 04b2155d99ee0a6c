//! Inspection of an entry: its typed value, a copy of it, its encoding and its memory use.
#![allow(unsafe_code)]

use crate::buffer::Buffer;
use crate::entry::{Collection, EntryKind, KeyEntry, Str};
use crate::extension::ExtensionRef;
use crate::value::{Value, ValueRef};
use redoubt_datatype::alloc_size::{SAMPLES, alloc_size};
use redoubt_datatype::{BYTES_EACH, PART_BYTES, PART_ELEMENTS};
use std::cell::OnceCell;

/// Temporary storage for the view of an inline collection while it is read.
pub(crate) type ViewCell = OnceCell<Collection>;

impl Collection {
    /// True if the collection is large enough to be dropped on another thread.
    pub(crate) fn is_heavy(&self) -> bool {
        self.elements() > 64
    }

    /// Number of elements. For a stream this includes the pending entries of its groups.
    fn elements(&self) -> usize {
        match self {
            Collection::List(list) => list.len(),
            Collection::Hash(hash) => hash.len(),
            Collection::Set(set) => set.len(),
            Collection::SortedSet(zset) => zset.len(),
            Collection::Stream(stream) => {
                let pending = stream.groups().map(|group| group.pending_len());
                stream.len() as usize + pending.sum::<usize>()
            }
            Collection::Extension(value) => value.elements(),
        }
    }

    /// Returns the bytes on the heap, estimated from `samples` parts of a large list, set, sorted set or stream.
    pub(crate) fn memory(&self, samples: usize) -> usize {
        match self {
            Collection::List(list) => list.mem_estimate(samples),
            Collection::Hash(hash) => hash.mem_usage(),
            Collection::Set(set) => set.mem_estimate(samples),
            Collection::SortedSet(zset) => zset.mem_estimate(samples),
            Collection::Stream(stream) => stream.mem_estimate(samples),
            Collection::Extension(value) => value.memory(),
        }
    }

    /// Advances a running rehash of the collection.
    #[inline]
    pub(crate) fn settle(&mut self) {
        if let Collection::Hash(hash) = self {
            hash.settle();
        }
    }
}

impl KeyEntry {
    /// True if the value has more elements or bytes than one part of a value. A few long elements count as much as many short ones.
    pub(crate) fn exceeds_a_part(self) -> bool {
        // SAFETY: read under the partition's lock, no mutable reference lives.
        let bytes = match unsafe { self.collection() } {
            None => self.as_str().map_or(0, |text| text.len()),
            Some(collection) if collection.elements() > PART_ELEMENTS => return true,
            Some(Collection::Hash(hash)) if !hash.is_compact() => {
                hash.timed_fields().map(|(field, value, _)| field.len() + value.len()).sum()
            }
            Some(collection) => collection.memory(usize::MAX),
        };
        bytes > PART_BYTES as usize
    }

    /// Returns the bytes that a cut books for a value that it owns. Lists and streams have few blocks, and all are counted.
    pub(crate) fn memory_for_cut(self) -> usize {
        let has_blocks = matches!(self.view(&ViewCell::new()), ValueRef::List(_) | ValueRef::Stream(_));
        self.memory_estimate(if has_blocks { usize::MAX } else { PART_ELEMENTS })
    }

    /// Returns the number of elements of a collection. A string with a buffer of its own counts as one per `BYTES_EACH`
    /// bytes, other strings as 0.
    pub(crate) fn elements(self) -> usize {
        match (self.kind(), self.as_str()) {
            (EntryKind::Raw | EntryKind::Shared, Some(text)) => text.len() / BYTES_EACH,
            // SAFETY: read under the partition's lock, no mutable reference lives.
            (EntryKind::Collection, _) => unsafe { self.collection() }.map_or(0, Collection::elements),
            _ => self.as_small().map_or(0, |small| small.elements()),
        }
    }

    /// Returns the value for reading. An inline collection is read in place, through a view stored in `holder`, which
    /// must be empty.
    #[inline]
    pub(crate) fn view(self, holder: &ViewCell) -> ValueRef<'_> {
        self.view_in(|| holder)
    }

    /// Like `view`, for reading many entries: `holder` is called only when a cell is needed.
    #[inline]
    pub(crate) fn view_in<'a>(self, holder: impl FnOnce() -> &'a ViewCell) -> ValueRef<'a> {
        if let Some(string) = self.as_str() {
            return ValueRef::Str(string);
        }
        if let Some(small) = self.as_small() {
            if small.kind == EntryKind::SmallExtension {
                return ValueRef::Extension(ExtensionRef::from_inline(self.value()));
            }
            // SAFETY: the partition's lock is held as long as anybody looks at the result, and no look outlasts it.
            return holder().get_or_init(|| small.with(unsafe { Buffer::lent(small.bytes) })).as_ref();
        }
        // SAFETY: read under the partition's lock, no mutable reference lives.
        unsafe { self.collection() }.expect("neither a string nor small").as_ref()
    }

    /// Another entry of the same contents.
    pub(crate) fn copy(self) -> KeyEntry {
        KeyEntry::new(self.key(), self.clone_value().payload(), self.expire_ms(), self.stamp())
    }

    pub(crate) fn clone_value(self) -> Value {
        match (self.view(&ViewCell::new()), self.kind()) {
            (ValueRef::Str(Str::Int(value)), _) => Value::Int(value),
            (ValueRef::Str(Str::Bytes(bytes)), EntryKind::Raw) => Value::Raw(bytes.to_vec()),
            (ValueRef::Str(Str::Bytes(bytes)), _) => Value::Bytes(bytes.to_vec()),
            (ValueRef::List(list), _) => Value::List(list.clone()),
            (ValueRef::Hash(hash), _) => Value::Hash(hash.clone()),
            (ValueRef::Set(set), _) => Value::Set(set.clone()),
            (ValueRef::SortedSet(zset), _) => Value::SortedSet(zset.clone()),
            (ValueRef::Stream(stream), _) => Value::Stream(stream.clone()),
            (ValueRef::Extension(value), _) => Value::Extension(value.copy()),
        }
    }

    pub(crate) fn encoding(self) -> &'static str {
        /// Longest string that Redis keeps beside its object header.
        const EMBSTR_BYTES_MAX: usize = 44;
        match (self.view(&ViewCell::new()), self.kind()) {
            (ValueRef::Str(Str::Int(_)), _) => "int",
            (ValueRef::Str(Str::Bytes(bytes)), EntryKind::Embedded) if bytes.len() <= EMBSTR_BYTES_MAX => {
                "embstr"
            }
            (ValueRef::Str(_), _) => "raw",
            (ValueRef::List(list), _) => list.encoding(),
            (ValueRef::Hash(hash), _) => hash.encoding(),
            (ValueRef::Set(set), _) => set.encoding(),
            (ValueRef::SortedSet(zset), _) => zset.encoding(),
            (ValueRef::Stream(_), _) => "stream",
            (ValueRef::Extension(value), _) => value.encoding(),
        }
    }

    pub(crate) fn memory_usage(self) -> usize {
        self.memory_estimate(SAMPLES)
    }

    pub(crate) fn memory_estimate(self, samples: usize) -> usize {
        let beside = match self.kind() {
            EntryKind::Raw | EntryKind::Shared => alloc_size(self.text_capacity()),
            // SAFETY: read under the partition's lock, no mutable reference lives.
            _ => unsafe { self.collection() }.map_or(0, |collection| collection.memory(samples)),
        };
        self.size() + beside
    }
}
