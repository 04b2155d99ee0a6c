//! Rows of the commands on hashes whose fields expire. Arity, flags and keys as in redis 8.0.

use super::row::{
    EXPIRE_CONDITION, EXPIRY_OR_KEEPTTL, EXPIRY_OR_PERSIST, KEY, NONDETERMINISTIC, RW_ACCESS_DELETE,
    RW_UPDATE, data, key,
};
use crate::families::hash;
use crate::spec::{Arg, Categories, CommandSpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::HASH);
const WRITE: CommandSpec = CommandSpec::writer(Categories::HASH);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::HASH);

/// Base of the commands that set or remove the expiry of fields.
const CHANGE_EXPIRY: CommandSpec = MODIFY.fast().keys(&[key(RW_UPDATE)]).propagate(Propagate::Effects);

const FIELDS: Arg =
    Arg::block("fields", &[Arg::integer("numfields"), Arg::string("field").multiple()]).token("FIELDS");

/// Commands on the expiry of fields, by name.
pub const HASH_FIELDS: &[CommandSpec] = &[
    data("hexpire", -6, hash::hexpire, CHANGE_EXPIRY)
        .doc("7.4.0", "Lets fields expire after a number of seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::integer("seconds"), EXPIRE_CONDITION, FIELDS]),
    data("hexpireat", -6, hash::hexpireat, CHANGE_EXPIRY)
        .doc("7.4.0", "Lets fields expire at a Unix time in seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::unix_time("unix-time-seconds"), EXPIRE_CONDITION, FIELDS]),
    data("hexpiretime", -5, hash::hexpiretime, READ.fast())
        .doc("7.4.0", "Returns when fields expire, in Unix seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hgetdel", -5, hash::hgetdel, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Returns the values of fields and removes them.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hgetex", -5, hash::hgetex, MODIFY.fast())
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Returns the values of fields and changes their expiry.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, EXPIRY_OR_PERSIST, FIELDS]),
    data("hpersist", -5, hash::hpersist, CHANGE_EXPIRY)
        .doc("7.4.0", "Removes the expiry of fields.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hpexpire", -6, hash::hpexpire, CHANGE_EXPIRY)
        .doc("7.4.0", "Lets fields expire after a number of milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::integer("milliseconds"), EXPIRE_CONDITION, FIELDS]),
    data("hpexpireat", -6, hash::hpexpireat, CHANGE_EXPIRY)
        .doc("7.4.0", "Lets fields expire at a Unix time in milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::unix_time("unix-time-milliseconds"), EXPIRE_CONDITION, FIELDS]),
    data("hpexpiretime", -5, hash::hpexpiretime, READ.fast())
        .doc("7.4.0", "Returns when fields expire, in Unix milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hpttl", -5, hash::hpttl, READ.fast())
        .doc("7.4.0", "Returns the time to live of fields in milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS])
        .tips(NONDETERMINISTIC),
    data("hsetex", -6, hash::hsetex, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Sets fields together with their expiry.")
        .complexity("O(N), N = fields given")
        .args(&[
            KEY,
            Arg::one_of("key-condition", &[Arg::pure_token("nx", "NX"), Arg::pure_token("xx", "XX")])
                .optional(),
            Arg::one_of("condition", &[Arg::pure_token("fnx", "FNX"), Arg::pure_token("fxx", "FXX")])
                .optional(),
            EXPIRY_OR_KEEPTTL,
            Arg::block(
                "fields",
                &[
                    Arg::integer("numfields"),
                    Arg::block("data", &[Arg::string("field"), Arg::string("value")]).multiple(),
                ],
            )
            .token("FIELDS"),
        ]),
    data("httl", -5, hash::httl, READ.fast())
        .doc("7.4.0", "Returns the time to live of fields in seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS])
        .tips(NONDETERMINISTIC),
];
