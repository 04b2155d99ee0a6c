//! Stopping writes, and waiting for those that are under way. Every pause, handover, change of role and shutdown does it here.

use crate::admission::errors::{BUSY, STILL_RUNS};
use crate::admission::situation::Situation;
use crate::core::Core;
use crate::pool::PoolTicket;
use redoubt_commands::CommandError;
use redoubt_locks::Mutex;
use redoubt_store::{CallKind, CallQueue, PartitionSet, Txn};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot::error::TryRecvError;

/// Shortest and longest time between two looks at the permits that are out.
const LOOK_EVERY: (Duration, Duration) = (Duration::from_micros(20), Duration::from_millis(1));
/// The time that a barrier leaves to the running reads, before it has them begin again.
const READ_GRACE: Duration = Duration::from_millis(20);

/// Guard that makes writes wait as CLIENT PAUSE WRITE does. CLIENT UNPAUSE does not end it.
pub struct WriteHold(Arc<Core>);

impl WriteHold {
    /// Stops new permits to write.
    pub fn new(core: &Arc<Core>) -> WriteHold {
        count_holds(core, Situation::WRITES_PAUSED, &core.write_holds, 1);
        WriteHold(Arc::clone(core))
    }
}

impl Drop for WriteHold {
    fn drop(&mut self) {
        // A server that ends lets no write through that its last snapshot lacks.
        if !*self.0.stop.borrow() {
            count_holds(&self.0, Situation::WRITES_PAUSED, &self.0.write_holds, -1);
            self.0.wake_clients();
        }
    }
}

/// Guard that makes FLUSHALL and FLUSHDB wait, and reloads fail.
pub struct FlushHold(Arc<Core>);

impl FlushHold {
    /// Stops new permits to flush.
    pub fn new(core: &Arc<Core>) -> FlushHold {
        count_holds(core, Situation::FLUSHES_PAUSED, &core.flush_holds, 1);
        FlushHold(Arc::clone(core))
    }
}

impl Drop for FlushHold {
    fn drop(&mut self) {
        count_holds(&self.0, Situation::FLUSHES_PAUSED, &self.0.flush_holds, -1);
    }
}

fn count_holds(core: &Core, condition: Situation, holds: &Mutex<isize>, more: isize) {
    let mut holds = holds.lock();
    *holds += more;
    core.situation.set(condition, *holds > 0);
}

impl Core {
    /// Waits until all calls on these partitions that have a permit now have committed. The caller has stopped new
    /// permits by a condition of admission: a `WriteHold`, the gate, held slots, or the role of a replica. Blocks, so it is
    /// for neither a worker nor the control thread.
    ///
    /// # Errors
    /// When `limit` passes, a script on these partitions exceeds `busy-reply-threshold`, or the server stops.
    pub fn drain(&self, partitions: PartitionSet, limit: Option<Duration>) -> Result<(), CommandError> {
        self.drain_within(partitions, limit, Duration::MAX)
    }

    /// As `drain` for all calls, behind the barrier of a planned change of role. Long reads do not delay it: they begin again.
    ///
    /// # Errors
    /// As of `drain`.
    pub fn drain_at_barrier(&self, limit: Duration) -> Result<(), CommandError> {
        self.drain_within(self.keyspace.all_partitions(), Some(limit), READ_GRACE)
    }

    /// Waits for the long calls that a barrier would have to wait for, while other calls go on.
    ///
    /// # Errors
    /// As of `drain`.
    pub fn await_long_writes(&self, limit: Duration) -> Result<(), CommandError> {
        let (began, tick) = (Instant::now(), self.pool.update(CallQueue::tick));
        while self.pool.has_admitted_writes(tick) || !self.pool.read(CallQueue::busy).is_empty() {
            self.wait_a_moment(self.keyspace.all_partitions(), began, Some(limit))?;
        }
        Ok(())
    }

    /// Drains, and interrupts the reads that still run after `read_grace`.
    fn drain_within(
        &self,
        partitions: PartitionSet,
        limit: Option<Duration>,
        read_grace: Duration,
    ) -> Result<(), CommandError> {
        let began = Instant::now();
        self.renew();
        // A permit on a worker is used up or in the pool by the end of the batch.
        let mut workers = self.ask_workers();
        let mut tick = None;
        loop {
            workers.retain_mut(|answer| answer.try_recv() == Err(TryRecvError::Empty));
            if workers.is_empty() {
                let tick = *tick.get_or_insert_with(|| self.pool.update(CallQueue::tick));
                if !self.pool.read(|queue| queue.has_admitted(&partitions, tick)) {
                    return Ok(());
                }
            }
            self.wait_a_moment(partitions, began, limit)?;
            if began.elapsed() > read_grace {
                self.pool.interrupt_reads();
            }
        }
    }

    /// Locks a partition for a thread of the server, in its turn among the calls that wait. Nothing is held.
    ///
    /// # Errors
    /// As of `drain`.
    pub fn lock_in_turn(&self, txn: &mut Txn<'_>, partition: usize) -> Result<(), CommandError> {
        let (partitions, mut waiting) = (PartitionSet::of(partition), None);
        while !txn.acquire_one_in_time(partition) {
            let (_, began) = waiting
                .get_or_insert_with(|| (self.pool.enter(CallKind::Waiter, partitions), Instant::now()));
            self.wait_a_moment(partitions, *began, None)?;
        }
        Ok(())
    }

    fn wait_a_moment(
        &self,
        partitions: PartitionSet,
        began: Instant,
        limit: Option<Duration>,
    ) -> Result<(), CommandError> {
        if self.pool.read(CallQueue::busy).intersects(&partitions) {
            return Err(BUSY);
        }
        if limit.is_some_and(|limit| began.elapsed() > limit) || *self.stop.borrow() {
            return Err(STILL_RUNS);
        }
        std::thread::sleep((began.elapsed() / 4).clamp(LOOK_EVERY.0, LOOK_EVERY.1));
        Ok(())
    }

    /// Makes new calls wait wherever a long call holds partitions, until the ticket is dropped.
    pub fn take_next_turn(&self) -> PoolTicket {
        self.pool.enter(CallKind::Waiter, self.keyspace.all_partitions())
    }

    /// Ends the long reads, and the scripts that have written nothing.
    pub fn end_long_reads(&self) {
        self.scripts.end_harmless();
        self.pool.cancel_reads();
    }

    /// Kills the scripts that have written nothing, unless the long calls end within `grace`.
    pub fn hurry_scripts(&self, grace: Duration) {
        if self.pool.has_claims() && self.drain(self.keyspace.all_partitions(), Some(grace)).is_err() {
            self.scripts.end_harmless();
        }
    }

    /// As `drain` on all partitions, for a change that cannot be called off: it waits even for a busy script, until the
    /// server stops.
    pub fn quiesce_blocking(&self) {
        while self.drain(self.keyspace.all_partitions(), None).is_err() && !*self.stop.borrow() {
            std::thread::sleep(10 * LOOK_EVERY.1);
        }
    }
}
