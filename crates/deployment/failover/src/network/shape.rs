//! The shape of a deployment: the settings that decide where a key belongs, and so must be equal on all nodes.

use redoubt_config::Values;
use redoubt_ha::topology::Topology;

/// Returns the shape of a node with these settings. Nodes compare it in their handshake.
pub(crate) fn shape(values: &Values) -> Vec<(String, String)> {
    let is_cluster = values.ha.cluster.enabled;
    let mode = ("cluster-enabled", if is_cluster { "yes" } else { "no" }.to_owned());
    let databases =
        (if is_cluster { "cluster-databases" } else { "databases" }, values.databases.to_string());
    // A witness has no keys.
    let all = [Some(mode), Some(databases).filter(|_| !values.ha.is_witness)];
    all.into_iter().flatten().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// True if this node would take the keys of all shards for its own. Members of an earlier release admit such a node, and so do others
/// with the same mistake.
pub(crate) fn has_wrong_mode(values: &Values, topology: &Topology) -> bool {
    !values.ha.cluster.enabled && (topology.shards.len() > 1 || topology.shard_count() > 1)
}
