//! Rows of BLESS.

use super::row::{KEY, RW_UPDATE, container, data};
use crate::families::generic;
use crate::spec::{Arg, Categories, CommandSpec, Doc, Flags, KeyFlags, KeySpec, Propagate, Run, internal};

const FLAG: Arg = Arg::pure_token("no-evict", "NO-EVICT");
const CHANGE: CommandSpec = CommandSpec {
    arity: 4,
    flags: Flags::WRITE.with(Flags::FAST),
    categories: Categories::DANGEROUS,
    keys: &[KeySpec::range(RW_UPDATE, 2, 0, 1)],
    propagate: Propagate::Verbatim,
    ..CommandSpec::EMPTY
};

/// BLESS.
pub const BLESS: &[CommandSpec] = &[container("bless", -2)
    .doc("8.12.0", "Groups the commands that protect keys from eviction.")
    .subcommands(&[
        CommandSpec {
            name: "clear",
            run: Run::Data(generic::bless_clear),
            doc: Doc::new("Lets a key be evicted again.", "8.12.0", "O(1)").args(&[KEY, FLAG]),
            ..CHANGE
        },
        data("get", 3, generic::bless_get, CommandSpec::EMPTY)
            .flags(Flags::READONLY.with(Flags::FAST))
            .categories(Categories::KEYSPACE)
            .keys(&[KeySpec::range(KeyFlags::RO, 2, 0, 1)])
            .doc("8.12.0", "Shows whether a key is protected from eviction.")
            .args(&[KEY]),
        CommandSpec::help("bless", "Lists the BLESS subcommands.", "8.12.0"),
        data("scan", -4, generic::bless_scan, CommandSpec::EMPTY)
            .flags(Flags::READONLY.with(internal::ALL_PARTITIONS).with(internal::WALKS))
            .categories(Categories::KEYSPACE)
            .doc("8.12.0", "Iterates over the protected keys of the database.")
            .complexity("O(1) per call, O(N) for the whole walk, N = keys")
            .args(&[Arg::integer("cursor"), FLAG, Arg::integer("count").token("COUNT").optional()])
            .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"]),
        CommandSpec {
            name: "set",
            flags: CHANGE.flags.with(Flags::DENYOOM),
            run: Run::Data(generic::bless_set),
            doc: Doc::new("Protects a key from eviction.", "8.12.0", "O(1)").args(&[KEY, FLAG]),
            ..CHANGE
        },
    ])];
