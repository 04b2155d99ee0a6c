//! Changes of the data that no client asks for: expiry, eviction, defragmentation and indexing.

pub mod defrag;
pub mod eviction;
pub mod expiry;
pub mod foreign_keys;
pub mod indexes;
