//! A member whose data files cannot be loaded, or whose Raft file is gone (docs/repair.md).

use redoubt_config::Values;
use redoubt_ha::node::HaNode;
use redoubt_replicator::Replicated;

/// Tells the other nodes that this one has lost its copy, or ends the server if they have none either.
pub(crate) fn report(server: &Replicated, node: &mut HaNode) {
    let (why, lost) = server.replication.damage().unzip();
    node.set_lost(lost);
    if let Some(why) = why.filter(|_| node.has_no_other_copy()) {
        server.fail(&format!("{why}. No other node has a copy"));
    }
}

/// Returns the deployment to which a node without a Raft file can return. Operators also delete that file to make a new node, so it
/// returns only once it meets that deployment.
pub(crate) fn former_deployment(values: &Values) -> Option<u128> {
    redoubt_consensus::deployment_of_backup(&values.dir).filter(|_| !values.ha.cluster.is_by_hand())
}

/// Restores a deleted Raft file at once in a cluster with replicas, where a new node could not start with these data.
pub(crate) fn restore_in_cluster(values: &Values) -> Result<(), String> {
    let has_data =
        [&values.appenddirname, &values.load.dbfilename].iter().any(|name| values.dir.join(name).exists());
    let is_needed = values.ha.cluster.enabled && values.ha.cluster.copies() > 1 && has_data;
    if is_needed && !redoubt_consensus::has_record(&values.dir) && former_deployment(values).is_some() {
        redoubt_consensus::restore_backup(&values.dir, "raft.redb is missing")
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}
