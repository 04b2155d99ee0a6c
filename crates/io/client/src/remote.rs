//! Servers that a URL names, directly or through Sentinels, and helpers for their replies.

pub use crate::blocking::Client;
use crate::blocking::REPLY_BYTES_MAX;
use redis_protocol::resp2::types::OwnedFrame;
pub use redis_protocol::resp2::types::OwnedFrame as Frame;
use redoubt_config::Source;
pub use redoubt_os::tls::Encryption;
use redoubt_os::tls::{ClientConfig, Tls};
pub use redoubt_replication::{Header, Payload, header};
pub use redoubt_store::slot_of;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for each Sentinel.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(2);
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
            (OwnedFrame::Error(error), Some(password))
                if error.starts_with("NOAUTH") || error.starts_with("NOPERM") =>
            {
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
