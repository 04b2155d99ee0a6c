//! The topology of a deployment as the state machine of its Raft group.

use super::types::Facts;
use redoubt_ha::SafetyRules;
use redoubt_ha::entry::{TopologyChange, TopologyEntry, VoidReason};
use redoubt_ha::topology::Topology;

impl Facts for Topology {
    type Entry = TopologyEntry;
    type Outcome = Result<TopologyChange, VoidReason>;

    fn nothing() -> Option<TopologyEntry> {
        Some(TopologyEntry::Set { name: String::new(), value: None })
    }

    fn apply(&mut self, entry: &TopologyEntry) -> Self::Outcome {
        Topology::apply(self, entry, SafetyRules::default())
    }
}
