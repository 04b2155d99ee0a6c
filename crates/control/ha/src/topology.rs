//! The main part of the facts that all nodes agree on: members, shards, slots, settings, users. It changes
//! only in [`Topology::apply`](crate::entry).

use crate::event::FailoverCause;
use crate::ids::{Epoch, Incarnation, Mandate, NodeId, Process, SetVersion, ShardId};
use crate::pins::OperatorPins;
use crate::record::record;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The shard of a deployment in HA mode.
pub const ONLY_SHARD: ShardId = ShardId(0);

/// Setting that bounds the in-sync set from below: `auto` or a number.
pub const MIN_REPLICAS: &str = "min-replicas-to-write";

/// Setting that says when a write is acknowledged: `in-sync` or `local`.
pub const ACKS: &str = "ha-acks";

/// Setting that says how many shards there are: agreed on before the first is created, since nodes may be configured unequally, and not
/// changed after that.
pub const SHARDS: &str = "cluster-shards";

/// A version of the control messages and of the replicated state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ControlFormat(pub u8);

impl ControlFormat {
    /// The version of an empty log. Stored logs begin in it, so it never changes.
    pub const V1: ControlFormat = ControlFormat(1);
    /// The first version that checks automatic steps, and that knows which nodes count as copies.
    pub const V3: ControlFormat = ControlFormat(3);
    /// The first version that has a typed field for each fact, and that stores the ancestry of epochs.
    pub(crate) const V4: ControlFormat = ControlFormat(4);
    /// The only version that this program writes and decides in. It reads all earlier ones.
    pub const NEWEST: ControlFormat = ControlFormat::V4;
}

impl Default for ControlFormat {
    fn default() -> ControlFormat {
        ControlFormat::V1
    }
}

/// The reason why a node leaves for good.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Departure {
    /// There are to be fewer nodes. Its slots move away if too few are left for its shard.
    Removed,
    /// The node is about to lose its disk, and an empty node will take its place.
    Replaced,
}

/// The definitions of a cluster's search indexes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchDefinitions {
    /// Counts their changes.
    pub version: u64,
    /// The calls that create them, as the search crate encodes them. Empty while each shard decides by itself.
    pub calls: Vec<u8>,
}

/// A node's addresses, zone and priority. They may change with every start.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Announcement {
    /// `host:port` for clients.
    pub clients: String,
    /// `host:port` for other nodes.
    pub peers: String,
    /// Failure zone; voters are spread over them. Empty: unknown.
    pub zone: String,
    /// `replica-priority`: lower is promoted first, 0 never.
    pub priority: u32,
    /// True if the node votes and holds no data.
    pub witness: bool,
}

record!(Announcement { required: 1 clients, 2 peers, 3 zone, 4 priority; optional: 5 witness });

impl Announcement {
    /// True if the node votes and holds no data.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.witness
    }
}

/// A node's entry in the topology: its latest incarnation, addresses, zone and priority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopologyMember {
    /// The node's latest incarnation.
    pub incarnation: Incarnation,
    /// The node's addresses, zone and priority.
    pub announcement: Announcement,
}

/// A shard's primary, epoch, replicas and in-sync set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    /// Counts its primaries.
    pub epoch: Epoch,
    /// Counts the changes of its in-sync set.
    pub version: SetVersion,
    /// The primary of this epoch. If it has restarted since, it no longer leads.
    pub primary: Process,
    /// The processes that have every acknowledged write, including the primary. A member that has restarted is not in
    /// sync; it stays listed only until there is a primary again (rule 6).
    pub in_sync: BTreeMap<NodeId, Incarnation>,
    /// All nodes that are to hold a copy.
    pub replicas: BTreeSet<NodeId>,
    /// The reason why the current primary was chosen.
    pub cause: FailoverCause,
    /// Number of times the shard restarted from recovered data.
    pub recoveries: u64,
}

impl Shard {
    /// True if this incarnation of the node is in the in-sync set.
    #[must_use]
    pub fn is_in_sync(&self, process: Process) -> bool {
        self.in_sync.get(&process.node) == Some(&process.incarnation)
    }
}

