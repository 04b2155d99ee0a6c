//! Proposing entries, on the leader.

use super::promise::VotePromise;
use super::storage::StateMachine;
use super::types::{EncodedOutcome, Proposal, Types};
use openraft::Raft;
use openraft::errors::{ClientWriteError, ForwardReason, RaftError};
use openraft::type_config::async_runtime::WatchReceiver;
use redoubt_ha::NodeId;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Retry interval while a leader waits for a quorum.
const RETRY: Duration = Duration::from_millis(5);

/// The reason why a proposal has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Only the leader proposes; who it is, if known. The entry is not in the log.
    #[error("this node is not the Raft leader")]
    NotLeader(Option<NodeId>),
    /// The entry may be applied later, or never.
    #[error("the outcome is not known: {0}")]
    Unknown(String),
    /// The entry cannot be proposed, or this node takes no part any more.
    #[error("{0}")]
    Failed(String),
}

/// Proposes an entry and waits until it is applied here.
pub(super) async fn propose(
    raft: &Raft<Types, StateMachine>,
    promise: &VotePromise,
    proposal: Proposal,
    limit: Duration,
) -> Result<(u64, EncodedOutcome), ProposeError> {
    let end = Instant::now() + limit;
    loop {
        // A leader that no majority answers appends nothing, so that the outcome is known.
        if raft.metrics().borrow_watched().state.is_leader() && promise.left(Instant::now().into()).is_zero()
        {
            if Instant::now() >= end {
                return Err(ProposeError::NotLeader(None));
            }
            sleep(RETRY).await;
            continue;
        }
        let result = timeout_at(end, raft.client_write(proposal.clone())).await;
        let Ok(result) = result else {
            return Err(ProposeError::Unknown(format!("not committed in {limit:?}")));
        };
        match result {
            Ok(done) => return Ok((done.log_id.index, done.data)),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to)))
                if to.reason == ForwardReason::LeaseExpired && Instant::now() < end =>
            {
                sleep(RETRY).await;
            }
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => {
                let leader = to.leader_id.filter(|_| to.reason == ForwardReason::NotLeader);
                return Err(ProposeError::NotLeader(leader.map(NodeId)));
            }
            Err(RaftError::APIError(error @ ClientWriteError::LogEntryDiscarded(_))) => {
                return Err(ProposeError::Unknown(error.to_string()));
            }
            Err(error) => return Err(ProposeError::Failed(error.to_string())),
        }
    }
}
