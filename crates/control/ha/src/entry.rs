//! The entries of the replicated log, and what each does when it is applied. An entry is resolved then and not when it is
//! proposed: it says under which mandate, epoch and version it was decided, and is void if they have moved.

use crate::event::{FailoverCause, LeaveReason};
use crate::fact::Fact;
use crate::ids::{Epoch, Mandate, NodeId, Process, SetVersion, ShardId};
use crate::rules::{SafetyRule, SafetyRules};
use crate::steps::{AutomaticStep, SlotMove};
use crate::topology::{
    Announcement, ControlFormat, MandateHolder, SHARDS, Shard, SlotAssignment, Topology, TopologyMember,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An entry of the Raft log: one change to the topology.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopologyEntry {
    /// A new controller takes office. What earlier ones decided and is not applied yet is void from here on.
    Mandate {
        /// The new controller and its tenure.
        holder: MandateHolder,
    },
    /// Registers a process and its addresses. Rule 6: its previous incarnation leaves the in-sync set.
    Announce {
        /// The process.
        process: Process,
        /// The node's addresses, zone and priority.
        announcement: Announcement,
    },
    /// A shard begins.
    CreateShard {
        /// The mandate under which this was decided.
        mandate: Mandate,
        /// Its number.
        shard: ShardId,
        /// Its first primary, in epoch 1.
        primary: Process,
        /// The nodes that are to hold copies.
        replicas: BTreeSet<NodeId>,
        /// Its slots.
        slots: Vec<(u16, u16)>,
    },
    /// A shard changes.
    Change {
        /// The mandate under which this was decided.
        mandate: Mandate,
        /// The shard to change.
        shard: ShardId,
        /// The epoch in which it was decided.
        epoch: Epoch,
        /// The change.
        change: ShardChange,
    },
    /// A node is no longer a member. Its id is never used again.
    Forget {
        /// The mandate under which this was decided.
        mandate: Mandate,
        /// The process; void if the node has another by now.
        process: Process,
        /// Void also while the node is in an in-sync set: it was only silent for long, and leaves the set by rule 7 first.
        spares_copies: bool,
    },
    /// A deployment-wide setting; nothing: back to the default.
    Set {
        /// Its name.
        name: String,
        /// Its value.
        value: Option<String>,
    },
    /// An ACL user; nothing: removed.
    User {
        /// Its name.
        name: String,
        /// Its rules.
        rules: Option<String>,
    },
    /// Slots get another owner. Void unless all of them have the same one now as when it was decided.
    MoveSlots {
        /// First and last slot of each range.
        ranges: Vec<(u16, u16)>,
        /// The current owner; `None` if unassigned.
        from: Option<ShardId>,
        /// The new owner; `None` unassigns the slots.
        to: Option<ShardId>,
        /// Void if one of these shards has had another primary since.
        epochs: Vec<(ShardId, Epoch)>,
    },
    /// Moves a node to another shard or a new one. The node starts a new incarnation without data.
    Resettle {
        /// The process that asks for it.
        process: Process,
        /// The shard whose copy it is to hold; the next number that is free: it leads a new one, without slots.
        shard: ShardId,
    },
    /// One further fact changes.
    Fact(Fact),
    /// A step that no operator has asked for. Void if it would cost a copy or stop writes.
    Automatic {
        /// The step.
        step: AutomaticStep,
        /// The number of copies that a shard should have.
        copies: usize,
    },
    /// An operator moves slots, and they are to stay although the cluster evens its slots out.
    PinnedMove(SlotMove),
    /// A change of an ACL user. Void unless the user is still the one that it was made of.
    EditUser {
        /// The user's name.
        name: String,
        /// The agreed rules before, if there were any.
        former: Option<String>,
        /// The new rules.
        rules: String,
    },
}

/// A change to one shard that a Raft entry carries, such as a new primary or a change of its in-sync set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardChange {
    /// Rule 5: a member of the in-sync set leads from now on, in the next epoch.
    Promote {
        /// The new primary.
        candidate: Process,
        /// True if the old primary leaves the in-sync set, because it is dead or about to stop.
        old_leaves: bool,
        /// The reason for the failover.
        cause: FailoverCause,
    },
    /// Rule 6: every member of the in-sync set has restarted; the best recovered copy leads and is the set.
    Recover {
        /// The new primary.
        candidate: Process,
    },
    /// Rule 4: a follower that the primary offered enters the in-sync set.
    Grow {
        /// The version under which it was offered.
        version: SetVersion,
        /// The joining replica.
        member: Process,
    },
    /// Rule 4: a member leaves the in-sync set.
    Shrink {
        /// The version the decision saw.
        version: SetVersion,
        /// The leaving replica.
        member: Process,
        /// The reason for the removal.
        why: LeaveReason,
    },
    /// A node is to hold a copy.
    AddReplica(NodeId),
    /// A range of slots gets this owner.
    TakeSlots {
        /// First slot.
        first: u16,
        /// Last slot, included.
        last: u16,
    },
}

