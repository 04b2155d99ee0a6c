//! Scripts and commands that take long. Each is moved to a thread of its own, so that its worker goes on serving other clients. Calls on
//! the partitions that it holds wait for it; for a script they wait up to `busy-reply-threshold`.

use super::permit::Permit;
use super::replay::CallJournal;
use super::{Batch, Flow, Host, OpResult, RunStatus, Session, SessionStart};
use crate::commit;
use crate::core::Core;
use crate::local::{PlannedRequest, WorkerLocal};
use crate::log::ReplyWait;
use crate::output::Output;
use crate::scripts::{LongCallKind, Script};
use crate::situation::Situation;
use parking_lot::Mutex;
use redoubt_clock::{steady_ms, unix_ms};
use redoubt_commands::Args;
use redoubt_commands::keys::{KeyList, keys_of};
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Flags, Run, internal};
use redoubt_commands::table::Command;
use redoubt_store::{Class, PartitionSet, SuspendedTxn, Txn, slot_of};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Time between two looks at whether partitions are free, milliseconds.
const LOOK_EVERY_MS: i64 = 5;

/// Reply of a call that ran on its own thread.
struct LongCallReply {
    bytes: Vec<u8>,
    held: Vec<ReplyWait>,
    flow: Flow,
    /// End of the log after its writes, for a WAIT that follows.
    written: u64,
}

/// A session's state for a call that was moved to its own thread so that other clients go on.
#[derive(Default)]
pub(super) struct LongCallState {
    /// This session is on such a thread.
    pub(super) on_own_thread: bool,
    /// The script that this session is to go on with.
    pub(super) moved: Option<Box<MovedScript>>,
    /// Memory for the calls of the next script.
    pub(super) journal: Option<Box<CallJournal>>,
    /// Slot for the reply of the call that this client waits for.
    answer: Option<Arc<Mutex<Option<LongCallReply>>>>,
}

impl LongCallState {
    /// True if the next call was admitted before, because it has ended on its own thread or goes on here.
    #[inline]
    pub(super) fn is_admitted(&self) -> bool {
        self.answer.is_some() || self.moved.is_some()
    }

    /// True if the next call has moved: it is to run on this thread, or its reply has come from another.
    #[inline]
    pub(super) fn has_moved(&self) -> bool {
        self.on_own_thread || self.answer.is_some()
    }

    /// True if the call has ended on its own thread after this node had lost its lease.
    fn has_lost_lease(&self) -> bool {
        let is_late = |answer: &LongCallReply| matches!(answer.flow, Flow::Late | Flow::Lost);
        self.answer.as_ref().is_some_and(|answer| answer.lock().as_ref().is_some_and(is_late))
    }
}

/// Guard that marks partitions as held by a long call, so that workers do not block on their locks.
pub(crate) struct LongCallGuard {
    core: Arc<Core>,
    partitions: PartitionSet,
}

impl LongCallGuard {
    pub(crate) fn begin(core: &Arc<Core>, partitions: PartitionSet, occupant: LongCallKind) -> LongCallGuard {
        core.scripts.occupy(partitions, occupant);
        LongCallGuard { core: Arc::clone(core), partitions }
    }
}

impl Drop for LongCallGuard {
    fn drop(&mut self) {
        self.core.scripts.vacate(&self.partitions);
    }
}

/// A script on its way to a thread of its own. It begins again there, and the calls that it has made are answered as before.
pub(super) struct MovedScript {
    pub(super) script: Arc<Script>,
    pub(super) calls: Box<CallJournal>,
    /// State of `math.random` at the beginning of the script.
    pub(super) random: u64,
    pub(super) permit: Permit,
    pub(super) txn: HeldTxn,
    pub(super) occupation: LongCallGuard,
}

/// A suspended store transaction that keeps its partitions locked while its script moves to another thread. If dropped,
/// it ends as it is and unlocks them.
pub(super) struct HeldTxn {
    core: Arc<Core>,
    txn: Option<SuspendedTxn>,
}

impl HeldTxn {
    pub(super) fn of(core: &Arc<Core>, txn: &mut Txn<'_>) -> HeldTxn {
        HeldTxn { core: Arc::clone(core), txn: Some(txn.suspend()) }
    }

    pub(super) fn resume(mut self, txn: &mut Txn<'_>) {
        if let Some(suspended) = self.txn.take() {
            txn.resume(suspended);
        }
    }
}

