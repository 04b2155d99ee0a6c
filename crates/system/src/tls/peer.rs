//! Connections to other servers, encrypted or not.

use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Stream};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

/// A connection to another server. Clones are the same connection, and one thread uses them.
#[derive(Clone)]
pub struct PeerSocket {
    stream: Arc<TcpStream>,
    tls: Option<Arc<Mutex<ClientConnection>>>,
}

impl PeerSocket {
    /// Encrypts the connection if there is a configuration for that. The handshake comes with the first bytes.
    pub fn new(stream: TcpStream, config: Option<Arc<ClientConfig>>) -> io::Result<PeerSocket> {
        let name = ServerName::from(stream.peer_addr()?.ip());
        let tls = config.map(|config| ClientConnection::new(config, name)).transpose();
        let tls = tls.map_err(io::Error::other)?.map(|tls| Arc::new(Mutex::new(tls)));
        Ok(PeerSocket { stream: Arc::new(stream), tls })
    }

    /// The socket itself, to close it or to ask where it leads.
    pub fn socket(&self) -> &TcpStream {
        &self.stream
    }

    /// Sends all of `bytes`, blocking if necessary.
    pub fn write_all(&self, bytes: &[u8]) -> io::Result<()> {
        match &self.tls {
            None => (&*self.stream).write_all(bytes),
            Some(tls) => {
                let mut stream = &*self.stream;
                let mut tls = tls.lock();
                let mut tls = Stream::new(&mut *tls, &mut stream);
                tls.write_all(bytes)?;
                tls.flush()
            }
        }
    }

    /// Blocks until bytes arrive, and returns how many were read.
    pub fn read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match &self.tls {
            None => (&*self.stream).read(buffer),
            Some(tls) => Stream::new(&mut *tls.lock(), &mut &*self.stream).read(buffer),
        }
    }
}
