//! The ledger of what replies wait for (`redoubt_ha::release`), as threads share it: changed under a lock, read without one.
//!
//! Offsets mean something within a run of the log only (`Log::restart`): what is released of an earlier run does not count,
//! and what waited when a run ended never leaves.

use crate::client::wakeups::wake_together;
use crate::client::{Client, Mail};
use redoubt_clock::steady_ms;
pub use redoubt_ha::release::ReplyWait;
use redoubt_ha::release::{ReleaseLedger, ReleaseOffsets, ReleaseSource, Released};
use redoubt_locks::{Mutex, MutexGuard};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Acquire, Ordering::Release};

/// Keeps replies back until somebody has the log: the local disk, or the replicas. While the gate is switched on, a new
/// reply waits until the gate has released what the reply tells of. A new gate replaces the one before it.
pub struct ReleaseGate {
    holds: Arc<ReleaseGates>,
    source: ReleaseSource,
    number: u64,
    /// The run of the log that `release` refers to.
    run: u64,
}

impl ReleaseGate {
    /// Releases everything up to `offset`. Without effect once the log has been restarted: then a new gate is needed.
    pub fn release(&self, offset: u64) {
        self.release_of(self.run, offset);
    }

    /// As `release`, for this run of the log.
    pub fn release_of(&self, run: u64, offset: u64) {
        let mut state = self.holds.state.lock();
        let is_new = offset > state.ledger.released().upto[self.source as usize];
        if is_new && state.present[self.source as usize] == self.number {
            state.ledger.release(self.source, run, offset);
            self.holds.settle(state);
        }
    }
}

impl Drop for ReleaseGate {
    /// Switches the gate off for good. If it was still on, voids the held replies, so that they are never sent.
    fn drop(&mut self) {
        if self.holds.switch(self, false) {
            self.holds.void();
        }
    }
}

/// A client whose next reply is held back until the log is released, with what the reply waits for and since when.
struct HeldClient {
    held: ReplyWait,
    client: Arc<Client>,
    /// By `steady_ms`.
    since_ms: i64,
}

/// The state behind the lock of `ReleaseGates`: the ledger of released log offsets, the current gates, and the waiting
/// clients.
struct ReleaseState {
    ledger: ReleaseLedger,
    /// The numbers of the present gates.
    present: [u64; 2],
    /// End offset of the log when each gate was last switched off. Replies may still wait up to there.
    owed: [u64; 2],
    count: u64,
    /// For each source, the clients that wait for it, in the order of their offsets.
    waiting: [VecDeque<(u64, HeldClient)>; 3],
}

impl ReleaseState {
    /// Queues a client behind the next source that it waits for. Returns it if its reply is released or void.
    fn enqueue(&mut self, waiting: HeldClient) -> Option<Arc<Client>> {
        let Some((source, offset)) = self.ledger.released().awaited(waiting.held) else {
            return Some(waiting.client);
        };
        let queue = &mut self.waiting[source as usize];
        queue.insert(queue.partition_point(|(other, _)| *other <= offset), (offset, waiting));
        None
    }
}

/// All release gates, and the clients whose replies wait.
pub(super) struct ReleaseGates {
    /// Bit set of the gates that are switched on.
    asked: AtomicU8,
    upto: AtomicOffsets,
    /// Released offsets at the end of a life (a generation of held replies), for even and odd life numbers.
    ended: [AtomicOffsets; 2],
    life: AtomicU64,
    state: Mutex<ReleaseState>,
}

impl Default for ReleaseGates {
    fn default() -> ReleaseGates {
        let ledger = ReleaseLedger::new(redoubt_ha::SafetyRules::default());
        ReleaseGates {
            asked: AtomicU8::new(0),
            upto: Default::default(),
            ended: Default::default(),
            life: AtomicU64::new(ledger.released().life),
            state: Mutex::new(ReleaseState {
                ledger,
                present: [0; 2],
                owed: [0; 2],
                count: 0,
                waiting: Default::default(),
            }),
        }
    }
}

/// [`ReleaseOffsets`] as atomics, so that all threads read without a lock how far the log is released.
type AtomicOffsets = [AtomicU64; 3];

fn load(offsets: &AtomicOffsets) -> ReleaseOffsets {
    [offsets[0].load(Acquire), offsets[1].load(Acquire), offsets[2].load(Acquire)]
}

fn store(to: &AtomicOffsets, offsets: ReleaseOffsets) {
    to.iter().zip(offsets).for_each(|(to, offset)| to.store(offset, Release));
}

impl ReleaseGates {
    #[inline]
    pub(super) fn any(&self) -> bool {
        self.asked.load(Acquire) != 0
    }

