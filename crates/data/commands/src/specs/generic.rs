//! Rows of the commands on keys of any type.

use super::row::{
    EXPIRE_CONDITION, KEY, NONDETERMINISTIC, OW_UPDATE, RM_DELETE, RO_ACCESS, RW_ACCESS_DELETE, RW_UPDATE,
    container, data, key, server,
};
use crate::families::generic;
use crate::operation::ServerOp;
use crate::spec::{
    Arg, BeginSearch, Categories, CommandSpec, DatabaseUse, FindKeys, Flags, KeyFlags, KeySpec, Propagate,
    internal,
};

const READ: CommandSpec = CommandSpec::reader(Categories::KEYSPACE);
const WRITE: CommandSpec = CommandSpec::writer(Categories::KEYSPACE);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::KEYSPACE);

/// Base of EXPIRE and its kin.
const CHANGE_EXPIRY: CommandSpec = MODIFY.fast().keys(&[key(RW_UPDATE)]).propagate(Propagate::Effects);

// SORT and SORT_RO.
const SORT_CATEGORIES: Categories =
    Categories::SET.with(Categories::SORTEDSET).with(Categories::LIST).with(Categories::DANGEROUS);
const BY: Arg = Arg::pattern("by-pattern").of_keys(1).token("BY").optional().display("pattern");
const LIMIT: Arg =
    Arg::block("limit", &[Arg::integer("offset"), Arg::integer("count")]).token("LIMIT").optional();
const GET: Arg =
    Arg::pattern("get-pattern").of_keys(1).token("GET").optional().multiple_token().display("pattern");
const ORDER: Arg =
    Arg::one_of("order", &[Arg::pure_token("asc", "ASC"), Arg::pure_token("desc", "DESC")]).optional();
const ALPHA: Arg = Arg::pure_token("sorting", "ALPHA").optional();

const CONDITION: Arg = EXPIRE_CONDITION.since("7.0.0");

