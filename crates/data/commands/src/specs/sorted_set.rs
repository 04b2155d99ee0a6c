//! Rows of the commands on sorted sets.

use super::row::{
    KEY, NONDETERMINISTIC, OW_UPDATE, RO_ACCESS, RW_ACCESS_DELETE, RW_DELETE, RW_UPDATE, data, key,
};
use crate::families::sorted_set;
use crate::spec::{Arg, Categories, CommandSpec, Flags, KeyFlags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::SORTEDSET);
const WRITE: CommandSpec = CommandSpec::writer(Categories::SORTEDSET);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::SORTEDSET);

const NUMKEYS: Arg = Arg::integer("numkeys");
const MEMBER: Arg = Arg::string("member");
const WITHSCORES: Arg = Arg::pure_token("withscores", "WITHSCORES");
const COUNT_OPTION: Arg = Arg::integer("count").token("COUNT");
const MIN: Arg = Arg::string("min");
const MAX: Arg = Arg::string("max");
const COUNT: Arg = Arg::integer("count");
const TIMEOUT: Arg = Arg::double("timeout");
const WEIGHTS_OPTION: Arg = Arg::integer("weight").token("WEIGHTS");
const AGGREGATE: Arg = Arg::one_of(
    "aggregate",
    &[
        Arg::pure_token("sum", "SUM"),
        Arg::pure_token("min", "MIN"),
        Arg::pure_token("max", "MAX"),
        Arg::pure_token("count", "COUNT").since("8.8.0"),
    ],
);
const LIMIT: Arg = Arg::block("limit", &[Arg::integer("offset"), COUNT]);
const SORTBY: Arg =
    Arg::one_of("sortby", &[Arg::pure_token("byscore", "BYSCORE"), Arg::pure_token("bylex", "BYLEX")]);
const WHERE: Arg = Arg::one_of("where", &[Arg::pure_token("min", "MIN"), Arg::pure_token("max", "MAX")]);
const CONDITION: Arg = Arg::one_of("condition", &[Arg::pure_token("nx", "NX"), Arg::pure_token("xx", "XX")]);

