//! The library `cjson`.

use crate::fault::{Arguments, RaisedError, type_name};
use crate::number::{self, general};
use crate::reply::text;
use crate::state::{ScriptState, state_of};
use mlua::{LightUserData, Lua, MultiValue, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// Tables and arrays deeper than this are refused, whatever a script sets: the stack of a thread has to hold them.
const NESTING_MAX: i32 = 1000;
/// The field of a metatable that makes `cjson.encode` write its table as an array, even an empty one.
const ARRAY_MARK: &str = "__is_cjson_array";

/// The way `cjson` encodes NaN and infinity, which JSON cannot represent: refused, written as they are, or as null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NonFiniteMode {
    Refused,
    Written,
    Null,
}

/// Settings of `cjson` that a script may change. Each script starts with the defaults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CjsonSettings {
    digits: i32,
    sparse_as_object: bool,
    /// An array may have this many places for each value it has, from `sparse_safe` on; 0: any number.
    sparse_ratio: i32,
    sparse_safe: i32,
    encode_invalid: NonFiniteMode,
    decode_invalid: bool,
    encode_nesting: i32,
    decode_nesting: i32,
    keep_buffer: bool,
    /// Decoded arrays get a metatable with `ARRAY_MARK`.
    marks_arrays: bool,
}

impl Default for CjsonSettings {
    fn default() -> CjsonSettings {
        CjsonSettings {
            digits: 14,
            sparse_as_object: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_invalid: NonFiniteMode::Refused,
            decode_invalid: true,
            encode_nesting: NESTING_MAX,
            decode_nesting: NESTING_MAX,
            keep_buffer: true,
            marks_arrays: false,
        }
    }
}

/// Encoder of Lua values as JSON text, for `cjson.encode`.
struct CjsonEncoder<'l> {
    lua: &'l Lua,
    state: Rc<ScriptState>,
    settings: CjsonSettings,
    out: Vec<u8>,
}

