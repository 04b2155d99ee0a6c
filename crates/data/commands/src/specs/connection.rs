//! Rows of the commands on connections.

use super::row::{
    ADMIN_ANY_STATE, ALL_NODES, ALL_SHARDS, ANY_STATE, NONDETERMINISTIC, NOSCRIPT_ANY_STATE, container,
    engine, server,
};
use crate::operation::{ClientOp, ConnectionOp, EngineOp, ServerOp};
use crate::spec::{Arg, Categories, CommandSpec, DatabaseUse, Flags, internal};

const SKIPME: Arg = Arg::one_of("skipme", &[Arg::pure_token("yes", "YES"), Arg::pure_token("no", "NO")]);

const ON_OR_OFF: &[Arg] =
    &[Arg::one_of("enabled", &[Arg::pure_token("on", "ON"), Arg::pure_token("off", "OFF")])];

/// Filters that valkey 9.0 added to CLIENT LIST and CLIENT KILL. NOT- before the name of any filter turns it round.
const FILTERS: Arg = Arg::one_of(
    "property",
    &[
        Arg::string("name").token("NAME"),
        Arg::integer("idle").token("IDLE"),
        Arg::string("flags").token("FLAGS"),
        Arg::string("lib-name").token("LIB-NAME"),
        Arg::string("lib-ver").token("LIB-VER"),
        Arg::integer("db").token("DB"),
        Arg::string("capa").token("CAPA"),
        Arg::string("ip").token("IP"),
    ],
)
.optional()
.multiple();

/// Flags of the commands that a client may send before it has logged in.
const BEFORE_AUTH: Flags = NOSCRIPT_ANY_STATE.with(Flags::FAST).with(Flags::NO_AUTH).with(Flags::ALLOW_BUSY);

/// Begins the row of a subcommand of CLIENT.
const fn client(name: &'static str, arity: i16, op: ClientOp, flags: Flags) -> CommandSpec {
    server(name, arity, ServerOp::Client(op)).flags(flags).categories(Categories::CONNECTION)
}

/// Commands on connections, by name.
pub const CONNECTION: &[CommandSpec] = &[
    server("auth", -2, ServerOp::Connection(ConnectionOp::Auth))
        .flags(BEFORE_AUTH.with(internal::SENTINEL))
        .categories(Categories::CONNECTION)
        .doc("1.0.0", "Authenticates the connection.")
        .complexity("O(N), N = passwords of the user")
        .history(&[("6.0.0", "takes a user name too")])
        .args(&[Arg::string("username").optional().since("6.0.0"), Arg::string("password")]),
    container("client", -2)
        .flags(internal::SENTINEL)
        .doc("2.4.0", "Groups the commands about client connections.")
        .subcommands(CLIENT_SUBCOMMANDS),
    server("echo", 2, ServerOp::Connection(ConnectionOp::Echo))
        .flags(ANY_STATE.with(Flags::FAST))
        .categories(Categories::CONNECTION)
        .doc("1.0.0", "Returns its argument.")
        .args(&[Arg::string("message")]),
    server("hello", -1, ServerOp::Connection(ConnectionOp::Hello))
        .flags(BEFORE_AUTH.with(internal::SENTINEL))
        .categories(Categories::CONNECTION)
        .doc("6.0.0", "Chooses the protocol version. It can also log in and name the connection.")
        .history(&[("6.2.0", "without a version it only describes the connection")])
        .args(&[Arg::block(
            "arguments",
            &[
                Arg::integer("protover"),
                Arg::block("auth", &[Arg::string("username"), Arg::string("password")])
                    .token("AUTH")
                    .optional(),
                Arg::string("clientname").token("SETNAME").optional(),
            ],
        )
        .optional()]),
    server("ping", -1, ServerOp::Connection(ConnectionOp::Ping))
        .flags(Flags::FAST.with(internal::SENTINEL))
        .categories(Categories::CONNECTION)
        .doc("1.0.0", "Returns PONG, or its argument.")
        .args(&[Arg::string("message").optional()])
        .tips(ALL_SHARDS),
    server("quit", -1, ServerOp::Connection(ConnectionOp::Quit))
        .flags(BEFORE_AUTH.with(internal::SENTINEL))
        .categories(Categories::CONNECTION)
        .doc("1.0.0", "Closes the connection.")
        .deprecated("7.2.0", "closing the connection"),
    server("reset", 1, ServerOp::Connection(ConnectionOp::Reset))
        .flags(BEFORE_AUTH)
        .categories(Categories::CONNECTION)
        .doc("6.2.0", "Resets the connection to the state of a new connection."),
    engine("select", 2, EngineOp::Select)
        .flags(ANY_STATE.with(Flags::FAST))
        .categories(Categories::CONNECTION)
        .databases(DatabaseUse::Named(&[1]))
        .doc("1.0.0", "Selects the database for this connection.")
        .args(&[Arg::integer("index")]),
];

