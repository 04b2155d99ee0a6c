//! Running a script: it is a transaction over its keys, or over all where it could touch others. It runs in slices, the
//! first on its worker and the others in the pool, and keeps its interpreter and its stack between them.

use super::key_slot::{slot_of_call, slot_of_pattern};
use super::{Batch, OpResult, RunStatus, Session};
use crate::admission::errors::{
    ACROSS_SHARDS, FOREIGN_KEY, IMPORT_OPEN, MASTERDOWN, READ_ONLY, refusal_padding,
};
use crate::admission::situation::Situation;
use crate::admission::{AdmissionVerdict, decide};
use crate::client::flag;
use crate::commit::permit::Permit;
use crate::commit::stages::{CallStage, reach};
use crate::core::Core;
use crate::pubsub::Caller;
use crate::scripting::scripts::ABANDONED;
use crate::scripting::scripts::{DISCARDED, Interpreter, InterpreterActivity, KILLED, Script};
use crate::session::interpreter::log_line;
use redoubt_acl::DenialContext;
use redoubt_commands::needs::Needs;
use redoubt_commands::search_call::WORKER_BUDGET_NS;
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_resp::Reply;
use redoubt_script::{AbortReason, ScriptCall, ScriptError, ScriptFlags, ScriptHost};
use redoubt_store::{CallKind, SlotSnapshot, slot_of};
use std::sync::atomic::Ordering::Relaxed;

/// A script between two of its slices: its interpreter, and what it may do.
struct RunningScript {
    interpreter: Box<Interpreter>,
    limits: ScriptLimits,
    /// The database that the client has selected. The script may select others.
    client_db: usize,
    /// True once its reply has an error whose code is counted.
    has_failed: bool,
}

/// The limits on the commands of a script, fixed at its beginning.
struct ScriptLimits {
    refuses_writes: bool,
    allows_oom: bool,
    /// In a cluster, the hash slots that this server had, and that of the script's keys, for which it was admitted.
    slots: Option<Box<(SlotSnapshot, Option<u16>)>>,
}

/// The part of a session that follows its script from one slice to the next.
#[derive(Default)]
pub(super) struct ScriptProgress {
    suspended: Option<Box<RunningScript>>,
    is_discarded: bool,
    has_failed: bool,
}

impl ScriptProgress {
    /// True if a script waits for its next slice.
    pub(super) fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// Drops a script that waits for its next slice, and returns the database that its client had selected.
    pub(super) fn abandon(&mut self, core: &Core) -> Option<usize> {
        let RunningScript { interpreter, client_db, .. } = *self.suspended.take()?;
        interpreter.give_up(core);
        Some(client_db)
    }

    /// True if the server has ended a script of the running transaction, so that the commands behind it must not run.
    pub(super) fn is_discarded(&self) -> bool {
        self.is_discarded
    }

    /// True once after a script has written a reply with an error.
    pub(super) fn take_failure(&mut self) -> bool {
        std::mem::take(&mut self.has_failed)
    }

    pub(super) fn discard_transaction(&mut self) {
        self.is_discarded = true;
    }

    pub(super) fn begin_transaction(&mut self) {
        self.is_discarded = false;
    }
}

