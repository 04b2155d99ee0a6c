//! Rows of the commands on time series.

use super::row::{KEY, RW_ACCESS_UPDATE, data};
use crate::families::time_series::{add, define, query, read};
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeySpec, Propagate, internal};

const READ: CommandSpec = CommandSpec::reader(Categories::TIMESERIES).with(internal::LINKED_KEYS);
const WRITE_ONE: CommandSpec = CommandSpec::writer(Categories::TIMESERIES);
const WRITE: CommandSpec = WRITE_ONE.with(internal::LINKED_KEYS);
const ADD: CommandSpec = WRITE.propagate(Propagate::Effects);
const REMOVE: CommandSpec = CommandSpec::modifier(Categories::TIMESERIES);
const QUERY_HERE: CommandSpec = CommandSpec::EMPTY
    .categories(Categories::TIMESERIES)
    .flags(Flags::READONLY.with(internal::ALL_PARTITIONS).with(internal::WALKS).with(internal::SEARCHES));
const QUERY: CommandSpec = QUERY_HERE.with(internal::ALL_SHARDS);

const BOTH_KEYS: &[KeySpec] = &[KeySpec::range(RW_ACCESS_UPDATE, 1, 1, 1)];
const SOURCE: Arg = Arg::key("source", 0);
const DESTINATION: Arg = Arg::key("destination", 0);
const TIME: Arg = Arg::string("timestamp");
const VALUE: Arg = Arg::double("value");
const FROM: Arg = Arg::string("from");
const TO: Arg = Arg::string("to");
const OPTIONS: Arg = Arg::string("option").optional().multiple();
const FILTER: Arg = Arg::string("filter").token("FILTER").multiple();
const INCREMENT: &[Arg] = &[KEY, Arg::double("amount"), TIME.token("TIMESTAMP").optional(), OPTIONS];
const GROUP: Arg =
    Arg::block("group", &[Arg::string("label").token("GROUPBY"), Arg::string("reducer").token("REDUCE")])
        .optional();
const BY_CHUNK: &str =
    "O(1) for the newest time, else O(N), N = samples in a chunk and in the buckets of rules";
const BY_SAMPLES: &str = "O(N), N = samples in the range";
const BY_SERIES: &str = "O(N), N = series that match the rarest filter";
const BY_BOTH: &str = "O(N+M), N = series that match the rarest filter, M = their samples in the range";

/// Commands on time series, by name.
pub const TIME_SERIES: &[CommandSpec] = &[
    data("ts._shardread", -5, query::shard_read, QUERY_HERE)
        .with(internal::ONLY_NODES.with(Flags::NOSCRIPT).with(Flags::NO_MULTI))
        .doc("8.0.0", "Runs one shard's part of a query by labels. Nodes use it internally.")
        .complexity(BY_BOTH)
        .args(&[Arg::string("slots"), Arg::integer("db"), Arg::string("call").multiple()])
        .system(),
    data("ts.add", -4, add::add, ADD)
        .doc("8.0.0", "Adds a sample to a time series. Creates the series if needed.")
        .complexity(BY_CHUNK)
        .args(&[KEY, TIME, VALUE, OPTIONS]),
    data("ts.alter", -2, define::alter, WRITE_ONE)
        .doc("8.0.0", "Changes the options or labels of a time series.")
        .complexity("O(N), N = labels")
        .args(&[KEY, OPTIONS]),
    data("ts.create", -2, define::create, WRITE_ONE.fast().propagate(Propagate::Effects))
        .doc("8.0.0", "Creates an empty time series.")
        .complexity("O(N), N = labels")
        .args(&[KEY, OPTIONS]),
    data("ts.createrule", -6, define::create_rule, WRITE.fast())
        .keys(BOTH_KEYS)
        .doc("8.0.0", "Creates a compaction rule, which aggregates one time series into another.")
        .args(&[
            SOURCE,
            DESTINATION,
            Arg::string("aggregator").token("AGGREGATION"),
            Arg::integer("duration"),
            Arg::integer("align").optional(),
        ]),
    data("ts.decrby", -3, |ctx, args, reply| add::increment(-1.0, ctx, args, reply), ADD)
        .doc("8.0.0", "Adds a sample whose value is the newest value minus an amount.")
        .complexity(BY_CHUNK)
        .args(INCREMENT),
    data("ts.del", 4, add::delete, REMOVE.with(internal::LINKED_KEYS))
        .doc("8.0.0", "Deletes the samples in a range of time.")
        .complexity("O(N), N = chunks in the range, and samples in the buckets of rules at its ends")
        .args(&[KEY, FROM, TO]),
    data("ts.deleterule", 3, define::delete_rule, REMOVE.fast())
        .keys(BOTH_KEYS)
        .doc("8.0.0", "Deletes a compaction rule.")
        .args(&[SOURCE, DESTINATION]),
    data("ts.get", -2, read::get, READ.fast())
        .doc("8.0.0", "Returns the newest sample of a time series.")
        .args(&[KEY, Arg::pure_token("latest", "LATEST").optional()]),
    data("ts.incrby", -3, |ctx, args, reply| add::increment(1.0, ctx, args, reply), ADD)
        .doc("8.0.0", "Adds a sample whose value is the newest value plus an amount.")
        .complexity(BY_CHUNK)
        .args(INCREMENT),
    data("ts.info", -2, read::info, READ.fast())
        .doc("8.0.0", "Describes a time series.")
        .args(&[KEY, Arg::pure_token("debug", "DEBUG").optional()]),
    data("ts.madd", -4, add::add_many, ADD)
        .keys(&[KeySpec::range(RW_ACCESS_UPDATE, 1, -1, 3)])
        .doc("8.0.0", "Adds samples to existing time series.")
        .complexity("That of TS.ADD for each sample")
        .args(&[Arg::block("sample", &[KEY, TIME, VALUE]).multiple()]),
    data("ts.mget", -3, query::newest, QUERY)
        .doc("8.0.0", "Returns the newest sample of each time series whose labels match.")
        .complexity(BY_SERIES)
        .args(&[OPTIONS, FILTER]),
    data("ts.mrange", -4, query::range, QUERY)
        .doc("8.0.0", "Returns or aggregates a range of each time series whose labels match.")
        .complexity(BY_BOTH)
        .args(&[FROM, TO, OPTIONS, FILTER, GROUP]),
    data("ts.mrevrange", -4, query::reversed_range, QUERY)
        .doc("8.0.0", "Returns or aggregates a range of each time series whose labels match, newest first.")
        .complexity(BY_BOTH)
        .args(&[FROM, TO, OPTIONS, FILTER, GROUP]),
    data("ts.queryindex", -2, query::keys, QUERY)
        .doc("8.0.0", "Lists the time series whose labels match.")
        .complexity(BY_SERIES)
        .args(&[Arg::string("filter").multiple()]),
    data("ts.range", -4, |ctx, args, reply| read::range(false, ctx, args, reply), READ)
        .doc("8.0.0", "Returns or aggregates the samples in a range of time.")
        .complexity(BY_SAMPLES)
        .args(&[KEY, FROM, TO, OPTIONS]),
    data("ts.revrange", -4, |ctx, args, reply| read::range(true, ctx, args, reply), READ)
        .doc("8.0.0", "Returns or aggregates the samples in a range of time, newest first.")
        .complexity(BY_SAMPLES)
        .args(&[KEY, FROM, TO, OPTIONS]),
];
