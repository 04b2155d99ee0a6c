//! One key with its value: a single allocation. It has one of two layouts, by kind.
//!
//! *Flat*: integers, strings up to 16 KiB, small collections. Nothing is aligned but `meta`:
//! `meta u32 | [expire_ms i64] | key length | value length | key | value`. The lengths have a byte each, or four where one
//! of them needs more. An integer has 8 bytes; a small collection begins with the number of its elements in a byte.
//!
//! *Aligned*: a payload that has memory of its own, a `Vec<u8>`, a `Bytes` or a `Collection`:
//! `meta u32 | key length u32 | [expire_ms i64] | payload | key`.
//!
//! `meta` is, from the lowest bit: access clock (24), kind (4), phase (1, see `cut`), whether lengths have four bytes, whether
//! the key is blessed, whether there is an expiry.
#![allow(unsafe_code)]

use crate::extension::Extension;
use crate::types::{hash::Hash, list::List, set::Set, sorted_set::SortedSet, stream::Stream};
use bytes::Bytes;
use redoubt_datatype::alloc_size::alloc_size;
use redoubt_datatype::mover::Mover;
use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::{self, NonNull};

/// Longest value stored inside the entry; longer ones get a buffer of their own.
pub(crate) const EMBED_BYTES_MAX: usize = 16 * 1024;

const CLOCK_MASK: u32 = 0x00ff_ffff;
const KIND_SHIFT: u32 = 24;
const KIND_MASK: u32 = 0xf << KIND_SHIFT;
/// The bit that the kinds with an aligned payload have in common.
const ALIGNED: u32 = 8 << KIND_SHIFT;
/// The bit that holds an entry's snapshot phase; see `cut`.
pub(crate) const PHASE: u32 = 1 << 28;
/// The lengths of a flat entry have four bytes each.
const WIDE: u32 = 1 << 29;
/// The key is never evicted.
const BLESSED: u32 = 1 << 30;
const HAS_EXPIRE: u32 = 1 << 31;
/// Parts of `meta` that stay when the value changes.
const STAMP: u32 = CLOCK_MASK | PHASE | BLESSED;

/// The tag in a key's entry that says how its value is stored: as an integer, an inline string, an inline small
/// collection of some type, or a string or collection with memory of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u32)]
pub(crate) enum EntryKind {
    Int = 0,
    Embedded = 1,
    SmallList = 2,
    SmallHash = 3,
    SmallSet = 4,
    SmallInts = 5,
    SmallSortedSet = 6,
    SmallExtension = 7,
    Raw = 8,
    Collection = 9,
    Shared = 10,
}

/// An owned value of any type but string.
#[derive(Clone, Debug)]
pub(crate) enum Collection {
    /// List.
    List(List),
    /// Hash.
    Hash(Hash),
    /// Set.
    Set(Set),
    /// Sorted set.
    SortedSet(SortedSet),
    /// Stream.
    Stream(Stream),
    /// A type beyond Redis's core.
    Extension(Extension),
}

/// A borrowed string value as it is stored: an integer or bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Str<'a> {
    /// Canonical decimal text of this integer.
    Int(i64),
    /// Any bytes.
    Bytes(&'a [u8]),
}

impl<'a> Str<'a> {
    /// The text; `buffer` receives the digits of an integer.
    #[inline]
    pub fn as_bytes<'b>(&self, buffer: &'b mut itoa::Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match *self {
            Str::Int(value) => buffer.format(value).as_bytes(),
            Str::Bytes(bytes) => bytes,
        }
    }

    /// Bytes of text.
    pub fn len(&self) -> usize {
        match self {
            Str::Int(value) => itoa::Buffer::new().format(*value).len(),
            Str::Bytes(bytes) => bytes.len(),
        }
    }

    /// True if the string is too long to be stored inside its key's entry.
    #[inline]
    pub fn is_long(&self) -> bool {
        matches!(self, Str::Bytes(bytes) if bytes.len() > EMBED_BYTES_MAX)
    }

    /// True if the string is empty.
    pub fn is_empty(&self) -> bool {
        matches!(self, Str::Bytes([]))
    }

    /// The text as its own buffer.
    pub fn to_vec(&self) -> Vec<u8> {
        self.as_bytes(&mut itoa::Buffer::new()).to_vec()
    }
}

