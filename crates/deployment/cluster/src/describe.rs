//! The cluster in the words of Redis: <https://redis.io/docs/latest/commands/cluster-nodes/>

use redoubt_config::{EndpointType, host_and_port};
use redoubt_ha::topology::{Shard, SlotAssignment, TopologyMember};
use redoubt_ha::{NodeId, ShardId, Time};
use redoubt_node::run_id;
use redoubt_node::{Heard, View};
use redoubt_node::{name_of, told_host};
use redoubt_os::page::InfoPage;
use redoubt_resp::Reply;
use redoubt_store::SLOTS;
use std::fmt::Write as _;

/// Epochs are told as if all shards counted them together: each shard has its own numbers.
const EPOCH_STEP: u64 = 1000;

/// Snapshot of the cluster from which CLUSTER NODES, SLOTS, SHARDS and INFO are answered.
pub struct ClusterDescription<'v> {
    view: &'v View,
    now: Time,
    /// Unix ms.
    now_ms: i64,
    endpoints: EndpointType,
    /// Neighbouring ranges of one shard are one.
    slots: Vec<SlotAssignment>,
}

/// Host, client port and peer port of a node.
struct NodePorts {
    host: String,
    port: u16,
    peer_port: u16,
}

impl<'v> ClusterDescription<'v> {
    /// Prepares a description of the cluster from this node's view.
    pub fn new(
        view: &'v View,
        (now, now_ms): (Time, i64),
        endpoints: EndpointType,
    ) -> ClusterDescription<'v> {
        let mut slots: Vec<SlotAssignment> = Vec::new();
        // Those of a shard whose nodes are all forgotten have nobody.
        let has_nodes = |range: &&SlotAssignment| {
            view.topology.shards.get(&range.shard).is_some_and(|shard| !shard.replicas.is_empty())
        };
        for range in view.topology.slots.iter().filter(has_nodes) {
            match slots.last_mut() {
                Some(last) if last.shard == range.shard && last.last + 1 == range.first => {
                    last.last = range.last
                }
                _ => slots.push(*range),
            }
        }
        ClusterDescription { view, now, now_ms, endpoints, slots }
    }

    /// Returns a node's address. This node uses its own announcement even before it is committed.
    fn ports_of(&self, node: NodeId, member: &TopologyMember) -> NodePorts {
        let own =
            self.view.own.as_ref().filter(|own| node == self.view.me.node && !own.clients.starts_with(':'));
        let said = own.unwrap_or(&member.announcement);
        let (host, port) = host_and_port(&said.clients).unwrap_or_default();
        let peer_port = host_and_port(&said.peers).map_or(0, |(_, port)| port);
        NodePorts { host, port, peer_port }
    }

    /// The shard that a node holds a copy of.
    fn shard_of(&self, node: NodeId) -> Option<(ShardId, &'v Shard)> {
        self.view.topology.shard_of(node)
    }

    fn ranges_of(&self, shard: ShardId) -> impl Iterator<Item = &SlotAssignment> {
        self.slots.iter().filter(move |range| range.shard == shard)
    }

    fn epoch(shard: Option<(ShardId, &Shard)>) -> u64 {
        shard.map_or(0, |(id, shard)| shard.epoch.0 * EPOCH_STEP + id.0)
    }

    /// The newest epoch of all shards.
    fn current_epoch(&self) -> u64 {
        let shards = self.view.topology.shards.iter();
        shards.map(|(id, shard)| Self::epoch(Some((*id, shard)))).max().unwrap_or(0)
    }

    /// Returns the epoch of this node's shard.
    pub fn own_epoch(&self) -> u64 {
        Self::epoch(self.shard_of(self.view.me.node))
    }

    /// Milliseconds since the node was heard; nothing if it never was.
    fn silent_ms(&self, node: NodeId) -> Option<u64> {
        if node == self.view.me.node { Some(0) } else { self.view.silent_ms(node, self.now) }
    }

    /// Returns a node's failure flag for CLUSTER NODES: `fail?` while it may only be slow.
    fn failure(&self, node: NodeId) -> &'static str {
        let limit_ms = self.view.timing.replica_timeout.0 / 1000;
        match self.silent_ms(node) {
            _ if !self.view.is_down(node, self.now) => "",
            Some(silent_ms) if silent_ms <= limit_ms => ",fail?",
            _ => ",fail",
        }
    }

    /// A line of CLUSTER NODES.
    pub(crate) fn line(&self, node: NodeId, member: &TopologyMember) -> String {
        let NodePorts { host, port, peer_port } = self.ports_of(node, member);
        let name = name_of(&self.view.topology, node);
        let shard = self.shard_of(node);
        let primary = shard.map(|(_, shard)| shard.primary.node).filter(|primary| *primary != node);
        let heard_ms = self.silent_ms(node).map_or(0, |silent| self.now_ms - silent as i64);
        let mut line = format!(
            "{} {host}:{port}@{peer_port}{}{} {}{}{} {} 0 {heard_ms} {} {}",
            run_id(node),
            if name.is_some() { "," } else { "" },
            name.unwrap_or_default(),
            if node == self.view.me.node { "myself," } else { "" },
            if primary.is_some() { "slave" } else { "master" },
            self.failure(node),
            primary.map_or_else(|| "-".into(), run_id),
            Self::epoch(shard),
            if self.view.is_down(node, self.now) { "disconnected" } else { "connected" },
        );
        let led = shard.filter(|_| primary.is_none()).into_iter().flat_map(|(id, _)| self.ranges_of(id));
        for range in led {
            let _ = match range.first == range.last {
                true => write!(line, " {}", range.first),
                false => write!(line, " {}-{}", range.first, range.last),
            };
        }
        line
    }

    /// Returns the text of CLUSTER NODES.
    pub fn nodes(&self) -> String {
        let View { me, own, topology, .. } = self.view;
        // Before there is a cluster, a node is one by itself.
        let own = own.iter().filter(|_| topology.members.is_empty());
        let own = own.map(|own| TopologyMember { incarnation: me.incarnation, announcement: own.clone() });
        let alone = own.map(|own| self.line(me.node, &own) + "\n");
        let members = topology.members.iter().map(|(node, member)| self.line(*node, member) + "\n");
        alone.chain(members).collect()
    }

    /// Lines of the replicas of a primary; nothing if it is none.
    pub fn replicas(&self, node: NodeId) -> Option<Vec<String>> {
        let shard = self.shard_of(node).map(|(_, shard)| shard);
        if shard.is_some_and(|shard| shard.primary.node != node) {
            return None;
        }
        let members = shard.into_iter().flat_map(|shard| &shard.replicas).filter(|other| **other != node);
        let line = |other: &NodeId| Some(self.line(*other, self.view.topology.members.get(other)?));
        Some(members.filter_map(line).collect())
    }

    /// True if a replica has the data of its shard. A new one is still copying it.
    fn has_copy(&self, shard: &Shard, node: NodeId) -> bool {
        let process = self.view.process_of(node);
        let holds = |heard: &Heard| Some(heard.process) == process && heard.position.is_some();
        process.is_some_and(|process| shard.is_in_sync(process))
            || self.view.heard.get(&node).is_some_and(holds)
    }

    /// The nodes of a shard that can be asked, its primary first.
    fn askable(&self, shard: &'v Shard) -> Vec<(NodeId, &'v TopologyMember)> {
        let primary = shard.primary.node;
        let is_there = |node: &NodeId| {
            *node != primary && !self.view.is_down(*node, self.now) && self.has_copy(shard, *node)
        };
        let replicas = shard.replicas.iter().copied().filter(is_there);
        let nodes = std::iter::once(primary).chain(replicas);
        nodes.filter_map(|node| Some((node, self.view.topology.members.get(&node)?))).collect()
    }

    /// CLUSTER SLOTS.
    pub fn slots(&self, reply: &mut Reply<'_>) {
        let shards = &self.view.topology.shards;
        let ranges: Vec<_> =
            self.slots.iter().filter_map(|range| Some((range, shards.get(&range.shard)?))).collect();
        reply.array(ranges.len());
        for (range, shard) in ranges {
            let nodes = self.askable(shard);
            reply.array(2 + nodes.len());
            reply.int(i64::from(range.first));
            reply.int(i64::from(range.last));
            for (node, member) in nodes {
                let NodePorts { host, port, .. } = self.ports_of(node, member);
                reply.array(4);
                let name = name_of(&self.view.topology, node);
                match told_host(&host, name, self.endpoints) {
                    Some(told) => reply.bulk(told.as_bytes()),
                    None => reply.null(),
                }
                reply.int(i64::from(port));
                reply.bulk(run_id(node).as_bytes());
                // Where else it is.
                let address = (self.endpoints != EndpointType::Ip).then_some(("ip", &*host));
                let name = name.filter(|_| self.endpoints != EndpointType::Hostname);
                let others = address.into_iter().chain(name.map(|name| ("hostname", name)));
                reply.map(others.clone().count());
                for (what, text) in others {
                    reply.bulk(what.as_bytes());
                    reply.bulk(text.as_bytes());
                }
            }
        }
    }

    /// CLUSTER SHARDS. `encrypted`: clients reach the nodes by TLS only.
    pub fn shards(&self, encrypted: bool, reply: &mut Reply<'_>) {
        // The last node of a shard may have gone to another.
        let shards = self.view.topology.shards.iter().filter(|(_, shard)| !shard.replicas.is_empty());
        reply.array(shards.clone().count());
        for (id, shard) in shards {
            reply.map(2);
            reply.bulk(b"slots");
            reply.array(2 * self.ranges_of(*id).count());
            for range in self.ranges_of(*id) {
                reply.int(i64::from(range.first));
                reply.int(i64::from(range.last));
            }
            reply.bulk(b"nodes");
            let primary = shard.primary.node;
            let others = shard.replicas.iter().copied().filter(|node| *node != primary);
            let nodes = std::iter::once(primary).chain(others);
            let nodes: Vec<_> =
                nodes.filter_map(|node| Some((node, self.view.topology.members.get(&node)?))).collect();
            reply.array(nodes.len());
            for (node, member) in nodes {
                self.node_of_shard((node, member), node == primary, encrypted, reply);
            }
        }
    }

    fn node_of_shard(
        &self,
        (node, member): (NodeId, &TopologyMember),
        leads: bool,
        encrypted: bool,
        reply: &mut Reply<'_>,
    ) {
        let NodePorts { host, port, .. } = self.ports_of(node, member);
        let position = self.view.heard.get(&node).and_then(|heard| heard.position);
        let health = match position {
            _ if self.view.is_down(node, self.now) => "fail",
            None => "loading",
            Some(_) => "online",
        };
        let name = name_of(&self.view.topology, node);
        reply.map(7 + usize::from(name.is_some()));
        reply.bulk_field("id", run_id(node));
        reply.bulk(if encrypted { b"tls-port" } else { b"port" });
        reply.int(i64::from(port));
        reply.bulk_field("ip", &host);
        reply.bulk(b"endpoint");
        match told_host(&host, name, self.endpoints) {
            Some(told) => reply.bulk(told.as_bytes()),
            None => reply.null(),
        }
        if let Some(name) = name {
            reply.bulk_field("hostname", name);
        }
        reply.bulk_field("role", if leads { "master" } else { "replica" });
        reply.int_field("replication-offset", position.map_or(0, |position| position.offset as i64));
        reply.bulk_field("health", health);
    }

    /// CLUSTER INFO. `is_up`: commands on data are answered.
    pub fn info(&self, is_up: bool, page: &mut InfoPage) {
        let shards = &self.view.topology.shards;
        let count = |failure: &str| -> usize {
            let is_alike = |range: &&SlotAssignment| {
                shards.get(&range.shard).is_some_and(|shard| self.failure(shard.primary.node) == failure)
            };
            self.slots.iter().filter(is_alike).map(|range| usize::from(range.last - range.first) + 1).sum()
        };
        let [ok, may_fail, failed] = ["", ",fail?", ",fail"].map(count);
        let size = shards.keys().filter(|id| self.ranges_of(**id).next().is_some()).count();
        page.field("cluster_state", if is_up { "ok" } else { "fail" });
        page.field("cluster_slots_assigned", ok + may_fail + failed);
        page.field("cluster_slots_ok", ok);
        page.field("cluster_slots_pfail", may_fail);
        page.field("cluster_slots_fail", failed);
        page.field("cluster_known_nodes", self.view.topology.members.len().max(1));
        page.field("cluster_size", size);
        page.field("cluster_current_epoch", self.current_epoch());
        page.field("cluster_my_epoch", self.own_epoch());
        debug_assert!(ok + may_fail + failed <= SLOTS);
    }
}

/// The id of a shard, 40 digits as those of nodes.
pub fn shard_id(view: &View, shard: ShardId) -> String {
    format!("{:032x}{:08x}", view.cluster.unwrap_or_default(), shard.0)
}
