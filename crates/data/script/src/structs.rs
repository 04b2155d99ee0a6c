//! The library `struct`: values as the bytes of C structures.

use crate::fault::{Arguments, RaisedError};
use crate::number::{to_int, to_unsigned};
use crate::state::RETURNED_MAX;
use mlua::{Lua, MultiValue, Table, Value};

/// Widest integer, bytes.
const INTEGER_MAX: usize = 32;
/// Alignment for `!` without a number.
const ALIGN_DEFAULT: usize = 8;

/// Parser of a format string of Lua's `struct` library. The string ends at a zero byte.
struct StructFormat<'f> {
    arguments: &'f Arguments<'f>,
    text: &'f [u8],
    big: bool,
    align: usize,
}

impl<'f> StructFormat<'f> {
    fn new(arguments: &'f Arguments<'f>, text: &'f [u8]) -> StructFormat<'f> {
        let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
        StructFormat { arguments, text, big: false, align: 1 }
    }

    fn fail<T>(&self, why: &str) -> mlua::Result<T> {
        Err(RaisedError::at_call(self.arguments.lua, why).raised())
    }

    fn number(&mut self, default: usize) -> mlua::Result<usize> {
        let digits = self.text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (number, rest) = self.text.split_at(digits);
        self.text = rest;
        match std::str::from_utf8(number).unwrap_or_default().parse::<i32>() {
            _ if digits == 0 => Ok(default),
            Ok(number) => Ok(usize::try_from(number).unwrap_or_default()),
            Err(_) => self.fail("integral size overflow"),
        }
    }

    /// Parses the next format option. Returns its letter and its size in bytes, 0 for one that is no value; `None` at
    /// the end.
    fn next(&mut self) -> mlua::Result<Option<(u8, usize)>> {
        let Some((&option, rest)) = self.text.split_first() else { return Ok(None) };
        self.text = rest;
        let size = match option {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'f' => 4,
            b'i' | b'I' => self.number(4)?,
            b'c' => self.number(1)?,
            _ => 0,
        };
        if option != b'c' && size > INTEGER_MAX {
            return self.fail(&format!("integral size {size} is larger than limit of {INTEGER_MAX}"));
        }
        Ok(Some((option, size)))
    }

    /// Applies a format option that stands for no value: byte order or alignment.
    fn control(&mut self, option: u8) -> mlua::Result<()> {
        match option {
            b' ' => {}
            b'>' => self.big = true,
            b'<' => self.big = false,
            b'!' => {
                self.align = self.number(ALIGN_DEFAULT)?;
                if !self.align.is_power_of_two() {
                    return self.fail(&format!("alignment {} is not a power of 2", self.align));
                }
            }
            other => {
                // As a text of C: nothing follows an option that is no character of its own.
                let text = [&b"invalid format option '"[..], &[other], b"'"].concat();
                return Err(self.arguments.wrong(1, text));
            }
        }
        Ok(())
    }

    /// Returns the padding that aligns a value of this size at offset `at`. The same bit mask formula is applied to
    /// sizes that are no power of two.
    fn padding(&self, at: usize, option: u8, size: usize) -> usize {
        if size == 0 || option == b'c' {
            return 0;
        }
        let mask = size.min(self.align) - 1;
        (mask + 1).wrapping_sub(at & mask) & mask
    }
}

fn put_integer(out: &mut Vec<u8>, value: f64, size: usize, big: bool) {
    let value = if value < 0.0 { to_int(value) as u64 } else { to_unsigned(value) };
    let mut all: Vec<u8> = value.to_le_bytes().into_iter().chain(std::iter::repeat(0)).take(size).collect();
    if big {
        all.reverse();
    }
    out.extend_from_slice(&all);
}

fn pack(lua: &Lua, values: &MultiValue) -> mlua::Result<Vec<u8>> {
    // The first that is missing is told to be nil.
    let mut marked = values.clone();
    if !values.is_empty() {
        marked.push_back(Value::Nil);
    }
    let arguments = Arguments { lua, values: &marked };
    let text = arguments.text(1)?.as_bytes().to_vec();
    let mut format = StructFormat::new(&arguments, &text);
    let (mut out, mut at) = (Vec::new(), 1);
    while let Some((option, size)) = format.next()? {
        out.resize(out.len() + format.padding(out.len(), option, size), 0);
        at += 1;
        match option {
            b'x' => {
                out.push(0);
                at -= 1;
            }
            b'f' => {
                let single = arguments.number(at)? as f32;
                out.extend_from_slice(&if format.big { single.to_be_bytes() } else { single.to_le_bytes() });
            }
            b'd' => {
                let double = arguments.number(at)?;
                out.extend_from_slice(&if format.big { double.to_be_bytes() } else { double.to_le_bytes() });
            }
            b's' | b'c' => {
                let text = arguments.text(at)?;
                let text = text.as_bytes();
                let len = if size == 0 { text.len() } else { size };
                // It is the next one that is said to be too short.
                let part = text.get(..len).ok_or_else(|| arguments.wrong(at + 1, "string too short"))?;
                crate::state::converts(lua, out.len() + part.len())?;
                out.extend_from_slice(part);
                if option == b's' {
                    out.push(0);
                }
            }
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                put_integer(&mut out, arguments.number(at)?, size, format.big);
            }
            other => {
                format.control(other)?;
                at -= 1;
            }
        }
    }
    Ok(out)
}

