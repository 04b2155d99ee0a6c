//! One of the two servers, over as many connections as it takes: nodes may change roles meanwhile.

use super::info::{has, is_other_node, keys, lacks_current_copy, major, members};
use super::primary;
use crate::encryption::remote;
use redis_protocol::resp2::types::OwnedFrame;
use redoubt_server::config::Source;
use redoubt_server::remote::{Client, fields, text};
use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

/// Timeout for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time that a server may be unreachable. A failover takes less.
const ABSENCE: Duration = Duration::from_secs(60);
/// Time between two tries.
const RETRY: Duration = Duration::from_millis(100);

/// The setting by which a replica encrypts the connection to its primary.
pub(super) const ENCRYPTS: &str = "tls-replication";

/// The address of the old or the new server of a migration, and a connection to it that is reopened as needed.
pub(crate) struct RemoteServer {
    pub(crate) address: Source,
    client: Option<Client>,
    /// Fixed host and port, once they are no longer looked up.
    pinned: Option<(String, u16)>,
    /// True if each connection looks for the primary of the deployment at the address.
    seeks_primary: bool,
}

impl RemoteServer {
    pub(crate) fn new(address: &Source) -> RemoteServer {
        RemoteServer { address: address.clone(), client: None, pinned: None, seeks_primary: false }
    }

    /// Like `new`, but in a deployment each connection goes to the primary, if that answers.
    pub(crate) fn primary_of(address: &Source) -> RemoteServer {
        RemoteServer { seeks_primary: true, ..RemoteServer::new(address) }
    }

    /// Returns the same server with a connection of its own.
    pub(super) fn reopened(&self) -> RemoteServer {
        RemoteServer { seeks_primary: self.seeks_primary, ..RemoteServer::new(&self.address) }
    }

    /// Returns a `RemoteServer` for another host and port, with the same login.
    pub(super) fn at(&self, address: (String, u16)) -> RemoteServer {
        RemoteServer::new(&Source { hosts: vec![address], sentinel: None, ..self.address.clone() })
    }

    /// Host and port, as they are now.
    pub(super) fn host_and_port(&self) -> Result<(String, u16), String> {
        self.find().map_err(|error| self.failed(&error))
    }

    fn find(&self) -> io::Result<(String, u16)> {
        self.pinned.clone().map_or_else(|| remote(&self.address)?.find(TIMEOUT), Ok)
    }

    /// Resolves the address now, through Sentinel if it names one, and uses that host and port for all later
    /// connections.
    pub(super) fn pin(&mut self) -> Result<(), String> {
        self.pinned = Some(self.host_and_port()?);
        Ok(())
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("{} does not answer: {error}", self.address.shown())
    }

    /// Opens a separate connection.
    pub(super) fn open(&self) -> Result<Client, String> {
        self.open_with(TIMEOUT)
    }

    /// Like `open`, with this timeout for replies.
    pub(crate) fn open_with(&self, timeout: Duration) -> Result<Client, String> {
        let client = self.connect().and_then(|client| client.set_timeout(timeout).map(|()| client));
        client.map_err(|error| self.failed(&error))
    }

    /// Like `open`, with the error of the connection.
    pub(super) fn connect(&self) -> io::Result<Client> {
        if self.seeks_primary {
            return Ok(self.find_primary()?.0);
        }
        let (host, port) = self.find()?;
        remote(&self.address)?.connect(&host, port, TIMEOUT)
    }

    fn find_primary(&self) -> io::Result<(Client, (String, u16))> {
        primary::connect(&remote(&self.address)?, self.find()?, TIMEOUT)
    }

    /// Sends a command once, without retrying, and returns the reply. If this fails, the command may or may not have run.
    pub(super) fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> Result<OwnedFrame, String> {
        let outcome = self.try_call(words);
        outcome.map_err(|error| self.failed(&error))
    }

