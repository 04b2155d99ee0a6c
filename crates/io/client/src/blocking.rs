//! A blocking connection to another server. Each reply comes in a bounded time.

use crate::dial::connect_to_first;
use crate::error::PeerError;
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_engine::admission::renames::Renames;
use redoubt_os::tls::Encryption;
use redoubt_os::tls::{ClientConfig, PeerSocket};
use redoubt_replication::error_text;
use redoubt_resp::write_request;
use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

/// Longest reply that a server reads from another, bytes. Tools read values, which can have any size.
pub(crate) const REPLY_BYTES_MAX: usize = 16 << 20;

/// A blocking client connection to a Redis-compatible server.
pub struct Client {
    stream: PeerSocket,
    input: Vec<u8>,
    /// Bytes at the front of `input` that were returned already.
    consumed: usize,
    pub(super) reply_bytes_max: usize,
    pub(super) renames: Option<Renames>,
}

impl Client {
    /// Connects, to whichever address of the name answers. `timeout` is for that, and for each reply.
    pub fn connect(host: &str, port: u16, timeout: Duration) -> io::Result<Client> {
        Client::connect_over(None, host, port, timeout)
    }

    /// Connects with TLS.
    ///
    /// # Errors
    /// Also when files of certificates cannot be used.
    pub fn connect_encrypted(
        with: &Encryption,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> io::Result<Client> {
        let config = with.load().map_err(io::Error::other)?;
        Client::connect_over(Some(config), host, port, timeout)
    }

    /// Like `connect`, with TLS if a configuration is given.
    pub fn connect_over(
        tls: Option<Arc<ClientConfig>>,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> io::Result<Client> {
        Client::over(connect_to_first((host, port).to_socket_addrs()?, "", timeout)?, tls, timeout)
    }

    pub(crate) fn over(
        stream: TcpStream,
        tls: Option<Arc<ClientConfig>>,
        timeout: Duration,
    ) -> io::Result<Client> {
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let stream = PeerSocket::new(stream, tls)?;
        Ok(Client { stream, input: Vec::new(), consumed: 0, reply_bytes_max: REPLY_BYTES_MAX, renames: None })
    }

    /// Ends the connection, so that every further call fails.
    pub fn close(&self) {
        // The socket may be closed already.
        let _ = self.stream.socket().shutdown(std::net::Shutdown::Both);
    }

    /// Like `call`, but an error reply is an error.
    pub fn run<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<OwnedFrame, PeerError> {
        self.send(words)?;
        self.receive_result()
    }

    /// Like `receive`, but an error reply is an error.
    pub fn receive_result(&mut self) -> Result<OwnedFrame, PeerError> {
        match self.receive()? {
            OwnedFrame::Error(text) => Err(PeerError::from_reply(text.as_bytes())),
            reply => Ok(reply),
        }
    }

    /// Appends a request for `send_calls` to `out`.
    pub fn write(&self, out: &mut Vec<u8>, words: &[&[u8]]) {
        write_renamed(out, self.renames.as_ref(), words);
    }

    /// Changes the time that each reply may take.
    pub fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.stream.socket().set_read_timeout(Some(timeout))
    }

    /// Runs a command. Errors of the server are replies too.
    pub fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<OwnedFrame> {
        self.send(words)?;
        self.receive()
    }

    /// Authenticates the connection by sending AUTH with the password and, if there is one, the user.
    ///
    /// # Errors
    /// Returns `PermissionDenied` if the server refuses the login, or the error of the connection.
    pub fn log_in(&mut self, user: Option<&str>, password: &str) -> io::Result<()> {
        let words: Vec<&str> = ["AUTH"].into_iter().chain(user).chain([password]).collect();
        match self.call(&words)? {
            OwnedFrame::Error(error) => {
                Err(io::Error::new(io::ErrorKind::PermissionDenied, error_text(error.as_bytes())))
            }
            _ => Ok(()),
        }
    }

    /// Sends a command, whose reply `receive` will return.
    pub fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<()> {
        let mut request = Vec::new();
        self.write(&mut request, &Vec::from_iter(words.iter().map(AsRef::as_ref)));
        self.send_calls(&request)
    }

    /// Sends calls that are written already, each of whose replies `receive` will return.
    pub fn send_calls(&mut self, calls: &[u8]) -> io::Result<()> {
        self.stream.write_all(calls)
    }

    /// Appends unparsed bytes from the server to `out`: those already buffered, or else those of one read from the
    /// socket.
    ///
    /// # Errors
    /// Fails if the read fails or the server has closed the connection.
    pub fn receive_bytes(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        self.input.drain(..std::mem::take(&mut self.consumed));
        if !self.input.is_empty() {
            out.append(&mut self.input);
            return Ok(());
        }
        let mut buffer = vec![0; 256 * 1024];
        match self.stream.read(&mut buffer)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            bytes => {
                out.extend_from_slice(&buffer[..bytes]);
                Ok(())
            }
        }
    }

    /// The next reply.
    pub fn receive(&mut self) -> io::Result<OwnedFrame> {
        let broken = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
        // Most replies are here already.
        let mut buffer = Vec::new();
        loop {
            match decode(&self.input[self.consumed..]) {
                Ok(Some((frame, bytes))) => {
                    self.consumed += bytes;
                    return Ok(frame);
                }
                Ok(None) => {}
                Err(error) => return Err(broken(&format!("this is no Redis: {error}"))),
            }
            self.input.drain(..std::mem::take(&mut self.consumed));
            if self.input.len() > self.reply_bytes_max {
                return Err(broken("the reply is too long"));
            }
            buffer.resize(64 * 1024, 0);
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(bytes) => self.input.extend(&buffer[..bytes]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(PeerError::TimedOut.into());
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Appends a request, under the name that `rename-command` gives its command on all nodes.
pub fn write_renamed(out: &mut Vec<u8>, renames: Option<&Renames>, words: &[&[u8]]) {
    match renames.and_then(|renames| renames.name_of(words.first()?)) {
        Some(name) => write_request(out, &[&[name], &words[1..]].concat()),
        None => write_request(out, words),
    }
}
