//! The nodes of a shard take turns at automatic snapshots and rewrites, so that their disks and processors are not all busy at once.
//!
//! A node draws a number above those in the heartbeats of the others, and begins when no lower one is left. If two miss each other's
//! numbers they only run side by side. A turn is a courtesy: a rewrite whose file has outgrown its size begins without one.

use redoubt_locks::Mutex;

/// The longest wait for a turn, milliseconds. Another node's snapshot may hang.
const PATIENCE_MS: i64 = 10 * 60 * 1000;
/// Time without a request after which a number is given up, milliseconds. Periodic snapshots ask every second.
const WITHDRAWN_MS: i64 = 3000;
/// Time within which a snapshot begins once it has its turn, milliseconds.
const BEGUN_MS: i64 = 300;

/// A kind of automatic snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueuedSnapshot {
    /// That of a `save` rule.
    Save,
    /// That of `snapshot-every`.
    Kept,
    /// A rewrite of the append-only file.
    Rewrite,
}

/// A node's place in the queue of its shard.
#[derive(Clone, Copy, Debug, Default)]
enum QueuePlace {
    #[default]
    Outside,
    Waiting {
        number: u64,
        since_ms: i64,
        asked_ms: i64,
    },
    Running {
        number: u64,
        since_ms: i64,
    },
}

/// This node's place, and the last news of the others.
#[derive(Default)]
struct ShardQueueState {
    place: QueuePlace,
    /// For each other node of the shard that is up: its number or 0, and true if it comes first when the numbers are equal.
    others: Vec<(u64, bool)>,
    /// Time after which a new number has reached the others, and theirs this node, milliseconds.
    settle_ms: i64,
    /// The kinds that have asked, each with the time of its last request. One that has had a turn goes to the end.
    kinds: Vec<(QueuedSnapshot, Option<i64>)>,
}

impl ShardQueueState {
    /// Notes a request, and returns true if no other kind that is due has waited longer for a turn.
    fn is_next(&mut self, kind: QueuedSnapshot, now_ms: i64) -> bool {
        match self.kinds.iter_mut().find(|(known, _)| *known == kind) {
            Some((_, asked_ms)) => *asked_ms = Some(now_ms),
            None => self.kinds.insert(0, (kind, Some(now_ms))),
        }
        let is_due = |asked_ms: Option<i64>| asked_ms.is_some_and(|at| now_ms - at < WITHDRAWN_MS);
        self.kinds.iter().find(|(_, asked_ms)| is_due(*asked_ms)).is_some_and(|(first, _)| *first == kind)
    }
}

/// The queue for automatic snapshots. A server that hears of no other node never waits.
#[derive(Default)]
pub(crate) struct ShardSnapshotQueue(Mutex<ShardQueueState>);

impl ShardSnapshotQueue {
    /// Returns true if a snapshot that is due may begin now. Otherwise the caller asks again for as long as it is due.
    pub(crate) fn may_begin(&self, kind: QueuedSnapshot, now_ms: i64) -> bool {
        let queue = &mut *self.0.lock();
        let is_next = queue.is_next(kind, now_ms);
        let (number, since_ms) = match queue.place {
            _ if queue.others.is_empty() => return true,
            QueuePlace::Running { .. } => return false,
            QueuePlace::Waiting { number, since_ms, .. } => (number, since_ms),
            QueuePlace::Outside => {
                (queue.others.iter().map(|(number, _)| *number).max().unwrap_or(0).saturating_add(1), now_ms)
            }
        };
        let is_ahead =
            |&(other, wins_tie): &(u64, bool)| (1..number).contains(&other) || (other == number && wins_tie);
        let waited_ms = now_ms - since_ms;
        let begins = is_next
            && waited_ms >= if queue.others.iter().any(is_ahead) { PATIENCE_MS } else { queue.settle_ms };
        if begins {
            queue.kinds.retain(|(known, _)| *known != kind);
            queue.kinds.push((kind, None));
        }
        queue.place = match begins {
            true => QueuePlace::Running { number, since_ms: now_ms },
            false => QueuePlace::Waiting { number, since_ms, asked_ms: now_ms },
        };
        begins
    }

