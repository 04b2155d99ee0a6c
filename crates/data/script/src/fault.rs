//! Errors that propagate through Lua.

use crate::number::{self, general, to_int};
use mlua::{Error, LightUserData, Lua, MultiValue, Table, Value};

/// The field of an error table that says that a command has answered the error, so that it is counted already.
pub(crate) const COUNTED_MARK: &str = "ignore_error_stats_update";

/// An error raised from Rust into Lua, which ends a script or a call in it: an error reply, a message, or an abort.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RaisedError {
    /// An error reply of a command: its text begins with a code.
    Reply(Vec<u8>),
    /// An error reply of an API function that ran no command.
    Refused(Vec<u8>),
    /// A message, as `error` raises one.
    Message(Vec<u8>),
    /// The script has to end, whatever it would catch.
    Ended(&'static str),
}

impl std::fmt::Display for RaisedError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.text()))
    }
}

impl std::error::Error for RaisedError {}

impl RaisedError {
    /// An error reply with the general code.
    pub(crate) fn general(text: &str) -> RaisedError {
        RaisedError::Refused(format!("ERR {text}").into_bytes())
    }

    /// Error for an interpreter that has reached its memory limit.
    pub(crate) const OUT_OF_MEMORY: RaisedError = RaisedError::Ended("ERR not enough memory");

    /// Creates the error of a library function, prefixed with the source and line of its caller.
    pub(crate) fn at_call(lua: &Lua, text: impl AsRef<[u8]>) -> RaisedError {
        let location = lua.inspect_stack(1, |frame| {
            let source = frame.source().short_src?.into_owned();
            Some(format!("{source}:{}: ", frame.current_line()?))
        });
        RaisedError::Message([location.flatten().unwrap_or_default().as_bytes(), text.as_ref()].concat())
    }

    /// Converts to an `mlua` error.
    pub(crate) fn raised(self) -> Error {
        Error::external(self)
    }

    pub(crate) fn text(&self) -> &[u8] {
        match self {
            RaisedError::Reply(text) | RaisedError::Refused(text) | RaisedError::Message(text) => text,
            RaisedError::Ended(text) => text.as_bytes(),
        }
    }

    /// Converts from an `mlua` error.
    pub(crate) fn of(error: &Error) -> RaisedError {
        let mut error = error;
        loop {
            error = match error {
                Error::CallbackError { cause, .. } | Error::WithContext { cause, .. } => cause,
                Error::MemoryError(_) => return RaisedError::OUT_OF_MEMORY,
                Error::RuntimeError(text) => {
                    let text = text.split("\nstack traceback:").next().unwrap_or_default();
                    return RaisedError::Message(text.into());
                }
                other => {
                    return match other.downcast_ref::<RaisedError>() {
                        Some(fault) => fault.clone(),
                        None => RaisedError::Message(other.to_string().into_bytes()),
                    };
                }
            }
        }
    }

    /// Converts from a value that a script has raised.
    pub(crate) fn of_value(value: &Value) -> RaisedError {
        match value {
            Value::Error(error) => RaisedError::of(error),
            Value::Table(table) => match table.get::<Value>("err") {
                Ok(Value::String(text)) => RaisedError::Reply(line(&text.as_bytes())),
                Ok(value) if number::of(&value).is_some() => {
                    RaisedError::Reply(RaisedError::of_value(&value).text().to_vec())
                }
                _ => RaisedError::general("unknown error"),
            },
            Value::String(text) => RaisedError::Message(line(&text.as_bytes())),
            Value::LightUserData(LightUserData(pointer)) if pointer.is_null() => {
                RaisedError::Message(b"userdata: (nil)".to_vec())
            }
            other => RaisedError::Message(match number::of(other) {
                Some(value) => general(value, 14).into_bytes(),
                None => other.to_string().unwrap_or_default().into_bytes(),
            }),
        }
    }

    /// The table that a script sees for an error reply.
    pub(crate) fn as_table(&self, lua: &Lua) -> mlua::Result<Table> {
        let table = lua.create_table()?;
        table.raw_set("err", lua.create_string(self.text())?)?;
        if matches!(self, RaisedError::Reply(_)) {
            table.raw_set(COUNTED_MARK, true)?;
        }
        Ok(table)
    }
}

/// True if a value that a script has raised is the error reply of a command.
pub(crate) fn is_counted(value: &Value) -> bool {
    match value {
        Value::Error(error) => matches!(RaisedError::of(error), RaisedError::Reply(_)),
        Value::Table(table) => table.raw_get(COUNTED_MARK).unwrap_or(false),
        _ => false,
    }
}

/// Makes text fit for a status or error reply: cuts it at the first NUL and replaces line breaks with blanks.
pub(crate) fn line(text: &[u8]) -> Vec<u8> {
    let text = text.iter().take_while(|byte| **byte != 0);
    text.map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect()
}

/// Returns the Lua type name of a value, or "no value".
pub(crate) fn type_name(value: Option<&Value>) -> &'static str {
    match value {
        None => "no value",
        Some(Value::Integer(_)) => "number",
        Some(Value::LightUserData(_) | Value::UserData(_) | Value::Error(_)) => "userdata",
        Some(value) => value.type_name(),
    }
}

/// The arguments that a script passed to a Lua library function written in Rust, numbered from 1 as in Lua's error messages.
pub(crate) struct Arguments<'a> {
    pub(crate) lua: &'a Lua,
    pub(crate) values: &'a MultiValue,
}

impl Arguments<'_> {
    fn get(&self, at: usize) -> Option<&Value> {
        self.values.get(at.wrapping_sub(1))
    }

    /// Creates a "bad argument" error, naming the function as the script called it.
    pub(crate) fn wrong(&self, at: usize, why: impl AsRef<[u8]>) -> Error {
        let called = self.lua.inspect_stack(0, |frame| {
            let names = frame.names();
            (names.name.map(|name| name.into_owned()), names.name_what == Some("method"))
        });
        let (name, is_method) = called.unwrap_or_default();
        let name = name.unwrap_or_else(|| "?".into());
        let what = match at.checked_sub(usize::from(is_method)) {
            Some(0) if is_method => format!("calling '{name}' on bad self ("),
            at => format!("bad argument #{} to '{name}' (", at.unwrap_or_default()),
        };
        RaisedError::at_call(self.lua, [what.as_bytes(), why.as_ref(), b")"].concat()).raised()
    }

    fn expected(&self, at: usize, what: &str) -> Error {
        self.wrong(at, format!("{what} expected, got {}", type_name(self.get(at))))
    }

    /// Returns an argument as a number, converting a numeric string.
    pub(crate) fn number(&self, at: usize) -> mlua::Result<f64> {
        let number = self.get(at).map(|value| self.lua.coerce_number(value.clone())).transpose()?;
        number.flatten().ok_or_else(|| self.expected(at, "number"))
    }

    /// Returns an argument truncated to an integer, or `default` if it is missing or nil.
    pub(crate) fn int_or(&self, at: usize, default: i64) -> mlua::Result<i64> {
        match self.get(at) {
            None | Some(Value::Nil) => Ok(default),
            _ => Ok(to_int(self.number(at)?)),
        }
    }

    /// Returns an argument as a string, converting a number.
    pub(crate) fn text(&self, at: usize) -> mlua::Result<mlua::LuaString> {
        let text = self.get(at).map(|value| self.lua.coerce_string(value.clone())).transpose()?;
        text.flatten().ok_or_else(|| self.expected(at, "string"))
    }
}
