//! A node's view of its deployment: an immutable snapshot, rebuilt on every change.

pub use redoubt_client::Endpoint;
use redoubt_config::{ClusterValues, HaValues, host_and_port};
use redoubt_consensus::Standing;
use redoubt_ha::contact::{Contact, Severed};
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::membership::voters_for_zones;
pub use redoubt_ha::node::Heard;
use redoubt_ha::topology::{Announcement, Shard, SlotAssignment, Topology, TopologyMember};
use redoubt_ha::{
    DeploymentFacts, Epoch, EpochCause, Incarnation, MemberFitness, NodeId, Process, Time, TimeSpan, Timing,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Role of this node in its shard: primary, replica or neither, with the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Role {
    /// Rule 1: how every process starts.
    #[default]
    Nobody,
    /// The node follows a primary.
    Replica {
        /// The primary that it follows.
        primary: Process,
        /// In this epoch.
        epoch: Epoch,
    },
    /// The node is the primary.
    Primary {
        /// In this epoch.
        epoch: Epoch,
        /// True if the node has a lease and has not handed over.
        serving: bool,
    },
}

const CUT_OFF: &str = "a majority of the deployment's nodes cannot be reached";
const NOT_BEGUN: &str =
    "this node has found no deployment, and a new one waits for the number of nodes in ha-bootstrap-expect";

/// This node's routing of data commands: run them here, send them to the primary, wait for one, or report that it is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    /// They are executed here.
    Local,
    /// To the primary.
    To(Endpoint),
    /// The primary is about to change, or to get its lease.
    Wait,
    /// Nobody can be agreed on: why.
    Down(&'static str),
}

/// The record of a change of primary that this node saw: its time, the old and new primary, its cause and its duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failover {
    /// Unix ms.
    pub at_ms: i64,
    /// The previous primary.
    pub from: Option<NodeId>,
    /// The new primary.
    pub to: NodeId,
    /// Cause of the failover.
    pub cause: EpochCause,
    /// From when writes were last known to be possible to when they were again, milliseconds; for the node that took over.
    pub took_ms: Option<u64>,
}

/// True if every slot has a shard with an in-sync node heard within `timeout`. `silent` gives the time since a node
/// was heard.
pub fn is_covered(topology: &Topology, silent: impl Fn(NodeId) -> TimeSpan, timeout: TimeSpan) -> bool {
    let Topology { slots, shards, .. } = topology;
    let is_gone = |node: &NodeId| silent(*node) > timeout;
    let is_served = |range: &SlotAssignment| {
        shards.get(&range.shard).is_some_and(|shard| !shard.in_sync.keys().all(is_gone))
    };
    let assigned: usize = slots.iter().map(|range| usize::from(range.last - range.first) + 1).sum();
    assigned == redoubt_store::SLOTS && slots.iter().all(is_served)
}

/// True if no in-sync node of a shard was heard within `timeout`.
pub fn is_silent(shard: &Shard, silent: impl Fn(NodeId) -> TimeSpan, timeout: TimeSpan) -> bool {
    !shard.in_sync.is_empty() && shard.in_sync.keys().all(|node| silent(*node) > timeout)
}

