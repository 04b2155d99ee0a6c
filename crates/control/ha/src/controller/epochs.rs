//! Stores the start of each epoch before its primary gets a lease, and ranks copies by those starts ([`crate::ancestry`]).

use super::{Controller, ControllerEffect};
use crate::deployment::DeploymentEntry;
use crate::ids::{NodeId, ShardId, ShardPosition};
use crate::rules::SafetyRule;
use crate::time::Time;
use crate::topology::Shard;

impl Controller {
    /// Proposes the start of a shard's epoch, if its primary has reported it.
    pub(super) fn propose_start(&mut self, now: Time, id: ShardId, effects: &mut Vec<ControllerEffect>) {
        let shard = &self.topology.shards[&id];
        let reported = self.heartbeat_of(shard.primary).and_then(|heartbeat| heartbeat.epoch_start);
        if let Some((epoch, start)) = reported.filter(|(epoch, _)| *epoch == shard.epoch) {
            self.propose(now, DeploymentEntry::EpochStart(id, epoch, start), effects);
        }
    }

    /// Returns the position for which the copy of a node counts in the present history of its shard.
    pub(super) fn counted(&self, node: NodeId, position: ShardPosition) -> ShardPosition {
        let ancestry = |(id, shard): (ShardId, &Shard)| Some((self.facts.ancestry(id)?, shard.epoch));
        let found =
            self.topology.shard_of(node).and_then(ancestry).filter(|_| self.rules.hold(SafetyRule::Ancestry));
        found.map_or(position, |(ancestry, present)| ancestry.counted(present, position))
    }
}
