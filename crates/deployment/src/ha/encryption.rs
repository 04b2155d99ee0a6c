//! Connections between the ports on which the nodes of a deployment talk to each other.

use redoubt_consensus::{Encryption, Stream};
use redoubt_system::socket::Socket;
use redoubt_system::tls::{Tls, TlsSocket, UnknownSocket};
use std::fmt;
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;

/// Encrypts them if the settings say so. While the nodes are being switched over, connections that are there stay as they are.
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

    fn answer(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let socket = UnknownSocket::new(stream, self.0.for_nodes());
        Ok(Box::new(Socket::Unknown(Box::new(socket))))
    }
}
