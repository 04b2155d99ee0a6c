//! Limits how far a primary writes ahead of the replicas that it needs. Their backlog occupies its memory, and a
//! replica in a full resync must eventually catch up under any write load.

use std::collections::BTreeMap;

/// A replica that has stood still for this long may come to lack all that it may, and is then waited for no more, milliseconds.
const PATIENCE_MS: u64 = 1000;

/// A replica that lacks no more than this has caught up, bytes.
const NOTHING_BYTES: u64 = 1 << 20;

/// The stages of a replica on its way into the in-sync set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUpStage {
    /// The replica has copied so many keys of so many. What is written meanwhile waits for it.
    Copies(u64, u64),
    /// The replica has stored the snapshot and loads it, for a time that is not known.
    Loads,
    /// The replica has the data, and takes what was written meanwhile.
    CatchesUp,
    /// The replica is slow, and stays outside of the set for now.
    Spared,
    /// Replies wait for it.
    InSync,
}

/// A replica's progress in the replication stream, for throttling writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacedReplica {
    /// The replica's client id.
    pub id: u64,
    /// Up to which offset it has the stream, or will have once it has copied the data.
    pub place: u64,
    /// A number that changes while the replica works on something that it cannot acknowledge yet: a snapshot, or a large value.
    pub sent: u64,
    /// Its stage.
    pub stage: CatchUpStage,
}

/// A replica's last observed position and speed.
#[derive(Clone, Copy, Debug)]
struct PaceSample {
    follower: PacedReplica,
    /// Time at which the replica reached this position.
    since_ms: u64,
    /// Bytes of the stream that it takes between two looks.
    speed: u64,
    /// The end of the log when it began to catch up, and half of what it has taken since. A member that returns may lack more than the
    /// limit, and writes then go on up to here.
    earned: u64,
    /// True if it has acknowledged a part of the stream in its present stage.
    has_advanced: bool,
    /// True if writes do not wait for it.
    is_exempt: bool,
}

/// Measures the speed of replicas and limits how far writes may run ahead of them.
#[derive(Debug, Default)]
pub struct WritePacer {
    seen: BTreeMap<u64, PaceSample>,
}

impl WritePacer {
    /// Returns the offset that the log, now at `end`, must not pass before the next call, so that no replica that makes
    /// progress lags by more than `limit` bytes; `None` if there is no limit.
    ///
    /// A replica in a full sync may lag by more, in proportion to the data it has received. Writes then run at half the
    /// speed at which it takes them, until it has caught up.
    ///
    /// Writes do not wait for the `exempt` replicas, which count as stopped. Their progress is still watched. So if
    /// one that stands still loses its exemption, it does not hold up the writes while this finds that out again.
    pub fn ceiling(
        &mut self,
        now_ms: u64,
        end: u64,
        limit: u64,
        followers: &[PacedReplica],
        exempt: &[PacedReplica],
    ) -> Option<u64> {
        let before = std::mem::take(&mut self.seen);
        let look = |(follower, is_exempt): (&PacedReplica, bool)| {
            let seen = match before.get(&follower.id) {
                Some(known) => known.go_on(*follower, now_ms, end),
                None => PaceSample {
                    follower: *follower,
                    since_ms: now_ms,
                    speed: limit / 64,
                    earned: end,
                    has_advanced: false,
                    is_exempt,
                },
            };
            self.seen.insert(follower.id, PaceSample { is_exempt, ..seen });
            seen.ceiling(now_ms, end, limit).filter(|_| !is_exempt)
        };
        followers
            .iter()
            .map(|one| (one, false))
            .chain(exempt.iter().map(|one| (one, true)))
            .filter_map(look)
            .min()
    }

    /// True if a replica has made no progress for so long that it may be dropped.
    pub fn has_stopped(&self, now_ms: u64, id: u64) -> bool {
        self.seen.get(&id).is_none_or(|seen| seen.is_exempt || seen.has_stopped(now_ms))
    }
}

