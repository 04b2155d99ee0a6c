//! Rule 3: the commit offset of a primary, which follows the acknowledgements of the replicas.
//!
//! The control plane decides whose acknowledgements are needed ([`CommitRule`]). The data thread that reads an
//! acknowledgement passes it to the [`CommitTracker`] and releases the replies itself, so a write does not wait for the
//! control thread. The control plane learns of that later ([`CommitProgress`]).

use crate::ids::{Epoch, Incarnation, NodeId, Process};
use crate::rules::{SafetyRule, SafetyRules};
use crate::time::{Time, TimeSpan};
use std::collections::BTreeMap;

/// The conditions under which a primary's commit offset advances. The default is that of a node that does not lead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommitRule {
    /// The epoch that this node leads.
    pub epoch: Option<Epoch>,
    /// Grows whenever the required processes may have changed.
    pub number: u64,
    /// The other processes that must have a write before it is committed; `None` while nothing may be committed.
    pub required: Option<Vec<Process>>,
    /// The end of the lease. No reply is released after it.
    pub lease_until: Time,
    /// The limit for [`HoldupWatch`](crate::holdups::HoldupWatch), if slow replicas are removed.
    pub holdup: Option<TimeSpan>,
    /// The slow replicas that follow closely outside of the set, and are not about to return.
    pub spared: Vec<Process>,
}

/// The acknowledgements and the commit offset of one epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CommitProgress {
    /// The number of the rule in force.
    pub rule: u64,
    /// The commit offset; `None` before the first commit of the epoch.
    pub committed: Option<u64>,
    /// The end of the log when the epoch began. Earlier primaries may have acknowledged all of that.
    pub inherited: Option<u64>,
    /// The highest offset that the latest incarnation of each node has acknowledged.
    acks: BTreeMap<NodeId, (Incarnation, u64)>,
    /// The number of acknowledgements of each node, repeated ones too.
    counts: BTreeMap<NodeId, u64>,
}

impl CommitProgress {
    pub(crate) fn ack_count(&self, node: NodeId) -> u64 {
        self.counts.get(&node).copied().unwrap_or(0)
    }

    /// Returns the highest offset that the process has acknowledged.
    #[must_use]
    pub fn ack_of(&self, process: Process) -> Option<u64> {
        let (incarnation, offset) = self.acks.get(&process.node)?;
        (*incarnation == process.incarnation).then_some(*offset)
    }
}

/// Computes the commit offset from the acknowledgements, under the latest [`CommitRule`].
#[derive(Debug, Clone, Default)]
pub struct CommitTracker {
    rules: SafetyRules,
    rule: CommitRule,
    progress: CommitProgress,
}

impl CommitTracker {
    /// Creates the tracker of a node that does not lead.
    #[must_use]
    pub fn new(rules: SafetyRules) -> CommitTracker {
        CommitTracker { rules, ..CommitTracker::default() }
    }

    /// Replaces the rule. Acknowledgements and commit offset count in their own epoch only (rule 5).
    pub fn set_rule(&mut self, rule: CommitRule) {
        if rule.epoch != self.rule.epoch {
            self.progress = CommitProgress::default();
        }
        self.progress.rule = rule.number;
        self.rule = rule;
    }

    /// Records that a replica that follows `epoch` has the log up to `offset`.
    pub fn acknowledge(&mut self, from: Process, epoch: Epoch, offset: u64) {
        if Some(epoch) != self.rule.epoch && self.rules.hold(SafetyRule::OldStreams) {
            return;
        }
        let ack = self.progress.acks.entry(from.node).or_insert((from.incarnation, offset));
        *ack = (from.incarnation, offset).max(*ack);
        *self.progress.counts.entry(from.node).or_default() += 1;
    }

