//! The shape of a deployment: the settings that decide where a key belongs, and so must be equal on all nodes.

use redoubt_config::Values;
use redoubt_ha::topology::Topology;

/// Returns the shape of a node with these settings. Nodes compare it in their handshake.
pub(crate) fn shape(values: &Values) -> Vec<(String, String)> {
    vec![("cluster-enabled".into(), if values.ha.cluster.enabled { "yes" } else { "no" }.into())]
}

/// True if this node would take the keys of all shards for its own. Members with the same mistake admit such a node.
pub(crate) fn has_wrong_mode(values: &Values, topology: &Topology) -> bool {
    !values.ha.cluster.enabled && (topology.shards.len() > 1 || topology.shard_count() > 1)
}
