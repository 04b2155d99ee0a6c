//! The ledger of what replies wait for (`redoubt_ha::release`), as threads share it: changed under a lock, read without one.
//!
//! Offsets mean something within a run of the log only (`Log::restart`): what is released of an earlier run does not count,
//! and what waited when a run ended never leaves.

use crate::client::{Client, Mail};
use parking_lot::{Mutex, MutexGuard};
use redoubt_clock::steady_ms;
pub use redoubt_ha::release::ReplyWait;
use redoubt_ha::release::{Keeper, Ledger, Offsets, Released};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Acquire, Ordering::Release};

/// The name of [`ReleaseGate`] in earlier versions.
#[deprecated(note = "it is called `ReleaseGate` now")]
pub type Hold = ReleaseGate;

/// Keeps replies back until somebody has the log: the local disk, or the replicas. While the gate is switched on, a new
/// reply waits until the gate has released what the reply tells of. A new gate replaces the one before it.
pub struct ReleaseGate {
    holds: Arc<ReleaseGates>,
    keeper: Keeper,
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
        if state.present[self.keeper as usize] == self.number {
            state.ledger.release(self.keeper, run, offset);
            self.holds.settle(state);
        }
    }
}

impl Drop for ReleaseGate {
    /// Nothing will be released through this gate any more. If it was still switched on, replies that wait for it will
    /// never leave.
    fn drop(&mut self) {
        if self.holds.switch(self, false) {
            self.holds.void();
        }
    }
}

/// A client whose next reply waits.
struct Waiting {
    held: ReplyWait,
    client: Arc<Client>,
    /// By `steady_ms`.
    since_ms: i64,
}

struct State {
    ledger: Ledger,
    /// The numbers of the present gates.
    present: [u64; 2],
    /// Where the log ended when each gate was last switched off: replies may still wait for as much.
    owed: [u64; 2],
    count: u64,
    waiting: Vec<Waiting>,
}

/// All release gates, and the clients whose replies wait.
pub(super) struct ReleaseGates {
    /// Which gates are switched on, as bits.
    asked: AtomicU8,
    upto: Shared,
    /// How far the log was released when a life of it ended, for lives with even and with odd numbers.
    ended: [Shared; 2],
    life: AtomicU64,
    state: Mutex<State>,
}

impl Default for ReleaseGates {
    fn default() -> ReleaseGates {
        let ledger = Ledger::new(redoubt_ha::Rules::default());
        ReleaseGates {
            asked: AtomicU8::new(0),
            upto: Default::default(),
            ended: Default::default(),
            life: AtomicU64::new(ledger.released().life),
            state: Mutex::new(State { ledger, present: [0; 2], owed: [0; 2], count: 0, waiting: Vec::new() }),
        }
    }
}

/// [`Offsets`] that all threads see.
type Shared = [AtomicU64; 3];

fn load(offsets: &Shared) -> Offsets {
    [offsets[0].load(Acquire), offsets[1].load(Acquire), offsets[2].load(Acquire)]
}

fn store(to: &Shared, offsets: Offsets) {
    to.iter().zip(offsets).for_each(|(to, offset)| to.store(offset, Release));
}

impl ReleaseGates {
    #[inline]
    pub(super) fn any(&self) -> bool {
        self.asked.load(Acquire) != 0
    }

    /// All of it is of the life it names: offsets of a later one are not there before its number is, and those of an earlier
    /// one are gone by then.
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

    /// A new hold, switched off.
    pub(super) fn add(self: &Arc<ReleaseGates>, keeper: Keeper) -> ReleaseGate {
        let mut state = self.state.lock();
        state.count += 1;
        let number = state.count;
        state.present[keeper as usize] = number;
        state.ledger.ask(keeper, false);
        let run = state.ledger.run();
        self.settle(state);
        ReleaseGate { holds: Arc::clone(self), keeper, number, run }
    }

    /// Whether replies wait for it that are written from now on. Returns whether they did.
    pub(super) fn switch(&self, hold: &ReleaseGate, on: bool) -> bool {
        let mut state = self.state.lock();
        if state.present[hold.keeper as usize] != hold.number {
            return false;
        }
        let was_on = state.ledger.asks(hold.keeper);
        state.ledger.ask(hold.keeper, on);
        self.settle(state);
        was_on
    }

