//! The time of a call: the millisecond in which it has got its locks.
//!
//! A time from before the locks could be older than that of the call which held them last. The time of a key would then go back, and
//! TS.INCRBY would be refused. Reading the system clock for each call costs too much, so a batch notes the tick of the processor at which
//! its millisecond ends, and reads the clock again only from then on.

use super::Batch;

/// The microseconds before the end of a millisecond from which each call reads the clock, because ticks are not that exact.
const MARGIN_US: u64 = 10;

/// Returns the Unix time in milliseconds, and the tick up to which it stays the same. `ticks` was read before this call, and
/// `millisecond` is the number of ticks in one.
#[inline]
pub(super) fn read_clock(ticks: u64, millisecond: u64) -> (i64, u64) {
    let now_us = redoubt_clock::steps::unix_us();
    let left_us = (1000 - now_us.rem_euclid(1000) as u64).saturating_sub(MARGIN_US);
    (now_us / 1000, ticks + millisecond * left_us / 1000)
}

impl Batch<'_> {
    /// Gives the transaction the present time. A call does that once it has its locks.
    #[inline]
    pub(super) fn take_time(&mut self) {
        self.take_time_at(self.clock.raw());
    }

    /// As `take_time`, at a tick that has just been read.
    #[inline]
    pub(super) fn take_time_at(&mut self, ticks: u64) {
        if ticks >= self.time_ends {
            let now_ms;
            (now_ms, self.time_ends) = read_clock(ticks, self.millisecond);
            self.ctx.txn.set_now_ms(now_ms);
        }
    }
}
