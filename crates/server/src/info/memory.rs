//! Section Memory.
//!
//! `used_memory_overhead` is what was used at the start and the clients' buffers; tables of the keyspace count as data.

use super::{InfoContext, InfoPage};
use redoubt_config::available_memory;
use redoubt_engine::data::memory::muzzy_bytes;
use redoubt_engine::session::interpreter::with_functions;
use std::sync::atomic::Ordering::Relaxed;
use tikv_jemalloc_ctl::{epoch, stats};

pub(super) fn memory(context: &InfoContext<'_>, page: &mut InfoPage) {
    let (used, peak) = (context.shared.memory.measured(), context.shared.memory.peak());
    let rss = resident_bytes();
    let clients = context.shared.client_totals().memory;
    let startup = context.shared.memory.startup().min(used);
    let overhead = (startup + clients as u64).min(used);
    print_size(page, "used_memory", used);
    print_size(page, "used_memory_rss", rss);
    print_size(page, "used_memory_peak", peak);
    page.field("used_memory_peak_perc", format_args!("{:.2}%", ratio(used, peak) * 100.0));
    page.field("used_memory_overhead", overhead);
    page.field("used_memory_startup", startup);
    page.field("used_memory_dataset", used - overhead);
    let data = ratio(used - overhead, used - startup) * 100.0;
    page.field("used_memory_dataset_perc", format_args!("{data:.2}%"));
    let allocator = AllocatorStats::read();
    page.field("allocator_allocated", allocator.allocated);
    page.field("allocator_active", allocator.active);
    page.field("allocator_resident", allocator.resident);
    page.field("allocator_muzzy", muzzy_bytes());
    print_size(page, "total_system_memory", kilobytes_of("/proc/meminfo", "MemTotal:"));
    if let Some(limit) = available_memory() {
        page.field("redoubt_memory_limit", limit);
    }
    scripts(context, page);
    print_size(page, "maxmemory", context.values.maxmemory);
    if let Some(limit) = context.shared.memory.taken_over().filter(|_| !context.shared.follows()) {
        page.field("redoubt_maxmemory_taken_over", limit);
    }
    page.field("maxmemory_policy", context.values.maxmemory_policy);
    fragmentation(page, &allocator, used, rss);
    page.field("mem_not_counted_for_evict", context.shared.memory.not_counted().min(used));
    // The backlog is all that replicas are fed from.
    let backlog = context.shared.replication.backlog_memory();
    page.same(&["mem_replication_backlog", "mem_total_replication_buffers"], backlog);
    page.field("mem_clients_slaves", 0);
    page.field("mem_clients_normal", clients);
    page.field("mem_cluster_links", 0);
    page.field("mem_aof_buffer", context.shared.aof.waiting_bytes());
    page.field("mem_allocator", format_args!("jemalloc-{}", allocator.version));
    page.field("active_defrag_running", context.shared.defrag.get().effort);
    let lazy = &context.shared.lazy_freed;
    page.field("lazyfree_pending_objects", lazy.pending.load(Relaxed));
    page.field("lazyfreed_objects", lazy.done.load(Relaxed));
}

/// Prints the INFO memory fields of Lua scripts and functions. The interpreters' own memory is part of `used_memory`.
fn scripts(context: &InfoContext<'_>, page: &mut InfoPage) {
    let shared = context.shared;
    let (count, bytes, _) = shared.scripts.figures();
    let (libraries, code) = shared.loading.functions().figures();
    // Without any, no interpreter has to be there.
    let functions = match libraries {
        0 => 0,
        _ => with_functions(shared, |engine| Ok(engine.libraries().functions())).unwrap_or(0),
    };
    let (vm, vm_functions) = shared.scripts.memory.figures();
    let vm_eval = vm.saturating_sub(vm_functions);
    print_size(page, "used_memory_lua", vm_eval as u64);
    page.field("used_memory_vm_eval", vm_eval);
    page.field("used_memory_scripts_eval", bytes);
    page.field("number_of_cached_scripts", count);
    page.field("number_of_functions", functions);
    page.field("number_of_libraries", libraries);
    page.field("used_memory_vm_functions", vm_functions);
    print_size(page, "used_memory_vm_total", vm as u64);
    page.field("used_memory_functions", code);
    print_size(page, "used_memory_scripts", (bytes + code) as u64);
}

fn fragmentation(page: &mut InfoPage, allocator: &AllocatorStats, used: u64, rss: u64) {
    let mut pair = |names: [&str; 2], part: u64, whole: u64| {
        page.field(names[0], format_args!("{:.2}", ratio(part, whole)));
        page.field(names[1], part as i64 - whole as i64);
    };
    pair(["allocator_frag_ratio", "allocator_frag_bytes"], allocator.active, allocator.allocated);
    pair(["allocator_rss_ratio", "allocator_rss_bytes"], allocator.resident, allocator.active);
    pair(["rss_overhead_ratio", "rss_overhead_bytes"], rss, allocator.resident);
    pair(["mem_fragmentation_ratio", "mem_fragmentation_bytes"], rss, used);
}

/// Returns `part / whole`, or 0 if `whole` is 0.
pub(crate) fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// The allocated, active and resident bytes that jemalloc reports, and its version.
pub(crate) struct AllocatorStats {
    pub(crate) allocated: u64,
    pub(crate) active: u64,
    pub(crate) resident: u64,
    pub(crate) version: String,
}

impl AllocatorStats {
    pub(crate) fn read() -> AllocatorStats {
        // Without jemalloc (the server is embedded in a program with another allocator) all are 0.
        let _ = epoch::advance();
        let version = tikv_jemalloc_ctl::version::read().unwrap_or_default();
        AllocatorStats {
            allocated: stats::allocated::read().unwrap_or_default() as u64,
            active: stats::active::read().unwrap_or_default() as u64,
            resident: stats::resident::read().unwrap_or_default() as u64,
            version: version.split('-').next().unwrap_or_default().into(),
        }
    }
}

/// Memory of this process that is in RAM, bytes; 0 where the system does not say.
pub(crate) fn resident_bytes() -> u64 {
    kilobytes_of("/proc/self/status", "VmRSS:")
}

/// Bytes on the line of `path` that begins with `label` and counts in kB.
fn kilobytes_of(path: &str, label: &str) -> u64 {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix(label));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    number.unwrap_or_default() * 1024
}

/// A number of bytes, and the same for people ("used_memory_human").
fn print_size(page: &mut InfoPage, name: &str, bytes: u64) {
    page.field(name, bytes);
    page.field(&format!("{name}_human"), human(bytes));
}

/// Formats a byte count for people: `710.41K`, `13.88M`, or whole bytes below 1024.
fn human(bytes: u64) -> String {
    let mut value = bytes as f64;
    for unit in ["B", "K", "M", "G", "T", "P"] {
        if value < 1024.0 {
            return if unit == "B" { format!("{bytes}B") } else { format!("{value:.2}{unit}") };
        }
        value /= 1024.0;
    }
    format!("{bytes}B")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_for_people() {
        assert_eq!(human(0), "0B");
        assert_eq!(human(1023), "1023B");
        assert_eq!(human(727_456), "710.41K");
        assert_eq!(human(14_553_088), "13.88M");
        assert_eq!(human(25_276_510_208), "23.54G");
    }
}
