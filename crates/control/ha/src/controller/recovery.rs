//! Rule 6: the choice of a primary for a shard whose in-sync set has no running member that could lead
//! (docs/decisions/0042-copies.md).
//!
//! The recovery waits for every member that may hold an acknowledged write which no present node has. Then the best copy
//! leads. Each position counts only as far as it belongs to the shard's present history.

use super::{Controller, ControllerEffect, LastHeartbeat};
use crate::entry::ShardChange;
use crate::event::{FailoverBlocker, FailoverCause, HaEvent};
use crate::ids::{Epoch, NodeId, Process, ShardId, ShardPosition};
use crate::message::Heartbeat;
use crate::ranking::{FailoverCandidate, best};
use crate::rules::SafetyRule;
use crate::stored_copy::{LostCopy, StoredCopy};
use crate::time::Time;
use crate::topology::Shard;

impl Controller {
    /// Takes the next step for a shard whose primary has failed and has no successor.
    pub(super) fn recover(
        &mut self,
        now: Time,
        id: ShardId,
        shard: &Shard,
        effects: &mut Vec<ControllerEffect>,
    ) {
        let has_restarted = self.topology.members.contains_key(&shard.primary.node)
            && !self.topology.is_current(shard.primary);
        let change = match self.recovery_step(now, shard) {
            Ok(_) if !has_restarted && !self.leases_are_over(now, id, shard) => return,
            Ok(change) => change,
            Err(why) => return self.note(now, HaEvent::NoCandidate { shard: id, why }, effects),
        };
        if !self.change(now, id, shard, change.clone(), effects) || matches!(change, ShardChange::Grow { .. })
        {
            return;
        }
        self.moving.insert(id, (shard.epoch, now));
        if let ShardChange::Recover { candidate } = change
            && self.complete_position(now, shard).is_none()
        {
            let from = self.candidate(candidate).and_then(|candidate| candidate.position).unwrap_or_default();
            let has_all = |copy: FailoverCandidate| {
                self.has_kept_running(copy.process, shard)
                    && copy.position.is_some_and(|position| position <= self.counted(candidate.node, from))
            };
            if !self.present(now, shard).any(has_all) {
                effects.push(ControllerEffect::Event(HaEvent::PossibleLoss { shard: id, from }));
            }
        }
    }

    /// True for a member of the in-sync set that has only announced its stop, and so still has every acknowledged write in memory.
    /// Announcing a stop raises a node's incarnation by exactly one, and a restart raises it by more.
    fn has_kept_running(&self, process: Process, shard: &Shard) -> bool {
        let listed = shard.in_sync.get(&process.node).map(|&incarnation| Process { incarnation, ..process });
        listed.is_some_and(|listed| {
            listed.incarnation.next() == process.incarnation && !self.not_awaited.contains(&listed)
        })
    }

    fn recovery_step(&self, now: Time, shard: &Shard) -> Result<ShardChange, FailoverBlocker> {
        if let Some(candidate) = self.placeholder(now, shard) {
            return Ok(ShardChange::Promote {
                candidate,
                old_leaves: false,
                cause: FailoverCause::AllRestarted,
            });
        }
        if let Some(node) = self.awaited(now, shard).first() {
            return Err(FailoverBlocker::ForMember(*node));
        }
        let complete = self.complete_position(now, shard);
        let may_lead = |copy: &FailoverCandidate| {
            self.is_responsive(now, copy.process)
                && (copy.position > complete || self.is_complete(copy.process, shard))
        };
        let chosen = best(self.present(now, shard).filter(may_lead), self.has_successor(now, shard));
        let chosen = chosen.ok_or(FailoverBlocker::ForCandidate)?;
        let equals =
            self.present(now, shard).filter(may_lead).filter(|copy| copy.position == chosen.position);
        let candidate = self.prefer_fitter(now, chosen, equals).process;
        match self.topology.current_in_sync(shard).next() {
            None => Ok(ShardChange::Recover { candidate }),
            // The candidate has every acknowledged write, so it is in sync, and an ordinary failover follows.
            Some(_) if complete.is_some() => {
                Ok(ShardChange::Grow { version: shard.version, member: candidate })
            }
            Some(_) => Err(FailoverBlocker::ForCandidate),
        }
    }

