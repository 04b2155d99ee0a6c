//! Rows of the commands on modules, for tools that ask which there are.

use super::row::{UNORDERED, container, server};
use crate::operation::{ModuleOp, ServerOp};
use crate::spec::{Arg, CommandSpec, Flags};

const ADMIN: Flags = Flags::ADMIN.with(Flags::NOSCRIPT);

/// Modules of Redis whose commands are here, and the versions that they answer like. Client libraries ask for them.
pub const BUILT_IN: &[(&str, i64)] =
    &[("ReJSON", 20803), ("bf", 20802), ("search", 21005), ("timeseries", 11202)];

/// Commands on modules, by name.
pub const MODULE: &[CommandSpec] =
    &[container("module", -2).doc("4.0.0", "Groups the commands about modules.").subcommands(&[
        CommandSpec::help("module", "Lists the MODULE subcommands.", "5.0.0"),
        server("list", 2, ServerOp::Module(ModuleOp::List))
            .flags(ADMIN)
            .doc("4.0.0", "Lists the Redis modules whose commands are built in.")
            .tips(UNORDERED),
        server("load", -3, ServerOp::Module(ModuleOp::Load))
            .flags(ADMIN.with(Flags::NO_ASYNC_LOADING))
            .doc("4.0.0", "Returns an error, because modules cannot be loaded.")
            .args(&[Arg::string("path"), Arg::string("arg").optional().multiple()]),
        server("loadex", -3, ServerOp::Module(ModuleOp::Loadex))
            .flags(ADMIN.with(Flags::NO_ASYNC_LOADING))
            .doc("7.0.0", "Returns an error, because modules cannot be loaded.")
            .args(&[Arg::string("path"), Arg::string("arg").optional().multiple()]),
        server("unload", 3, ServerOp::Module(ModuleOp::Unload))
            .flags(ADMIN.with(Flags::NO_ASYNC_LOADING))
            .doc("4.0.0", "Returns an error, because modules cannot be unloaded.")
            .args(&[Arg::string("name")]),
    ])];
