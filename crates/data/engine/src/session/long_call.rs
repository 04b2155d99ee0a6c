//! Calls that leave their worker for the pool: those that take long, and those that wait for their partitions. The session
//! goes along. A call that has begun keeps its permit, its locks and its progress, and goes on where it was.

use super::exec::SuspendedExec;
use super::{Batch, RunStatus, Session};
use crate::admission::errors::BUSY;
use crate::commit;
use crate::commit::permit::Permit;
use crate::pool::{CallPool, PoolTicket};
use redoubt_commands::Args;
use redoubt_commands::spec::Flags;
use redoubt_commands::table::Command;
use redoubt_store::{CallKind, CallQueue, PartitionSet, SuspendedTxn, Txn};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

/// The state of a session's call that is in the pool.
pub(super) struct LongCall {
    ticket: PoolTicket,
    kind: CallKind,
    partitions: PartitionSet,
    /// Permit and transaction of a call that has begun, between two of its runs.
    begun: Option<(Permit, SuspendedTxn)>,
    /// Time at which the call turned out to be long.
    pub(super) since: Option<Instant>,
    /// Time that it has run, in ticks of the workers' clock.
    pub(super) spent: u64,
    /// Set when its client has left.
    cancelled: Arc<AtomicBool>,
    /// `CallPool::interruptions` at the time when the call left its worker.
    interruptions: u64,
    pub(super) exec: Option<SuspendedExec>,
}

impl LongCall {
    /// True if a barrier has ended the call, and not its client or a replica's stream.
    pub(super) fn is_interrupted(&self, pool: &CallPool) -> bool {
        self.cancelled.load(Relaxed) && pool.interruptions() != self.interruptions
    }
}

impl Session {
    /// Lets calls leave for the pool. The owner of the session must then act on `Flow::Long`.
    pub fn allow_long_calls(&mut self) {
        self.may_leave = true;
    }

    /// If the next request has to go on in the pool, returns its id there, and the flag that ends it if it only reads.
    /// The pool's job runs that request alone for as long as `run` returns `Flow::Long`.
    #[inline]
    pub fn long_call(&self) -> Option<(u64, &Arc<AtomicBool>)> {
        self.long.as_ref().map(|long| (long.ticket.id(), &long.cancelled))
    }

    /// Puts the running call into the pool's queue, or records what it is there now. The caller returns `RunStatus::Long`.
    #[cold]
    pub(super) fn leave(&mut self, kind: CallKind, partitions: PartitionSet) {
        let long = self.long.get_or_insert_with(|| {
            let (ticket, cancelled) = (self.core.pool.enter(kind, partitions), Arc::default());
            let (begun, since, exec, interruptions) = (None, None, None, self.core.pool.interruptions());
            Box::new(LongCall {
                ticket,
                kind,
                partitions,
                begun,
                since,
                spent: 0,
                cancelled,
                interruptions,
                exec,
            })
        });
        (long.kind, long.partitions) = (kind, partitions);
    }

    /// Has a call that has not begun wait for these partitions, and be admitted anew when its turn comes.
    pub(super) fn wait_turn(&mut self, partitions: PartitionSet) -> RunStatus {
        self.leave(CallKind::Waiter, partitions);
        RunStatus::Long
    }

    /// True if the call has to queue up for these partitions, behind a long call or those that wait for one.
    #[inline]
    pub(super) fn is_behind_others(&self, partitions: impl FnOnce() -> PartitionSet) -> bool {
        let pool = &self.core.pool;
        pool.has_claims()
            && self.may_leave
            && pool.read(|queue| queue.claimed(self.long.is_some())).intersects(&partitions())
    }

    /// Keeps the permit and the transaction of a call that has returned `RunStatus::Long` for its next run. A waiter
    /// gives its permit up, and is refused if it would wait for a busy script.
    #[cold]
    pub(super) fn suspend(
        &mut self,
        mut permit: Permit,
        command: &Command,
        args: &Args<'_>,
        batch: &mut Batch<'_>,
    ) -> RunStatus {
        // The call is counted when it ends.
        self.ran = None;
        self.show_wait();
        let (core, long) = (&self.core, self.long.as_mut().expect("the call has left"));
        let mut is_busy = false;
        if long.kind != CallKind::Waiter {
            let since = *long.since.get_or_insert_with(|| {
                core.stats.long_calls.fetch_add(1, Relaxed);
                Instant::now()
            });
            is_busy = self.script.is_suspended() && since.elapsed() >= core.values().busy_reply_threshold;
            permit.keep_time(batch.ctx.now_ms());
            long.begun = Some((permit, batch.ctx.txn.suspend()));
        } else if core.pool.read(CallQueue::busy).intersects(&long.partitions) {
            self.end_long_call();
            return self.refuse(&BUSY, Some(command), args, batch);
        }
        core.pool.update(|queue| queue.change(long.ticket.id(), long.kind, long.partitions, is_busy));
        RunStatus::Long
    }

    /// True if the next or running call has begun in an earlier run, and has its locks from then.
    #[inline]
    pub fn has_begun(&self) -> bool {
        self.long.as_ref().is_some_and(|long| long.since.is_some())
    }

    /// True if the next call is a script, or has one, that waits for its next slice.
    pub fn has_suspended_script(&self) -> bool {
        self.script.is_suspended()
    }

    /// Gives a call that has begun its transaction and its instant back, and returns its permit.
    #[cold]
    pub(super) fn resume(&mut self, command: &Command, batch: &mut Batch<'_>) -> Option<Permit> {
        let long = self.long.as_mut()?;
        let (permit, suspended) = long.begun.take()?;
        batch.ctx.txn.resume(suspended);
        batch.ctx.txn.set_now_ms(permit.now_ms());
        // The next request needs the present time again.
        batch.time_ends = 0;
        batch.ctx.on_worker = false;
        batch.ctx.cancelled = command.spec.flags.has(Flags::READONLY).then(|| Arc::clone(&long.cancelled));
        batch.ctx.cancelled.iter().for_each(|cancelled| long.ticket.note_read(cancelled));
        Some(permit)
    }

    /// Gives up the call that is in the pool or on its way there, unless it has written. Returns true if none is left.
    pub fn abandon_long_call(&mut self) -> bool {
        let Some(long) = &mut self.long else { return true };
        if let Some((permit, suspended)) = long.begun.take_if(|(permit, _)| !permit.has_written()) {
            // First: the next function may run as soon as the partitions are free.
            self.db = self.script.abandon(&self.core).unwrap_or(self.db);
            // The call may have removed expired keys, and published messages.
            let mut txn = Txn::new(&self.core.keyspace, permit.now_ms(), fastrand::Rng::new());
            txn.resume(suspended);
            if !self.deferred.get_mut().is_empty() {
                let (core, deferred) = (&self.core, self.deferred.get_mut());
                commit::with_messages(core, &permit, &mut txn, deferred);
            }
            commit::by_server(&self.core, permit, &mut txn);
            self.core.log.wake_reader();
        }
        if long.begun.is_none() {
            self.end_long_call();
        }
        self.long.is_none()
    }

    /// Leaves the pool's queue, so that the next call there has its turn. Nothing is held.
    pub(super) fn end_long_call(&mut self) {
        self.long = None;
        self.script.abandon(&self.core);
        self.show_wait();
    }
}
