//! Admission of calls: login, rights and transaction of the client are checked here, the state of the server by the rules in
//! `admission`, and the node that has to run the call is chosen by the host.

use super::open_call::CallWait;
use super::{Batch, RunStatus, Session};
use crate::admission::AdmissionVerdict;
use crate::admission::errors::{
    IMPORT_OPEN, NO_MULTI, NOAUTH, NOT_RUN, OUTSIDE_OF_TERM, TERM_ENDED, TOO_MANY, subscribers_only,
};
use crate::admission::situation::Situation;
use crate::background::eviction::{self, evict_clients_first, make_room};
use crate::client::flag;
use crate::commit::permit::Permit;
use crate::session::interpreter::with_functions;
use crate::session::local::PlannedRequest;
use redoubt_commands::needs::Needs;
use redoubt_commands::operation::{ConnectionOp, EngineOp, FunctionOp, ReplicationOp, ScriptOp, ServerOp};
use redoubt_commands::spec::{Flags, Run};
use redoubt_commands::table::Command;
use redoubt_commands::{Args, CommandError};
use redoubt_config::Values;
use redoubt_script::{ScriptFlags, read_flags};
use std::sync::atomic::Ordering::Relaxed;

/// Longest time for which a flush waits until the owner of imported slots is known.
const IMPORT_PATIENCE_MS: i64 = 4000;

/// The next step for a command that admission has not refused: run it, queue it in MULTI, retry later, or leave it to
/// another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Run it.
    Run,
    /// Put it into the open MULTI.
    Queue,
    /// Try it again later.
    Wait,
    /// Another node has to run it.
    Forward,
}

/// The outcome of admission for a call that is not refused: its permit, or what becomes of it instead.
type Admitted = Result<Permit, Admission>;

/// Grants a permit for a call that changes no data here, or was admitted by another server: no condition concerns it.
fn unconditionally(admission: Admission, needs: Needs, batch: &Batch<'_>) -> Admitted {
    let permit = Permit::request(needs, Situation::empty(), batch.tenure, batch.ctx.now_ms()).ok();
    permit.filter(|_| admission == Admission::Run).ok_or(admission)
}

impl Session {
    /// Returns the permit of a call, or its status if it is refused, queued, delayed or for another node.
    #[inline(always)]
    pub(super) fn admit(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<Permit, RunStatus> {
        match self.judge(command, plan, batch) {
            Ok(Ok(_)) if self.core.keyspace.has_cut() && self.waits_for_snapshot(command, batch) => {
                Err(RunStatus::NotYet)
            }
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(Admission::Queue)) => Err(self.queue(command, &plan.args, batch)),
            Ok(Err(Admission::Forward)) => Err(RunStatus::Forward),
            Ok(Err(_)) => Err(RunStatus::NotYet),
            Err(error) => Err(self.refuse(&error, Some(command), &plan.args, batch)),
        }
    }

