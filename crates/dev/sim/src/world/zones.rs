//! Clusters in three zones. These histories follow a script, because they are about where a deployment comes to rest.

use super::{SimEvent, SimOutcome, Simulation};
use crate::SimKind;
use crate::faults::{PlannedFault, SimPlan};
use crate::files::Fsync;
use crate::process::SimMessage;
use fastrand::Rng;
use redoubt_effort::EventKinds;
use redoubt_ha::admission::{DeploymentName, NodePlaces};
use redoubt_ha::{NodeId, SafetyRules, Time};
use std::collections::BTreeSet;

const STEP: u64 = 50_000;
const SECOND: u64 = 1_000_000;

/// Returns the plan of a cluster without random faults, whose disks lose nothing.
pub(super) fn plan(machines: usize, rng: &mut Rng) -> SimPlan {
    let shards = machines as u64 / rng.u64(2..=3);
    // Replicas change their places only with the help of a spare.
    let machines = machines + usize::from(machines.is_multiple_of(shards as usize));
    SimPlan {
        machines,
        shards,
        expect: machines,
        late: 0,
        calm_at: 0,
        forget: None,
        fsync: Some(Fsync::Always),
        clients: 2,
        ..SimPlan::new(rng)
    }
}

impl Simulation {
    /// Deals the machines to three zones of equal size, for their next starts.
    fn deal_zones(&mut self, clock_offset: i64) {
        let mut places = Vec::from_iter(
            (0..self.machines.len()).map(|at| (at % 3, if at == 0 { clock_offset } else { 0 })),
        );
        self.rng.shuffle(&mut places);
        self.machines.iter_mut().zip(places).for_each(|(machine, place)| machine.place = Some(place));
    }

    /// Runs for this time, and shows `watch` each message with its receiver.
    fn advance(&mut self, time: u64, mut watch: impl FnMut(usize, &SimMessage)) {
        let end = self.now + time;
        while self.violation.is_none()
            && self.queue.peek().is_some_and(|next| next.0.at <= end)
            && let Some(next) = self.queue.pop()
        {
            self.now = next.0.at;
            if let SimEvent::Deliver { to, message, .. } = &*next.0.event {
                watch(*to, message);
            }
            self.handle(*next.0.event);
        }
        self.now = end;
    }

    /// Runs until a condition holds, and returns the seconds that this took.
    fn expect(&mut self, what: &str, seconds: u64, holds: impl Fn(&Simulation) -> bool) -> f64 {
        let began = self.now;
        while self.violation.is_none() && !holds(self) {
            self.advance(STEP, |_, _| {});
            if self.now > began + seconds * SECOND {
                self.check(Err(format!("not {what} after {seconds} s: {}", self.zones_of_shards())));
            }
        }
        (self.now - began) as f64 / SECOND as f64
    }

    /// Returns the zones of each shard's nodes, with a star behind the primary.
    fn zones_of_shards(&self) -> String {
        let topology = &self.oracle.topology;
        let shards = topology.shards.values().map(|shard| {
            let star = |node: NodeId| if node == shard.primary.node { "*" } else { "" };
            String::from_iter(
                shard.replicas.iter().map(|node| format!("{}{}", topology.zone_of(*node), star(*node))),
            )
        });
        Vec::from_iter(shards).join(" ")
    }

    fn all_serve(&self) -> bool {
        self.machines.iter().filter(|machine| self.is_primary(machine)).count() as u64 == self.plan.shards
    }

    fn is_formed(&self) -> bool {
        let is_current = |process| self.oracle.topology.is_current(process);
        self.all_serve()
            && self.oracle.in_sync().count() == self.machines.len()
            && self.machines.iter().all(|machine| machine.process().is_some_and(is_current))
    }

    /// True if no zone has two votes or primaries more than another, or all copies of a shard, and no primary has a wrong clock.
    fn has_best_spread(&self) -> bool {
        let place = |node: NodeId| self.machines[self.owners[node.0 as usize]].place.unwrap_or_default();
        let difference = |nodes: Vec<NodeId>| {
            let mut counts =
                [0, 1, 2].map(|zone| nodes.iter().filter(|node| place(**node).0 == zone).count());
            counts.sort_unstable();
            counts[2] - counts[0]
        };
        let Some(leader) = &self.machines[self.raft_leader()].running else { return false };
        let (voters, shards) =
            (Vec::from_iter(leader.raft.members().voters()), self.oracle.topology.shards.values());
        self.is_formed() && voters.len() == 5 && difference(voters) == 1
            // The node with the wrong clock may be the one that would even the primaries out.
            && difference(shards.clone().map(|shard| shard.primary.node).collect()) <= 1 + self.oracle.topology.wrong_clocks.len()
            && shards.clone().all(|shard| shard.replicas.len() > 1 && difference(shard.replicas.iter().copied().collect()) <= 1 && place(shard.primary.node).1 == 0)
    }

