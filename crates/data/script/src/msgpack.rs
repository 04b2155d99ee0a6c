//! The library `cmsgpack`: MessagePack as Redis's scripts have it.

use crate::fault::{Arguments, RaisedError};
use crate::number::{self, to_int};
use crate::state::{RETURNED_MAX, converts};
use mlua::{Lua, MultiValue, Table, Value};

/// Tables deeper than this are packed as nil.
const NESTING_MAX: usize = 16;
/// Nesting limit for unpacking, so that the stack of a thread holds it.
const UNPACK_NESTING_MAX: usize = 1000;
/// Values that one call packs.
const PACK_MAX: usize = 3999;

fn put_len(out: &mut Vec<u8>, len: usize, small: (u8, usize), wide: [u8; 3]) {
    match len {
        len if len < small.1 => out.push(small.0 | len as u8),
        len if len < 1 << 8 && wide[0] != 0 => out.extend_from_slice(&[wide[0], len as u8]),
        len if len < 1 << 16 => {
            out.push(wide[1]);
            out.extend_from_slice(&(len as u16).to_be_bytes());
        }
        len => {
            out.push(wide[2]);
            out.extend_from_slice(&(len as u32).to_be_bytes());
        }
    }
}

fn put_int(out: &mut Vec<u8>, value: i64) {
    match value {
        0..=127 => out.push(value as u8),
        128..=0xFF => out.extend_from_slice(&[0xCC, value as u8]),
        0x100..=0xFFFF => {
            out.push(0xCD);
            out.extend_from_slice(&(value as u16).to_be_bytes());
        }
        0x1_0000..=0xFFFF_FFFF => {
            out.push(0xCE);
            out.extend_from_slice(&(value as u32).to_be_bytes());
        }
        0x1_0000_0000.. => {
            out.push(0xCF);
            out.extend_from_slice(&value.to_be_bytes());
        }
        -32..=-1 => out.push(value as u8),
        -128..=-33 => out.extend_from_slice(&[0xD0, value as u8]),
        -0x8000..=-129 => {
            out.push(0xD1);
            out.extend_from_slice(&(value as i16).to_be_bytes());
        }
        -0x8000_0000..=-0x8001 => {
            out.push(0xD2);
            out.extend_from_slice(&(value as i32).to_be_bytes());
        }
        _ => {
            out.push(0xD3);
            out.extend_from_slice(&value.to_be_bytes());
        }
    }
}

fn put_number(out: &mut Vec<u8>, value: f64) {
    if value.is_finite() && to_int(value) as f64 == value {
        put_int(out, to_int(value));
    } else if f64::from(value as f32) == value {
        out.push(0xCA);
        out.extend_from_slice(&(value as f32).to_be_bytes());
    } else {
        out.push(0xCB);
        out.extend_from_slice(&value.to_be_bytes());
    }
}

fn put(lua: &Lua, out: &mut Vec<u8>, value: &Value, depth: usize) -> mlua::Result<()> {
    converts(lua, out.len())?;
    match value {
        Value::Boolean(value) => out.push(if *value { 0xC3 } else { 0xC2 }),
        Value::Integer(value) => put_int(out, *value),
        Value::Number(value) => put_number(out, *value),
        Value::String(text) => {
            let text = text.as_bytes();
            put_len(out, text.len(), (0xA0, 32), [0xD9, 0xDA, 0xDB]);
            out.extend_from_slice(&text);
        }
        Value::Table(table) if depth < NESTING_MAX => put_table(lua, out, table, depth)?,
        _ => out.push(0xC0),
    }
    Ok(())
}

