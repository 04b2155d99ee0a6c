//! Rows of the commands on the server itself.

use super::generic::{RESTORE, RESTORE_ARGS};
use super::row::{ADMIN_ANY_STATE, ALL_NODES, ANY_STATE, NONDETERMINISTIC, UNORDERED, container, server};
use crate::operation::{CommandOp, ConfigOp, LatencyOp, PersistenceOp, PubsubOp, ServerOp, SlowlogOp};
use crate::spec::{Arg, Categories, CommandSpec, Doc, Flags, internal};

/// A snapshot begins with all partitions locked.
const STARTS_SNAPSHOT: Flags =
    Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::NO_ASYNC_LOADING).with(internal::ALL_PARTITIONS);

/// Commands on the server itself, by name.
pub const SERVER: &[CommandSpec] = &[
    server("bgrewriteaof", 1, ServerOp::Persistence(PersistenceOp::Bgrewriteaof))
        .flags(STARTS_SNAPSHOT)
        .doc("1.0.0", "Rewrites the append-only file in the background."),
    server("bgsave", -1, ServerOp::Persistence(PersistenceOp::Bgsave))
        .flags(STARTS_SNAPSHOT)
        .doc("1.0.0", "Saves the data to a file in the background.")
        .history(&[("3.2.2", "option `SCHEDULE`")])
        .args(&[Arg::one_of(
            "operation",
            &[Arg::pure_token("schedule", "SCHEDULE").since("3.2.2"), Arg::pure_token("cancel", "CANCEL")],
        )
        .optional()]),
    server("command", -1, ServerOp::Command(CommandOp::All))
        .flags(ANY_STATE.with(internal::SENTINEL))
        .categories(Categories::CONNECTION)
        .doc("2.8.13", "Describes all commands.")
        .complexity("O(N), N = commands of the server")
        .tips(UNORDERED)
        .subcommands(&[
            server("count", 2, ServerOp::Command(CommandOp::Count))
                .flags(ANY_STATE)
                .on_sentinel_port()
                .categories(Categories::CONNECTION)
                .doc("2.8.13", "Counts the commands of the server."),
            server("docs", -2, ServerOp::Command(CommandOp::Docs))
                .flags(ANY_STATE)
                .on_sentinel_port()
                .categories(Categories::CONNECTION)
                .doc("7.0.0", "Explains commands: purpose, arguments, history.")
                .complexity("O(N), N = commands asked for")
                .args(&[Arg::string("command-name").optional().multiple()])
                .tips(UNORDERED),
            server("getkeys", -3, ServerOp::Command(CommandOp::Getkeys))
                .flags(ANY_STATE)
                .on_sentinel_port()
                .categories(Categories::CONNECTION)
                .doc("2.8.13", "Tells which arguments of a call are keys.")
                .complexity("O(N), N = words of the call")
                .args(&[Arg::string("command"), Arg::string("arg").optional().multiple()]),
            server("getkeysandflags", -3, ServerOp::Command(CommandOp::Getkeysandflags))
                .flags(ANY_STATE)
                .on_sentinel_port()
                .categories(Categories::CONNECTION)
                .doc("7.0.0", "Tells which arguments of a call are keys, and how they are used.")
                .complexity("O(N), N = words of the call")
                .args(&[Arg::string("command"), Arg::string("arg").optional().multiple()]),
            CommandSpec::help("command", "Lists the COMMAND subcommands.", "5.0.0")
                .on_sentinel_port()
                .categories(Categories::CONNECTION),
            server("info", -2, ServerOp::Command(CommandOp::Info))
                .flags(ANY_STATE)
                .on_sentinel_port()
                .categories(Categories::CONNECTION)
                .doc("2.8.13", "Describes the named commands, or all.")
                .complexity("O(N), N = commands asked for")
                .history(&[("7.0.0", "without names it describes all")])
                .args(&[Arg::string("command-name").optional().multiple()])
                .tips(UNORDERED),
            server("list", -2, ServerOp::Command(CommandOp::List))
                .flags(ANY_STATE)
                .on_sentinel_port()
                .categories(Categories::CONNECTION)
                .doc("7.0.0", "Lists the names of the commands, all or by a filter.")
                .complexity("O(N), N = commands of the server")
                .args(&[Arg::one_of(
                    "filterby",
                    &[
                        Arg::string("module-name").token("MODULE"),
                        Arg::string("category").token("ACLCAT"),
                        Arg::pattern("pattern").token("PATTERN"),
                    ],
                )
                .token("FILTERBY")
                .optional()])
                .tips(UNORDERED),
        ]),
    container("config", -2).doc("2.0.0", "Groups the commands about settings.").subcommands(&[
        server("get", -3, ServerOp::Config(ConfigOp::Get))
            .flags(ADMIN_ANY_STATE)
            .doc("2.0.0", "Returns the settings whose names match.")
            .complexity("O(N), N = patterns given")
            .history(&[("7.0.0", "takes several patterns")])
            .args(&[Arg::string("parameter").multiple()]),
        CommandSpec::help("config", "Lists the CONFIG subcommands.", "5.0.0"),
        server("resetstat", 2, ServerOp::Config(ConfigOp::Resetstat))
            .flags(ADMIN_ANY_STATE)
            .doc("2.0.0", "Sets the statistics back to zero.")
            .tips(ALL_NODES),
        server("rewrite", 2, ServerOp::Config(ConfigOp::Rewrite))
            .flags(ADMIN_ANY_STATE)
            .doc("2.8.0", "Writes the settings in force to the configuration file.")
            .tips(ALL_NODES),
        server("set", -4, ServerOp::Config(ConfigOp::Set))
            .flags(ADMIN_ANY_STATE)
            .doc("2.0.0", "Changes settings while the server runs.")
            .complexity("O(N), N = settings given")
            .history(&[("7.0.0", "takes several settings")])
            .args(&[Arg::block("data", &[Arg::string("parameter"), Arg::string("value")]).multiple()])
            .tips(ALL_NODES),
    ]),
    server("debug", -2, ServerOp::Debug)
        .flags(ADMIN_ANY_STATE.with(internal::ALL_PARTITIONS))
        .doc("1.0.0", "Groups the commands for testing the server.")
        .complexity("By subcommand")
        .system(),
    server("info", -1, ServerOp::Info)
        // Counts keys; inside a transaction that needs its locks.
        .flags(ANY_STATE.with(internal::ALL_PARTITIONS).with(internal::SENTINEL))
        .categories(Categories::DANGEROUS)
        .doc("1.0.0", "Returns facts and statistics about the server.")
        .history(&[("7.0.0", "takes several sections")])
        .args(&[Arg::string("section").optional().multiple()])
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    server("lastsave", 1, ServerOp::Persistence(PersistenceOp::Lastsave))
        .flags(ANY_STATE.with(Flags::FAST))
        .categories(Categories::ADMIN.with(Categories::DANGEROUS))
        .doc("1.0.0", "Tells when the data was last saved.")
        .tips(NONDETERMINISTIC),
    container("latency", -2)
        .doc("2.8.13", "Groups the commands about slow moments of the server.")
        .subcommands(&[
            server("doctor", 2, ServerOp::Latency(LatencyOp::Doctor))
                .flags(ADMIN_ANY_STATE)
                .doc("2.8.13", "Returns a readable analysis of the latency events.")
                .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
            server("graph", 3, ServerOp::Latency(LatencyOp::Graph))
                .flags(ADMIN_ANY_STATE)
                .doc("2.8.13", "Draws the samples of a latency event.")
                .args(&[Arg::string("event")])
                .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
            CommandSpec::help("latency", "Lists the LATENCY subcommands.", "2.8.13"),
            server("histogram", -2, ServerOp::Latency(LatencyOp::Histogram))
                .flags(ADMIN_ANY_STATE)
                .doc("7.0.0", "Returns how long calls of commands took, as histograms.")
                .complexity("O(N), N = commands with calls")
                .args(&[Arg::string("command").optional().multiple()])
                .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
            server("history", 3, ServerOp::Latency(LatencyOp::History))
                .flags(ADMIN_ANY_STATE)
                .doc("2.8.13", "Returns the samples of a latency event.")
                .args(&[Arg::string("event")])
                .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
            server("latest", 2, ServerOp::Latency(LatencyOp::Latest))
                .flags(ADMIN_ANY_STATE)
                .doc("2.8.13", "Returns the newest sample of each latency event.")
                .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"]),
            server("reset", -2, ServerOp::Latency(LatencyOp::Reset))
                .flags(ADMIN_ANY_STATE)
                .doc("2.8.13", "Discards the samples of latency events.")
                .args(&[Arg::string("event").optional().multiple()])
                .tips(&["request_policy:all_nodes", "response_policy:agg_sum"]),
        ]),
    server("lolwut", -1, ServerOp::Lolwut)
        .flags(Flags::READONLY.with(Flags::FAST))
        .doc("5.0.0", "Shows a small piece of art and the version.")
        .complexity("")
        .args(&[Arg::integer("version").token("VERSION").optional()]),
    server("monitor", 1, ServerOp::Pubsub(PubsubOp::Monitor))
        .flags(ADMIN_ANY_STATE)
        .doc("1.0.0", "Streams every command that the server runs."),
    CommandSpec {
        name: "restore-asking",
        flags: RESTORE.flags.with(Flags::ASKING),
        doc: Doc::new(
            "Runs RESTORE in a slot that is being imported, without a preceding ASKING.",
            "3.0.0",
            "as RESTORE",
        )
        .history(&[
            ("3.0.0", "option `REPLACE`"),
            ("5.0.0", "option `ABSTTL`"),
            ("5.0.0", "options `IDLETIME` and `FREQ`"),
        ])
        .args(RESTORE_ARGS)
        .system(),
        ..RESTORE
    },
    server("save", 1, ServerOp::Persistence(PersistenceOp::Save))
        .flags(Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::NO_ASYNC_LOADING).with(Flags::NO_MULTI))
        .doc("1.0.0", "Saves the data to a file, and replies when that is done.")
        .complexity("O(N), N = keys"),
    server("shutdown", -1, ServerOp::Persistence(PersistenceOp::Shutdown))
        .flags(ADMIN_ANY_STATE.with(Flags::NO_MULTI).with(Flags::ALLOW_BUSY))
        .doc("1.0.0", "Stops the server, with or without saving the data.")
        .complexity("O(N) when saving, N = keys; else O(1)")
        .history(&[("7.0.0", "options `NOW`, `FORCE` and `ABORT`")])
        .args(&[
            Arg::one_of(
                "save-selector",
                &[Arg::pure_token("nosave", "NOSAVE"), Arg::pure_token("save", "SAVE")],
            )
            .optional(),
            Arg::pure_token("now", "NOW").optional().since("7.0.0"),
            Arg::pure_token("force", "FORCE").optional().since("7.0.0"),
            Arg::pure_token("abort", "ABORT").optional().since("7.0.0"),
            Arg::pure_token("safe", "SAFE").optional(),
            Arg::pure_token("failover", "FAILOVER").optional(),
        ]),
    container("slowlog", -2).doc("2.2.12", "Groups the commands about the log of slow calls.").subcommands(
        &[
            server("get", -2, ServerOp::Slowlog(SlowlogOp::Get))
                .flags(Flags::ADMIN.with(Flags::LOADING).with(Flags::STALE))
                .doc("2.2.12", "Returns entries of the slow log.")
                .complexity("O(N), N = entries answered")
                .history(&[("4.0.0", "tells the client's address and name")])
                .args(&[Arg::integer("count").optional()])
                .tips(&["request_policy:all_nodes", "nondeterministic_output"]),
            CommandSpec::help("slowlog", "Lists the SLOWLOG subcommands.", "6.2.0"),
            server("len", 2, ServerOp::Slowlog(SlowlogOp::Len))
                .flags(Flags::ADMIN.with(Flags::LOADING).with(Flags::STALE))
                .doc("2.2.12", "Counts the entries of the slow log.")
                .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"]),
            server("reset", 2, ServerOp::Slowlog(SlowlogOp::Reset))
                .flags(Flags::ADMIN.with(Flags::LOADING).with(Flags::STALE))
                .doc("2.2.12", "Empties the slow log.")
                .complexity("O(N), N = entries")
                .tips(ALL_NODES),
        ],
    ),
    server("time", 1, ServerOp::Time)
        .flags(ANY_STATE.with(Flags::FAST))
        .doc("2.6.0", "Returns the current time.")
        .tips(NONDETERMINISTIC),
];
