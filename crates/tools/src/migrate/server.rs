//! The questions that a transfer puts to a server about its role and its data.

use crate::connection::{InfoFacts, RETRY, RemoteError, RemoteServer, for_sentinels};
use redoubt_client::remote::Frame;
use redoubt_config::Source;
use std::time::{Duration, Instant};

/// Time for a standby's first check of its source.
const FIRST_CHECK: Duration = Duration::from_secs(60);

/// The setting by which a replica encrypts the connection to its primary.
pub(super) const ENCRYPTS: &str = "tls-replication";

/// The setting by which a replica refuses writes, by the name that all versions know.
pub(super) const READ_ONLY: &str = "slave-read-only";

/// True if a server can replicate another, by their major versions. Before 7, a server neither reads later snapshots
/// nor knows `SET` with an absolute expiry, which it would silently reject.
pub(super) fn can_follow(replica: u32, primary: u32) -> bool {
    replica >= 7 || replica >= primary
}

impl RemoteServer {
    /// Opens a connection whose reads leave the keys' idle times and frequencies as they are, where the server can do that.
    /// Otherwise all keys would look equally hot to its eviction.
    pub(super) fn open_for_reading(&self) -> Result<RemoteServer, RemoteError> {
        let mut connection = self.open()?;
        connection.call(&["CLIENT", "NO-TOUCH", "ON"])?;
        Ok(connection)
    }

    /// Turns TLS on or off for the server's connection to its primary. Returns the former setting if it had to be changed.
    pub(super) fn encrypt_replication(&mut self, on: bool) -> Result<Option<String>, String> {
        let (before, wanted) = (self.setting(ENCRYPTS)?, if on { "yes" } else { "no" });
        // Versions before 6 have no TLS.
        if before == wanted || (before.is_empty() && !on) {
            return Ok(None);
        }
        self.set(ENCRYPTS, wanted)?;
        Ok(Some(before))
    }

    /// Connects again if the node on this connection is not the primary of its deployment. Returns the id of the primary, or
    /// `None` for a single server.
    pub(super) fn require_primary(&mut self) -> Result<Option<String>, String> {
        if self.info("ha")?.is_other_node() {
            self.hang_up();
        }
        self.primary_id()
    }

