//! Calling commands: handlers over the partitions of their keys, and operations. Each is guarded: a panic ends its own client's
//! connection and nothing else.

use super::{Batch, OpResult, RunStatus, Session};
use crate::admission::errors::CANCELLED;
use crate::client::Client;
use crate::client::output::SharedStrings;
use crate::commit::permit::Permit;
use crate::commit::stages::{CallStage, reach};
use crate::session::local::PlannedRequest;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::spec::{Flags, Propagate, Run, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError, Context};
use redoubt_resp::Reply;
use redoubt_store::{CallKind, Class, Counters, Key, PartitionSet, Txn, slot_of};
use smallvec::SmallVec;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;

impl Session {
    /// Locks all that a data command needs, unless it has begun in an earlier run, and takes its time.
    ///
    /// # Errors
    /// The partitions for which it has to wait. Nothing is held then.
    #[inline(always)]
    pub(super) fn lock_for_call(
        &self,
        command: &Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<(), PartitionSet> {
        if self.has_begun() {
            return Ok(());
        }
        let txn = &mut batch.ctx.txn;
        if !self.acquire(txn, command, &plan.args, plan.key.as_ref()) {
            return Err(self.partitions_of(command, &plan.args));
        }
        if command.spec.is_write() && txn.has_linked_waiters() {
            self.lock_for_waiters(txn, &names_of_keys(command, &plan.args))?;
        }
        batch.take_time();
        Ok(())
    }

    /// Locks the partitions of the call's keys, unless exactly one is needed and held already. False if somebody holds one for
    /// long: the call has to wait.
    #[inline]
    #[must_use]
    pub(super) fn acquire(
        &self,
        txn: &mut Txn<'_>,
        command: &Command,
        args: &Args<'_>,
        key: Option<&Key<'_>>,
    ) -> bool {
        if let Some(key) = key {
            let partition = self.core.keyspace.partition_of(key.slot);
            if !txn.holds_only(partition) {
                txn.release();
                let is_locked = !self.core.pool.has_claims() && txn.acquire_one_in_time(partition);
                if !is_locked && !self.lock(txn, PartitionSet::of(partition)) {
                    return false;
                }
                self.record(txn);
            }
            return true;
        }
        txn.release();
        match command.spec.flags.has(internal::WALKS) {
            true => !self.is_behind_others(|| self.core.keyspace.all_partitions()),
            false => self.lock(txn, self.partitions_of(command, args)),
        }
    }

    /// Locks partitions. Nothing is held. False if the call has to wait for its turn.
    #[must_use]
    #[inline(never)]
    pub(super) fn lock(&self, txn: &mut Txn<'_>, partitions: PartitionSet) -> bool {
        if let Some(on_wait) = self.stream.as_ref().and_then(|stream| stream.on_wait.as_ref()) {
            while !txn.acquire_in_time(partitions) {
                on_wait();
            }
        } else if !self.may_leave {
            txn.acquire(partitions);
        } else if self.is_behind_others(|| partitions) || !txn.acquire_in_time(partitions) {
            return false;
        }
        self.record(txn);
        true
    }

    /// Calls `look` for a server command with each partition locked in turn, or once in a transaction that holds them. No worker waits
    /// for a partition that a long call holds.
    ///
    /// # Errors
    /// The status with which the command waits for its turn. It then begins again.
    pub fn visit_partitions(
        &mut self,
        batch: &mut Batch<'_>,
        mut look: impl FnMut(&Txn<'_>),
    ) -> Result<(), RunStatus> {
        let txn = &mut batch.ctx.txn;
        if !txn.held().is_empty() {
            look(txn);
            return Ok(());
        }
        for partition in 0..self.core.keyspace.partitions() {
            if !batch.ctx.may_block {
                // Part of a transaction cannot begin again.
                txn.acquire_one(partition);
            } else if !self.lock(txn, PartitionSet::of(partition)) {
                return Err(self.wait_turn(self.core.keyspace.all_partitions()));
            }
            look(txn);
            txn.release();
        }
        Ok(())
    }

    /// Partitions of all keys of a call.
    pub(super) fn partitions_of(&self, command: &Command, args: &Args<'_>) -> PartitionSet {
        let space = &self.core.keyspace;
        if command.spec.flags.has(internal::ALL_PARTITIONS) {
            return space.all_partitions();
        }
        if (1..args.len()).contains(&command.single_key) {
            return PartitionSet::of(space.partition_of(slot_of(args.get(command.single_key))));
        }
        let mut partitions = PartitionSet::EMPTY;
        let mut keys = KeyList::new();
        // Arguments that contradict the key specs make the handler answer with its own error.
        let _ = keys_of(command.spec, args, &mut keys);
        for key in keys {
            partitions.insert(space.partition_of(slot_of(args.get(key.index))));
        }
        partitions
    }

    /// Returns the partitions of these keys.
    pub(super) fn partitions_of_keys(&self, keys: &[&[u8]]) -> PartitionSet {
        let mut partitions = PartitionSet::EMPTY;
        keys.iter().for_each(|key| partitions.insert(self.core.keyspace.partition_of(slot_of(key))));
        partitions
    }

    /// Runs a data command over the held partitions.
    #[inline(always)]
    pub(super) fn run_data(
        &mut self,
        command: &'static Command,
        sent: &Args<'_>,
        permit: &Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let position = batch.output.buffer.len();
        let own = self.own_words(sent);
        let own = own.as_deref().map(Args::new);
        let args = own.as_ref().unwrap_or(sent);
        let Counters { dirty, hits, misses, .. } = batch.ctx.txn.counters;
        // Only a connection sends its output in parts, and a reply that is muted is taken out of the buffer.
        let shares = self.may_leave && !self.mutes();
        let out = (&mut batch.output.buffer, shares.then_some(&mut batch.shared_strings));
        match self.call_for(&self.client, &mut batch.ctx, (command, args), self.resp3, out) {
            Ok(None) => {}
            Ok(Some(CommandError::OverBudget)) => {
                take_back(batch, position, (hits, misses));
                return self.over_budget(command, permit, batch);
            }
            Ok(Some(_)) if batch.ctx.wanted.is_some() => {
                take_back(batch, position, (hits, misses));
                return self.run_with_linked_keys(command, sent, permit, batch);
            }
            Ok(Some(error)) if self.failed(batch, command, args, &error.to_string()) != RunStatus::Close => {}
            Ok(Some(_)) | Err(()) => return RunStatus::Close,
        }
        if let Some(park) = batch.ctx.parked.take() {
            self.park(&mut batch.ctx, command, args, park);
            return RunStatus::Parked;
        }
        if command.spec.propagate == Propagate::Verbatim && batch.ctx.txn.counters.dirty != dirty {
            batch.ctx.txn.effect(args.words());
        }
        if !batch.ctx.txn.lapsed.is_empty() {
            self.remove_lapsed(permit, &mut batch.ctx);
        }
        if !batch.shared_strings.is_empty() {
            self.note_split_reply((&batch.output.buffer, position), &batch.shared_strings);
        }
        RunStatus::Done
    }

    /// Runs a handler again that needs more partitions than its keys have, and has changed nothing.
    #[cold]
    #[inline(never)]
    fn run_with_linked_keys(
        &mut self,
        command: &'static Command,
        sent: &Args<'_>,
        permit: &Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let wanted = batch.ctx.wanted.take().expect("the handler has asked for them");
        // The handler may have removed an expired key.
        self.publish(permit, &mut batch.ctx);
        batch.ctx.txn.release();
        // A holder in the pool must not wait for another, so it queues up like a call that has not begun.
        let had_begun = self.long.as_mut().is_some_and(|long| long.since.take().is_some());
        if had_begun || !self.lock(&mut batch.ctx.txn, wanted) {
            return self.wait_turn(wanted);
        }
        batch.take_time();
        self.run_data(command, sent, permit, batch)
    }

    /// Takes a call to the pool whose handler has announced long work, before it changed anything.
    #[cold]
    fn over_budget(&mut self, command: &Command, permit: &Permit, batch: &mut Batch<'_>) -> RunStatus {
        if self.has_begun() {
            // In the pool only a cancelled read has a limit.
            self.reply(batch).error(&CANCELLED.to_string());
            return RunStatus::Done;
        }
        let held = batch.ctx.txn.held();
        if command.spec.flags.has(internal::SEARCHES) {
            // The search may have removed an expired key.
            self.publish(permit, &mut batch.ctx);
            batch.ctx.txn.release();
            self.leave(CallKind::Search, held);
        } else {
            self.leave(CallKind::Holder, held);
        }
        RunStatus::Long
    }

    /// Returns the words of a call with the command's original name, or `None` if `rename-command` is not in use. The
    /// log needs original names, since its reader may have other renames.
    #[inline]
    pub fn own_words<'a>(&self, args: &Args<'a>) -> Option<Vec<&'a [u8]>> {
        self.core.renamed.is_some().then(|| self.with_own_name(args))
    }

