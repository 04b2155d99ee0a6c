//! The settings the engine reads, typed. Copied out at the start and after a change: no request looks a setting up.

use super::Config;
use super::ha::HaValues;
use super::http::HttpValues;
use super::replication::ReplicationValues;
use super::value::{OutputLimit, Value};
use redoubt_commands::Settings;
use redoubt_persistence::rdb;
use redoubt_store::search::SearchDefaults;
use redoubt_store::types::stream::Producers;
use redoubt_store::{EncodingLimits, Lazy};
use std::path::PathBuf;
use std::time::Duration;

/// The clients that may use DEBUG or change protected settings: none, all, or local ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Allow {
    /// Nobody.
    No,
    /// Everybody.
    Yes,
    /// Connections over loopback or a unix socket.
    Local,
}

/// Value of `loglevel`: the lowest severity that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// Everything.
    Debug,
    /// Much.
    Verbose,
    /// Events of interest to an operator.
    Notice,
    /// Problems that need an operator's attention.
    Warning,
    /// Nothing.
    Nothing,
}

/// Format of log lines: text, JSON or logfmt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One readable line each.
    Text,
    /// One JSON object per line.
    Json,
    /// Names and values, as Valkey writes them.
    Logfmt,
}

/// The output buffer limits of normal, replica and pub/sub clients (`client-output-buffer-limit`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimits {
    /// Ordinary clients.
    pub normal: OutputLimit,
    /// Replicas.
    pub replica: OutputLimit,
    /// Clients with subscriptions.
    pub pubsub: OutputLimit,
}

/// Typed settings for loading the RDB file and the append-only file.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "as for `Values`")]
pub struct LoadValues {
    pub dbfilename: String,
    pub rdbchecksum: bool,
    pub aof_load_truncated: bool,
    /// `aof-load-corrupt-tail-max-size`.
    pub corrupt_tail_max: u64,
    /// Microseconds per key; negative: one for so many keys.
    pub key_load_delay: i64,
    /// Values and commands that are not known are left out.
    pub skip_unknown: bool,
}

/// Typed settings for saving RDB snapshots: save rules, file name and format, and how many older snapshots are kept.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "as for `Values`")]
pub struct SnapshotValues {
    /// Rules: seconds, and changes within them.
    pub save: Vec<(i64, u64)>,
    pub dbfilename: String,
    pub rdbcompression: bool,
    pub rdbchecksum: bool,
    pub rdb_version: u32,
    pub rdb_save_incremental_fsync: bool,
    pub stop_writes_on_bgsave_error: bool,
    pub rdb_key_save_delay: i64,
    /// Seconds between snapshots that are kept; 0: none is.
    pub every_s: i64,
    pub last_backup_time: i64,
    /// Number of snapshots that are kept.
    pub keep: usize,
}

impl SnapshotValues {
    /// Returns the options for writing RDB files.
    pub fn options(&self) -> rdb::Options {
        rdb::Options { version: self.rdb_version, compress: self.rdbcompression, checksum: self.rdbchecksum }
    }
}

