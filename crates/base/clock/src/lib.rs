//! The clocks of a server.
//!
//! - [`unix_ms`]: the time of day. It jumps when somebody sets the system's clock, so only expiries and what people read go by it.
//!   On a node of a deployment it jumps only after the other nodes have confirmed the new time.
//! - [`steady_ms`]: time that passes while the machine runs. Everything that waits or is put off goes by it.
//! - [`lease_now`]: time that passes while the machine sleeps, too. Leases go by it.
//!
//! This crate is private to Redoubt, and changes with any version. Programs use `redoubt-server`.

pub mod steps;

use redoubt_ha::Time;
use std::sync::LazyLock;
#[cfg(debug_assertions)]
use std::sync::atomic::AtomicI64;
use std::time::{Duration, Instant};

/// Returns Unix time in milliseconds. It jumps when the system clock is set; use `steady_ms` for durations.
#[inline]
#[must_use]
pub fn unix_ms() -> i64 {
    steps::unix_us() / 1000
}

/// By how much a test has set the time of day, milliseconds. Release builds have no such thing.
#[cfg(debug_assertions)]
pub static SET_BY_MS: AtomicI64 = AtomicI64::new(0);

/// Returns milliseconds of a monotonic clock. Never 0.
#[inline]
#[must_use]
pub fn steady_ms() -> i64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as i64 + 1
}

/// Now, on the clock of leases.
#[must_use]
pub fn lease_now() -> Time {
    Time(u64::try_from(since_boot().as_micros()).unwrap_or(u64::MAX))
}

/// Time since the machine was started, asleep or not: `CLOCK_BOOTTIME`.
#[must_use]
pub fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    let time = rustix::time::clock_gettime(clock);
    let seconds = Duration::from_secs(u64::try_from(time.tv_sec).unwrap_or(0));
    seconds + Duration::from_nanos(u64::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::Ordering::Relaxed;

    #[test]
    fn a_clock_that_was_set_moves_nothing_but_the_time_of_day() {
        let (day, steady, lease) = (unix_ms(), steady_ms(), lease_now());
        SET_BY_MS.store(-3_600_000, Relaxed);
        assert!(unix_ms() < day && steady_ms() >= steady && lease_now() >= lease);
        SET_BY_MS.store(0, Relaxed);
        assert!(steady > 0);

        // In the same test, because all tests share the clock.
        let guard = steps::StepGuard::default();
        for hours in [-1, 1] {
            let before = unix_ms();
            SET_BY_MS.fetch_add(hours * 3_600_000, Relaxed);
            assert!(unix_ms().abs_diff(before) < 600_000, "the first reading after the step ignores it");
            let step = steps::follow_small_changes().expect("a step");
            assert!(step.abs_diff(hours * 3_600_000) < 1000 && unix_ms().abs_diff(before) < 600_000);
            steps::take_step();
            assert!(unix_ms().abs_diff(before + step) < 600_000 && steps::follow_small_changes().is_none());
        }
        drop(guard);
        SET_BY_MS.store(-3_600_000, Relaxed);
        assert!(unix_ms() < day, "a single server follows its clock, as Redis does");
    }
}
