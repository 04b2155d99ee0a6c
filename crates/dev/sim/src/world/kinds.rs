//! The plan of each kind of simulation, and the kinds of faults that its histories can have.

use super::{OUTAGE, firewall, sickness, zones};
use crate::SimKind;
use crate::faults::{ChangePlan, PlannedFault, SimPlan};
use fastrand::Rng;
use redoubt_effort::EventKinds;
use std::collections::BTreeSet;

/// The number of draws that show the faults of a kind. The rarest fault comes once in some hundred.
const DRAWS: u32 = 20_000;

impl SimKind {
    pub(super) fn plan(self, rng: &mut Rng) -> SimPlan {
        match self {
            SimKind::Single => SimPlan::new(rng),
            SimKind::Sharded => SimPlan::sharded(rng),
            SimKind::Moving => SimPlan::moving(rng),
            SimKind::Elections => SimPlan::elections(rng),
            SimKind::Witness => SimPlan::with_witness(rng),
            SimKind::Repairs => SimPlan::repairs(rng),
            SimKind::Outage => SimPlan::outage(OUTAGE, rng),
            SimKind::Branches => SimPlan::branches(rng),
            SimKind::Readers => SimPlan::with_readers(rng),
            SimKind::Zones => zones::plan([6, 9, 12, 18][rng.usize(..4)], rng),
            SimKind::Firewalls => firewall::plan(rng),
            SimKind::Sickness => sickness::plan(rng),
            SimKind::Changes => ChangePlan::draw(rng),
        }
    }

    /// Returns the names of the kinds of faults that histories of this kind can have.
    #[must_use]
    pub fn fault_names(self) -> Vec<&'static str> {
        use PlannedFault::*;
        let (planned, draws): (&[PlannedFault], u32) = match self {
            SimKind::Outage => (&[Outage, EarlierFormat], 0),
            SimKind::Firewalls => (&[Inbound, Outbound, ClosedPort, SilentDeath], 0),
            SimKind::Sickness => (&sickness::CAUSES, 0),
            SimKind::Zones => (&[LostZone, ClockAhead, ClockBehind, CopiedFolders, SecondDeployment], 0),
            SimKind::Repairs => (&[DuringRepair], DRAWS),
            SimKind::Branches => (&[AfterFailover], 1),
            _ => (&[], DRAWS),
        };
        let mut rng = Rng::with_seed(1);
        let drawn = (0..draws).map(|_| self.plan(&mut rng).fault(&mut rng).kind_name());
        Vec::from_iter(BTreeSet::from_iter(drawn.chain(planned.iter().map(PlannedFault::name))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{OperatorAction, SimFault};

    #[test]
    fn each_fault_belongs_to_a_kind_of_simulation() {
        let all = [SimFault::NAMES, OperatorAction::NAMES, PlannedFault::NAMES].concat();
        // Each action of an operator counts as a kind of its own.
        let all = BTreeSet::from_iter(all.into_iter().filter(|name| *name != "SimFault::Operator"));
        assert_eq!(BTreeSet::from_iter(SimKind::ALL.into_iter().flat_map(SimKind::fault_names)), all);
    }
}
