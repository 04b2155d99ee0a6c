//! INFO replication, with Redis's fields in Redis's order.

use crate::primary::incompatible;
use crate::{Replicated, Replication, ReportedRole};
use redoubt_config::{Values, join_host_port};
use redoubt_os::page::{InfoPage, escape_part};
use std::sync::atomic::Ordering::Relaxed;

/// Prints the section.
pub fn print(shared: &Replicated, values: &Values, role: &ReportedRole, page: &mut InfoPage) {
    let replication = &shared.replication;
    page.field("role", if *role == ReportedRole::Primary { "master" } else { "slave" });
    if let Some(link) = &*replication.replica.link.lock() {
        link.print(shared, values, page);
    } else if let ReportedRole::Lonely { host, port } = role {
        print_without_link(host, *port, shared, values, page);
    } else if *role == ReportedRole::Replica {
        // The role changes a moment before the link starts.
        let (host, port) = values.replication.replicaof.split_once(' ').unwrap_or(("?", "0"));
        print_without_link(host, port.parse().unwrap_or(0), shared, values, page);
    }
    replication.print_replicas(values, page);
    print_history(shared, values, page);
}

/// Prints the section of a primary that has no replicas, whatever this server is.
pub fn print_as_sole_primary(shared: &Replicated, values: &Values, page: &mut InfoPage) {
    page.field("role", "master");
    page.field("connected_slaves", 0);
    print_history(shared, values, page);
}

/// Prints the fields about the stream and the backlog.
fn print_history(shared: &Replicated, values: &Values, page: &mut InfoPage) {
    let replication = &shared.replication;
    page.field("master_failover_state", replication.failover.state());
    let history = *replication.history.lock();
    page.field("master_replid", history.id());
    page.field("master_replid2", history.second_id());
    page.field("master_repl_offset", shared.log.end());
    page.field("second_repl_offset", history.second_offset());
    let range = replication.backlog.range();
    page.field("repl_backlog_active", u8::from(range.is_some()));
    page.field("repl_backlog_size", values.replication.repl_backlog_size);
    page.field("repl_backlog_first_byte_offset", range.map_or(0, |(first, _)| first + 1));
    page.field("repl_backlog_histlen", range.map_or(0, |(first, end)| end - first));
    // `migrate` finds the old server by it once the Sentinels have forgotten that.
    if let Some((host, port)) = &*replication.replica.former_primary.lock() {
        page.field("redoubt_former_primary", join_host_port(host, *port));
    }
}

/// Prints the replica fields of INFO for a replica that has no link.
fn print_without_link(host: &str, port: u16, shared: &Replicated, values: &Values, page: &mut InfoPage) {
    page.field("master_host", host);
    page.field("master_port", port);
    page.field("master_link_status", "down");
    page.field("master_last_io_seconds_ago", -1);
    page.field("master_sync_in_progress", 0);
    page.field("slave_read_repl_offset", shared.log.end());
    page.field("slave_repl_offset", shared.log.end());
    page.field("master_link_down_since_seconds", -1);
    page.field("slave_priority", values.replication.replica_priority);
    page.field("slave_read_only", u8::from(values.replication.replica_read_only));
    page.field("replica_announced", u8::from(values.replication.replica_announced));
}

impl Replication {
    fn print_replicas(&self, values: &Values, page: &mut InfoPage) {
        let feeds = self.feeds();
        page.field("connected_slaves", feeds.len());
        if values.replication.min_replicas_to_write != 0 && values.replication.min_replicas_max_lag != 0 {
            page.field("min_slaves_good_slaves", self.count_replicas());
        }
        let now = self.now_ms();
        for (number, feed) in feeds.iter().enumerate() {
            let standing = feed.standing();
            let lag = if feed.is_online() { standing.lag_seconds(now) } else { 0 };
            let line = format_args!(
                "ip={},port={},state={},offset={},lag={lag}",
                escape_part(feed.ip()),
                feed.peer().port,
                feed.state(),
                standing.offset
            );
            page.field(&format!("slave{number}"), line);
        }
        for (number, name) in self.primary.refusals.names().iter().enumerate() {
            page.field(
                &format!("refused_snapshot{number}"),
                format_args!("{name}: {}", incompatible::REASON),
            );
        }
    }

    /// Returns the numbers of full syncs, accepted partial syncs, and refused partial syncs.
    pub fn syncs(&self) -> (u64, u64, u64) {
        (
            self.primary.full.load(Relaxed),
            self.primary.partial.load(Relaxed),
            self.primary.refused.load(Relaxed),
        )
    }

    /// Memory of the backlog, bytes.
    pub fn backlog_memory(&self) -> usize {
        self.backlog.memory()
    }
}
