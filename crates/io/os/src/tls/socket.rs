//! Encrypted connections of clients and of nodes.

use redoubt_locks::Mutex;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, Stream, SupportedCipherSuite};
use std::future::Future;
use std::io::{self, IoSlice, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{Accept, Connect, TlsAcceptor, TlsConnector, TlsStream};

/// An encrypted connection. The handshake happens with the first reads and writes.
pub struct TlsSocket {
    state: TlsPhase,
    /// Bytes that were taken, and have yet to leave: only then are they reported as written.
    taken: Option<usize>,
    /// The records that may still be sent before `has_worn_out_key` tells of it. `None` without a limit, and afterwards.
    records_left: Option<u64>,
}

/// Most bytes of one TLS record.
const RECORD_BYTES: usize = 16 * 1024;

/// Returns the number of records after which a connection should end. rustls closes one of TLS 1.2 at the limit of its cipher, which is
/// 2^24 for AES-GCM. The last eighth is left for the replies that are under way. TLS 1.3 renews its keys.
fn records_allowed(stream: &TlsStream<TcpStream>) -> Option<u64> {
    let SupportedCipherSuite::Tls12(suite) = stream.get_ref().1.negotiated_cipher_suite()? else {
        return None;
    };
    let of_tests = cfg!(debug_assertions).then(|| std::env::var("REDOUBT_TLS_RECORDS").ok()?.parse().ok());
    of_tests.flatten().or(Some(suite.common.confidentiality_limit / 8 * 7))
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
        TlsSocket {
            state: TlsPhase::Accepting(TlsAcceptor::from(config).accept(stream)),
            taken: None,
            records_left: None,
        }
    }

    /// Wraps an outgoing connection as a TLS client.
    pub fn connect(stream: TcpStream, config: Arc<ClientConfig>) -> io::Result<TlsSocket> {
        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok(TlsSocket {
            state: TlsPhase::Connecting(TlsConnector::from(config).connect(name, stream)),
            taken: None,
            records_left: None,
        })
    }

    /// True, and only once, when an accepted connection has nearly sent as much as its key allows. The caller should close it.
    #[inline]
    pub fn has_worn_out_key(&mut self) -> bool {
        let is_worn = self.records_left.take_if(|left| *left == 0).is_some();
        if let Some(Ok(peer)) = self.socket().filter(|_| is_worn).map(TcpStream::peer_addr) {
            tracing::info!(
                "The connection of {peer} must end: it has nearly used up its key, which only TLS 1.3 can renew"
            );
        }
        is_worn
    }

    /// The certificate that the other end has shown.
    pub(crate) fn certificate(&self) -> Option<&[u8]> {
        let TlsPhase::Open(stream) = &self.state else { return None };
        stream.get_ref().1.peer_certificates()?.first().map(AsRef::as_ref)
    }

    /// The socket below; none during the handshake.
    pub(crate) fn socket(&self) -> Option<&TcpStream> {
        let TlsPhase::Open(stream) = &self.state else { return None };
        Some(stream.get_ref().0)
    }

    /// As `socket`, for changing it.
    pub(crate) fn socket_mut(&mut self) -> Option<&mut TcpStream> {
        let TlsPhase::Open(stream) = &mut self.state else { return None };
        Some(stream.get_mut().0)
    }

    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<&mut TlsStream<TcpStream>>> {
        match &mut self.state {
            TlsPhase::Accepting(accept) => {
                let peer = accept.get_ref().and_then(|stream| stream.peer_addr().ok());
                let accepted = ready!(Pin::new(accept).poll(cx));
                let stream = accepted.inspect_err(|error| log_refused(peer, error))?.into();
                (self.records_left, self.state) = (records_allowed(&stream), TlsPhase::Open(stream));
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
        if let Some(left) = self.records_left.as_mut().filter(|_| taken.is_none()) {
            *left = left.saturating_sub(count.div_ceil(RECORD_BYTES) as u64);
        }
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

/// The TLS state of a connection that a thread uses with blocking calls.
pub(super) struct PeerTls(Mutex<ClientConnection>);

impl PeerTls {
    pub(super) fn new(config: Arc<ClientConfig>, peer: IpAddr) -> io::Result<PeerTls> {
        let connection = ClientConnection::new(config, ServerName::from(peer)).map_err(io::Error::other)?;
        Ok(PeerTls(Mutex::new(connection)))
    }

    pub(super) fn write_all(&self, mut stream: &std::net::TcpStream, bytes: &[u8]) -> io::Result<()> {
        let mut connection = self.0.lock();
        let mut tls = Stream::new(&mut *connection, &mut stream);
        tls.write_all(bytes)?;
        tls.flush()
    }

    pub(super) fn read(&self, mut stream: &std::net::TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
        Stream::new(&mut *self.0.lock(), &mut stream).read(buffer)
    }
}
