//! Simulated operator actions and graceful stops: SIGTERM, CLUSTER FORGET, CONFIG SET, and reinstalling a machine.

use crate::faults::{OperatorAction, SimFault};
use crate::machine::{GracefulStop, SimMachine};
use crate::world::{OPERATOR_AFTER, SimEvent, Simulation};
use redoubt_ha::draining::DRAIN;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::topology::{SHARDS, Shard};
use redoubt_ha::{NodeId, ShardId};

/// Interval at which a stopping process checks whether it may exit.
const LOOK: u64 = 2_000;

/// Time for which a stopping Raft leader waits for its successor.
const TRANSFER: u64 = 20_000;

/// Delay before an operator retries.
const AGAIN: u64 = 250_000;

impl Simulation {
    /// Carries out an action. Returns false if the operator may not take it now. So do the functions of the single actions.
    pub(crate) fn operate(&mut self, order: OperatorAction) -> bool {
        match order {
            OperatorAction::Transfer { to } => {
                let Some(to) = self.machines[to].id() else { return false };
                for machine in 0..self.machines.len() {
                    self.step(machine, |machine, now, rng, step| machine.transfer(now, to, rng, step));
                }
            }
            OperatorAction::HandOver { leaving } => {
                let leaving = leaving && self.may_leave();
                for index in 0..self.machines.len() {
                    self.step(index, |machine, now, rng, step| machine.hand_over(now, leaving, rng, step));
                }
            }
            OperatorAction::Leave { machine, length, stays } => return self.leave(machine, length, stays),
            OperatorAction::Roll { pace, length } => {
                for machine in 0..self.machines.len() {
                    let at = self.now + pace * machine as u64;
                    let leave = OperatorAction::Leave { machine, length, stays: false };
                    self.schedule(at, SimEvent::Inflict(SimFault::Operator(leave)));
                }
            }
            OperatorAction::Forget { machine } => return self.forget(machine),
            OperatorAction::Set { name, value } => self.set(name, value),
            OperatorAction::Resettle { machine, shard } => return self.resettle(machine, ShardId(shard)),
            OperatorAction::GiveUp { machine } => return self.give_up_last_copy(machine),
            OperatorAction::Drain { machine } => return self.drain(machine),
        }
        true
    }

    /// True if the operator may stop a node. One of two may not stop while the other is down: nobody could take its
    /// vote.
    fn may_leave(&self) -> bool {
        self.machines.len() != 2 || self.machines.iter().all(|machine| machine.running.is_some())
    }

    /// Starts a graceful stop of a machine, as on SIGTERM, if it may stop. The steps that follow are those of the real
    /// server.
    pub(crate) fn leave(&mut self, index: usize, length: u64, stays: bool) -> bool {
        let machine = &self.machines[index];
        let is_busy = machine.leaving.is_some() || machine.paused_until > self.now;
        if machine.running.is_none() || is_busy || !self.may_leave() {
            return false;
        }
        let machine = &mut self.machines[index];
        let deadline = self.now + self.setup.timing.handover.0;
        machine.leaving = Some(GracefulStop { deadline, stays, length });
        let life = machine.life;
        self.step(index, |machine, now, rng, step| machine.leave(now, rng, step));
        self.schedule(self.now + LOOK, SimEvent::Leaving { machine: index, life });
        true
    }