impl Drop for HeldTxn {
    fn drop(&mut self) {
        if let Some(suspended) = self.txn.take() {
            let mut txn = Txn::new(&self.core.keyspace, unix_ms(), fastrand::Rng::new());
            txn.resume(suspended);
            commit::by_server(&self.core, &mut txn);
        }
    }
}

impl Session {
    /// Runs a search, or a command that has moved to a thread of its own.
    #[inline(never)]
    pub(super) fn run_long_call(
        &mut self,
        command: &'static Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        if command.spec.flags.has(Flags::READONLY) && self.long.has_lost_lease() {
            // A read has no effects, so it can run again wherever its keys are now.
            self.abandon_long_call();
            return self.retry_soon();
        }
        if let Some(outcome) = self.take_long_reply(batch) {
            return outcome.unwrap_or_else(|error| self.refuse(&error, Some(command), &plan.args, batch));
        }
        if command.spec.flags.has(internal::SEARCHES) {
            return self.run_search(command, plan, batch);
        }
        if !self.acquire_if_served(command, plan, batch) {
            return self.retry_soon();
        }
        let _guard = LongCallGuard::begin(&self.core, batch.ctx.txn.held(), LongCallKind::Command);
        batch.ctx.txn.prime(plan.key.as_ref());
        let status = self.run_data(command, &plan.args, batch);
        self.note_reads(command, &plan.args, false);
        batch.ctx.txn.release();
        status
    }

    /// Locks the partitions of a call's keys and returns true if the call may run. Returns false if a long call holds
    /// one of them, or if the call runs on its own thread and this server has stopped serving its keys since admission.
    /// The second check is needed because nothing waits for such a thread.
    pub(super) fn acquire_if_served(
        &self,
        command: &Command,
        plan: &PlannedRequest<'_>,
        batch: &mut Batch<'_>,
    ) -> bool {
        let is_locked = self.acquire(&mut batch.ctx.txn, command, &plan.args, plan.key.as_ref());
        if !is_locked || !self.long.on_own_thread {
            return is_locked;
        }
        let mut keys = KeyList::new();
        // Arguments that contradict the key specs make the handler answer with its own error.
        let _ = keys_of(command.spec, &plan.args, &mut keys);
        let keys: Vec<&[u8]> = keys.iter().map(|key| plan.args.get(key.index)).collect();
        // A replica serves nothing, but answers the reads that it has admitted.
        let is_served = match self.core.follows() && !command.spec.is_write() {
            true => !keys.iter().any(|key| self.core.keyspace.hidden().has(slot_of(key))),
            false => self.has_data_of(&keys),
        };
        if !is_served {
            batch.ctx.txn.release();
        }
        is_served
    }

    /// Takes back a call that is over its budget, and runs it again on a thread of its own. Before the call the transaction had counted
    /// these hits and misses, and the output ended at `position`.
    #[cold]
    pub(super) fn leave_worker(
        &mut self,
        args: &Args<'_>,
        (hits, misses): (u64, u64),
        position: usize,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        let txn = &mut batch.ctx.txn;
        (txn.counters.hits, txn.counters.misses) = (hits, misses);
        txn.events.retain(|event| event.class != Class::KeyMiss);
        batch.output.buffer.truncate(position);
        // It may have removed expired keys.
        self.commit(batch, position);
        batch.ctx.txn.release();
        self.run_on_own_thread(args, None, batch)
    }

    /// True while the next call waits for work on another thread.
    pub fn awaits_job(&self) -> bool {
        self.waits.job.is_some()
    }

    /// Forgets a read that runs on its own thread, or has run there. The call is then admitted anew.
    pub fn abandon_long_call(&mut self) {
        self.long.answer = None;
        self.set_job(None);
    }

    /// True while a caching client waits for a call on another thread. An invalidation that overtook the reply
    /// would leave the old value in the client's cache.
    pub fn holds_back_invalidations(&self) -> bool {
        self.long.answer.is_some() && self.tracking.is_some()
    }

    /// Runs the call on a thread of its own, from where `moved` was if there is one. The client waits for it.
    pub(super) fn run_on_own_thread(
        &mut self,
        args: &Args<'_>,
        moved: Option<Box<MovedScript>>,
        batch: &Batch<'_>,
    ) -> RunStatus {
        let Some(mut host) = batch.host.as_ref().map(|host| host.another()) else {
            unreachable!("only a server command takes the host away")
        };
        let words: Vec<Box<[u8]>> = args.words().iter().map(|word| Box::from(*word)).collect();
        let (core, client) = (Arc::clone(&self.core), Arc::clone(&self.client));
        let (db, resp3, tracking) = (self.db, self.resp3, self.tracking.clone());
        let beginning = SessionStart {
            audience: self.audience,
            authenticated: true,
            rights: self.rights.clone(),
            hub: self.hub.clone(),
        };
        let answer = Arc::<Mutex<Option<LongCallReply>>>::default();
        self.core.stats.long_calls.fetch_add(1, Relaxed);
        self.long.answer = Some(Arc::clone(&answer));
        self.wait_for("long-call", move || {
            let mut session = Session::new(Arc::clone(&core), client, beginning);
            (session.db, session.resp3, session.tracking) = (db, resp3, tracking);
            session.long = LongCallState { on_own_thread: true, moved, ..LongCallState::default() };
            *answer.lock() = Some(run(&mut session, &core, &words, &mut *host));
            Ok(())
        })
    }

    /// Moves the reply of a call that ran on its own thread to the output and returns its status. Returns `None` if the
    /// client has not waited for such a call.
    pub(super) fn take_long_reply(&mut self, batch: &mut Batch<'_>) -> Option<OpResult> {
        let answer = self.long.answer.take()?;
        // Counted where it ran.
        self.ran = None;
        if let Some(Err(error)) = self.job_done() {
            return Some(Err(error));
        }
        let answer = answer.lock().take().filter(|answer| !matches!(answer.flow, Flow::Lost | Flow::Close));
        let Some(mut answer) = answer else { return Some(Ok(RunStatus::Close)) };
        if matches!(answer.flow, Flow::Wait | Flow::Elsewhere) {
            // It could not begin there: this server may not be the one any more that has to run it.
            return Some(Ok(self.retry_soon()));
        }
        self.written.set(self.written.get().max(answer.written));
        let position = batch.output.buffer.len();
        batch.output.append(&mut answer.bytes);
        let released = self.core.log.released();
        answer
            .held
            .into_iter()
            .filter(|held| !released.frees(*held))
            .for_each(|held| batch.output.hold(position, held));
        Some(Ok(RunStatus::Done))
    }

    /// Returns the conditions that long calls impose on others.
    pub(super) fn occupation(&self, command: &Command, args: &Args<'_>, batch: &Batch<'_>) -> Situation {
        if !self.core.scripts.occupies() {
            return Situation::empty();
        }
        let needed = self.needed(command, args, batch);
        let threshold = || Duration::from_millis(self.core.config.read().number("busy-reply-threshold"));
        if self.core.scripts.longest_script(&needed).is_some_and(|time| time >= threshold()) {
            return Situation::BUSY;
        }
        let waits = self.core.scripts.wait_if_occupied(&needed, &self.client);
        if waits { Situation::OCCUPIED } else { Situation::empty() }
    }

    /// Has the next call wait for a moment, because somebody holds its partitions, and then be admitted anew.
    pub(super) fn retry_soon(&mut self) -> RunStatus {
        self.waits.partitions_at = Some(steady_ms() + LOOK_EVERY_MS);
        // It is counted when it runs.
        self.ran = None;
        RunStatus::NotYet
    }

    /// Returns the partitions that a command would lock.
    fn needed(&self, command: &Command, args: &Args<'_>, batch: &Batch<'_>) -> PartitionSet {
        let looks = |op| batch.host.as_ref().is_none_or(|host| host.looks_at_keys(op, args));
        match command.spec.run {
            Run::Engine(EngineOp::Exec) => {
                self.multi().map_or(PartitionSet::EMPTY, |multi| self.partitions_of_queue(multi))
            }
            Run::Engine(EngineOp::Watch) | Run::Data(_) => self.partitions_of(command, args),
            Run::Server(op) if !looks(op) => PartitionSet::EMPTY,
            _ if command.spec.flags.has(internal::ALL_PARTITIONS) => self.core.keyspace.all_partitions(),
            _ => PartitionSet::EMPTY,
        }
    }
}

fn run(session: &mut Session, core: &Core, words: &[Box<[u8]>], host: &mut dyn Host) -> LongCallReply {
    let mut local = WorkerLocal::new(core.stats.stream(), core);
    let mut output = Output::default();
    let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
    let (_, flow) = session.run(&mut local, &words, &[(0, words.len())], &mut output, host);
    LongCallReply {
        held: output.all_holds(),
        flow,
        written: session.written.get(),
        bytes: std::mem::take(&mut output.buffer),
    }
}
