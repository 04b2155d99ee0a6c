//! MEMORY, but for MEMORY USAGE: <https://redis.io/docs/latest/commands/memory-stats/>

use super::ServerCall;
use super::info::count_keys;
use crate::info::{AllocatorStats, ratio, resident_bytes};
use redoubt_commands::operation::MemoryOp;
use redoubt_engine::data::memory::purge;
use redoubt_engine::session::RunStatus;
use redoubt_resp::Reply;

/// Below this there is too little to judge, bytes.
const DOCTOR_BYTES_MIN: u64 = 5 * 1024 * 1024;

/// The server's memory figures in bytes and its number of keys, from which MEMORY STATS and MEMORY DOCTOR are answered.
struct MemoryStats {
    used: u64,
    peak: u64,
    startup: u64,
    clients: u64,
    backlog: u64,
    rss: u64,
    keys: u64,
    /// Bytes queued for the append-only file.
    append_only: u64,
    allocator: AllocatorStats,
}

/// Answers the call, or returns the status with which it waits for a long call first.
pub(super) fn run(call: &mut ServerCall<'_, '_>, op: MemoryOp) -> Result<(), RunStatus> {
    match op {
        MemoryOp::Stats => {
            let figures = figures(call)?;
            write_stats(&figures, &mut call.reply());
        }
        MemoryOp::Doctor => {
            let text = diagnosis(&figures(call)?);
            call.reply().verbatim("txt", text.as_bytes());
        }
        MemoryOp::Purge => {
            purge();
            call.reply().ok();
        }
        MemoryOp::MallocStats => {
            let text = malloc_stats();
            call.reply().verbatim("txt", text.as_bytes());
        }
    }
    Ok(())
}

fn figures(call: &mut ServerCall<'_, '_>) -> Result<MemoryStats, RunStatus> {
    let shared = call.shared;
    let memory = &shared.memory;
    let keys = count_keys(call)?;
    let used = memory.measured();
    Ok(MemoryStats {
        used,
        peak: memory.peak(),
        startup: memory.startup().min(used),
        clients: shared.clients.iter().map(|client| client.memory_bytes() as u64).sum(),
        backlog: shared.replication.backlog_memory() as u64,
        rss: resident_bytes(),
        keys: keys.iter().map(|count| count.keys as u64).sum(),
        append_only: shared.aof.waiting_bytes(),
        allocator: AllocatorStats::read(),
    })
}

impl MemoryStats {
    fn overhead(&self) -> u64 {
        (self.startup + self.clients + self.backlog).min(self.used)
    }
}

/// Replies to MEMORY STATS with those of Redis's fields that apply here. The keyspace's tables count as data, so there are
/// no sections for single databases.
fn write_stats(figures: &MemoryStats, reply: &mut Reply<'_>) {
    let dataset = figures.used - figures.overhead();
    let net = figures.used - figures.startup;
    let allocator = &figures.allocator;
    let integers = [
        ("peak.allocated", figures.peak),
        ("total.allocated", figures.used),
        ("startup.allocated", figures.startup),
        ("replication.backlog", figures.backlog),
        ("clients.slaves", 0),
        ("clients.normal", figures.clients),
        ("cluster.links", 0),
        ("aof.buffer", figures.append_only),
        ("lua.caches", 0),
        ("functions.caches", 0),
        ("overhead.total", figures.overhead()),
        ("keys.count", figures.keys),
        ("keys.bytes-per-key", net.checked_div(figures.keys).unwrap_or(0)),
        ("dataset.bytes", dataset),
        ("allocator.allocated", allocator.allocated),
        ("allocator.active", allocator.active),
        ("allocator.resident", allocator.resident),
    ];
    let doubles = [
        ("dataset.percentage", ratio(dataset, net) * 100.0),
        ("peak.percentage", ratio(figures.used, figures.peak) * 100.0),
        ("allocator-fragmentation.ratio", ratio(allocator.active, allocator.allocated)),
        ("allocator-rss.ratio", ratio(allocator.resident, allocator.active)),
        ("rss-overhead.ratio", ratio(figures.rss, allocator.resident)),
        ("fragmentation", ratio(figures.rss, figures.used)),
    ];
    let differences = [
        ("allocator-fragmentation.bytes", allocator.active, allocator.allocated),
        ("allocator-rss.bytes", allocator.resident, allocator.active),
        ("rss-overhead.bytes", figures.rss, allocator.resident),
        ("fragmentation.bytes", figures.rss, figures.used),
    ];
    reply.map(integers.len() + doubles.len() + differences.len());
    for (name, value) in integers {
        reply.int_field(name, value as i64);
    }
    for (name, value) in doubles {
        reply.bulk(name.as_bytes());
        reply.double(value);
    }
    for (name, more, less) in differences {
        reply.int_field(name, more as i64 - less as i64);
    }
}

/// Returns the text of MEMORY DOCTOR, using the same thresholds as Redis.
fn diagnosis(figures: &MemoryStats) -> String {
    if figures.used < DOCTOR_BYTES_MIN {
        return "Too little memory is in use to judge. Ask again when there is data.\n".to_owned();
    }
    let allocator = &figures.allocator;
    let findings = [
        (
            ratio(figures.peak, figures.used) > 1.5,
            "Peak: more than 1.5 times of what is in use now was in use before, and the allocator may keep part of it. MEMORY PURGE may give it back.",
        ),
        (
            ratio(figures.rss, figures.used) > 1.4,
            "Fragmentation: the process holds more than 1.4 times of what is in use. This happens after many deletions and with changing value sizes.",
        ),
        (
            ratio(allocator.active, allocator.allocated) > 1.1,
            "Allocator: more than a tenth of its pages is not in use.",
        ),
        (
            ratio(allocator.resident, allocator.active) > 1.1,
            "Allocator: it holds more than a tenth of pages that it could give back. MEMORY PURGE may help.",
        ),
    ];
    let mut text: String =
        findings.iter().filter(|(found, _)| *found).map(|(_, advice)| format!("* {advice}\n")).collect();
    if text.is_empty() {
        text.push_str("No memory problem was found.\n");
    }
    text
}

/// Returns jemalloc's own statistics report as text.
fn malloc_stats() -> String {
    let mut text = Vec::new();
    match tikv_jemalloc_ctl::stats_print::stats_print(&mut text, Default::default()) {
        Ok(()) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) => format!("No statistics: {error}\n"),
    }
}
