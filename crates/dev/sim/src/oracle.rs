//! The invariants that must hold at every instant, checked with a view of all machines.

mod automatic;

use crate::data::{DataPlane, SimHeldReply, shard_of};
use crate::files::WriteRecord;
use crate::linear::RegisterOp;
use crate::machine::SimMachine;
use crate::process::SimSetup;
use crate::raft::{PayloadKind, SimLogEntry};
use redoubt_ha::entry::{TopologyChange, TopologyEntry};
use redoubt_ha::topology::{Shard, Topology};
use redoubt_ha::{ControlFormat, DeploymentEntry, DeploymentFacts, Epoch, Fact, NodeId, Process, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Checks the safety invariants from a global view of the simulation.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    /// Committed entries of the group's log, and the facts they make.
    entries: Vec<Rc<SimLogEntry>>,
    group: Option<u64>,
    pub(crate) topology: Topology,
    /// All agreed facts, with the same topology.
    pub(crate) facts: DeploymentFacts,
    /// Nodes that operators wanted to be forgotten.
    pub(crate) asked_to_forget: BTreeSet<NodeId>,
    /// The node that an operator is draining.
    pub(crate) drained: Option<NodeId>,
    changes: automatic::ChangeRecord,
    /// The committed history of each shard.
    shards: BTreeMap<ShardId, ShardRecord>,
    /// For each value, a bit mask of the nodes that ever held its record. A machine that has lost its disk is another
    /// node.
    holders: Vec<u64>,
    /// Number of records of each machine's log that `holders` covers.
    noted: Vec<usize>,
    pub(crate) history: Vec<RegisterOp>,
    pub(crate) acknowledged: u64,
    pub(crate) failovers: u64,
}

/// A shard's committed writes, on which clients may rely, and its primaries.
#[derive(Debug, Default)]
struct ShardRecord {
    /// All of it, in order.
    committed: Vec<WriteRecord>,
    leaders: BTreeMap<Epoch, Process>,
    last_epoch: Epoch,
    /// The failures took every copy that the rules promise to keep: histories are not judged any more.
    lossy: bool,
}

impl ShardRecord {
    /// Number of committed records that `log` has.
    fn held(&self, log: &[WriteRecord]) -> usize {
        let both = log.len().min(self.committed.len());
        // Logs differ from some point on if they differ at all.
        if both == 0 || log[both - 1] == self.committed[both - 1] {
            return both;
        }
        log.iter().zip(&self.committed).take_while(|(one, other)| one == other).count()
    }
}

impl Oracle {
    /// True if faults destroyed more copies of some shard than the rules tolerate.
    pub(crate) fn is_lossy(&self) -> bool {
        self.shards.values().any(|shard| shard.lossy)
    }

    /// Number of committed Raft entries.
    pub(crate) fn agreed(&self) -> usize {
        self.entries.len()
    }

    /// Returns the client operations on shards that have lost nothing. Unless `stay` is true, keys may have been in any
    /// shard.
    pub(crate) fn judged(&self, stay: bool) -> Vec<RegisterOp> {
        let is_lossy = |op: &RegisterOp| match stay {
            true => self.shards.get(&shard_of(op.key as u8)).is_some_and(|shard| shard.lossy),
            false => self.is_lossy(),
        };
        self.history.iter().filter(|op| !is_lossy(op)).copied().collect()
    }

    /// Checks that a requested key is served in at most one place.
    pub(crate) fn on_request(
        &self,
        now: u64,
        key: u8,
        machines: &[SimMachine],
        setup: &SimSetup,
    ) -> Result<(), String> {
        let serves = |machine: &&SimMachine| {
            let running = machine.running.as_ref();
            running.is_some_and(|running| {
                running.data.can_acknowledge(machine.local(now)) && running.has_key(key, setup)
            })
        };
        let mut serving = machines.iter().filter(serves);
        match (serving.next(), serving.next()) {
            (Some(one), Some(other)) if setup.moves => {
                Err(format!("key {key} is served by m{} and m{}", one.index, other.index))
            }
            _ => Ok(()),
        }
    }