impl CjsonEncoder<'_> {
    fn fail<T>(&self, why: &str) -> mlua::Result<T> {
        Err(RaisedError::at_call(self.lua, why).raised())
    }

    fn text(&mut self, text: &[u8]) {
        self.out.push(b'"');
        for &byte in text {
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend_from_slice(&[b'\\', byte]),
                8 => self.out.extend_from_slice(b"\\b"),
                b'\t' => self.out.extend_from_slice(b"\\t"),
                b'\n' => self.out.extend_from_slice(b"\\n"),
                12 => self.out.extend_from_slice(b"\\f"),
                b'\r' => self.out.extend_from_slice(b"\\r"),
                0..32 | 127 => {
                    let digits = [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]);
                    self.out.extend_from_slice(b"\\u00");
                    self.out.extend_from_slice(&digits);
                }
                _ => self.out.push(byte),
            }
        }
        self.out.push(b'"');
    }

    fn number(&mut self, value: f64) -> mlua::Result<()> {
        match self.settings.encode_invalid {
            _ if value.is_finite() => {}
            NonFiniteMode::Refused => return self.fail("Cannot serialise number: must not be NaN or Inf"),
            NonFiniteMode::Null => {
                self.out.extend_from_slice(b"null");
                return Ok(());
            }
            NonFiniteMode::Written if value.is_nan() => {
                self.out.extend_from_slice(b"nan");
                return Ok(());
            }
            NonFiniteMode::Written => {}
        }
        let digits = usize::try_from(self.settings.digits).unwrap_or(1);
        self.out.extend_from_slice(general(value, digits).as_bytes());
        Ok(())
    }

    /// Returns the length of the table as an array; `None` if it is an object.
    fn array_len(&self, table: &Table) -> mlua::Result<Option<i64>> {
        if let Some(metatable) = table.metatable()
            && metatable.raw_get::<bool>(ARRAY_MARK)?
        {
            return Ok(Some(table.raw_len() as i64));
        }
        let (mut max, mut count) = (0i32, 0i64);
        // As a `bool`, a value needs no handle.
        for pair in table.pairs::<Value, bool>() {
            match pair?.0 {
                // What does not fit is the least there is, and so makes an object.
                Value::Integer(key) if key > i64::from(max) => max = i32::try_from(key).unwrap_or(i32::MIN),
                Value::Integer(key) if key > 0 => {}
                _ => return Ok(None),
            }
            count += 1;
        }
        let (ratio, safe) = (i64::from(self.settings.sparse_ratio), i64::from(self.settings.sparse_safe));
        let max = i64::from(max);
        if ratio > 0 && max > count * ratio && max > safe {
            if self.settings.sparse_as_object {
                return Ok(None);
            }
            return self.fail("Cannot serialise table: excessively sparse array");
        }
        Ok(Some(max).filter(|max| *max > 0))
    }

    fn table(&mut self, table: &Table, depth: i32) -> mlua::Result<()> {
        if depth > self.settings.encode_nesting.min(NESTING_MAX) {
            return self.fail(&format!("Cannot serialise, excessive nesting ({depth})"));
        }
        if let Some(len) = self.array_len(table)? {
            self.out.push(b'[');
            for at in 1..=len {
                if at > 1 {
                    self.out.push(b',');
                }
                self.value(&table.raw_get(at)?, depth)?;
            }
            self.out.push(b']');
            return Ok(());
        }
        self.out.push(b'{');
        for (at, pair) in table.pairs::<Value, Value>().enumerate() {
            if at > 0 {
                self.out.push(b',');
            }
            let (key, value) = pair?;
            match &key {
                Value::String(text) => self.text(&text.as_bytes()),
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.number(number::of(&key).unwrap_or_default())?;
                    self.out.push(b'"');
                }
                other => {
                    let what = type_name(Some(other));
                    return self
                        .fail(&format!("Cannot serialise {what}: table key must be a number or string"));
                }
            }
            self.out.push(b':');
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn value(&mut self, value: &Value, depth: i32) -> mlua::Result<()> {
        self.state.converts(self.lua, self.out.len())?;
        match value {
            Value::String(text) => self.text(&text.as_bytes()),
            Value::Integer(_) | Value::Number(_) => self.number(number::of(value).unwrap_or_default())?,
            Value::Boolean(value) => self.out.extend_from_slice(if *value { b"true" } else { b"false" }),
            Value::Table(table) => self.table(table, depth + 1)?,
            Value::Nil => self.out.extend_from_slice(b"null"),
            Value::LightUserData(LightUserData(pointer)) if pointer.is_null() => {
                self.out.extend_from_slice(b"null");
            }
            other => {
                return self
                    .fail(&format!("Cannot serialise {}: type not supported", type_name(Some(other))));
            }
        }
        Ok(())
    }
}

/// A token of the JSON text that `cjson.decode` reads, or the description of an invalid one.
#[derive(Debug, PartialEq)]
enum CjsonToken {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Text(Vec<u8>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Wrong(&'static str),
}

impl CjsonToken {
    fn name(&self) -> &'static str {
        match self {
            CjsonToken::ObjectBegin => "T_OBJ_BEGIN",
            CjsonToken::ObjectEnd => "T_OBJ_END",
            CjsonToken::ArrayBegin => "T_ARR_BEGIN",
            CjsonToken::ArrayEnd => "T_ARR_END",
            CjsonToken::Text(_) => "T_STRING",
            CjsonToken::Number(_) => "T_NUMBER",
            CjsonToken::Boolean(_) => "T_BOOLEAN",
            CjsonToken::Null => "T_NULL",
            CjsonToken::Colon => "T_COLON",
            CjsonToken::Comma => "T_COMMA",
            CjsonToken::End => "T_END",
            CjsonToken::Wrong(why) => why,
        }
    }
}

/// Parser of JSON text into Lua values, for `cjson.decode`.
struct CjsonDecoder<'l> {
    lua: &'l Lua,
    state: Rc<ScriptState>,
    data: &'l [u8],
    at: usize,
    /// Offset of the start of the last token.
    began: usize,
    array_metatable: Option<Table>,
    settings: CjsonSettings,
}

