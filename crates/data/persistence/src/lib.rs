//! The file formats of Redis, over `std::io`: no files, no clock, no locks. Values go in and out through the public API
//! of the store.

pub mod aof;
mod compat;
pub mod disk;
mod lzf;
mod part_cursor;
pub mod rdb;

pub use part_cursor::PartPlace;
pub use redoubt_store::datatype::{Error, ErrorKind};