    /// Checks a reply that machine `from` sends: no other primary could acknowledge, and the write is safely stored. A reply
    /// that waited for nobody promises nothing about the write.
    pub(crate) fn on_acknowledged(
        &mut self,
        now: u64,
        from: usize,
        (pending, epoch, at_once): (&SimHeldReply, Epoch, bool),
        machines: &[SimMachine],
    ) -> Result<(), String> {
        self.acknowledged += 1;
        let Some(running) = &machines[from].running else { return Err("the dead acknowledge".into()) };
        let id = running.data.shard;
        for other in machines.iter().filter(|other| other.index != from) {
            let local = other.local(now);
            let could = |data: &DataPlane| data.shard == id && data.can_acknowledge(local);
            if other.running.as_ref().is_some_and(|running| could(&running.data)) {
                return Err(format!("two primaries: m{from} acknowledges while m{} could", other.index));
            }
        }
        let shard = self.topology.shards.get(&id);
        let judged = self.shards.entry(id).or_default();
        let is_given_up = judged.lossy && shard.is_some_and(|shard| !shard.is_in_sync(running.node.me()));
        if epoch < judged.last_epoch {
            return Err(format!("epoch {epoch} acknowledges after epoch {}", judged.last_epoch));
        }
        judged.last_epoch = epoch;
        // A primary that operators have given up serves until it hears of it.
        if at_once || is_given_up {
            return Ok(());
        }
        let log = &running.data.log;
        let known = judged.committed.len();
        if log.len() < known {
            return Err(format!("m{from} acknowledges with {} of {known} records", log.len()));
        }
        if pending.required > known {
            self.extend(id, &log[..pending.required], machines)?;
            self.check_copies(&machines[from])?;
        }
        Ok(())
    }

    /// Machine `from` acknowledges a key that migrates to it. The source relies on that as a client does on a reply.
    pub(crate) fn on_imported(
        &mut self,
        from: usize,
        records: usize,
        machines: &[SimMachine],
    ) -> Result<(), String> {
        let Some(running) = &machines[from].running else { return Ok(()) };
        let id = running.data.shard;
        let is_in_sync =
            self.topology.shards.get(&id).is_some_and(|shard| shard.is_in_sync(running.node.me()));
        if is_in_sync && records > self.shards.entry(id).or_default().committed.len() {
            self.extend(id, &running.data.log[..records], machines)?;
        }
        Ok(())
    }

    /// Extends the shard's committed records from `log`. Fails if `log` contradicts them or an in-sync member lacks some.
    fn extend(&mut self, id: ShardId, log: &[WriteRecord], machines: &[SimMachine]) -> Result<(), String> {
        let judged = self.shards.entry(id).or_default();
        let known = judged.committed.len();
        if known > 0 && log[known - 1] != judged.committed[known - 1] {
            return Err(format!("acknowledged record {known} was replaced: {:?}", log[known - 1]));
        }
        judged.committed.extend_from_slice(&log[known..]);
        for machine in machines {
            let Some(running) = &machine.running else { continue };
            let process = running.node.me();
            let Some(shard) = self.topology.shards.get(&id) else { continue };
            if !shard.is_in_sync(process) {
                continue;
            }
            let (held, all) = (judged.held(&running.data.log), judged.committed.len());
            if held < all {
                return Err(format!("{process} is in sync and has {held} of {all} acknowledged records"));
            }
        }
        Ok(())
    }

    /// Checks that at least the minimum number of machines, the acknowledging one included, have held the acknowledged
    /// write.
    fn check_copies(&self, primary: &SimMachine) -> Result<(), String> {
        let Some(running) = &primary.running else { return Ok(()) };
        let needed = running.data.copies;
        // What a former primary wrote was counted then.
        let judged = self.shards.get(&running.data.shard);
        let own = judged
            .and_then(|judged| judged.committed.last())
            .filter(|last| Some(last.epoch) == running.data.leads());
        let bits = own.and_then(|last| self.holders.get(last.value as usize));
        let copies = bits.map_or(needed, |bits| bits.count_ones() as usize);
        if copies < needed {
            return Err(format!("acknowledged with {copies} copies, {needed} are the minimum"));
        }
        Ok(())
    }

    /// Records which writes this machine holds, committed or not.
    pub(crate) fn note_holder(&mut self, machine: &SimMachine, is_replaced: bool) {
        self.noted.resize(self.noted.len().max(machine.index + 1), 0);
        let noted = &mut self.noted[machine.index];
        let log = machine.running.as_ref().map_or(&[][..], |running| &running.data.log);
        *noted = if is_replaced { 0 } else { (*noted).min(log.len()) };
        for record in &log[*noted..] {
            let value = record.value as usize;
            self.holders.resize(self.holders.len().max(value + 1), 0);
            self.holders[value] |= machine.id().map_or(0, |node| 1 << (node.0 % 64));
        }
        *noted = log.len();
    }

