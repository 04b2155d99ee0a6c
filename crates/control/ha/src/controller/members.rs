//! The controller's decisions about members that come and go: the shard of a new one, the member that it replaces, and when that
//! one is forgotten (docs/decisions/0049-automatic-steps.md).

use super::{Controller, ControllerEffect, LastHeartbeat};
use crate::automatic::{AutomaticStep, GiveUpReason};
use crate::deployment::DeploymentEntry;
use crate::entry::{ShardChange, TopologyEntry};
use crate::fact::Fact;
use crate::ids::{Epoch, NodeId, Process, ShardId};
use crate::layout;
use crate::placement;
use crate::rules::SafetyRule;
use crate::stored_copy::{HeldData, PersistenceKind, StorageReport};
use crate::time::Time;
use crate::topology::Shard;

/// The copies that must be in sync when a member that still counts is forgotten for a new node, unless shards are meant to have fewer.
const LEFT_MIN: usize = 2;

impl Controller {
    /// Returns what the latest process of a member has said about its storage.
    fn storage_of(&self, node: NodeId) -> Option<StorageReport> {
        let heartbeat = &self.seen.get(&node)?.heartbeat;
        heartbeat.storage.filter(|_| self.topology.is_current(heartbeat.from))
    }

    /// Has all nodes agree on the members without persistence, so that the next controller knows them when they are gone.
    pub(super) fn decide_caches(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let topology = &self.topology;
        let is_cache = |node: &&NodeId| match self.storage_of(**node) {
            Some(storage) => storage.persistence == PersistenceKind::Off,
            None => topology.caches.contains(node),
        };
        let caches = topology.members.keys().filter(is_cache);
        if !caches.clone().eq(&topology.caches) {
            let entry = TopologyEntry::Fact(Fact::Caches(caches.copied().collect()));
            self.propose(now, entry, effects);
        }
    }

    /// Assigns each member without a shard to one. In HA mode there is only one shard.
    pub(super) fn place_newcomers(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let topology = self.topology.clone();
        let arrivals =
            placement::unplaced(&topology).filter_map(|node| Some((node, self.home_of(now, node, effects)?)));
        let arrivals = Vec::from_iter(arrivals);
        // A replica leaves the in-sync set long before it counts as dead.
        let has_left = |node: NodeId| {
            !topology.uncounted.contains(&node)
                && topology.shard_of(node).is_some_and(|(_, shard)| !shard.in_sync.contains_key(&node))
        };
        let is_live =
            |node: NodeId| self.silent_for(now, node) < self.timing.replica_timeout && !has_left(node);
        for (id, node) in layout::place(&topology, self.layout_settings(), &arrivals, is_live) {
            self.change(now, id, &topology.shards[&id], ShardChange::AddReplica(node), effects);
        }
    }

    /// Returns the shard in which a new member belongs, if any: that of its data, or else that of the member which it replaces.
    /// `None` while that is not known.
    fn home_of(
        &mut self,
        now: Time,
        node: NodeId,
        effects: &mut Vec<ControllerEffect>,
    ) -> Option<Option<ShardId>> {
        let (topology, holds) =
            (self.topology.clone(), self.storage_of(node).and_then(|storage| storage.holds));
        let own = match holds {
            Some(HeldData::Shard(id)) => Some(id),
            _ => None,
        };
        if !self.rules.hold(SafetyRule::NewNodesReplace) {
            return Some(placement::shard_at_address(&topology, node));
        }
        if holds? == HeldData::Nothing {
            return Some(topology.replaced_by(node).find_map(|old| topology.shard_of(old)).map(|(id, _)| id));
        }
        if topology.replaced_by(node).next().is_none() {
            return Some(own);
        }
        self.propose(now, TopologyEntry::Fact(Fact::ReplacesNobody(node)), effects);
        None
    }

    /// Removes members that a new node has replaced, or that were silent for `ha-forget-timeout`. Silence alone removes no member of
    /// an in-sync set here (rule 7).
    pub(super) fn forget_members(&mut self, now: Time, effects: &mut Vec<ControllerEffect>) {
        let (topology, me) = (self.topology.clone(), self.me.node);
        for &node in topology.members.keys().filter(|node| **node != me) {
            let silent_for = self.silent_for(now, node);
            let timed_out = self.timing.forget_timeout.is_some_and(|timeout| silent_for > timeout)
                && !topology.counts_as_copy(node)
                && !self.is_being_forgotten();
            // A server that was started as a witness joins again as a new node.
            let is_converted = topology.is_witness(node) && topology.shard_of(node).is_some();
            if is_converted || timed_out {
                self.forget(now, node, !is_converted, effects);
            } else if silent_for > self.timing.replica_timeout
                && let Some(new) = self.replacement(now, node)
            {
                self.forget_replaced(now, node, new, effects);
            }
        }
    }

