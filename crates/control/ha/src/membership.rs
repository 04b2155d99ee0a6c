//! Choice of the Raft voters: an odd number up to five, spread over zones, with dead ones replaced. All other nodes are
//! learners.

use crate::ids::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// Most voters a group has: more make every commit slower and no deployment safer.
const VOTERS_MAX: usize = 5;

/// Returns the desired number of voters: the largest odd number that so many members can fill.
#[must_use]
pub fn voters_for(members: usize) -> usize {
    let count = members.min(VOTERS_MAX);
    if count.is_multiple_of(2) { count.saturating_sub(1) } else { count }.max(1)
}

/// Like `voters_for`, for members in these zones. Three voters in three zones are better than five of which one zone has three.
#[must_use]
pub fn voters_for_zones<'z>(zones: impl Iterator<Item = &'z str>) -> usize {
    let mut sizes = BTreeMap::<&str, usize>::new();
    zones.for_each(|zone| *sizes.entry(zone).or_default() += 1);
    let most = if sizes.len() >= 3 && !sizes.contains_key("") { VOTERS_MAX / 2 } else { VOTERS_MAX };
    voters_for(sizes.values().map(|size| most.min(*size)).sum())
}

/// The members, their zones and their liveness, from which the next voters are chosen.
#[derive(Debug, Clone, Default)]
pub struct MembershipView {
    /// The current voters.
    pub voters: BTreeSet<NodeId>,
    /// All members, with their zones. A voter that is not among them was forgotten, or is leaving.
    pub members: BTreeMap<NodeId, String>,
    /// Members that were heard just now and have the log.
    pub live: BTreeSet<NodeId>,
    /// Removed or leaving members that still vote and were heard recently.
    pub leaving: BTreeSet<NodeId>,
    /// Members that were silent for `Timing::replace`.
    pub dead: BTreeSet<NodeId>,
    /// This node, which leads the group: it goes last.
    pub me: NodeId,
}