/// The part of the topology that an applied entry changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopologyChange {
    /// The mandate.
    Mandate,
    /// A member's process or addresses; the shards whose in-sync set it left by that.
    Member(Vec<ShardId>),
    /// The shard has a new primary and epoch.
    Primary(ShardId),
    /// The in-sync set of the shard.
    Set(ShardId),
    /// The replicas or slots of the shard.
    Shard(ShardId),
    /// A member is gone.
    Forgotten,
    /// A setting, a user or a `Fact`.
    Settings,
    /// Owners of slots.
    Slots,
}

/// The reason why an applied entry changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum VoidReason {
    /// Another controller has taken office.
    #[error("decided under an older mandate")]
    OldMandate,
    /// The shard has another primary.
    #[error("decided in an older epoch")]
    OldEpoch,
    /// The in-sync set has changed.
    #[error("decided for an older in-sync set")]
    OldVersion,
    /// The node has a newer process.
    #[error("the process is not the node's latest")]
    OldProcess,
    /// There is no such member or shard.
    #[error("not a member")]
    Unknown,
    /// The node was removed; ids are not used again.
    #[error("the node was forgotten")]
    Forgotten,
    /// A candidate must be in the in-sync set.
    #[error("not in the in-sync set")]
    NotInSync,
    /// The set may not get smaller.
    #[error("the in-sync set is at its minimum")]
    AtMinimum,
    /// A member of the set still has what was acknowledged.
    #[error("a member of the in-sync set has not restarted")]
    StillAlive,
    /// The node is in an in-sync set, so acknowledged writes depend on it.
    #[error("it is in the in-sync set")]
    InSync,
    /// The node is a primary, and another node could take over.
    #[error("it is the primary")]
    IsPrimary,
    /// The topology is already in the requested state.
    #[error("nothing to change")]
    NoChange,
    /// A slot has another owner than it had when this was decided.
    #[error("a slot has another owner")]
    OtherOwner,
    /// The shard would be left without a copy, and it has slots.
    #[error("it is the last copy of a shard that has slots")]
    LastCopy,
    /// An automatic step would leave slots with too few copies.
    #[error("it would leave slots with too few copies")]
    CostsCopy,
    /// An automatic step would stop writes, or leave no node to fail over to.
    #[error("it would stop writes")]
    StopsWrites,
    /// An automatic step would move what an operator has placed.
    #[error("an operator has placed it")]
    Pinned,
    /// Another change of the user came first.
    #[error("the user has changed meanwhile")]
    UserChanged,
}

impl Topology {
    /// Applies one committed entry. Every node applies the same entries in the same order and reaches the same
    /// topology.
    ///
    /// # Errors
    /// Returns why the entry is void; then nothing has changed.
    pub fn apply(&mut self, entry: &TopologyEntry, rules: SafetyRules) -> Result<TopologyChange, VoidReason> {
        // Debug builds only: an entry that ended the process would end every node, at every start.
        let before = cfg!(debug_assertions).then(|| self.clone());
        let outcome = self.resolve(entry, rules);
        if let Some(before) = before {
            debug_assert!(
                outcome.is_ok() || *self == before,
                "a void entry has changed something: {entry:?}"
            );
            debug_assert_eq!(self.violation().or(self.regression(&before)), None, "after {entry:?}");
        }
        outcome
    }

    fn edit_user(
        &mut self,
        name: &str,
        former: Option<&String>,
        rules: &str,
    ) -> Result<TopologyChange, VoidReason> {
        if self.users.get(name) != former {
            return Err(VoidReason::UserChanged);
        }
        self.users.insert(name.into(), rules.into());
        Ok(TopologyChange::Settings)
    }