impl Session {
    /// Begins a script, whose first `count` arguments are its keys.
    pub(super) fn run_script(
        &mut self,
        (name, script): (&str, &Script),
        (count, words): (usize, &Args<'_>),
        read_only: bool,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        let (keys, args) = words.rest(3).split_at(count);
        let partitions = match script.keeps_to_keys && !keys.is_empty() {
            true => self.partitions_of_keys(keys),
            false => self.core.keyspace.all_partitions(),
        };
        let written = || if read_only || script.flags.no_writes { &[][..] } else { keys };
        if let Some(status) = self.lock_to_write(partitions, |_| written(), batch) {
            return Ok(status);
        }
        if self.core.hub.is_monitored()
            && let Some(command) = self.ran
        {
            // Before what the script calls.
            self.show(command, words, Caller::WithScript);
        }
        check_flags(script.flags, read_only, permit)?;
        let slots = self.core.slots.as_ref().filter(|_| self.stream.is_none());
        // In a transaction, other commands may have decided where it runs.
        let placed = || self.slot_of_script(self.ran.filter(|_| batch.ctx.may_block)?, words);
        let limits = ScriptLimits {
            refuses_writes: read_only || script.flags.no_writes,
            allows_oom: script.flags.allow_oom,
            slots: slots.map(|slots| {
                Box::new((slots.snapshot(), keys.first().map(|key| slot_of(key)).or_else(placed)))
            }),
        };
        let take = if script.is_function { Interpreter::take_for_functions } else { Interpreter::take };
        let interpreter = take(&self.core).map_err(CommandError::owned)?;
        interpreter.activity.begin(permit.has_written());
        // A function is known by its name, and has no body of its own.
        let call = ScriptCall { body: (!script.is_function).then_some(&*script.body), name, keys, args };
        let running = RunningScript { interpreter, limits, client_db: self.db, has_failed: false };
        let status = self.run_slice(running, Some(&call), permit, batch);
        // Only a function that outlasts its first slice pays for the copy of its call.
        if let Some(running) = self.script.suspended.as_ref().filter(|_| call.body.is_none()) {
            running.interpreter.activity.show_function(words.words());
        }
        status
    }

    /// Runs the next slice of a suspended script; `None` if there is none.
    pub(super) fn resume_script(&mut self, permit: &mut Permit, batch: &mut Batch<'_>) -> Option<OpResult> {
        let running = self.script.suspended.take()?;
        Some(self.run_slice(*running, None, permit, batch))
    }

    /// Runs a script from its beginning, or without a `call` from where it was, until it ends or its time is up.
    fn run_slice(
        &mut self,
        mut running: RunningScript,
        call: Option<&ScriptCall<'_>>,
        permit: &mut Permit,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        let Interpreter { engine, activity, .. } = &mut *running.interpreter;
        let is_cancelled = batch.ctx.cancelled.as_ref().is_some_and(|cancelled| cancelled.load(Relaxed));
        if call.is_none() && (is_cancelled || permit.is_void(&self.core)) {
            activity.kill(DISCARDED);
        }
        let stops = call.is_none() && *self.core.stop.borrow();
        let (resp3, ran, mut answer) = (self.resp3, self.ran, Vec::new());
        let may_block = std::mem::replace(&mut batch.ctx.may_block, false);
        let slice = batch.millisecond * WORKER_BUDGET_NS / 1_000_000;
        let until = if self.may_leave { batch.clock.raw() + slice } else { u64::MAX };
        batch.ctx.in_script = true;
        let (limits, has_failed) = (&running.limits, &mut running.has_failed);
        let mut host =
            SessionScriptHost { session: self, batch, permit, limits, activity, until, stops, has_failed };
        engine.limit_memory(host.batch.ctx.call_bytes);
        let outcome = match call {
            Some(call) => engine.run(call, &mut host, &mut Reply::new(&mut answer, resp3)),
            None => engine.resume(&mut host, &mut Reply::new(&mut answer, resp3)),
        };
        (self.resp3, self.ran, batch.ctx.may_block, batch.ctx.in_script) = (resp3, ran, may_block, false);
        if outcome == Err(ScriptError::Suspended) {
            self.leave(CallKind::Holder, batch.ctx.txn.held());
            self.script.suspended = Some(Box::new(running));
            return Ok(RunStatus::Long);
        }
        if call.is_none() {
            activity.show_function(&[]);
        }
        let state = activity.end();
        self.db = running.client_db;
        batch.ctx.txn.set_db(self.db);
        batch.ctx.txn.effects.set_apart(false);
        if state == ABANDONED {
            running.interpreter.give_up(&self.core);
            return Err(CommandError::text(WAS_KILLED));
        }
        // A killed script may catch the refusal of a write, and return before its hook sees the kill.
        if matches!(state, KILLED | DISCARDED) || matches!(outcome, Err(ScriptError::Ended(_))) {
            // Otherwise only the end of the server ends a script that has written.
            if permit.has_written() {
                self.core.situation.set(Situation::TORN, true);
            }
            self.script.is_discarded = state != KILLED;
            running.interpreter.give_up(&self.core);
            return Err(CommandError::text(WAS_KILLED));
        }
        running.interpreter.give_back(&self.core, call.is_none());
        // The forwarding node would take this reply for a refusal, and send the call again.
        if may_block && self.client.has(flag::FORWARDED) && refusal_padding(&answer).is_some() {
            answer.insert(answer.len() - b"\r\n".len(), b' ');
        }
        batch.output.buffer.extend_from_slice(&answer);
        self.end_script(outcome, running.has_failed, batch)
    }

    /// Answers the error that a script has raised. `has_failed`: the code of the error is counted already.
    fn end_script(
        &mut self,
        outcome: Result<(), ScriptError>,
        has_failed: bool,
        batch: &mut Batch<'_>,
    ) -> OpResult {
        match outcome {
            Err(ScriptError::Error(text)) if has_failed && self.stream.is_none() => {
                self.reply(batch).error(&text)
            }
            Err(ScriptError::Error(text)) => return Err(CommandError::owned(text)),
            _ => {}
        }
        self.script.has_failed = has_failed;
        Ok(RunStatus::Done)
    }

    /// Checks a command of a script against the conditions at its admission. After its first write only a flush
    /// can be refused, because it would remove the keys of another shard.
    fn check_permit(&self, permit: &Permit, needs: Needs) -> Result<(), CommandError> {
        // Admission has checked the kind of client.
        let mut situation = permit.situation() - Situation::SUBSCRIBED - Situation::OBSERVER;
        if permit.has_written() {
            situation &= Situation::FLUSHES_PAUSED;
        }
        if situation.is_empty() {
            return Ok(());
        }
        // In scripts, Redis looks at memory last.
        for needs in [needs - Needs::HEALTH - Needs::MEMORY, needs - Needs::HEALTH] {
            match decide(needs, situation) {
                AdmissionVerdict::Refuse(error) => return Err(error.clone()),
                AdmissionVerdict::RefuseForDisk => self.core.refusal.error().map_or(Ok(()), Err)?,
                // The function did not write at its admission, and has been replaced since.
                AdmissionVerdict::AwaitPause | AdmissionVerdict::AwaitHandover => return Err(READ_ONLY),
                AdmissionVerdict::AwaitImport => return Err(IMPORT_OPEN),
                AdmissionVerdict::Run | AdmissionVerdict::RefuseSubscriber => {}
            }
        }
        Ok(())
    }
}

/// Checks what admission has not: it knows neither a script without flags, nor the command that runs one with them.
fn check_flags(flags: ScriptFlags, read_only: bool, permit: &Permit) -> Result<(), CommandError> {
    if permit.has_written() {
        Ok(())
    } else if permit.situation().intersects(Situation::STALE) && !flags.allow_stale {
        Err(MASTERDOWN)
    } else if read_only && flags.declared && !flags.no_writes {
        Err(CommandError::text("ERR Can not execute a script with write flag using *_ro command."))
    } else {
        Ok(())
    }
}

const ARITY: CommandError = CommandError::text("ERR Wrong number of args calling Redis command from script");
const WAS_KILLED: &str = "ERR Script killed by user with SCRIPT KILL.";

/// Script host that runs a script's commands in the client's session, for one slice.
struct SessionScriptHost<'r, 'b> {
    session: &'r mut Session,
    batch: &'r mut Batch<'b>,
    permit: &'r mut Permit,
    limits: &'r ScriptLimits,
    activity: &'r InterpreterActivity,
    /// End of the slice, in ticks of the batch's clock.
    until: u64,
    /// The server stops, so the script ends whatever it has done.
    stops: bool,
    has_failed: &'r mut bool,
}

impl SessionScriptHost<'_, '_> {
    /// Looks up the command of a script's call.
    fn find(&self, args: &Args<'_>) -> Result<&'static Command, CommandError> {
        const UNKNOWN: CommandError = CommandError::text("ERR Unknown Redis command called from script");
        let command = self.session.lookup(args.get(0)).ok_or(UNKNOWN)?;
        if command.subcommands.is_empty() {
            return Ok(command);
        }
        command.subcommand(args.words().get(1).ok_or(ARITY)?).ok_or(UNKNOWN)
    }

    /// Returns the command of a script's call, or an error if the script may not call it now.
    fn admit(&mut self, args: &Args<'_>) -> Result<&'static Command, CommandError> {
        let (command, session) = (self.find(args)?, &*self.session);
        command.check_arity(args.len()).map_err(|_| ARITY)?;
        let flags = command.spec.flags;
        if let Err(denial) = session.check_rights(&mut self.batch.ctx, command, args) {
            let why = session.refused(denial, DenialContext::Lua, command, args);
            return Err(CommandError::owned(format!("ERR ACL failure in script: {why}")));
        }
        if flags.has(Flags::NOSCRIPT) || matches!(command.spec.run, Run::Container) {
            return Err(CommandError::text("ERR This Redis command is not allowed from script"));
        }
        if self.limits.refuses_writes && flags.any(Flags::WRITE.with(internal::MAY_REPLICATE)) {
            return Err(CommandError::text("ERR Write commands are not allowed from read-only scripts."));
        }
        let ignored = if self.limits.allows_oom { Needs::MEMORY } else { Needs::empty() };
        session.check_permit(self.permit, command.needs - ignored)?;
        if let Some((slots, own)) = self.limits.slots.as_deref() {
            let slot = match session.client.has(flag::ONE_SERVER) && command.concerns_all_shards() {
                true => Some(slot_of_pattern(command, args).ok_or(ACROSS_SHARDS)?),
                false => slot_of_call(command.spec, args).map_err(|_| FOREIGN_KEY)?,
            };
            if slot != *own && slot.is_some_and(|slot| !slots.has(slot)) {
                return Err(FOREIGN_KEY);
            }
        }
        if !self.batch.ctx.txn.held().contains_all(&session.partitions_of(command, args)) {
            return Err(CommandError::text("ERR Script attempted to access a key that it was not given"));
        }
        Ok(command)
    }

    /// Runs an admitted command; its reply goes to the output.
    fn run_command(&mut self, command: &'static Command, args: &Args<'_>) {
        let (session, batch) = (&mut *self.session, &mut *self.batch);
        let (started, position) = (batch.clock.raw(), batch.output.buffer.len());
        match command.spec.run {
            Run::Data(_) => {
                if session.run_part(command, args, batch).is_err() {
                    batch.ctx.txn.lapsed.clear();
                }
            }
            Run::Engine(_) | Run::Server(_) => {
                session.run_op(command, args, self.permit, batch);
                reach(CallStage::Written, command.full_name);
            }
            Run::Container => unreachable!("refused before"),
        }
        if batch.output.buffer.len() == position {
            session.reply(batch).error(&CommandError::PANICKED.to_string());
        }
        if session.core.hub.is_monitored() {
            session.show(command, args, Caller::Script);
        }
        session.tracking.note_reads(&session.core, command, args, false);
        let spent = batch.clock.raw().saturating_sub(started);
        let nanos = batch.clock.delta_as_nanos(0, spent);
        let counted = batch.values.latency_tracking.then_some(nanos);
        session.core.stats.ran(batch.worker, command.id, spent, counted);
    }
}

impl ScriptHost for SessionScriptHost<'_, '_> {
    fn call(&mut self, words: &[&[u8]], resp3: bool, answer: &mut Vec<u8>) {
        let args = Args::new(words);
        let position = self.batch.output.buffer.len();
        self.session.resp3 = resp3;
        match self.admit(&args) {
            Ok(command) if command.spec.flags.has(Flags::WRITE) && !self.activity.may_write() => {
                Reply::new(&mut self.batch.output.buffer, resp3).error(WAS_KILLED);
            }
            Ok(command) => {
                if command.spec.flags.has(Flags::WRITE) {
                    self.permit.note_write();
                }
                self.run_command(command, &args);
            }
            Err(error) => {
                let (command, text) = (self.find(&args).ok().map(|command| command.id), error.to_string());
                self.session.core.stats.rejected(self.batch.worker, command, &text);
                Reply::new(&mut self.batch.output.buffer, resp3).error(&text);
            }
        }
        answer.extend_from_slice(&self.batch.output.buffer[position..]);
        self.batch.output.buffer.truncate(position);
    }

    fn note_error(&mut self, text: Option<&[u8]>) {
        *self.has_failed = true;
        if let Some(text) = text {
            self.session.core.stats.error(&String::from_utf8_lossy(text));
        }
    }

    fn suspends(&mut self) -> bool {
        self.batch.clock.raw() >= self.until && self.look().is_none()
    }

    fn look(&mut self) -> Option<AbortReason> {
        (self.stops || self.activity.is_killed()).then_some(AbortReason::Killed)
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        log_line(level, text);
    }

    fn may_run(&mut self, words: &[&[u8]]) -> Option<bool> {
        let command = self.session.lookup(words.first()?)?;
        let command = match words.get(1) {
            Some(name) if !command.subcommands.is_empty() => command.subcommand(name),
            _ => Some(command),
        };
        Some(command.is_some_and(|command| self.session.may_call(command, &Args::new(words))))
    }
}