impl CjsonDecoder<'_> {
    fn token(&mut self) -> CjsonToken {
        let rest = &self.data[self.at..];
        self.at += rest.iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
        self.began = self.at;
        let rest = &self.data[self.at..];
        let word = |text: &[u8]| rest.starts_with(text);
        let (token, len) = match rest.first() {
            // A zero ends it, as a text of C.
            None | Some(0) => (CjsonToken::End, 0),
            Some(b'{') => (CjsonToken::ObjectBegin, 1),
            Some(b'}') => (CjsonToken::ObjectEnd, 1),
            Some(b'[') => (CjsonToken::ArrayBegin, 1),
            Some(b']') => (CjsonToken::ArrayEnd, 1),
            Some(b':') => (CjsonToken::Colon, 1),
            Some(b',') => (CjsonToken::Comma, 1),
            Some(b'"') => return self.text(),
            Some(b'-' | b'0'..=b'9') if !self.settings.decode_invalid && is_lax(rest) => {
                (CjsonToken::Wrong("invalid number"), 0)
            }
            Some(b'-' | b'0'..=b'9') => match number(rest) {
                Some((value, len)) => (CjsonToken::Number(value), len),
                None => (CjsonToken::Wrong("invalid number"), 0),
            },
            Some(b't') if word(b"true") => (CjsonToken::Boolean(true), 4),
            Some(b'f') if word(b"false") => (CjsonToken::Boolean(false), 5),
            Some(b'n') if word(b"null") => (CjsonToken::Null, 4),
            Some(b'+' | b'i' | b'I' | b'n' | b'N') if self.settings.decode_invalid && is_lax(rest) => {
                match number(rest) {
                    Some((value, len)) => (CjsonToken::Number(value), len),
                    None => (CjsonToken::Wrong("invalid number"), 0),
                }
            }
            _ => (CjsonToken::Wrong("invalid token"), 0),
        };
        self.at += len;
        token
    }

    fn hex(&self, at: usize) -> Option<u32> {
        let digits = std::str::from_utf8(self.data.get(at..at + 4)?).ok()?;
        u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
    }

    fn text(&mut self) -> CjsonToken {
        self.at += 1;
        let plain = self.data[self.at..].iter().take_while(|byte| !matches!(byte, 0 | b'"' | b'\\')).count();
        let mut text = self.data[self.at..self.at + plain].to_vec();
        self.at += plain;
        loop {
            let byte = self.data.get(self.at).copied().unwrap_or(0);
            // What is wrong is where it begins.
            let began = std::mem::replace(&mut self.began, self.at);
            self.at += 1;
            match byte {
                0 => return CjsonToken::Wrong("unexpected end of string"),
                b'"' => {
                    self.began = began;
                    return CjsonToken::Text(text);
                }
                b'\\' => {
                    if let Err(why) = self.escape(&mut text) {
                        return CjsonToken::Wrong(why);
                    }
                }
                _ => text.push(byte),
            }
            self.began = began;
        }
    }

    /// Decodes the escape sequence after a backslash.
    fn escape(&mut self, text: &mut Vec<u8>) -> Result<(), &'static str> {
        let escaped = self.data.get(self.at).copied().unwrap_or(0);
        self.at += 1;
        text.push(match escaped {
            b'"' | b'\\' | b'/' => escaped,
            b'b' => 8,
            b'f' => 12,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'u' => {
                let unit = self.unicode().ok_or("invalid unicode escape code")?;
                text.extend_from_slice(unit.encode_utf8(&mut [0; 4]).as_bytes());
                return Ok(());
            }
            _ => return Err("invalid escape code"),
        });
        Ok(())
    }

    fn unicode(&mut self) -> Option<char> {
        let first = self.hex(self.at)?;
        self.at += 4;
        if !(0xD800..0xDC00).contains(&first) {
            return char::from_u32(first);
        }
        let second = self.hex(self.at + 2).filter(|_| self.data[self.at..].starts_with(b"\\u"))?;
        self.at += 6;
        let low = second.checked_sub(0xDC00).filter(|low| *low < 0x400)?;
        char::from_u32(0x1_0000 + ((first - 0xD800) << 10) + low)
    }

    fn expected<T>(&self, what: &str, found: &CjsonToken) -> mlua::Result<T> {
        let text = format!("Expected {what} but found {} at character {}", found.name(), self.began + 1);
        Err(RaisedError::at_call(self.lua, &text).raised())
    }

    fn value(&mut self, token: CjsonToken, depth: i32) -> mlua::Result<Value> {
        self.state.converts(self.lua, 0)?;
        if depth >= self.settings.decode_nesting.min(NESTING_MAX)
            && matches!(token, CjsonToken::ObjectBegin | CjsonToken::ArrayBegin)
        {
            let (depth, at) = (depth + 1, self.at);
            let text = format!("Found too many nested data structures ({depth}) at character {at}");
            return Err(RaisedError::at_call(self.lua, &text).raised());
        }
        Ok(match token {
            CjsonToken::Text(text) => Value::String(self.lua.create_string(text)?),
            CjsonToken::Number(value) => Value::Number(value),
            CjsonToken::Boolean(value) => Value::Boolean(value),
            CjsonToken::Null => Value::NULL,
            CjsonToken::ObjectBegin => self.object(depth + 1)?,
            CjsonToken::ArrayBegin => self.array(depth + 1)?,
            other => return self.expected("value", &other),
        })
    }

    fn object(&mut self, depth: i32) -> mlua::Result<Value> {
        let table = self.lua.create_table()?;
        let mut token = self.token();
        if token == CjsonToken::ObjectEnd {
            return Ok(Value::Table(table));
        }
        loop {
            let CjsonToken::Text(key) = token else { return self.expected("object key string", &token) };
            let colon = self.token();
            if colon != CjsonToken::Colon {
                return self.expected("colon", &colon);
            }
            let first = self.token();
            let key = text(self.lua, &key)?;
            table.raw_set(key, self.value(first, depth)?)?;
            match self.token() {
                CjsonToken::ObjectEnd => return Ok(Value::Table(table)),
                CjsonToken::Comma => token = self.token(),
                other => return self.expected("comma or object end", &other),
            }
        }
    }

    fn array(&mut self, depth: i32) -> mlua::Result<Value> {
        let table = self.lua.create_table()?;
        if self.array_metatable.is_some() {
            table.set_metatable(self.array_metatable.clone())?;
        }
        let mut token = self.token();
        if token == CjsonToken::ArrayEnd {
            return Ok(Value::Table(table));
        }
        for at in 1.. {
            table.raw_set(at, self.value(token, depth)?)?;
            match self.token() {
                CjsonToken::ArrayEnd => break,
                CjsonToken::Comma => token = self.token(),
                other => return self.expected("comma or array end", &other),
            }
        }
        Ok(Value::Table(table))
    }
}