    pub(crate) fn resolve(
        &mut self,
        entry: &TopologyEntry,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        match entry {
            TopologyEntry::Mandate { holder } => {
                (self.mandate, self.controller) = (self.mandate.next(), Some(*holder));
                Ok(TopologyChange::Mandate)
            }
            TopologyEntry::Announce { process, announcement } => self.announce(*process, announcement, rules),
            TopologyEntry::CreateShard { mandate, shard, primary, replicas, slots } => {
                self.check_mandate(*mandate, rules)?;
                self.create_shard(*shard, *primary, replicas, slots)
            }
            TopologyEntry::Change { mandate, shard, epoch, change } => {
                self.check_mandate(*mandate, rules)?;
                let id = *shard;
                let shard = self.shards.get(&id).ok_or(VoidReason::Unknown)?;
                if shard.epoch != *epoch {
                    return Err(VoidReason::OldEpoch);
                }
                self.change(id, change, rules)
            }
            TopologyEntry::Forget { mandate, process, spares_copies } => {
                self.check_mandate(*mandate, rules)?;
                if *spares_copies && self.counts_as_copy(process.node) {
                    return Err(VoidReason::InSync);
                }
                self.forget(*process)
            }
            // Slots are dealt out by it.
            TopologyEntry::Set { name, .. } if name == SHARDS && !self.shards.is_empty() => {
                Err(VoidReason::NoChange)
            }
            TopologyEntry::Fact(fact) => self.set_fact(fact).map(|()| TopologyChange::Settings),
            TopologyEntry::Set { name, value } => {
                // Before format 4 every value has released them, and all nodes must apply an entry alike.
                if value.as_deref() == Some("yes") || self.format < ControlFormat::V4 {
                    self.pins.release_for(name);
                }
                set_or_remove(&mut self.settings, name.clone(), value.clone());
                Ok(TopologyChange::Settings)
            }
            TopologyEntry::User { name, rules } => {
                set_or_remove(&mut self.users, name.clone(), rules.clone());
                Ok(TopologyChange::Settings)
            }
            TopologyEntry::EditUser { name, former, rules } => self.edit_user(name, former.as_ref(), rules),
            TopologyEntry::MoveSlots { ranges, from, to, epochs } => {
                self.move_slots(ranges, (*from, *to), epochs, rules)?;
                ranges.iter().for_each(|range| self.pins.release_slots(*range));
                Ok(TopologyChange::Slots)
            }
            TopologyEntry::PinnedMove(SlotMove { slots, from, to }) => {
                self.move_slots(&[*slots], (Some(from.0), Some(to.0)), &[*from, *to], rules)?;
                self.pins.pin_slots(*slots, from.0, to.0);
                Ok(TopologyChange::Slots)
            }
            TopologyEntry::Resettle { process, shard } => self.resettle(*process, *shard, rules),
            TopologyEntry::Automatic { step, copies } => self.take_step(step, *copies, rules),
        }
    }

    fn set_fact(&mut self, fact: &Fact) -> Result<(), VoidReason> {
        match fact.clone() {
            Fact::Nothing => {}
            Fact::FileUsers(names) => self.file_users = names,
            Fact::KeptShards(count) => self.kept_shards = count,
            Fact::Caches(nodes) => self.caches = nodes,
            Fact::PasswordGrace(digest, Some(until)) => drop(self.password_graces.insert(digest, until)),
            Fact::PasswordGrace(digest, None) => drop(self.password_graces.remove(&digest)),
            Fact::ReplacesNobody(node) => self.replacements.retain(|_, new| *new != node),
            Fact::ChosenPrimary(node) | Fact::ChosenReplica(node) if self.shard_of(node).is_none() => {
                return Err(VoidReason::Unknown);
            }
            Fact::ChosenPrimary(node) => _ = self.pins.primaries.insert(node),
            Fact::ChosenReplica(node) => _ = self.pins.replicas.insert(node),
            Fact::WrongClocks(nodes) => self.wrong_clocks = nodes,
            Fact::Format(format) if format <= self.format => return Err(VoidReason::NoChange),
            Fact::Format(format) => self.format = format,
            Fact::AddKey(node, key) => _ = self.keys.insert((node, key)),
            Fact::RemoveKey(node, key) => _ = self.keys.remove(&(node, key)),
            Fact::SharedKey(key) => self.shared_key = key,
            Fact::Hostname(node, name) => set_or_remove(&mut self.hostnames, node, name),
            Fact::Departure(node, why) => set_or_remove(&mut self.departures, node, why),
            Fact::SearchIndexes(new) if new.version <= self.search_indexes.version => {
                return Err(VoidReason::OldVersion);
            }
            Fact::SearchIndexes(new) => self.search_indexes = new,
            Fact::FollowRepeated(at) => self.follow_repeated = Some(at),
        }
        Ok(())
    }