/// The controller in office, which holds the current mandate: its process, and the count of times that it took office.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MandateHolder {
    /// The controller's process.
    pub process: Process,
    /// Its count of times it took office. Only the entry of this very time shows that everything before is applied.
    pub tenure: u64,
}

/// A range of hash slots and its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotAssignment {
    /// First slot.
    pub first: u16,
    /// Last slot, included.
    pub last: u16,
    /// The owning shard.
    pub shard: ShardId,
}

/// The state that all nodes agree on through Raft: members, shards, slots, settings and users.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Topology {
    /// The newest mandate: decisions of older ones are void.
    pub mandate: Mandate,
    /// The holder of the newest mandate.
    pub controller: Option<MandateHolder>,
    /// The nodes.
    pub members: BTreeMap<NodeId, TopologyMember>,
    /// Nodes that were removed. An id is never used again.
    pub forgotten: BTreeSet<NodeId>,
    /// The shards.
    pub shards: BTreeMap<ShardId, Shard>,
    /// Owners of slots, ascending, without overlap.
    pub slots: Vec<SlotAssignment>,
    /// Deployment-wide settings.
    pub settings: BTreeMap<String, String>,
    /// ACL users, as `ACL SETUSER` rules.
    pub users: BTreeMap<String, String>,
    /// The format whose rules apply the next entry.
    pub format: ControlFormat,
    /// The public keys with which nodes log in.
    pub keys: BTreeSet<(NodeId, [u8; 32])>,
    /// The key that all members have shared before they had their own. It admits nobody, and the Raft leader removes it.
    pub shared_key: Option<String>,
    /// `cluster-announce-hostname` of each node that has one.
    pub hostnames: BTreeMap<NodeId, String>,
    /// The nodes that are marked as leaving, members or not.
    pub departures: BTreeMap<NodeId, Departure>,
    /// The search indexes of a cluster.
    pub search_indexes: SearchDefinitions,
    /// The last time at which an operator named the same external primary again, Unix ms.
    pub follow_repeated: Option<i64>,
    /// The members whose time of day is far from that of the majority.
    pub wrong_clocks: BTreeSet<NodeId>,
    /// In formats 2 and 3, the users that come from the users file, each as its name and the digest of its rules. They become `LoginFact`s.
    pub file_users: BTreeSet<String>,
    /// The least number of shards that the present drain keeps, because fewer would lack memory.
    pub kept_shards: u64,
    /// The replicas that do not count as copies: they have never been in sync, or another has taken their place since.
    pub uncounted: BTreeSet<NodeId>,
    /// For a member, the new node that has come with its address since it last started.
    pub replacements: BTreeMap<NodeId, NodeId>,
    /// The members that run without persistence.
    pub caches: BTreeSet<NodeId>,
    /// The slots, replicas and primaries that operators have placed.
    pub pins: OperatorPins,
    /// For the digest of a password that the password file has replaced, the Unix time in milliseconds until which it is accepted.
    pub password_graces: BTreeMap<String, i64>,
}

record!(Topology {
    required: 1 mandate, 2 controller, 3 members, 4 forgotten, 5 shards, 6 slots, 7 settings, 8 users, 9 format;
    optional: 10 keys, 11 shared_key, 12 hostnames, 13 departures, 14 search_indexes, 15 follow_repeated, 16 wrong_clocks,
        17 file_users, 18 kept_shards, 19 uncounted, 20 replacements, 21 caches, 22 pins, 23 password_graces
});

/// Up to so many nodes, each hears every other.
const ALL_HEAR_MAX: usize = 7;
/// Most nodes that one node contacts at once, unless it is the Raft leader. Beyond that, all talking to all would overload them.
pub(crate) const FANOUT: usize = 16;

