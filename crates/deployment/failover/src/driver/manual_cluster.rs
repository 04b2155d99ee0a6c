//! Duties of a node in a manually managed cluster: claiming unserved slots, and finding peers whose addresses have
//! changed.

use crate::driver::HaDriver;
use redoubt_config::{host_and_port, join_host_port};
use redoubt_ha::NodeId;
use redoubt_ha::claims::claims;
use redoubt_ha::topology::{Shard, Topology};
use redoubt_node::view;
use std::sync::atomic::Ordering::Release;
use std::time::{Duration, Instant};

/// Time between two proposals of the same, unless something has come of it.
const CLAIM_AGAIN: Duration = Duration::from_secs(1);

impl HaDriver {
    /// Claims the slots that this node had before it joined this deployment, or was given since. It does so once it leads a
    /// shard, and only for slots that nobody else serves.
    pub(crate) async fn claim_slots(&mut self) {
        if self.claims.is_empty() && self.invitation.slots.is_empty() {
            self.ha().claims.1.store(self.asked_for_slots, Release);
            return;
        }
        let (topology, me) = (self.node.topology(), self.node.me().node);
        let Some((own_shard, shard)) = topology.shard_of(me) else { return };
        let leads = shard.primary.node == me;
        let (now, heard) = (redoubt_consensus::now(), self.node.heard());
        let silence = |node: NodeId| now.since(heard.get(&node).map_or(self.began, |heard| heard.at));
        let is_lost = |shard: &Shard| view::is_silent(shard, silence, self.timing.replica_timeout);
        let wanted =
            self.invitation.slots.iter().chain(&self.claims).flat_map(|(first, last)| *first..=*last);
        let entries = if leads { claims(topology, wanted, Some(own_shard), is_lost) } else { Vec::new() };
        if entries.is_empty() {
            self.claims.clear();
            if !self.invitation.slots.is_empty() {
                crate::network::peers::settle_invitation(&mut self.invitation, &self.group).await;
            }
        } else if self.claimed.is_none_or(|at| at.elapsed() > CLAIM_AGAIN) {
            self.claimed = Some(Instant::now());
            entries.into_iter().for_each(|entry| drop(self.propose_anywhere(entry)));
        }
    }

    /// Adds an address at which to look for nodes of this deployment. It is kept across restarts.
    pub(crate) async fn find(&mut self, address: String) -> Result<(), String> {
        if !self.invitation.peers.contains(&address) {
            self.invitation.peers.push(address);
            let kept = crate::network::peers::keep_invitation(&self.invitation, &self.group).await;
            kept.map_err(|error| format!("raft.redb cannot be written: {error}"))?;
        }
        Ok(())
    }

    /// Updates the hostnames at which peers are looked for, since all addresses may change at once.
    pub(crate) fn follow_names(&mut self) {
        self.named_addresses = named_addresses(self.node.topology());
    }
}

/// Returns the members' peer addresses, using their announced hostnames (`cluster-announce-hostname`).
fn named_addresses(topology: &Topology) -> Vec<String> {
    let address_of = |(node, name): (&NodeId, &String)| {
        let member = topology.members.get(node)?;
        let (_, port) = host_and_port(&member.announcement.peers)?;
        Some(join_host_port(name, port))
    };
    topology.hostnames.iter().filter_map(address_of).collect()
}