/// A typed copy of every setting the engine reads, taken at one moment, so that no request has to look one up.
#[derive(Clone, Debug)]
#[allow(
    missing_docs,
    reason = "the fields have the names of the settings; docs/config.md says what each means"
)]
pub struct Values {
    pub busy_reply_threshold: Duration,
    pub bind: Vec<String>,
    pub port: u16,
    pub unixsocket: Option<PathBuf>,
    /// `None`: as the umask leaves it.
    pub unixsocketperm: Option<u32>,
    pub protected_mode: bool,
    pub tcp_backlog: i32,
    /// `None`: no keepalive probes.
    pub tcp_keepalive: Option<Duration>,
    /// `None`: idle clients stay.
    pub timeout: Option<Duration>,
    pub maxclients: usize,
    pub client_query_buffer_limit: usize,
    pub client_output_buffer_limit: OutputLimits,
    pub proto_max_bulk_len: usize,
    /// `None`: the version that the server is made for.
    pub announce_version: Option<String>,
    /// Bytes all clients may take together; 0: no limit.
    pub maxmemory_clients: u64,
    /// Bytes; 0: no limit.
    pub maxmemory: u64,
    /// Bytes that one call may build; 0: as the data and the free memory allow.
    pub maxmemory_per_call: u64,
    /// The settings `search-*`.
    pub search_defaults: SearchDefaults,
    pub maxmemory_policy: &'static str,
    pub maxmemory_samples: usize,
    pub lfu_log_factor: u32,
    /// Minutes.
    pub lfu_decay_time: u32,
    pub active_expire_effort: u32,
    /// Kinds of deletion that free memory in the background.
    pub lazyfree: Lazy,
    pub defrag: DefragValues,
    pub jemalloc_bg_thread: bool,
    pub disable_thp: bool,
    pub daemonize: bool,
    pub pidfile: Option<PathBuf>,
    pub supervised: &'static str,
    pub dir: PathBuf,
    pub load: LoadValues,
    /// `no`, or what the scores are: `absolute`, or `relative` (also `yes`) to the one the process was started with.
    pub oom_score_adj: &'static str,
    /// OOM score adjustments of a primary and of a replica.
    pub oom_score_adj_values: [i64; 2],
    pub databases: usize,
    pub io_threads: usize,
    pub hz: u32,
    pub shutdown_timeout: Duration,
    pub shutdown_on_sigint: Vec<String>,
    pub shutdown_on_sigterm: Vec<String>,
    pub loglevel: LogLevel,
    pub logfile: Option<PathBuf>,
    pub log_format: LogFormat,
    pub syslog_enabled: bool,
    pub syslog_ident: String,
    pub syslog_facility: &'static str,
    pub always_show_logo: bool,
    /// Microseconds; negative: nothing is kept.
    pub slowlog_log_slower_than: i64,
    pub slowlog_max_len: usize,
    /// `slowlog-entry-max-argc`.
    pub slowlog_args_max: usize,
    /// `slowlog-entry-max-string-len`, bytes.
    pub slowlog_arg_bytes_max: usize,
    /// Milliseconds; 0: off.
    pub latency_monitor_threshold: u64,
    pub latency_tracking: bool,
    pub latency_tracking_info_percentiles: Vec<f64>,
    /// Classes as CONFIG GET prints them ("AKE"); empty: none.
    pub notify_keyspace_events: String,
    pub snapshot: SnapshotValues,
    pub appendonly: bool,
    pub appendfilename: String,
    pub appenddirname: String,
    pub appendfsync: &'static str,
    pub no_appendfsync_on_rewrite: bool,
    /// Percent; 0: never.
    pub auto_aof_rewrite_percentage: u64,
    /// Bytes.
    pub auto_aof_rewrite_min_size: u64,
    pub aof_use_rdb_preamble: bool,
    pub aof_rewrite_incremental_fsync: bool,
    pub aof_timestamp_enabled: bool,
    pub aof_disable_auto_gc: bool,
    /// Empty: none.
    pub requirepass: String,
    pub tls: TlsValues,
    pub http: HttpValues,
    pub acl_log_max: usize,
    /// Keys; 0: no limit.
    pub tracking_table_max: usize,
    pub large_calls: LargeCallValues,
    /// Keys do not expire: they come from another server.
    pub import_mode: bool,
    pub replication: ReplicationValues,
    pub ha: HaValues,
    pub enable_debug_command: Allow,
    pub enable_protected_configs: Allow,
    /// Settings that data commands read.
    pub commands: Settings,
}

/// COMMANDLOG settings for large requests and replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LargeCallValues {
    /// Bytes from which a request is kept, and a reply.
    pub larger_than: [u64; 2],
    /// Maximum number of entries in each of the two logs.
    pub max_len: [usize; 2],
}

