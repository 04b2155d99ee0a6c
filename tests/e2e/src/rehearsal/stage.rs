//! A deployment under load, and the means by which events act on it.

use super::checks::FAILOVER_TIME;
use super::load::Load;
use super::machines::Machines;
use super::manual;
use super::observations::{NODES, Observations, now};
use super::tools::Tool;
use super::values::{DataShape, ballast, draw};
use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use redoubt_tests::TestClient;
use std::path::Path;
use std::time::Duration;

/// The time for anything that a deployment does by itself.
pub const PATIENCE: Duration = Duration::from_secs(45);
/// The time between two looks at a condition.
const LOOK: Duration = Duration::from_millis(50);

/// A backup, with the moments between which it was taken, as the number of additions to each series.
#[derive(Debug)]
pub struct Backup {
    /// The command that takes it.
    pub tool: Tool,
    /// Its name in the machines' folder.
    pub file: String,
    /// True unless the scene can keep the command from succeeding.
    pub must_succeed: bool,
    /// Those that were acknowledged when it began.
    pub acknowledged_before: Vec<u64>,
    /// Those that were sent when it ended.
    pub sent_after: Option<Vec<u64>>,
}

/// Work that keeps a fault at a node up, if it is done again and again.
pub type Upkeep = fn(&mut Stage, usize);

/// The deployment, its load, and the record of the present scene.
#[derive(Debug)]
pub struct Stage {
    /// The clients. They end before the machines.
    pub load: Load,
    /// The commands that events have started, and have yet to wait for.
    pub tools: Vec<Tool>,
    /// The connections that events hold open until the end of the scene.
    pub connections: Vec<TestClient>,
    /// The backups that are to be restored after the scene.
    pub backups: Vec<Backup>,
    /// The upkeep of the running events, each with its node.
    pub upkeep: Vec<(Upkeep, usize)>,
    /// The machines.
    pub machines: Machines,
    /// The record.
    pub seen: Observations,
    /// The source of all that events draw.
    pub rng: Rng,
}

impl Stage {
    /// Starts the nodes with this program, on machines with so much memory and with the disks for so much data. Returns `None` if
    /// this computer lacks the means.
    ///
    /// # Errors
    /// When the machines cannot be made, or the deployment does not form.
    pub fn set(program: &Path, machine_bytes: u64, data_bytes: u64, seed: u64) -> Result<Option<Stage>> {
        let machines = Machines::prepare(machine_bytes, manual::disk_bytes(data_bytes))?;
        let Some(mut machines) = machines else { return Ok(None) };
        (0..NODES).for_each(|node| machines.start_program(node, program, &[]));
        let mut stage = Stage {
            load: Load::default(),
            tools: Vec::new(),
            connections: Vec::new(),
            backups: Vec::new(),
            upkeep: Vec::new(),
            machines,
            seen: Observations::default(),
            rng: Rng::with_seed(seed),
        };
        let primary = stage.await_three_copies()?;
        let maxmemory = stage.machines.info(primary, "memory").number("maxmemory");
        ensure!(maxmemory == manual::maxmemory(machine_bytes), "a node does not see the size of its machine");
        Ok(Some(stage))
    }

    /// Draws and writes so many bytes of data, and starts the clients that change them.
    ///
    /// # Errors
    /// When the deployment does not take the data.
    pub fn start_load(&mut self, shape: DataShape, data_bytes: u64) -> Result<()> {
        let primary = self.await_three_copies()?;
        for series in draw(&mut self.rng, shape, data_bytes) {
            self.load.fill(&self.machines, primary, series)?;
        }
        let rest = data_bytes.saturating_sub(self.data_bytes(primary)?);
        self.load.fill(&self.machines, primary, ballast(shape, rest))?;
        self.await_three_copies()?;
        self.load.start(&self.machines, &mut self.rng);
        Ok(())
    }

    /// Returns the memory that counts for a node's `maxmemory`.
    ///
    /// # Errors
    /// When the node does not answer.
    pub fn data_bytes(&self, node: usize) -> Result<u64> {
        let info = self.machines.info(node, "memory");
        let number = |name| info.get(name).parse::<u64>().context("the node does not report its memory");
        Ok(number("used_memory")? - number("mem_not_counted_for_evict")?)
    }

    /// Notes that a node is not healthy from now on, and allows all clients the time of a failover.
    pub fn harm(&mut self, node: usize) {
        self.seen.timeline.outages.push((node, now()..Duration::MAX));
        self.pause(FAILOVER_TIME);
    }

