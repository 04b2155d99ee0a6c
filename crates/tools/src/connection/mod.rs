//! The tools' connection to a server.

mod error;
mod info;
mod options;
mod primary;
mod sentinel_login;
mod writes;

pub(crate) use error::{RefusalKind, RemoteError};
pub(crate) use info::InfoFacts;
pub(crate) use options::{LoginArgs, NodeOptions, seconds};
pub(crate) use sentinel_login::for_sentinels;
pub(crate) use writes::probe_key;

use crate::encryption;
use redoubt_client::remote::{Client, Encryption, Frame, Remote, text};
use redoubt_config::{Source, host_and_port};
use redoubt_status::{NodeStatus, ServerInfo};
use std::io;
use std::time::{Duration, Instant};

/// Default timeout for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time that a server may be unreachable. A failover takes less.
const ABSENCE: Duration = Duration::from_secs(60);
/// Time between two tries.
pub(crate) const RETRY: Duration = Duration::from_millis(100);
/// Time without a call after which a server may close a connection. Its `timeout` is at least a second.
const IDLE_MAX: Duration = Duration::from_millis(700);
/// The field of `INFO ha` by which a node says that it shows its cluster to this connection as one server.
const HIDES_CLUSTER: &str = "ha_hides_cluster";
/// Makes a connection to a service port behave as on the ordinary port.
pub(crate) const ORDINARY_VIEW: [&str; 3] = ["REPLCONF", "service-view", "no"];

/// The address of a server, and a connection to it. Its errors name the server.
///
/// `new` and `primary_of` connect at the first call, and again after a failure, since nodes may change roles meanwhile. `open`
/// returns one that keeps its single connection, for pipelines, subscriptions and SELECT.
pub(crate) struct RemoteServer {
    pub(crate) address: Source,
    encryption: Encryption,
    timeout: Duration,
    client: Option<Client>,
    /// True if each connection looks for the primary of the deployment at the address.
    seeks_primary: bool,
    reconnects: bool,
    last_used: Instant,
}

impl RemoteServer {
    pub(crate) fn new(address: &Source) -> RemoteServer {
        RemoteServer {
            address: address.clone(),
            encryption: encryption::installed(),
            timeout: TIMEOUT,
            client: None,
            seeks_primary: false,
            reconnects: true,
            last_used: Instant::now(),
        }
    }

    /// Like `new`, but in a deployment each connection goes to the primary, if that answers.
    pub(crate) fn primary_of(address: &Source) -> RemoteServer {
        RemoteServer { seeks_primary: true, ..RemoteServer::new(address) }
    }

    /// Returns the same server with a connection of its own.
    pub(crate) fn reopened(&self) -> RemoteServer {
        let (encryption, timeout) = (self.encryption.clone(), self.timeout);
        RemoteServer {
            encryption,
            timeout,
            seeks_primary: self.seeks_primary,
            ..RemoteServer::new(&self.address)
        }
    }

    /// Returns the server at another host and port, with the same login.
    pub(crate) fn at(&self, address: (String, u16)) -> RemoteServer {
        let address = Source { hosts: vec![address], sentinel: None, ..self.address.clone() };
        RemoteServer { address, seeks_primary: false, ..self.reopened() }
    }

    /// Returns the server at the address that a member announces.
    pub(crate) fn at_member(&self, node: &NodeStatus) -> RemoteServer {
        self.at(host_and_port(&node.address).unwrap_or_default())
    }

    /// Opens a separate connection, which is never replaced.
    pub(crate) fn open(&self) -> Result<RemoteServer, RemoteError> {
        Ok(RemoteServer { client: Some(self.connect()?), reconnects: false, ..self.reopened() })
    }

    /// Like `open`, with this time for connecting and for each reply.
    pub(crate) fn open_within(&self, timeout: Duration) -> Result<RemoteServer, RemoteError> {
        RemoteServer { timeout, ..self.reopened() }.open()
    }

    /// Sets the time for each reply.
    pub(crate) fn with_timeout(mut self, timeout: Duration) -> Result<RemoteServer, RemoteError> {
        self.timeout = timeout;
        self.on_client(|client| client.set_timeout(timeout))?;
        Ok(self)
    }

    /// Returns the address without the password.
    pub(crate) fn shown(&self) -> String {
        self.address.shown()
    }

