//! A node without a primary closes the clients that depend on one. Libraries recover from that, and a balancer sends them to
//! another node, while an error ends many workers and silence leaves subscribers and caches stale.

use redoubt_engine::client::{Client, flag};
use redoubt_engine::core::Core;
use redoubt_ha::contact::Severed;
use redoubt_node::View;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Returns the time for which requests wait for a primary.
pub(crate) fn max_wait(view: &View) -> Duration {
    view.timing.handover.times(2).into()
}

/// This node's state between having a primary and having given up on one.
#[derive(Default)]
pub(crate) struct PrimaryOutage {
    /// False before the first primary, and from the first closing of clients on. Balancers send none then, so whoever
    /// connects gets the error with the cause.
    had_primary_lately: AtomicBool,
}

impl PrimaryOutage {
    /// True if the client's requests wait and end with its connection, where others get CLUSTERDOWN.
    pub(crate) fn closes_instead(&self, client: &Client, blocks: impl FnOnce() -> bool) -> bool {
        (self.had_primary_lately.load(Relaxed) || client.has(flag::DRAINING))
            && !client.has(flag::EMBEDDING)
            && (client.has(flag::SERVICE) || blocks())
    }

    /// Closes the dependent clients each time that `max_wait` has passed without a primary, or without that of another shard.
    pub(crate) fn follow(&self, core: &Core, view: &View, timer: &mut OutageTimer) {
        let is_lost = !view.has_primary() && !view.topology.shards.is_empty();
        // Clients that go to each shard by themselves depend on another shard only for its messages.
        let dependent = match view.cut_from_shards() {
            _ if is_lost => {
                flag::SERVICE | flag::NEEDS_PRIMARY | flag::BLOCKED | flag::PUBSUB | flag::TRACKING
            }
            (_, Severed::Streams | Severed::All) => flag::SERVICE | flag::NEEDS_PRIMARY | flag::PUBSUB,
            (Severed::Streams | Severed::All, _) => flag::SERVICE | flag::NEEDS_PRIMARY,
            // Messages and invalidations come with the replication stream.
            _ if view.is_behind() => flag::PUBSUB | flag::TRACKING,
            _ => 0,
        };
        if !is_lost {
            self.had_primary_lately.store(view.has_primary(), Relaxed);
        }
        if timer.is_due(dependent, Instant::now(), max_wait(view)) {
            // Without a primary no pipeline can be finished.
            let time = if is_lost { Duration::ZERO } else { core.values().ha.drain_timeout };
            core.close_within(time, "this node is cut off from a primary", |client| {
                // The calls of an embedded client get errors. Its subscription reports the gap, and begins again.
                let stays =
                    client.has(flag::EMBEDDING) && client.flags.load(Relaxed) & dependent & flag::PUBSUB == 0;
                client.has(dependent) && !client.has(flag::NODE) && !stays
            });
            self.had_primary_lately.fetch_and(!is_lost, Relaxed);
        }
    }
}

/// The start of an outage, and the flags of the clients that it affects.
#[derive(Default)]
pub(crate) struct OutageTimer(Option<(Instant, u32)>);

impl OutageTimer {
    /// True once for each `limit` that the clients with these flags have waited. The time starts again when more clients are affected.
    fn is_due(&mut self, flags: u32, now: Instant, limit: Duration) -> bool {
        self.0 = match self.0 {
            _ if flags == 0 => None,
            Some((_, known)) if flags & !known == 0 => self.0,
            former => Some((now, flags | former.map_or(0, |(_, known)| known))),
        };
        self.0.take_if(|(since, _)| now - *since >= limit).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_gets_its_whole_time_on_a_replica_that_was_behind() {
        let (mut timer, start) = (OutageTimer::default(), Instant::now());
        let is_due = |second: &u64| {
            let flags = if *second < 3 { flag::PUBSUB } else { flag::PUBSUB | flag::SERVICE };
            timer.is_due(flags, start + Duration::from_secs(*second), Duration::from_secs(4))
        };
        assert_eq!(Vec::from_iter((0..10).filter(is_due)), [7]);
    }
}
