//! Joining the Raft group: a node's promises during bootstrap (rule 8), its invitation, and the changes of the membership.

use redoubt_consensus::GroupError;
use redoubt_consensus::codec::{self, RecordKind};
use redoubt_ha::DeploymentFacts;
use redoubt_ha::NodeId;
use redoubt_ha::bootstrap::BootstrapAttempt;
use redoubt_ha::group::GroupStep;
use redoubt_node::Invitation;
use std::collections::BTreeMap;

/// The handle to this server's own Raft node, which replicates the deployment's `Topology`.
pub(crate) type HaRaftGroup = redoubt_consensus::Driver<DeploymentFacts>;

/// Key under which the bootstrap promise is stored on disk.
const KEPT: &str = "bootstrap";
/// The Raft port is the client port and this.
pub(crate) const RAFT_PORT_OFFSET: u16 = 10_000;

/// Number of this node's bootstrap attempts, and the attempt that it takes part in.
type BootstrapPromise = (u64, Option<BootstrapAttempt>);

/// The encoded bootstrap promise as it is stored on disk, if there is one.
pub(crate) struct StoredPromise(Option<Vec<u8>>);

impl StoredPromise {
    pub(crate) async fn read(group: &HaRaftGroup) -> StoredPromise {
        StoredPromise(group.kept(KEPT).await)
    }

    pub(crate) fn kept(&self) -> BootstrapPromise {
        self.0.as_deref().and_then(|kept| codec::decode(RecordKind::Control, kept).ok()).unwrap_or_default()
    }

    /// Persists the promise. Returns true if it is on disk.
    pub(crate) async fn keep(&mut self, group: &HaRaftGroup, promised: Option<BootstrapPromise>) -> bool {
        let Some(promised) = promised else { return true };
        let Ok(kept) = codec::encode(RecordKind::Control, &promised) else { return false };
        if self.0.as_ref() == Some(&kept) {
            return true;
        }
        if let Err(error) = group.keep(KEPT, kept.clone()).await {
            tracing::error!("raft.redb cannot be written, so this node begins no deployment: {error}");
            return false;
        }
        self.0 = Some(kept);
        true
    }
}

/// Kept by a node that was forgotten and starts over: it never begins a deployment.
const JOINS: &str = "joins";

/// Notes that this node joins a deployment and begins none.
pub(crate) async fn only_join(group: &HaRaftGroup) -> std::io::Result<()> {
    group.keep(JOINS, vec![1]).await
}

/// True if this node is marked to join a deployment and never bootstrap one.
pub(crate) async fn only_joins(group: &HaRaftGroup) -> bool {
    group.kept(JOINS).await.is_some()
}

/// Kept by a node that was told to join a deployment, until it is a member with its slots.
const INVITED: &str = "invited";

/// Returns a random id for a new deployment.
pub fn new_name() -> std::io::Result<u128> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(std::io::Error::other)?;
    Ok(u128::from_le_bytes(id))
}

/// Initialises the Raft group of a new deployment with these nodes. Returns true on success.
pub(crate) async fn initialise(group: &HaRaftGroup, addresses: BTreeMap<NodeId, String>) -> bool {
    let name = match new_name() {
        Ok(name) => name,
        Err(error) => {
            tracing::error!("The system gives no random numbers, so no deployment begins: {error}");
            return false;
        }
    };
    let outcome = group.initialise(name, addresses).await;
    outcome.inspect_err(|error| tracing::error!("The deployment could not begin: {error}")).is_ok()
}

/// Reads the invitation that this node stored when it left its last deployment.
pub(crate) async fn read_invitation(group: &HaRaftGroup) -> Invitation {
    let kept = group.kept(INVITED).await;
    let (peers, slots) =
        kept.and_then(|kept| codec::decode(RecordKind::Control, &kept).ok()).unwrap_or_default();
    Invitation { peers, slots, ..Invitation::default() }
}

/// Returns the records that the node keeps on disk when it starts over.
pub(crate) fn invitation_notes(invitation: &Invitation) -> std::io::Result<BTreeMap<String, Vec<u8>>> {
    let kept = codec::encode(RecordKind::Control, &(&invitation.peers, &invitation.slots))?;
    Ok([(INVITED.to_owned(), kept), (JOINS.to_owned(), vec![1])].into())
}

/// Persists the invitation.
pub(crate) async fn keep_invitation(invitation: &Invitation, group: &HaRaftGroup) -> std::io::Result<()> {
    let kept = codec::encode(RecordKind::Control, &(&invitation.peers, &invitation.slots))?;
    group.keep(INVITED, kept).await
}

/// Clears the invitation's slots once they have been claimed.
pub(crate) async fn settle_invitation(invitation: &mut Invitation, group: &HaRaftGroup) {
    invitation.slots.clear();
    if let Err(error) = keep_invitation(invitation, group).await {
        tracing::error!(
            "raft.redb cannot be written: this node asks for its slots again when it starts: {error}"
        );
    }
}

/// Performs one step of a Raft membership change. `done` describes the change for the log.
pub(crate) async fn change_membership(group: HaRaftGroup, step: GroupStep, done: String) {
    let outcome = match &step {
        GroupStep::End => group.end_change().await,
        GroupStep::Learn(process, address) => group.add_learner(process.node, address).await,
        GroupStep::LearnAll(all) => {
            group
                .add_learners(all.iter().map(|(process, address)| (process.node, address.clone())).collect())
                .await
        }
        GroupStep::Vote(voters) => group.change_voters(voters.clone()).await,
        GroupStep::Remove(node) => group.remove(*node).await,
    };
    match outcome {
        Ok(()) => tracing::info!("{done}"),
        // The controller wants it again if it is still needed.
        Err(GroupError::Busy | GroupError::NotLeader(_)) => {}
        Err(error) => tracing::warn!("Not committed, retrying: {done} ({error})"),
    }
}