    /// Forgets a member whose address the node `new` has, once that costs no copy.
    fn forget_replaced(&mut self, now: Time, node: NodeId, new: NodeId, effects: &mut Vec<ControllerEffect>) {
        let topology = self.topology.clone();
        let (mandate, process) = (topology.mandate, self.process_of(node));
        let shard = topology.shard_of(node).map(|(_, shard)| shard);
        let is_led = |shard: &Shard| topology.is_current(shard.primary) && self.is_heard(now, shard.primary);
        let step = match shard {
            _ if !self.rules.hold(SafetyRule::NewNodesReplace) => {
                return self.forget(now, node, false, effects);
            }
            Some(shard) if !is_led(shard) => {
                let Some(reason) = self.reason_to_give_up(now, shard, node, new) else { return };
                AutomaticStep::GiveUp(mandate, process, reason)
            }
            // The number of copies must not drop in between.
            Some(shard) if shard.replicas.contains(&new) && topology.uncounted.contains(&new) => return,
            _ => AutomaticStep::Forget(mandate, process),
        };
        // The planner takes the new node away from a shard that has its copies, so such a shard must not wait for more.
        let wanted = if topology.shards.len() > 1 { self.spare_settings().copies } else { LEFT_MIN };
        self.take_step(now, step, wanted.min(LEFT_MIN), effects);
    }

    /// Returns the reason, if there is one, why a recovery need not wait for a member whose address the node `new` has.
    fn reason_to_give_up(&self, now: Time, shard: &Shard, node: NodeId, new: NodeId) -> Option<GiveUpReason> {
        let (topology, storage) = (&self.topology, self.storage_of(new));
        let has_data =
            |node| self.seen[&node].heartbeat.position.is_some_and(|position| position.epoch > Epoch(0));
        if !self.awaited(now, shard).contains(&node) {
            return None;
        }
        if topology.caches.contains(&node) {
            return Some(GiveUpReason::NothingStored);
        }
        if storage.is_some_and(|storage| storage.is_ephemeral) {
            return Some(GiveUpReason::DiskIsGone);
        }
        let is_empty = topology.shard_of(node).is_some_and(|(id, _)| !topology.has_slots(id));
        // A shard that an operator has made may have keys and no slots.
        if is_empty && topology.shard_count() > 1 {
            return Some(GiveUpReason::NoSlots);
        }
        // A snapshot may lack any number of writes. Nodes that restart together get the time to return in any order.
        let has_stored = |other: &NodeId| {
            let appends =
                self.storage_of(*other).is_some_and(|one| one.persistence == PersistenceKind::AppendOnly);
            self.is_heard(now, self.process_of(*other)) && has_data(*other) && appends
        };
        let survivor = shard.in_sync.keys().copied().find(has_stored);
        survivor.filter(|_| self.silent_for(now, node) > self.timing.replace).map(GiveUpReason::StoredBy)
    }

    /// True if this node is removed, or about to be. If it removed the silent ones too, no member might be left.
    fn is_being_forgotten(&self) -> bool {
        let me = self.me.node;
        let names_me = |effect: &ControllerEffect| matches!(effect, ControllerEffect::Propose(DeploymentEntry::Topology(TopologyEntry::Forget { process, .. })) if process.node == me);
        self.topology.forgotten.contains(&me) || self.proposed.iter().any(|(effect, _)| names_me(effect))
    }

    /// Returns the new node that runs at the address of a silent member, once it has its own place.
    pub(super) fn replacement(&self, now: Time, node: NodeId) -> Option<NodeId> {
        let (topology, silent_for) = (&self.topology, self.silent_for(now, node));
        let member = topology.members.get(&node)?;
        if topology.is_large() && silent_for < self.timing.reachable {
            return None;
        }
        let replaces = |&(&other, seen): &(&NodeId, &LastHeartbeat)| {
            let is_live = now.since(seen.heard) < self.timing.reachable.min(silent_for);
            let has_address =
                other != node && is_live && seen.heartbeat.announcement.peers == member.announcement.peers;
            has_address
                && topology.members.contains_key(&other)
                && (topology.shards.is_empty()
                    || topology.shard_of(other).is_some()
                    || topology.is_witness(other))
                && (topology.replaced_by(other).any(|old| old == node)
                    || !self.rules.hold(SafetyRule::NewNodesReplace))
        };
        self.seen.iter().find(replaces).map(|(other, _)| *other)
    }

    pub(super) fn forget(
        &mut self,
        now: Time,
        node: NodeId,
        spares_copies: bool,
        effects: &mut Vec<ControllerEffect>,
    ) {
        let Some(member) = self.topology.members.get(&node) else { return };
        let process = Process { node, incarnation: member.incarnation };
        let entry = TopologyEntry::Forget { mandate: self.topology.mandate, process, spares_copies };
        self.propose(now, entry, effects);
    }
}
