//! The time for which a client's call waits for the answers of other nodes.

use redoubt_node::View;
use std::time::{Duration, Instant};

/// The pause before the nodes are asked again because a shard has no primary.
pub(super) const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Returns the time until which a client waits for the nodes: long enough for a failover.
pub(super) fn deadline(view: &View) -> Instant {
    Instant::now() + view.answer_time() + Duration::from(view.timing.handover)
}
