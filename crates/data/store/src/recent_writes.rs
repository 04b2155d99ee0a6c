//! The log offsets of the latest writes of one partition, by the hashes of their keys. A read waits only for the write of its own key.

use std::collections::VecDeque;

/// Most writes that are told apart. Reads of all keys wait for the older ones.
const WRITES_MAX: usize = 1024;
/// The offset of a change that is not in the log yet.
const UNLOGGED: u64 = u64::MAX;

/// The writes of a partition that replies may still have to wait for.
#[derive(Default)]
pub(crate) struct RecentWrites {
    /// Hash and offset, the oldest first.
    writes: VecDeque<(u64, u64)>,
    /// The offset for all other keys.
    floor: u64,
    newest: u64,
}

impl RecentWrites {
    /// Notes that the next commit may change this key.
    #[inline]
    pub(crate) fn note(&mut self, hash: u64) {
        if self.writes.back().is_some_and(|(last, _)| *last == hash) {
            self.writes.pop_back();
        }
        self.forget(usize::from(self.writes.len() == WRITES_MAX));
        self.writes.push_back((hash, UNLOGGED));
    }

    /// Notes that the next commit may change any key.
    pub(crate) fn note_all(&mut self) {
        self.writes.clear();
        self.floor = UNLOGGED;
    }

    /// Gives the noted changes their offset. `is_released` only saves memory: a forgotten write counts for all keys.
    #[inline]
    pub(crate) fn commit(&mut self, offset: u64, is_released: impl Fn(u64) -> bool) {
        self.writes.iter_mut().rev().take_while(|(_, at)| *at == UNLOGGED).for_each(|(_, at)| *at = offset);
        (self.floor, self.newest) = (self.floor.min(offset), offset);
        let len = self.writes.len();
        if len % 4 == 3 && is_released(self.writes[len / 2].1) {
            self.forget(len / 2 + 1);
        }
    }

    #[inline]
    fn forget(&mut self, count: usize) {
        if count > 0 {
            self.floor = self.floor.max(self.writes[count - 1].1);
            self.writes.drain(..count);
        }
    }

    pub(crate) fn newest(&self) -> u64 {
        self.newest
    }

    /// Returns an offset after which no write has changed this key.
    pub(crate) fn offset_of(&self, hash: u64) -> u64 {
        self.writes
            .iter()
            .rfind(|(written, _)| *written == hash)
            .map_or(self.floor, |(_, at)| *at)
            .min(self.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_has_an_offset_before_its_last_write() {
        let (mut rng, mut recent, mut written) =
            (fastrand::Rng::with_seed(1), RecentWrites::default(), [0; 3000]);
        for offset in 1..3000 {
            if rng.u16(..500) == 0 {
                recent.note_all();
                written.fill(offset);
            }
            for _ in 0..if rng.u8(..) == 0 { 2 * WRITES_MAX } else { 3 } {
                let key = rng.usize(..written.len());
                recent.note(key as u64);
                written[key] = offset;
            }
            recent.commit(offset, |at| at < offset / 400 * 400);
            for key in (0..50).map(|_| rng.usize(..written.len())) {
                assert!((written[key]..=offset).contains(&recent.offset_of(key as u64)));
            }
        }
    }
}
