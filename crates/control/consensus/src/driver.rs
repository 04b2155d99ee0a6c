//! One Raft node and its replicated state. Controllers and agents receive Raft's output through the [`Inbox`] and act
//! on Raft through method calls.

use super::codec::CodecError;
use super::network::{Encryption, Peer, Plain};
use super::node::Node;
use super::origin::DeploymentOrigin;
use super::propose::ProposeError;
use super::settings::{Settings, StartError};
use super::standing::Standing;
use super::storage::{Applied, RaftStore};
use super::types::{EncodedOutcome, Facts, Proposal};
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// The channels on which a Raft node delivers applied entries, control messages and its status.
#[derive(Debug)]
pub struct Inbox<F: Facts> {
    /// Every applied entry, in order, but for those that [`Facts::may_fold`] lets it skip. It begins with the snapshot, if there is one.
    pub applied: mpsc::UnboundedReceiver<Applied<F>>,
    /// Messages of the control plane, with who sent them. They may get lost.
    pub control: mpsc::Receiver<(Peer, Vec<u8>)>,
    /// This node's Raft status, including the membership.
    pub standing: watch::Receiver<Standing>,
}

/// Handle to a running Raft node. Clones share the node; [`Node::stop`] ends it.
#[derive(Debug)]
pub struct Driver<F: Facts> {
    node: Arc<Node>,
    facts: PhantomData<fn() -> F>,
}

impl<F: Facts> Clone for Driver<F> {
    fn clone(&self) -> Driver<F> {
        Driver { node: Arc::clone(&self.node), facts: PhantomData }
    }
}

impl<F: Facts> Deref for Driver<F> {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

/// An id that no other node has or had.
fn new_id() -> u64 {
    let mut bytes = [0; 8];
    match getrandom::fill(&mut bytes) {
        Ok(()) => u64::from_le_bytes(bytes).max(1),
        Err(_) => fastrand::u64(1..),
    }
}

impl<F: Facts> Driver<F> {
    /// Starts a node on the current runtime. A node that was a member before gives no vote and does not stand for election
    /// for the length of one lease, as it has forgotten what it promised.
    ///
    /// # Errors
    /// When its file or its sockets cannot be used.
    pub async fn start(
        settings: Settings,
        encryption: Arc<dyn Encryption>,
        origin: DeploymentOrigin,
    ) -> Result<(Driver<F>, Inbox<F>), StartError> {
        let store = RaftStore::open(&settings.directory, new_id).map_err(StartError::Storage)?;
        Driver::start_on(store, settings, encryption, origin).await
    }

    /// Starts a new node whose file is on this disk. For tests of disks that fail.
    pub async fn start_on_disk(
        disk: impl redb::StorageBackend,
        settings: Settings,
    ) -> Result<(Driver<F>, Inbox<F>), StartError> {
        let store = RaftStore::create_on(disk, new_id()).map_err(StartError::Storage)?;
        Driver::start_on(store, settings, Arc::new(Plain), DeploymentOrigin::default()).await
    }

    async fn start_on(
        store: RaftStore<F>,
        settings: Settings,
        encryption: Arc<dyn Encryption>,
        origin: DeploymentOrigin,
    ) -> Result<(Driver<F>, Inbox<F>), StartError> {
        let nothing = F::nothing().and_then(|entry| F::encode_entry(&entry).ok()).map(Proposal);
        let (node, control, standing) =
            Node::start(store.parts, settings, encryption, origin, nothing).await?;
        let driver = Driver { node: Arc::new(node), facts: PhantomData };
        Ok((driver, Inbox { applied: store.applied, control, standing }))
    }

    /// Proposes an entry, if this node leads, and waits until it is applied here. Returns its index and outcome.
    ///
    /// # Errors
    /// Returns why there is no outcome.
    pub async fn propose(&self, entry: &F::Entry) -> Result<(u64, F::Outcome), ProposeError> {
        let proposal = Proposal(F::encode_entry(entry).map_err(failed)?);
        outcome::<F>(self.propose_here(proposal).await?)
    }

    /// Proposes an entry through the leader, whichever node that is. It is applied there, and here soon.
    ///
    /// # Errors
    /// Returns why there is no outcome.
    pub async fn propose_anywhere(&self, entry: &F::Entry) -> Result<(u64, F::Outcome), ProposeError> {
        let proposal = Proposal(F::encode_entry(entry).map_err(failed)?);
        let proposed = match self.propose_here(proposal.clone()).await {
            Err(ProposeError::NotLeader(Some(leader))) if leader != self.me().node => {
                self.propose_to(leader, proposal).await
            }
            other => other,
        };
        outcome::<F>(proposed?)
    }
}

#[allow(clippy::needless_pass_by_value, reason = "an error is turned into another")]
fn failed(error: CodecError) -> ProposeError {
    ProposeError::Failed(error.to_string())
}

fn outcome<F: Facts>((index, reply): (u64, EncodedOutcome)) -> Result<(u64, F::Outcome), ProposeError> {
    let outcome = reply.outcome().map_err(failed)?;
    Ok((index, outcome.ok_or_else(|| ProposeError::Failed("an entry without an outcome".into()))?))
}
