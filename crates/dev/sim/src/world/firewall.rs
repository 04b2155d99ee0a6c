//! A firewall in front of one machine of a healthy deployment. It drops connections by who has dialled them, and to which port.
//! With all of them dropped, the machine has died silently.

use super::{SimEvent, Simulation};
use crate::data::DataMessage;
use crate::faults::{FirewallStage, LEADER, PRIMARY, PlannedFault, SimFirewall, SimPlan};
use crate::process::{RunningNode, SimMessage};
use crate::raft::Body;
use fastrand::Rng;
use redoubt_effort::EventKinds;
use redoubt_ha::NodeId;
use redoubt_ha::contact::Severed;

/// The times of a history, from the start of the firewall: the majority must work from `SETTLED` on, and all links at `HEALED`.
const SETTLED: u64 = 3_000_000;
const LIFTED: u64 = 7_000_000;
const HEALED: u64 = LIFTED + 2_000_000;

pub(super) fn plan(rng: &mut Rng) -> SimPlan {
    let shapes = [(3, 1, 0), (3, 1, 0), (3, 1, 1), (5, 1, 0), (4, 2, 0), (6, 3, 0), (8, 3, 0)];
    let (machines, shards, witnesses) = shapes[rng.usize(..shapes.len())];
    let (mut either, since) = (rng.fork(), rng.u64(4_000_000..4_500_000));
    let mut either = || [[true, false], [false, true], [true, true]][either.usize(..3)];
    let machine = [LEADER, PRIMARY, rng.usize(..machines)][rng.usize(..3)];
    let firewall = SimFirewall {
        machine,
        since,
        directions: either(),
        ports: either(),
        probe_time: rng.u64(500_000..750_000),
    };
    let (firewall, calm_at) = (Some(firewall), since + HEALED + 1);
    SimPlan { machines, shards, witnesses, expect: machines, firewall, calm_at, ..SimPlan::patient(rng) }
}

impl SimFirewall {
    pub(super) fn events(self) -> [(u64, SimEvent); 4] {
        use FirewallStage::{Begins, Healed, Lifted, Settled};
        [(0, Begins), (SETTLED, Settled), (LIFTED, Lifted), (HEALED, Healed)]
            .map(|(at, stage)| (self.since + at, SimEvent::Firewall(stage)))
    }

    fn kind(self) -> PlannedFault {
        match (self.directions, self.ports) {
            ([true, true], [true, true]) => PlannedFault::SilentDeath,
            ([true, true], _) => PlannedFault::ClosedPort,
            ([true, false], _) => PlannedFault::Inbound,
            ([false, _], _) => PlannedFault::Outbound,
        }
    }

    fn drops(self, now: u64, (dialler, listener): (usize, usize), is_client_port: bool) -> bool {
        (self.since..=self.since + LIFTED).contains(&now)
            && dialler != listener
            && self.ports[usize::from(is_client_port)]
            && ((self.directions[0] && listener == self.machine)
                || (self.directions[1] && dialler == self.machine))
    }
}

impl Simulation {
    /// True if the connection of a message is dropped by the firewall, or was closed by the verdict of the node that dials it.
    pub(super) fn lacks_connection(&self, (from, to): (usize, usize), message: &SimMessage) -> bool {
        let (ends, is_client_port) = match message {
            SimMessage::Raft(raft) if matches!(raft.body, Body::Voted { .. } | Body::Appended { .. }) => {
                ((to, from), false)
            }
            SimMessage::Raft(_) | SimMessage::Node(..) | SimMessage::Propose(_) => ((from, to), false),
            SimMessage::Data(DataMessage::Sync { .. } | DataMessage::Ack { .. }) => ((from, to), true),
            SimMessage::Data(_) => ((to, from), true),
            SimMessage::Request { .. } | SimMessage::Move(_) => return false,
        };
        let is_severed = || {
            let pair = self.machines[ends.0].running.as_ref().zip(self.machines[ends.1].id());
            pair.is_some_and(|(dialler, listener)| {
                dialler.node.contact(listener).outgoing >= Severed::Streams
            })
        };
        (is_client_port && is_severed())
            || self.plan.firewall.is_some_and(|firewall| firewall.drops(self.now, ends, is_client_port))
    }

