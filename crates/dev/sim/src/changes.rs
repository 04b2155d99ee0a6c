//! Deployments that change by themselves: they grow, shrink, use spares and replace nodes. Full syncs may outlast every timeout,
//! files get damaged, and each start takes the lowest free address, as a container does.

use crate::faults::{ChangePlan, OperatorAction, SimFault, SimPlan};
use crate::files::Fsync;
use crate::world::{SimEvent, Simulation};
use fastrand::Rng;
use redoubt_ha::controller::SparePolicy;
use redoubt_ha::draining::DRAIN;
use redoubt_ha::layout::{LayoutPlan, LayoutSettings};
use redoubt_ha::topology::Shard;
use redoubt_ha::{NodeId, ShardId, TimeSpan, claims};

/// Time between two looks of an operator who waits for a drain.
const LOOK: u64 = 250_000;

impl ChangePlan {
    /// Draws three nodes, two and a witness, or a cluster, and up to three nodes that come later.
    pub(crate) fn draw(rng: &mut Rng) -> SimPlan {
        let shapes = [(3, 1, 0), (3, 1, 1), (4, 2, 0), (4, 2, 0), (6, 3, 0), (6, 2, 0), (3, 3, 0)];
        let (expect, shards, witnesses) = shapes[rng.usize(..shapes.len())];
        let late = if witnesses > 0 { 0 } else { rng.usize(0..=3) };
        let copies = if shards == 1 { 2 } else { expect / shards as usize };
        let reader = (late > 0 && copies > 1 && rng.u8(..3) == 0).then_some(expect);
        SimPlan {
            machines: expect + late,
            shards,
            witnesses,
            expect,
            late,
            clients: 2,
            moves: (shards > 1).then(|| rng.u64(500_000..8_000_000)),
            fsync: Some(Fsync::ALL[rng.usize(..Fsync::ALL.len())]),
            load_time: rng.u64(0..400_000),
            calm_at: rng.u64(8_000_000..14_000_000),
            pace: rng.u64(1_500_000..7_000_000),
            apply_lag: [0, 5_000, 60_000][rng.usize(0..3)],
            thread_lag: [0, 2_000, 40_000][rng.usize(0..3)],
            compact: [0, 8, 30][rng.usize(0..3)],
            changes: Some(ChangePlan { copies, sync_time: [0, 700_000, 3_500_000][rng.usize(0..3)], reader }),
            ..SimPlan::patient(rng)
        }
    }

    pub(crate) fn fault(&self, plan: &SimPlan, rng: &mut Rng) -> SimFault {
        let machine = rng.usize(0..plan.machines);
        let length = [rng.u64(20_000..400_000), rng.u64(400_000..6_000_000)][rng.usize(0..2)];
        match rng.u8(0..15) {
            0..=2 => SimFault::PowerCut,
            3 | 4 => SimFault::Wipe { machine, length },
            5 => SimFault::Damage { machine, length },
            6 => SimFault::Isolate { machine, length },
            7 => SimFault::Operator(OperatorAction::Leave { machine, length, stays: false }),
            8 | 9 if plan.shards > 1 => SimFault::Operator(OperatorAction::Drain { machine }),
            // An operator is free to leave a shard without a node that may lead.
            10 if plan.shards > 1 && self.reader.is_none() => {
                SimFault::Operator(OperatorAction::Resettle { machine, shard: rng.u64(0..=plan.shards) })
            }
            11 => SimFault::Operator(OperatorAction::GiveUp { machine }),
            _ => SimFault::Crash { machine, length },
        }
    }

    pub(crate) fn policy(&self) -> SparePolicy {
        SparePolicy { copies: self.copies, barrier: 1, begins_shards: true, patience: TimeSpan::millis(1500) }
    }

    pub(crate) fn settings(&self) -> LayoutSettings {
        LayoutSettings::new(self.copies, true, true)
    }

    /// Returns the time that the deployment gets after the last fault: a drain and a growth take several full syncs in a row.
    pub(crate) fn time_to_heal(&self) -> u64 {
        30_000_000 + 10 * self.sync_time
    }
}

impl Simulation {
    /// Gives a machine that starts the lowest address that no running one has.
    pub(crate) fn deal_address(&mut self, index: usize) {
        let is_free = |address: &usize| {
            !self.machines.iter().any(|one| one.running.is_some() && one.address == *address)
        };
        let address =
            (0..self.machines.len()).find(is_free).expect("there are as many addresses as machines");
        self.machines[index].address = address;
    }

    /// Lets a machine have its shard's latest writes alone. Then it crashes, and an operator forgets it before it returns.
    pub(crate) fn give_up_last_copy(&mut self, machine: usize) -> bool {
        let shard = self.machines[machine].id().and_then(|node| self.oracle.topology.shard_of(node));
        let Some(replicas) = shard.map(|(_, shard)| shard.replicas.clone()) else { return false };
        for other in (0..self.machines.len()).filter(|other| *other != machine) {
            if self.machines[other].id().is_some_and(|node| replicas.contains(&node)) {
                self.crash(other, false, 2_500_000);
            }
        }
        let forget = SimFault::Operator(OperatorAction::Forget { machine });
        self.schedule(
            self.now + 2_000_000,
            SimEvent::Inflict(SimFault::Crash { machine, length: 3_000_000 }),
        );
        self.schedule(self.now + 3_500_000, SimEvent::Inflict(forget));
        true
    }

