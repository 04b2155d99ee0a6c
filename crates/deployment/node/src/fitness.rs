//! The members' verdicts on their fitness, as the driver has published them, and the answers that rest on them.

use super::{Ha, View};
use redoubt_ha::{MemberFitness, NodeId, Verdict};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

impl Ha {
    /// Returns a member's last verdict on itself. One that is not heard counts as fit.
    #[must_use]
    pub fn fitness(&self, node: NodeId) -> MemberFitness {
        self.shared_fitness().ailing.lock().get(&node).copied().unwrap_or_default()
    }

    /// Publishes the members that are not fit, and returns those that were published before.
    #[doc(hidden)]
    pub fn show_fitness(&self, ailing: BTreeMap<NodeId, MemberFitness>) -> BTreeMap<NodeId, MemberFitness> {
        std::mem::replace(&mut self.shared_fitness().ailing.lock(), ailing)
    }

    /// Notes that a round of the periodic jobs begins.
    #[doc(hidden)]
    pub fn note_jobs_run(&self) {
        self.shared_fitness().jobs_ran_ms.store(redoubt_clock::steady_ms(), Relaxed);
    }

    /// Returns the time since the last round of the periodic jobs began, or zero before the first.
    #[doc(hidden)]
    #[must_use]
    pub fn jobs_idle_for(&self) -> Duration {
        let ran = self.shared_fitness().jobs_ran_ms.load(Relaxed);
        Duration::from_millis(if ran == 0 { 0 } else { redoubt_clock::steady_ms().abs_diff(ran) })
    }

    /// Checks that a planned failover can begin, and would not give the shard a primary with a worse verdict.
    ///
    /// # Errors
    /// Returns why it cannot.
    pub fn may_fail_over(&self, view: &View, to: Option<NodeId>) -> Result<(), String> {
        view.may_fail_over(to)?;
        let Some(shard) =
            view.shard().filter(|shard| view.topology.departure_of(shard.primary.node).is_none())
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
