//! Sections about what clients do: Clients, Stats, Commandstats, Errorstats, Latencystats.
//!
//! What Redis counts in its event loop is counted here in all workers, and what its I/O threads do, in all but the first.

use super::{InfoContext, InfoPage, PerSecond};
use redoubt_commands::table::{self, Command};
use redoubt_engine::client::flag;
use redoubt_engine::pubsub::ChannelKind;
use std::sync::atomic::Ordering::Relaxed;

/// Commands and subcommands in the table's order.
fn all_commands() -> impl Iterator<Item = &'static Command> {
    (0..table::table().len()).map(|id| table::table().by_id(id))
}

pub(super) fn clients(context: &InfoContext<'_>, page: &mut InfoPage) {
    let totals = context.shared.client_totals();
    let clients = &context.shared.clients;
    let own =
        || clients.iter().filter(|client| client.is_application() && !client.has(flag::FORWARDED)).count();
    page.field(
        "connected_clients",
        if context.is_part { own() } else { clients.len().saturating_sub(totals.replicas) },
    );
    page.field("cluster_connections", 0);
    page.field("maxclients", context.values.maxclients);
    page.field("client_recent_max_input_buffer", totals.input_max);
    page.field("client_recent_max_output_buffer", totals.output_max);
    page.field("blocked_clients", context.shared.stats.blocked.load(Relaxed));
    page.field("tracking_clients", context.shared.tracking.figures()[0]);
    page.field("pubsub_clients", context.hub().client_count());
    page.field("watching_clients", totals.watching);
    page.field("clients_in_timeout_table", totals.with_timeout);
    page.field("total_watched_keys", totals.watched_keys);
    page.field("total_blocking_keys", totals.blocking_keys);
    page.field("total_blocking_keys_on_nokey", totals.blocking_keys_on_nokey);
}

pub(super) fn stats(context: &InfoContext<'_>, page: &mut InfoPage) {
    let stats = &context.shared.stats;
    let totals = context.shared.totals();
    let rates = context.shared.rates.per_second();
    page.field("total_connections_received", stats.connections.load(Relaxed));
    let of_clients = || all_commands().map(|command| stats.command_of(command.id, false).0).sum();
    page.field("total_commands_processed", if context.is_part { of_clients() } else { totals.commands });
    // A replica's rate is mostly its primary's writes.
    let counts = !context.is_part || context.shared.serves();
    page.field("instantaneous_ops_per_sec", if counts { rates.commands.round() as u64 } else { 0 });
    page.field("total_net_input_bytes", totals.net_in);
    page.field("total_net_output_bytes", totals.net_out);
    page.field("total_net_repl_input_bytes", totals.repl_in);
    page.field("total_net_repl_output_bytes", totals.repl_out);
    page.field("instantaneous_input_kbps", format_args!("{:.2}", rates.net_in / 1024.0));
    page.field("instantaneous_output_kbps", format_args!("{:.2}", rates.net_out / 1024.0));
    page.field("instantaneous_input_repl_kbps", format_args!("{:.2}", rates.repl_in / 1024.0));
    page.field("instantaneous_output_repl_kbps", format_args!("{:.2}", rates.repl_out / 1024.0));
    page.field("rejected_connections", stats.rejected_connections.load(Relaxed));
    let (full, partial, refused) = context.shared.replication.syncs();
    page.field("sync_full", full);
    page.field("sync_partial_ok", partial);
    page.field("sync_partial_err", refused);
    page.field("expired_subkeys", stats.expired_fields());
    page.field("expired_keys", stats.expired());
    page.field("expired_stale_perc", format_args!("{:.2}", stats.expired_stale.load(Relaxed) as f64 / 100.0));
    page.field("expired_time_cap_reached_count", stats.expiry_cuts.load(Relaxed));
    page.field("expire_cycle_cpu_milliseconds", stats.expiry_micros.load(Relaxed) / 1000);
    page.field("evicted_keys", stats.evicted_keys());
    page.field("evicted_clients", stats.evicted_clients.load(Relaxed));
    page.field("evicted_scripts", context.shared.scripts.figures().2);
    let (exceeded, exceeded_now) = context.shared.memory.exceeded_micros();
    page.field("total_eviction_exceeded_time", exceeded / 1000);
    page.field("current_eviction_exceeded_time", exceeded_now / 1000);
    page.field("keyspace_hits", stats.hits());
    page.field("keyspace_misses", stats.misses());
    page.field("pubsub_channels", context.hub().channel_count(ChannelKind::Channel));
    page.field("pubsub_patterns", context.hub().pattern_count());
    page.field("pubsubshard_channels", context.hub().channel_count(ChannelKind::Shard));
    // Nothing here forks.
    page.same(&["latest_fork_usec", "total_forks"], 0);
    page.field("migrate_cached_sockets", 0);
    page.field("slave_expires_tracked_keys", context.shared.own_keys.len());
    defragmentation(context, page);
    let [_, keys, items, prefixes] = context.shared.tracking.figures();
    page.field("tracking_total_keys", keys);
    page.field("tracking_total_items", items);
    page.field("tracking_total_prefixes", prefixes);
    page.field("unexpected_error_replies", stats.stream_errors.load(Relaxed));
    page.field("total_error_replies", stats.errors.iter().map(|error| *error.value()).sum::<u64>());
    let query = stats.query_buffer_disconnections.load(Relaxed);
    page.field("client_query_buffer_limit_disconnections", query);
    let output = stats.output_buffer_disconnections.load(Relaxed);
    page.field("client_output_buffer_limit_disconnections", output);
    let refusals = context.shared.acl.refusals();
    page.field("acl_access_denied_auth", refusals.logins.load(Relaxed));
    page.field("acl_access_denied_cmd", refusals.commands.load(Relaxed));
    page.field("acl_access_denied_key", refusals.keys.load(Relaxed));
    page.field("acl_access_denied_channel", refusals.channels.load(Relaxed));
    page.field("acl_access_denied_tls_cert", refusals.certificates.load(Relaxed));
    page.field("acl_access_denied_db", refusals.databases.load(Relaxed));
    page.field("log_lines_dropped", redoubt_os::logging::dropped_lines());
    activity(context, &rates, page);
    page.field("redoubt_long_calls", stats.long_calls.load(Relaxed));
    page.field("redoubt_protocol_errors", stats.protocol_errors.load(Relaxed));
    page.field("redoubt_caught_panics", stats.panics.load(Relaxed));
}