impl Topology {
    /// True if the cluster is so large that heartbeats go to some nodes only, which keeps a node's traffic from growing
    /// with the cluster.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.members.len() > ALL_HEAR_MAX
    }

    /// True if the process is the latest incarnation of a member.
    #[must_use]
    pub fn is_current(&self, process: Process) -> bool {
        self.members.get(&process.node).is_some_and(|member| member.incarnation == process.incarnation)
    }

    /// True if the node is a member that votes and holds no data.
    #[must_use]
    pub fn is_witness(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.announcement.is_witness())
    }

    /// The members of the shard's in-sync set that have not restarted since they entered.
    pub fn current_in_sync(&self, shard: &Shard) -> impl Iterator<Item = Process> {
        let set = shard.in_sync.iter().map(|(&node, &incarnation)| Process { node, incarnation });
        set.filter(|process| self.is_current(*process))
    }

    /// True if any incarnation of the node is in a shard's in-sync set.
    #[must_use]
    pub fn counts_as_copy(&self, node: NodeId) -> bool {
        self.shards.values().any(|shard| shard.in_sync.contains_key(&node))
    }

    /// Rule 7: how many replicas beside the primary must be in sync for writes to be acknowledged.
    #[must_use]
    pub fn min_replicas(&self, shard: &Shard) -> usize {
        self.min_replicas_among(self.counted(shard).count())
    }

    /// Returns the zone of a member; empty if it is unknown.
    #[must_use]
    pub fn zone_of(&self, node: NodeId) -> &str {
        self.members.get(&node).map_or("", |member| &member.announcement.zone)
    }

    pub(crate) fn min_replicas_among(&self, copies: usize) -> usize {
        let auto = usize::from(copies >= 3);
        self.settings.get(MIN_REPLICAS).and_then(|value| value.parse().ok()).unwrap_or(auto)
    }

    /// Rule 7: whether enough copies of a shard are in sync for writes to be acknowledged.
    #[must_use]
    pub fn has_enough_copies(&self, shard: &Shard) -> bool {
        shard.in_sync.len() > self.min_replicas(shard)
    }

    /// True if a shard refuses writes only because a migration has fenced it, by a number of replicas that nobody has. The writes
    /// that it has taken before are still committed, or reads would wait for them for ever.
    pub(crate) fn is_only_fenced(&self, shard: &Shard) -> bool {
        const FENCE_MIN: usize = 1_000_000;
        self.min_replicas(shard) >= FENCE_MIN && shard.in_sync.len() >= self.counted(shard).count().min(2)
    }

    /// Rule 3: whether writes are acknowledged without waiting for the in-sync set.
    #[must_use]
    pub fn acks_local(&self) -> bool {
        self.settings.get(ACKS).is_some_and(|value| value == "local")
    }

    /// Returns the configured number of shards: 1 in HA mode, 0 in a manually managed cluster, where each new node
    /// starts a shard.
    #[must_use]
    pub fn shard_count(&self) -> u64 {
        self.settings.get(SHARDS).and_then(|value| value.parse().ok()).unwrap_or(1)
    }

    /// The number of the next shard. Numbers are not used again.
    #[must_use]
    pub fn next_shard(&self) -> ShardId {
        self.shards.last_key_value().map_or(ShardId(0), |(id, _)| ShardId(id.0 + 1))
    }

    /// The shard that a slot was dealt to.
    #[must_use]
    pub fn owner_of(&self, slot: u16) -> Option<ShardId> {
        let at = self.slots.partition_point(|range| range.last < slot);
        self.slots.get(at).filter(|range| range.first <= slot).map(|range| range.shard)
    }

    /// True if the shard owns a slot.
    pub(crate) fn has_slots(&self, id: ShardId) -> bool {
        self.slots.iter().any(|range| range.shard == id)
    }

    /// True if the node is a member whose `replica-priority` lets it take writes.
    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.announcement.priority != 0)
    }

    /// True if the process is the primary of this shard in this epoch.
    #[must_use]
    pub fn leads(&self, process: Process, (shard, epoch): (ShardId, Epoch)) -> bool {
        self.shards.get(&shard).is_some_and(|shard| shard.epoch == epoch && shard.primary == process)
    }

    /// Returns the shard of a node. For a node without one, returns the deployment's only shard if there is exactly one.
    #[must_use]
    pub fn shard_for(&self, node: NodeId) -> Option<&Shard> {
        let own = self.shard_of(node).map(|(_, shard)| shard);
        own.or_else(|| self.shards.values().next().filter(|_| self.shards.len() == 1))
    }

    /// The shard this node holds a copy of.
    #[must_use]
    pub fn shard_of(&self, node: NodeId) -> Option<(ShardId, &Shard)> {
        self.shards.iter().find(|(_, shard)| shard.replicas.contains(&node)).map(|(&id, shard)| (id, shard))
    }
}