    fn check_mandate(&self, mandate: Mandate, rules: SafetyRules) -> Result<(), VoidReason> {
        if mandate != self.mandate && rules.hold(SafetyRule::Mandate) {
            return Err(VoidReason::OldMandate);
        }
        Ok(())
    }

    fn announce(
        &mut self,
        process: Process,
        announcement: &Announcement,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        if self.forgotten.contains(&process.node) {
            return Err(VoidReason::Forgotten);
        }
        let before = self.members.get(&process.node);
        match before {
            Some(member) if member.incarnation > process.incarnation => return Err(VoidReason::OldProcess),
            Some(member)
                if member.incarnation == process.incarnation && member.announcement == *announcement =>
            {
                return Err(VoidReason::NoChange);
            }
            _ => {}
        }
        self.note_address(process.node, &announcement.peers);
        let member = TopologyMember { incarnation: process.incarnation, announcement: announcement.clone() };
        self.members.insert(process.node, member);
        Ok(TopologyChange::Member(self.leave_sets(process, rules)))
    }

    /// Rule 6: removes a restarted process from the in-sync sets before anything else is decided. If no primary has all
    /// data, the old incarnation stays listed, so that the set does not shrink to the node that restarted last.
    fn leave_sets(&mut self, process: Process, rules: SafetyRules) -> Vec<ShardId> {
        let mut left = Vec::new();
        let members = &self.members;
        let is_current = |process: Process| {
            members.get(&process.node).is_some_and(|member| member.incarnation == process.incarnation)
        };
        for (&id, shard) in &mut self.shards {
            let Some(incarnation) = shard.in_sync.get_mut(&process.node) else { continue };
            if *incarnation == process.incarnation {
                continue;
            }
            if !rules.hold(SafetyRule::Incarnations) {
                *incarnation = process.incarnation;
                if shard.primary.node == process.node {
                    shard.primary = process;
                }
                continue;
            }
            let primary = shard.primary;
            if primary.node != process.node && shard.is_in_sync(primary) && is_current(primary) {
                shard.in_sync.remove(&process.node);
                shard.version = shard.version.next();
                left.push(id);
            }
        }
        left
    }

    fn create_shard(
        &mut self,
        id: ShardId,
        primary: Process,
        replicas: &BTreeSet<NodeId>,
        slots: &[(u16, u16)],
    ) -> Result<TopologyChange, VoidReason> {
        if self.shards.contains_key(&id) {
            return Err(VoidReason::NoChange);
        }
        if !self.is_current(primary) {
            return Err(VoidReason::OldProcess);
        }
        // A node holds one copy.
        if self.shard_of(primary.node).is_some() {
            return Err(VoidReason::NoChange);
        }
        // Who was forgotten since it was decided holds no copy.
        let is_member = |node: &&NodeId| self.members.contains_key(node) && self.shard_of(**node).is_none();
        let mut replicas: BTreeSet<NodeId> = replicas.iter().filter(is_member).copied().collect();
        replicas.insert(primary.node);
        let shard = Shard {
            epoch: Epoch(1),
            version: SetVersion(1),
            primary,
            in_sync: [(primary.node, primary.incarnation)].into(),
            replicas,
            cause: FailoverCause::First,
            recoveries: 0,
        };
        self.shards.insert(id, shard);
        for &(first, last) in slots {
            self.take_slots(SlotAssignment { first, last, shard: id });
        }
        Ok(TopologyChange::Primary(id))
    }

    fn change(
        &mut self,
        id: ShardId,
        change: &ShardChange,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        match change {
            ShardChange::Promote { candidate, old_leaves, cause } => {
                self.promote(id, *candidate, *old_leaves, *cause, rules)
            }
            ShardChange::Recover { candidate } => self.recover(id, *candidate),
            ShardChange::Grow { version, member } => self.grow(id, *version, *member),
            ShardChange::Shrink { version, member, .. } => self.shrink(id, *version, *member, rules),
            ShardChange::AddReplica(node) => {
                if !self.members.contains_key(node) {
                    return Err(VoidReason::Unknown);
                }
                if self.shard_of(*node).is_some() {
                    return Err(VoidReason::NoChange);
                }
                self.add_replica(id, *node, rules);
                Ok(TopologyChange::Shard(id))
            }
            ShardChange::TakeSlots { first, last } => {
                self.take_slots(SlotAssignment { first: *first, last: *last, shard: id });
                Ok(TopologyChange::Shard(id))
            }
        }
    }