    /// Like `require_primary`, but fails instead of connecting again.
    pub(super) fn primary_id(&mut self) -> Result<Option<String>, String> {
        let ha = self.info("ha")?;
        if ha.is_other_node() {
            return Err(format!("{} has not led to the primary of its deployment", self.shown()));
        }
        Ok(ha.field("ha_node_id").map(String::from))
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
            Some(id) => Ok(other.reopened().info("ha")?.is("ha_cluster_id", &id)),
            None => Ok(false),
        }
    }

    /// Returns the id of the deployment that this standby follows. Waits for the standby's first check of its source, which
    /// finds the id.
    fn followed_deployment(&mut self) -> Result<Option<String>, String> {
        let end = Instant::now() + FIRST_CHECK;
        loop {
            let ha = self.info("ha")?;
            let is_checked = ha.is("ha_follow_ok", "1") || ha.has("ha_follow_error");
            // Versions without this setting never check their source.
            if is_checked || !ha.has("ha_follows") || self.setting("ha-follow-users")?.is_empty() {
                return Ok(ha.field("ha_follows_deployment").filter(|id| !id.is_empty()).map(String::from));
            }
            if Instant::now() > end {
                return Err(format!("{} does not report which deployment it follows", self.shown()));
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
        Ok(info
            .is("role", "slave")
            .then(|| format!("{}:{}", info.get("master_host"), info.get("master_port"))))
    }

    /// True if the settings of this server or its deployment name the address of `other` as their source.
    pub(super) fn is_set_to_follow(&mut self, other: &RemoteServer) -> Result<bool, String> {
        let (host, port) = other.host_and_port()?;
        if self.is_deployment()? {
            return Ok(self.setting("ha-follow")? == other.address_to_follow()?);
        }
        let info = self.info("replication")?;
        Ok(info.is("master_host", &host) && info.is("master_port", &port.to_string()))
    }

    /// Returns the `ha-follow` of a deployment that follows this server. That has one login, so it cannot ask Sentinels with another.
    pub(super) fn address_to_follow(&self) -> Result<String, RemoteError> {
        let has_one_login = for_sentinels(&self.address) == self.address;
        Ok(if has_one_login {
            self.address.to_string()
        } else {
            self.at(self.host_and_port()?).address.to_string()
        })
    }

    /// Makes this server refuse writes for as long as it is a replica. Returns the former setting if it had to be changed.
    pub(super) fn make_read_only(&mut self) -> Result<Option<String>, String> {
        let before = self.setting(READ_ONLY)?;
        if before != "no" {
            return Ok(None);
        }
        self.set(READ_ONLY, "yes")?;
        Ok(Some(before))
    }

    /// True if this server answers, and has this `ha_cluster_id`.
    pub(super) fn belongs_to(&mut self, deployment: &str) -> bool {
        self.info_once("ha").is_ok_and(|own| own.is("ha_cluster_id", deployment))
    }

    /// Returns the number of keys at this address. Fails where INFO would show too few: while they are loaded, and on a
    /// node of a deployment that has no copy.
    pub(crate) fn stored_keys(&self) -> Result<u64, String> {
        let mut node = self.data_node();
        node.refuse_loading()?;
        if node.info("ha")?.lacks_current_copy() {
            return Err(format!(
                "{} has no current copy of the data, and its primary does not answer",
                self.shown()
            ));
        }
        Ok(node.keys()?)
    }

    /// Fails while the server loads its data.
    pub(super) fn refuse_loading(&mut self) -> Result<(), String> {
        if self.info("persistence")?.is("loading", "1") {
            return Err(format!("{} is still loading its data", self.shown()));
        }
        Ok(())
    }

    /// Fails if the server or its deployment follows another, whose next full sync would discard what is written here.
    pub(super) fn refuse_replica(&mut self) -> Result<(), String> {
        let follows = match self.is_deployment()? {
            true => self.info("ha")?.has("ha_follows"),
            false => self.info("replication")?.is("role", "slave"),
        };
        if follows {
            Err(format!("{} is a replica: REPLICAOF NO ONE there ends that", self.shown()))
        } else {
            Ok(())
        }
    }

    /// Returns the reason why the server's link to its primary last ended; empty if it has not, or no reason is reported.
    pub(super) fn link_trouble(&mut self) -> Result<String, String> {
        Ok(self.data_node().info("replication")?.get("master_link_down_reason").into())
    }

    /// Returns the server's major version, which tells what it can do.
    pub(super) fn major(&mut self) -> Result<u32, String> {
        Ok(self.info("server")?.major())
    }

    /// Runs CONFIG REWRITE, so that a restart does not bring back the server's former role. Returns false if the server
    /// has no configuration file or refuses. A node of a deployment needs no rewrite, and gives true.
    pub(super) fn keep_settings(&mut self) -> Result<bool, String> {
        Ok(self.is_deployment()? || !matches!(self.call(&["CONFIG", "REWRITE"])?, Frame::Error(_)))
    }

    /// Like `keep_settings`, for an old server that refuses writes. Says so if a restart would end that.
    pub(super) fn keep_refusing(&mut self) -> Result<(), String> {
        if !self.keep_settings()? {
            println!(
                "Do not restart {}: it cannot save its settings (CONFIG REWRITE), and would take writes again.",
                self.shown()
            );
        }
        Ok(())
    }

    /// Returns this follower's offset in the replication stream with this id; `None` until it has that stream.
    pub(super) fn offset_in(&mut self, id: Option<&str>) -> Result<Option<u64>, String> {
        let ha = self.info("ha")?;
        if ha.is("ha_enabled", "1") {
            // A standby that has lost its link keeps its offset, in a stream that the source may have left.
            let is_same_stream =
                ha.field("ha_follows_replid").zip(id).is_none_or(|(followed, id)| followed == id);
            return Ok(ha.number("ha_follows_offset").filter(|_| is_same_stream));
        }
        let info = self.info("replication")?;
        let is_same_stream = info.field("master_replid").zip(id).is_none_or(|(followed, id)| followed == id);
        Ok(info
            .number("master_repl_offset")
            .filter(|_| is_same_stream && info.is("master_link_status", "up")))
    }

    /// Returns the server's replication id and offset.
    pub(super) fn stream_end(&mut self) -> Result<(Option<String>, u64), String> {
        let info = self.info("replication")?;
        let offset = info
            .number("master_repl_offset")
            .ok_or_else(|| format!("{} does not say how far it is", self.shown()))?;
        Ok((info.field("master_replid").map(String::from), offset))
    }
}
