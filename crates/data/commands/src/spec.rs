//! The shape of a command's row: everything the server knows about a command stands in one `CommandSpec`.

use crate::args::Args;
use crate::context::Context;
use crate::error::CommandError;
use crate::operation::{EngineOp, ServerOp};
use redoubt_resp::Reply;

/// A data command's handler: reads arguments, works on the transaction in `Context`, writes one reply.
///
/// On `Err` whatever it wrote to the reply is discarded and the error is sent instead.
pub type Handler = fn(&mut Context<'_>, &Args<'_>, &mut Reply<'_>) -> Result<(), CommandError>;

/// The code that runs a command: a data handler, the engine or the server.
#[derive(Clone, Copy)]
pub enum Run {
    /// A pure handler over the transaction.
    Data(Handler),
    /// An operation of the engine, which may run other commands.
    Engine(EngineOp),
    /// An operation that needs more of the server than its data.
    Server(ServerOp),
    /// A container: only its subcommands run. Called bare it fails on arity.
    Container,
}

/// Set of command flags, named as `COMMAND` prints them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flags(pub u64);

/// Set of ACL categories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Categories(pub u32);

macro_rules! bits {
    ($type:ident, $table:ident: $($(#[$doc:meta])* $name:ident = $bit:literal, $text:literal;)*) => {
        #[allow(missing_docs, reason = "each is the published name beside it")]
        impl $type {
            pub const NONE: $type = $type(0);
            $($(#[$doc])* pub const $name: $type = $type(1 << $bit);)*
            /// The union of both sets.
            pub const fn with(self, other: $type) -> $type { $type(self.0 | other.0) }
            /// True if every member of `other` is in the set.
            pub const fn has(self, other: $type) -> bool { self.0 & other.0 == other.0 }
            /// True if any member of `other` is in the set.
            pub const fn any(self, other: $type) -> bool { self.0 & other.0 != 0 }
            /// Names of the members, in the table's order.
            pub fn names(self) -> impl Iterator<Item = &'static str> {
                $table.iter().filter(move |(bit, _)| self.has(*bit)).map(|(_, name)| *name)
            }
        }
        /// Members and the names `COMMAND` prints for them.
        pub const $table: &[($type, &str)] = &[$(($type::$name, $text)),*];
    };
}

bits! { Flags, FLAG_NAMES:
    WRITE = 0, "write";
    READONLY = 1, "readonly";
    DENYOOM = 2, "denyoom";
    MODULE = 3, "module";
    ADMIN = 4, "admin";
    PUBSUB = 5, "pubsub";
    NOSCRIPT = 6, "noscript";
    BLOCKING = 7, "blocking";
    LOADING = 8, "loading";
    STALE = 9, "stale";
    SKIP_MONITOR = 10, "skip_monitor";
    SKIP_SLOWLOG = 11, "skip_slowlog";
    ASKING = 12, "asking";
    FAST = 13, "fast";
    NO_AUTH = 14, "no_auth";
    NO_MANDATORY_KEYS = 16, "no_mandatory_keys";
    PROTECTED = 17, "protected";
    NO_ASYNC_LOADING = 18, "no_async_loading";
    NO_MULTI = 19, "no_multi";
    MOVABLEKEYS = 20, "movablekeys";
    ALLOW_BUSY = 21, "allow_busy";
    TOUCHES_ARBITRARY_KEYS = 22, "TOUCHES_ARBITRARY_KEYS";
}

/// Flags of ours that `COMMAND` does not print: how the dispatcher treats a row.
pub mod internal {
    use super::Flags;
    /// Part of what a Sentinel's port answers to. A subcommand needs it as well as its container.
    pub const SENTINEL: Flags = Flags(1 << 26);
    /// Of Sentinels only: a server without failover does not know it. It runs whatever state the data are in.
    pub const ONLY_SENTINEL: Flags = Flags(1 << 27);
    /// Of files and of primaries' streams: no client knows it.
    pub const ONLY_STREAM: Flags = Flags(1 << 24);
    /// Runs holding every partition (FLUSHALL, KEYS, SCAN, SORT with patterns...).
    pub const ALL_PARTITIONS: Flags = Flags(1 << 28);
    /// Counts as a write for CLIENT PAUSE WRITE, although it changes no key (PUBLISH) or is a read (PFCOUNT). Redis keeps
    /// it out of what COMMAND prints.
    pub const MAY_REPLICATE: Flags = Flags(1 << 29);
    /// Runs while data are being loaded, although Redis refuses it then: there the data of a new replica are in place before anybody can
    /// ask.
    pub const WHILE_LOADING: Flags = Flags(1 << 25);
    /// With `ALL_PARTITIONS`: outside a transaction its handler takes the partitions itself, one after the other (SCAN).
    pub const WALKS: Flags = Flags(1 << 30);
    /// Its handler gets a `SearchCall`, and may unlock its keys before it ends.
    pub const SEARCHES: Flags = Flags(1 << 31);
    /// With `SEARCHES`: in a cluster its handler asks all shards.
    pub const ALL_SHARDS: Flags = Flags(1 << 15);
    /// With `SEARCHES`, `NOSCRIPT` and `NO_MULTI`: only a connection that has logged in as a node may call it.
    pub const ONLY_NODES: Flags = Flags(1 << 23);
    /// Its handler may lock keys that are linked with those of the call. A transaction or a script with it holds every partition.
    pub const LINKED_KEYS: Flags = Flags(1 << 32);
}

bits! { Categories, CATEGORY_NAMES:
    KEYSPACE = 0, "keyspace";
    READ = 1, "read";
    WRITE = 2, "write";
    SET = 3, "set";
    SORTEDSET = 4, "sortedset";
    LIST = 5, "list";
    HASH = 6, "hash";
    STRING = 7, "string";
    BITMAP = 8, "bitmap";
    HYPERLOGLOG = 9, "hyperloglog";
    GEO = 10, "geo";
    STREAM = 11, "stream";
    PUBSUB = 12, "pubsub";
    ADMIN = 13, "admin";
    FAST = 14, "fast";
    SLOW = 15, "slow";
    BLOCKING = 16, "blocking";
    DANGEROUS = 17, "dangerous";
    CONNECTION = 18, "connection";
    TRANSACTION = 19, "transaction";
    SCRIPTING = 20, "scripting";
    BLOOM = 21, "bloom";
    CUCKOO = 22, "cuckoo";
    CMS = 23, "cms";
    TOPK = 24, "topk";
    TDIGEST = 25, "tdigest";
    JSON = 26, "json";
    ARRAY = 27, "array";
    SEARCH = 28, "search";
    TIMESERIES = 29, "timeseries";
}

/// The form in which a successful write enters the replication log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagate {
    /// Nothing: reads and connection commands.
    Never,
    /// The arguments as received, when the command changed something.
    Verbatim,
    /// The commands that the handler emitted through `Context::effect`.
    Effects,
}

/// Set of flags for the access that a key spec declares, such as RO or RW; `COMMAND` prints the set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyFlags(pub u16);

bits! { KeyFlags, KEY_FLAG_NAMES:
    RO = 0, "RO";
    RW = 1, "RW";
    OW = 2, "OW";
    RM = 3, "RM";
    ACCESS = 4, "access";
    UPDATE = 5, "update";
    INSERT = 6, "insert";
    DELETE = 7, "delete";
    NOT_KEY = 8, "not_key";
    INCOMPLETE = 9, "incomplete";
    VARIABLE_FLAGS = 10, "variable_flags";
}

/// The rule for finding the first key of a group in the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BeginSearch {
    /// At this argument (0 is the command name).
    Index(i32),
    /// After the keyword, searched from argument `start_from` (negative: from the end, backwards).
    Keyword {
        /// Token to look for, any case.
        keyword: &'static str,
        /// First argument looked at.
        start_from: i32,
    },
    /// Cannot be told from the arguments.
    Unknown,
}

/// The rule for finding the keys of a group, relative to its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindKeys {
    /// From the beginning up to `last` (negative counts from the last argument), every `step`; `limit` > 1 stops
    /// after 1/limit of the remaining arguments.
    Range {
        /// Last key, relative to the beginning, or from the end when negative.
        last: i32,
        /// Distance between keys.
        step: i32,
        /// Fraction of the rest that is keys: 0 and 1 mean all.
        limit: i32,
    },
    /// A count at `index`, then keys from `first`.
    Keynum {
        /// Position of the count, relative to the beginning.
        index: i32,
        /// Position of the first key, relative to the beginning.
        first: i32,
        /// Distance between keys.
        step: i32,
    },
    /// Cannot be told from the arguments.
    Unknown,
}

/// A key spec: the rules for finding one group of keys in a command's arguments, and the access to these keys.
/// Rules: <https://redis.io/docs/latest/develop/reference/key-specs/>
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// Access the command makes to these keys.
    pub flags: KeyFlags,
    /// The rule for finding the beginning of the group.
    pub begin: BeginSearch,
    /// The rule for finding the keys from there.
    pub find: FindKeys,
    /// Remark printed by COMMAND INFO, or "".
    pub notes: &'static str,
}