    fn try_call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> io::Result<OwnedFrame> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.connect()?,
        };
        let reply = client.call(words)?;
        self.client = Some(client);
        Ok(reply)
    }

    /// Runs a command whose answer must be OK.
    pub(super) fn order(&mut self, words: &[&str]) -> Result<(), String> {
        match self.call(words)? {
            OwnedFrame::Error(error) => {
                Err(format!("{} refuses {}: {error}", self.address.shown(), words[0]))
            }
            _ => Ok(()),
        }
    }

    /// Turns TLS on or off for the server's connection to its primary. Returns the former setting if it had to be changed.
    pub(super) fn encrypt_replication(&mut self, on: bool) -> Result<Option<String>, String> {
        let (before, wanted) = (self.setting(ENCRYPTS)?, if on { "yes" } else { "no" });
        // Versions before 6 have no TLS.
        if before == wanted || (before.is_empty() && !on) {
            return Ok(None);
        }
        self.order(&["CONFIG", "SET", ENCRYPTS, wanted])?;
        Ok(Some(before))
    }

    /// True if the server is a node of a cluster.
    pub(crate) fn is_cluster(&mut self) -> Result<bool, String> {
        Ok(self.info("cluster")?.get("cluster_enabled").is_some_and(|on| on != "0"))
    }

    /// Fields of INFO. Tried again while the server is away for a moment.
    pub(super) fn info(&mut self, section: &str) -> Result<BTreeMap<String, String>, String> {
        let end = Instant::now() + ABSENCE;
        loop {
            match self.try_call(&["INFO", section]) {
                Ok(OwnedFrame::Error(error)) => return Err(format!("{}: {error}", self.address.shown())),
                Ok(reply) => return Ok(fields(&reply)),
                Err(error) if Instant::now() > end || error.to_string().starts_with("WRONGPASS") => {
                    return Err(self.failed(&error));
                }
                Err(_) => std::thread::sleep(RETRY),
            }
        }
    }

    /// True if the server is a node of a deployment, whose roles are decided by consensus.
    pub(super) fn is_deployment(&mut self) -> Result<bool, String> {
        Ok(self.info("ha")?.get("ha_enabled").is_some_and(|on| on == "1"))
    }

    /// Returns the address of this server, or of its primary if it is another node of a deployment.
    pub(super) fn leading_address(&self) -> Result<Source, String> {
        let (_, address) = self.find_primary().map_err(|error| self.failed(&error))?;
        Ok(self.at(address).address)
    }

    /// Connects again if the node on this connection is not the primary of its deployment. Returns the id of the primary, or
    /// `None` for a single server.
    pub(super) fn require_primary(&mut self) -> Result<Option<String>, String> {
        if is_other_node(&self.info("ha")?) {
            self.client = None;
        }
        self.primary_id()
    }

    /// Like `require_primary`, but fails instead of connecting again.
    pub(super) fn primary_id(&mut self) -> Result<Option<String>, String> {
        let mut ha = self.info("ha")?;
        if is_other_node(&ha) {
            return Err(format!("{} has not led to the primary of its deployment", self.address.shown()));
        }
        Ok(ha.remove("ha_node_id"))
    }

    /// True if this server would copy the users of `source` when it follows it.
    pub(super) fn copies_users_of(&mut self, source: &mut RemoteServer) -> Result<bool, String> {
        Ok(self.is_deployment()? && source.is_deployment()? && self.setting("ha-follow-users")? == "yes")
    }

    /// True if this server follows `other`, or is a standby of its deployment by the address of any node. False also for
    /// another address of `other` that cannot be recognized.
    pub(super) fn follows(&mut self, other: &RemoteServer) -> Result<bool, String> {
        if self.is_set_to_follow(other)? {
            return Ok(true);
        }
        match self.data_node().followed_deployment()? {
            Some(id) => Ok(has(&other.reopened().info("ha")?, "ha_cluster_id", &id)),
            None => Ok(false),
        }
    }

    /// Returns the id of the deployment that this standby follows. Waits for the standby's first check of its source, which
    /// finds the id.
    fn followed_deployment(&mut self) -> Result<Option<String>, String> {
        let end = Instant::now() + ABSENCE;
        loop {
            let mut ha = self.info("ha")?;
            let is_checked = has(&ha, "ha_follow_ok", "1") || ha.contains_key("ha_follow_error");
            // Versions without this setting never check their source.
            if is_checked || !ha.contains_key("ha_follows") || self.setting("ha-follow-users")?.is_empty() {
                return Ok(ha.remove("ha_follows_deployment").filter(|id| !id.is_empty()));
            }
            if Instant::now() > end {
                return Err(format!("{} does not report which deployment it follows", self.address.shown()));
            }
            std::thread::sleep(RETRY);
        }
    }

    /// Returns the address that the settings of this server or its deployment name as their source.
    pub(super) fn followed_address(&mut self) -> Result<Option<String>, String> {
        if self.is_deployment()? {
            return match self.setting("ha-follow")?.as_str() {
                "" => Ok(None),
                source => Ok(Some(source.parse::<Source>()?.shown())),
            };
        }
        let info = self.info("replication")?;
        let field = |name| info.get(name).map_or("", String::as_str);
        Ok((field("role") == "slave").then(|| format!("{}:{}", field("master_host"), field("master_port"))))
    }

    /// True if the settings of this server or its deployment name the address of `other` as their source.
    pub(super) fn is_set_to_follow(&mut self, other: &RemoteServer) -> Result<bool, String> {
        let (host, port) = other.host_and_port()?;
        if self.is_deployment()? {
            return Ok(self.setting("ha-follow")? == other.address.to_string());
        }
        let info = self.info("replication")?;
        Ok(has(&info, "master_host", &host) && has(&info, "master_port", &port.to_string()))
    }

    /// Returns a node of this deployment that answers, and whose line in INFO ha has `pattern`. Seen from here, as through a
    /// tunnel, the address that a node announces may lead to a stranger.
    pub(crate) fn member(&mut self, pattern: &str) -> Result<Option<RemoteServer>, String> {
        let ha = self.info("ha")?;
        Ok(members(&ha, pattern).find_map(|address| {
            let mut node = self.at(address);
            node.belongs_to(ha.get("ha_cluster_id")).then_some(node)
        }))
    }

    /// True if this server answers, and has this `ha_cluster_id`.
    pub(super) fn belongs_to(&mut self, deployment: Option<&String>) -> bool {
        self.call(&["INFO", "ha"]).is_ok_and(|own| fields(&own).get("ha_cluster_id") == deployment)
    }

    /// Returns the node whose INFO describes the data at this address.
    pub(super) fn data_node(&self) -> RemoteServer {
        RemoteServer::primary_of(&self.address)
    }

    /// Returns the number of keys at this address. Fails where INFO would show too few: while they are loaded, and on a
    /// node of a deployment that has no copy.
    pub(crate) fn stored_keys(&self) -> Result<u64, String> {
        let mut node = self.data_node();
        node.refuse_loading()?;
        if lacks_current_copy(&node.info("ha")?) {
            return Err(format!(
                "{} has no current copy of the data, and its primary does not answer",
                self.address.shown()
            ));
        }
        node.keys()
    }

    /// Fails while the server loads its data.
    pub(super) fn refuse_loading(&mut self) -> Result<(), String> {
        if has(&self.info("persistence")?, "loading", "1") {
            return Err(format!("{} is still loading its data", self.address.shown()));
        }
        Ok(())
    }

    /// Fails if the server or its deployment follows another, whose next full sync would discard what is written here.
    pub(super) fn refuse_replica(&mut self) -> Result<(), String> {
        let follows = match self.is_deployment()? {
            true => self.info("ha")?.contains_key("ha_follows"),
            false => has(&self.info("replication")?, "role", "slave"),
        };
        if follows {
            Err(format!("{} is a replica: REPLICAOF NO ONE there ends that", self.address.shown()))
        } else {
            Ok(())
        }
    }

    /// True if the server is Redoubt.
    pub(crate) fn is_redoubt(&mut self) -> Result<bool, String> {
        Ok(self.info("server")?.contains_key("redoubt_version"))
    }

    /// Returns the reason why the server's link to its primary last ended; empty if it has not, or no reason is
    /// reported.
    pub(super) fn link_trouble(&mut self) -> Result<String, String> {
        Ok(self.data_node().info("replication")?.remove("master_link_down_reason").unwrap_or_default())
    }

    /// Returns the server's major version, which tells what it can do. An unknown version is taken to be current.
    pub(super) fn major(&mut self) -> Result<u32, String> {
        Ok(major(&self.info("server")?))
    }

    /// Runs CONFIG REWRITE, so that a restart does not bring back the server's former role. Returns false if the server
    /// has no configuration file or refuses. A node of a deployment needs no rewrite, and gives true.
    pub(super) fn keep_settings(&mut self) -> Result<bool, String> {
        Ok(self.is_deployment()? || !matches!(self.call(&["CONFIG", "REWRITE"])?, OwnedFrame::Error(_)))
    }

    /// Returns the total number of keys in all databases.
    pub(super) fn keys(&mut self) -> Result<u64, String> {
        Ok(keys(&self.info("keyspace")?))
    }

    /// A setting; empty if it is not there.
    pub(super) fn setting(&mut self, name: &str) -> Result<String, String> {
        match self.call(&["CONFIG", "GET", name])? {
            OwnedFrame::Array(pair) => Ok(pair.get(1).map(text).unwrap_or_default()),
            reply => Err(format!("{} does not tell its {name}: {}", self.address.shown(), text(&reply))),
        }
    }
}
