//! Running a script: it is a transaction over its keys, or over all where it could touch others.

use super::long_call::{HeldTxn, LongCallGuard, MovedScript};
use super::permit::Permit;
use super::placement::slot_of_call;
use super::replay::{CallJournal, Replay};
use super::{Batch, RunStatus, Session};
use crate::errors::{FOREIGN_KEY, MASTERDOWN, NO_REPLICAS};
use crate::interpreter::{discard_interpreter, log_line, with_interpreter};
use crate::pubsub::Caller;
use crate::scripts::{LongCallKind, Script, ScriptRun};
use crate::situation::Situation;
use crate::stages::{CallStage, reach};
use redoubt_acl::DenialContext;
use redoubt_commands::needs::Needs;
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_resp::Reply;
use redoubt_script::{AbortReason, ScriptCall, ScriptError, ScriptHost};
use redoubt_store::{PartitionSet, slot_of};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Time that a script may run on its client's worker before it moves to its own thread.
const WORKER_TIME: Duration = Duration::from_millis(5);

/// State of a running script: its permit to write, and what it needs to restart on another thread, such as its recorded
/// calls.
struct ScriptProgress {
    permit: Permit,
    /// Its calls, where it may have to begin again on another thread.
    calls: Option<Box<CallJournal>>,
    /// Calls that it made before it came here.
    replay: Option<Replay>,
    /// Others know that it holds its partitions for long.
    occupation: Option<LongCallGuard>,
    /// True if the script has to end because this server is about to hand over its keys.
    is_sent_away: bool,
    random: u64,
}

/// Outcome of `run_script`.
pub(super) enum ScriptStatus {
    /// The script has ended, or cannot begin yet.
    Status(RunStatus),
    /// The script takes long and moves to a thread of its own.
    Moves(Box<MovedScript>),
}

impl Session {
    /// Runs a script and answers what it returns. `words`: its keys, then its other arguments.
    pub(super) fn run_script(
        &mut self,
        (sha, script): (&str, &Arc<Script>),
        words: (&[&[u8]], &[&[u8]]),
        (read_only, may_move): (bool, bool),
        batch: &mut Batch<'_>,
    ) -> Result<ScriptStatus, CommandError> {
        let (position, db) = (batch.output.buffer.len(), self.db);
        // Within EXEC everything is held already, and committed there.
        let is_own = self.permit.is_none();
        let Some(mut progress) = self.begin_script(script, words.0, read_only, batch)? else {
            return Ok(ScriptStatus::Status(self.retry_soon()));
        };
        let began = Instant::now();
        progress.calls = may_move.then(|| self.long.journal.take().unwrap_or_default().begin_anew());
        let mut answer = Vec::new();
        let refuses_writes = read_only || script.flags.no_writes;
        let outcome = self.interpret(
            (sha, script),
            words,
            (refuses_writes, !is_own),
            &mut progress,
            &mut answer,
            batch,
        );
        if matches!(outcome, Err(ScriptError::Ended(AbortReason::Moved)))
            && !progress.is_sent_away
            && let Some(calls) = progress.calls.take()
        {
            discard_interpreter();
            let occupation = LongCallGuard::begin(&self.core, batch.ctx.txn.held(), LongCallKind::Script);
            let txn = HeldTxn::of(&self.core, &mut batch.ctx.txn);
            self.db = db;
            batch.ctx.txn.set_db(db);
            let ScriptProgress { permit, random, .. } = progress;
            let script = Arc::clone(script);
            let moved = MovedScript { script, calls, random, permit, txn, occupation };
            return Ok(ScriptStatus::Moves(Box::new(moved)));
        }
        if let Some(calls) = progress.calls.take() {
            self.long.journal = Some(calls);
        }
        if std::mem::replace(&mut self.db, db) != db {
            batch.ctx.txn.set_db(db);
        }
        batch.output.buffer.extend_from_slice(&answer);
        if is_own {
            batch.ctx.txn.effects.set_apart(false);
            self.commit(batch, position);
        } else {
            self.permit = Some(progress.permit);
        }
        let occupation = progress.occupation.take();
        if occupation.is_some() && is_own {
            batch.ctx.txn.release();
            script.is_slow.store(began.elapsed() > WORKER_TIME, Relaxed);
        }
        self.end_script(outcome, is_own, batch)
    }

