//! Machines that are alive and unfit. In a quiet history one machine or all fall sick in a healthy deployment, and the roles are
//! checked. In a stormy one, machines fall sick and recover again and again among all other faults.

use super::event::SicknessStage;
use super::{SimEvent, Simulation};
use crate::faults::{LEADER, OperatorAction, PRIMARY, PlannedFault, SimPlan, SimSickness};
use fastrand::Rng;
use redoubt_effort::EventKinds;
use redoubt_ha::{Epoch, HealthSigns, TimeSpan};

/// The times of a quiet history, from the start of the sickness: the roles have moved, a handover is asked for, it is over, and the
/// sickness ends. If all disks hang, a handover times out after 2 s. All nodes ask for it, so a request that was on its way begins one more.
const SETTLED: u64 = 8_000_000;
const HANDED_OVER: u64 = SETTLED + 4_500_000;
const CURED: u64 = HANDED_OVER + 1;

/// The causes that a simulated machine can have. A hung disk also keeps a primary from finishing a handover.
pub(super) const CAUSES: [PlannedFault; 6] = [
    PlannedFault::NoDescriptors,
    PlannedFault::NoThreads,
    PlannedFault::HungDisk,
    PlannedFault::HungJobs,
    PlannedFault::ExpiredCertificate,
    PlannedFault::SteppedClock,
];

pub(super) fn plan(rng: &mut Rng) -> SimPlan {
    if rng.bool() {
        let plan = if rng.bool() { SimPlan::new(rng) } else { SimPlan::sharded(rng) };
        return SimPlan { sickness: Some(SimSickness::Stormy), ..plan };
    }
    let (machines, shards) = [(3, 1), (3, 1), (5, 1), (6, 3), (6, 2)][rng.usize(..5)];
    let cause = CAUSES[rng.usize(..CAUSES.len())];
    let sickness = match rng.u8(..4) {
        0 => SimSickness::All(cause),
        role => SimSickness::One([LEADER, PRIMARY, rng.usize(..machines)][usize::from(role) - 1], cause),
    };
    let calm_at = SimSickness::QUIET_FROM + CURED + 1;
    let sickness = Some(sickness);
    SimPlan { machines, shards, expect: machines, sickness, calm_at, ..SimPlan::patient(rng) }
}

impl SimSickness {
    pub(super) const QUIET_FROM: u64 = 4_000_000;
}

fn signs_of(cause: Option<PlannedFault>) -> HealthSigns {
    let (mut signs, long) = (HealthSigns::default(), TimeSpan::millis(60_000));
    match cause {
        Some(PlannedFault::NoDescriptors) => signs.lacks_descriptors = true,
        Some(PlannedFault::NoThreads) => signs.lacks_threads = true,
        Some(PlannedFault::HungDisk) => signs.disk_busy_for = long,
        Some(PlannedFault::HungJobs) => signs.jobs_idle_for = long,
        Some(PlannedFault::ExpiredCertificate) => signs.certificate_expired = true,
        Some(PlannedFault::SteppedClock) => signs.clock_stepped = true,
        _ => {}
    }
    signs
}

impl Simulation {
    pub(super) fn reach_sickness_stage(&mut self, stage: SicknessStage) -> Result<(), String> {
        let Some(sickness) = self.plan.sickness else { return Ok(()) };
        self.note(|| format!("{stage:?}: {sickness:?}"));
        match (stage, sickness) {
            (SicknessStage::Changes(machine, cause), _) => {
                self.faults.extend(cause.map(|cause| cause.name()));
                self.machines[machine].signs = signs_of(cause);
            }
            (SicknessStage::Begins, SimSickness::Stormy) => self.draw_sicknesses(),
            (SicknessStage::Begins, SimSickness::One(machine, cause)) => {
                let machine = self.named(machine);
                self.plan.sickness = Some(SimSickness::One(machine, cause));
                self.begin_quiet_sickness(machine..machine + 1, cause);
            }
            (SicknessStage::Begins, SimSickness::All(cause)) => {
                self.begin_quiet_sickness(0..self.machines.len(), cause);
            }
            (SicknessStage::Settled(before), _) => {
                let allowed = u64::from(matches!(sickness, SimSickness::One(..)));
                if self.epochs() > before + allowed {
                    return Err(format!("the primaries have changed {} times", self.epochs() - before));
                }
                self.check_roles(sickness)?;
                self.clients.iter_mut().for_each(|client| client.writes.fill(0));
                // In a shard of two, only the sick machine could take over.
                if self.machines.len() as u64 >= 3 * self.plan.shards {
                    self.operate(OperatorAction::HandOver { leaving: false });
                }
            }
            (SicknessStage::HandedOver, _) if !self.has_written_everywhere() => {
                return Err("sick machines keep the others from taking writes".into());
            }
            (SicknessStage::HandedOver, _) => self.check_roles(sickness)?,
        }
        Ok(())
    }

    fn epochs(&self) -> u64 {
        self.oracle.topology.shards.values().map(|shard| shard.epoch).map(|Epoch(epoch)| epoch).sum()
    }

    fn begin_quiet_sickness(&mut self, machines: std::ops::Range<usize>, cause: PlannedFault) {
        for machine in machines {
            let at = self.now + self.rng.u64(..300_000);
            self.schedule(at, SimEvent::Sickness(SicknessStage::Changes(machine, Some(cause))));
            self.schedule(self.now + CURED, SimEvent::Sickness(SicknessStage::Changes(machine, None)));
        }
        self.schedule(self.now + SETTLED, SimEvent::Sickness(SicknessStage::Settled(self.epochs())));
        self.schedule(self.now + HANDED_OVER, SimEvent::Sickness(SicknessStage::HandedOver));
    }

    fn draw_sicknesses(&mut self) {
        for _ in 0..self.rng.u32(1..6) {
            let (machine, cause) = (self.rng.usize(..self.machines.len()), self.rng.choice(CAUSES));
            let from = self.rng.u64(self.now..self.plan.calm_at);
            let until = self.rng.u64(from..from + 8_000_000).min(self.plan.calm_at);
            self.schedule(from, SimEvent::Sickness(SicknessStage::Changes(machine, cause)));
            self.schedule(until, SimEvent::Sickness(SicknessStage::Changes(machine, None)));
        }
    }

    /// Checks that a single sick machine has no role. A clock does not matter to Raft.
    fn check_roles(&self, sickness: SimSickness) -> Result<(), String> {
        let SimSickness::One(machine, cause) = sickness else { return Ok(()) };
        if self.is_primary(&self.machines[machine]) {
            return Err(format!("the sick m{machine} is a primary"));
        }
        if self.raft_leader() == machine && !matches!(cause, PlannedFault::SteppedClock) {
            return Err(format!("the sick m{machine} is the Raft leader"));
        }
        Ok(())
    }
}