    /// Returns the released offsets, all from the same life: offsets of a new life are stored only after its number,
    /// and those of the old one are cleared before.
    #[inline]
    pub(super) fn released(&self) -> Released {
        loop {
            let life = self.life.load(Acquire);
            let (upto, ended) = (load(&self.upto), load(&self.ended[(life % 2) as usize]));
            if self.life.load(Acquire) == life {
                return Released { upto, ended, life };
            }
        }
    }

    #[inline]
    pub(super) fn held(&self, offset: u64) -> ReplyWait {
        // Whoever ends a life closes the gate first, which is looked at after this.
        let life = self.life.load(Acquire);
        ReplyWait::new(offset, life, self.asked.load(Acquire))
    }

    #[inline]
    pub(super) fn life(&self) -> u64 {
        self.life.load(Acquire)
    }

    pub(super) fn run(&self) -> u64 {
        self.state.lock().ledger.run()
    }

    /// Creates and returns the gate for `source`, switched off.
    pub(super) fn add(self: &Arc<ReleaseGates>, source: ReleaseSource) -> ReleaseGate {
        let mut state = self.state.lock();
        state.count += 1;
        let number = state.count;
        state.present[source as usize] = number;
        state.ledger.ask(source, false);
        let run = state.ledger.run();
        self.settle(state);
        ReleaseGate { holds: Arc::clone(self), source, number, run }
    }

    /// Switches a gate on or off for replies written from now on. Returns true if it was on.
    pub(super) fn switch(&self, hold: &ReleaseGate, on: bool) -> bool {
        let mut state = self.state.lock();
        if state.present[hold.source as usize] != hold.number {
            return false;
        }
        let was_on = state.ledger.asks(hold.source);
        state.ledger.ask(hold.source, on);
        self.settle(state);
        was_on
    }

    /// Records the end offset of the log at which the gate was switched off.
    pub(super) fn owes(&self, hold: &ReleaseGate, end: u64) {
        self.state.lock().owed[hold.source as usize] = end;
    }

    /// Retires a gate: nothing more is released through it, so replies that still wait for it are voided.
    pub(super) fn retire(&self, hold: &ReleaseGate) {
        let mut state = self.state.lock();
        let source = hold.source as usize;
        if state.ledger.released().upto[source] < state.owed[source] {
            state.ledger.end_life();
            self.settle(state);
        }
    }

    /// Starts a new run of the log at `offset`. Returns the number of the run.
    pub(super) fn restart(&self, offset: u64) -> u64 {
        let mut state = self.state.lock();
        let run = state.ledger.restart();
        state.owed = [0; 2];
        // What comes before is in no file that anybody waits for.
        state.ledger.release(ReleaseSource::Disk, run, offset);
        self.settle(state);
        run
    }

    /// Releases the replies that wait for the lease with this number, which this server was just granted.
    pub(super) fn leased(&self, number: u64) {
        let mut state = self.state.lock();
        let run = state.ledger.run();
        state.ledger.release(ReleaseSource::Lease, run, number);
        self.settle(state);
    }

    /// Voids all held replies. Those already released may still be sent.
    pub(super) fn void(&self) {
        let mut state = self.state.lock();
        state.ledger.end_life();
        self.settle(state);
    }

    /// Publishes the ledger's released offsets to other threads, and wakes the clients whose replies are now released
    /// or void.
    fn settle(&self, mut state: MutexGuard<'_, ReleaseState>) {
        let released = state.ledger.released();
        assert!(released.life >= self.life(), "replies that are void stay void");
        let is_same_life = self.life() == released.life;
        if is_same_life {
            let grows = || load(&self.upto).iter().zip(released.upto).all(|(old, new)| *old <= new);
            debug_assert!(grows(), "released offsets never go back");
        } else {
            store(&self.upto, [0; 3]);
            store(&self.ended[(released.life % 2) as usize], released.ended);
            self.life.store(released.life, Release);
        }
        store(&self.upto, released.upto);
        self.asked.store(state.ledger.asked(), Release);
        let mut ready = SmallVec::<_, 64>::new();
        for (source, upto) in released.upto.into_iter().enumerate() {
            while let Some((_, waiting)) =
                state.waiting[source].pop_front_if(|(offset, _)| *offset <= upto || !is_same_life)
            {
                ready.extend(state.enqueue(waiting));
            }
        }
        // A woken worker may take this thread's core, and would then wait for the lock.
        drop(state);
        wake_together(ready);
    }

