//! Rows of the commands on keys that take much time or traffic.

use super::row::{container, server};
use crate::operation::{HotkeysOp, ServerOp};
use crate::spec::{Arg, CommandSpec, Flags};

const FLAGS: Flags = Flags::ADMIN.with(Flags::NOSCRIPT);
const TIPS: &[&str] = &["request_policy:special", "response_policy:special"];

/// HOTKEYS.
pub const HOTKEYS: &[CommandSpec] = &[container("hotkeys", -2)
    .doc("8.6.0", "Groups the commands that look for keys in heavy use.")
    .subcommands(&[
        server("get", 2, ServerOp::Hotkeys(HotkeysOp::Get))
            .flags(FLAGS)
            .doc("8.6.0", "Returns the keys that take the most time or traffic.")
            .complexity("O(N), N = keys answered")
            .tips(TIPS),
        CommandSpec::help("hotkeys", "Lists the HOTKEYS subcommands.", "8.6.0"),
        server("reset", 2, ServerOp::Hotkeys(HotkeysOp::Reset))
            .flags(FLAGS)
            .doc("8.6.0", "Discards the hot keys that were found.")
            .tips(TIPS),
        server("start", -2, ServerOp::Hotkeys(HotkeysOp::Start))
            .flags(FLAGS)
            .doc("8.6.0", "Begins to look for keys in heavy use.")
            .args(&[
                Arg::block(
                    "metrics",
                    &[
                        Arg::integer("count"),
                        Arg::pure_token("cpu", "CPU").optional(),
                        Arg::pure_token("net", "NET").optional(),
                    ],
                )
                .token("METRICS"),
                Arg::integer("k").token("COUNT").optional(),
                Arg::integer("seconds").token("DURATION").optional(),
                Arg::integer("ratio").token("SAMPLE").optional(),
                Arg::block("slots", &[Arg::integer("count"), Arg::integer("slot").multiple()])
                    .token("SLOTS")
                    .optional(),
            ])
            .tips(TIPS),
        server("stop", 2, ServerOp::Hotkeys(HotkeysOp::Stop))
            .flags(FLAGS)
            .doc("8.6.0", "Stops looking for hot keys, and keeps the results.")
            .tips(TIPS),
    ])];
