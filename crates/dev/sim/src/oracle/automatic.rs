//! The rule for automatic steps, checked after each entry against what the machines really have.

use super::Oracle;
use crate::files::{Fsync, WriteRecord};
use crate::machine::SimMachine;
use crate::moves::{KeyExport, KeyMoveStage};
use crate::process::SimSetup;
use redoubt_ha::automatic::{AutomaticStep, GiveUpReason};
use redoubt_ha::entry::{ShardChange, TopologyEntry};
use redoubt_ha::topology::{Shard, Topology};
use redoubt_ha::{NodeId, ShardId};
use std::collections::BTreeSet;

/// The oracle's own record of new nodes, and of writes that only forgotten nodes have.
#[derive(Debug, Default)]
pub(super) struct ChangeRecord {
    /// The nodes that have started without data before they were members.
    began_empty: BTreeSet<NodeId>,
    /// The members with whose address one of those has joined.
    replaced: BTreeSet<NodeId>,
    /// The first acknowledged record that a shard has lost with each forgotten node.
    last_copies: Vec<WriteRecord>,
}

fn machine_of(machines: &[SimMachine], node: NodeId) -> Option<&SimMachine> {
    machines.iter().find(|machine| machine.id() == Some(node))
}

fn stores(machine: &SimMachine, record: &WriteRecord) -> bool {
    let mut files = machine.disk.damaged.iter().chain([machine.files()]);
    files.any(|files| files.records.contains(record) || files.aside.contains(record))
}

fn takes_writes(topology: &Topology, shard: &Shard) -> bool {
    let may_lead =
        topology.members.get(&shard.primary.node).is_some_and(|member| member.announcement.priority != 0);
    may_lead && topology.is_current(shard.primary) && topology.has_enough_copies(shard)
}

impl Oracle {
    pub(crate) fn on_start(&mut self, machine: &SimMachine) {
        let is_new =
            |node: &NodeId| !self.topology.members.contains_key(node) && machine.files().records.is_empty();
        self.changes.began_empty.extend(machine.id().filter(is_new));
    }

    /// True unless the machine's node was forgotten by mistake, so that it comes back with its data.
    pub(crate) fn is_given_up(&self, machine: &SimMachine) -> bool {
        machine.id().is_some_and(|node| self.asked_to_forget.contains(&node))
    }

    /// Returns the acknowledged records on this machine's disk that their shard has lost.
    pub(crate) fn last_copies_on(&self, machine: &SimMachine) -> Vec<WriteRecord> {
        self.changes.last_copies.iter().copied().filter(|record| stores(machine, record)).collect()
    }

    /// Checks that some disk still has each of these records.
    pub(crate) fn has_kept(records: &[WriteRecord], machines: &[SimMachine]) -> Result<(), String> {
        match records.iter().find(|record| !machines.iter().any(|machine| stores(machine, record))) {
            Some(record) => {
                Err(format!("the last stored copy of {record:?} is overwritten, and not set aside"))
            }
            None => Ok(()),
        }
    }

    /// Checks an entry that has just been applied to `before`.
    pub(super) fn check_change(
        &mut self,
        entry: &TopologyEntry,
        before: &Topology,
        machines: &[SimMachine],
        setup: &SimSetup,
    ) -> Result<(), String> {
        if let TopologyEntry::Announce { process, announcement } = entry
            && !before.members.contains_key(&process.node)
        {
            let there =
                before.members.iter().filter(|(_, member)| member.announcement.peers == announcement.peers);
            let is_empty = self.changes.began_empty.contains(&process.node);
            self.changes.replaced.extend(there.filter(|_| is_empty).map(|(node, _)| *node));
        }
        let forgotten = self.topology.forgotten.difference(&before.forgotten).next().copied();
        let is_automatic = match entry {
            TopologyEntry::Automatic { .. }
            | TopologyEntry::Change { change: ShardChange::AddReplica(_), .. } => true,
            _ => forgotten.is_some_and(|node| {
                !self.asked_to_forget.contains(&node) && setup.timing.forget_timeout.is_none()
            }),
        };
        if let Some(node) = forgotten {
            self.check_forgotten(entry, node, before, machines)?;
        }
        if before.slots != self.topology.slots && setup.fsync != Some(Fsync::Off) {
            let exports = machines.iter().filter_map(|one| one.running.as_ref()?.moves.leaving.as_ref());
            let mut moved = exports
                .filter(|export| export.stage == KeyMoveStage::Agreeing && export.proposal.entry == *entry);
            moved.try_for_each(|export| self.check_stored(export, is_automatic, machines))?;
        }
        match is_automatic {
            true => self.check_automatic(entry, before, machines, setup),
            false => Ok(()),
        }
    }

