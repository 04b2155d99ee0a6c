//! Sections about the node: Server, Persistence, Replication, CPU, Cluster, Keyspace.
//!
//! Absent: `gcc_version` (the compiler is rustc).

use super::{InfoContext, InfoPage};
use redoubt_commands::specs::module::BUILT_IN;
use redoubt_config::Values;
use redoubt_durability::snapshot::Purpose;
use redoubt_engine::client::{Client, flag};
use redoubt_engine::version::{REDOUBT_VERSION, announced, build_id};
use redoubt_node::Role;
use redoubt_os::page::escape_part;
use redoubt_os::process::{Whose, cpu_seconds};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

pub(super) fn server(context: &InfoContext<'_>, page: &mut InfoPage) {
    let (shared, values) = (context.shared, context.values);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let uptime = shared.started.elapsed().unwrap_or_default().as_secs();
    page.field("redis_version", announced(values));
    page.field("server_name", "redoubt");
    page.field("redoubt_version", REDOUBT_VERSION);
    page.field("redis_git_sha1", "00000000");
    page.field("redis_git_dirty", 0);
    page.field("redis_build_id", build_id());
    page.field("redis_mode", mode(context.values, context.client, context.sentinel));
    page.field("os", operating_system());
    page.field("arch_bits", usize::BITS);
    page.field("monotonic_clock", "POSIX clock_gettime");
    page.field("multiplexing_api", if cfg!(target_os = "linux") { "epoll" } else { "kqueue" });
    page.field("atomicvar_api", "rust-atomics");
    page.field("process_id", std::process::id());
    page.field("process_supervised", values.supervised);
    page.field("run_id", &shared.run_id);
    let port = shared.port.load(Relaxed);
    page.field("tcp_port", if context.sentinel { usize::from(values.ha.sentinel_port) } else { port });
    page.field("server_time_usec", now.as_micros());
    page.field("uptime_in_seconds", uptime);
    page.field("uptime_in_days", uptime / (24 * 3600));
    page.same(&["hz", "configured_hz"], values.hz);
    page.field("lru_clock", now.as_secs() & 0xff_ffff);
    page.field("executable", std::env::current_exe().unwrap_or_default().display());
    let file = shared.config.read().file().map(|file| file.display().to_string());
    page.field("config_file", file.unwrap_or_default());
    page.field("io_threads_active", u8::from(values.io_threads > 1));
    page.field("availability_zone", values.ha.availability_zone.replace(['\r', '\n'], " "));
    page.field("redoubt_workers", values.io_threads);
    if let Some(left) = shared.snapshots.shutdown_in_ms() {
        page.field("shutdown_in_milliseconds", left);
    }
    // Other nodes of a deployment leave a write to their primary, so their own admission never sees it.
    if !context.sentinel && shared.ha.as_ref().is_none_or(|ha| matches!(ha.view().role, Role::Primary { .. }))
    {
        writes(context, page);
    }
    if !context.sentinel {
        super::jobs::print(shared, context.values, page);
    }
    listeners(context, page);
    let [certificate, authority] = shared.tls.expire_in(now.as_secs() as i64);
    for (name, left) in
        [("tls_server_cert_expires_in_seconds", certificate), ("tls_ca_cert_expires_in_seconds", authority)]
    {
        if let Some(left) = left {
            page.field(name, left);
        }
    }
}

/// Prints the answer that admission would give to a write now.
fn writes(context: &InfoContext<'_>, page: &mut InfoPage) {
    let Some(obstacle) = context.shared.write_obstacle(context.values) else {
        return page.field("redoubt_write_status", "ok");
    };
    page.field("redoubt_write_status", if obstacle.error.is_some() { "refused" } else { "waits" });
    page.field("redoubt_write_cause", &obstacle.cause);
    obstacle.error.iter().for_each(|error| page.field("redoubt_write_error", error));
    page.field("redoubt_write_min_replicas", context.values.replication.min_replicas_to_write);
}

pub(super) fn modules(_: &InfoContext<'_>, page: &mut InfoPage) {
    for (name, version) in BUILT_IN {
        let context = "api=1,filters=0,usedby=[],using=[],options=[]";
        page.field("module", format_args!("name={name},ver={version},{context}"));
    }
}

/// Prints the number of search indexes and a line for each, counting only this node's documents.
pub(super) fn search(context: &InfoContext<'_>, page: &mut InfoPage) {
    let indexes = redoubt_engine::background::indexes::all(context.shared);
    page.field("search_number_of_indexes", indexes.len());
    for (number, index) in indexes.iter().enumerate() {
        let name = escape_part(index.schema().name());
        let statistics = index.statistics();
        let (documents, bytes, failures) = (statistics.documents, statistics.bytes(), statistics.failures);
        page.field(
            &format!("search_index{number}"),
            format_args!("name={name},documents={documents},bytes={bytes},failures={failures}"),
        );
    }
}