    /// Returns the members without which a shard that has no successor cannot get a primary.
    pub(super) fn awaited(&self, now: Time, shard: &Shard) -> Vec<NodeId> {
        let has_all = self.complete_position(now, shard).is_some();
        let fit = self.present(now, shard).filter(|copy| self.is_responsive(now, copy.process));
        let most = fit.filter_map(|copy| copy.position).max();
        let is_awaited = |process: &Process| match self.recent(now, process.node).map(|seen| &*seen.heartbeat)
        {
            Some(Heartbeat { lost: Some(lost), .. }) => {
                !has_all && !self.can_replace(now, (process.node, *lost), shard)
            }
            // Its position comes soon, and would show up a copy that wrongly passes for complete.
            Some(heartbeat) if heartbeat.position.is_none() && !heartbeat.writable => {
                !has_all || heartbeat.stalled_for <= self.timing.stall_timeout
            }
            _ if has_all => false,
            _ if shard.is_in_sync(*process) => !self.is_responsive(now, *process),
            Some(heartbeat) if heartbeat.position.is_none() => shard.in_sync.contains_key(&process.node),
            Some(heartbeat) => {
                heartbeat.from != *process
                    || heartbeat.position.map(|at| self.counted(process.node, at)) > most
            }
            None => self.may_have_more(now, process.node, shard, most),
        };
        self.replicas(&self.topology, shard).filter(is_awaited).map(|process| process.node).collect()
    }

    /// True if the present copies were sent every write that a member with damaged files has acknowledged, and are not known to
    /// have lost any. If not, its files may still be repaired by hand.
    fn can_replace(&self, now: Time, (node, lost): (NodeId, LostCopy), shard: &Shard) -> bool {
        let counted = |position| self.counted(node, position);
        let lost = LostCopy { at_least: counted(lost.at_least), at_most: lost.at_most.map(counted), ..lost };
        let has_data =
            |copy: &FailoverCandidate| copy.position.is_some_and(|position| position.epoch > Epoch(0));
        let copies = Vec::from_iter(self.present(now, shard).filter(has_data));
        let (most, listed) = (copies.iter().filter_map(|copy| copy.position).max(), shard.in_sync.get(&node));
        // Rule 7: no write was acknowledged by one node alone.
        let is_shared = self.topology.min_replicas(shard) > 0 && copies.len() + 1 == shard.replicas.len();
        let was_sent_all = listed.is_none()
            || is_shared
            || copies.iter().any(|copy| shard.in_sync.contains_key(&copy.process.node))
            || (lost.incarnation == listed.copied() && lost.at_most.is_some() && most >= lost.at_most);
        // Between two stops a node keeps only the offset of that position current.
        was_sent_all
            && most.is_some_and(|most| {
                most >= lost.at_least && (lost.at_most.is_some() || most.offset >= lost.at_least.offset)
            })
    }

    pub(crate) fn has_lost_copy(&self, node: NodeId) -> bool {
        self.seen.get(&node).is_some_and(|seen| seen.heartbeat.lost.is_some())
    }

    /// Returns the silent or damaged members that the shard waits for, as far as this node has heard.
    pub(crate) fn missing_members(&self, now: Time, shard: &Shard) -> Vec<NodeId> {
        if self.topology.current_in_sync(shard).any(|member| self.is_heard(now, member)) {
            return Vec::new();
        }
        self.awaited(now, shard)
            .into_iter()
            .filter(|node| self.recent(now, *node).is_none() || self.has_lost_copy(*node))
            .collect()
    }

    /// True unless an absent member is known to have no more than `most`. Its disk can have more than all others even if it
    /// has left the in-sync set long ago, since the others may have lost their data.
    fn may_have_more(&self, now: Time, absent: NodeId, shard: &Shard, most: Option<ShardPosition>) -> bool {
        let bound = |copy: FailoverCandidate| {
            self.stored_by(copy.process)?.bound_of(absent, copy.process.node, shard)
        };
        let is_covered =
            self.present(now, shard).filter_map(bound).any(|bound| Some(self.counted(absent, bound)) <= most);
        let is_given_up =
            !self.rules.hold(SafetyRule::AwaitCopies) && self.silent_for(now, absent) >= self.timing.replace;
        shard.in_sync.contains_key(&absent)
            || !(is_covered || is_given_up || self.has_stayed_empty(absent, shard))
    }

