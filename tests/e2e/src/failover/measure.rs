//! Faults under load, one after the other, and what each cost.

use crate::checker::{self, FinalData};
use crate::clock;
use crate::deployment::{E2eDeployment, E2eOptions, PATIENCE};
use crate::heavy::{HeavyLoad, value};
use crate::history::{ClientHistory, RequestOutcome, RequestRecord};
use crate::load::{ClientLoad, ClientTarget, LoadOptions};
use crate::network::{NetworkSite, PortGroup};
use crate::waiting::{self, WaitingWriters};
use anyhow::{Context, Result};
use redoubt_tests::TestClient;
use std::fmt;
use std::time::Duration;

/// Writers.
const CLIENTS: usize = 8;
/// Clients that send one write and wait, for each stream that is cut.
const WAITING: usize = 20;
/// Clients that write values of a megabyte all the time.
const HEAVY_CLIENTS: usize = 4;
const MEGABYTE: usize = 1 << 20;
/// Time limit for a full sync of gigabytes under load.
const FULL_SYNC: Duration = Duration::from_secs(600);
/// Before a fault, and after all is well again.
const CALM: Duration = Duration::from_millis(700);

/// An interval in which a node was stopping or down. Errors of its own clients then do not count against the
/// deployment.
#[derive(Clone, Copy, Debug)]
struct Downtime {
    node: usize,
    from: u64,
    to: u64,
}

/// The impact of one fault: write gap, lost writes, overlap of primaries and client errors.
#[derive(Clone, Debug, Default)]
struct FaultCost {
    gap: u64,
    lost: usize,
    /// Two primaries acknowledging, nanoseconds.
    overlap: u64,
    errors: usize,
}

/// The measured impacts of all faults of one kind.
#[derive(Clone, Debug)]
pub(super) struct FaultCosts {
    name: String,
    costs: Vec<FaultCost>,
}

impl FaultCosts {
    pub(super) const HEAD: &'static str = "\
| fault | rounds | writes resume after, median | worst | acknowledged writes lost | two primaries acknowledging | \
errors at clients of nodes that stayed |\n|---|---|---|---|---|---|---|";

    /// Returns the median and the longest time without writes, as two cells of a table.
    pub(super) fn gaps(&self) -> String {
        let mut gaps: Vec<u64> = self.costs.iter().map(|cost| cost.gap).collect();
        gaps.sort_unstable();
        format!("{:.0} ms | {:.0} ms", clock::ms(gaps[gaps.len() / 2]), clock::ms(gaps[gaps.len() - 1]))
    }

    pub(super) fn lost(&self) -> usize {
        self.costs.iter().map(|cost| cost.lost).sum()
    }
}

impl fmt::Display for FaultCosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let overlap = self.costs.iter().map(|cost| cost.overlap).max().unwrap_or(0);
        write!(
            f,
            "| {} | {} | {} | {} | {:.0} ms | {} |",
            self.name,
            self.costs.len(),
            self.gaps(),
            self.lost(),
            clock::ms(overlap),
            self.costs.iter().map(|cost| cost.errors).sum::<usize>()
        )
    }
}

/// A deployment that faults are measured on.
pub(super) struct FailoverBench {
    /// Clients that write large values. They end first.
    heavy: Option<HeavyLoad>,
    deployment: E2eDeployment,
    away: Vec<Downtime>,
}

impl FailoverBench {
    pub(super) fn start(options: &E2eOptions) -> Result<FailoverBench> {
        let deployment = match E2eDeployment::start(options)? {
            Some(deployment) => deployment,
            None => E2eDeployment::start(&E2eOptions { cuttable: false, ..options.clone() })?
                .context("loopback")?,
        };
        Ok(FailoverBench { deployment, heavy: None, away: Vec::new() })
    }

    /// Writes so many values of a megabyte, and starts clients that go on writing such values.
    pub(super) fn fill(&mut self, megabytes: usize) -> Result<()> {
        let (primary, value) = (self.deployment.wait_ready()?, value(MEGABYTE));
        let mut link = TestClient::connect_within(self.deployment.nodes[primary].address(), PATIENCE)?;
        for key in 0..megabytes {
            let reply =
                link.call_within(&[&b"SET"[..], format!("data:{key}").as_bytes(), &value], PATIENCE)?;
            anyhow::ensure!(!reply.is_error(), "{reply}");
        }
        self.heavy = Some(HeavyLoad::start(&self.deployment.addresses(), HEAVY_CLIENTS, MEGABYTE));
        Ok(())
    }

    pub(super) fn can_cut(&self) -> bool {
        self.deployment.network.can_cut()
    }

    /// Lets the fault happen so many times. `strike` returns when the deployment has everybody again.
    pub(super) fn measure(
        &mut self,
        name: &str,
        rounds: usize,
        strike: fn(&mut FailoverBench, usize) -> Result<()>,
    ) -> Result<FaultCosts> {
        let mut costs = Vec::new();
        for round in 0..rounds {
            let cost = self.once(strike).with_context(|| format!("{name}, round {round}"))?;
            eprintln!("{name}: {:.0} ms, {} lost, {} errors", clock::ms(cost.gap), cost.lost, cost.errors);
            costs.push(cost);
        }
        Ok(FaultCosts { name: name.into(), costs })
    }