/// Requirement for client certificates on the TLS port (`tls-auth-clients`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthClients {
    /// They are not asked for one.
    No,
    /// One that an authority has signed.
    Yes,
    /// The same, if they have one.
    Optional,
}

/// The choice of the field in a client's TLS certificate that holds the user name: none, common name or URI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// Nothing: clients log in.
    None,
    /// Its common name.
    CommonName,
    /// An URI among its other names.
    Uri,
}

/// Typed settings of active defragmentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefragValues {
    /// `activedefrag`.
    pub is_on: bool,
    /// `active-defrag-ignore-bytes`.
    pub ignore_bytes: u64,
    /// `active-defrag-threshold-lower` and `-upper`: waste in percent of the memory in use.
    pub thresholds: (u64, u64),
    /// `active-defrag-cycle-min` and `-max`: percent of one core.
    pub efforts: (u64, u64),
    /// `active-defrag-cycle-us`: time of work between two pauses.
    pub slice: Duration,
}

/// Typed TLS settings: port, certificate files, protocols, ciphers, session cache, and which connections use TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the setting of the same name")]
pub struct TlsValues {
    /// 0: off.
    pub port: u16,
    pub cert_file: String,
    pub key_file: String,
    pub key_pass: String,
    pub ca_file: String,
    pub ca_dir: String,
    pub auth_clients: AuthClients,
    pub protocols: String,
    pub ciphers: String,
    pub ciphersuites: String,
    /// Sessions that are remembered; 0: none.
    pub session_cache: usize,
    /// Lifetime of a session, seconds.
    pub session_seconds: u64,
    /// True if the order of the ciphers here counts, not that of the client.
    pub prefer_server_ciphers: bool,
    /// True if a replica encrypts the connection to its primary.
    pub replication: bool,
    /// True if the nodes of a deployment use TLS among themselves: set by `tls-cluster` or `tls-replication`.
    pub nodes: bool,
    /// True on a node of a deployment. Given a certificate, it accepts TLS even if its outgoing connections are plain.
    pub in_deployment: bool,
    /// The field of a client's certificate that holds the user name.
    pub auth_clients_user: CertificateName,
    /// Certificate for outgoing connections; empty: the one shown to clients.
    pub client_cert_file: String,
    pub client_key_file: String,
    pub client_key_pass: String,
}

impl TlsValues {
    /// True if certificates are loaded.
    pub fn has_certificate(&self) -> bool {
        self.is_on() || (self.in_deployment && !self.cert_file.is_empty())
    }

    /// True if any connection must be encrypted.
    pub fn is_on(&self) -> bool {
        self.port != 0 || self.replication || self.nodes
    }
}

impl Values {
    /// The port that clients are told: the TLS port if there is no other.
    pub fn client_port(&self) -> u16 {
        if self.port == 0 { self.tls.port } else { self.port }
    }

    /// Returns the kinds of deletion that free memory in the background.
    pub fn lazy(&self) -> Lazy {
        self.lazyfree
    }
}

