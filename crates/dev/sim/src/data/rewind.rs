//! The rewind in small. The values that clients read come from the patch alone, and the log is kept for the oracle.

use super::DataPlane;
use crate::files::WriteRecord;
use redoubt_ha::{ShardPosition, Time};
use redoubt_replication::{CopyEvent, CopyState};
use std::collections::{BTreeMap, BTreeSet};

/// The primary's records since the branch point, and the values and offsets of the keys that the follower has named.
#[derive(Debug, Clone)]
pub(crate) struct SimPatch {
    branch: usize,
    records: Vec<WriteRecord>,
    values: BTreeMap<u8, (u32, usize)>,
}

/// The step of a follower's rewind.
#[derive(Debug)]
pub(super) enum SimRewind {
    Offered(usize),
    /// The memory is half rewound, and the files are as before.
    Applying(SimPatch),
}

impl DataPlane {
    pub(super) fn branch_point(&self, theirs: ShardPosition) -> Option<usize> {
        let end = 1 + self.log.iter().rposition(|record| record.epoch == theirs.epoch)?;
        Some(end.min(theirs.offset as usize)).filter(|branch| *branch >= self.first)
    }

    pub(super) fn rewind_request(&mut self) -> Option<(usize, BTreeSet<u8>)> {
        let SimRewind::Offered(branch) = self.rewind.take()? else { return None };
        let tail = self
            .log
            .get(branch..)
            .filter(|_| self.copy.is_released() && branch >= self.first && !self.sets_aside)?;
        Some((branch, tail.iter().map(|record| record.key).collect()))
    }

    pub(super) fn patch(&self, branch: usize, stale: &BTreeSet<u8>) -> SimPatch {
        SimPatch {
            branch,
            records: self.log[branch..].to_vec(),
            values: stale.iter().map(|key| (*key, self.latest(*key))).collect(),
        }
    }

    pub(crate) fn on_patch(&mut self, now: Time, session: u64, patch: SimPatch) {
        if session == self.session && self.copy.is_released() {
            // The network may bring a patch twice.
            if self.copy != CopyState::Loading {
                self.copy.step(CopyEvent::TransferBegun);
                self.copy.step(CopyEvent::Stored);
            }
            patch.values.iter().for_each(|(key, value)| self.latest[*key as usize] = *value);
            (self.rewind, self.heard) = (Some(SimRewind::Applying(patch)), now);
        }
    }

    /// Applies the rest of a patch and adds it to the files. Returns false if there is none.
    pub(crate) fn finish_rewind(&mut self) -> bool {
        let Some(SimRewind::Applying(patch)) =
            self.rewind.take_if(|step| matches!(step, SimRewind::Applying(_)))
        else {
            return false;
        };
        self.log.truncate(patch.branch);
        patch.records.into_iter().for_each(|record| self.push(record));
        self.first = self.log.len();
        self.copy.step(CopyEvent::Adopted);
        self.ledger.restart();
        self.sync();
        for (key, latest) in self.latest.iter().enumerate() {
            let last = self.log.iter().rposition(|record| record.key as usize == key);
            assert_eq!(
                *latest,
                last.map_or((0, 0), |at| (self.log[at].value, at + 1)),
                "a rewind leaves the primary's value in key {key}"
            );
        }
        true
    }
}
