//! Loads an RDB file into the keyspace, at the start and in a full sync.
//!
//! One thread reads the file and finds where keys end without decoding values. It hands out blocks of bytes, from which one
//! thread per worker decodes and inserts the keys of its own partitions. A record that is longer than a block is decoded by the
//! reading thread as it comes, so no memory is taken for what has not arrived.

mod error;
mod failure;
mod rdb;
mod workers;

pub use error::LoadError;
pub use rdb::{Options, load};