/// A number as C's `strtod` takes it, and its length.
fn number(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let negative = if text.first() == Some(&b'-') { -1.0 } else { 1.0 };
    let rest = &text[sign..];
    let word = |word: &[u8]| rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    for (name, value) in [(&b"infinity"[..], f64::INFINITY), (b"inf", f64::INFINITY), (b"nan", f64::NAN)] {
        if word(name) {
            return Some((value.copysign(negative), sign + name.len()));
        }
    }
    if word(b"0x")
        && let Some((value, len)) = hexadecimal(&rest[2..])
    {
        return Some((negative * value, sign + 2 + len));
    }
    let count =
        |from: usize| rest[from.min(rest.len())..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let mut len = count(0);
    if rest.get(len) == Some(&b'.') {
        len += 1 + count(len + 1);
    }
    if matches!(rest.get(len), Some(b'e' | b'E')) {
        let signed = usize::from(matches!(rest.get(len + 1), Some(b'-' | b'+')));
        let digits = count(len + 1 + signed);
        len += if digits > 0 { 1 + signed + digits } else { 0 };
    }
    let value: f64 = std::str::from_utf8(&rest[..len]).ok()?.parse().ok()?;
    Some((negative * value, sign + len))
}

/// Parses the hexadecimal number after `0x`, with optional fraction and binary exponent.
fn hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let digits = |from: usize| text[from..].iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
    let whole = digits(0);
    let fraction = if text.get(whole) == Some(&b'.') { digits(whole + 1) } else { 0 };
    let mut len = whole + if text.get(whole) == Some(&b'.') { 1 + fraction } else { 0 };
    let value = text[..len].iter().filter_map(|byte| char::from(*byte).to_digit(16));
    let mut value =
        value.fold(0.0, |value, digit| value * 16.0 + f64::from(digit)) / 16f64.powi(fraction as i32);
    if matches!(text.get(len), Some(b'p' | b'P')) {
        let signed = usize::from(matches!(text.get(len + 1), Some(b'-' | b'+')));
        let from = len + 1 + signed;
        let count = text.iter().skip(from).take_while(|byte| byte.is_ascii_digit()).count();
        if count > 0 {
            let power: i32 =
                std::str::from_utf8(&text[len + 1..from + count]).ok()?.parse().unwrap_or(i32::MAX);
            value *= 2f64.powi(power);
            len = from + count;
        }
    }
    (whole + fraction > 0).then_some((value, len))
}

