//! RDB, the snapshot format: <https://rdb.fnordig.de/file_format.html> and what newer versions added.

mod bulk;
mod compact;
mod extension;
mod indexes;
mod input;
mod output;
mod parts;
mod payload;
mod read_file;
mod read_stream;
mod read_value;
mod restore_call;
mod skip;
mod split;
mod templates;
mod value_aux;
mod write_file;
mod write_part;
mod write_stream;
mod write_value;

pub(crate) use output::score_text;
pub use parts::{Block, Part, RawKey, RawValue};
pub(crate) use payload::dump_without_entries;
pub use payload::{dump, dump_as, dump_functions, in_oldest_version, restore, restore_functions};
pub use read_file::{KeyRecord, Reader, Record};
pub use restore_call::{RestoreCall, RestoreExpiry};
pub use write_file::{KeyInfo, Options, Trailer, Writer, write_select};
pub(crate) use write_stream::outline;

/// The oldest version that can be written.
pub const VERSION_MIN_WRITTEN: u32 = 10;
/// The version written unless told otherwise.
pub const VERSION_DEFAULT: u32 = 11;
/// The newest version of Redis that can be written.
pub const VERSION_MAX: u32 = 12;
/// The version of redis 8.6, which added what idempotent producers have sent. Only payloads are written in it.
const VERSION_PRODUCERS: u32 = 13;
/// The newest version of Redis that can be read: that of redis 8.12.
pub const VERSION_MAX_READ: u32 = 17;
/// The version of Valkey 9.0, which can be read and written. Valkey counts from 80 on since it has a format of its own.
pub const VERSION_VALKEY: u32 = 80;
/// The newest version of Valkey that can be read: that of valkey 9.2.
pub const VERSION_VALKEY_MAX_READ: u32 = 81;

/// True if the bytes begin an RDB file of Redis or Valkey. Six bytes are enough.
pub fn begins(bytes: &[u8]) -> bool {
    bytes.starts_with(b"REDIS") || bytes.starts_with(b"VALKEY")
}

/// The type numbering of an RDB file. Redis and Valkey gave the same numbers to different types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RdbDialect {
    Redis,
    Valkey,
}

impl RdbDialect {
    /// Returns the dialect of a version; `None` if it cannot be read.
    fn of(version: u32) -> Option<RdbDialect> {
        match version {
            1..=VERSION_MAX_READ => Some(RdbDialect::Redis),
            VERSION_VALKEY..=VERSION_VALKEY_MAX_READ => Some(RdbDialect::Valkey),
            _ => None,
        }
    }

    /// Translates a type byte of a file in this dialect to a constant of `kind`.
    fn kind(self, byte: u8) -> u8 {
        match (self, byte) {
            (RdbDialect::Valkey, kind::VALKEY_HASH_TIMED_BYTE) => kind::VALKEY_HASH_TIMED,
            // Valkey has none of these types, but Redoubt writes them into files of its version.
            (RdbDialect::Valkey, 23..) if extension::format_with_byte(byte).is_some() => byte,
            (RdbDialect::Valkey, 23..mark::NOT_EVICTED) | (_, kind::VALKEY_HASH_TIMED) => kind::UNKNOWN,
            (_, byte) => byte,
        }
    }
}

