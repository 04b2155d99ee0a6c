//! The locks of builds with debug assertions. Their methods are those of `parking_lot`, as far as the server uses them.

use crate::order::LockOrder;
use parking_lot::WaitTimeoutResult;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

/// A lock of `parking_lot`, with its place in the order of locks.
pub struct CheckedLock<L> {
    inner: L,
    order: LockOrder,
}

/// A guard of `parking_lot`, whose lock counts as held by this thread.
#[must_use = "the lock is released at once otherwise"]
pub struct CheckedGuard<'a, G> {
    inner: G,
    order: &'a LockOrder,
}

/// A mutual exclusion lock.
pub type Mutex<T> = CheckedLock<parking_lot::Mutex<T>>;
/// A reader-writer lock. Reads are ordered like writes, because they queue up behind a waiting writer.
pub type RwLock<T> = CheckedLock<parking_lot::RwLock<T>>;
/// The guard of a `Mutex`.
pub type MutexGuard<'a, T> = CheckedGuard<'a, parking_lot::MutexGuard<'a, T>>;
/// The shared guard of a `RwLock`.
pub type RwLockReadGuard<'a, T> = CheckedGuard<'a, parking_lot::RwLockReadGuard<'a, T>>;
/// The exclusive guard of a `RwLock`.
pub type RwLockWriteGuard<'a, T> = CheckedGuard<'a, parking_lot::RwLockWriteGuard<'a, T>>;

impl<L> CheckedLock<L> {
    fn guard<G>(&self, inner: G) -> CheckedGuard<'_, G> {
        self.order.note_locked();
        CheckedGuard { inner, order: &self.order }
    }
}

impl<L: fmt::Debug> fmt::Debug for CheckedLock<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl<T> Mutex<T> {
    /// Creates a free lock.
    #[track_caller]
    pub const fn new(value: T) -> Self {
        CheckedLock { inner: parking_lot::Mutex::new(value), order: LockOrder::new::<T>() }
    }

    /// Waits for the lock.
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.order.check_wait();
        self.guard(self.inner.lock())
    }

    /// Takes the lock if it is free. That cannot deadlock, so any order is allowed.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.inner.try_lock().map(|inner| self.guard(inner))
    }

    /// Like `try_lock`, but waits for up to `timeout`.
    pub fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        self.inner.try_lock_for(timeout).map(|inner| self.guard(inner))
    }

    /// True if any thread holds the lock.
    pub fn is_locked(&self) -> bool {
        self.inner.is_locked()
    }

    /// Returns the value of a lock that is not shared.
    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }

    /// Takes the value out of the lock.
    pub fn into_inner(self) -> T {
        self.inner.into_inner()
    }
}

impl<T: Default> Default for Mutex<T> {
    #[track_caller]
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> RwLock<T> {
    /// Creates a free lock.
    #[track_caller]
    pub const fn new(value: T) -> Self {
        CheckedLock { inner: parking_lot::RwLock::new(value), order: LockOrder::new::<T>() }
    }

    /// Waits for shared access.
    #[track_caller]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.order.check_wait();
        self.guard(self.inner.read())
    }

    /// Waits for exclusive access.
    #[track_caller]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.order.check_wait();
        self.guard(self.inner.write())
    }
}

impl<T: Default> Default for RwLock<T> {
    #[track_caller]
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<'a, T> MutexGuard<'a, T> {
    /// Releases the lock while `work` runs.
    #[track_caller]
    pub fn unlocked<R>(guard: &mut Self, work: impl FnOnce() -> R) -> R {
        guard.releasing(|inner| parking_lot::MutexGuard::unlocked(inner, work))
    }

    /// Runs `work`, which releases the lock and then waits for it again.
    #[track_caller]
    fn releasing<R>(&mut self, work: impl FnOnce(&mut parking_lot::MutexGuard<'a, T>) -> R) -> R {
        self.order.note_unlocked();
        self.order.check_wait();
        let outcome = work(&mut self.inner);
        self.order.note_locked();
        outcome
    }
}

impl<G: Deref> Deref for CheckedGuard<'_, G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.inner
    }
}

