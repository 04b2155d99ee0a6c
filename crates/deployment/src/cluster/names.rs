//! Hostnames of nodes (`cluster-announce-hostname`). They are replicated through Raft, so each node can report the
//! others'.

use crate::Shared;
use crate::ha::{HOST_NAME, Request, is_key};
use redoubt_ha::NodeId;
use redoubt_ha::topology::Topology;

fn key(node: NodeId) -> String {
    format!("{HOST_NAME}{:016x}", node.0)
}

/// Returns the announced hostname of a node.
pub(super) fn name_of(topology: &Topology, node: NodeId) -> Option<&str> {
    topology.settings.get(&key(node)).map(String::as_str)
}

/// Proposes this node's hostname to the cluster, and removes the hostnames of former members.
pub fn announce_name(shared: &Shared) {
    let Some(ha) = &shared.ha else { return };
    let (view, values) = (ha.view(), shared.values());
    let topology = &view.topology;
    let name = Some(&*values.ha.cluster.announce_hostname).filter(|name| !name.is_empty());
    let is_member = topology.members.contains_key(&view.me.node);
    let change = if is_member && name_of(topology, view.me.node) != name {
        (key(view.me.node), name.map(str::to_owned))
    } else {
        let known: Vec<String> = topology.members.keys().map(|node| key(*node)).collect();
        let is_name = |fact: &str| fact.starts_with(HOST_NAME) && !is_key(fact);
        let is_stale = |name: &&String| view.standing.leads && is_name(name) && !known.contains(name);
        let Some(stale) = topology.settings.keys().find(is_stale) else { return };
        (stale.clone(), None)
    };
    let (name, value) = change;
    // Whoever is not heard asks again.
    let _ = ha.ask(|done| Request::Set { name, value, done });
}
