//! Hostnames of nodes (`cluster-announce-hostname`). They are replicated through Raft, so each node can report the
//! others'.

use crate::ClusterContext;
use redoubt_ha::Fact;
use redoubt_ha::NodeId;
use redoubt_ha::entry::TopologyEntry;
use redoubt_node::Request;
use redoubt_node::name_of;

/// Proposes this node's hostname to the cluster, and removes the hostnames of former members.
pub fn announce_name(context: &ClusterContext) {
    let ha = &context.ha;
    let (view, values) = (ha.view(), context.core.values());
    let topology = &view.topology;
    let name = Some(&*values.ha.cluster.announce_hostname).filter(|name| !name.is_empty());
    let is_member = topology.members.contains_key(&view.me.node);
    let change = if is_member && name_of(topology, view.me.node) != name {
        Fact::Hostname(view.me.node, name.map(str::to_owned))
    } else {
        let is_stale = |node: &&NodeId| view.standing.leads && !topology.members.contains_key(node);
        let Some(stale) = topology.hostnames.keys().find(is_stale) else { return };
        Fact::Hostname(*stale, None)
    };
    // A proposal that is lost is made again.
    let _ = ha.ask(|done| Request::Decide { entry: TopologyEntry::Fact(change), done });
}
