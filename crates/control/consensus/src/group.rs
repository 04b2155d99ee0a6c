//! Errors of Raft membership changes.

use super::types::Types;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use redoubt_ha::NodeId;

/// The reason why a change to the Raft group failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// Only the leader changes it; who it is, if known.
    #[error("this node is not the Raft leader")]
    NotLeader(Option<NodeId>),
    /// Another change is not committed yet, or the leader is too new.
    #[error("another change of the nodes is under way")]
    Busy,
    /// A voter must be a learner first.
    #[error("node {} is not a learner", .0)]
    NotALearner(NodeId),
    /// This node takes no part any more, or the change makes no sense.
    #[error("{0}")]
    Failed(String),
}

impl From<RaftError<Types, ClientWriteError<Types>>> for GroupError {
    fn from(error: RaftError<Types, ClientWriteError<Types>>) -> GroupError {
        use ChangeMembershipError::{InProgress, LearnerNotFound, UncommittedLeaderLog};
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
                GroupError::NotLeader(to.leader_id.map(NodeId))
            }
            RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
                InProgress(_) | UncommittedLeaderLog(_) => GroupError::Busy,
                LearnerNotFound(error) => GroupError::NotALearner(NodeId(error.node_id)),
                error => GroupError::Failed(error.to_string()),
            },
            error => GroupError::Failed(error.to_string()),
        }
    }
}