    /// Tells a machine's node what its probes of client ports have found.
    pub(super) fn probe_ports(&mut self, machine: usize) {
        let (Some(firewall), Some(running)) = (self.plan.firewall, &mut self.machines[machine].running)
        else {
            return;
        };
        let is_blocked = |node: &NodeId| {
            firewall.drops(
                self.now.saturating_sub(firewall.probe_time),
                (machine, self.owners[node.0 as usize]),
                true,
            )
        };
        let blocked = running.node.probed_members().filter(is_blocked).collect();
        running.node.set_blocked_ports(blocked);
    }

    pub(super) fn reach_stage(&mut self, stage: FirewallStage) -> Result<(), String> {
        let Some(firewall) = self.plan.firewall else { return Ok(()) };
        self.note(|| format!("{stage:?}: {firewall:?}"));
        match stage {
            FirewallStage::Begins => {
                self.faults.insert(firewall.kind().name());
                self.plan.firewall = Some(SimFirewall { machine: self.named(firewall.machine), ..firewall })
            }
            FirewallStage::Settled => {
                self.clients.iter_mut().for_each(|client| client.writes.fill(0));
                self.check_service(firewall)?;
            }
            FirewallStage::Lifted if !self.has_written_everywhere() => {
                return Err("a healthy majority takes no writes".into());
            }
            FirewallStage::Lifted if self.leads_without_dialling(firewall) => {
                return Err(format!("m{} can dial nobody, and is still the primary", firewall.machine));
            }
            FirewallStage::Lifted => self.check_service(firewall)?,
            FirewallStage::Healed => {
                if let Some(late) =
                    self.running().find(|one| !one.node.faulty_contacts().is_empty() || !self.is_ready(one))
                {
                    return Err(format!("m{} has no link 2 s after the network has healed", late.machine));
                }
            }
        }
        Ok(())
    }

    /// True if the machine leads although it reaches no client port. The shapes left out would lose their second last copy in vain,
    /// or have too many nodes for each to probe all.
    fn leads_without_dialling(&self, firewall: SimFirewall) -> bool {
        let other = (firewall.machine + 1) % self.machines.len();
        firewall.drops(self.now - 1, (firewall.machine, other), true)
            && self.plan.witnesses == 0
            && self.machines.len() <= 7
            && self.is_primary(&self.machines[firewall.machine])
    }

    fn running(&self) -> impl Iterator<Item = &RunningNode> {
        self.machines.iter().filter_map(|machine| machine.running.as_ref())
    }

    /// Returns the server's answer to a balancer.
    fn is_ready(&self, RunningNode { node, machine, .. }: &RunningNode) -> bool {
        let me = node.me();
        !node.is_lonely()
            && node.topology().shard_for(me.node).is_some_and(|shard| {
                let has_data = shard.is_in_sync(me) || node.slow_replicas().contains(&me.node);
                (has_data || *machine >= self.setup.servers())
                    && node.contact(shard.primary.node).outgoing < Severed::Streams
            })
    }

    /// Checks that the machines outside of the firewall are ready, and that each ready one can forward to a serving primary.
    fn check_service(&self, firewall: SimFirewall) -> Result<(), String> {
        for one in self.running() {
            let primary = one.node.topology().shard_for(one.node.me().node).map(|shard| shard.primary.node);
            let serves = primary.is_some_and(|node| {
                let machine = self.owners[node.0 as usize];
                one.node.contact(node).outgoing == Severed::Nothing
                    && !firewall.drops(self.now, (one.machine, machine), true)
                    && self.is_primary(&self.machines[machine])
            });
            match self.is_ready(one) {
                true if !serves => return Err(format!("m{} is ready, and fails its clients", one.machine)),
                false if one.machine != firewall.machine => {
                    return Err(format!("m{} of the healthy majority is not ready", one.machine));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