impl KeySpec {
    /// Keys from argument `first` to `last` (relative to `first`; negative from the end) every `step`.
    pub const fn range(flags: KeyFlags, first: i32, last: i32, step: i32) -> KeySpec {
        KeySpec {
            flags,
            begin: BeginSearch::Index(first),
            find: FindKeys::Range { last, step, limit: 0 },
            notes: "",
        }
    }
    /// Returns a key spec for keys that cannot be found from the arguments; `notes` says why.
    pub const fn unknown(flags: KeyFlags, notes: &'static str) -> KeySpec {
        KeySpec { flags, begin: BeginSearch::Unknown, find: FindKeys::Unknown, notes }
    }
    /// Adds a note to the key spec.
    pub const fn notes(mut self, notes: &'static str) -> KeySpec {
        self.notes = notes;
        self
    }
    /// Returns a key spec for a key count at argument `at`, directly followed by the keys.
    pub const fn keynum(flags: KeyFlags, at: i32) -> KeySpec {
        KeySpec {
            flags,
            begin: BeginSearch::Index(at),
            find: FindKeys::Keynum { index: 0, first: 1, step: 1 },
            notes: "",
        }
    }
}

/// Type of an argument in the tree that COMMAND DOCS prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the published names")]
pub enum ArgKind {
    String,
    Integer,
    Double,
    Key,
    Pattern,
    UnixTime,
    PureToken,
    OneOf,
    Block,
}

