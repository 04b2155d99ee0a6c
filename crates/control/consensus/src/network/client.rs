//! openraft's calls to other nodes.

use super::super::types::{MemberAddress, RaftSnapshot, SnapshotBytes, Types, Vote};
use super::wire::{AppendAnswer, Candidacy, RaftRequest, RaftResponse};
use super::{RaftCallError, RaftTransport};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// openraft's error for a failed RPC to a peer.
type RpcError = RPCError<Types>;

/// Creates openraft's RPC client for each peer.
#[derive(Debug, Clone)]
pub(crate) struct RaftClientFactory(pub(crate) Arc<RaftTransport>);

impl RaftNetworkFactory<Types> for RaftClientFactory {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, member: &MemberAddress) -> RaftClient {
        // What the node says of itself is newer.
        self.0.learn(target, &member.address, 0);
        RaftClient { net: Arc::clone(&self.0), target }
    }
}

/// Sends openraft's RPCs to one peer.
#[derive(Debug)]
pub(crate) struct RaftClient {
    net: Arc<RaftTransport>,
    target: u64,
}

impl RaftClient {
    async fn call(
        &self,
        request: RaftRequest,
        limit: Duration,
        action: RPCTypes,
    ) -> Result<RaftResponse, RpcError> {
        match self.net.call(self.target, request, limit).await {
            Ok(RaftResponse::Failed(why)) => Err(RPCError::Network(NetworkError::from_string(why))),
            Ok(response) => Ok(response),
            Err(RaftCallError::Timeout(timeout)) => {
                let id = self.net.me().node;
                Err(RPCError::Timeout(Timeout { action, id, target: self.target, timeout }))
            }
            Err(error @ RaftCallError::Unreachable(_)) => {
                Err(RPCError::Unreachable(Unreachable::from_string(error)))
            }
            Err(error) => Err(RPCError::Network(NetworkError::from_string(error))),
        }
    }
}

fn unexpected(response: &RaftResponse) -> RpcError {
    RPCError::Network(NetworkError::from_string(format!("an answer to something else: {response:?}")))
}

impl RaftNetworkV2<Types> for RaftClient {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RpcError> {
        // openraft's limit is that of a heartbeat. Entries are on the other's disk before it answers.
        let limit = if request.entries.is_empty() { option.soft_ttl() } else { self.net.times.durable };
        let before = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(before);
        match self.call(RaftRequest::Append(request), limit, RPCTypes::AppendEntries).await? {
            RaftResponse::Append(AppendAnswer::Success) => Ok(Ok(last)),
            RaftResponse::Append(AppendAnswer::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(vote))),
            conflict @ RaftResponse::Append(AppendAnswer::Conflict) => {
                let log_id = before.ok_or_else(|| unexpected(&conflict))?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        let request = Candidacy { vote, last_log_id, by_transfer: leadership_transfer_from.is_some() };
        match self.call(RaftRequest::Vote(request), option.soft_ttl(), RPCTypes::Vote).await? {
            RaftResponse::Vote(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let request =
            RaftRequest::Snapshot { vote, meta: snapshot.meta, facts: snapshot.snapshot.as_ref().clone() };
        let limit = self.net.times.durable;
        let response = tokio::select! {
            response = self.call(request, limit, RPCTypes::InstallSnapshot) => response,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match response.map_err(streaming)? {
            RaftResponse::Snapshot(response) => Ok(response),
            other => Err(streaming(unexpected(&other))),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        match self.call(RaftRequest::Transfer(request), option.soft_ttl(), RPCTypes::TransferLeader).await? {
            RaftResponse::Transfer(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }
}

fn streaming(error: RpcError) -> StreamingError<Types> {
    match error {
        RPCError::Timeout(error) => StreamingError::Timeout(error),
        RPCError::Unreachable(error) => StreamingError::Unreachable(error),
        RPCError::Network(error) => StreamingError::Network(error),
        RPCError::RemoteError(_) => StreamingError::Network(NetworkError::from_string("a remote error")),
    }
}
