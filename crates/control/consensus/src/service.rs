//! Handles requests from other nodes.

use super::elections::Elections;
use super::network::{AppendAnswer, Peer, RaftRequest, RaftResponse, RaftTransport, RpcHandler};
use super::promise::VotePromise;
use super::propose::{ProposeError, propose};
use super::storage::{IdentityStore, StateMachine};
use super::types::{EncodedOutcome, Proposal, RaftSnapshot, SnapshotMeta, Types, Vote};
use openraft::Raft;
use openraft::raft::{AppendEntriesRequest, AppendError};
use openraft::type_config::async_runtime::WatchReceiver;
use std::fmt::Display;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::Sender;

/// Passes requests from peers to openraft, and control messages to the control plane.
#[derive(Clone)]
pub(super) struct RaftService {
    pub(super) raft: Raft<Types, StateMachine>,
    pub(super) net: Arc<RaftTransport>,
    pub(super) identities: Arc<IdentityStore>,
    pub(super) promise: Arc<VotePromise>,
    pub(super) control: Sender<(Peer, Vec<u8>)>,
    pub(super) elections: Arc<Elections>,
    /// Time for which a heartbeat waits for openraft's answer.
    pub(super) answer_timeout: Duration,
    /// For heartbeats that openraft has yet to answer. Without one the leader is not answered before: a disk that hangs for long
    /// costs it its quorum after all.
    pub(super) early: Arc<Semaphore>,
}

impl RpcHandler for RaftService {
    fn handle(
        &self,
        from: Arc<Peer>,
        request: RaftRequest,
    ) -> Pin<Box<dyn Future<Output = RaftResponse> + Send>> {
        let this = self.clone();
        Box::pin(async move { this.answer(&from, request).await.unwrap_or_else(RaftResponse::Failed) })
    }

    fn control(&self, from: &Peer, bytes: Vec<u8>) {
        // A node that does not keep up with its messages loses some.
        let _ = self.control.try_send((from.clone(), bytes));
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}

impl RaftService {
    async fn answer(&self, from: &Peer, request: RaftRequest) -> Result<RaftResponse, String> {
        if from.cluster.is_none() || from.cluster != self.net.me().cluster {
            // On a slow disk this may outlast the connection.
            let (this, from) = (self.clone(), from.clone());
            tokio::spawn(async move { this.belong(&from).await }).await.map_err(text)??;
        }
        match request {
            RaftRequest::Append(_) | RaftRequest::Snapshot { .. }
                if !self.net.file_age.may_follow(from.node) =>
            {
                Err("this node runs from an older copy of its folder".into())
            }
            RaftRequest::Append(request) => self.append(request).await.map(RaftResponse::Append),
            RaftRequest::Snapshot { vote, meta, facts } => self.snapshot(vote, meta, facts).await,
            RaftRequest::PreVote(request) => Ok(RaftResponse::Vote(self.elections.pre_vote(&request))),
            RaftRequest::Vote(request) => {
                self.elections.vote(request).await.map(RaftResponse::Vote).map_err(text)
            }
            RaftRequest::Transfer(_) if self.net.file_age.is_outdated() => {
                Err("this node has no vote".into())
            }
            RaftRequest::Transfer(request) => {
                self.promise.handed_over();
                self.raft.handle_transfer_leader(request).await.map(RaftResponse::Transfer).map_err(text)
            }
            RaftRequest::Propose(proposal) => Ok(self.propose(proposal).await),
        }
    }

    /// Checks that the peer belongs to this deployment. A node without a deployment adopts the peer's.
    async fn belong(&self, from: &Peer) -> Result<(), String> {
        let Some(theirs) = from.cluster else { return Err("the caller belongs to no deployment".into()) };
        match self.net.me().cluster {
            Some(mine) if mine == theirs => Ok(()),
            Some(_) => Err("this node belongs to another deployment".into()),
            None => {
                let change = self.identities.change(|identity| {
                    identity.cluster.get_or_insert(theirs);
                });
                let now = change.await.map_err(text)?.cluster;
                if now != Some(theirs) {
                    return Err("this node belongs to another deployment".into());
                }
                if self.net.me().cluster.is_none() {
                    self.net.set_cluster(theirs);
                    tracing::info!("Joined the Raft group of {}", from.address);
                }
                Ok(())
            }
        }
    }

