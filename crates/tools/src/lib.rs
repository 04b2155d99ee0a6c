//! The commands of `redoubt-server` that are not the server. They reach servers only as clients do.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

mod backup;
pub mod check;
mod cli;
mod connection;
mod demo;
mod encryption;
mod error;
mod files;
mod holdings;
pub mod https;
mod migrate;
mod operations;
pub mod password;
mod probe;
mod progress;
mod status;

pub use cli::{help, is_command, run};
pub use error::ToolError;