    /// Notes that a node is healthy again after the time of a failover, in which its clients return. The end of a scene does that too.
    pub fn recover(&mut self, node: usize) {
        let outages = self.seen.timeline.outages.iter_mut().filter(|(own, _)| *own == node);
        outages.for_each(|(_, span)| span.end = span.end.min(now() + FAILOVER_TIME));
    }

    /// Allows all clients to wait or fail for this time.
    pub fn pause(&mut self, time: Duration) {
        self.seen.timeline.pauses.push(now()..now() + time);
    }

    /// Ends all pauses after the time of a failover at the latest.
    pub fn end_pauses(&mut self) {
        self.seen.timeline.pauses.iter_mut().for_each(|span| span.end = span.end.min(now() + FAILOVER_TIME));
    }

    /// Returns the nodes that the test has not harmed.
    pub fn healthy(&self) -> Vec<usize> {
        (0..NODES).filter(|node| self.seen.timeline.is_healthy(*node, now())).collect()
    }

    /// Draws a healthy node other than this one.
    pub fn healthy_other(&mut self, node: usize) -> usize {
        let others = Vec::from_iter(self.healthy().into_iter().filter(|other| *other != node));
        self.rng.choice(others).expect("a scene leaves a further node healthy")
    }

    /// Returns the healthy node that serves as the primary, if there is one.
    pub fn primary(&self) -> Option<usize> {
        self.healthy().into_iter().find(|node| self.machines.info(*node, "ha").is_serving())
    }

    /// Keeps up the running events until `find` returns a value, or until `patience` is over.
    pub fn within<T>(
        &mut self,
        patience: Duration,
        mut find: impl FnMut(&mut Stage) -> Option<T>,
    ) -> Option<T> {
        let deadline = now() + patience;
        loop {
            let (next, found) = (now() + LOOK, find(self));
            if found.is_some() || now() >= deadline {
                return found;
            }
            for (keep_up, node) in self.upkeep.clone() {
                keep_up(self, node);
            }
            std::thread::sleep(next.min(deadline).saturating_sub(now()));
        }
    }

    /// Keeps up the running events until this time.
    pub fn hold_until(&mut self, time: Duration) {
        self.within(time.saturating_sub(now()), |_| None::<()>);
    }

    /// Waits for a condition that an event needs in order to go on.
    ///
    /// # Errors
    /// When it does not come true within `PATIENCE`.
    pub fn until(&mut self, what: &str, mut is_true: impl FnMut(&mut Stage) -> bool) -> Result<()> {
        let found = self.within(PATIENCE, |stage| is_true(stage).then_some(()));
        found.with_context(|| format!("never: {what}; {}", self.machines.state()))
    }

    /// Waits until all nodes are ready and in sync, and returns the primary.
    ///
    /// # Errors
    /// When they are not within `PATIENCE`.
    pub fn await_three_copies(&mut self) -> Result<usize> {
        let primary = self.within(PATIENCE, |stage| stage.machines.primary_of_three_copies());
        primary.with_context(|| format!("never: all nodes are in sync; {}", self.machines.state()))
    }

    /// Kills a node and starts it again.
    pub fn restart(&mut self, node: usize) {
        self.machines.kill(node);
        self.machines.start(node);
    }

    /// Starts a command of `redoubt-server`.
    ///
    /// # Errors
    /// When the program cannot be run.
    pub fn start_tool(&mut self, line: &str) -> Result<()> {
        self.tools.push(Tool::start(&self.machines.folder, line)?);
        Ok(())
    }

    /// Waits for the running command of this name. Returns whether it has succeeded in time, and its output.
    pub fn await_tool(&mut self, name: &str) -> (bool, String) {
        let at =
            self.tools.iter().position(|tool| tool.line.starts_with(name)).expect("the command was started");
        let mut tool = self.tools.remove(at);
        (self.within(PATIENCE, |_| tool.outcome()) == Some(true), tool.output())
    }

    /// As `await_tool`, for a procedure of the manual. Notes its failure, and returns whether it has succeeded.
    pub fn await_procedure(&mut self, name: &str) -> bool {
        let (has_succeeded, output) = self.await_tool(name);
        self.seen.failed_procedures.extend((!has_succeeded).then(|| format!("{name} has failed: {output}")));
        has_succeeded
    }
}
