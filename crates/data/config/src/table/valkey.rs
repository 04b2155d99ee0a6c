//! Settings that only Valkey has, so that its files work. CONFIG GET prints them when asked for by name.
//!
//! Meaning of each: <https://valkey.io/topics/valkey.conf/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Settings of Valkey", rows: ROWS };

const MPTCP: &str = "connections use TCP";
const TESTS: &str = "only the tests of Valkey use it";
const WORKERS: &str = "each worker reads, runs and answers its own requests";
const RDMA: &str = "there is no RDMA";
const ONE_ADDRESS: &str = "clients and nodes are told the same address";

const ROWS: &[Setting] = &[
    Setting::new("active-defrag-cycle-us", int(0, 100_000), "500")
        .hidden()
        .about("the length of one slice of defragmentation, microseconds"),
    Setting::new("availability-zone", ValueKind::Text, "")
        .hidden()
        .of_node()
        .about("the zone that HELLO and INFO report. If you set only one of this setting and `ha-zone`, the value holds for both"),
    of_valkey("cluster-announce-client-ipv4", ValueKind::Text, "", ONE_ADDRESS),
    of_valkey("cluster-announce-client-ipv6", ValueKind::Text, "", ONE_ADDRESS),
    of_valkey("cluster-announce-client-port", int(0, 65535), "0", ONE_ADDRESS),
    of_valkey("cluster-announce-client-tls-port", int(0, 65535), "0", TLS),
    of_valkey("cluster-blacklist-ttl", int(0, i64::MAX), "60", "a forgotten node stays forgotten"),
    of_valkey(
        "cluster-config-save-behavior",
        ValueKind::Choice(&["sync", "best-effort"]),
        "sync",
        "the cluster's configuration is always stored before it takes effect",
    ),
    Setting::new("cluster-databases", int(1, DATABASES), "1")
        .at_start()
        .hidden()
        .about("the number of databases in a cluster"),
    of_valkey(
        "cluster-manual-failover-timeout",
        int(1, i64::MAX),
        "5000",
        "a planned failover takes milliseconds, or does not begin",
    ),
    of_valkey(
        "cluster-slot-migration-log-max-len",
        int(0, i64::MAX),
        "1000",
        "the last 1000 moves of slots are remembered",
    ),
    of_valkey(
        "cluster-slot-stats-enabled",
        ValueKind::Flags(&["yes", "no", "cpu", "net", "mem"]),
        "no",
        "CLUSTER SLOT-STATS counts keys only",
    ),
    Setting::new("commandlog-request-larger-than", int(-1, i64::MAX), "1048576")
        .hidden()
        .about("a request of more bytes than this enters COMMANDLOG; -1: never"),
    Setting::new("commandlog-large-request-max-len", int(0, i64::MAX), "128")
        .hidden()
        .about("how many large requests COMMANDLOG keeps"),
    Setting::new("commandlog-reply-larger-than", int(-1, i64::MAX), "1048576")
        .hidden()
        .about("a reply of more bytes than this enters COMMANDLOG; -1: never"),
    Setting::new("commandlog-large-reply-max-len", int(0, i64::MAX), "128")
        .hidden()
        .about("how many large replies COMMANDLOG keeps"),
    of_valkey(
        "dual-channel-replication-enabled",
        ValueKind::Bool,
        "no",
        "while a snapshot is loaded, the stream waits at the primary",
    ),
    of_valkey(
        "extended-redis-compatibility",
        ValueKind::Bool,
        "no",
        "the server always answers as Redis does",
    )
    .holds(&["yes"]),
    of_valkey("hash-seed", ValueKind::Text, "", "the server picks a random seed at each start"),
    Setting::new("import-mode", ValueKind::Bool, "no")
        .hidden()
        .about("keys do not expire. Switch it on while a tool copies keys from another server"),
    of_valkey(
        "log-timestamp-format",
        ValueKind::Choice(&["legacy", "iso8601", "milliseconds"]),
        "legacy",
        "log-format json has times in ISO 8601",
    ),
    of_valkey("mptcp", ValueKind::Bool, "no", MPTCP),
    of_valkey("repl-mptcp", ValueKind::Bool, "no", MPTCP),
    of_valkey("prefetch-batch-max-size", int(0, 128), "16", "the server chooses its batches itself"),
    of_valkey(
        "rdb-version-check",
        ValueKind::Choice(&["strict", "relaxed"]),
        "strict",
        "files of a version that is not known are refused",
    ),
    of_valkey("rdma-bind", ValueKind::Text, "", RDMA),
    of_valkey("rdma-completion-vector", int(-1, 1024), "-1", RDMA),
    of_valkey("rdma-port", int(0, 65535), "0", RDMA).refused(RDMA),
    of_valkey("rdma-rx-size", memory(65_536, I64), "1048576", RDMA),
    of_valkey(
        "slot-migration-max-failover-repl-bytes",
        int(-1, i64::MAX),
        "0",
        "slots change their owner when everything has been sent",
    ),
    Setting::new("tls-auth-clients-user", ValueKind::Choice(&["off", "CN", "URI"]), "off")
        .hidden()
        .about("the field of a client's certificate that holds a user name. The client is logged in as that user without a password"),
    of_valkey("tls-auto-reload-interval", int(0, I32), "0", TLS),
    of_valkey("unixsocketgroup", ValueKind::Text, "", "the socket belongs to the group of the process"),
    of_valkey("cluster-message-gossip-perc", int(1, 100), "10", "nodes do not gossip"),
    of_valkey("debug-context", ValueKind::Text, "", TESTS),
    of_valkey("enable-debug-assert", ValueKind::Bool, "no", TESTS),
    of_valkey("io-threads-always-active", ValueKind::Bool, "no", WORKERS),
    of_valkey("min-io-threads-avoid-copy-reply", int(0, i64::MAX), "7", WORKERS),
    of_valkey("min-string-size-avoid-copy-reply", int(0, i64::MAX), "16384", WORKERS),
    of_valkey("min-string-size-avoid-copy-reply-threaded", int(0, i64::MAX), "65536", WORKERS),
];

const fn of_valkey(name: &'static str, kind: ValueKind, default: &'static str, why: &'static str) -> Setting {
    Setting::new(name, kind, default).hidden().no_effect(why)
}