    /// Locks the script's partitions and checks that it may begin. Returns its running state, or `None` if it has to wait.
    fn begin_script(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        read_only: bool,
        batch: &mut Batch<'_>,
    ) -> Result<Option<ScriptProgress>, CommandError> {
        let progress = |permit, replay, occupation, random| ScriptProgress {
            permit,
            calls: None,
            replay,
            occupation,
            is_sent_away: false,
            random,
        };
        if let Some(moved) = self.long.moved.take() {
            let MovedScript { calls, random, permit, txn, occupation, .. } = *moved;
            txn.resume(&mut batch.ctx.txn);
            self.db = batch.ctx.txn.db();
            return Ok(Some(progress(permit, Some(Replay::new(*calls)), Some(occupation), random)));
        }
        if let Some(mut permit) = self.permit.take() {
            permit.keep_slots(&self.core, true);
            let fits = self.check_flags(script, read_only, &permit);
            if let Err(error) = fits {
                self.permit = Some(permit);
                return Err(error);
            }
            return Ok(Some(progress(permit, None, None, 0)));
        }
        let partitions = self.partitions_of_script(script, keys);
        if !self.lock(&mut batch.ctx.txn, partitions) {
            return Ok(None);
        }
        self.record(&mut batch.ctx.txn);
        let mut permit = self.new_permit(batch.values);
        permit.keep_slots(&self.core, !self.long.on_own_thread);
        let fits = self.check_flags(script, read_only, &permit);
        // Nobody waits for what is admitted on another thread: the keys may be another server's by now.
        let is_late = self.long.on_own_thread && !self.has_data_of(keys);
        if fits.is_err() || is_late {
            batch.ctx.txn.release();
            return fits.map(|()| None);
        }
        let occupation = self
            .long
            .on_own_thread
            .then(|| LongCallGuard::begin(&self.core, partitions, LongCallKind::Script));
        Ok(Some(progress(permit, None, occupation, 0)))
    }

    /// True if this server serves these keys.
    pub(super) fn has_data_of(&self, keys: &[&[u8]]) -> bool {
        self.core.gate.as_ref().is_none_or(|gate| gate.is_serving())
            && keys.iter().all(|key| self.core.has_slot(slot_of(key)))
    }

    /// Has this thread's interpreter run the script.
    fn interpret(
        &mut self,
        (sha, script): (&str, &Script),
        (keys, args): (&[&[u8]], &[&[u8]]),
        (refuses_writes, is_part): (bool, bool),
        progress: &mut ScriptProgress,
        answer: &mut Vec<u8>,
        batch: &mut Batch<'_>,
    ) -> Result<(), ScriptError> {
        let (resp3, ran) = (self.resp3, self.ran);
        let may_block = std::mem::replace(&mut batch.ctx.may_block, false);
        let position = batch.output.buffer.len();
        let core = Arc::clone(&self.core);
        // A function is known by its name, and has no body of its own.
        let call =
            ScriptCall { body: Some(&*script.body).filter(|body| !body.is_empty()), name: sha, keys, args };
        let outcome = with_interpreter(&core.scripts, |interpreter| {
            match &progress.replay {
                Some(_) => interpreter.engine.set_random(progress.random),
                None => progress.random = interpreter.engine.random(),
            }
            let run = interpreter.activity.begin(is_part);
            let has_written = progress.permit.has_written();
            let mut runner = SessionScriptHost {
                refuses_writes,
                allows_oom: script.flags.allow_oom,
                long_at: Some(Instant::now() + WORKER_TIME).filter(|_| progress.occupation.is_none()),
                progress,
                session: self,
                batch: &mut *batch,
                run,
            };
            // Whoever wants to end it, now or in a moment, has to know.
            if has_written && !runner.run.may_write() {
                return Ok(Err(ScriptError::Error(KILLED.into())));
            }
            Ok(interpreter.engine.run(&call, &mut runner, &mut Reply::new(answer, resp3)))
        });
        (self.resp3, self.ran, batch.ctx.may_block) = (resp3, ran, may_block);
        batch.output.buffer.truncate(position);
        if progress.is_sent_away {
            // Whatever it made of that: it has written nothing, and begins again.
            return Err(ScriptError::Ended(AbortReason::Moved));
        }
        outcome.unwrap_or_else(|text| Err(ScriptError::Error(text)))
    }