fn defragmentation(context: &InfoContext<'_>, page: &mut InfoPage) {
    let figures = context.shared.defrag.get();
    page.field("active_defrag_hits", figures.counts.hits);
    page.field("active_defrag_misses", figures.counts.misses);
    page.field("active_defrag_key_hits", figures.counts.key_hits);
    page.field("active_defrag_key_misses", figures.counts.key_misses);
    let current = figures.since.map(|since| since.elapsed()).unwrap_or_default();
    page.field("total_active_defrag_time", (figures.total + current).as_millis());
    page.field("current_active_defrag_time", current.as_millis());
}

fn activity(context: &InfoContext<'_>, rates: &PerSecond, page: &mut InfoPage) {
    let (all, threaded) = (context.shared.activities.totals(false), context.shared.activities.totals(true));
    page.field("total_reads_processed", all.reads);
    page.field("total_writes_processed", all.writes);
    page.field("io_threaded_reads_processed", threaded.reads);
    page.field("io_threaded_writes_processed", threaded.writes);
    page.field("reply_buffer_shrinks", all.buffers_given_back);
    page.field("reply_buffer_expands", all.buffers_taken);
    page.field("eventloop_cycles", all.cycles);
    page.field("eventloop_duration_sum", all.busy_micros);
    let ticks = all_commands().map(|command| context.shared.stats.command(command.id).1).sum();
    page.field("eventloop_duration_cmd_sum", context.clock.delta_as_nanos(0, ticks) / 1000);
    page.field("instantaneous_eventloop_cycles_per_sec", rates.cycles.round() as u64);
    let each = if rates.cycles > 0.0 { rates.busy_micros / rates.cycles } else { 0.0 };
    page.field("instantaneous_eventloop_duration_usec", each.round() as u64);
}

/// `calls`, time and errors of every command that was called or refused.
pub(super) fn command_stats(context: &InfoContext<'_>, page: &mut InfoPage) {
    for command in all_commands() {
        let (calls, ticks, rejected, failed) = context.shared.stats.command_of(command.id, !context.is_part);
        if calls == 0 && rejected == 0 {
            continue;
        }
        let micros = context.clock.delta_as_nanos(0, ticks) / 1000;
        let each = if calls == 0 { 0.0 } else { micros as f64 / calls as f64 };
        page.field(
            &format!("cmdstat_{}", command.full_name),
            format_args!(
                "calls={calls},usec={micros},usec_per_call={each:.2},rejected_calls={rejected},failed_calls={failed}"
            ),
        );
    }
}

pub(super) fn error_stats(context: &InfoContext<'_>, page: &mut InfoPage) {
    let mut errors: Vec<(String, u64)> =
        context.shared.stats.errors.iter().map(|error| (error.key().clone(), *error.value())).collect();
    errors.sort();
    for (code, count) in errors {
        // A script chooses its own codes.
        page.field(&format!("errorstat_{}", code.replace([':', '#'], "_")), format_args!("count={count}"));
    }
}

/// Prints the latency percentiles of each called command, those that `latency-tracking-info-percentiles` names.
pub(super) fn latency_stats(context: &InfoContext<'_>, page: &mut InfoPage) {
    if !context.values.latency_tracking {
        return;
    }
    for command in all_commands() {
        let times = context.shared.stats.latency_of(command.id, !context.is_part);
        if times.total() == 0 {
            continue;
        }
        let wanted = context.values.latency_tracking_info_percentiles.iter();
        let parts: Vec<String> = wanted
            .map(|percent| format!("p{percent}={:.3}", times.percentile(*percent) as f64 / 1000.0))
            .collect();
        page.field(&format!("latency_percentiles_usec_{}", command.full_name), parts.join(","));
    }
}
