//! This node's copy of the data: the position that it counts for, and what a primary does while other copies are missing.

use super::{DataOrder, HaNode, NodeEffect};
use crate::agent::AgentInput;
use crate::ids::{Epoch, NodeId, ShardId, ShardPosition};
use crate::rules::SafetyRule;
use crate::stored_copy::{DataWriter, HeldData, LostCopy, PersistenceKind, StorageReport, StoredCopy};
use crate::time::Time;
use crate::topology::{Shard, Topology};
use std::collections::{BTreeMap, BTreeSet};

/// The last orders about missing copies.
#[derive(Debug, Default)]
pub(super) struct MissingCopies {
    /// The number of the order that makes replies wait for the file, while this node is the only copy.
    only_copy: Option<u64>,
    absent: BTreeSet<NodeId>,
    absent_ordered: Time,
}

/// The facts from which a node judges whether its data exist elsewhere.
#[derive(Debug, Default)]
pub(super) struct DataGuard {
    /// The last position that the data threads have reported. They report none during a full sync.
    position: Option<ShardPosition>,
    /// The number of recoveries that each shard had had when this node last counted as its copy. Those have waited for this node.
    recoveries: BTreeMap<ShardId, u64>,
    sets_aside: bool,
    /// True if the shard has got slots since this node was last in sync.
    lacks_slots: bool,
}

impl HaNode {
    /// Sets this node's persistence, and whether its orchestrator says that the disk of a node ends with that node.
    pub fn set_storage(&mut self, persistence: PersistenceKind, is_ephemeral: bool) {
        self.storage = Some(StorageReport { persistence, is_ephemeral, holds: None });
    }

    /// Passes the places of the shard's other running nodes in the queue for automatic snapshots to `exchange`, each with true if that
    /// node wins a tie. Its result is this node's place.
    pub fn exchange_snapshot_turns(&mut self, exchange: impl FnOnce(Vec<(u64, bool)>) -> u64) {
        let own = self.me().node;
        let is_up = |node: &&NodeId| {
            **node != own
                && self.heard.get(node).is_some_and(|heard| self.ticked.since(heard.at) <= self.timing.lease)
        };
        let others =
            self.topology.shard_of(own).into_iter().flat_map(|(_, shard)| &shard.replicas).filter(is_up);
        let turn = exchange(
            others.map(|node| (self.snapshot_turns.get(node).copied().unwrap_or(0), *node < own)).collect(),
        );
        self.snapshot_turns.insert(own, turn);
    }

    /// Returns the data that this node has; `None` while they load.
    pub(super) fn held_data(&self) -> Option<HeldData> {
        Some(match self.held {
            _ if self.lost.is_some() => HeldData::Other,
            _ if self.reported? == ShardPosition::default() => HeldData::Nothing,
            Some(shard) => HeldData::Shard(shard),
            None => HeldData::Other,
        })
    }

    /// True if this node is a replica that has yet to get its shard's data, or those of its new slots, so that it must not answer reads.
    #[must_use]
    pub fn awaits_first_sync(&self) -> bool {
        let has_none = self.is_of_other_shard(self.held)
            || self.guard.position.unwrap_or_default() == ShardPosition::default();
        (has_none || self.guard.lacks_slots) && !self.is_in_sync()
    }

    fn is_in_sync(&self) -> bool {
        self.topology.shard_of(self.me().node).is_some_and(|(_, shard)| shard.is_in_sync(self.me()))
    }

    /// Notes whether this node's shard has got slots since `before` without waiting for this node.
    pub(super) fn note_new_slots(&mut self, before: &Topology) {
        let (topology, own) = (&self.topology, self.topology.shard_of(self.me().node).map(|(id, _)| id));
        let slots = topology.slots.iter().filter(|range| Some(range.shard) == own);
        let mut slots = slots.flat_map(|range| range.first..=range.last);
        // At a start `before` has no slots, so all count as new: the node's files may be older than any move.
        let has_changed = before.slots != topology.slots && topology.shards.len() > 1;
        self.guard.lacks_slots = !self.is_in_sync()
            && (self.guard.lacks_slots || (has_changed && slots.any(|slot| before.owner_of(slot) != own)));
    }

    /// Tells the data threads whether to set the files aside if they are replaced.
    fn guard_data(&mut self, effects: &mut Vec<NodeEffect>) {
        let (topology, me) = (&self.topology, self.me().node);
        let own = topology.shard_of(me).filter(|_| !topology.uncounted.contains(&me));
        self.guard.recoveries.extend(own.map(|(id, shard)| (id, shard.recoveries)));
        self.guard.position = self.reported.or(self.guard.position);
        let only = topology.shards.keys().next().filter(|_| topology.shard_count() == 1);
        let Some((id, shard)) =
            self.held.or(only.copied()).and_then(|id| Some((id, topology.shards.get(&id)?)))
        else {
            return;
        };
        let known = self.guard.recoveries.get(&id).copied();
        // Without a recovery, each primary has had all acknowledged writes of the one before.
        let has_all = shard.recoveries == known.unwrap_or(0)
            && if topology.has_slots(id) { topology.is_current(shard.primary) } else { known.is_some() };
        let is_elsewhere = has_all || own.is_some_and(|(own, _)| own == id);
        let has_data = self.guard.position.is_some_and(|position| position.epoch > Epoch(0));
        let sets_aside = has_data && !is_elsewhere && self.rules.hold(SafetyRule::SetAside);
        if std::mem::replace(&mut self.guard.sets_aside, sets_aside) != sets_aside {
            self.order(DataOrder::SetAside(sets_aside), effects);
        }
    }

