//! MULTI, EXEC, DISCARD, WATCH, UNWATCH. <https://redis.io/docs/latest/develop/interact/transactions/>

use super::{Batch, Multi, OpResult, RunStatus, Session};
use crate::errors::EXECABORT;
use redoubt_acl::{Denial, DenialContext};
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Propagate, Run, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_store::PartitionSet;

const RIGHTS_CHANGED: &str = "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This \
    command is no longer allowed for the following reason: ";

fn lacking(denial: Denial) -> &'static str {
    match denial {
        Denial::Database(_) => "no permission",
        Denial::Command => "no permission to execute the command or subcommand",
        Denial::Key(_) => "no permission to touch the specified keys",
        Denial::Channel(_) => "no permission to access one of the channels used as arguments",
    }
}

impl Session {
    /// Runs a command that the engine implements itself.
    pub(super) fn engine_op(&mut self, op: EngineOp, args: &Args<'_>, batch: &mut Batch<'_>) -> OpResult {
        match op {
            EngineOp::Exec => return self.exec(batch),
            EngineOp::Function(op) => return self.function_op(op, args, batch),
            EngineOp::Script(op) => return self.script_op(op, args, batch),
            EngineOp::Publish => return self.send(false, args, batch).map(|()| RunStatus::Done),
            EngineOp::Spublish => return self.send(true, args, batch).map(|()| RunStatus::Done),
            EngineOp::Help(container) => {
                redoubt_commands::introspect::help(container, &mut self.reply(batch));
                return Ok(RunStatus::Done);
            }
            EngineOp::Multi => self.begin_multi()?,
            EngineOp::Discard => self.discard()?,
            EngineOp::Select => self.select_word(args, batch)?,
            EngineOp::Watch => return self.watch(args, batch),
            // Inside EXEC the watches are gone already.
            EngineOp::Unwatch => self.unwatch_all(),
        }
        self.reply(batch).ok();
        Ok(RunStatus::Done)
    }

    fn select_word(&mut self, args: &Args<'_>, batch: &mut Batch<'_>) -> Result<(), CommandError> {
        let db = args.int(1)?;
        let space = &self.core.keyspace;
        if db != 0 && space.databases() == 1 && self.core.slots.is_some() {
            return Err(CommandError::text("ERR SELECT is not allowed in cluster mode"));
        }
        let exists =
            |db: &usize| *db < space.databases() || (self.stream.is_some() && space.take_database(*db));
        let db = usize::try_from(db).ok().filter(exists);
        let db = db.ok_or(CommandError::BAD_DB)?;
        self.select(db);
        batch.ctx.txn.set_db(db);
        Ok(())
    }

    /// Puts a command into the open MULTI.
    pub(super) fn queue(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let needs = self.needs_of(command, args);
        self.transaction.queue(command, args, needs, &self.client);
        self.reply(batch).simple("QUEUED");
        RunStatus::Done
    }

    fn begin_multi(&mut self) -> Result<(), CommandError> {
        if self.multi().is_some() {
            return Err(CommandError::text("ERR MULTI calls can not be nested"));
        }
        self.transaction.open(Multi::default(), &self.client);
        Ok(())
    }

    fn discard(&mut self) -> Result<(), CommandError> {
        if self.multi().is_none() {
            return Err(CommandError::text("ERR DISCARD without MULTI"));
        }
        self.abandon_multi();
        Ok(())
    }

    /// Forgets the queue and the watched keys.
    pub(super) fn abandon_multi(&mut self) {
        self.transaction.end(&self.client);
        self.unwatch_all();
    }

    /// Takes the open MULTI out, to be run elsewhere.
    pub fn take_multi(&mut self) -> Option<Multi> {
        self.transaction.end(&self.client)
    }

    /// Puts an open MULTI back.
    pub fn put_multi(&mut self, multi: Multi) {
        self.transaction.open(multi, &self.client);
    }

    /// Runs the queue as one transaction over all its keys, unless a WATCHed key has changed.
    fn exec(&mut self, batch: &mut Batch<'_>) -> OpResult {
        let runs = |multi: &&Multi| !multi.is_doomed() && !self.transaction.has_lost_watches();
        let partitions = self.multi().filter(runs).map(|multi| self.partitions_of_queue(multi));
        if !self.lock(&mut batch.ctx.txn, partitions.unwrap_or_default()) {
            return Ok(self.retry_soon());
        }
        let Some(multi) = self.transaction.end(&self.client) else {
            return Err(CommandError::text("ERR EXEC without MULTI"));
        };
        if multi.is_doomed() {
            self.unwatch_all();
            return Err(EXECABORT);
        }
        if self.transaction.has_lost_watches() {
            // As if a WATCHed key had changed: nobody knows whether one has.
            self.unwatch_all();
            self.reply(batch).null_array();
            return Ok(RunStatus::Done);
        }
        let position = batch.output.buffer.len();
        self.record(&mut batch.ctx.txn);
        let changed = self.transaction.has_changed(&mut batch.ctx.txn);
        self.transaction.unwatch(&mut batch.ctx.txn, &self.client);
        if changed {
            self.reply(batch).null_array();
            self.commit(batch, position);
            return Ok(RunStatus::Done);
        }
        self.reply(batch).array(multi.queue().len());
        let may_block = std::mem::replace(&mut batch.ctx.may_block, false);
        let exec = self.ran;
        self.permit = Some(self.new_permit(batch.values));
        let step = self.run_queue(&multi, batch);
        (self.ran, self.permit) = (exec, None);
        batch.ctx.may_block = may_block;
        // Whatever its commands say of their own effects.
        batch.ctx.txn.effects.set_apart(false);
        self.commit(batch, position);
        batch.ctx.txn.set_db(self.db);
        Ok(step)
    }