/// Type bytes of the core types and of modules, as in the file.
mod kind {
    pub(super) const STRING: u8 = 0;
    pub(super) const LIST: u8 = 1;
    pub(super) const SET: u8 = 2;
    pub(super) const ZSET_TEXT: u8 = 3;
    pub(super) const HASH: u8 = 4;
    pub(super) const ZSET: u8 = 5;
    pub(super) const MODULE_OLD: u8 = 6;
    pub(super) const MODULE: u8 = 7;
    pub(super) const HASH_ZIPMAP: u8 = 9;
    pub(super) const LIST_ZIPLIST: u8 = 10;
    pub(super) const SET_INTSET: u8 = 11;
    pub(super) const ZSET_ZIPLIST: u8 = 12;
    pub(super) const HASH_ZIPLIST: u8 = 13;
    pub(super) const LIST_OF_ZIPLISTS: u8 = 14;
    pub(super) const STREAM_1: u8 = 15;
    pub(super) const HASH_LISTPACK: u8 = 16;
    pub(super) const ZSET_LISTPACK: u8 = 17;
    pub(super) const LIST_OF_LISTPACKS: u8 = 18;
    pub(super) const STREAM_2: u8 = 19;
    pub(super) const SET_LISTPACK: u8 = 20;
    pub(super) const STREAM_3: u8 = 21;
    /// As `HASH_TIMED`, of a Redis 7.4 release candidate: expiries are absolute.
    pub(super) const HASH_TIMED_OLD: u8 = 22;
    /// As `HASH_TIMED_LISTPACK`, without the least expiry.
    pub(super) const HASH_TIMED_LISTPACK_OLD: u8 = 23;
    pub(super) const HASH_TIMED: u8 = 24;
    pub(super) const HASH_TIMED_LISTPACK: u8 = 25;
    /// Of redis 8.6: as `STREAM_3`, and what idempotent producers have sent.
    pub(super) const STREAM_4: u8 = 26;
    /// Of redis 8.8: as `STREAM_4`, and the entries that no consumer of a group has any more.
    pub(super) const STREAM_5: u8 = 27;
    /// In payloads alone: a hash with the names of its fields before the values.
    pub(super) const HASH_NAMED_LISTPACK: u8 = 29;
    /// Of redis 8.10: values of a hash whose field names are a template's, in a listpack.
    pub(super) const HASH_TEMPLATE_LISTPACK: u8 = 30;
    /// In payloads alone, where it is another way to write `HASH`.
    pub(super) const HASH_NAMED: u8 = 31;
    /// As `HASH_TEMPLATE_LISTPACK`, the values being strings.
    pub(super) const HASH_TEMPLATE: u8 = 32;
    /// A hash of Valkey 9 with an expiry behind each field. Stands for the byte that follows, which is another's in Redis.
    pub(super) const VALKEY_HASH_TIMED: u8 = 200;
    pub(super) const VALKEY_HASH_TIMED_BYTE: u8 = 22;
    /// None that is known.
    pub(super) const UNKNOWN: u8 = 201;

    /// Returns the byte that stands for a type in a file or a payload.
    pub(super) fn byte_of(kind: u8) -> u8 {
        if kind == VALKEY_HASH_TIMED { VALKEY_HASH_TIMED_BYTE } else { kind }
    }
}

/// Marks between values.
mod mark {
    /// Of redis 8.12: the key that follows is never evicted.
    pub(super) const NOT_EVICTED: u8 = 241;
    /// Of redis 8.10: names of fields that hashes share.
    pub(super) const HASH_TEMPLATE: u8 = 242;
    /// Module metadata for the following key.
    pub(super) const KEY_META: u8 = 243;
    /// In a file of Valkey the same byte says which slots were on their way to the server that wrote the file.
    pub(super) const SLOT_IMPORT: u8 = KEY_META;
    pub(super) const SLOT_INFO: u8 = 244;
    pub(super) const FUNCTION: u8 = 245;
    pub(super) const MODULE_AUX: u8 = 247;
    pub(super) const IDLE: u8 = 248;
    pub(super) const FREQUENCY: u8 = 249;
    pub(super) const AUX: u8 = 250;
    pub(super) const RESIZE: u8 = 251;
    pub(super) const EXPIRE_MS: u8 = 252;
    pub(super) const EXPIRE_S: u8 = 253;
    pub(super) const SELECT: u8 = 254;
    pub(super) const END: u8 = 255;
}

/// Name of the field before a stream that says what idempotent producers have sent to it.
const PRODUCERS: &[u8] = b"redoubt-producers";
/// Name of the field before a set that says when members of it expire.
const EXPIRIES: &[u8] = b"redoubt-set-expiries";
/// Name of the field before a key that is never evicted.
const BLESSED: &[u8] = b"redoubt-no-evict";
/// Kinds of quicklist nodes.
const NODE_PLAIN: u64 = 1;
const NODE_PACKED: u64 = 2;
/// From this size on, an element of a list is a node of its own and not in a listpack.
const PLAIN_FROM: usize = 1 << 30;
/// Listpacks of one element whose length Redis and Valkey from 9.1 on write differently, bytes: as a node of its own both read it.
const DISPUTED_BYTES: [usize; 3] = [(1 << 14) + 2, (1 << 21) + 3, (1 << 28) + 4];
/// The greatest expiry of a hash field, as in Redis.
const FIELD_EXPIRY_MAX: u64 = (1 << 48) - 2;
