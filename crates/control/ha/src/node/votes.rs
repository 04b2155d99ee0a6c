//! The Raft leader's changes of the group: the next step of a membership change, and passing on its own leadership and vote.

use super::{HaNode, NodeEffect};
use crate::fitness::Grade;
use crate::ids::NodeId;
use crate::time::Time;

impl HaNode {
    /// On the leader, returns the voter to transfer leadership to: among those that answer, one that is not unfit, then a server
    /// that stays, then the one with the longest log.
    #[must_use]
    pub fn heir(&self, now: Time) -> Option<NodeId> {
        let (standing, since) = (&self.standing, self.answered_since(now));
        let others = standing.voters.iter().filter(|node| **node != self.me().node && standing.leads);
        let answering = others.filter_map(|node| {
            let sent = standing.answered.get(node).filter(|sent| **sent > since)?;
            let is_usable = self.controller.grade_of(now, *node) < Grade::Unfit;
            Some((is_usable, self.is_suited_to_lead(*node), standing.matched.get(node), sent, *node))
        });
        answering.max().map(|(.., node)| node)
    }

    fn is_suited_to_lead(&self, node: NodeId) -> bool {
        !self.topology.is_witness(node)
            && self.contact(node).has_heartbeats()
            && self.topology.departure_of(node).is_none()
            && !self.slow_replicas().contains(&node)
    }

    /// Returns the send time from which on an answer shows that a node is there.
    fn answered_since(&self, now: Time) -> Time {
        Time(now.0.saturating_sub(self.timing.reachable.0 + 3 * self.round_trip.min(self.timing.lease).0))
    }

    /// Transfers Raft leadership to a voter that is better at it.
    ///
    /// A leader that cannot write its log, or exchanges no heartbeats with a majority, decides nothing any more, so any voter is
    /// better. Otherwise the heir must have the whole log. An unfit leader gives way to any voter that is not, and a witness or a slow
    /// replica to a server that keeps up.
    pub(super) fn transfer_leadership_if_outranked(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let gives_way =
            self.agent.announcement().is_witness() || self.slow_replicas().contains(&self.me().node);
        let is_unfit = self.verdict().grade() == Grade::Unfit;
        let must_go = self.status.lacks_space
            || !self.has_majority_without(|node| !self.contact(*node).has_heartbeats());
        let heir = (must_go || gives_way || is_unfit).then(|| self.heir(now)).flatten();
        let Some(heir) = heir else { return self.outranked_since = None };
        let is_usable = self.controller.grade_of(now, heir) < Grade::Unfit;
        let is_fitter =
            is_unfit && is_usable && self.contact(heir).has_heartbeats() && self.controller.can_commit(now);
        self.outranked_since = is_fitter.then(|| self.outranked_since.unwrap_or(now));
        let patience = self.verdict().patience_as_leader(&self.timing);
        let is_better = self.outranked_since.is_some_and(|since| now.since(since) >= patience)
            || (gives_way && is_usable && self.is_suited_to_lead(heir));
        let has_log = self.standing.matched.get(&heir) >= Some(&self.standing.last) && self.standing.settled;
        let is_due = self.transferred_at.is_none_or(|at| now.since(at) > self.timing.retry);
        if is_due && (must_go || (is_better && has_log)) {
            self.transferred_at = Some(now);
            effects.push(NodeEffect::TransferLeadership(heir));
        }
    }

    /// On the leader, starts the next step of a membership change once the previous one has ended.
    pub(super) fn change_membership(&mut self, now: Time, effects: &mut Vec<NodeEffect>) {
        let may = self.standing.leads && (self.standing.settled || self.standing.half_changed);
        if !may || self.status.regrouping {
            return;
        }
        let since = self.answered_since(now);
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
        effects.extend(step.map(NodeEffect::ChangeMembership));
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
            return self.changes.next_voters(standing, me, since).map(NodeEffect::ChangeMembership);
        }
        let is_due = self
            .transferred_at
            .is_none_or(|at| now.since(at) > self.timing.with_slack(self.timing.election_max));
        // A new leader would wait one lease before it completes this primary's handover, so the handover gets that time first.
        let has_just_begun =
            |until: Time| now.plus(self.timing.handover.times(2)) < until.plus(self.timing.lease);
        let hands_over = self.agent.leads().is_some() && self.leaves_until.is_some_and(has_just_begun);
        let successor = self.heir(now).filter(|_| is_due && !hands_over)?;
        self.transferred_at = Some(now);
        Some(NodeEffect::TransferLeadership(successor))
    }
}
