//! The world of one seed: virtual time, machines, network, clients, faults. Everything that happens is an event in one queue.

mod event;
mod firewall;
mod kinds;
pub(crate) mod sickness;
pub(crate) mod zones;

use event::Scheduled;
pub(crate) use event::SimEvent;

use crate::SimKind;
use crate::client::{PATIENCE, SimClient};
use crate::data::{KEYS, SHARDS, SimReply, SimRequest};
use crate::faults::{FOR_GOOD, LEADER, OperatorAction, PRIMARY, SimFault, SimPlan};
use crate::linear;
use crate::machine::SimMachine;
use crate::network::{NetworkQuality, SimNetwork};
use crate::oracle::Oracle;
use crate::process::{Recipient, SimMessage, SimSetup, StepResult};
use crate::raft::SimMembership;
use fastrand::Rng;
use redoubt_ha::{NodeId, SafetyRules, ShardId, TimeSpan, Timing};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::rc::Rc;

/// Time allowed after the last fault to reach one primary, equal copies, all nodes in sync and acknowledged writes. 16
/// times `ha-node-timeout`, mostly for consecutive replica timeouts and full resyncs.
pub const LIVENESS_BOUND: u64 = 8_000_000;

/// Delay after the last fault before an operator steps in, for example to restart a hung process that alone is in sync.
pub(crate) const OPERATOR_AFTER: u64 = 3_500_000;

/// Time for which a minority stays off after a power cut. It is longer than every timeout of the control plane.
pub(crate) const OUTAGE: u64 = 4_000_000;
/// Between two ticks of a process.
const TICK: u64 = 12_500;

/// The result of simulating one seed.
#[derive(Debug)]
pub struct SimOutcome {
    /// The first thing that must not happen, if it did.
    pub violation: Option<String>,
    /// The trace of events, if requested.
    pub trace: Vec<String>,
    /// Replies that left primaries.
    pub acknowledged: u64,
    /// Epochs that began.
    pub failovers: u64,
    /// True if faults destroyed more copies than the rules tolerate.
    pub lossy: bool,
    /// Microseconds from the end of the faults until all was well.
    pub healed_after: u64,
    /// The kinds of faults that have happened, named as in [`SimKind::fault_names`].
    pub faults: BTreeSet<&'static str>,
}

/// The whole simulated world of one seed: virtual time, event queue, machines, network, clients and the oracle that
/// checks them.
pub(crate) struct Simulation {
    pub(crate) now: u64,
    order: u64,
    queue: BinaryHeap<Reverse<Scheduled>>,
    pub(crate) rng: Rng,
    pub(crate) plan: SimPlan,
    pub(crate) setup: SimSetup,
    pub(crate) machines: Vec<SimMachine>,
    /// The machine on which each node runs or ran.
    owners: Vec<usize>,
    network: SimNetwork,
    clients: Vec<SimClient>,
    values: u32,
    pub(crate) oracle: Oracle,
    /// The names of the kinds of faults that have happened.
    pub(crate) faults: BTreeSet<&'static str>,
    trace: Vec<String>,
    violation: Option<String>,
}

impl Simulation {
    pub(crate) fn new(seed: u64, rules: SafetyRules, tracing: bool, kind: SimKind) -> Simulation {
        let mut rng = Rng::with_seed(seed);
        let plan = kind.plan(&mut rng);
        Simulation::of_plan(plan, rng, rules, tracing)
    }