    fn end_script(
        &mut self,
        outcome: Result<(), ScriptError>,
        is_own: bool,
        batch: &mut Batch<'_>,
    ) -> Result<ScriptStatus, CommandError> {
        let ending = match outcome {
            Ok(()) => return Ok(ScriptStatus::Status(RunStatus::Done)),
            Err(ScriptError::Error(text)) => return Err(CommandError::owned(text)),
            Err(ScriptError::Ended(ending)) => ending,
        };
        // It was ended before it had changed anything but what it found expired.
        discard_interpreter();
        if is_own {
            batch.ctx.txn.release();
        }
        match ending {
            AbortReason::Moved if is_own => Ok(ScriptStatus::Status(self.retry_soon())),
            AbortReason::Moved | AbortReason::Killed => Err(CommandError::text(KILLED)),
        }
    }

    /// The partitions that the script needs: those of its keys, or all if it could touch other keys.
    fn partitions_of_script(&self, script: &Script, keys: &[&[u8]]) -> PartitionSet {
        let space = &self.core.keyspace;
        if !script.keeps_to_keys || keys.is_empty() {
            return space.all_partitions();
        }
        let mut partitions = PartitionSet::EMPTY;
        keys.iter().for_each(|key| partitions.insert(space.partition_of(slot_of(key))));
        partitions
    }

    /// Checks the flags that the script declares against the conditions at its beginning.
    fn check_flags(&self, script: &Script, read_only: bool, permit: &Permit) -> Result<(), CommandError> {
        let (flags, situation) = (script.flags, permit.situation());
        if permit.has_written() {
            return Ok(());
        }
        if situation.intersects(Situation::STALE) && !flags.allow_stale {
            return Err(MASTERDOWN);
        }
        if !flags.declared || flags.no_writes {
            return Ok(());
        }
        if read_only {
            return Err(CommandError::text(
                "ERR Can not execute a script with write flag using *_ro command.",
            ));
        }
        if situation.intersects(Situation::READ_ONLY) {
            return Err(CommandError::text(
                "READONLY Can not run script with write flag on readonly replica.",
            ));
        }
        if situation.intersects(Situation::DISK_REFUSES)
            && let Some(error) = self.core.refusal.error()
        {
            return Err(error);
        }
        if situation.intersects(Situation::FEW_REPLICAS) {
            return Err(NO_REPLICAS);
        }
        if situation.intersects(Situation::FULL) && !flags.allow_oom {
            return Err(CommandError::text(
                "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'",
            ));
        }
        Ok(())
    }
}

const KILLED: &str = "ERR Script killed by user with SCRIPT KILL.";
const DIVERGED: CommandError = CommandError::text(
    "ERR The script was moved to a thread of its own, and made other calls there than before",
);

/// Script host that runs a script's commands in the client's session.
struct SessionScriptHost<'r, 'b> {
    session: &'r mut Session,
    batch: &'r mut Batch<'b>,
    refuses_writes: bool,
    allows_oom: bool,
    progress: &'r mut ScriptProgress,
    /// Time at which the script is moved to its own thread, or, as part of a transaction, marked as long.
    long_at: Option<Instant>,
    run: ScriptRun<'r>,
}