    #[cold]
    fn with_own_name<'a>(&self, args: &Args<'a>) -> Vec<&'a [u8]> {
        let mut words = args.words().to_vec();
        words[0] = self.lookup(words[0]).map_or(words[0], |command| command.spec.name.as_bytes());
        words
    }

    /// Removes what a scan has found expired, each key under the lock of its partition, as if somebody had asked for it.
    #[cold]
    fn remove_lapsed(&self, permit: &Permit, ctx: &mut Context<'_>) {
        for name in std::mem::take(&mut ctx.txn.lapsed) {
            ctx.txn.remove_lapsed(&name, |txn| self.record(txn));
            self.publish(permit, ctx);
        }
    }

    /// Runs a data command's handler, which writes its reply to `out`. Returns `Ok(None)` on success, `Ok(Some(error))`
    /// if the reply is an error, and `Err` if the handler panicked, so that the client must be disconnected.
    #[inline]
    pub(super) fn call(
        &self,
        ctx: &mut Context<'_>,
        command: &'static Command,
        args: &Args<'_>,
        resp3: bool,
        out: &mut Vec<u8>,
    ) -> Result<Option<CommandError>, ()> {
        self.call_for(&self.client, ctx, (command, args), resp3, (out, None))
    }

    /// Like `call`, for this client. With `shared`, long stored strings are put there and left out of `out`.
    #[inline]
    pub(super) fn call_for(
        &self,
        client: &Client,
        ctx: &mut Context<'_>,
        (command, args): (&'static Command, &Args<'_>),
        resp3: bool,
        (out, mut shared): (&mut Vec<u8>, Option<&mut SharedStrings>),
    ) -> Result<Option<CommandError>, ()> {
        let Run::Data(handler) = command.spec.run else { unreachable!("only data commands are called") };
        reach(CallStage::Locked, command.full_name);
        ctx.txn.begin_call();
        let position = out.len();
        let (mut reply, changes) = (Reply::new(out, resp3), ctx.txn.counters.dirty);
        let keep_expired = ctx.txn.keep_expired;
        if command.spec.is_write() {
            // Replicas expire nothing by themselves, so a write has to remove what it treats as missing, also in `import-mode`.
            ctx.txn.keep_expired = false;
            // A stream also runs the calls of the clients that it wakes, and those read their replies.
            if self.stream.is_some() && !ctx.in_script && client.id == self.client.id {
                reply.leave_strings_out();
            }
        } else {
            // The reply of a write may have the only copy of what it has removed.
            reply.limit_to(ctx.call_bytes);
            reply.share_into(shared.as_deref_mut());
        }
        let called = catch_unwind(AssertUnwindSafe(|| match handler(ctx, args, &mut reply) {
            Ok(()) if reply.is_over_limit() => Err(CommandError::over_memory()),
            outcome => outcome.inspect(|()| reach(CallStage::Written, command.full_name)),
        }));
        ctx.txn.keep_expired = keep_expired;
        if let Ok(Ok(())) = called {
            return Ok(None);
        }
        let written = out.len() - position;
        out.truncate(position);
        shared.into_iter().for_each(Vec::clear);
        let Ok(Err(error)) = called else {
            self.panicked(client, ctx.txn.touched && command.spec.is_write(), command);
            return Err(());
        };
        if ctx.txn.counters.dirty != changes && command.spec.is_write() {
            // A refused write must change nothing (invariant 14). This repository's tests abort, so that each of them checks it.
            tracing::error!(
                command = command.full_name,
                "a write was refused after it had changed data: {error}"
            );
            if cfg!(debug_assertions) && std::env::var_os("REDOUBT_LOCK_ORDER").is_some() {
                crate::core::vital::abort();
            }
        }
        if error == CommandError::over_memory() {
            // Otherwise each refused read of a transaction could copy all the replies before it.
            if written > position {
                out.shrink_to_fit();
            }
            self.core.memory.forget_refused_call();
        }
        Reply::new(out, resp3).error(&error.to_string());
        Ok(Some(error))
    }

    /// Counts a command's error reply in the statistics. Returns `Close` if the error stops the stream that the command
    /// came from.
    #[cold]
    pub(super) fn failed(
        &mut self,
        batch: &Batch<'_>,
        command: &Command,
        args: &Args<'_>,
        text: &str,
    ) -> RunStatus {
        self.core.stats.failed(batch.worker, command.id, text);
        match self.stream {
            None => RunStatus::Done,
            // What follows a SELECT or an EXEC that failed is not what it was meant to be.
            Some(_) => self.fault(args, text, !matches!(command.spec.run, Run::Data(_))),
        }
    }

    /// Counts and logs a command's panic, and aborts the process if it may have left data half changed.
    #[cold]
    fn panicked(&self, client: &Client, half_changed: bool, command: &Command) {
        self.core.stats.panic();
        tracing::error!(command = command.full_name, client = client.addr, "a command panicked");
        if half_changed {
            self.core.crash(client);
        }
    }

    /// Runs an operation that a client has sent itself. One of the server that looks at keys waits for its turn first.
    pub(super) fn run_own_op(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        if !self.has_begun() {
            batch.ctx.txn.release();
        }
        if self.core.slots.is_some()
            && matches!(command.spec.run, Run::Engine(_))
            && let Some(status) = self.await_scripts(command, args, batch)
        {
            return status;
        }
        if let Run::Server(op) = command.spec.run
            && command.spec.flags.any(Flags::WRITE.with(internal::ALL_PARTITIONS))
            && !self.awaits_job()
            && self.is_behind_others(|| self.partitions_of(command, args))
            && batch.host.as_ref().is_none_or(|host| host.looks_at_keys(op, args))
        {
            return self.wait_turn(self.partitions_of(command, args));
        }
        self.run_op(command, args, permit, batch)
    }

    /// Runs an operation of the engine or of the server. No partition is held, unless a transaction or a script runs it.
    pub(super) fn run_op(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        // CLIENT LIST shows the command that asks.
        self.client.last_command.store(command.id + 1, Relaxed);
        // It may tell of what was counted, or forget it.
        self.tally(&mut batch.ctx.txn, batch.worker);
        let position = batch.output.buffer.len();
        let touched = std::mem::take(&mut batch.ctx.txn.touched);
        let step = match self.operate(command, args, permit, batch) {
            Ok(Ok(step)) => {
                if self.script.take_failure() {
                    self.core.stats.failed_call(batch.worker, command.id);
                }
                step
            }
            Ok(Err(error)) => {
                let text = error.to_string();
                batch.output.buffer.truncate(position);
                self.reply(batch).error(&text);
                self.failed(batch, command, args, &text)
            }
            Err(_) => {
                batch.output.buffer.truncate(position);
                self.panicked(&self.client, batch.ctx.txn.touched, command);
                RunStatus::Close
            }
        };
        batch.ctx.txn.touched |= touched;
        step
    }

    /// Dispatches an operation to the engine or to the host and returns its result, or `Err` if it panicked.
    fn operate(
        &mut self,
        command: &'static Command,
        args: &Args<'_>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> std::thread::Result<OpResult> {
        match command.spec.run {
            Run::Engine(op) => catch_unwind(AssertUnwindSafe(|| self.engine_op(op, args, permit, batch))),
            Run::Server(op) => {
                let Some(host) = batch.host.take() else {
                    unreachable!("the server runs one command at a time")
                };
                let called = catch_unwind(AssertUnwindSafe(|| host.run(self, op, args, permit, batch)));
                batch.host = Some(host);
                called
            }
            Run::Data(_) | Run::Container => unreachable!("only operations are run here"),
        }
    }
}

/// Returns the names of a call's keys.
pub(super) fn names_of_keys<'a>(command: &Command, args: &Args<'a>) -> SmallVec<&'a [u8], 4> {
    let mut keys = KeyList::new();
    // Arguments that contradict the key specs make the handler answer with its own error.
    let _ = keys_of(command.spec, args, &mut keys);
    keys.iter().map(|key| args.words()[key.index]).collect()
}

/// Takes back the reply and the counts of a handler that will run again. Before it the output ended at `position`, and the
/// transaction had counted these hits and misses.
#[cold]
fn take_back(batch: &mut Batch<'_>, position: usize, (hits, misses): (u64, u64)) {
    batch.output.buffer.truncate(position);
    let txn = &mut batch.ctx.txn;
    (txn.counters.hits, txn.counters.misses) = (hits, misses);
    txn.events.retain(|event| event.class != Class::KeyMiss);
}
