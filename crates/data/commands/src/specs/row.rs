//! Constructors and shared constants for the rows of the command table.
//!
//! A row begins with [`data`], [`server`], [`engine`] or [`container`]. Methods then set the fields that differ from the default.

use crate::operation::{EngineOp, ServerOp};
use crate::spec::{
    Arg, Categories, CommandSpec, DatabaseUse, Doc, Flags, Handler, KeyFlags, KeySpec, Propagate, Run,
};

/// The command reads the value.
pub(super) const RO_ACCESS: KeyFlags = KeyFlags::RO.with(KeyFlags::ACCESS);
/// The command changes the value and returns data from it.
pub(super) const RW_ACCESS_UPDATE: KeyFlags = KeyFlags::RW.with(KeyFlags::ACCESS).with(KeyFlags::UPDATE);
/// The command removes data and returns them.
pub(super) const RW_ACCESS_DELETE: KeyFlags = KeyFlags::RW.with(KeyFlags::ACCESS).with(KeyFlags::DELETE);
/// The command changes the value.
pub(super) const RW_UPDATE: KeyFlags = KeyFlags::RW.with(KeyFlags::UPDATE);
/// The command adds to the value.
pub(super) const RW_INSERT: KeyFlags = KeyFlags::RW.with(KeyFlags::INSERT);
/// The command removes data from the value.
pub(super) const RW_DELETE: KeyFlags = KeyFlags::RW.with(KeyFlags::DELETE);
/// The command overwrites the value.
pub(super) const OW_UPDATE: KeyFlags = KeyFlags::OW.with(KeyFlags::UPDATE);
/// The command removes the key.
pub(super) const RM_DELETE: KeyFlags = KeyFlags::RM.with(KeyFlags::DELETE);

/// Allowed while data are loading, and on a stale replica.
pub(super) const ANY_STATE: Flags = Flags::LOADING.with(Flags::STALE);
/// Like [`ANY_STATE`], but not allowed in scripts.
pub(super) const NOSCRIPT_ANY_STATE: Flags = Flags::NOSCRIPT.with(Flags::LOADING).with(Flags::STALE);
/// Like [`NOSCRIPT_ANY_STATE`], for administrators.
pub(super) const ADMIN_ANY_STATE: Flags =
    Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::LOADING).with(Flags::STALE);

/// Tip: equal calls may get different replies.
pub(super) const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];
/// Tip: the order of the elements in the reply may vary.
pub(super) const UNORDERED: &[&str] = &["nondeterministic_output_order"];
/// Tips: send to all nodes, each of which must succeed.
pub(super) const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
/// Tips: send to all primaries, each of which must succeed.
pub(super) const ALL_SHARDS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

/// The usual first argument.
pub(super) const KEY: Arg = Arg::key("key", 0);

/// The option EX, a time to live in seconds.
pub(super) const EX: Arg = Arg::integer("seconds").token("EX");
/// The option PX, a time to live in milliseconds.
pub(super) const PX: Arg = Arg::integer("milliseconds").token("PX");
/// The option EXAT, an expiry as Unix time in seconds.
pub(super) const EXAT: Arg = Arg::unix_time("unix-time-seconds").token("EXAT");
/// The option PXAT, an expiry as Unix time in milliseconds.
pub(super) const PXAT: Arg = Arg::unix_time("unix-time-milliseconds").token("PXAT");
/// A new expiry, or KEEPTTL.
pub(super) const EXPIRY_OR_KEEPTTL: Arg =
    Arg::one_of("expiration", &[EX, PX, EXAT, PXAT, Arg::pure_token("keepttl", "KEEPTTL")]).optional();
/// A new expiry, or PERSIST.
pub(super) const EXPIRY_OR_PERSIST: Arg =
    Arg::one_of("expiration", &[EX, PX, EXAT, PXAT, Arg::pure_token("persist", "PERSIST")]).optional();
/// The options NX, XX, GT and LT of EXPIRE and its kin.
pub(super) const EXPIRE_CONDITION: Arg = Arg::one_of(
    "condition",
    &[
        Arg::pure_token("nx", "NX"),
        Arg::pure_token("xx", "XX"),
        Arg::pure_token("gt", "GT"),
        Arg::pure_token("lt", "LT"),
    ],
)
.optional();
/// The options ASYNC and SYNC of the commands that flush.
pub(super) const FLUSH_TYPE: Arg =
    Arg::one_of("flush-type", &[Arg::pure_token("async", "ASYNC"), Arg::pure_token("sync", "SYNC")])
        .optional();

