//! Converts openraft's instants to lease time. openraft uses the monotonic clock, which stops while the machine sleeps.

use redoubt_clock::since_boot;
use redoubt_ha::Time;
use redoubt_locks::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Jumps that are remembered.
const JUMPS_MAX: usize = 16;
/// Smaller differences between the two clocks are measurement noise.
const JUMP: Duration = Duration::from_millis(1);

/// Converts monotonic instants to the lease clock. If the machine slept in between, the result errs on the early side,
/// so a lease counted from it only gets shorter.
#[derive(Debug)]
pub(super) struct ClockConverter {
    origin: Instant,
    /// From when on, and what time of the clock of leases the origin would have had.
    bases: Mutex<VecDeque<(Instant, Duration)>>,
}

/// Reads the two clocks. In the other order, a thread that is preempted in between would take the pause for sleep, and every later
/// lease would be longer by that much.
fn read_both(monotonic: impl Fn() -> Instant, boot: impl Fn() -> Duration) -> (Instant, Duration) {
    let boot = boot();
    (monotonic(), boot)
}

impl ClockConverter {
    pub(super) fn new() -> ClockConverter {
        let (origin, boot) = read_both(Instant::now, since_boot);
        ClockConverter { origin, bases: Mutex::new([(origin, boot)].into()) }
    }

    /// Compares the monotonic clock with the time since boot, to detect that the machine has slept. Call it often.
    pub(super) fn observe(&self) {
        let (instant, boot) = read_both(Instant::now, since_boot);
        self.observe_at(instant, boot);
    }

    fn observe_at(&self, instant: Instant, boot: Duration) {
        let base = boot.saturating_sub(instant.saturating_duration_since(self.origin));
        let mut bases = self.bases.lock();
        if bases.back().is_some_and(|(_, last)| base > *last + JUMP) {
            bases.push_back((instant, base));
        }
        if bases.len() > JUMPS_MAX {
            bases.pop_front();
        }
    }

    pub(super) fn time_of(&self, instant: Instant) -> Time {
        let bases = self.bases.lock();
        let known = bases.iter().rev().find(|(from, _)| *from <= instant).or(bases.front());
        let base = known.map_or(Duration::ZERO, |(_, base)| *base);
        let time = base + instant.saturating_duration_since(self.origin);
        Time(u64::try_from(time.as_micros()).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_between_the_two_readings_makes_no_moment_later() {
        let (clock, passed) = (ClockConverter::new(), std::cell::Cell::new(Duration::ZERO));
        let (_, base) = clock.bases.lock()[0];
        let before = clock.time_of(clock.origin + Duration::from_secs(1));
        let read = || passed.replace(passed.get() + Duration::from_millis(50));
        let (instant, boot) = read_both(|| clock.origin + read(), || base + read());
        clock.observe_at(instant, boot);
        assert_eq!(clock.time_of(clock.origin + Duration::from_secs(1)), before);
    }

    #[test]
    fn sleep_makes_moments_earlier_not_later() {
        let clock = ClockConverter::new();
        let (_, base) = clock.bases.lock()[0];
        let at = |millis| clock.origin + Duration::from_millis(millis);
        let time = |millis| Time(u64::try_from((base + Duration::from_millis(millis)).as_micros()).unwrap());
        assert_eq!(clock.time_of(at(100)), time(100));
        // Asleep for an hour somewhere between 100 and 300; noticed at 300.
        clock.observe_at(at(300), base + Duration::from_millis(3_600_300));
        assert_eq!(clock.time_of(at(100)), time(100));
        assert_eq!(clock.time_of(at(200)), time(200));
        assert_eq!(clock.time_of(at(400)), time(3_600_400));
        clock.observe();
        assert!(redoubt_clock::lease_now() >= time(0));
    }
}
