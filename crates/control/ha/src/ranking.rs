//! Rule 5: ranks the candidates for promotion. One function, one table of cases.

use crate::ids::{Process, ShardPosition};
use std::cmp::Reverse;

/// A replica that may be promoted, as described by its last heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailoverCandidate {
    /// The replica's process.
    pub process: Process,
    /// The replica's position; `None` while it loads.
    pub position: Option<ShardPosition>,
    /// True if the replica can accept writes: for example, its disk is not full.
    pub writable: bool,
    /// `replica-priority`: lower goes first, 0 takes no writes.
    pub priority: u32,
}

impl FailoverCandidate {
    /// True if `replica-priority` allows the candidate to take writes.
    #[must_use]
    pub fn may_lead(&self) -> bool {
        self.priority != 0
    }
}

/// Returns the candidate with most data. Ties go to one that may lead, then a writable one, then the lowest priority
/// number, then the lowest id. A candidate without a known position is never chosen.
///
/// Who may not lead hands its data to one that may, and is chosen only for that: if there is one among the candidates, or
/// elsewhere (`has_successor`).
#[must_use]
pub fn best(
    candidates: impl IntoIterator<Item = FailoverCandidate>,
    has_successor: bool,
) -> Option<FailoverCandidate> {
    let order = |candidate: &FailoverCandidate| {
        let FailoverCandidate { process, position, writable, priority } = *candidate;
        (position, candidate.may_lead(), writable, Reverse(priority), Reverse(process))
    };
    let all: Vec<FailoverCandidate> =
        candidates.into_iter().filter(|candidate| candidate.position.is_some()).collect();
    let is_led = has_successor || all.iter().any(FailoverCandidate::may_lead);
    all.into_iter().filter(|_| is_led).max_by_key(order)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Epoch, Incarnation, NodeId};

    /// (id, (epoch, offset) or nothing, priority)
    type Row = (u64, Option<(u64, u64)>, u32);

    fn candidate(&(id, position, priority): &Row) -> FailoverCandidate {
        FailoverCandidate {
            process: Process { node: NodeId(id), incarnation: Incarnation(1) },
            position: position.map(|(epoch, offset)| ShardPosition { epoch: Epoch(epoch), offset }),
            writable: true,
            priority,
        }
    }

    fn ranked(rows: &[Row]) -> Option<u64> {
        best(rows.iter().map(candidate), false).map(|candidate| candidate.process.node.0)
    }

    #[test]
    fn a_disk_that_takes_nothing_goes_after_what_is_held_and_before_priority() {
        let full = |row: &Row| FailoverCandidate { writable: false, ..candidate(row) };
        let leads = |all: [FailoverCandidate; 2]| best(all, false).map(|candidate| candidate.process.node.0);
        let (more, less) = ((1, Some((1, 11)), 100), (2, Some((1, 10)), 1));
        assert_eq!(leads([full(&more), candidate(&less)]), Some(1));
        let (first, second) = ((1, Some((1, 10)), 1), (2, Some((1, 10)), 100));
        assert_eq!(leads([full(&first), candidate(&second)]), Some(2));
        assert_eq!(leads([full(&first), full(&second)]), Some(1));
        assert_eq!(leads([full(&first), candidate(&(2, Some((1, 10)), 0))]), Some(1));
    }

    #[test]
    fn who_may_not_lead_hands_its_data_to_one_that_has_none() {
        let alone = || [candidate(&(1, Some((9, 99)), 0))];
        assert!(best(alone(), true).is_some() && best(alone(), false).is_none());
    }

    #[test]
    fn cases() {
        let cases: &[(&str, &[Row], Option<u64>)] = &[
            ("nobody", &[], None),
            ("the higher offset", &[(1, Some((1, 10)), 100), (2, Some((1, 11)), 100)], Some(2)),
            (
                "the newer epoch, whatever the offset",
                &[(1, Some((1, 99)), 100), (2, Some((2, 5)), 100)],
                Some(2),
            ),
            ("what is held goes before priority", &[(1, Some((1, 10)), 1), (2, Some((1, 11)), 100)], Some(2)),
            (
                "the lower priority number of equals",
                &[(1, Some((1, 10)), 100), (2, Some((1, 10)), 10)],
                Some(2),
            ),
            ("the lower id of equals", &[(2, Some((1, 10)), 100), (1, Some((1, 10)), 100)], Some(1)),
            ("priority 0 after equals", &[(1, Some((1, 10)), 0), (2, Some((1, 10)), 100)], Some(2)),
            (
                "priority 0 hands on what only it has",
                &[(1, Some((9, 99)), 0), (2, Some((1, 1)), 100)],
                Some(1),
            ),
            ("priority 0 has nobody to hand it to", &[(1, Some((9, 99)), 0)], None),
            ("who loads never", &[(1, None, 1), (2, Some((0, 0)), 100)], Some(2)),
            ("the empty, if all are", &[(3, Some((0, 0)), 100), (2, Some((0, 0)), 100)], Some(2)),
            ("the empty after who has anything", &[(1, Some((0, 0)), 1), (2, Some((0, 7)), 100)], Some(2)),
        ];
        for (what, rows, expected) in cases {
            assert_eq!(ranked(rows), *expected, "{what}");
            let mut turned = rows.to_vec();
            turned.reverse();
            assert_eq!(ranked(&turned), *expected, "{what}, turned round");
        }
    }
}