impl<G: DerefMut> DerefMut for CheckedGuard<'_, G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.inner
    }
}

impl<G> Drop for CheckedGuard<'_, G> {
    fn drop(&mut self) {
        self.order.note_unlocked();
    }
}

/// A condition variable for a `Mutex`.
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

impl Condvar {
    /// Creates one without waiters.
    pub const fn new() -> Condvar {
        Condvar(parking_lot::Condvar::new())
    }

    /// Wakes one waiter. Returns false if there is none.
    pub fn notify_one(&self) -> bool {
        self.0.notify_one()
    }

    /// Wakes all waiters, and returns their number.
    pub fn notify_all(&self) -> usize {
        self.0.notify_all()
    }

    /// Waits for a notification.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        guard.releasing(|inner| self.0.wait(inner));
    }

    /// Waits for a notification, for up to `timeout`.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> WaitTimeoutResult {
        guard.releasing(|inner| self.0.wait_for(inner, timeout))
    }

    /// Waits for a notification, until `end` at the latest.
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, end: Instant) -> WaitTimeoutResult {
        guard.releasing(|inner| self.0.wait_until(inner, end))
    }

    /// Waits while the condition holds.
    pub fn wait_while<T>(&self, guard: &mut MutexGuard<'_, T>, mut condition: impl FnMut(&mut T) -> bool) {
        while condition(guard) {
            self.wait(guard);
        }
    }

    /// Waits while the condition holds, for up to `timeout`.
    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        condition: impl FnMut(&mut T) -> bool,
        timeout: Duration,
    ) -> WaitTimeoutResult {
        // The condition runs under the lock, so the lock has to count as held.
        guard.releasing(|_| ());
        self.0.wait_while_for(&mut guard.inner, condition, timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `scenario` on a background thread of another process of the calling test. Returns whether the check has ended it.
    fn aborts(setting: &str, scenario: fn()) -> bool {
        if std::env::var_os("RUNS_SCENARIO").is_some() {
            std::thread::spawn(scenario).join().unwrap();
            std::process::exit(0);
        }
        let mut test = std::process::Command::new(std::env::current_exe().unwrap());
        test.args(["--exact", std::thread::current().name().unwrap()]);
        let output = test.env("RUNS_SCENARIO", "1").env("REDOUBT_LOCK_ORDER", setting).output().unwrap();
        let is_reported = String::from_utf8_lossy(&output.stderr).contains("Lock order inversion");
        assert_ne!(is_reported, output.status.success(), "{output:?}");
        is_reported
    }

    #[test]
    fn a_cycle_that_does_not_hang_aborts_only_if_the_check_is_on() {
        let scenario = || {
            let (first, second, short_lived) = (Mutex::new(()), RwLock::new(()), || Mutex::new(()));
            drop((first.lock(), second.read()));
            drop((second.write(), short_lived().lock()));
            drop((short_lived().lock(), first.lock()));
        };
        assert!(aborts("abort", scenario) && !aborts("", scenario));
    }

    #[test]
    fn a_second_read_of_one_lock_aborts() {
        assert!(aborts("abort", || {
            let lock = RwLock::new(());
            drop((lock.read(), lock.read()));
        }));
    }

    #[test]
    fn tries_and_released_locks_set_no_order() {
        #[derive(Default)]
        struct TwoLocks(Mutex<()>, Mutex<()>);
        assert!(!aborts("abort", || {
            let TwoLocks(first, second) = TwoLocks::default();
            drop((first.lock(), second.lock()));
            drop((second.lock(), first.try_lock()));
            MutexGuard::unlocked(&mut second.lock(), || drop(first.lock()));
        }));
    }
}