    /// Checks that each slot takes writes if it did, and that it has as many copies in sync as before or as it should have.
    fn check_automatic(
        &self,
        entry: &TopologyEntry,
        before: &Topology,
        machines: &[SimMachine],
        setup: &SimSetup,
    ) -> Result<(), String> {
        let (after, wanted) = (
            &self.topology,
            setup.changes.map_or(setup.machines / setup.shards as usize, |plan| plan.copies),
        );
        // Too few members for all copies are shared out, down to two for each shard.
        let shards = BTreeSet::from_iter(before.slots.iter().map(|range| range.shard)).len();
        let wanted = wanted.min((after.members.len() / shards.max(1)).max(2));
        let edges = before.slots.iter().chain(&after.slots).map(|range| range.first);
        let owners: BTreeSet<(ShardId, ShardId)> =
            edges.filter_map(|slot| before.owner_of(slot).zip(after.owner_of(slot))).collect();
        for (from, to) in owners {
            let (old, new) = (&before.shards[&from], &after.shards[&to]);
            let runs = machines.iter().any(|machine| machine.process() == Some(old.primary));
            if runs && takes_writes(before, old) && !takes_writes(after, new) {
                return Err(format!("{entry:?} stops the writes to slots of shard {from}"));
            }
            // A node that is drained, or whose process has ended, is as good as gone.
            let stays = |node: NodeId| Some(node) != self.drained && after.members.contains_key(&node);
            let had = before.current_in_sync(old).filter(|process| stays(process.node)).count();
            let has = after.current_in_sync(new).count();
            let leaders = |topology: &Topology, shard: &Shard| {
                let priorities = topology
                    .current_in_sync(shard)
                    .map(|one| topology.members[&one.node].announcement.priority);
                priorities.filter(|priority| *priority != 0).count().min(wanted).min(2)
            };
            let is_plain = self.drained.is_none() && before.members.len() == after.members.len();
            if is_plain && leaders(after, new) < leaders(before, old) {
                return Err(format!("{entry:?} leaves slots of shard {from} without a successor"));
            }
            if has < had.min(wanted) {
                return Err(format!(
                    "{entry:?} leaves slots of shard {from} with {has} of {wanted} copies in sync"
                ));
            }
        }
        Ok(())
    }

    /// Checks that the target's disks have a moved value, if a disk of the source has it.
    fn check_stored(
        &self,
        export: &KeyExport,
        is_automatic: bool,
        machines: &[SimMachine],
    ) -> Result<(), String> {
        let has_it = |node: &NodeId| {
            let is_it = |record: &WriteRecord| (record.key, record.value) == (export.key, export.copied);
            machine_of(machines, *node)
                .map(|one| one.disk.damaged.as_ref().unwrap_or(one.files()).records.iter().any(is_it))
        };
        let [source, target] = [export.plan.from.0, export.plan.to.0].map(|id| &self.topology.shards[&id]);
        let mut copies = target.in_sync.keys().filter(|node| is_automatic || **node == target.primary.node);
        match copies.find(|node| has_it(node) == Some(false)) {
            Some(node) if source.replicas.iter().any(|node| has_it(node) == Some(true)) => {
                Err(format!("key {} has moved from a disk, and {node} has not stored it", export.key))
            }
            _ => Ok(()),
        }
    }

    /// Checks the removal of a node whose disk still exists. Unless an operator has asked for it, a new and empty node must have
    /// taken its address, and its shard may lose only what another member's append-only file was allowed to lose.
    fn check_forgotten(
        &mut self,
        entry: &TopologyEntry,
        node: NodeId,
        before: &Topology,
        machines: &[SimMachine],
    ) -> Result<(), String> {
        // The keys of a shard without slots have moved.
        let shard =
            before.shard_of(node).filter(|(id, _)| before.slots.iter().any(|range| range.shard == *id));
        let history = shard.and_then(|(id, _)| Some((id, self.shards.get(&id)?.committed.clone())));
        self.on_loss(machines);
        let lost =
            history.and_then(|(id, committed)| committed.get(self.shards[&id].committed.len()).copied());
        let Some(machine) = machine_of(machines, node) else { return Ok(()) };
        self.changes.last_copies.extend(lost);
        let is_timed_out = matches!(entry, TopologyEntry::Forget { spares_copies: true, .. });
        if self.asked_to_forget.contains(&node) || is_timed_out {
            return Ok(());
        }
        let is_allowed = matches!(
            entry,
            TopologyEntry::Automatic { step: AutomaticStep::GiveUp(.., GiveUpReason::StoredBy(_)), .. }
        );
        if lost.is_some() && !is_allowed {
            return Err(format!("{node} was forgotten, and it alone had what was acknowledged"));
        }
        if !self.changes.replaced.contains(&node) {
            return Err(format!(
                "{node} on m{} was forgotten, and no new node has taken its address",
                machine.index
            ));
        }
        Ok(())
    }
}