    /// Returns host and port, as they are now.
    pub(crate) fn host_and_port(&self) -> Result<(String, u16), RemoteError> {
        let found = Remote::new(&for_sentinels(&self.address), &self.encryption)
            .and_then(|remote| remote.find(self.timeout));
        found.map_err(|error| RemoteError::Unreachable(self.shown(), error))
    }

    /// True if the connection has been idle for so long that the server may have closed it.
    pub(crate) fn may_be_closed(&self) -> bool {
        self.last_used.elapsed() > IDLE_MAX
    }

    /// Makes the next call connect again.
    pub(crate) fn hang_up(&mut self) {
        self.client.take_if(|_| self.reconnects);
    }

    fn connect(&self) -> Result<Client, RemoteError> {
        if self.seeks_primary {
            return Ok(primary::find(self)?.client.expect("it has been opened"));
        }
        // With `ha-one-server`, a tool would take one shard of a cluster for all of it.
        let (mut client, no_reply) = (self.log_in()?, |error| RemoteError::NoReply(self.shown(), error));
        match client.call(&["INFO", "ha"]).map_err(no_reply)? {
            // Reconnects, because a server closes the connection after errors such as DENIED, and the caller is to see that error.
            Frame::Error(_) => return self.log_in(),
            info if ServerInfo::parse(&text(&info)).has(HIDES_CLUSTER) => {
                client.call(&ORDINARY_VIEW).map_err(no_reply)?;
            }
            _ => {}
        }
        Ok(client)
    }

    fn log_in(&self) -> Result<Client, RemoteError> {
        let ((host, port), anonymous) =
            (self.host_and_port()?, Source { password: None, ..self.address.clone() });
        let client = Remote::new(&anonymous, &self.encryption)
            .and_then(|remote| remote.connect(&host, port, self.timeout));
        let mut client = client.map_err(|error| RemoteError::Unreachable(self.shown(), error))?;
        match self
            .address
            .password
            .as_ref()
            .map(|password| client.log_in(self.address.user.as_deref(), password))
        {
            Some(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
                Err(self.refused(b"AUTH", error.to_string()))
            }
            Some(Err(error)) => Err(RemoteError::NoReply(self.shown(), error)),
            _ => Ok(client),
        }
    }

    fn refused(&self, command: &[u8], reply: String) -> RemoteError {
        RemoteError::Refused { address: self.shown(), command: command.escape_ascii().to_string(), reply }
    }

    fn on_client<T>(&mut self, work: impl FnOnce(&mut Client) -> io::Result<T>) -> Result<T, RemoteError> {
        let client = self.client.take().map_or_else(|| self.connect(), Ok)?;
        let outcome = work(self.client.insert(client));
        self.last_used = Instant::now();
        outcome.map_err(|error| {
            self.hang_up();
            RemoteError::NoReply(self.shown(), error)
        })
    }

    /// Sends a command once, and returns its reply, even an error.
    pub(crate) fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Frame, RemoteError> {
        if self.may_be_closed() {
            self.hang_up();
        }
        self.on_client(|client| client.call(words))
    }

    /// Like `call`, but an error reply is an error.
    pub(crate) fn run<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Frame, RemoteError> {
        match self.call(words)? {
            Frame::Error(reply) => Err(self.refused(words[0].as_ref(), reply)),
            reply => Ok(reply),
        }
    }

    /// Like `call`, for something that the server may lack. A server that cannot or may not serve the call has not said so: that is an error.
    pub(crate) fn call_if_present<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<Frame, RemoteError> {
        use RefusalKind::{Busy, Forbidden, Impaired, Loading, NoWrites};
        match self.call(words)? {
            Frame::Error(reply)
                if matches!(RefusalKind::of(&reply), Busy | Forbidden | Impaired | Loading | NoWrites) =>
            {
                Err(self.refused(words[0].as_ref(), reply))
            }
            reply => Ok(reply),
        }
    }

    /// Like `call_if_present`, for a read without which a copy is still of use. If it is forbidden, says that `what` is missing.
    pub(crate) fn read_if_allowed<W: AsRef<[u8]>>(
        &mut self,
        words: &[W],
        what: &str,
    ) -> Result<Frame, RemoteError> {
        self.call_if_present(words).or_else(|error| {
            if error.refusal() != Some(RefusalKind::Forbidden) {
                return Err(error);
            }
            println!("Any {what} are not copied: {error}");
            Ok(Frame::Null)
        })
    }

