//! A node's status in the Raft group, and membership changes, one at a time: adding learners, replacing voters,
//! removing forgotten nodes.

use crate::ids::{NodeId, Process};
use crate::time::Time;
use crate::topology::FANOUT;
use crate::topology::Topology;
use std::collections::{BTreeMap, BTreeSet};

/// A learner may be this many entries behind when it becomes a voter.
const BEHIND_MAX: u64 = 50;

/// A node's Raft status: leader, term, membership and log progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Standing {
    /// The last leader this node heard, unless it knows that it leads no more.
    pub leader: Option<NodeId>,
    /// Its term. Not a fencing epoch: two leaders may share one.
    pub term: u64,
    /// True if this node is the Raft leader.
    pub leads: bool,
    /// While it leads: whether the former leader handed over, so that leases it granted may be live.
    pub by_transfer: bool,
    /// While it leads: when the last heartbeat that a quorum answered was sent, on the clock of leases.
    pub quorum: Option<Time>,
    /// The voters.
    pub voters: BTreeSet<NodeId>,
    /// The learners.
    pub learners: BTreeSet<NodeId>,
    /// True if the membership is committed and no change is in progress.
    pub settled: bool,
    /// True if a previous leader left the group in joint consensus: majorities of both voter sets are needed until the
    /// change is completed.
    pub half_changed: bool,
    /// While it leads: how far each node has the log.
    pub matched: BTreeMap<NodeId, u64>,
    /// While it leads: when the last of what each node has answered was sent, on the clock of leases.
    pub answered: BTreeMap<NodeId, Time>,
    /// The last entry this node has.
    pub last: u64,
    /// The last entry it has applied.
    pub applied: u64,
    /// The error that stopped this Raft node. Leases are lost and nothing may be acknowledged.
    pub failed: Option<String>,
}

impl Standing {
    /// Returns the voter that the leader `me` should transfer leadership to: the one with the longest log.
    #[must_use]
    pub fn heir(&self, me: NodeId) -> Option<NodeId> {
        let others = self.voters.iter().filter(|node| **node != me);
        let best = others.max_by_key(|node| self.matched.get(node).copied().unwrap_or(0)).copied();
        best.filter(|_| self.leads)
    }

    /// True if a learner has caught up and has answered a message sent at `since` or later. Heartbeats buffered while
    /// this node was paused prove nothing.
    pub(crate) fn may_vote(&self, node: NodeId, since: Time) -> bool {
        self.learners.contains(&node)
            && self.matched.get(&node).is_some_and(|matched| matched + BEHIND_MAX >= self.last)
            && self.answered.get(&node).is_some_and(|sent| *sent >= since)
    }

    /// True if a majority of `voters` is the leader `me` or has answered a message sent at `since` or later.
    fn has_majority_of(&self, voters: &BTreeSet<NodeId>, me: NodeId, since: Time) -> bool {
        let answers = |node: &&NodeId| **node == me || self.answered.get(node).is_some_and(|at| *at >= since);
        voters.iter().filter(answers).count() > voters.len() / 2
    }

    /// True if the two differ at most in the times of heartbeats and their answers.
    #[must_use]
    pub fn is_like(&self, other: &Standing) -> bool {
        let numbers = |of: &Standing| (of.term, of.last, of.applied);
        let flags =
            |of: &Standing| (of.leads, of.by_transfer, of.quorum.is_some(), of.settled, of.half_changed);
        (self.leader, numbers(self), flags(self)) == (other.leader, numbers(other), flags(other))
            && self.voters == other.voters
            && self.learners == other.learners
            && self.matched == other.matched
            && self.answered.len() == other.answered.len()
            && self.failed == other.failed
    }

    /// True if the node is a voter or a learner.
    #[must_use]
    pub fn knows(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

/// One step of a Raft membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupStep {
    /// Another leader has begun a change: end it.
    End,
    /// This process, which is there, becomes a learner.
    Learn(Process, String),
    /// As `Learn`, for many at once.
    LearnAll(Vec<(Process, String)>),
    /// These vote.
    Vote(BTreeSet<NodeId>),
    /// This learner goes.
    Remove(NodeId),
}

/// Pending Raft membership changes, kept on the leader.
#[derive(Debug, Default)]
pub(crate) struct GroupChanges {
    /// The voters that were asked for, and since when. The choice reflects the nodes that seemed alive then.
    wanted: Option<(Time, BTreeSet<NodeId>)>,
    /// Nodes that asked to join, with their addresses.
    joining: BTreeMap<NodeId, (Process, String)>,
}

impl GroupChanges {
    pub(crate) fn want_voters(&mut self, now: Time, voters: BTreeSet<NodeId>) {
        if self.wanted.as_ref().is_none_or(|(_, wanted)| *wanted != voters) {
            self.wanted = Some((now, voters));
        }
    }

    pub(crate) fn let_in(&mut self, process: Process, address: String) {
        self.joining.insert(process.node, (process, address));
    }

    /// Returns the next membership step. Nodes that have answered nothing sent after `since` count as absent, and older
    /// requests are dropped.
    pub(crate) fn next(
        &mut self,
        standing: &Standing,
        topology: &Topology,
        me: NodeId,
        since: Time,
    ) -> Option<GroupStep> {
        if standing.half_changed {
            return Some(GroupStep::End);
        }
        self.joining.retain(|node, _| !standing.knows(*node) && !topology.forgotten.contains(node));
        if let Some(gone) = standing.learners.iter().find(|node| topology.forgotten.contains(node)) {
            return Some(GroupStep::Remove(*gone));
        }
        // Without a majority the learner would get the deployment's id and never become a member.
        if standing.has_majority_of(&standing.voters, me, since)
            && let Some((_, (process, address))) = self.joining.pop_first()
        {
            if standing.learners.len() + self.joining.len() < FANOUT / 2 {
                return Some(GroupStep::Learn(process, address));
            }
            return Some(GroupStep::LearnAll(
                std::mem::take(&mut self.joining).into_values().chain([(process, address)]).collect(),
            ));
        }
        self.next_voters(standing, me, since)
    }

