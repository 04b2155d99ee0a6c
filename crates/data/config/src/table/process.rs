//! Settings: process.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Process", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("daemonize", ValueKind::Bool, "no").at_start().about("the server goes into the background"),
    Setting::new("pidfile", ValueKind::Text, "")
        .at_start()
        .about("a file that holds the process id while the server runs"),
    Setting::new("supervised", ValueKind::Choice(&["upstart", "systemd", "auto", "no"]), "no")
        .at_start()
        .about("the service manager that is told when the server is ready"),
    Setting::new("dir", ValueKind::Folder, ".").protected().of_data().about("the folder of all data files"),
    Setting::new("databases", int(1, DATABASES), "16")
        .at_start()
        .about("the number of databases outside a cluster"),
    Setting::new("io-threads", int(1, 128), "cores")
        .at_start()
        .about("the number of worker threads, which read requests, run them and reply"),
    Setting::new("io-threads-do-reads", ValueKind::Bool, "no")
        .at_start()
        .no_effect("every worker reads, executes and writes for its own connections"),
    Setting::new("hz", ValueKind::Hertz, "10")
        .of_node()
        .about("how many times a second the server runs background work, such as removing expired keys"),
    Setting::new("dynamic-hz", ValueKind::Bool, "yes")
        .no_effect("periodic work runs hz times a second, however many clients there are")
        .holds(&["no"]),
    Setting::new("shutdown-timeout", int(0, I32), "10")
        .about("the most seconds that a shutdown waits for replicas to catch up, and for running scripts that have already written"),
    Setting::new("shutdown-on-sigint", ValueKind::Flags(SHUTDOWN_FLAGS), "default")
        .about("the options of the SHUTDOWN that SIGINT causes"),
    Setting::new("shutdown-on-sigterm", ValueKind::Flags(SHUTDOWN_FLAGS), "default")
        .about("the options of the SHUTDOWN that SIGTERM causes. The primary of a deployment always hands over first, even without the option `failover`"),
    Setting::new("oom-score-adj", ValueKind::Choice(&["no", "yes", "relative", "absolute"]), "no").about(
        "whether the server sets its score for the kernel's OOM killer. The score is either relative to the score at the start, or absolute",
    ),
    Setting::new("oom-score-adj-values", ValueKind::OomScores, "0 200 800")
        .about("the OOM scores for a primary, a replica and a child process. The third is unused, because this server does not fork"),
    Setting::new("set-proc-title", ValueKind::Bool, "yes").at_start().no_effect(TITLE).holds(&["no"]),
    Setting::new("proc-title-template", ValueKind::Text, "{title} {listen-addr} {server-mode}")
        .no_effect(TITLE),
    Setting::new("server-cpulist", ValueKind::Text, "")
        .aliases(&["server_cpulist"])
        .at_start()
        .no_effect(CPU_LISTS),
    Setting::new("bio-cpulist", ValueKind::Text, "")
        .aliases(&["bio_cpulist"])
        .at_start()
        .no_effect(CPU_LISTS),
    Setting::new("aof-rewrite-cpulist", ValueKind::Text, "")
        .aliases(&["aof_rewrite_cpulist"])
        .at_start()
        .no_effect(CPU_LISTS),
    Setting::new("bgsave-cpulist", ValueKind::Text, "")
        .aliases(&["bgsave_cpulist"])
        .at_start()
        .no_effect(CPU_LISTS),
    Setting::new("crash-log-enabled", ValueKind::Bool, "yes")
        .no_effect("a panic is always logged, and closes the connection of the client that caused it"),
    Setting::new("crash-memcheck-enabled", ValueKind::Bool, "yes")
        .no_effect("no memory test runs after a crash")
        .holds(&["no"]),
    Setting::new("ignore-warnings", ValueKind::Text, "").no_effect("no start-up check stops the server"),
    Setting::new("enable-module-command", ValueKind::Choice(&["no", "yes", "local"]), "no")
        .at_start()
        .no_effect("modules are not supported"),
    Setting::new("watchdog-period", int(0, I32), "0").hidden().no_effect("there is no software watchdog"),
    Setting::new("lookahead", int(1, I32), "16").no_effect("a connection parses up to 32 requests at once"),
    Setting::new("vset-force-single-threaded-execution", ValueKind::Bool, "no")
        .no_effect("calls on vector sets run like all others"),
    Setting::new("use-exit-on-panic", ValueKind::Bool, "no")
        .hidden()
        .no_effect("a panic that may have damaged data aborts the process"),
];
