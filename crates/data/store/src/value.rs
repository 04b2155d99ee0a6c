//! Values as the rest of the server sees them: owned, borrowed for reading, borrowed for change.

use crate::entry::{Collection, EMBED_BYTES_MAX, InitialPayload, KeyEntry, Str};
use crate::extension::{Extension, ExtensionRef};
use crate::table::EntryLocation;
use crate::types::text_cursor::TextCursor;
use crate::types::{hash::Hash, list::List, set::Set, sorted_set::SortedSet, stream::Stream};
use redoubt_datatype::alloc_size::alloc_size;
use std::ops::Range;

/// An owned value of any Redis type that is not stored in the keyspace.
#[derive(Clone, Debug)]
pub enum Value {
    /// An integer string.
    Int(i64),
    /// A string.
    Bytes(Vec<u8>),
    /// A string that was changed in place (OBJECT ENCODING says raw whatever its length).
    Raw(Vec<u8>),
    /// A list.
    List(List),
    /// A hash.
    Hash(Hash),
    /// A set.
    Set(Set),
    /// A sorted set.
    SortedSet(SortedSet),
    /// A stream.
    Stream(Stream),
    /// A value of a type beyond Redis's core.
    Extension(Extension),
}

/// A shared borrow of a stored value, by type.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the types of values")]
pub enum ValueRef<'a> {
    Str(Str<'a>),
    List(&'a List),
    Hash(&'a Hash),
    Set(&'a Set),
    SortedSet(&'a SortedSet),
    Stream(&'a Stream),
    Extension(ExtensionRef<'a>),
}

// Every read returns one.
const _: () = assert!(size_of::<Option<ValueRef<'_>>>() <= 24);

/// A mutable borrow of a stored value, by type.
#[expect(missing_docs, reason = "the types of values")]
pub enum ValueMut<'a> {
    Str(StrMut<'a>),
    List(&'a mut List),
    Hash(&'a mut Hash),
    Set(&'a mut Set),
    SortedSet(&'a mut SortedSet),
    Stream(&'a mut Stream),
    Extension(&'a mut Extension),
}

impl<'a> ValueMut<'a> {
    /// The string, if it is one.
    pub fn into_str(self) -> Option<StrMut<'a>> {
        match self {
            ValueMut::Str(string) => Some(string),
            _ => None,
        }
    }
}

impl ValueRef<'_> {
    /// Returns every name that TYPE can answer for a key.
    pub fn type_names() -> impl Iterator<Item = &'static str> {
        let core = ["string", "list", "hash", "set", "zset", "stream"];
        core.into_iter().chain(Extension::formats().map(|format| format.name))
    }

    /// Name that TYPE answers.
    pub fn type_name(&self) -> &'static str {
        let name = match self {
            ValueRef::Str(_) => "string",
            ValueRef::List(_) => "list",
            ValueRef::Hash(_) => "hash",
            ValueRef::Set(_) => "set",
            ValueRef::SortedSet(_) => "zset",
            ValueRef::Stream(_) => "stream",
            ValueRef::Extension(value) => value.format().name,
        };
        debug_assert!(ValueRef::type_names().any(|known| known == name), "{name} is not in the list");
        name
    }

    /// True if the value is an empty collection of a type whose key goes with its last element.
    #[inline]
    pub fn is_exhausted(self) -> bool {
        match self {
            ValueRef::List(list) => list.is_empty(),
            ValueRef::Hash(hash) => hash.is_empty(),
            ValueRef::Set(set) => set.is_empty(),
            ValueRef::SortedSet(zset) => zset.is_empty(),
            ValueRef::Extension(value) => value.is_exhausted(),
            ValueRef::Str(_) | ValueRef::Stream(_) => false,
        }
    }
}

impl Value {
    /// The value for reading.
    pub fn as_ref(&self) -> ValueRef<'_> {
        match self {
            Value::Int(value) => ValueRef::Str(Str::Int(*value)),
            Value::Bytes(bytes) | Value::Raw(bytes) => ValueRef::Str(Str::Bytes(bytes)),
            Value::List(list) => ValueRef::List(list),
            Value::Hash(hash) => ValueRef::Hash(hash),
            Value::Set(set) => ValueRef::Set(set),
            Value::SortedSet(zset) => ValueRef::SortedSet(zset),
            Value::Stream(stream) => ValueRef::Stream(stream),
            Value::Extension(value) => ValueRef::Extension(value.view()),
        }
    }

    pub(crate) fn payload(&mut self) -> InitialPayload<'_> {
        if self.as_ref().as_small().is_some() {
            return InitialPayload::Small(self.as_ref().as_small().expect("it is one"));
        }
        match self {
            Value::Int(value) => InitialPayload::Int(*value),
            Value::Raw(bytes) => InitialPayload::Raw(std::mem::take(bytes)),
            Value::Bytes(bytes) => match bytes.len() {
                0..=EMBED_BYTES_MAX => InitialPayload::Embedded(bytes),
                _ => InitialPayload::Shared(std::mem::take(bytes).into_boxed_slice().into()),
            },
            _ => {
                let mut collection = match std::mem::replace(self, Value::Int(0)) {
                    Value::List(list) => Collection::List(list),
                    Value::Hash(hash) => Collection::Hash(hash),
                    Value::Set(set) => Collection::Set(set),
                    Value::SortedSet(zset) => Collection::SortedSet(zset),
                    Value::Stream(stream) => Collection::Stream(stream),
                    Value::Extension(value) => Collection::Extension(value),
                    Value::Int(_) | Value::Raw(_) | Value::Bytes(_) => {
                        unreachable!("strings have their own arms")
                    }
                };
                collection.shrink();
                InitialPayload::Collection(collection)
            }
        }
    }

    pub(crate) fn from_payload(payload: InitialPayload<'_>) -> Value {
        match payload {
            InitialPayload::Int(value) => Value::Int(value),
            InitialPayload::Embedded(bytes) => Value::Bytes(bytes.to_vec()),
            InitialPayload::Raw(bytes) => Value::Raw(bytes),
            InitialPayload::Shared(bytes) => Value::Bytes(bytes.into()),
            InitialPayload::Small(small) => small.to_collection().into(),
            InitialPayload::Collection(collection) => collection.into(),
        }
    }
}

impl<'a> From<&'a mut Collection> for ValueMut<'a> {
    fn from(collection: &'a mut Collection) -> ValueMut<'a> {
        match collection {
            Collection::List(list) => ValueMut::List(list),
            Collection::Hash(hash) => ValueMut::Hash(hash),
            Collection::Set(set) => ValueMut::Set(set),
            Collection::SortedSet(zset) => ValueMut::SortedSet(zset),
            Collection::Stream(stream) => ValueMut::Stream(stream),
            Collection::Extension(value) => ValueMut::Extension(value),
        }
    }
}

impl<T: Into<Extension>> From<T> for Value {
    fn from(value: T) -> Value {
        Value::Extension(value.into())
    }
}

impl From<Collection> for Value {
    fn from(collection: Collection) -> Value {
        match collection {
            Collection::List(list) => Value::List(list),
            Collection::Hash(hash) => Value::Hash(hash),
            Collection::Set(set) => Value::Set(set),
            Collection::SortedSet(zset) => Value::SortedSet(zset),
            Collection::Stream(stream) => Value::Stream(stream),
            Collection::Extension(value) => Value::Extension(value),
        }
    }
}

/// All bytes of a string of any length.
const WHOLE: Range<usize> = 0..usize::MAX;

/// A stored string, borrowed for modification in place.
pub struct StrMut<'a> {
    location: EntryLocation,
    /// The cursor of a snapshot that follows the changes. Its lifetime borrows the transaction: while this lives, nothing else can move
    /// or free the entry.
    cursor: Option<&'a mut TextCursor>,
}

#[allow(unsafe_code)]
impl<'a> StrMut<'a> {
    /// Wraps the entry at `location` for modification. The caller has checked that it is a string.
    pub(crate) fn new(location: EntryLocation, cursor: Option<&'a mut TextCursor>) -> Self {
        StrMut { location, cursor }
    }

    /// Tells the cursor of a snapshot, if there is one, that these bytes are about to change.
    #[inline]
    fn before_change(&mut self, range: Range<usize>) {
        if let Some(cursor) = &mut self.cursor
            && let Some(Str::Bytes(text)) = self.location.entry().as_str()
        {
            cursor.before_change(text, range);
        }
    }

    /// Returns the current string.
    pub fn get(&self) -> Str<'_> {
        self.location.entry().as_str().expect("only strings are wrapped")
    }

    /// Sets the string to the integer `value`.
    #[inline]
    pub fn set_int(&mut self, value: i64) {
        self.before_change(WHOLE);
        if !self.location.entry().overwrite(&InitialPayload::Int(value)) {
            self.replace(InitialPayload::Int(value));
        }
    }

    /// Sets the string to `bytes`, stored as an integer if they are one.
    pub fn set_bytes(&mut self, bytes: &[u8]) {
        self.before_change(WHOLE);
        match crate::number::parse_i64(bytes) {
            Some(value) => self.set_int(value),
            None if bytes.len() > EMBED_BYTES_MAX => {
                self.replace(InitialPayload::Shared(bytes.to_vec().into()))
            }
            None if self.location.entry().overwrite(&InitialPayload::Embedded(bytes)) => {}
            None => self.replace(InitialPayload::Embedded(bytes)),
        }
    }

    /// Converts the string to a growable buffer if needed, and returns that buffer. OBJECT ENCODING says raw from then on.
    pub fn make_raw(&mut self) -> &mut Vec<u8> {
        self.before_change(WHOLE);
        self.raw()
    }

    fn raw(&mut self) -> &mut Vec<u8> {
        // SAFETY: the borrow of the transaction makes this the only reference into the entry.
        if unsafe { self.location.entry().raw_mut() }.is_none() {
            let text = match self.location.entry().shared() {
                Some(bytes) => {
                    // Without the entry's handle, the bytes are copied only if something else still uses them.
                    self.replace(InitialPayload::Int(0));
                    bytes.into()
                }
                None => self.get().to_vec(),
            };
            self.replace(InitialPayload::Raw(text));
        }
        // SAFETY: as above.
        unsafe { self.location.entry().raw_mut() }.expect("made raw above")
    }

    /// Converts the string to a raw buffer with room for `len` bytes. As in Redis, a growing string gets as much spare
    /// room again, but at most a megabyte, so that a large one does not take twice its size.
    ///
    /// The caller changes only these ranges of bytes, and may append. A running snapshot then copies only their pages.
    #[inline]
    pub fn make_raw_within(
        &mut self,
        len: usize,
        changed: impl IntoIterator<Item = Range<usize>>,
    ) -> &mut Vec<u8> {
        const SPARE_BYTES_MAX: usize = 1 << 20;
        if self.cursor.is_some() {
            changed.into_iter().for_each(|range| self.before_change(range));
        }
        let text = self.raw();
        if text.capacity() < len {
            text.reserve_exact(alloc_size(len + len.min(SPARE_BYTES_MAX)) - text.len());
        }
        text
    }

    fn replace(&mut self, payload: InitialPayload<'_>) {
        let old = self.location.entry();
        let new = KeyEntry::new(old.key(), payload, old.expire_ms(), old.stamp());
        let old = self.location.replace(new);
        // SAFETY: `old` is out of the table, and no reference into it lives.
        unsafe { old.free() };
    }
}
