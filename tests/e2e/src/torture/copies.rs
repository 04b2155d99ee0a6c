//! A second fault while the first is being repaired, and power cuts after which a minority stays off. The checker reads what
//! each disk and each surviving process holds, and the deployment must end with all acknowledged writes among those.

use super::TortureOptions;
use super::ledger::{self, LedgerWriter};
use crate::deployment::{DISK_MEGABYTES, E2eDeployment, E2eOptions, PATIENCE};
use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// Writes more than the backlog holds, into so many keys that a delay for each makes snapshots and loads last.
const FILL: &str = "for i = 1, 500 do redis.call('SET', KEYS[1] .. i, string.rep('x', 3000)) end";
const KEY_DELAY_MICROS: &str = "1000";

/// The nodes of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Three copies.
    Three,
    /// Two copies and a witness.
    Witness,
    /// Three shards with one replica each.
    Cluster,
}

/// The persistence of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// The settings name none.
    Default,
    /// No files.
    Off,
    /// Only `save` rules.
    Snapshots,
    /// The append-only file, with this `appendfsync`.
    Append(&'static str),
}

redoubt_effort::event_kinds! {
    /// The work that the second fault interrupts.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Repair {
        /// A replica copies all data.
        FullSync,
        /// A replica has just entered the in-sync set after that.
        EndOfFullSync,
        /// A restarted node loads its files.
        Load,
        /// The nodes write a base file or a snapshot.
        Rewrite,
        /// All nodes have restarted, and choose a primary.
        Recovery,
        /// A replica has been stopped.
        Absence,
        /// None: all nodes lose power at once, and a minority stays off.
        Outage,
    }
}

/// Configuration of a round.
#[derive(Clone, Debug)]
pub struct CopiesPlan {
    /// The server; none: as the other tests find it.
    pub program: Option<PathBuf>,
    /// The nodes.
    pub shape: Shape,
    /// Their persistence.
    pub persistence: Persistence,
    /// The repairs to interrupt, one after the other.
    pub repairs: Vec<Repair>,
    /// The longest time by which the best copy starts after the others.
    pub delay: Duration,
    /// Chooses nodes and times.
    pub seed: u64,
}

impl CopiesPlan {
    pub(super) fn random(settings: &TortureOptions, seed: u64) -> CopiesPlan {
        use Persistence::{Append, Default, Off, Snapshots};
        let mut rng = Rng::with_seed(seed);
        CopiesPlan {
            program: settings.program.clone(),
            shape: [Shape::Three, Shape::Witness, Shape::Cluster][rng.usize(..3)],
            persistence: [Default, Off, Snapshots, Append("no"), Append("everysec"), Append("always")]
                [rng.usize(..6)],
            repairs: (0..settings.faults).map(|_| Repair::ALL[rng.usize(..Repair::ALL.len())]).collect(),
            // Longer than every timeout of the control plane.
            delay: Duration::from_secs(13),
            seed,
        }
    }

    fn prepare(&self) -> Option<E2eDeployment> {
        let options =
            if self.shape == Shape::Cluster { E2eOptions::cluster(3) } else { E2eOptions::default() };
        let options = E2eOptions {
            program: self.program.clone(),
            has_witness: self.shape == Shape::Witness,
            ..options
        }
        .sparing_slow_replicas()
        .with("cluster-require-full-coverage", "no")
        // Full syncs are among the repairs.
        .with("ha-backlog-max", "1mb")
        .with("key-load-delay", KEY_DELAY_MICROS)
        .with("rdb-key-save-delay", KEY_DELAY_MICROS);
        let disk = redoubt_tests::needs::is_root().then_some(DISK_MEGABYTES);
        let mut deployment = E2eDeployment::prepare(&E2eOptions { disk, ..options.clone() })
            .or_else(|| E2eDeployment::prepare(&options))?;
        for node in &mut deployment.nodes {
            match self.persistence {
                Persistence::Default => {
                    ["save", "appendonly", "appendfsync"].iter().for_each(|name| node.unset(name))
                }
                Persistence::Off => {}
                Persistence::Snapshots => node.set_all(&[("save", "3600 1")]),
                Persistence::Append(policy) => {
                    node.set_all(&[("appendonly", "yes"), ("appendfsync", policy)])
                }
            }
        }
        Some(deployment)
    }
}

