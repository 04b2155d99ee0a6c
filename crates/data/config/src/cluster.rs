//! The settings of cluster mode, typed.

use super::Config;
use redoubt_ha::TimeSpan;

/// Form in which a node's endpoint is reported to clients (`cluster-preferred-endpoint-type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointType {
    /// By its address.
    Ip,
    /// By its name, where it has one.
    Hostname,
    /// Not at all: clients go on with the address that they have.
    Unknown,
}

/// Typed settings of cluster mode; part of `HaValues`.
#[derive(Clone, Debug)]
#[allow(
    missing_docs,
    reason = "the fields have the names of the settings; docs/config.md says what each means"
)]
pub struct ClusterValues {
    pub enabled: bool,
    /// Initial number of shards of a new cluster; 0: the operator creates them.
    pub shards: u64,
    pub replicas_per_shard: u64,
    pub require_full_coverage: bool,
    pub allow_reads_when_down: bool,
    pub allow_pubsubshard_when_down: bool,
    pub preferred_endpoint_type: EndpointType,
    /// Time for which a shard may have no live copy before the cluster counts as down.
    pub node_timeout: TimeSpan,
    /// Announced address of this node, if it differs from the listening one; the ports are for clients and for nodes.
    pub announce_ip: String,
    pub announce_port: u16,
    pub announce_bus_port: u16,
    /// Announced hostname of this node; empty: none.
    pub announce_hostname: String,
    /// True if slots migrate automatically until all shards have equally many.
    pub rebalances: bool,
    /// True if surplus replicas move to shards that lack one.
    pub moves_replicas: bool,
    /// Number of replicas that a shard keeps when others need one, in a manually managed cluster.
    pub migration_barrier: usize,
}

impl ClusterValues {
    /// Returns the target number of copies per shard, including the primary.
    #[must_use]
    pub fn copies(&self) -> usize {
        usize::try_from(self.replicas_per_shard).unwrap_or(usize::MAX).saturating_add(1)
    }

    /// Like `rebalances`, in a cluster that has begun with so many shards. One that was made by hand has begun with none, and there `ha-peers`
    /// in a node's file is no request to move slots.
    #[must_use]
    pub fn rebalances_in(&self, first_shards: u64) -> bool {
        self.rebalances && (first_shards > 0 || self.shards == 0)
    }

    /// True if the operator manages the cluster's nodes and slots manually.
    #[must_use]
    pub fn is_by_hand(&self) -> bool {
        self.enabled && self.shards == 0
    }

    /// Returns the initial number of nodes of a new cluster.
    #[must_use]
    pub fn founders(&self) -> usize {
        usize::try_from(self.shards * (1 + self.replicas_per_shard)).unwrap_or(usize::MAX)
    }
}

impl Config {
    /// Returns the typed settings of cluster mode.
    pub(super) fn cluster(&self) -> ClusterValues {
        ClusterValues {
            enabled: self.flag("cluster-enabled"),
            // A node that knows of no others waits for somebody to say who they are.
            shards: if self.text("ha-peers").is_empty() { 0 } else { self.number("cluster-shards") },
            replicas_per_shard: self.number("cluster-replicas-per-shard"),
            announce_ip: self.text("cluster-announce-ip"),
            // One port takes connections with and without TLS, unless there is none for the latter.
            announce_port: match (self.number("port"), self.number("cluster-announce-tls-port")) {
                (0u16, port @ 1..) => port,
                _ => self.number("cluster-announce-port"),
            },
            announce_hostname: self.text("cluster-announce-hostname"),
            announce_bus_port: self.number("cluster-announce-bus-port"),
            rebalances: match self.choice("cluster-auto-rebalance") {
                "auto" => !self.text("ha-peers").is_empty(),
                choice => choice == "yes",
            },
            moves_replicas: self.flag("cluster-allow-replica-migration"),
            migration_barrier: self.number("cluster-migration-barrier"),
            require_full_coverage: self.flag("cluster-require-full-coverage"),
            allow_reads_when_down: self.flag("cluster-allow-reads-when-down"),
            allow_pubsubshard_when_down: self.flag("cluster-allow-pubsubshard-when-down"),
            preferred_endpoint_type: match self.choice("cluster-preferred-endpoint-type") {
                "hostname" => EndpointType::Hostname,
                "unknown-endpoint" => EndpointType::Unknown,
                _ => EndpointType::Ip,
            },
            node_timeout: TimeSpan::millis(self.number("cluster-node-timeout")),
        }
    }

    /// True if this server is a node of a deployment.
    pub(super) fn is_node(&self) -> bool {
        self.flag("ha-enabled") || self.flag("cluster-enabled")
    }
}