    /// Stops the machines of a zone, or all, for this time.
    fn lose(&mut self, zone: Option<usize>, time: u64) {
        for index in 0..self.machines.len() {
            if zone.is_none() || self.machines[index].place.map(|(zone, _)| zone) == zone {
                self.crash(index, false, time);
            }
        }
    }

    /// Lets the control messages of another world reach the machines of this one too, and checks that its members stay.
    fn endure(&mut self, mut other: Simulation, identity: &str, checks_admission: bool) {
        let group = |world: &Simulation| {
            let leader =
                world.machines[world.raft_leader()].running.as_ref().map(|running| running.node.standing());
            let nodes: Option<BTreeSet<NodeId>> =
                leader.map(|standing| &standing.voters | &standing.learners);
            (nodes, world.oracle.topology.members.clone())
        };
        let [ours, theirs] = ["ours", identity]
            .map(|identity| DeploymentName { identity: identity.into(), ..DeploymentName::default() });
        let (before, limit) = (group(self), self.setup.timing.node_timeout);
        let mut places = Vec::from_iter(
            self.machines
                .iter()
                .map(|machine| NodePlaces::new(machine.id().unwrap_or_default(), "here", limit)),
        );
        for _ in 0..3 * SECOND / STEP {
            let now = Time(self.now);
            self.advance(STEP, |to, message| {
                if let SimMessage::Node(from, _) = message {
                    places[to].hear(now, from.node, "here");
                }
            });
            other.advance(STEP, |to, message| {
                if let SimMessage::Node(from, _) = message
                    && (!checks_admission
                        || (ours.admits(&theirs, from.deployment.is_some())
                            && places[to].hear(now, from.node, "there")))
                {
                    self.deliver(to, to, message.clone());
                }
            });
        }
        if group(self) != before {
            self.check(Err(format!("nodes with the identity '{identity}' have changed the members")));
        }
    }
}

/// Runs one seed of [`SimKind::Zones`]. Without `checks_admission` every node is let in, which must fail.
#[must_use]
pub fn run_zones(seed: u64, rules: SafetyRules, tracing: bool, checks_admission: bool) -> SimOutcome {
    let formed = || {
        let mut world = Simulation::new(seed, rules, tracing, SimKind::Zones);
        world.deal_zones(0);
        world.expect("formed", 60, Simulation::has_best_spread);
        world
    };
    let mut world = formed();
    // In larger clusters few nodes hear each other, and a copy finds its original by asking its former address.
    if world.machines.len() <= 12 {
        // The same seed gives the same folders.
        let mut copy = formed();
        copy.lose(None, SECOND / 2);
        copy.advance(SECOND / 4, |_, _| {});
        world.endure(copy, "ours", checks_admission);
        let mut second = Simulation::new(seed, rules, false, SimKind::Zones);
        second.owners.resize(1000, 0);
        world.endure(second, "second", checks_admission);
        world.faults.extend([PlannedFault::CopiedFolders.name(), PlannedFault::SecondDeployment.name()]);
    }
    world.lose(None, SECOND);
    let clocks =
        [(0, None), (3_600_000, Some(PlannedFault::ClockAhead)), (-10_000, Some(PlannedFault::ClockBehind))];
    let (clock_offset, wrong_clock) = clocks[seed as usize % 3];
    world.deal_zones(clock_offset);
    world.faults.extend(wrong_clock.map(|fault| fault.name()));
    for zone in 0..3 {
        world.expect("spread", 60, Simulation::has_best_spread);
        let time = world.rng.u64(5 * SECOND..10 * SECOND);
        world.lose(Some(zone), time);
        world.faults.insert(PlannedFault::LostZone.name());
        world.expect("serving without a zone", 4, Simulation::all_serve);
    }
    world.expect("spread", 60, Simulation::has_best_spread);
    world.conclude(None)
}

/// Forms a cluster of so many nodes, lets it rest, and takes a zone away. Returns the figures.
///
/// # Errors
/// The first thing that went wrong.
pub fn measure_size(nodes: usize) -> Result<String, String> {
    let (mut rng, nodes) = (Rng::with_seed(1), nodes.max(6));
    let plan = SimPlan {
        machines: nodes,
        expect: nodes,
        shards: nodes as u64 / 2,
        clients: 0,
        rough_start: false,
        ..plan(nodes, &mut rng)
    };
    let mut world = Simulation::of_plan(plan, rng, SafetyRules::default(), false);
    world.deal_zones(0);
    let formed = world.expect("formed", 120, Simulation::has_best_spread);
    world.advance(SECOND, |_, _| {});
    let mut messages = 0;
    world.advance(SECOND, |_, message| messages += usize::from(!matches!(message, SimMessage::Data(_))));
    world.lose(world.machines[world.raft_leader()].place.map(|(zone, _)| zone), 60 * SECOND);
    let serving = world.expect("serving without a zone", 30, Simulation::all_serve);
    world.violation.map_or(Ok(format!("{nodes} nodes: formed after {formed:.1} s; {messages} messages a second at rest; all shards serve {serving:.1} s after the loss of the leader's zone")), Err)
}