/// Commands on keys of any type, by name.
pub const GENERIC: &[CommandSpec] = &[
    data("copy", -3, generic::copy, WRITE)
        .keys(&[key(RO_ACCESS), KeySpec::range(OW_UPDATE, 2, 0, 1)])
        .databases(DatabaseUse::SelectedAndOption(3))
        .doc("6.2.0", "Copies a value to another key.")
        .complexity("O(1) for strings, else O(N), N = elements")
        .args(&[
            Arg::key("source", 0),
            Arg::key("destination", 1),
            Arg::integer("destination-db").token("DB").optional(),
            Arg::pure_token("replace", "REPLACE").optional(),
        ]),
    data("del", -2, generic::del, MODIFY)
        .keys(&[KeySpec::range(RM_DELETE, 1, -1, 1)])
        .doc("1.0.0", "Removes keys.")
        .complexity("O(N), N = keys, plus their elements where they are collections")
        .args(&[KEY.multiple()])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    data("dump", 2, generic::dump, READ)
        .doc("2.6.0", "Returns a key's value in serialized form, for RESTORE.")
        .complexity("O(N), N = elements and bytes")
        .args(&[KEY])
        .tips(NONDETERMINISTIC),
    data("exists", -2, generic::exists, READ.fast())
        .keys(&[KeySpec::range(KeyFlags::RO, 1, -1, 1)])
        .doc("1.0.0", "Counts how many of the keys exist.")
        .complexity("O(N), N = keys")
        .history(&[("3.0.3", "takes several keys")])
        .args(&[KEY.multiple()])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    data("expire", -3, generic::expire, CHANGE_EXPIRY)
        .doc("1.0.0", "Sets a key's time to live in seconds.")
        .history(&[("7.0.0", "options `NX`, `XX`, `GT` and `LT`")])
        .args(&[KEY, Arg::integer("seconds"), CONDITION]),
    data("expireat", -3, generic::expireat, CHANGE_EXPIRY)
        .doc("1.2.0", "Sets a key's expiry as a Unix time in seconds.")
        .history(&[("7.0.0", "options `NX`, `XX`, `GT` and `LT`")])
        .args(&[KEY, Arg::unix_time("unix-time-seconds"), CONDITION]),
    data("expiretime", 2, generic::expiretime, READ.fast())
        .doc("7.0.0", "Returns the Unix time in seconds at which a key expires.")
        .args(&[KEY]),
    data("keys", 2, generic::keys, CommandSpec::EMPTY)
        .flags(Flags::READONLY.with(internal::ALL_PARTITIONS))
        .categories(Categories::KEYSPACE.with(Categories::DANGEROUS))
        .doc("1.0.0", "Lists the keys whose names match a pattern.")
        .complexity("O(N), N = keys in the database")
        .args(&[Arg::pattern("pattern")])
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"]),
    data("linkedkeys", -2, crate::linked_keys::linked_keys, MODIFY.with(internal::ONLY_STREAM))
        .keys(&[KeySpec::range(RW_UPDATE, 1, -1, 1)])
        .doc("8.0.0", "Names the keys that the next command of a stream depends on.")
        .args(&[KEY.multiple()])
        .system(),
    server("migrate", -6, ServerOp::Migrate)
        .flags(Flags::WRITE.with(Flags::MOVABLEKEYS))
        .categories(Categories::KEYSPACE.with(Categories::DANGEROUS))
        .keys(&[
            KeySpec::range(RW_ACCESS_DELETE, 3, 0, 1),
            KeySpec {
                flags: RW_ACCESS_DELETE.with(KeyFlags::INCOMPLETE),
                begin: BeginSearch::Keyword { keyword: "KEYS", start_from: -2 },
                find: FindKeys::Range { last: -1, step: 1, limit: 0 },
                notes: "",
            },
        ])
        .propagate(Propagate::Effects)
        .doc("2.6.0", "Sends keys to another server, and removes them here.")
        .complexity("O(N), N = bytes")
        .history(&[
            ("3.0.0", "options `COPY` and `REPLACE`"),
            ("3.0.6", "option `KEYS`"),
            ("4.0.7", "option `AUTH`"),
            ("6.0.0", "option `AUTH2`"),
        ])
        .args(&[
            Arg::string("host"),
            Arg::integer("port"),
            Arg::one_of("key-selector", &[KEY, Arg::pure_token("empty-string", "")]),
            Arg::integer("destination-db"),
            Arg::integer("timeout"),
            Arg::pure_token("copy", "COPY").optional().since("3.0.0"),
            Arg::pure_token("replace", "REPLACE").optional().since("3.0.0"),
            Arg::one_of(
                "authentication",
                &[
                    Arg::string("auth").token("AUTH").display("password").since("4.0.7"),
                    Arg::block("auth2", &[Arg::string("username"), Arg::string("password")])
                        .token("AUTH2")
                        .since("6.0.0"),
                ],
            )
            .optional(),
            Arg::key("keys", 1).token("KEYS").display("key").optional().multiple().since("3.0.6"),
        ])
        .tips(NONDETERMINISTIC),
    data("move", 3, generic::move_key, MODIFY.fast())
        .databases(DatabaseUse::SelectedAnd(2))
        .doc("1.0.0", "Moves a key to another database.")
        .args(&[KEY, Arg::integer("db")]),
    container("object", -2).doc("2.2.3", "Groups the commands that look inside stored values.").subcommands(
        &[
            data("encoding", 3, generic::object_encoding, READ)
                .keys(&[KeySpec::range(KeyFlags::RO, 2, 0, 1)])
                .doc("2.2.3", "Returns the internal encoding of a value.")
                .args(&[KEY])
                .tips(NONDETERMINISTIC),
            data("freq", 3, generic::object_freq, READ)
                .keys(&[KeySpec::range(KeyFlags::RO, 2, 0, 1)])
                .doc("4.0.0", "Returns how often a key is used, on the logarithmic scale of LFU.")
                .args(&[KEY])
                .tips(NONDETERMINISTIC),
            CommandSpec::help("object", "Lists the OBJECT subcommands.", "6.2.0")
                .categories(Categories::KEYSPACE),
            data("idletime", 3, generic::object_idletime, READ)
                .keys(&[KeySpec::range(KeyFlags::RO, 2, 0, 1)])
                .doc("2.2.3", "Returns the number of seconds since a key was last used.")
                .args(&[KEY])
                .tips(NONDETERMINISTIC),
            data("refcount", 3, generic::object_refcount, READ)
                .keys(&[KeySpec::range(KeyFlags::RO, 2, 0, 1)])
                .doc("2.2.3", "Returns how many references a value has.")
                .args(&[KEY])
                .tips(NONDETERMINISTIC),
        ],
    ),
    data("persist", 2, generic::persist, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .doc("2.2.0", "Removes the expiry of a key.")
        .args(&[KEY]),
    data("pexpire", -3, generic::pexpire, CHANGE_EXPIRY)
        .doc("2.6.0", "Sets a key's time to live in milliseconds.")
        .history(&[("7.0.0", "options `NX`, `XX`, `GT` and `LT`")])
        .args(&[KEY, Arg::integer("milliseconds"), CONDITION]),
    data("pexpireat", -3, generic::pexpireat, CHANGE_EXPIRY)
        .doc("2.6.0", "Sets a key's expiry as a Unix time in milliseconds.")
        .history(&[("7.0.0", "options `NX`, `XX`, `GT` and `LT`")])
        .args(&[KEY, Arg::unix_time("unix-time-milliseconds"), CONDITION]),
    data("pexpiretime", 2, generic::pexpiretime, READ.fast())
        .doc("7.0.0", "Returns the Unix time in milliseconds at which a key expires.")
        .args(&[KEY]),
    data("pttl", 2, generic::pttl, READ.fast())
        .doc("2.6.0", "Returns how many milliseconds a key has left.")
        .history(&[("2.8.0", "tells a missing key (-2) from one without expiry")])
        .args(&[KEY])
        .tips(NONDETERMINISTIC),
    data("randomkey", 1, generic::randomkey, READ.with(internal::ALL_PARTITIONS))
        .doc("1.0.0", "Picks a key at random.")
        .tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"])
        .keys(&[]),
    data("rename", 3, generic::rename, MODIFY.with(internal::LINKED_KEYS))
        .keys(&[key(RW_ACCESS_DELETE), KeySpec::range(OW_UPDATE, 2, 0, 1)])
        .doc("1.0.0", "Renames a key, and overwrites any key that has the new name.")
        .args(&[KEY, Arg::key("newkey", 1)]),
    data("renamenx", 3, generic::renamenx, MODIFY.fast().with(internal::LINKED_KEYS))
        .keys(&[key(RW_ACCESS_DELETE), KeySpec::range(KeyFlags::OW.with(KeyFlags::INSERT), 2, 0, 1)])
        .doc("1.0.0", "Renames a key, unless a key with the new name exists.")
        .history(&[("3.2.0", "equal names are no error any more")])
        .args(&[KEY, Arg::key("newkey", 1)]),
    CommandSpec { name: "restore", ..RESTORE },
    data("scan", -2, generic::scan, READ.with(internal::ALL_PARTITIONS).with(internal::WALKS))
        .doc("2.8.0", "Iterates over the keys of the database.")
        .complexity("O(1) per call, O(N) for the whole walk, N = keys")
        .history(&[("6.0.0", "filter `TYPE`")])
        .args(&[
            Arg::integer("cursor"),
            Arg::pattern("pattern").token("MATCH").optional(),
            Arg::integer("count").token("COUNT").optional(),
            Arg::string("type").token("TYPE").optional().since("6.0.0"),
        ])
        .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
        .keys(&[]),
    data("sort", -2, generic::sort, CommandSpec::EMPTY)
        .flags(Flags::WRITE.with(Flags::DENYOOM).with(Flags::MOVABLEKEYS).with(internal::ALL_PARTITIONS))
        .categories(SORT_CATEGORIES)
        .keys(&[
            key(RO_ACCESS),
            KeySpec::unknown(RO_ACCESS, "Keys named by BY and GET patterns depend on the elements sorted"),
            KeySpec::unknown(OW_UPDATE, "The STORE option may stand anywhere among the options"),
        ])
        .propagate(Propagate::Verbatim)
        .doc("1.0.0", "Sorts the elements of a list, set or sorted set. It can store the result.")
        .complexity("O(N+M*log(M)), N = elements, M = elements answered")
        .args(&[KEY, BY, LIMIT, GET, ORDER, ALPHA, Arg::key("destination", 2).token("STORE").optional()]),
    data("sort_ro", -2, generic::sort_ro, CommandSpec::EMPTY)
        .flags(Flags::READONLY.with(Flags::MOVABLEKEYS).with(internal::ALL_PARTITIONS))
        .categories(SORT_CATEGORIES)
        .keys(&[
            key(RO_ACCESS),
            KeySpec::unknown(RO_ACCESS, "Keys named by BY and GET patterns depend on the elements sorted"),
        ])
        .doc("7.0.0", "Sorts the elements of a list, set or sorted set.")
        .complexity("O(N+M*log(M)), N = elements, M = elements answered")
        .args(&[KEY, BY, LIMIT, GET, ORDER, ALPHA]),
    data("touch", -2, generic::touch, READ.fast())
        .keys(&[KeySpec::range(KeyFlags::RO, 1, -1, 1)])
        .doc("3.2.1", "Marks keys as used just now and counts those that exist.")
        .complexity("O(N), N = keys")
        .args(&[KEY.multiple()])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
    data("ttl", 2, generic::ttl, READ.fast())
        .doc("1.0.0", "Returns how many seconds a key has left.")
        .history(&[("2.8.0", "tells a missing key (-2) from one without expiry")])
        .args(&[KEY])
        .tips(NONDETERMINISTIC),
    data("type", 2, generic::type_of, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("1.0.0", "Returns the type of a key's value.")
        .args(&[KEY]),
    data("unlink", -2, generic::unlink, MODIFY.fast())
        .keys(&[KeySpec::range(RM_DELETE, 1, -1, 1)])
        .doc("4.0.0", "Removes keys and frees their memory in the background.")
        .complexity("O(1) per key; the freeing is O(N), N = elements")
        .args(&[KEY.multiple()])
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"]),
];

pub(super) const RESTORE_ARGS: &[Arg] = &[
    KEY,
    Arg::integer("ttl"),
    Arg::string("serialized-value"),
    Arg::pure_token("replace", "REPLACE").optional().since("3.0.0"),
    Arg::pure_token("absttl", "ABSTTL").optional().since("5.0.0"),
    Arg::integer("seconds").token("IDLETIME").optional().since("5.0.0"),
    Arg::integer("frequency").token("FREQ").optional().since("5.0.0"),
];

/// The row of RESTORE, and of the name a cluster moves keys by.
pub(super) const RESTORE: CommandSpec = data("restore", -4, generic::restore, CommandSpec::EMPTY)
    .flags(Flags::WRITE.with(Flags::DENYOOM))
    .categories(Categories::KEYSPACE.with(Categories::DANGEROUS))
    .keys(&[key(OW_UPDATE)])
    .propagate(Propagate::Effects)
    .doc("2.6.0", "Creates a key from a value that DUMP has serialized.")
    .complexity("O(N), N = elements and bytes; O(N*log(N)) for sorted sets")
    .history(&[
        ("3.0.0", "option `REPLACE`"),
        ("5.0.0", "option `ABSTTL`"),
        ("5.0.0", "options `IDLETIME` and `FREQ`"),
    ])
    .args(RESTORE_ARGS);
