//! Rows of the commands on libraries of functions.

use super::row::{ALL_SHARDS, FLUSH_TYPE, UNORDERED, container, engine};
use crate::operation::{EngineOp, FunctionOp};
use crate::spec::{Arg, Categories, CommandSpec, Flags, Propagate, internal};

const CHANGES: Flags = Flags::WRITE.with(internal::ALL_PARTITIONS);

const fn row(name: &'static str, arity: i16, op: FunctionOp, flags: Flags) -> CommandSpec {
    engine(name, arity, EngineOp::Function(op))
        .flags(flags.with(Flags::NOSCRIPT))
        .categories(Categories::SCRIPTING)
}

const CODE: Arg = Arg::string("function-code");

/// FUNCTION and its subcommands.
pub const FUNCTION: &[CommandSpec] = &[container("function", -2)
    .doc("7.0.0", "Groups the commands on libraries of functions.")
    .subcommands(&[
        row("delete", 3, FunctionOp::Delete, CHANGES)
            .doc("7.0.0", "Removes a library.")
            .args(&[Arg::string("library-name")])
            .tips(ALL_SHARDS)
            .propagate(Propagate::Effects),
        row("dump", 2, FunctionOp::Dump, Flags::NONE)
            .doc("7.0.0", "Returns all libraries as a payload for FUNCTION RESTORE.")
            .complexity("O(N), N = libraries"),
        row("flush", -2, FunctionOp::Flush, CHANGES)
            .doc("7.0.0", "Removes all libraries.")
            .complexity("O(N), N = libraries")
            .args(&[FLUSH_TYPE])
            .tips(ALL_SHARDS)
            .propagate(Propagate::Effects),
        CommandSpec::help("function", "Lists the FUNCTION subcommands.", "7.0.0")
            .categories(Categories::SCRIPTING),
        row("kill", 2, FunctionOp::Kill, Flags::ALLOW_BUSY)
            .doc("7.0.0", "Stops a running function, if it has not written anything yet.")
            .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
        row("list", -2, FunctionOp::List, Flags::NONE)
            .doc("7.0.0", "Lists the libraries and their functions.")
            .complexity("O(N), N = functions")
            .args(&[
                Arg::string("library-name-pattern").token("LIBRARYNAME").optional(),
                Arg::pure_token("withcode", "WITHCODE").optional(),
            ])
            .tips(UNORDERED),
        row("load", -3, FunctionOp::Load, CHANGES.with(Flags::DENYOOM))
            .doc("7.0.0", "Adds a library.")
            .args(&[Arg::pure_token("replace", "REPLACE").optional(), CODE])
            .tips(ALL_SHARDS)
            .propagate(Propagate::Effects),
        row("restore", -3, FunctionOp::Restore, CHANGES.with(Flags::DENYOOM))
            .doc("7.0.0", "Adds the libraries of a payload.")
            .complexity("O(N), N = libraries")
            .args(&[
                Arg::string("serialized-value"),
                Arg::one_of(
                    "policy",
                    &[
                        Arg::pure_token("flush", "FLUSH"),
                        Arg::pure_token("append", "APPEND"),
                        Arg::pure_token("replace", "REPLACE"),
                    ],
                )
                .optional(),
            ])
            .tips(ALL_SHARDS)
            .propagate(Propagate::Effects),
        row("stats", 2, FunctionOp::Stats, Flags::ALLOW_BUSY)
            .doc("7.0.0", "Shows the running function, and the numbers of libraries and functions.")
            .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"]),
    ])];
