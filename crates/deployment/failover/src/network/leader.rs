//! Proposes an entry through whichever node is the Raft leader.

use super::peers::HaRaftGroup;
use redoubt_consensus::{Facts, ProposeError};
use redoubt_ha::{DeploymentEntry, DeploymentFacts};
use redoubt_node::Ha;

/// The index of a committed entry, and its outcome.
pub(crate) type Committed = (u64, <DeploymentFacts as Facts>::Outcome);

/// Proposes an entry through the Raft leader.
///
/// # Errors
/// Returns why there is no outcome. Until the switch to the newest control format, the deployment counts as having no leader.
pub(crate) async fn propose_through_leader(
    group: &HaRaftGroup,
    ha: &Ha,
    entry: &DeploymentEntry,
) -> Result<Committed, ProposeError> {
    if ha.view().facts.awaits_switch() {
        return Err(ProposeError::NotLeader(None));
    }
    group.propose_anywhere(entry).await
}
