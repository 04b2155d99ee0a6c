//! Hashes of redis 8.10 whose field names do not stand beside the values: many hashes may share them.

use super::compact::listpack;
use super::input::{RdbInput, RdbResult};
use super::kind;
use super::read_value::{ValueReader, located};
use redoubt_store::packed::PackedValue;
use redoubt_store::{EncodingLimits, Hash, Value};
use std::collections::HashMap;
use std::io::Read;

/// The hash templates of a Redis 8.10 RDB file: lists of field names that hashes share, by the number with which they
/// refer to them.
#[derive(Debug, Default)]
pub(super) struct Templates(HashMap<u64, Vec<Vec<u8>>>);

impl Templates {
    /// Reads a template: its number, and the names.
    pub(super) fn read<R: Read>(&mut self, input: &mut RdbInput<R>) -> RdbResult<()> {
        let (number, count) = (input.length()?, input.length()?);
        if count == 0 {
            return input.corrupt("a template of hashes without names");
        }
        let mut names = Vec::new();
        for _ in 0..count {
            names.push(input.string()?);
        }
        match self.0.insert(number, names) {
            None => Ok(()),
            Some(_) => input.corrupt("the same template of hashes twice"),
        }
    }

    /// Reads a hash whose field names come from a template earlier in the RDB file. The values are separate strings if
    /// `kind` is `HASH_TEMPLATE`, and one listpack otherwise. Fails if the template is unknown.
    pub(super) fn hash<R: Read>(&self, reader: &mut ValueReader<'_, R>, kind: u8) -> RdbResult<Value> {
        let missing = "a hash without its template";
        if kind == kind::HASH_TEMPLATE {
            let offset = reader.input.position();
            let number = reader.input.length()?;
            let names = located(offset, self.0.get(&number).ok_or(missing))?;
            let mut pairs = HashBuilder::new(reader.limits);
            for name in names {
                let (offset, value) = reader.blob()?;
                located(offset, pairs.add(name, &value))?;
            }
            return Ok(pairs.finish());
        }
        let (offset, blob) = reader.blob()?;
        let elements = located(offset, listpack(&blob))?;
        let names = match elements.first() {
            Some(PackedValue::Int(number)) => self.0.get(&(*number as u64)),
            _ => None,
        };
        let names = located(offset, names.ok_or(missing))?;
        located(offset, zip(names, &elements[1..], reader.limits))
    }
}

/// Decodes a hash from a payload that has all field names first and then a listpack of the values. The names are a
/// listpack too, or a count followed by strings.
pub(super) fn named_hash(payload: &[u8], offset: u64, limits: &EncodingLimits) -> RdbResult<Value> {
    let mut input = RdbInput::within(payload, offset);
    if let (Ok(names), Ok(values)) = (input.string(), input.string())
        && input.position() == offset + payload.len() as u64
        && let (Ok(names), Ok(values)) = (listpack(&names), listpack(&values))
    {
        let names: Vec<Vec<u8>> = names.iter().map(|name| name.to_vec()).collect();
        return located(offset, zip(&names, &values, limits));
    }
    let mut input = RdbInput::within(payload, offset);
    let mut names = Vec::new();
    for _ in 0..input.length()? {
        names.push(input.string()?);
    }
    let values_offset = input.position();
    let values = input.string()?;
    if input.position() != offset + payload.len() as u64 {
        return input.corrupt("extra bytes after the value");
    }
    located(values_offset, listpack(&values).and_then(|values| zip(&names, &values, limits)))
}

fn zip(
    names: &[Vec<u8>],
    values: &[PackedValue<'_>],
    limits: &EncodingLimits,
) -> std::result::Result<Value, &'static str> {
    if names.len() != values.len() || names.is_empty() {
        return Err("a hash that is empty or has different numbers of names and values");
    }
    let mut pairs = HashBuilder::new(limits);
    for (name, value) in names.iter().zip(values) {
        pairs.add(name, value.as_bytes(&mut itoa::Buffer::new()))?;
    }
    Ok(pairs.finish())
}

/// Builds a hash value from the fields read from an RDB file, and refuses duplicate fields.
struct HashBuilder<'l> {
    hash: Hash,
    limits: &'l EncodingLimits,
}

impl<'l> HashBuilder<'l> {
    fn new(limits: &'l EncodingLimits) -> HashBuilder<'l> {
        HashBuilder { hash: Hash::new(), limits }
    }

    fn add(&mut self, name: &[u8], value: &[u8]) -> std::result::Result<(), &'static str> {
        if self.hash.insert(name, value, self.limits) { Ok(()) } else { Err("the same field twice") }
    }

    fn finish(self) -> Value {
        Value::Hash(self.hash)
    }
}
