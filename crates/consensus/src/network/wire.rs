//! The frames between two nodes, and reading them from an untrusted peer.

use super::super::codec::{self, CodecError, HEADER, RecordKind};
use super::super::types::{EncodedOutcome, Proposal, SnapshotMeta, Types, Vote};
use super::file_age::WriteCount;
use super::keyring::MemberKeys;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Bytes reserved for a frame before they have come.
const RESERVED_MAX: usize = 1024;

/// A request to another Raft node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RaftRequest {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    PreVote(VoteRequest<Types>),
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
    Append(AppendEntriesResponse<Types>),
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
    /// The keys of the members that the sender knows. Sent only to a node that has proved a key of its own, because
    /// earlier versions cannot read it.
    Keys {
        members: MemberKeys,
        /// Lets the receiver see whether both nodes have the same password.
        password: Option<[u8; 32]>,
    },
    /// The sender's IP address, and those at which it has reached other nodes. This frame and those below are sent
    /// only to a node that reads them.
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