impl SessionScriptHost<'_, '_> {
    /// Looks up the command of a script's call and returns it, or an error if the script may not call it now.
    fn admit(&mut self, args: &Args<'_>) -> Result<&'static Command, CommandError> {
        const UNKNOWN: CommandError = CommandError::text("ERR Unknown Redis command called from script");
        const ARITY: CommandError =
            CommandError::text("ERR Wrong number of args calling Redis command from script");
        let session = &*self.session;
        let mut command = session.lookup(args.get(0)).ok_or(UNKNOWN)?;
        if !command.subcommands.is_empty() {
            let Some(name) = args.words().get(1) else { return Err(ARITY) };
            command = command.subcommand(name).ok_or(UNKNOWN)?;
        }
        command.check_arity(args.len()).map_err(|_| ARITY)?;
        let flags = command.spec.flags;
        if let Err(denial) = session.check_rights(&mut self.batch.ctx, command, args) {
            let why = session.refused(denial, DenialContext::Lua, command, args);
            return Err(CommandError::owned(format!("ERR ACL failure in script: {why}")));
        }
        if flags.has(Flags::NOSCRIPT) || matches!(command.spec.run, Run::Container) {
            return Err(CommandError::text("ERR This Redis command is not allowed from script"));
        }
        if self.refuses_writes && flags.any(Flags::WRITE.with(internal::MAY_REPLICATE)) {
            return Err(CommandError::text("ERR Write commands are not allowed from read-only scripts."));
        }
        let permit = &self.progress.permit;
        let ignored = if self.allows_oom { Needs::MEMORY } else { Needs::empty() };
        session.check_permit(permit, command.needs - ignored)?;
        if session.core.slots.is_some() && session.stream.is_none() {
            slot_of_call(command.spec, args)
                .map_err(|_| FOREIGN_KEY)?
                .map_or(Ok(()), |slot| permit.check_slot(slot))?;
        }
        let needed = session.partitions_of(command, args);
        let held = self.batch.ctx.txn.held();
        if !needed.iter().all(|partition| held.contains(partition)) {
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
                session.run_op(command, args, batch);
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
        session.note_reads(command, args, false);
        let spent = batch.clock.raw().saturating_sub(started);
        let nanos = batch.clock.delta_as_nanos(0, spent);
        let counted = batch.values.latency_tracking.then_some(nanos);
        session.core.stats.ran(batch.worker, command.id, spent, counted);
    }

    /// Appends the recorded reply of a call that the script made before it moved to this thread, and returns true.
    /// Returns false if nothing is left to replay, so that the call must really run.
    fn repeat(&mut self, words: &[&[u8]], resp3: bool, answer: &mut Vec<u8>) -> bool {
        let Some(replay) = self.progress.replay.as_mut().filter(|replay| !replay.is_over()) else {
            return false;
        };
        match replay.answer(words) {
            Ok(reply) => answer.extend_from_slice(reply),
            // It asks for what is another each time. Nobody knows what its further calls would mean.
            Err(_) => Reply::new(answer, resp3).error(&DIVERGED.to_string()),
        }
        true
    }
}

impl ScriptHost for SessionScriptHost<'_, '_> {
    fn call(&mut self, words: &[&[u8]], resp3: bool, answer: &mut Vec<u8>) {
        if self.repeat(words, resp3, answer) {
            return;
        }
        let args = Args::new(words);
        let position = self.batch.output.buffer.len();
        self.session.resp3 = resp3;
        match self.admit(&args) {
            Ok(command) if command.spec.flags.has(Flags::WRITE) && !self.run.may_write() => {
                self.progress.is_sent_away = self.run.ending() == Some(AbortReason::Moved);
                Reply::new(&mut self.batch.output.buffer, resp3).error(KILLED);
            }
            Ok(command) => {
                if command.spec.flags.has(Flags::WRITE) {
                    self.progress.permit.note_write();
                }
                self.run_command(command, &args);
            }
            Err(error) => Reply::new(&mut self.batch.output.buffer, resp3).error(&error.to_string()),
        }
        let reply = &self.batch.output.buffer[position..];
        answer.extend_from_slice(reply);
        if let Some(calls) = &mut self.progress.calls {
            calls.add(words, reply);
        }
        self.batch.output.buffer.truncate(position);
    }

    fn look(&mut self) -> Option<AbortReason> {
        if let Some(ending) = self.run.ending() {
            self.progress.is_sent_away = ending == AbortReason::Moved;
            return Some(ending);
        }
        if self.long_at.is_none_or(|until| Instant::now() < until) {
            return None;
        }
        self.long_at = None;
        if self.progress.calls.is_some() {
            return Some(AbortReason::Moved);
        }
        // Part of a transaction, which cannot move: others need not wait for the locks at least.
        let held = self.batch.ctx.txn.held();
        self.progress.occupation = Some(LongCallGuard::begin(&self.session.core, held, LongCallKind::Script));
        None
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        if self.progress.replay.as_ref().is_none_or(Replay::is_over) {
            log_line(level, text);
        }
    }

    fn clock(&mut self, now: f64) -> f64 {
        let time = self.progress.replay.as_mut().and_then(Replay::time).unwrap_or(now);
        if let Some(calls) = &mut self.progress.calls {
            calls.add_time(time);
        }
        time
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
