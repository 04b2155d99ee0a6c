//! From parsed words to replies: look up, admit, route, execute, commit.
//!
//! A batch first touches the memory its keys will need (three prefetch passes, each a step further along slot, bucket
//! and entry), then runs its requests one by one.

use super::account::about_bytes;
use super::key_slot::says_where;
use super::{Batch, Flow, Host, Multi, RunStatus, Session, StreamProgress};
use crate::client::flag;
use crate::client::output::{FLUSH_BYTES, Output};
use crate::commit::permit::Permit;
use crate::commit::stages::{CallStage, reach};
use crate::session::local::{PlannedRequest, WorkerLocal, recycled};
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::{self, Command};
use redoubt_commands::{Args, CommandError};
use redoubt_store::{Key, Lookahead, Txn};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Requests between the last prefetch for a key and its look-up.
const LOOK_UP_LAG: usize = 2;

impl Session {
    /// Runs a batch. Returns how many of its requests are done with, and how to go on.
    pub fn run(
        &mut self,
        local: &mut WorkerLocal,
        words: &[&[u8]],
        ranges: &[(usize, usize)],
        output: &mut Output,
        host: &mut dyn Host,
    ) -> (usize, Flow) {
        self.run_from(local, words, ranges, output, host, None)
    }

    /// Runs a batch of requests like `run`, and reports each applied request to `source` if they come from a
    /// replication stream. Returns the number of finished requests and the next step for the connection.
    pub(crate) fn run_from(
        &mut self,
        local: &mut WorkerLocal,
        words: &[&[u8]],
        ranges: &[(usize, usize)],
        output: &mut Output,
        host: &mut dyn Host,
        source: Option<&mut dyn StreamProgress>,
    ) -> (usize, Flow) {
        local.refresh(&self.core);
        // A call that has begun keeps the rights that it was admitted with.
        if !self.has_begun() {
            self.follow_rights(local.generation);
        }
        let (values, core) = (Arc::clone(&local.values), Arc::clone(&self.core));
        // A single request would only wait for what it asks for.
        let ahead = (ranges.len() > 1).then(|| core.keyspace.lookahead(self.db));
        let mut plans = recycled(std::mem::take(&mut local.plans));
        self.plan(words, ranges, ahead.as_ref(), &mut plans);
        let (generation, end) = (local.generation, output.end());
        let mut batch = Batch::new(&core, &values, local, output);
        batch.host = Some(host);
        batch.ctx.may_block = self.stream.is_none();
        batch.ctx.on_worker = self.may_leave;
        if self.repeats() {
            batch.ctx.call_bytes = isize::MAX as usize;
        }
        batch.tenure = batch.tenure.filter(|_| self.stream.is_none());
        batch.source = source.map(|source| source as &mut dyn StreamProgress);
        self.prepare(&mut batch.ctx.txn, &values);
        batch.ctx.fieldsets = self.fieldsets.take();
        let (ran, flow) = self.run_plans(&mut batch, &plans, ahead.as_ref(), generation);
        batch.ctx.txn.release();
        self.fieldsets = batch.ctx.fieldsets.take();
        self.settle(&mut batch, ran);
        let has_ended = flow != Flow::Long;
        let flow = self.confirm(&mut batch, end, flow);
        // Last: a drain waits for the check of the tenure too.
        if self.long.is_some() && has_ended {
            self.end_long_call();
        }
        drop(batch);
        local.plans = recycled(plans);
        (ran, flow)
    }

