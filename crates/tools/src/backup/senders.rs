//! Chooses the node that sends a snapshot, and takes another when that one fails.

use super::TIMEOUT;
use super::download::{DownloadError, SnapshotDownload};
use crate::connection::{InfoFacts, RemoteServer};
use redoubt_status::{NodeStatus, ServerInfo};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Time in which a node must begin a snapshot. A failover takes less.
const REFUSALS_MAX: Duration = Duration::from_secs(20);
/// The same while a node is writing another snapshot.
const BUSY_MAX: Duration = Duration::from_secs(3600);
/// Snapshots that may begin and break off.
const TRANSFERS_MAX: u32 = 6;
/// Time for a node to take a connection and to describe itself.
const GREETING: Duration = Duration::from_secs(5);
/// Time between two rounds over the nodes.
const PAUSE: Duration = Duration::from_millis(250);

/// The nodes that have the data of one shard, or a single server.
pub(super) struct SnapshotSenders {
    /// The address that the operator or CLUSTER NODES has given. It may be a balancer's.
    given: RemoteServer,
    /// The last `INFO ha` of a node.
    known: ServerInfo,
    /// The shard, in a cluster.
    shard: Option<String>,
    /// The failures that have been printed.
    told: BTreeSet<String>,
}

/// Returns the shard of the node that has sent this `INFO ha`.
fn shard_of(ha: &ServerInfo) -> Option<String> {
    ha.members().into_iter().find(|node| node.id == ha.get("ha_node_id")).map(|node| node.shard)
}

impl SnapshotSenders {
    pub(super) fn find(server: &RemoteServer, is_cluster: bool) -> Result<SnapshotSenders, String> {
        let mut given = server.reopened();
        let known = given.info_once("ha")?;
        let shard = shard_of(&known).filter(|_| is_cluster);
        Ok(SnapshotSenders { given, known, shard, told: BTreeSet::new() })
    }

    /// Calls `save` with the snapshot of one node after the other, until it succeeds.
    pub(super) fn save_with<T>(
        mut self,
        mut save: impl FnMut(SnapshotDownload) -> Result<T, DownloadError>,
    ) -> Result<T, String> {
        let (began, mut transfers) = (Instant::now(), 0);
        let mut deadline = began + REFUSALS_MAX;
        loop {
            let mut last = String::new();
            for node in self.candidates() {
                let download = self.begin(&node);
                let has_begun = download.is_ok();
                transfers += u32::from(has_begun);
                let (why, is_busy) = match download.and_then(&mut save) {
                    Ok(saved) => return Ok(saved),
                    Err(DownloadError::Busy(why)) => (why, true),
                    Err(DownloadError::Sender(why)) if self.is_deployment() && transfers < TRANSFERS_MAX => {
                        (why, false)
                    }
                    Err(error) => return Err(error.to_string()),
                };
                if has_begun || (is_busy && began.elapsed() < BUSY_MAX) {
                    deadline = Instant::now() + REFUSALS_MAX;
                }
                if self.told.insert(why.clone()) {
                    eprintln!("{why}. Trying again");
                }
                last = why;
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "no node can send a snapshot that has all acknowledged writes: {last}. See 'redoubt-server status'. \
                     SAVE makes a node write the data that it has"
                ));
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn is_deployment(&self) -> bool {
        self.known.is("ha_enabled", "1")
    }

    /// Returns the addresses to try. Replicas come first, because they spare the primary the work. The given address comes last: the
    /// announced ones may be out of reach from here, and a balancer leads to another node each time.
    fn candidates(&self) -> Vec<RemoteServer> {
        let is_of_shard = |node: &NodeStatus| self.shard.as_ref().is_none_or(|shard| *shard == node.shard);
        let mut nodes = self.known.members();
        nodes.retain(|node| node.in_sync && !node.down && is_of_shard(node));
        nodes.sort_by_key(|node| node.leads);
        nodes.iter().map(|node| self.given.at_member(node)).chain([self.given.reopened()]).collect()
    }

    /// Asks one node for a snapshot. Seen from here, as through a tunnel, the address that a node announces may lead to a stranger.
    fn begin(&mut self, node: &RemoteServer) -> Result<SnapshotDownload, DownloadError> {
        let passed_over = |error: crate::connection::RemoteError| match node.address == self.given.address {
            true => DownloadError::from(error),
            false => DownloadError::Sender(error.to_string()),
        };
        let mut client = node.open_within(GREETING).map_err(passed_over)?;
        let ha = client.info_once("ha").map_err(passed_over)?;
        let is_member = ha.field("ha_cluster_id") == self.known.field("ha_cluster_id");
        if !is_member || (self.shard.is_some() && shard_of(&ha) != self.shard) {
            return Err(DownloadError::Sender(format!("{} has other data", node.shown())));
        }
        self.known = ha;
        SnapshotDownload::begin(client.with_timeout(TIMEOUT)?, &self.known)
    }
}
