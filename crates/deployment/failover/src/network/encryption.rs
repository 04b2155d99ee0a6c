//! Connections between the ports on which the nodes of a deployment talk to each other.

use redoubt_consensus::{Encryption, Stream};
use redoubt_os::socket::Socket;
use redoubt_os::tls::{MaybeTlsSocket, Tls, TlsSocket};
use std::fmt;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;

/// Applies TLS to connections between nodes if the settings ask for it, or the other node does.
pub(crate) struct NodeEncryption(pub(crate) Arc<Tls>);

impl fmt::Debug for NodeEncryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeEncryption")
    }
}

impl Encryption for NodeEncryption {
    fn call(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        Ok(match self.0.to_nodes() {
            None => Box::new(stream),
            Some(tls) => Box::new(Socket::Tls(Box::new(TlsSocket::connect(stream, tls)?))),
        })
    }

    fn call_again(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let tls = self.0.to_others().ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(Socket::Tls(Box::new(TlsSocket::connect(stream, tls)?))))
    }

    fn encrypts(&self, again: bool) -> bool {
        if again { self.0.to_others() } else { self.0.to_nodes() }.is_some()
    }

    fn answer(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let socket = MaybeTlsSocket::new(stream, self.0.for_nodes());
        Ok(Box::new(Socket::Unknown(Box::new(socket))))
    }
}
