//! One group of slots on its way to another shard.

use super::catch_up::{CatchUp, CatchUpStep};
use super::copy::SlotCopy;
use super::imports::VOID;
use super::storing::{MigrationRoute, TargetFiles};
use super::task::MigrationTask;
use crate::ClusterContext;
use crate::index_reconciler::clear_outdated_catalog;
use crate::libraries::delete_outdated;
use crate::offered_code::OfferedCode;
use crate::slot_stream::SlotStream;
use redoubt_clock::unix_ms;
use redoubt_engine::admission::slots::SlotBounds;
use redoubt_engine::client::Mail;
use redoubt_engine::commit::drain::FlushHold;
use redoubt_engine::commit::stages::{CallStage, reach};
use redoubt_ha::SafetyRules;
use redoubt_ha::release::ReleaseSource;
use redoubt_ha::slot_move::{MoveCause, MoveOutcome, MoveProposal, SlotMove};
use redoubt_ha::topology::Topology;
use redoubt_node::{Ha, Request};
use redoubt_replication::NodeCommand;
use redoubt_store::{PartitionSet, Txn};
use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Between two tries to have the nodes agree.
const AGAIN: Duration = Duration::from_millis(100);

/// Moves one group of slots, all in one partition, from this node to another shard as a step of a `MigrationTask`.
pub(super) struct GroupMigration<'m> {
    pub(super) context: &'m Arc<ClusterContext>,
    pub(super) ha: &'m Ha,
    pub(super) task: &'m MigrationTask,
    pub(super) route: MigrationRoute,
    pub(super) slots: SlotBounds,
    pub(super) cause: MoveCause,
    /// Shared by all groups of the task.
    pub(super) offered: &'m RefCell<OfferedCode>,
}

