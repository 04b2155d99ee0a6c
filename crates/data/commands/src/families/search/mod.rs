//! Commands on search indexes. <https://redis.io/docs/latest/develop/ai/search-and-query/>
//!
//! In a cluster the node that a client asks sends FT._SHARDREAD or FT._SHARDWRITE to the primaries of all shards, its own among them.

mod access;
pub mod agreement;
pub mod change;
pub mod cursor;
pub mod read;
pub mod suggestions;
pub mod terms;