/// The description of one argument in a command's syntax, for COMMAND DOCS.
#[derive(Clone, Copy, Debug)]
pub struct Arg {
    /// Name of the value.
    pub name: &'static str,
    /// Type of the value.
    pub kind: ArgKind,
    /// Literal that precedes the value, or "".
    pub token: &'static str,
    /// Index of the key spec that the argument belongs to.
    pub key_spec: Option<u8>,
    /// May be left out.
    pub optional: bool,
    /// May be repeated.
    pub multiple: bool,
    /// The token is repeated with each value.
    pub multiple_token: bool,
    /// Version it came with, or "" when as old as the command.
    pub since: &'static str,
    /// Name shown to a person where it differs from `name`, or "".
    pub display: &'static str,
    /// Members of a `OneOf` or `Block`.
    pub args: &'static [Arg],
}

impl Arg {
    /// A required argument without token.
    pub const fn new(name: &'static str, kind: ArgKind) -> Arg {
        Arg {
            name,
            kind,
            token: "",
            key_spec: None,
            optional: false,
            multiple: false,
            multiple_token: false,
            since: "",
            display: "",
            args: &[],
        }
    }
    /// A required string.
    pub const fn string(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::String)
    }
    /// A required integer.
    pub const fn integer(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Integer)
    }
    /// A required floating-point number.
    pub const fn double(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Double)
    }
    /// A required glob pattern.
    pub const fn pattern(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::Pattern)
    }
    /// A required Unix timestamp.
    pub const fn unix_time(name: &'static str) -> Arg {
        Arg::new(name, ArgKind::UnixTime)
    }
    /// A key that belongs to key spec `spec`.
    pub const fn key(name: &'static str, spec: u8) -> Arg {
        let mut arg = Arg::new(name, ArgKind::Key);
        arg.key_spec = Some(spec);
        arg
    }
    /// A bare literal.
    pub const fn pure_token(name: &'static str, token: &'static str) -> Arg {
        Arg::new(name, ArgKind::PureToken).token(token)
    }
    /// One of the alternatives.
    pub const fn one_of(name: &'static str, args: &'static [Arg]) -> Arg {
        let mut arg = Arg::new(name, ArgKind::OneOf);
        arg.args = args;
        arg
    }
    /// Arguments that come together.
    pub const fn block(name: &'static str, args: &'static [Arg]) -> Arg {
        let mut arg = Arg::new(name, ArgKind::Block);
        arg.args = args;
        arg
    }
    /// Sets the literal token that precedes the argument.
    pub const fn token(mut self, token: &'static str) -> Arg {
        self.token = token;
        self
    }
    /// Ties the argument to key spec `spec`, although it is no key itself (a pattern of keys).
    pub const fn of_keys(mut self, spec: u8) -> Arg {
        self.key_spec = Some(spec);
        self
    }
    /// Marks the argument as optional.
    pub const fn optional(mut self) -> Arg {
        self.optional = true;
        self
    }
    /// Marks the argument as repeatable.
    pub const fn multiple(mut self) -> Arg {
        self.multiple = true;
        self
    }
    /// Marks the argument as repeatable, with its token repeated each time.
    pub const fn multiple_token(mut self) -> Arg {
        self.multiple = true;
        self.multiple_token = true;
        self
    }
    /// Sets the version that introduced the argument.
    pub const fn since(mut self, version: &'static str) -> Arg {
        self.since = version;
        self
    }
    /// Sets the name under which the argument is displayed.
    pub const fn display(mut self, text: &'static str) -> Arg {
        self.display = text;
        self
    }
}