    /// Records that a machine's process leads a shard in an epoch. Fails if another process has led in the same epoch.
    pub(crate) fn on_lead(
        &mut self,
        (shard, epoch): (ShardId, Epoch),
        machine: &SimMachine,
    ) -> Result<(), String> {
        let Some(process) = machine.process() else { return Ok(()) };
        self.failovers += 1;
        match self.shards.entry(shard).or_default().leaders.insert(epoch, process) {
            Some(other) if other != process => Err(format!("{process} and {other} lead in epoch {epoch}")),
            _ => Ok(()),
        }
    }

    /// Checks that no node relies on a process that has discarded its data. A replica only allows its primary to replace them, so
    /// nothing can happen to them if that process has ended.
    pub(crate) fn on_discard(&self, machine: &SimMachine, machines: &[SimMachine]) -> Result<(), String> {
        let Some(process) = machine.process() else { return Ok(()) };
        let followed = machine.running.as_ref().and_then(|running| running.node.agent().follows());
        if followed.is_some_and(|(primary, _)| machines.iter().all(|other| other.process() != Some(primary)))
        {
            return Ok(());
        }
        let counts_on = |(id, shard): (&ShardId, &Shard)| {
            shard.is_in_sync(process)
                && self.shards.get(id).is_some_and(|judged| !judged.committed.is_empty())
        };
        if self.topology.shards.iter().any(counts_on) {
            return Err(format!("{process} is in sync and throws its data away"));
        }
        Ok(())
    }

    /// True if each shard has an in-sync member that runs and does not hang.
    pub(crate) fn has_sound_member(&self, now: u64, machines: &[SimMachine]) -> bool {
        let is_sound = |shard: &Shard| {
            let mut sound = machines.iter().filter(|machine| !machine.is_hung(now));
            sound.any(|machine| machine.process().is_some_and(|process| shard.is_in_sync(process)))
        };
        !self.topology.shards.is_empty() && self.topology.shards.values().all(is_sound)
    }

    /// Records the Raft entries that machine `from` has newly committed. Fails if they contradict those of other machines.
    pub(crate) fn on_committed(
        &mut self,
        machines: &[SimMachine],
        from: usize,
        setup: &SimSetup,
    ) -> Result<(), String> {
        let Some(running) = &machines[from].running else { return Ok(()) };
        let raft = &running.raft;
        if raft.commit > 0 && *self.group.get_or_insert(raft.group.unwrap_or(0)) != raft.group.unwrap_or(0) {
            return Err("two groups have committed entries".into());
        }
        while self.entries.len() < raft.commit {
            let Some(logged) = raft.log.get(self.entries.len()).cloned() else {
                return Err("a snapshot of what nobody has committed".into());
            };
            self.entries.push(logged.clone());
            if let PayloadKind::Entry(DeploymentEntry::Topology(entry)) = &logged.kind {
                self.on_entry(entry, machines, setup)?;
            } else if let PayloadKind::Entry(entry) = &logged.kind {
                // The agreed layout decides whether a later move of slots counts.
                _ = self.facts.apply(entry, setup.rules);
            }
        }
        let last = raft.commit.checked_sub(1);
        let differs = |last: usize| raft.log.get(last).is_some_and(|logged| *logged != self.entries[last]);
        if last.is_some_and(differs) {
            return Err("two machines have committed different entries".into());
        }
        Ok(())
    }

    /// Checks that a new deployment begins with the switch, and that no controller decides in an earlier format.
    fn check_format(&self, entry: &TopologyEntry) -> Result<(), String> {
        // A simulated operator does not wait for the switch.
        let is_decision = !matches!(entry, TopologyEntry::Fact(Fact::Format(_)) | TopologyEntry::Set { .. });
        match is_decision && self.topology.format < ControlFormat::NEWEST {
            true => Err(format!("{entry:?} is decided in control format {}", self.topology.format.0)),
            false => Ok(()),
        }
    }

    /// Checks that an installed snapshot equals the result of the entries it replaces.
    pub(crate) fn on_restored(&self, machine: &SimMachine) -> Result<(), String> {
        let Some(running) = &machine.running else { return Ok(()) };
        if running.applied == self.entries.len() && *running.facts.topology != self.topology {
            return Err(format!("m{} takes over a snapshot that is another's", machine.index));
        }
        Ok(())
    }

