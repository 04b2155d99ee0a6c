//! Optional encryption of connections between nodes.

use std::fmt;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// An asynchronous byte stream to another node, encrypted or not.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Encrypts connections between nodes. Errors of the peer surface when the first bytes arrive.
pub trait Encryption: fmt::Debug + Send + Sync {
    /// Wraps an outgoing connection.
    ///
    /// # Errors
    /// When it cannot be encrypted.
    fn call(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>>;

    /// Wraps an outgoing connection to a node that has closed the last one, perhaps because it requires encryption and this one does
    /// not use it yet.
    ///
    /// # Errors
    /// When it cannot be encrypted.
    fn call_again(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        self.call(stream)
    }

    /// True if a connection that `call`, or with `again` `call_again`, makes now is encrypted.
    fn encrypts(&self, _again: bool) -> bool {
        false
    }

    /// Wraps an incoming connection.
    ///
    /// # Errors
    /// When it cannot be encrypted.
    fn answer(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>>;
}

/// The `Encryption` that leaves connections unencrypted.
#[derive(Debug, Clone, Copy)]
pub struct Plain;

impl Encryption for Plain {
    fn call(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(stream))
    }

    fn answer(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(stream))
    }
}