impl PaceSample {
    fn go_on(self, follower: PacedReplica, now_ms: u64, end: u64) -> PaceSample {
        let moved = follower.place.saturating_sub(self.follower.place);
        let (speed, earned) = match follower.stage {
            CatchUpStage::CatchesUp => ((self.speed * 7 + moved) / 8, self.earned + moved / 2),
            _ => (self.speed, end),
        };
        PaceSample {
            follower,
            since_ms: if follower == self.follower { self.since_ms } else { now_ms },
            speed,
            earned,
            has_advanced: follower.stage == self.follower.stage && (self.has_advanced || moved > 0),
            ..self
        }
    }

    fn has_stopped(&self, now_ms: u64) -> bool {
        now_ms - self.since_ms > PATIENCE_MS
    }

    fn ceiling(&self, now_ms: u64, end: u64, limit: u64) -> Option<u64> {
        let PacedReplica { place, stage, .. } = self.follower;
        let most = place + limit;
        if self.has_stopped(now_ms) {
            return (end < most).then_some(most);
        }
        match stage {
            CatchUpStage::Copies(done, all) => Some(place + limit / 8 + share(limit / 8 * 5, done, all)),
            CatchUpStage::CatchesUp if end.saturating_sub(place) <= NOTHING_BYTES.max(self.speed / 2) => None,
            // Its speed is not known yet, and it may not be running at all. Only the memory for its backlog limits the writes.
            CatchUpStage::CatchesUp if !self.has_advanced => Some(most.max(self.earned)),
            CatchUpStage::CatchesUp => Some(most.max(self.earned).min(end + self.speed / 2)),
            // The less room is left, the slower it is used, so that writes never stop.
            CatchUpStage::Loads => {
                let room = most.saturating_sub(end);
                Some(most.min(end + share(room / 16, room, limit)))
            }
            CatchUpStage::Spared | CatchUpStage::InSync => Some(most),
        }
    }
}

