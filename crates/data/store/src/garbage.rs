//! Values taken out of the keyspace and not dropped yet, so that dropping can happen elsewhere.

use crate::entry::Collection;
use crate::table::DetachedTable;
use redoubt_datatype::alloc_size::SAMPLES;

/// Values that are out of the keyspace and have yet to be dropped.
pub enum Garbage {
    /// One value.
    Value(RemovedValue),
    /// The tables of a flushed database.
    Tables(FlushedTables),
    /// Anything else that takes long to free, such as search indexes.
    Other(Box<dyn Send>),
}

impl Garbage {
    /// Bytes on the heap, of a value; tables of a whole database are not measured.
    pub fn memory(&self) -> usize {
        match self {
            Garbage::Value(value) => value.0.memory(SAMPLES),
            Garbage::Tables(_) | Garbage::Other(_) => 0,
        }
    }

    /// Number of keys to be freed.
    pub fn objects(&self) -> u64 {
        match self {
            Garbage::Value(_) | Garbage::Other(_) => 1,
            Garbage::Tables(tables) => tables.keys as u64,
        }
    }
}

/// A large collection whose key is gone, held until it is dropped.
pub struct RemovedValue(pub(crate) Collection);

/// The hash tables of a flushed database with the keys still in them, held until they are dropped.
pub struct FlushedTables {
    /// Keys in them.
    pub(crate) keys: usize,
    #[expect(dead_code, reason = "held to be dropped")]
    pub(crate) tables: Vec<DetachedTable>,
}

/// The `lazyfree-lazy-*` flags: which removals leave a large value to `Txn::garbage` instead of dropping it at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lazy {
    /// Those of expired keys (`lazyfree-lazy-expire`).
    pub expire: bool,
    /// Evictions (`lazyfree-lazy-eviction`).
    pub evict: bool,
    /// Values that others take the place of (`lazyfree-lazy-server-del`).
    pub overwrite: bool,
}

impl Lazy {
    /// Returns the command that replicates a removal, so that replicas free the value in the same way.
    pub fn removal(lazy: bool) -> &'static [u8] {
        if lazy { b"UNLINK" } else { b"DEL" }
    }
}
