//! The frames between two nodes, and reading them from an untrusted peer.

use super::super::codec::{self, CodecError, HEADER, RecordKind};
use super::super::types::{EncodedOutcome, LogId, Proposal, SnapshotMeta, Types, Vote};
use super::file_age::WriteCount;
use super::keyring::MemberKeys;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Bytes reserved for a frame before they have come.
const RESERVED_MAX: usize = 1024;

/// A request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// True if the leader has asked for this election.
    pub(crate) by_transfer: bool,
}

/// A follower's answer to entries or to a heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    /// The follower has all entries of the request.
    Success,
    /// The follower has the entries up to this one. No version sends this, but the position of a variant is its number on the wire.
    PartialSuccess(Option<LogId>),
    /// The follower lacks the entry before those of the request.
    Conflict,
    HigherVote(Vote),
}

/// A request to another Raft node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RaftRequest {
    Append(AppendEntriesRequest<Types>),
    Vote(Candidacy),
    PreVote(Candidacy),
    /// A snapshot, whole: facts are small.
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta,
        facts: Vec<u8>,
    },
    Transfer(TransferLeaderRequest<Types>),
    /// An entry, for the leader to propose.
    Propose(Proposal),
}

/// The response to a request from another Raft node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RaftResponse {
    Append(AppendAnswer),
    Vote(VoteResponse<Types>),
    Snapshot(SnapshotResponse<Types>),
    Transfer(TransferLeaderResponse<Types>),
    Proposed {
        index: u64,
        reply: EncodedOutcome,
    },
    /// Only the leader proposes; who it is, if known.
    NotLeader(Option<u64>),
    Failed(String),
}

/// The IP address at which a process with a name was reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct AddressReport {
    /// The address that the node announces, `name:port`.
    pub(super) address: String,
    pub(super) incarnation: u64,
    pub(super) ip: IpAddr,
}

/// A message after the handshake: a request, a response, a control message, or what keeps the connection informed.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Frame {
    Request {
        id: u64,
        request: RaftRequest,
    },
    Response {
        id: u64,
        response: RaftResponse,
    },
    /// A message of the control plane. It may get lost.
    Control(Vec<u8>),
    /// The keys of the members that the sender knows. Sent only to a node that has proved a key of its own.
    Keys {
        members: MemberKeys,
        /// Lets the receiver see whether both nodes have the same password.
        password: Option<[u8; 32]>,
    },
    /// The sender's IP address, and those at which it has reached other nodes.
    Addresses {
        own: Option<IpAddr>,
        others: Vec<AddressReport>,
    },
    /// The writes that the sender's file has taken. The first frame of a connection also has the receiver's, as last heard.
    Writes {
        /// With true if the file is outdated.
        own: (WriteCount, bool),
        yours: Option<WriteCount>,
    },
    /// Carries the time of its sending.
    Ping(Duration),
    /// The answer to a ping, with the time of a sync on the sender's disk.
    Pong {
        sent: Duration,
        sync: Duration,
    },
}

/// The reason why no more frames can be read from a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum WireError {
    #[error("it closed the connection")]
    Closed,
    #[error("its password or key is no longer valid")]
    Revoked,
    #[error("this node has another address now")]
    Moved,
    #[error("nothing came for {0:?}")]
    Silent(Duration),
    #[error("a frame took longer than {0:?}")]
    Slow(Duration),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Codec(#[from] CodecError),
}

/// Timeouts for reading one frame.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadTimeouts {
    /// For the first byte of a frame.
    pub(super) silence: Duration,
    /// For the rest of it.
    pub(super) frame: Duration,
}

/// Reads one frame. Memory grows with what has come, not with what is announced.
pub(super) async fn read<R, T>(
    reader: &mut R,
    kind: RecordKind,
    timeouts: ReadTimeouts,
) -> Result<T, WireError>
where
    R: AsyncRead + Unpin,
    T: serde::de::DeserializeOwned,
{
    let mut header = [0; HEADER];
    let first = tokio::time::timeout(timeouts.silence, reader.read(&mut header[..1])).await;
    if first.map_err(|_| WireError::Silent(timeouts.silence))?? == 0 {
        return Err(WireError::Closed);
    }
    let rest = async {
        reader.read_exact(&mut header[1..]).await?;
        let length = codec::body_length(kind, &header)?;
        let mut bytes = Vec::with_capacity(HEADER + length.min(RESERVED_MAX));
        bytes.extend_from_slice(&header);
        reader.take(length as u64).read_to_end(&mut bytes).await?;
        Ok::<Vec<u8>, WireError>(bytes)
    };
    let bytes =
        tokio::time::timeout(timeouts.frame, rest).await.map_err(|_| WireError::Slow(timeouts.frame))??;
    Ok(codec::decode(kind, &bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other nodes read these bytes, whatever layout openraft gives its types.
    #[test]
    fn votes_and_answers_to_entries_keep_their_bytes() {
        fn body(message: &impl Serialize) -> Vec<u8> {
            codec::encode(RecordKind::Frame, message).unwrap().split_off(HEADER)
        }
        let vote = Vote::new(7, 9);
        let last_log_id = Some(LogId::new(*vote.leader_id(), 5));
        assert_eq!(
            body(&RaftRequest::Vote(Candidacy { vote, last_log_id, by_transfer: true })),
            [1, 7, 9, 0, 1, 7, 9, 5, 1]
        );
        assert_eq!(body(&RaftResponse::Vote(VoteResponse::new(vote, None, true))), [1, 7, 9, 0, 1, 0]);
        assert_eq!(body(&RaftResponse::Append(AppendAnswer::Conflict)), [0, 2]);
        assert_eq!(body(&RaftResponse::Append(AppendAnswer::HigherVote(vote))), [0, 3, 7, 9, 0]);
    }
}
