//! The members' verdicts on their fitness, as the driver has published them, and the answers that rest on them.

use super::View;
use redoubt_ha::node::FailoverCheck;
use redoubt_ha::{MemberFitness, NodeId, Verdict};

impl View {
    /// Returns a member's last verdict on itself. One that is not heard counts as fit.
    #[must_use]
    pub fn fitness(&self, node: NodeId) -> MemberFitness {
        self.ailing.get(&node).copied().unwrap_or_default()
    }

    /// Checks that a planned failover can begin, whatever the verdicts are.
    ///
    /// # Errors
    /// Returns why it cannot.
    pub fn has_successor(&self, to: Option<NodeId>) -> Result<(), String> {
        let View { me, topology, is_cut_off, cannot_follow, slow, .. } = self;
        Ok(FailoverCheck { me: me.node, topology, is_cut_off: *is_cut_off, cannot_follow, slow }
            .may_fail_over(to)?)
    }

    /// Checks that a planned failover can begin, and would not give the shard a primary with a worse verdict.
    ///
    /// # Errors
    /// Returns why it cannot.
    pub fn may_fail_over(&self, to: Option<NodeId>) -> Result<(), String> {
        self.has_successor(to)?;
        let Some(shard) =
            self.shard().filter(|shard| self.topology.departure_of(shard.primary.node).is_none())
        else {
            return Ok(());
        };
        let (primary, verdict) = (shard.primary.node, |node: NodeId| self.fitness(node).verdict);
        let is_successor = |node: &NodeId| *node != primary && to.is_none_or(|to| to == *node);
        let successors = shard.in_sync.keys().chain(&to).copied().filter(is_successor);
        let best =
            successors.map(verdict).reduce(|one, other| if one.is_worse_than(other) { other } else { one });
        match best.filter(|best| best.is_worse_than(verdict(primary))) {
            None => Ok(()),
            Some(Verdict::ClockWrong) => {
                Err("the replica's clock is wrong, so keys would expire at the wrong time".into())
            }
            Some(worse) => Err(format!("the replica is less fit than the primary. {}", worse.problem())),
        }
    }
}