/// Encodes a table as MessagePack: as an array if its keys are 1 to n, and otherwise as a map.
fn put_table(lua: &Lua, out: &mut Vec<u8>, table: &Table, depth: usize) -> mlua::Result<()> {
    let (mut count, mut max) = (0i64, Some(0i64));
    for pair in table.pairs::<Value, Value>() {
        count += 1;
        max = match (pair?.0, max) {
            (Value::Integer(key), Some(max)) if key > 0 => Some(max.max(key)),
            _ => None,
        };
    }
    if max == Some(count) {
        put_len(out, count as usize, (0x90, 16), [0, 0xDC, 0xDD]);
        return (1..=count).try_for_each(|at| put(lua, out, &table.raw_get::<Value>(at)?, depth + 1));
    }
    put_len(out, count as usize, (0x80, 16), [0, 0xDE, 0xDF]);
    table.pairs::<Value, Value>().try_for_each(|pair| {
        let (key, value) = pair?;
        put(lua, out, &key, depth + 1)?;
        put(lua, out, &value, depth + 1)
    })
}

/// Decoder of MessagePack bytes into Lua values, for `cmsgpack`.
struct MsgpackReader<'i> {
    data: &'i [u8],
    at: usize,
}

impl<'i> MsgpackReader<'i> {
    fn take(&mut self, lua: &Lua, len: usize) -> mlua::Result<&'i [u8]> {
        let part = self.at.checked_add(len).and_then(|end| self.data.get(self.at..end));
        let part = part.ok_or_else(|| RaisedError::at_call(lua, "Missing bytes in input.").raised())?;
        self.at += len;
        Ok(part)
    }

    fn number(&mut self, lua: &Lua, len: usize) -> mlua::Result<u64> {
        Ok(self.take(lua, len)?.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    fn text(&mut self, lua: &Lua, len: usize) -> mlua::Result<Value> {
        Ok(Value::String(lua.create_string(self.take(lua, len)?)?))
    }

    fn value(&mut self, lua: &Lua, depth: usize) -> mlua::Result<Value> {
        converts(lua, 0)?;
        if depth > UNPACK_NESTING_MAX {
            return Err(
                RaisedError::at_call(lua, "stack overflow (in function mp_decode_to_lua_type)").raised()
            );
        }
        let number = |value: f64| Ok(Value::Number(value));
        match self.take(lua, 1)?[0] {
            tag @ 0..=0x7F => number(f64::from(tag)),
            tag @ 0xE0..=0xFF => number(f64::from(tag as i8)),
            0xCC => number(self.number(lua, 1)? as f64),
            0xCD => number(self.number(lua, 2)? as f64),
            0xCE => number(self.number(lua, 4)? as f64),
            // Those from 2^63 on are taken for negative ones.
            0xCF | 0xD3 => number(self.number(lua, 8)? as i64 as f64),
            0xD0 => number(f64::from(self.number(lua, 1)? as i8)),
            0xD1 => number(f64::from(self.number(lua, 2)? as i16)),
            0xD2 => number(f64::from(self.number(lua, 4)? as i32)),
            0xCA => number(f64::from(f32::from_bits(self.number(lua, 4)? as u32))),
            0xCB => number(f64::from_bits(self.number(lua, 8)?)),
            0xC0 => Ok(Value::Nil),
            0xC2 => Ok(Value::Boolean(false)),
            0xC3 => Ok(Value::Boolean(true)),
            tag @ 0xA0..=0xBF => self.text(lua, usize::from(tag & 0x1F)),
            tag @ 0xD9..=0xDB => {
                let len = self.number(lua, 1 << (tag - 0xD9))? as usize;
                self.text(lua, len)
            }
            tag @ 0x90..=0x9F => self.array(lua, usize::from(tag & 0x0F), depth),
            tag @ (0xDC | 0xDD) => {
                let len = self.number(lua, if tag == 0xDC { 2 } else { 4 })? as usize;
                self.array(lua, len, depth)
            }
            tag @ 0x80..=0x8F => self.map(lua, usize::from(tag & 0x0F), depth),
            tag @ (0xDE | 0xDF) => {
                let len = self.number(lua, if tag == 0xDE { 2 } else { 4 })? as usize;
                self.map(lua, len, depth)
            }
            _ => Err(RaisedError::at_call(lua, "Bad data format in input.").raised()),
        }
    }

    fn array(&mut self, lua: &Lua, len: usize, depth: usize) -> mlua::Result<Value> {
        let table = lua.create_table()?;
        for at in 1..=len {
            table.raw_set(at, self.value(lua, depth + 1)?)?;
        }
        Ok(Value::Table(table))
    }

    fn map(&mut self, lua: &Lua, len: usize, depth: usize) -> mlua::Result<Value> {
        let table = lua.create_table()?;
        for _ in 0..len {
            let (key, value) = (self.value(lua, depth + 1)?, self.value(lua, depth + 1)?);
            // What Lua itself says of such keys, and no place.
            if key.is_nil() || number::of(&key).is_some_and(f64::is_nan) {
                let what = if key.is_nil() { "nil" } else { "NaN" };
                return Err(RaisedError::Message(format!("table index is {what}").into_bytes()).raised());
            }
            table.raw_set(key, value)?;
        }
        Ok(Value::Table(table))
    }
}

/// Decodes the first argument. With a limit or an offset, the first result is the offset after the decoded data, or -1
/// at the end.
fn unpack(arguments: &Arguments<'_>, limit: i64, offset: i64) -> mlua::Result<MultiValue> {
    let lua = arguments.lua;
    let data = arguments.text(1)?;
    let data = data.as_bytes();
    let bad = |text: String| RaisedError::at_call(lua, &text).raised();
    // Of a double only 32 bits count.
    let (limit, offset) = (limit as i32, offset as i32);
    if limit < 0 || offset < 0 {
        let len = data.len();
        return Err(bad(format!("Invalid request to unpack with offset of {offset} and limit of {len}.")));
    }
    let start = usize::try_from(offset).unwrap_or(usize::MAX);
    if start > data.len() {
        return Err(bad(format!("Start offset {offset} greater than input length {}.", data.len())));
    }
    let takes_all = limit == 0 && offset == 0;
    let most = if takes_all { usize::MAX } else { usize::try_from(limit).unwrap_or_default() };
    let mut input = MsgpackReader { data: &data, at: start };
    let mut found = Vec::new();
    while input.at < data.len() && found.len() < most {
        if found.len() == RETURNED_MAX {
            let why = "too many return values at once; use unpack_one or unpack_limit instead.";
            return Err(bad(format!("stack overflow ({why})")));
        }
        found.push(input.value(lua, 0)?);
    }
    if !takes_all {
        let next = if input.at < data.len() { input.at as f64 } else { -1.0 };
        found.insert(0, Value::Number(next));
    }
    Ok(MultiValue::from_vec(found))
}

pub(crate) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let pack = lua.create_function(|lua, values: MultiValue| {
        if values.is_empty() {
            return Err(Arguments { lua, values: &values }.wrong(0, "MessagePack pack needs input."));
        }
        if values.len() > PACK_MAX {
            return Err(
                Arguments { lua, values: &values }.wrong(0, "Too many arguments for MessagePack pack.")
            );
        }
        let mut out = Vec::new();
        values.iter().try_for_each(|value| put(lua, &mut out, value, 0))?;
        lua.create_string(out)
    })?;
    table.raw_set("pack", pack)?;
    let all = |lua: &Lua, values: MultiValue| unpack(&Arguments { lua, values: &values }, 0, 0);
    table.raw_set("unpack", lua.create_function(all)?)?;
    let one = |lua: &Lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        unpack(&arguments, 1, arguments.int_or(2, 0)?)
    };
    table.raw_set("unpack_one", lua.create_function(one)?)?;
    let some = |lua: &Lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        unpack(&arguments, to_int(arguments.number(2)?), arguments.int_or(3, 0)?)
    };
    table.raw_set("unpack_limit", lua.create_function(some)?)?;
    table.raw_set("_NAME", "cmsgpack")?;
    table.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    Ok(table)
}
