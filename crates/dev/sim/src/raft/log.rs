//! The log of the group, and the snapshot that stands for its beginning.

use super::group::SimMembership;
use redoubt_ha::{DeploymentEntry, DeploymentFacts};
use std::rc::Rc;
use std::sync::Arc;

/// The payload of a Raft entry: no-op, membership or topology change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PayloadKind {
    Noop,
    Group(SimMembership),
    Entry(DeploymentEntry),
}

/// An entry of the simulated Raft log: its term and payload.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct SimLogEntry {
    pub(crate) term: u64,
    pub(crate) kind: PayloadKind,
}

/// A Raft snapshot: the state after all entries before an index.
#[derive(Debug)]
pub(crate) struct SimSnapshot {
    /// Number of entries that the snapshot replaces; `term` is that of the last.
    pub(crate) index: usize,
    pub(crate) term: u64,
    pub(crate) group: Rc<SimMembership>,
    pub(crate) facts: Arc<DeploymentFacts>,
}

/// The simulated Raft log. Indexes count all entries ever appended; those before `base` are compacted.
#[derive(Debug, Default)]
pub(crate) struct SimRaftLog {
    base: usize,
    base_term: u64,
    entries: Vec<Rc<SimLogEntry>>,
}

impl SimRaftLog {
    pub(crate) fn base(&self) -> usize {
        self.base
    }

    pub(crate) fn len(&self) -> usize {
        self.base + self.entries.len()
    }

    pub(crate) fn get(&self, index: usize) -> Option<&Rc<SimLogEntry>> {
        self.entries.get(index.checked_sub(self.base)?)
    }

    /// The term of the entry before this index; nothing if it is not known here.
    pub(crate) fn term_before(&self, index: usize) -> Option<u64> {
        if index == self.base {
            return Some(self.base_term);
        }
        self.get(index.checked_sub(1)?).map(|logged| logged.term)
    }

    pub(crate) fn last_term(&self) -> u64 {
        self.term_before(self.len()).unwrap_or(0)
    }

    pub(crate) fn push(&mut self, logged: SimLogEntry) {
        self.entries.push(Rc::new(logged));
    }

    pub(crate) fn take(&mut self, logged: Rc<SimLogEntry>) {
        self.entries.push(logged);
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.entries.truncate(len.saturating_sub(self.base));
    }

    /// Up to so many entries from this index on.
    pub(crate) fn from(&self, index: usize, most: usize) -> Vec<Rc<SimLogEntry>> {
        let start = index.saturating_sub(self.base);
        self.entries[start..].iter().take(most).cloned().collect()
    }

    /// Returns the last membership entry before `index`, and its own index, if the log has one.
    pub(crate) fn group_before(&self, index: usize) -> Option<(Rc<SimMembership>, usize)> {
        let entries = self.entries[..index.saturating_sub(self.base).min(self.entries.len())].iter();
        entries.enumerate().rev().find_map(|(at, logged)| match &logged.kind {
            PayloadKind::Group(group) => Some((Rc::new(group.clone()), self.base + at)),
            _ => None,
        })
    }

    /// Removes the entries before `index`.
    pub(crate) fn compact(&mut self, index: usize) {
        if index > self.base && index <= self.len() {
            self.base_term = self.term_before(index).unwrap_or(self.base_term);
            self.entries.drain(..index - self.base);
            self.base = index;
        }
    }

    /// Empties the log and continues at `index`, after a snapshot whose last entry has `term`.
    pub(crate) fn begin_at(&mut self, index: usize, term: u64) {
        *self = SimRaftLog { base: index, base_term: term, entries: Vec::new() };
    }
}