    /// Like `run`, for a command whose reply says nothing more.
    pub(crate) fn order(&mut self, words: &[&str]) -> Result<(), RemoteError> {
        self.run(words).map(drop)
    }

    /// Sends a command, whose reply `receive` will return.
    pub(crate) fn send<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<(), RemoteError> {
        self.on_client(|client| client.send(words))
    }

    /// Like `send`, for commands that are encoded already.
    pub(crate) fn send_calls(&mut self, calls: &[u8]) -> Result<(), RemoteError> {
        self.on_client(|client| client.send_calls(calls))
    }

    pub(crate) fn receive(&mut self) -> Result<Frame, RemoteError> {
        self.on_client(Client::receive)
    }

    /// Appends the next bytes from the server to `out`, unparsed.
    pub(crate) fn receive_bytes(&mut self, out: &mut Vec<u8>) -> Result<(), RemoteError> {
        self.on_client(|client| client.receive_bytes(out))
    }

    /// Reads a section of INFO with a single attempt.
    pub(crate) fn info_once(&mut self, section: &str) -> Result<ServerInfo, RemoteError> {
        Ok(ServerInfo::parse(&text(&self.run(&["INFO", section])?)))
    }

    /// Reads a section of INFO. Unless the connection is from `open`, a server may be away for a moment.
    pub(crate) fn info(&mut self, section: &str) -> Result<ServerInfo, RemoteError> {
        let end = Instant::now() + ABSENCE;
        loop {
            match self.info_once(section) {
                Err(error) if error.refusal().is_none() && self.reconnects && Instant::now() < end => {
                    std::thread::sleep(RETRY)
                }
                outcome => return outcome,
            }
        }
    }

    /// Reads several sections of INFO. Redis before 7 takes one at a time.
    pub(crate) fn info_of(&mut self, sections: &[&str]) -> Result<ServerInfo, RemoteError> {
        let mut all = ServerInfo::default();
        for section in sections {
            all.sections.extend(self.info(section)?.sections);
        }
        Ok(all)
    }

    /// Returns the names and values of the settings that match a pattern.
    pub(crate) fn settings(&mut self, pattern: &str) -> Result<Vec<(String, String)>, RemoteError> {
        match self.call(&["CONFIG", "GET", pattern])? {
            Frame::Array(words) => {
                Ok(words.as_chunks::<2>().0.iter().map(|pair| (text(&pair[0]), text(&pair[1]))).collect())
            }
            other => Err(self.refused(b"CONFIG", text(&other))),
        }
    }

    /// Returns a setting; empty if the server has none of this name.
    pub(crate) fn setting(&mut self, name: &str) -> Result<String, RemoteError> {
        Ok(self.settings(name)?.pop().unwrap_or_default().1)
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), RemoteError> {
        self.order(&["CONFIG", "SET", name, value])
    }

    /// True if the server is a node of a cluster. Fails for a user who may see that only as one server.
    pub(crate) fn is_cluster(&mut self) -> Result<bool, RemoteError> {
        if self.info("ha")?.has(HIDES_CLUSTER) {
            self.order(&ORDINARY_VIEW)?;
        }
        Ok(self.info("cluster")?.field("cluster_enabled").is_some_and(|on| on != "0"))
    }

    /// True if the server is a node of a deployment, whose roles are decided by consensus.
    pub(crate) fn is_deployment(&mut self) -> Result<bool, RemoteError> {
        Ok(self.info("ha")?.is("ha_enabled", "1"))
    }

    pub(crate) fn is_redoubt(&mut self) -> Result<bool, RemoteError> {
        Ok(self.info("server")?.has("redoubt_version"))
    }

    /// Returns the number of keys in all databases.
    pub(crate) fn keys(&mut self) -> Result<u64, RemoteError> {
        Ok(self.info("keyspace")?.keys())
    }

    /// Returns the node whose INFO describes the data at this address.
    pub(crate) fn data_node(&self) -> RemoteServer {
        RemoteServer { seeks_primary: true, ..self.reopened() }
    }

    /// Returns the address of this server, or of its primary if it is another node of a deployment.
    pub(crate) fn leading_address(&self) -> Result<Source, RemoteError> {
        Ok(primary::find(self)?.address)
    }
}