    fn once(&mut self, strike: fn(&mut FailoverBench, usize) -> Result<()>) -> Result<FaultCost> {
        let primary = self.deployment.wait_ready()?;
        // Half of the clients are plain ones, through any node.
        let clients = [ClientTarget::Primary, ClientTarget::Any].repeat(CLIENTS / 2);
        let options = LoadOptions { clients, plain: true, ..LoadOptions::default() };
        let load = ClientLoad::start(&self.deployment.addresses(), &options);
        self.away.clear();
        let struck = load.wait_acked(100, PATIENCE).and_then(|()| {
            std::thread::sleep(CALM);
            let from = clock::now();
            strike(self, primary)?;
            self.deployment.wait_ready()?;
            std::thread::sleep(CALM);
            Ok(from)
        });
        let history = load.finish();
        let from = match struck {
            Ok(from) => from,
            Err(error) => return self.fail(&history, error),
        };
        let now_primary = self.deployment.wait_ready()?;
        let data = FinalData::read(self.deployment.nodes[now_primary].address(), &history)?;
        let wrong = checker::check(&history, &data);
        if !wrong.is_empty() {
            eprintln!("{}", wrong.join("\n"));
            self.keep(&history)?;
        }
        let errors = history.records.iter().filter(|record| self.is_an_error(record)).inspect(|record| {
            eprintln!("  {record:?}");
        });
        Ok(FaultCost {
            errors: errors.count(),
            gap: history.longest_gap(from, clock::now()),
            lost: checker::count_lost(&history, &data),
            overlap: checker::overlap(&history.acks).map_or(0, |(time, _)| time),
        })
    }

    fn fail<T>(&mut self, history: &ClientHistory, error: anyhow::Error) -> Result<T> {
        self.keep(history)?;
        Err(error)
    }

    fn keep(&mut self, history: &ClientHistory) -> Result<()> {
        self.deployment.keep = true;
        history.save(&self.deployment.dir.join("history.txt"))
    }

    /// True if a plain client of a node that stayed up got no successful reply.
    fn is_an_error(&self, record: &RequestRecord) -> bool {
        let given_up = record.note.as_deref() == Some("given up");
        let of_away = self.away.iter().any(|away| {
            away.node == usize::from(record.node) && record.returned >= away.from && record.invoked <= away.to
        });
        let is_plain = record.worker % 2 == 1 && usize::from(record.worker) < CLIENTS;
        record.outcome != RequestOutcome::Acked && is_plain && !given_up && !of_away
    }

    /// Lets the suspended nodes go on, and starts those that have ended.
    fn resume(&mut self) -> Result<()> {
        self.deployment.nodes.iter().filter(|node| node.is_running()).for_each(|node| node.signal("CONT"));
        self.deployment.start_missing();
        Ok(())
    }

    pub(super) fn kill(&mut self, node: usize) -> Result<()> {
        let from = clock::now();
        self.deployment.nodes[node].kill();
        self.come_back(node, from, FailoverBench::resume)
    }

    pub(super) fn silence(&mut self, node: usize) -> Result<()> {
        let from = clock::now();
        if !self.can_cut() {
            self.deployment.nodes[node].signal("STOP");
            return self.come_back(node, from, FailoverBench::resume);
        }
        self.deployment.network.isolate(&[NetworkSite::Node(node)])?;
        self.come_back(node, from, |bench| bench.deployment.network.heal())
    }

    /// Cuts only the node's replication streams, one after the other. Clients without a timeout must get truthful
    /// replies.
    pub(super) fn starve(&mut self, node: usize) -> Result<()> {
        let (from, nodes) = (clock::now(), self.deployment.nodes.len());
        let mut waiting = WaitingWriters::default();
        for other in (0..nodes).filter(|other| *other != node) {
            self.deployment.network.cut_wire(node, other, PortGroup::Clients)?;
            waiting.send(self.deployment.nodes[node].address(), WAITING)?;
            std::thread::sleep(Duration::from_millis(100));
        }
        self.come_back(node, from, |bench| bench.deployment.network.heal())?;
        let primary = self.deployment.wait_ready()?;
        let missing = waiting::missing(self.deployment.nodes[primary].address(), waiting.told(PATIENCE))?;
        anyhow::ensure!(missing.is_empty(), "{} waiting clients were told of lost writes", missing.len());
        Ok(())
    }

    pub(super) fn suspend(&mut self, node: usize) -> Result<()> {
        let from = clock::now();
        self.deployment.nodes[node].signal("STOP");
        std::thread::sleep(Duration::from_secs(10));
        self.come_back(node, from, FailoverBench::resume)
    }

    pub(super) fn terminate(&mut self, node: usize) -> Result<()> {
        let from = clock::now();
        self.deployment.nodes[node].signal("TERM");
        self.deployment.nodes[node].wait_exit(PATIENCE)?;
        self.come_back(node, from, FailoverBench::resume)
    }

    pub(super) fn roll(&mut self, _primary: usize) -> Result<()> {
        for node in 0..self.deployment.nodes.len() {
            self.terminate(node)?;
        }
        Ok(())
    }

    /// Waits until another leads, undoes the fault and waits until all is well.
    fn come_back(
        &mut self,
        node: usize,
        from: u64,
        undo: impl FnOnce(&mut FailoverBench) -> Result<()>,
    ) -> Result<()> {
        self.deployment.wait_other_primary(node)?;
        std::thread::sleep(CALM);
        undo(self)?;
        let is_complete = |all: &E2eDeployment| {
            (all.facts(all.primary()?)?.number("ha_in_sync") == all.nodes.len() as u64).then_some(())
        };
        self.deployment.until("the node has copied the data", FULL_SYNC, is_complete)?;
        self.deployment.wait_ready()?;
        self.away.push(Downtime { node, from, to: clock::now() });
        Ok(())
    }
}
