//! Lua scripts as Redis runs them: the sandbox and what a script finds in it, the conversion of replies in both directions,
//! and the texts of errors. The server hands in what runs commands (`ScriptHost`).
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

#![cfg_attr(not(feature = "lua"), allow(dead_code, reason = "only the interpreter uses it"))]

mod call;
mod declared;
mod function;
mod host;
mod libraries;
mod library;
mod sha;
mod shebang;

#[cfg(not(feature = "lua"))]
mod absent;
#[cfg(feature = "lua")]
mod api;
#[cfg(feature = "lua")]
mod bits;
#[cfg(feature = "lua")]
mod commands;
#[cfg(feature = "lua")]
mod engine;
#[cfg(feature = "lua")]
mod fault;
#[cfg(feature = "lua")]
mod json;
#[cfg(feature = "lua")]
mod msgpack;
#[cfg(feature = "lua")]
mod number;
#[cfg(feature = "lua")]
mod readonly;
#[cfg(feature = "lua")]
mod register;
#[cfg(feature = "lua")]
mod reply;
#[cfg(feature = "lua")]
mod return_value;
#[cfg(feature = "lua")]
mod send;
#[cfg(feature = "lua")]
mod stack;
#[cfg(feature = "lua")]
mod state;
#[cfg(feature = "lua")]
mod structs;

// Its functions are what `mlua` calls.
#[cfg(feature = "lua")]
use redoubt_lua as _;

#[cfg(not(feature = "lua"))]
pub use absent::NoEngine as Engine;
#[cfg(feature = "lua")]
pub use engine::Engine;

pub use call::{ScriptCall, ScriptError};
pub use declared::{ArgumentRole, keeps_to_declared_keys};
pub use function::FunctionInfo;
pub use host::{AbortReason, ScriptHost};
pub use libraries::Libraries;
pub use library::{Library, declared_name, read_name};
pub use sha::sha1_hex;
pub use shebang::{ScriptFlags, read as read_flags};