    /// Names a machine's node in `cluster-drain`, unless another is there.
    pub(crate) fn drain(&mut self, machine: usize) -> bool {
        let Some(node) = self.machines[machine].id().filter(|_| self.oracle.drained.is_none()) else {
            return false;
        };
        self.oracle.drained = Some(node);
        self.go_on_draining();
        true
    }

    /// Forgets the drained node once it is not needed, as `remove-node` does.
    pub(crate) fn go_on_draining(&mut self) {
        let (Some(node), Some(changes)) = (self.oracle.drained, self.plan.changes) else { return };
        let (topology, machine) =
            (&self.oracle.topology, self.machines.iter().position(|one| one.id() == Some(node)));
        if !topology.members.contains_key(&node) {
            self.oracle.drained = None;
            return;
        }
        let runs = |node| self.machines.iter().any(|one| one.running.is_some() && one.id() == Some(node));
        let plan = LayoutPlan::new(&topology.clone().into(), changes.settings(), runs);
        let (leaves, is_free) = (plan.leaves(node), plan.needed() == 0);
        match machine {
            _ if !leaves => self.set(DRAIN, Some(&format!("{:016x}", node.0))),
            Some(machine) if is_free => _ = self.forget(machine),
            _ => {}
        }
        self.schedule(self.now + LOOK, SimEvent::Draining);
    }

    /// Does what only an operator may: repairs the files of a node that its shard waits for, forgets a node whose disk is gone and
    /// that nothing replaces, and gives the slots of a shard without nodes to another.
    pub(crate) fn mend_by_hand(&mut self) {
        let topology = self.oracle.topology.clone();
        let lacks_primary = |world: &Simulation, node: NodeId| {
            let leads = |id: ShardId| world.machines.iter().any(|one| one.led_shard() == Some(id));
            topology.shard_of(node).is_some_and(|(id, _)| !leads(id))
        };
        for machine in 0..self.machines.len() {
            if self.machines[machine].disk.damaged.is_some()
                && self.machines[machine].id().is_some_and(|id| lacks_primary(self, id))
            {
                self.note(|| format!("the files of m{machine} are repaired by hand"));
                self.machines[machine].crash(&mut self.rng);
                self.machines[machine].repair();
                self.gone(machine, 0);
            }
        }
        for &node in topology.members.keys() {
            // A new node that the operator has sent to another shard leaves this one without its copy.
            let is_replaced =
                topology.replacements.get(&node).is_some_and(|new| !topology.pins.replicas.contains(new));
            let has_no_slots = topology
                .shard_of(node)
                .is_some_and(|(id, _)| topology.slots.iter().all(|range| range.shard != id));
            let goes_by_itself = is_replaced
                && (self.setup.fsync == Some(Fsync::Off) || has_no_slots || !lacks_primary(self, node));
            if !goes_by_itself && !self.machines.iter().any(|one| one.id() == Some(node)) {
                self.oracle.asked_to_forget.insert(node);
                self.ask_to_forget(node);
            }
        }
        let heir = self.machines.iter().find_map(|one| one.led_shard()).filter(|_| self.plan.moves.is_some());
        let lost = topology
            .slots
            .iter()
            .filter(|range| heir.is_some() && topology.shards[&range.shard].replicas.is_empty());
        for entry in
            claims::claims(&topology, lost.flat_map(|range| range.first..=range.last), heir, |_| false)
        {
            self.step(self.raft_leader(), |machine, now, rng, step| machine.propose(now, entry, rng, step));
        }
    }

    /// True if no drain is under way, no replica or slot would move by itself, and no node is left idle.
    pub(crate) fn has_come_to_rest(&self) -> bool {
        let (Some(changes), topology) = (self.plan.changes, &self.oracle.topology) else { return true };
        let is_idle = |(id, shard): (&ShardId, &Shard)| {
            let is_free = shard.replicas.is_disjoint(&topology.pins.replicas);
            shard.replicas.len() == 1 && is_free && topology.slots.iter().all(|range| range.shard != *id)
        };
        let has_pairs =
            topology.shards.values().all(|shard| shard.replicas.len() <= 2) && changes.copies == 2;
        let is_stranded = has_pairs
            && topology.shards.iter().filter(|one| is_idle(*one)).count() == 1
            && topology.shards.values().filter(|shard| shard.replicas.len() == 1).count() == 1;
        self.plan.shards == 1
            || (self.oracle.drained.is_none()
                && !is_stranded
                && LayoutPlan::new(&topology.clone().into(), changes.settings(), |_| true)
                    .summary()
                    .is_none_or(|text| {
                        // A shard that an operator has left poor gets no slots.
                        !topology.pins.replicas.is_empty() && text.contains("has its copies")
                    }))
    }
}