/// Commands on sorted sets, by name.
pub const SORTED_SET: &[CommandSpec] = &[
    data("bzmove", -5, sorted_set::bzmove, WRITE.with(Flags::BLOCKING))
        .keys(&[key(RW_ACCESS_DELETE), KeySpec::range(RW_UPDATE, 2, 0, 1)])
        .propagate(Propagate::Effects)
        .doc("8.12.0", "Moves the lowest or highest members to another sorted set. Blocks if there is none.")
        .complexity("O(K*(log(N)+log(M))), K = members moved, N and M = members of the sets")
        .args(&[
            Arg::key("source", 0),
            Arg::key("destination", 1),
            Arg::one_of("selection", &[Arg::pure_token("min", "MIN"), Arg::pure_token("max", "MAX")]),
            TIMEOUT,
            COUNT_OPTION.optional(),
        ]),
    data("bzmpop", -5, sorted_set::bzmpop, MODIFY.with(Flags::BLOCKING).with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RW_ACCESS_DELETE, 2)])
        .propagate(Propagate::Effects)
        .doc("7.0.0", "Works like ZMPOP, but blocks while all sorted sets are empty.")
        .complexity("O(K+M*log(N)), K = keys, M = members taken, N = members of the set")
        .args(&[TIMEOUT, NUMKEYS, KEY.multiple(), WHERE, COUNT_OPTION.optional()]),
    data("bzpopmax", -3, sorted_set::bzpopmax, MODIFY.with(Flags::BLOCKING).fast())
        .keys(&[KeySpec::range(RW_ACCESS_DELETE, 1, -2, 1)])
        .propagate(Propagate::Effects)
        .doc("5.0.0", "Pops the highest member of the first non-empty sorted set. Blocks if all are empty.")
        .complexity("O(log(N)), N = members of the set")
        .history(&[("6.0.0", "fractions of a second as timeout")])
        .args(&[KEY.multiple(), TIMEOUT]),
    data("bzpopmin", -3, sorted_set::bzpopmin, MODIFY.with(Flags::BLOCKING).fast())
        .keys(&[KeySpec::range(RW_ACCESS_DELETE, 1, -2, 1)])
        .propagate(Propagate::Effects)
        .doc("5.0.0", "Pops the lowest member of the first non-empty sorted set. Blocks if all are empty.")
        .complexity("O(log(N)), N = members of the set")
        .history(&[("6.0.0", "fractions of a second as timeout")])
        .args(&[KEY.multiple(), TIMEOUT]),
    data("zadd", -4, sorted_set::zadd, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .element(3)
        .doc("1.2.0", "Adds members to a sorted set, or changes their scores. Creates the key if needed.")
        .complexity("O(log(N)) per member, N = members of the set")
        .history(&[
            ("2.4.0", "takes several members"),
            ("3.0.2", "options `XX`, `NX`, `CH` and `INCR`"),
            ("6.2.0", "options `GT` and `LT`"),
        ])
        .args(&[
            KEY,
            CONDITION.optional().since("3.0.2"),
            Arg::one_of("comparison", &[Arg::pure_token("gt", "GT"), Arg::pure_token("lt", "LT")])
                .optional()
                .since("6.2.0"),
            Arg::pure_token("change", "CH").optional().since("3.0.2"),
            Arg::pure_token("increment", "INCR").optional().since("3.0.2"),
            Arg::block("data", &[Arg::double("score"), MEMBER]).multiple(),
        ]),
    data("zcard", 2, sorted_set::zcard, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("1.2.0", "Counts the members of a sorted set.")
        .args(&[KEY]),
    data("zcount", 4, sorted_set::zcount, READ.fast())
        .doc("2.0.0", "Counts the members with scores in a range.")
        .complexity("O(log(N)), N = members of the set")
        .args(&[KEY, Arg::double("min"), Arg::double("max")]),
    data("zdiff", -3, sorted_set::zdiff, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("6.2.0", "Returns the members of the first sorted set that are in none of the others.")
        .complexity("O(L+(N-K)*log(N)), L = members of all sets, N = of the first, K = of the outcome")
        .args(&[NUMKEYS, KEY.multiple(), WITHSCORES.optional()]),
    data("zdiffstore", -4, sorted_set::zdiffstore, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(OW_UPDATE), KeySpec::keynum(RO_ACCESS, 2)])
        .propagate(Propagate::Effects)
        .doc("6.2.0", "Stores the members of the first sorted set that are in none of the others.")
        .complexity("O(L+(N-K)*log(N)), L = members of all sets, N = of the first, K = of the outcome")
        .args(&[Arg::key("destination", 0), NUMKEYS, Arg::key("key", 1).multiple()]),
    data("zincrby", 4, sorted_set::zincrby, WRITE.fast())
        .element(3)
        .doc("1.2.0", "Adds to a member's score. A missing member starts at 0.")
        .complexity("O(log(N)), N = members of the set")
        .args(&[KEY, Arg::integer("increment"), MEMBER]),
    data("zinter", -3, sorted_set::zinter, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("6.2.0", "Returns the intersection of sorted sets.")
        .complexity("O(N*K+M*log(M)), N = members of the smallest set, K = sets, M = members of the outcome")
        .args(&[
            NUMKEYS,
            KEY.multiple(),
            WEIGHTS_OPTION.optional().multiple(),
            AGGREGATE.token("AGGREGATE").optional(),
            WITHSCORES.optional(),
        ]),
    data("zintercard", -3, sorted_set::zintercard, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("7.0.0", "Counts the members in the intersection of sorted sets.")
        .complexity("O(N*K), N = members of the smallest set, K = sets")
        .args(&[NUMKEYS, KEY.multiple(), Arg::integer("limit").token("LIMIT").optional()]),
    data("zinterstore", -4, sorted_set::zinterstore, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(OW_UPDATE), KeySpec::keynum(RO_ACCESS, 2)])
        .propagate(Propagate::Effects)
        .doc("2.0.0", "Stores the intersection of sorted sets in a key.")
        .complexity("O(N*K+M*log(M)), N = members of the smallest set, K = sets, M = members of the outcome")
        .args(&[
            Arg::key("destination", 0),
            NUMKEYS,
            Arg::key("key", 1).multiple(),
            WEIGHTS_OPTION.optional().multiple(),
            AGGREGATE.token("AGGREGATE").optional(),
        ]),
    data("zlexcount", 4, sorted_set::zlexcount, READ.fast())
        .doc("2.8.9", "Counts the members in a lexicographical range.")
        .complexity("O(log(N)), N = members of the set")
        .args(&[KEY, MIN, MAX]),
    data("zmove", -4, sorted_set::zmove, WRITE)
        .keys(&[key(RW_ACCESS_DELETE), KeySpec::range(RW_UPDATE, 2, 0, 1)])
        .propagate(Propagate::Effects)
        .doc("8.12.0", "Moves members to another sorted set: the lowest, the highest, or a range of scores.")
        .complexity("O(log(N)+K*(log(N)+log(M))), K = members moved, N and M = members of the sets")
        .args(&[
            Arg::key("source", 0),
            Arg::key("destination", 1),
            Arg::one_of(
                "selection",
                &[
                    Arg::pure_token("min", "MIN"),
                    Arg::pure_token("max", "MAX"),
                    Arg::block(
                        "score-range",
                        &[
                            Arg::pure_token("byscore", "BYSCORE"),
                            Arg::double("score-min"),
                            Arg::double("score-max"),
                        ],
                    ),
                ],
            ),
            COUNT_OPTION.optional(),
        ]),
    data("zmovemember", -6, sorted_set::zmovemember, WRITE)
        .keys(&[key(RW_ACCESS_DELETE), KeySpec::range(RW_UPDATE, 2, 0, 1)])
        .propagate(Propagate::Effects)
        .doc("8.12.0", "Moves members to another sorted set.")
        .complexity("O(K*(log(N)+log(M))), K = members named, N and M = members of the sets")
        .args(&[
            Arg::key("source", 0),
            Arg::key("destination", 1),
            CONDITION.optional(),
            Arg::block("members", &[Arg::integer("nummembers"), MEMBER.multiple()]).token("MEMBERS"),
        ]),
    data("zmpop", -4, sorted_set::zmpop, MODIFY.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RW_ACCESS_DELETE, 1)])
        .propagate(Propagate::Effects)
        .doc("7.0.0", "Pops the lowest or highest members of the first non-empty sorted set.")
        .complexity("O(K+M*log(N)), K = keys, M = members taken, N = members of the set")
        .args(&[NUMKEYS, KEY.multiple(), WHERE, COUNT_OPTION.optional()]),
    data("zmscore", -3, sorted_set::zmscore, READ.fast())
        .element(2)
        .doc("6.2.0", "Returns the scores of several members.")
        .complexity("O(N), N = members given")
        .args(&[KEY, MEMBER.multiple()]),
    data("zpopmax", -2, sorted_set::zpopmax, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .doc("5.0.0", "Removes and returns the members with the highest scores.")
        .complexity("O(M*log(N)), M = members taken, N = members of the set")
        .args(&[KEY, COUNT.optional()]),
    data("zpopmin", -2, sorted_set::zpopmin, MODIFY.fast())
        .keys(&[key(RW_ACCESS_DELETE)])
        .doc("5.0.0", "Removes and returns the members with the lowest scores.")
        .complexity("O(M*log(N)), M = members taken, N = members of the set")
        .args(&[KEY, COUNT.optional()]),
    data("zrandmember", -2, sorted_set::zrandmember, READ)
        .doc("6.2.0", "Picks members of a sorted set at random.")
        .complexity("O(N), N = members picked")
        .args(&[KEY, Arg::block("options", &[COUNT, WITHSCORES.optional()]).optional()])
        .tips(NONDETERMINISTIC),
    data("zrange", -4, sorted_set::zrange, READ)
        .doc("1.2.0", "Returns a range of members by rank, by score or lexicographically.")
        .complexity("O(log(N)+M), N = members of the set, M = members answered")
        .history(&[("6.2.0", "options `REV`, `BYSCORE`, `BYLEX` and `LIMIT`")])
        .args(&[
            KEY,
            Arg::string("start"),
            Arg::string("stop"),
            SORTBY.optional().since("6.2.0"),
            Arg::pure_token("rev", "REV").optional().since("6.2.0"),
            LIMIT.token("LIMIT").optional().since("6.2.0"),
            WITHSCORES.optional(),
        ]),
    data("zrangebylex", -4, sorted_set::zrangebylex, READ)
        .doc("2.8.9", "Returns the members in a lexicographical range.")
        .complexity("O(log(N)+M), N = members of the set, M = members walked over")
        .deprecated("6.2.0", "`ZRANGE` with `BYLEX`")
        .args(&[KEY, MIN, MAX, LIMIT.token("LIMIT").optional()]),
    data("zrangebyscore", -4, sorted_set::zrangebyscore, READ)
        .doc("1.0.5", "Returns the members with scores in a range.")
        .complexity("O(log(N)+M), N = members of the set, M = members walked over")
        .deprecated("6.2.0", "`ZRANGE` with `BYSCORE`")
        .history(&[("2.0.0", "option `WITHSCORES`")])
        .args(&[
            KEY,
            Arg::double("min"),
            Arg::double("max"),
            WITHSCORES.optional().since("2.0.0"),
            LIMIT.token("LIMIT").optional(),
        ]),
    data("zrangestore", -5, sorted_set::zrangestore, WRITE)
        .keys(&[key(OW_UPDATE), KeySpec::range(RO_ACCESS, 2, 0, 1)])
        .doc("6.2.0", "Stores a range of members in another key.")
        .complexity("O(log(N)+M), N = members of the set, M = members stored")
        .args(&[
            Arg::key("dst", 0),
            Arg::key("src", 1),
            MIN,
            MAX,
            SORTBY.optional(),
            Arg::pure_token("rev", "REV").optional(),
            LIMIT.token("LIMIT").optional(),
        ]),
    data("zrank", -3, sorted_set::zrank, READ.fast())
        .element(2)
        .doc("2.0.0", "Returns the position of a member, lowest score first.")
        .complexity("O(log(N)), N = members of the set")
        .history(&[("7.2.0", "option `WITHSCORE`")])
        .args(&[KEY, MEMBER, Arg::pure_token("withscore", "WITHSCORE").optional()]),
    data("zrem", -3, sorted_set::zrem, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .element(2)
        .doc("1.2.0", "Removes members from a sorted set. Deletes the key if no member is left.")
        .complexity("O(M*log(N)), M = members given, N = members of the set")
        .history(&[("2.4.0", "takes several members")])
        .args(&[KEY, MEMBER.multiple()]),
    data("zremrangebylex", 4, sorted_set::zremrangebylex, MODIFY)
        .keys(&[key(RW_DELETE)])
        .doc("2.8.9", "Removes the members in a lexicographical range.")
        .complexity("O(log(N)+M), N = members of the set, M = members removed")
        .args(&[KEY, MIN, MAX]),
    data("zremrangebyrank", 4, sorted_set::zremrangebyrank, MODIFY)
        .keys(&[key(RW_DELETE)])
        .doc("2.0.0", "Removes the members between two positions.")
        .complexity("O(log(N)+M), N = members of the set, M = members removed")
        .args(&[KEY, Arg::integer("start"), Arg::integer("stop")]),
    data("zremrangebyscore", 4, sorted_set::zremrangebyscore, MODIFY)
        .keys(&[key(RW_DELETE)])
        .doc("1.2.0", "Removes the members with scores in a range.")
        .complexity("O(log(N)+M), N = members of the set, M = members removed")
        .args(&[KEY, Arg::double("min"), Arg::double("max")]),
    data("zrevrange", -4, sorted_set::zrevrange, READ)
        .doc("1.2.0", "Returns the members between two positions, highest score first.")
        .complexity("O(log(N)+M), N = members of the set, M = members answered")
        .deprecated("6.2.0", "`ZRANGE` with `REV`")
        .args(&[KEY, Arg::integer("start"), Arg::integer("stop"), WITHSCORES.optional()]),
    data("zrevrangebylex", -4, sorted_set::zrevrangebylex, READ)
        .doc("2.8.9", "Returns the members in a lexicographical range, in reverse order.")
        .complexity("O(log(N)+M), N = members of the set, M = members walked over")
        .deprecated("6.2.0", "`ZRANGE` with `REV` and `BYLEX`")
        .args(&[KEY, MAX, MIN, LIMIT.token("LIMIT").optional()]),
    data("zrevrangebyscore", -4, sorted_set::zrevrangebyscore, READ)
        .doc("2.2.0", "Returns the members with scores in a range, highest first.")
        .complexity("O(log(N)+M), N = members of the set, M = members walked over")
        .deprecated("6.2.0", "`ZRANGE` with `REV` and `BYSCORE`")
        .history(&[("2.1.6", "limits can be exclusive")])
        .args(&[
            KEY,
            Arg::double("max"),
            Arg::double("min"),
            WITHSCORES.optional(),
            LIMIT.token("LIMIT").optional(),
        ]),
    data("zrevrank", -3, sorted_set::zrevrank, READ.fast())
        .element(2)
        .doc("2.0.0", "Returns the position of a member, highest score first.")
        .complexity("O(log(N)), N = members of the set")
        .history(&[("7.2.0", "option `WITHSCORE`")])
        .args(&[KEY, MEMBER, Arg::pure_token("withscore", "WITHSCORE").optional()]),
    data("zscan", -3, sorted_set::zscan, READ)
        .doc("2.8.0", "Iterates over the members of a sorted set.")
        .complexity("O(1) per call, O(N) for the whole walk, N = members")
        .args(&[
            KEY,
            Arg::integer("cursor"),
            Arg::pattern("pattern").token("MATCH").optional(),
            COUNT_OPTION.optional(),
            Arg::pure_token("noscores", "NOSCORES").optional(),
        ])
        .tips(NONDETERMINISTIC),
    data("zscore", 3, sorted_set::zscore, READ.fast())
        .element(2)
        .doc("1.2.0", "Returns the score of a member.")
        .args(&[KEY, MEMBER]),
    data("zunion", -3, sorted_set::zunion, READ.with(Flags::MOVABLEKEYS))
        .keys(&[KeySpec::keynum(RO_ACCESS, 1)])
        .doc("6.2.0", "Returns the union of sorted sets.")
        .complexity("O(N+M*log(M)), N = members of all sets, M = members of the outcome")
        .args(&[
            NUMKEYS,
            KEY.multiple(),
            WEIGHTS_OPTION.optional().multiple(),
            AGGREGATE.token("AGGREGATE").optional(),
            WITHSCORES.optional(),
        ]),
    data("zunionstore", -4, sorted_set::zunionstore, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(OW_UPDATE), KeySpec::keynum(RO_ACCESS, 2)])
        .propagate(Propagate::Effects)
        .doc("2.0.0", "Stores the union of sorted sets in a key.")
        .complexity("O(N+M*log(M)), N = members of all sets, M = members of the outcome")
        .args(&[
            Arg::key("destination", 0),
            NUMKEYS,
            Arg::key("key", 1).multiple(),
            WEIGHTS_OPTION.optional().multiple(),
            AGGREGATE.token("AGGREGATE").optional(),
        ]),
];
