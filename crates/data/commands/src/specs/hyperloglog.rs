//! Rows of the commands on HyperLogLog.

use super::row::{KEY, RO_ACCESS, RW_INSERT, data, key};
use crate::families::hyperloglog;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeyFlags, KeySpec, internal};

const READ: CommandSpec = CommandSpec::reader(Categories::HYPERLOGLOG);
const WRITE: CommandSpec = CommandSpec::writer(Categories::HYPERLOGLOG);

/// Commands on HyperLogLog, by name.
pub const HYPERLOGLOG: &[CommandSpec] = &[
    data("pfadd", -2, hyperloglog::pfadd, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .doc("2.8.9", "Adds elements to a HyperLogLog. Creates the key if needed.")
        .complexity("O(1) per element")
        .args(&[KEY, Arg::string("element").optional().multiple()]),
    data("pfcount", -2, hyperloglog::pfcount, READ.with(internal::MAY_REPLICATE))
        .keys(&[KeySpec::range(KeyFlags::RW.with(KeyFlags::ACCESS), 1, -1, 1)
            .notes("It writes where it caches the estimate")])
        .doc("2.8.9", "Estimates how many different elements were added to the HyperLogLogs.")
        .complexity("O(1) for one key, O(N) for N keys with a large constant")
        .args(&[KEY.multiple()]),
    data("pfdebug", 3, hyperloglog::pfdebug, WRITE.with(Flags::ADMIN))
        .keys(&[KeySpec::range(KeyFlags::RW.with(KeyFlags::ACCESS), 2, 0, 1)])
        .doc("2.8.9", "Shows the internals of a HyperLogLog.")
        .complexity("N/A")
        .system()
        .args(&[Arg::string("subcommand"), KEY]),
    data("pfmerge", -2, hyperloglog::pfmerge, WRITE)
        .keys(&[
            key(KeyFlags::RW.with(KeyFlags::ACCESS).with(KeyFlags::INSERT)),
            KeySpec::range(RO_ACCESS, 2, -1, 1),
        ])
        .doc("2.8.9", "Merges HyperLogLogs into one key.")
        .complexity("O(N), N = keys, with a large constant")
        .args(&[Arg::key("destkey", 0), Arg::key("sourcekey", 1).optional().multiple()]),
    data("pfselftest", 1, hyperloglog::pfselftest, CommandSpec::EMPTY)
        .flags(Flags::ADMIN)
        .categories(Categories::HYPERLOGLOG)
        .doc("2.8.9", "Tests the HyperLogLog implementation.")
        .complexity("N/A")
        .system(),
];
