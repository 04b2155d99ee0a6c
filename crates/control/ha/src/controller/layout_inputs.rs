//! The controller's decisions on the inputs of a cluster's plan, which it commits so that all nodes derive the same one.

use super::{Controller, ControllerEffect};
use crate::deployment::DeploymentEntry;
use crate::ids::NodeId;
use crate::layout::{AgreedLayout, LayoutInputs, LayoutPlan};
use crate::time::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A replica counts as no copy once it has been outside of its in-sync set for so many times `cluster-node-timeout`. Most full syncs take less.
const SYNC_PATIENCE: u64 = 10;

/// For each replica that runs outside of its in-sync set, the time since which it does.
pub(super) type SyncingSince = BTreeMap<NodeId, Time>;

impl Controller {
    /// Returns the plan, or `None` while its inputs have yet to be committed.
    pub(super) fn agreed_plan(
        &mut self,
        now: Time,
        effects: &mut Vec<ControllerEffect>,
    ) -> Option<LayoutPlan> {
        let (topology, settings) = (self.topology.clone(), self.layout_settings());
        let former = self.facts.layout.clone().unwrap_or_default();
        let next = Arc::new(self.judge_inputs(now, &former)?);
        let plan = LayoutPlan::from(LayoutInputs::agreed(&topology, &next, settings));
        let next = plan.with_final_owners(AgreedLayout::clone(&next));
        // The agreed owners stand while their slots arrive, and go with the last one, so that a later change does not take them for due.
        let has_same_owners = next.pending(&topology) == former.pending(&topology)
            && next.final_owners.is_empty() == former.final_owners.is_empty();
        let has_same_inputs =
            AgreedLayout { final_owners: former.final_owners.clone(), ..next.clone() } == *former;
        if self.facts.layout.is_some() && has_same_owners && has_same_inputs {
            return Some(plan);
        }
        self.propose(now, DeploymentEntry::Layout(next), effects);
        None
    }

    fn is_absent(&self, now: Time, node: NodeId) -> bool {
        self.silent_for(now, node) > self.timing.lease || self.is_stood_down(now, node)
    }

    /// Returns the inputs as this controller sees them, with the former owners. `None` if it has not heard enough for the first ones.
    fn judge_inputs(&mut self, now: Time, former: &AgreedLayout) -> Option<AgreedLayout> {
        let members = Vec::from_iter(self.topology.members.keys().copied());
        // A new controller has heard nobody yet, which is no sign that a node is back.
        let is_still_absent =
            |node: &NodeId| former.absent.contains(node) && !self.is_heard(now, self.process_of(*node));
        let absent = members
            .iter()
            .copied()
            .filter(|node| self.is_absent(now, *node) || is_still_absent(node))
            .collect();
        let allowed =
            Vec::from_iter(members.iter().filter_map(|node| self.seen.get(node)?.heartbeat.allowed_moves));
        if self.facts.layout.is_none() && 2 * allowed.len() <= members.len() {
            return None;
        }
        // The value of most members holds. One node with another file changes nothing, also when it leads.
        let of_most = |former: bool, own: fn(&(bool, bool)) -> bool| {
            former != (2 * allowed.iter().filter(|moves| own(moves) != former).count() > members.len())
        };
        Some(AgreedLayout {
            rebalances: of_most(former.rebalances, |moves| moves.0),
            moves_replicas: of_most(former.moves_replicas, |moves| moves.1),
            unsynced: self.judge_syncs(now, former, &absent),
            absent,
            ..former.clone()
        })
    }

    /// Returns the replicas that have not caught up in time. Each stays among them until it is in sync.
    fn judge_syncs(
        &mut self,
        now: Time,
        former: &AgreedLayout,
        absent: &BTreeSet<NodeId>,
    ) -> BTreeSet<NodeId> {
        let patience = self.spare_settings().patience.times(SYNC_PATIENCE).max(self.timing.replace);
        let (mut syncing, mut unsynced) = (SyncingSince::new(), BTreeSet::new());
        for shard in self.topology.shards.values() {
            for &node in shard.replicas.iter().filter(|node| !shard.is_in_sync(self.process_of(**node))) {
                // Time without a primary is not the replica's fault. Its own restarts do not begin the time anew.
                let has_primary =
                    self.topology.is_current(shard.primary) && !absent.contains(&shard.primary.node);
                let since = self.syncing.get(&node).copied().filter(|_| has_primary).unwrap_or(now);
                syncing.insert(node, since);
                unsynced
                    .extend((former.unsynced.contains(&node) || now.since(since) > patience).then_some(node));
            }
        }
        self.syncing = syncing;
        unsynced
    }
}
