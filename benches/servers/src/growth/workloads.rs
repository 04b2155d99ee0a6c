//! Calls of the growth benchmark, for each kind of thing that a server keeps.

use GrowthStep::{Clients, Each, Once, Sample, Wide};
use std::fmt;

/// Number of calls in a `GrowthStep::Sample`.
pub(super) const SAMPLE: u64 = 200;

/// One timed step of the growth benchmark: a command template and how often it is sent. `%` in it stands for the number
/// of a thing, such as a key or a client.
pub(super) enum GrowthStep {
    /// A call for each thing.
    Each(&'static str),
    /// A fixed number of calls, spread over the things.
    Sample(&'static str),
    /// One call, for the thing in the middle.
    Once(&'static str),
    /// One call: its beginning, and its arguments for each thing.
    Wide(&'static str, &'static str),
    /// A new connection for each thing, which sends the call and stays open.
    Clients(&'static str),
}

impl fmt::Display for GrowthStep {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Each(call) => write!(out, "`{}` for each", call.replace('\n', " ")),
            Sample(call) => write!(out, "`{call}` {SAMPLE} times"),
            Once(call) => write!(out, "`{call}`"),
            Wide(call, each) => write!(out, "`{call} {each} ...`"),
            Clients(call) => write!(out, "`{call}` by each"),
        }
    }
}

/// One workload of the growth benchmark: the kind and number of things that it creates, and the steps that run in order
/// on a fresh server.
pub(super) struct GrowthWorkload {
    /// Name of the things, for the table and for `--only`.
    pub(super) things: &'static str,
    /// The smaller number of things.
    pub(super) count: u64,
    pub(super) steps: &'static [GrowthStep],
}

pub(super) const WORKLOADS: &[GrowthWorkload] = &[
    GrowthWorkload {
        things: "keys",
        count: 20_000,
        steps: &[
            Each("SET key:% 1"),
            Sample("GET key:%"),
            Sample("INCR key:%"),
            Sample("MGET key:% none"),
            Sample("EXISTS key:%"),
            Sample("COPY key:% copy:%"),
            Sample("RENAME copy:% other:%"),
            Sample("MOVE other:% 1"),
            Sample("RANDOMKEY"),
            Sample("DBSIZE"),
            Sample("SCAN 0"),
            Each("EXPIRE key:% 1000"),
            Sample("TTL key:%"),
            Sample("PERSIST key:%"),
            Once("KEYS none*"),
            Once("INFO"),
            Once("MEMORY STATS"),
            Once("SWAPDB 0 1"),
            Once("SWAPDB 1 0"),
            Once("FLUSHALL"),
        ],
    },
    GrowthWorkload {
        things: "tagged",
        count: 20_000,
        steps: &[
            Each("SET {a}:% 1"),
            Sample("GET {a}:%"),
            Sample("RENAME {a}:% {a}:other:%"),
            Sample("RANDOMKEY"),
            Sample("SCAN 0"),
            Sample("SET {a}:short:% 1 PX 1"),
            Each("EXPIRE {a}:% 1000"),
            Once("INFO"),
            Once("SWAPDB 0 1"),
            Once("SWAPDB 1 0"),
            Each("DEL {a}:%"),
        ],
    },
    GrowthWorkload {
        things: "databases",
        count: 1500,
        steps: &[
            Each("SET key:% 1 EX 1000"),
            Each("MOVE key:% %"),
            Sample("SET key 1"),
            Sample("SWAPDB % 1"),
            Sample("DBSIZE"),
            Sample("RANDOMKEY"),
            Sample("SCAN 0"),
            Once("INFO"),
            Once("MEMORY STATS"),
            Sample("FLUSHDB"),
            Once("FLUSHALL"),
        ],
    },
    GrowthWorkload {
        things: "arguments",
        count: 3000,
        steps: &[
            Wide("MSET", "key:% 1"),
            Wide("MGET", "key:%"),
            Wide("WATCH", "key:%"),
            Once("UNWATCH"),
            Wide("PFADD counter", "m%"),
            Wide("DEL", "key:%"),
            Wide("SUNION", "key:%"),
            Wide("ZUNION %", "key:%"),
            Wide("HSET hash", "f% v"),
            Wide("HMGET hash", "f%"),
            Wide("HDEL hash", "f%"),
            Wide("SADD set", "%"),
            Wide("ZADD zset", "% m%"),
            Wide("XADD stream *", "f% v"),
            Once("MULTI"),
            Each("INCR key:%"),
            Once("EXEC"),
        ],
    },
    GrowthWorkload {
        things: "appends",
        count: 20_000,
        steps: &[
            Each("APPEND text 0123456789"),
            Sample("SETRANGE text % x"),
            Sample("GETRANGE text % %"),
            Sample("SETBIT text % 1"),
            Sample("BITFIELD text INCRBY u8 % 1"),
            Sample("STRLEN text"),
            Once("BITCOUNT text"),
            Once("BITOP NOT other text"),
        ],
    },
    GrowthWorkload {
        things: "elements",
        count: 20_000,
        steps: &[
            Each("RPUSH list e%"),
            Sample("LPUSH list first"),
            Sample("LPOP list"),
            Sample("LMOVE list list LEFT RIGHT"),
            Sample("LINDEX list %"),
            Sample("LSET list % x"),
            Sample("LRANGE list -10 -1"),
            Sample("LTRIM list 1 -1"),
            Sample("SORT list BY nosort LIMIT 0 10"),
            Sample("MEMORY USAGE list"),
            Once("LPOS list none"),
            Once("LINSERT list BEFORE none x"),
            Once("LREM list 0 x"),
            Once("SORT list ALPHA LIMIT 0 10"),
            Once("COPY list copy"),
            Once("LPOP list %"),
            Once("DEL copy"),
        ],
    },
    GrowthWorkload {
        things: "fields",
        count: 20_000,
        steps: &[
            Each("HSET hash f% 1"),
            Sample("HGET hash f%"),
            Sample("HINCRBY hash f% 1"),
            Sample("HRANDFIELD hash 5"),
            Sample("HSCAN hash 0"),
            Sample("MEMORY USAGE hash"),
            Once("HGETALL hash"),
            Once("COPY hash copy"),
            Each("HDEL hash f%"),
            Once("DEL copy"),
        ],
    },
    GrowthWorkload {
        things: "members",
        count: 20_000,
        steps: &[
            Each("SADD set m%"),
            Once("SADD small m1 x"),
            Sample("SISMEMBER set m%"),
            Sample("SRANDMEMBER set 5"),
            Sample("SSCAN set 0"),
            Sample("SINTER set small"),
            Sample("SDIFF small set"),
            Sample("SINTERCARD 2 set set LIMIT 5"),
            Sample("SMOVE set other m%"),
            Sample("MEMORY USAGE set"),
            Once("SMEMBERS set"),
            Once("SUNIONSTORE copy set small"),
            Each("SPOP set"),
            Once("DEL copy"),
        ],
    },
    GrowthWorkload {
        things: "scores",
        count: 20_000,
        steps: &[
            Each("ZADD zset % m%"),
            Once("ZADD small 1 m1"),
            Sample("ZINCRBY zset 5 m%"),
            Sample("ZRANK zset m%"),
            Sample("ZCOUNT zset 0 %"),
            Sample("ZRANGE zset % %"),
            Sample("ZRANGE zset % +inf BYSCORE LIMIT 0 5"),
            Sample("ZRANDMEMBER zset 5"),
            Sample("ZSCAN zset 0"),
            Sample("ZINTER 2 zset small"),
            Sample("ZDIFF 2 small zset"),
            Sample("ZINTERCARD 2 zset zset LIMIT 5"),
            Sample("GEOSEARCH zset FROMLONLAT 9 9 BYRADIUS 1 km"),
            Sample("ZPOPMIN zset"),
            Sample("ZREM zset m%"),
            Sample("MEMORY USAGE zset"),
            Once("ZUNIONSTORE copy 2 zset small"),
            Once("ZRANGESTORE half zset 0 %"),
            Once("DUMP zset"),
            Once("ZREMRANGEBYRANK zset 0 -1"),
            Once("DEL copy"),
        ],
    },
    GrowthWorkload {
        things: "entries",
        count: 10_000,
        steps: &[
            Each("XADD stream %-1 f v"),
            Sample("XRANGE stream % + COUNT 5"),
            Sample("XREAD COUNT 5 STREAMS stream %"),
            Once("XGROUP CREATE stream group 0"),
            Each("XREADGROUP GROUP group one COUNT 1 STREAMS stream >"),
            Sample("XPENDING stream group"),
            Sample("XPENDING stream group % + 5"),
            Sample("XCLAIM stream group two 0 %-1"),
            Sample("XAUTOCLAIM stream group two 0 % COUNT 5"),
            Sample("XINFO STREAM stream"),
            Sample("XINFO GROUPS stream"),
            Sample("MEMORY USAGE stream"),
            Each("XACK stream group %-1"),
            Sample("XDEL stream %-1"),
            Once("XTRIM stream MAXLEN 0"),
        ],
    },
    GrowthWorkload {
        things: "consumers",
        count: 3000,
        steps: &[
            Once("XGROUP CREATE stream group 0 MKSTREAM"),
            Each("XGROUP CREATECONSUMER stream group c%"),
            Sample("XINFO GROUPS stream"),
            Once("DUMP stream"),
            Each("XGROUP DELCONSUMER stream group c%"),
        ],
    },
    GrowthWorkload {
        things: "groups",
        count: 1000,
        steps: &[
            Each("XGROUP CREATE stream g% 0 MKSTREAM"),
            Sample("XADD stream * f v"),
            Once("DUMP stream"),
            Each("XGROUP DESTROY stream g%"),
        ],
    },
    GrowthWorkload {
        things: "tracked",
        count: 10_000,
        steps: &[Once("HELLO 3"), Once("CLIENT TRACKING ON NOLOOP"), Each("GET key:%"), Each("SET key:% 1")],
    },
    GrowthWorkload {
        things: "channels",
        count: 3000,
        steps: &[
            Once("HELLO 3"),
            Each("SUBSCRIBE c%"),
            Sample("PUBLISH none x"),
            Once("PUBSUB CHANNELS"),
            Each("UNSUBSCRIBE c%"),
            Each("SSUBSCRIBE c%"),
            Each("SUNSUBSCRIBE c%"),
            Each("PSUBSCRIBE c%*"),
            Once("PUBLISH none x"),
            Each("PUNSUBSCRIBE c%*"),
        ],
    },
    GrowthWorkload {
        things: "clients",
        count: 300,
        steps: &[
            Clients("BLPOP queue:% 0"),
            Clients("SUBSCRIBE news"),
            Clients("WATCH key"),
            Sample("PING"),
            Once("INFO"),
            Once("CLIENT LIST"),
            Once("PUBLISH news x"),
            Once("SET key 1"),
            Each("RPUSH queue:% x"),
            Once("CLIENT KILL TYPE pubsub"),
        ],
    },
    GrowthWorkload {
        things: "users",
        count: 1000,
        steps: &[
            Each("ACL SETUSER u% on >p ~k:* +@read"),
            Sample("ACL GETUSER u%"),
            Once("ACL LIST"),
            Each("ACL DELUSER u%"),
        ],
    },
    GrowthWorkload {
        things: "scripts",
        count: 1000,
        steps: &[Each("SCRIPT LOAD 'return %'"), Sample("EVAL 'return %' 0"), Once("SCRIPT FLUSH")],
    },
    GrowthWorkload {
        things: "functions",
        count: 200,
        steps: &[
            Each("FUNCTION LOAD '#!lua name=l%\nredis.register_function([[f%]], function() return 1 end)'"),
            Sample("FCALL f% 0"),
            Once("FUNCTION LIST"),
            Each("FUNCTION DELETE l%"),
        ],
    },
];