/// A command's documentation for COMMAND DOCS.
#[derive(Clone, Copy, Debug)]
pub struct Doc {
    /// One sentence, our own words.
    pub summary: &'static str,
    /// First Redis version that has it.
    pub since: &'static str,
    /// Cost in O-notation.
    pub complexity: &'static str,
    /// Version that deprecated it, or "".
    pub deprecated_since: &'static str,
    /// The replacement for a deprecated command, or "".
    pub replaced_by: &'static str,
    /// For those who work on the server, not for its users.
    pub system: bool,
    /// (version, what changed) pairs, our own words.
    pub history: &'static [(&'static str, &'static str)],
    /// Argument tree.
    pub args: &'static [Arg],
}

impl Doc {
    /// Creates the documentation of a command, without arguments, history or deprecation.
    pub const fn new(summary: &'static str, since: &'static str, complexity: &'static str) -> Doc {
        Doc {
            summary,
            since,
            complexity,
            deprecated_since: "",
            replaced_by: "",
            system: false,
            history: &[],
            args: &[],
        }
    }
    /// Marks the command as deprecated since a version, and names its replacement.
    pub const fn deprecated(mut self, since: &'static str, replaced_by: &'static str) -> Doc {
        self.deprecated_since = since;
        self.replaced_by = replaced_by;
        self
    }
    /// Marks the command as internal, not meant for users.
    pub const fn system(mut self) -> Doc {
        self.system = true;
        self
    }
    /// Sets the command's history: pairs of a version and what changed in it.
    pub const fn history(mut self, history: &'static [(&'static str, &'static str)]) -> Doc {
        self.history = history;
        self
    }
    /// Sets the tree of the command's arguments.
    pub const fn args(mut self, args: &'static [Arg]) -> Doc {
        self.args = args;
        self
    }
}

/// The rule for finding the databases that a call uses, for the ACL check of users that are restricted to some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseUse {
    /// The one that is selected.
    Selected,
    /// Every one.
    All,
    /// Those that the words at these positions name, and no other.
    Named(&'static [usize]),
    /// The one that is selected, and the one that the word at this position names.
    SelectedAnd(usize),
    /// The one that is selected, and the one that follows the option `DB`, which may stand at this position or later.
    SelectedAndOption(usize),
}