    /// Runs the planned requests in order until one has to wait or ends the batch. Returns the number finished and the
    /// connection's next step.
    #[inline(always)]
    fn run_plans(
        &mut self,
        batch: &mut Batch<'_>,
        plans: &[PlannedRequest<'_>],
        ahead: Option<&Lookahead<'_>>,
        generation: u64,
    ) -> (usize, Flow) {
        let mut started = batch.clock.raw() - self.long.as_ref().map_or(0, |long| long.spent);
        for (index, plan) in plans.iter().enumerate() {
            batch.take_time_at(started);
            self.fetch(&mut batch.ctx.txn, plans, index, ahead);
            let position = batch.output.buffer.len();
            let step = self.run_one(plan, batch);
            if step == RunStatus::Long {
                self.long.iter_mut().for_each(|long| long.spent = batch.clock.raw().saturating_sub(started));
                return (index, Flow::Long);
            }
            let mut reply = batch.output.buffer.len().saturating_sub(position) as u64;
            if !batch.shared_strings.is_empty() {
                reply += batch.output.insert_shared(&mut batch.shared_strings) as u64;
            }
            if reply.max(about_bytes(&plan.args)) >= batch.noted_bytes {
                self.note_large(self.ran, &plan.args, reply);
            }
            let began = started;
            started = self.account(&plan.args, started, batch);
            if self.core.hotkeys.is_active() {
                self.note_hot(plan, reply, batch.clock.delta_as_nanos(began, started), batch.ctx.now_ms());
            }
            if self.subscriber.listens() {
                self.note_request(plan.command, &plan.args, step);
                let stats_slot = batch.stats_slot();
                self.take_inbox(batch.output, stats_slot);
            }
            if batch.source.is_some() && step == RunStatus::Done {
                self.pass_on(batch);
            }
            // What a request has set holds for the next one.
            let goes_on =
                batch.output.pending() < FLUSH_BYTES && self.core.generation.load(Relaxed) == generation;
            return match step {
                // Nobody takes the replies of a stream.
                RunStatus::Done if goes_on || index + 1 == plans.len() || self.stream.is_some() => continue,
                RunStatus::Done => (index + 1, Flow::Flush),
                RunStatus::Close => (plans.len(), Flow::Close),
                RunStatus::Parked => (index + 1, Flow::Wait),
                RunStatus::NotYet | RunStatus::Long => (index, Flow::Wait),
                RunStatus::Forward => (index, Flow::Forward),
            };
        }
        (plans.len(), Flow::Continue)
    }

    /// Finds the commands and asks the processor for the memory of their keys, one step for all of them after the
    /// other: within a step the look-ups do not depend on each other, so the processor overlaps them.
    fn plan<'a>(
        &self,
        words: &'a [&'a [u8]],
        ranges: &[(usize, usize)],
        ahead: Option<&Lookahead<'_>>,
        plans: &mut Vec<PlannedRequest<'a>>,
    ) {
        for (from, to) in ranges {
            let plan = self.plan_one(&words[*from..*to], plans.last());
            if let (Some(ahead), Some(key)) = (ahead, &plan.key) {
                ahead.slot(key);
            }
            plans.push(plan);
        }
        let Some(ahead) = ahead else { return };
        plans.iter().filter_map(|plan| plan.key.as_ref()).for_each(|key| ahead.bucket(key));
        plans.iter().filter_map(|plan| plan.key.as_ref()).for_each(|key| ahead.entry(key));
    }

    /// Prefetches the memory that the requests after the one at `index` will need.
    #[inline]
    fn fetch(
        &self,
        txn: &mut Txn<'_>,
        plans: &[PlannedRequest<'_>],
        index: usize,
        ahead: Option<&Lookahead<'_>>,
    ) {
        if let (Some(ahead), Some(key)) = (ahead, key_at(plans, index + LOOK_UP_LAG)) {
            ahead.entry_now(key);
        }
        if plans[index].command.is_some_and(|command| command.spec.element != 0) {
            self.look_ahead(txn, plans, index);
        }
    }

    /// At the start of a run of calls on one collection, prefetches the elements of all of them.
    fn look_ahead(&self, txn: &mut Txn<'_>, plans: &[PlannedRequest<'_>], index: usize) {
        let Some((command, key)) = plans[index].command.zip(plans[index].key) else { return };
        let joins = |plan: &PlannedRequest<'_>| plan.key.is_some_and(|other| other.hash == key.hash);
        if index > 0 && joins(&plans[index - 1]) {
            return;
        }
        let run = plans[index..].iter().take_while(|plan| joins(plan));
        let elements: SmallVec<&[u8], 32> = run
            .filter_map(|plan| {
                let element = plan.command?.spec.element;
                (element > 0 && element < plan.args.len()).then(|| plan.args.get(element))
            })
            .collect();
        if elements.len() > 1 && self.acquire(txn, command, &plans[index].args, Some(&key)) {
            txn.prefetch_elements(&key, &elements);
        }
    }

    /// Looks up the command and key of a request. `before` is the previous request, whose command is often the same.
    #[inline]
    fn plan_one<'a>(&self, words: &'a [&'a [u8]], before: Option<&PlannedRequest<'_>>) -> PlannedRequest<'a> {
        let args = Args::new(words);
        let command = match before {
            Some(before) if before.args.get(0) == args.get(0) => before.command,
            _ => self.lookup(args.get(0)),
        };
        let key = match command {
            Some(command) if command.single_key > 0 && command.single_key < args.len() => {
                Some(self.core.keyspace.key(args.get(command.single_key)))
            }
            _ => None,
        };
        PlannedRequest { args, command, key }
    }

    /// The command that the client means by this name.
    #[inline]
    pub fn lookup(&self, name: &[u8]) -> Option<&'static Command> {
        match &self.core.renamed {
            _ if self.is_sentinel() => self.seen.lookup(name),
            // Streams and files have the original names; those of Redis, what clients said.
            Some(renamed) if self.repeats() => {
                self.seen.lookup(name).or_else(|| renamed.lookup(name, self.seen))
            }
            Some(renamed) => renamed.lookup(name, self.seen),
            None => self.seen.lookup(name),
        }
    }

    /// Checks and runs one request, and discards its reply if CLIENT REPLY says so.
    #[inline]
    fn run_one(&mut self, plan: &PlannedRequest<'_>, batch: &mut Batch<'_>) -> RunStatus {
        let position = batch.output.buffer.len();
        self.begin_recorded();
        let step = self.check_and_run(plan, batch);
        if self.records_outcomes() {
            self.end_recorded(step, batch.output.buffer.get(position..).unwrap_or_default());
        }
        match step {
            RunStatus::Done | RunStatus::Close if self.mutes() => self.end_muted(plan, position, batch),
            RunStatus::Done | RunStatus::Close | RunStatus::Forward => self.forget_call(),
            RunStatus::Parked | RunStatus::NotYet | RunStatus::Long => {}
        }
        step
    }

    /// Ends a call whose client wants no reply, which begins at `position` of the output.
    #[cold]
    fn end_muted(&mut self, plan: &PlannedRequest<'_>, position: usize, batch: &mut Batch<'_>) {
        // Confirmations of subscriptions are pushes, not replies.
        let pushes = Flags::PUBSUB.with(Flags::NOSCRIPT);
        let subscribes = plan.command.is_some_and(|command| command.spec.flags.has(pushes));
        let position = if subscribes { batch.output.buffer.len() } else { position };
        self.end_call(batch.output, position);
    }

    /// Resolves subcommands, checks the arity and the rules of admission, then runs or queues.
    #[inline]
    fn check_and_run(&mut self, plan: &PlannedRequest<'_>, batch: &mut Batch<'_>) -> RunStatus {
        let resolved = match plan.command {
            Some(command) if command.subcommands.is_empty() || plan.args.len() == 1 => Ok(command),
            Some(command) => self.seen.subcommand(command, &plan.args),
            None if is_http(plan.args.get(0)) => {
                tracing::warn!(
                    "closing a connection that sent an HTTP request, perhaps through somebody's browser"
                );
                return RunStatus::Close;
            }
            None => Err(table::unknown_command(&plan.args)),
        };
        let command = match resolved {
            Ok(command) => command,
            Err(error) => return self.refuse(&error, None, &plan.args, batch),
        };
        if let Err(error) = command.check_arity(plan.args.len()) {
            return self.refuse(&error, Some(command), &plan.args, batch);
        }
        if self.has_abandoned(command) {
            return RunStatus::Close;
        }
        match self.admit(command, plan, batch) {
            Ok(permit) => self.execute(command, plan, permit, batch),
            Err(status) => status,
        }
    }

    /// Answers with an error before the command ran; inside MULTI it dooms the EXEC. A refused EXEC ends the MULTI.
    #[cold]
    pub(super) fn refuse(
        &mut self,
        error: &CommandError,
        command: Option<&Command>,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        if command.is_none() && self.stream.as_mut().is_some_and(|stream| stream.passes(args)) {
            return RunStatus::Done;
        }
        let mut text = error.to_string();
        if command.is_some_and(|command| matches!(command.spec.run, Run::Engine(EngineOp::Exec))) {
            // Forgetting watched keys takes their partitions, which requests before this one may have left held.
            batch.ctx.txn.release();
            self.abandon_multi();
            if self.core.slots.is_none() || !says_where(&text) {
                let why = text.strip_prefix("ERR ").unwrap_or(&text);
                text = format!("EXECABORT Transaction discarded because of: {why}");
            }
        } else {
            // A forwarded transaction is one unit: its commands are on their way, and must not run without it.
            let is_multi =
                command.is_some_and(|command| matches!(command.spec.run, Run::Engine(EngineOp::Multi)));
            if is_multi && self.client.has(flag::FORWARDED) {
                self.transaction.open(Multi::default(), &self.client);
            }
            self.transaction.doom();
        }
        self.core.stats.rejected(batch.worker, command.map(|command| command.id), &text);
        if self.stream.is_some() {
            return self.fault(args, &text, true);
        }
        self.reply(batch).error(&text);
        RunStatus::Done
    }

    /// Runs an admitted call of any kind and commits it, or keeps its permit while it goes on in the pool.
    #[inline(always)]
    fn execute(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        mut permit: Permit,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        self.ran = Some(command);
        reach(CallStage::Admitted, command.full_name);
        let position = batch.output.buffer.len();
        // A command on data that goes on in the pool hangs nothing. The slices of a script hold all its keys.
        self.client.note_running(!self.has_begun() || !matches!(command.spec.run, Run::Data(_)));
        let status = match command.spec.run {
            Run::Data(_) if command.spec.flags.has(internal::SEARCHES) => {
                self.run_search(command, plan, &mut permit, batch)
            }
            Run::Data(_) => match self.lock_for_call(command, plan, batch) {
                Ok(())
                    if self.core.keyspace.has_cut() && self.waits_for_keys_of(command, &plan.args, batch) =>
                {
                    RunStatus::NotYet
                }
                Ok(()) => {
                    batch.ctx.txn.prime(plan.key.as_ref());
                    self.run_data(command, &plan.args, &permit, batch)
                }
                Err(partitions) => self.wait_turn(partitions),
            },
            Run::Engine(_) | Run::Server(_) => self.run_own_op(command, &plan.args, &mut permit, batch),
            Run::Container => {
                let error = CommandError::WrongArity(command.full_name.into());
                self.client.note_running(false);
                return self.refuse(&error, Some(command), &plan.args, batch);
            }
        };
        self.client.note_running(false);
        match status {
            RunStatus::Long => return self.suspend(permit, command, &plan.args, batch),
            RunStatus::Done
                if self.long.is_some() && self.must_restart(command, &permit, batch, position) =>
            {
                return self.restart(&permit, batch, position);
            }
            // A handler has failed, or an operation that changes no data ends the connection.
            RunStatus::Close
                if matches!(command.spec.run, Run::Data(_)) || batch.ctx.txn.held().is_empty() => {}
            RunStatus::Done | RunStatus::Parked | RunStatus::Close => {
                self.commit(permit, batch, position, Some((command, &plan.args)))
            }
            RunStatus::NotYet | RunStatus::Forward => {}
        }
        status
    }
}

/// True if a call begins like an HTTP request or header. A web page can make a browser send one here, with commands in
/// its body.
fn is_http(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"post") || word.eq_ignore_ascii_case(b"host:")
}

/// The key of the request at `index`, if there is one.
#[inline]
fn key_at<'p, 'a>(plans: &'p [PlannedRequest<'a>], index: usize) -> Option<&'p Key<'a>> {
    plans.get(index)?.key.as_ref()
}
