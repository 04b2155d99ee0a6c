//! The file formats of Redis, over `std::io`: no files, no clock, no locks. Values go in and out through the public API
//! of the store.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod aof;
pub mod disk;
mod lzf;
mod part_cursor;
pub mod rdb;

pub use part_cursor::PartPlace;
pub use redoubt_store::datatype::{Error, ErrorKind};
