//! Stores the start of each epoch before its primary gets a lease, and ranks copies by those starts ([`crate::ancestry`]).

use super::Controller;
use crate::deployment::{DeploymentEntry, DeploymentFacts};
use crate::ids::{NodeId, Process, ShardId, ShardPosition};
use crate::message::Heartbeat;
use crate::report::NodeReport;
use crate::time::Time;
use crate::topology::Shard;
use std::sync::Arc;

impl Controller {
    /// Takes the facts whose topology comes with the next input.
    pub(crate) fn set_facts(&mut self, facts: Arc<DeploymentFacts>) {
        let before = std::mem::replace(&mut self.facts, facts);
        let shards = self.facts.topology.shards.iter();
        let waited = shards.filter(|(id, shard)| before.awaits_start(**id, shard.epoch));
        self.awaiting_lease = waited.map(|(_, shard)| shard.primary.node).collect();
    }

    /// Keeps the report of a heartbeat that comes with the next input, unless a later one is known.
    pub(crate) fn note_report(&mut self, heartbeat: &Heartbeat, report: NodeReport) {
        let (node, order) = (heartbeat.from.node, (heartbeat.from.incarnation, heartbeat.seq));
        if self.reports.get(&node).is_none_or(|(last, _)| *last < order) {
            self.reports.insert(node, (order, report));
        }
    }

    pub(crate) fn report_of(&self, process: Process) -> Option<&NodeReport> {
        let ((incarnation, _), report) = self.reports.get(&process.node)?;
        (*incarnation == process.incarnation).then_some(report)
    }

    /// Proposes the start of a shard's epoch, if its primary has reported it.
    pub(super) fn propose_start(&mut self, now: Time, id: ShardId) {
        let shard = &self.topology.shards[&id];
        let reported = self.report_of(shard.primary).and_then(|report| report.epoch_start);
        if let Some((epoch, start)) = reported.filter(|(epoch, _)| *epoch == shard.epoch) {
            self.propose_once(now, DeploymentEntry::EpochStart(id, epoch, start));
        }
    }

    /// Returns the position for which the copy of a node counts in the present history of its shard.
    pub(super) fn counted(&self, node: NodeId, position: ShardPosition) -> ShardPosition {
        let ancestry = |(id, shard): (ShardId, &Shard)| Some((self.facts.ancestry(id)?, shard.epoch));
        let found = self.topology.shard_of(node).and_then(ancestry);
        found.map_or(position, |(ancestry, present)| ancestry.counted(present, position))
    }
}
