//! Reads the answer that a primary's admission would give to a write, and adds the remedy.

use crate::info::ServerInfo;

/// The least `min-replicas-to-write` that is the fence of `migrate`, and no number of replicas.
pub const FENCE_MIN: u32 = 1_000_000;

/// The state of writes at one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteVerdict {
    /// The server is a replica, a witness or part of a standby, so writes are not its task.
    Elsewhere,
    /// The server is a primary of a version that publishes no answer.
    Unknown,
    /// A write would run.
    Runs,
    /// A write would be refused, or would wait.
    Stopped(WriteStop),
}

/// The reason why a primary runs no write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteStop {
    /// The name of the condition.
    pub cause: String,
    /// The reply to a write; empty if it waits.
    pub error: String,
    /// The step that ends it.
    pub remedy: &'static str,
}

impl WriteVerdict {
    /// Reads the sections Server, Replication and Ha.
    pub fn of(info: &ServerInfo) -> WriteVerdict {
        let leads = match info.get("ha_enabled") {
            "1" => info.get("ha_role") == "primary" && info.get("ha_follows").is_empty(),
            _ => info.get("role") == "master",
        };
        match info.get("redoubt_write_status") {
            _ if !leads => WriteVerdict::Elsewhere,
            "" => WriteVerdict::Unknown,
            "ok" => WriteVerdict::Runs,
            _ => {
                let is_fenced =
                    info.get("redoubt_write_min_replicas").parse().is_ok_and(|count: u32| count >= FENCE_MIN);
                let cause = match info.get("redoubt_write_cause") {
                    "few_replicas" if is_fenced => "fenced",
                    cause => cause,
                };
                let error = info.get("redoubt_write_error").into();
                WriteVerdict::Stopped(WriteStop { cause: cause.into(), error, remedy: remedy(cause) })
            }
        }
    }
}

fn remedy(cause: &str) -> &'static str {
    match cause {
        "full" => "Raise maxmemory, delete keys, or choose a maxmemory-policy that can evict them.",
        "disk_refuses" => "Make space or repair the disk. The log of that node names the file.",
        "few_replicas" => "Start or repair the replicas, or lower min-replicas-to-write.",
        "fenced" => {
            "A migration has fenced it. If that was interrupted, repeat its migrate command. To use this server instead of the new \
             one, set min-replicas-to-write back."
        }
        "read_only" | "stale" => "It acts as a replica. If that lasts, read its log.",
        "unled" => "It has no lease. Let a majority of the nodes reach each other.",
        "loading" | "partial" => "Wait until it has loaded its data.",
        "handover" => {
            "A handover is under way, or replicas have to catch up. If that lasts, look for a slow replica."
        }
        "paused" | "writes_paused" => "Wait for the end of the pause, or send CLIENT UNPAUSE to that node.",
        _ => "Read the log of that node.",
    }
}
