//! The Raft leader's changes of the group: the next step of a membership change, and passing on its own leadership and vote.

use super::{HaNode, NodeEffect};
use crate::ids::NodeId;
use crate::time::Time;

impl HaNode {
    /// Transfers Raft leadership if this node cannot write its log, since the group would eventually stall.
    pub(super) fn transfer_leadership_if_unfit(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let is_due = self.transferred_at.is_none_or(|at| now.since(at) > self.timing.retry);
        if self.status.lacks_space && is_due {
            self.transferred_at = Some(now);
            effects.extend(self.standing.heir(self.me().node).map(NodeEffect::Transfer));
        }
    }

    /// On the leader, starts the next step of a membership change once the previous one has ended.
    pub(super) fn change_membership(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let may = self.standing.leads && (self.standing.settled || self.standing.half_changed);
        if !may || self.status.regrouping {
            return;
        }
        let since = Time(now.0.saturating_sub(self.timing.reachable.0));
        let (voters, without_vote) = (&self.standing.voters, self.topology.without_vote());
        // A leader that leaves removes the other leaving voters before it transfers its leadership.
        let leaves = without_vote.intersection(voters).eq([&self.me().node]) && self.standing.settled;
        if leaves || (voters.len() <= 2 && self.leaves_until.is_some_and(|until| now < until)) {
            let (effect, is_awaited) =
                (self.pass_vote_on(now, since), !leaves || self.standing.voters.len() == 2);
            if effect.is_some() || is_awaited {
                return effects.extend(effect);
            }
        }
        let step = self.changes.next(&self.standing, &self.topology, self.me().node, since);
        effects.extend(step.map(NodeEffect::Regroup));
    }

    /// Transfers leadership before this node stops or leaves. The only vote moves too, so that a leader can still be elected:
    /// first both nodes vote; then the other leads and removes this one.
    fn pass_vote_on(&mut self, now: Time, since: Time) -> Option<NodeEffect> {
        let (me, standing, without_vote) = (self.me().node, &self.standing, self.topology.without_vote());
        if standing.voters.len() == 1 {
            let stays =
                |node: &NodeId| !self.topology.forgotten.contains(node) && !without_vote.contains(node);
            let successor =
                standing.learners.iter().find(|node| stays(node) && standing.may_vote(**node, since))?;
            self.changes.want_voters(now, [me, *successor].into());
            return self.changes.next_voters(standing, me, since).map(NodeEffect::Regroup);
        }
        let is_due = self.transferred_at.is_none_or(|at| now.since(at) > self.timing.election_max);
        let answering = standing.voters.iter().filter(|node| **node != me).filter_map(|node| {
            let sent =
                standing.answered.get(node).filter(|sent| now.since(**sent) < self.timing.reachable)?;
            Some((standing.matched.get(node), sent, *node))
        });
        let (_, _, successor) = answering.max().filter(|_| is_due)?;
        self.transferred_at = Some(now);
        Some(NodeEffect::Transfer(successor))
    }
}