    /// Advances the commit offset to what all required processes have of a log that ends at `end`. Returns the offset up
    /// to which replies may be released, unless the lease is over.
    pub fn advance(&mut self, now: Time, end: u64) -> Option<u64> {
        self.progress.inherited = Some(self.progress.inherited.map_or(end, |first| first.min(end)));
        if let Some(required) = &self.rule.required {
            let acks = required.iter().map(|process| self.progress.ack_of(*process));
            self.progress.committed = self.progress.committed.max(acks.fold(Some(end), Option::min));
        }
        self.progress.committed.filter(|_| now < self.rule.lease_until)
    }

    /// True if writes wait for this process.
    #[must_use]
    pub fn requires(&self, process: Process) -> bool {
        self.rule.required.as_ref().is_some_and(|required| required.contains(&process))
    }

    /// True if this process is slow, and not about to join the set.
    #[must_use]
    pub fn spares(&self, process: Process) -> bool {
        self.rule.spared.contains(&process)
    }

    /// True if no acknowledgement advances the commit offset, so that `advance` must be called after every write.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.rule.required.as_ref().is_some_and(Vec::is_empty)
    }

    /// Returns the state to report to the control plane.
    #[must_use]
    pub fn progress(&self) -> &CommitProgress {
        &self.progress
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time(5);

    fn process(node: u64, incarnation: u64) -> Process {
        Process { node: NodeId(node), incarnation: Incarnation(incarnation) }
    }

    fn rule(epoch: u64, nodes: &[u64]) -> CommitRule {
        let required = Some(nodes.iter().map(|node| process(*node, 1)).collect());
        CommitRule {
            epoch: Some(Epoch(epoch)),
            number: 1,
            required,
            lease_until: Time(10),
            ..CommitRule::default()
        }
    }

    fn tracker(nodes: &[u64]) -> CommitTracker {
        let mut tracker = CommitTracker::default();
        tracker.set_rule(rule(1, nodes));
        tracker
    }

    #[test]
    fn the_commit_offset_is_the_lowest_of_the_required_and_of_the_log() {
        let mut tracker = tracker(&[2, 3]);
        tracker.acknowledge(process(2, 1), Epoch(1), 10);
        tracker.acknowledge(process(4, 1), Epoch(1), 10);
        assert_eq!(tracker.advance(NOW, 10), None);
        tracker.acknowledge(process(3, 1), Epoch(1), 8);
        assert_eq!(tracker.advance(NOW, 10), Some(8));
        [2, 3].into_iter().for_each(|node| tracker.acknowledge(process(node, 1), Epoch(1), 99));
        assert_eq!(tracker.advance(NOW, 12), Some(12), "nobody has more than the primary");
    }

    #[test]
    fn acknowledgements_of_another_epoch_or_incarnation_do_not_count() {
        let mut tracker = tracker(&[3]);
        tracker.acknowledge(process(3, 1), Epoch(1), 4);
        tracker.acknowledge(process(3, 1), Epoch(0), 10);
        tracker.acknowledge(process(3, 0), Epoch(1), 10);
        assert_eq!(tracker.advance(NOW, 10), Some(4));
        tracker.acknowledge(process(3, 2), Epoch(1), 10);
        assert_eq!(tracker.advance(NOW, 10), Some(4));
    }

    #[test]
    fn a_new_epoch_begins_with_nothing_acknowledged() {
        let mut tracker = tracker(&[2]);
        tracker.acknowledge(process(2, 1), Epoch(1), 10);
        assert_eq!(tracker.advance(NOW, 10), Some(10));
        tracker.set_rule(rule(2, &[2]));
        assert_eq!(tracker.advance(NOW, 10), None);
    }

    #[test]
    fn nothing_is_released_after_the_lease_or_committed_without_enough_replicas() {
        let mut tracker = tracker(&[]);
        assert!(tracker.is_alone());
        assert_eq!(tracker.advance(Time(10), 7), None);
        tracker.set_rule(CommitRule { required: None, ..rule(1, &[]) });
        assert!(!tracker.is_alone());
        assert_eq!(tracker.advance(NOW, 9), Some(7));
    }
}
