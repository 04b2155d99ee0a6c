//! Reading values of every type but streams.

use super::bulk;
use super::compact::{intset, listpack, ziplist, zipmap};
use super::extension::read_extension;
use super::input::{RdbInput, RdbResult, RdbString, as_number};
use super::{FIELD_EXPIRY_MAX, NODE_PACKED, NODE_PLAIN, kind};
use crate::ErrorKind;
use redoubt_store::number::parse_f64;
use redoubt_store::packed::PackedValue;
use redoubt_store::{EncodingLimits, Hash, List, Set, SortedSet, Value};
use std::io::Read;

/// Decodes one RDB value according to its type byte.
pub(super) struct ValueReader<'a, R> {
    pub(super) input: &'a mut RdbInput<R>,
    pub(super) limits: &'a EncodingLimits,
}

pub(super) use redoubt_store::datatype::rdb::located;

/// The stand-in for a value that a check has read and not built.
const DROPPED: Value = Value::Int(0);

const DUPLICATE: &str = "the same member twice";

fn check(new: bool) -> std::result::Result<(), &'static str> {
    if new { Ok(()) } else { Err(DUPLICATE) }
}

impl<R: Read> ValueReader<'_, R> {
    /// Reads a value of RDB type `kind`. For a collection without elements, reads all of it and fails with
    /// `ErrorKind::Empty`.
    pub(super) fn value(&mut self, kind: u8) -> RdbResult<Value> {
        let value = match kind {
            kind::STRING => self.string()?,
            kind::LIST | kind::LIST_ZIPLIST | kind::LIST_OF_ZIPLISTS | kind::LIST_OF_LISTPACKS => {
                Value::List(self.list(kind)?)
            }
            kind::SET | kind::SET_INTSET | kind::SET_LISTPACK => Value::Set(self.set(kind)?),
            kind::ZSET_TEXT | kind::ZSET => Value::SortedSet(self.plain_zset(kind)?),
            kind::ZSET_ZIPLIST | kind::ZSET_LISTPACK => Value::SortedSet(self.flat_zset(kind)?),
            kind::HASH | kind::HASH_NAMED => Value::Hash(self.plain_hash()?),
            kind::HASH_ZIPMAP | kind::HASH_ZIPLIST | kind::HASH_LISTPACK => {
                Value::Hash(self.flat_hash(kind)?)
            }
            kind::HASH_TIMED | kind::HASH_TIMED_OLD => Value::Hash(self.timed_hash(kind)?),
            kind::HASH_TIMED_LISTPACK | kind::HASH_TIMED_LISTPACK_OLD => {
                Value::Hash(self.flat_timed_hash(kind)?)
            }
            kind::VALKEY_HASH_TIMED => Value::Hash(self.valkey_timed_hash()?),
            kind::STREAM_1 | kind::STREAM_2 | kind::STREAM_3 | kind::STREAM_4 | kind::STREAM_5 => {
                Value::Stream(self.stream(kind)?)
            }
            _ => read_extension(self.input, kind)?.map_or(DROPPED, Value::Extension),
        };
        if value.as_ref().is_exhausted() { self.input.fail(ErrorKind::Empty) } else { Ok(value) }
    }

    /// Call this before each element. Empties the collection if the caller only checks the data, and it has grown to the limit for that.
    #[inline]
    fn bound<C: Default>(&mut self, collection: &mut C) {
        if self.input.begins_part() {
            *collection = C::default();
        }
    }

    fn string(&mut self) -> RdbResult<Value> {
        let Some(start) = self.input.string_unless_dropped()? else { return Ok(DROPPED) };
        Ok(match self.input.rest_of(start)? {
            RdbString::Int(value) => Value::Int(value),
            RdbString::Bytes(bytes) => as_number(&bytes).map_or(Value::Bytes(bytes), Value::Int),
        })
    }

    /// Reads a string. Returns the offset at which it begins, and its bytes.
    pub(super) fn blob(&mut self) -> RdbResult<(u64, Vec<u8>)> {
        let offset = self.input.position();
        Ok((offset, self.input.string()?))
    }

    fn list(&mut self, kind: u8) -> RdbResult<List> {
        let mut list = List::new();
        let count = if kind == kind::LIST_ZIPLIST { 1 } else { self.input.length()? };
        for _ in 0..count {
            self.bound(&mut list);
            let plain = match kind {
                kind::LIST => true,
                kind::LIST_OF_LISTPACKS => match self.input.length()? {
                    NODE_PLAIN => true,
                    NODE_PACKED => false,
                    _ => return self.input.corrupt("a list node of unknown form"),
                },
                _ => false,
            };
            let (offset, text) = self.blob()?;
            if plain {
                list.push_back(&text, self.limits);
                continue;
            }
            let packed = kind == kind::LIST_OF_LISTPACKS;
            let values = located(offset, if packed { listpack(&text) } else { ziplist(&text) })?;
            if packed && bulk::append(&mut list, &text, &values, self.limits) {
                continue;
            }
            for value in values {
                list.push_back(value.as_bytes(&mut itoa::Buffer::new()), self.limits);
            }
        }
        Ok(list)
    }

    fn set(&mut self, kind: u8) -> RdbResult<Set> {
        let mut set = Set::new();
        let limits = self.limits;
        if kind == kind::SET {
            let count = self.input.length()?;
            if count > limits.set_intset_entries.max(limits.set_listpack_entries) as u64 {
                set.prepare(b"", usize::MAX, limits);
            }
            let mut scratch = Vec::new();
            for _ in 0..count {
                self.bound(&mut set);
                let offset = self.input.position();
                let member = self.input.string_in(&mut scratch)?;
                located(offset, check(set.insert(member, limits)))?;
            }
            return Ok(set);
        }
        let (offset, blob) = self.blob()?;
        let mut buffer = itoa::Buffer::new();
        if kind == kind::SET_INTSET {
            for member in located(offset, intset(&blob))? {
                set.insert(buffer.format(member).as_bytes(), limits);
            }
            return Ok(set);
        }
        let members = located(offset, listpack(&blob))?;
        if let Some(set) = bulk::set(&blob, &members, limits) {
            return Ok(set);
        }
        set.prepare(b"", members.len(), limits);
        for member in members {
            located(offset, check(set.insert(member.as_bytes(&mut buffer), limits)))?;
        }
        Ok(set)
    }

    fn plain_zset(&mut self, kind: u8) -> RdbResult<SortedSet> {
        let mut zset = SortedSet::new();
        let count = self.input.length()?;
        zset.prepare(usize::try_from(count).unwrap_or(usize::MAX), 0, self.limits);
        let (mut member, mut scratch) = (Vec::new(), Vec::new());
        for _ in 0..count {
            self.bound(&mut zset);
            let offset = self.input.position();
            member.clear();
            member.extend_from_slice(self.input.string_in(&mut scratch)?);
            let score = if kind == kind::ZSET { self.input.double()? } else { self.input.text_double()? };
            located(offset, check(zset.insert(&member, score, self.limits).is_none()))?;
        }
        Ok(zset)
    }

    fn flat_zset(&mut self, kind: u8) -> RdbResult<SortedSet> {
        let (offset, blob) = self.blob()?;
        let flat = if kind == kind::ZSET_LISTPACK { listpack(&blob) } else { ziplist(&blob) };
        let flat = located(offset, flat)?;
        let (pairs, []) = flat.as_chunks::<2>() else {
            return located(offset, Err("a member without score"));
        };
        let scored = pairs.iter().map(|[member, score]| {
            let score = match score {
                PackedValue::Int(score) => Some(*score as f64),
                PackedValue::Bytes(text) => parse_f64(text),
            };
            score.map(|score| (*member, score))
        });
        let scored: Option<Vec<_>> = scored.collect();
        let scored = located(offset, scored.ok_or("a score that is not a number"))?;
        if let Some(zset) = bulk::sorted_set(&scored, self.limits) {
            return Ok(zset);
        }
        let mut zset = SortedSet::new();
        zset.prepare(pairs.len(), 0, self.limits);
        for (member, score) in scored {
            let member = member.to_vec();
            located(offset, check(zset.insert(&member, score, self.limits).is_none()))?;
        }
        Ok(zset)
    }

    /// Reserves room for `count` fields, limited by the encoding and the buffered bytes, so that a count in a file
    /// cannot force an allocation.
    fn reserve(&self, hash: &mut Hash, count: u64) {
        let most = self.limits.hash_listpack_entries as u64 + 1;
        if count >= most {
            let least = if most <= 1 << 16 { most as usize } else { 0 };
            hash.reserve(self.input.expected(count, 2).max(least), self.limits);
        }
    }

    fn plain_hash(&mut self) -> RdbResult<Hash> {
        let mut hash = Hash::new();
        let count = self.input.length()?;
        self.reserve(&mut hash, count);
        let (mut field, mut first, mut second) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..count {
            self.bound(&mut hash);
            let offset = self.input.position();
            field.clear();
            field.extend_from_slice(self.input.string_in(&mut first)?);
            let value = self.input.string_in(&mut second)?;
            located(offset, check(hash.insert(&field, value, self.limits)))?;
        }
        Ok(hash)
    }

    fn flat_hash(&mut self, kind: u8) -> RdbResult<Hash> {
        let (offset, blob) = self.blob()?;
        let flat = match kind {
            kind::HASH_LISTPACK => listpack(&blob),
            kind::HASH_ZIPLIST => ziplist(&blob),
            _ => zipmap(&blob),
        };
        let flat = located(offset, flat)?;
        let (pairs, []) = flat.as_chunks::<2>() else {
            return located(offset, Err("a field without value"));
        };
        if kind == kind::HASH_LISTPACK
            && let Some(hash) = bulk::hash(&blob, &flat, self.limits)
        {
            return Ok(hash);
        }
        let mut hash = Hash::new();
        self.reserve(&mut hash, pairs.len() as u64);
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        for [field, value] in pairs {
            let new = hash.insert(field.as_bytes(&mut a), value.as_bytes(&mut b), self.limits);
            located(offset, check(new))?;
        }
        Ok(hash)
    }

    fn timed_hash(&mut self, kind: u8) -> RdbResult<Hash> {
        let mut hash = Hash::new();
        hash.make_timed();
        let least = if kind == kind::HASH_TIMED { self.input.millis()? as u64 } else { 1 };
        let count = self.input.length()?;
        self.reserve(&mut hash, count);
        for _ in 0..count {
            self.bound(&mut hash);
            // One more than the distance to the least expiry; 0 is none.
            let expiry = match self.input.length()? {
                0 => Some(0),
                after => least.checked_add(after - 1),
            };
            let (offset, field) = self.blob()?;
            let value = self.input.string()?;
            let expiry = expiry.ok_or("an expiry out of range");
            let expiry = located(offset, expiry.and_then(field_expiry))?;
            located(offset, check(hash.insert(&field, &value, self.limits)))?;
            hash.set_expiry(&field, expiry);
        }
        Ok(hash)
    }

    /// Reads a hash in Valkey's format, in which each field and value is followed by an expiry, -1 for none.
    fn valkey_timed_hash(&mut self) -> RdbResult<Hash> {
        let mut hash = Hash::new();
        hash.make_timed();
        let count = self.input.length()?;
        self.reserve(&mut hash, count);
        for _ in 0..count {
            self.bound(&mut hash);
            let (offset, field) = self.blob()?;
            let (value, expiry) = (self.input.string()?, self.input.millis()?);
            let expiry = if expiry == -1 { Ok(0) } else { u64::try_from(expiry) };
            let expiry = expiry.map_err(|_| "an expiry out of range").and_then(field_expiry);
            let expiry = located(offset, expiry)?;
            located(offset, check(hash.insert(&field, &value, self.limits)))?;
            hash.set_expiry(&field, expiry);
        }
        Ok(hash)
    }

    fn flat_timed_hash(&mut self, kind: u8) -> RdbResult<Hash> {
        if kind == kind::HASH_TIMED_LISTPACK {
            // The least expiry, which the listpack has again.
            self.input.millis()?;
        }
        let (offset, blob) = self.blob()?;
        let flat = located(offset, listpack(&blob))?;
        let (triples, []) = flat.as_chunks::<3>() else {
            return located(offset, Err("a field without value or expiry"));
        };
        let mut hash = Hash::new();
        hash.make_timed();
        self.reserve(&mut hash, triples.len() as u64);
        for [field, value, expiry] in triples {
            let (field, value) = (field.to_vec(), value.to_vec());
            let expiry = expiry.as_int().and_then(|at| u64::try_from(at).ok());
            let expiry = expiry.ok_or("an expiry that is not a number");
            let expiry = located(offset, expiry.and_then(field_expiry))?;
            located(offset, check(hash.insert(&field, &value, self.limits)))?;
            hash.set_expiry(&field, expiry);
        }
        Ok(hash)
    }
}

/// Converts a stored field expiry to Unix milliseconds, or to `None` if it is 0. Fails if it is out of range.
fn field_expiry(at: u64) -> std::result::Result<Option<i64>, &'static str> {
    match at {
        0 => Ok(None),
        1..=FIELD_EXPIRY_MAX => Ok(Some(at as i64)),
        _ => Err("an expiry out of range"),
    }
}
