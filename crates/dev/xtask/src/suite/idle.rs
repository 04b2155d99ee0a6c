//! Measures how idle the machine is, so that the runner can start a further test while the others wait.

use std::time::{Duration, Instant};

/// The time over which idleness is measured.
const INTERVAL: Duration = Duration::from_secs(1);

/// The share of idle time above which the machine has room for a further test.
const IDLE_PERCENT: u64 = 25;

/// The kernel's counts of ticks at the beginning of the present interval.
pub(super) struct IdleMeter {
    began: Instant,
    ticks: Option<CpuTicks>,
}

/// Ticks of all processors since the boot.
#[derive(Clone, Copy)]
struct CpuTicks {
    idle: u64,
    all: u64,
}

impl IdleMeter {
    /// Begins an interval.
    pub(super) fn start() -> IdleMeter {
        let ticks = std::fs::read_to_string("/proc/stat").ok().and_then(|text| CpuTicks::parse(&text));
        IdleMeter { began: Instant::now(), ticks }
    }

    /// True if an interval has just ended, and the machine had room during it. The next one begins then.
    pub(super) fn found_room(&mut self) -> bool {
        if self.began.elapsed() < INTERVAL {
            return false;
        }
        let before = std::mem::replace(self, IdleMeter::start()).ticks;
        before.zip(self.ticks).is_some_and(|(before, now)| now.had_room_since(before))
    }
}

impl CpuTicks {
    /// Reads the first line of `/proc/stat`. Time in which a processor waits for a disk is not idle.
    fn parse(text: &str) -> Option<CpuTicks> {
        let words = text.lines().next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = words.map(|word| word.parse().ok()).collect::<Option<_>>()?;
        Some(CpuTicks { idle: *ticks.get(3)?, all: ticks.iter().sum() })
    }

    fn had_room_since(self, before: CpuTicks) -> bool {
        100 * self.idle.saturating_sub(before.idle) > IDLE_PERCENT * self.all.saturating_sub(before.all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_idle_processors_are_room() {
        let ticks = |line| CpuTicks::parse(line).expect("a line of /proc/stat");
        let before = ticks("cpu  100 0 100 100 100 0 0 0 0 0\ncpu0 1 2");
        assert!(ticks("cpu  200 0 100 200 100 0 0 0 0 0").had_room_since(before));
        assert!(!ticks("cpu  290 0 100 110 100 0 0 0 0 0").had_room_since(before));
        assert!(!ticks("cpu  200 0 100 100 200 0 0 0 0 0").had_room_since(before));
    }
}