    /// Returns the change of voters once a majority of the new ones has answered after it was asked for. A change cannot be
    /// taken back, so one that needs a node that has just died would stop the group until that node returns.
    pub(crate) fn next_voters(&mut self, standing: &Standing, me: NodeId, since: Time) -> Option<GroupStep> {
        self.wanted.take_if(|(at, wanted)| *at < since || *wanted == standing.voters);
        let (_, wanted) = self.wanted.take_if(|(at, wanted)| {
            wanted.difference(&standing.voters).all(|node| standing.may_vote(*node, since))
                && standing.has_majority_of(wanted, me, *at)
        })?;
        Some(GroupStep::Vote(wanted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;

    const ME: NodeId = NodeId(1);

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn a_learner_votes_once_it_has_the_log() {
        let mut standing =
            Standing { voters: ids(&[1]), learners: ids(&[2, 3]), last: 1000, ..Standing::default() };
        let mut changes = GroupChanges::default();
        let topology = Topology::default();
        standing.matched = [(NodeId(2), 1000), (NodeId(3), 10)].into();
        standing.answered = [(NodeId(2), Time(70)), (NodeId(3), Time(60))].into();
        changes.want_voters(Time(60), ids(&[1, 2, 3]));
        assert_eq!(changes.next(&standing, &topology, ME, Time(50)), None);
        standing.matched.insert(NodeId(3), 990);
        changes.want_voters(Time(60), ids(&[1, 2, 3]));
        standing.answered.insert(NodeId(3), Time(50));
        assert_eq!(changes.next(&standing, &topology, ME, Time(55)), None, "3 has not answered lately");
        standing.answered.insert(NodeId(3), Time(70));
        assert_eq!(changes.next(&standing, &topology, ME, Time(65)), None, "that was long ago");
        changes.want_voters(Time(60), ids(&[1, 2, 3]));
        assert_eq!(changes.next(&standing, &topology, ME, Time(50)), Some(GroupStep::Vote(ids(&[1, 2, 3]))));
        assert_eq!(changes.next(&standing, &topology, ME, Time(50)), None, "not without being asked again");
    }

    #[test]
    fn no_change_begins_that_needs_a_voter_which_has_not_answered_since() {
        let answered = [(NodeId(2), Time(59)), (NodeId(3), Time(70))].into();
        let mut standing = Standing { voters: ids(&[1, 2, 3]), answered, ..Standing::default() };
        let mut changes = GroupChanges::default();
        changes.want_voters(Time(60), ids(&[1, 2]));
        assert_eq!(changes.next_voters(&standing, ME, Time(50)), None);
        standing.answered.insert(NodeId(2), Time(61));
        changes.want_voters(Time(62), ids(&[1, 2]));
        assert_eq!(changes.next_voters(&standing, ME, Time(50)), Some(GroupStep::Vote(ids(&[1, 2]))));
    }

    #[test]
    fn a_change_that_was_left_half_done_is_ended_first() {
        let standing =
            Standing { voters: ids(&[1, 2]), learners: ids(&[4]), half_changed: true, ..Standing::default() };
        let topology = Topology { forgotten: ids(&[4]), ..Topology::default() };
        assert_eq!(GroupChanges::default().next(&standing, &topology, ME, Time(0)), Some(GroupStep::End));
    }

    #[test]
    fn who_asks_becomes_a_learner_unless_forgotten() {
        let standing = Standing { voters: ids(&[1]), learners: ids(&[4]), ..Standing::default() };
        let mut changes = GroupChanges::default();
        let process = |node| Process { node: NodeId(node), incarnation: Incarnation(1) };
        for node in [1, 5, 6] {
            changes.let_in(process(node), format!("h:{node}"));
        }
        let topology = Topology { forgotten: ids(&[4, 6]), ..Topology::default() };
        assert_eq!(changes.next(&standing, &topology, ME, Time(0)), Some(GroupStep::Remove(NodeId(4))));
        let standing = Standing { learners: BTreeSet::new(), ..standing };
        assert_eq!(
            changes.next(&standing, &topology, ME, Time(0)),
            Some(GroupStep::Learn(process(5), "h:5".into()))
        );
        assert_eq!(changes.next(&standing, &topology, ME, Time(0)), None);
    }

    #[test]
    fn a_leader_adds_no_learner_until_a_majority_answers() {
        let mut standing = Standing { voters: ids(&[1, 2, 3]), ..Standing::default() };
        let (mut changes, topology) = (GroupChanges::default(), Topology::default());
        let process = Process { node: NodeId(5), incarnation: Incarnation(1) };
        changes.let_in(process, "h:5".into());
        standing.answered.insert(NodeId(2), Time(49));
        assert_eq!(changes.next(&standing, &topology, ME, Time(50)), None);
        standing.answered.insert(NodeId(2), Time(50));
        assert_eq!(
            changes.next(&standing, &topology, ME, Time(50)),
            Some(GroupStep::Learn(process, "h:5".into()))
        );
    }

    #[test]
    fn the_heir_has_most_of_the_log() {
        let matched = [(NodeId(2), 5), (NodeId(3), 9), (NodeId(4), 99)].into();
        let mut standing = Standing { voters: ids(&[1, 2, 3]), matched, leads: true, ..Standing::default() };
        assert_eq!(standing.heir(NodeId(1)), Some(NodeId(3)));
        standing.leads = false;
        assert_eq!(standing.heir(NodeId(1)), None);
    }
}
