//! One machine: a clock, a disk, and the process that runs on it when it runs.

use crate::active::ActiveProcess;
use crate::data::DataPlane;
use crate::faults::ChangePlan;
use crate::files::{Fsync, SimFiles, WriteRecord};
use crate::moves::KeyMoves;
use crate::process::{RunningNode, SimDisk, SimMessage, SimSetup, StepResult};
use crate::raft::{PayloadKind, Raft};
use fastrand::Rng;
use redoubt_ha::controller::SpreadPolicy;
use redoubt_ha::entry::TopologyEntry;
use redoubt_ha::node::{HaNode, NodeInput, NodeSetup, OperatorRequest};
use redoubt_ha::topology::Announcement;
use redoubt_ha::{Incarnation, NodeId, Process, ShardId, Time, TimeSpan};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

/// State of a simulated node that is shutting down gracefully.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GracefulStop {
    pub(crate) deadline: u64,
    /// True if the stop will be cancelled.
    pub(crate) stays: bool,
    /// Duration of the downtime.
    pub(crate) length: u64,
}

/// A simulated machine: its clock, disk and inboxes, the node that runs on it, if any, and its current pause or hang.
#[derive(Debug)]
pub(crate) struct SimMachine {
    pub(crate) index: usize,
    /// The number of the peer address that its last process has had.
    pub(crate) address: usize,
    /// Microseconds the clock is ahead, and by how many millionths it runs fast.
    pub(crate) clock: (u64, i64),
    pub(crate) disk: SimDisk,
    /// `ha-zone` for the next start, and the milliseconds by which the time of day is wrong.
    pub(crate) place: Option<(usize, i64)>,
    pub(crate) running: Option<RunningNode>,
    /// Counts processes, so that ticks of dead ones end.
    pub(crate) life: u32,
    pub(crate) paused_until: u64,
    /// The data threads are hung from one moment to another.
    pub(crate) hung: Option<(u64, u64)>,
    /// The outcomes of the work that any process does on this machine.
    pub(crate) signs: redoubt_ha::HealthSigns,
    pub(crate) leaving: Option<GracefulStop>,
    pub(crate) inbox: Vec<(usize, SimMessage)>,
    data_inbox: Vec<(usize, SimMessage)>,
    setup: SimSetup,
}

impl SimMachine {
    pub(crate) fn new(index: usize, clock: (u64, i64), setup: SimSetup) -> SimMachine {
        SimMachine {
            index,
            address: index,
            clock,
            disk: SimDisk::default(),
            place: None,
            running: None,
            life: 0,
            paused_until: 0,
            hung: None,
            signs: Default::default(),
            leaving: None,
            inbox: Vec::new(),
            data_inbox: Vec::new(),
            setup,
        }
    }

    pub(crate) fn local(&self, now: u64) -> Time {
        let drift = now as i64 * self.clock.1 / 1_000_000;
        Time((now as i64 + drift) as u64 + self.clock.0)
    }

    fn new_node(&self, now: u64, setup: NodeSetup, fsync: Fsync) -> HaNode {
        let mut node = HaNode::new(self.local(now), setup);
        node.set_storage(fsync.kind(), false);
        if let Some((_, offset)) = self.place {
            node.set_clock(self.local(now), (now / 1000) as i64 + offset);
        }
        let copies = self.setup.machines / self.setup.shards as usize;
        let plan =
            self.setup.changes.or(self.place.map(|_| ChangePlan { copies, sync_time: 0, reader: None }));
        if let Some(plan) = plan {
            node.set_spread_policy(SpreadPolicy {
                moves_replicas: true,
                moves_primaries: true,
                ..SpreadPolicy::default()
            });
            node.set_spare_policy(Some(plan.policy()));
        }
        node
    }

    pub(crate) fn id(&self) -> Option<NodeId> {
        self.disk.id
    }

    pub(crate) fn process(&self) -> Option<Process> {
        self.running.as_ref().map(|running| running.node.me())
    }

    pub(crate) fn is_hung(&self, now: u64) -> bool {
        self.hung.is_some_and(|(from, until)| from <= now && now < until)
    }

