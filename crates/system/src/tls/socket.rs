//! Encrypted connections of clients and of nodes.

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use std::future::Future;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{Accept, Connect, TlsAcceptor, TlsConnector, TlsStream};

/// First byte of a TLS connection: the type of a handshake record. No request begins with it.
const HANDSHAKE: u8 = 0x16;

/// An encrypted connection. The handshake happens with the first reads and writes.
pub struct TlsSocket {
    state: TlsPhase,
    /// Bytes that were taken, and have yet to leave: only then are they reported as written.
    taken: Option<usize>,
}

/// The stream of a `TlsSocket`: in the handshake as the server or as the client, or established.
enum TlsPhase {
    Accepting(Accept<TcpStream>),
    Connecting(Connect<TcpStream>),
    Open(TlsStream<TcpStream>),
}

impl TlsSocket {
    /// Wraps an accepted connection as a TLS server.
    pub(crate) fn accept(stream: TcpStream, config: Arc<ServerConfig>) -> TlsSocket {
        TlsSocket { state: TlsPhase::Accepting(TlsAcceptor::from(config).accept(stream)), taken: None }
    }

    /// Wraps an outgoing connection as a TLS client.
    pub fn connect(stream: TcpStream, config: Arc<ClientConfig>) -> io::Result<TlsSocket> {
        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok(TlsSocket {
            state: TlsPhase::Connecting(TlsConnector::from(config).connect(name, stream)),
            taken: None,
        })
    }

    /// The certificate that the other end has shown.
    pub(crate) fn certificate(&self) -> Option<&CertificateDer<'static>> {
        let TlsPhase::Open(stream) = &self.state else { return None };
        stream.get_ref().1.peer_certificates()?.first()
    }

    /// The socket below; none during the handshake.
    pub(crate) fn socket(&self) -> Option<&TcpStream> {
        let TlsPhase::Open(stream) = &self.state else { return None };
        Some(stream.get_ref().0)
    }

    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&mut TlsStream<TcpStream>>> {
        match &mut self.state {
            TlsPhase::Accepting(accept) => {
                let peer = accept.get_ref().and_then(|stream| stream.peer_addr().ok());
                let accepted = ready!(Pin::new(accept).poll(cx));
                self.state = TlsPhase::Open(accepted.inspect_err(|error| log_refused(peer, error))?.into());
            }
            TlsPhase::Connecting(connect) => {
                self.state = TlsPhase::Open(ready!(Pin::new(connect).poll(cx))?.into());
            }
            TlsPhase::Open(_) => {}
        }
        match &mut self.state {
            TlsPhase::Open(stream) => Poll::Ready(Ok(stream)),
            TlsPhase::Accepting(_) | TlsPhase::Connecting(_) => Poll::Pending,
        }
    }

    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let stream = ready!(self.poll_open(cx))?;
        Pin::new(stream).poll_read(cx, buf)
    }

    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let taken = self.taken;
        let stream = ready!(self.poll_open(cx))?;
        let count = match taken {
            Some(count) => count,
            None => ready!(Pin::new(&mut *stream).poll_write_vectored(cx, parts))?,
        };
        let flushed = Pin::new(stream).poll_flush(cx)?;
        self.taken = flushed.is_pending().then_some(count);
        flushed.map(|()| Ok(count))
    }

    pub(crate) fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let stream = ready!(self.poll_open(cx))?;
        Pin::new(stream).poll_shutdown(cx)
    }
}

/// Logs why a TLS handshake failed, except for probes that connect and hang up.
fn log_refused(peer: Option<SocketAddr>, error: &io::Error) {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) {
        return;
    }
    let peer = peer.map(|peer| peer.to_string()).unwrap_or_default();
    let why = error.to_string();
    let why = if why.contains("InvalidContentType") { "it does not use TLS" } else { &why };
    tracing::warn!("Error accepting a client connection: {why} (addr={peer})");
}

/// A connection to a port that accepts both plain and TLS traffic. Its first byte shows which it is.
pub struct MaybeTlsSocket {
    /// None once it is known.
    stream: Option<TcpStream>,
    listener_tls: ListenerTls,
}

/// TLS rules of a listener that accepts both plain and TLS connections.
#[derive(Clone)]
pub struct ListenerTls {
    /// None: nothing encrypted.
    pub config: Option<Arc<ServerConfig>>,
    /// True if plain connections are refused.
    pub requires_tls: bool,
}

/// An accepted socket, after its first byte has shown whether it uses TLS.
pub(crate) enum AcceptedSocket {
    Plain(TcpStream),
    Encrypted(Box<TlsSocket>),
}

impl MaybeTlsSocket {
    /// Wraps a connection whose first byte has not been read yet.
    pub fn new(stream: TcpStream, listener_tls: ListenerTls) -> MaybeTlsSocket {
        MaybeTlsSocket { stream: Some(stream), listener_tls }
    }

    /// Waits for the first byte.
    pub(crate) fn poll_known(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<AcceptedSocket>> {
        let refused = |why: &str| Poll::Ready(Err(io::Error::new(io::ErrorKind::PermissionDenied, why)));
        let Some(stream) = &self.stream else { return Poll::Ready(Err(io::ErrorKind::NotConnected.into())) };
        let mut byte = [0];
        let count = ready!(stream.poll_peek(cx, &mut ReadBuf::new(&mut byte)))?;
        let is_encrypted = count > 0 && byte[0] == HANDSHAKE;
        let Some(stream) = self.stream.take() else { return Poll::Pending };
        match (is_encrypted, self.listener_tls.config.take()) {
            (true, Some(config)) => {
                Poll::Ready(Ok(AcceptedSocket::Encrypted(Box::new(TlsSocket::accept(stream, config)))))
            }
            (true, None) => refused("it uses TLS, for which this server has no certificate or authority"),
            (false, _) if self.listener_tls.requires_tls && count > 0 => {
                refused("it does not encrypt, and this port takes only connections with TLS")
            }
            (false, _) => Poll::Ready(Ok(AcceptedSocket::Plain(stream))),
        }
    }
}
