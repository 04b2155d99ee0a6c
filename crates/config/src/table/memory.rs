//! Settings: memory, expiry and eviction.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Memory, expiry and eviction", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("maxmemory", memory(0, u64::MAX), "0"),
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
    ),
    Setting::new("maxmemory-samples", int(1, I32), "5"),
    Setting::new("maxmemory-eviction-tenacity", int(0, 100), "10")
        .no_effect("a command evicts until memory is within its limit, or 1024 keys are gone"),
    Setting::new("lfu-log-factor", int(0, I32), "10"),
    Setting::new("lfu-decay-time", int(0, I32), "1"),
    Setting::new("active-expire-effort", int(1, 10), "1"),
    Setting::new("lazyfree-lazy-eviction", ValueKind::Bool, "no"),
    Setting::new("lazyfree-lazy-expire", ValueKind::Bool, "no"),
    Setting::new("lazyfree-lazy-server-del", ValueKind::Bool, "no"),
    Setting::new("lazyfree-lazy-user-del", ValueKind::Bool, "yes"),
    Setting::new("lazyfree-lazy-user-flush", ValueKind::Bool, "yes"),
    Setting::new("activerehashing", ValueKind::Bool, "yes")
        .no_effect("tables are small (one per hash slot), so a resize never needs a background task")
        .holds(&["no"]),
    Setting::new("activedefrag", ValueKind::Bool, "no").no_effect(DEFRAG),
    Setting::new("active-defrag-ignore-bytes", memory(1, I64), "104857600").no_effect(DEFRAG),
    Setting::new("active-defrag-threshold-lower", int(0, 1000), "10").no_effect(DEFRAG),
    Setting::new("active-defrag-threshold-upper", int(0, 1000), "100").no_effect(DEFRAG),
    Setting::new("active-defrag-cycle-min", int(1, 99), "1").no_effect(DEFRAG),
    Setting::new("active-defrag-cycle-max", int(1, 99), "25").no_effect(DEFRAG),
    Setting::new("active-defrag-max-scan-fields", int(1, i64::MAX), "1000").no_effect(DEFRAG),
    Setting::new("jemalloc-bg-thread", ValueKind::Bool, "yes"),
    Setting::new("disable-thp", ValueKind::Bool, "no").at_start(),
];