impl MembershipView {
    /// The voters the group should have next, if they are to change. One step at a time: the caller waits for it to be
    /// committed. Nothing is changed unless a majority of the old and of the new voters is alive.
    #[must_use]
    pub fn next_voters(&self) -> Option<BTreeSet<NodeId>> {
        let next = self
            .forgotten_removed()
            .or_else(|| self.resized())
            .or_else(|| self.dead_replaced())
            .or_else(|| self.spread())?;
        (self.has_majority(&self.voters) && self.has_majority(&next)).then_some(next)
    }

    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        let answers = |node: &&NodeId| self.live.contains(node) || self.leaving.contains(node);
        voters.iter().filter(answers).count() > voters.len() / 2
    }

    fn target(&self) -> usize {
        voters_for_zones(self.members.values().map(String::as_str))
    }

    fn forgotten_removed(&self) -> Option<BTreeSet<NodeId>> {
        let mut stay: BTreeSet<NodeId> =
            self.voters.iter().copied().filter(|node| self.members.contains_key(node)).collect();
        if stay.len() == self.voters.len() {
            return None;
        }
        let filled =
            |stay: &BTreeSet<NodeId>| self.joined_by(stay.clone(), self.target().saturating_sub(stay.len()));
        // Silent voters go in the same step if they would leave the new set without a majority, and it is complete without them.
        for silent in &stay - &self.live {
            let without = &stay - &[silent].into();
            if !self.has_majority(&filled(&stay)) && filled(&without).len() >= self.target() {
                stay = without;
            }
        }
        Some(filled(&stay))
    }

    fn resized(&self) -> Option<BTreeSet<NodeId>> {
        let (have, want) = (self.voters.len(), self.target());
        if have < want {
            let next = self.joined_by(self.voters.clone(), want - have);
            // An even number is no better than one less, except on the way from two.
            let better = next.len() > have && next.len() % 2 == 1;
            return better.then_some(next);
        }
        if have == want {
            return None;
        }
        if have > VOTERS_MAX + 2 {
            // The founders begin as voters, and each step would need a majority of them.
            return Some(self.joined_by([self.me].into(), want - 1)).filter(|next| next.len() == want);
        }
        // The first to go is dead, else silent, else the newest of the fullest zone; the leader last.
        let order = |node: &NodeId| {
            (
                self.dead.contains(node),
                !self.live.contains(node),
                *node != self.me,
                self.votes_beside(*node),
                *node,
            )
        };
        let leaves = self.voters.iter().copied().max_by_key(order)?;
        let mut next = self.voters.clone();
        next.remove(&leaves);
        Some(next)
    }

    /// Returns the number of voters in the zone of a member.
    fn votes_beside(&self, node: NodeId) -> usize {
        self.voters.iter().filter(|voter| self.members.get(voter) == self.members.get(&node)).count()
    }

    /// Moves one vote to a zone that has at least two fewer, while all voters answer.
    fn spread(&self) -> Option<BTreeSet<NodeId>> {
        let leaves = *self
            .voters
            .iter()
            .filter(|node| **node != self.me)
            .max_by_key(|node| self.votes_beside(**node))?;
        let joins = *self.live.difference(&self.voters).min_by_key(|node| self.votes_beside(**node))?;
        let is_better =
            self.voters.is_subset(&self.live) && self.votes_beside(leaves) >= self.votes_beside(joins) + 2;
        is_better.then(|| &self.voters ^ &[leaves, joins].into())
    }

    fn dead_replaced(&self) -> Option<BTreeSet<NodeId>> {
        let dead = self.voters.intersection(&self.dead).next()?;
        let mut stay = self.voters.clone();
        stay.remove(dead);
        let next = self.joined_by(stay, 1);
        (next.len() == self.voters.len()).then_some(next)
    }

    /// Adds up to `count` live learners, each from the zone with the fewest voters.
    fn joined_by(&self, mut voters: BTreeSet<NodeId>, count: usize) -> BTreeSet<NodeId> {
        for _ in 0..count {
            let in_zone = |zone: &String| {
                voters.iter().filter(|node| self.members.get(node).is_some_and(|other| other == zone)).count()
            };
            let learners =
                self.members.iter().filter(|(node, _)| self.live.contains(node) && !voters.contains(node));
            let Some((&node, _)) = learners.min_by_key(|(node, zone)| (in_zone(zone), **node)) else { break };
            voters.insert(node);
        }
        voters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members are given as id and zone.
    fn view(voters: &[u64], members: &[(u64, &str)], live: &[u64], dead: &[u64]) -> MembershipView {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        MembershipView {
            voters: ids(voters),
            members: members.iter().map(|&(id, zone)| (NodeId(id), zone.to_owned())).collect(),
            live: ids(live),
            leaving: BTreeSet::new(),
            dead: ids(dead),
            me: NodeId(voters[0]),
        }
    }

    fn next(view: &MembershipView) -> Option<Vec<u64>> {
        view.next_voters().map(|voters| voters.into_iter().map(|node| node.0).collect())
    }

    #[test]
    fn cases() {
        let plain = |ids: &[u64]| ids.iter().map(|&id| (id, "")).collect::<Vec<_>>();
        let three = plain(&[1, 2, 3]);
        assert_eq!(next(&view(&[1, 2, 3], &three, &[1, 2, 3], &[])), None, "all is well");
        assert_eq!(next(&view(&[1], &plain(&[1, 2]), &[1, 2], &[])), None, "two members, one voter");
        assert_eq!(next(&view(&[1], &three, &[1, 2, 3], &[])), Some(vec![1, 2, 3]), "one grows to three");
        assert_eq!(next(&view(&[1, 2, 3], &three, &[1, 2], &[3])), None, "nobody replaces the dead");
        let four = plain(&[1, 2, 3, 4]);
        assert_eq!(next(&view(&[1, 2, 3], &four, &[1, 2, 4], &[3])), Some(vec![1, 2, 4]), "a learner does");
        assert_eq!(next(&view(&[1, 2, 3], &four, &[1, 2, 4], &[])), None, "but not too early");
        assert_eq!(next(&view(&[1, 2, 9], &three, &[1, 2, 3], &[])), Some(vec![1, 2, 3]), "9 was forgotten");
        assert_eq!(next(&view(&[1, 2, 9], &plain(&[1, 2]), &[1, 2], &[])), Some(vec![1, 2]), "nobody for 9");
        assert_eq!(next(&view(&[1, 2], &plain(&[1, 2]), &[1, 2], &[])), Some(vec![1]), "then one");
        assert_eq!(next(&view(&[1, 2, 3], &four, &[1], &[2, 3])), None, "no majority, no change");
        let seven = plain(&[1, 2, 3, 4, 5, 6, 7]);
        let all = [1, 2, 3, 4, 5, 6, 7];
        assert_eq!(next(&view(&[1, 2, 3], &seven, &all, &[])), Some(vec![1, 2, 3, 4, 5]), "five at most");
    }

    #[test]
    fn who_was_forgotten_helps_to_vote_itself_out() {
        let members = [(1, ""), (4, "")];
        let mut view = view(&[1, 2, 3], &members, &[1, 4], &[]);
        assert_eq!(next(&view), None, "one of three is no majority");
        view.leaving = [NodeId(2)].into();
        assert_eq!(next(&view), Some(vec![1]));
    }

    /// Node 0 leads. Each of six others votes or not, answers or not, and stays or leaves.
    #[test]
    fn leaving_voters_go_whenever_the_old_and_a_complete_new_set_have_a_majority() {
        for bits in 0..1u32 << 18 {
            let [voters, heard, staying] = [0, 6, 12].map(|shift| {
                let has = |node: &u64| *node == 0 || bits >> (shift + node - 1) & 1 == 1;
                BTreeSet::from_iter((0..7).filter(has).map(NodeId))
            });
            let view = MembershipView {
                members: staying.iter().map(|node| (*node, String::new())).collect(),
                live: &heard & &staying,
                leaving: &(&heard & &voters) - &staying,
                voters,
                dead: BTreeSet::new(),
                me: NodeId(0),
            };
            if view.voters.is_subset(&staying) || !view.has_majority(&view.voters) {
                continue;
            }
            let Some(next) = view.next_voters() else {
                assert!(view.live.len() <= view.target() / 2, "{view:?}");
                continue;
            };
            let least = view.target().min((&view.voters & &staying).len());
            assert!(next.is_subset(&staying) && next.len() >= least, "{next:?} of {view:?}");
        }
    }

    #[test]
    fn zones_are_spread() {
        let members = [(1, "a"), (2, "a"), (3, "a"), (4, "b"), (5, "c")];
        assert_eq!(next(&view(&[1, 2, 3], &members, &[1, 2, 4, 5], &[3])), Some(vec![1, 2, 4]));
        assert_eq!(next(&view(&[1, 2, 4], &members, &[1, 2, 3, 4, 5], &[])), Some(vec![1, 4, 5]));
        assert_eq!(next(&view(&[1, 4, 5], &members, &[1, 2, 3, 4, 5], &[])), None);
        let members = [(1, "a"), (2, "a"), (3, "b"), (4, "b")];
        assert_eq!(next(&view(&[1], &members, &[1, 2, 3, 4], &[])), Some(vec![1, 2, 3]));
        let members = [(1, "a"), (2, "a"), (3, "a"), (4, "b")];
        assert_eq!(next(&view(&[1, 2, 9], &members, &[1, 2, 3, 4], &[])), Some(vec![1, 2, 4]));
    }
}
