//! Lets threads wait for a condition on state that they do not lock.

use redoubt_locks::{Condvar, Mutex};
use std::time::Instant;

/// Counts the changes of some state, and wakes the threads that wait for one.
#[derive(Default)]
pub struct ChangeSignal {
    count: Mutex<u64>,
    changed: Condvar,
}

impl ChangeSignal {
    /// Wakes all waiting threads. Call it after the change.
    pub fn notify(&self) {
        *self.count.lock() += 1;
        self.changed.notify_all();
    }

    /// Blocks until the condition holds, which is tested after each change. Returns false if it does not hold at `end`.
    pub fn wait_until(&self, end: Instant, mut holds: impl FnMut() -> bool) -> bool {
        loop {
            let seen = *self.count.lock();
            if holds() {
                return true;
            }
            let Some(left) = end.checked_duration_since(Instant::now()) else { return false };
            self.changed.wait_while_for(&mut self.count.lock(), |count| *count == seen, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_change_between_the_test_and_the_wait_is_not_missed() {
        let (signal, mut tests) = (ChangeSignal::default(), 0);
        assert!(signal.wait_until(Instant::now() + Duration::from_secs(3600), || {
            signal.notify();
            tests += 1;
            tests == 3
        }));
        assert!(!signal.wait_until(Instant::now(), || false));
    }
}