    /// Starts a process on what the disk has.
    pub(crate) fn start(&mut self, now: u64, fresh_id: impl FnOnce() -> NodeId, rng: &mut Rng) {
        let local = self.local(now);
        let id = *self.disk.id.get_or_insert_with(fresh_id);
        // As in the server, only a running process takes the very next number.
        self.disk.incarnation += 10;
        self.life += 1;
        let me = Process { node: id, incarnation: Incarnation(self.disk.incarnation) };
        let SimSetup { timing, rules, fsync, expect, shards, .. } = self.setup.clone();
        let announcement = Announcement {
            clients: format!("m{}:6379", self.index),
            peers: self.setup.address(self.address),
            zone: self.place.map(|(zone, _)| zone.to_string()).unwrap_or_default(),
            priority: self.setup.priority(self.index),
            witness: self.index >= self.setup.servers(),
        };
        let raft = match self.disk.raft.take() {
            Some(raft) => raft.reboot(local, rng),
            None => Raft::new(id, timing.clone(), rules),
        };
        self.disk.sessions += 1 << 20;
        let stored = Arc::new(self.disk.files.stored.clone());
        let fsync = fsync.unwrap_or_else(|| Fsync::ALL[rng.usize(..Fsync::ALL.len())]);
        let mut data =
            DataPlane::new(me, std::mem::take(&mut self.disk.files), fsync, rules, self.disk.sessions);
        data.sync_time = self.setup.changes.map_or(0, |plan| plan.sync_time);
        if self.disk.damaged.is_some() {
            data.copy.step(redoubt_replication::CopyEvent::LoadFailed);
        }
        let setup = NodeSetup {
            me,
            announcement,
            timing,
            expect,
            shards,
            joins: self.disk.joins,
            promised: (self.disk.tries, self.disk.promised),
            initialised: raft.group.is_some(),
            asked: 0,
            rules,
        };
        let addresses = (0..self.setup.machines).map(|machine| self.setup.address(machine)).collect();
        self.running = Some(RunningNode {
            machine: self.index,
            address: self.address,
            node: self.new_node(now, setup, fsync),
            inputs: [NodeInput::Addresses(addresses)].into(),
            raft,
            data,
            facts: Arc::default(),
            applied: 0,
            apply_at: 0,
            told_group: Rc::default(),
            ticks: 0,
            loaded_at: now + if self.setup.load_time == 0 { 0 } else { rng.u64(..self.setup.load_time) },
            stored,
            orders: VecDeque::new(),
            orders_done: 0,
            orders_at: None,
            drain: 0,
            drained: 0,
            commit: redoubt_ha::commit::CommitTracker::new(rules),
            holdups: Default::default(),
            required_copies: 1,
            resync: None,
            news_at: None,
            moves: KeyMoves::default(),
        });
    }

    /// Kills the process: its memory is lost, and only the disk's content remains.
    pub(crate) fn crash(&mut self, rng: &mut Rng) {
        if let Some(running) = self.running.take() {
            self.disk.raft = Some(running.raft);
            self.disk.files = running.data.crashed(rng);
        }
        self.inbox.clear();
        self.data_inbox.clear();
        (self.paused_until, self.hung, self.leaving) = (0, None, None);
    }

    /// Stops the process gracefully, syncing its data first if persistence is on.
    pub(crate) fn stop(&mut self, rng: &mut Rng) {
        if let Some(running) = &mut self.running {
            running.data.stop();
        }
        self.crash(rng);
    }

    /// Returns the data that a node which begins anew here would have, as files.
    pub(crate) fn held(&self) -> Option<SimFiles> {
        let (records, shard) = match &self.running {
            Some(running) => (&running.data.log, running.data.holds),
            None if self.setup.changes.is_some() => (&self.disk.files.records, self.disk.files.shard),
            None => return None,
        };
        Some(SimFiles {
            records: records.clone(),
            shard,
            aside: self.files().aside.clone(),
            ..SimFiles::default()
        })
    }

    /// Returns the files that a start would load.
    pub(crate) fn files(&self) -> &SimFiles {
        self.running.as_ref().map_or(&self.disk.files, |running| &running.data.files)
    }

    /// Returns the data that this machine has of a shard, in memory and on its disk, also in damaged files.
    pub(crate) fn copies(&self, shard: ShardId) -> impl Iterator<Item = &[WriteRecord]> {
        let files = self.disk.damaged.iter().chain([self.files()]).map(|files| (&files.records, files.shard));
        let all = self.running.iter().map(|running| (&running.data.log, running.data.holds)).chain(files);
        all.filter(move |(_, held)| *held == Some(shard)).map(|(records, _)| &records[..])
    }

    /// Returns the shard that this machine's node leads, as far as it knows.
    pub(crate) fn led_shard(&self) -> Option<ShardId> {
        self.running.as_ref().and_then(|running| running.data.leads().map(|_| running.data.shard))
    }

    pub(crate) fn wipe(&mut self) {
        let joins = self.disk.joins && self.setup.changes.is_some();
        self.disk = SimDisk { sessions: self.disk.sessions, joins, ..SimDisk::default() };
    }

    /// Makes the data files of a machine that is down unreadable, if it has any.
    pub(crate) fn damage(&mut self) {
        if !self.disk.files.records.is_empty() {
            self.disk.damaged = Some(std::mem::take(&mut self.disk.files));
        }
    }

