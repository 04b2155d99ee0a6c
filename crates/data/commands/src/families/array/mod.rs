//! Commands on arrays. <https://redis.io/docs/latest/develop/data-types/arrays/>

mod aggregate;
mod insert;
mod read;
mod search;
mod write;

pub use aggregate::arop;
pub use insert::{arinsert, arlastitems, arnext, arring, arseek};
pub use read::{arcount, arget, argetrange, arinfo, arlen, armget, arscan};
pub use search::argrep;
pub use write::{ardel, ardelrange, armset, arset};

use crate::args::Cursor;
use crate::context::Context;
use crate::error::CommandError;
use redoubt_resp::Reply;
use redoubt_store::packed::PackedValue;
use redoubt_store::types::array::INDEX_MAX;
use redoubt_store::{Array, Extension, ExtensionRef, Key, ValueMut, ValueRef};

/// Most places that a call may answer, used or not.
const POSITIONS_MAX: u64 = 1_000_000;

const BAD_INDEX: CommandError = CommandError::text("ERR invalid array index");
const TOO_MANY_POSITIONS: CommandError = CommandError::text("ERR range exceeds maximum of 1000000 items");

impl Context<'_> {
    /// Returns the array at a key for reading. Counts as a read access, and fails for another type.
    pub fn array(&mut self, key: &Key<'_>) -> Result<Option<&Array>, CommandError> {
        match self.txn.get(key) {
            None => Ok(None),
            Some(ValueRef::Extension(ExtensionRef::Array(array))) => Ok(Some(array)),
            Some(_) => Err(CommandError::WrongType),
        }
    }

    /// Returns the array at a key for changing it. Fails for another type.
    pub fn array_mut(&mut self, key: &Key<'_>) -> Result<Option<&mut Array>, CommandError> {
        self.txn.get_mut(key).map(as_array_mut).transpose()
    }

    /// Like `array_mut`, but a missing key gets an empty array, which the caller must fill.
    pub fn array_or_create(&mut self, key: &Key<'_>) -> Result<&mut Array, CommandError> {
        as_array_mut(self.txn.get_or_insert(key, || Array::new().into()))
    }
}

fn as_array_mut(value: ValueMut<'_>) -> Result<&mut Array, CommandError> {
    match value {
        ValueMut::Extension(Extension::Array(array)) => Ok(array),
        _ => Err(CommandError::WrongType),
    }
}

/// Reads a number from 0 to 2^64 - 1. As in Redis, it may begin with blanks, `+` and zeros.
fn parse_u64(word: &[u8]) -> Option<u64> {
    u64::try_from(std::str::from_utf8(word.trim_ascii_start()).ok()?.parse::<i128>().ok()?).ok()
}

/// Reads the index of an element.
fn index(word: &[u8]) -> Result<u64, CommandError> {
    parse_u64(word).filter(|index| *index <= INDEX_MAX).ok_or(BAD_INDEX)
}

/// Reads LIMIT and its number, if they come next.
fn limit(cursor: &mut Cursor<'_>) -> Result<Option<usize>, CommandError> {
    if !cursor.token("LIMIT") {
        return Ok(None);
    }
    let limit = usize::try_from(cursor.int()?).ok().filter(|limit| *limit > 0);
    limit.map(Some).ok_or(CommandError::text("ERR LIMIT must be positive"))
}

/// Returns the indexes and elements from `start` to `end` inclusive, in descending order if `start` is the greater.
fn between(array: &Array, start: u64, end: u64) -> Box<dyn Iterator<Item = (u64, PackedValue<'_>)> + '_> {
    if start <= end { Box::new(array.range(start..=end)) } else { Box::new(array.range(end..=start).rev()) }
}

/// Answers a number that may be beyond 63 bits: as a string then, or as a big number of RESP3.
fn reply_u64(reply: &mut Reply<'_>, number: u64) {
    match i64::try_from(number) {
        Ok(number) => reply.int(number),
        Err(_) if reply.is_resp3() => reply.raw(format!("({number}\r\n").as_bytes()),
        Err(_) => reply.bulk(number.to_string().as_bytes()),
    }
}

fn reply_value(reply: &mut Reply<'_>, value: Option<PackedValue<'_>>) {
    match value {
        Some(value) => reply.bulk(value.as_bytes(&mut itoa::Buffer::new())),
        None => reply.null(),
    }
}

/// Answers an index and its element.
fn reply_pair(reply: &mut Reply<'_>, (index, value): (u64, PackedValue<'_>)) {
    reply.array(2);
    reply_u64(reply, index);
    reply_value(reply, Some(value));
}