/// An immutable snapshot of the deployment as this node knows it: the agreed topology, and the node's own identity,
/// role and Raft status. The failover driver publishes it for the rest of the server.
#[derive(Clone, Debug)]
pub struct View {
    /// The deployment's name for Sentinel clients.
    pub name: String,
    /// The durations.
    pub timing: Timing,
    /// This process; node 0 before the driver has started.
    pub me: Process,
    /// Address of this node; none before the driver has started.
    pub own: Option<Announcement>,
    /// The deployment's id, once there is one.
    pub cluster: Option<u128>,
    /// The facts that all agree on.
    pub facts: Arc<DeploymentFacts>,
    /// Their topology.
    pub topology: Arc<Topology>,
    /// The members that are heard and not fit.
    pub ailing: BTreeMap<NodeId, MemberFitness>,
    /// Role of this node in its shard.
    pub role: Role,
    /// Status of this node in the Raft group.
    pub standing: Standing,
    /// True while this node cannot reach a majority: it has not heard of a Raft leader for too long.
    pub is_cut_off: bool,
    /// Time at which this node began to listen. Nodes that it has never heard count as silent since then.
    pub began: Time,
    /// By node, this one included.
    pub heard: BTreeMap<NodeId, Heard>,
    /// The verdicts on other members that have a fault.
    pub faulty_contacts: BTreeMap<NodeId, Contact>,
    /// In-sync members that do not get what the primary writes.
    pub cannot_follow: BTreeSet<NodeId>,
    /// Replicas that are outside of their in-sync set only because they are slow.
    pub slow: BTreeSet<NodeId>,
    /// True while this node is a replica without data of its shard.
    pub awaits_first_sync: bool,
    /// The last change of primary.
    pub failover: Option<Failover>,
    /// Changes of primary seen since the start.
    pub failovers: u64,
    /// Number of failovers that no command had asked for.
    pub unplanned: u64,
}

impl View {
    /// Returns the time for which a client waits for the answer of another node that is up.
    pub fn answer_time(&self) -> std::time::Duration {
        self.timing.with_slack(self.timing.lease).into()
    }

    /// Returns the view of a node whose driver has not started.
    pub fn new(values: &HaValues) -> View {
        View {
            name: values.name.clone(),
            timing: values.timing.clone(),
            me: Process { node: NodeId(0), incarnation: Incarnation(0) },
            own: None,
            cluster: None,
            facts: Arc::default(),
            topology: Arc::default(),
            ailing: BTreeMap::new(),
            role: Role::Nobody,
            standing: Standing::default(),
            is_cut_off: true,
            began: redoubt_consensus::now(),
            heard: BTreeMap::new(),
            faulty_contacts: BTreeMap::new(),
            cannot_follow: BTreeSet::new(),
            slow: BTreeSet::new(),
            awaits_first_sync: true,
            failover: None,
            failovers: 0,
            unplanned: 0,
        }
    }

    /// Returns this node's shard. For a node without one, returns the deployment's only shard if there is exactly one.
    #[must_use]
    pub fn shard(&self) -> Option<&Shard> {
        self.topology.shard_for(self.me.node)
    }