    /// Undoes `damage` on a machine that is down.
    pub(crate) fn repair(&mut self) {
        self.disk.files = self.disk.damaged.take().unwrap_or_default();
    }

    /// Runs `work` on the running process.
    fn with<R>(
        &mut self,
        now: u64,
        rng: &mut Rng,
        step: &mut StepResult,
        work: impl FnOnce(&mut ActiveProcess<'_>) -> R,
    ) -> Option<R> {
        let local = self.local(now);
        let hung = self.is_hung(now);
        let running = self.running.as_mut()?;
        running.node.set_health(self.signs);
        let (disk, setup, has_hung_disk) =
            (&mut self.disk, &self.setup, self.signs.disk_busy_for > TimeSpan(0));
        let mut active = ActiveProcess { running, disk, setup, now, local, hung, has_hung_disk, rng, step };
        let outcome = work(&mut active);
        active.settle();
        // The damaged files are set aside once a full sync is stored.
        let replaced = self.disk.damaged.take_if(|_| !running.data.copy.is_lost());
        running
            .data
            .files
            .aside
            .extend(replaced.into_iter().flat_map(|files| files.records.into_iter().chain(files.aside)));
        Some(outcome)
    }

    pub(crate) fn tick(&mut self, now: u64, rng: &mut Rng, step: &mut StepResult) {
        let stalled_for = self.hung.filter(|_| self.is_hung(now)).map_or(0, |(from, _)| now - from);
        if stalled_for == 0 && !self.data_inbox.is_empty() {
            for (from, message) in std::mem::take(&mut self.data_inbox) {
                self.receive(now, from, message, rng, step);
            }
        }
        self.with(now, rng, step, |active| active.tick(TimeSpan(stalled_for)));
    }

    pub(crate) fn receive(
        &mut self,
        now: u64,
        from: usize,
        message: SimMessage,
        rng: &mut Rng,
        step: &mut StepResult,
    ) {
        let is_data =
            matches!(message, SimMessage::Data(_) | SimMessage::Request { .. } | SimMessage::Move(_));
        if is_data && self.is_hung(now) && self.running.is_some() {
            return self.data_inbox.push((from, message));
        }
        self.with(now, rng, step, |active| active.receive(message));
    }

    pub(crate) fn wake(&mut self, now: u64, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.wake());
    }

    pub(crate) fn hand_over(&mut self, now: u64, leaving: bool, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.request(OperatorRequest::FailOver { to: None, leaving }));
    }

    pub(crate) fn transfer(&mut self, now: u64, to: NodeId, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.transfer(to));
    }

    /// Starts migrating a key to shard `to`, if it is served here.
    pub(crate) fn begin_move(
        &mut self,
        now: u64,
        (key, to): (u8, ShardId),
        rng: &mut Rng,
        step: &mut StepResult,
    ) {
        self.with(now, rng, step, |active| active.move_by_hand(key, to));
    }

    /// Tells the process that `agreed` Raft entries were committed when it asked, so that it can settle its imports.
    pub(crate) fn settle_fills(&mut self, now: u64, agreed: usize, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.settle_fills(agreed));
    }

    /// Proposes a topology entry through this machine on behalf of an operator.
    pub(crate) fn propose(&mut self, now: u64, entry: TopologyEntry, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.propose(PayloadKind::Entry(entry.into())));
    }

    /// Passes CLUSTER FORGET to this machine's node.
    pub(crate) fn forget(&mut self, now: u64, node: NodeId, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.request(OperatorRequest::Forget(node)));
    }

    /// Starts a graceful stop, as on SIGTERM: a primary hands over if it can, and a replica leaves the in-sync set.
    pub(crate) fn leave(&mut self, now: u64, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| {
            let leads = active.running.node.agent().leads().is_some();
            active.request(match leads {
                true => OperatorRequest::FailOver { to: None, leaving: true },
                false => OperatorRequest::Leave,
            })
        });
    }

    /// Cancels a graceful stop.
    pub(crate) fn stay(&mut self, now: u64, rng: &mut Rng, step: &mut StepResult) {
        self.with(now, rng, step, |active| active.request(OperatorRequest::Stay));
    }

    /// True if other nodes depend on this process, as far as it knows.
    pub(crate) fn is_missed(&self) -> bool {
        let Some(running) = &self.running else { return false };
        let in_sync = |running: &RunningNode| {
            let shard = running.facts.topology.shards.get(&running.data.shard);
            shard.is_some_and(|shard| shard.in_sync.contains_key(&running.raft.me))
        };
        running.node.agent().leads().is_some()
            || (running.node.agent().follows().is_some() && in_sync(running))
    }
}
