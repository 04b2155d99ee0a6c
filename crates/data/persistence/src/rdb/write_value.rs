//! Writing values of every type, in the encodings that Redis chooses.

use super::extension::{type_byte, write_framed};
use super::output::{RdbOutput, score_text};
use super::write_stream::{write_end, write_stream_item};
use super::{DISPUTED_BYTES, NODE_PACKED, NODE_PLAIN, PLAIN_FROM, VERSION_PRODUCERS, VERSION_VALKEY, kind};
use crate::Error;
use redoubt_store::packed::Packed;
use redoubt_store::{Hash, List, Set, SortedSet, Str, Stream, TimedField, ValueCursor, ValueItem, ValueRef};
use std::io::Write;

/// Integers up to here are exact as doubles.
const INT_SCORE_MAX: f64 = 9_007_199_254_740_992.0;
/// Version that added hashes with expiries.
const TIMED_FROM: u32 = 12;
/// Version that added sets as listpacks and the last form of streams.
const NEW_STREAM_FROM: u32 = 11;

/// The type that a value is written as.
pub(super) fn kind_of(value: ValueRef<'_>, version: u32) -> u8 {
    match value {
        ValueRef::Str(_) => kind::STRING,
        ValueRef::List(_) => kind::LIST_OF_LISTPACKS,
        ValueRef::Set(set) => match set.encoding() {
            "intset" => kind::SET_INTSET,
            "listpack" if version >= NEW_STREAM_FROM => kind::SET_LISTPACK,
            _ => kind::SET,
        },
        ValueRef::SortedSet(zset) if zset.encoding() == "listpack" => kind::ZSET_LISTPACK,
        ValueRef::SortedSet(_) => kind::ZSET,
        ValueRef::Hash(hash) if !hash.is_compact() => table_hash_kind(hash.next_expiry(), version),
        ValueRef::Hash(hash) => match hash.encoding() {
            _ if version == VERSION_VALKEY && hash.next_expiry().is_some() => kind::VALKEY_HASH_TIMED,
            "listpackex" if version >= TIMED_FROM && version != VERSION_VALKEY => kind::HASH_TIMED_LISTPACK,
            _ => kind::HASH_LISTPACK,
        },
        ValueRef::Extension(value) => type_byte(value),
        ValueRef::Stream(_) if version == VERSION_PRODUCERS => kind::STREAM_4,
        ValueRef::Stream(_) if version >= NEW_STREAM_FROM => kind::STREAM_3,
        ValueRef::Stream(_) => kind::STREAM_2,
    }
}

/// Returns the type that a hash table is written as, whose soonest expiry of a field is this.
pub(super) fn table_hash_kind(soonest_expiry: Option<i64>, version: u32) -> u8 {
    match soonest_expiry {
        Some(_) if version == VERSION_VALKEY => kind::VALKEY_HASH_TIMED,
        Some(_) if version >= TIMED_FROM => kind::HASH_TIMED,
        _ => kind::HASH,
    }
}

/// Writes a value as a type that `kind_of` chose.
pub(super) fn write_value<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    value: ValueRef<'_>,
) -> Result<(), Error> {
    match value {
        ValueRef::Str(Str::Int(value)) => out.int_string(value),
        ValueRef::Str(Str::Bytes(text)) => out.string(text),
        ValueRef::List(list) => write_list(out, list),
        ValueRef::Set(set) => write_set(out, kind, set),
        ValueRef::SortedSet(zset) => write_zset(out, kind, zset),
        ValueRef::Hash(hash) => write_hash(out, kind, hash),
        ValueRef::Extension(value) => {
            write_framed(out, value, true, |out| value.write(out).map(|()| false)).map(drop)
        }
        ValueRef::Stream(stream) => write_stream(out, kind, stream),
    }
}

/// Writes the next items of a collection, and their number before the first. Returns true if more follow.
pub(super) fn write_items<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    (value, cursor): (ValueRef<'_>, &mut ValueCursor),
    is_first: bool,
) -> Result<bool, Error> {
    let soonest = cursor.soonest_expiry().unwrap_or(0);
    if is_first {
        if kind == kind::HASH_TIMED {
            out.millis(soonest);
        }
        out.length(cursor.count() as u64);
    }
    let mut write = |item: ValueItem<'_>| match item {
        ValueItem::Node(node) => write_node(out, node),
        ValueItem::Member(member, _) => out.value(member),
        ValueItem::Field(field) => write_field(out, kind, field, soonest),
        ValueItem::Scored(member, score) => out.value(member).and_then(|()| out.raw(&score.to_le_bytes())),
        ValueItem::Stream(item) => write_stream_item(out, kind, item),
    };
    let mut failed = None;
    let has_more = cursor.read(value, |item| failed = failed.take().or_else(|| write(item).err()));
    failed.map_or(Ok(has_more), Err)
}

fn write_stream<W: Write>(out: &mut RdbOutput<W>, kind: u8, stream: &Stream) -> Result<(), Error> {
    let value = ValueRef::Stream(stream);
    let (mut cursor, mut is_first) = (ValueCursor::new(value), true);
    while write_items(out, kind, (value, &mut cursor), std::mem::take(&mut is_first))? {}
    write_end(out, kind, stream)
}

