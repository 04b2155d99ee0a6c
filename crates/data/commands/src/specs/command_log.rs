//! Rows of the commands on the log of calls that are slow or large.

use super::row::{ALL_NODES, container, server};
use crate::operation::{CommandLogOp, ServerOp};
use crate::spec::{Arg, CommandSpec, Flags};

const FLAGS: Flags = Flags::ADMIN.with(Flags::LOADING).with(Flags::STALE);
const KIND: Arg = Arg::one_of(
    "type",
    &[
        Arg::pure_token("slow", "SLOW"),
        Arg::pure_token("large-request", "LARGE-REQUEST"),
        Arg::pure_token("large-reply", "LARGE-REPLY"),
    ],
);

/// Commands on the log of calls, by name.
pub const COMMAND_LOG: &[CommandSpec] = &[container("commandlog", -2)
    .doc("8.1.0", "Groups the commands about calls that were slow or large.")
    .subcommands(&[
        server("get", 4, ServerOp::CommandLog(CommandLogOp::Get))
            .flags(FLAGS)
            .doc("8.1.0", "Lists the newest entries of one kind.")
            .complexity("O(N), N = entries")
            .args(&[Arg::integer("count"), KIND])
            .tips(&["request_policy:all_nodes", "nondeterministic_output"]),
        CommandSpec::help("commandlog", "Lists the COMMANDLOG subcommands.", "8.1.0"),
        server("len", 3, ServerOp::CommandLog(CommandLogOp::Len))
            .flags(FLAGS)
            .doc("8.1.0", "Counts the entries of one kind.")
            .args(&[KIND])
            .tips(&["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"]),
        server("reset", 3, ServerOp::CommandLog(CommandLogOp::Reset))
            .flags(FLAGS)
            .doc("8.1.0", "Removes the entries of one kind.")
            .complexity("O(N), N = entries")
            .args(&[KIND])
            .tips(ALL_NODES),
    ])];