    /// Continues a graceful stop: waits until no node depends on the process, transfers Raft leadership, and stops.
    pub(crate) fn go_on_leaving(&mut self, index: usize, life: u32) {
        let machine = &self.machines[index];
        let Some(leaving) = machine.leaving.filter(|_| machine.life == life) else { return };
        let goes_on = machine.is_missed() && self.now < leaving.deadline;
        if goes_on || machine.paused_until > self.now {
            return self.schedule(self.now + LOOK, SimEvent::Leaving { machine: index, life });
        }
        if leaving.stays {
            self.note(|| format!("m{index} stays after all"));
            self.machines[index].leaving = None;
            return self.step(index, |machine, now, rng, step| machine.stay(now, rng, step));
        }
        let leads = |machine: &SimMachine| {
            machine.running.as_ref().is_some_and(|running| running.raft.leader == Some(running.raft.me))
        };
        if leads(machine) && self.now < leaving.deadline {
            let successor =
                machine.running.as_ref().and_then(|running| running.node.heir(machine.local(self.now)));
            if let Some(to) = successor {
                self.step(index, |machine, now, rng, step| machine.transfer(now, to, rng, step));
            }
            let deadline = leaving.deadline.min(self.now + TRANSFER);
            self.machines[index].leaving = Some(GracefulStop { deadline, ..leaving });
            return self.schedule(self.now + LOOK, SimEvent::Leaving { machine: index, life });
        }
        self.note(|| format!("m{index} stops"));
        self.stop(index, leaving.length);
    }

    /// Stops a process gracefully and schedules its restart.
    fn stop(&mut self, machine: usize, start_after: u64) {
        self.machines[machine].stop(&mut self.rng);
        self.gone(machine, start_after);
    }

    /// Sends CLUSTER FORGET for this machine's node to all nodes, if it is safe to lose. The controller carries it out.
    pub(crate) fn forget(&mut self, machine: usize) -> bool {
        let Some(node) = self.machines[machine].id() else { return false };
        let is_busy = self.machines.iter().any(|other| self.is_forgotten(other));
        if is_busy || self.machines.len() < 3 || !self.may_wipe(machine) || self.is_needed_for_slots(node) {
            return false;
        }
        self.oracle.asked_to_forget.insert(node);
        self.ask_to_forget(node);
        true
    }

    /// True if the node is the last one that stays in a shard with slots, in a history in which no other shard can take them.
    fn is_needed_for_slots(&self, node: NodeId) -> bool {
        let (topology, leaving) = (&self.oracle.topology, &self.oracle.asked_to_forget);
        let is_last = |(id, shard): (ShardId, &Shard)| {
            topology.slots.iter().any(|range| range.shard == id)
                && shard.replicas.iter().all(|other| *other == node || leaving.contains(other))
        };
        self.plan.shards > 1 && self.plan.moves.is_none() && topology.shard_of(node).is_some_and(is_last)
    }