    pub(crate) fn shard_mut(&mut self, id: ShardId) -> &mut Shard {
        self.shards.get_mut(&id).expect("the caller has looked it up")
    }

    /// Promotes the candidate. Void unless the chosen incarnation is still in the in-sync set (rule 5).
    fn promote(
        &mut self,
        id: ShardId,
        candidate: Process,
        old_leaves: bool,
        cause: FailoverCause,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        if !self.is_current(candidate) {
            return Err(VoidReason::OldProcess);
        }
        let shard = &self.shards[&id];
        if shard.primary == candidate {
            return Err(VoidReason::IsPrimary);
        }
        if !shard.is_in_sync(candidate) && rules.hold(SafetyRule::PromoteInSync) {
            return Err(VoidReason::NotInSync);
        }
        let old = shard.primary;
        let mut stay: Vec<Process> = self.current_in_sync(shard).collect();
        // Rule 7 binds here too: who has everything is not given up for nothing, it may come back.
        let may_leave = stay.len() > 1 + self.min_replicas(shard);
        stay.retain(|process| !(old_leaves && may_leave && *process == old));
        if !stay.contains(&candidate) {
            stay.push(candidate);
        }
        self.lead(id, candidate, stay, cause);
        Ok(TopologyChange::Primary(id))
    }

    /// Makes a recovered copy the primary. Void until all members of the in-sync set have restarted, since only they
    /// have all acknowledged writes (rule 6).
    fn recover(&mut self, id: ShardId, candidate: Process) -> Result<TopologyChange, VoidReason> {
        let shard = &self.shards[&id];
        if self.current_in_sync(shard).next().is_some() {
            return Err(VoidReason::StillAlive);
        }
        if !self.is_current(candidate) {
            return Err(VoidReason::OldProcess);
        }
        if !shard.replicas.contains(&candidate.node) {
            return Err(VoidReason::Unknown);
        }
        self.lead(id, candidate, vec![candidate], FailoverCause::AllRestarted);
        self.shard_mut(id).recoveries += 1;
        Ok(TopologyChange::Primary(id))
    }

    fn lead(&mut self, id: ShardId, primary: Process, in_sync: Vec<Process>, cause: FailoverCause) {
        let shard = self.shard_mut(id);
        shard.epoch = shard.epoch.next();
        shard.version = shard.version.next();
        shard.primary = primary;
        shard.in_sync = in_sync.into_iter().map(|process| (process.node, process.incarnation)).collect();
        shard.cause = cause;
        let others = &self.shards[&id].replicas;
        self.pins.primaries.retain(|node| *node == primary.node || !others.contains(node));
        self.count_as_copy(id, primary.node);
    }

    /// Adds a replica to the in-sync set (rule 4). `version` is that of the primary's offer; the primary treats the
    /// replica as a member until it sees another version.
    fn grow(
        &mut self,
        id: ShardId,
        version: SetVersion,
        member: Process,
    ) -> Result<TopologyChange, VoidReason> {
        if !self.is_current(member) {
            return Err(VoidReason::OldProcess);
        }
        let shard = self.shard_mut(id);
        if shard.version != version {
            return Err(VoidReason::OldVersion);
        }
        if !shard.replicas.contains(&member.node) {
            return Err(VoidReason::Unknown);
        }
        if shard.in_sync.insert(member.node, member.incarnation) == Some(member.incarnation) {
            return Err(VoidReason::NoChange);
        }
        shard.version = shard.version.next();
        self.count_as_copy(id, member.node);
        Ok(TopologyChange::Set(id))
    }

    /// Removes a member from the in-sync set (rule 4), but not below the minimum (rule 7): writes wait rather than rest
    /// on too few copies.
    fn shrink(
        &mut self,
        id: ShardId,
        version: SetVersion,
        member: Process,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        let minimum = 1 + self.min_replicas(&self.shards[&id]);
        let shard = self.shard_mut(id);
        if shard.version != version {
            return Err(VoidReason::OldVersion);
        }
        if shard.primary.node == member.node {
            return Err(VoidReason::IsPrimary);
        }
        if !shard.is_in_sync(member) {
            return Err(VoidReason::NotInSync);
        }
        if shard.in_sync.len() <= minimum && rules.hold(SafetyRule::MinReplicas) {
            return Err(VoidReason::AtMinimum);
        }
        shard.in_sync.remove(&member.node);
        shard.version = shard.version.next();
        Ok(TopologyChange::Set(id))
    }

