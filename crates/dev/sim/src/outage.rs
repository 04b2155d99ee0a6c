//! Second faults during a repair or after a failover, and power cuts after which a minority of the machines stays off.

use crate::faults::{PlannedFault, SimFault};
use crate::files::Fsync;
use crate::world::{OUTAGE, SimEvent, Simulation};
use redoubt_effort::EventKinds;
use redoubt_ha::topology::{Shard, Topology};
use redoubt_ha::{ControlFormat, NodeId};
use std::sync::Arc;

impl Simulation {
    /// May crash a machine soon, because a full sync, a load or a recovery has just begun on `machine`.
    pub(crate) fn disturb_repair(&mut self, machine: usize) {
        if self.plan.second_faults == 0 || self.now < 1_500_000 || self.rng.u8(0..4) != 0 {
            return;
        }
        self.plan.second_faults -= 1;
        let other = self.rng.usize(0..self.machines.len());
        let machine = [machine, other, self.named(crate::faults::PRIMARY)][self.rng.usize(0..3)];
        let length = [self.rng.u64(20_000..400_000), self.rng.u64(400_000..OUTAGE)][self.rng.usize(0..2)];
        let fault =
            if self.rng.u8(0..6) == 0 { SimFault::PowerCut } else { SimFault::Crash { machine, length } };
        let at = self.now + self.rng.u64(0..300_000);
        self.schedule(at, SimEvent::Inflict(fault));
        if at < self.plan.calm_at {
            self.faults.insert(PlannedFault::DuringRepair.name());
        }
    }

    /// Cuts the streams of a primary that has just taken over, so that the next one abandons its epoch, or cuts all power soon.
    pub(crate) fn disturb_primary(&mut self, machine: usize) {
        if !self.plan.has_branches || !(1_500_000..self.plan.calm_at).contains(&self.now) {
            return;
        }
        self.schedule(self.now, SimEvent::Inflict(SimFault::Heal));
        let (after, fault) = match self.rng.u8(0..5) {
            0 => return,
            1 | 2 => (0, SimFault::Starve { machine, pace: 0, length: 3_000_000 }),
            _ => (self.rng.u64(0..400_000), SimFault::PowerCut),
        };
        self.schedule(self.now + after, SimEvent::Inflict(fault));
        if after > 0 {
            self.faults.insert(PlannedFault::AfterFailover.name());
        }
    }

    /// Cuts the power of a healthy deployment, and leaves any minority of the voters off.
    pub(crate) fn begin_outage(&mut self) {
        let mut order: Vec<usize> = (0..self.machines.len()).collect();
        self.rng.shuffle(&mut order);
        let off = self.rng.usize(1..=(order.len().min(5) - 1) / 2);
        let (off, on) = order.split_at(off);
        self.note(|| format!("the power is cut, and {off:?} stay off"));
        self.faults.insert(PlannedFault::Outage.name());
        let topology = &self.oracle.topology;
        let returning =
            |node: &NodeId| on.iter().map(|index| &self.machines[*index]).find(|one| one.id() == Some(*node));
        let goes_on = |shard: &Shard| {
            let present =
                || shard.replicas.iter().filter_map(returning).filter_map(|one| one.running.as_ref());
            let has_all =
                present().any(|one| one.data.fsync == Fsync::Always && shard.is_in_sync(one.node.me()));
            (has_all || present().count() == shard.replicas.len())
                && present().count() > topology.min_replicas(shard)
        };
        let shards = topology
            .shards
            .iter()
            .filter(|(_, shard)| goes_on(shard))
            .map(|(id, shard)| (*id, shard.epoch))
            .collect();
        self.schedule(self.now + OUTAGE - 1, SimEvent::ExpectWrites(shards));
        for machine in 0..self.machines.len() {
            let length = if off.contains(&machine) { OUTAGE } else { self.rng.u64(20_000..500_000) };
            self.crash(machine, false, length);
        }
        if self.rng.bool() {
            let format = ControlFormat(self.rng.u8(1..ControlFormat::NEWEST.0));
            self.rewrite_folders_in(format);
        }
    }

    /// Gives all machines, which are off, the Raft snapshot that a release with this control format would have left.
    fn rewrite_folders_in(&mut self, format: ControlFormat) {
        let index = self.oracle.agreed();
        if !self.machines.iter().all(|one| one.disk.raft.as_ref().is_some_and(|raft| raft.log.len() == index))
        {
            return;
        }
        let mut topology = Topology { format, ..self.oracle.topology.clone() };
        if format < ControlFormat::V3 {
            let Topology { uncounted, replacements, caches, pins, .. } = Topology::default();
            topology = Topology { uncounted, replacements, caches, pins, ..topology };
        }
        let facts = Arc::new(topology.clone().into());
        for raft in self.machines.iter_mut().filter_map(|one| one.disk.raft.as_mut()) {
            raft.compact(index, &facts, 0);
        }
        (self.oracle.facts, self.oracle.topology) = (topology.clone().into(), topology);
        self.note(|| format!("the folders have control format {}", format.0));
        self.faults.insert(PlannedFault::EarlierFormat.name());
    }
}
