//! A client for other servers: one command, one reply, in a time that is bounded. Sentinels say where a server is.

pub use crate::tls::Encryption;
use crate::tls::{ClientConfig, PeerSocket, Tls};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::OwnedFrame;
pub use redis_protocol::resp2::types::OwnedFrame as Frame;
use redoubt_config::Source;
use redoubt_replication::error_text;
pub use redoubt_replication::{Header, Payload, header};
pub use redoubt_store::slot_of;
use std::collections::BTreeMap;
use std::io;
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for each Sentinel.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest reply that a server reads from another, bytes. Tools read values, which can have any size.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// A blocking client connection to a Redis-compatible server.
pub struct Client {
    stream: PeerSocket,
    input: Vec<u8>,
    reply_bytes_max: usize,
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
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
        for address in (host, port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, timeout) {
                Ok(stream) => {
                    stream.set_read_timeout(Some(timeout))?;
                    stream.set_write_timeout(Some(timeout))?;
                    stream.set_nodelay(true)?;
                    return Ok(Client {
                        stream: PeerSocket::new(stream, tls)?,
                        input: Vec::new(),
                        reply_bytes_max: REPLY_BYTES_MAX,
                    });
                }
                Err(error) => last = error,
            }
        }
        Err(last)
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
        let mut request = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(AsRef::as_ref) {
            request.extend(format!("${}\r\n", word.len()).into_bytes());
            request.extend(word);
            request.extend(b"\r\n");
        }
        self.stream.write_all(&request)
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
            match decode(&self.input) {
                Ok(Some((frame, bytes))) => {
                    self.input.drain(..bytes);
                    return Ok(frame);
                }
                Ok(None) => {}
                Err(error) => return Err(broken(&format!("this is no Redis: {error}"))),
            }
            if self.input.len() > self.reply_bytes_max {
                return Err(broken("the reply is too long"));
            }
            buffer.resize(64 * 1024, 0);
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(bytes) => self.input.extend(&buffer[..bytes]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::Error::new(io::ErrorKind::TimedOut, "no answer in time"));
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// The address of another server, direct or through Sentinels, and the TLS configuration for connecting to it.
pub struct Remote {
    source: Source,
    tls: Option<Arc<ClientConfig>>,
    reply_bytes_max: usize,
}

impl Remote {
    /// A server that is reached with these files if its address asks for TLS (`rediss://`).
    ///
    /// # Errors
    /// When the files cannot be used.
    pub fn new(source: &Source, with: &Encryption) -> io::Result<Remote> {
        let tls = source.tls.then(|| with.load().map_err(io::Error::other)).transpose()?;
        Ok(Remote { source: source.clone(), tls, reply_bytes_max: usize::MAX })
    }

    /// Like `new`, using this server's certificates.
    pub fn of_server(source: &Source, tls: &Tls) -> io::Result<Remote> {
        let missing =
            || io::Error::other("TLS to another server needs tls-cert-file and tls-ca-cert-file here");
        let tls = if source.tls { Some(tls.to_others().ok_or_else(missing)?) } else { tls.to_primary() };
        Ok(Remote { source: source.clone(), tls, reply_bytes_max: REPLY_BYTES_MAX })
    }

    /// TLS settings of connections, if they are encrypted.
    pub fn tls(&self) -> Option<Arc<ClientConfig>> {
        self.tls.clone()
    }

    /// Returns the host and the port of the server that the address means now.
    ///
    /// # Errors
    /// When no Sentinel says where it is.
    pub fn find(&self, timeout: Duration) -> io::Result<(String, u16)> {
        let source = &self.source;
        let Some(name) = &source.sentinel else {
            return Ok(source.hosts.first().cloned().unwrap_or_default());
        };
        let mut reasons = Vec::new();
        for (host, port) in &source.hosts {
            match self.ask_sentinel(host, *port, name, timeout.min(SENTINEL_TIMEOUT)) {
                Ok(Some(place)) => return Ok(place),
                Ok(None) => reasons.push(format!("{host}:{port} does not know it")),
                Err(error) => reasons.push(format!("{host}:{port}: {error}")),
            }
        }
        Err(io::Error::other(format!("no Sentinel says where {name} is ({})", reasons.join("; "))))
    }

