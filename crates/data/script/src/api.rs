//! The parts of the Lua API written in Rust: the table `redis` (except command calls), random numbers, and error
//! handling.

use crate::fault::{Arguments, RaisedError};
use crate::number::{self, to_int};
use crate::sha::sha1_hex;
use crate::state::ScriptState;
use crate::{bits, commands, json, msgpack, readonly, register, structs};
use mlua::{Lua, MultiValue, Table, Value};
use std::cell::Cell;
use std::rc::Rc;

/// Exclusive upper bound of the integers behind `math.random`: 2^31 - 1.
const RANDOM_MAX: u64 = 0x7FFF_FFFF;

fn text(value: Option<&Value>) -> Option<Vec<u8>> {
    match value? {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        _ => None,
    }
}

/// Returns an error text as `CODE message`, without a leading `-`. The code is its first word, or ERR if it has only one.
fn error_text(text: &[u8]) -> Vec<u8> {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let code = text.iter().position(|byte| *byte == b' ');
    let (code, rest) = code.map_or((&b"ERR"[..], text), |end| (&text[..end], &text[end + 1..]));
    let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let from = rest.iter().take_while(|byte| is_break(byte)).count();
    let breaks = rest[from..].iter().rev().take_while(|byte| is_break(byte)).count();
    [code, b" ", &rest[from..rest.len() - breaks]].concat()
}

/// Implements `redis.error_reply` and `redis.status_reply`: returns a table with the text in the field `name` (`err` or
/// `ok`).
fn single(lua: &Lua, values: &MultiValue, name: &str) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let Some(text) = text(values.front()).filter(|_| values.len() == 1) else {
        table.raw_set("err", "ERR wrong number or type of arguments")?;
        return Ok(table);
    };
    let text = if name == "ok" { text } else { error_text(&text) };
    table.raw_set(name, lua.create_string(text)?)?;
    Ok(table)
}

fn redis(lua: &Lua, state: &Rc<ScriptState>, version: (&str, u32)) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (name, value) in [
        ("LOG_DEBUG", 0),
        ("LOG_VERBOSE", 1),
        ("LOG_NOTICE", 2),
        ("LOG_WARNING", 3),
        ("REPL_NONE", 0),
        ("REPL_AOF", 1),
        ("REPL_SLAVE", 2),
        ("REPL_REPLICA", 2),
        ("REPL_ALL", 3),
        ("REDIS_VERSION_NUM", version.1),
    ] {
        table.raw_set(name, value)?;
    }
    table.raw_set("REDIS_VERSION", version.0)?;
    let error_reply = |lua: &Lua, values: MultiValue| single(lua, &values, "err");
    table.raw_set("error_reply", lua.create_function(error_reply)?)?;
    let status_reply = |lua: &Lua, values: MultiValue| single(lua, &values, "ok");
    table.raw_set("status_reply", lua.create_function(status_reply)?)?;
    let sha1hex = |lua: &Lua, values: MultiValue| {
        let text = values.front().filter(|_| values.len() == 1).map(|value| lua.coerce_string(value.clone()));
        let Some(text) = text.transpose()? else {
            return Err(RaisedError::general("wrong number of arguments").raised());
        };
        Ok(sha1_hex(&text.map_or_else(Vec::new, |text| text.as_bytes().to_vec())))
    };
    table.raw_set("sha1hex", lua.create_function(sha1hex)?)?;
    let own = Rc::clone(state);
    let setresp = lua.create_function(move |lua, values: MultiValue| {
        if values.len() != 1 {
            return Err(RaisedError::general("redis.setresp() requires one argument.").raised());
        }
        let version = Arguments { lua, values: &values }.number(1).map_or(0, to_int);
        if !(2..=3).contains(&version) {
            return Err(RaisedError::general("RESP version must be 2 or 3.").raised());
        }
        own.resp3.set(version == 3);
        Ok(())
    })?;
    table.raw_set("setresp", setresp)?;
    let set_repl = lua.create_function(|_, values: MultiValue| {
        let flags = values.front().and_then(number::of).map_or(-1, to_int);
        if values.len() != 1 {
            return Err(RaisedError::general("redis.set_repl() requires two arguments.").raised());
        }
        // What a script writes always reaches the replicas and the append-only file: they hold the same.
        if !(0..=3).contains(&flags) {
            let why = "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.";
            return Err(RaisedError::general(why).raised());
        }
        Ok(())
    })?;
    table.raw_set("set_repl", set_repl)?;
    table.raw_set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    commands::add(lua, &table, state)?;
    table.raw_set("breakpoint", lua.create_function(|_, ()| Ok(false))?)?;
    table.raw_set("debug", lua.create_function(|_, _: MultiValue| Ok(()))?)?;
    Ok(table)
}

