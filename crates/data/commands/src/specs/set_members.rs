//! Rows of the commands on sets whose members expire. Arity, flags and keys as in redis 8.12.

use super::row::{EXPIRE_CONDITION, EXPIRY_OR_KEEPTTL, KEY, NONDETERMINISTIC, RW_UPDATE, data, key};
use crate::families::set_expiry;
use crate::spec::{Arg, Categories, CommandSpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::SET);
const WRITE: CommandSpec = CommandSpec::writer(Categories::SET);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::SET);

/// Base of the commands that set or remove the expiry of members.
const CHANGE_EXPIRY: CommandSpec = MODIFY.fast().keys(&[key(RW_UPDATE)]).propagate(Propagate::Effects);

const MEMBERS: Arg =
    Arg::block("members", &[Arg::integer("nummembers"), Arg::string("member").multiple()]).token("MEMBERS");
const GIVEN: &str = "O(N), N = members given";

/// Commands on the expiry of members, by name.
pub const SET_MEMBERS: &[CommandSpec] = &[
    data("saddex", -5, set_expiry::saddex, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("8.12.0", "Adds members to a set together with their expiry.")
        .complexity(GIVEN)
        .args(&[
            KEY,
            Arg::one_of("condition", &[Arg::pure_token("mnx", "MNX"), Arg::pure_token("mxx", "MXX")])
                .optional(),
            EXPIRY_OR_KEEPTTL,
            MEMBERS,
        ]),
    data("sexpire", -6, set_expiry::sexpire, CHANGE_EXPIRY)
        .doc("8.12.0", "Lets members of a set expire after a number of seconds.")
        .complexity(GIVEN)
        .args(&[KEY, Arg::integer("seconds"), EXPIRE_CONDITION, MEMBERS]),
    data("sexpireat", -6, set_expiry::sexpireat, CHANGE_EXPIRY)
        .doc("8.12.0", "Lets members of a set expire at a Unix time in seconds.")
        .complexity(GIVEN)
        .args(&[KEY, Arg::unix_time("unix-time-seconds"), EXPIRE_CONDITION, MEMBERS]),
    data("sexpiretime", -5, set_expiry::sexpiretime, READ.fast())
        .doc("8.12.0", "Returns when members of a set expire, in Unix seconds.")
        .complexity(GIVEN)
        .args(&[KEY, MEMBERS]),
    data("spersist", -5, set_expiry::spersist, CHANGE_EXPIRY)
        .doc("8.12.0", "Removes the expiry of members of a set.")
        .complexity(GIVEN)
        .args(&[KEY, MEMBERS]),
    data("spexpire", -6, set_expiry::spexpire, CHANGE_EXPIRY)
        .doc("8.12.0", "Lets members of a set expire after a number of milliseconds.")
        .complexity(GIVEN)
        .args(&[KEY, Arg::integer("milliseconds"), EXPIRE_CONDITION, MEMBERS]),
    data("spexpireat", -6, set_expiry::spexpireat, CHANGE_EXPIRY)
        .doc("8.12.0", "Lets members of a set expire at a Unix time in milliseconds.")
        .complexity(GIVEN)
        .args(&[KEY, Arg::unix_time("unix-time-milliseconds"), EXPIRE_CONDITION, MEMBERS]),
    data("spexpiretime", -5, set_expiry::spexpiretime, READ.fast())
        .doc("8.12.0", "Returns when members of a set expire, in Unix milliseconds.")
        .complexity(GIVEN)
        .args(&[KEY, MEMBERS]),
    data("spttl", -5, set_expiry::spttl, READ.fast())
        .doc("8.12.0", "Returns the time to live of members of a set in milliseconds.")
        .complexity(GIVEN)
        .args(&[KEY, MEMBERS])
        .tips(NONDETERMINISTIC),
    data("sttl", -5, set_expiry::sttl, READ.fast())
        .doc("8.12.0", "Returns the time to live of members of a set in seconds.")
        .complexity(GIVEN)
        .args(&[KEY, MEMBERS])
        .tips(NONDETERMINISTIC),
];