    /// The log ended here when the hold was switched off.
    pub(super) fn owes(&self, hold: &ReleaseGate, end: u64) {
        self.state.lock().owed[hold.keeper as usize] = end;
    }

    /// Nobody will release anything for this hold any more: what waits for it becomes void.
    pub(super) fn retire(&self, hold: &ReleaseGate) {
        let mut state = self.state.lock();
        let keeper = hold.keeper as usize;
        if state.ledger.released().upto[keeper] < state.owed[keeper] {
            state.ledger.end_life();
            self.settle(state);
        }
    }

    /// The log goes on as another. Returns the number of its run.
    pub(super) fn restart(&self, offset: u64) -> u64 {
        let mut state = self.state.lock();
        let run = state.ledger.restart();
        state.owed = [0; 2];
        // What comes before is in no file that anybody waits for.
        state.ledger.release(Keeper::Disk, run, offset);
        self.settle(state);
        run
    }

    /// This server was granted its lease of this number.
    pub(super) fn leased(&self, number: u64) {
        let mut state = self.state.lock();
        let run = state.ledger.run();
        state.ledger.release(Keeper::Lease, run, number);
        self.settle(state);
    }

    /// What waits becomes void; what was released may still leave.
    pub(super) fn void(&self) {
        let mut state = self.state.lock();
        state.ledger.end_life();
        self.settle(state);
    }

    /// Publishes what the ledger says, and wakes those who have waited for it.
    fn settle(&self, mut state: MutexGuard<'_, State>) {
        let released = state.ledger.released();
        assert!(released.life >= self.life(), "replies that are void stay void");
        if self.life() == released.life {
            let grows = || load(&self.upto).iter().zip(released.upto).all(|(old, new)| *old <= new);
            debug_assert!(grows(), "released offsets never go back");
        } else {
            store(&self.upto, [0; 3]);
            store(&self.ended[(released.life % 2) as usize], released.ended);
            self.life.store(released.life, Release);
        }
        store(&self.upto, released.upto);
        self.asked.store(state.ledger.asked(), Release);
        state.waiting.retain(|Waiting { held, client, .. }| {
            let ready = released.frees(*held) || released.voids(*held);
            if ready {
                client.mailbox.wake();
            }
            !ready
        });
    }

    pub(super) fn wake_at(&self, held: ReplyWait, client: &Arc<Client>) {
        let mut state = self.state.lock();
        let released = state.ledger.released();
        if released.frees(held) || released.voids(held) {
            client.mailbox.wake();
        } else {
            state.waiting.push(Waiting { held, client: Arc::clone(client), since_ms: steady_ms() });
        }
    }

    /// Tells the clients that have waited for the replicas for longer than this that they wait in vain.
    pub(super) fn give_up_after(&self, limit_ms: i64) {
        let (state, before) = (self.state.lock(), steady_ms() - limit_ms);
        let released = state.ledger.released();
        let is_late = |waiting: &&Waiting| {
            waiting.since_ms < before && released.frees(waiting.held.sparing(Keeper::Copies))
        };
        state.waiting.iter().filter(is_late).for_each(|late| late.client.mailbox.post(Mail::Unconfirmed));
    }
}

/// What other modules' tests are given.
#[cfg(test)]
pub(crate) mod sample {
    use super::{Keeper, Ledger, Released, ReplyWait};

    fn ledger() -> Ledger {
        let mut ledger = Ledger::new(redoubt_ha::Rules::default());
        ledger.ask(Keeper::Copies, true);
        ledger
    }

    /// Waits for copies up to this offset.
    pub(crate) fn held(offset: u64) -> ReplyWait {
        ledger().held(offset)
    }

    /// Copies are there up to this offset.
    pub(crate) fn released(offset: u64) -> Released {
        let mut ledger = ledger();
        ledger.release(Keeper::Copies, 0, offset);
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
        log.attach(Arc::new(Nobody), Some(&disk));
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

    struct Nobody;

    impl super::super::Consumer for Nobody {
        fn append(&self, _offset: u64, _frames: &[u8]) {}
    }
}
