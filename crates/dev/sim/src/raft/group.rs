//! Voters and learners. During a change there are old and new voters: joint consensus.

use redoubt_ha::NodeId;
use std::collections::BTreeSet;

/// The members of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SimMembership {
    voters: BTreeSet<NodeId>,
    /// The new voters. Until they are committed, a majority of both sets is needed.
    next: Option<BTreeSet<NodeId>>,
    pub(crate) learners: BTreeSet<NodeId>,
}

impl SimMembership {
    pub(crate) fn of(voters: BTreeSet<NodeId>) -> SimMembership {
        SimMembership { voters, ..SimMembership::default() }
    }

    /// Everybody who votes now.
    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let new = self.next.iter().flatten().filter(|node| !self.voters.contains(node));
        self.voters.iter().chain(new).copied()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters().chain(self.learners.iter().copied())
    }

    pub(crate) fn has_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.next.as_ref().is_some_and(|next| next.contains(&node))
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.has_voter(node) || self.learners.contains(&node)
    }

    fn majorities(&self) -> impl Iterator<Item = &BTreeSet<NodeId>> {
        std::iter::once(&self.voters).chain(&self.next)
    }

    pub(crate) fn has_quorum(&self, has: impl Fn(NodeId) -> bool) -> bool {
        self.majorities().all(|voters| {
            let count = voters.iter().filter(|node| has(**node)).count();
            count > voters.len() / 2
        })
    }

    /// Returns the group with one more learner.
    pub(crate) fn with_learner(&self, node: NodeId) -> SimMembership {
        let learners = self.learners.iter().copied().chain([node]).collect();
        SimMembership { learners, ..self.clone() }
    }

    /// Returns the membership without the `leaving` nodes.
    pub(crate) fn without(&self, leaving: &BTreeSet<NodeId>) -> SimMembership {
        let rest = |nodes: &BTreeSet<NodeId>| nodes.difference(leaving).copied().collect();
        SimMembership {
            voters: rest(&self.voters),
            next: self.next.as_ref().map(rest),
            learners: rest(&self.learners),
        }
    }

    /// Returns the highest value of `reached` that a quorum of the voters has reached.
    pub(crate) fn agreed<T: Ord + Copy + Default>(&self, reached: impl Fn(NodeId) -> T) -> T {
        let of = |voters: &BTreeSet<NodeId>| {
            let mut all: Vec<T> = voters.iter().map(|node| reached(*node)).collect();
            all.sort_unstable();
            all.get((voters.len().max(1) - 1) / 2).copied().unwrap_or_default()
        };
        self.majorities().map(of).min().unwrap_or_default()
    }

    /// Returns the joint configuration for a change to `next`. Former voters become learners.
    pub(crate) fn change(&self, next: BTreeSet<NodeId>) -> SimMembership {
        let learners = self.learners.difference(&next).copied().collect();
        SimMembership { voters: self.voters.clone(), next: Some(next), learners }
    }

    /// Returns the membership that completes the joint configuration of [`SimMembership::change`]; `None` if no change is
    /// under way.
    pub(crate) fn changed(&self) -> Option<SimMembership> {
        let next = self.next.clone()?;
        let gone = self.voters.difference(&next);
        Some(SimMembership {
            learners: self.learners.iter().chain(gone).copied().collect(),
            voters: next,
            next: None,
        })
    }
}
