//! Keeps a step of the system clock out of the time of day, on the nodes of a deployment.
//!
//! A primary whose clock steps back by ten minutes would give a lock for five minutes an expiry that is already past on all other
//! nodes. So while a [`StepGuard`] lives, each reading of the system clock is compared with the time that has passed since the last
//! one. If they differ by more than a second, [`crate::unix_ms`] goes on from the former time, until [`take_step`] is called.
//!
//! The system clock belongs to the process, and so does this state.

use crate::since_boot;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::time::{SystemTime, UNIX_EPOCH};

/// The largest change of the system clock that is followed at once, in microseconds.
const SMALL_US: u64 = 1_000_000;

/// The time of day at which the machine was started, in Unix microseconds; 0 while no guard lives.
static BOOT_US: AtomicI64 = AtomicI64::new(0);
static GUARDS: AtomicUsize = AtomicUsize::new(0);

/// Makes the time of day ignore steps of the system clock while it lives. Its owner has to call [`follow_small_changes`] regularly.
#[derive(Debug)]
pub struct StepGuard(());

impl Default for StepGuard {
    fn default() -> StepGuard {
        if GUARDS.fetch_add(1, Relaxed) == 0 {
            take_step();
        }
        StepGuard(())
    }
}

impl Drop for StepGuard {
    fn drop(&mut self) {
        if GUARDS.fetch_sub(1, Relaxed) == 1 {
            BOOT_US.store(0, Relaxed);
        }
    }
}

#[inline]
fn system_us() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as i64);
    #[cfg(debug_assertions)]
    let now = now + crate::SET_BY_MS.load(Relaxed) * 1000;
    now
}

/// Returns the system clock's time with all its steps, in Unix milliseconds.
#[must_use]
pub fn system_ms() -> i64 {
    system_us() / 1000
}

/// Returns the time of day, in Unix microseconds.
#[inline]
#[must_use]
pub fn unix_us() -> i64 {
    let (system, boot) = (system_us(), BOOT_US.load(Relaxed));
    if boot == 0 {
        return system;
    }
    let expected = boot + since_boot().as_micros() as i64;
    if system.abs_diff(expected) <= SMALL_US { system } else { expected }
}

/// Returns the time of the machine's start by the system clock. A pause of this thread between the readings would look like a step.
fn read_boot_us() -> i64 {
    loop {
        let (before, system, after) = (since_boot(), system_us(), since_boot());
        if after.saturating_sub(before).as_millis() < 50 {
            return system - after.as_micros() as i64;
        }
    }
}

/// Follows the system clock, unless it has stepped. Returns the size of that step in milliseconds, which is negative for a step back.
#[must_use]
pub fn follow_small_changes() -> Option<i64> {
    let (boot, known) = (read_boot_us(), BOOT_US.load(Relaxed));
    if known != 0 && boot.abs_diff(known) > SMALL_US {
        return Some((boot - known) / 1000);
    }
    BOOT_US.store(boot, Relaxed);
    None
}

/// Makes the system clock's present time the time of day.
pub fn take_step() {
    BOOT_US.store(read_boot_us(), Relaxed);
}