    /// True for a new node that was still empty when its primary had restarted, so that nobody could give it data.
    fn has_stayed_empty(&self, node: NodeId, shard: &Shard) -> bool {
        let Some((last, primary)) = self.seen.get(&node).zip(self.seen.get(&shard.primary.node)) else {
            return false;
        };
        self.topology.uncounted.contains(&node)
            && self.topology.is_current(last.heartbeat.from)
            && last.heartbeat.position == Some(ShardPosition::default())
            && last.heartbeat.lost.is_none()
            && primary.heartbeat.from.incarnation > shard.primary.incarnation
            && last.heard.since(primary.first_heard) > self.timing.lease
    }

    /// Returns the highest position of the restarted nodes that have every acknowledged write.
    fn complete_position(&self, now: Time, shard: &Shard) -> Option<ShardPosition> {
        let is_complete = |copy: &FailoverCandidate| {
            self.is_responsive(now, copy.process) && self.is_complete(copy.process, shard)
        };
        self.present(now, shard).filter(is_complete).filter_map(|copy| copy.position).max()
    }

    /// True if every acknowledged write has waited for an earlier process of this node, and its files have them all.
    fn is_complete(&self, process: Process, shard: &Shard) -> bool {
        let member = self.stored_by(process).and_then(|stored| stored.covered_member(process.node, shard));
        member.is_some_and(|member| !self.not_awaited.contains(&member))
            && self.rules.hold(SafetyRule::CompleteCopy)
    }

    fn stored_by(&self, process: Process) -> Option<&StoredCopy> {
        let (incarnation, stored) = self.stored.get(&process.node)?;
        (*incarnation == process.incarnation).then_some(stored)
    }

    /// Returns the nodes of the shard that are heard, each with the position that it counts for.
    fn present<'a>(&'a self, now: Time, shard: &'a Shard) -> impl Iterator<Item = FailoverCandidate> {
        let heard = self.replicas(&self.topology, shard).filter(move |process| self.is_heard(now, *process));
        heard.filter_map(|process| self.candidate(process)).map(|copy| {
            let position = copy.position.map(|position| self.counted(copy.process.node, position));
            FailoverCandidate { position, ..copy }
        })
    }

    /// Returns the last heartbeat of any process of the node, if it is recent.
    fn recent(&self, now: Time, node: NodeId) -> Option<&LastHeartbeat> {
        self.seen.get(&node).filter(|seen| now.since(seen.heard) < self.timing.reachable)
    }

    /// True if the announcement of a new incarnation has to wait. It takes the old one out of the in-sync set, which is the
    /// only proof that this node has every write. So the primary must show that it is alive, or be replaced first.
    pub(super) fn defers_announcement(&self, now: Time, seen: &LastHeartbeat) -> bool {
        let new = seen.heartbeat.from;
        let Some((_, shard)) = self.topology.shard_of(new.node) else { return false };
        let Some(old) = shard.in_sync.get(&new.node).filter(|old| **old < new.incarnation) else {
            return false;
        };
        // A running process takes the next number when it leaves the set, and writes wait until it has. A start skips some.
        let has_outlived =
            |primary: &LastHeartbeat| new.incarnation == old.next() || primary.heard > seen.first_heard;
        let is_alive =
            self.is_heard(now, shard.primary) && self.seen.get(&shard.primary.node).is_some_and(has_outlived);
        shard.primary.node != new.node && self.topology.is_current(shard.primary) && !is_alive
    }

    /// Returns an ended process of the in-sync set to put in the place of a silent primary. No write is acknowledged in its
    /// epoch, so the members that restart stay listed.
    fn placeholder(&self, now: Time, shard: &Shard) -> Option<Process> {
        if self.silent_for(now, shard.primary.node) <= self.timing.lease {
            return None;
        }
        let has_ended = |member: &Process| {
            self.seen.get(&member.node).is_some_and(|seen| self.defers_announcement(now, seen))
        };
        self.topology.current_in_sync(shard).find(has_ended)
    }

    /// Notes the members of in-sync sets that writes have not waited for (`ha-acks local`).
    pub(super) fn note_local_acks(&mut self) {
        let listed = self.topology.shards.values().flat_map(|shard| &shard.in_sync);
        let listed = listed.map(|(&node, &incarnation)| Process { node, incarnation });
        self.not_awaited =
            listed.filter(|member| self.topology.acks_local() || self.not_awaited.contains(member)).collect();
    }
}
