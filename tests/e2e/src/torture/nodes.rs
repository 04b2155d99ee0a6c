//! Random faults of nodes, disks and links at random times, while clients read and write; every request is noted and judged.

use super::TortureOptions;
use crate::checker::{self, FinalData, SingleFailure};
use crate::clock;
use crate::deployment::{DISK_MEGABYTES, E2eDeployment, E2eOptions, PATIENCE, Slowness};
use crate::disk::SmallDisk;
use crate::heavy::HeavyLoad;
use crate::load::{ClientLoad, ClientTarget, LoadOptions};
use crate::network::NetworkSite;
use crate::outage::NodeOutage;
use anyhow::{Context, Result, bail};
use fastrand::Rng;
use redoubt_tests::TestClient;
use std::collections::BTreeMap;
use std::time::Duration;

/// A fault of a node, disk or link that the torture test injects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NodeFault {
    Kill(usize),
    /// Killed, and its disk is lost.
    Lose(usize),
    KillMajority(usize),
    KillAll,
    Terminate(usize),
    Suspend(usize),
    /// Stopped for so many of every 100 milliseconds. The next fault follows at once.
    Throttle(usize, u64),
    /// A READONLY client runs a script of so many million steps on all partitions. The next fault follows at once.
    Read(usize, u64),
    /// Cut off from everybody.
    Silence(usize),
    /// Lost to the other nodes in this way.
    Outage(usize, NodeOutage),
    /// Half the clients' world: this node and the clients on one side.
    PartWithClients(usize),
    /// Packets from the first node to the second are dropped.
    Deafen(usize, usize),
    /// FAILOVER, asked of any node.
    HandOver(usize),
    /// Its disk is full.
    Fill(usize),
    /// Its disk hangs.
    Freeze(usize),
    /// Killed and forgotten: it comes back as another.
    Forget(usize),
    /// A command holds all its data, for less or more time than data threads may hang, milliseconds.
    Hang(usize, u64),
    /// No fault: somebody at work, who says this to the node.
    Operate(usize, &'static str),
}

/// Commands that operators run during the test.
const WORK: [&str; 7] = [
    "BGSAVE",
    "BGREWRITEAOF",
    "CONFIG SET maxmemory 300mb",
    "CONFIG SET maxmemory 0",
    "CONFIG SET save 1|1",
    "CONFIG SET save 3600|1",
    "CONFIG SET repl-backlog-size 1mb",
];
/// The same, where nobody relies on files.
const WORK_ON_FILES: [&str; 2] = ["CONFIG SET appendonly yes", "CONFIG SET appendonly no"];

impl NodeFault {
    /// True if the fault may destroy a copy of the data.
    fn costs_a_copy(self, durable: bool) -> bool {
        match self {
            NodeFault::Lose(_) | NodeFault::Forget(_) => true,
            NodeFault::Kill(_) | NodeFault::Terminate(_) | NodeFault::Outage(_, NodeOutage::SilentDeath) => {
                !durable
            }
            _ => false,
        }
    }

    /// Returns the node that the fault takes away, if it leaves all others and their links alone.
    fn lost_node(self) -> Option<usize> {
        use NodeFault::{Kill, Lose, Outage, Silence, Suspend, Terminate};
        match self {
            Kill(node) | Lose(node) | Terminate(node) | Suspend(node) | Silence(node) => Some(node),
            Outage(node, NodeOutage::Partition | NodeOutage::SilentDeath) => Some(node),
            _ => None,
        }
    }

