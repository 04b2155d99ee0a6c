//! Gets the snapshot of one server, in pieces: by the request for a backup, or else as a new replica would.

use crate::connection::{InfoFacts, RefusalKind, RemoteError, RemoteServer};
use crate::progress::{ProgressLine, mebibytes};
use redoubt_client::remote::{Frame, Header, Payload, header, text};
use redoubt_config::Source;
use redoubt_status::ServerInfo;

const NEXT: [&str; 3] = ["REPLCONF", "backup", "next"];
/// Requests for parts that are on their way at a time, so that a long round trip does not set the pace.
const REQUESTS_AHEAD: usize = 16;

/// The reason why a server's snapshot has not been saved.
#[derive(Debug, thiserror::Error)]
pub(super) enum DownloadError {
    /// The server is writing another snapshot.
    #[error("{0}")]
    Busy(String),
    /// The server has failed or refused, and another node may do better.
    #[error("{0}")]
    Sender(String),
    /// No other attempt can succeed: a right is missing, or the output cannot be written.
    #[error("{0}")]
    Final(String),
}

impl From<RemoteError> for DownloadError {
    fn from(error: RemoteError) -> DownloadError {
        match error.refusal() {
            Some(RefusalKind::Saving) => DownloadError::Busy(error.to_string()),
            Some(RefusalKind::Login | RefusalKind::Forbidden | RefusalKind::UnknownCommand) => {
                DownloadError::Final(error.to_string())
            }
            _ => DownloadError::Sender(error.to_string()),
        }
    }
}

/// The way in which the snapshot arrives.
enum SnapshotTransfer {
    /// In the replies to `NEXT`.
    Requested,
    /// As the payload of a full sync, whose first bytes have arrived.
    FullSync(Payload, Vec<u8>),
}

/// A snapshot that a server has begun to send.
pub(super) struct SnapshotDownload {
    client: RemoteServer,
    transfer: SnapshotTransfer,
}

impl SnapshotDownload {
    /// Asks for a snapshot on an open connection. `ha` is the server's `INFO ha`.
    pub(super) fn begin(
        mut client: RemoteServer,
        ha: &ServerInfo,
    ) -> Result<SnapshotDownload, DownloadError> {
        let is_deployment = ha.is("ha_enabled", "1");
        let has_request = !matches!(client.call(&["REPLCONF", "backup", "1"])?, Frame::Error(_));
        let is_replica =
            !is_deployment && client.info_once("replication").is_ok_and(|info| info.is("role", "slave"));
        let transfer = if has_request {
            client.order(&["SYNC"])?;
            SnapshotTransfer::Requested
        } else {
            begin_full_sync(&mut client)?
        };
        if is_replica {
            eprintln!(
                "The server that sends this backup is a replica, so the backup may lack the latest writes."
            );
        } else if !ha.get("ha_follows").is_empty() {
            eprintln!(
                "This deployment is a standby, so the backup may lack the latest writes of its source."
            );
        } else if is_deployment && !has_request && !ha.is("ha_ready", "1") {
            eprintln!(
                "The node that sends this backup is not ready, so the backup may lack the latest writes."
            );
        }
        Ok(SnapshotDownload { client, transfer })
    }

    /// Returns the address of the server that sends the snapshot.
    pub(super) fn sender(&self) -> &Source {
        &self.client.address
    }

    /// Passes the whole snapshot to `out` in pieces. Returns its size.
    pub(super) fn receive(
        mut self,
        mut out: impl FnMut(&[u8]) -> Result<(), DownloadError>,
    ) -> Result<u64, DownloadError> {
        let whole = match self.transfer {
            SnapshotTransfer::FullSync(Payload::Sized(all), _) => format!(" of {}", mebibytes(all)),
            _ => String::new(),
        };
        let (mut bytes, mut progress) = (0, ProgressLine::new());
        let counted = |piece: &[u8]| {
            bytes += piece.len() as u64;
            progress.tell(|| format!("{}{whole}", mebibytes(bytes)));
            out(piece)
        };
        match self.transfer {
            SnapshotTransfer::Requested => receive_parts(&mut self.client, counted)?,
            SnapshotTransfer::FullSync(payload, input) => {
                receive_payload(&mut self.client, payload, input, counted)?
            }
        }
        Ok(bytes)
    }
}

fn receive_parts(
    client: &mut RemoteServer,
    mut out: impl FnMut(&[u8]) -> Result<(), DownloadError>,
) -> Result<(), DownloadError> {
    (1..REQUESTS_AHEAD).try_for_each(|_| client.send(&NEXT))?;
    loop {
        client.send(&NEXT)?;
        match client.receive()? {
            Frame::BulkString(part) => out(&part)?,
            Frame::Null => return Ok(()),
            other => return Err(DownloadError::Sender(format!("{}: {}", client.shown(), text(&other)))),
        }
    }
}

/// Asks Redis or Valkey for what it sends to a new replica.
fn begin_full_sync(client: &mut RemoteServer) -> Result<SnapshotTransfer, DownloadError> {
    // Only the snapshot, not what is written meanwhile. Old servers do not know it.
    client.call(&["REPLCONF", "rdb-only", "1"])?;
    client.send(&["SYNC"])?;
    let mut input = Vec::new();
    loop {
        match header(&input) {
            Header::Begins { skip, payload } => {
                input.drain(..skip);
                return Ok(SnapshotTransfer::FullSync(payload, input));
            }
            Header::Incomplete { skip } => drop(input.drain(..skip)),
            Header::Refused(why) => {
                let reply = why.to_string();
                return Err(
                    RemoteError::Refused { address: client.shown(), command: "SYNC".into(), reply }.into()
                );
            }
            Header::Malformed => {
                return Err(DownloadError::Sender(format!("{} does not send its data", client.shown())));
            }
        }
        client.receive_bytes(&mut input)?;
    }
}

fn receive_payload(
    client: &mut RemoteServer,
    mut payload: Payload,
    mut input: Vec<u8>,
    mut out: impl FnMut(&[u8]) -> Result<(), DownloadError>,
) -> Result<(), DownloadError> {
    loop {
        let scan = payload.scan(&input);
        out(&input[..scan.free])?;
        payload.advance(scan.free);
        if scan.end.is_some() {
            return Ok(());
        }
        input.drain(..scan.free);
        client.receive_bytes(&mut input)?;
    }
}
