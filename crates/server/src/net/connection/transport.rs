//! The two ways in which a client reaches its connection: a socket, or a session on another node's link.

use redoubt_forwarding::LinkSession;
use redoubt_os::socket::Socket;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

/// The stream of a connection's requests and replies.
pub(crate) enum ClientTransport {
    Socket(Socket),
    Session(LinkSession),
}

impl ClientTransport {
    pub(super) fn own(&self) -> Option<&Socket> {
        if let ClientTransport::Socket(socket) = self { Some(socket) } else { None }
    }

    #[inline]
    pub(super) fn session(&self) -> Option<&LinkSession> {
        if let ClientTransport::Session(session) = self { Some(session) } else { None }
    }

    #[inline]
    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self {
            ClientTransport::Socket(socket) => socket.poll_read(cx, buf),
            ClientTransport::Session(session) => Pin::new(session).poll_read(cx, buf),
        }
    }

    #[inline]
    pub(super) fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            ClientTransport::Socket(socket) => socket.poll_write(cx, bytes),
            ClientTransport::Session(session) => Pin::new(session).poll_write(cx, bytes),
        }
    }

    pub(super) fn poll_write_parts(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self {
            ClientTransport::Socket(socket) => socket.poll_write_parts(cx, parts),
            ClientTransport::Session(session) => Pin::new(session).poll_write_vectored(cx, parts),
        }
    }

    pub(super) async fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut buf = ReadBuf::new(bytes);
        poll_fn(|cx| self.poll_read(cx, &mut buf)).await.map(|()| buf.filled().len())
    }

    pub(super) async fn shutdown(&mut self) -> io::Result<()> {
        match self {
            ClientTransport::Socket(socket) => socket.shutdown().await,
            ClientTransport::Session(session) => session.shutdown().await,
        }
    }

    /// True if bytes have arrived that were not read yet.
    pub(super) fn has_unread(&self) -> bool {
        match self {
            ClientTransport::Socket(socket) => socket.has_unread(),
            ClientTransport::Session(session) => session.has_unread(),
        }
    }

    /// Returns the number of written bytes that are known not to have arrived.
    pub(super) fn unacknowledged(&self) -> usize {
        match self {
            ClientTransport::Socket(socket) => socket.unacknowledged(),
            ClientTransport::Session(session) => session.unsent(),
        }
    }
}