fn listeners(context: &InfoContext<'_>, page: &mut InfoPage) {
    let mut number = 0;
    let port = context.shared.port.load(Relaxed);
    if port != 0 && port != usize::from(context.values.tls.port) {
        let binds: String = context.values.bind.iter().map(|bind| format!("bind={bind},")).collect();
        page.field(&format!("listener{number}"), format_args!("name=tcp,{binds}port={port}"));
        number += 1;
    }
    if context.values.tls.port != 0 {
        let binds: String = context.values.bind.iter().map(|bind| format!("bind={bind},")).collect();
        page.field(
            &format!("listener{number}"),
            format_args!("name=tls,{binds}port={}", context.values.tls.port),
        );
        number += 1;
    }
    if let Some(path) = &context.values.unixsocket {
        page.field(&format!("listener{number}"), format_args!("name=unix,bind={}", path.display()));
        number += 1;
    }
    let ha = &context.values.ha;
    let ports = [("sentinel", ha.sentinel_port), ("service", ha.service_port)];
    for (name, port) in ports.into_iter().filter(|(_, port)| ha.enabled && *port != 0) {
        let binds: String = context.values.bind.iter().map(|bind| format!("bind={bind},")).collect();
        page.field(&format!("listener{number}"), format_args!("name={name},{binds}port={port}"));
        number += 1;
    }
}

/// Name and release of the kernel, and the processor's family, as `uname -srm` prints them.
fn operating_system() -> String {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/sys/kernel/{name}")).unwrap_or_default();
    let (name, release) = (read("ostype"), read("osrelease"));
    match name.trim() {
        "" => format!("{} {}", std::env::consts::OS, std::env::consts::ARCH),
        name => format!("{name} {} {}", release.trim(), std::env::consts::ARCH),
    }
}

pub(super) fn persistence(context: &InfoContext<'_>, page: &mut InfoPage) {
    page.field("loading", u8::from(context.shared.loading.is_on()));
    // What is there is never served while other data is loaded.
    page.field("async_loading", 0);
    snapshots(context, page);
    let (loaded, expired) = context.shared.loading.keys();
    page.field("rdb_last_load_keys_expired", expired);
    page.field("rdb_last_load_keys_loaded", loaded);
    append_only(context, page);
    page.same(&["module_fork_in_progress", "module_fork_last_cow_size"], 0);
    append_only_sizes(context, page);
    if context.shared.loading.is_on() {
        loading(context, page);
    }
}

/// Prints the INFO fields about snapshots. The `cow` fields report the bytes that a snapshot keeps in memory.
fn snapshots(context: &InfoContext<'_>, page: &mut InfoPage) {
    let snapshots = &context.shared.snapshots;
    let running = snapshots.running();
    let (staged, keys) = running.map_or(((0, 0), (0, 0)), |running| (running.staged, running.keys));
    page.field("current_cow_peak", staged.1);
    page.field("current_cow_size", staged.0);
    page.field("current_cow_size_age", 0);
    let percent = if keys.1 == 0 { 0.0 } else { keys.0 as f64 * 100.0 / keys.1 as f64 };
    page.field("current_fork_perc", format_args!("{percent:.2}"));
    page.field("current_save_keys_processed", keys.0);
    page.field("current_save_keys_total", keys.1);
    let saves = &snapshots.saves;
    let save = running.filter(|running| running.purpose != Purpose::Rewrite);
    page.field("rdb_changes_since_last_save", saves.changes(context.shared));
    page.field("rdb_bgsave_in_progress", u8::from(save.is_some()));
    page.field("rdb_last_save_time", saves.last());
    page.field("rdb_last_bgsave_status", if saves.has_failed() { "err" } else { "ok" });
    page.field("rdb_last_bgsave_time_sec", saves.took_seconds());
    let since = save.map_or(-1, |save| save.started.elapsed().as_secs() as i64);
    page.field("rdb_current_bgsave_time_sec", since);
    page.field("rdb_saves", saves.count());
    if context.values.snapshot.last_backup_time > 0 {
        page.field("redoubt_last_backup_time", context.values.snapshot.last_backup_time);
    }
    page.field("rdb_last_cow_size", snapshots.staged_peak());
}

fn append_only(context: &InfoContext<'_>, page: &mut InfoPage) {
    let aof = &context.shared.aof;
    // Read first: a scheduled rewrite may begin in between.
    let is_scheduled = aof.is_rewrite_scheduled();
    // `aof.figures` shows a rewrite as ended too early, when `appendfsync` may not hold yet and BGREWRITEAOF is still refused.
    let is_rewriting =
        context.shared.snapshots.running().is_some_and(|running| running.purpose == Purpose::Rewrite);
    let state = aof.figures.state();
    page.field("aof_enabled", u8::from(aof.is_on()));
    page.field("aof_rewrite_in_progress", u8::from(is_rewriting));
    page.field("aof_rewrite_scheduled", u8::from(is_scheduled));
    page.field("aof_last_rewrite_time_sec", state.last_rewrite_seconds);
    page.field("aof_current_rewrite_time_sec", state.rewrite_seconds);
    page.field("aof_last_bgrewrite_status", if state.last_rewrite_failed { "err" } else { "ok" });
    page.field("aof_rewrites", state.rewrites);
    page.field("aof_rewrites_consecutive_failures", state.failures);
    page.field("aof_last_write_status", if context.shared.refusal.append_fails() { "err" } else { "ok" });
    // Nothing is copied on write.
    page.field("aof_last_cow_size", 0);
}