impl GroupMigration<'_> {
    /// Moves the group. When this fails the slots are where they were.
    pub(super) fn run(&self, link: &mut SlotStream) -> Result<(), String> {
        let outcome = loop {
            match self.attempt(link) {
                Ok(true) => break Ok(()),
                // There is nothing left of what was copied.
                Ok(false) => {}
                Err(why) => break Err(why),
            }
        };
        if outcome.is_err() && !*self.context.core.stop.borrow() {
            // Without it the other side keeps what it has got for longer.
            let _ = self.end(link, &[VOID.as_bytes()]);
        }
        outcome
    }

    /// Copies the group and hands it over. False if all data were removed meanwhile.
    fn attempt(&self, link: &mut SlotStream) -> Result<bool, String> {
        self.check()?;
        self.proposal(&self.ha.view().topology)?;
        self.begin(link)?;
        clear_outdated_catalog(self.context, self.route.to.0).map_err(|error| error.to_string())?;
        delete_outdated(self.context, self.route.to.0, link).map_err(|error| error.to_string())?;
        let mut files = TargetFiles::new(self.context, self.route, link.writes());
        let mut copy = SlotCopy::new(self.context, self.task, self.slots)?;
        self.add_indexes(link);
        let (mut catch_up, mut is_stored) = (CatchUp::default(), false);
        loop {
            self.check()?;
            let began = Instant::now();
            let waited = copy.step(link)?;
            if copy.is_emptied() {
                return Ok(false);
            }
            if !copy.is_complete() {
                continue;
            }
            self.offer_libraries(link)?;
            self.offered.borrow_mut().offer_scripts(self.context, link).map_err(|error| error.to_string())?;
            link.settle().map_err(|error| error.to_string())?;
            // Most of it is stored while clients go on.
            if !is_stored && files.lack(&self.ha.view().topology, link.writes()) {
                files.store(link.writes(), || self.check().and_then(|()| copy.follow(link)))?;
                is_stored = true;
                continue;
            }
            // During the handover no new call competes for the partition.
            match catch_up.after(began.elapsed() - waited, self.pause_limit()) {
                CatchUpStep::Again => {}
                CatchUpStep::HandOver => return self.hand_over(&mut copy, link, &mut files),
                CatchUpStep::GiveUp => {
                    return Err("clients change the slots faster than the other node takes it".into());
                }
            }
        }
    }

    /// Returns the longest time for which a step of the handover may make clients wait.
    fn pause_limit(&self) -> Duration {
        Duration::from_micros(self.ha.view().timing.handover.0 / 2)
    }

    fn target_has_slots(&self) -> bool {
        self.ha.view().topology.slots.iter().any(|range| range.shard == self.route.to.0)
    }

    fn offer_libraries(&self, link: &mut SlotStream) -> Result<(), String> {
        let offered = self.offered.borrow_mut().offer_libraries(self.context, link, self.target_has_slots());
        offered.map_err(|error| error.to_string())
    }

    /// Gives the search indexes to a shard without slots, which changes of indexes pass by. A later change begins the copy anew.
    fn add_indexes(&self, link: &mut SlotStream) {
        let catalog = self.context.core.keyspace.indexes().catalog();
        if catalog.iter().len() == 0 || self.target_has_slots() {
            return;
        }
        link.add(0, &[b"MULTI"]);
        catalog.iter().for_each(|(name, _)| link.add(0, &[b"FT._DROPINDEXIFX", name.as_bytes()]));
        // Synonyms and dictionaries have no command for one shard. They come with the agreed definitions.
        catalog
            .definitions()
            .iter()
            .filter(|call| call[0].starts_with(b"FT._"))
            .for_each(|call| link.add(0, &call.iter().map(Vec::as_slice).collect::<Vec<_>>()));
        link.add(0, &[b"EXEC"]);
    }

    fn begin(&self, link: &mut SlotStream) -> Result<(), String> {
        let MigrationRoute { to, from } = self.route;
        let cluster = self.ha.view().cluster.map(|id| format!("{id:032x}")).unwrap_or_default();
        let (first, last) = (u64::from(self.slots.0), u64::from(self.slots.1));
        let numbers = [to.0.0, to.1.0, first, last, from.0.0, from.1.0].map(|number| number.to_string());
        let ranges = self.task.ranges(" ");
        let mut words: Vec<&[u8]> = vec![cluster.as_bytes()];
        words.extend(numbers.iter().map(String::as_bytes));
        words.extend([self.task.name().as_bytes(), ranges.as_bytes()]);
        link.call_node(NodeCommand::SlotStream, &words).map_err(|error| error.to_string())
    }

    /// Fails if the migration was cancelled or this node is no longer the primary.
    fn check(&self) -> Result<(), String> {
        if self.task.is_cancelled() {
            return Err("cancelled".into());
        }
        if !self.ha.gate.is_serving() {
            return Err("this node is not the primary any more".into());
        }
        Ok(())
    }

    /// Pauses the slots' clients, sends the last changes, and commits the new owner through Raft. The clients resume on
    /// the slots' owner. False if the data was flushed meanwhile.
    fn hand_over(
        &self,
        copy: &mut SlotCopy<'_>,
        link: &mut SlotStream,
        files: &mut TargetFiles<'_>,
    ) -> Result<bool, String> {
        let Some(slots) = &self.context.core.slots else { return Err("this is no cluster".into()) };
        let partition = PartitionSet::of(self.context.core.keyspace.partition_of(self.slots.0));
        let drain = |limit| self.context.core.drain(partition, limit).map_err(|error| error.to_string());
        reach(CallStage::Admitted, "handover");
        // Clients would wait as long as a replica that is about to leave the in-sync set, or a script that holds the partition now.
        let timing = self.ha.view().timing.clone();
        self.await_commit(Duration::from(timing.replica_timeout) + timing.handover.into())?;
        drain(None)?;
        let began = Instant::now();
        // A flush after the last changes were sent would leave the keys at the target.
        let flushes = FlushHold::new(&self.context.core);
        slots.hold(vec![self.slots]);
        let drained = drain(Some(self.pause_limit()));
        reach(CallStage::Locked, "handover");
        let outcome = drained.and_then(|()| self.finish(copy, link)).and_then(|is_whole| match is_whole {
            true => {
                self.await_commit(self.pause_limit())?;
                let proposal = self.store_rest(files, link.writes())?;
                reach(CallStage::Written, "handover");
                self.agree(&proposal).map(|()| true)
            }
            false => Ok(false),
        });
        if outcome == Ok(true) {
            // Clients are sent there once that node knows, too. If it does not say so, they find out.
            if let Err(error) = self.end(link, &[]) {
                let (first, last) = self.slots;
                tracing::warn!("slots {first} to {last} have moved, and their new owner is silent: {error}");
            }
        }
        // While it stops it may not know who has them: then nobody is answered any more.
        if !*self.context.core.stop.borrow() {
            slots.release();
        }
        drop(flushes);
        self.task.note_held(began.elapsed());
        for client in &self.context.core.clients {
            client.mailbox.post(Mail::SlotsMoved);
        }
        outcome
    }

    /// Sends the last changes and digests: nobody makes more. False if all data were removed meanwhile.
    fn finish(&self, copy: &mut SlotCopy<'_>, link: &mut SlotStream) -> Result<bool, String> {
        loop {
            self.check()?;
            copy.step(link)?;
            if copy.is_emptied() {
                return Ok(false);
            }
            if copy.is_complete() {
                self.offer_libraries(link)?;
                copy.seal(link);
                return link.settle().map(|()| true).map_err(|error| error.to_string());
            }
        }
    }

    /// Waits until this shard's replicas have the last write to the slots. Otherwise their next primary could tell a forwarding node
    /// that a call has not run, although the target has its effects.
    fn await_commit(&self, limit: Duration) -> Result<(), String> {
        let (core, end) = (&self.context.core, Instant::now() + limit);
        let mut txn = Txn::new(&core.keyspace, unix_ms(), fastrand::Rng::new());
        core.lock_in_turn(&mut txn, core.keyspace.partition_of(self.slots.0))
            .map_err(|error| error.to_string())?;
        let held = core.log.held(txn.log_offset()).sparing(ReleaseSource::Disk);
        txn.release();
        while !core.log.released().frees(held) {
            self.check()?;
            if Instant::now() > end {
                return Err("the replicas of this node do not confirm the last writes to the slots".into());
            }
            std::thread::sleep(Duration::from_micros(200));
        }
        Ok(())
    }

    /// Returns the proposal of the move, for the copies that source and target have in this topology.
    fn proposal(&self, topology: &Topology) -> Result<MoveProposal, String> {
        let plan = SlotMove { slots: self.slots, from: self.route.from, to: self.route.to };
        MoveProposal::new(plan, self.cause, topology, SafetyRules::default())
            .map_err(|why| format!("the move is void: {why}"))
    }

    /// Has the target store the last changes while clients wait, and returns the proposal.
    fn store_rest(&self, files: &mut TargetFiles<'_>, writes: u64) -> Result<MoveProposal, String> {
        let end = Instant::now() + 2 * self.pause_limit();
        let is_in_time = || {
            (Instant::now() < end)
                .then_some(())
                .ok_or("the other node takes too long to store the keys".to_owned())
        };
        loop {
            let view = self.ha.view();
            if !files.lack(&view.topology, writes) {
                return self.proposal(&view.topology);
            }
            if files.saves_too_slowly(self.pause_limit()) {
                return Err("the keys keep changing, and their target takes too long for a snapshot: give it appendonly".into());
            }
            is_in_time().and_then(|()| files.store(writes, is_in_time))?;
        }
    }

    /// Tells the target node that the migration of these slots is over. `more` is empty if the slots have moved, and
    /// holds `VOID` if the migration was given up.
    fn end(&self, link: &mut SlotStream, more: &[&[u8]]) -> io::Result<()> {
        let (first, last) = (self.slots.0.to_string(), self.slots.1.to_string());
        link.call_node(NodeCommand::SlotsEnd, &[&[first.as_bytes(), last.as_bytes()], more].concat())
    }

    /// Proposes the change of owner until its outcome is certain. A lost proposal may still arrive, but retries are
    /// identical and only one can take effect.
    fn agree(&self, proposal: &MoveProposal) -> Result<(), String> {
        loop {
            let outcome =
                self.ha.request_blocking(|done| Request::Decide { entry: proposal.entry.clone(), done });
            reach(CallStage::Committed, "handover");
            let verdict = || proposal.verdict(&self.ha.view().topology);
            self.ha.wait_for(AGAIN, || verdict() != MoveOutcome::Open);
            match verdict() {
                MoveOutcome::Moved => return Ok(()),
                MoveOutcome::Void(why) => return Err(why.into()),
                MoveOutcome::Open => {}
            }
            if *self.context.core.stop.borrow() {
                return Err(outcome.err().unwrap_or_else(|| "the server stops".into()));
            }
        }
    }
}
