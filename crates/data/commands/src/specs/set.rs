//! Rows of the commands on sets.

use super::row::{
    KEY, NONDETERMINISTIC, OW_UPDATE, RO_ACCESS, RW_ACCESS_DELETE, RW_DELETE, RW_INSERT, UNORDERED, data, key,
};
use crate::families::set;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeyFlags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::SET);
const WRITE: CommandSpec = CommandSpec::writer(Categories::SET);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::SET);

const MEMBER: Arg = Arg::string("member");

/// Commands on sets, by name.
pub const SET: &[CommandSpec] = &[
    data("sadd", -3, set::sadd, WRITE.fast())
        .keys(&[key(RW_INSERT)])
        .element(2)
        .doc("1.0.0", "Adds members to a set. Creates the key if needed.")
        .complexity("O(N), N = members given")
        .history(&[("2.4.0", "takes several members")])
        .args(&[KEY, MEMBER.multiple()]),
    data("scard", 2, set::scard, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("1.0.0", "Counts the members of a set.")
        .args(&[KEY]),
    data("sdiff", -2, set::sdiff, READ)
        .keys(&[KeySpec::range(RO_ACCESS, 1, -1, 1)])
        .doc("1.0.0", "Returns the members of the first set that are in none of the others.")
        .complexity("O(N), N = members of all sets")
        .args(&[KEY.multiple()])
        .tips(UNORDERED),
    data("sdiffcard", -3, set::sdiffcard, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("8.10.0", "Counts the members of the first set that are in none of the others.")
        .complexity("O(N*M), N = members of the first set, M = sets")
        .args(&[Arg::integer("numkeys"), KEY.multiple(), Arg::integer("limit").token("LIMIT").optional()]),
    data("sdiffstore", -3, set::sdiffstore, WRITE)
        .keys(&[key(OW_UPDATE), KeySpec::range(RO_ACCESS, 2, -1, 1)])
        .doc("1.0.0", "Stores the members of the first set that are in none of the others.")
        .complexity("O(N), N = members of all sets")
        .args(&[Arg::key("destination", 0), Arg::key("key", 1).multiple()]),
    data("sinter", -2, set::sinter, READ)
        .keys(&[KeySpec::range(RO_ACCESS, 1, -1, 1)])
        .doc("1.0.0", "Returns the intersection of sets.")
        .complexity("O(N*M), N = members of the smallest set, M = sets")
        .args(&[KEY.multiple()])
        .tips(UNORDERED),
    data("sintercard", -3, set::sintercard, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("7.0.0", "Counts the members in the intersection of sets.")
        .complexity("O(N*M), N = members of the smallest set, M = sets")
        .args(&[Arg::integer("numkeys"), KEY.multiple(), Arg::integer("limit").token("LIMIT").optional()]),
    data("sinterstore", -3, set::sinterstore, WRITE)
        .keys(&[key(OW_UPDATE), KeySpec::range(RO_ACCESS, 2, -1, 1)])
        .doc("1.0.0", "Stores the intersection of sets in a key.")
        .complexity("O(N*M), N = members of the smallest set, M = sets")
        .args(&[Arg::key("destination", 0), Arg::key("key", 1).multiple()]),
    data("sismember", 3, set::sismember, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .element(2)
        .doc("1.0.0", "Tells whether a set has a member.")
        .args(&[KEY, MEMBER]),
    data("smembers", 2, set::smembers, READ)
        .doc("1.0.0", "Returns the members of a set.")
        .complexity("O(N), N = members of the set")
        .args(&[KEY])
        .tips(UNORDERED),
    data("smismember", -3, set::smismember, READ.fast())
        .element(2)
        .doc("6.2.0", "Tells for each of several members whether a set has it.")
        .complexity("O(N), N = members given")
        .args(&[KEY, MEMBER.multiple()]),
    data("smove", 4, set::smove, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE), KeySpec::range(RW_INSERT, 2, 0, 1)])
        .doc("1.0.0", "Moves a member from one set to another.")
        .args(&[Arg::key("source", 0), Arg::key("destination", 1), MEMBER]),
    data("spop", -2, set::spop, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .propagate(Propagate::Effects)
        .doc("1.0.0", "Removes and returns random members of a set.")
        .complexity("O(N), N = members taken")
        .history(&[("3.2.0", "takes a count")])
        .args(&[KEY, Arg::integer("count").optional().since("3.2.0")])
        .tips(NONDETERMINISTIC),
    data("srandmember", -2, set::srandmember, READ)
        .doc("1.0.0", "Picks members of a set at random.")
        .complexity("O(N), N = members picked")
        .history(&[("2.6.0", "takes a count")])
        .args(&[KEY, Arg::integer("count").optional().since("2.6.0")])
        .tips(NONDETERMINISTIC),
    data("srem", -3, set::srem, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .element(2)
        .doc("1.0.0", "Removes members from a set. Deletes the key if no member is left.")
        .complexity("O(N), N = members given")
        .history(&[("2.4.0", "takes several members")])
        .args(&[KEY, MEMBER.multiple()]),
    data("sscan", -3, set::sscan, READ)
        .doc("2.8.0", "Iterates over the members of a set.")
        .complexity("O(1) per call, O(N) for the whole walk, N = members")
        .args(&[
            KEY,
            Arg::integer("cursor"),
            Arg::pattern("pattern").token("MATCH").optional(),
            Arg::integer("count").token("COUNT").optional(),
        ])
        .tips(NONDETERMINISTIC),
    data("sunion", -2, set::sunion, READ)
        .keys(&[KeySpec::range(RO_ACCESS, 1, -1, 1)])
        .doc("1.0.0", "Returns the union of sets.")
        .complexity("O(N), N = members of all sets")
        .args(&[KEY.multiple()])
        .tips(UNORDERED),
    data("sunioncard", -3, set::sunioncard, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("8.10.0", "Counts the members in the union of sets.")
        .complexity("O(N), N = members of all sets")
        .args(&[
            Arg::integer("numkeys"),
            KEY.multiple(),
            Arg::pure_token("approx", "APPROX").optional(),
            Arg::integer("limit").token("LIMIT").optional(),
        ]),
    data("sunionstore", -3, set::sunionstore, WRITE)
        .keys(&[key(OW_UPDATE), KeySpec::range(RO_ACCESS, 2, -1, 1)])
        .doc("1.0.0", "Stores the union of sets in a key.")
        .complexity("O(N), N = members of all sets")
        .args(&[Arg::key("destination", 0), Arg::key("key", 1).multiple()]),
];
