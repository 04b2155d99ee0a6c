//! The command table and the data-command handlers: pure functions over a store transaction.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod args;
mod budget;
pub mod context;
pub mod error;
pub mod families;
pub mod fieldsets;
pub mod introspect;
pub mod keys;
mod linked_keys;
mod long_double;
pub mod needs;
pub mod number;
pub mod operation;
pub mod search_call;
mod shard_access;
pub mod spec;
pub mod specs;
pub mod table;
#[cfg(test)]
mod testing;

pub use args::{Args, Cursor};
pub use context::{Context, Deadline, Park, Settings};
pub use error::CommandError;
pub use table::{Command, find, lookup, table};