    #[inline(always)]
    fn judge(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<Admitted, CommandError> {
        if self.stream.is_some() {
            return Ok(unconditionally(self.admit_applied(command)?, command.needs, batch));
        }
        if self.long.is_some()
            && let Some(permit) = self.resume(command, batch)
        {
            return Ok(Ok(permit));
        }
        // It was admitted before, and its work is done: it comes for the answer.
        if self.awaits_job() {
            return Ok(unconditionally(Admission::Run, Needs::empty(), batch));
        }
        let flags = command.spec.flags;
        if !self.is_authenticated() && !flags.has(Flags::NO_AUTH) {
            return Err(if self.client.has(flag::SURPLUS) { TOO_MANY } else { NOAUTH });
        }
        if let Err(denial) = self.check_rights(&mut batch.ctx, command, &plan.args) {
            return Err(self.refuse_call(denial, command, &plan.args));
        }
        if self.is_sentinel() {
            return Ok(unconditionally(self.admit_sentinel(command)?, Needs::empty(), batch));
        }
        if self.multi().is_some() && flags.has(Flags::NO_MULTI) {
            return Err(NO_MULTI);
        }
        if self.core.gate.is_some()
            && let Some(admission) = self.admit_unserved(command, plan, batch)?
        {
            return Ok(unconditionally(admission, Needs::empty(), batch));
        }
        if self.core.memory.limit.load(Relaxed) != 0 {
            self.keep_within_memory(command, batch);
        }
        let queues = self.multi().is_some() && !controls_transaction(command);
        let situation = self.situation(batch.values);
        if !situation.is_empty() {
            return self.admit_closely(command, (plan, queues), situation, batch);
        }
        if queues {
            return Ok(Err(Admission::Queue));
        }
        batch.ctx.txn.keep_expired = batch.values.import_mode;
        Ok(Permit::request(command.needs, situation, batch.tenure, batch.ctx.now_ms())
            .map_err(|_| Admission::Wait))
    }

    /// Lets the host route a command whose data this server does not serve. Returns `None` if the usual admission
    /// checks are to go on.
    #[inline]
    fn admit_unserved(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<Option<Admission>, CommandError> {
        let Some(gate) = &self.core.gate else { return Ok(None) };
        let is_serving = gate.is_serving();
        // After that: a node that serves has its epoch in the log.
        if self.is_outdated() {
            self.client.set(flag::CUT_OFF, true);
        }
        let serves = is_serving && !self.is_cut_off();
        if !serves && self.open.has_client_given_up() && self.needs(command).intersects(Needs::DATA) {
            return Err(CommandError::text(NOT_RUN));
        }
        if self.client.serving_period.get().is_some_and(|period| !serves || !gate.serves_in(*period)) {
            return Err(CommandError::text(TERM_ENDED));
        }
        if let Some(slots) = &self.core.slots {
            if serves && plan.key.is_some_and(|key| slots.has(key.slot)) {
                return Ok(None);
            }
            return match self.admit_placed(command, &plan.args, serves, batch)? {
                // That shard could not check the term.
                Some(Admission::Forward) if self.client.is_bound_to_term() => Err(OUTSIDE_OF_TERM),
                admission => Ok(admission),
            };
        }
        if serves {
            return Ok(None);
        }
        let values = batch.values;
        batch.host.as_mut().map_or(Ok(None), |host| host.route(self, command, None, values))
    }

    /// Returns the admission conditions that hold for the client's next call.
    #[inline(always)]
    pub(super) fn situation(&self, values: &Values) -> Situation {
        let mut now = self.core.admission_conditions(values);
        if self.subscriber.is_restricted() {
            now.add_if(self.subscriber.is_subscribed() && !self.resp3, Situation::SUBSCRIBED);
            now.add_if(self.client.has(flag::MONITOR) || self.is_replica(), Situation::OBSERVER);
            // As in Redis, a pause does not hold up the acknowledgements of replicas. Their primary would look unable to replicate.
            now.set(Situation::PAUSED, now.intersects(Situation::PAUSED) && !self.is_replica());
        }
        now
    }

    /// Checks a command against the admission rules and returns the decision. This is the slow path, for situations
    /// that restrict some commands.
    #[cold]
    fn admit_closely(
        &mut self,
        command: &'static Command,
        (plan, queues): (&PlannedRequest<'_>, bool),
        mut situation: Situation,
        batch: &mut Batch<'_>,
    ) -> Result<Admitted, CommandError> {
        // A pause is for this node's clients. Those of the others would wait for its answers to their nodes.
        if self.core.gate.is_some() && is_between_nodes(command, &plan.args) {
            situation.remove(Situation::PAUSED);
        }
        // It may have served when that was asked before, and be a replica by now: the next primary answers.
        let is_fenced = self.core.gate.as_ref().is_some_and(|gate| !gate.is_serving());
        if is_fenced && let Some(admission) = self.admit_unserved(command, plan, batch)? {
            return Ok(unconditionally(admission, Needs::empty(), batch));
        }
        let mut needs = self.needs_of(command, &plan.args);
        if matches!(command.spec.run, Run::Engine(EngineOp::Exec)) && self.transaction.has_watches() {
            // Only the primary can compare the watched keys, whatever is queued.
            needs |= Needs::PRIMARY;
        }
        if kills_script(command) {
            // The barrier may be waiting for that script.
            situation.remove(Situation::BARRIER);
        }
        // As in Redis: what a write of a replica's own client finds expired goes, whoever wrote it.
        let is_own_write = situation.intersects(Situation::OWN_WRITES) && needs.intersects(Needs::WRITE);
        let is_left_to_others = situation.intersects(Situation::FOLLOWS) || batch.values.import_mode;
        batch.ctx.txn.keep_expired =
            situation.intersects(Situation::STANDS_STILL) || (is_left_to_others && !is_own_write);
        // A queue takes memory without bound, so none grows while there is none.
        needs.set(Needs::MEMORY, queues || needs.intersects(Needs::MEMORY));
        match Permit::request(needs, situation, batch.tenure, batch.ctx.now_ms()) {
            Ok(_) if queues => Ok(Err(Admission::Queue)),
            Ok(mut permit) => {
                // A script's reply may show data, regardless of the flags that it declares.
                permit.add_needs(command.needs);
                Ok(Ok(permit))
            }
            Err(verdict) => self.hold_up(command, verdict).map(|()| Err(Admission::Wait)),
        }
    }

    /// Carries out a verdict of admission: returns the refusal as an error, or sets up the wait.
    fn hold_up(&mut self, command: &Command, verdict: &AdmissionVerdict) -> Result<(), CommandError> {
        match verdict {
            AdmissionVerdict::Run => {}
            AdmissionVerdict::Refuse(error) => return Err(error.clone()),
            AdmissionVerdict::RefuseForDisk => self.core.refusal.error().map_or(Ok(()), Err)?,
            AdmissionVerdict::RefuseSubscriber => return Err(subscribers_only(command.full_name)),
            AdmissionVerdict::AwaitHandover => self.await_handover(),
            AdmissionVerdict::AwaitImport if self.postpone(IMPORT_PATIENCE_MS, 1) => {}
            AdmissionVerdict::AwaitImport => return Err(IMPORT_OPEN),
            AdmissionVerdict::AwaitPause => {
                self.pause_end().into_iter().for_each(|until| self.begin_wait(CallWait::Pause(until)));
                self.client.last_command.store(command.id + 1, Relaxed);
            }
        }
        if !self.is_waiting() {
            // The condition has just ended, so nobody else would wake the client.
            self.client.mailbox.wake();
        }
        Ok(())
    }

    /// Admits a command on the Sentinel port, which works whatever state the data are in.
    #[cold]
    fn admit_sentinel(&self, command: &Command) -> Result<Admission, CommandError> {
        if self.is_refused_as_subscriber(command) {
            Err(subscribers_only(command.full_name))
        } else {
            Ok(Admission::Run)
        }
    }

    /// True if the client could take the reply to this command for a message.
    pub(super) fn is_refused_as_subscriber(&self, command: &Command) -> bool {
        self.subscriber.is_subscribed() && !self.resp3 && command.needs.intersects(Needs::REPLY)
    }

    /// Returns the preconditions of a command; for EXEC, those of the queued commands too.
    pub fn needs(&self, command: &Command) -> Needs {
        match command.spec.run {
            Run::Engine(EngineOp::Exec) => {
                command.needs | self.multi().map_or(Needs::empty(), |multi| multi.needs)
            }
            _ => command.needs,
        }
    }

    /// Returns the preconditions of a call. A script's flags count if it declares some.
    pub(super) fn needs_of(&self, command: &Command, args: &Args<'_>) -> Needs {
        let Run::Engine(EngineOp::Script(op)) = command.spec.run else { return self.needs(command) };
        match self.declared_flags(op, args).filter(|flags| flags.declared) {
            Some(flags) => command.needs.of_script(!flags.no_writes, flags.allow_oom, flags.allow_stale),
            None => command.needs,
        }
    }

    /// Returns the flags of the script or function that a call is about to run.
    fn declared_flags(&self, op: ScriptOp, args: &Args<'_>) -> Option<ScriptFlags> {
        let name = args.words().get(1)?;
        match op {
            ScriptOp::Eval | ScriptOp::EvalRo => read_flags(name).ok().map(|(flags, _)| flags),
            ScriptOp::Evalsha | ScriptOp::EvalshaRo => {
                let sha = String::from_utf8_lossy(name).to_ascii_lowercase();
                self.core.scripts.get(&sha).map(|script| script.flags)
            }
            ScriptOp::Fcall | ScriptOp::FcallRo => {
                let name = String::from_utf8_lossy(name);
                let found = with_functions(&self.core, |engine| {
                    Ok(engine.function_info(&name).map(|function| function.flags))
                });
                found.ok().flatten()
            }
            _ => None,
        }
    }

    /// Decides if a command from a stream runs or is queued in a MULTI. Skips the other checks, which were made where
    /// it first ran.
    #[cold]
    fn admit_applied(&self, command: &Command) -> Result<Admission, CommandError> {
        match self.multi() {
            Some(_) if command.spec.flags.has(Flags::NO_MULTI) => Err(NO_MULTI),
            Some(_) if !controls_transaction(command) => Ok(Admission::Queue),
            _ => Ok(Admission::Run),
        }
    }

    /// Disconnects clients that take too much memory and evicts keys, if memory use exceeds `maxmemory`.
    fn keep_within_memory(&mut self, command: &Command, batch: &mut Batch<'_>) {
        let memory = &self.core.memory;
        memory.report();
        if !memory.is_over() {
            return memory.note_exceeded(false);
        }
        if !eviction::is_allowed(&self.core, batch.values) {
            return;
        }
        evict_clients_first(&self.core, batch.values.maxmemory_clients);
        batch.ctx.txn.release();
        make_room(
            &self.core,
            &mut batch.ctx.txn,
            batch.values,
            batch.worker,
            command.needs.intersects(Needs::LOG),
        );
        memory.note_exceeded(memory.is_over());
    }
}

/// True for SCRIPT KILL and FUNCTION KILL.
fn kills_script(command: &Command) -> bool {
    matches!(
        command.spec.run,
        Run::Engine(EngineOp::Script(ScriptOp::Kill) | EngineOp::Function(FunctionOp::Kill))
    )
}

/// True for the login of another node, and for the private command between nodes.
fn is_between_nodes(command: &Command, args: &Args<'_>) -> bool {
    match command.spec.run {
        Run::Server(ServerOp::Connection(ConnectionOp::Auth)) => {
            args.len() == 3 && args.is(1, "redoubt-node")
        }
        Run::Server(ServerOp::Replication(ReplicationOp::Replconf)) => {
            args.len() > 1 && args.is(1, "redoubt")
        }
        _ => false,
    }
}

/// True for the commands that run at once inside MULTI instead of being queued: MULTI, EXEC, DISCARD, WATCH, QUIT and RESET.
pub(super) fn controls_transaction(command: &Command) -> bool {
    use ConnectionOp::{Quit, Reset};
    use EngineOp::{Discard, Exec, Multi, Watch};
    matches!(
        command.spec.run,
        Run::Engine(Multi | Exec | Discard | Watch) | Run::Server(ServerOp::Connection(Quit | Reset))
    )
}
