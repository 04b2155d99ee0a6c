//! Settings: persistence.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Persistence", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("save", ValueKind::Save, "3600 1 300 100 60 10000"),
    Setting::new(
        "dbfilename",
        ValueKind::FileName("dbfilename can't be a path, just a filename"),
        "dump.rdb",
    )
    .protected(),
    Setting::new("rdbcompression", ValueKind::Bool, "yes"),
    Setting::new("rdbchecksum", ValueKind::Bool, "yes").at_start(),
    // The version of the files written: 10 for Redis 7.0, 11 for 7.2, 12 for 7.4. Where hash fields expire it is 12,
    // which alone can say so.
    Setting::new("rdb-version", int(10, 12), "11")
        .passing()
        .about("the version of the files written: 10 for Redis 7.0, 11 for 7.2, 12 for 7.4 and for hash fields that expire"),
    Setting::new("load-skip-unknown", ValueKind::Bool, "no").about(
        "`yes` leaves keys out whose types this server does not know, from files and from a primary, and commands that it \
         does not know; the log names them. With `no` such data are not loaded at all",
    ),
    Setting::new("rdb-del-sync-files", ValueKind::Bool, "no")
        .no_effect("snapshots go from the data to replicas, and from there into the data: no files are left")
        .holds(&["yes"]),
    Setting::new("rdb-save-incremental-fsync", ValueKind::Bool, "yes"),
    Setting::new("stop-writes-on-bgsave-error", ValueKind::Bool, "yes"),
    // Our own: seconds between snapshots that are kept in the folder `snapshots`, and how many are.
    Setting::new("snapshot-every", int(0, I32), "0")
        .about("seconds between snapshots that are kept in the folder `snapshots`; 0: none"),
    Setting::new("snapshot-keep", int(1, 100_000), "7")
        .about("how many of these snapshots are kept"),
    Setting::new("last-backup-time", int(0, i64::MAX), "0")
        .about("Unix time of the last backup, for the metrics; `backup --keep` sets it"),
    Setting::new("appendonly", ValueKind::Bool, "no").of_data(),
    Setting::new(
        "appendfilename",
        ValueKind::FileName("appendfilename can't be a path, just a filename"),
        "appendonly.aof",
    )
    .at_start(),
    Setting::new(
        "appenddirname",
        ValueKind::FileName("appenddirname can't be a path, just a dirname"),
        "appendonlydir",
    )
    .at_start(),
    Setting::new("appendfsync", ValueKind::Choice(&["everysec", "always", "no"]), "everysec"),
    Setting::new("no-appendfsync-on-rewrite", ValueKind::Bool, "no"),
    Setting::new("auto-aof-rewrite-percentage", int(0, I32), "100"),
    Setting::new("auto-aof-rewrite-min-size", memory(0, I64), "67108864"),
    Setting::new("aof-load-truncated", ValueKind::Bool, "yes"),
    Setting::new("aof-use-rdb-preamble", ValueKind::Bool, "yes"),
    Setting::new("aof-rewrite-incremental-fsync", ValueKind::Bool, "yes"),
    Setting::new("aof-timestamp-enabled", ValueKind::Bool, "no"),
    Setting::new("aof-disable-auto-gc", ValueKind::Bool, "no"),
    Setting::new("key-load-delay", int(-I32 - 1, I32), "0").hidden(),
    Setting::new("rdb-key-save-delay", int(-I32 - 1, I32), "0").hidden(),
    Setting::new("loading-process-events-interval-bytes", memory(1_024, I64), "2097152")
        .hidden()
        .no_effect("clients are served by other threads than those that load"),
];
