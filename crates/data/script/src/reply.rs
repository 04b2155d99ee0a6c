//! Converts RESP replies to Lua values.

use mlua::{Either, Lua, Table, Value};

/// Returns bytes as a value for a table. `mlua` puts a `str` straight onto Lua's stack, and needs a handle for other bytes.
#[inline]
pub(crate) fn text<'t>(lua: &Lua, bytes: &'t [u8]) -> mlua::Result<Either<&'t str, mlua::LuaString>> {
    const CHECKED_BYTES_MAX: usize = 1024;
    match (bytes.len() <= CHECKED_BYTES_MAX).then(|| str::from_utf8(bytes)) {
        Some(Ok(text)) => Ok(Either::Left(text)),
        _ => lua.create_string(bytes).map(Either::Right),
    }
}

/// Decodes the RESP reply to a script's command into Lua values. These are the server's own replies, which are always
/// complete and well formed.
pub(crate) struct ReplyDecoder<'r> {
    bytes: &'r [u8],
}

impl<'r> ReplyDecoder<'r> {
    pub(crate) fn new(bytes: &'r [u8]) -> ReplyDecoder<'r> {
        ReplyDecoder { bytes }
    }

    fn take(&mut self, len: usize) -> &'r [u8] {
        let (part, rest) = self.bytes.split_at(len.min(self.bytes.len()));
        self.bytes = rest;
        part
    }

    fn line(&mut self) -> &'r [u8] {
        let end = self.bytes.iter().position(|byte| *byte == b'\r').unwrap_or(self.bytes.len());
        let line = self.take(end);
        self.take(2);
        line
    }

    fn number(&mut self) -> i64 {
        let line = self.line();
        let (sign, digits) = line.strip_prefix(b"-").map_or((1, line), |digits| (-1, digits));
        digits.iter().fold(0, |number, digit| number * 10 + sign * i64::from(digit - b'0'))
    }

    fn text(&mut self, len: i64) -> &'r [u8] {
        let text = self.take(usize::try_from(len).unwrap_or(0));
        self.take(2);
        text
    }

    /// Decodes the next RESP reply into a Lua value.
    pub(crate) fn value(&mut self, lua: &Lua) -> mlua::Result<Value> {
        Ok(match self.take(1).first().copied().unwrap_or(b'_') {
            b'+' => named(lua, "ok", text(lua, self.line())?)?,
            b'-' => named(lua, "err", lua.create_string(self.line())?)?,
            b':' => Value::Number(self.number() as f64),
            b'$' => match self.number() {
                -1 => Value::Boolean(false),
                len => Value::String(lua.create_string(self.text(len))?),
            },
            b'*' | b'>' => match self.number() {
                -1 => Value::Boolean(false),
                len => {
                    let table = lua.create_table_with_capacity(usize::try_from(len).unwrap_or(0), 0)?;
                    for at in 1..=len {
                        if self.bytes.starts_with(b"$") && !self.bytes.starts_with(b"$-") {
                            self.take(1);
                            let len = self.number();
                            table.raw_set(at, text(lua, self.text(len))?)?;
                        } else {
                            table.raw_set(at, self.value(lua)?)?;
                        }
                    }
                    Value::Table(table)
                }
            },
            b'%' => {
                let table = lua.create_table()?;
                for _ in 0..self.number() {
                    let key = self.value(lua)?;
                    table.raw_set(key, self.value(lua)?)?;
                }
                named(lua, "map", table)?
            }
            b'~' => {
                let table = lua.create_table()?;
                for _ in 0..self.number() {
                    table.raw_set(self.value(lua)?, true)?;
                }
                named(lua, "set", table)?
            }
            b',' => {
                let text = String::from_utf8_lossy(self.line());
                named(lua, "double", text.parse::<f64>().unwrap_or(f64::NAN))?
            }
            b'#' => Value::Boolean(self.line() == b"t"),
            b'(' => named(lua, "big_number", lua.create_string(self.line())?)?,
            b'=' => {
                let len = self.number();
                let text = self.text(len);
                let (format, text) = text.split_at(text.len().min(4));
                let verbatim: Table = lua.create_table()?;
                verbatim.raw_set("format", lua.create_string(&format[..format.len().min(3)])?)?;
                verbatim.raw_set("string", lua.create_string(text)?)?;
                named(lua, "verbatim_string", verbatim)?
            }
            _ => {
                self.line();
                Value::Nil
            }
        })
    }
}

fn named(lua: &Lua, name: &str, value: impl mlua::IntoLua) -> mlua::Result<Value> {
    let table = lua.create_table_with_capacity(0, 1)?;
    table.raw_set(name, value)?;
    Ok(Value::Table(table))
}