/// True if the text starts like a number that C accepts and JSON does not.
fn is_lax(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let word = |word: &[u8]| digits.get(..3).is_some_and(|start| start.eq_ignore_ascii_case(word));
    text.first() == Some(&b'+')
        || matches!(digits, [b'0', b'x' | b'X' | b'0'..=b'9', ..])
        || word(b"inf")
        || word(b"nan")
}

fn decode(lua: &Lua, text: &[u8], settings: CjsonSettings) -> mlua::Result<Value> {
    if matches!(text, [0, _, ..] | [_, 0, ..]) {
        return Err(RaisedError::at_call(lua, "JSON parser does not support UTF-16 or UTF-32").raised());
    }
    let array_metatable =
        settings.marks_arrays.then(|| lua.create_table_from([(ARRAY_MARK, true)])).transpose()?;
    let mut decoder =
        CjsonDecoder { lua, state: state_of(lua), data: text, at: 0, began: 0, array_metatable, settings };
    let first = decoder.token();
    let value = decoder.value(first, 0)?;
    match decoder.token() {
        CjsonToken::End => Ok(value),
        other => decoder.expected("the end", &other),
    }
}

/// A function that changes one `cjson` setting as a script's arguments say, and returns its value afterwards.
type CjsonSetter<T> = fn(&mut CjsonSettings, &Arguments<'_>) -> mlua::Result<T>;

/// Registers a function that returns a setting, and changes it if given an argument.
fn setting<T: mlua::IntoLuaMulti + 'static>(
    lua: &Lua,
    table: &Table,
    name: &str,
    settings: &Rc<Cell<CjsonSettings>>,
    (most, change): (usize, CjsonSetter<T>),
) -> mlua::Result<()> {
    let settings = Rc::clone(settings);
    let function = lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        if values.len() > most {
            return Err(arguments.wrong(most + 1, "found too many arguments"));
        }
        let mut now = settings.get();
        let answer = change(&mut now, &arguments)?;
        settings.set(now);
        Ok(answer)
    })?;
    table.raw_set(name, function)
}

fn flag(arguments: &Arguments<'_>, setting: &mut bool) -> mlua::Result<bool> {
    match arguments.values.front() {
        None | Some(Value::Nil) => {}
        Some(Value::Boolean(value)) => *setting = *value,
        _ => {
            let found = arguments.text(1)?;
            *setting = match &*found.as_bytes() {
                b"on" => true,
                b"off" => false,
                other => {
                    let why = format!("invalid option '{}'", String::from_utf8_lossy(other));
                    return Err(arguments.wrong(1, &why));
                }
            };
        }
    }
    Ok(*setting)
}

fn within(arguments: &Arguments<'_>, at: usize, setting: &mut i32, low: i32, high: i32) -> mlua::Result<i32> {
    let value = arguments.int_or(at, i64::from(*setting))?;
    let value = i32::try_from(value).ok().filter(|value| (low..=high).contains(value));
    let why = || arguments.wrong(at, format!("expected integer between {low} and {high}"));
    *setting = value.ok_or_else(why)?;
    Ok(*setting)
}

