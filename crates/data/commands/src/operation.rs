//! Names of the operations that no handler over a transaction can do. One enum for each group of commands: whoever runs a group
//! matches its enum without a wildcard, so the compiler finds an operation that nobody runs.

/// The name of a command that the engine runs itself: one that runs or controls other commands (MULTI, EVAL), or that
/// appears in command streams beside data commands (SELECT, PUBLISH).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command, or the group of commands, of the same name")]
pub enum EngineOp {
    Discard,
    Exec,
    /// The HELP of the container of this name.
    Help(&'static str),
    Multi,
    Publish,
    Select,
    Spublish,
    Unwatch,
    Watch,
    Function(FunctionOp),
    Script(ScriptOp),
}

/// The name of a server command, such as CLIENT or INFO. The server runs these, with access to all its subsystems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command, or the group of commands, of the same name")]
pub enum ServerOp {
    Acl(AclOp),
    Client(ClientOp),
    Cluster(ClusterOp),
    Command(CommandOp),
    CommandLog(CommandLogOp),
    Config(ConfigOp),
    Connection(ConnectionOp),
    Debug,
    Hotkeys(HotkeysOp),
    Info,
    Latency(LatencyOp),
    Lolwut,
    Memory(MemoryOp),
    Migrate,
    Module(ModuleOp),
    Persistence(PersistenceOp),
    Pubsub(PubsubOp),
    Replication(ReplicationOp),
    Sentinel(SentinelOp),
    Slowlog(SlowlogOp),
    Time,
}

/// Subcommands of ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of ACL of the same name")]
pub enum AclOp {
    Cat,
    Deluser,
    Dryrun,
    Genpass,
    Getuser,
    List,
    Load,
    Log,
    Save,
    Setuser,
    Users,
    Whoami,
}

/// Subcommands of CLIENT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of CLIENT of the same name")]
pub enum ClientOp {
    Caching,
    Capa,
    Getname,
    Getredir,
    Id,
    ImportSource,
    Info,
    Kill,
    List,
    NoEvict,
    NoTouch,
    Pause,
    Reply,
    Setinfo,
    Setname,
    Tracking,
    Trackinginfo,
    Unblock,
    Unpause,
}

/// Subcommands of CLUSTER.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of CLUSTER of the same name")]
pub enum ClusterOp {
    Addslots,
    Addslotsrange,
    Bumpepoch,
    Cancelslotmigrations,
    CountFailureReports,
    Delslots,
    Delslotsrange,
    Failover,
    Flushslots,
    Forget,
    Getslotmigrations,
    Help,
    Info,
    Keyslot,
    Links,
    Meet,
    Migrateslots,
    Migration,
    Myid,
    Myshardid,
    Nodes,
    Replicas,
    Replicate,
    Reset,
    Saveconfig,
    Scan,
    SetConfigEpoch,
    Setslot,
    Shards,
    SlotStats,
    Slots,
}

/// Subcommands of COMMAND.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(
    missing_docs,
    reason = "each variant is the subcommand of COMMAND of the same name; `All` is COMMAND"
)]
pub enum CommandOp {
    All,
    Count,
    Docs,
    Getkeys,
    Getkeysandflags,
    Info,
    List,
}

/// Subcommands of CONFIG.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of CONFIG of the same name")]
pub enum ConfigOp {
    Get,
    Resetstat,
    Rewrite,
    Set,
    /// FT.CONFIG.
    Search,
}

/// Commands that concern only the caller's own connection, such as AUTH, HELLO, PING and QUIT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command of the same name")]
pub enum ConnectionOp {
    Asking,
    Auth,
    Echo,
    Hello,
    Ping,
    Quit,
    Readonly,
    Readwrite,
    Reset,
}

/// Subcommands of FUNCTION, which manage libraries of Lua functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of FUNCTION of the same name")]
pub enum FunctionOp {
    Delete,
    Dump,
    Flush,
    Kill,
    List,
    Load,
    Restore,
    Stats,
}

/// Subcommands of LATENCY.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of LATENCY of the same name")]
pub enum LatencyOp {
    Doctor,
    Graph,
    Histogram,
    History,
    Latest,
    Reset,
}

/// Subcommands of MODULE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of MODULE of the same name")]
pub enum ModuleOp {
    List,
    Load,
    Loadex,
    Unload,
}

/// Subcommands of MEMORY that report on or purge the server's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of MEMORY of the same name")]
pub enum MemoryOp {
    Doctor,
    MallocStats,
    Purge,
    Stats,
}

/// The persistence commands SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE, and SHUTDOWN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command of the same name")]
pub enum PersistenceOp {
    Bgrewriteaof,
    Bgsave,
    Lastsave,
    Save,
    Shutdown,
}

/// The commands that subscribe to and unsubscribe from channels, the subcommands of PUBSUB, and MONITOR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command or the subcommand of PUBSUB of the same name")]
pub enum PubsubOp {
    Channels,
    Monitor,
    Numpat,
    Numsub,
    Psubscribe,
    Punsubscribe,
    Shardchannels,
    Shardnumsub,
    Ssubscribe,
    Subscribe,
    Sunsubscribe,
    Unsubscribe,
}

/// The replication commands, such as PSYNC, REPLICAOF, ROLE, FAILOVER and WAIT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command of the same name")]
pub enum ReplicationOp {
    Failover,
    Psync,
    Replconf,
    Replicaof,
    Role,
    Sync,
    Wait,
    Waitaof,
}

/// The commands that run Lua (EVAL, FCALL and their variants), and the subcommands of SCRIPT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the command, or the subcommand of SCRIPT, of the same name")]
pub enum ScriptOp {
    Eval,
    EvalRo,
    Evalsha,
    EvalshaRo,
    Fcall,
    FcallRo,
    Debug,
    Exists,
    Flush,
    Kill,
    Load,
    Show,
}

/// Subcommands of SENTINEL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(
    missing_docs,
    reason = "each variant is the subcommand of SENTINEL of the same name, save for `Ask`"
)]
pub enum SentinelOp {
    Failover,
    InfoCache,
    Reset,
    /// A query answered from the deployment's known state alone.
    Ask(SentinelQuery),
}

/// The subcommands of SENTINEL that are answered from this node's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of SENTINEL of the same name")]
pub enum SentinelQuery {
    Ckquorum,
    Config,
    Debug,
    Flushconfig,
    GetMasterAddrByName,
    IsMasterDownByAddr,
    Master,
    Masters,
    Monitor,
    Myid,
    PendingScripts,
    Remove,
    Replicas,
    Sentinels,
    Set,
    SimulateFailure,
}

/// Subcommands of HOTKEYS, which tracks the most heavily used keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of HOTKEYS of the same name")]
pub enum HotkeysOp {
    Get,
    Reset,
    Start,
    Stop,
}

/// Subcommands of COMMANDLOG, for the logs of slow calls and of large requests and replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of COMMANDLOG of the same name")]
pub enum CommandLogOp {
    Get,
    Len,
    Reset,
}

/// Subcommands of SLOWLOG.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the subcommand of SLOWLOG of the same name")]
pub enum SlowlogOp {
    Get,
    Len,
    Reset,
}
