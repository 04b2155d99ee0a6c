//! Libraries of functions: what their first line says, and what they register.

use crate::fault::RaisedError;
use crate::function::{FunctionInfo, RegisteredFunction};
use crate::shebang::ScriptFlags;
use crate::state::ScriptState;
use mlua::{Function, Lua, MultiValue, Table, Value};
use std::rc::Rc;

const NAMES: &str = "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";

/// The description of a loaded function library: its name, and the names, descriptions and flags of its functions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Library {
    /// From its first line.
    pub name: String,
    /// In the order of registration.
    pub functions: Vec<FunctionInfo>,
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// The name of a library, and where its code begins.
///
/// # Errors
/// With Redis's texts.
pub fn read_name(code: &[u8]) -> Result<(String, usize), String> {
    let Some(rest) = code.strip_prefix(b"#!") else { return Err("ERR Missing library metadata".into()) };
    let end = rest.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid library metadata")?;
    let line = String::from_utf8_lossy(&rest[..end]);
    let mut words = line.split_ascii_whitespace();
    let engine = words.next().unwrap_or_default();
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("ERR Engine '{engine}' not found"));
    }
    let mut name = None;
    for word in words {
        let Some(value) = word.strip_prefix("name=") else {
            return Err(format!("ERR Invalid metadata value given: {word}"));
        };
        if name.replace(value).is_some() {
            return Err("ERR Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let name = name.ok_or("ERR Library name was not given")?;
    if !is_name(name) {
        return Err(format!("ERR {NAMES}"));
    }
    // The first line stays as an empty one: errors tell lines.
    Ok((name.to_owned(), end + 2))
}

/// Returns an argument as a string, converting a number.
fn text(lua: &Lua, value: &Value, what: &str) -> Result<String, RaisedError> {
    let text = lua.coerce_string(value.clone()).ok().flatten();
    let text = text.ok_or_else(|| RaisedError::general(&format!("{what} must be a string")))?;
    Ok(text.to_string_lossy())
}

fn flags(lua: &Lua, table: &Table) -> Result<ScriptFlags, RaisedError> {
    let mut flags = ScriptFlags { declared: true, ..ScriptFlags::default() };
    for flag in table.sequence_values::<Value>() {
        let flag = flag.map_err(|error| RaisedError::of(&error))?;
        let flag = text(lua, &flag, "").unwrap_or_default().to_ascii_lowercase();
        *match &*flag {
            "no-writes" => &mut flags.no_writes,
            "allow-oom" => &mut flags.allow_oom,
            "allow-stale" => &mut flags.allow_stale,
            "no-cluster" => &mut flags.no_cluster,
            "allow-cross-slot-keys" => &mut flags.allow_cross_slot_keys,
            _ => return Err(RaisedError::general("unknown flag given")),
        } = true;
    }
    Ok(flags)
}

/// Reads the named arguments of `redis.register_function{...}`.
fn named(lua: &Lua, arguments: &Table) -> Result<RegisteredFunction, RaisedError> {
    let general = RaisedError::general;
    let (mut name, mut callback, mut description) = (None, None, None);
    let mut said = ScriptFlags { declared: true, ..ScriptFlags::default() };
    for pair in arguments.pairs::<Value, Value>() {
        let (key, value) = pair.map_err(|error| RaisedError::of(&error))?;
        let key = text(lua, &key, "")
            .map_err(|_| general("named argument key given to redis.register_function is not a string"))?;
        let key = key.to_ascii_lowercase();
        let what = format!("{key} argument given to redis.register_function");
        match (&*key, value) {
            ("function_name", value) => name = Some(text(lua, &value, &what)?),
            ("description", value) => description = Some(text(lua, &value, &what)?),
            ("callback", Value::Function(function)) => callback = Some(function),
            ("callback", _) => return Err(general(&format!("{what} must be a function"))),
            ("flags", Value::Table(table)) => said = flags(lua, &table)?,
            ("flags", _) => {
                return Err(general(
                    "flags argument to redis.register_function must be a table representing function flags",
                ));
            }
            _ => return Err(general("unknown argument given to redis.register_function")),
        }
    }
    let name = name.ok_or_else(|| general("redis.register_function must get a function name argument"))?;
    let callback = callback.ok_or_else(|| general("redis.register_function must get a callback argument"))?;
    Ok(RegisteredFunction { info: FunctionInfo { name, description, flags: said }, callback })
}

/// Reads the arguments of `redis.register_function`.
fn registered(lua: &Lua, values: &MultiValue) -> Result<RegisteredFunction, RaisedError> {
    let general = RaisedError::general;
    let registered = match values.iter().collect::<Vec<_>>()[..] {
        [Value::Table(arguments)] => named(lua, arguments)?,
        [_] => {
            return Err(general(
                "calling redis.register_function with a single argument is only applicable to Lua table (representing \
                 named arguments).",
            ));
        }
        [name, callback] => {
            let name = text(lua, name, "first argument to redis.register_function")?;
            let Value::Function(callback) = callback else {
                return Err(general("second argument to redis.register_function must be a function"));
            };
            let flags = ScriptFlags { declared: true, ..ScriptFlags::default() };
            RegisteredFunction {
                info: FunctionInfo { name, description: None, flags },
                callback: callback.clone(),
            }
        }
        _ => return Err(general("wrong number of arguments to redis.register_function")),
    };
    if !is_name(&registered.info.name) {
        return Err(general(NAMES));
    }
    Ok(registered)
}

/// Creates the Lua function `redis.register_function`.
pub(crate) fn register(lua: &Lua, state: &Rc<ScriptState>) -> mlua::Result<Function> {
    let state = Rc::clone(state);
    lua.create_function(move |lua, values: MultiValue| {
        let mut registering = state.registering.borrow_mut();
        let Some(all) = &mut *registering else {
            let why = "redis.register_function can only be called on FUNCTION LOAD command";
            return Err(RaisedError::general(why).raised());
        };
        let new = registered(lua, &values).map_err(RaisedError::raised)?;
        if all.iter().any(|one| one.info.name == new.info.name) {
            return Err(RaisedError::general("Function already exists in the library").raised());
        }
        all.push(new);
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::read_name;

    #[test]
    fn the_first_line_names_the_library() {
        assert_eq!(read_name(b"#!lua name=my_lib\nreturn 1"), Ok(("my_lib".into(), 17)));
        for wrong in ["", "#!lua name=x", "#!js name=x\n", "#!lua\n", "#!lua name=a-b\n", "#!lua name=\n"] {
            assert!(read_name(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }
}
