//! Rows of the commands on strings.

use super::row::{
    EX, EXAT, EXPIRY_OR_KEEPTTL, EXPIRY_OR_PERSIST, KEY, OW_UPDATE, PX, PXAT, RM_DELETE, RO_ACCESS,
    RW_ACCESS_DELETE, RW_ACCESS_UPDATE, RW_DELETE, RW_INSERT, RW_UPDATE, data, key,
};
use crate::families::string;
use crate::spec::{Arg, Categories, CommandSpec, FindKeys, Flags, KeyFlags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::STRING);
const WRITE: CommandSpec = CommandSpec::writer(Categories::STRING);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::STRING);

const VALUE: Arg = Arg::string("value");
const CONDITION: Arg = Arg::one_of("condition", &[Arg::pure_token("nx", "NX"), Arg::pure_token("xx", "XX")]);

/// Commands on strings, by name.
pub const STRING: &[CommandSpec] = &[
    data("append", 3, string::append, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .doc("2.0.0", "Appends to a string. Creates the key if needed.")
        .complexity("O(1) amortized")
        .args(&[KEY, VALUE]),
    data("decr", 2, string::decr, WRITE.fast())
        .doc("1.0.0", "Subtracts 1 from the integer at a key. A missing key counts as 0.")
        .args(&[KEY]),
    data("decrby", 3, string::decrby, WRITE.fast())
        .doc("1.0.0", "Subtracts an amount from the integer at a key. A missing key counts as 0.")
        .args(&[KEY, Arg::integer("decrement")]),
    data("delex", -2, string::delex, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .propagate(Propagate::Effects)
        .doc("8.4.0", "Removes a key, optionally only if its value or digest meets a condition.")
        .complexity("O(N), N = bytes compared")
        .args(&[
            KEY,
            Arg::one_of(
                "condition",
                &[
                    Arg::string("ifeq-value").token("IFEQ"),
                    Arg::string("ifne-value").token("IFNE"),
                    Arg::integer("ifdeq-digest").token("IFDEQ"),
                    Arg::integer("ifdne-digest").token("IFDNE"),
                ],
            )
            .optional(),
        ]),
    data("delifeq", 3, string::delifeq, MODIFY.fast())
        .keys(&[key(RM_DELETE)])
        .propagate(Propagate::Effects)
        .doc("9.0.0", "Removes a key only if it has this value. Use it to release a lock.")
        .args(&[KEY, VALUE]),
    data("digest", 2, string::digest, READ.fast())
        .doc("8.4.0", "Returns the XXH3 digest of a string, which `SET` and `DELEX` can compare.")
        .complexity("O(N), N = length of the string")
        .args(&[KEY]),
    data("get", 2, string::get, READ.fast()).doc("1.0.0", "Returns the string at a key.").args(&[KEY]),
    data("getdel", 2, string::getdel, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .propagate(Propagate::Effects)
        .doc("6.2.0", "Returns the string at a key and removes the key.")
        .args(&[KEY]),
    data("getex", -2, string::getex, MODIFY.fast())
        .keys(&[key(RW_ACCESS_UPDATE).notes("Without options it only reads")])
        .propagate(Propagate::Effects)
        .doc("6.2.0", "Returns the string at a key and changes when it expires.")
        .args(&[KEY, EXPIRY_OR_PERSIST]),
    data("getrange", 4, string::getrange, READ)
        .doc("2.4.0", "Returns a part of a string.")
        .complexity("O(N), N = bytes answered")
        .args(&[KEY, Arg::integer("start"), Arg::integer("end")]),
    data("getset", 3, string::getset, WRITE.fast())
        .propagate(Propagate::Effects)
        .doc("1.0.0", "Sets a key, and returns its previous value.")
        .deprecated("6.2.0", "`SET` with `GET`")
        .args(&[KEY, VALUE]),
    data("incr", 2, string::incr, WRITE.fast())
        .doc("1.0.0", "Adds 1 to the integer at a key. A missing key counts as 0.")
        .args(&[KEY]),
    data("incrby", 3, string::incrby, WRITE.fast())
        .doc("1.0.0", "Adds an amount to the integer at a key. A missing key counts as 0.")
        .args(&[KEY, Arg::integer("increment")]),
    data("incrbyfloat", 3, string::incrbyfloat, WRITE.fast())
        .propagate(Propagate::Effects)
        .doc("2.6.0", "Adds a floating-point amount to the number at a key. A missing key counts as 0.")
        .args(&[KEY, Arg::double("increment")]),
    data("increx", -2, string::increx, WRITE.fast())
        .propagate(Propagate::Effects)
        .doc("8.8.0", "Adds to the number at a key within bounds, and changes when the key expires.")
        .args(&[
            KEY,
            Arg::one_of(
                "increment",
                &[Arg::double("float").token("BYFLOAT"), Arg::integer("integer").token("BYINT")],
            )
            .optional(),
            Arg::pure_token("saturate", "SATURATE").optional(),
            Arg::string("lowerbound").token("LBOUND").optional(),
            Arg::string("upperbound").token("UBOUND").optional(),
            EXPIRY_OR_PERSIST,
            Arg::pure_token("enx", "ENX").optional(),
            CONDITION.optional(),
        ]),
    data("lcs", -3, string::lcs, READ)
        .keys(&[KeySpec::range(RO_ACCESS, 1, 1, 1)])
        .doc("7.0.0", "Finds the longest common subsequence of two strings.")
        .complexity("O(N*M), N and M = the lengths")
        .args(&[
            Arg::key("key1", 0),
            Arg::key("key2", 0),
            Arg::pure_token("len", "LEN").optional(),
            Arg::pure_token("idx", "IDX").optional(),
            Arg::integer("min-match-len").token("MINMATCHLEN").optional(),
            Arg::pure_token("withmatchlen", "WITHMATCHLEN").optional(),
        ]),
    data("mget", -2, string::mget, READ.fast())
        .keys(&[KeySpec::range(RO_ACCESS, 1, -1, 1)])
        .doc("1.0.0", "Returns the strings at several keys.")
        .complexity("O(N), N = keys")
        .args(&[KEY.multiple()])
        .tips(&["request_policy:multi_shard"]),
    data("mset", -3, string::mset, WRITE)
        .keys(&[KeySpec::range(OW_UPDATE, 1, -1, 2)])
        .doc("1.0.1", "Sets several keys.")
        .complexity("O(N), N = keys")
        .args(&[Arg::block("data", &[KEY, VALUE]).multiple()])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]),
    data("msetex", -4, string::msetex, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec {
            find: FindKeys::Keynum { index: 0, first: 1, step: 2 },
            ..KeySpec::keynum(OW_UPDATE, 1)
        }])
        .propagate(Propagate::Effects)
        .doc("8.4.0", "Sets several keys, optionally with one expiry for all.")
        .complexity("O(N), N = keys")
        .args(&[
            Arg::integer("numkeys"),
            Arg::block("data", &[KEY, VALUE]).multiple(),
            CONDITION.optional(),
            EXPIRY_OR_KEEPTTL,
        ])
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"]),
    data("msetnx", -3, string::msetnx, WRITE)
        .keys(&[KeySpec::range(KeyFlags::OW.with(KeyFlags::INSERT), 1, -1, 2)])
        .doc("1.0.1", "Sets several keys if none of them exists.")
        .complexity("O(N), N = keys")
        .args(&[Arg::block("data", &[KEY, VALUE]).multiple()]),
    data("psetex", 4, string::psetex, WRITE)
        .keys(&[key(OW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("2.6.0", "Sets a key with a time to live in milliseconds.")
        .deprecated("2.6.12", "`SET` with `PX`")
        .args(&[KEY, Arg::integer("milliseconds"), VALUE]),
    data("set", -3, string::set, WRITE)
        .keys(&[key(RW_ACCESS_UPDATE.with(KeyFlags::VARIABLE_FLAGS))
            .notes("Reads and writes the key when GET is given")])
        .propagate(Propagate::Effects)
        .doc("1.0.0", "Sets a key to a string, and replaces a value of any type.")
        .history(&[
            ("2.6.12", "options `EX`, `PX`, `NX` and `XX`"),
            ("6.0.0", "option `KEEPTTL`"),
            ("6.2.0", "options `GET`, `EXAT` and `PXAT`"),
            ("7.0.0", "`NX` and `GET` go together"),
            ("8.4.0", "options `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`"),
        ])
        .args(&[
            KEY,
            VALUE,
            Arg::one_of(
                "condition",
                &[
                    Arg::pure_token("nx", "NX"),
                    Arg::pure_token("xx", "XX"),
                    Arg::string("ifeq-value").token("IFEQ").since("8.4.0"),
                    Arg::string("ifne-value").token("IFNE").since("8.4.0"),
                    Arg::integer("ifdeq-digest").token("IFDEQ").since("8.4.0"),
                    Arg::integer("ifdne-digest").token("IFDNE").since("8.4.0"),
                ],
            )
            .optional()
            .since("2.6.12"),
            Arg::pure_token("get", "GET").optional().since("6.2.0"),
            Arg::one_of(
                "expiration",
                &[
                    EX.since("2.6.12"),
                    PX.since("2.6.12"),
                    EXAT.since("6.2.0"),
                    PXAT.since("6.2.0"),
                    Arg::pure_token("keepttl", "KEEPTTL").since("6.0.0"),
                ],
            )
            .optional(),
        ]),
    data("setex", 4, string::setex, WRITE)
        .keys(&[key(OW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("2.0.0", "Sets a key with a time to live in seconds.")
        .deprecated("2.6.12", "`SET` with `EX`")
        .args(&[KEY, Arg::integer("seconds"), VALUE]),
    data("setnx", 3, string::setnx, WRITE.fast())
        .keys(&[key(KeyFlags::OW.with(KeyFlags::INSERT))])
        .doc("1.0.0", "Sets a key unless it exists.")
        .deprecated("2.6.12", "`SET` with `NX`")
        .args(&[KEY, VALUE]),
    data("setrange", 4, string::setrange, WRITE)
        .keys(&[key(RW_UPDATE)])
        .doc("2.2.0", "Overwrites a part of a string, growing it as needed.")
        .complexity("O(N), N = bytes written")
        .args(&[KEY, Arg::integer("offset"), VALUE]),
    data("strlen", 2, string::strlen, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("2.2.0", "Returns the length of a string.")
        .args(&[KEY]),
    data("substr", 4, string::substr, READ)
        .doc("1.0.0", "Returns a part of a string.")
        .complexity("O(N), N = bytes answered")
        .deprecated("2.0.0", "`GETRANGE`")
        .args(&[KEY, Arg::integer("start"), Arg::integer("end")]),
];
