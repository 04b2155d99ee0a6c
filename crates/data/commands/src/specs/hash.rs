//! Rows of the commands on hashes.

use super::row::{KEY, NONDETERMINISTIC, RW_DELETE, RW_INSERT, RW_UPDATE, UNORDERED, data, key};
use crate::families::hash;
use crate::spec::{Arg, Categories, CommandSpec, KeyFlags, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::HASH);
const WRITE: CommandSpec = CommandSpec::writer(Categories::HASH);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::HASH);

const FIELD: Arg = Arg::string("field");
const DATA: Arg = Arg::block("data", &[FIELD, Arg::string("value")]);

/// Commands on hashes, by name.
pub const HASH: &[CommandSpec] = &[
    data("hdel", -3, hash::hdel, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .element(2)
        .doc("2.0.0", "Removes fields from a hash. Deletes the key if no field is left.")
        .complexity("O(N), N = fields given")
        .history(&[("2.4.0", "takes several fields")])
        .args(&[KEY, FIELD.multiple()]),
    data("hexists", 3, hash::hexists, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .element(2)
        .doc("2.0.0", "Tells whether a hash has a field.")
        .args(&[KEY, FIELD]),
    data("hget", 3, hash::hget, READ.fast())
        .element(2)
        .doc("2.0.0", "Returns the value of a field.")
        .args(&[KEY, FIELD]),
    data("hgetall", 2, hash::hgetall, READ)
        .doc("2.0.0", "Returns all fields and their values.")
        .complexity("O(N), N = fields of the hash")
        .args(&[KEY])
        .tips(UNORDERED),
    data("hincrby", 4, hash::hincrby, WRITE.fast())
        .element(2)
        .doc("2.0.0", "Adds an integer to a field. A missing field counts as 0.")
        .args(&[KEY, FIELD, Arg::integer("increment")]),
    data("hincrbyfloat", 4, hash::hincrbyfloat, WRITE.fast())
        .element(2)
        .propagate(Propagate::Effects)
        .doc("2.6.0", "Adds a floating-point number to a field. A missing field counts as 0.")
        .args(&[KEY, FIELD, Arg::double("increment")]),
    data("hkeys", 2, hash::hkeys, READ)
        .doc("2.0.0", "Lists the fields of a hash.")
        .complexity("O(N), N = fields of the hash")
        .args(&[KEY])
        .tips(UNORDERED),
    data("hlen", 2, hash::hlen, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("2.0.0", "Counts the fields of a hash.")
        .args(&[KEY]),
    data("hmget", -3, hash::hmget, READ.fast())
        .element(2)
        .doc("2.0.0", "Returns the values of several fields.")
        .complexity("O(N), N = fields given")
        .args(&[KEY, FIELD.multiple()]),
    data("hmset", -4, hash::hmset, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .element(2)
        .doc("2.0.0", "Sets several fields.")
        .complexity("O(N), N = fields given")
        .deprecated("4.0.0", "`HSET` with multiple field-value pairs")
        .args(&[KEY, DATA.multiple()]),
    data("hrandfield", -2, hash::hrandfield, READ)
        .doc("6.2.0", "Picks fields of a hash at random.")
        .complexity("O(N), N = fields answered")
        .args(&[
            KEY,
            Arg::block(
                "options",
                &[Arg::integer("count"), Arg::pure_token("withvalues", "WITHVALUES").optional()],
            )
            .optional(),
        ])
        .tips(NONDETERMINISTIC),
    data("hscan", -3, hash::hscan, READ)
        .doc("2.8.0", "Iterates over the fields of a hash.")
        .complexity("O(1) per call, O(N) for the whole walk, N = fields")
        .args(&[
            KEY,
            Arg::integer("cursor"),
            Arg::pattern("pattern").token("MATCH").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::pure_token("novalues", "NOVALUES").optional(),
        ])
        .tips(NONDETERMINISTIC),
    data("hset", -4, hash::hset, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .element(2)
        .doc("2.0.0", "Sets fields of a hash, and returns how many were new.")
        .complexity("O(N), N = fields given")
        .history(&[("4.0.0", "takes several fields")])
        .args(&[KEY, DATA.multiple()]),
    data("hsetnx", 4, hash::hsetnx, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .element(2)
        .doc("2.0.0", "Sets a field of a hash, unless the field exists.")
        .args(&[KEY, FIELD, Arg::string("value")]),
    data("hstrlen", 3, hash::hstrlen, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .element(2)
        .doc("3.2.0", "Returns the length of a field's value.")
        .args(&[KEY, FIELD]),
    data("hvals", 2, hash::hvals, READ)
        .doc("2.0.0", "Lists the values of a hash.")
        .complexity("O(N), N = fields of the hash")
        .args(&[KEY])
        .tips(UNORDERED),
];
