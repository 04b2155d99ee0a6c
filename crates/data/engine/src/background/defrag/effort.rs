//! Decides when memory is defragmented, and with what share of a core.

use redoubt_config::DefragValues;

/// Waste that is never worth a pass, bytes. Each size class has a slab that is partly used.
const WASTE_MIN: u64 = 2 << 20;

/// The allocator's figures, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PageUse {
    pub(super) allocated: u64,
    /// Pages that have allocations.
    pub(super) active: u64,
    /// Pages that have none, and are not given back yet.
    pub(super) dirty: u64,
}

impl PageUse {
    pub(super) fn waste(self) -> u64 {
        self.active.saturating_sub(self.allocated)
    }

    /// True if `spare` bytes are enough to take the process too far beyond `maxmemory`.
    fn presses(self, spare: u64, settings: &DefragValues, maxmemory: u64) -> bool {
        let tolerated = (maxmemory.saturating_mul(settings.thresholds.0) / 100).max(WASTE_MIN);
        maxmemory > 0 && spare > tolerated && self.allocated + spare > maxmemory.saturating_add(tolerated)
    }

    /// True if the unused pages have to go back to the system sooner than they would by themselves.
    pub(super) fn needs_purge(self, settings: &DefragValues, maxmemory: u64) -> bool {
        settings.is_on && self.presses(self.dirty, settings, maxmemory)
    }

    /// Returns the percentage of a core for a pass, if one is due. It follows the waste as in Redis, but is the highest allowed once
    /// the waste takes the process beyond `maxmemory`, however few bytes that are.
    pub(super) fn effort(self, settings: &DefragValues, maxmemory: u64) -> Option<u64> {
        let ((lower, upper), (least, most)) = (settings.thresholds, settings.efforts);
        let percent = self.waste() * 100 / self.allocated.max(1);
        if !settings.is_on {
            None
        } else if self.presses(self.waste(), settings, maxmemory) {
            Some(most)
        } else if self.waste() >= settings.ignore_bytes && percent >= lower {
            let more = most.saturating_sub(least) * (percent - lower) / upper.saturating_sub(lower).max(1);
            Some((least + more).min(most))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn the_effort_follows_the_waste_and_the_limit() {
        let off = redoubt_config::Config::new().values().defrag;
        let on = DefragValues { is_on: true, ..off };
        for (allocated, active, maxmemory, effort) in [
            (100, 190, 0, None),
            (2000, 2150, 0, None),
            (2000, 2200, 0, Some(1)),
            (2000, 3100, 0, Some(13)),
            (2000, 9000, 0, Some(25)),
            (100, 109, 100, None),
            (100, 112, 100, Some(25)),
            (50, 105, 100, None),
            (300, 305, 100, None),
            (5, 7, 5, None),
        ] {
            let pages = PageUse { allocated: allocated * MB, active: active * MB, dirty: 0 };
            assert_eq!(pages.effort(&on, maxmemory * MB), effort, "{pages:?} {maxmemory}");
            assert_eq!(pages.effort(&off, maxmemory * MB), None);
        }
        let pages = PageUse { allocated: 100 * MB, active: 100 * MB, dirty: 20 * MB };
        assert_eq!([0, 100, 200].map(|limit| pages.needs_purge(&on, limit * MB)), [false, true, false]);
    }
}
