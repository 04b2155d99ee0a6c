//! Proposes entries to Raft. The controller's go to this node's log, and all others to whichever node leads.

use super::HaDriver;
use crate::network::peers::HaRaftGroup;
use redoubt_consensus::{Facts, ProposeError};
use redoubt_ha::{DeploymentEntry, DeploymentFacts};
use redoubt_node::Ha;
use tokio::task::JoinHandle;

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

/// Runs a proposal. Its outcome is seen when it is applied, and one that is lost is made again.
fn spawn(proposal: impl Future<Output = Result<Committed, ProposeError>> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(async move {
        if let Err(error) = proposal.await {
            // The entry may have a key or the digest of a password.
            tracing::debug!("An entry was not proposed: {error}");
        }
    })
}

impl HaDriver {
    /// Proposes a decision of this node's controller.
    pub(super) fn propose(&self, entry: DeploymentEntry) {
        let group = self.group.clone();
        spawn(async move { group.propose(&entry).await });
    }

    pub(crate) fn propose_anywhere(&self, entry: impl Into<DeploymentEntry>) -> JoinHandle<()> {
        let (group, ha, entry) = (self.group.clone(), self.ha().clone(), entry.into());
        spawn(async move { propose_through_leader(&group, &ha, &entry).await })
    }

    pub(super) fn switch_format(&self) {
        let group = self.group.clone();
        spawn(async move { group.propose_anywhere(&DeploymentEntry::SWITCH).await });
    }
}
