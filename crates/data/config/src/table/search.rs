//! Settings of search indexes.

use super::{Group, Setting, ValueKind, int};

pub(super) const GROUP: Group = Group { title: "Search", rows: ROWS };

const SCORERS: &[&str] = &["auto", "TFIDF", "TFIDF.DOCNORM", "BM25STD", "BM25", "DISMAX", "DOCSCORE"];

// The reasons why settings of Redis's search module have no effect.
const THREADS: &str = "long searches share a pool of threads that follows the number of cores";
const GARBAGE: &str = "indexes need no garbage collector";
const INDEXING: &str = "the scan for a new index paces itself";
const LIMITS: &str = "the [limits of a search](limits.md#search) apply";
const FIXED: &str = "the value is fixed";
const PARTIAL: &str = "a search that cannot finish fails, and never answers in part";
const SHARDS: &str = "searches use the connections and the topology of the cluster";
const LAYOUT: &str = "indexes have a layout of their own, in memory";
const MISSING: &str = "the feature that it configures is missing";

const ROWS: &[Setting] = &[
    Setting::new("search-default-dialect", int(1, 4), "1").about("the default `DIALECT` of a query"),
    Setting::new("search-timeout", int(0, i64::MAX), "0")
        .about("the default `TIMEOUT` of a query, in milliseconds; 0: no limit"),
    Setting::new("search-default-scorer", ValueKind::Choice(SCORERS), "auto")
        .about("the default `SCORER` of a query. With `auto`, it is the default of the Redis version in `announce-version`"),
    number("search-workers", "0", THREADS),
    number("search-threads", "20", THREADS),
    number("search-io-threads", "1", THREADS),
    number("search-min-operation-workers", "4", THREADS),
    number("search-workers-priority-bias-threshold", "1", THREADS),
    flag("search-_free-resource-on-thread", "yes", THREADS),
    flag("search-_fallback-to-main-thread-when-block-client-unavailable", "yes", THREADS),
    flag("search-no-gc", "no", GARBAGE),
    number("search-gc-scan-size", "100", GARBAGE),
    number("search-fork-gc-clean-threshold", "100", GARBAGE),
    number("search-fork-gc-retry-interval", "5", GARBAGE),
    number("search-fork-gc-run-interval", "30", GARBAGE),
    number("search-fork-gc-sleep-before-exit", "0", GARBAGE),
    number("search-bg-index-sleep-gap", "100", INDEXING),
    number("search-bg-index-sleep-duration-us", "1", INDEXING),
    number("search-indexer-yield-every-ops", "1000", INDEXING),
    number("search-_bg-index-mem-pct-thr", "100", INDEXING),
    number("search-_bg-index-oom-pause-time", "0", INDEXING),
    number("search-max-search-results", "1000000", LIMITS),
    number("search-max-aggregate-results", "2147483648", LIMITS),
    number("search-max-aggregate-groups", "1000000", LIMITS),
    number("search-max-prefix-expansions", "200", LIMITS),
    number("search-cursor-max-idle", "300000", LIMITS),
    number("search-index-cursor-limit", "128", LIMITS),
    number("search-_max-foreground-timeout-limit", "60000", LIMITS),
    number("search-min-prefix", "2", FIXED),
    number("search-min-stem-len", "4", FIXED),
    number("search-multi-text-slop", "100", FIXED),
    flag("search-monitor-expiration", "yes", FIXED),
    text("search-on-timeout", "fail", PARTIAL),
    text("search-on-oom", "fail", PARTIAL),
    number("search-conn-per-shard", "0", SHARDS),
    number("search-cursor-reply-threshold", "1", SHARDS),
    number("search-topology-validation-timeout", "30000", SHARDS),
    number("search-_min-trim-delay-ms", "2000", SHARDS),
    number("search-_max-trim-delay-ms", "5000", SHARDS),
    number("search-_trimming-state-check-delay-ms", "100", SHARDS),
    number("search-max-doctablesize", "1000000", LAYOUT),
    flag("search-no-mem-pools", "no", LAYOUT),
    flag("search-partial-indexed-docs", "no", LAYOUT),
    flag("search-raw-docid-encoding", "no", LAYOUT),
    number("search-tiered-hnsw-buffer-limit", "1024", LAYOUT),
    number("search-union-iterator-heap", "20", LAYOUT),
    number("search-vss-max-resize", "0", LAYOUT),
    flag("search-_numeric-compress", "no", LAYOUT),
    number("search-_numeric-ranges-parents", "0", LAYOUT),
    flag("search-_prioritize-intersect-union-children", "no", LAYOUT),
    flag("search-_simulate-in-flex", "no", LAYOUT),
    number("search-disk-buffer-percentage", "20", LAYOUT),
    flag("search-disk-drop-read-cache", "no", LAYOUT),
    number("search-disk-max-open-files", "1024", LAYOUT),
    flag("search-disk-use-direct-reads", "no", LAYOUT),
    number("search-bm25std-tanh-factor", "4", MISSING),
    flag("search-enable-unstable-features", "no", MISSING),
    text("search-ext-load", "", MISSING),
    text("search-friso-ini", "", MISSING),
    number("search-min-phonetic-term-len", "3", MISSING),
    flag("search-_print-profile-clock", "yes", MISSING),
    flag("search-_info-on-zero-indexes", "no", MISSING),
];

const fn number(name: &'static str, default: &'static str, why: &'static str) -> Setting {
    Setting::new(name, int(-1, i64::MAX), default).hidden().no_effect(why)
}

const fn flag(name: &'static str, default: &'static str, why: &'static str) -> Setting {
    Setting::new(name, ValueKind::Bool, default).hidden().no_effect(why)
}

const fn text(name: &'static str, default: &'static str, why: &'static str) -> Setting {
    Setting::new(name, ValueKind::Text, default).hidden().no_effect(why)
}
