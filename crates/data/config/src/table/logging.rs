//! Settings: logging and monitoring.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Logging and monitoring", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new(
        "loglevel",
        ValueKind::Choice(&["debug", "verbose", "notice", "warning", "nothing"]),
        "notice",
    )
    .of_node()
    .about("the least important messages that are logged"),
    Setting::new("logfile", ValueKind::Text, "")
        .at_start()
        .about("the file of the log; empty: standard output"),
    Setting::new("log-format", ValueKind::Choice(&["text", "json", "legacy", "logfmt"]), "text")
        .at_start()
        .about("`text` is for people to read, and `legacy` is Valkey's name for it. `json` and `logfmt` are for programs"),
    Setting::new("syslog-enabled", ValueKind::Bool, "no").at_start().about("the log also goes to syslog"),
    Setting::new("syslog-ident", ValueKind::Text, "redis").at_start().about("the program's name in syslog"),
    Setting::new(
        "syslog-facility",
        ValueKind::Choice(&[
            "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
        ]),
        "local0",
    )
    .at_start()
    .about("the facility in syslog"),
    Setting::new("always-show-logo", ValueKind::Bool, "no").at_start().about("the log begins with the logo"),
    Setting::new("hide-user-data-from-log", ValueKind::Bool, "no")
        .no_effect("user data is never logged")
        .holds(&["yes"]),
    Setting::new("slowlog-log-slower-than", int(-1, i64::MAX), "10000")
        .aliases(&["commandlog-execution-slower-than"])
        .about("a call enters the slow log if it takes at least this many microseconds; -1: never"),
    Setting::new("slowlog-max-len", int(0, i64::MAX), "128")
        .aliases(&["commandlog-slow-execution-max-len"])
        .about("how many entries the slow log keeps"),
    Setting::new("slowlog-entry-max-argc", int(2, I32), "32")
        .about("how many arguments of a call the slow log keeps"),
    Setting::new("slowlog-entry-max-string-len", int(1, i64::MAX), "128")
        .about("how many bytes of each argument the slow log keeps"),
    Setting::new("latency-monitor-threshold", int(0, i64::MAX), "0")
        .about("LATENCY records an event that takes at least this many milliseconds; 0: never"),
    Setting::new("latency-tracking", ValueKind::Bool, "yes")
        .about("each command has a histogram of its times, for LATENCY HISTOGRAM and INFO"),
    Setting::new("latency-tracking-info-percentiles", ValueKind::Percentiles, "50 99 99.9")
        .about("the percentiles that `INFO latencystats` shows"),
    Setting::new("notify-keyspace-events", ValueKind::KeyspaceEvents, "")
        .about("the classes of keyspace events that are published; the subkey events of Redis 8.8 (`STIV`) are refused"),
    Setting::new("key-memory-histograms", ValueKind::Bool, "no")
        .no_effect("INFO has no histograms of the memory of keys"),
];
