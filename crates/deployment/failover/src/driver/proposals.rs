//! Proposes entries to Raft. The controller's go to this node's log, and all others to whichever node leads.

use super::HaDriver;
use crate::network::leader::{Committed, propose_through_leader};
use redoubt_consensus::ProposeError;
use redoubt_ha::DeploymentEntry;
use tokio::task::JoinHandle;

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
