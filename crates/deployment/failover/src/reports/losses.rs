//! Records the time at which acknowledged writes may have been lost. Only the Raft leader sees that, and an agreed setting carries it
//! to all nodes and over restarts.

use crate::FailoverContext;
use redoubt_clock::unix_ms;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::event::{FailoverCause, HaEvent};
use redoubt_ha::node::NodeEffect;
use redoubt_ha::topology::Topology;
use redoubt_os::page::InfoPage;

const LAST_LOSS: &str = "ha-last-loss-time";
/// Seconds for which a loss counts as recent.
const RECENT: i64 = 24 * 3600;

/// Returns the entry that records a loss, if one of these effects accepts one.
pub(crate) fn record(effects: &[NodeEffect], topology: &Topology) -> Option<TopologyEntry> {
    let may_lose = |effect: &NodeEffect| match effect {
        // A shard without slots has no writes.
        NodeEffect::LogEvent(HaEvent::PossibleLoss { shard, .. } | HaEvent::FailingOver { shard, .. })
            if topology.slots.iter().all(|range| range.shard != *shard) =>
        {
            false
        }
        NodeEffect::LogEvent(HaEvent::PossibleLoss { .. }) => true,
        NodeEffect::LogEvent(HaEvent::FailingOver { cause, .. }) => {
            // A primary that hands over waits until its successor has all writes.
            let has_handed_over =
                matches!(cause, FailoverCause::First | FailoverCause::Planned | FailoverCause::Unwritable);
            topology.acks_local() && !has_handed_over
        }
        _ => false,
    };
    let entry = || TopologyEntry::Set { name: LAST_LOSS.into(), value: Some((unix_ms() / 1000).to_string()) };
    effects.iter().any(may_lose).then(entry)
}

/// Prints the last loss into INFO ha.
pub fn print(context: &FailoverContext, page: &mut InfoPage) {
    let time = context.ha.view().topology.settings.get(LAST_LOSS).and_then(|time| time.parse::<i64>().ok());
    let age = time.filter(|time| *time > 0).map(|time| (unix_ms() / 1000 - time).max(0));
    page.field("ha_recent_loss", u8::from(age.is_some_and(|age| age < RECENT)));
    age.into_iter().for_each(|age| page.field("ha_last_loss_seconds_ago", age));
}
