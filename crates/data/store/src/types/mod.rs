//! Values: one module per type, pure operations that know nothing of keys or the protocol.

pub mod array;
pub mod bitmap;
mod changed_names;
pub(crate) mod cursor_slot;
mod deadlines;
pub mod hash;
pub mod hyperloglog;
mod index;
pub(crate) mod intset;
pub mod list;
mod numbered;
pub(crate) mod run_map;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub(crate) mod text_cursor;