/// Runs a round. Says what was done.
///
/// # Errors
/// When a write that survived is lost or doubled, or the deployment does not recover.
pub fn run(plan: &CopiesPlan) -> Result<String> {
    println!("seed {}: {:?}, persistence {:?}", plan.seed, plan.shape, plan.persistence);
    let (deployment, rng) = (plan.prepare().context("a deployment")?, Rng::with_seed(plan.seed));
    let mut round = CopiesRound { plan, deployment, rng, copies: Vec::new(), held: BTreeMap::new() };
    round.deployment.start_missing();
    let (mut list, mut gone) = (round.settle()?, 0);
    for repair in &plan.repairs {
        let outcome = round.interrupt(*repair, &mut list).with_context(|| format!("{repair:?}"));
        gone += outcome.inspect_err(|_| round.deployment.keep = true)?;
    }
    Ok(format!("{} writes kept; {gone} acknowledged ones were in no surviving copy", list.len()))
}

struct CopiesRound<'p> {
    plan: &'p CopiesPlan,
    deployment: E2eDeployment,
    rng: Rng,
    /// The nodes that have the list, the primary first.
    copies: Vec<usize>,
    /// The writes that each of them is known to hold.
    held: BTreeMap<usize, Vec<u64>>,
}

impl CopiesRound<'_> {
    /// Causes both faults and checks the outcome. Returns the number of acknowledged writes that no copy has kept.
    fn interrupt(&mut self, repair: Repair, list: &mut Vec<u64>) -> Result<usize> {
        let writer = self.write()?;
        self.fill()?;
        self.read_memories();
        let (before, replica) = (writer.acknowledged(), self.copies[self.rng.usize(1..self.copies.len())]);
        self.begin(repair, replica)?;
        let all: Vec<usize> = (0..self.deployment.nodes.len()).collect();
        let others = self.copies.iter().copied().filter(|node| *node != replica).collect();
        let victims = match repair {
            Repair::Outage | Repair::EndOfFullSync => all,
            Repair::Absence => others,
            _ => vec![vec![self.copies[0]], vec![replica], others, self.copies.clone(), all]
                .swap_remove(self.rng.usize(..5)),
        };
        println!("  {repair:?} of {replica}, then {victims:?} crash (copies {:?})", self.copies);
        // A test machine that stalls can take a node out of the set.
        if repair == Repair::Outage {
            self.await_in_sync(self.copies.len())?;
        }
        self.crash(&victims)?;
        let acknowledged = &writer.finish() | &list.iter().copied().collect();
        let count = |node: &usize| {
            self.held.get(node).into_iter().flatten().filter(|write| acknowledged.contains(write)).count()
        };
        let best = self.copies.iter().copied().max_by_key(count).context("a copy")?;
        let mut expected = &acknowledged & &self.held.values().flatten().copied().collect();
        if repair == Repair::EndOfFullSync && self.plan.persistence != Persistence::Off {
            ensure!(
                before.is_subset(&self.held[&replica].iter().copied().collect()),
                "node {replica} was in sync before it had stored its full sync"
            );
        }
        if self.plan.persistence == Persistence::Append("always") {
            expected.clone_from(&acknowledged);
            if repair == Repair::Outage {
                expected.extend(self.go_on_without_minority()?);
            }
        }
        self.start_with_last(best);
        *list = self.settle()?;
        let found: BTreeSet<u64> = list.iter().copied().collect();
        ensure!(found.len() == list.len(), "a write has run twice");
        let lost = expected.difference(&found).count();
        ensure!(
            lost == 0,
            "{lost} of {} acknowledged writes that had survived are lost; node {best} had most",
            expected.len()
        );
        Ok(acknowledged.difference(&found).count())
    }

    /// Causes the first fault, and returns while it is being repaired.
    fn begin(&mut self, repair: Repair, replica: usize) -> Result<()> {
        match repair {
            Repair::FullSync => self.force_full_sync(replica)?,
            Repair::EndOfFullSync => {
                return self.force_full_sync(replica).and_then(|()| self.await_in_sync(self.copies.len()));
            }
            Repair::Load => self.crash(&[replica]).map(|()| self.deployment.start_missing())?,
            Repair::Rewrite => {
                let appends = matches!(self.plan.persistence, Persistence::Default | Persistence::Append(_));
                let command = if appends { "BGREWRITEAOF" } else { "BGSAVE" };
                self.copies.iter().for_each(|node| drop(self.deployment.ask(*node, &[command])));
            }
            Repair::Recovery => {
                self.crash(&self.copies.clone())?;
                self.deployment.start_missing();
                self.pause(1500);
            }
            Repair::Absence => {
                self.deployment.nodes[replica].stop();
                self.crash(&[replica])?;
                self.pause(1500);
            }
            Repair::Outage => {}
        }
        self.pause(700);
        Ok(())
    }

    fn force_full_sync(&mut self, replica: usize) -> Result<()> {
        let full_syncs = |all: &E2eDeployment| all.nodes[replica].log().matches("Full resync from").count();
        let before = full_syncs(&self.deployment);
        self.deployment.nodes[replica].signal("STOP");
        self.await_in_sync(self.copies.len() - 1)?;
        let primary = self.primary()?;
        self.deployment.until("the replicas are disconnected", PATIENCE, |all| {
            all.ask(primary, &["CLIENT", "KILL", "TYPE", "replica"])
        })?;
        let offset =
            |all: &E2eDeployment, name| all.nodes[primary].field("replication", name).parse::<u64>().ok();
        let sent = offset(&self.deployment, "master_repl_offset");
        self.fill()?;
        self.fill()?;
        self.deployment.until("the backlog has moved on", PATIENCE, |all| {
            (offset(all, "repl_backlog_first_byte_offset")? > sent? + 1).then_some(())
        })?;
        self.deployment.nodes[replica].signal("CONT");
        self.deployment.until("a full sync begins", PATIENCE, |all| (full_syncs(all) > before).then_some(()))
    }

    /// Kills these nodes at once, drops what their disks have not synced, and reads the rest.
    fn crash(&mut self, nodes: &[usize]) -> Result<()> {
        let all = &mut self.deployment;
        nodes
            .iter()
            .filter(|node| all.nodes[**node].is_running())
            .for_each(|node| all.nodes[*node].signal("KILL"));
        nodes.iter().for_each(|node| all.nodes[*node].kill());
        for node in nodes {
            all.disks.get(*node).map(|disk| disk.cut_power()).transpose()?;
            if self.copies.contains(node) {
                self.held.insert(*node, ledger::on_disk(&all.nodes[*node])?);
            }
        }
        self.read_memories();
        Ok(())
    }

    fn read_memories(&mut self) {
        for node in &self.copies {
            // A process that has dropped writes is still held to them.
            let held = self.held.entry(*node).or_default();
            let all: BTreeSet<u64> = ledger::in_memory(&self.deployment.nodes[*node])
                .into_iter()
                .flatten()
                .chain(held.drain(..))
                .collect();
            held.extend(all);
        }
    }

    /// Starts all nodes but a minority, which includes a copy of the list or the witness. Returns the writes that they take.
    fn go_on_without_minority(&mut self) -> Result<BTreeSet<u64>> {
        let count = self.deployment.nodes.len();
        let mut off = vec![self.rng.usize(..count)];
        if self.plan.shape == Shape::Cluster && !self.copies.contains(&off[0]) {
            off.push(self.copies[self.rng.usize(..self.copies.len())]);
        }
        (0..count).filter(|node| !off.contains(node)).for_each(|node| self.deployment.start_node(node));
        Ok(self
            .write()
            .with_context(|| format!("a majority with every write does not go on without {off:?}"))?
            .finish())
    }

    /// Starts the stopped nodes, and gives them time to go on without `last`.
    fn start_with_last(&mut self, last: usize) {
        self.deployment.away.insert(last);
        self.deployment.start_missing();
        if !self.deployment.nodes[last].is_running() {
            std::thread::sleep(self.plan.delay / if self.rng.bool() { 1 } else { 8 });
        }
        self.deployment.away.clear();
        self.deployment.start_missing();
    }

    /// Waits until all nodes are ready and have the same list, and returns it.
    fn settle(&mut self) -> Result<Vec<u64>> {
        let shape = self.plan.shape;
        let (copies, list) =
            self.deployment.until("all nodes are ready, with the same list", PATIENCE, |all| {
                (0..all.nodes.len())
                    .all(|node| all.facts(node).is_some_and(|facts| facts.get("ha_ready") == "1"))
                    .then_some(())?;
                let copies = copies_in(all, shape)?;
                let lists: Vec<Vec<u64>> =
                    copies.iter().map(|node| ledger::in_memory(&all.nodes[*node])).collect::<Option<_>>()?;
                lists.iter().all(|list| *list == lists[0]).then(|| (copies, lists[0].clone()))
            })?;
        (self.copies, self.held) = (copies, BTreeMap::new());
        let primary = self.primary()?;
        self.copies.sort_by_key(|node| *node != primary);
        Ok(list)
    }

    fn primary(&mut self) -> Result<usize> {
        self.deployment.until("the list has a primary", PATIENCE, |all| {
            all.primaries().iter().map(|(node, _)| *node).find(|node| self.copies.contains(node))
        })
    }

    fn await_in_sync(&mut self, count: usize) -> Result<()> {
        self.deployment.until(&format!("{count} copies are in sync"), PATIENCE, |all| {
            let mut facts = self.copies.iter().filter_map(|node| all.facts(*node));
            facts.any(|facts| facts.is_serving() && facts.number("ha_in_sync") == count as u64).then_some(())
        })
    }

    /// Starts a writer, and waits until some of its writes are acknowledged.
    fn write(&mut self) -> Result<LedgerWriter> {
        let writer = LedgerWriter::start(
            self.copies.iter().map(|node| self.deployment.nodes[*node].address()).collect(),
        );
        self.deployment.until("writes are acknowledged", PATIENCE, |_| {
            (writer.acknowledged().len() >= 20).then_some(())
        })?;
        Ok(writer)
    }

    fn fill(&mut self) -> Result<()> {
        self.deployment.until("the other keys are written", PATIENCE, |all| {
            self.copies
                .iter()
                .filter_map(|node| all.ask(*node, &["EVAL", FILL, "1", "{a}"]))
                .find(|reply| !reply.is_error())
                .map(drop)
        })
    }

    fn pause(&mut self, max_ms: u64) {
        std::thread::sleep(Duration::from_millis(self.rng.u64(..max_ms)));
    }
}

/// Returns the nodes that hold the list.
fn copies_in(all: &E2eDeployment, shape: Shape) -> Option<Vec<usize>> {
    if shape != Shape::Cluster {
        return Some((0..if shape == Shape::Three { 3 } else { 2 }).collect());
    }
    let ranges = all.ask(0, &["CLUSTER", "SLOTS"])?.elements()?;
    let range = ranges
        .iter()
        .map(|range| range.list())
        .find(|range| (range[0].int()..=range[1].int()).contains(&ledger::SLOT))?;
    let named: Vec<String> =
        range[2..].iter().map(|node| format!("{}:{}", node.list()[0].text(), node.list()[1].int())).collect();
    (named.len() == 2).then(|| {
        (0..all.nodes.len()).filter(|node| named.contains(&all.nodes[*node].address().to_string())).collect()
    })
}