/// Reads bytes as a big-endian or little-endian integer, and returns its lowest 64 bits.
fn whole(bytes: &[u8], big: bool) -> u64 {
    let join = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
    if big { bytes.iter().fold(0, join) } else { bytes.iter().rev().fold(0, join) }
}

fn integer(part: &[u8], big: bool, signed: bool) -> f64 {
    let value = whole(part, big);
    if !signed {
        return value as f64;
    }
    // The sign of what is wider than 8 bytes is looked for where the processor's shift ends up.
    let sign = u64::MAX.wrapping_shl((8 * part.len() as u32).wrapping_sub(1));
    (if value & sign == 0 { value } else { value | sign }) as i64 as f64
}

fn unpack(lua: &Lua, values: &MultiValue) -> mlua::Result<MultiValue> {
    let arguments = Arguments { lua, values };
    let (text, data) = (arguments.text(1)?, arguments.text(2)?);
    let (text, data) = (text.as_bytes(), data.as_bytes());
    // A negative one is far behind the end.
    let from = (arguments.int_or(3, 1)? as usize).checked_sub(1);
    let mut at = from.ok_or_else(|| arguments.wrong(3, "offset must be 1 or greater"))?;
    let mut format = StructFormat::new(&arguments, &text);
    let mut found: Vec<Value> = Vec::new();
    let part = |at: usize, size: usize| {
        let part = at.checked_add(size).and_then(|end| data.get(at..end));
        part.ok_or_else(|| arguments.wrong(2, "data string too short"))
    };
    while let Some((option, mut size)) = format.next()? {
        if found.len() == RETURNED_MAX {
            return format.fail("stack overflow (too many results)");
        }
        at = at.saturating_add(format.padding(at, option, size));
        let mut bytes = part(at, size)?;
        match option {
            b'x' => {}
            b's' => {
                let Some(end) = data[at..].iter().position(|byte| *byte == 0) else {
                    return format.fail("unfinished string in data");
                };
                found.push(Value::String(lua.create_string(&data[at..at + end])?));
                size = end + 1;
            }
            b'c' => {
                if size == 0 {
                    let said = found.pop().map(|said| lua.coerce_number(said)).transpose()?.flatten();
                    let Some(said) = said else { return format.fail("format 'c0' needs a previous size") };
                    size = to_unsigned(said) as usize;
                    bytes = part(at, size)?;
                }
                found.push(Value::String(lua.create_string(bytes)?));
            }
            b'd' => found.push(Value::Number(f64::from_bits(whole(bytes, format.big)))),
            b'f' => found.push(Value::Number(f64::from(f32::from_bits(whole(bytes, format.big) as u32)))),
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                found.push(Value::Number(integer(bytes, format.big, option.is_ascii_lowercase())));
            }
            other => format.control(other)?,
        }
        at += size;
    }
    found.push(Value::Number(at as f64 + 1.0));
    Ok(MultiValue::from_vec(found))
}

fn size(lua: &Lua, values: &MultiValue) -> mlua::Result<usize> {
    let arguments = Arguments { lua, values };
    let text = arguments.text(1)?;
    let text = text.as_bytes();
    let mut format = StructFormat::new(&arguments, &text);
    let mut total = 0;
    while let Some((option, size)) = format.next()? {
        total += format.padding(total, option, size);
        match option {
            b's' => return Err(arguments.wrong(1, "option 's' has no fixed size")),
            b'c' if size == 0 => return Err(arguments.wrong(1, "option 'c0' has no fixed size")),
            // Letters that are no option pass.
            other if other.is_ascii_alphanumeric() => total += size,
            other => format.control(other)?,
        }
    }
    Ok(total)
}

pub(crate) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let packed = |lua: &Lua, values: MultiValue| lua.create_string(pack(lua, &values)?);
    table.raw_set("pack", lua.create_function(packed)?)?;
    table.raw_set("unpack", lua.create_function(|lua, values: MultiValue| unpack(lua, &values))?)?;
    table.raw_set("size", lua.create_function(|lua, values: MultiValue| size(lua, &values))?)?;
    Ok(table)
}