    /// True if this node votes and holds no data.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.own.as_ref().is_some_and(Announcement::is_witness)
    }

    /// Returns the client address of a member.
    #[must_use]
    pub fn endpoint(&self, node: NodeId) -> Option<Endpoint> {
        let member = self.topology.members.get(&node)?;
        let (host, port) = host_and_port(&member.announcement.clients)?;
        Some(Endpoint { node, host, port })
    }

    /// Returns the client address of the primary of the newest epoch.
    #[must_use]
    pub fn primary(&self) -> Option<Endpoint> {
        self.endpoint(self.shard()?.primary.node)
    }

    /// The members that hold copies, but the primary.
    pub fn replicas(&self) -> impl Iterator<Item = (NodeId, &TopologyMember)> {
        let shard = self.shard();
        let nodes = shard.into_iter().flat_map(|shard| &shard.replicas);
        nodes.filter_map(move |node| {
            let is_primary = shard.is_some_and(|shard| shard.primary.node == *node);
            self.topology.members.get(node).filter(|_| !is_primary).map(|member| (*node, member))
        })
    }

    /// Returns the node's current incarnation, as far as is known. A new one is committed shortly after it begins.
    #[must_use]
    pub fn process_of(&self, node: NodeId) -> Option<Process> {
        let agreed = self.topology.members.get(&node)?.incarnation;
        let seen = match node == self.me.node {
            true => Some(self.me.incarnation),
            false => self.heard.get(&node).map(|heard| heard.process.incarnation),
        };
        Some(Process { node, incarnation: seen.map_or(agreed, |seen| seen.max(agreed)) })
    }

    /// True if the node's current incarnation has all acknowledged writes.
    #[must_use]
    pub fn is_in_sync(&self, node: NodeId) -> bool {
        self.shard().zip(self.process_of(node)).is_some_and(|(shard, process)| shard.is_in_sync(process))
    }

    /// Returns the milliseconds since the node was last heard; `None` if it never was.
    #[must_use]
    pub fn silent_ms(&self, node: NodeId, now: Time) -> Option<u64> {
        self.heard.get(&node).map(|heard| now.since(heard.at).0 / 1000)
    }

    /// True if another node has not been heard for longer than a lease.
    #[must_use]
    pub fn is_down(&self, node: NodeId, now: Time) -> bool {
        node != self.me.node
            && self.heard.get(&node).is_none_or(|heard| now.since(heard.at) > self.timing.lease)
    }

    /// Returns the verdict on a node.
    pub fn contact(&self, node: NodeId) -> Contact {
        self.faulty_contacts.get(&node).copied().unwrap_or_default()
    }

    /// True if connections that this node makes to another work.
    pub fn reaches(&self, node: NodeId) -> bool {
        self.contact(node).outgoing == Severed::Nothing
    }

    /// True if commands on this node's shard have a primary to go to. A node without a shard needs only a majority.
    pub fn has_primary(&self) -> bool {
        match self.shard() {
            Some(_) => matches!(self.route(), Route::Local | Route::To(_)),
            None => !self.is_cut_off && !self.topology.shards.is_empty(),
        }
    }

    /// Returns the worst contact, as `(outgoing, incoming)`, with the primary of another shard that the other nodes can work with. Their
    /// reports cover all nodes only in a small cluster.
    pub fn cut_from_shards(&self) -> (Severed, Severed) {
        let topology = &self.topology;
        let has_reports = !topology.is_large();
        let serves = |node: NodeId| {
            topology.shard_of(node).is_some_and(|(id, shard)| {
                shard.primary.node == node
                    && !shard.replicas.contains(&self.me.node)
                    && topology.slots.iter().any(|range| range.shard == id)
            })
        };
        let cuts = self
            .faulty_contacts
            .iter()
            .filter(|(node, contact)| has_reports && contact.is_well_elsewhere && serves(**node));
        cuts.fold(Default::default(), |(outgoing, incoming), (_, contact)| {
            (contact.outgoing.max(outgoing), contact.incoming.max(incoming))
        })
    }

    /// True if this node is a replica that is neither in sync nor merely slow.
    pub fn is_behind(&self) -> bool {
        let own = self.topology.shard_of(self.me.node);
        own.is_some_and(|(_, shard)| !shard.is_in_sync(self.me) && !self.slow.contains(&self.me.node))
    }

    /// Returns the client addresses of all other members.
    pub fn others(&self) -> impl Iterator<Item = Endpoint> {
        self.topology
            .members
            .keys()
            .filter(|node| **node != self.me.node)
            .filter_map(|node| self.endpoint(*node))
    }

    fn silence(&self, node: NodeId, now: Time) -> TimeSpan {
        now.since(self.heard.get(&node).map_or(self.began, |heard| heard.at))
    }

    /// True if every slot has a shard with an in-sync node heard within `timeout`.
    pub fn is_covered(&self, now: Time, timeout: TimeSpan) -> bool {
        is_covered(&self.topology, |node| self.silence(node, now), timeout)
    }

    /// True if a shard is unavailable: it has no nodes, or no in-sync node was heard within the handover timeout.
    pub fn is_lost(&self, shard: &Shard, now: Time) -> bool {
        // Silence counts only if the contact timers confirm it, since they exclude this node's own pauses. In a large cluster they cover
        // only some nodes.
        let silence = |node| match self.topology.is_large() || !self.reaches(node) {
            true => self.silence(node, now),
            false => TimeSpan(0),
        };
        shard.replicas.is_empty() || is_silent(shard, silence, self.timing.handover)
    }

    /// True if writes can succeed, as far as this node knows: its shard has enough replicas, and in a cluster every slot has an
    /// owner, unless the slots are assigned by hand.
    pub fn takes_writes(&self, cluster: &ClusterValues) -> bool {
        let assigns_slots = cluster.enabled && cluster.require_full_coverage && !cluster.is_by_hand();
        self.shard().is_none_or(|shard| self.topology.has_enough_copies(shard))
            && (!assigns_slots || self.is_covered(redoubt_consensus::now(), cluster.node_timeout))
    }

    /// True if clients get answers to reads and writes through this node. A node without a shard redirects or forwards them.
    pub fn is_ready(&self, cluster: &ClusterValues) -> bool {
        self.has_primary() && self.takes_writes(cluster)
    }

    /// True if the deployment has as many voters as its members allow, and has forgotten the node that this one replaces. Until
    /// then the stop of another node may cost the majority.
    pub(super) fn has_all_votes(&self) -> bool {
        let (members, me) = (&self.topology.members, self.me.node);
        let home = |node| self.topology.shard_of(node).map(|(id, _)| id);
        // One with a copy of another shard stays a member, until that shard can do without it.
        let is_leaving = |old: NodeId| {
            self.standing.voters.contains(&old) || home(old).is_none_or(|id| home(me) == Some(id))
        };
        let without_vote = self.topology.without_vote();
        let staying = || members.keys().filter(|node| !without_vote.contains(node));
        let voting = staying().filter(|node| self.standing.voters.contains(node));
        self.standing.settled
            && members.contains_key(&me)
            && !self.topology.replaced_by(me).any(is_leaving)
            && voting.count() >= voters_for_zones(staying().map(|node| self.topology.zone_of(*node)))
    }

    /// True if this node is the primary or in the in-sync set, so that writes wait for it.
    pub(crate) fn is_counted_on(&self) -> bool {
        let is_in_set = |shard: &Shard| shard.in_sync.contains_key(&self.me.node);
        self.shard().is_some_and(|shard| matches!(self.role, Role::Primary { .. }) || is_in_set(shard))
    }

    /// True if this node's stop would leave too few copies, unless a slow replica returns first.
    pub(crate) fn needs_slow_replica(&self) -> bool {
        let is_there = |node: &NodeId| !self.is_down(*node, redoubt_consensus::now());
        !self.is_cut_off
            && self.is_counted_on()
            && self.shard().is_some_and(|shard| {
                shard.in_sync.len() <= 1 + self.topology.min_replicas(shard).max(1)
                    && self.slow.intersection(&shard.replicas).any(is_there)
            })
    }

    /// True if another node that is up leads this one's shard, and so has all acknowledged writes.
    pub fn is_safe_elsewhere(&self) -> bool {
        let Some((_, shard)) = self.topology.shard_of(self.me.node) else {
            return self.topology.forgotten.contains(&self.me.node);
        };
        let primary = shard.primary;
        !self.is_cut_off
            && primary.node != self.me.node
            && self.process_of(primary.node) == Some(primary)
            && !self.is_down(primary.node, redoubt_consensus::now())
            && !self.awaits_successor(true)
    }

    /// True if only this primary has all acknowledged writes, and a live replica could catch up.
    pub fn holds_last_copy(&self) -> bool {
        let (me, now) = (self.me.node, redoubt_consensus::now());
        let leads_alone = |shard: &&Shard| {
            let in_sync = self.topology.current_in_sync(shard);
            shard.primary == self.me && in_sync.count() == 1
        };
        let is_there = |node: &NodeId| *node != me && !self.is_down(*node, now);
        !self.is_cut_off
            && self.shard().filter(leads_alone).is_some_and(|shard| shard.replicas.iter().any(is_there))
    }

    /// True while another node is to lead this one's shard and has not begun to. One that has restarted since it was in sync never does, and
    /// the shard comes back to whoever still has the data. So a node that `was_primary` also waits for a successor that is silent.
    pub fn awaits_successor(&self, was_primary: bool) -> bool {
        let now = redoubt_consensus::now();
        let has_begun = |shard: &Shard| {
            let heard = self.heard.get(&shard.primary.node).filter(|heard| heard.process == shard.primary);
            heard.and_then(|heard| heard.position).is_some_and(|position| position.epoch >= shard.epoch)
        };
        self.shard().is_some_and(|shard| {
            shard.primary != self.me
                && (was_primary || !self.is_down(shard.primary.node, now))
                && !has_begun(shard)
        })
    }

    /// True if there is no quorum without this node's vote and another node is alive. The vote should be passed on
    /// before this node stops.
    pub fn holds_vote(&self) -> bool {
        let (me, voters, now) = (self.me.node, &self.standing.voters, redoubt_consensus::now());
        let mut others = self.topology.members.keys().filter(|node| **node != me);
        voters.contains(&me) && voters.len() <= 2 && others.any(|node| !self.is_down(*node, now))
    }

    /// True if the slot belongs to this node's shard.
    pub fn has_slot(&self, slot: u16) -> bool {
        let owner = self.topology.owner_of(slot);
        owner.is_some() && owner == self.topology.shard_of(self.me.node).map(|(shard, _)| shard)
    }

    /// True if an entry that was agreed on shows in the owners of slots, or in this node's shard.
    pub(super) fn shows(&self, entry: &TopologyEntry) -> bool {
        match entry {
            TopologyEntry::MoveSlots { ranges, to, .. } => {
                ranges.iter().all(|(first, _)| self.topology.owner_of(*first) == *to)
            }
            TopologyEntry::Resettle { shard, .. } => {
                self.topology.shard_of(self.me.node).is_some_and(|(own_shard, _)| own_shard == *shard)
            }
            _ => true,
        }
    }

    /// True if the node is the primary of a shard.
    pub fn leads(&self, node: NodeId) -> bool {
        self.topology.shards.values().any(|shard| shard.primary.node == node)
    }

    /// Returns the client address of the primary of a slot's shard; without a slot, of this node's shard.
    pub fn endpoint_of(&self, slot: Option<u16>) -> Option<Endpoint> {
        let Some(slot) = slot else { return self.primary() };
        let owner = self.topology.owner_of(slot)?;
        self.endpoint(self.topology.shards.get(&owner)?.primary.node)
    }

    /// True while a node that has just started has not heard a Raft leader. That says nothing about the majority yet, so
    /// calls wait instead of failing.
    pub fn is_starting(&self) -> bool {
        self.is_cut_off && redoubt_consensus::now().since(self.began) <= self.timing.cut_off_after()
    }

    /// Returns the destination of commands on a slot; without a slot, on this node's shard.
    pub fn route_of(&self, slot: Option<u16>) -> Route {
        let Some(slot) = slot.filter(|slot| !self.has_slot(*slot)) else { return self.route() };
        let owner = self.topology.owner_of(slot).and_then(|shard| self.topology.shards.get(&shard));
        match owner {
            _ if self.is_starting() => Route::Wait,
            None => Route::Down("Hash slot not served"),
            Some(_) if self.is_cut_off => Route::Down(CUT_OFF),
            Some(shard) if self.is_lost(shard, redoubt_consensus::now()) => {
                Route::Down("Hash slot not served")
            }
            Some(shard) => match self.endpoint(shard.primary.node) {
                Some(endpoint) if self.topology.is_current(shard.primary) && self.reaches(endpoint.node) => {
                    Route::To(endpoint)
                }
                _ => Route::Wait,
            },
        }
    }

    /// Returns the destination of data commands.
    #[must_use]
    pub fn route(&self) -> Route {
        let primary = match self.role {
            Role::Primary { serving: true, .. } => return Route::Local,
            _ if self.is_starting() => return Route::Wait,
            _ if self.is_cut_off && self.cluster.is_none() => return Route::Down(NOT_BEGUN),
            _ if self.is_cut_off => return Route::Down(CUT_OFF),
            Role::Replica { primary, .. } => Some(primary),
            Role::Nobody if self.is_witness() => self.shard().map(|shard| shard.primary),
            Role::Primary { .. } | Role::Nobody => None,
        };
        // The topology of a copied folder names the primary of its original, which never talks to it.
        let primary = primary
            .filter(|primary| self.topology.is_current(*primary) && self.heard.contains_key(&primary.node))
            .filter(|primary| self.reaches(primary.node));
        primary.and_then(|primary| self.endpoint(primary.node)).map_or(Route::Wait, Route::To)
    }
}