impl Config {
    /// A typed copy of what the engine reads.
    #[expect(clippy::too_many_lines, reason = "a line for each setting")]
    #[doc(hidden)]
    pub fn values(&self) -> Values {
        Values {
            busy_reply_threshold: Duration::from_millis(self.number("busy-reply-threshold")),
            bind: self.words("bind"),
            port: self.number("port"),
            unixsocket: self.path("unixsocket"),
            unixsocketperm: Some(self.number("unixsocketperm")).filter(|mode| *mode != 0),
            protected_mode: self.flag("protected-mode"),
            tcp_backlog: self.number("tcp-backlog"),
            tcp_keepalive: self.seconds("tcp-keepalive"),
            timeout: self.seconds("timeout"),
            maxclients: self.number("maxclients"),
            client_query_buffer_limit: self.bytes("client-query-buffer-limit"),
            client_output_buffer_limit: self.output_limits(),
            proto_max_bulk_len: self.bytes("proto-max-bulk-len"),
            announce_version: Some(self.text("announce-version")).filter(|version| !version.is_empty()),
            maxmemory_clients: self.share("maxmemory-clients", self.bytes("maxmemory") as u64),
            maxmemory: self.bytes("maxmemory") as u64,
            search_defaults: self.search_defaults(),
            maxmemory_per_call: self.bytes("maxmemory-per-call") as u64,
            maxmemory_policy: self.choice("maxmemory-policy"),
            maxmemory_samples: self.number("maxmemory-samples"),
            lfu_log_factor: self.number("lfu-log-factor"),
            lfu_decay_time: self.number("lfu-decay-time"),
            active_expire_effort: self.number("active-expire-effort"),
            lazyfree: self.lazyfree(),
            defrag: self.defrag(),
            jemalloc_bg_thread: self.flag("jemalloc-bg-thread"),
            disable_thp: self.flag("disable-thp"),
            daemonize: self.flag("daemonize"),
            pidfile: self.path("pidfile"),
            supervised: self.choice("supervised"),
            dir: self.path("dir").unwrap_or_else(|| PathBuf::from(".")),
            load: self.load_values(),
            oom_score_adj: self.choice("oom-score-adj"),
            oom_score_adj_values: self.oom_scores(),
            databases: self.databases(),
            io_threads: self.number("io-threads"),
            hz: self.number("hz"),
            shutdown_timeout: self.seconds("shutdown-timeout").unwrap_or_default(),
            shutdown_on_sigint: self.words("shutdown-on-sigint"),
            shutdown_on_sigterm: self.words("shutdown-on-sigterm"),
            loglevel: self.log_level(),
            logfile: self.path("logfile"),
            log_format: match self.choice("log-format") {
                "json" => LogFormat::Json,
                "logfmt" => LogFormat::Logfmt,
                _ => LogFormat::Text,
            },
            syslog_enabled: self.flag("syslog-enabled"),
            syslog_ident: self.text("syslog-ident"),
            syslog_facility: self.choice("syslog-facility"),
            always_show_logo: self.flag("always-show-logo"),
            slowlog_log_slower_than: self.integer("slowlog-log-slower-than"),
            slowlog_max_len: self.number("slowlog-max-len"),
            slowlog_args_max: self.number("slowlog-entry-max-argc"),
            slowlog_arg_bytes_max: self.number("slowlog-entry-max-string-len"),
            latency_monitor_threshold: self.number("latency-monitor-threshold"),
            latency_tracking: self.flag("latency-tracking"),
            latency_tracking_info_percentiles: self.percentiles(),
            notify_keyspace_events: self.text("notify-keyspace-events"),
            snapshot: self.snapshot_values(),
            appendonly: self.flag("appendonly"),
            appendfilename: self.text("appendfilename"),
            appenddirname: self.text("appenddirname"),
            appendfsync: self.choice("appendfsync"),
            no_appendfsync_on_rewrite: self.flag("no-appendfsync-on-rewrite"),
            auto_aof_rewrite_percentage: self.number("auto-aof-rewrite-percentage"),
            auto_aof_rewrite_min_size: self.bytes("auto-aof-rewrite-min-size") as u64,
            aof_use_rdb_preamble: self.flag("aof-use-rdb-preamble"),
            aof_rewrite_incremental_fsync: self.flag("aof-rewrite-incremental-fsync"),
            aof_timestamp_enabled: self.flag("aof-timestamp-enabled"),
            aof_disable_auto_gc: self.flag("aof-disable-auto-gc"),
            requirepass: self.text("requirepass"),
            tls: self.tls(),
            http: self.http(),
            acl_log_max: self.number("acllog-max-len"),
            tracking_table_max: self.number("tracking-table-max-keys"),
            large_calls: self.large_calls(),
            import_mode: self.flag("import-mode"),
            replication: self.replication(),
            ha: self.ha(),
            enable_debug_command: self.allow("enable-debug-command"),
            enable_protected_configs: self.allow("enable-protected-configs"),
            commands: self.command_settings(),
        }
    }

