//! Finds the replicas that hold the others up, from the times of their acknowledgements (docs/decisions/0048-slow-replicas.md).
//!
//! A holdup begins when another replica has acknowledged more, so what takes long for all counts against none. A verdict decides
//! nothing about commits: the replica is waited for until Raft has removed it from the in-sync set.

use crate::ids::{Epoch, NodeId, Process};
use crate::time::{Time, TimeSpan};
use std::collections::BTreeMap;

/// A replica gets the time to take what it lacks, or what was written lately, at this speed. Under heavy load any node pauses now and
/// then, for page faults, its disk or a core.
const BYTES_PER_MICROSECOND: u64 = 50;
/// The time in which `HoldupWatch::recent_bytes` halves.
const HALF_LIFE: TimeSpan = TimeSpan::millis(250);

/// The wait for one replica to reach an offset that another has acknowledged.
#[derive(Clone, Copy, Debug)]
struct Holdup {
    target: u64,
    /// The time that the size and cost of these writes explain.
    allowance: TimeSpan,
    waited: TimeSpan,
    counted_until: Time,
}

impl Holdup {
    /// Adds the time since the last look. A late look adds no more than a punctual one, because a primary that has paused has
    /// read no acknowledgement.
    fn count(&mut self, now: Time, limit: TimeSpan) {
        self.waited.0 += now.since(self.counted_until).min(limit.part(1, 3)).0;
        self.counted_until = now;
    }

    fn excess(&self) -> TimeSpan {
        TimeSpan(self.waited.0.saturating_sub(self.allowance.0))
    }
}

/// The acknowledgements of one replica.
#[derive(Clone, Copy, Debug)]
struct AckRecord {
    process: Process,
    acked: u64,
    holdup: Option<Holdup>,
    /// The longest time that another replica took for writes that the next holdup will be about.
    others_took: TimeSpan,
    /// The sum of the last holdups, for as long as each has exceeded half of the limit.
    late_in_a_row: TimeSpan,
    is_closed: bool,
}

impl AckRecord {
    fn is_slow(&self, limit: TimeSpan) -> bool {
        self.holdup.is_some_and(|holdup| {
            self.is_closed
                || holdup.excess() > limit
                || self.late_in_a_row.0 + holdup.excess().0 > limit.part(3, 2).0
        })
    }
}

/// Compares the replicas of one epoch with each other.
#[derive(Clone, Debug, Default)]
pub struct HoldupWatch {
    /// The epoch and the longest holdup; `None` while nothing is judged.
    watched: Option<(Epoch, TimeSpan)>,
    replicas: BTreeMap<NodeId, AckRecord>,
    /// The highest offset that any replica has acknowledged.
    highest: Option<u64>,
    recent_bytes: u64,
    halved: Time,
}

impl HoldupWatch {
    /// Sets the epoch that this node leads, and the longest holdup.
    pub fn watch(&mut self, watched: Option<(Epoch, TimeSpan)>) {
        if watched != self.watched {
            *self = HoldupWatch { watched, ..HoldupWatch::default() };
        }
    }

    /// Records an acknowledgement, for which the replica `took` this long.
    pub fn acknowledge(&mut self, now: Time, from: Process, epoch: Epoch, offset: u64, took: TimeSpan) {
        let Some((_, limit)) = self.watched.filter(|(watched, _)| *watched == epoch) else { return };
        let first = AckRecord {
            process: from,
            acked: 0,
            holdup: None,
            others_took: TimeSpan(0),
            late_in_a_row: TimeSpan(0),
            is_closed: false,
        };
        let record = self.replicas.entry(from.node).or_insert(first);
        if record.process != from || record.is_closed {
            *record = first;
        }
        record.acked = record.acked.max(offset);
        if let Some(mut holdup) = record.holdup.take_if(|holdup| offset >= holdup.target) {
            holdup.count(now, limit);
            let is_late = holdup.excess() > limit.part(1, 2);
            record.late_in_a_row.0 = if is_late { record.late_in_a_row.0 + holdup.excess().0 } else { 0 };
        }
        let target = self.note_offset(now, offset);
        for record in self.replicas.values_mut().filter(|record| record.acked < target) {
            if record.acked < offset {
                record.others_took = record.others_took.max(took);
            }
            if record.holdup.is_none() {
                let allowance = 2 * std::mem::take(&mut record.others_took).0
                    + (target - record.acked).max(self.recent_bytes) / BYTES_PER_MICROSECOND;
                record.holdup = Some(Holdup {
                    target,
                    allowance: TimeSpan(allowance),
                    waited: TimeSpan(0),
                    counted_until: now,
                });
            }
        }
    }