    fn choose(rng: &mut Rng, primary: usize, deployment: &E2eDeployment, durable: bool) -> NodeFault {
        let count = deployment.nodes.len();
        let node = if rng.u8(0..10) < 6 { primary } else { rng.usize(0..count) };
        let other = (node + rng.usize(1..count)) % count;
        let crashes = [
            NodeFault::Kill(node),
            NodeFault::Lose(node),
            NodeFault::Terminate(node),
            NodeFault::Suspend(node),
        ];
        let mut faults =
            [&crashes[..], &[NodeFault::Suspend(node), NodeFault::HandOver(rng.usize(0..count))]].concat();
        if durable {
            faults.extend([NodeFault::KillMajority(node), NodeFault::KillAll, NodeFault::Kill(node)]);
        }
        faults.extend([NodeFault::Hang(node, rng.u64(200..6000)), NodeFault::Forget(node)]);
        let work = [&WORK[..], if durable { &[] } else { &WORK_ON_FILES }].concat();
        faults
            .extend((0..3).map(|_| NodeFault::Operate(rng.usize(0..count), work[rng.usize(0..work.len())])));
        if !deployment.disks.is_empty() {
            faults.extend([NodeFault::Fill(node), NodeFault::Fill(node), NodeFault::Freeze(node)]);
        }
        if deployment.network.can_cut() {
            faults.extend([
                NodeFault::Silence(node),
                NodeFault::Outage(node, NodeOutage::Partition),
                NodeFault::Outage(node, NodeOutage::SilentDeath),
                NodeFault::Outage(node, NodeOutage::choose_firewall(rng)),
                NodeFault::PartWithClients(node),
            ]);
            faults.extend([NodeFault::Deafen(node, other), NodeFault::Deafen(other, node)]);
        }
        faults[rng.usize(0..faults.len())]
    }
}

/// One round: a deployment, its clients, faults, and the judgement of what clients saw.
///
/// # Errors
/// When something was violated: what, and where logs and history are.
pub(super) fn round(settings: &TortureOptions, seed: u64) -> Result<String> {
    let mut rng = Rng::with_seed(seed);
    let (count, has_witness) = [(3, false), (3, false), (3, true), (5, false)][rng.usize(0..4)];
    let is_root = redoubt_tests::needs::is_root();
    // Large values would fill the small disks by themselves.
    let heavy = (rng.u8(0..3) == 0).then(|| 1 << rng.u32(16..26));
    let readers = if rng.u8(0..4) == 0 && !has_witness { rng.usize(1..count) } else { 0 };
    let options = E2eOptions {
        program: settings.program.clone(),
        nodes: count,
        founders: count,
        durable: rng.bool() && heavy.is_none(),
        cuttable: is_root,
        disk: (is_root && heavy.is_none()).then_some(DISK_MEGABYTES),
        slowness: (rng.bool() && heavy.is_none()).then(Slowness::default),
        has_witness,
        ..E2eOptions::default()
    };
    // Shorter than the default, so that there is time for it.
    let mut options =
        options.with("enable-debug-command", "yes").with("ha-stall-timeout", "2500").sparing_slow_replicas();
    let everysec = !options.durable && heavy.is_none() && rng.bool();
    if everysec {
        options = options.with("appendonly", "yes").with("appendfsync", "everysec");
    }
    println!(
        "seed {seed}: {count} nodes{}, {readers} of them only for reads, values of {} bytes, {}",
        if has_witness { " with a witness" } else { "" },
        heavy.unwrap_or(4),
        match options.durable {
            true => "on disk",
            false if everysec => "on disk every second",
            false => "in memory",
        }
    );
    let deployment = match E2eDeployment::start(&options)? {
        Some(deployment) => Some(deployment),
        None => E2eDeployment::start(&E2eOptions { cuttable: false, disk: None, ..options.clone() })?,
    };
    // Slow machines, large values and a primary without a successor are second failures.
    let is_plain = options.slowness.is_none() && heavy.is_none() && readers + 1 < count;
    let deployment = deployment.context("a deployment")?;
    let mut round =
        Round { deployment, rng, options, single_failures: is_plain.then(Vec::new), has_fault: false };
    round.set_readers(readers);
    let slow_clients = vec![ClientTarget::Primary, ClientTarget::Any];
    let load = ClientLoad::start(
        &round.deployment.addresses(),
        &LoadOptions { slow_clients, ..LoadOptions::default() },
    );
    let heavy = heavy.map(|bytes| HeavyLoad::start(&round.deployment.addresses(), 2, bytes));
    let begun = clock::now();
    let struck = round.strike(settings.faults);
    let healed = struck.and_then(|()| round.heal());
    let ended = clock::now();
    drop(heavy);
    let history = load.finish();
    let file = round.deployment.dir.join("history.txt");
    let judged = healed.and_then(|()| round.judge(&history));
    if let Err(error) = judged {
        round.deployment.keep = true;
        history.save(&file)?;
        return Err(error.context(format!("history in {}", file.display())));
    }
    let failed = history.records.iter().filter(|record| record.note.is_some()).count();
    let (acked, gap) = (history.acked(), clock::ms(history.longest_gap(begun, ended)));
    Ok(format!("{acked} writes acknowledged, {failed} requests failed, {gap:.0} ms without writes at most"))
}