/// Adds `math.random`: a 48-bit linear congruential generator that gives each run of a script the same numbers, as in
/// Redis.
fn random(lua: &Lua, native: &Table, state: &Rc<ScriptState>) -> mlua::Result<()> {
    let own = Rc::clone(state);
    let random = lua.create_function(move |lua, values: MultiValue| {
        let next = own.random.get().wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) & 0xFFFF_FFFF_FFFF;
        own.random.set(next);
        let share = ((next >> 17) % RANDOM_MAX) as f64 / RANDOM_MAX as f64;
        let bound = |at: usize| values.get(at).and_then(number::of).map(f64::trunc);
        let (low, high) = match (values.len(), bound(0), bound(1)) {
            (0, ..) => return Ok(share),
            (1, Some(high), _) => (1.0, high),
            (2, Some(low), Some(high)) => (low, high),
            _ => return Err(RaisedError::at_call(lua, "wrong number of arguments").raised()),
        };
        if low > high {
            let at = values.len();
            let why = format!("bad argument #{at} to 'random' (interval is empty)");
            return Err(RaisedError::at_call(lua, &why).raised());
        }
        Ok((share * (high - low + 1.0)).floor() + low)
    })?;
    native.raw_set("random", random)?;
    let own = Rc::clone(state);
    let seed = lua.create_function(move |_, seed: Option<f64>| {
        own.random.set((to_int(seed.unwrap_or(0.0)) as u32 as u64) << 16 | 0x330E);
        Ok(())
    })?;
    native.raw_set("randomseed", seed)
}

/// Builds the table of native functions that `prelude.lua` needs.
pub(crate) fn native(
    lua: &Lua,
    state: &Rc<ScriptState>,
    json: &Rc<Cell<json::CjsonSettings>>,
    version: (&str, u32),
) -> mlua::Result<Table> {
    let native = lua.create_table()?;
    native.raw_set("redis", redis(lua, state, version)?)?;
    native.raw_set("cjson", json::library(lua, json)?)?;
    native.raw_set("cmsgpack", msgpack::library(lua)?)?;
    native.raw_set("struct", structs::library(lua)?)?;
    native.raw_set("bit", bits::library(lua)?)?;
    native.raw_set("register_function", register::register(lua, state)?)?;
    random(lua, &native, state)?;
    native.raw_set("lock", readonly::lock(lua)?)?;
    native.raw_set("give", lua.create_function(readonly::give)?)?;
    // What pcall returns of an error.
    let caught = lua.create_function(|lua, value: Value| match &value {
        Value::Error(error) => match RaisedError::of(error) {
            fault @ RaisedError::Ended(_) => Err(fault.raised()),
            fault => Ok(Value::String(lua.create_string(fault.text())?)),
        },
        Value::Table(table) => Ok(match table.get::<Value>("err")? {
            text @ (Value::String(_) | Value::Integer(_) | Value::Number(_)) => text,
            _ => value,
        }),
        _ => Ok(value),
    })?;
    native.raw_set("caught", caught)?;
    // What a handler of xpcall is given.
    let seen = lua.create_function(|lua, value: Value| match &value {
        Value::Error(error) => match RaisedError::of(error) {
            fault @ RaisedError::Ended(_) => Err(fault.raised()),
            RaisedError::Message(text) => Ok(Value::String(lua.create_string(text)?)),
            fault => Ok(Value::Table(fault.as_table(lua)?)),
        },
        _ => Ok(value),
    })?;
    native.raw_set("seen", seen)?;
    let own = Rc::clone(state);
    let failed = lua.create_function(move |lua, value: Value| {
        own.fail(lua, &RaisedError::of_value(&value));
        if crate::fault::is_counted(&value) {
            own.host.borrow(|host| host.note_error(None));
        }
        Ok(())
    })?;
    native.raw_set("failed", failed)?;
    Ok(native)
}
