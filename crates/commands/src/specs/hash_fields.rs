//! Rows of the commands on hashes whose fields expire. Arity, flags and keys as in redis 8.0.

use super::row::{KEY, NONDETERMINISTIC, RW_ACCESS_DELETE, RW_UPDATE, data, key};
use crate::families::hash;
use crate::spec::{Arg, Categories, CommandSpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::HASH);
const WRITE: CommandSpec = CommandSpec::writer(Categories::HASH);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::HASH);

const FIELDS: Arg =
    Arg::block("fields", &[Arg::integer("numfields"), Arg::string("field").multiple()]).token("FIELDS");
const CONDITION: Arg = Arg::one_of(
    "condition",
    &[
        Arg::pure_token("nx", "NX"),
        Arg::pure_token("xx", "XX"),
        Arg::pure_token("gt", "GT"),
        Arg::pure_token("lt", "LT"),
    ],
)
.optional();
const SECONDS: Arg = Arg::integer("seconds").token("EX");
const MILLISECONDS: Arg = Arg::integer("milliseconds").token("PX");
const AT_SECONDS: Arg = Arg::unix_time("unix-time-seconds").token("EXAT");
const AT_MILLISECONDS: Arg = Arg::unix_time("unix-time-milliseconds").token("PXAT");

/// Commands on the expiry of fields, by name.
pub const HASH_FIELDS: &[CommandSpec] = &[
    data("hexpire", -6, hash::hexpire, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("7.4.0", "Lets fields expire after a number of seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::integer("seconds"), CONDITION, FIELDS]),
    data("hexpireat", -6, hash::hexpireat, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("7.4.0", "Lets fields expire at a Unix time in seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::unix_time("unix-time-seconds"), CONDITION, FIELDS]),
    data("hexpiretime", -5, hash::hexpiretime, READ.fast())
        .doc("7.4.0", "Answers when fields expire, in Unix seconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hgetdel", -5, hash::hgetdel, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Answers the values of fields and removes them.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hgetex", -5, hash::hgetex, MODIFY.fast())
        .propagate(Propagate::Effects)
        .doc("8.0.0", "Answers the values of fields and changes their expiry.")
        .complexity("O(N), N = fields given")
        .args(&[
            KEY,
            Arg::one_of(
                "expiration",
                &[SECONDS, MILLISECONDS, AT_SECONDS, AT_MILLISECONDS, Arg::pure_token("persist", "PERSIST")],
            )
            .optional(),
            FIELDS,
        ]),
    data("hpersist", -5, hash::hpersist, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("7.4.0", "Takes the expiry off fields.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hpexpire", -6, hash::hpexpire, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("7.4.0", "Lets fields expire after a number of milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::integer("milliseconds"), CONDITION, FIELDS]),
    data("hpexpireat", -6, hash::hpexpireat, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("7.4.0", "Lets fields expire at a Unix time in milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, Arg::unix_time("unix-time-milliseconds"), CONDITION, FIELDS]),
    data("hpexpiretime", -5, hash::hpexpiretime, READ.fast())
        .doc("7.4.0", "Answers when fields expire, in Unix milliseconds.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS]),
    data("hpttl", -5, hash::hpttl, READ.fast())
        .doc("7.4.0", "Answers in how many milliseconds fields expire.")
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
            Arg::one_of("condition", &[Arg::pure_token("fnx", "FNX"), Arg::pure_token("fxx", "FXX")])
                .optional(),
            Arg::one_of(
                "expiration",
                &[SECONDS, MILLISECONDS, AT_SECONDS, AT_MILLISECONDS, Arg::pure_token("keepttl", "KEEPTTL")],
            )
            .optional(),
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
        .doc("7.4.0", "Answers in how many seconds fields expire.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELDS])
        .tips(NONDETERMINISTIC),
];