    /// Returns the silent members without which a shard cannot get a primary. Empty if this node does not get their heartbeats.
    #[must_use]
    pub fn missing_members(&self, now: Time, shard: &Shard) -> Vec<NodeId> {
        let me = self.me().node;
        let hears =
            !self.topology.is_large() || self.standing.voters.contains(&me) || shard.replicas.contains(&me);
        if hears { self.controller.missing_members(now, shard) } else { Vec::new() }
    }

    /// Sets whether this node lacks its copy because its files are damaged.
    pub fn set_lost(&mut self, lost: Option<LostCopy>) {
        self.lost = lost;
    }

    /// True if it is known that no other node can have a copy of this node's data.
    #[must_use]
    pub fn has_no_other_copy(&self) -> bool {
        let me = self.me();
        match self.topology.shard_of(me.node) {
            _ if !self.topology.is_current(me) => self.is_alone() && !self.discovery.only_joins,
            Some((_, shard)) => {
                shard.replicas.iter().all(|node| *node == me.node || self.controller.has_lost_copy(*node))
            }
            None => self.topology.shards.is_empty(),
        }
    }

    /// Tells the agent the position that the data count for, and empties a first primary that has data of another shard.
    pub(super) fn accept_data_position(&mut self, effects: &mut Vec<NodeEffect>) {
        if self.emptying.take_if(|order| self.done >= *order).is_some() {
            self.told.log_has_begun();
        }
        self.guard_data(effects);
        // A process is sure of its shard only once it sees itself as a member.
        let is_known = self.emptying.is_none() && self.topology.is_current(self.me());
        let mut position = self.reported.filter(|_| is_known).and_then(|reported| self.counted(reported));
        let leads =
            self.topology.shard_of(self.me().node).is_some_and(|(_, shard)| shard.primary == self.me());
        if leads && position.is_some() && self.is_of_other_shard(self.held) {
            self.empty(effects);
            position = None;
        }
        if position != self.position {
            self.position = position;
            self.agent_input(AgentInput::Position(position));
        }
    }

    /// Returns the rank of the data in this node's shard: a position counts only in the history that it belongs to. Data of
    /// another deployment rank above none and below all of this one's.
    fn counted(&self, reported: ShardPosition) -> Option<ShardPosition> {
        let me = self.me().node;
        if self.is_of_other_shard(self.held) {
            return self.topology.shard_of(me).map(|_| ShardPosition::default());
        }
        let is_foreign = |shard: &Shard| match self.writer {
            DataWriter::Own => false,
            DataWriter::Unknown => reported.epoch > shard.epoch,
            DataWriter::Other => true,
        };
        let epoch =
            if self.topology.shard_for(me).is_some_and(is_foreign) { Epoch(0) } else { reported.epoch };
        Some(ShardPosition { epoch, ..reported })
    }

    /// Orders the data threads to start with an empty data set.
    pub(super) fn empty(&mut self, effects: &mut Vec<NodeEffect>) {
        self.emptying = Some(self.order(DataOrder::Empty, effects));
    }

    /// True if data of `shard` is of no use in this node's shard. With several shards, an unassigned node could be
    /// given any of them.
    fn is_of_other_shard(&self, shard: Option<ShardId>) -> bool {
        let Some(shard) = shard else { return false };
        match self.topology.shard_of(self.me().node) {
            Some((own_shard, _)) => own_shard != shard,
            None => self.topology.shard_count() != 1 || self.topology.shards.len() > 1,
        }
    }

    /// Returns the stored facts, while a recovery can use them.
    pub(super) fn stored_for_recovery(&self) -> Option<StoredCopy> {
        let me = self.me().node;
        let (_, shard) = self.topology.shard_of(me).filter(|_| self.position.is_some())?;
        self.stored.as_deref().filter(|stored| stored.applies_to(me, shard)).cloned()
    }

    pub(super) fn led_shard(&self) -> Option<&Shard> {
        self.agent.leads().and(self.topology.shard_of(self.me().node)).map(|(_, shard)| shard)
    }

    /// Makes replies wait for the file while this primary is the only copy. Returns true until that is in effect.
    pub(super) fn awaits_file(&mut self, effects: &mut Vec<NodeEffect>) -> bool {
        let is_only_copy = self.led_shard().is_some_and(|shard| shard.in_sync.len() == 1);
        if is_only_copy != self.missing.only_copy.is_some() {
            let order = self.order(DataOrder::OnlyCopy(is_only_copy), effects);
            self.missing.only_copy = is_only_copy.then_some(order);
        }
        self.missing.only_copy.is_some_and(|order| self.done < order)
    }

    /// Has a primary store how much its absent replicas can have. The order is repeated, because a replica gets no bound
    /// while its connection is open.
    pub(super) fn bound_absent_replicas(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let Some(shard) = self.led_shard() else { return self.missing.absent.clear() };
        let is_absent = |node: &NodeId| {
            !shard.in_sync.contains_key(node) && self.controller.silent_for(now, *node) > self.timing.lease
        };
        let absent: BTreeSet<NodeId> = shard.replicas.iter().copied().filter(is_absent).collect();
        let is_due = !absent.is_empty() && now.since(self.missing.absent_ordered) > self.timing.retry;
        if is_due || absent != self.missing.absent {
            self.order(DataOrder::BoundAbsent(absent.clone()), effects);
            (self.missing.absent, self.missing.absent_ordered) = (absent, now);
        }
    }
}