/// Prints the sizes and backlog of the append-only file; nothing while it is off, as in Redis.
fn append_only_sizes(context: &InfoContext<'_>, page: &mut InfoPage) {
    let aof = &context.shared.aof;
    if !aof.is_on() {
        return;
    }
    let state = aof.figures.state();
    page.field("aof_current_size", state.bytes);
    page.field("aof_base_size", state.base_bytes);
    page.field("aof_pending_rewrite", 0);
    page.field("aof_buffer_length", aof.waiting_bytes());
    page.field("aof_pending_bio_fsync", u8::from(state.syncing));
    page.field("aof_delayed_fsync", state.delayed_syncs);
}

fn loading(context: &InfoContext<'_>, page: &mut InfoPage) {
    let progress = context.shared.loading.progress();
    page.field("loading_start_time", progress.started);
    page.field("loading_total_bytes", progress.total);
    page.field("loading_rdb_used_mem", progress.used_mem);
    page.field("loading_loaded_bytes", progress.loaded);
    page.field("loading_loaded_perc", format_args!("{:.2}", progress.percent));
    page.field("loading_eta_seconds", progress.eta);
}

pub(super) fn replication(context: &InfoContext<'_>, page: &mut InfoPage) {
    if crate::role::shows_sole_primary(context.shared, context.client) {
        return redoubt_replicator::print_as_sole_primary(context.shared, context.values, page);
    }
    let role = crate::role::reported_role(context.shared);
    if crate::role::is_hidden_from_sentinels(context.shared, context.client) {
        // A Sentinel reads these fields only after `role:slave`, and takes the last role for the true one. Without them it would
        // promote the primary of a trial that was given up, and the old servers would copy its outdated data.
        if role == redoubt_replicator::ReportedRole::Primary && crate::role::is_from_sentinel(context.client)
        {
            page.field("role", "slave");
            page.field("slave_priority", 0);
            page.field("replica_announced", 0);
        }
        let mut values = context.values.clone();
        (values.replication.replica_priority, values.replication.replica_announced) = (0, false);
        return redoubt_replicator::print(context.shared, &values, &role, page);
    }
    redoubt_replicator::print(context.shared, context.values, &role, page);
}

pub(super) fn ha(context: &InfoContext<'_>, page: &mut InfoPage) {
    super::ha::print(context.shared, page);
    if context.values.ha.cluster.enabled && !shows_cluster(context.values, context.client) {
        page.field("ha_hides_cluster", 1);
    }
}

pub(super) fn cpu(context: &InfoContext<'_>, page: &mut InfoPage) {
    let (own, children) = (cpu_seconds(Whose::Process), cpu_seconds(Whose::Children));
    page.field("used_cpu_sys", format_args!("{:.6}", own.system));
    page.field("used_cpu_user", format_args!("{:.6}", own.user));
    page.field("used_cpu_sys_children", format_args!("{:.6}", children.system));
    page.field("used_cpu_user_children", format_args!("{:.6}", children.user));
    // The first worker is what comes nearest to the one thread of Redis.
    let first = context.shared.activities.first().and_then(|worker| worker.cpu());
    if let Some(first) = first {
        page.field("used_cpu_sys_main_thread", format_args!("{:.6}", first.system));
        page.field("used_cpu_user_main_thread", format_args!("{:.6}", first.user));
    }
}

/// Returns the server's mode: "standalone", "cluster" or "sentinel".
pub(crate) fn mode(values: &Values, client: &Client, sentinel: bool) -> &'static str {
    match (sentinel, shows_cluster(values, client)) {
        (true, _) => "sentinel",
        (false, true) => "cluster",
        (false, false) => "standalone",
    }
}

/// True if this client is to see a cluster.
pub(crate) fn shows_cluster(values: &Values, client: &Client) -> bool {
    values.ha.cluster.enabled && !client.has(flag::ONE_SERVER)
}

pub(super) fn cluster(context: &InfoContext<'_>, page: &mut InfoPage) {
    page.field("cluster_enabled", u8::from(shows_cluster(context.values, context.client)));
}

pub(super) fn keyspace(context: &InfoContext<'_>, page: &mut InfoPage) {
    for (db, count) in context.keys.iter().enumerate().filter(|(_, count)| count.keys > 0) {
        let ttl = context.shared.average_ttl.get(db).map_or(0, |ttl| ttl.load(Relaxed));
        let line = format_args!(
            "keys={},expires={},avg_ttl={ttl},subexpiry={}",
            count.keys, count.expires, count.expiring_hashes
        );
        page.field(&format!("db{db}"), line);
    }
}
