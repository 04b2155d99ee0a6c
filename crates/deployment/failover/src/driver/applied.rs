//! Follows the entries and snapshots that Raft has applied.

use super::{HaDriver, ResetReason};
use redoubt_config::host_and_port;
use redoubt_consensus::{Applied, Inbox};
use redoubt_ha::node::NodeInput;
use redoubt_ha::{DeploymentFacts, Process};
use std::sync::atomic::Ordering::Release;

impl HaDriver {
    /// Follows all entries that Raft has applied. Each costs time for every member, so a large cluster looks only at their sum, as it
    /// would at a snapshot.
    pub(super) async fn apply_waiting(
        &mut self,
        mut applied: Applied<DeploymentFacts>,
        inbox: &mut Inbox<DeploymentFacts>,
    ) {
        while let Ok(next) = inbox.applied.try_recv() {
            match self.node.exceeds_fanout() {
                true => applied = Applied { outcome: None, ..next },
                false => self.on_applied(std::mem::replace(&mut applied, next)).await,
            }
        }
        self.on_applied(applied).await;
        self.follow_logins().await;
    }

    /// Updates this node's state (addresses, slots and more) after a Raft entry or snapshot was applied.
    pub(super) async fn on_applied(&mut self, applied: Applied<DeploymentFacts>) {
        self.ha().received.store(applied.index, Release);
        if matches!(applied.outcome, Some(Err(_))) {
            return;
        }
        let topology = &*applied.facts.topology;
        self.shown.note_change(self.node.me(), self.node.topology(), &applied.facts);
        crate::reports::events::log_facts(self.node.topology(), topology);
        if topology.slots != self.node.topology().slots {
            // Something has come of what was proposed.
            self.claimed = None;
        }
        if topology.members != self.node.topology().members {
            self.ha().peers.dialer().use_internal_hosts(crate::network::address::internal_hosts(topology));
            if topology.members.len() >= self.node.topology().members.len() {
                *self.ha().last_arrival.lock() = std::time::Instant::now();
            }
        }
        for (&node, member) in &topology.members {
            let process = Process { node, incarnation: member.incarnation };
            self.group.learn(process, &member.announcement.peers);
            // Its address is to be known by the time that it is needed.
            if self.node.topology().members.get(&node) != Some(member)
                && let Some((host, _)) = host_and_port(&member.announcement.clients)
            {
                self.group.addresses().lookups().refresh(&host);
            }
        }
        let me = self.node.me().node;
        if topology.shards.is_empty() && topology.members.contains_key(&me) {
            self.context.server.replication.note_founding();
            self.context.files.is_founder.store(true, Release);
        }
        if let Some((id, shard)) = topology.shard_of(me) {
            self.was_replica = shard.primary.node != me;
            let is_followed = self.node.agent().follows() == Some((shard.primary, shard.epoch));
            let primary = topology.members.get(&shard.primary.node).filter(|_| is_followed);
            if let Some((host, port)) = primary.and_then(|node| host_and_port(&node.announcement.clients)) {
                self.context.server.replication.primary_is_at((id, shard.epoch), host, port);
            }
        }
        self.step(NodeInput::Applied(applied.facts)).await;
        let listed = self.node.topology().members.get(&me).map(|member| member.incarnation);
        if let Some(later) = listed.filter(|listed| *listed > self.node.me().incarnation)
            && self.persist_incarnation(later.next()).await
        {
            self.departure.get_or_insert(ResetReason::Displaced);
        }
        self.follow_databases();
        self.tune_links();
        self.follow_names();
        self.update_owned_slots();
    }
}
