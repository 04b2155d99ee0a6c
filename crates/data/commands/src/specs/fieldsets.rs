//! Rows of HIMPORT.

use super::row::{KEY, RW_UPDATE, container, data};
use crate::families::fieldsets;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeySpec, Propagate};

const WRITE: CommandSpec = CommandSpec::writer(Categories::HASH);

const NAME: Arg = Arg::string("fieldset-name");
/// Flags of HIMPORT subcommands that touch no key.
const OWN: Flags = Flags::NOSCRIPT.with(Flags::FAST);

/// HIMPORT.
pub const FIELDSETS: &[CommandSpec] = &[container("himport", -2)
    .doc("8.10.0", "Groups the commands that make hashes with the same fields.")
    .subcommands(&[
        data("discard", 3, fieldsets::discard, CommandSpec::EMPTY)
            .flags(OWN)
            .categories(Categories::HASH)
            .doc("8.10.0", "Removes one list of field names that HIMPORT PREPARE has stored.")
            .complexity("O(N), N = names")
            .args(&[NAME]),
        data("discardall", 2, fieldsets::discard_all, CommandSpec::EMPTY)
            .flags(OWN)
            .categories(Categories::HASH)
            .doc("8.10.0", "Removes all of this connection's lists of field names.")
            .complexity("O(N), N = names"),
        CommandSpec::help("himport", "Lists the HIMPORT subcommands.", "8.10.0"),
        data("prepare", -4, fieldsets::prepare, CommandSpec::EMPTY)
            .flags(OWN)
            .categories(Categories::HASH)
            .doc("8.10.0", "Stores a list of field names on this connection, for HIMPORT SET.")
            .complexity("O(N), N = names")
            .args(&[NAME, Arg::string("field").multiple()]),
        data("set", -5, fieldsets::set, WRITE.with(OWN))
            .keys(&[KeySpec::range(RW_UPDATE, 2, 0, 1)])
            .propagate(Propagate::Effects)
            .doc("8.10.0", "Creates a hash from the given values and a prepared list of field names.")
            .complexity("O(N), N = values")
            .args(&[KEY, NAME, Arg::string("value").multiple()]),
    ])];