    fn on_entry(
        &mut self,
        entry: &TopologyEntry,
        machines: &[SimMachine],
        setup: &SimSetup,
    ) -> Result<(), String> {
        let epochs: BTreeMap<ShardId, Epoch> =
            self.topology.shards.iter().map(|(&id, shard)| (id, shard.epoch)).collect();
        self.check_format(entry)?;
        let applied = self.facts.apply(&entry.clone().into(), setup.rules);
        let before = std::mem::replace(&mut self.topology, Topology::clone(&self.facts.topology));
        if applied.is_ok() {
            self.check_change(entry, &before, machines, setup)?;
        }
        let id = match applied {
            Ok(TopologyChange::Primary(id)) => id,
            // What was there when it was decided may be gone when it counts.
            Ok(TopologyChange::Set(_) | TopologyChange::Member(_) | TopologyChange::Forgotten) => {
                self.on_loss(machines);
                return Ok(());
            }
            _ => return Ok(()),
        };
        let shard = &self.topology.shards[&id];
        if epochs.get(&id).is_some_and(|epoch| shard.epoch <= *epoch) {
            return Err("an epoch did not move".into());
        }
        let primary = shard.primary;
        let leader = machines.iter().find(|machine| machine.process() == Some(primary));
        match leader.and_then(|machine| machine.running.as_ref()) {
            Some(running) => {
                let Some(judged) = self.shards.get_mut(&id) else { return Ok(()) };
                let (held, all) = (judged.held(&running.data.log), judged.committed.len());
                if held < all {
                    return Err(format!("{primary} is to lead with {held} of {all} acknowledged records"));
                }
            }
            None => self.on_loss(machines),
        }
        Ok(())
    }

    /// After a fault has destroyed copies, drops the acknowledged records that no member of their shard has any more, in
    /// memory or on disk, and marks the shard as lossy. All others must survive.
    pub(crate) fn on_loss(&mut self, machines: &[SimMachine]) {
        for (id, shard) in &self.topology.shards {
            let Some(judged) = self.shards.get_mut(id) else { continue };
            let members = machines
                .iter()
                .filter(|machine| machine.id().is_some_and(|node| shard.replicas.contains(&node)));
            let best = members
                .flat_map(|machine| machine.copies(*id))
                .map(|copy| judged.held(copy))
                .max()
                .unwrap_or(0);
            if best < judged.committed.len() {
                judged.lossy = true;
                judged.committed.truncate(best);
            }
        }
    }

    /// Checks that each shard has acknowledged a write after the given epoch.
    pub(crate) fn has_written_since(&self, shards: &[(ShardId, Epoch)]) -> Result<(), String> {
        let last_epoch = |id| Some(self.shards.get(id)?.committed.last()?.epoch);
        match shards.iter().find(|(id, epoch)| last_epoch(id) <= Some(*epoch)) {
            Some((id, _)) => Err(format!("shard {id} takes no writes, although a present node has all data")),
            None => Ok(()),
        }
    }

    /// Checks that a full sync has not left a machine with fewer acknowledged records than [`Oracle::holding`] had found.
    pub(crate) fn on_step(
        &self,
        machine: &SimMachine,
        (had, resynced): (Option<(ShardId, usize)>, bool),
    ) -> Result<(), String> {
        let Some(data) = machine.running.as_ref().map(|running| &running.data) else { return Ok(()) };
        let is_own =
            |id| machine.id().and_then(|node| self.topology.shard_of(node)).is_some_and(|(own, _)| own == id);
        if let Some((id, had)) =
            had.filter(|(id, _)| is_own(*id) && data.shard == *id && (data.copy.is_released() || resynced))
            && let Some(judged) = self.shards.get(&id)
            && judged.held(&data.log) < had.min(judged.committed.len())
        {
            return Err(format!("m{} gives up {had} acknowledged records for fewer", machine.index));
        }
        Ok(())
    }

    /// Returns the shard whose data a machine has in memory with the number of its acknowledged records, and true during a
    /// full sync.
    pub(crate) fn holding(&self, machine: &SimMachine) -> (Option<(ShardId, usize)>, bool) {
        let Some(data) = machine.running.as_ref().map(|running| &running.data) else { return (None, false) };
        (data.holds.and_then(|id| Some((id, self.shards.get(&id)?.held(&data.log)))), data.copy.is_released())
    }

    /// True if all copies of each shard are equal and complete.
    pub(crate) fn equal_data<'a>(&self, machines: impl Iterator<Item = &'a SimMachine>) -> bool {
        let mut logs: BTreeMap<ShardId, &[WriteRecord]> = BTreeMap::new();
        machines.filter_map(|machine| machine.running.as_ref()).all(|running| {
            let first = *logs.entry(running.data.shard).or_insert(&running.data.log);
            !running.data.copy.is_released() && running.data.log == first
        })
    }

    /// Nodes that are members and in sync.
    pub(crate) fn in_sync(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.topology.shards.values().flat_map(|shard| shard.in_sync.keys().copied())
    }
}