/// Key spec of a single key in the first argument.
pub(super) const fn key(flags: KeyFlags) -> KeySpec {
    KeySpec::range(flags, 1, 0, 1)
}

const fn row(name: &'static str, arity: i16, run: Run, base: CommandSpec) -> CommandSpec {
    CommandSpec { name, arity, run, doc: Doc::new("", "", "O(1)"), ..base }
}

/// Begins the row of a command on data. Flags, categories, keys and propagation are those of `base`.
pub(super) const fn data(name: &'static str, arity: i16, handler: Handler, base: CommandSpec) -> CommandSpec {
    row(name, arity, Run::Data(handler), base)
}

/// Begins the row of a command that the server runs.
pub(super) const fn server(name: &'static str, arity: i16, op: ServerOp) -> CommandSpec {
    row(name, arity, Run::Server(op), CommandSpec::EMPTY)
}

/// Begins the row of a command that the engine runs.
pub(super) const fn engine(name: &'static str, arity: i16, op: EngineOp) -> CommandSpec {
    row(name, arity, Run::Engine(op), CommandSpec::EMPTY)
}

/// Begins the row of a command that only groups subcommands.
pub(super) const fn container(name: &'static str, arity: i16) -> CommandSpec {
    row(name, arity, Run::Container, CommandSpec::EMPTY).complexity("By subcommand")
}

/// Setters, named after the fields of [`CommandSpec`] and [`Doc`].
impl CommandSpec {
    /// Like [`CommandSpec::writer`], for commands that are still allowed above `maxmemory`.
    pub(super) const fn modifier(categories: Categories) -> Self {
        Self::writer(categories).flags(Flags::WRITE)
    }
    /// Adds flags to those that the row has.
    pub(super) const fn with(self, flags: Flags) -> Self {
        self.flags(self.flags.with(flags))
    }
    /// Adds the flag `fast`.
    pub(super) const fn fast(self) -> Self {
        self.with(Flags::FAST)
    }
    pub(super) const fn flags(self, flags: Flags) -> Self {
        Self { flags, ..self }
    }
    /// Lists the row on the Sentinel port. Call it after `flags`.
    pub(super) const fn on_sentinel_port(self) -> Self {
        self.flags(self.flags.with(crate::spec::internal::SENTINEL))
    }
    pub(super) const fn categories(self, categories: Categories) -> Self {
        Self { categories, ..self }
    }
    pub(super) const fn keys(self, keys: &'static [KeySpec]) -> Self {
        Self { keys, ..self }
    }
    pub(super) const fn databases(self, databases: DatabaseUse) -> Self {
        Self { databases, ..self }
    }
    pub(super) const fn element(self, element: usize) -> Self {
        Self { element, ..self }
    }
    pub(super) const fn propagate(self, propagate: Propagate) -> Self {
        Self { propagate, ..self }
    }
    pub(super) const fn tips(self, tips: &'static [&'static str]) -> Self {
        Self { tips, ..self }
    }
    pub(super) const fn subcommands(self, subcommands: &'static [CommandSpec]) -> Self {
        Self { subcommands, ..self }
    }
    /// Sets the first Redis version that has the command, and its summary.
    pub(super) const fn doc(self, since: &'static str, summary: &'static str) -> Self {
        Self { doc: Doc { summary, since, ..self.doc }, ..self }
    }
    /// Sets the time complexity, where it is not O(1).
    pub(super) const fn complexity(self, complexity: &'static str) -> Self {
        Self { doc: Doc { complexity, ..self.doc }, ..self }
    }
    pub(super) const fn args(self, args: &'static [Arg]) -> Self {
        Self { doc: self.doc.args(args), ..self }
    }
    pub(super) const fn history(self, history: &'static [(&'static str, &'static str)]) -> Self {
        Self { doc: self.doc.history(history), ..self }
    }
    pub(super) const fn deprecated(self, since: &'static str, replaced_by: &'static str) -> Self {
        Self { doc: self.doc.deprecated(since, replaced_by), ..self }
    }
    pub(super) const fn system(self) -> Self {
        Self { doc: self.doc.system(), ..self }
    }
}