    fn run_queue(&mut self, multi: &Multi, batch: &mut Batch<'_>) -> RunStatus {
        let mut step = RunStatus::Done;
        for queued in multi.queue() {
            let words = queued.words();
            let args = Args::new(&words);
            let started = batch.clock.raw();
            if let Err(denial) = self.check_rights(&mut batch.ctx, queued.command, &args) {
                // Somebody has changed them since the command was queued.
                self.refused(denial, DenialContext::Multi, queued.command, &args);
                let text = format!("{RIGHTS_CHANGED}{}", lacking(denial));
                self.reply(batch).error(&text);
                self.core.stats.rejected(batch.worker, Some(queued.command.id), &text);
                continue;
            }
            match queued.command.spec.run {
                Run::Data(_) => {
                    if let Some(permit) = self.permit.as_mut().filter(|_| queued.command.spec.is_write()) {
                        permit.note_write();
                    }
                    if self.run_part(queued.command, &args, batch).is_err() {
                        return RunStatus::Close;
                    }
                }
                Run::Engine(_) | Run::Server(_) => {
                    if self.run_op(queued.command, &args, batch) == RunStatus::Close {
                        step = RunStatus::Close;
                    }
                }
                Run::Container => unreachable!("containers are not queued"),
            }
            self.note_reads(queued.command, &args, false);
            self.ran = Some(queued.command);
            self.account(&args, started, batch);
        }
        step
    }

    /// Runs a data command as part of a transaction or a script, whose partitions are held. `Err`: it panicked.
    pub(super) fn run_part(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<(), ()> {
        batch.ctx.txn.set_db(self.db);
        if command.spec.flags.has(internal::SEARCHES) {
            batch.ctx.search_call = Some(self.search_call(command, args, batch));
        }
        let own = self.own_words(args);
        let own = own.as_deref().map(Args::new);
        let args = own.as_ref().unwrap_or(args);
        let dirty = batch.ctx.txn.counters.dirty;
        if let Some(error) = self.call(&mut batch.ctx, command, args, self.resp3, &mut batch.output.buffer)? {
            self.failed(batch, command, args, &error.to_string());
        }
        for name in std::mem::take(&mut batch.ctx.txn.lapsed) {
            batch.ctx.txn.remove_lapsed(&name, |_| unreachable!("whoever scans in a transaction holds all"));
        }
        if batch.ctx.txn.counters.dirty != dirty && command.spec.propagate == Propagate::Verbatim {
            batch.ctx.txn.effect(args.words());
        }
        Ok(())
    }

    /// Returns the partitions that EXEC locks: those of the queued commands' keys and of the watched keys.
    pub(super) fn partitions_of_queue(&self, multi: &Multi) -> PartitionSet {
        let mut all = PartitionSet::EMPTY;
        for queued in multi.queue() {
            // What tells of the whole server looks at every partition: one that is not held looks empty to it.
            let looks = matches!(queued.command.spec.run, Run::Data(_))
                || queued.command.spec.flags.has(internal::ALL_PARTITIONS);
            if looks {
                all.extend(&self.partitions_of(queued.command, &Args::new(&queued.words())));
            }
        }
        all.extend(&self.transaction.watched_partitions(&self.core.keyspace));
        all
    }

    fn watch(&mut self, args: &Args<'_>, batch: &mut Batch<'_>) -> OpResult {
        if self.multi().is_some() {
            return Err(CommandError::text("ERR WATCH inside MULTI is not allowed"));
        }
        for name in args.rest(1) {
            if self.transaction.watches(self.db, name) {
                continue;
            }
            let partition = self.core.keyspace.partition_of(batch.ctx.txn.key(name).slot);
            if !self.lock(&mut batch.ctx.txn, PartitionSet::of(partition)) {
                return Ok(self.retry_soon());
            }
            self.record(&mut batch.ctx.txn);
            self.transaction.watch(&mut batch.ctx.txn, name, &self.client);
            self.publish(&mut batch.ctx);
            batch.ctx.txn.release();
        }
        self.reply(batch).ok();
        Ok(RunStatus::Done)
    }

    /// Forgets all WATCHed keys. Nothing may be held.
    pub fn unwatch_all(&mut self) {
        self.transaction.unwatch_elsewhere();
        if !self.transaction.has_watches() {
            return;
        }
        let partitions = self.transaction.watched_partitions(&self.core.keyspace);
        let watched = self.transaction.take_watched(&self.client);
        self.core.with_locked(partitions, move |txn| watched.forget(txn));
    }

    /// Records that the client has a WATCH on another node.
    pub fn watch_elsewhere(&mut self) {
        self.transaction.watch_elsewhere();
    }

    /// True if another node watches keys for the client.
    pub fn watches_elsewhere(&self) -> bool {
        self.transaction.watches_elsewhere()
    }

    /// Drops the client's watches, here or on another node, so that the next EXEC aborts. Does nothing if it has none.
    pub fn lose_watches(&mut self) {
        if self.transaction.watches_elsewhere() || self.transaction.has_watches() {
            self.unwatch_all();
            self.transaction.lose_watches();
        }
    }

    /// True if the client watches keys on this node.
    pub fn has_watches(&self) -> bool {
        self.transaction.has_watches()
    }

    /// True if the client's watches were lost, so that EXEC must abort.
    pub fn has_lost_watches(&self) -> bool {
        self.transaction.has_lost_watches()
    }
}