fn add_settings(lua: &Lua, table: &Table, settings: &Rc<Cell<CjsonSettings>>) -> mlua::Result<()> {
    let precision =
        |now: &mut CjsonSettings, arguments: &Arguments<'_>| within(arguments, 1, &mut now.digits, 1, 14);
    setting(lua, table, "encode_number_precision", settings, (1, precision))?;
    let sparse = |now: &mut CjsonSettings, arguments: &Arguments<'_>| {
        Ok((
            flag(arguments, &mut now.sparse_as_object)?,
            within(arguments, 2, &mut now.sparse_ratio, 0, i32::MAX)?,
            within(arguments, 3, &mut now.sparse_safe, 0, i32::MAX)?,
        ))
    };
    setting(lua, table, "encode_sparse_array", settings, (3, sparse))?;
    let invalid = |now: &mut CjsonSettings, arguments: &Arguments<'_>| {
        let is_null = |value: &Value| value.as_string().is_some_and(|text| text.as_bytes() == b"null");
        let mut written = now.encode_invalid == NonFiniteMode::Written;
        now.encode_invalid = match arguments.values.front() {
            None | Some(Value::Nil) => now.encode_invalid,
            Some(value) if is_null(value) => NonFiniteMode::Null,
            _ if flag(arguments, &mut written)? => NonFiniteMode::Written,
            _ => NonFiniteMode::Refused,
        };
        match now.encode_invalid {
            NonFiniteMode::Null => Ok(Value::String(arguments.lua.create_string("null")?)),
            other => Ok(Value::Boolean(other == NonFiniteMode::Written)),
        }
    };
    setting(lua, table, "encode_invalid_numbers", settings, (1, invalid))?;
    let depth = |now: &mut CjsonSettings, arguments: &Arguments<'_>| {
        within(arguments, 1, &mut now.encode_nesting, 1, i32::MAX)
    };
    setting(lua, table, "encode_max_depth", settings, (1, depth))?;
    let depth = |now: &mut CjsonSettings, arguments: &Arguments<'_>| {
        within(arguments, 1, &mut now.decode_nesting, 1, i32::MAX)
    };
    setting(lua, table, "decode_max_depth", settings, (1, depth))?;
    let invalid =
        |now: &mut CjsonSettings, arguments: &Arguments<'_>| flag(arguments, &mut now.decode_invalid);
    setting(lua, table, "decode_invalid_numbers", settings, (1, invalid))?;
    let marks = |now: &mut CjsonSettings, arguments: &Arguments<'_>| flag(arguments, &mut now.marks_arrays);
    setting(lua, table, "decode_array_with_array_mt", settings, (1, marks))?;
    // Changes nothing that a script could see.
    let keep = |now: &mut CjsonSettings, arguments: &Arguments<'_>| flag(arguments, &mut now.keep_buffer);
    setting(lua, table, "encode_keep_buffer", settings, (1, keep))
}

pub(crate) fn library(lua: &Lua, settings: &Rc<Cell<CjsonSettings>>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let own = Rc::clone(settings);
    let encode = lua.create_function(move |lua, values: MultiValue| {
        let (Some(value), 1) = (values.front(), values.len()) else {
            return Err(Arguments { lua, values: &values }.wrong(1, "expected 1 argument"));
        };
        let mut encoder =
            CjsonEncoder { lua, state: state_of(lua), settings: own.get(), out: Vec::with_capacity(256) };
        encoder.value(value, 0)?;
        lua.create_string(encoder.out)
    })?;
    table.raw_set("encode", encode)?;
    let own = Rc::clone(settings);
    let decode = lua.create_function(move |lua, values: MultiValue| {
        let arguments = Arguments { lua, values: &values };
        if values.len() != 1 {
            return Err(arguments.wrong(1, "expected 1 argument"));
        }
        let text = arguments.text(1)?;
        let text = text.as_bytes();
        // No byte of JSON becomes more than a table.
        crate::state::building(lua, text.len().saturating_mul(128), || decode(lua, &text, own.get()))
    })?;
    table.raw_set("decode", decode)?;
    add_settings(lua, &table, settings)?;
    // Another one with settings of its own.
    table.raw_set("new", lua.create_function(|lua, _: MultiValue| library(lua, &Rc::default()))?)?;
    table.raw_set("null", Value::NULL)?;
    table.raw_set("_NAME", "cjson")?;
    table.raw_set("_VERSION", "2.1.0")?;
    Ok(table)
}
