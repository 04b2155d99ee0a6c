//! The clocks of a server.
//!
//! - [`unix_ms`]: the time of day. It jumps when somebody sets the system's clock, so only expiries and what people read go by it.
//! - [`steady_ms`]: time that passes while the machine runs. Everything that waits or is put off goes by it.
//! - [`lease_now`]: time that passes while the machine sleeps, too. Leases go by it.

use redoubt_ha::Time;
use std::sync::LazyLock;
#[cfg(debug_assertions)]
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Returns Unix time in milliseconds. It jumps when the system clock is set; use `steady_ms` for durations.
#[inline]
#[must_use]
pub fn unix_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
    #[cfg(debug_assertions)]
    let now = now + SET_BY_MS.load(Relaxed);
    now
}

/// By how much a test has set the time of day, milliseconds. Release builds have no such thing.
#[cfg(debug_assertions)]
#[doc(hidden)]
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

    #[test]
    fn a_clock_that_was_set_moves_nothing_but_the_time_of_day() {
        let (day, steady, lease) = (unix_ms(), steady_ms(), lease_now());
        SET_BY_MS.store(-3_600_000, Relaxed);
        assert!(unix_ms() < day && steady_ms() >= steady && lease_now() >= lease);
        SET_BY_MS.store(0, Relaxed);
        assert!(steady > 0);
    }
}
