//! The number of databases that a deployment offers: the smallest among its members. So a rolling restart can change `databases`, and
//! no client selects a database that another member lacks. The handshake keeps out a node that lacks one with keys.

use super::HaDriver;
use crate::FailoverContext;
use crate::network::peers::HaRaftGroup;
use redoubt_ha::{DeploymentEntry, NodeId};
use std::sync::atomic::Ordering::Relaxed;
use tokio::task::JoinHandle;

/// The state with which a driver follows the databases of its deployment.
#[derive(Default)]
pub(super) struct OfferedDatabases {
    /// The smallest setting among the members.
    smallest: usize,
    /// The most databases that keys have needed since that number has changed. They stay, also while they are empty for a moment.
    kept: usize,
    /// The last proposal of this node's setting.
    proposal: Option<JoinHandle<()>>,
}

/// Gives the handshake the number of databases that this node has for its own keys, and the number that its deployment is known to use.
pub(crate) fn tell_databases(context: &FailoverContext, group: &HaRaftGroup, filled: usize, used: usize) {
    let values = context.server.values();
    if !values.ha.is_witness {
        let setting = if values.ha.cluster.enabled { "cluster-databases" } else { "databases" };
        group.set_databases(setting, values.databases.max(filled), used);
    }
    context.used_databases.store(used, Relaxed);
}

impl HaDriver {
    /// Limits the databases of clients, and tells the other nodes which ones this node has and uses.
    pub(super) fn follow_databases(&mut self) {
        let (context, facts, me) = (self.context.clone(), self.node.facts().clone(), self.node.me());
        let (keyspace, topology) = (&context.server.keyspace, &facts.topology);
        let (own, filled) = (context.server.values().databases, keyspace.used_databases());
        // The keys of a copy that is not in sync may have been deleted long ago.
        let is_in_sync = topology.shard_of(me.node).is_some_and(|(_, shard)| shard.is_in_sync(me));
        self.node.set_used_databases(is_in_sync.then_some(filled));
        let now = redoubt_consensus::now();
        let recent = self.node.heard().values().filter(|heard| now.since(heard.at) <= self.timing.lease);
        let used = recent
            .filter_map(|heard| self.node.heartbeat_of(heard.process)?.used_databases)
            .max()
            .unwrap_or(0);
        tell_databases(&context, &self.group, filled, used);

        // The handshake tells the number of a member before its entry is committed.
        let count_of =
            |node: &NodeId| facts.databases.get(node).copied().or_else(|| self.group.databases_of(*node));
        let others = topology.members.keys().filter(|node| **node != me.node && !topology.is_witness(**node));
        // A witness holds no keys, so its own setting counts only while it knows no other.
        let counts = others.filter_map(count_of).chain((!topology.is_witness(me.node)).then_some(own));
        let smallest = counts.min().unwrap_or(own);
        // No key is ever hidden. A node may have joined just before the first one came, or have it in its files in spite of its setting.
        let state = &mut self.databases;
        let has_changed = std::mem::replace(&mut state.smallest, smallest) != smallest;
        state.kept = if has_changed { filled } else { state.kept.max(filled) };
        keyspace.take_database(smallest.saturating_sub(1));
        keyspace.offer_databases(smallest.max(state.kept));

        let is_member = topology.is_current(me) && !topology.is_witness(me.node);
        let is_news = is_member && facts.databases.get(&me.node) != Some(&own);
        if is_news && state.proposal.as_ref().is_none_or(JoinHandle::is_finished) {
            self.databases.proposal = Some(self.propose_anywhere(DeploymentEntry::Databases(me.node, own)));
        }
    }
}
