//! Rows of the commands on transactions.

use super::row::{KEY, NOSCRIPT_ANY_STATE, engine};
use crate::operation::EngineOp;
use crate::spec::{Categories, CommandSpec, Flags, KeyFlags, KeySpec};

/// Commands on transactions, by name.
pub const TRANSACTION: &[CommandSpec] = &[
    engine("discard", 1, EngineOp::Discard)
        .flags(NOSCRIPT_ANY_STATE.with(Flags::FAST).with(Flags::ALLOW_BUSY))
        .categories(Categories::TRANSACTION)
        .doc("2.0.0", "Discards the queued commands and ends the transaction.")
        .complexity("O(N), N = queued commands"),
    engine("exec", 1, EngineOp::Exec)
        .flags(NOSCRIPT_ANY_STATE.with(Flags::SKIP_SLOWLOG))
        .categories(Categories::TRANSACTION)
        .doc("1.2.0", "Runs the queued commands as one transaction.")
        .complexity("By the queued commands"),
    engine("multi", 1, EngineOp::Multi)
        .flags(NOSCRIPT_ANY_STATE.with(Flags::FAST).with(Flags::ALLOW_BUSY))
        .categories(Categories::TRANSACTION)
        .doc("1.2.0", "Begins a transaction: commands are queued from now on."),
    engine("unwatch", 1, EngineOp::Unwatch)
        .flags(NOSCRIPT_ANY_STATE.with(Flags::FAST).with(Flags::ALLOW_BUSY))
        .categories(Categories::TRANSACTION)
        .doc("2.2.0", "Stops watching all keys."),
    engine("watch", -2, EngineOp::Watch)
        .flags(NOSCRIPT_ANY_STATE.with(Flags::FAST).with(Flags::ALLOW_BUSY))
        .categories(Categories::TRANSACTION)
        .keys(&[KeySpec::range(KeyFlags::RO, 1, -1, 1)])
        .doc("2.2.0", "Watches keys: a change to one of them before EXEC cancels the transaction.")
        .complexity("O(1) per key")
        .args(&[KEY.multiple()]),
];
