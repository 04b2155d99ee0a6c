//! Settings: encodings.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;
use redoubt_store::types::stream::Producers;

pub(super) const GROUP: Group = Group { title: "Encodings", rows: ROWS };

const ARRAYS: &str = "arrays have a fixed layout of their own";

const ROWS: &[Setting] = &[
    Setting::new("list-max-listpack-size", int(-I32 - 1, I32), "-2")
        .aliases(&["list-max-ziplist-size"])
        .about("the most elements in a block of a list; -1 to -5: blocks of 4 to 64 KB"),
    Setting::new("list-compress-depth", int(0, I32), "0")
        .no_effect("inner parts of a list are not compressed"),
    Setting::new("hash-max-listpack-entries", int(0, i64::MAX), "512")
        .aliases(&["hash-max-ziplist-entries"])
        .about("the most fields of a hash in the compact encoding"),
    Setting::new("hash-max-listpack-value", memory(0, I64), "64")
        .aliases(&["hash-max-ziplist-value"])
        .about("the longest field or value of a hash in the compact encoding"),
    Setting::new("set-max-intset-entries", int(0, i64::MAX), "512")
        .about("the most members of a set of integers in the encoding `intset`"),
    Setting::new("set-max-listpack-entries", int(0, i64::MAX), "128")
        .about("the most members of any other set in the compact encoding"),
    Setting::new("set-max-listpack-value", int(0, i64::MAX), "64")
        .about("the longest member of a set in the compact encoding, bytes"),
    Setting::new("zset-max-listpack-entries", int(0, i64::MAX), "128")
        .aliases(&["zset-max-ziplist-entries"])
        .about("the most members of a sorted set in the compact encoding"),
    Setting::new("zset-max-listpack-value", memory(0, I64), "64")
        .aliases(&["zset-max-ziplist-value"])
        .about("the longest member of a sorted set in the compact encoding"),
    Setting::new("hll-sparse-max-bytes", memory(0, I64), "3000")
        .about("the size beyond which a HyperLogLog changes to the dense encoding"),
    Setting::new("stream-node-max-bytes", memory(0, I64), "4096")
        .about("the size at which a stream begins a new block; 0: no limit"),
    Setting::new("stream-node-max-entries", int(0, i64::MAX), "100")
        .about("the number of entries at which a stream begins a new block; 0: no limit"),
    Setting::new("locale-collate", ValueKind::Text, "")
        .no_effect("SORT ALPHA compares bytes, whatever the locale"),
    Setting::new("sanitize-dump-payload", ValueKind::Choice(&["no", "yes", "clients"]), "no")
        .no_effect("a payload is always checked in full")
        .holds(&["yes", "clients"]),
    Setting::new("stream-idmp-duration", int(1, Producers::DURATION_MAX_S as i64), "100")
        .about("the default `IDMP-DURATION` in seconds. A stream adopts it when it gets its first idempotent message"),
    Setting::new("stream-idmp-maxsize", int(1, Producers::COUNT_MAX as i64), "100")
        .about("the default `IDMP-MAXSIZE`. A stream adopts it when it gets its first idempotent message"),
    Setting::new("array-slice-size", int(256, 65536), "4096").no_effect(ARRAYS),
    Setting::new("array-sparse-kmax", int(0, 256), "10").no_effect(ARRAYS),
    Setting::new("array-sparse-kmin", int(0, 256), "5").no_effect(ARRAYS),
];