    async fn append(&self, request: AppendEntriesRequest<Types>) -> Result<AppendAnswer, String> {
        let vote = request.vote;
        self.net.leader_commit.fetch_max(request.leader_commit.map_or(0, |id| id.index), Relaxed);
        let permit = Arc::clone(&self.early).try_acquire_owned().ok().filter(|_| request.entries.is_empty());
        let Some(permit) = permit else { return self.append_now(request).await };
        // It has to come to openraft however long that takes: there it keeps this node from standing for election.
        let this = self.clone();
        let mut answer = tokio::spawn(async move {
            let answer = this.append_now(request).await;
            drop(permit);
            answer
        });
        match tokio::time::timeout(self.answer_timeout, &mut answer).await {
            Ok(answered) => answered.map_err(text)?,
            Err(_) if self.accepts(vote) => Ok(AppendAnswer::Success),
            Err(_) => answer.await.map_err(text)?,
        }
    }

    /// True if this leader's heartbeat may be answered at once. openraft answers only after earlier writes are on the
    /// disk, so a briefly slow disk would cost the leader its quorum and the primary its lease.
    fn accepts(&self, vote: Vote) -> bool {
        let is_followed = self.raft.metrics().borrow_watched().vote == vote;
        is_followed && self.promise.give_to(vote.leader_id().term, Instant::now())
    }

    async fn append_now(&self, request: AppendEntriesRequest<Types>) -> Result<AppendAnswer, String> {
        let _no_votes = self.elections.hold_votes().await;
        let answer = match self.raft.append_entries(request).await.map_err(text)? {
            Ok(_) => AppendAnswer::Success,
            Err(AppendError::Conflict { .. }) => AppendAnswer::Conflict,
            Err(AppendError::HigherVote(vote)) => return Ok(AppendAnswer::HigherVote(vote)),
        };
        self.promise.give(Instant::now());
        Ok(answer)
    }

    async fn snapshot(&self, vote: Vote, meta: SnapshotMeta, facts: Vec<u8>) -> Result<RaftResponse, String> {
        let snapshot = RaftSnapshot { meta, snapshot: Arc::new(facts) };
        let _no_votes = self.elections.hold_votes().await;
        let response = self.raft.install_full_snapshot(vote, snapshot).await.map_err(text)?;
        if response.vote == vote {
            self.promise.give(Instant::now());
        }
        Ok(RaftResponse::Snapshot(response))
    }

    async fn propose(&self, proposal: Proposal) -> RaftResponse {
        match propose(&self.raft, &self.promise, proposal, self.net.commit_limit()).await {
            Ok((index, reply)) => RaftResponse::Proposed { index, reply },
            Err(ProposeError::NotLeader(leader)) => RaftResponse::NotLeader(leader.map(|node| node.0)),
            Err(error) => RaftResponse::Failed(error.to_string()),
        }
    }
}

/// Converts the leader's response to a forwarded proposal into a result.
pub(super) fn proposed(response: RaftResponse) -> Result<(u64, EncodedOutcome), ProposeError> {
    match response {
        RaftResponse::Proposed { index, reply } => Ok((index, reply)),
        RaftResponse::NotLeader(leader) => Err(ProposeError::NotLeader(leader.map(redoubt_ha::NodeId))),
        RaftResponse::Failed(why) => Err(ProposeError::Unknown(why)),
        _ => Err(ProposeError::Failed(io::Error::from(io::ErrorKind::InvalidData).to_string())),
    }
}
