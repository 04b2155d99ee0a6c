//! MULTI, EXEC, DISCARD, WATCH, UNWATCH. <https://redis.io/docs/latest/develop/interact/transactions/>

use super::call::names_of_keys;
use super::{Batch, Multi, OpResult, RunStatus, Session};
use crate::admission::errors::EXECABORT;
use crate::client::output::Output;
use crate::commit::permit::Permit;
use crate::session::local::WorkerLocal;
use redoubt_acl::{Denial, DenialContext};
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Flags, Propagate, Run, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_store::PartitionSet;
use std::sync::Arc;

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

/// A transaction whose script has left for the pool: its commands, the index of that script, and the reply so far.
pub(super) struct SuspendedExec {
    multi: Multi,
    next: usize,
    reply: Vec<u8>,
}

impl Session {
    /// Runs a command that the engine implements itself.
    pub(super) fn engine_op(
        &mut self,
        op: EngineOp,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        match op {
            EngineOp::Exec => return self.exec(permit, batch),
            EngineOp::Function(op) => return self.function_op(op, args, permit, batch),
            EngineOp::Script(op) => return self.script_op(op, args, permit, batch),
            EngineOp::Publish => return self.send(false, args, permit, batch).map(|()| RunStatus::Done),
            EngineOp::Spublish => return self.send(true, args, permit, batch).map(|()| RunStatus::Done),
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
        if db != 0 && space.offered_databases() == 1 && self.core.slots.is_some() && self.stream.is_none() {
            return Err(CommandError::text("ERR SELECT is not allowed in cluster mode"));
        }
        let exists = |db: &usize| {
            *db < space.offered_databases() || (self.stream.is_some() && space.take_database(*db))
        };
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

    /// Takes the open MULTI out, to be forwarded.
    pub fn take_multi(&mut self) -> Option<Multi> {
        self.transaction.end(&self.client)
    }

    /// Puts an open MULTI back.
    pub fn put_multi(&mut self, multi: Multi) {
        self.transaction.open(multi, &self.client);
    }

    /// Makes the changes of fieldsets that a transaction has made on another node. Returns true if it has any.
    pub fn repeat_fieldset_changes(&mut self, multi: &Multi) -> bool {
        if multi.fieldset_changes().next().is_none() {
            return false;
        }
        let (core, mut output) = (Arc::clone(&self.core), Output::default());
        let (values, mut local) = (core.values(), WorkerLocal::new(core.stats.background(), &core));
        let mut batch = Batch::new(&core, &values, &mut local, &mut output);
        batch.ctx.fieldsets = self.fieldsets.take();
        for queued in multi.fieldset_changes() {
            // The client has the replies of the other node, which are the same.
            let _ = self.call(
                &mut batch.ctx,
                queued.command,
                &Args::new(&queued.few_words()),
                false,
                &mut Vec::new(),
            );
        }
        self.fieldsets = batch.ctx.fieldsets.take();
        true
    }

    /// Runs the queue as one transaction over all its keys, unless a WATCHed key has changed.
    fn exec(&mut self, permit: &mut Permit, batch: &mut Batch<'_>) -> OpResult {
        let position = batch.output.buffer.len();
        if let Some(SuspendedExec { multi, next, mut reply }) =
            self.long.as_mut().and_then(|long| long.exec.take())
        {
            batch.output.append(&mut reply);
            return Ok(self.run_transaction(multi, (next, position), permit, batch));
        }
        // Keys that another node watches cannot be compared here.
        let is_unchecked = self.transaction.has_lost_watches() || self.transaction.has_remote_watches();
        let runs = |multi: &&Multi| !multi.is_doomed() && !is_unchecked;
        let partitions = self.multi().filter(runs).map(|multi| self.partitions_of_queue(multi));
        if let Some(status) = self.lock_to_write(partitions.unwrap_or_default(), Session::written_keys, batch)
        {
            return Ok(status);
        }
        let Some(mut multi) = self.transaction.end(&self.client) else {
            return Err(CommandError::text("ERR EXEC without MULTI"));
        };
        if multi.is_doomed() {
            self.unwatch_all();
            return Err(EXECABORT);
        }
        if is_unchecked {
            // As if a WATCHed key had changed: nobody knows whether one has.
            self.unwatch_all();
            self.reply(batch).null_array();
            return Ok(RunStatus::Done);
        }
        multi.has_compared = self.transaction.has_watches();
        let watched = if multi.has_compared { Needs::READ } else { Needs::empty() };
        permit.add_needs(multi.needs | watched);
        let changed = self.transaction.has_changed(&self.core, &mut batch.ctx.txn);
        self.transaction.unwatch(&mut batch.ctx.txn, &self.client);
        if changed {
            self.reply(batch).null_array();
            return Ok(RunStatus::Done);
        }
        self.reply(batch).array(multi.queue().len());
        Ok(self.run_transaction(multi, (0, position), permit, batch))
    }

    /// Locks partitions, unless the command is part of a transaction, which has. Returns the status if it has to wait.
    pub(super) fn lock_unless_part(
        &mut self,
        partitions: PartitionSet,
        batch: &mut Batch<'_>,
    ) -> Option<RunStatus> {
        self.lock_to_write(partitions, |_| [b""; 0], batch)
    }

    /// As `lock_unless_part`, for a call that may change some keys: it also locks what their blocked clients need.
    pub(super) fn lock_to_write<K: AsRef<[u8]>, L: AsRef<[K]>>(
        &mut self,
        partitions: PartitionSet,
        written: impl Fn(&Session) -> L,
        batch: &mut Batch<'_>,
    ) -> Option<RunStatus> {
        let txn = &mut batch.ctx.txn;
        if !txn.held().is_empty() {
            return None;
        }
        if !self.lock(txn, partitions) {
            return Some(self.wait_turn(partitions));
        }
        if txn.has_linked_waiters()
            && let Err(wanted) = self.lock_for_waiters(txn, written(self).as_ref())
        {
            return Some(self.wait_turn(wanted));
        }
        batch.take_time();
        (self.core.keyspace.has_cut() && self.waits_for_keys(written(self).as_ref(), batch))
            .then_some(RunStatus::NotYet)
    }

    /// Returns the keys of the writes in the open MULTI.
    fn written_keys(&self) -> Vec<Vec<u8>> {
        let queue = self.multi().map_or(&[][..], Multi::queue);
        let mut keys = Vec::new();
        for queued in queue.iter().filter(|queued| queued.command.spec.is_write()) {
            let words = queued.few_words();
            keys.extend(names_of_keys(queued.command, &Args::new(&words)).into_iter().map(<[u8]>::to_vec));
        }
        keys
    }

    /// Runs the queue from the command at `next` on. The reply of EXEC begins at `position`.
    fn run_transaction(
        &mut self,
        multi: Multi,
        (mut next, position): (usize, usize),
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let may_block = std::mem::replace(&mut batch.ctx.may_block, false);
        let exec = self.ran;
        self.script.begin_transaction();
        let call_bytes = batch.ctx.call_bytes;
        let step = self.run_queue(&multi, (&mut next, position), permit, batch);
        (self.ran, batch.ctx.may_block, batch.ctx.call_bytes) = (exec, may_block, call_bytes);
        // Whatever its commands say of their own effects.
        batch.ctx.txn.effects.set_apart(false);
        batch.ctx.txn.set_db(self.db);
        if step == RunStatus::NotYet {
            self.put_multi(multi);
            return self.restart(permit, batch, position);
        } else if let Some(long) = self.long.as_mut().filter(|_| step == RunStatus::Long) {
            let reply = batch.output.buffer.split_off(position.min(batch.output.buffer.len()));
            long.exec = Some(SuspendedExec { multi, next, reply });
        } else if self.script.is_discarded() {
            batch.output.buffer.truncate(position);
            self.reply(batch)
                .error("EXECABORT Transaction discarded because of: the server has ended its script");
        }
        step
    }

    fn run_queue(
        &mut self,
        multi: &Multi,
        (next, position): (&mut usize, usize),
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let (mut step, call_bytes) = (RunStatus::Done, batch.ctx.call_bytes);
        let (cancellations, mut interruptions) =
            (self.core.pool.cancellations(), self.core.pool.interruptions());
        for (index, queued) in multi.queue().iter().enumerate().skip(*next) {
            let before = std::mem::replace(&mut interruptions, self.core.pool.interruptions());
            if interruptions != before && self.stream.is_none() && multi.is_repeatable() {
                return RunStatus::NotYet;
            }
            if self.core.pool.cancellations() != cancellations
                && self.stream.is_none()
                && !permit.has_written()
            {
                self.script.discard_transaction();
                break;
            }
            *next = index;
            let words = queued.few_words();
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
            // The reads of a transaction share one budget with its replies so far. Its writes never fail for those.
            let replied = batch.output.buffer.len().saturating_sub(position);
            batch.ctx.call_bytes = call_bytes;
            if queued.command.spec.is_write() {
                permit.note_write();
            } else if queued.command.spec.flags.has(Flags::READONLY) {
                batch.ctx.call_bytes = call_bytes.saturating_sub(replied);
            }
            match queued.command.spec.run {
                Run::Data(_) => {
                    if self.run_part(queued.command, &args, batch).is_err() {
                        return RunStatus::Close;
                    }
                }
                Run::Engine(_) | Run::Server(_) => match self.run_op(queued.command, &args, permit, batch) {
                    RunStatus::Long => return RunStatus::Long,
                    RunStatus::Close => step = RunStatus::Close,
                    _ if self.script.is_discarded() => break,
                    _ => {}
                },
                Run::Container => unreachable!("containers are not queued"),
            }
            self.tracking.note_reads(&self.core, queued.command, &args, false);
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
            if queued.command.spec.flags.has(internal::LINKED_KEYS) {
                return self.core.keyspace.all_partitions();
            }
            // What tells of the whole server looks at every partition: one that is not held looks empty to it.
            let looks = matches!(queued.command.spec.run, Run::Data(_))
                || queued.command.spec.flags.has(internal::ALL_PARTITIONS);
            if looks {
                all.extend(&self.partitions_of(queued.command, &Args::new(&queued.few_words())));
            }
        }
        all.extend(&self.transaction.watched_partitions(&self.core.keyspace));
        all
    }

    fn watch(&mut self, args: &Args<'_>, batch: &mut Batch<'_>) -> OpResult {
        if self.multi().is_some() {
            return Err(CommandError::text("ERR WATCH inside MULTI is not allowed"));
        }
        if let Some(status) = self.lock_unless_part(self.partitions_of_keys(args.rest(1)), batch) {
            return Ok(status);
        }
        args.rest(1).iter().for_each(|name| self.transaction.watch(&mut batch.ctx.txn, name, &self.client));
        self.reply(batch).ok();
        Ok(RunStatus::Done)
    }

    /// Forgets all WATCHed keys. Nothing may be held.
    pub fn unwatch_all(&mut self) {
        self.transaction.forget_remote_watches();
        let partitions = self.transaction.watched_partitions(&self.core.keyspace);
        let Some(watched) = self.transaction.take_watched(&self.client) else { return };
        self.core.with_locked(partitions, move |txn| watched.forget(txn));
    }

    /// Records that the client has a WATCH on another node.
    pub fn watch_remotely(&mut self) {
        self.transaction.watch_remotely();
    }

    /// Drops the client's watches, here or on another node, so that the next EXEC aborts. Does nothing if it has none.
    pub fn lose_watches(&mut self) {
        if self.transaction.has_remote_watches() || self.transaction.has_watches() {
            self.unwatch_all();
            self.transaction.lose_watches();
        }
    }
}
