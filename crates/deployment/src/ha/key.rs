//! The key by which the nodes of a deployment know each other, whatever becomes of users and passwords. They agree on it as on a setting.

use super::peers::HaRaftGroup;
use super::settings::HOST_NAME;
use redoubt_consensus::Secret;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::Topology;
use redoubt_links::NodeLogin;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// Its name begins as those that nodes of earlier versions do not take for settings.
static NAME: LazyLock<String> = LazyLock::new(|| format!("{HOST_NAME}all nodes, proved by"));

/// Between two proposals.
const AGAIN: Duration = Duration::from_secs(1);

/// This node's copy of the key with which nodes authenticate each other.
#[derive(Debug, Default)]
pub(super) struct NodeKey {
    key: String,
    proposed: Option<Instant>,
}

/// True if a replicated setting is the node key and not a hostname.
pub(crate) fn is_key(fact: &str) -> bool {
    fact == *NAME
}

impl NodeKey {
    /// Returns the Raft entry that sets a new random node key; `None` if the deployment has a key or one was just proposed.
    pub(super) fn missing(&mut self, topology: &Topology) -> Option<TopologyEntry> {
        if topology.settings.contains_key(&*NAME) || self.proposed.is_some_and(|at| at.elapsed() < AGAIN) {
            return None;
        }
        self.proposed = Some(Instant::now());
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).ok()?;
        let key = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        Some(TopologyEntry::Set { name: NAME.clone(), value: Some(key) })
    }

    /// Starts using the key that the deployment has committed.
    pub(super) fn take_over(&mut self, facts: &Topology, nodes: &NodeLogin, group: &HaRaftGroup) {
        let Some(key) = facts.settings.get(&*NAME).filter(|key| **key != self.key) else { return };
        self.key.clone_from(key);
        nodes.agree(key);
        let (group, key) = (group.clone(), key.clone());
        // It takes some milliseconds on purpose.
        tokio::task::spawn_blocking(move || group.set_agreed_secret(Secret::derive(key.as_bytes())));
    }
}