/// A command's row in the table: its name, arity, flags, key specs, handler and documentation. The name stands only here.
#[derive(Clone, Copy)]
pub struct CommandSpec {
    /// Lower case. A subcommand's row holds only its own word ("setname").
    pub name: &'static str,
    /// As in `COMMAND`: words in a call, the name (and subcommand) included; negative is a minimum.
    pub arity: i16,
    /// Flags, `internal` ones included.
    pub flags: Flags,
    /// ACL categories beyond those that follow from flags (write, read, fast or slow, blocking, admin).
    pub categories: Categories,
    /// The key specs.
    pub keys: &'static [KeySpec],
    /// The databases that the command uses, if it uses keys.
    pub databases: DatabaseUse,
    /// Position of the first element (field, member) it looks for in the collection at its key; 0 is none. Only a hint:
    /// the memory of the elements that a pipeline names is fetched ahead.
    pub element: usize,
    /// The form in which the command is logged.
    pub propagate: Propagate,
    /// The code that runs the command.
    pub run: Run,
    /// Documentation.
    pub doc: Doc,
    /// Client hints, as `COMMAND` prints them.
    pub tips: &'static [&'static str],
    /// Rows of a container.
    pub subcommands: &'static [CommandSpec],
}

/// Key of a command that reads its first argument.
const KEY_READ: &[KeySpec] = &[KeySpec::range(KeyFlags::RO.with(KeyFlags::ACCESS), 1, 0, 1)];
/// Key of a command that changes its first argument.
const KEY_CHANGED: &[KeySpec] =
    &[KeySpec::range(KeyFlags::RW.with(KeyFlags::ACCESS).with(KeyFlags::UPDATE), 1, 0, 1)];

impl CommandSpec {
    /// Returns the default row for a read-only command on one key.
    pub const fn reader(categories: Categories) -> CommandSpec {
        CommandSpec { flags: Flags::READONLY, categories, keys: KEY_READ, ..CommandSpec::EMPTY }
    }

    /// True for a search command whose reply differs when it is repeated, because it moves a cursor of the server.
    pub fn moves_cursor(&self) -> bool {
        self.flags.has(internal::SEARCHES) && self.tips.contains(&"nondeterministic_output")
    }

    /// Returns the default row for a write command that changes one key, is refused when memory is full, and is
    /// propagated verbatim to replicas and the append-only file.
    pub const fn writer(categories: Categories) -> CommandSpec {
        let flags = Flags::WRITE.with(Flags::DENYOOM);
        CommandSpec {
            flags,
            categories,
            keys: KEY_CHANGED,
            propagate: Propagate::Verbatim,
            ..CommandSpec::EMPTY
        }
    }

    /// Default values for the fields that a row omits.
    pub const EMPTY: CommandSpec = CommandSpec {
        name: "",
        arity: 0,
        flags: Flags::NONE,
        categories: Categories::NONE,
        keys: &[],
        databases: DatabaseUse::Selected,
        element: 0,
        propagate: Propagate::Never,
        run: Run::Container,
        doc: Doc::new("", "", ""),
        tips: &[],
        subcommands: &[],
    };
    /// The row of a container's subcommand HELP.
    pub const fn help(container: &'static str, summary: &'static str, since: &'static str) -> CommandSpec {
        CommandSpec {
            name: "help",
            arity: 2,
            flags: Flags::LOADING.with(Flags::STALE),
            run: Run::Engine(EngineOp::Help(container)),
            doc: Doc::new(summary, since, "O(1)"),
            ..CommandSpec::EMPTY
        }
    }
    /// True for a write command.
    pub const fn is_write(&self) -> bool {
        self.flags.has(Flags::WRITE)
    }
    /// True if a call of `argc` words fits the arity.
    pub const fn arity_fits(&self, argc: usize) -> bool {
        argc as i64 == self.arity as i64 || (self.arity < 0 && argc as i64 + self.arity as i64 >= 0)
    }
}