    /// Takes the numbers of the other nodes, and returns this node's, or 0. `is_saving`: a snapshot runs here.
    pub(super) fn exchange(
        &self,
        now_ms: i64,
        is_saving: bool,
        others: Vec<(u64, bool)>,
        settle_ms: i64,
    ) -> u64 {
        let queue = &mut *self.0.lock();
        (queue.others, queue.settle_ms) = (others, settle_ms);
        match queue.place {
            QueuePlace::Waiting { number, asked_ms, .. } if now_ms - asked_ms < WITHDRAWN_MS => number,
            QueuePlace::Running { number, since_ms } if is_saving || now_ms - since_ms < BEGUN_MS => number,
            _ => {
                queue.place = QueuePlace::Outside;
                0
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs three nodes for some minutes, each with a snapshot always due from its time on. Returns the times at which each began one.
    fn run(due_from_ms: [i64; 3], lasts_ms: [i64; 3]) -> [Vec<i64>; 3] {
        let nodes: [ShardSnapshotQueue; 3] = Default::default();
        let (mut begun, mut heard): ([Vec<i64>; 3], _) = (Default::default(), [0; 3]);
        for now in (0..PATIENCE_MS + 60_000).step_by(100) {
            let sent = heard;
            for (own, node) in nodes.iter().enumerate() {
                let is_saving = begun[own].last().is_some_and(|at| now < at + lasts_ms[own]);
                let others = (0..3).filter(|other| *other != own).map(|other| (sent[other], other < own));
                heard[own] = node.exchange(now, is_saving, others.collect(), 300);
                if now >= due_from_ms[own] && !is_saving && node.may_begin(QueuedSnapshot::Save, now) {
                    begun[own].push(now);
                }
            }
        }
        begun
    }

    #[test]
    fn no_two_nodes_save_at_once_and_none_starves() {
        for starts in 0..64 {
            let begun = run([starts % 4 * 100, starts / 4 % 4 * 100, starts / 16 * 100], [2000; 3]);
            assert!(
                begun.iter().all(|own| own.len().abs_diff(begun[0].len()) <= 1 && own.len() > 80),
                "{starts}"
            );
            let mut all = begun.concat();
            all.sort_unstable();
            assert!(all.windows(2).all(|pair| pair[1] - pair[0] >= 2000), "{starts}: {all:?}");
        }
    }

    #[test]
    fn a_snapshot_that_hangs_delays_the_others_only_for_a_time() {
        let begun = run([0, 1000, 1000], [i64::MAX / 2, 2000, 2000]);
        assert_eq!(begun[1], [1000 + PATIENCE_MS]);
    }

    #[test]
    fn no_kind_that_is_always_due_starves_another() {
        use QueuedSnapshot::{Kept, Rewrite, Save};
        for order in [[Save, Kept, Rewrite], [Rewrite, Save, Kept], [Kept, Rewrite, Save]] {
            let (node, mut begun) = (ShardSnapshotQueue::default(), Vec::<(QueuedSnapshot, i64)>::new());
            for now in (0..180_000).step_by(100) {
                let is_saving = |begun: &[(_, i64)]| begun.last().is_some_and(|(_, at)| now < at + 5000);
                node.exchange(now, is_saving(&begun), vec![(0, false)], 300);
                for kind in order {
                    let asks = if kind == Kept { now % 1000 == 0 } else { !is_saving(&begun) };
                    begun.extend((asks && node.may_begin(kind, now)).then_some((kind, now)));
                }
            }
            let counts = order.map(|kind| begun.iter().filter(|(other, _)| *other == kind).count());
            assert!(counts.iter().all(|count| *count >= 9), "{order:?}: {counts:?}");
        }
    }

    #[test]
    fn a_server_alone_never_waits() {
        let turns = ShardSnapshotQueue::default();
        assert!(turns.may_begin(QueuedSnapshot::Save, 0) && turns.may_begin(QueuedSnapshot::Save, 0));
    }
}
