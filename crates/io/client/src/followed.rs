//! Finds a node to replicate from, among all nodes of the deployment that a standby follows.

use crate::blocking::Client;
use crate::error::PeerError;
use crate::remote::{Remote, fields};
use redoubt_config::{Source, host_and_port};
use redoubt_consensus::HISTORY_BITS;
use redoubt_locks::Mutex;
use redoubt_status::ServerInfo;
use std::io;
use std::time::Duration;

/// Time for a node of the source to accept a connection, and for each of its replies.
pub const SOURCE_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to a server of the source, with its last INFO.
pub struct SourceNode {
    /// Host and port.
    pub address: (String, u16),
    /// The connection, logged in.
    pub client: Client,
    /// The sections `replication` and `ha`.
    pub info: ServerInfo,
}

impl SourceNode {
    /// Connects, logs in and reads INFO.
    pub fn open(remote: &Remote, address: (String, u16)) -> Result<SourceNode, PeerError> {
        let client = remote.connect(&address.0, address.1, SOURCE_TIMEOUT)?;
        SourceNode { address, client, info: ServerInfo::default() }.refreshed()
    }

    /// Reads INFO again.
    pub fn refreshed(mut self) -> Result<SourceNode, PeerError> {
        self.info.sections.clear();
        // Redis before 7 takes one section at a time.
        for title in ["Replication", "Ha"] {
            self.info
                .sections
                .push((title.into(), Vec::from_iter(fields(&self.client.run(&["INFO", title])?))));
        }
        Ok(self)
    }

    /// Returns the part of the deployment's id that outlasts the loss of a majority; `None` for a single server.
    pub fn history(&self) -> Option<u128> {
        u128::from_str_radix(self.info.get("ha_cluster_id"), 16).ok().map(|id| id & HISTORY_BITS)
    }

    /// False for a node that does not get the writes of its deployment.
    pub fn is_current(&self) -> bool {
        let is = |name, value| self.info.get(name) == value;
        !is("ha_enabled", "1")
            || is("ha_serving", "1")
            || (is("ha_role", "replica") && is("ha_ready", "1") && !is("master_link_status", "down"))
    }

    /// Returns the value of `ha-follow-nodes`: the followed address, the deployment's history, and the nodes that hold data.
    pub fn roster(&self, source: &Source) -> Option<String> {
        let nodes = self.info.members().into_iter().filter(|node| !node.is_witness);
        let mut addresses = Vec::from_iter(nodes.map(|node| node.address));
        addresses.sort();
        Some(format!("{} {:x} {}", source.shown(), self.history()?, addresses.join(" ")))
    }
}

/// The last `SourceNode::roster` that this node knows.
#[derive(Default)]
pub struct FollowedNodes(Mutex<String>);

impl FollowedNodes {
    /// Replaces the roster.
    pub fn set(&self, roster: &str) {
        roster.clone_into(&mut self.0.lock());
    }

    fn known(&self, source: &Source) -> Option<(u128, Vec<(String, u16)>)> {
        let roster = self.0.lock();
        let mut words = roster.strip_prefix(&source.shown())?.strip_prefix(' ')?.split(' ');
        Some((u128::from_str_radix(words.next()?, 16).ok()?, words.filter_map(host_and_port).collect()))
    }

    /// Returns a current node of the followed deployment. The configured address comes first, since the others may be out of reach.
    /// Without such a node, returns one that has a majority, or else whatever answers at that address.
    pub fn find(&self, remote: &Remote, source: &Source) -> io::Result<SourceNode> {
        let given = remote.find(SOURCE_TIMEOUT).and_then(|address| Ok(SourceNode::open(remote, address)?));
        if let (None, Some(roster)) =
            (self.known(source), given.as_ref().ok().and_then(|node| node.roster(source)))
        {
            self.set(&roster);
        }
        let Some((history, addresses)) = self.known(source) else { return given };
        let fits = |node: &SourceNode| node.history() == Some(history) && node.is_current();
        if given.as_ref().is_ok_and(fits) {
            return given;
        }
        let others = addresses.into_iter().filter(|address| !source.hosts.contains(address));
        let mut best = given;
        for node in others.filter_map(|address| SourceNode::open(remote, address).ok()) {
            if fits(&node) {
                return Ok(node);
            }
            if node.history() == Some(history) && node.info.get("ha_majority") == "1" {
                best = Ok(node);
            }
        }
        best
    }
}
