//! Scripts that take long. Each is moved to a thread of its own, so that its worker goes on serving other clients. Calls on partitions
//! that such a script holds wait for it, up to `busy-reply-threshold`.

use super::permit::Permit;
use super::replay::CallJournal;
use super::{Batch, Flow, Host, OpResult, RunStatus, Session, SessionStart};
use crate::commit;
use crate::core::Core;
use crate::local::WorkerLocal;
use crate::log::ReplyWait;
use crate::output::Output;
use crate::scripts::{LongCallKind, Script};
use crate::situation::Situation;
use parking_lot::Mutex;
use redoubt_clock::{steady_ms, unix_ms};
use redoubt_commands::Args;
use redoubt_commands::operation::EngineOp;
use redoubt_commands::spec::{Run, internal};
use redoubt_commands::table::Command;
use redoubt_store::{PartitionSet, SuspendedTxn, Txn};
use std::sync::Arc;
use std::time::Duration;

/// Time between two looks at whether partitions are free, milliseconds.
const LOOK_EVERY_MS: i64 = 5;

/// Answer of a script that ran on its own thread.
struct LongScriptReply {
    bytes: Vec<u8>,
    held: Vec<ReplyWait>,
    flow: Flow,
    /// End of the log after its writes, for a WAIT that follows.
    written: u64,
}

/// A session's state for a script that was moved to its own thread so that other clients go on.
#[derive(Default)]
pub(super) struct LongScript {
    /// This session is on such a thread.
    pub(super) is_there: bool,
    /// The script that this session is to go on with.
    pub(super) moved: Option<Box<MovedScript>>,
    /// Memory for the calls of the next script.
    pub(super) journal: CallJournal,
    /// Slot for the reply of the script that this client waits for.
    answer: Option<Arc<Mutex<Option<LongScriptReply>>>>,
}

impl LongScript {
    /// True if the next call was admitted before, because its script has ended or goes on here.
    #[inline]
    pub(super) fn is_admitted(&self) -> bool {
        self.answer.is_some() || self.moved.is_some()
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
    pub(super) calls: CallJournal,
    /// State of `math.random` at the beginning of the script.
    pub(super) random: u64,
    pub(super) permit: Permit,
    pub(super) txn: HeldTxn,
    pub(super) occupation: LongCallGuard,
}

/// A transaction between two threads. If nobody goes on with it, it ends as it is, and frees its partitions.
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
    /// Runs the call on a thread of its own, from where `moved` was if there is one. The client waits for it.
    pub(super) fn run_apart(
        &mut self,
        args: &Args<'_>,
        moved: Option<Box<MovedScript>>,
        batch: &Batch<'_>,
    ) -> RunStatus {
        let Some(mut host) = batch.host.as_ref().map(|host| host.another()) else {
            unreachable!("the engine runs scripts, and the server is there meanwhile")
        };
        let words: Vec<Box<[u8]>> = args.words().iter().map(|word| Box::from(*word)).collect();
        let (core, client) = (Arc::clone(&self.core), Arc::clone(&self.client));
        let (db, resp3) = (self.db, self.resp3);
        let beginning = SessionStart {
            audience: self.audience,
            authenticated: true,
            rights: self.rights.clone(),
            hub: self.hub.clone(),
        };
        let answer = Arc::<Mutex<Option<LongScriptReply>>>::default();
        self.long.answer = Some(Arc::clone(&answer));
        self.wait_for("script", move || {
            let mut session = Session::new(Arc::clone(&core), client, beginning);
            (session.db, session.resp3) = (db, resp3);
            session.long = LongScript { is_there: true, moved, ..LongScript::default() };
            *answer.lock() = Some(run(&mut session, &core, &words, &mut *host));
            Ok(())
        })
    }

    /// The answer of the script that this client has waited for, if it has.
    pub(super) fn answer_from_apart(&mut self, batch: &mut Batch<'_>) -> Option<OpResult> {
        let answer = self.long.answer.take()?;
        // Counted where it ran.
        self.ran = None;
        if let Some(Err(error)) = self.job_done() {
            return Some(Err(error));
        }
        let answer = answer.lock().take().filter(|answer| !matches!(answer.flow, Flow::Lost | Flow::Close));
        let Some(answer) = answer else { return Some(Ok(RunStatus::Close)) };
        if matches!(answer.flow, Flow::Wait | Flow::Elsewhere) {
            // It could not begin there: this server may not be the one any more that has to run it.
            return Some(Ok(self.put_off()));
        }
        self.written.set(self.written.get().max(answer.written));
        let position = batch.output.buffer.len();
        batch.output.buffer.extend_from_slice(&answer.bytes);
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
        if !self.core.scripts.are_occupied(&needed) {
            return Situation::empty();
        }
        let threshold = Duration::from_millis(self.core.config.read().number("busy-reply-threshold"));
        let is_busy = self.core.scripts.longest_script(&needed).is_some_and(|time| time >= threshold);
        if is_busy { Situation::BUSY } else { Situation::OCCUPIED }
    }

    /// Has the next call wait for a moment, because somebody holds its partitions, and then be admitted anew.
    pub(super) fn put_off(&mut self) -> RunStatus {
        self.waits.partitions_at = Some(steady_ms() + LOOK_EVERY_MS);
        // It is counted when it runs.
        self.ran = None;
        RunStatus::NotYet
    }

    /// Partitions that the command takes.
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

fn run(session: &mut Session, core: &Core, words: &[Box<[u8]>], host: &mut dyn Host) -> LongScriptReply {
    let mut local = WorkerLocal::new(core.stats.stream(), core);
    let mut output = Output::default();
    let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
    let (_, flow) = session.run(&mut local, &words, &[(0, words.len())], &mut output, host);
    LongScriptReply {
        held: output.all_holds(),
        flow,
        written: session.written.get(),
        bytes: std::mem::take(&mut output.buffer),
    }
}