    fn large_calls(&self) -> LargeCallValues {
        // Negative: none is kept.
        let bytes = |name| u64::try_from(self.integer(name)).unwrap_or(u64::MAX);
        LargeCallValues {
            larger_than: ["commandlog-request-larger-than", "commandlog-reply-larger-than"].map(bytes),
            max_len: ["commandlog-large-request-max-len", "commandlog-large-reply-max-len"]
                .map(|name| self.number(name)),
        }
    }

    fn tls(&self) -> TlsValues {
        TlsValues {
            port: self.number("tls-port"),
            cert_file: self.text("tls-cert-file"),
            key_file: self.text("tls-key-file"),
            key_pass: self.text("tls-key-file-pass"),
            ca_file: self.text("tls-ca-cert-file"),
            ca_dir: self.text("tls-ca-cert-dir"),
            auth_clients: match self.choice("tls-auth-clients") {
                "no" => AuthClients::No,
                "optional" => AuthClients::Optional,
                _ => AuthClients::Yes,
            },
            protocols: self.text("tls-protocols"),
            ciphers: self.text("tls-ciphers"),
            ciphersuites: self.text("tls-ciphersuites"),
            session_cache: match (self.flag("tls-session-caching"), self.number("tls-session-cache-size")) {
                (false, _) => 0,
                (true, 0) => usize::MAX,
                (true, most) => most,
            },
            session_seconds: self.number("tls-session-cache-timeout"),
            prefer_server_ciphers: self.flag("tls-prefer-server-ciphers"),
            replication: self.flag("tls-replication"),
            nodes: self.flag("tls-cluster") || (self.is_node() && self.flag("tls-replication")),
            in_deployment: self.is_node(),
            auth_clients_user: match self.choice("tls-auth-clients-user") {
                "CN" => CertificateName::CommonName,
                "URI" => CertificateName::Uri,
                _ => CertificateName::None,
            },
            client_cert_file: self.text("tls-client-cert-file"),
            client_key_file: self.text("tls-client-key-file"),
            client_key_pass: self.text("tls-client-key-file-pass"),
        }
    }

    fn databases(&self) -> usize {
        self.number(if self.flag("cluster-enabled") { "cluster-databases" } else { "databases" })
    }

    fn defrag(&self) -> DefragValues {
        DefragValues {
            is_on: self.flag("activedefrag"),
            ignore_bytes: self.bytes("active-defrag-ignore-bytes") as u64,
            thresholds: (
                self.number("active-defrag-threshold-lower"),
                self.number("active-defrag-threshold-upper"),
            ),
            efforts: (self.number("active-defrag-cycle-min"), self.number("active-defrag-cycle-max")),
            slice: Duration::from_micros(self.number("active-defrag-cycle-us")),
        }
    }

    fn search_defaults(&self) -> SearchDefaults {
        SearchDefaults {
            dialect: self.number("search-default-dialect"),
            timeout_ms: self.number("search-timeout"),
            scorer: self.choice("search-default-scorer"),
            as_redis_8: self.announces([8, 0]),
        }
    }

    fn lazyfree(&self) -> Lazy {
        Lazy {
            expire: self.flag("lazyfree-lazy-expire"),
            evict: self.flag("lazyfree-lazy-eviction"),
            overwrite: self.flag("lazyfree-lazy-server-del"),
        }
    }