    fn of_plan(plan: SimPlan, mut rng: Rng, rules: SafetyRules, tracing: bool) -> Simulation {
        // Scripts of the simulator are as short as its runs, and the dead are replaced within them.
        let (stall_timeout, replace) = (TimeSpan::millis(2500), TimeSpan::millis(2500));
        let forget_timeout = plan.forget.map(TimeSpan);
        let timing = Timing { stall_timeout, replace, forget_timeout, ..Timing::default() };
        let setup = SimSetup {
            timing,
            rules,
            fsync: plan.fsync,
            load_time: plan.load_time,
            expect: plan.expect,
            shards: plan.shards,
            apply_lag: plan.apply_lag,
            thread_lag: plan.thread_lag,
            compact: plan.compact,
            tracing,
            machines: plan.machines,
            moves: plan.moves.is_some(),
            readers: plan.readers,
            witnesses: plan.witnesses,
            changes: plan.changes,
        };
        let clock = |rng: &mut Rng| (rng.u64(0..1_000_000_000), rng.i64(-2000..2000));
        let machines =
            (0..plan.machines).map(|index| SimMachine::new(index, clock(&mut rng), setup.clone())).collect();
        let client = |_| {
            SimClient::new(rng.usize(0..plan.machines), plan.shards.min(SHARDS as u64), plan.moves.is_none())
        };
        let clients = (0..plan.clients).map(client).collect();
        let mut world = Simulation {
            now: 0,
            order: 0,
            queue: BinaryHeap::new(),
            network: SimNetwork::new(plan.machines),
            rng,
            plan,
            setup,
            machines,
            owners: Vec::new(),
            clients,
            values: 0,
            oracle: Oracle::default(),
            faults: BTreeSet::new(),
            trace: Vec::new(),
            violation: None,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        let plan = self.plan.clone();
        self.note(|| format!("{plan:?}"));
        for machine in 0..self.plan.machines {
            let is_late = machine >= self.plan.machines - self.plan.late;
            let latest = if self.plan.changes.is_some() { self.plan.calm_at } else { 5_000_000 };
            self.machines[machine].disk.joins = is_late && self.plan.changes.is_some();
            let at = if is_late { self.rng.u64(1_000_000..latest) } else { self.rng.u64(0..300_000) };
            self.schedule(at, SimEvent::Start { machine });
            for other in 0..self.plan.machines {
                if self.plan.rough_start && self.rng.bool() {
                    let until = self.rng.u64(0..2_500_000);
                    self.network.cut(machine, other, until);
                }
            }
        }
        for client in 0..self.plan.clients {
            self.schedule(1_000_000, SimEvent::Invoke { client });
        }
        let is_stormy = matches!(self.plan.sickness, Some(crate::faults::SimSickness::Stormy));
        if self.plan.sickness.is_some() {
            let at = if is_stormy { 0 } else { crate::faults::SimSickness::QUIET_FROM };
            self.schedule(at, SimEvent::Sickness(event::SicknessStage::Begins));
        }
        match (self.plan.outage_at, self.plan.firewall) {
            _ if self.plan.sickness.is_some() && !is_stormy => {}
            (_, Some(firewall)) => {
                firewall.events().into_iter().for_each(|(at, event)| self.schedule(at, event))
            }
            (Some(at), _) => self.schedule(at, SimEvent::Outage),
            _ => self.schedule(if self.plan.rough_start { 100_000 } else { 1_500_000 }, SimEvent::Fault),
        }
        if self.plan.moves.is_some() {
            self.schedule(1_000_000, SimEvent::MoveKey);
        }
    }

    pub(crate) fn schedule(&mut self, at: u64, event: SimEvent) {
        self.order += 1;
        self.queue.push(Reverse(Scheduled { at, order: self.order, event: Box::new(event) }));
    }

    pub(crate) fn note(&mut self, text: impl FnOnce() -> String) {
        if self.setup.tracing {
            let line = format!("{:>9.3} {}", self.now as f64 / 1e6, text());
            self.trace.push(line);
        }
    }

    /// Runs until something is wrong or everything has healed.
    pub(crate) fn run(mut self) -> SimOutcome {
        let mut healed = None;
        let (mut calm, mut operated) = (false, false);
        let bound = self.plan.changes.map_or(LIVENESS_BOUND, |changes| changes.time_to_heal());
        while self.violation.is_none() && healed.is_none() {
            let Some(Reverse(next)) = self.queue.pop() else { break };
            self.now = next.at;
            if !calm && self.now >= self.plan.calm_at {
                calm = true;
                self.calm();
            }
            self.handle(*next.event);
            if self.now > self.plan.calm_at + OPERATOR_AFTER && !operated {
                operated = true;
                self.restart_hung();
            }
            if calm && self.is_well() {
                healed = Some(self.now - self.plan.calm_at);
            } else if self.now > self.plan.calm_at + bound {
                let why = format!("not well {} s after the last fault: {}", bound / 1_000_000, self.state());
                self.violation.get_or_insert(why);
            }
        }
        self.conclude(healed)
    }

    fn conclude(mut self, healed: Option<u64>) -> SimOutcome {
        self.oracle.history.extend(self.clients.iter().filter_map(SimClient::unfinished));
        if self.violation.is_none() {
            self.violation = linear::violation(&self.oracle.judged(!self.setup.moves));
        }
        if let Some(why) = self.violation.clone() {
            self.note(|| format!("VIOLATION: {why}"));
        }
        SimOutcome {
            violation: self.violation,
            trace: self.trace,
            acknowledged: self.oracle.acknowledged,
            failovers: self.oracle.failovers,
            lossy: self.oracle.is_lossy(),
            healed_after: healed.unwrap_or(0),
            faults: self.faults,
        }
    }

    fn check(&mut self, result: Result<(), String>) {
        if let Err(why) = result {
            self.violation.get_or_insert(why);
        }
    }

    fn handle(&mut self, event: SimEvent) {
        match event {
            SimEvent::Deliver { to, from, node, message } => {
                if node.is_none_or(|node| self.machines[to].id() == Some(node)) {
                    self.deliver(to, from, message);
                }
            }
            SimEvent::Tick { machine, life } => {
                if self.machines[machine].life == life && self.machines[machine].running.is_some() {
                    self.schedule(self.now + TICK, SimEvent::Tick { machine, life });
                    if self.machines[machine].paused_until <= self.now {
                        self.probe_ports(machine);
                        self.step(machine, |machine, now, rng, step| machine.tick(now, rng, step));
                    }
                }
            }
            SimEvent::Wake { machine, life } => {
                let one = &self.machines[machine];
                if one.life == life && one.running.is_some() && one.paused_until <= self.now {
                    self.step(machine, |machine, now, rng, step| machine.wake(now, rng, step));
                }
            }
            SimEvent::Start { machine } => self.start(machine),
            SimEvent::Leaving { machine, life } => self.go_on_leaving(machine, life),
            SimEvent::Readmit { machine } => self.readmit(machine),
            SimEvent::Reset => self.reset(),
            SimEvent::Draining => self.go_on_draining(),
            SimEvent::Resume { machine } => {
                if self.machines[machine].paused_until <= self.now {
                    for (from, message) in std::mem::take(&mut self.machines[machine].inbox) {
                        self.deliver(machine, from, message);
                    }
                }
            }
            SimEvent::Fault => {
                if self.now < self.plan.calm_at {
                    let fault = self.plan.fault(&mut self.rng);
                    self.note(|| format!("fault: {fault:?}"));
                    self.inject(fault);
                    let next = self.now + self.rng.u64(20_000..self.plan.pace);
                    self.schedule(next, SimEvent::Fault);
                }
            }
            SimEvent::Sickness(stage) => {
                if let Err(why) = self.reach_sickness_stage(stage) {
                    self.violation.get_or_insert(why);
                }
            }
            SimEvent::Firewall(stage) => {
                let outcome = self.reach_stage(stage);
                self.check(outcome);
            }
            SimEvent::Outage => self.begin_outage(),
            SimEvent::ExpectWrites(shards) => self.check(self.oracle.has_written_since(&shards)),
            SimEvent::MoveKey => self.move_key(),
            SimEvent::SettleFills { machine } => {
                let agreed = self.oracle.agreed();
                self.step(machine, |machine, now, rng, step| machine.settle_fills(now, agreed, rng, step));
            }
            SimEvent::Inflict(fault) => {
                if self.now < self.plan.calm_at {
                    self.note(|| format!("fault: {fault:?}"));
                    self.inject(fault);
                }
            }
            SimEvent::Invoke { client } => self.invoke(client),
            SimEvent::Reply { client, op, reply } => self.answer(client, op, reply),
            SimEvent::GiveUp { client, op } => self.answer(client, op, SimReply::Closed),
        }
    }

    fn deliver(&mut self, to: usize, from: usize, message: SimMessage) {
        if self.machines[to].paused_until > self.now {
            if self.machines[to].running.is_some() {
                self.machines[to].inbox.push((from, message));
            }
            return;
        }
        if let SimMessage::Request { ask: SimRequest::Read(key) | SimRequest::Write(key, _), .. } = message {
            let served = self.oracle.on_request(self.now, key, &self.machines, &self.setup);
            self.check(served);
        }
        self.step(to, |machine, now, rng, step| machine.receive(now, from, message, rng, step));
    }

    /// Runs `work` on a machine and processes its output.
    pub(crate) fn step(
        &mut self,
        index: usize,
        work: impl FnOnce(&mut SimMachine, u64, &mut Rng, &mut StepResult),
    ) {
        let mut step = StepResult::default();
        let before = self.oracle.holding(&self.machines[index]);
        let had = self.oracle.last_copies_on(&self.machines[index]);
        work(&mut self.machines[index], self.now, &mut self.rng, &mut step);
        self.check(Oracle::has_kept(&had, &self.machines));
        self.check(self.oracle.on_step(&self.machines[index], before));
        for note in std::mem::take(&mut step.notes) {
            let process = self.machines[index].process();
            self.note(|| format!("m{index} ({}): {note}", process.map_or("-".into(), |one| one.to_string())));
        }
        self.oracle.note_holder(&self.machines[index], before.1);
        let forgotten = self.oracle.topology.forgotten.len();
        let committed = self.oracle.on_committed(&self.machines, index, &self.setup);
        self.check(committed);
        if self.oracle.topology.forgotten.len() > forgotten {
            self.note_forgotten();
        }
        if step.settles {
            self.schedule(self.now + 1, SimEvent::SettleFills { machine: index });
        }
        if step.restored {
            let restored = self.oracle.on_restored(&self.machines[index]);
            self.check(restored);
        }
        let (machine, life) = (index, self.machines[index].life);
        for at in step.wakes {
            self.schedule(at, SimEvent::Wake { machine, life });
        }
        if step.discarded || step.led.is_some() {
            self.disturb_repair(index);
        }
        if step.led.is_some() {
            self.disturb_primary(index);
        }
        if step.discarded {
            let discarded = self.oracle.on_discard(&self.machines[index], &self.machines);
            self.check(discarded);
        }
        if step.starts_over {
            self.schedule(self.now + 1, SimEvent::Readmit { machine });
        }
        if let Some(led) = step.led {
            let led = self.oracle.on_lead(led, &self.machines[index]);
            self.check(led);
        }
        for (pending, epoch, at_once) in step.acknowledged {
            let told = (&pending, epoch, at_once);
            let result = self.oracle.on_acknowledged(self.now, index, told, &self.machines);
            self.check(result);
            let reply = if at_once { SimReply::AtOnce(pending.value) } else { SimReply::Done(pending.value) };
            self.reply(pending.client, pending.op, reply);
        }
        if let Some(records) = step.imported {
            let result = self.oracle.on_imported(index, records, &self.machines);
            self.check(result);
        }
        for (client, op, reply) in step.replies {
            self.reply(client, op, reply);
        }
        for (to, message, delay) in step.out {
            self.send(index, to, message, delay);
        }
    }

    fn send(&mut self, from: usize, to: Recipient, message: SimMessage, delay: u64) {
        match to {
            Recipient::Node(node) => {
                let Some(&owner) = self.owners.get(node.0 as usize) else { return };
                self.send_one(from, owner, Some(node), message, delay);
            }
            Recipient::Machine(address) => {
                let has_it = |one: &SimMachine| one.address == address && one.running.is_some();
                let machine = self.machines.iter().position(has_it);
                if let Some(machine) = machine.or(self.plan.changes.is_none().then_some(address)) {
                    self.send_one(from, machine, None, message, delay);
                }
            }
        }
    }

    fn send_one(&mut self, from: usize, to: usize, node: Option<NodeId>, message: SimMessage, delay: u64) {
        if self.lacks_connection((from, to), &message) {
            return;
        }
        let is_stream = matches!(message, SimMessage::Data(_) | SimMessage::Move(_));
        let [first, second] = self.network.arrivals(self.now, (from, to), is_stream, &mut self.rng);
        // A proposal goes over a connection, and is made again only when the first cannot arrive any more.
        if let Some(at) = second.filter(|_| !matches!(message, SimMessage::Propose(_))) {
            self.schedule(at + delay, SimEvent::Deliver { to, from, node, message: message.clone() });
        }
        if let Some(at) = first {
            self.schedule(at + delay, SimEvent::Deliver { to, from, node, message });
        }
    }

    fn reply(&mut self, client: usize, op: u64, reply: SimReply) {
        let at = self.now + self.rng.u64(50..500);
        self.schedule(at, SimEvent::Reply { client, op, reply });
    }

    fn move_key(&mut self) {
        let Some(pace) = self.plan.moves.filter(|_| self.now < self.plan.calm_at) else { return };
        let key = self.rng.u8(0..(self.setup.shards * KEYS as u64) as u8);
        // There may be one more than at the beginning.
        let to = ShardId(self.rng.u64(0..=self.setup.shards));
        for index in 0..self.machines.len() {
            if self.machines[index].paused_until <= self.now {
                self.step(index, |machine, now, rng, step| machine.begin_move(now, (key, to), rng, step));
            }
        }
        let next = self.now + self.rng.u64(10_000..pace.max(10_001));
        self.schedule(next, SimEvent::MoveKey);
    }

    fn invoke(&mut self, client: usize) {
        let (target, op, ask) = self.clients[client].invoke(self.now, &mut self.values, &mut self.rng);
        let at = self.now + self.rng.u64(50..500);
        let message = SimMessage::Request { client, op, ask };
        if self.machines[target].running.is_some() {
            self.schedule(at, SimEvent::Deliver { to: target, from: target, node: None, message });
            self.schedule(self.now + PATIENCE, SimEvent::GiveUp { client, op });
        } else {
            self.schedule(at, SimEvent::Reply { client, op, reply: SimReply::Refused });
        }
    }

    fn answer(&mut self, client: usize, op: u64, reply: SimReply) {
        let machines = self.machines.len();
        let (entry, over) = self.clients[client].answered(self.now, op, reply, machines, &mut self.rng);
        self.oracle.history.extend(entry);
        if over {
            let next = self.now + self.rng.u64(2_000..40_000);
            self.schedule(next, SimEvent::Invoke { client });
        }
    }

    fn start(&mut self, index: usize) {
        if self.machines[index].running.is_some() {
            return;
        }
        if self.plan.changes.is_some() {
            self.deal_address(index);
        }
        let owners = &mut self.owners;
        let fresh = || {
            owners.push(index);
            NodeId(owners.len() as u64 - 1)
        };
        self.machines[index].start(self.now, fresh, &mut self.rng);
        let (machine, life) = (index, self.machines[index].life);
        let (process, address) = (self.machines[index].process(), self.machines[index].address);
        self.note(|| format!("m{index} starts as {process:?} at address {address}"));
        self.oracle.on_start(&self.machines[index]);
        self.step(index, |machine, now, rng, step| machine.tick(now, rng, step));
        self.disturb_repair(index);
        let at = self.now + self.rng.u64(1..TICK);
        self.schedule(at, SimEvent::Tick { machine, life });
    }

    pub(crate) fn crash(&mut self, machine: usize, wipe: bool, start_after: u64) {
        self.machines[machine].crash(&mut self.rng);
        if wipe {
            self.machines[machine].wipe();
        }
        self.gone(machine, start_after);
    }

    /// Tells the oracle that a process has ended and its data may be lost, and schedules its restart.
    pub(crate) fn gone(&mut self, machine: usize, start_after: u64) {
        self.oracle.note_holder(&self.machines[machine], true);
        self.oracle.on_loss(&self.machines);
        self.schedule(self.now + start_after, SimEvent::Start { machine });
    }

    /// False if a fault would cut a machine off from itself, or crash one that does not run.
    fn has_target(&self, fault: SimFault) -> bool {
        match fault {
            SimFault::OneWay { from: one, to: other, .. }
            | SimFault::Stream { from: one, to: other, .. }
            | SimFault::Cut { one, other, .. }
            | SimFault::Estrange { one, other, .. } => self.named(one) != self.named(other),
            SimFault::Isolate { .. } | SimFault::Starve { .. } | SimFault::Creep { .. } => {
                self.machines.len() > 1
            }
            SimFault::Crash { machine, .. } => self.machines[machine].running.is_some(),
            _ => true,
        }
    }

    fn inject(&mut self, fault: SimFault) {
        let has_target = self.has_target(fault);
        if self.try_inject(fault) && has_target {
            self.faults.insert(fault.kind_name());
        }
    }

    /// Returns false if the fault is left out, because the rules do not cover it now or its machine does not run.
    fn try_inject(&mut self, fault: SimFault) -> bool {
        let now = self.now;
        match fault {
            SimFault::Isolate { machine, length } => {
                for other in (0..self.machines.len()).filter(|other| *other != machine) {
                    self.network.cut(machine, other, now + length);
                    self.network.cut(other, machine, now + length);
                }
            }
            SimFault::OneWay { from, to, length } => self.network.cut(from, to, now + length),
            SimFault::Cut { one, other, length } => {
                self.network.cut(one, other, now + length);
                self.network.cut(other, one, now + length);
            }
            SimFault::Starve { machine, pace, length } => {
                let machine = self.named(machine);
                let mut at = now;
                for to in (0..self.machines.len()).filter(|other| *other != machine) {
                    self.schedule(at, SimEvent::Inflict(SimFault::Stream { from: machine, to, length }));
                    at += pace;
                }
            }
            SimFault::Stream { from, to, length } => {
                self.network.cut_stream(self.named(from), self.named(to), now + length);
            }
            SimFault::Creep { machine, pace, length } => {
                let machine = self.named(machine);
                let mut at = now;
                for other in (0..self.machines.len()).filter(|other| *other != machine) {
                    self.schedule(at, SimEvent::Inflict(SimFault::Cut { one: machine, other, length }));
                    at += pace;
                }
            }
            SimFault::Estrange { one, other, third, by_third, after, length } => {
                self.inject(SimFault::Cut { one, other, length });
                let to = if by_third { third } else { other };
                self.schedule(
                    now + after,
                    SimEvent::Inflict(SimFault::Operator(OperatorAction::Transfer { to })),
                );
                if !by_third && third != one && third != other {
                    let crash = SimFault::Crash { machine: third, length: 30_000 };
                    self.schedule(now + after, SimEvent::Inflict(crash));
                }
            }
            SimFault::Heal => self.network.heal(),
            SimFault::Crash { machine, length } => self.crash(machine, false, length),
            SimFault::PowerCut => self.cut_all_power(),
            SimFault::Wipe { machine, length } => {
                if !self.may_wipe(machine) || !self.keeps_quorum_once_forgotten(machine) {
                    return false;
                }
                self.crash(machine, true, length);
            }
            SimFault::Damage { machine, length } => {
                self.crash(machine, false, length);
                self.machines[machine].damage();
            }
            SimFault::Pause { machine, .. } if self.machines[machine].running.is_none() => return false,
            SimFault::Pause { machine, length } => {
                self.machines[machine].paused_until = now + length;
                self.schedule(now + length, SimEvent::Resume { machine });
            }
            SimFault::Hang { machine, length } => return self.hang(machine, length),
            SimFault::Weather(quality) => self.network.quality = quality,
            SimFault::Operator(order) => return self.operate(order),
        }
        true
    }

    fn cut_all_power(&mut self) {
        let latest = if self.plan.changes.is_some() { 6_000_000 } else { 1_500_000 };
        for machine in 0..self.machines.len() {
            let length = self.rng.u64(20_000..latest);
            self.crash(machine, false, length);
        }
    }

    fn hang(&mut self, index: usize, length: u64) -> bool {
        // For good only one: the others must be enough for a primary and its minimum.
        let hangs_for_good =
            |machine: &SimMachine| machine.hung.is_some_and(|(from, until)| until - from >= FOR_GOOD);
        let copies = self.setup.servers() as u64 / self.setup.shards;
        let too_many = length >= FOR_GOOD && (self.machines.iter().any(hangs_for_good) || copies < 3);
        let may_hang = self.machines[index].running.is_some() && !too_many;
        if may_hang {
            self.machines[index].hung = Some((self.now, self.now + length));
        }
        may_hang
    }

    /// Returns the index of the machine that a fault targets, resolving the placeholders `LEADER` and `PRIMARY`.
    pub(crate) fn named(&self, machine: usize) -> usize {
        match machine {
            LEADER => self.raft_leader(),
            PRIMARY => self.machines.iter().position(|machine| self.is_primary(machine)).unwrap_or(0),
            _ => machine,
        }
    }

    /// The machine that leads the group, by the newest term.
    pub(crate) fn raft_leader(&self) -> usize {
        let term = |machine: &SimMachine| {
            let raft = &machine.running.as_ref()?.raft;
            (raft.leader == Some(raft.me)).then_some(raft.term)
        };
        self.machines.iter().max_by_key(|machine| term(machine)).map_or(0, |machine| machine.index)
    }

    /// True if this machine's disk may be wiped: most voters must keep theirs, since no rule covers a greater loss.
    pub(crate) fn may_wipe(&self, machine: usize) -> bool {
        let Some(id) = self.machines[machine].id() else { return false };
        let groups = self.groups_without(machine);
        let lives = |node| node != id && groups.iter().any(|(other, _)| *other == node);
        // So many nodes that know of no deployment would begin another where they do not reach it.
        let is_blank = |other: &&SimMachine| !other.disk.joins && other.id().is_none_or(|id| !lives(id));
        // A single vote moves to a new primary, which is half of the voters meanwhile.
        let may_get_the_vote = groups.iter().any(|(_, group)| group.voters().count() == 1)
            && !self.machines.iter().any(|other| other.index != machine && self.is_primary(other));
        !may_get_the_vote
            && self.may_replace(machine)
            && self.machines.iter().filter(is_blank).count() < self.plan.expect
    }

    /// Like `may_wipe`, for a forgotten node that starts over and founds no deployment.
    pub(crate) fn may_replace(&self, machine: usize) -> bool {
        let Some(id) = self.machines[machine].id() else { return false };
        let groups = self.groups_without(machine);
        let lives = |node| node != id && groups.iter().any(|(other, _)| *other == node);
        !groups.is_empty() && groups.iter().all(|(_, group)| group.has_quorum(lives))
    }

    /// True if most voters keep their disks even after the requested removals, which may begin before the lost disk is
    /// noticed.
    fn keeps_quorum_once_forgotten(&self, machine: usize) -> bool {
        let groups = self.groups_without(machine);
        let lives = |node| groups.iter().any(|(other, _)| *other == node);
        let left = groups.iter().map(|(_, group)| group.without(&self.oracle.asked_to_forget));
        left.filter(|group| group.voters().next().is_some()).all(|group| group.has_quorum(lives))
    }

    /// Returns the node id and known Raft membership of every other machine that has one. Forgotten nodes are left out.
    fn groups_without(&self, machine: usize) -> Vec<(NodeId, Rc<SimMembership>)> {
        let group = |other: &SimMachine| {
            let running = other.running.as_ref().map(|running| running.raft.members());
            let group = running.or_else(|| other.disk.raft.as_ref().map(|raft| raft.members()))?;
            group.voters().next()?;
            Some((other.id()?, group))
        };
        let others = self.machines.iter().filter(|other| other.index != machine && !self.is_forgotten(other));
        others.filter_map(group).collect()
    }

    /// Ends all faults: heals the network, and resumes or restarts all machines. Processes that hang for good stay hung.
    fn calm(&mut self) {
        self.note(|| "calm".into());
        self.network.heal();
        self.network.quality = NetworkQuality::FAIR;
        for machine in 0..self.machines.len() {
            self.machines[machine].paused_until = self.machines[machine].paused_until.min(self.now);
            self.schedule(self.now, SimEvent::Resume { machine });
            self.schedule(self.now, SimEvent::Start { machine });
        }
        self.clients.iter_mut().for_each(|client| client.writes.fill(0));
        self.schedule(self.now + 1, SimEvent::Reset);
    }

    /// Restarts a hung process, as an operator would, if it alone has all data or may lead.
    fn restart_hung(&mut self) {
        let may_lead =
            |machine: &SimMachine| machine.index >= self.plan.readers && !machine.is_hung(self.now);
        if self.oracle.has_sound_member(self.now, &self.machines) && self.machines.iter().any(may_lead) {
            return;
        }
        for machine in 0..self.machines.len() {
            if self.machines[machine].is_hung(self.now) {
                self.note(|| format!("m{machine} hangs and is restarted by hand"));
                self.crash(machine, false, 0);
            }
        }
    }

    fn is_primary(&self, machine: &SimMachine) -> bool {
        let local = machine.local(self.now);
        machine.running.as_ref().is_some_and(|running| running.data.can_acknowledge(local))
    }

    fn has_written_everywhere(&self) -> bool {
        // One is enough: how soon a client finds the primary is its own luck.
        let is_served = |group: usize| self.clients.iter().any(|client| client.writes[group] > 0);
        let groups = self.clients.first().map_or(0, |client| client.writes.len());
        (0..groups).all(is_served)
    }

    fn is_well(&self) -> bool {
        let now = self.now;
        if !self.has_written_everywhere() {
            return false;
        }
        let hung = |machine: &SimMachine| machine.hung.is_some_and(|(_, until)| until > now);
        let sound = self.machines[..self.setup.servers()].iter().filter(|machine| !hung(machine));
        let all_up = self.machines.iter().all(|machine| machine.running.is_some());
        let mut in_sync: Vec<_> = self.oracle.in_sync().collect();
        // Even a calm network reorders records, and the replica that waits for them to be sent again rightly counts as slow.
        let running = self.machines.iter().filter_map(|machine| machine.running.as_ref());
        in_sync.extend(running.flat_map(|running| running.node.slow_replicas()));
        let are_in = sound.clone().all(|machine| machine.id().is_some_and(|id| in_sync.contains(&id)));
        let primaries = sound.clone().filter(|machine| self.is_primary(machine));
        let mut led: Vec<ShardId> =
            primaries.filter_map(|machine| Some(machine.running.as_ref()?.data.shard)).collect();
        led.sort_unstable();
        // The last node of a shard that began later may have gone to another.
        let held = self.oracle.topology.shards.iter().filter(|(_, shard)| !shard.replicas.is_empty());
        let is_led = led.into_iter().eq(held.map(|(id, _)| *id));
        let settled = self.settings().next().is_none() && self.is_group_well();
        let is_still =
            |machine: &SimMachine| machine.running.as_ref().is_some_and(|running| running.moves.are_over());
        let is_whole = all_up && sound.clone().all(is_still) && are_in && settled && is_led;
        is_whole && self.oracle.equal_data(sound) && self.has_come_to_rest()
    }

    fn state(&self) -> String {
        let machine = |machine: &SimMachine| {
            let running = machine.running.as_ref();
            format!(
                "m{} {:?} raft {:?} leads {:?} follows {:?} log {:?} hung {} data {:?}",
                machine.index,
                machine.process(),
                running.map(|running| (
                    running.raft.role,
                    running.raft.term,
                    running.raft.commit,
                    running.raft.log.len(),
                    running.raft.members(),
                )),
                running.and_then(|running| running.node.agent().leads()),
                running.and_then(|running| running.node.agent().follows()),
                running.map(|running| running.data.position()),
                machine.is_hung(self.now),
                running.map(|running| running.data.link()),
            )
        };
        let machines: Vec<String> = self.machines.iter().map(machine).collect();
        let writes: Vec<&Vec<u64>> = self.clients.iter().map(|client| &client.writes).collect();
        format!("\n  {}\n  writes {writes:?}\n  {:?}", machines.join("\n  "), self.oracle.topology)
    }
}