const CLIENT_SUBCOMMANDS: &[CommandSpec] = &[
    client("caching", 3, ClientOp::Caching, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("6.0.0", "Switches the tracking of keys on or off for the next command.")
        .args(&[Arg::one_of("mode", &[Arg::pure_token("yes", "YES"), Arg::pure_token("no", "NO")])]),
    client("capa", -3, ClientOp::Capa, NOSCRIPT_ANY_STATE.with(Flags::ALLOW_BUSY))
        .on_sentinel_port()
        .doc("8.0.0", "Declares a capability of the client, such as `redirect`.")
        .args(&[Arg::string("capability").multiple()]),
    client("getname", 2, ClientOp::Getname, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("2.6.9", "Returns the name given to this connection."),
    client("getredir", 2, ClientOp::Getredir, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("6.0.0", "Returns the id of the connection that gets this one's invalidation messages."),
    CommandSpec::help("client", "Lists the CLIENT subcommands.", "5.0.0")
        .on_sentinel_port()
        .categories(Categories::CONNECTION),
    client("id", 2, ClientOp::Id, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("5.0.0", "Returns the id of this connection."),
    client("import-source", 3, ClientOp::ImportSource, NOSCRIPT_ANY_STATE)
        .doc("8.1.0", "Marks this connection as an import, which lets it see expired keys.")
        .args(ON_OR_OFF),
    client("info", 2, ClientOp::Info, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("6.2.0", "Describes this connection.")
        .tips(NONDETERMINISTIC),
    client("kill", -3, ClientOp::Kill, ADMIN_ANY_STATE)
        .on_sentinel_port()
        .doc("2.4.0", "Closes connections chosen by address, number or other properties.")
        .complexity("O(N), N = connections")
        .history(&[
            ("2.8.12", "chooses by properties rather than by address only"),
            ("2.8.12", "by `ID`"),
            ("3.2.0", "type `master`"),
            ("5.0.0", "type `replica`, of which `slave` is the old name"),
            ("6.2.0", "by `LADDR`"),
            ("7.4.0", "by `MAXAGE`"),
        ])
        .args(&[Arg::one_of(
            "filter",
            &[
                Arg::string("old-format").display("ip:port"),
                Arg::one_of(
                    "new-format",
                    &[
                        Arg::integer("client-id").token("ID").optional().since("2.8.12"),
                        Arg::one_of(
                            "client-type",
                            &[
                                Arg::pure_token("normal", "NORMAL"),
                                Arg::pure_token("master", "MASTER").since("3.2.0"),
                                Arg::pure_token("slave", "SLAVE"),
                                Arg::pure_token("replica", "REPLICA").since("5.0.0"),
                                Arg::pure_token("pubsub", "PUBSUB"),
                            ],
                        )
                        .token("TYPE")
                        .optional()
                        .since("2.8.12"),
                        Arg::string("username").token("USER").optional(),
                        Arg::string("addr").token("ADDR").optional().display("ip:port"),
                        Arg::string("laddr").token("LADDR").optional().since("6.2.0").display("ip:port"),
                        SKIPME.token("SKIPME").optional(),
                        Arg::integer("maxage").token("MAXAGE").optional().since("7.4.0"),
                        FILTERS,
                    ],
                )
                .multiple(),
            ],
        )]),
    client("list", -2, ClientOp::List, ADMIN_ANY_STATE)
        .on_sentinel_port()
        .doc("2.4.0", "Describes the open connections, one per line.")
        .complexity("O(N), N = connections")
        .history(&[
            ("2.8.12", "prints `id`"),
            ("5.0.0", "filter `TYPE`"),
            ("6.0.0", "prints `user`"),
            ("6.2.0", "filter `ID`, prints `argv-mem`, `tot-mem`, `laddr` and `redir`"),
            ("7.0.0", "prints `resp`, `multi-mem`, `rbs` and `rbp`"),
            ("7.0.3", "prints `ssub`"),
            ("7.2.0", "prints `lib-name` and `lib-ver`"),
            ("7.4.0", "prints `watch`"),
        ])
        .args(&[
            Arg::one_of(
                "client-type",
                &[
                    Arg::pure_token("normal", "NORMAL"),
                    Arg::pure_token("master", "MASTER"),
                    Arg::pure_token("replica", "REPLICA"),
                    Arg::pure_token("pubsub", "PUBSUB"),
                ],
            )
            .token("TYPE")
            .optional()
            .since("5.0.0"),
            Arg::integer("client-id").token("ID").optional().multiple().since("6.2.0"),
            Arg::string("username").token("USER").optional(),
            Arg::string("addr").token("ADDR").optional().display("ip:port"),
            Arg::string("laddr").token("LADDR").optional().display("ip:port"),
            SKIPME.token("SKIPME").optional(),
            Arg::integer("maxage").token("MAXAGE").optional(),
            FILTERS,
        ])
        .tips(NONDETERMINISTIC),
    client("no-evict", 3, ClientOp::NoEvict, ADMIN_ANY_STATE)
        .on_sentinel_port()
        .doc("7.0.0", "Sets whether this connection may be closed to free memory.")
        .args(ON_OR_OFF),
    client("no-touch", 3, ClientOp::NoTouch, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("7.2.0", "Sets whether this connection's commands update the access times of keys.")
        .args(ON_OR_OFF),
    client("pause", -3, ClientOp::Pause, ADMIN_ANY_STATE)
        .doc("3.0.0", "Holds back the commands of all connections for a while.")
        .history(&[("6.2.0", "mode `WRITE` holds back writes only")])
        .args(&[
            Arg::integer("timeout"),
            Arg::one_of("mode", &[Arg::pure_token("write", "WRITE"), Arg::pure_token("all", "ALL")])
                .optional()
                .since("6.2.0"),
        ]),
    client("reply", 3, ClientOp::Reply, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("3.2.0", "Switches the replies to this connection on or off, or skips the next.")
        .args(&[Arg::one_of(
            "action",
            &[Arg::pure_token("on", "ON"), Arg::pure_token("off", "OFF"), Arg::pure_token("skip", "SKIP")],
        )]),
    client("setinfo", 4, ClientOp::Setinfo, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("7.2.0", "Records the name or version of the client library.")
        .args(&[Arg::one_of(
            "attr",
            &[Arg::string("libname").token("LIB-NAME"), Arg::string("libver").token("LIB-VER")],
        )])
        .tips(ALL_NODES),
    client("setname", 3, ClientOp::Setname, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("2.6.9", "Gives this connection a name.")
        .args(&[Arg::string("connection-name")])
        .tips(ALL_NODES),
    client("tracking", -3, ClientOp::Tracking, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("6.0.0", "Switches on or off the invalidation messages for client-side caching.")
        .complexity("O(1), some options O(N)")
        .args(&[
            Arg::one_of("status", &[Arg::pure_token("on", "ON"), Arg::pure_token("off", "OFF")]),
            Arg::integer("client-id").token("REDIRECT").optional(),
            Arg::string("prefix").token("PREFIX").optional().multiple_token(),
            Arg::pure_token("bcast", "BCAST").optional(),
            Arg::pure_token("optin", "OPTIN").optional(),
            Arg::pure_token("optout", "OPTOUT").optional(),
            Arg::pure_token("noloop", "NOLOOP").optional(),
        ]),
    client("trackinginfo", 2, ClientOp::Trackinginfo, NOSCRIPT_ANY_STATE)
        .on_sentinel_port()
        .doc("6.2.0", "Shows the CLIENT TRACKING options of this connection."),
    client("unblock", -3, ClientOp::Unblock, ADMIN_ANY_STATE)
        .on_sentinel_port()
        .doc("5.0.0", "Wakes a connection that waits in a blocking command.")
        .complexity("O(log(N)), N = connections")
        .args(&[
            Arg::integer("client-id"),
            Arg::one_of(
                "unblock-type",
                &[Arg::pure_token("timeout", "TIMEOUT"), Arg::pure_token("error", "ERROR")],
            )
            .optional(),
        ]),
    client("unpause", 2, ClientOp::Unpause, ADMIN_ANY_STATE)
        .doc("6.2.0", "Ends a pause early.")
        .complexity("O(N), N = paused connections"),
];