    /// Returns the settings that data commands read. Also part of `values`.
    #[doc(hidden)]
    pub fn command_settings(&self) -> Settings {
        Settings {
            bulk_len_max: self.bytes("proto-max-bulk-len"),
            encoding: EncodingLimits {
                list_listpack_size: self.number("list-max-listpack-size"),
                hash_listpack_entries: self.number("hash-max-listpack-entries"),
                hash_listpack_value: self.bytes("hash-max-listpack-value"),
                set_intset_entries: self.number("set-max-intset-entries"),
                set_listpack_entries: self.number("set-max-listpack-entries"),
                set_listpack_value: self.number("set-max-listpack-value"),
                zset_listpack_entries: self.number("zset-max-listpack-entries"),
                zset_listpack_value: self.bytes("zset-max-listpack-value"),
                stream_node_bytes: self.bytes("stream-node-max-bytes"),
                stream_node_entries: self.number("stream-node-max-entries"),
            },
            hll_sparse_bytes_max: self.bytes("hll-sparse-max-bytes"),
            lazy_user_del: self.flag("lazyfree-lazy-user-del"),
            lazy_user_flush: self.flag("lazyfree-lazy-user-flush"),
            in_cluster: self.flag("cluster-enabled"),
            lfu: self.choice("maxmemory-policy").ends_with("-lfu"),
            lrm: self.choice("maxmemory-policy").ends_with("-lrm"),
            as_redis_8: self.announces([8, 0]),
            as_redis_8_6: self.announces([8, 6]),
            producers: Producers::new(
                self.number("stream-idmp-duration"),
                self.number("stream-idmp-maxsize"),
            ),
            rdb_version: self.number("rdb-version"),
            reply_bytes_max: self.output_limits().normal.hard_bytes as usize,
            extensions: redoubt_store::ExtensionSettings::read(&|name| self.printed(name)),
        }
    }

    /// Returns the `loglevel` setting, for applying a change while the server runs.
    #[doc(hidden)]
    pub fn log_level(&self) -> LogLevel {
        match self.choice("loglevel") {
            "debug" => LogLevel::Debug,
            "verbose" => LogLevel::Verbose,
            "warning" => LogLevel::Warning,
            "nothing" => LogLevel::Nothing,
            _ => LogLevel::Notice,
        }
    }

    /// True if `announce-version` names this version of Redis or a later one.
    fn announces(&self, version: [u32; 2]) -> bool {
        is_at_least(&self.text("announce-version"), version)
    }

    fn printed(&self, name: &str) -> String {
        let (index, _) = crate::table::find(name).expect("the setting is in the table");
        self.value(name).print(&crate::table::SETTINGS[index].kind)
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        matches!(self.value(name), Value::Bool(true))
    }

