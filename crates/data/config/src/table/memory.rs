//! Settings: memory, expiry and eviction.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Memory, expiry and eviction", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("maxmemory", memory(0, u64::MAX), "0")
        .about("the memory beyond which keys are evicted or writes are refused; 0: no limit"),
    Setting::new(
        "maxmemory-policy",
        ValueKind::Choice(&[
            "volatile-lru",
            "volatile-lfu",
            "volatile-lrm",
            "volatile-random",
            "volatile-ttl",
            "allkeys-lru",
            "allkeys-lfu",
            "allkeys-lrm",
            "allkeys-random",
            "noeviction",
        ]),
        "noeviction",
    )
    .about("which keys are evicted at `maxmemory`; the volatile policies take only keys with an expiry"),
    Setting::new("maxmemory-per-call", memory(0, I64), "0").about(
        "the [memory that one call may allocate](limits.md#the-memory-of-a-call), including its reply. With 0, the server derives the limit from the data and the free memory",
    ),
    Setting::new("maxmemory-samples", int(1, I32), "5")
        .about("how many keys eviction samples for each choice"),
    Setting::new("maxmemory-eviction-tenacity", int(0, 100), "10")
        .no_effect("a command evicts keys until memory is within the limit. If that takes more than 1024 keys, getting near the limit is enough"),
    Setting::new("lfu-log-factor", int(0, I32), "10")
        .about("a higher value makes the access counter of LFU grow more slowly"),
    Setting::new("lfu-decay-time", int(0, I32), "1")
        .about("minutes after which the access counter of an unused key falls by one; 0: never"),
    Setting::new("active-expire-effort", int(1, 10), "1")
        .about("a higher value removes expired keys sooner, with more CPU"),
    Setting::new("lazyfree-lazy-eviction", ValueKind::Bool, "no")
        .about("large evicted values are freed in the background"),
    Setting::new("lazyfree-lazy-expire", ValueKind::Bool, "no")
        .about("large expired values are freed in the background"),
    Setting::new("lazyfree-lazy-server-del", ValueKind::Bool, "no")
        .about("large values that a command replaces are freed in the background"),
    Setting::new("lazyfree-lazy-user-del", ValueKind::Bool, "yes")
        .about("DEL frees large values in the background, as UNLINK does"),
    Setting::new("lazyfree-lazy-user-flush", ValueKind::Bool, "yes")
        .about("FLUSHALL and FLUSHDB without SYNC or ASYNC free in the background"),
    Setting::new("activerehashing", ValueKind::Bool, "yes")
        .no_effect("a large table is rehashed step by step during writes")
        .holds(&["no"]),
    Setting::new("activedefrag", ValueKind::Bool, WITH_MAXMEMORY)
        .about("switches [defragmentation](sizing.md#a-cache-and-its-memory) on. If you do not set it, defragmentation is on whenever `maxmemory` is set"),
    Setting::new("active-defrag-ignore-bytes", memory(1, I64), "104857600").about(
        "defragmentation begins only when at least this much memory is wasted, or when the waste takes the process beyond `maxmemory`",
    ),
    Setting::new("active-defrag-threshold-lower", int(0, 1000), "10")
        .about("defragmentation begins only when at least this percentage of memory is wasted"),
    Setting::new("active-defrag-threshold-upper", int(0, 1000), "100")
        .about("the percentage of wasted memory at which defragmentation works hardest"),
    Setting::new("active-defrag-cycle-min", int(1, 99), "1")
        .about("the percent of a core that defragmentation takes at the lower threshold"),
    Setting::new("active-defrag-cycle-max", int(1, 99), "25")
        .about("the percent of a core that defragmentation takes at the upper threshold"),
    Setting::new("active-defrag-max-scan-fields", int(1, i64::MAX), "1000")
        .no_effect("large values are always defragmented in parts"),
    Setting::new("jemalloc-bg-thread", ValueKind::Bool, "yes")
        .about("a thread of the allocator returns free memory to the system"),
    Setting::new("disable-thp", ValueKind::Bool, "no")
        .at_start()
        .about("turns transparent huge pages off for this process"),
    Setting::new("lazyexpire-nested-arbitrary-keys", ValueKind::Bool, "yes")
        .hidden()
        .no_effect("SCAN removes the expired keys that it meets, also in a transaction"),
];