    /// Updates the measure of the load, and returns the highest offset.
    fn note_offset(&mut self, now: Time, offset: u64) -> u64 {
        let halvings = now.since(self.halved).0 / HALF_LIFE.0;
        self.halved = self.halved.plus(HALF_LIFE.times(halvings));
        let before = self.highest.unwrap_or(offset);
        self.recent_bytes = (self.recent_bytes >> halvings.min(63)) + offset.saturating_sub(before);
        *self.highest.insert(before.max(offset))
    }

    /// Records that a replica's connection has closed, so that any holdup is too long.
    pub fn close(&mut self, node: NodeId) {
        self.replicas.entry(node).and_modify(|record| record.is_closed = true);
    }

    /// Returns the time between two calls of `look`.
    #[must_use]
    pub fn period(&self) -> TimeSpan {
        self.watched.map_or(TimeSpan(0), |(_, limit)| limit.part(1, 4))
    }

    /// True while a holdup awaits its verdict.
    #[must_use]
    pub fn needs_look(&self) -> bool {
        self.watched.is_some_and(|(_, limit)| {
            self.replicas.values().any(|record| record.holdup.is_some() && !record.is_slow(limit))
        })
    }

    /// Lets time count. The caller has made sure that the threads which read acknowledgements are running.
    pub fn look(&mut self, now: Time) {
        let Some((_, limit)) = self.watched else { return };
        self.replicas
            .values_mut()
            .filter_map(|record| record.holdup.as_mut())
            .for_each(|holdup| holdup.count(now, limit));
    }

    /// Returns the replicas that hold the others up now.
    pub fn slow(&self) -> impl Iterator<Item = Process> {
        let is_slow = |record: &&AckRecord| self.watched.is_some_and(|(_, limit)| record.is_slow(limit));
        self.replicas.values().filter(is_slow).map(|record| record.process)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;

    fn ack(watch: &mut HoldupWatch, ms: u64, node: u64, offset: u64, took: u64) {
        let from = Process { node: NodeId(node), incarnation: Incarnation(1) };
        watch.acknowledge(Time(ms * 1000), from, Epoch(1), offset, TimeSpan::millis(took));
    }

    fn two_replicas() -> HoldupWatch {
        let mut watch = HoldupWatch::default();
        watch.watch(Some((Epoch(1), TimeSpan::millis(36))));
        (1..=2).for_each(|node| ack(&mut watch, 0, node, 0, 0));
        watch
    }

    #[test]
    fn the_limit_grows_with_the_cost_of_the_writes_and_with_pauses_of_the_primary() {
        for (bytes, took, step, verdict) in
            [(10, 0, 1, 37), (5_000_000, 0, 1, 137), (10, 200, 1, 437), (10, 0, 500, 2000)]
        {
            let mut watch = two_replicas();
            ack(&mut watch, 0, 1, bytes, took);
            let found = (0..9999).step_by(step).find(|ms| {
                watch.look(Time(ms * 1000));
                !watch.needs_look()
            });
            assert_eq!(found, Some(verdict));
            assert_eq!(Vec::from_iter(watch.slow().map(|process| process.node)), [NodeId(2)]);
        }
    }

    #[test]
    fn heavy_load_raises_the_limit_while_it_lasts() {
        for (at, slow) in [(100, 0), (5000, 1)] {
            let mut watch = two_replicas();
            (1..=2).for_each(|node| ack(&mut watch, 0, node, 50_000_000, 0));
            ack(&mut watch, at, 1, 50_000_001, 0);
            (at..at + 100).for_each(|ms| watch.look(Time(ms * 1000)));
            assert_eq!(watch.slow().count(), slow);
        }
    }

    #[test]
    fn a_closed_connection_counts_once_another_replica_is_ahead() {
        let mut watch = two_replicas();
        watch.close(NodeId(2));
        assert_eq!(watch.slow().count(), 0);
        ack(&mut watch, 0, 1, 10, 0);
        assert_eq!(watch.slow().count(), 1);
        ack(&mut watch, 0, 2, 0, 0);
        assert_eq!(watch.slow().count(), 0);
    }

    #[test]
    fn a_replica_that_is_always_late_is_slow() {
        for (late, slow) in [(10, 0), (20, 1)] {
            let mut watch = two_replicas();
            for round in 1..=3 {
                ack(&mut watch, round * 100, 1, round, 0);
                watch.look(Time(round * 100_000 + 9000));
                assert_eq!(watch.slow().count(), 0);
                ack(&mut watch, round * 100 + late, 2, round, late);
            }
            ack(&mut watch, 900, 1, 9, 0);
            assert_eq!(watch.slow().count(), slow);
        }
    }
}
