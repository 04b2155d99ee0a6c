//! `redis.register_function`, which a library calls while it is loaded.

use crate::fault::RaisedError;
use crate::function::FunctionInfo;
use crate::library::{NAMES, is_name};
use crate::shebang::ScriptFlags;
use crate::state::{RegisteredFunction, ScriptState};
use mlua::{Function, Lua, MultiValue, Table, Value};
use std::rc::Rc;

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