fn share(bytes: u64, done: u64, all: u64) -> u64 {
    (u128::from(bytes) * u128::from(done.min(all)) / u128::from(all.max(1))) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 192 << 20;

    /// A replica copies `data` bytes and then takes the stream, at `speed` bytes per look; clients write as much as they may. Returns
    /// how many looks it took until it had caught up, the most that it lacked, and the longest time without a write.
    fn join(data: u64, speed: u64, writes: u64) -> (u64, u64, u64) {
        let (mut pace, mut end, mut place) = (WritePacer::default(), 0, 0);
        let (mut copied, mut most, mut quiet, mut longest) = (0, 0, 0, 0);
        for look in 1..100_000 {
            let stage =
                if copied < data { CatchUpStage::Copies(copied, data) } else { CatchUpStage::CatchesUp };
            let ceiling =
                pace.ceiling(look * 50, end, LIMIT, &[PacedReplica { id: 1, place, sent: look, stage }], &[]);
            if ceiling.is_none() {
                return (look, most, longest);
            }
            let next = (end + writes).min(ceiling.unwrap_or(u64::MAX)).max(end);
            quiet = if next == end { quiet + 1 } else { 0 };
            (end, most, longest) = (next, most.max(next - place), longest.max(quiet));
            if copied < data {
                copied += speed;
            } else {
                place = end.min(place + speed);
            }
        }
        panic!("it never catches up");
    }

    #[test]
    fn a_replica_that_stood_still_while_it_was_exempt_holds_up_nothing_afterwards() {
        let (mut pacer, limit) = (WritePacer::default(), 10 << 20);
        let stuck = [PacedReplica { id: 1, place: 0, sent: 0, stage: CatchUpStage::CatchesUp }];
        assert_eq!(pacer.ceiling(0, 2 * limit, limit, &[], &stuck), None);
        assert!(pacer.has_stopped(0, 1));
        assert_eq!(pacer.ceiling(2000, 3 * limit, limit, &stuck, &[]), None);
    }

    /// A long read has filled the replica's buffer. Slower writes would not help it to catch up.
    #[test]
    fn a_replica_that_leaves_the_set_and_stands_still_does_not_slow_the_writes() {
        let mut pacer = WritePacer::default();
        let replica = |place, stage| [PacedReplica { id: 1, place, sent: 0, stage }];
        pacer.ceiling(0, LIMIT / 2, LIMIT, &replica(0, CatchUpStage::InSync), &[]);
        for now_ms in (50..=1000).step_by(50) {
            let ceiling = pacer.ceiling(now_ms, LIMIT / 2, LIMIT, &replica(0, CatchUpStage::CatchesUp), &[]);
            assert_eq!(ceiling, Some(LIMIT), "after {now_ms} ms");
        }
        let ceiling = pacer.ceiling(1050, LIMIT / 2, LIMIT, &replica(1 << 20, CatchUpStage::CatchesUp), &[]);
        assert!(ceiling.is_some_and(|ceiling| ceiling < LIMIT / 2 + (1 << 20)), "its progress does");
    }

    #[test]
    fn a_copy_always_ends_and_memory_is_bounded_and_writes_go_on() {
        for data in [10 << 20, 300 << 20, 5 << 30] {
            for speed in [1 << 20, 15 << 20] {
                for writes in [10_000, 1 << 20, 50 << 20] {
                    let (looks, most, quiet) = join(data, speed, writes);
                    assert!(most <= LIMIT, "{most} bytes lacking");
                    assert!(quiet <= 1, "no write for {quiet} looks");
                    assert!(looks <= data / speed + 3 * LIMIT / speed + 50, "{looks} looks");
                }
            }
        }
    }

    /// A write that begins below the ceiling is taken whole.
    #[test]
    fn a_member_beyond_the_limit_catches_up_although_values_are_large() {
        let (mut pace, mut end, mut place) = (WritePacer::default(), 2 * LIMIT, 0);
        for look in 0..500 {
            let replica = PacedReplica { id: 1, place, sent: look, stage: CatchUpStage::CatchesUp };
            if pace.ceiling(look * 50, end, LIMIT, &[replica], &[]).is_none_or(|ceiling| end <= ceiling) {
                end += 32 << 20;
            }
            place += 1 << 20;
            assert!(end >= 2 * LIMIT + place / 2, "writes go on");
        }
        assert!(end - place <= LIMIT + (32 << 20), "{} bytes are lacking", end - place);
    }

    #[test]
    fn writes_go_on_within_the_limit_while_a_replica_loads() {
        let (mut pace, mut end) = (WritePacer::default(), 0);
        for look in 0..6000 {
            let replica = PacedReplica { id: 1, place: 0, sent: look / 4, stage: CatchUpStage::Loads };
            let ceiling = pace.ceiling(look * 50, end, LIMIT, &[replica], &[]).expect("a ceiling");
            assert!(end < ceiling && ceiling <= LIMIT, "{ceiling} after {end}");
            end = ceiling;
        }
    }

    #[test]
    fn who_does_not_move_is_waited_for_no_more() {
        for stage in [CatchUpStage::InSync, CatchUpStage::CatchesUp, CatchUpStage::Copies(1, 9)] {
            let mut pace = WritePacer::default();
            let mut hung = PacedReplica { id: 1, place: 0, sent: 0, stage };
            assert!(pace.ceiling(0, LIMIT, LIMIT, &[hung], &[]).is_some_and(|most| most <= LIMIT));
            assert!(pace.ceiling(1000, LIMIT, LIMIT, &[hung], &[]).is_some());
            assert_eq!(pace.ceiling(1001, LIMIT - 1, LIMIT, &[hung], &[]), Some(LIMIT));
            assert_eq!(pace.ceiling(1051, LIMIT, LIMIT, &[hung], &[]), None);
            hung.place = 5;
            assert!(pace.ceiling(1101, LIMIT, LIMIT, &[hung], &[]).is_some());
            assert_eq!(pace.ceiling(1151, LIMIT, LIMIT, &[], &[]), None);
        }
    }
}
