//! Rows of the commands that run scripts.

use super::row::{ALL_NODES, FLUSH_TYPE, KEY, RO_ACCESS, RW_ACCESS_UPDATE, container, engine};
use crate::operation::{EngineOp, ScriptOp};
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeySpec, internal};

/// A script may hold every partition: inside MULTI nobody knows which.
const EVAL: Flags = Flags::NOSCRIPT
    .with(Flags::STALE)
    .with(Flags::SKIP_MONITOR)
    .with(Flags::NO_MANDATORY_KEYS)
    .with(Flags::MOVABLEKEYS)
    .with(internal::ALL_PARTITIONS);
const WRITES: Flags = EVAL.with(internal::MAY_REPLICATE);
const READS: Flags = EVAL.with(Flags::READONLY);

const fn eval(name: &'static str, op: ScriptOp, flags: Flags, keys: &'static [KeySpec]) -> CommandSpec {
    engine(name, -3, EngineOp::Script(op))
        .flags(flags)
        .categories(Categories::SCRIPTING)
        .keys(keys)
        .complexity("Depends on the script")
}

const fn sub(name: &'static str, arity: i16, op: ScriptOp, flags: Flags) -> CommandSpec {
    engine(name, arity, EngineOp::Script(op))
        .flags(flags.with(Flags::NOSCRIPT))
        .categories(Categories::SCRIPTING)
}

const ANY: KeySpec = KeySpec::keynum(RW_ACCESS_UPDATE, 2);
const READ: KeySpec = KeySpec::keynum(RO_ACCESS, 2);
const ANY_WITH_NOTES: KeySpec =
    ANY.notes("We cannot tell how the keys will be used so we assume the worst, RW and UPDATE");
const READ_WITH_NOTES: KeySpec =
    READ.notes("We cannot tell how the keys will be used so we assume the worst, RO and ACCESS");

const KEYS: Arg = KEY.optional().multiple();
const ARGS: Arg = Arg::string("arg").optional().multiple();
const BY_BODY: &[Arg] = &[Arg::string("script"), Arg::integer("numkeys"), KEYS, ARGS];
const BY_NAME: &[Arg] = &[Arg::string("function"), Arg::integer("numkeys"), KEYS, ARGS];
const BY_HASH: &[Arg] = &[Arg::string("sha1"), Arg::integer("numkeys"), KEYS, ARGS];

/// Commands that run scripts, by name.
pub const SCRIPTING: &[CommandSpec] = &[
    eval("eval", ScriptOp::Eval, WRITES, &[ANY_WITH_NOTES]).doc("2.6.0", "Runs a script.").args(BY_BODY),
    eval("eval_ro", ScriptOp::EvalRo, READS, &[READ_WITH_NOTES])
        .doc("7.0.0", "Runs a read-only script.")
        .args(BY_BODY),
    eval("evalsha", ScriptOp::Evalsha, WRITES, &[ANY])
        .doc("2.6.0", "Runs a cached script, given its SHA1 digest.")
        .args(BY_HASH),
    eval("evalsha_ro", ScriptOp::EvalshaRo, READS, &[READ])
        .doc("7.0.0", "Runs a cached read-only script, given its SHA1 digest.")
        .args(BY_HASH),
    eval("fcall", ScriptOp::Fcall, WRITES, &[ANY_WITH_NOTES])
        .doc("7.0.0", "Calls a function of a library.")
        .args(BY_NAME),
    eval("fcall_ro", ScriptOp::FcallRo, READS, &[READ_WITH_NOTES])
        .doc("7.0.0", "Calls a read-only function.")
        .args(BY_NAME),
    container("script", -2)
        .doc("2.6.0", "Groups the commands about the scripts that the server knows.")
        .subcommands(&[
            sub("debug", 3, ScriptOp::Debug, Flags::NONE)
                .doc("3.2.0", "Accepts only the mode NO, because there is no debugger.")
                .args(&[Arg::one_of(
                    "mode",
                    &[
                        Arg::pure_token("yes", "YES"),
                        Arg::pure_token("sync", "SYNC"),
                        Arg::pure_token("no", "NO"),
                    ],
                )]),
            sub("exists", -3, ScriptOp::Exists, Flags::NONE)
                .doc("2.6.0", "Tells which of these scripts are in the script cache.")
                .complexity("O(N), N = scripts")
                .args(&[Arg::string("sha1").multiple()])
                .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"]),
            sub("flush", -2, ScriptOp::Flush, Flags::NONE)
                .doc("2.6.0", "Empties the script cache.")
                .complexity("O(N), N = scripts")
                .args(&[FLUSH_TYPE.since("6.2.0")])
                .tips(ALL_NODES),
            CommandSpec::help("script", "Lists the SCRIPT subcommands.", "5.0.0")
                .categories(Categories::SCRIPTING),
            sub("kill", 2, ScriptOp::Kill, Flags::ALLOW_BUSY)
                .doc("2.6.0", "Stops a running script, if it has not written anything yet.")
                .tips(&["request_policy:all_shards", "response_policy:one_succeeded"]),
            sub("load", 3, ScriptOp::Load, Flags::STALE)
                .doc("2.6.0", "Adds a script to the script cache, and returns its SHA1 digest.")
                .complexity("O(N), N = bytes")
                .args(&[Arg::string("script")])
                .tips(ALL_NODES),
            sub("show", 3, ScriptOp::Show, Flags::NONE)
                .doc("7.4.0", "Returns the source of a cached script, as in Valkey.")
                .args(&[Arg::string("sha1")]),
        ]),
];