fn write_list<W: Write>(out: &mut RdbOutput<W>, list: &List) -> Result<(), Error> {
    out.length(list.nodes().count() as u64);
    list.nodes().try_for_each(|node| write_node(out, node))
}

fn write_node<W: Write>(out: &mut RdbOutput<W>, node: &Packed) -> Result<(), Error> {
    match node.get(0) {
        Some(value)
            if node.len() == 1
                && (node.byte_len() >= PLAIN_FROM || DISPUTED_BYTES.contains(&node.byte_len())) =>
        {
            out.length(NODE_PLAIN);
            out.value(value)
        }
        _ => {
            out.length(NODE_PACKED);
            out.listpack(node)
        }
    }
}

fn write_set<W: Write>(out: &mut RdbOutput<W>, kind: u8, set: &Set) -> Result<(), Error> {
    match kind {
        kind::SET_INTSET => out.string(&intset(set)),
        kind::SET_LISTPACK => out.listpack(&Packed::from_values(set.iter(), 0)),
        _ => {
            out.length(set.len() as u64);
            set.iter().try_for_each(|member| out.value(member))
        }
    }
}

fn intset(set: &Set) -> Vec<u8> {
    let fits = |value: i64, width: u32| value >= -1 << (8 * width - 1) && value < 1 << (8 * width - 1);
    let members: Vec<i64> = set.iter().filter_map(|member| member.as_int()).collect();
    let width = [2, 4].into_iter().find(|width| members.iter().all(|value| fits(*value, *width)));
    let width = width.unwrap_or(8);
    let mut out = width.to_le_bytes().to_vec();
    out.extend_from_slice(&(members.len() as u32).to_le_bytes());
    members.iter().for_each(|value| out.extend_from_slice(&value.to_le_bytes()[..width as usize]));
    out
}

fn write_zset<W: Write>(out: &mut RdbOutput<W>, kind: u8, zset: &SortedSet) -> Result<(), Error> {
    if kind == kind::ZSET_LISTPACK {
        let (mut packed, mut buffer) = (Packed::new(), itoa::Buffer::new());
        for (member, score) in zset.iter() {
            packed.push_back(member.as_bytes(&mut buffer));
            if score.fract() == 0.0 && score.abs() <= INT_SCORE_MAX {
                packed.push_back(buffer.format(score as i64).as_bytes());
            } else {
                packed.push_back(score_text(score).as_bytes());
            }
        }
        return out.listpack(&packed);
    }
    out.length(zset.len() as u64);
    // From the highest down: redis-server adds each at the front then.
    for (member, score) in zset.range(0..zset.len(), true) {
        out.value(member)?;
        out.raw(&score.to_le_bytes())?;
    }
    Ok(())
}

fn write_hash<W: Write>(out: &mut RdbOutput<W>, kind: u8, hash: &Hash) -> Result<(), Error> {
    match (kind, hash.as_packed()) {
        (kind::HASH_LISTPACK, Some(pairs)) => {
            out.listpack(&Packed::from_values(pairs.iter(), pairs.byte_len() + pairs.len()))
        }
        (kind::HASH_LISTPACK, None) => out.listpack(&flat_hash(hash, false)),
        (kind::HASH_TIMED_LISTPACK, _) => {
            out.millis(hash.next_expiry().unwrap_or(0));
            out.listpack(&flat_hash(hash, true))
        }
        _ => {
            let least = hash.next_expiry().unwrap_or(0);
            if kind == kind::HASH_TIMED {
                out.millis(least);
            }
            out.length(hash.len() as u64);
            hash.timed_fields().try_for_each(|field| write_field(out, kind, field, least))
        }
    }
}

/// Writes one field of a hash that is no listpack. `soonest` is the soonest expiry of the hash.
fn write_field<W: Write>(
    out: &mut RdbOutput<W>,
    kind: u8,
    (field, value, expiry): TimedField<'_>,
    soonest: i64,
) -> Result<(), Error> {
    if kind == kind::HASH_TIMED {
        out.length(expiry.map_or(0, |at| at.abs_diff(soonest) + 1));
    }
    out.value(field)?;
    out.value(value)?;
    if kind == kind::VALKEY_HASH_TIMED {
        out.millis(expiry.unwrap_or(-1));
    }
    Ok(())
}

/// Encodes a hash as listpack entries: each field and value, followed by its expiry (0 for none) if `expiries` is set.
fn flat_hash(hash: &Hash, expiries: bool) -> Packed {
    let (mut packed, mut buffer) = (Packed::new(), itoa::Buffer::new());
    for (field, value, expiry) in hash.timed_fields() {
        packed.push_back(field.as_bytes(&mut buffer));
        packed.push_back(value.as_bytes(&mut buffer));
        if expiries {
            packed.push_back(buffer.format(expiry.unwrap_or(0)).as_bytes());
        }
    }
    packed
}