    pub(super) fn wake_at(&self, held: ReplyWait, client: &Arc<Client>) {
        let waiting = HeldClient { held, client: Arc::clone(client), since_ms: steady_ms() };
        let ready = self.state.lock().enqueue(waiting);
        ready.into_iter().for_each(|client| client.mailbox.wake());
    }

    /// Tells the clients whose replies have waited for the replicas for longer than the limit to give up waiting.
    pub(super) fn give_up_after(&self, limit_ms: i64) {
        let (state, before) = (self.state.lock(), steady_ms() - limit_ms);
        let released = state.ledger.released();
        let is_late = |waiting: &&HeldClient| {
            waiting.since_ms < before && released.frees(waiting.held.sparing(ReleaseSource::Copies))
        };
        state
            .waiting
            .iter()
            .flatten()
            .map(|(_, waiting)| waiting)
            .filter(is_late)
            .for_each(|late| late.client.mailbox.post(Mail::Unconfirmed));
    }
}

/// Fixtures for the tests of other modules.
#[cfg(test)]
pub(crate) mod sample {
    use super::{ReleaseLedger, ReleaseSource, Released, ReplyWait};

    fn ledger() -> ReleaseLedger {
        let mut ledger = ReleaseLedger::new(redoubt_ha::SafetyRules::default());
        ledger.ask(ReleaseSource::Copies, true);
        ledger
    }

    /// Returns the wait condition of a reply that needs the replicas to have the log up to `offset`.
    pub(crate) fn held(offset: u64) -> ReplyWait {
        ledger().held(offset)
    }

    /// Returns the release state in which the replicas have the log up to `offset`.
    pub(crate) fn released(offset: u64) -> Released {
        let mut ledger = ledger();
        ledger.release(ReleaseSource::Copies, 0, offset);
        ledger.released()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Log;
    use super::*;

    #[test]
    fn a_hold_that_goes_or_is_switched_off_frees_nothing() {
        let log = Log::default();
        let (disk, copies) = (log.local_hold(), log.hold());
        log.switch(&disk, true);
        let held = log.held(5);
        copies.release(5);
        log.switch(&disk, false);
        assert!(!log.released().frees(held) && log.released().frees(log.held(5)));
        disk.release(4);
        drop(disk);
        assert!(!log.released().frees(held) && !log.released().voids(held));
        drop(copies);
        assert!(log.released().voids(held));
    }

    /// The append-only file is switched off, and its last writes never reach the disk.
    #[test]
    fn replies_that_wait_for_a_retired_gate_are_void() {
        let log = Log::default();
        let disk = log.local_hold();
        log.switch(&disk, true);
        let held = log.held(log.append_frames(b"*1\r\n$4\r\nPING\r\n", None));
        log.switch(&disk, false);
        log.retire(&disk);
        assert!(log.released().voids(held));
    }

    #[test]
    fn what_waits_when_a_tenure_ends_never_leaves_whatever_comes_first() {
        for hold_goes_first in [false, true] {
            let log = Log::default();
            let copies = log.hold();
            copies.release(4);
            let (told, waits) = (log.held(4), log.held(5));
            if hold_goes_first {
                log.switch(&copies, false);
                log.void();
            } else {
                log.void();
                log.switch(&copies, false);
            }
            drop(copies);
            let next = log.hold();
            next.release(1000);
            assert!(log.released().frees(told), "it was on its way");
            assert!(log.released().voids(waits), "nobody has released it");
        }
    }

    #[test]
    fn a_hold_that_was_replaced_has_no_say() {
        let log = Log::default();
        let old = log.local_hold();
        let new = log.local_hold();
        log.switch(&new, true);
        let held = log.held(3);
        old.release(3);
        drop(old);
        assert!(log.holds_replies() && !log.released().frees(held));
        new.release(3);
        assert!(log.released().frees(held));
    }

    #[test]
    fn what_is_released_late_does_not_count_in_another_run() {
        let log = Log::default();
        log.restart(1000, 0);
        let disk = log.local_hold();
        log.attach(Arc::new(NullConsumer), Some(&disk));
        assert!(log.released().frees(log.held(1000)), "it was there before");
        let (before, run) = (log.held(900), log.run());
        log.restart(50, 3);
        assert!(log.released().voids(before));
        disk.release_of(run, 1000);
        let held = log.held(51);
        assert!(!log.released().frees(held) && !log.released().voids(held));
        disk.release_of(log.run(), 51);
        assert!(log.released().frees(held));
        assert_eq!((log.position(), log.epoch_at(50)), ((3, 50), 3));
    }

    struct NullConsumer;

    impl super::super::Consumer for NullConsumer {
        fn append(&self, _offset: u64, _frames: &[u8]) {}
    }
}
