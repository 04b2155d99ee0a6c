//! A connection inside the server's process: requests and replies pass through memory.

use super::error::QueryError;
use super::value::Value;
use crate::net::workers::{ConnectionOrigin, WeakWorkers};
use redoubt_engine::admission::errors::TOO_MANY;
use redoubt_engine::client::Client;
use redoubt_os::socket::UnregisteredSocket;
use redoubt_resp::ReplyScanner;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use tokio::io::{AsyncReadExt, AsyncWrite, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::watch;

/// Bytes that may be on their way in each direction.
const PIPE_BYTES: usize = 64 * 1024;

/// The program's end of one connection.
pub(super) struct LocalConnection {
    server: WeakWorkers,
    reader: ReadHalf<DuplexStream>,
    writer: WriteHalf<DuplexStream>,
    client: Arc<Client>,
    /// Its sender is dropped when the server has closed the connection.
    end: watch::Receiver<()>,
    input: Vec<u8>,
    scanner: ReplyScanner,
    /// Requests, and the number of their bytes that the server has.
    output: (Vec<u8>, usize),
}

impl LocalConnection {
    /// Connects a client with these flags.
    pub(super) fn open(server: &WeakWorkers, flags: u32) -> Result<LocalConnection, QueryError> {
        let workers = server.running().ok_or(QueryError::ServerEnded)?;
        let (stream, end, admitted) = workers.shared().memory.count_lent(|| {
            let ((stream, theirs), (on_end, end)) = (tokio::io::duplex(PIPE_BYTES), watch::channel(()));
            let addr = "embedded:0".to_owned();
            let origin = ConnectionOrigin { laddr: addr.clone(), addr, fd: -1, flags, on_end: Some(on_end) };
            (stream, end, workers.admit(UnregisteredSocket::Memory(theirs), origin))
        });
        let client = admitted.map_err(|_| QueryError::Refused(TOO_MANY.to_string()))?;
        let (reader, writer) = tokio::io::split(stream);
        let (input, scanner, output) = Default::default();
        Ok(LocalConnection { server: server.clone(), reader, writer, client, end, input, scanner, output })
    }

    /// Returns the server's record of this connection.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// True once the server has closed the connection. Replies may still be unread.
    pub(super) fn is_closed(&self) -> bool {
        self.end.has_changed().is_err()
    }

    /// True if the server has had output for this connection that it could not deliver.
    pub(super) fn has_lost_output(&self) -> bool {
        self.client.output_bytes.load(Relaxed) > 0 || self.client.inbox.is_filled()
    }

    /// Returns a future that ends when the server has closed the connection.
    pub(super) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut end = self.end.clone();
        async move { _ = end.changed().await }
    }

    /// Takes encoded requests, which `receive` sends. The earlier ones must have been answered.
    pub(super) fn send(&mut self, requests: Vec<u8>) {
        self.output = (requests, 0);
    }

    /// Returns the next reply or message; `None` if the connection is closed. Nothing is lost if the future is dropped.
    pub(super) async fn receive(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.scanner.next(&self.input).ok()? {
                let value = Value::decode(&self.input[..end]);
                self.input.drain(..end);
                self.scanner.rebase(end);
                return value;
            }
            // The server stops reading while its replies pile up, so both directions have to move together.
            let (requests, sent) = &mut self.output;
            let (server, writer, rest) = (&self.server, &mut self.writer, &requests[*sent..]);
            let write = poll_fn(|cx| match server.shared() {
                Some(shared) => shared.memory.count_lent(|| Pin::new(&mut *writer).poll_write(cx, rest)),
                None => Poll::Ready(Ok(0)),
            });
            let moved = tokio::select! {
                biased;
                read = self.reader.read_buf(&mut self.input) => read,
                written = write, if !rest.is_empty() => written.inspect(|bytes| *sent += bytes),
            };
            moved.ok().filter(|bytes| *bytes > 0)?;
            if self.output.1 == self.output.0.len() {
                self.output = Default::default();
            }
        }
    }
}
