//! Connections to other servers, encrypted or not.

use super::ClientConfig;
#[cfg(not(feature = "tls"))]
use super::no_socket::NoPeerTls as PeerTls;
#[cfg(feature = "tls")]
use super::socket::PeerTls;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

/// A connection to another server. Clones are the same connection, and one thread uses them.
#[derive(Clone)]
pub struct PeerSocket {
    stream: Arc<TcpStream>,
    tls: Option<Arc<PeerTls>>,
}

impl PeerSocket {
    /// Encrypts the connection if there is a configuration for that. The handshake comes with the first bytes.
    pub fn new(stream: TcpStream, config: Option<Arc<ClientConfig>>) -> io::Result<PeerSocket> {
        let peer = stream.peer_addr()?.ip();
        let tls = config.map(|config| PeerTls::new(config, peer)).transpose()?.map(Arc::new);
        Ok(PeerSocket { stream: Arc::new(stream), tls })
    }

    /// True if the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The socket itself, to close it or to ask where it leads.
    pub fn socket(&self) -> &TcpStream {
        &self.stream
    }

    /// Sends all of `bytes`, blocking if necessary.
    pub fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        match &self.tls {
            None => (&*self.stream).write_all(bytes),
            Some(tls) => tls.write_all(&self.stream, bytes),
        }
    }

    /// Blocks until bytes arrive, and returns how many were read.
    pub fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.tls {
            None => (&*self.stream).read(buffer),
            Some(tls) => tls.read(&self.stream, buffer),
        }
    }
}
