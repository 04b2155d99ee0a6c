//! Rows of the commands on whole databases, and on memory.

use super::row::{ALL_SHARDS, KEY, container, data, server};
use crate::families::generic;
use crate::operation::{MemoryOp, ServerOp};
use crate::spec::{Arg, Categories, CommandSpec, DatabaseUse, Flags, KeyFlags, KeySpec, Propagate, internal};

const FLUSH_TYPE: &[Arg] = &[Arg::one_of(
    "flush-type",
    &[Arg::pure_token("async", "ASYNC").since("4.0.0"), Arg::pure_token("sync", "SYNC").since("6.2.0")],
)
.optional()];

/// Commands on whole databases, and on memory, by name.
pub const SERVER_KEYS: &[CommandSpec] = &[
    data("dbsize", 1, generic::dbsize, CommandSpec::EMPTY)
        .flags(Flags::READONLY.with(Flags::FAST).with(internal::ALL_PARTITIONS))
        .categories(Categories::KEYSPACE)
        .doc("1.0.0", "Counts the keys of the database.")
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"]),
    data("flushall", -1, generic::flushall, CommandSpec::EMPTY)
        .flags(Flags::WRITE.with(internal::ALL_PARTITIONS))
        .categories(Categories::KEYSPACE.with(Categories::DANGEROUS))
        .propagate(Propagate::Verbatim)
        .databases(DatabaseUse::All)
        .doc("1.0.0", "Removes all keys of all databases.")
        .complexity("O(N), N = keys")
        .history(&[("4.0.0", "option `ASYNC`"), ("6.2.0", "option `SYNC`")])
        .args(FLUSH_TYPE)
        .tips(ALL_SHARDS),
    data("flushdb", -1, generic::flushdb, CommandSpec::EMPTY)
        .flags(Flags::WRITE.with(internal::ALL_PARTITIONS))
        .categories(Categories::KEYSPACE.with(Categories::DANGEROUS))
        .propagate(Propagate::Verbatim)
        .doc("1.0.0", "Removes all keys of the database.")
        .complexity("O(N), N = keys of the database")
        .history(&[("4.0.0", "option `ASYNC`"), ("6.2.0", "option `SYNC`")])
        .args(FLUSH_TYPE)
        .tips(ALL_SHARDS),
    container("memory", -2).doc("4.0.0", "Groups the commands about memory.").subcommands(&[
        server("doctor", 2, ServerOp::Memory(MemoryOp::Doctor))
            .flags(internal::ALL_PARTITIONS)
            .doc("4.0.0", "Returns a readable analysis of the server's use of memory.")
            .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
        CommandSpec::help("memory", "Lists the MEMORY subcommands.", "4.0.0"),
        server("malloc-stats", 2, ServerOp::Memory(MemoryOp::MallocStats))
            .doc("4.0.0", "Returns the statistics of the allocator.")
            .complexity("By the allocator; may be slow")
            .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
        server("purge", 2, ServerOp::Memory(MemoryOp::Purge))
            .doc("4.0.0", "Asks the allocator to give memory back.")
            .complexity("By the allocator; may be slow")
            .tips(ALL_SHARDS),
        server("stats", 2, ServerOp::Memory(MemoryOp::Stats))
            .flags(internal::ALL_PARTITIONS)
            .doc("4.0.0", "Returns details of the server's use of memory.")
            .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
        data("usage", -3, generic::memory_usage, CommandSpec::EMPTY)
            .flags(Flags::READONLY)
            .keys(&[KeySpec::range(KeyFlags::RO, 2, 0, 1)])
            .doc("4.0.0", "Estimates how many bytes a key and its value take.")
            .complexity("O(N), N = samples")
            .args(&[KEY, Arg::integer("count").token("SAMPLES").optional()]),
    ]),
    data("swapdb", 3, generic::swapdb, CommandSpec::EMPTY)
        .flags(Flags::WRITE.with(Flags::FAST).with(internal::ALL_PARTITIONS))
        .categories(Categories::KEYSPACE.with(Categories::DANGEROUS))
        .propagate(Propagate::Verbatim)
        .databases(DatabaseUse::Named(&[1, 2]))
        .doc("4.0.0", "Exchanges the contents of two databases.")
        .complexity("O(N), N = clients that watch or wait for keys of the two")
        .args(&[Arg::integer("index1"), Arg::integer("index2")]),
];