    /// Proposes to move this machine's node to another shard, as CLUSTER REPLICATE does.
    fn resettle(&mut self, machine: usize, shard: ShardId) -> bool {
        let Some(process) = self.machines[machine].process() else { return false };
        // Without the replacement of a lost disk, its shard could be left with no node at all.
        let is_lost = |node| !self.machines.iter().any(|machine| machine.id() == Some(node));
        let own = self.oracle.topology.shard_of(process.node);
        if own.is_some_and(|(_, own)| own.replicas.iter().copied().any(is_lost))
            || self.is_needed_for_slots(process.node)
        {
            return false;
        }
        let entry = TopologyEntry::Resettle { process, shard };
        let leader = self.raft_leader();
        self.step(leader, |machine, now, rng, step| machine.propose(now, entry, rng, step));
        true
    }

    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) {
        let entry = TopologyEntry::Set { name: name.into(), value: value.map(Into::into) };
        for index in self.awake_machines() {
            self.step(index, |machine, now, rng, step| machine.propose(now, entry.clone(), rng, step));
        }
    }

    pub(crate) fn ask_to_forget(&mut self, node: NodeId) {
        for index in self.awake_machines() {
            self.step(index, |machine, now, rng, step| machine.forget(now, node, rng, step));
        }
    }

    fn awake_machines(&self) -> Vec<usize> {
        (0..self.machines.len()).filter(|index| self.machines[*index].paused_until <= self.now).collect()
    }

    /// Unsets all settings that operators have changed, and schedules itself again. Used once the faults are over.
    pub(crate) fn reset(&mut self) {
        let names: Vec<String> = self.settings().cloned().collect();
        for name in &names {
            self.set(name, None);
        }
        if self.now > self.plan.calm_at + OPERATOR_AFTER {
            self.mend_by_hand();
        }
        self.schedule(self.now + AGAIN, SimEvent::Reset);
    }

    /// Settings that operators have changed.
    pub(crate) fn settings(&self) -> impl Iterator<Item = &String> {
        self.oracle.topology.settings.keys().filter(|name| *name != SHARDS && *name != DRAIN)
    }

    pub(crate) fn is_forgotten(&self, machine: &SimMachine) -> bool {
        machine.id().is_some_and(|id| self.oracle.topology.forgotten.contains(&id))
    }

    /// Schedules the reinstallation of machines whose nodes were forgotten.
    pub(crate) fn note_forgotten(&mut self) {
        for machine in 0..self.machines.len() {
            if self.is_forgotten(&self.machines[machine]) {
                let at = self.now + self.rng.u64(10_000..1_500_000);
                self.schedule(at, SimEvent::Readmit { machine });
            }
        }
    }

    pub(crate) fn readmit(&mut self, machine: usize) {
        if !self.is_forgotten(&self.machines[machine]) {
            return;
        }
        if self.may_replace(machine) {
            // It joins by itself on the data it has, or with nothing.
            let keeps_data = self.rng.bool() || !self.oracle.is_given_up(&self.machines[machine]);
            self.note(|| format!("m{machine} was forgotten and begins anew, with its data: {keeps_data}"));
            let data = self.machines[machine].held().filter(|_| keeps_data);
            self.crash(machine, true, 50_000);
            let disk = &mut self.machines[machine].disk;
            (disk.files, disk.joins) = (data.unwrap_or_default(), true);
        } else {
            self.schedule(self.now + AGAIN, SimEvent::Readmit { machine });
        }
    }

    /// True if the Raft group matches the members: an odd number of them vote, and no removed node does.
    pub(crate) fn is_group_well(&self) -> bool {
        let leader = &self.machines[self.raft_leader()];
        let Some(group) = leader.running.as_ref().map(|running| running.raft.members()) else { return false };
        let is_there = |node: NodeId| self.machines.iter().any(|machine| machine.id() == Some(node));
        let count = self.machines.len().min(5);
        let target = if count.is_multiple_of(2) { count - 1 } else { count };
        let shards = &self.oracle.topology.shards;
        // A member stays until its replacement has the data, which one that hangs never gets.
        let hangs =
            |node: &NodeId| self.machines.iter().any(|one| one.id() == Some(*node) && one.is_hung(self.now));
        let stays = |node: &NodeId| {
            !is_there(*node) && self.oracle.topology.replacements.get(node).is_some_and(hangs)
        };
        let copies = shards.values().flat_map(|shard| &shard.replicas).filter(|node| !stays(node)).count();
        // Who lost its disk before anybody heard of it may stay a learner.
        let is_whole = copies == self.setup.servers()
            && shards.len() as u64 >= self.setup.shards
            && self.machines.iter().all(|machine| machine.id().is_some_and(|id| group.contains(id)));
        // Nobody knows where a founder was that lost its disk before it announced itself. It votes no more, and does no harm as
        // long as the others bear as many failures as without it.
        let is_known = |node: &NodeId| {
            let topology = &self.oracle.topology;
            topology.members.contains_key(node) || topology.forgotten.contains(node)
        };
        let (all, there) = (group.voters().count(), group.voters().filter(|node| is_there(*node)).count());
        let has_unknown_voter = group.voters().any(|node| !is_there(node) && !is_known(&node));
        let tolerates_as_many = there > all / 2 + target / 2;
        let is_right = if has_unknown_voter { tolerates_as_many } else { all == there && all == target };
        is_whole && group.changed().is_none() && is_right
    }
}