struct Round {
    deployment: E2eDeployment,
    rng: Rng,
    options: E2eOptions,
    /// The faults that have met a healthy deployment, if this round can have such.
    single_failures: Option<Vec<SingleFailure>>,
    has_fault: bool,
}

impl Round {
    /// So many nodes only hold copies, from now on and after each start.
    fn set_readers(&mut self, count: usize) {
        for node in 0..count {
            self.say(node, "CONFIG SET replica-priority 0");
            self.deployment.nodes[node].set("replica-priority", "0");
        }
    }

    fn strike(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            if self.options.slowness.is_some() {
                self.slow_down();
            }
            let healthy_at = self.is_healthy().then(clock::now);
            self.pause(100, 1500);
            let primary = self.deployment.primary().unwrap_or(0);
            let fault = NodeFault::choose(&mut self.rng, primary, &self.deployment, self.options.durable);
            if fault.costs_a_copy(self.options.durable) {
                // With one copy fewer nothing may be lost, if all have everything.
                self.heal()?;
            }
            let node = self.rng.usize(..self.deployment.nodes.len());
            let burdens = [
                NodeFault::Throttle(node, self.rng.u64(20..90)),
                NodeFault::Read(node, self.rng.u64(20..400)),
            ];
            let burden = burdens.get(self.rng.usize(..3));
            if let Some(&burden) = burden {
                println!("  {burden:?}");
                self.begin(burden)?;
            }
            println!("  {fault:?} (primary {primary})");
            let healthy_at = healthy_at.filter(|_| burden.is_none() && self.is_healthy());
            self.has_fault = true;
            self.begin(fault)?;
            self.pause(50, 4000);
            if let Some((failures, (node, from))) =
                self.single_failures.as_mut().zip(fault.lost_node().zip(healthy_at))
            {
                failures.push(SingleFailure { node, time: from..clock::now() });
            }
            // Some faults go on while the next begins.
            if fault.costs_a_copy(self.options.durable) || self.rng.u8(0..3) > 0 {
                self.end()?;
            }
        }
        Ok(())
    }

    /// True if no fault goes on, and each node is ready and, unless it is the witness, in sync.
    fn is_healthy(&self) -> bool {
        let (all, copies) = (&self.deployment, self.options.nodes - usize::from(self.options.has_witness));
        let in_sync = || Some(all.facts(all.primary()?)?.number("ha_in_sync"));
        !self.has_fault
            && (0..all.nodes.len()).all(|node| all.is_ready(node))
            && in_sync() == Some(copies as u64)
    }

    fn slow_down(&mut self) {
        let mut slowness = Slowness::choose(&mut self.rng);
        if self.options.durable {
            // Each write waits for syncs, and a replica may not lag for longer than `ha-replica-timeout`.
            slowness.sync_ms = slowness.sync_ms.min(100);
        }
        println!("  {slowness:?}");
        self.deployment.slow_down(slowness);
    }

    fn pause(&mut self, min_ms: u64, max_ms: u64) {
        std::thread::sleep(Duration::from_millis(self.rng.u64(min_ms..max_ms)));
    }

    fn begin(&mut self, fault: NodeFault) -> Result<()> {
        let all = &mut self.deployment;
        let count = all.nodes.len();
        let others = |node: usize| {
            (0..count).filter(|other| *other != node).map(NetworkSite::Node).collect::<Vec<_>>()
        };
        match fault {
            NodeFault::Kill(node) => self.kill(&[node]),
            NodeFault::Lose(node) => self.kill(&[node]).map(|()| self.deployment.nodes[node].empty()),
            NodeFault::KillMajority(node) => {
                self.kill(&(0..=count / 2).map(|n| (node + n) % count).collect::<Vec<_>>())
            }
            NodeFault::KillAll => self.kill(&(0..count).collect::<Vec<_>>()),
            NodeFault::Terminate(node) if all.nodes[node].is_up() => {
                all.disks.iter().for_each(SmallDisk::thaw);
                all.nodes[node].signal("TERM");
                all.nodes[node].wait_exit(PATIENCE).map(drop)
            }
            NodeFault::Suspend(node) if all.nodes[node].is_up() => {
                all.nodes[node].signal("STOP");
                Ok(())
            }
            NodeFault::Throttle(node, off) if all.nodes[node].is_up() => {
                let [off, on, time] = [off, 100 - off, self.rng.u64(300..3000)].map(Duration::from_millis);
                all.nodes[node].throttle(off, on, time);
                Ok(())
            }
            NodeFault::Read(node, steps) => {
                self.begin_read(node, steps);
                Ok(())
            }
            NodeFault::Terminate(_) | NodeFault::Suspend(_) | NodeFault::Throttle(..) => Ok(()),
            NodeFault::Silence(node) => all.network.isolate(&[NetworkSite::Node(node)]),
            NodeFault::Outage(node, outage) => {
                // A process that waits for its disk does not end.
                all.disks
                    .get(node)
                    .filter(|_| outage == NodeOutage::SilentDeath)
                    .into_iter()
                    .for_each(SmallDisk::thaw);
                all.begin_outage(node, outage)
            }
            NodeFault::PartWithClients(node) => all.network.isolate(&others(node)),
            NodeFault::Deafen(from, to) => all.network.cut(NetworkSite::Node(from), NetworkSite::Node(to)),
            NodeFault::Fill(node) | NodeFault::Freeze(node) => {
                // It may be frozen still, and that would hold up this process too.
                all.disks[node].thaw();
                if fault == NodeFault::Fill(node) { all.disks[node].fill() } else { all.disks[node].freeze() }
            }
            NodeFault::Forget(node) => self.forget(node),
            NodeFault::Hang(node, time) => {
                // Who cannot be reached hangs already, as it were.
                drop(all.hang(node, Duration::from_millis(time)));
                Ok(())
            }
            NodeFault::HandOver(node) => {
                // Refused where there is nobody to hand over to.
                self.say(node, "FAILOVER");
                Ok(())
            }
            NodeFault::Operate(node, line) => {
                self.say(node, line);
                Ok(())
            }
        }
    }

    fn begin_read(&mut self, node: usize, steps: u64) {
        let script = format!("redis.call('KEYS', 'none') for i = 1, {steps}e6 do end");
        let link =
            TestClient::connect_within(self.deployment.nodes[node].address(), Duration::from_millis(200));
        std::thread::spawn(move || {
            let mut link = link?;
            link.try_call(&["READONLY"])?;
            link.try_call(&["EVAL_RO", &script, "0"])
        });
        self.pause(20, 500);
    }

    /// Says something to a node, which may be down or refuse it.
    fn say(&self, node: usize, line: &str) {
        let words: Vec<String> = line.split(' ').map(|word| word.replace('|', " ")).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let link =
            TestClient::connect_within(self.deployment.nodes[node].address(), Duration::from_millis(200));
        let _ = link.and_then(|mut link| link.call_within(&words, Duration::from_secs(1)));
    }

    fn forget(&mut self, node: usize) -> Result<()> {
        let Some(facts) = self.deployment.facts(node) else { return Ok(()) };
        let leads_next = |member: &BTreeMap<String, String>| {
            member["id"] != facts.node() && member.get("priority").is_some_and(|priority| priority != "0")
        };
        if !facts.members().iter().any(leads_next) {
            // Nobody could lead without it: the others keep what they have until it is back.
            return Ok(());
        }
        self.kill(&[node])?;
        self.deployment.until("a dead node is forgotten", PATIENCE, |all| {
            let asked = (0..all.nodes.len()).find(|other| all.nodes[*other].is_up())?;
            // A slow deployment carries out a request after its time limit, and refuses the next one.
            if all.facts(asked)?.members().iter().all(|member| member["id"] != facts.node()) {
                return Some(());
            }
            let limit = Duration::from_secs(1);
            let mut link = TestClient::connect_within(all.nodes[asked].address(), limit).ok()?;
            let reply = link.call_within(&["CLUSTER", "FORGET", facts.node()], limit).ok()?;
            (!reply.is_error()).then_some(())
        })
    }

    fn kill(&mut self, nodes: &[usize]) -> Result<()> {
        for &node in nodes {
            if let Some(disk) = self.deployment.disks.get(node) {
                // Who waits for it does not end.
                disk.thaw();
            }
            if self.deployment.nodes[node].is_running() {
                self.deployment.nodes[node].kill();
            }
        }
        Ok(())
    }

    /// All faults are over. The dead start in any order, at some distance.
    fn end(&mut self) -> Result<()> {
        self.has_fault = false;
        self.deployment.network.heal()?;
        self.deployment.disks.iter().for_each(SmallDisk::thaw);
        self.deployment.disks.iter().try_for_each(SmallDisk::clear)?;
        let mut order: Vec<usize> = (0..self.deployment.nodes.len()).collect();
        self.rng.shuffle(&mut order);
        for node in order {
            if self.deployment.nodes[node].is_running() {
                self.deployment.nodes[node].signal("CONT");
            }
            if !self.deployment.nodes[node].is_running() {
                self.deployment.start_node(node);
                self.pause(0, 300);
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<()> {
        self.end()?;
        self.deployment.wait_ready().map(drop)
    }

    fn judge(&mut self, history: &crate::history::ClientHistory) -> Result<()> {
        let mut wrong = judge(&mut self.deployment, history)?;
        wrong.extend(checker::unknown_to_survivors(
            history,
            self.single_failures.as_deref().unwrap_or_default(),
        ));
        if !wrong.is_empty() {
            bail!("violated:\n{}\n{}", wrong.join("\n"), self.deployment.state());
        }
        Ok(())
    }
}

/// Checks a history against what all nodes hold in the end. The deployment must be well.
///
/// # Errors
/// When nodes do not come to hold the same.
pub fn judge(deployment: &mut E2eDeployment, history: &crate::history::ClientHistory) -> Result<Vec<String>> {
    let primary = deployment.wait_ready()?;
    let data = FinalData::read(deployment.nodes[primary].address(), history)?;
    let wrong = checker::check(history, &data);
    if !wrong.is_empty() {
        return Ok(wrong);
    }
    let there: Vec<usize> =
        (0..deployment.nodes.len()).filter(|node| deployment.nodes[*node].is_running()).collect();
    for node in there {
        deployment.until(&format!("node {node} has what the primary has"), PATIENCE, |all| {
            let held = FinalData::read_local(all.nodes[node].address(), history).ok()?;
            // A request without an answer may be executed yet, however late: a link may have held it up.
            let data = FinalData::read(all.nodes[primary].address(), history).ok()?;
            held.agrees(&data).then_some(())
        })?;
    }
    Ok(wrong)
}