    pub(super) fn integer(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(number) => *number,
            other => unreachable!("{name} is no number but {other:?}"),
        }
    }

    /// Returns an integer setting as `T`. Its bounds in the table must fit `T`.
    #[doc(hidden)]
    pub fn number<T: TryFrom<i64>>(&self, name: &str) -> T {
        T::try_from(self.integer(name)).ok().expect("bounds in the table fit the type")
    }

    pub(super) fn bytes(&self, name: &str) -> usize {
        match self.value(name) {
            Value::Bytes(bytes) => *bytes as usize,
            other => unreachable!("{name} is no size but {other:?}"),
        }
    }

    /// Returns a size setting in bytes. A percentage is taken of `whole`.
    fn share(&self, name: &str, whole: u64) -> u64 {
        match self.value(name) {
            Value::Bytes(bytes) => *bytes,
            Value::Percent(percent) => (u128::from(whole) * u128::from(*percent) / 100) as u64,
            other => unreachable!("{name} is no size but {other:?}"),
        }
    }

    pub(super) fn seconds(&self, name: &str) -> Option<Duration> {
        Some(self.number(name)).filter(|seconds| *seconds != 0).map(Duration::from_secs)
    }

    pub(super) fn choice(&self, name: &str) -> &'static str {
        match self.value(name) {
            Value::Choice(word) => word,
            other => unreachable!("{name} is no choice but {other:?}"),
        }
    }

    pub(super) fn text(&self, name: &str) -> String {
        match self.value(name) {
            Value::Text(text) => text.clone(),
            other => unreachable!("{name} is no text but {other:?}"),
        }
    }

    pub(super) fn path(&self, name: &str) -> Option<PathBuf> {
        Some(self.text(name)).filter(|path| !path.is_empty()).map(PathBuf::from)
    }

    pub(super) fn words(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::Words(words) => words.clone(),
            other => unreachable!("{name} is no list but {other:?}"),
        }
    }

    fn load_values(&self) -> LoadValues {
        LoadValues {
            dbfilename: self.text("dbfilename"),
            rdbchecksum: self.flag("rdbchecksum"),
            aof_load_truncated: self.flag("aof-load-truncated"),
            corrupt_tail_max: self.number("aof-load-corrupt-tail-max-size"),
            key_load_delay: self.integer("key-load-delay"),
            skip_unknown: self.flag("load-skip-unknown"),
        }
    }

    fn snapshot_values(&self) -> SnapshotValues {
        SnapshotValues {
            save: self.save_rules(),
            dbfilename: self.text("dbfilename"),
            rdbcompression: self.flag("rdbcompression"),
            rdbchecksum: self.flag("rdbchecksum"),
            rdb_version: self.number("rdb-version"),
            rdb_save_incremental_fsync: self.flag("rdb-save-incremental-fsync"),
            stop_writes_on_bgsave_error: self.flag("stop-writes-on-bgsave-error"),
            rdb_key_save_delay: self.integer("rdb-key-save-delay"),
            every_s: self.integer("snapshot-every"),
            keep: self.number("snapshot-keep"),
            last_backup_time: self.integer("last-backup-time"),
        }
    }

    fn save_rules(&self) -> Vec<(i64, u64)> {
        match self.value("save") {
            Value::Pairs(pairs) => {
                pairs.iter().map(|(seconds, changes)| (*seconds, (*changes).max(0) as u64)).collect()
            }
            other => unreachable!("save rules are {other:?}"),
        }
    }

    fn oom_scores(&self) -> [i64; 2] {
        match self.value("oom-score-adj-values") {
            // The third is for the children that save, which do not exist here.
            Value::Pairs(scores) => [scores[0].0, scores[1].0],
            other => unreachable!("scores are {other:?}"),
        }
    }

    fn percentiles(&self) -> Vec<f64> {
        match self.value("latency-tracking-info-percentiles") {
            Value::Numbers(numbers) => numbers.clone(),
            other => unreachable!("percentiles are {other:?}"),
        }
    }

    fn output_limits(&self) -> OutputLimits {
        const FIXED_BUFFER_BYTES: u64 = 16 * 1024;
        match self.value("client-output-buffer-limit") {
            Value::Limits([normal, replica, pubsub]) => {
                // Redis does not count a client's fixed buffer, so that a short reply passes under any limit.
                let floor = |bytes| if bytes == 0 { 0 } else { FIXED_BUFFER_BYTES.max(bytes) };
                let normal = OutputLimit {
                    hard_bytes: floor(normal.hard_bytes),
                    soft_bytes: floor(normal.soft_bytes),
                    ..*normal
                };
                OutputLimits { normal, replica: *replica, pubsub: *pubsub }
            }
            other => unreachable!("client-output-buffer-limit is {other:?}"),
        }
    }

    fn allow(&self, name: &str) -> Allow {
        match self.choice(name) {
            "yes" => Allow::Yes,
            "local" => Allow::Local,
            _ => Allow::No,
        }
    }
}

/// Returns true if a version of Redis, as "8.8.0", is this one or a later one.
fn is_at_least(version: &str, wanted: [u32; 2]) -> bool {
    let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    let version = [numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)];
    version >= wanted
}
