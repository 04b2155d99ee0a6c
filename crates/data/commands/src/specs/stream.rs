//! Rows of the commands on streams.

use super::row::{KEY, NONDETERMINISTIC, RO_ACCESS, RW_DELETE, RW_INSERT, RW_UPDATE, container, data, key};
use crate::families::stream;
use crate::spec::{Arg, BeginSearch, Categories, CommandSpec, FindKeys, Flags, KeyFlags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::STREAM);
const WRITE: CommandSpec = CommandSpec::writer(Categories::STREAM);
const MODIFY: CommandSpec = CommandSpec::modifier(Categories::STREAM);

const GROUP: Arg = Arg::string("group");
const CONSUMER: Arg = Arg::string("consumer");
const ID: Arg = Arg::string("id");
const IDS: Arg = ID.multiple();
const COUNT: Arg = Arg::integer("count").token("COUNT").optional();
const START: Arg = Arg::string("start");
const END: Arg = Arg::string("end");
const MIN_IDLE: Arg = Arg::string("min-idle-time");
const JUSTID: Arg = Arg::pure_token("justid", "JUSTID").optional();
const MAX_COUNT: Arg = Arg::integer("maxcount").token("MAXCOUNT").optional().since("8.10.0");
const MAX_SIZE: Arg = Arg::integer("maxsize").token("MAXSIZE").optional().since("8.10.0");
const BLOCK: Arg = Arg::integer("milliseconds").token("BLOCK").optional();

/// The option that selects the treatment of references to deleted entries.
const CONDITION: Arg = Arg::one_of(
    "condition",
    &[
        Arg::pure_token("keepref", "KEEPREF"),
        Arg::pure_token("delref", "DELREF"),
        Arg::pure_token("acked", "ACKED"),
    ],
)
.optional()
.since("8.2.0");

const COUNTED_IDS: Arg = Arg::block("ids", &[Arg::integer("numids"), IDS]).token("IDS");

const TRIM: Arg = Arg::block(
    "trim",
    &[
        Arg::one_of(
            "strategy",
            &[Arg::pure_token("maxlen", "MAXLEN"), Arg::pure_token("minid", "MINID").since("6.2.0")],
        ),
        Arg::one_of("operator", &[Arg::pure_token("equal", "="), Arg::pure_token("approximately", "~")])
            .optional(),
        Arg::string("threshold"),
        Arg::integer("count").token("LIMIT").optional().since("6.2.0"),
    ],
);

const STREAMS: Arg = Arg::block("streams", &[KEY.multiple(), IDS]).token("STREAMS");
const GROUP_ID: Arg = Arg::one_of("id-selector", &[ID, Arg::pure_token("new-id", "$")]);

const ENTRIES_READ: Arg = Arg::integer("entriesread").display("entries-read").token("ENTRIESREAD").optional();

/// Returns the key spec for the keys after STREAMS: the first half of the remaining arguments, the other half being ids.
const fn streams(start_from: i32) -> KeySpec {
    KeySpec {
        flags: RO_ACCESS,
        begin: BeginSearch::Keyword { keyword: "STREAMS", start_from },
        find: FindKeys::Range { last: -1, step: 1, limit: 2 },
        notes: "",
    }
}