    /// Removes a node. A primary is removed only if it is alone in the in-sync set; otherwise another must be promoted
    /// first.
    fn forget(&mut self, process: Process) -> Result<TopologyChange, VoidReason> {
        if !self.is_current(process) {
            return Err(VoidReason::OldProcess);
        }
        let leads = |shard: &Shard| {
            shard.primary == process && self.current_in_sync(shard).any(|other| other.node != process.node)
        };
        if self.shards.values().any(leads) {
            return Err(VoidReason::IsPrimary);
        }
        self.remove_member(process.node);
        Ok(TopologyChange::Forgotten)
    }

    fn move_slots(
        &mut self,
        ranges: &[(u16, u16)],
        (from, to): (Option<ShardId>, Option<ShardId>),
        epochs: &[(ShardId, Epoch)],
        rules: SafetyRules,
    ) -> Result<(), VoidReason> {
        let is_current = |(id, epoch): &(ShardId, Epoch)| {
            self.shards.get(id).is_some_and(|shard| shard.epoch == *epoch && !shard.replicas.is_empty())
        };
        let keeps_keys = epochs.is_empty() || to.is_none_or(|to| self.keeps_imports(to));
        if !(epochs.iter().all(is_current) && keeps_keys) && rules.hold(SafetyRule::MoveInEpochs) {
            return Err(VoidReason::OldEpoch);
        }
        if to.is_some_and(|to| !self.shards.contains_key(&to)) {
            return Err(VoidReason::Unknown);
        }
        let slots = ranges.iter().flat_map(|&(first, last)| first..=last);
        if from == to || !slots.clone().all(|slot| self.owner_of(slot) == from) {
            return Err(VoidReason::OtherOwner);
        }
        for &(first, last) in ranges {
            self.cut_slots(first, last);
            if let Some(shard) = to {
                self.take_slots(SlotAssignment { first, last, shard });
            }
        }
        Ok(())
    }

    /// Moves a node to another shard under a new incarnation, so that its earlier positions do not count there.
    fn resettle(
        &mut self,
        process: Process,
        to: ShardId,
        rules: SafetyRules,
    ) -> Result<TopologyChange, VoidReason> {
        if !self.is_current(process) {
            return Err(VoidReason::OldProcess);
        }
        let is_new = to == self.next_shard();
        // Those that slots are dealt to come first.
        if is_new && (self.shards.len() as u64) < self.shard_count() {
            return Err(VoidReason::Unknown);
        }
        if !is_new && self.shards.get(&to).is_none_or(|shard| shard.replicas.is_empty()) {
            return Err(VoidReason::Unknown);
        }
        if let Some((old, shard)) = self.shard_of(process.node) {
            if old == to {
                return Err(VoidReason::NoChange);
            }
            let is_last = shard.replicas.len() == 1;
            if shard.primary.node == process.node && !is_last {
                return Err(VoidReason::IsPrimary);
            }
            if is_last && self.has_slots(old) {
                return Err(VoidReason::LastCopy);
            }
        }
        self.remove_replica(process.node);
        // In a cluster that is made by hand every replica was placed so, and as in Redis it may still move.
        if self.format >= ControlFormat::V3 && self.shard_count() != 0 {
            self.pins.replicas.insert(process.node);
        }
        let next = Process { incarnation: process.incarnation.next(), ..process };
        if let Some(member) = self.members.get_mut(&process.node) {
            member.incarnation = next.incarnation;
        }
        if is_new {
            return self.create_shard(to, next, &BTreeSet::new(), &[]);
        }
        self.add_replica(to, process.node, rules);
        Ok(TopologyChange::Member(vec![to]))
    }

    /// Gives a range to a shard, cutting it out of the others'.
    fn take_slots(&mut self, range: SlotAssignment) {
        self.cut_slots(range.first, range.last);
        let at = self.slots.partition_point(|other| other.first < range.first);
        self.slots.insert(at, range);
    }

    /// Removes a range of slots from its owners.
    fn cut_slots(&mut self, first: u16, last: u16) {
        let mut slots = Vec::with_capacity(self.slots.len() + 2);
        for old in &self.slots {
            if old.first < first {
                slots.push(SlotAssignment { last: old.last.min(first - 1), ..*old });
            }
            if old.last > last {
                slots.push(SlotAssignment { first: old.first.max(last + 1), ..*old });
            }
        }
        self.slots = slots;
    }
}

fn set_or_remove<K: Ord, V>(map: &mut std::collections::BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

#[cfg(test)]
mod tests;
