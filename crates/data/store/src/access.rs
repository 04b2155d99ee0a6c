//! Access clocks: the 24 bits an entry keeps for LRU or LFU eviction.
//!
//! LRU: seconds, wrapping. LFU: minutes of the last decrement (16 bits) over a logarithmic counter (8 bits).
//! Rules: <https://redis.io/docs/latest/develop/reference/eviction/>

const LFU_INITIAL: u32 = 5;
const CLOCK_MASK: u32 = 0x00ff_ffff;

/// The LRU and LFU clocks and settings for recording key accesses. Each transaction has a copy.
#[derive(Clone, Copy, Debug)]
pub struct AccessClock {
    /// Seconds, 24 bits.
    lru: u32,
    /// Minutes, 16 bits.
    minutes: u32,
    /// True if the eviction policy is an LFU policy.
    pub lfu: bool,
    /// True if only changes count as accesses, as the LRM policies want it.
    pub lrm: bool,
    /// `lfu-log-factor`.
    pub log_factor: u32,
    /// `lfu-decay-time`, minutes.
    pub decay_minutes: u32,
    /// False under CLIENT NO-TOUCH.
    pub touch: bool,
}

impl AccessClock {
    /// A clock that reads `now_ms` (Unix milliseconds).
    pub fn new(now_ms: i64) -> AccessClock {
        let mut clock = AccessClock {
            lru: 0,
            minutes: 0,
            lfu: false,
            lrm: false,
            log_factor: 10,
            decay_minutes: 1,
            touch: true,
        };
        clock.set(now_ms);
        clock
    }

    /// Moves to `now_ms`.
    #[inline]
    pub fn set(&mut self, now_ms: i64) {
        let seconds = (now_ms / 1000) as u64;
        self.lru = seconds as u32 & CLOCK_MASK;
        self.minutes = (seconds / 60) as u32 & 0xffff;
    }

    /// Returns the access bits (LRU time or LFU counter) that a new entry starts with.
    #[inline]
    pub(crate) fn initial(&self) -> u32 {
        if self.lfu { self.minutes << 8 | LFU_INITIAL } else { self.lru }
    }

    /// Returns an entry's access `bits` updated for one access: the current LRU time, or the LFU counter after decay
    /// and a probabilistic increment. Returns them unchanged if `touch` is off.
    #[inline]
    pub(crate) fn accessed(&self, bits: u32, rng: &mut fastrand::Rng) -> u32 {
        if !self.touch {
            return bits;
        }
        if !self.lfu {
            return self.lru;
        }
        let counter = self.frequency(bits);
        let base = counter.saturating_sub(LFU_INITIAL);
        let grows = counter < 255 && rng.f64() < 1.0 / f64::from(base * self.log_factor + 1);
        self.minutes << 8 | (counter + u32::from(grows))
    }

    /// Returns the access bits for an entry with this LFU counter (under LFU) or this idle time (otherwise). Returns
    /// `None` if the value that the policy needs is not given.
    pub(crate) fn known(&self, idle_seconds: Option<u64>, frequency: Option<u8>) -> Option<u32> {
        if self.lfu {
            return frequency.map(|frequency| self.minutes << 8 | u32::from(frequency));
        }
        // Half the range: beyond, the clock would seem to be ahead.
        let idle = idle_seconds?.min(u64::from(CLOCK_MASK / 2)) as u32;
        Some(self.lru.wrapping_sub(idle) & CLOCK_MASK)
    }

    /// Returns the LFU counter or else the idle time of an entry that may have been accessed in the last `seconds`. Under LFU, an entry
    /// that was only created is left out.
    pub(crate) fn use_within(&self, bits: u32, seconds: u32) -> Option<u32> {
        if !self.lfu {
            return Some(self.idle_seconds(bits)).filter(|idle| *idle <= seconds);
        }
        let is_recent = self.minutes.wrapping_sub(bits >> 8) & 0xffff <= seconds / 60 + 1;
        (is_recent && bits & 0xff != LFU_INITIAL).then(|| self.frequency(bits))
    }

    /// Returns the access bits with the higher of two uses: that of `bits`, and a result of `use_within`.
    pub(crate) fn merged(&self, bits: u32, used: u32) -> u32 {
        let is_higher = if self.lfu { used > self.frequency(bits) } else { used < self.idle_seconds(bits) };
        self.known(Some(used.into()), u8::try_from(used).ok()).filter(|_| is_higher).unwrap_or(bits)
    }

    /// LFU counter now, after decay.
    pub fn frequency(&self, bits: u32) -> u32 {
        let counter = bits & 0xff;
        if self.decay_minutes == 0 {
            return counter;
        }
        let elapsed = self.minutes.wrapping_sub(bits >> 8) & 0xffff;
        counter.saturating_sub(elapsed / self.decay_minutes)
    }

    /// Seconds since the last access.
    pub fn idle_seconds(&self, bits: u32) -> u32 {
        self.lru.wrapping_sub(bits) & CLOCK_MASK
    }
}