/// Commands on streams, by name.
pub const STREAM: &[CommandSpec] = &[
    data("xack", -4, stream::xack, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .doc("5.0.0", "Acknowledges entries, which removes them from a group's pending entries.")
        .complexity("O(1) for each id")
        .args(&[KEY, GROUP, IDS]),
    data("xackdel", -6, stream::xackdel, MODIFY.fast())
        .keys(&[key(RW_UPDATE.with(KeyFlags::DELETE))])
        .propagate(Propagate::Effects)
        .doc("8.2.0", "Acknowledges entries in a group and deletes them, with options for other groups.")
        .complexity("O(1) for each id and group")
        .args(&[KEY, GROUP, CONDITION, COUNTED_IDS]),
    data("xadd", -5, stream::xadd, WRITE.fast())
        .keys(&[
            key(RW_UPDATE).notes("The key is updated rather than inserted to, since the command may trim")
        ])
        .propagate(Propagate::Effects)
        .doc("5.0.0", "Appends an entry to a stream, and can trim it. Creates the stream if needed.")
        .complexity("O(1), and O(N) when trimming, N = entries removed")
        .history(&[
            ("6.2.0", "takes `NOMKSTREAM`, `MINID` and `LIMIT`"),
            ("7.0.0", "takes ids of the form `<ms>-*`"),
            ("8.2.0", "takes `KEEPREF`, `DELREF` and `ACKED`"),
            ("8.6.0", "takes `IDMPAUTO` and `IDMP`"),
        ])
        .args(&[
            KEY,
            Arg::pure_token("nomkstream", "NOMKSTREAM").optional().since("6.2.0"),
            CONDITION,
            Arg::one_of(
                "idmp",
                &[
                    Arg::string("producer-id").token("IDMPAUTO"),
                    Arg::block("idmp-block", &[Arg::string("producer-id"), Arg::string("idempotent-id")])
                        .token("IDMP"),
                ],
            )
            .optional()
            .since("8.6.0"),
            TRIM.optional(),
            Arg::one_of("id-selector", &[Arg::pure_token("auto-id", "*"), ID]),
            Arg::block("data", &[Arg::string("field"), Arg::string("value")]).multiple(),
        ])
        .tips(NONDETERMINISTIC),
    data("xautoclaim", -6, stream::xautoclaim, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .propagate(Propagate::Effects)
        .doc("6.2.0", "Finds pending entries that have been idle too long, and gives them to a consumer.")
        .complexity("O(N), N = count")
        .history(&[("7.0.0", "answers also which pending entries the stream has no more")])
        .args(&[KEY, GROUP, CONSUMER, MIN_IDLE, START, COUNT, JUSTID])
        .tips(NONDETERMINISTIC),
    data("xcfgset", -2, stream::xcfgset, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("8.6.0", "Sets how long and how many idempotent message ids are kept, and clears them.")
        .args(&[
            KEY,
            Arg::integer("duration").token("IDMP-DURATION").optional(),
            Arg::integer("maxsize").token("IDMP-MAXSIZE").optional(),
        ]),
    data("xclaim", -6, stream::xclaim, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("5.0.0", "Gives pending entries to another consumer.")
        .complexity("O(log N) for each id, N = pending entries of the group")
        .args(&[
            KEY,
            GROUP,
            CONSUMER,
            MIN_IDLE,
            IDS,
            Arg::integer("ms").token("IDLE").optional(),
            Arg::unix_time("unix-time-milliseconds").token("TIME").optional(),
            Arg::integer("count").token("RETRYCOUNT").optional(),
            Arg::pure_token("force", "FORCE").optional(),
            JUSTID,
            Arg::string("lastid").token("LASTID").optional(),
        ])
        .tips(NONDETERMINISTIC),
    data("xdel", -3, stream::xdel, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .doc("5.0.0", "Deletes entries, and returns how many it has deleted.")
        .complexity("O(1) for each id")
        .args(&[KEY, IDS]),
    data("xdelex", -5, stream::xdelex, MODIFY.fast())
        .keys(&[key(RW_DELETE)])
        .propagate(Propagate::Effects)
        .doc("8.2.0", "Deletes entries, with options for the consumer groups that refer to them.")
        .complexity("O(1) for each id and group")
        .args(&[KEY, CONDITION, COUNTED_IDS]),
    XGROUP,
    data("xidmprecord", 5, stream::xidmprecord, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("8.6.2", "Records the idempotent message id of an entry. Append-only files use it.")
        .args(&[KEY, Arg::string("pid"), Arg::string("iid"), Arg::string("stream-id")]),
    XINFO,
    data("xlen", 2, stream::xlen, READ.fast())
        .keys(&[key(KeyFlags::RO)])
        .doc("5.0.0", "Returns the number of entries.")
        .args(&[KEY]),
    data("xnack", -7, stream::xnack, MODIFY.fast())
        .keys(&[key(RW_UPDATE)])
        .propagate(Propagate::Effects)
        .doc("8.8.0", "Releases pending entries, so that another consumer can claim them at once.")
        .complexity("O(log(N)) for each id, N = pending entries")
        .args(&[
            KEY,
            GROUP,
            Arg::one_of(
                "mode",
                &[
                    Arg::pure_token("silent", "SILENT"),
                    Arg::pure_token("fail", "FAIL"),
                    Arg::pure_token("fatal", "FATAL"),
                ],
            ),
            COUNTED_IDS,
            Arg::integer("count").token("RETRYCOUNT").optional(),
            Arg::pure_token("force", "FORCE").optional(),
        ]),
    data("xpending", -3, stream::xpending, READ)
        .doc("5.0.0", "Summarizes or lists a group's pending entries. Idle times are in milliseconds.")
        .complexity("O(N), N = entries looked at; the summary O(M), M = consumers")
        .history(&[("6.2.0", "takes `IDLE` and exclusive ends of the interval")])
        .args(&[
            KEY,
            GROUP,
            Arg::block(
                "filters",
                &[
                    Arg::integer("min-idle-time").token("IDLE").optional().since("6.2.0"),
                    START,
                    END,
                    Arg::integer("count"),
                    CONSUMER.optional(),
                ],
            )
            .optional(),
        ])
        .tips(NONDETERMINISTIC),
    data("xrange", -4, stream::xrange, READ)
        .doc("5.0.0", "Returns the entries between two ids.")
        .complexity("O(N), N = entries answered")
        .history(&[("6.2.0", "takes exclusive ends")])
        .args(&[KEY, START, END, COUNT]),
    data("xread", -4, stream::xread, READ.with(Flags::BLOCKING).with(Flags::MOVABLEKEYS))
        .keys(&[streams(1)])
        .doc("5.0.0", "Returns the entries after a given id, from one or more streams. It can block.")
        .complexity("O(N), N = entries answered")
        .history(&[("8.10.0", "takes `MAXCOUNT` and `MAXSIZE`")])
        .args(&[COUNT, MAX_COUNT, MAX_SIZE, BLOCK, STREAMS]),
    data("xreadgroup", -7, stream::xreadgroup, MODIFY.with(Flags::BLOCKING).with(Flags::MOVABLEKEYS))
        .keys(&[streams(4)])
        .propagate(Propagate::Effects)
        .doc("5.0.0", "Returns new or pending entries to a consumer of a group. It can block.")
        .complexity("O(N), N = entries answered")
        .history(&[("8.4.0", "takes `CLAIM`"), ("8.10.0", "takes `MAXCOUNT` and `MAXSIZE`")])
        .args(&[
            Arg::block("group-block", &[GROUP, CONSUMER]).token("GROUP"),
            COUNT,
            MAX_COUNT,
            MAX_SIZE,
            BLOCK,
            Arg::integer("min-idle-time").token("CLAIM").optional().since("8.4.0"),
            Arg::pure_token("noack", "NOACK").optional(),
            STREAMS,
        ]),
    data("xrevrange", -4, stream::xrevrange, READ)
        .doc("5.0.0", "Returns the entries between two ids, newest first.")
        .complexity("O(N), N = entries answered")
        .history(&[("6.2.0", "takes exclusive ends")])
        .args(&[KEY, END, START, COUNT]),
    data("xsetid", -3, stream::xsetid, WRITE.fast())
        .keys(&[key(RW_UPDATE)])
        .doc("5.0.0", "Sets the last id of a stream. Replication uses it.")
        .history(&[("7.0.0", "takes `ENTRIESADDED` and `MAXDELETEDID`")])
        .args(&[
            KEY,
            Arg::string("last-id"),
            Arg::integer("entries-added").token("ENTRIESADDED").optional().since("7.0.0"),
            Arg::string("max-deleted-id").token("MAXDELETEDID").optional().since("7.0.0"),
        ]),
    data("xtrim", -4, stream::xtrim, MODIFY)
        .keys(&[key(RW_DELETE)])
        .propagate(Propagate::Effects)
        .doc("5.0.0", "Removes the oldest entries.")
        .complexity("O(N), N = entries removed")
        .history(&[
            ("6.2.0", "takes `MINID` and `LIMIT`"),
            ("8.2.0", "takes `KEEPREF`, `DELREF` and `ACKED`"),
        ])
        .args(&[KEY, TRIM, CONDITION])
        .tips(NONDETERMINISTIC),
];

const XGROUP: CommandSpec =
    container("xgroup", -2).doc("5.0.0", "Groups the commands that manage consumer groups.").subcommands(&[
        data("create", -5, stream::xgroup_create, WRITE)
            .propagate(Propagate::Effects)
            .keys(&[KeySpec::range(RW_INSERT, 2, 0, 1)])
            .doc("5.0.0", "Creates a consumer group.")
            .history(&[("7.0.0", "takes `ENTRIESREAD`")])
            .args(&[KEY, GROUP, GROUP_ID, Arg::pure_token("mkstream", "MKSTREAM").optional(), ENTRIES_READ]),
        data("createconsumer", 5, stream::xgroup_createconsumer, WRITE)
            .keys(&[KeySpec::range(RW_INSERT, 2, 0, 1)])
            .doc("6.2.0", "Creates a consumer in a group.")
            .args(&[KEY, GROUP, CONSUMER]),
        data("delconsumer", 5, stream::xgroup_delconsumer, MODIFY)
            .keys(&[KeySpec::range(RW_DELETE, 2, 0, 1)])
            .doc("5.0.0", "Removes a consumer and its pending entries, and returns their number.")
            .complexity("O(N), N = its pending entries")
            .args(&[KEY, GROUP, CONSUMER]),
        data("destroy", 4, stream::xgroup_destroy, MODIFY)
            .keys(&[KeySpec::range(RW_DELETE, 2, 0, 1)])
            .doc("5.0.0", "Removes a group.")
            .complexity("O(N), N = its pending entries")
            .args(&[KEY, GROUP]),
        CommandSpec::help("xgroup", "Lists the XGROUP subcommands.", "5.0.0").categories(Categories::STREAM),
        data("setid", -5, stream::xgroup_setid, MODIFY)
            .propagate(Propagate::Effects)
            .keys(&[KeySpec::range(RW_UPDATE, 2, 0, 1)])
            .doc("5.0.0", "Sets the last delivered id of a group.")
            .history(&[("7.0.0", "takes `ENTRIESREAD`")])
            .args(&[KEY, GROUP, GROUP_ID, ENTRIES_READ]),
    ]);

const XINFO: CommandSpec =
    container("xinfo", -2).doc("5.0.0", "Groups the commands that look inside streams.").subcommands(&[
        data("consumers", 4, stream::xinfo_consumers, READ)
            .keys(&[KeySpec::range(RO_ACCESS, 2, 0, 1)])
            .doc("5.0.0", "Lists the consumers of a group.")
            .complexity("O(N), N = consumers")
            .history(&[("7.2.0", "answers `inactive`; `idle` is the time since the last attempt")])
            .args(&[KEY, GROUP])
            .tips(NONDETERMINISTIC),
        data("groups", 3, stream::xinfo_groups, READ)
            .keys(&[KeySpec::range(RO_ACCESS, 2, 0, 1)])
            .doc("5.0.0", "Lists the groups of a stream.")
            .complexity("O(N), N = groups")
            .history(&[("7.0.0", "answers `entries-read` and `lag`")])
            .args(&[KEY]),
        CommandSpec::help("xinfo", "Lists the XINFO subcommands.", "5.0.0").categories(Categories::STREAM),
        data("stream", -3, stream::xinfo_stream, READ)
            .keys(&[KeySpec::range(RO_ACCESS, 2, 0, 1)])
            .doc("5.0.0", "Describes a stream. With FULL, it includes entries and groups.")
            .history(&[
                ("6.0.0", "takes `FULL`"),
                (
                    "7.0.0",
                    "answers `max-deleted-entry-id`, `entries-added`, `recorded-first-entry-id`, \
                     `entries-read` and `lag`",
                ),
                ("7.2.0", "answers `active-time`; `seen-time` is that of the last attempt"),
            ])
            .args(&[KEY, Arg::block("full-block", &[Arg::pure_token("full", "FULL"), COUNT]).optional()]),
    ]);
