//! CLIENT PAUSE: commands that wait until a moment. <https://redis.io/docs/latest/commands/client-pause/>

use redoubt_clock::steady_ms;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

/// State of CLIENT PAUSE: when the pause ends, and whether it delays only writes.
#[derive(Debug, Default)]
pub struct Pause {
    /// End of the pause, by `steady_ms`; 0 = no pause.
    pub until_ms: AtomicI64,
    /// Only writes wait.
    pub writes_only: AtomicBool,
}

impl Pause {
    /// True while the pause lasts. An expired pause is cleared, so that later checks need not read the clock.
    #[inline]
    pub fn is_on(&self) -> bool {
        let until = self.until_ms.load(Relaxed);
        until != 0 && (until > steady_ms() || self.end(until))
    }

    /// Clears the pause that ended at `until`. Always returns false.
    #[cold]
    fn end(&self, until: i64) -> bool {
        // A new pause that began meanwhile stays; the next look finds it.
        let _ = self.until_ms.compare_exchange(until, 0, Relaxed, Relaxed);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_that_is_over_is_forgotten() {
        let pause = Pause::default();
        assert!(!pause.is_on());
        pause.until_ms.store(steady_ms() + 60_000, Relaxed);
        assert!(pause.is_on());
        pause.until_ms.store(steady_ms(), Relaxed);
        assert!(!pause.is_on());
        assert_eq!(pause.until_ms.load(Relaxed), 0);
    }
}
