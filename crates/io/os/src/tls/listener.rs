//! Ports that take both plain and encrypted connections.

use super::{ServerConfig, TlsSocket};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

/// First byte of a TLS connection: the type of a handshake record. No request begins with it.
const HANDSHAKE: u8 = 0x16;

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