    /// Connects to `host` and `port` with this remote's TLS settings, and authenticates if it has a password.
    ///
    /// # Errors
    /// Fails if the connection cannot be made or the server refuses the password.
    pub fn connect(&self, host: &str, port: u16, timeout: Duration) -> io::Result<Client> {
        let mut client = Client::connect_over(self.tls.clone(), host, port, timeout)?;
        client.reply_bytes_max = self.reply_bytes_max;
        if let Some(password) = &self.source.password {
            client.log_in(self.source.user.as_deref(), password)?;
        }
        Ok(client)
    }

    fn ask_sentinel(
        &self,
        host: &str,
        port: u16,
        name: &str,
        timeout: Duration,
    ) -> io::Result<Option<(String, u16)>> {
        match self.call_sentinel(host, port, &["GET-MASTER-ADDR-BY-NAME", name], timeout)? {
            OwnedFrame::Array(words) => {
                let [host, port] = &words[..] else { return Ok(None) };
                Ok(text(port).parse().ok().map(|port| (text(host), port)))
            }
            OwnedFrame::Error(error) => Err(io::Error::other(error)),
            _ => Ok(None),
        }
    }

    /// Asks a Sentinel, with the login of the server it watches if it wants one.
    ///
    /// # Errors
    /// When it does not answer in time, or refuses the login.
    pub fn call_sentinel(
        &self,
        host: &str,
        port: u16,
        question: &[&str],
        timeout: Duration,
    ) -> io::Result<OwnedFrame> {
        let tls = if self.source.tls { self.tls.clone() } else { None };
        let mut client = Client::connect_over(tls, host, port, timeout.min(SENTINEL_TIMEOUT))?;
        let question: Vec<&str> = ["SENTINEL"].iter().chain(question).copied().collect();
        let answer = client.call(&question)?;
        match (&answer, &self.source.password) {
            (OwnedFrame::Error(error), Some(password)) if error.starts_with("NOAUTH") => {
                client.log_in(self.source.user.as_deref(), password)?;
                client.call(&question)
            }
            _ => Ok(answer),
        }
    }
}

/// Returns the host and port that `source` means now, like [`Remote::find`], trusting the system's certificate authorities.
///
/// # Errors
/// When no Sentinel says where it is.
pub fn find(source: &Source, timeout: Duration) -> io::Result<(String, u16)> {
    Remote::new(source, &Encryption::default())?.find(timeout)
}

/// Sends a command to a Sentinel and returns its reply, like [`Remote::call_sentinel`], trusting the system's
/// certificate authorities.
///
/// # Errors
/// When it does not answer in time, or refuses the login.
pub fn call_sentinel(
    host: &str,
    port: u16,
    source: &Source,
    question: &[&str],
    timeout: Duration,
) -> io::Result<OwnedFrame> {
    Remote::new(source, &Encryption::default())?.call_sentinel(host, port, question, timeout)
}

/// Returns a string, integer or error reply as text, and the empty string for an array or a null.
pub fn text(frame: &OwnedFrame) -> String {
    match frame {
        OwnedFrame::SimpleString(bytes) | OwnedFrame::BulkString(bytes) => {
            String::from_utf8_lossy(bytes).into_owned()
        }
        OwnedFrame::Integer(value) => value.to_string(),
        OwnedFrame::Error(text) => text.clone(),
        OwnedFrame::Array(_) | OwnedFrame::Null => String::new(),
    }
}

/// Parses the `name:value` lines of an INFO reply into a map.
pub fn fields(frame: &OwnedFrame) -> BTreeMap<String, String> {
    let text = text(frame);
    let pairs = text.lines().filter_map(|line| line.trim_end().split_once(':'));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
