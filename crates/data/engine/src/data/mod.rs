//! State that goes with the keyspace: its memory, its loading, and values that wait to be freed.

pub mod garbage;
pub mod loading;
pub mod local_expiries;
pub mod memory;