/// A borrowed view of a small collection stored inline in its key's entry: its kind, element count and packed bytes.
#[derive(Clone, Copy)]
pub(crate) struct InlineCollection<'a> {
    /// `SmallList` and the like.
    pub(crate) kind: EntryKind,
    /// Packed entries, or integers; the first byte of a `SmallExtension`.
    pub(crate) count: u8,
    pub(crate) bytes: &'a [u8],
}

/// The value for a new `KeyEntry`, in the form in which it is to be stored.
pub(crate) enum InitialPayload<'a> {
    Int(i64),
    Embedded(&'a [u8]),
    Small(InlineCollection<'a>),
    Raw(Vec<u8>),
    /// A long string whose bytes replies, the log or its request may share, so that they never change.
    Shared(Bytes),
    Collection(Collection),
}

/// Pointer to the allocation that holds one key and its value. Copyable; the code that removes it from its table frees
/// it, once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyEntry(NonNull<u8>);

/// Offsets and lengths of the key and the value in a flat entry, which stores both inline.
#[derive(Clone, Copy)]
struct FlatLayout {
    /// Offset of the lengths.
    lengths: usize,
    /// Offset of the key; the value follows it.
    key: usize,
    key_len: usize,
    value_len: usize,
}

impl FlatLayout {
    #[inline]
    fn new(meta: u32, key_len: usize, value_len: usize) -> FlatLayout {
        let lengths = if meta & HAS_EXPIRE != 0 { 12 } else { 4 };
        let key = lengths + if meta & WIDE != 0 { 8 } else { 2 };
        FlatLayout { lengths, key, key_len, value_len }
    }

    #[inline]
    fn value(&self) -> usize {
        self.key + self.key_len
    }

    /// Returns the size of the allocation in bytes, rounded up to the allocator's size class so that values of nearly
    /// equal length can be overwritten in place.
    #[inline]
    fn size(&self) -> usize {
        alloc_size(self.value() + self.value_len)
    }
}

const fn align8(n: usize) -> usize {
    (n + 7) & !7
}

/// Returns the offset of the payload in an aligned entry.
#[inline]
fn payload_at(meta: u32) -> usize {
    if meta & HAS_EXPIRE != 0 { 16 } else { 8 }
}

fn allocate(size: usize) -> NonNull<u8> {
    let layout = Layout::from_size_align(size, 8).expect("an entry is far below isize::MAX");
    // SAFETY: the layout has a size of at least a header's.
    let base = unsafe { alloc(layout) };
    NonNull::new(base).unwrap_or_else(|| handle_alloc_error(layout))
}

impl KeyEntry {
    /// Allocates an entry. `stamp` is the access clock (24 bits) with the phase, and whether the key is blessed.
    pub(crate) fn new(
        key: &[u8],
        payload: InitialPayload<'_>,
        expire_ms: Option<i64>,
        stamp: u32,
    ) -> KeyEntry {
        let flag = if expire_ms.is_some() { HAS_EXPIRE } else { 0 };
        let meta = (stamp & STAMP) | flag;
        match payload {
            InitialPayload::Int(value) => {
                KeyEntry::flat(meta, EntryKind::Int, key, [&value.to_ne_bytes(), &[]], expire_ms)
            }
            InitialPayload::Embedded(bytes) => {
                KeyEntry::flat(meta, EntryKind::Embedded, key, [bytes, &[]], expire_ms)
            }
            InitialPayload::Small(small) => {
                KeyEntry::flat(meta, small.kind, key, [&[small.count], small.bytes], expire_ms)
            }
            InitialPayload::Raw(bytes) => KeyEntry::aligned(meta, EntryKind::Raw, key, bytes, expire_ms),
            InitialPayload::Shared(bytes) => {
                KeyEntry::aligned(meta, EntryKind::Shared, key, bytes, expire_ms)
            }
            InitialPayload::Collection(value) => {
                KeyEntry::aligned(meta, EntryKind::Collection, key, value, expire_ms)
            }
        }
    }

    #[inline]
    fn flat(meta: u32, kind: EntryKind, key: &[u8], value: [&[u8]; 2], expire_ms: Option<i64>) -> KeyEntry {
        let value_len = value[0].len() + value[1].len();
        let wide = if key.len().max(value_len) > usize::from(u8::MAX) { WIDE } else { 0 };
        let meta = meta | ((kind as u32) << KIND_SHIFT) | wide;
        let key_len = u32::try_from(key.len()).expect("a key is at most 512 MB");
        let flat = FlatLayout::new(meta, key.len(), value_len);
        let entry = KeyEntry(allocate(flat.size()));
        // SAFETY: every write lies within `flat.size()` bytes; the fresh allocation is nobody else's.
        unsafe {
            entry.0.cast::<u32>().write(meta);
            if let Some(at) = expire_ms {
                entry.0.add(4).cast::<i64>().write_unaligned(at);
            }
            if wide != 0 {
                entry.0.add(flat.lengths).cast::<u32>().write_unaligned(key_len);
            } else {
                entry.0.add(flat.lengths).write(key_len as u8);
            }
            ptr::copy_nonoverlapping(key.as_ptr(), entry.0.add(flat.key).as_ptr(), key.len());
            entry.write_value(flat, value);
        }
        entry
    }

    /// Writes the value of a flat entry, and its length.
    ///
    /// # Safety
    /// `flat` is of this entry, whose allocation has room for the value, and no part of the value lies in it.
    #[inline]
    unsafe fn write_value(self, flat: FlatLayout, value: [&[u8]; 2]) {
        let len = value[0].len() + value[1].len();
        // SAFETY: by the caller.
        unsafe {
            if self.meta() & WIDE != 0 {
                self.0.add(flat.lengths + 4).cast::<u32>().write_unaligned(len as u32);
            } else {
                self.0.add(flat.lengths + 1).write(len as u8);
            }
            let at = self.0.add(flat.value());
            ptr::copy_nonoverlapping(value[0].as_ptr(), at.as_ptr(), value[0].len());
            ptr::copy_nonoverlapping(value[1].as_ptr(), at.add(value[0].len()).as_ptr(), value[1].len());
        }
    }

    fn aligned<T>(meta: u32, kind: EntryKind, key: &[u8], payload: T, expire_ms: Option<i64>) -> KeyEntry {
        let key_len = u32::try_from(key.len()).expect("a key is at most 512 MB");
        let meta = meta | ((kind as u32) << KIND_SHIFT);
        let at = payload_at(meta);
        let base = allocate(alloc_size(at + size_of::<T>() + key.len()));
        // SAFETY: every write lies within the allocation at an offset aligned for its type: payloads of alignment 8 sit at
        // 8 or 16.
        unsafe {
            base.cast::<u32>().write(meta);
            base.cast::<u32>().add(1).write(key_len);
            if let Some(at) = expire_ms {
                base.add(8).cast::<i64>().write(at);
            }
            base.add(at).cast::<T>().write(payload);
            ptr::copy_nonoverlapping(key.as_ptr(), base.add(at + size_of::<T>()).as_ptr(), key.len());
        }
        KeyEntry(base)
    }

    /// Rebuilds an entry handle from the result of `to_bits`.
    ///
    /// # Safety
    /// `bits` came from `to_bits` of an entry that has not been freed.
    #[inline]
    pub(crate) unsafe fn from_bits(bits: u64) -> KeyEntry {
        // SAFETY: by the caller; an entry's address is never null.
        unsafe { KeyEntry(NonNull::new_unchecked(ptr::with_exposed_provenance_mut(bits as usize))) }
    }

    #[inline]
    pub(crate) fn to_bits(self) -> u64 {
        self.0.as_ptr().expose_provenance() as u64
    }

    #[inline]
    fn meta(self) -> u32 {
        // SAFETY: a `KeyEntry` in hand points to a live allocation (freed only by `free`, which consumes the last copy).
        unsafe { self.0.cast::<u32>().read() }
    }

    #[inline]
    fn set_meta(self, meta: u32) {
        // SAFETY: as in `meta`; the partition's lock makes this thread the only one to touch the entry.
        unsafe { self.0.cast::<u32>().write(meta) }
    }

    #[inline]
    pub(crate) fn kind(self) -> EntryKind {
        match (self.meta() & KIND_MASK) >> KIND_SHIFT {
            0 => EntryKind::Int,
            1 => EntryKind::Embedded,
            2 => EntryKind::SmallList,
            3 => EntryKind::SmallHash,
            4 => EntryKind::SmallSet,
            5 => EntryKind::SmallInts,
            6 => EntryKind::SmallSortedSet,
            7 => EntryKind::SmallExtension,
            8 => EntryKind::Raw,
            10 => EntryKind::Shared,
            _ => EntryKind::Collection,
        }
    }

    /// True if the value is stored inside the entry, so that it is short.
    #[inline]
    pub(crate) fn is_flat(self) -> bool {
        self.meta() & ALIGNED == 0
    }

    /// Returns the layout (offsets and lengths of key and value) of this entry, which must be a flat one.
    #[inline]
    fn parts(self) -> FlatLayout {
        let meta = self.meta();
        let lengths = FlatLayout::new(meta, 0, 0).lengths;
        // SAFETY: the lengths of a flat entry are there, as wide as the flag says.
        let (key_len, value_len) = unsafe {
            if meta & WIDE != 0 {
                let at = self.0.add(lengths).cast::<u32>();
                (at.read_unaligned() as usize, at.add(1).read_unaligned() as usize)
            } else {
                let at = self.0.add(lengths);
                (usize::from(at.read()), usize::from(at.add(1).read()))
            }
        };
        FlatLayout::new(meta, key_len, value_len)
    }

    /// Value of a flat entry.
    #[inline]
    pub(crate) fn value<'a>(self) -> &'a [u8] {
        let flat = self.parts();
        // SAFETY: the value lies behind the key; lifetime as in `key`.
        unsafe { std::slice::from_raw_parts(self.0.add(flat.value()).as_ptr(), flat.value_len) }
    }

    /// Returns a pointer to the payload of an aligned entry.
    #[inline]
    fn payload(self) -> NonNull<u8> {
        // SAFETY: within the allocation by the layout above.
        unsafe { self.0.add(payload_at(self.meta())) }
    }

    #[inline]
    fn payload_len(self) -> usize {
        match self.kind() {
            EntryKind::Raw => size_of::<Vec<u8>>(),
            EntryKind::Shared => size_of::<Bytes>(),
            _ => size_of::<Collection>(),
        }
    }

    /// The key.
    #[inline]
    pub(crate) fn key<'a>(self) -> &'a [u8] {
        let (at, len) = if self.meta() & ALIGNED == 0 {
            let flat = self.parts();
            (flat.key, flat.key_len)
        } else {
            // SAFETY: the length of an aligned entry's key follows `meta`.
            let len = unsafe { self.0.cast::<u32>().add(1).read() };
            (payload_at(self.meta()) + self.payload_len(), len as usize)
        };
        // SAFETY: the key's bytes are there; the caller keeps the entry alive and unchanged while it looks (the
        // partition's lock is held for all of it).
        unsafe { std::slice::from_raw_parts(self.0.add(at).as_ptr(), len) }
    }

    /// Returns a pointer to the expiry, if there is one.
    #[inline]
    fn expire_at(self) -> Option<NonNull<i64>> {
        let meta = self.meta();
        let at = if meta & ALIGNED == 0 { 4 } else { 8 };
        // SAFETY: within the allocation, as the flag says.
        (meta & HAS_EXPIRE != 0).then(|| unsafe { self.0.add(at).cast() })
    }

    /// Expiry, Unix milliseconds.
    #[inline]
    pub(crate) fn expire_ms(self) -> Option<i64> {
        // SAFETY: `expire_at` gives only what is there.
        self.expire_at().map(|at| unsafe { at.read_unaligned() })
    }

    /// Overwrites the expiry in place; false if the entry has no room for one.
    pub(crate) fn overwrite_expire(self, at: i64) -> bool {
        let expiry = self.expire_at();
        if let Some(expiry) = expiry {
            // SAFETY: as above; the partition's lock makes this thread the only one to touch the entry.
            unsafe { expiry.write_unaligned(at) };
        }
        expiry.is_some()
    }

    /// Returns the key's 24 bits of access data for eviction: its LRU time or its LFU counter.
    #[inline]
    pub(crate) fn clock(self) -> u32 {
        self.meta() & CLOCK_MASK
    }

    #[inline]
    pub(crate) fn set_clock(self, clock: u32) {
        let meta = self.meta();
        if meta & CLOCK_MASK != clock {
            self.set_meta((meta & !CLOCK_MASK) | (clock & CLOCK_MASK));
        }
    }

    /// Returns the entry's snapshot phase: `PHASE` or 0.
    #[inline]
    pub(crate) fn phase(self) -> u32 {
        self.meta() & PHASE
    }

    pub(crate) fn set_phase(self, phase: u32) {
        self.set_meta((self.meta() & !PHASE) | (phase & PHASE));
    }

    /// Returns the access clock with the phase and no-eviction bits, as `new` takes it.
    pub(crate) fn stamp(self) -> u32 {
        self.meta() & STAMP
    }

    /// Returns the entry's no-eviction bit: `BLESSED` or 0.
    #[inline]
    pub(crate) fn blessing(self) -> u32 {
        self.meta() & BLESSED
    }

    /// Returns true if the key is never evicted.
    #[inline]
    pub(crate) fn is_blessed(self) -> bool {
        self.blessing() != 0
    }

    pub(crate) fn set_blessed(self, on: bool) {
        self.set_meta((self.meta() & !BLESSED) | if on { BLESSED } else { 0 });
    }

    /// Returns the value if it is a string, or `None` for other types.
    #[inline]
    pub(crate) fn as_str<'a>(self) -> Option<Str<'a>> {
        match self.kind() {
            EntryKind::Embedded => Some(Str::Bytes(self.value())),
            EntryKind::Int => {
                let bytes = self.value().first_chunk().expect("an integer has 8 bytes");
                Some(Str::Int(i64::from_ne_bytes(*bytes)))
            }
            // SAFETY: the kind says what was written; lifetime as in `key`.
            EntryKind::Raw => Some(Str::Bytes(unsafe { self.payload().cast::<Vec<u8>>().as_ref() })),
            // SAFETY: as above.
            EntryKind::Shared => Some(Str::Bytes(unsafe { self.payload().cast::<Bytes>().as_ref() })),
            _ => None,
        }
    }

    /// Returns the value if it is a small collection stored inline in the entry, or `None`.
    #[inline]
    pub(crate) fn as_small<'a>(self) -> Option<InlineCollection<'a>> {
        let kind = self.kind();
        if !matches!(
            kind,
            EntryKind::SmallList
                | EntryKind::SmallHash
                | EntryKind::SmallSet
                | EntryKind::SmallInts
                | EntryKind::SmallSortedSet
                | EntryKind::SmallExtension
        ) {
            return None;
        }
        let (&count, bytes) = self.value().split_first().expect("a small collection begins with a count");
        Some(InlineCollection { kind, count, bytes })
    }

    /// The collection with memory of its own, if it is one.
    ///
    /// # Safety
    /// No other reference to it lives while this one does.
    #[inline]
    pub(crate) unsafe fn collection_mut<'a>(self) -> Option<&'a mut Collection> {
        // SAFETY: the kind says what was written; exclusive by the caller.
        (self.kind() == EntryKind::Collection)
            .then(|| unsafe { self.payload().cast::<Collection>().as_mut() })
    }

    /// Returns the entry's collection for reading, if it holds one.
    ///
    /// # Safety
    /// No mutable reference to it lives while this one does.
    #[inline]
    pub(crate) unsafe fn collection<'a>(self) -> Option<&'a Collection> {
        // SAFETY: as above.
        (self.kind() == EntryKind::Collection)
            .then(|| unsafe { self.payload().cast::<Collection>().as_ref() })
    }

    /// The growable buffer of a raw string.
    ///
    /// # Safety
    /// As `collection_mut`.
    pub(crate) unsafe fn raw_mut<'a>(self) -> Option<&'a mut Vec<u8>> {
        // SAFETY: as above.
        (self.kind() == EntryKind::Raw).then(|| unsafe { self.payload().cast::<Vec<u8>>().as_mut() })
    }

    /// Returns another handle to the bytes of a shared string.
    pub(crate) fn shared(self) -> Option<Bytes> {
        // SAFETY: as in `as_str`.
        (self.kind() == EntryKind::Shared).then(|| unsafe { self.payload().cast::<Bytes>().as_ref() }.clone())
    }

    /// Bytes that the buffer of a string has room for, if it has one of its own; 0 for other entries.
    pub(crate) fn text_capacity(self) -> usize {
        match self.kind() {
            // SAFETY: as in `as_str`.
            EntryKind::Raw => unsafe { self.payload().cast::<Vec<u8>>().as_ref() }.capacity(),
            // SAFETY: as above.
            EntryKind::Shared => unsafe { self.payload().cast::<Bytes>().as_ref() }.len(),
            _ => 0,
        }
    }

    /// Overwrites the value in place with one of the same kind; false if it has another kind or needs another allocation.
    /// No part of the new value may lie in the entry.
    #[inline]
    pub(crate) fn overwrite(self, payload: &InitialPayload<'_>) -> bool {
        match payload {
            InitialPayload::Int(value) => self.overwrite_flat(EntryKind::Int, [&value.to_ne_bytes(), &[]]),
            InitialPayload::Embedded(bytes) => self.overwrite_flat(EntryKind::Embedded, [bytes, &[]]),
            InitialPayload::Small(small) => self.overwrite_flat(small.kind, [&[small.count], small.bytes]),
            InitialPayload::Raw(_) | InitialPayload::Shared(_) | InitialPayload::Collection(_) => false,
        }
    }

    #[inline]
    fn overwrite_flat(self, kind: EntryKind, value: [&[u8]; 2]) -> bool {
        if self.kind() != kind {
            return false;
        }
        let flat = self.parts();
        let value_len = value[0].len() + value[1].len();
        let wide = self.meta() & WIDE != 0;
        let fits = value_len == flat.value_len
            || (wide || value_len <= usize::from(u8::MAX))
                && flat.size() == FlatLayout { value_len, ..flat }.size();
        if fits {
            // SAFETY: the new total has the same size, so it lies within the allocation, and the lengths have room.
            unsafe { self.write_value(flat, value) };
        }
        fits
    }

    /// Moves the payload out and frees the allocation.
    ///
    /// # Safety
    /// The entry is in no table any more and no reference into it lives.
    pub(crate) unsafe fn into_payload<'a>(self, scratch: &'a mut Vec<u8>) -> InitialPayload<'a> {
        let mut keep = |bytes: &[u8]| {
            scratch.clear();
            scratch.extend_from_slice(bytes);
        };
        let (kind, small) = (self.kind(), self.as_small());
        match small {
            Some(small) => keep(small.bytes),
            None if kind == EntryKind::Embedded => keep(self.value()),
            None => {}
        }
        // SAFETY: each read moves out what the kind says was written; the memory is then freed without dropping it.
        unsafe {
            let payload = match (kind, self.as_str()) {
                (EntryKind::Int, Some(Str::Int(value))) => InitialPayload::Int(value),
                (EntryKind::Raw, _) => InitialPayload::Raw(self.payload().cast::<Vec<u8>>().read()),
                (EntryKind::Shared, _) => InitialPayload::Shared(self.payload().cast::<Bytes>().read()),
                (EntryKind::Collection, _) => {
                    InitialPayload::Collection(self.payload().cast::<Collection>().read())
                }
                _ => match small {
                    Some(small) => InitialPayload::Small(InlineCollection { bytes: scratch, ..small }),
                    None => InitialPayload::Embedded(scratch),
                },
            };
            self.release();
            payload
        }
    }

    /// Returns a new entry with the same key that has taken the value over. This one is left with an empty value. It must not be flat.
    ///
    /// # Safety
    /// No reference into the entry lives.
    pub(crate) unsafe fn move_value_out(self) -> KeyEntry {
        // SAFETY: the kind says what was written; exclusive by the caller.
        let payload = unsafe {
            match self.kind() {
                EntryKind::Raw => InitialPayload::Raw(std::mem::take(self.payload().cast().as_mut())),
                EntryKind::Shared => InitialPayload::Shared(std::mem::take(self.payload().cast().as_mut())),
                _ => {
                    let collection = self.collection_mut().expect("the entry is not flat");
                    InitialPayload::Collection(std::mem::replace(collection, Collection::List(List::new())))
                }
            }
        };
        KeyEntry::new(self.key(), payload, self.expire_ms(), self.stamp())
    }

    /// Drops the value and frees the allocation.
    ///
    /// # Safety
    /// As `into_payload`.
    pub(crate) unsafe fn free(self) {
        // SAFETY: by the caller; the kind says what to drop.
        unsafe {
            match self.kind() {
                EntryKind::Raw => ptr::drop_in_place(self.payload().cast::<Vec<u8>>().as_ptr()),
                EntryKind::Shared => ptr::drop_in_place(self.payload().cast::<Bytes>().as_ptr()),
                EntryKind::Collection => ptr::drop_in_place(self.payload().cast::<Collection>().as_ptr()),
                _ => {}
            }
            self.release();
        }
    }

    /// Moves the entry and the buffer of its string where that defragments memory. Returns the entry to use from now on.
    ///
    /// # Safety
    /// No reference into the entry lives.
    pub(crate) unsafe fn defragment(self, mover: &mut Mover) -> KeyEntry {
        // SAFETY: by the caller; the payloads do not point into the entry.
        unsafe {
            self.raw_mut().into_iter().for_each(|text| mover.vec(text));
            KeyEntry(mover.block(self.0, self.layout()))
        }
    }

    #[inline]
    fn layout(self) -> Layout {
        Layout::from_size_align(self.size(), 8).expect("it was allocated with this layout")
    }

    /// Bytes of the allocation.
    pub(crate) fn size(self) -> usize {
        if self.meta() & ALIGNED == 0 {
            self.parts().size()
        } else {
            alloc_size(payload_at(self.meta()) + self.payload_len() + self.key().len())
        }
    }

    unsafe fn release(self) {
        // SAFETY: allocated in `new` with the same size, which no change in place alters.
        unsafe { dealloc(self.0.as_ptr(), self.layout()) }
    }
}

const _: () =
    assert!(align_of::<Collection>() <= 8 && align8(size_of::<Collection>()) == size_of::<Collection>());

// Each key with a collection pays for the largest type. A data type that is larger belongs in a `Box`.
const _: () = assert!(size_of::<Collection>() <= 48);
// The core types have room for the cursor of a snapshot without making entries larger.
const _: () = assert!(size_of::<Collection>() == size_of::<Extension>());
