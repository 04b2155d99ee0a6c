//! Lua scripts as Redis runs them: the sandbox and what a script finds in it, the conversion of replies in both directions,
//! and the texts of errors. The server hands in what runs commands (`ScriptHost`).

// Its functions are what `mlua` calls.
use redoubt_lua as _;

mod api;
mod bits;
mod commands;
mod declared;
mod engine;
mod fault;
mod function;
mod host;
mod json;
mod libraries;
mod library;
mod msgpack;
mod number;
mod readonly;
mod reply;
mod return_value;
mod send;
mod sha;
mod shebang;
mod stack;
mod state;
mod structs;

pub use declared::{ArgumentRole, keeps_to_declared_keys};
pub use engine::{Engine, ScriptCall, ScriptError};
pub use function::FunctionInfo;
pub use host::{AbortReason, ScriptHost};
pub use libraries::Libraries;
pub use library::{Library, read_name};
pub use sha::sha1_hex;
pub use shebang::{ScriptFlags, read as read_flags};
